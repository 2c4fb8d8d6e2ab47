"""The names of settings in the configurations of Java's clients and of librdkafka, except those for security.

Each name has the argument of our classes to which it corresponds, and a function that reads its value. Names without an
argument are of two kinds. The first are settings whose absence no program could notice (buffers, metrics, pauses
between tries). Of the second only some values are supported; their function refuses the others with the reason.
"""

from collections.abc import Callable, Iterable
from datetime import timedelta
from math import inf
from struct import Struct
from typing import Any, Final, NamedTuple

from ottla.client._config.validation import INT_MAX, OFFSET_RESETS
from ottla.settings.values import (
    iso_duration_seconds,
    normalized,
    parse_boolean,
    parse_integer,
    parse_list,
    parse_number,
)

Read = Callable[[Any], Any]


class Key(NamedTuple):
    """One setting. If ``argument`` is ``None``, the value is only checked."""

    argument: str | None
    read: Read


def _text(value: Any) -> str:
    return str(value).strip()


def _kilobytes(value: Any) -> int:
    return parse_integer(value) * 1024


def _endless_at_zero(value: Any) -> float:
    """Read milliseconds; 0 means no limit."""
    return parse_number(value) or inf


def _idle(value: Any) -> float:
    """Read the idle time of connections. Java's clients keep connections for ever with a negative number, librdkafka
    with 0.
    """
    number = parse_number(value)
    return inf if number <= 0 else number


def _commit_interval(value: Any) -> float:
    """Read the commit interval. With 0, Java's consumer commits in every poll."""
    return parse_number(value) or 10.0


def _metadata_age(value: Any) -> float:
    """Read the age of metadata. With -1 librdkafka never refreshes it; with 0 Java's clients always do."""
    number = parse_number(value)
    return INT_MAX if number == -1 else number or 1.0


def _acks(value: Any) -> Any:
    text = normalized(value)
    if text in ("all", "-1"):
        return "all"
    if text in ("0", "1"):
        return int(text)
    raise ValueError("valid values are all, 0 and 1")


def _offset_reset(value: Any) -> Any:
    text = normalized(value)
    if text.startswith("by_duration:"):
        return timedelta(seconds=iso_duration_seconds(text.removeprefix("by_duration:").upper()))
    return OFFSET_RESETS.get(text, text)


def _last(class_name: Any) -> str:
    """Return the name of a Java class without its package."""
    return str(class_name).strip().rpartition(".")[2]


def _partitioner(value: Any) -> Any:
    java = {
        "RoundRobinPartitioner": "round_robin",
        "DefaultPartitioner": "default",
        "UniformStickyPartitioner": "sticky",
    }
    return java.get(_last(value), value) if isinstance(value, str) else value


def _assignors(value: Any) -> list[Any]:
    java = {
        "RangeAssignor": "range",
        "RoundRobinAssignor": "roundrobin",
        "StickyAssignor": "sticky",
        "CooperativeStickyAssignor": "cooperative-sticky",
    }
    return [java.get(_last(name), name) for name in parse_list(value)]


_NUMBERS: Final = {"Integer": Struct(">i"), "Long": Struct(">q"), "Short": Struct(">h"), "Float": Struct(">f")} | {
    "Double": Struct(">d")
}
_BYTES: Final = ("ByteArray", "ByteBuffer", "Bytes")


def _serializer(value: Any) -> Any:
    """Return a serializer: a function, or the equivalent of a Java class."""
    if callable(value):
        return value
    kind = _last(value).removesuffix("Serializer")
    if kind in _BYTES:
        return None
    if kind == "String":
        return lambda text: None if text is None else text.encode()
    if kind in _NUMBERS:
        pack = _NUMBERS[kind].pack
        return lambda number: None if number is None else pack(number)
    raise ValueError("expected a function or a serializer from org.apache.kafka.common.serialization")


def _deserializer(value: Any) -> Any:
    if callable(value):
        return value
    kind = _last(value).removesuffix("Deserializer")
    if kind in _BYTES:
        return None
    if kind == "String":
        return bytes.decode
    if kind in _NUMBERS:
        unpack = _NUMBERS[kind].unpack
        return lambda content: unpack(content)[0]
    raise ValueError("expected a function or a deserializer from org.apache.kafka.common.serialization")


def _interceptors(value: Any) -> list[Any]:
    given = parse_list(value)
    if any(isinstance(element, str) for element in given):
        raise ValueError("expected interceptor objects; Java classes cannot be loaded")
    return given


def _keys(argument: str | None, read: Read, *key_names: str) -> dict[str, Key]:
    return {name: Key(argument, read) for name in key_names}


def _unused(key_names: str) -> dict[str, Key]:
    """Return settings that have no effect in this client."""
    return dict.fromkeys(key_names.split(), Key(None, str))


def only(reason: str, *accepted: str) -> Read:
    """Return a function that refuses all values except ``accepted`` and an empty one."""

    def read(value: Any) -> None:
        if normalized(value) not in ("", *accepted):
            raise ValueError(reason)

    return read


def _callbacks(instead: str, key_names: Iterable[str]) -> dict[str, Key]:
    return dict.fromkeys(key_names, Key(None, only(f"unknown callbacks: {instead}")))


COMMON: Final[dict[str, Key]] = {
    **_keys("bootstrap_servers", parse_list, "bootstrap.servers", "metadata.broker.list"),
    **_keys("client_id", _text, "client.id"),
    **_keys("request_timeout_ms", parse_number, "request.timeout.ms", "socket.timeout.ms"),
    **_keys("metadata_recovery_strategy", normalized, "metadata.recovery.strategy"),
    **_keys("metadata_recovery_rebootstrap_trigger_ms", parse_number, "metadata.recovery.rebootstrap.trigger.ms"),
    **_keys("connections_max_idle_ms", _idle, "connections.max.idle.ms"),
    # Buffers, sockets, pauses between tries
    **_unused("send.buffer.bytes receive.buffer.bytes socket.send.buffer.bytes socket.receive.buffer.bytes"),
    **_keys(None, parse_boolean, "socket.keepalive.enable"),
    **_unused("socket.nagle.disable socket.max.fails socket.blocking.max.ms"),
    **_unused("socket.connection.setup.timeout.ms socket.connection.setup.timeout.max.ms"),
    **_unused("reconnect.backoff.ms reconnect.backoff.max.ms reconnect.backoff.jitter.ms"),
    **_unused("retry.backoff.ms retry.backoff.max.ms broker.address.ttl broker.address.family"),
    **_unused("message.copy.max.bytes receive.message.max.bytes message.max.bytes"),
    **_unused("max.in.flight max.in.flight.requests.per.connection"),
    # Versions and metadata
    **_unused("api.version.request api.version.request.timeout.ms api.version.fallback.ms broker.version.fallback"),
    **_unused("topic.metadata.refresh.sparse topic.metadata.refresh.fast.cnt topic.metadata.refresh.fast.interval.ms"),
    **_unused("topic.metadata.refresh.interval.ms topic.metadata.propagation.max.ms"),
    **_unused("metadata.max.idle.ms metadata.max.age.ms client.rack"),
    # Logs and metrics: Python's logging is used instead
    **_unused("debug log_level log.queue log.thread.name log.connection.close enable.random.seed enabled_events"),
    **_unused("statistics.interval.ms metrics.num.samples metrics.recording.level metrics.sample.window.ms"),
    **_unused(
        "metric.reporters auto.include.jmx.reporter enable.metrics.push internal.termination.signal builtin.features"
    ),
    # Features that exist only in the other clients
    **_keys(None, only("broker host names are used as given", "use_all_dns_ips"), "client.dns.lookup"),
    **_keys(
        None, only("only commands and services resolve references: give the values themselves"), "config.providers"
    ),
    **_keys(None, only("Java classes cannot be loaded"), "security.providers"),
    **_keys(None, only("C libraries cannot be loaded"), "plugin.library.paths"),
    **_keys(None, only("topics cannot be hidden: subscribe only to the topics you need"), "topic.blacklist"),
    **_keys(None, only("set bootstrap.servers to the brokers"), "bootstrap.controllers"),
    **_callbacks(
        "calls raise errors, and other events go to the ottla.client logger",
        ("error_cb", "log_cb", "throttle_cb", "background_event_cb", "logger"),
    ),
    **_callbacks("use ottla.client.telemetry for metrics", ("stats_cb",)),
    **_callbacks(
        "it is a librdkafka C callback",
        ("socket_cb", "connect_cb", "closesocket_cb", "open_cb", "resolve_cb", "opaque", "interceptors"),
    ),
}
_METADATA_AGE: Final = _keys(
    "metadata_max_age_ms",
    _metadata_age,
    *("metadata.max.age.ms", "topic.metadata.refresh.interval.ms"),
)

PRODUCER: Final[dict[str, Key]] = {
    **COMMON,
    **_METADATA_AGE,
    **_keys("acks", _acks, "acks", "request.required.acks"),
    **_keys("compression", normalized, "compression.type", "compression.codec"),
    # The compression decides which of them applies.
    **_keys(None, parse_integer, "compression.level", "compression.gzip.level"),
    **_keys(None, parse_integer, "compression.lz4.level", "compression.zstd.level"),
    **_keys("linger_ms", parse_number, "linger.ms", "queue.buffering.max.ms"),
    **_keys("batch_size", parse_integer, "batch.size"),
    **_keys("buffer_memory", parse_integer, "buffer.memory"),
    **_keys("buffer_memory", _kilobytes, "queue.buffering.max.kbytes"),
    **_keys("max_block_ms", parse_number, "max.block.ms"),
    **_keys("max_request_size", parse_integer, "max.request.size", "message.max.bytes"),
    **_keys("max_in_flight", parse_integer, "max.in.flight.requests.per.connection", "max.in.flight"),
    **_keys("idempotent", parse_boolean, "enable.idempotence"),
    **_keys("delivery_timeout_ms", _endless_at_zero, "delivery.timeout.ms", "message.timeout.ms"),
    **_keys("retries", parse_integer, "retries", "message.send.max.retries"),
    **_keys("retry_backoff_ms", parse_number, "retry.backoff.ms"),
    **_keys("retry_backoff_max_ms", parse_number, "retry.backoff.max.ms"),
    **_keys("partitioner", _partitioner, "partitioner", "partitioner.class"),
    **_keys(None, parse_boolean, "partitioner.ignore.keys"),
    **_keys("adaptive_partitioning", parse_boolean, "partitioner.adaptive.partitioning.enable"),
    **_keys("transactional_id", _text, "transactional.id"),
    **_keys("transaction_timeout_ms", parse_integer, "transaction.timeout.ms"),
    **_keys("key_serializer", _serializer, "key.serializer"),
    **_keys("value_serializer", _serializer, "value.serializer"),
    **_keys("interceptors", _interceptors, "interceptor.classes"),
    **_keys("create_topics", parse_boolean, "allow.auto.create.topics"),
    **_unused("queue.buffering.max.messages queue.buffering.backpressure.threshold batch.num.messages"),
    **_unused("sticky.partitioning.linger.ms partitioner.availability.timeout.ms"),
    **_unused("delivery.report.only.error produce.offset.report"),
    **_keys(None, only("two-phase commit is not supported", "false"), "transaction.two.phase.commit.enable"),
    **_keys(None, only("a gap after a failed batch does not stop a producer", "false"), "enable.gapless.guarantee"),
    **_keys(None, only("records are always sent in order", "fifo"), "queuing.strategy"),
    **_callbacks("await the receipt that send_soon returns", ("on_delivery", "dr_cb", "dr_msg_cb")),
    **_callbacks("pass a function as partitioner", ("partitioner_cb", "msg_order_cmp")),
}

CONSUMER: Final[dict[str, Key]] = {
    **COMMON,
    **_METADATA_AGE,
    **_keys("group", _text, "group.id"),
    **_keys("group_protocol", normalized, "group.protocol"),
    **_keys("group_instance_id", _text, "group.instance.id"),
    **_keys("group_remote_assignor", _text, "group.remote.assignor"),
    **_keys("auto_offset_reset", _offset_reset, "auto.offset.reset"),
    **_keys("enable_auto_commit", parse_boolean, "enable.auto.commit"),
    **_keys("enable_auto_offset_store", parse_boolean, "enable.auto.offset.store"),
    **_keys("auto_commit_interval_ms", _commit_interval, "auto.commit.interval.ms"),
    **_keys("session_timeout_ms", parse_number, "session.timeout.ms"),
    **_keys("heartbeat_interval_ms", parse_number, "heartbeat.interval.ms"),
    **_keys("max_poll_interval_ms", parse_number, "max.poll.interval.ms"),
    **_keys("max_poll_records", parse_integer, "max.poll.records"),
    **_keys("isolation_level", normalized, "isolation.level"),
    **_keys("fetch_min_bytes", parse_integer, "fetch.min.bytes"),
    **_keys("fetch_max_bytes", parse_integer, "fetch.max.bytes"),
    **_keys("fetch_max_wait_ms", parse_integer, "fetch.max.wait.ms", "fetch.wait.max.ms"),
    **_keys("max_partition_fetch_bytes", parse_integer, "max.partition.fetch.bytes", "fetch.message.max.bytes"),
    **_keys("prefetch_bytes", _kilobytes, "queued.max.messages.kbytes"),
    **_keys("assignors", _assignors, "partition.assignment.strategy"),
    **_keys("check_crcs", parse_boolean, "check.crcs"),
    **_keys("client_rack", _text, "client.rack"),
    **_keys("key_deserializer", _deserializer, "key.deserializer"),
    **_keys("value_deserializer", _deserializer, "value.deserializer"),
    **_keys("interceptors", _interceptors, "interceptor.classes"),
    **_keys("exclude_internal_topics", parse_boolean, "exclude.internal.topics"),
    **_keys("default_api_timeout_ms", parse_number, "default.api.timeout.ms"),
    **_unused("queued.min.messages fetch.queue.backoff.ms fetch.error.backoff.ms coordinator.query.interval.ms"),
    **_unused("consume.callback.max.messages offset.store.path offset.store.sync.interval.ms"),
    **_unused("internal.throw.on.fetch.stable.offset.unsupported share.acknowledgement.mode share.acquire.mode"),
    **_keys(None, only("only consumer groups are supported", "consumer"), "group.protocol.type"),
    **_keys(
        None,
        only("there is no such event: compare position() with end_offsets()", "false"),
        "enable.partition.eof",
    ),
    **_keys(None, only("offsets are stored by the brokers", "broker"), "offset.store.method"),
    **_keys(None, only("it was renamed to enable.auto.commit"), "auto.commit.enable"),
    **_callbacks("records are fetched by iterating, poll() or get_many()", ("consume_cb",)),
    **_callbacks("pass the listener argument", ("rebalance_cb",)),
    **_callbacks("commit() raises errors", ("on_commit", "offset_commit_cb")),
}


def _of_share_group(name: str) -> Key:
    return Key(None, only(f"this is a setting of the whole share group: pass group_config={{{name!r}: ...}}"))


def _as_for_consumers(key_names: str) -> dict[str, Key]:
    return {name: CONSUMER[name] for name in key_names.split()}


_MOVED_TO_GROUP: Final = ("auto.offset.reset", "isolation.level", "session.timeout.ms", "heartbeat.interval.ms")
_OF_SHARE_GROUP: Final = (
    *(f"share.{name}" for name in _MOVED_TO_GROUP),
    *("share.record.lock.duration.ms", "share.delivery.count.limit", "share.partition.max.record.locks"),
    *("share.renew.acknowledge.enable", "share.assignment.interval.ms"),
    *("errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"),
)

SHARE_CONSUMER: Final[dict[str, Key]] = {
    **COMMON,
    **_METADATA_AGE,
    **_as_for_consumers("group.id client.rack key.deserializer value.deserializer check.crcs default.api.timeout.ms"),
    **_as_for_consumers("fetch.min.bytes fetch.max.bytes fetch.max.wait.ms fetch.wait.max.ms"),
    **_as_for_consumers("max.poll.records max.poll.interval.ms"),
    **_keys("acknowledgement_mode", normalized, "share.acknowledgement.mode"),
    **_keys("acquire_mode", normalized, "share.acquire.mode"),
    **{name: _of_share_group(f"share.{name}") for name in _MOVED_TO_GROUP},
    **{name: _of_share_group(name) for name in _OF_SHARE_GROUP},
    **_keys(
        None,
        only("a share consumer acknowledges records: set share.acknowledgement.mode"),
        *("enable.auto.commit", "enable.auto.offset.store"),
    ),
    **_keys(
        None,
        only("share consumers do not support it"),
        *("group.instance.id", "group.protocol", "group.remote.assignor", "partition.assignment.strategy"),
        "interceptor.classes",
    ),
}

ADMIN: Final[dict[str, Key]] = {
    **COMMON,
    **_keys("startup_timeout_ms", parse_number, "default.api.timeout.ms"),
    **_unused("retries"),
}

REGISTRY_PREFIXES: Final = (
    *("schema.registry.", "ksql.schema.registry.", "basic.auth.", "bearer.auth."),
    *("max.retries", "retries.wait.ms", "retries.max.wait.ms", "http.connect.timeout.ms", "http.read.timeout.ms"),
    *("proxy.host", "proxy.port"),
)
"""The settings of a schema registry's client, in a file that it shares with Kafka's clients."""
COMPANIONS: Final = (
    *(*REGISTRY_PREFIXES, "confluent.", "auto.register.schemas"),
    *("ottla.connect.url", "ottla.sql.url", "ottla.metrics.url", "ottla.own.addresses.only"),
)
"""The first parts of names that belong to clients of schema registries and to vendors' tools, which use the same
files.
"""
