"""From the values of a Bind message to text that DuckDB casts exactly to the parameter's type."""

import re
import struct
from collections.abc import Callable, Sequence
from datetime import UTC
from decimal import Context, Decimal
from functools import partial
from typing import Final
from uuid import UUID

from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.values import numbers, times
from ottla.analytics.postgres.values.arrays import parse_array, unpack_array
from ottla.analytics.postgres.values.types import PgType

_DECIMAL_DIGITS_MAX: Final = 38
_EXAMPLES: Final = {
    **dict.fromkeys(("date", "timestamp", "timestamptz"), "2000-01-01"),
    **dict.fromkeys(("time", "interval"), "01:00:00"),
    "uuid": str(UUID(int=0)),
}
# DuckDB's own cast would cut digits beyond microseconds, apply an offset to a local time, or ignore a float's range.
_NEEDS_TRANSLATION: Final = {
    **dict.fromkeys(("time", "timestamptz"), re.compile(r"\.\d{7}")),
    **dict.fromkeys(("float4", "float8"), re.compile(r"[eE][+-]?\d\d|\d{38}")),
    "timestamp": re.compile(r"\.\d{7}|:[\d.]+ ?[+-]"),
    "interval": re.compile(r"\."),
}


class Argument(Struct, frozen=True):
    """The value of a parameter, and the DuckDB type to cast it to. With ``VARCHAR::TIME``, it is cast as text is."""

    value: str | list[str | None] | None
    type_name: str


def decode_argument(data: bytes | None, pg_type: PgType, *, binary: bool) -> Argument:
    if data is None:
        return Argument(None, pg_type.duckdb_name)
    scalar = pg_type.element or pg_type
    normalize = _NORMALIZE.get(scalar.name, str)
    try:
        texts = [None if text is None else normalize(text) for text in _texts(data, pg_type, binary=binary)]
        type_name = _decimal_type(texts) if scalar.name == "numeric" else scalar.duckdb_name
    except (ValueError, ArithmeticError, struct.error) as error:
        state = SqlState.INVALID_BINARY_REPRESENTATION if binary else SqlState.INVALID_TEXT_REPRESENTATION
        raise PostgresError(state, f"invalid parameter of type {pg_type.sql_name}: {error}") from None
    pattern = None if binary else _NEEDS_TRANSLATION.get(scalar.name)
    casts = ["VARCHAR", type_name] if pattern and any(map(pattern.search, filter(None, texts))) else [type_name]
    if pg_type.element:
        return Argument(texts, "::".join(f"{name}[]" for name in casts))
    return Argument(texts[0], "::".join(casts))


def example_argument(pg_type: PgType) -> Argument:
    """Return some value of the type, with which a statement can be described."""
    if pg_type.element:
        return Argument([], pg_type.duckdb_name)
    return Argument(_EXAMPLES.get(pg_type.name, "1"), pg_type.duckdb_name)


def decimal_type(argument: Argument) -> str:
    """Return the DECIMAL type that holds an argument of any type, or the elements of an array."""
    texts = argument.value if isinstance(argument.value, list) else [argument.value]
    try:
        return _decimal_type([_numeric(text) for text in texts if text is not None])
    except ValueError as error:
        raise PostgresError(
            SqlState.INVALID_TEXT_REPRESENTATION, f"invalid parameter of type numeric: {error}"
        ) from None


def _texts(data: bytes, pg_type: PgType, *, binary: bool) -> Sequence[str | None]:
    """Return the value, or the elements of an array, in PostgreSQL's text format."""
    if not binary:
        return parse_array(data.decode()) if pg_type.element else [data.decode()]
    scalar = pg_type.element or pg_type
    unpack = _UNPACK.get(scalar.name, bytes.decode)
    elements = unpack_array(data, scalar.oid) if pg_type.element else [data]
    return [None if element is None else unpack(element) for element in elements]


def _decimal_type(texts: Sequence[str | None]) -> str:
    """Return a type that holds all the numbers. DuckDB's plain DECIMAL would round them to three places."""
    whole_digits = 0
    scale = 0
    for text in filter(None, texts):
        whole, _, fraction = text.lstrip("-0").partition(".")
        whole_digits = max(whole_digits, len(whole))
        scale = max(scale, len(fraction))
    if whole_digits + scale > _DECIMAL_DIGITS_MAX:
        raise ValueError(f"more than {_DECIMAL_DIGITS_MAX} digits")
    return f"DECIMAL({max(whole_digits + scale, 1)}, {scale})"


def _numeric(text: str) -> str:
    value = Decimal(text, Context(traps=[]))  # Invalid text becomes NaN.
    if not value.is_finite() or abs(value.adjusted()) > _DECIMAL_DIGITS_MAX:
        raise ValueError(f"DECIMAL cannot hold {text[:50]!r}")
    return numbers.numeric_text(value)


def _integer(text: str) -> str:
    """Refuse a fraction, which DuckDB would round."""
    return str(int(text))


def _blob(text: str) -> str:
    if text.startswith("\\x"):
        data = bytes.fromhex(text[2:])
    elif "\\" in text:
        raise ValueError("use the hex format")
    else:
        data = text.encode()
    return "".join(f"\\x{byte:02x}" for byte in data)


def _moment(text: str) -> str:
    """Move the era behind the date. pgJDBC sends a date as ``2024-01-31 +01``, which means its midnight."""
    # DuckDB would take the first number of 01/02/03 for the year.
    if re.match(r"\s*\d{1,2}\D", text):
        raise ValueError("write the date as YYYY-MM-DD")
    if " BC" in text:
        text = re.sub(r"^[\d-]+", r"\g<0> (BC)", text.replace(" BC", ""))
    return re.sub(r"^([\d-]+(?: \(BC\))?) (?=[+-])", r"\1 00:00:00", text)


def _number(layout: str, data: bytes) -> str:
    return str(*struct.unpack(layout, data))


_UNPACK: Final[dict[str, Callable[[bytes], str]]] = {
    "bool": partial(_number, "!?"),
    "bytea": lambda data: "\\x" + data.hex(),
    "int2": partial(_number, "!h"),
    "int4": partial(_number, "!i"),
    "int8": partial(_number, "!q"),
    "oid": partial(_number, "!I"),
    "float4": partial(_number, "!f"),
    "float8": partial(_number, "!d"),
    "numeric": numbers.unpack_numeric,
    "uuid": lambda data: str(UUID(bytes=data)),
    "jsonb": lambda data: data.removeprefix(b"\1").decode(),
    "date": times.unpack_date,
    "time": lambda data: times.time_text(*struct.unpack("!q", data)),
    "timestamp": times.unpack_timestamp,
    "timestamptz": partial(times.unpack_timestamp, zone=UTC),
    "interval": times.unpack_interval,
}
# From PostgreSQL's text to DuckDB's, where they differ.
_NORMALIZE: Final[dict[str, Callable[[str], str]]] = {
    **dict.fromkeys(("int2", "int4", "int8", "oid"), _integer),
    **dict.fromkeys(("date", "timestamp", "timestamptz"), _moment),
    "numeric": _numeric,
    "bytea": _blob,
    "interval": lambda text: text.replace("+", ""),
}
