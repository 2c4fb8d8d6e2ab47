"""Settings and their errors as Kafka Connect's `ConfigKeyInfo` and `ConfigInfos`, from which UIs build forms."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ottla.connect.api import ConfigError
from ottla.connect.config.confinement import without_refused_plugins
from ottla.connect.config.connector_config import ConnectorPlugin, definition_of, masked
from ottla.connect.config.converter_settings import chosen_converter_settings
from ottla.connect.config.teams import Team
from ottla.connect.config.transform_chain import chain_settings
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Support, Type
from ottla.settings.values import render

_NOTES = {Support.ACTIVE: "{}", Support.IGNORED: "Has no effect: {}.", Support.REJECTED: "Not supported: {}."}


def key_infos(definition: Definition) -> list[dict[str, Any]]:
    """Return the definitions of a plugin's settings."""
    return _key_infos(_named_settings(definition))


def config_infos(
    connector: ConnectorPlugin, config: Mapping[str, str], errors: Sequence[ConfigError], team: Team | None = None
) -> dict[str, Any]:
    """Return each setting with its definition, its masked value and its errors.

    That includes the settings of the chosen transforms, predicates and converters. A given key without a definition of
    its own, such as an alias or an unknown name, is described as a string. Kafka Connect sends a null definition there.
    """
    usable = config if team is None else without_refused_plugins(team, config)
    settings = _named_settings([*definition_of(connector), *chain_settings(usable), *chosen_converter_settings(usable)])
    reasons, shown = {error.key: [error.reason] for error in errors}, masked(config)
    for key in sorted({*config, *reasons} - {setting.name for setting in settings}):
        settings.append(
            Setting(key, Type.STRING if shown.get(key) == config.get(key) else Type.PASSWORD, "", group="Other")
        )
    configs = [
        {
            "definition": definition,
            "value": {
                "name": setting.name,
                "value": shown.get(setting.name, definition["default_value"]),
                "recommended_values": list(setting.choices),
                "errors": reasons.get(setting.name, []),
                "visible": setting.support is Support.ACTIVE or setting.name in config,
            },
        }
        for setting, definition in zip(settings, _key_infos(settings), strict=True)
    ]
    groups = list(dict.fromkeys(setting.group for setting in settings))
    return {"name": connector.class_name, "error_count": len(errors), "groups": groups, "configs": configs}


def _named_settings(settings: Iterable[Setting]) -> list[Setting]:
    """Return each name once, without the families."""
    return list({setting.name: setting for setting in settings if setting.prefix is None}.values())


def _key_infos(settings: Sequence[Setting]) -> list[dict[str, Any]]:
    group_sizes: Counter[str] = Counter()
    infos = []
    for setting in settings:
        group_sizes[setting.group] += 1
        infos.append(
            {
                "name": setting.name,
                "type": setting.type.name,
                "required": setting.required,
                "default_value": render(setting.default),
                "importance": setting.importance,
                "documentation": _NOTES[setting.support].format(setting.documentation),
                "group": setting.group,
                "order_in_group": group_sizes[setting.group],
                "width": "MEDIUM",
                "display_name": setting.name,
                "dependents": [],
            }
        )
    return infos
