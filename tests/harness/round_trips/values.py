"""Generated values of each logical type, and whether a reader has returned them, in whichever notation it has."""

from __future__ import annotations

import json
import struct
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from math import isfinite
from random import Random
from typing import Any, NamedTuple

Type = str | Mapping[str, str]
"""A kind, or the kinds of a record's fields. Each container kind stands for one type: see ``GENERATORS``."""
Headers = Sequence[tuple[str, bytes | None]]

KEY_RECORD = {"id": "int64", "region": "string"}
SYMBOLS = ("RED", "GREEN", "BLUE")
PRECISION = 14
SCALE = 3
WINDOW_MS = 60_000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)
_WORDS = ("tea", "Zürich", 'say "hi"', "a,b", "東京", "🙂", "C:\\new", "x y", "O'Neil")


class Window(NamedTuple):
    """A windowed key. Only a session has an end."""

    key: Any
    start_ms: int
    end_ms: int | None = None


class Written(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: Headers = ()


@dataclass(frozen=True)
class Case:
    """The records of one topic. With a window, their keys are ``Window``s."""

    topic: str
    format: str
    key_type: Type
    value_type: Type
    window: str | None
    rows: Sequence[tuple[Any, Any]]

    def type_of(self, part: str) -> Type:
        return self.key_type if part == "key" else self.value_type


def _integer(bits: int) -> Callable[[Random], int]:
    def generate(rng: Random) -> int:
        number = rng.choice((1, -1)) * rng.getrandbits(rng.randint(1, min(bits - 1, 61)))
        number = rng.choice((number, number, number, 2 ** (bits - 1) - 1, -(2 ** (bits - 1))))
        # The bytes of a few integers are printable, and no reader could tell one of those from a word.
        return generate(rng) if min(number.to_bytes(bits // 8, signed=True)) > 8 and bits > 16 else number

    return generate


def _long(rng: Random) -> int:
    """Ids and times in milliseconds begin like a schema id."""
    return rng.choice((_integer(64)(rng), rng.randrange(2**24, 2**28), rng.randrange(10**12, 2 * 10**12)))


def _text(rng: Random) -> str:
    return " ".join(rng.choices(_WORDS, k=rng.randint(1, 3)))


def _moment(rng: Random) -> datetime:
    return EPOCH + rng.randrange(-(10**12), 10**13) * MILLISECOND


GENERATORS: Mapping[str, Callable[[Random], Any]] = {
    "null": lambda rng: rng.choice((None, _text(rng))),
    "boolean": lambda rng: rng.random() < 0.5,
    "int8": _integer(8),
    "int16": _integer(16),
    "int32": _integer(32),
    "int64": _long,
    "float32": lambda rng: rng.randrange(-(2**15), 2**15) / 4,
    "float64": lambda rng: rng.uniform(-1, 1) * 10 ** rng.randint(-6, 12),
    "decimal": lambda rng: Decimal(rng.randrange(1 - 10**PRECISION, 10**PRECISION) // 10 ** rng.randrange(12)) / 1000,
    "string": _text,
    "enum": lambda rng: rng.choice(SYMBOLS),
    "bytes": lambda rng: b"\xff\x01" + rng.randbytes(rng.choice((1, 3, 5))),
    "date": lambda rng: _moment(rng).date(),
    "time": lambda rng: _moment(rng).time(),
    "timestamp": _moment,
    "array": lambda rng: [_long(rng) for _ in range(rng.randrange(4))],
    "map": lambda rng: {f"K{rng.randrange(3)}": _text(rng) for _ in range(rng.randint(1, 3))},
    "struct": lambda rng: {"id": _long(rng), "region": _text(rng)},
    "union": lambda rng: rng.choice((rng.randrange(1000), _text(rng))),
    "any": lambda rng: {"FREE": [rng.randrange(1000)]},
}
"""``null`` is an optional string, ``array`` has longs, ``map`` has strings, and ``union`` is a long or a string."""


LIMITS: Mapping[str, Sequence[Any]] = {
    "int64": (-(2**63), 2**63 - 1),
    "float64": (5e-324, 1.7976931348623157e308),
    "decimal": (Decimal("0.001"), Decimal("-99999999999.999")),
    "string": ("\0\x1f\u2028", " "),
    "bytes": (b"\0", b"\xff" * 300),
    "date": (date.min, date.max),
    "time": (time.min, time(23, 59, 59, 999_000)),
    "timestamp": (datetime(1, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, 23, 59, 59, 999_000, UTC)),
}
"""Two values at the limits of some kinds."""
BEYOND_LIMITS: Sequence[tuple[str, Any]] = (
    ("int32", 2**31),
    ("int64", 2**63),
    ("decimal", Decimal("0.0001")),
    ("decimal", Decimal(10 ** (PRECISION - SCALE))),
    ("string", "\ud800"),
    ("date", 20270104),
    ("time", 90_000_000),
    ("timestamp", 1_767_225_600_000_000),
)
"""Among them are a date as its digits, and microseconds as milliseconds."""


def record_of(kinds: Iterable[str]) -> dict[str, str]:
    """Return the record with a field of each kind."""
    return {f"f_{kind}": kind for kind in kinds}


def generated(rng: Random, data_type: Type) -> Any:
    if isinstance(data_type, str):
        return GENERATORS[data_type](rng)
    return {name: GENERATORS[kind](rng) for name, kind in data_type.items()}


def generated_rows(rng: Random, key_type: Type, value_type: Type, window: str | None, count: int) -> list[Any]:
    """Return keys and values. The first records have the ``LIMITS``. Each windowed key has a window of its own."""
    # After bytes that could be anything, only a recent time is taken for a window.
    start_ms = 0 if key_type not in ("bytes", "int16") and rng.random() < 0.5 else 1_767_225_600_000
    rows = []
    for index in range(count):
        key = generated(rng, key_type)
        start_ms += 60 * WINDOW_MS
        if window is not None:
            key = Window(key, start_ms, start_ms + rng.randrange(1000) if window == "session" else None)
        value = generated(rng, value_type)
        if index < 2 and not isinstance(value_type, str):
            value |= {name: LIMITS[kind][index] for name, kind in value_type.items() if kind in LIMITS}
        rows.append((key, value))
    return rows


def converted(data_type: Type, value: Any, conversions: Mapping[str, Callable[[Any], Any]]) -> Any:
    """Return a value in the notation that a writer takes, which differs for some kinds."""
    if not isinstance(data_type, str):
        return {name: converted(kind, value[name], conversions) for name, kind in data_type.items()}
    is_converted = data_type in conversions and value is not None and type(value) is not int
    return conversions[data_type](value) if is_converted else value


def epoch_ms(moment: datetime) -> int:
    return (moment - EPOCH) // MILLISECOND


AS_JSON: Mapping[str, Callable[[Any], Any]] = {
    "float64": lambda number: number if isfinite(number) else json.dumps(number),
    "decimal": str,
    "bytes": lambda data: b64encode(data).decode(),
    "date": date.isoformat,
    "time": time.isoformat,
    "timestamp": datetime.isoformat,
}
AS_NUMBERS: Mapping[str, Callable[[Any], Any]] = {
    "date": lambda day: (day - EPOCH.date()).days,
    "time": lambda moment: epoch_ms(datetime.combine(EPOCH, moment, UTC)),
    "timestamp": epoch_ms,
}


def _decimal_characters(number: Decimal) -> str | float:
    """No bytes have more digits after the point than their schema, so such a number stays a number."""
    unscaled = number.scaleb(SCALE)
    return int(unscaled).to_bytes(8, signed=True).decode("latin-1") if unscaled == int(unscaled) else float(number)


AS_AVRO_JSON: Mapping[str, Callable[[Any], Any]] = {
    **AS_NUMBERS,
    "float64": AS_JSON["float64"],
    "decimal": _decimal_characters,
    "bytes": lambda data: data.decode("latin-1"),
    "null": lambda text: {"string": text},
    "union": lambda text: {"string": text},
}
"""The JSON encoding of Avro's specification, but the long of a union stands without the name of its type."""


def normalized(data_type: Type, read: Any) -> Any:
    """Return what a reader has returned as a generated value. No two values have the same notation in any reader."""
    if isinstance(read, Window):
        return read._replace(key=normalized(data_type, read.key))
    if read is None:
        return None
    if isinstance(data_type, str):
        return _NORMALIZERS[data_type](read)
    fields = {name.lower(): value for name, value in _container(read).items()}
    return {name: normalized(kind, fields.get(name)) for name, kind in data_type.items()}


def parsed(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


def _container(read: Any) -> Any:
    """A key without a schema is text for some readers."""
    return parsed(read) if isinstance(read, str) else read


def _exactly(*types: type) -> Callable[[Any], Any]:
    def check(read: Any) -> Any:
        assert type(read) in types, f"{read!r} is a {type(read).__name__}"
        return read

    return check


def _to_integer(read: Any) -> int:
    return int(_exactly(int, str)(read))


def _to_float32(read: Any) -> float:
    return float(struct.unpack("f", struct.pack("f", float(read)))[0])


def _to_decimal(read: Any) -> Decimal:
    if isinstance(read, dict):  # confluent.type.Decimal
        return Decimal(int.from_bytes(b64decode(read["value"]), signed=True)).scaleb(-read["scale"])
    if isinstance(read, str) and not read.lstrip("-").replace(".", "", 1).isdigit():  # Connect's notation.
        return Decimal(int.from_bytes(b64decode(read, validate=True), signed=True)).scaleb(-SCALE)
    return Decimal(str(read))


def _is_number(read: Any) -> bool:
    return type(read) is int or (isinstance(read, str) and read.lstrip("-").isdigit())


def _to_date(read: Any) -> date:
    if _is_number(read):
        return EPOCH.date() + timedelta(days=int(read))
    if isinstance(read, dict):  # google.type.Date
        return date(**{name.lower(): number for name, number in read.items()})
    return date.fromisoformat(str(read))


def _to_time(read: Any) -> time:
    if _is_number(read):
        return (EPOCH + int(read) * MILLISECOND).time()
    if isinstance(read, dict):  # google.type.TimeOfDay
        return time(read["hours"], read["minutes"], read["seconds"], read["nanos"] // 1000)
    return time.fromisoformat(str(read))


def _to_timestamp(read: Any) -> datetime:
    return EPOCH + int(read) * MILLISECOND if _is_number(read) else datetime.fromisoformat(str(read))


def _to_map(read: Any) -> dict[str, str]:
    read = _container(read)
    if isinstance(read, dict):  # Inferred as a struct, it has a null for each key of the other records.
        return {name: value for name, value in read.items() if value is not None}
    return dict(entry.values() if isinstance(entry, dict) else entry for entry in read)


def _to_branch(read: Any) -> int | str:
    if isinstance(read, dict):  # A struct with a field for each branch.
        (read,) = (value for value in read.values() if value is not None)
    if isinstance(read, str) and read.startswith('"'):  # A column of JSON.
        return str(json.loads(read))
    return int(read) if _is_number(read) else str(read)


_NORMALIZERS: Mapping[str, Callable[[Any], Any]] = {
    **dict.fromkeys(("null", "string", "enum"), _exactly(str)),
    **dict.fromkeys(("int8", "int16", "int32", "int64"), _to_integer),
    "boolean": lambda read: _exactly(bool)(_container(read)),
    "float32": _to_float32,
    "float64": float,
    "decimal": _to_decimal,
    "bytes": lambda read: b64decode(read, validate=True) if isinstance(read, str) else bytes(read),
    "date": _to_date,
    "time": _to_time,
    "timestamp": _to_timestamp,
    "array": lambda read: list(map(_to_integer, _container(read))),
    "map": _to_map,
    "struct": lambda read: normalized(KEY_RECORD, read),
    "union": _to_branch,
    "any": _container,
}
