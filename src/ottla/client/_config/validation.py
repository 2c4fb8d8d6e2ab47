"""Checks the arguments of clients, so that a wrong value raises an error before anything connects.

There is one rule for each argument: a function that returns what is wrong with a value, or ``None``. Arguments without
a rule are checked by the class that takes them. ``client/_config/translation`` applies the same rules to settings with
Kafka's names.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta
from math import inf
from types import UnionType
from typing import Any, Final, get_args

from ottla.client._errors import ConfigError

Rule = Callable[[Any], str | None]

INT_MAX: Final = 2**31 - 1
"""The largest size or time that a request can contain."""
OFFSET_MAX: Final = 2**63 - 2
"""The largest offset of a record: the log's end after it must fit into 64 bits."""


def check_producer_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of a ``Producer`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)
    if arguments.get("retries") == 0 and (arguments.get("idempotent") or arguments.get("transactional_id")):
        raise ConfigError("retries=0: an idempotent or transactional producer must be able to retry")
    codec, level = str(arguments.get("compression")).lower(), arguments.get("compression_level")
    lowest, highest = _LEVELS.get(codec, (level, level))
    if level is not None and not lowest <= level <= highest:
        raise ConfigError(f"compression_level={level}: {codec} has levels from {lowest} to {highest}")


def check_consumer_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of a ``Consumer`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)
    if arguments.get("group_instance_id") is not None and arguments.get("group") is None:
        raise ConfigError("group_instance_id needs a group")


def check_share_consumer_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of a ``ShareConsumer`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)
    if arguments["group"] is None:
        raise ConfigError("a share consumer needs a group (group.id)")
    if not arguments["topics"]:
        raise ConfigError("a share consumer needs at least one topic: pass topics=[...]")


def check_worker_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of ``ShareConsumer.run`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)


def check_admin_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of an ``Admin`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)


def check_event_store_options(arguments: Mapping[str, Any]) -> None:
    """Check the arguments of an ``EventStore`` by name; other names are ignored. Raises ``ConfigError``."""
    _check(arguments)


def fault_of(argument: str, value: Any) -> str | None:
    """Return the reason why an argument cannot have this value; ``None`` if it can, or if there is no rule for it."""
    rule = _RULES.get(argument)
    return None if rule is None else rule(value)


def _check(arguments: Mapping[str, Any]) -> None:
    for argument, value in arguments.items():
        fault = fault_of(argument, value)
        if fault is not None:
            # A credential in the wrong form must not appear in a log.
            shown = argument if argument in _SECRET else f"{argument}={value!r}"
            raise ConfigError(f"{shown}: {fault}")


def _one_of(*names: str, synonyms: Mapping[str, str] | None = None) -> Rule:
    """Return a rule for one of these names. ``synonyms`` are the words of other clients, for which the right name is
    suggested.
    """

    def rule(value: Any) -> str | None:
        if isinstance(value, str) and value in names:
            return None
        text = f"valid values are {', '.join(names[:-1])} and {names[-1]}"
        near = _nearest(str(value).lower(), names, synonyms or {})
        return text if near is None else f"{text}; did you mean {near!r}?"

    return rule


def _nearest(text: str, names: tuple[str, ...], synonyms: Mapping[str, str]) -> str | None:
    from difflib import get_close_matches  # noqa: PLC0415 - for mistakes only

    if text in synonyms:
        return synonyms[text]
    return next(iter(get_close_matches(text, names, 1, 0.5)), None)


def _number(least: float, most: float = INT_MAX, *, above: bool = False, whole: bool = False) -> Rule:
    """Return a rule for a number from ``least`` to ``most``; with ``above`` it must exceed ``least``."""

    def rule(value: Any) -> str | None:
        if isinstance(value, bool) or not hasattr(value, "__index__" if whole else "__float__"):
            return f"expected {'an integer' if whole else 'a number'}, not {type(value).__name__}"
        if (least < value if above else least <= value) and value <= most:
            return None
        bound = f"more than {least}" if above else f"at least {least}"
        return f"it must be {bound}" + ("" if most == inf else f" and at most {most}")

    return rule


def _flag(value: Any) -> str | None:
    # The text "false" would count as true.
    return None if value in (True, False) else "valid values are True and False"


def _text(value: Any) -> str | None:
    return None if isinstance(value, str) else f"expected a string, not {type(value).__name__}"


def _name(value: Any) -> str | None:
    return "it must not be empty" if value == "" else _text(value)


def _names(value: Any) -> str | None:
    return f"expected a list of names: [{value!r}]" if isinstance(value, str) else None


def _function(value: Any) -> str | None:
    return None if callable(value) else f"expected a function, not {type(value).__name__}"


def _serializer(value: Any) -> str | None:
    if isinstance(value, UnionType):
        return "expected a function: for these classes, pass ottla.formats.serde_of(A | B)"
    return None if hasattr(value, "serialize") and hasattr(value, "deserialize") else _function(value)


def _or_none(rule: Rule) -> Rule:
    return lambda value: None if value is None else rule(value)


def _servers(value: Any) -> str | None:
    from ottla.client._cluster.cluster import parse_bootstrap  # noqa: PLC0415 - loaded by every client, which loads this one

    try:
        parse_bootstrap(value)
    except AttributeError, TypeError:
        return "expected a string HOST:PORT[,HOST:PORT...] or a list of HOST:PORT"
    except ValueError as error:
        return str(error)
    return None


def _offset_reset(value: Any) -> str | None:
    if isinstance(value, timedelta):
        return None if value >= timedelta(0) else "the duration must not be negative"
    return _RESET_NAMES(value)


def _group_config(value: Any) -> str | None:
    if isinstance(value, Mapping) and all(isinstance(setting, str | int) for setting in value.values()):
        return None
    return "expected a dictionary of strings, integers and booleans"


def _acks(value: Any) -> str | None:
    return None if str(value) in ("all", "-1", "0", "1") else "valid values are 'all', 1 and 0"


def _compression(value: Any) -> str | None:
    return _CODEC_NAMES(value.lower() if isinstance(value, str) else value)


def _partitioner(value: Any) -> str | None:
    if not isinstance(value, str):
        return None if callable(value) or hasattr(value, "partition") else "expected a function or a name"
    from ottla.client._producer.partitioner import PartitionerName  # noqa: PLC0415 - loaded by every producer

    return _one_of(*get_args(PartitionerName))(value)


def _tls(value: Any) -> str | None:
    if isinstance(value, bool):
        return None
    if isinstance(value, str | Mapping) or value is None:
        return "valid values are True, False, Tls(ca_file=...) and an ssl.SSLContext"
    check = getattr(value, "check", None)
    if check is not None:
        try:
            check()
        except ConfigError as error:
            return str(error)
    return None


def _sasl(value: Any) -> str | None:
    return None if hasattr(value, "mechanism") else "valid values are Plain, ScramSha256, ScramSha512 and OAuthBearer"


OFFSET_RESETS: Final = {
    "smallest": "earliest",
    "beginning": "earliest",
    "largest": "latest",
    "end": "latest",
    "error": "none",
}
"""librdkafka's other names for the values of ``auto_offset_reset``."""

_RESET_NAMES: Final = _one_of(
    "earliest", "latest", "none", synonyms={**OFFSET_RESETS, "begin": "earliest", "start": "earliest"}
)
_CODEC_NAMES: Final = _one_of("none", "gzip", "snappy", "lz4", "zstd")
_SECRET: Final = frozenset({"tls", "sasl"})
_DURATION: Final = _number(0, above=True)
_PAUSE: Final = _number(0)
_SIZE: Final = _number(0, whole=True)
_COUNT: Final = _number(1, whole=True)

_LEVELS: Final = {"gzip": (-1, 9), "lz4": (0, 17), "zstd": (-131_072, 22)}
"""The levels of Java's clients, and librdkafka's 0 for lz4."""

_RULES: Final[Mapping[str, Rule]] = {
    "bootstrap_servers": _servers,
    "client_id": _text,
    "tls": _tls,
    "sasl": _or_none(_sasl),
    "metadata_recovery_strategy": _one_of("rebootstrap", "none"),
    "metadata_recovery_rebootstrap_trigger_ms": _number(0, inf),
    "metadata_max_age_ms": _DURATION,
    "request_timeout_ms": _DURATION,
    "startup_timeout_ms": _number(0, inf),
    "connections_max_idle_ms": _number(0, inf, above=True),
    # Producer
    "acks": _acks,
    "compression": _compression,
    "compression_level": _or_none(_number(-131_072, whole=True)),
    "linger_ms": _PAUSE,
    "batch_size": _SIZE,
    "buffer_memory": _number(1, inf, whole=True),
    "max_block_ms": _number(0, inf),
    "max_request_size": _COUNT,
    "max_in_flight": _COUNT,
    "idempotent": _or_none(_flag),
    "retries": _or_none(_SIZE),
    "delivery_timeout_ms": _number(0, inf, above=True),
    "retry_backoff_ms": _PAUSE,
    "retry_backoff_max_ms": _PAUSE,
    "partitioner": _partitioner,
    "adaptive_partitioning": _flag,
    "transactional_id": _or_none(_name),
    "transaction_timeout_ms": _COUNT,
    "key_serializer": _or_none(_serializer),
    "value_serializer": _or_none(_serializer),
    "create_topics": _flag,
    # Consumer
    "group": _or_none(_name),
    "topics": _names,
    "pattern": _or_none(_name),
    "auto_offset_reset": _offset_reset,
    "group_protocol": _one_of("classic", "consumer"),
    "group_instance_id": _or_none(_name),
    "assignors": _names,
    "group_remote_assignor": _or_none(_name),
    "enable_auto_commit": _flag,
    "enable_auto_offset_store": _flag,
    "auto_commit_interval_ms": _DURATION,
    "session_timeout_ms": _DURATION,
    "heartbeat_interval_ms": _DURATION,
    "max_poll_interval_ms": _DURATION,
    "default_api_timeout_ms": _DURATION,
    "isolation_level": _or_none(_one_of("read_uncommitted", "read_committed")),
    "exclude_internal_topics": _flag,
    "fetch_max_wait_ms": _SIZE,
    "fetch_min_bytes": _SIZE,
    "fetch_max_bytes": _SIZE,
    "max_partition_fetch_bytes": _SIZE,
    "prefetch_bytes": _number(1, inf, whole=True),
    "check_crcs": _flag,
    "max_poll_records": _number(1, inf, whole=True),
    "key_deserializer": _or_none(_serializer),
    "value_deserializer": _or_none(_serializer),
    "client_rack": _text,
    # History by key and event store
    "topic": _name,
    "from_offset": _number(0, OFFSET_MAX, whole=True),
    "latest_only": _flag,
    "page_bytes": _COUNT,
    "serializer": _or_none(_serializer),
    "deserializer": _or_none(_serializer),
    "allow_incomplete": _flag,
    "on_malformed": _or_none(_function),
    "fold": _or_none(_function),
    "fold_version": _text,
    "snapshot_every": _COUNT,
    "after": _number(-1, OFFSET_MAX, whole=True),
    "expected": _number(-1, OFFSET_MAX, whole=True),
    # Share consumer
    "acknowledgement_mode": _one_of("implicit", "explicit"),
    "acquire_mode": _one_of("batch_optimized", "record_limit"),
    "group_config": _or_none(_group_config),
    "handler": _function,
    "concurrency": _COUNT,
    "max_attempts": _or_none(_COUNT),
    "time_limit_ms": _or_none(_DURATION),
    "stop_timeout_ms": _number(0, inf),
    "dead_letter_topic": _or_none(_name),
}
