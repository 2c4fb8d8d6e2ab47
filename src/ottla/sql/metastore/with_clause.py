"""The properties of a ``WITH`` clause as typed values: the topic's settings, the formats, and the window."""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.formats.framing import Part
from ottla.sql.errors import SqlError, suggestion
from ottla.sql.formats.layout import FORMATS, uses_registry
from ottla.sql.parser.statement_ast import Options
from ottla.sql.plan.relation import Format, KeyWindow
from ottla.sql.types import UNIT_MS

Defaults = Mapping[str, Any]
"""Settings of the server and the session. Those below count; others are not looked at."""
DEFAULT_FORMATS: Final[Mapping[Part, str]] = {
    "key": "ksql.persistence.default.format.key",
    "value": "ksql.persistence.default.format.value",
}
DEFAULT_WRAPPING: Final = "ksql.persistence.wrap.single.values"

_OF_EACH_PART: Final = ("FORMAT", "DELIMITER", "SCHEMA_ID", "SCHEMA_FULL_NAME", "PROTOBUF_NULLABLE_REPRESENTATION")
SINK_PROPERTIES: Final = (
    *("KAFKA_TOPIC", "PARTITIONS", "REPLICAS", "RETENTION_MS", "CLEANUP_POLICY", "TIMESTAMP", "TIMESTAMP_FORMAT"),
    *("TTL", "FORMAT", "WRAP_SINGLE_VALUE", "VALUE_AVRO_SCHEMA_FULL_NAME"),
    *(f"{part}_{name}" for part in ("KEY", "VALUE") for name in _OF_EACH_PART),
)
SOURCE_PROPERTIES: Final = (*SINK_PROPERTIES, "WINDOW_TYPE", "WINDOW_SIZE", "ENVELOPE")
_MISPLACED: Final = {
    "WINDOW_TYPE": "cannot be set on the result of a query, which has the window of that query",
    "WINDOW_SIZE": "cannot be set on the result of a query, which has the window of that query",
    "ENVELOPE": "cannot be set on the result of a query: change events are only read",
    "LATE_TOPIC": "can be set only on a query: CREATE ... AS SELECT or INSERT INTO ... SELECT",
    "QUERY_ID": "can be set only in INSERT INTO ... SELECT",
    "TOPIC": "is not a property of the WITH clause; did you mean KAFKA_TOPIC?",
    "KEY": "is not a property of the WITH clause: write KEY or PRIMARY KEY after the column's type",
    "SOURCED_BY_CONNECTOR": "is not supported",
}
_DELIMITERS: Final = {"TAB": "\t", "SPACE": " "}
_FULL_NAME: Final = re.compile(r"[^\W\d]\w*(?:\.[^\W\d]\w*)*")
_DURATION: Final = re.compile(rf"\s*([0-9]{{1,18}})\s+({'|'.join(UNIT_MS)})S?\s*")
_WHOLE_NUMBER: Final = re.compile(r"-?\d{1,19}")


class TopicOptions(Struct, frozen=True, kw_only=True):
    """What a statement says about its topic. None: nothing."""

    partitions: int | None = None
    replicas: int | None = None
    retention_ms: int | None = None
    cleanup_policy: str | None = None
    """As the topic's ``cleanup.policy`` has it."""


def check_properties(options: Options, known: Collection[str]) -> None:
    """Raise ``SqlError`` for a property that is not among the ``known`` ones."""
    for name in options:
        if name not in known:
            reason = _MISPLACED.get(name) or f"is not a property of the WITH clause{suggestion(name, known)}"
            raise SqlError(f"{name} {reason}")


def topic_options(options: Options) -> TopicOptions:
    """Return the settings for a topic that has to be created. Raises ``SqlError``."""
    policy = text_option(options, "CLEANUP_POLICY")
    if policy is not None:
        policies = {part.strip() for part in policy.lower().split(",")}
        if not policies <= {"compact", "delete"}:
            raise SqlError(f"CLEANUP_POLICY must be 'delete', 'compact' or 'compact,delete', not {policy!r}")
        policy = ",".join(sorted(policies))
    return TopicOptions(
        partitions=_integer(options, "PARTITIONS", range(1, 2**15), "a positive integer"),
        replicas=_integer(options, "REPLICAS", range(1, 2**15), "a positive integer"),
        retention_ms=_integer(options, "RETENTION_MS", range(-1, 2**63), "milliseconds, or -1 for no limit"),
        cleanup_policy=policy,
    )


def format_of(options: Options, part: Part, defaults: Defaults, inherited: Format | None = None) -> Format:
    """Return the format of keys or values, as far as it does not depend on the columns. Raises ``SqlError``."""
    prefix = part.upper()
    stated = text_option(options, f"{prefix}_FORMAT") or text_option(options, "FORMAT")
    envelope = _choice(options, "ENVELOPE", ("DEBEZIUM",))
    if envelope is not None:
        return _change_event_format(options, part, stated or text_option(options, "VALUE_FORMAT") or "JSON")
    name = stated or (inherited and inherited.name) or defaults.get(DEFAULT_FORMATS[part])
    name = str(name or ("KAFKA" if part == "key" else "")).upper()
    allowed = [known for known in FORMATS if part == "key" or known != "NONE"]
    if name not in allowed:
        problem = f"{name!r} is not a {part} format" if name else f"WITH needs {prefix}_FORMAT"
        raise SqlError(f"{problem}; use one of {', '.join(allowed)}")
    delimiter = inherited.delimiter if inherited is not None and inherited.name == name else ","
    serialization = Format(
        name,
        wrap_single=_wrapping(options, name) if part == "value" else None,
        delimiter=_delimiter(options, part, name) or delimiter,
        schema_id=_integer(options, f"{prefix}_SCHEMA_ID", range(2**31), "the id of a schema"),
        schema_name=_schema_name(options, part, name),
        protobuf_nulls=_choice(options, f"{prefix}_PROTOBUF_NULLABLE_REPRESENTATION", ("OPTIONAL", "WRAPPER")),
    )
    _check_schema_properties(serialization, prefix)
    return serialization


def default_wrapping(defaults: Defaults) -> bool | None:
    """Return whether a single value column is wrapped unless its statement says otherwise."""
    return _boolean(defaults, DEFAULT_WRAPPING)


def key_window(options: Options) -> KeyWindow | None:
    """Return the window that the keys of a source have. Raises ``SqlError``."""
    kind = _choice(options, "WINDOW_TYPE", ("TUMBLING", "HOPPING", "SESSION"))
    size = text_option(options, "WINDOW_SIZE")
    if kind in (None, "SESSION"):
        if size is not None:
            raise SqlError("WINDOW_SIZE requires WINDOW_TYPE='TUMBLING' or 'HOPPING'")
        return None if kind is None else KeyWindow(kind)
    size_ms = _duration_ms(size or "")
    if not 0 < size_ms < 2**63:
        given = "" if size is None else f", not {size!r}"
        raise SqlError(f"WINDOW_TYPE='{kind}' requires a WINDOW_SIZE such as '10 SECONDS'{given}")
    return KeyWindow(kind, size_ms)


def ttl_of(options: Options) -> int | None:
    """Return the TTL of a table's rows in milliseconds. Raises ``SqlError``."""
    text = text_option(options, "TTL")
    if text is not None and not 0 < _duration_ms(text) < 2**61:
        raise SqlError(f"TTL must be a duration such as '7 DAYS', not {text!r}")
    return None if text is None else _duration_ms(text)


def text_option(options: Options, name: str) -> str | None:
    value = options.get(name)
    return None if value is None else str(value)


def _duration_ms(text: str) -> int:
    """Return 0 for a text that is not a duration."""
    duration = _DURATION.fullmatch(text.upper())
    return int(duration[1]) * UNIT_MS[duration[2]] if duration else 0


def _change_event_format(options: Options, part: Part, name: str) -> Format:
    if name.upper() not in ("JSON", "AVRO"):
        raise SqlError(f"ENVELOPE='DEBEZIUM' requires the {part} format JSON or AVRO, not {name!r}")
    for option in options:
        if option.startswith(("KEY_", "VALUE_", "WRAP_", "WINDOW_")) and option not in ("KEY_FORMAT", "VALUE_FORMAT"):
            raise SqlError(f"{option} cannot be used with ENVELOPE='DEBEZIUM'")
    return Format(name.upper(), envelope="DEBEZIUM")


def _integer(options: Options, name: str, allowed: range, expected: str) -> int | None:
    text = text_option(options, name)
    if text is not None and not (_WHOLE_NUMBER.fullmatch(text) and int(text) in allowed):
        raise SqlError(f"{name} must be {expected}, not {text!r}")
    return None if text is None else int(text)


def _choice(options: Mapping[str, Any], name: str, choices: Collection[str]) -> Any:
    value = options.get(name)
    if value is not None and str(value).upper() not in choices:
        raise SqlError(f"{name} must be one of {', '.join(choices)}, not {value!r}")
    return None if value is None else str(value).upper()


def _boolean(options: Mapping[str, Any], name: str) -> bool | None:
    choice = _choice(options, name, ("TRUE", "FALSE"))
    return None if choice is None else choice == "TRUE"


def _wrapping(options: Options, name: str) -> bool | None:
    wrap = _boolean(options, "WRAP_SINGLE_VALUE")
    if wrap is not None and not (FORMATS[name].wraps if wrap else FORMATS[name].unwraps):
        raise SqlError(f"VALUE_FORMAT='{name}' does not support WRAP_SINGLE_VALUE={str(wrap).lower()}")
    return wrap


def _delimiter(options: Options, part: Part, name: str) -> str | None:
    option = f"{part.upper()}_DELIMITER"
    text = text_option(options, option)
    # Public releases have accepted VALUE_DELIMITER with any format.
    if text is None or (name != "DELIMITED" and part == "value"):
        return None
    if name != "DELIMITED":
        raise SqlError(f"{option} requires KEY_FORMAT='DELIMITED', not '{name}'")
    delimiter = _DELIMITERS.get(text.upper(), text)
    if len(delimiter) != 1 or delimiter in '"\r\n':
        raise SqlError(f"{option} must be a single character other than a quote or a line break, or TAB or SPACE")
    return delimiter


def _schema_name(options: Options, part: Part, name: str) -> str | None:
    stated = [
        option for option in (f"{part.upper()}_SCHEMA_FULL_NAME", f"{part.upper()}_AVRO_SCHEMA_FULL_NAME")
        if options.get(option) is not None
    ]  # fmt: skip
    if not stated:
        return None
    if len(stated) > 1:
        raise SqlError(f"{' and '.join(stated)} mean the same: set only one")
    if not (FORMATS[name].schema_type or name == "PROTOBUF_NOSR"):
        raise SqlError(f"{stated[0]} requires a format with schemas, which {name} is not")
    full_name = str(options[stated[0]]).strip()
    if not _FULL_NAME.fullmatch(full_name):
        raise SqlError(f"{stated[0]} must be a name such as 'com.example.Order', not {full_name!r}")
    return full_name


def _check_schema_properties(serialization: Format, prefix: str) -> None:
    name, nulls = serialization.name, f"{prefix}_PROTOBUF_NULLABLE_REPRESENTATION"
    if serialization.protobuf_nulls is not None and not name.startswith("PROTOBUF"):
        raise SqlError(f"{nulls} requires the format PROTOBUF or PROTOBUF_NOSR, not {name}")
    if serialization.schema_id is None:
        return
    if not uses_registry(serialization):
        raise SqlError(f"{prefix}_SCHEMA_ID requires the format AVRO, JSON_SR or PROTOBUF, not {name}")
    if serialization.protobuf_nulls is not None:
        raise SqlError(f"{nulls} cannot change the schema of {prefix}_SCHEMA_ID")
    # The name selects a message of Protobuf. That of Avro is compared with the schema's once it is fetched.
    if serialization.schema_name is not None and name == "JSON_SR":
        raise SqlError(f"{prefix}_SCHEMA_FULL_NAME cannot rename the schema of {prefix}_SCHEMA_ID")
