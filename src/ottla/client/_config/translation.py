"""Turns configurations for Java's clients or for librdkafka into the arguments of our classes.

A setting is applied, translated, or refused with the reason. It is accepted without an effect only if no program could
notice the difference (``client/_config/keys`` has the names). Settings of another kind of client are ignored with a
warning, as both clients do. An unknown name is refused with the nearest name that exists.

The two clients differ in some defaults. ``Dialect`` tells for which of them a configuration was written.
"""

import difflib
import logging
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, Literal

from ottla.client._config.keys import ADMIN, COMPANIONS, CONSUMER, PRODUCER, SHARE_CONSUMER
from ottla.client._config.security import SUGGESTED, concerns_security, security_options, without_effect
from ottla.client._config.validation import INT_MAX, fault_of
from ottla.client._errors import ConfigError
from ottla.settings.values import normalized, parse_boolean, parse_integer

logger: Final = logging.getLogger("ottla.client")

Dialect = Literal["java", "librdkafka"]
"""The client for which a configuration was written."""
Kind = Literal["producer", "consumer", "share consumer", "admin"]

_TABLES: Final = {"producer": PRODUCER, "consumer": CONSUMER, "share consumer": SHARE_CONSUMER, "admin": ADMIN}
_STRONGER: Final = frozenset({"socket.timeout.ms", "topic.metadata.refresh.interval.ms"})
"""Settings of librdkafka that take precedence over the Java setting for the same argument."""
_JAVA_ONLY: Final = ("sasl.jaas.config", "ssl.truststore.", "ssl.keystore.key", "ssl.keystore.type")
_JAVA_CLASS: Final = re.compile(r"(?:[a-z]\w*\.)+[A-Z]\w*")
_CLASS_SETTINGS: Final = ("serializer", ".class", ".classes", "assignment.strategy")
_PADDING: Final = "\ufeff \t"
_START_MS: Final = 60_000
"""The time that Java's clients allow for a call by default."""
_AZURE: Final = ("azure", ".servicebus.windows.net")
_SHORT_IDLE_MS: Final = 230_000
"""Azure drops connections that were idle for four minutes; other networks drop them soon after."""


class _ClientSettings(Collection[str]):
    """Contains every name that some kind of client accepts. Iteration leaves out families with a common prefix."""

    _names: Final = frozenset({*PRODUCER, *CONSUMER, *ADMIN, *SUGGESTED, "default.topic.config"})

    def __contains__(self, name: object) -> bool:
        name = str(name).strip(_PADDING)
        return name in self._names or name.startswith(COMPANIONS) or concerns_security(name)

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)


CLIENT_SETTINGS: Final[Collection[str]] = _ClientSettings()
"""For ``Definition.parse``: the settings that a component passes on to its clients."""


def client_arguments(
    kind: Kind, config: Mapping[str, Any], given: Mapping[str, Any], dialect: Dialect | None = None
) -> dict[str, Any]:
    """Return the arguments with which ``from_config`` makes a client. Those in ``given`` take precedence. Raises
    ``ConfigError``.

    Programs with such configurations expect that they may start before their broker. So the client waits for a broker
    at the start, for as long as its calls may take.
    """
    options = client_options(kind, config, dialect)
    start_ms = options.get("max_block_ms", options.get("default_api_timeout_ms", _START_MS))
    return {"startup_timeout_ms": start_ms, **options, **given}


def client_options(kind: Kind, config: Mapping[str, Any], dialect: Dialect | None = None) -> dict[str, Any]:
    """Return the arguments for this kind of client. Raises ``ConfigError``."""
    match kind:
        case "producer":
            return producer_options(config, dialect)
        case "consumer":
            return consumer_options(config, dialect)
        case "share consumer":
            return _options(_cleaned(config), kind)
        case "admin":
            return admin_options(config)


def producer_options(config: Mapping[str, Any], dialect: Dialect | None = None) -> dict[str, Any]:
    """Return the arguments of ``Producer``. Raises ``ConfigError``."""
    config = _cleaned(config)
    options = _options(config, "producer")
    if parse_boolean(config.get("partitioner.ignore.keys", False)):
        options.setdefault("partitioner", "sticky")
    if _dialect(config, dialect) == "librdkafka":
        options = {"partitioner": "consistent_random", "delivery_timeout_ms": 300_000} | options
    level = _compression_level(config, options.get("compression", "none"))
    if level is not None:
        options["compression_level"] = level
    # As Java's producer does: idempotent if the other settings allow it.
    if "idempotent" not in options and (options.get("acks", "all") != "all" or options.get("retries") == 0):
        options["idempotent"] = False
    return options


def consumer_options(config: Mapping[str, Any], dialect: Dialect | None = None) -> dict[str, Any]:
    """Return the arguments of ``Consumer``. Raises ``ConfigError``."""
    config = _cleaned(config)
    options = _options(config, "consumer")
    if _dialect(config, dialect) == "librdkafka":
        options = {"isolation_level": "read_committed"} | options
        if parse_integer(config.get("auto.commit.interval.ms", 1)) == 0:
            # With this value the consumer commits only when partitions are given back.
            options["auto_commit_interval_ms"] = INT_MAX
    return options


def admin_options(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of ``Admin``. Raises ``ConfigError``."""
    return _options(_cleaned(config), "admin")


def applicable(config: Mapping[str, Any], kind: Kind) -> dict[str, Any]:
    """Return the settings that concern one kind of client, from a configuration for several kinds. Unknown names are
    kept, so that they are refused later.
    """
    return {name: value for name, value in config.items() if name in _TABLES[kind] or not _is_of_others(name)}


def _cleaned(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the configuration without settings that are ``None``, and with the settings for all topics at the top
    level, as confluent-kafka treats them.
    """
    topics = config.get("default.topic.config") or {}
    settings = {**topics, **{name: value for name, value in config.items() if name != "default.topic.config"}}
    return {name.strip(_PADDING): value for name, value in settings.items() if value is not None}


def _dialect(config: Mapping[str, Any], dialect: Dialect | None) -> Dialect:
    """Return the dialect that was given. Otherwise return Java's if a setting exists only there, else librdkafka's.

    Dictionaries are the form of confluent-kafka. Settings that only tune, such as ``max.block.ms``, do not count: an
    additional setting must not send keys to other partitions.
    """
    if dialect is not None:
        if dialect not in ("java", "librdkafka"):
            raise ConfigError(f"dialect={dialect!r}: valid values are 'java' and 'librdkafka'")
        return dialect
    for name, value in config.items():
        names_class = name.endswith(_CLASS_SETTINGS) and isinstance(value, str) and _JAVA_CLASS.search(value)
        if name.startswith(_JAVA_ONLY) or names_class:
            return "java"
    return "librdkafka"


def _options(config: Mapping[str, Any], kind: Kind) -> dict[str, Any]:
    try:
        return _translated(config, kind)
    except ConfigError as error:
        from ottla.masking.messages import without_secrets  # noqa: PLC0415 - only for errors

        error.args = (without_secrets(str(error), config),)
        raise


def _translated(config: Mapping[str, Any], kind: Kind) -> dict[str, Any]:
    table = _TABLES[kind]
    options: dict[str, Any] = {}
    left_out = list(without_effect(config))
    for name, value in sorted(config.items(), key=lambda item: item[0] in _STRONGER):
        key = table.get(name)
        if key is None:
            if name.startswith("ottla.") and _is_of_others(name):
                continue  # The `ottla` command has written it into a profile.
            if _is_of_others(name):
                left_out.append(name)
            elif not concerns_security(name):
                raise ConfigError(_unknown(name))
            continue
        try:
            read = key.read(value)
        except (TypeError, ValueError) as error:
            raise ConfigError(f"{name}={value!r}: {error}") from None
        if key.argument is not None:
            fault = fault_of(key.argument, read)
            if fault is not None:
                raise ConfigError(f"{name}={value!r}: {fault}")
            options[key.argument] = read
    if "bootstrap_servers" not in options:
        raise ConfigError("bootstrap.servers is missing")
    # A connection that is closed in time needs no keep-alive packets.
    if parse_boolean(config.get("socket.keepalive.enable", False)) or any(
        part in normalized(options["bootstrap_servers"]) for part in _AZURE
    ):
        options.setdefault("connections_max_idle_ms", _SHORT_IDLE_MS)
    options |= security_options(config)
    if left_out:
        logger.warning("this %s ignores settings that do not apply to it: %s", kind, ", ".join(left_out))
    return options


def _is_of_others(name: str) -> bool:
    """Return True if a setting belongs to any kind of client, or to a tool that uses the same files."""
    return any(name in table for table in (PRODUCER, CONSUMER, ADMIN)) or name.startswith(COMPANIONS)


def _unknown(name: str) -> str:
    # The settings of all kinds: one configuration often serves a producer and a consumer.
    near = difflib.get_close_matches(name, [*PRODUCER, *CONSUMER, *ADMIN, *SUGGESTED], 1, 0.6)
    return f"unknown setting {name}" + (f"; did you mean {near[0]}?" if near else "")


def _compression_level(config: Mapping[str, Any], codec: str) -> int | None:
    """Return the level of the codec in use. -1 selects the codec's default; only zstd under Java's name has a real
    level -1.
    """
    name = f"compression.{codec}.level"
    level = parse_integer(config.get(name, config.get("compression.level", -1)))
    return None if level == -1 and not (codec == "zstd" and name in config) else level
