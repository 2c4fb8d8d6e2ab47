"""Which settings a connector may have. What has no effect here is accepted only where the connector does the same
without it; everything else is refused by its name, never ignored.

A rule takes the value of a setting and returns what is wrong with it, or None.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

from ottla.connect.config.secrets import HIDDEN
from ottla.connect.data import ConfigError
from ottla.formats.registry.config import RegistryConfigError, is_registry_setting, registry_config

Rule = Callable[[str], str | None]


def anything(_: str) -> str | None:
    """A text, or a setting that changes nothing here."""
    return None


def only(*allowed: str, reason: str = "") -> Rule:
    """One of a few values, in any case."""

    def check(value: str) -> str | None:
        if value.strip().lower() in allowed:
            return None
        named = " or ".join(repr(one) for one in allowed)
        return f"{value!r} is not supported; use {named}{f' ({reason})' if reason else ''}"

    return check


def number(least: int, most: int = 2**63 - 1) -> Rule:
    def check(value: str) -> str | None:
        if re.fullmatch(r"-?\d{1,19}", value.strip()) and least <= int(value) <= most:
            return None
        return f"{value!r} is not an integer from {least}" + (f" to {most}" if most < 2**31 else "")

    return check


def pattern(value: str) -> str | None:
    """A regular expression."""
    try:
        re.compile(value)
    except re.error as error:
        return f"{value!r} is not a valid regular expression: {error}"
    return None


def unsupported(instead: str = "remove it") -> Rule:
    """A setting that would change what the connector does. Empty, it is as if it were not there."""

    def check(value: str) -> str | None:
        return f"this setting is not supported: {instead}" if value.strip() else None

    return check


boolean: Final = only("true", "false")

COMMON: Final[Mapping[str, Rule]] = {
    "name": anything,
    "connector.class": anything,
    "connector.plugin.version": anything,
    "tasks.max": only("1", reason="each connector runs a single task"),
    "tasks.max.enforce": boolean,
    "config.action.reload": only("restart", "none"),
    "header.converter": anything,
    "transforms": unsupported("transform the records upstream or downstream of the connector"),
    "predicates": unsupported(),
    "errors.tolerance": only("none", "all"),
    "errors.log.enable": boolean,
    "errors.log.include.messages": boolean,
    "errors.retry.timeout": only("0", reason="a failed connector restarts automatically"),
    "errors.retry.delay.max.ms": number(0),
}
SOURCE: Final[Mapping[str, Rule]] = {
    "exactly.once.support": only("requested", "required"),
    "transaction.boundary": only("poll"),
    "topic.creation.groups": unsupported("topic.creation.default.* applies to all topics of the connector"),
    "topic.creation.default.partitions": number(-1, 2**31 - 1),
    "topic.creation.default.replication.factor": number(-1, 2**15 - 1),
    "offsets.storage.topic": unsupported("the worker's offsets topic is used"),
    "producer.override.max.request.size": number(1, 2**31 - 1),
}
SINK: Final[Mapping[str, Rule]] = {
    "topics": anything,
    "topics.regex": pattern,
    "errors.deadletterqueue.topic.name": unsupported(
        "with errors.tolerance=all and errors.log.enable=true failed records are logged"
    ),
    "errors.deadletterqueue.topic.replication.factor": anything,
    "errors.deadletterqueue.context.headers.enable": anything,
}
CONVERTERS: Final[Mapping[str, Mapping[str, Rule]]] = {
    "StringConverter": {"encoding": only("utf-8", "utf8")},
    "ByteArrayConverter": {},
    "JsonConverter": {
        "schemas.enable": boolean,
        "schemas.cache.size": anything,
        "decimal.format": only("base64", "numeric"),
        "replace.null.with.default": anything,
    },
    "AvroConverter": {
        "auto.register.schemas": only("true"),
        "use.latest.version": only("false"),
        "schemas.cache.config": anything,
        "connect.meta.data": only("true"),
    },
}
"""The converters there are, and the settings of each behind ``key.converter.`` or ``value.converter.``.
AvroConverter also has those of the schema registry's client."""
ANY_CONVERTER: Final = {"schemas.enable": boolean, "converter.type": anything, "plugin.version": anything}
"""Examples set these for every converter."""
OPEN: Final = ("confluent.topic.", "confluent.license", "topic.creation.default.")
"""What Confluent's connectors ask for their licence, and settings of topics, which the brokers judge."""
_PROVIDER: Final = re.compile(r"\$\{[^}:]+:[^}]*\}")


def common_problems(config: Mapping[str, str], known: Mapping[str, Rule]) -> list[ConfigError]:
    """Return what is wrong with each setting by itself. ``known`` are those of the kind of connector."""
    errors = []
    for key, value in sorted(config.items()):
        reason = _wrong(key, value, config, known)
        if reason is not None:
            errors.append(ConfigError(key, reason))
    return errors


def converter_name(config: Mapping[str, str], prefix: str) -> str:
    """Return the short name of the converter that ``key.converter`` or ``value.converter`` names."""
    return config.get(prefix, "JsonConverter").rpartition(".")[2]


def registry_settings(config: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the settings of a converter's schema registry client, without the prefix. Raises ``ConfigError``."""
    own = {key.removeprefix(f"{prefix}."): value for key, value in config.items() if key.startswith(f"{prefix}.")}
    settings = {key: value for key, value in own.items() if is_registry_setting(key)}
    try:
        registry_config(settings)
    except RegistryConfigError as error:
        key = "schema.registry.url" if error.key == "url" else error.key
        raise ConfigError(f"{prefix}.{key}", error.reason) from None
    return settings


def is_true(config: Mapping[str, str], key: str, *, default: bool = False) -> bool:
    return config.get(key, str(default)).strip().lower() == "true"


def _wrong(key: str, value: str, config: Mapping[str, str], known: Mapping[str, Rule]) -> str | None:
    if HIDDEN in value:
        return f"{HIDDEN} is the placeholder for a masked value: provide the actual value"
    if _PROVIDER.search(value):
        return "values from config providers, ${PROVIDER:...}, are not supported"
    for prefix in ("key.converter", "value.converter"):
        if key == prefix:
            name = converter_name(config, prefix)
            return None if name in CONVERTERS else f"unknown converter {value!r}; available: {', '.join(CONVERTERS)}"
        if key.startswith(f"{prefix}."):
            name, setting = converter_name(config, prefix), key.removeprefix(f"{prefix}.")
            if name == "AvroConverter" and is_registry_setting(setting):
                return None  # ``registry_settings`` checks these together.
            rule = {**ANY_CONVERTER, **CONVERTERS.get(name, {})}.get(setting)
            return rule(value) if rule is not None else "this converter setting is not supported: remove it"
    rule = known.get(key)
    if rule is not None:
        return rule(value)
    if key.startswith(OPEN):
        return None
    return "this setting is not supported: remove it"
