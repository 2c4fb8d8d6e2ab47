"""Values of SQL's types: how they are read from a topic, taken from an INSERT, cast, and shown to a client.

Reading is as generous as ksqlDB is: numbers in strings are numbers, whole numbers that are too large lose their highest
bits as in Java. An INSERT takes only what its column can hold.
"""

import base64
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from ottla.formats.values.decimals import decimal_text
from ottla.formats.values.json_numbers import encode_json
from ottla.sql.syntax.ast import Type

BITS: Final = {"INTEGER": 32, "BIGINT": 64}
EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
NUMERIC: Final = re.compile(r"\s*[-+]?[0-9]+(?:\.[0-9]*)?\s*")
COMPACT_DATE: Final = re.compile(r"[0-9]{8}")
FAILURES: Final = (TypeError, ValueError, ZeroDivisionError, OverflowError, KeyError, IndexError, AttributeError)
"""What a value that does not fit raises."""


def narrow(value: int, bits: int) -> int:
    """Return a whole number as Java keeps it in so many bits."""
    half = 1 << (bits - 1)
    return value if -half <= value < half else (value + half) % (2 * half) - half


def converter(kind: Type) -> Callable[[Any], Any]:
    """Return the function that reads a value that is not null as one of a type. It raises one of ``FAILURES``."""
    if kind.name == "ARRAY":
        element = nullable(converter(kind.inner[0]))
        return lambda values: [element(one) for one in _required(values, list)]
    if kind.name == "MAP":
        entry = nullable(converter(kind.inner[1]))
        return lambda values: {str(name): entry(one) for name, one in _required(values, dict).items()}
    if kind.name == "STRUCT":
        return object_reader(dict(zip(kind.fields, kind.inner, strict=True)))
    return _SIMPLE[kind.name]


def nullable(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Return a conversion that leaves null as it is."""
    return lambda value: None if value is None else convert(value)


def object_reader(fields: Mapping[str, Type]) -> Callable[[Any], dict[str, Any]]:
    """Return the function that reads a JSON object. Names match in their own case first, then in any."""
    conversions = [(name, name.upper(), nullable(converter(kind))) for name, kind in fields.items()]

    def read(found: Any) -> dict[str, Any]:
        _required(found, dict)
        folded: dict[str, Any] | None = None
        row: dict[str, Any] = {}
        for name, upper, convert in conversions:
            if name in found:
                value = found[name]
            else:
                if folded is None:
                    folded = {one.upper(): value for one, value in found.items()}
                value = folded.get(upper)
            row[name] = convert(value)
        return row

    return read


def insertable(value: Any, kind: Type) -> Any:
    """Return a constant as its column keeps it. Raises one of ``FAILURES`` for one that the column cannot hold."""
    if value is None:
        return None
    if kind.name == "ARRAY":
        return [insertable(one, kind.inner[0]) for one in _required(value, list)]
    if kind.name == "MAP":
        return {name: insertable(one, kind.inner[1]) for name, one in _required(value, dict).items()}
    if kind.name == "STRUCT":
        return _insertable_fields(value, dict(zip(kind.fields, kind.inner, strict=True)))
    if kind.name in BITS:
        if type(value) is not int or narrow(value, BITS[kind.name]) != value:
            raise ValueError(value)
        return value
    if kind.name == "DOUBLE" and type(value) in (int, float):
        return float(value)
    wanted: Any = {"BOOLEAN": bool, "STRING": str, "TIMESTAMP": (int, str), "BYTES": str}.get(kind.name)
    if wanted is None or not isinstance(value, wanted) or (kind.name == "TIMESTAMP" and value is True):
        raise TypeError(value)
    return time_of_text(value) if kind.name == "TIMESTAMP" and isinstance(value, str) else _SIMPLE[kind.name](value)


def _insertable_fields(value: Any, fields: Mapping[str, Type]) -> dict[str, Any]:
    """Return a STRUCT's fields; those that are not given are null. Names match as in ``object_reader``."""
    found: dict[str, Any] = dict.fromkeys(fields)
    for given, one in _required(value, dict).items():
        name = given if given in fields else given.upper()
        found[name] = insertable(one, fields[name])
    return found


def presentable(kind: Type) -> Callable[[Any], Any]:
    """Return the function that makes a value what a client is told: a TIMESTAMP is text."""
    return nullable(timestamp_text) if kind.name == "TIMESTAMP" else lambda value: value


def time_of_text(text: str) -> int:
    """Return the time that a statement names in a string. Unlike in a record, eight digits are a date: 20260131."""
    return _timestamp(datetime.fromisoformat(text) if COMPACT_DATE.fullmatch(text) else text)


def timestamp_text(milliseconds: int) -> str:
    """Return a time in UTC, as in 2026-01-31T12:00:00.000."""
    return (EPOCH + timedelta(milliseconds=milliseconds)).replace(tzinfo=None).isoformat(timespec="milliseconds")


def _required(value: Any, kind: type) -> Any:
    if not isinstance(value, kind):
        raise TypeError(f"{type(value).__name__} where {kind.__name__} is expected")
    return value


def _whole(bits: int) -> Callable[[Any], int]:
    half = 1 << (bits - 1)

    def convert(value: Any) -> int:
        if type(value) is int and -half <= value < half:
            return value
        if isinstance(value, bool):
            raise TypeError("a boolean where a number is expected")
        return narrow(int(value), bits)

    return convert


def _double(value: Any) -> float:
    if isinstance(value, bool):
        raise TypeError("a boolean where a number is expected")
    return float(value)


def _text(value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        return decimal_text(value)
    return encode_json(value).decode() if isinstance(value, dict | list) else str(value)


def _truth(value: Any) -> bool:
    if isinstance(value, str):
        return {"true": True, "false": False}[value.strip().lower()]
    return bool(_required(value, bool))


def _timestamp(value: Any) -> int:
    if isinstance(value, str) and NUMERIC.fullmatch(value):
        # Epoch milliseconds. ``fromisoformat`` would take some numbers for a date and a time without separators.
        return insertable(int(value), Type("BIGINT"))  # type: ignore[no-any-return]
    if isinstance(value, str | datetime):
        moment = datetime.fromisoformat(value) if isinstance(value, str) else value
        moment = moment.replace(tzinfo=UTC) if moment.tzinfo is None else moment
        return (moment - EPOCH) // timedelta(milliseconds=1)
    return _SIMPLE["BIGINT"](value)  # type: ignore[no-any-return]


def _bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else base64.b64decode(value, validate=True)


_SIMPLE: Final[dict[str, Callable[[Any], Any]]] = {
    "BOOLEAN": _truth,
    "INTEGER": _whole(32),
    "BIGINT": _whole(64),
    "TIMESTAMP": _timestamp,
    "DOUBLE": _double,
    "STRING": _text,
    "BYTES": _bytes,
}
