"""The transforms of Apache Kafka that change the types of values."""

import re
from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Default, Definition, Setting, Type, Values
from ottla.connect.transforms.parts import REPLACE_NULL, Compiled, PartTransform, on_fields, rebuilt, text
from ottla.formats.java.datetimes.calendar import DAY_MS
from ottla.formats.java.datetimes.simple_format import SimpleDateFormat
from ottla.formats.java.numbers import narrowed, shortest_float32, to_float32
from ottla.formats.types.connect_text import to_text
from ottla.formats.types.conversion import Convert, nullable
from ottla.formats.types.model import INTEGER_BITS, Kind
from ottla.formats.types.temporal import (
    TO_INTEGER,
    date_of,
    day_milliseconds,
    epoch_days,
    epoch_milliseconds,
    time_of,
    timestamp_of,
)

_TARGETS: Final[tuple[Kind, ...]] = (*INTEGER_BITS, "float32", "float64", "boolean", "string")
_INTEGER: Final = re.compile(r"[+-]?\d{1,100}")
_FLOAT: Final = re.compile(r"([+-]?(?:NaN|Infinity))|([+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)[fFdD]?", re.ASCII)


def _casts(spec: tuple[str, ...]) -> dict[str, Kind]:
    """Return the target types by field; the empty name stands for the whole value."""
    casts = {}
    for entry in spec:
        name, _, target = (part.strip() for part in entry.rpartition(":"))
        if (kind := next((kind for kind in _TARGETS if kind == target.lower()), None)) is None:
            raise ValueError(f"cannot cast to {target!r}; the types are {', '.join(_TARGETS)}")
        casts[name] = kind
    if "" in casts and len(spec) > 1:
        raise ValueError("a cast of the whole value cannot be combined with others")
    return casts


class Cast(PartTransform):
    """Casts fields, or the whole key or value, to primitive types. Numbers that are too large wrap, as in Java."""

    settings = Definition(
        SPEC := Setting(
            "spec",
            Type.LIST,
            f"Pairs such as `id:int64`, or one type for the whole value. The types are {', '.join(_TARGETS)}.",
            required=True,
            validator=_casts,
        ),
        REPLACE_NULL,
    )

    def compile(self, schema: DataType | None) -> Compiled:
        casts = _casts(self.config[self.SPEC])
        if kind := casts.get(""):
            whole = schema and replace(
                _cast_type(schema, kind),
                name=schema.name,
                version=schema.version,
                doc=schema.doc,
                parameters=schema.parameters,
            )
            return whole, partial(_cast, source=schema, target=kind)
        read = self.reader(schema)
        if schema is None:
            return None, on_fields(read, {name: partial(_cast, source=None, target=casts[name]) for name in casts})
        types = {field.name: field.type for field in schema.fields if field.name in casts}
        convert = on_fields(read, {name: partial(_cast, source=types[name], target=casts[name]) for name in types})
        return _retyped(schema, {name: _cast_type(types[name], casts[name]) for name in types}, convert), convert


def _retyped(struct: DataType, types: Mapping[str, DataType], convert: Convert) -> DataType:
    fields = (replace(field, type=types.get(field.name, field.type)) for field in struct.fields)
    default = struct.default and Default(convert(struct.default.value))
    return replace(rebuilt(struct, fields), optional=struct.optional, default=default)


def _cast_type(source: DataType, target: Kind) -> DataType:
    return DataType(target, source.optional, source.default and Default(_cast(source.default.value, source, target)))


def _cast(value: Any, source: DataType | None, target: Kind) -> Any:
    if isinstance(value, dict | list) or (isinstance(value, bytes) and target != "string"):
        raise ValueError(f"cannot cast {type(value).__name__} to {target}")
    if target == "string":
        return to_text(value, source)
    if isinstance(value, str):
        return _parsed(value, target)
    if isinstance(value, date | time):
        value = TO_INTEGER[_temporal_kind(value)](value)
    elif source is not None and source.kind in ("float32", "float64"):
        value = to_float32(value) if source.kind == "float32" else float(value)
    return _converted(value, target)


def _converted(number: float | Decimal, target: Kind) -> Any:
    if target == "boolean":
        return narrowed(number, 64) != 0
    if target in INTEGER_BITS:
        return narrowed(number, INTEGER_BITS[target])
    double = float(Decimal(number))  # Infinity for an integer that is too large.
    return shortest_float32(double) if target == "float32" else double


def _parsed(value: str, target: Kind) -> Any:
    if target == "boolean":
        return value.lower() == "true"
    if target in INTEGER_BITS:
        if _INTEGER.fullmatch(value) and narrowed(int(value), INTEGER_BITS[target]) == int(value):
            return int(value)
    elif number := _FLOAT.fullmatch(value.strip()):
        return _converted(float(number[1] or number[2]), target)
    raise ValueError(f"{value[:100]!r} is not a valid {target}")


def _temporal_kind(value: date | time) -> Kind:
    return "timestamp" if isinstance(value, datetime) else "date" if isinstance(value, date) else "time"


_NANOSECONDS: Final = {"seconds": 10**9, "milliseconds": 10**6, "microseconds": 1000, "nanoseconds": 1}
_TIMESTAMP_KINDS: Final[Mapping[str, Kind]] = {
    "string": "string",
    "unix": "int64",
    "Date": "date",
    "Time": "time",
    "Timestamp": "timestamp",
}


class TimestampConverter(PartTransform):
    """Converts between strings, Unix times, dates, times and timestamps, in UTC."""

    settings = Definition(
        TARGET_TYPE := Setting(
            "target.type", Type.STRING, "The new type.", required=True, choices=tuple(_TIMESTAMP_KINDS)
        ),
        FIELD := Setting("field", Type.STRING, "The field; by default the whole key or value."),
        FORMAT := Setting("format", Type.STRING, "A pattern of Java's `SimpleDateFormat`.", validator=SimpleDateFormat),
        UNIX_PRECISION := Setting(
            "unix.precision", Type.STRING, "The unit of Unix times.", "milliseconds", choices=tuple(_NANOSECONDS)
        ),
        REPLACE_NULL,
    )
    skips_null = False

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        self._target = _TIMESTAMP_KINDS[config[self.TARGET_TYPE]]
        self._format = SimpleDateFormat(text(config, self.FORMAT))
        self._unit = _NANOSECONDS[config[self.UNIX_PRECISION]]
        if self._target == "string" and not self._format.pattern:
            raise config.error(self.FORMAT, "this setting is missing: target.type=string needs it")

    def compile(self, schema: DataType | None) -> Compiled:
        if not (name := text(self.config, self.FIELD)):
            return schema and DataType(self._target, schema.optional), nullable(self._conversion(schema))
        read = self.reader(schema)
        if schema is None:
            return None, nullable(on_fields(read, {name: self._conversion(None)}))
        if (field := schema.field(name)) is None:
            return schema, nullable(read)
        convert = on_fields(read, {name: self._conversion(field.type)})
        return _retyped(schema, {name: DataType(self._target, field.type.optional)}, convert), nullable(convert)

    def _conversion(self, source: DataType | None) -> Convert:
        targets: Mapping[Kind, Callable[[int], Any]] = {
            "string": self._format.format,
            "int64": lambda instant: _rescaled(instant, _NANOSECONDS["milliseconds"], self._unit),
            "date": lambda instant: date_of(instant // DAY_MS),
            "time": lambda instant: time_of(instant % DAY_MS),
            "timestamp": timestamp_of,
        }
        write, kind = targets[self._target], None if source is None else source.kind
        return lambda value: write(self._milliseconds(value, kind))

    def _milliseconds(self, value: Any, kind: Kind | None) -> int:
        if kind is not None and kind not in _TIMESTAMP_KINDS.values():
            raise ValueError(f"{kind} is not a string, an int64, a date, a time or a timestamp")
        match _temporal_kind(value) if isinstance(value, date | time) else kind:
            case "timestamp":
                return epoch_milliseconds(value)
            case "date":
                return epoch_days(value) * DAY_MS
            case "time":
                return day_milliseconds(value)
        if type(value) is int:
            return _rescaled(value, self._unit, _NANOSECONDS["milliseconds"])
        if not isinstance(value, str):
            raise ValueError(f"{type(value).__name__} is not a timestamp")
        if not self._format.pattern:
            raise ValueError("the setting format is needed to parse a string")
        return self._format.parse(value)


def _rescaled(count: int, unit: int, new_unit: int) -> int:
    """Convert between units like Java's ``TimeUnit``: towards zero, and saturating at 64 bits."""
    magnitude = abs(count) * unit // new_unit
    return min(magnitude, 2**63 - 1) if count >= 0 else max(-magnitude, -(2**63))
