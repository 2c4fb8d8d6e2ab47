"""Turns the ``config`` of a program into the arguments of its clients and the settings of its internal topics.

Names and meanings are those of Kafka Streams' ``StreamsConfig``. Each setting is obeyed or raises ``ConfigError``
before the program touches the cluster, except the client settings that a program must choose itself. As in Kafka
Streams, those are overridden with a warning, so that one configuration can serve programs and plain clients.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.client import ConfigError
from ottla.client._internal import COMMON, COMPANIONS, Kind, applicable, client_arguments, overridden
from ottla.runtime.logging import get_logger
from ottla.services.security.settings import is_security_setting
from ottla.settings.values import parse_integer
from ottla.streams.errors import RecordError
from ottla.streams.runtime.placement import Replication
from ottla.streams.topology import Topology

log = get_logger(__name__)

SESSION_TIMEOUT_MS: Final = 10_000
"""The default of ``session.timeout.ms``: how long the tasks of a killed process wait for another one."""
TRANSACTION_TIMEOUT_MS: Final = 10_000
"""The default of ``transaction.timeout.ms``: how long the transaction of a killed process holds up readers."""
PREFETCH_BYTES: Final = 8 * 1024 * 1024
"""The default of the main consumer's ``prefetch_bytes``. It is lower than a consumer's, because tasks have queues."""
CACHE_BYTES_MAX: Final = 32 * 1024 * 1024
"""The default of ``statestore.cache.max.bytes``."""
MAPPED_BYTES: Final = "statestore.mapped.max.bytes"
TOPIC_PREFIX: Final = "topic."

_APP_ARGUMENTS: Final = {
    "application.id": "name",
    "commit.interval.ms": "commit_interval_ms",
    "processing.guarantee": "exactly_once",
    "state.dir": "state_dir",
    "errors.dead.letter.queue.topic.name": "dead_letter_topic",
    "deserialization.exception.handler": "on_error",
    "default.deserialization.exception.handler": "on_error",
    "processing.exception.handler": "on_error",
}
_OWN_ASSIGNOR: Final = "tasks are assigned by the program's own assignor, in a classic group"
_OWN_SERDES: Final = "pass types or a Serde as key= and value= of stream(), table() and to()"
_UNSUPPORTED: Final = {
    **{name: f"pass the argument {argument} to App" for name, argument in _APP_ARGUMENTS.items()},
    **dict.fromkeys(("default.key.serde", "default.value.serde"), _OWN_SERDES),
    "default.timestamp.extractor": "pass timestamp= to stream() and table()",
    "cache.max.bytes.buffering": "use statestore.cache.max.bytes",
    "num.stream.threads": "one process uses one core: use run(processes=N)",
    "probing.rebalance.interval.ms": "a process triggers a rebalance as soon as its warm-up replica has caught up",
    "topic.cleanup.policy": "changelog topics must be compacted, and repartition topics must not be",
}
_OVERRIDDEN: Final = {
    **dict.fromkeys(("key.serializer", "value.serializer", "key.deserializer", "value.deserializer"), _OWN_SERDES),
    **dict.fromkeys(("partition.assignment.strategy", "group.remote.assignor"), _OWN_ASSIGNOR),
    "transactional.id": "with exactly_once=True each process derives its own from the program's name",
}
_CLIENT_PREFIXES: Final = (
    "admin.",
    "producer.",
    "consumer.",
    "main.consumer.",
    "restore.consumer.",
    "global.consumer.",
)
"""Of settings for one of the clients only."""
_CONSUMER_SETTINGS: Final = ("group.id", "group.protocol", "enable.auto.commit", "isolation.level", "auto.offset.reset")
OWN_SETTINGS: Final = frozenset({*_UNSUPPORTED, *_OVERRIDDEN, *_CONSUMER_SETTINGS})
"""Settings that a program chooses for itself. A service does not pass its own values of them to its programs."""


class Program(Protocol):
    """The part of an ``App`` that a worker reads."""

    name: str
    topology: Topology
    exactly_once: bool
    state_dir: Path | None
    commit_interval_ms: int
    skip_errors: bool
    on_skipped: Callable[[RecordError], None] | None
    dead_letter_topic: str | None
    config: dict[str, Any]
    process_number: int


class Settings(Struct, frozen=True, kw_only=True):
    """The checked settings of a program. The first five are keyword arguments of its clients."""

    admin: Mapping[str, Any]
    producer: Mapping[str, Any]
    consumer: Mapping[str, Any]
    restore_consumer: Mapping[str, Any]
    global_consumer: Mapping[str, Any]
    replication_factor: int
    """Of internal topics; -1 is the cluster's default."""
    topic_config: Mapping[str, str]
    """Of internal topics."""
    max_task_idle_ms: int
    cache_bytes_max: int
    """The budget for the write buffers of all stores in the process."""
    mapped_bytes_max: int | None
    """The budget for the mapped pages of all stores in the process, if the application sets one."""
    replication: Replication
    application_server: str | None


def settings_of(app: Program) -> Settings:
    """Check the settings of a program. Raises ``ConfigError``."""
    config = {name: value for name, value in app.config.items() if value is not None}
    for name in sorted(config.keys() & _UNSUPPORTED):
        raise ConfigError(f"{name} is not supported in a streams program: {_UNSUPPORTED[name]}")
    for name in sorted(filter(is_security_setting, config)):
        raise ConfigError(f"{name} is a setting of the HTTP listener: pass http= to App")
    for name in sorted(config.keys() & _OVERRIDDEN):
        _warn_overridden(app, name, _OVERRIDDEN[name])
        del config[name]
    replication_factor = _pop_integer(config, "replication.factor", default=-1)
    if replication_factor == 0:
        raise ConfigError("replication.factor=0: use at least 1, or -1 for the cluster's default")
    max_task_idle_ms = _pop_integer(config, "max.task.idle.ms", default=0)
    cache_bytes_max = _pop_integer(config, "statestore.cache.max.bytes", default=CACHE_BYTES_MAX, minimum=0)
    mapped_bytes_max = (
        _pop_integer(config, MAPPED_BYTES, default=0, minimum=1 << 20) if MAPPED_BYTES in config else None
    )
    replication = _pop_replication(config)
    application_server = _pop_application_server(config)
    # Some of librdkafka's client settings begin with the same prefix.
    topic_names = [name for name in config if name.startswith(TOPIC_PREFIX) and name not in COMMON]
    topic_config = {name.removeprefix(TOPIC_PREFIX): _topic_value(config.pop(name)) for name in topic_names}
    if foreign := sorted(name for name in config if name.startswith(COMPANIONS)):
        log.warning("settings of other tools have no effect on a streams program", app=app.name, settings=foreign)
    overrides = {prefix: _pop_prefixed(config, prefix) for prefix in _CLIENT_PREFIXES}
    return Settings(
        admin=_arguments("admin", config, overrides["admin."]),
        producer=_producer(app, _arguments("producer", config, overrides["producer."])),
        consumer=_main_consumer(
            app, _arguments("consumer", config, overrides["consumer."] | overrides["main.consumer."])
        ),
        restore_consumer=_restore_consumer(
            _arguments("consumer", config, overrides["consumer."] | overrides["restore.consumer."])
        ),
        global_consumer=_restore_consumer(
            _arguments("consumer", config, overrides["consumer."] | overrides["global.consumer."])
        ),
        replication_factor=replication_factor,
        topic_config=topic_config,
        max_task_idle_ms=max_task_idle_ms,
        cache_bytes_max=cache_bytes_max,
        mapped_bytes_max=mapped_bytes_max,
        replication=replication,
        application_server=application_server,
    )


def _arguments(kind: Kind, config: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    # With Java's defaults, keys go to the partitions that Kafka Streams chooses.
    return client_arguments(kind, overridden(applicable(config, kind), overrides), {}, "java")


def _producer(app: Program, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    if not app.exactly_once:
        return arguments
    interval_ms, max_wait_ms = app.commit_interval_ms, app.topology.max_wait_ms()
    timeout_ms = arguments.get("transaction_timeout_ms", max(TRANSACTION_TIMEOUT_MS, 2 * interval_ms) + max_wait_ms)
    if timeout_ms <= interval_ms + max_wait_ms:
        sink = f" plus the max_wait of a sink, {max_wait_ms} ms" if max_wait_ms else ""
        raise ConfigError(
            f"transaction.timeout.ms={timeout_ms} must exceed commit_interval_ms={interval_ms}{sink}: "
            "every transaction would be aborted before its commit"
        )
    return {**arguments, "transaction_timeout_ms": timeout_ms}


def _main_consumer(app: Program, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    required: list[tuple[str, str, object, str]] = [
        ("group.id", "group", app.name, "the group is named after the program"),
        ("group.protocol", "group_protocol", "classic", _OWN_ASSIGNOR),
        ("enable.auto.commit", "enable_auto_commit", False, "offsets are committed together with results and state"),
    ]
    if app.exactly_once:
        required.append(("isolation.level", "isolation_level", "read_committed", "exactly_once needs read_committed"))
    for name, argument, value, reason in required:
        if arguments.get(argument, value) != value:
            _warn_overridden(app, name, reason)
    defaults = {
        "session_timeout_ms": SESSION_TIMEOUT_MS,
        "auto_offset_reset": "earliest",
        "prefetch_bytes": PREFETCH_BYTES,
    }
    return {**defaults, **arguments, **{argument: value for _, argument, value, _ in required}}


def _restore_consumer(arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the arguments of the consumer of changelogs. It joins no group, and must not skip a truncation."""
    of_group = ("group", "group_protocol", "group_instance_id", "enable_auto_commit")
    shared = {argument: value for argument, value in arguments.items() if argument not in of_group}
    return shared | {"auto_offset_reset": "none", "isolation_level": "read_committed"}


def _warn_overridden(app: Program, name: str, reason: str) -> None:
    log.warning("the streams program overrides a setting", app=app.name, setting=name, reason=reason)


def _pop_replication(config: dict[str, Any]) -> Replication:
    default = Replication()
    return Replication(
        standbys=_pop_integer(config, "num.standby.replicas", default=default.standbys, minimum=0),
        warmups_max=_pop_integer(config, "max.warmup.replicas", default=default.warmups_max, minimum=1),
        acceptable_lag=_pop_integer(config, "acceptable.recovery.lag", default=default.acceptable_lag, minimum=0),
    )


def _pop_application_server(config: dict[str, Any]) -> str | None:
    value = config.pop("application.server", "")
    host, _, port = str(value).partition("/")[0].rpartition(":")
    if value != "" and not (host and port.isdecimal() and len(port) <= 5 and int(port) < 1 << 16):
        raise ConfigError(f"application.server={value!r}: use host:port, and add the path of a mounted query API")
    return str(value).rstrip("/") or None


def _pop_integer(config: dict[str, Any], name: str, *, default: int, minimum: int = -1) -> int:
    value = config.pop(name, default)
    try:
        number = parse_integer(value)
    except ValueError as error:
        raise ConfigError(f"{name}={value!r}: {error}") from None
    if number < minimum:
        raise ConfigError(f"{name}={value!r}: the minimum is {minimum}")
    return number


def _pop_prefixed(config: dict[str, Any], prefix: str) -> dict[str, Any]:
    """Remove the settings with a prefix, and return them without it."""
    found = {name.removeprefix(prefix): config.pop(name) for name in list(config) if name.startswith(prefix)}
    for name in sorted(found.keys() & _OVERRIDDEN):
        raise ConfigError(f"{prefix}{name} is not supported in a streams application: {_OVERRIDDEN[name]}")
    return found


def _topic_value(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
