"""Widens the type of a column until it holds some values. Inference from JSON is the widening of ``UNKNOWN``.

Types move in one direction only, so a statement that is repeated with wider columns comes to an end:

    BIGINT -> DECIMAL with up to 9 places -> DOUBLE -> DECIMAL with more places -> DOUBLE that rounds
    DATE, TIMESTAMP -> VARCHAR        microseconds -> nanoseconds        STRUCT -> more fields -> MAP
    any of these -> JSON, for a value of another JSON type

A value of another type is a bad record instead if a schema gives the type, or if it would take away all columns.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from ottla.analytics.decoding.arrays import map_entries
from ottla.analytics.decoding.columns import (
    BIGINT_DIGITS,
    DECLARED,
    INFERRED,
    INFERRED_NAMES,
    LONG,
    MIXED,
    ROUNDED,
    STRING,
    UNKNOWN,
    VALUE,
    decimal_of,
    whole_digits,
)
from ottla.analytics.decoding.notations import text_type
from ottla.analytics.decoding.scalars import is_double, scalar_converter
from ottla.analytics.decoding.times import to_moment
from ottla.formats.detection.json_types import JsonKind, kind_of, usual_kind
from ottla.formats.types.arrow import DECIMAL128_DIGITS
from ottla.formats.types.model import DataType, Field, Kind, array_of, map_of

FIELDS_MAX: Final = 1000
"""Objects with more distinct names are maps."""
_MAP_FIELDS_MIN: Final = 200
"""From this many on, DuckDB reads them as maps if their values have one type."""
_DEPTH_MAX: Final = 20
"""Deeper containers are JSON."""
PLACES_MAX: Final = 9
"""Numbers with more places are mostly results of floating-point arithmetic. As decimals, their products overflow."""
_SCALE_MAX: Final = 28
"""One number with more places must not take the digits that all others need before the point."""
_WITH_POINT: Final = Decimal("0.0")
_NARROWEST: Final[Mapping[JsonKind, DataType]] = {
    "boolean": DataType("boolean"),
    "number": DataType("int64", name=INFERRED),
    "string": STRING,
    "array": array_of(UNKNOWN),
    "object": DataType("struct", open=True),
    "any": MIXED,
}
_JSON_KINDS: Final[Mapping[Kind, JsonKind]] = {
    **dict.fromkeys(("int64", "decimal", "float64"), "number"),
    **dict.fromkeys(("string", "date", "timestamp"), "string"),
    **dict.fromkeys(("struct", "map"), "object"),
    "boolean": "boolean",
    "array": "array",
}
_TEMPORAL: Final = (
    DataType("date", name=INFERRED),
    DataType("timestamp", name=INFERRED, unit="us"),
    DataType("timestamp", name=INFERRED, unit="us", local=True),
    DataType("timestamp", name=INFERRED, unit="ns"),
    DataType("timestamp", name=INFERRED, unit="ns", local=True),
)
_EXAMPLES: Final[Mapping[DataType, list[Any]]] = {
    UNKNOWN: [],
    _NARROWEST["boolean"]: [True],
    _NARROWEST["number"]: [0],
    DataType("float64", name=INFERRED): [Decimal("0.30000000000000004")],
    _TEMPORAL[0]: ["2000-01-01"],
    _TEMPORAL[1]: ["2000-01-01T00:00:00Z"],
    _TEMPORAL[2]: ["2000-01-01T00:00:00"],
}


class _Digits(NamedTuple):
    whole: int
    places: int

    @property
    def fit_decimal(self) -> bool:
        return self.places <= _SCALE_MAX and self.whole + self.places <= DECIMAL128_DIGITS


class _Place(NamedTuple):
    """Where a type is within a key or a value."""

    schema: DataType
    """The type that a schema has there, or ``UNKNOWN``."""
    uniform: Collection[str]
    name: str = VALUE
    depth: int = 0

    @property
    def keeps_usual_kind(self) -> bool:
        return self.name.lower() in self.uniform

    def of_items(self) -> "_Place":
        return self._replace(schema=self.schema.items or UNKNOWN, depth=self.depth + 1)

    def of_field(self, name: str) -> "_Place":
        field = self.schema.field(name)
        return self._replace(schema=UNKNOWN if field is None else field.type, name=name, depth=self.depth + 1)


def widen(
    column: DataType, values: Sequence[Any], schema: DataType = UNKNOWN, uniform: Collection[str] = ()
) -> DataType:
    """Return ``column``, or the narrowest wider type that holds the values. Values that none holds are ignored.

    ``schema`` is the type that was widened to ``column``. The fields that ``uniform`` names, in lower case, keep
    their most frequent type, and are never rounded.
    """
    return _widen(column, values, _Place(schema, uniform))


def with_maps(row: DataType, names: Collection[str]) -> DataType:
    """Return a type with maps for the structs that DuckDB reads as maps, if ``names`` has them in lower case."""

    def changed(column: DataType, name: str | None) -> DataType:
        if name in names and len(column.fields) >= _MAP_FIELDS_MIN:
            items = widen(UNKNOWN, [[item for child in dict.fromkeys(column.children) for item in _examples(child)]])
            if items.item != MIXED:
                return map_of(STRING, items.item)
        fields = tuple(replace(field, type=changed(field.type, field.name.lower())) for field in column.fields)
        return replace(column, fields=fields, items=column.items and changed(column.items, name))

    return changed(row, None)


def _widen(column: DataType, values: Sequence[Any], place: _Place) -> DataType:
    values = [value for value in values if value is not None]
    if not values or column.name == DECLARED:
        return column
    if column.kind == "null":
        column = _narrowest(values, place)
    if _becomes_mixed(column, values, place):
        return MIXED
    match column.kind:
        case "int64" | "decimal" | "float64":
            return _widen_number(column, [value for value in values if type(value) in (int, Decimal, float)], place)
        case "date" | "time" | "timestamp":
            return _widen_temporal(column, [value for value in values if type(value) is str])
        case "array":
            items = [item for value in values if type(value) is list for item in value]
            return array_of(_widen(column.item, items, place.of_items()))
        case "map":
            return _widen_map(column, values, place)
        case "struct":
            return _widen_struct(column, [value for value in values if type(value) is dict], place)
    return column


def _narrowest(values: Sequence[Any], place: _Place) -> DataType:
    column = _NARROWEST[usual_kind(values)]
    if column.is_container and place.depth >= _DEPTH_MAX:
        return MIXED
    if column == STRING:
        texts = [value for value in values if type(value) is str]
        return next((temporal for temporal in _TEMPORAL if _holds(temporal, texts)), None) or text_type(texts)
    return column


def _becomes_mixed(column: DataType, values: Sequence[Any], place: _Place) -> bool:
    is_row = place.depth == 0 and column.kind == "struct"
    if is_row or place.schema.kind != "null" or place.keeps_usual_kind:
        return False
    return kind_of(values) != _JSON_KINDS.get(column.kind)


def _holds(column: DataType, values: Sequence[Any]) -> bool:
    convert = scalar_converter(column)
    try:
        for value in values:
            convert(value)
    except ValueError:
        return False
    return True


def _widen_number(column: DataType, numbers: Sequence[Any], place: _Place) -> DataType:
    if column.name in INFERRED_NAMES and place.keeps_usual_kind:
        # No number is rounded: those that would need it are bad records.
        numbers = [
            number for number in numbers if type(number) is float or _digits(number).fit_decimal or is_double(number)
        ]
        wider = _widen_inferred_number(column, numbers)
        finite = [number for number in numbers if type(number) is not float]
        return replace(_wider_decimal(column, finite), name=LONG) if wider.name == ROUNDED else wider
    if column.name in INFERRED_NAMES:
        return _widen_inferred_number(column, numbers)
    if column.kind == "float64":
        return column
    # An integer of a schema may be unsigned or unbounded, but has no fraction.
    classes = (int,) if column.kind == "int64" else (int, Decimal)
    numbers = [number for number in numbers if type(number) in classes and _digits(number).fit_decimal]
    return column if _holds(column, numbers) else _wider_decimal(column, numbers)


def _widen_inferred_number(column: DataType, numbers: Sequence[Any]) -> DataType:
    finite = [number for number in numbers if type(number) is not float]
    has_nan = len(finite) < len(numbers)
    # A field with 17.00 or 1e20 has places, although an integer holds that value. So it follows the rules of fractions.
    needs_point = column.kind != "float64" and not column.scale and Decimal in map(type, numbers)
    if not needs_point and (column.kind == "float64" or not has_nan) and _holds(column, finite):
        return column
    decimal = _wider_decimal(column, [*finite, _WITH_POINT] if needs_point else finite)
    fits_decimal = not has_nan and _holds(decimal, finite)
    if needs_point and not decimal.scale and all(map(is_double, finite)) and column.kind == "int64":
        return DataType("float64", name=INFERRED)  # 38 digits leave no room for a place.
    if column.name == INFERRED and column.kind != "float64":
        if fits_decimal and (decimal.scale or 0) <= PLACES_MAX:
            return replace(decimal, name=INFERRED)
        if all(map(is_double, finite)):
            return DataType("float64", name=INFERRED)
    return replace(decimal, name=LONG) if fits_decimal else DataType("float64", name=ROUNDED)


def _wider_decimal(column: DataType, numbers: Sequence[int | Decimal]) -> DataType:
    sizes = [digits for digits in set(map(_digits, numbers)) if digits.fit_decimal]
    whole = max((digits.whole for digits in sizes), default=0)
    places = max((digits.places for digits in sizes), default=0)
    scale = max(column.scale or 0, min(places, DECIMAL128_DIGITS - whole))
    # Not always 38 digits: DuckDB rounds a number with more places when it needs a common type for both.
    return decimal_of(max(whole, whole_digits(column), BIGINT_DIGITS), scale)


def _digits(number: int | Decimal) -> _Digits:
    exact = Decimal(number)
    return _Digits(whole=max(exact.adjusted() + 1, 0), places=max(-int(exact.as_tuple().exponent), 0))


def _widen_temporal(column: DataType, texts: Sequence[str]) -> DataType:
    if _holds(column, texts):
        return column
    if column.kind != "date":
        for text in texts:
            with suppress(ValueError):
                if to_moment(column.kind, text).nanoseconds % 1000:
                    column = replace(column, unit="ns")
                    break
    return text_type(texts) if column.name == INFERRED and not _holds(column, texts) else column


def _widen_map(column: DataType, maps: Sequence[Any], place: _Place) -> DataType:
    entries = [entry for value in maps for entry in map_entries(value) or ()]
    of_keys = place.of_items()._replace(schema=column.key)
    keys = _widen(column.key, [key for key, _ in entries], of_keys)
    return map_of(keys, _widen(column.item, [item for _, item in entries], place.of_items()))


def _widen_struct(column: DataType, rows: Sequence[dict[str, Any]], place: _Place) -> DataType:
    types = {field.name: field.type for field in column.fields}
    contents: dict[str, list[Any]] = {name: [] for name in types}
    for row in rows:
        for name, value in row.items():
            if column.open or name in types:
                contents.setdefault(name, []).append(value)
    fields = tuple(
        Field(name, _widen(types.get(name, UNKNOWN), values, place.of_field(name))) for name, values in contents.items()
    )
    if len(fields) <= max(FIELDS_MAX, len(types)):
        return replace(column, fields=fields)
    items = [item for earlier in dict.fromkeys(types.values()) for item in _examples(earlier)]
    items += [item for values in contents.values() for item in values]
    return map_of(STRING, _widen(UNKNOWN, items, place.of_items()))


def _examples(column: DataType) -> list[Any]:
    """Return values from which this type is inferred, or a wider one. They stand for the values that it has held."""
    if column.kind == "struct":
        return [{}, *({field.name: value} for field in column.fields for value in _examples(field.type))]
    if column.kind == "array":
        return [_examples(column.item)]
    if column.kind == "string":
        return [""]
    if column.kind == "decimal":
        whole = "9" * whole_digits(column) if whole_digits(column) > BIGINT_DIGITS else "0"
        return [Decimal(f"{whole}.{'1' * column.scale}") if column.scale else int(whole)]
    return _EXAMPLES.get(column, [0, ""])
