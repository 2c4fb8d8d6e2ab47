"""The transforms of a connector, from its settings ``transforms``, ``predicates`` and those below their aliases."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api.connector_settings import (
    PREDICATE_ALIASES,
    PREDICATES_FAMILY,
    TRANSFORM_ALIASES,
    TRANSFORMS_FAMILY,
)
from ottla.connect.api.errors import ConfigError
from ottla.connect.api.stages import Predicate, Transform
from ottla.connect.plugins import Plugins
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.settings.definition import Definition, Values
from ottla.settings.errors import InvalidSettingsError
from ottla.settings.setting import Setting, Type, ignored, prefixed
from ottla.settings.values import parse_list

_TYPE: Final = Definition(
    _CLASS := Setting("type", Type.CLASS, "The class.", required=True),
    *ignored("plugin.version", "each class has one version"),
)
_CONDITIONAL: Final = Definition(
    *_TYPE,
    _PREDICATE := Setting("predicate", Type.STRING, "The alias of a predicate.", default=""),
    _NEGATE := Setting(
        "negate", Type.BOOLEAN, "Whether the transform applies where the predicate is false.", default=False
    ),
)

_KINDS: Final = {
    "transforms": (TRANSFORM_ALIASES, TRANSFORMS_FAMILY),
    "predicates": (PREDICATE_ALIASES, PREDICATES_FAMILY),
}


class Stage(Struct, frozen=True):
    """One transform with its predicate."""

    alias: str
    class_name: str
    apply: Callable[[Any], Any]


def transform_chain(config: Values) -> list[Stage]:
    """Construct the transforms. Errors and warnings are added to those of ``config``."""
    predicates = {
        alias: _construct(config, f"predicates.{alias}.", PREDICATES, _TYPE)[0]
        for alias in _aliases(config, "predicates")
    }
    stages = []
    for alias in _aliases(config, "transforms"):
        transform, common = _construct(config, f"transforms.{alias}.", TRANSFORMS, _CONDITIONAL)
        name = common[_PREDICATE].strip()
        if name and name not in predicates:
            config.errors.append(ConfigError(f"transforms.{alias}.predicate", f"{name!r} is not listed in predicates"))
        elif common[_NEGATE] and not name:
            config.errors.append(ConfigError(f"transforms.{alias}.negate", "there is no predicate to negate"))
        elif transform is not None:
            stages.append(Stage(alias, common[_CLASS], _conditional(transform, predicates.get(name), common[_NEGATE])))
    return stages


def chain_settings(config: Mapping[str, str]) -> Iterator[Setting]:
    """Yield the settings of the transforms and predicates that a configuration lists, under their full names."""
    kinds: dict[str, tuple[Plugins[Any], Definition]] = {
        "transforms": (TRANSFORMS, _CONDITIONAL),
        "predicates": (PREDICATES, _TYPE),
    }
    for kind, (plugins, shared) in kinds.items():
        for alias in parse_list(config.get(kind, "")):
            prefix = f"{kind}.{alias}."
            class_setting, *others = shared
            offered = replace(class_setting, choices=tuple(plugin.class_name for plugin in plugins))
            own = plugins.settings_of(config.get(f"{prefix}type", ""))
            yield from prefixed(prefix, f"{kind.title()}: {alias}", offered, *own, *others)


def _aliases(config: Values, kind: str) -> tuple[str, ...]:
    listed, prefixed_settings = _KINDS[kind]
    aliases = config[listed]
    if len(set(aliases)) < len(aliases):
        config.errors.append(ConfigError(kind, "an alias is listed twice"))
    prefixes = tuple(f"{alias}." for alias in aliases)
    unused = [key for key in config[prefixed_settings] if not key.startswith(prefixes)]
    config.warnings += [f"{kind}.{key} has no effect: its alias is not listed in {kind}" for key in unused]
    return aliases


def _construct[T: (Transform, Predicate)](
    config: Values, prefix: str, plugins: Plugins[T], shared: Definition
) -> tuple[T | None, Values]:
    """Return the plugin that the settings with a prefix describe, or None, and the values of ``shared``."""
    kind, _, alias = prefix.partition(".")
    _, family = _KINDS[kind]
    given = {key.removeprefix(alias): value for key, value in config[family].items() if key.startswith(alias)}
    common = shared.validate(given, others=given.keys())
    errors, warnings, plugin = list(common.errors), list(common.warnings), None
    try:
        if not errors:
            plugin_class = plugins.get(common[_CLASS]).load()
            own = plugin_class.settings.validate(common.others)
            own.raise_errors()
            plugin = plugin_class(own)
            warnings += own.warnings  # The constructor can add some.
    except ConfigError as error:
        errors += error.errors if isinstance(error, InvalidSettingsError) else [error]
    except ValueError as error:
        errors.append(ConfigError("type", str(error)))
    config.errors += [ConfigError(prefix + error.key, error.reason) for error in errors]
    config.warnings += [prefix + warning for warning in warnings]
    return plugin, common


def _conditional(transform: Transform, predicate: Predicate | None, negate: bool) -> Callable[[Any], Any]:
    if predicate is None:
        return transform
    return lambda record: transform(record) if bool(predicate(record)) != negate else record
