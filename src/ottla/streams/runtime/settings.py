"""Turns the ``config`` of a program into the arguments of its clients and the settings of its internal topics.

Names and meanings are those of Kafka Streams' ``StreamsConfig``. Each setting is obeyed or raises ``ConfigError``
before the program touches the cluster, except the client settings that a program must choose itself. As in Kafka
Streams, those are overridden with a warning, so that one configuration can serve programs and plain clients.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.client import ConfigError
from ottla.client._internal import CLIENT_SETTINGS, COMMON, COMPANIONS, Kind, applicable, client_arguments, overridden
from ottla.runtime.logging import get_logger
from ottla.services.security.settings import AUTHENTICATION, MECHANISMS, TLS_PREFIX
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Support, Type, ignored, rejected
from ottla.streams.errors import RecordError
from ottla.streams.failures import Dropped
from ottla.streams.runtime.placement import Replication
from ottla.streams.timestamps import SETTING as TIMESTAMP_AHEAD_NAME
from ottla.streams.topology import Topology

log = get_logger(__name__)

SESSION_TIMEOUT_MS: Final = 10_000
"""The default of ``session.timeout.ms``: how long the tasks of a killed process wait for another one."""
TRANSACTION_TIMEOUT_MS: Final = 10_000
"""The default of ``transaction.timeout.ms``: how long the transaction of a killed process holds up readers."""
PARTITION_FETCH_BYTES: Final = 256 * 1024
"""The default of ``max.partition.fetch.bytes``. A fetch is queued whole, and small records then take ten times that."""
COLUMNAR_FETCH_BYTES: Final = 2 * 1024 * 1024
"""Its default while a task works off a backlog in columns."""
PREFETCH_BYTES: Final = 8 * 1024 * 1024
"""The default of the main consumer's ``prefetch_bytes``. It is lower than a consumer's, because tasks have queues."""
FETCH_BYTES: Final = 4 * 1024 * 1024
"""The default of its ``fetch.max.bytes``. One answer of each broker can exceed the prefetch by so much."""
RECORD_BYTES_MAX: Final = 96 * 1024 * 1024
"""The default of ``max.request.size``, and the limit of internal topics: just below the brokers' limit for a request.

The limit of an input is no guide: it can be raised at any time, and it applies to compressed records.
"""
TOPIC_PREFIX: Final = "topic."

_OWN_ASSIGNOR: Final = "tasks are assigned by the program's own assignor, in a classic group"
_OWN_SERDES: Final = "pass types or a Serde as key= and value= of stream(), table() and to()"
_REPLICATION: Final = Replication()


def _number(name: str, documentation: str, *, default: int | None, minimum: int) -> Setting:
    # Without a maximum: stored SQL queries may have any integer, since no release has limited them.
    return Setting(name, Type.LONG, documentation, default=default, minimum=minimum, maximum=math.inf)


def _check_replication_factor(factor: int) -> None:
    if factor == 0:
        raise ValueError("use at least 1, or -1 for the cluster's default")


def _check_application_server(address: str) -> None:
    host, _, port = address.partition("/")[0].rpartition(":")
    if address and not (host and port.isdecimal() and len(port) <= 5 and int(port) < 1 << 16):
        raise ValueError(f"{address!r} is not valid: use host:port, and add the path of a mounted query API")


# A SQL statement can set these four for its query.
TASK_IDLE: Final = _number(
    "max.task.idle.ms", "How long a task waits for an input without records; -1 never waits.", default=0, minimum=-1
)
TIMESTAMP_AHEAD: Final = _number(
    TIMESTAMP_AHEAD_NAME,
    "How far event time may be ahead of the wall clock. A later record is dropped before windows and stream-stream "
    "joins, and elsewhere gets another timestamp.",
    default=3_600_000,  # That of the brokers' log.message.timestamp.after.max.ms.
    minimum=0,
)
CACHE: Final = _number(
    "statestore.cache.max.bytes",
    "The changes that the stores of a process buffer; beyond it the process commits early.",
    default=32 * 1024 * 1024,
    minimum=0,
)
STANDBYS: Final = _number(
    "num.standby.replicas",
    "Replicas of each stateful task, as far as there are other processes.",
    default=_REPLICATION.standbys,
    minimum=0,
)

_OVERRIDDEN: Final = Definition(
    *ignored("key.serializer, value.serializer, key.deserializer, value.deserializer", _OWN_SERDES),
    *ignored("partition.assignment.strategy, group.remote.assignor", _OWN_ASSIGNOR),
    *ignored("transactional.id", "with exactly_once=True each process derives its own from the program's name"),
)
SETTINGS: Final = Definition(
    Setting(
        "replication.factor",
        Type.LONG,
        "The replicas of new changelog and repartition topics; -1 is the cluster's default.",
        default=-1,
        minimum=-1,
        validator=_check_replication_factor,
    ),
    Setting(
        f"{TOPIC_PREFIX}*",
        Type.STRING,
        "Settings of these topics when they are created, such as `topic.min.insync.replicas`.",
    ),
    TASK_IDLE,
    TIMESTAMP_AHEAD,
    _number(
        "upstream.timeout.ms",
        "How long tasks wait for a stopped application that writes their input and has a backlog.",
        default=300_000,
        minimum=0,
    ),
    CACHE,
    _number(
        "statestore.mapped.max.bytes",
        "The pages of the stores' files that a process keeps mapped; by default 128 MiB, on Linux.",
        default=None,
        minimum=1 << 20,
    ),
    _number(
        "input.buffer.max.bytes",
        "The memory of the records that wait in the tasks of a process; beyond it inputs are paused.",
        default=64 * 1024 * 1024,
        minimum=0,
    ),
    STANDBYS,
    _number(
        "acceptable.recovery.lag",
        "A task moves at once to a process that is at most so many changelog offsets behind.",
        default=_REPLICATION.acceptable_lag,
        minimum=0,
    ),
    _number(
        "max.warmup.replicas",
        "How many tasks of the application may be warming up at a time.",
        default=_REPLICATION.warmups_max,
        minimum=1,
    ),
    Setting(
        "application.server",
        Type.STRING,
        "The `HOST:PORT` at which other instances reach this one for queries, with the path of a mounted query API.",
        default="",
        validator=_check_application_server,
    ),
    Setting("admin.*", Type.STRING, "Settings for the admin client only."),
    Setting("producer.*", Type.STRING, "Settings for the producer only."),
    Setting("consumer.*", Type.STRING, "Settings for all consumers."),
    Setting("main.consumer.*", Type.STRING, "Settings for the consumer of the input."),
    Setting("restore.consumer.*", Type.STRING, "Settings for the consumer of changelogs."),
    Setting("global.consumer.*", Type.STRING, "Settings for the consumer of global tables."),
    *_OVERRIDDEN,
    *rejected("application.id", "pass the argument name to App"),
    *rejected("commit.interval.ms", "pass the argument commit_interval_ms to App"),
    *rejected("processing.guarantee", "pass the argument exactly_once to App"),
    *rejected("state.dir", "pass the argument state_dir to App"),
    *rejected("errors.dead.letter.queue.topic.name", "pass the argument dead_letter_topic to App"),
    *rejected(
        "deserialization.exception.handler, default.deserialization.exception.handler, processing.exception.handler",
        "pass the argument on_error to App",
    ),
    *rejected("default.key.serde, default.value.serde", _OWN_SERDES),
    *rejected("default.timestamp.extractor", "pass timestamp= to stream() and table()"),
    *rejected("cache.max.bytes.buffering", "use statestore.cache.max.bytes"),
    *rejected("num.stream.threads", "one process uses one core: use run(processes=N)"),
    *rejected(
        "probing.rebalance.interval.ms", "a process triggers a rebalance as soon as its warm-up replica has caught up"
    ),
    *rejected("topic.cleanup.policy", "changelog topics must be compacted, and repartition topics must not be"),
    *rejected(
        (AUTHENTICATION, MECHANISMS, f"{TLS_PREFIX}*"), "it is a setting of the HTTP listener: pass http= to App"
    ),
)

_CONSUMER_SETTINGS: Final = ("group.id", "group.protocol", "enable.auto.commit", "isolation.level", "auto.offset.reset")
OWN_SETTINGS: Final = frozenset(
    {*_CONSUMER_SETTINGS, *(setting.name for setting in SETTINGS if setting.support is not Support.ACTIVE)}
)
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
    on_dropped: Callable[[Dropped], None] | None
    dead_letter_topic: str | None
    late_topic: str | None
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
    """The replication factor of internal topics; -1 is the cluster's default."""
    topic_config: Mapping[str, str]
    """The settings of internal topics."""
    max_task_idle_ms: int
    timestamp_ahead_ms_max: int
    upstream_timeout_ms: int
    cache_bytes_max: int
    """The budget for the write buffers of all stores in the process."""
    mapped_bytes_max: int | None
    """The budget for the mapped pages of all stores in the process, if the application sets one."""
    queued_bytes_max: int
    """The budget for the input queues of all tasks in the process."""
    columnar_fetch_bytes: int
    """The ``max.partition.fetch.bytes`` of the main consumer while a task works off a backlog in columns."""
    replication: Replication
    application_server: str | None


def settings_of(app: Program) -> Settings:
    """Check the settings of a program. Raises ``ConfigError``."""
    config = {name: value for name, value in app.config.items() if value is not None}
    # Some of librdkafka's client settings look like settings of internal topics.
    lookalikes = {name: config.pop(name) for name in list(config) if name.startswith(TOPIC_PREFIX) and name in COMMON}
    values = SETTINGS.parse(config, others=CLIENT_SETTINGS)
    clients = values.others | lookalikes
    for setting in _OVERRIDDEN:
        if setting.name in values:
            _warn_overridden(app, setting.name, setting.documentation)
    if foreign := sorted(name for name in clients if name.startswith(COMPANIONS)):
        log.warning("settings of other tools have no effect on a streams program", app=app.name, settings=foreign)

    def arguments(kind: Kind, *prefixes: str) -> dict[str, Any]:
        config = overridden(applicable(clients, kind), _prefixed(values, prefixes))
        # With Java's defaults, keys go to the partitions that Kafka Streams chooses.
        return client_arguments(kind, config, {}, "java")

    consumer = arguments("consumer", "consumer.", "main.consumer.")
    return Settings(
        admin=arguments("admin", "admin."),
        producer=_producer(app, arguments("producer", "producer.")),
        consumer=_main_consumer(app, consumer),
        restore_consumer=_restore_consumer(arguments("consumer", "consumer.", "restore.consumer.")),
        global_consumer=_restore_consumer(arguments("consumer", "consumer.", "global.consumer.")),
        replication_factor=values["replication.factor"],
        topic_config={name: _topic_value(value) for name, value in values[f"{TOPIC_PREFIX}*"].items()},
        max_task_idle_ms=values[TASK_IDLE.name],
        timestamp_ahead_ms_max=values[TIMESTAMP_AHEAD.name],
        upstream_timeout_ms=values["upstream.timeout.ms"],
        cache_bytes_max=values[CACHE.name],
        mapped_bytes_max=values["statestore.mapped.max.bytes"],
        queued_bytes_max=values["input.buffer.max.bytes"],
        columnar_fetch_bytes=consumer.get("max_partition_fetch_bytes", COLUMNAR_FETCH_BYTES),
        replication=Replication(
            standbys=values[STANDBYS.name],
            warmups_max=values["max.warmup.replicas"],
            acceptable_lag=values["acceptable.recovery.lag"],
        ),
        application_server=values["application.server"].rstrip("/") or None,
    )


def _prefixed(values: Values, prefixes: Sequence[str]) -> dict[str, Any]:
    """Return the client settings with these prefixes, without them. A later prefix wins. Raises ``ConfigError``."""
    found = {}
    for prefix in prefixes:
        for name, value in values[f"{prefix}*"].items():
            if (setting := _OVERRIDDEN.find(name)) is not None:
                raise ConfigError(f"{prefix}{name} is not supported in a streams application: {setting.documentation}")
            found[name] = value
    return found


def _producer(app: Program, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    arguments = {"max_request_size": RECORD_BYTES_MAX, **arguments}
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
        # SQL queries and source connectors write in transactions, and repeat what they abort.
        "isolation_level": "read_committed",
        "prefetch_bytes": PREFETCH_BYTES,
        "max_partition_fetch_bytes": PARTITION_FETCH_BYTES,
        "fetch_max_bytes": max(FETCH_BYTES, arguments.get("max_partition_fetch_bytes", 0)),
    }
    return {**defaults, **arguments, **{argument: value for _, argument, value, _ in required}}


def _restore_consumer(arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the arguments of the consumer of changelogs. It joins no group, and must not skip a truncation."""
    of_group = ("group", "group_protocol", "group_instance_id", "enable_auto_commit")
    shared = {argument: value for argument, value in arguments.items() if argument not in of_group}
    return shared | {"auto_offset_reset": "none", "isolation_level": "read_committed"}


def _warn_overridden(app: Program, name: str, reason: str) -> None:
    log.warning("the streams program overrides a setting", app=app.name, setting=name, reason=reason)


def _topic_value(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
