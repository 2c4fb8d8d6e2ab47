"""Rows as JSON objects, and single columns as any JSON value.

Invariant: the typed decoder of ``ObjectReader`` accepts only records for which it gives the row of the lenient path.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from itertools import starmap
from math import isfinite
from operator import attrgetter
from typing import Annotated, Any, Final

from msgspec import DecodeError, Meta, Raw, Struct, defstruct
from msgspec.json import Decoder
from msgspec.structs import astuple

from ottla.formats.detection.detector import parse_json
from ottla.formats.java.numbers import double_text
from ottla.formats.types.conversion import Convert, nullable, within
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import DataType, Kind
from ottla.formats.values.json_numbers import encode_decimals
from ottla.sql.formats.coercion import FAILURES, column_coercer, row_coercer
from ottla.sql.formats.layout import Layout, OnFraction, Read, Row, Write
from ottla.sql.plan.relation import Column
from ottla.sql.types import UNIT_MS

NAMES_MAX: Final = 1_000
"""The most field names that a reader learns."""
_ESCAPED: Final = re.compile(r'["\\\x00-\x1f]')
"""``msgspec`` does not allow these characters in the names of a struct's fields."""
_INT32: Final = Annotated[int, Meta(ge=-(2**31), le=2**31 - 1)]
_INT64: Final = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
_TYPED: Final[Mapping[Kind, Any]] = {
    "boolean": bool,
    "int32": _INT32,
    "int64": _INT64,
    "float64": float,
    "string": str,
    "date": _INT32,
    "time": Annotated[int, Meta(ge=0, lt=UNIT_MS["DAY"])],
    "timestamp": _INT64,
}
decode_value: Final = Decoder(float_hook=Decimal).decode
_decode_fields: Final = Decoder(dict[str, Raw] | None).decode


def json_reader(layout: Layout, needed: Sequence[Column]) -> Read:
    """Return the function that reads the ``needed`` columns."""
    if not layout.is_unwrapped:
        return ObjectReader(needed, layout.on_fraction, is_sampled=layout.format.is_sampled).read
    coercers = [column_coercer(column, layout.on_fraction) for column in needed]
    decode = _decode_untidy_value if layout.format.is_sampled else decode_value
    return lambda data: [coerce(decode(data)) for coerce in coercers]


def json_writer(layout: Layout) -> Write:
    """Return the function that writes a row. Doubles in keys have Java's notation, which decides their partition."""
    names = [column.name for column in layout.columns]
    prepare = _preparer(layout.type, java_doubles=layout.part == "key")
    if layout.is_unwrapped:
        ready = nullable(prepare)
        return lambda row: None if row[0] is None else encode_decimals(ready(row[0]))

    def write_prepared(row: Row) -> bytes:
        fields = dict(zip(names, row, strict=True))
        return encode_decimals(fields if prepare is None else prepare(fields))

    if not _fits_struct(layout) or (prepare and layout.part == "key"):
        return write_prepared
    record = _struct_class(dict.fromkeys(names, Any))
    # ``msgspec`` writes NaN and infinity as null.
    doubles = [index for index, column in enumerate(layout.columns) if column.type.kind == "float64"]
    nests_doubles = sum(part.kind == "float64" for part in layout.type.walk()) > len(doubles)

    def write(row: Row) -> bytes:
        for index in doubles:
            if row[index] is not None and not isfinite(row[index]):
                return write_prepared(row)
        try:
            data = encode_decimals(record(*row))
        except TypeError:  # A map has the key NULL.
            return write_prepared(row)
        return write_prepared(row) if nests_doubles and b"null" in data else data

    return write


def json_bulk_writer(layout: Layout, write: Write) -> Callable[[list[Row]], list[bytes | None]]:
    """Return the function that gives the results of ``write`` for wrapped values, without a Python call for each.

    It raises ``TypeError`` if a map has the key NULL.
    """
    if not _fits_struct(layout):
        return lambda rows: list(map(write, rows))
    record = _struct_class({column.name: Any for column in layout.columns})
    has_doubles = any(part.kind == "float64" for part in layout.type.walk())

    def write_all(rows: list[Row]) -> list[bytes | None]:
        encoded = map(encode_decimals, starmap(record, rows))
        if not has_doubles:
            return list(encoded)
        # A null may stand for NaN or infinity.
        return [write(row) if b"null" in data else data for row, data in zip(rows, encoded, strict=True)]

    return write_all


class ObjectReader:
    """Reads columns from JSON objects.

    A record is decoded straight into a typed struct if all its field names have been learned and its values need no
    coercion. Unknown names must fail that path, because any of them might be another spelling of a column.
    """

    def __init__(
        self, columns: Sequence[Column], on_fraction: OnFraction | None = None, *, is_sampled: bool = False
    ) -> None:
        self._decode_fields = _decode_untidy_fields if is_sampled else _decode_fields
        self._columns = columns
        self._count = len(columns)
        self._coerce = row_coercer(columns, on_fraction, decode_value)
        self._untyped = [
            (index, column_coercer(column, on_fraction))
            for index, column in enumerate(columns)
            if _typed(column.type) is None
        ]
        self._spellings = {column.name.upper(): column.name for column in columns}
        self._other_names: dict[str, None] = {}
        self._misses = 0
        self._decode = self._decoder()

    def read(self, data: bytes) -> Row | None:
        try:
            row = astuple(self._decode(data))[: self._count]
        except FAILURES:
            return self.read_leniently(data)
        if not self._untyped:
            return row
        values = list(row)
        for index, coerce in self._untyped:
            values[index] = coerce(values[index])
        return values

    def read_all(self, column: list[bytes]) -> list[Row]:
        """Read records without a Python call for each. Raises one of ``FAILURES`` if any needs the lenient path."""
        attributes = [f"field_{index}" for index in range(self._count)]
        if self._count > 1 and not self._untyped:
            # Each struct is freed at once, so that the next one reuses its memory.
            return list(map(attrgetter(*attributes), map(self._decode, column)))
        records = list(map(self._decode, column))
        fields = [map(attrgetter(attribute), records) for attribute in attributes]
        for index, coerce in self._untyped:
            fields[index] = map(coerce, fields[index])
        return list(zip(*fields, strict=True)) if fields else [()] * len(records)

    def read_leniently(self, data: bytes) -> Row | None:
        """Read any record, and learn its field names."""
        fields = self._decode_fields(data)
        if fields is None:
            return None
        self._misses += 1
        if self._misses <= 16 or self._misses % 1024 == 0:  # A decoder costs as much as a hundred records.
            self._learn(fields)
        return self._coerce(fields)

    def _learn(self, names: Iterable[str]) -> None:
        known = (dict(self._spellings), len(self._other_names))
        for name in names:
            if name.upper() in self._spellings:
                self._spellings[name.upper()] = name
            elif len(self._other_names) < NAMES_MAX and not _ESCAPED.search(name):
                self._other_names[name] = None
        if known != (self._spellings, len(self._other_names)):
            self._decode = self._decoder()

    def _decoder(self) -> Callable[[bytes], Struct]:
        if len(self._spellings) < self._count or any(map(_ESCAPED.search, self._spellings)):
            return _reject
        types = {self._spellings[column.name.upper()]: _typed(column.type) or Any for column in self._columns}
        return Decoder(_struct_class(types | dict.fromkeys(self._other_names, Raw)), float_hook=Decimal).decode


def tidied(data: bytes) -> bytes:
    """Return standard JSON for what the inference of columns accepts: null for a blank value, and a string for NaN."""
    return encode_decimals(schemaless_json(parse_json(data))) if bytes(data).strip() else b"null"


def _decode_untidy_fields(data: bytes) -> dict[str, Raw] | None:
    try:
        return _decode_fields(data)
    except DecodeError:
        return _decode_fields(tidied(data))


def _decode_untidy_value(data: bytes) -> Any:
    """Like ``_decode_untidy_fields``, for a value that is one column."""
    try:
        return decode_value(data)
    except DecodeError:
        return schemaless_json(parse_json(data)) if bytes(data).strip() else None


def _fits_struct(layout: Layout) -> bool:
    """Return True if ``msgspec`` can write the names of the columns, and the keys of their maps."""
    has_other_keys = any(part.kind == "map" and part.key.kind != "string" for part in layout.type.walk())
    return not has_other_keys and not any(_ESCAPED.search(column.name) for column in layout.columns)


def _reject(data: bytes) -> Struct:
    raise DecodeError("the names of the columns allow no typed decoder")


def _struct_class(types: Mapping[str, Any]) -> type[Struct]:
    attributes = {f"field_{index}": name for index, name in enumerate(types)}
    fields = [(attribute, types[name], None) for attribute, name in attributes.items()]
    return defstruct("Record", fields, rename=attributes, forbid_unknown_fields=True, gc=False)


def _typed(data_type: DataType) -> Any:
    """Return the annotation with which ``msgspec`` decodes exactly the values of a type, or None if there is none."""
    if data_type.kind in _TYPED:
        return _TYPED[data_type.kind] | None
    if data_type.items is None or (item := _typed(data_type.items)) is None:
        return None
    if data_type.kind == "array":
        return list[item] | None  # type: ignore[valid-type]
    return dict[str, item] | None if data_type.key.kind == "string" else None  # type: ignore[valid-type]


def _preparer(data_type: DataType, *, java_doubles: bool) -> Convert | None:
    def compile_part(part: DataType) -> Convert | None:
        if part.kind == "float64":
            return _java_double if java_doubles else _double
        if part.kind == "map":
            return _map_preparer(part, compile_part(part.item))
        return within(part, compile_part)

    return compile_part(data_type)


def _map_preparer(map_type: DataType, prepare_item: Convert | None) -> Convert:
    item = nullable(prepare_item)
    key_text = _string_key_text if map_type.key.kind == "string" else _key_text

    def prepare(entries: dict[Any, Any]) -> dict[str, Any]:
        return {key_text(key): item(value) for key, value in entries.items()}

    if map_type.key.kind == "string" and prepare_item is None:
        return lambda entries: prepare(entries) if None in entries else entries
    return prepare


def _double(value: float) -> float | str:
    return value if isfinite(value) else double_text(value)


def _java_double(value: float) -> Raw | str:
    return Raw(double_text(value)) if isfinite(value) else double_text(value)


def _string_key_text(key: str | None) -> str:
    return "null" if key is None else key


def _key_text(key: Any) -> str:
    if key is None:  # As a key that is not a STRING, "null" could not be read back.
        raise ValueError("a key of a MAP is NULL")
    return double_text(key) if type(key) is float else encode_decimals(key).decode().strip('"')
