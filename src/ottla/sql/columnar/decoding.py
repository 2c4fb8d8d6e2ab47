"""Reads keys, and flat records of JSON or Avro, as arrays.

Each reader accepts a subset of what the serdes of ``sql.formats`` read without a coercion, a warning or an error. It
checks the fields that no column needs too, and raises ``ValueError`` for a batch with any other record. No value may be
null or empty.
"""

from array import array
from collections.abc import Iterable, Mapping, Sequence
from graphlib import TopologicalSorter
from itertools import pairwise
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from msgspec import Raw
from msgspec.json import Decoder, encode

from ottla.formats.avro_schema import AvroSchema, parse_avro
from ottla.formats.framing import FRAME_BYTES, unframe
from ottla.formats.registry_client import topic_subject
from ottla.formats.types.model import Kind
from ottla.formats.values.avro_scan import scan_records
from ottla.formats.values.json_scan import scan_objects
from ottla.sql.columnar import arrays
from ottla.sql.columnar.arrays import Joined
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.relation import Column

FIELDS_MAX: Final = 256
VALUES_MAX: Final = 1_000_000
"""The most fields of a record, and of all records in a batch. A scanner needs up to 20 bytes for each."""
LEARNING_INTERVAL: Final = 64
"""The names of JSON fields are learned from the 1st, 2nd, 4th ... unusual batch, and then from every 64th."""
_JSON_KINDS: Final[Mapping[Kind, bytes]] = {"string": b"s", "boolean": b"b", "float64": b"n"}
"""The scanner's letter for the columns that are not integers."""
_JSON_KINDS_BY_START: Final = {b'"': b"s", b"t": b"b", b"f": b"b"}
_AVRO_KINDS: Final = {
    "string": b"s",
    "bytes": b"s",
    "int": b"i",
    "long": b"l",
    "boolean": b"b",
    "float": b"f",
    "double": b"d",
}
_AVRO_TYPES: Final[Mapping[Kind, tuple[str, ...]]] = {
    "string": ("string",),
    "boolean": ("boolean",),
    "float64": ("double",),
}
"""What the columns that are not integers take."""
_PLAIN_LOGICAL_TYPES: Final = (None, "date", "time-millis", "timestamp-millis", "local-timestamp-millis", "uuid")
"""Those that the general path ignores."""
_NO_UNION: Final = 2
"""What the scanner takes in place of the index of a branch null."""
_decode_fields: Final = Decoder(dict[str, Raw]).decode
_decode_strings: Final = Decoder(list[str]).decode


def read_keys(keys: Joined, kind: Kind) -> pa.Array:
    """Return keys of the format KAFKA."""
    lowest, highest = arrays.bounds(keys.sizes)
    is_present = pc.greater_equal(keys.sizes, arrays.integer(0)) if lowest < 0 else None
    if kind == "string":
        return keys.as_text() if is_present is None else arrays.only_where(is_present, keys.as_text())
    width = 4 if kind == "int32" else 8
    count = keys.count if is_present is None else is_present.true_count
    if highest > width or len(keys.data) != width * count:
        raise ValueError("a key has the wrong size")
    numbers = array("i" if width == 4 else "q", keys.data)
    numbers.byteswap()
    present = arrays.of_buffer(numbers, pa.int32() if width == 4 else pa.int64()).cast(pa.int64())
    return (
        present if is_present is None else pc.replace_with_mask(pa.nulls(keys.count, pa.int64()), is_present, present)
    )


class JsonReader:
    """Reads JSON objects whose fields are in one order. It learns that order from the records."""

    def __init__(self, columns: Sequence[Column]) -> None:
        self._columns = columns
        self._kinds: dict[str, bytes] = {}
        """The scanner's letter for each field, in the order of the fields."""
        self._misses = 0

    def read(self, values: Joined) -> list[pa.Array]:
        try:
            return self._scan(values)
        except ValueError:
            self._misses += 1
            is_power_of_two = self._misses.bit_count() == 1
            if not is_power_of_two and self._misses % LEARNING_INTERVAL:
                raise
        self._learn(values)
        return self._scan(values)

    def _scan(self, values: Joined) -> list[pa.Array]:
        numbers = _field_numbers(self._columns, list(self._kinds), values.count)
        kinds = list(self._kinds.values())
        for column, number in zip(self._columns, numbers, strict=True):
            if number is not None:
                kinds[number] = _JSON_KINDS.get(column.type.kind, b"i")
        data = values.data
        if not data.isascii():
            values.as_text()  # It checks UTF-8.
        scanned = scan_objects(data, values.ends, list(map(encode, self._kinds)), b"".join(kinds).replace(b"s", b"e"))
        if scanned is None:
            raise ValueError("a record needs a parser")
        fields = _Fields(data, *scanned, values.count)
        strings = [number for number, kind in enumerate(kinds) if kind == b"s"] if b"\\" in data else []
        texts = {
            number: fields.spans(number).view(pa.string()) for number in {*numbers, *strings} if number is not None
        }
        for number in strings:  # Also if no column needs it: a bad escape skips its record.
            texts[number] = _unescaped(texts[number])
        return [
            fields.nulls(column) if number is None else _from_text(texts[number], column)
            for column, number in zip(self._columns, numbers, strict=True)
        ]

    def _learn(self, values: Joined) -> None:
        """Add the fields of these records, or replace the known ones if their order has changed."""
        kinds: dict[str, bytes] = {}
        orders: dict[tuple[str, ...], None] = {}
        unknown: set[str] = set()  # The fields that have only been null so far.
        for begin, end in pairwise(values.ends):
            try:
                fields = _decode_fields(values.data[begin:end])
            except RecursionError:
                raise ValueError("a record is nested") from None
            orders[tuple(fields)] = None
            unknown.update(fields.keys() - kinds.keys())
            if len(kinds) + len(unknown) > FIELDS_MAX:
                raise ValueError("the records have too many fields")
            for name in unknown.intersection(fields):
                if (start := bytes(fields[name])[:1]) != b"n":
                    kinds[name] = _JSON_KINDS_BY_START.get(start, b"n")
                    unknown.remove(name)
        try:
            names = _in_one_order([tuple(self._kinds), *orders])
            _field_numbers(self._columns, names, values.count)
        except ValueError:
            names = _in_one_order(orders)
        self._kinds = {name: kinds.get(name) or self._kinds.get(name, b"s") for name in names}


class AvroReader:
    """Reads batches of one schema: a record of primitive types, each of which may be in a union with null."""

    def __init__(self, columns: Sequence[Column], topic: str, schemas: Schemas) -> None:
        self._columns = columns
        self._subject = topic_subject(topic, "value")
        self._schemas = schemas
        self._text = ""
        self._fields: dict[str, tuple[str, int]] = {}
        """Of the schema with that text: the type of each field, and the index of its branch null, or ``_NO_UNION``."""

    def read(self, values: Joined) -> list[pa.Array]:
        data = values.data
        prefix = data[:FRAME_BYTES]
        schema_id, _ = unframe(prefix)
        self._use_schema(schema_id)
        numbers = _field_numbers(self._columns, list(self._fields), values.count)
        types = [name for name, _ in self._fields.values()]
        kinds = b"".join(_AVRO_KINDS[name] for name in types)
        null_branches = bytes(branch for _, branch in self._fields.values())
        scanned = scan_records(data, values.ends, prefix, kinds, null_branches)
        if scanned is None:
            raise ValueError("a record has another schema, or does not match it")
        cuts, indexes, words = scanned
        fields = _Fields(data, cuts, indexes, values.count)
        texts = {
            number: fields.spans(number).cast(pa.string()) for number, name in enumerate(types) if name == "string"
        }
        columns = []
        for column, number in zip(self._columns, numbers, strict=True):
            kind = column.type.kind
            if number is None:
                columns.append(fields.nulls(column))
            elif types[number] not in _AVRO_TYPES.get(kind, ("int", "long")):
                raise ValueError("a field needs a coercion")
            elif kind == "string":
                columns.append(texts[number])
            else:
                stored = fields.numbers(number, words, pa.float64() if kind == "float64" else pa.int64())
                columns.append(arrays.in_range(stored.cast(arrays.TYPES[kind]), kind))
        return columns

    def _use_schema(self, schema_id: int) -> None:
        try:
            schema = self._schemas.schema(schema_id, self._subject)
        except Exception as error:  # The general path knows whether the record or the registry is at fault.
            raise ValueError("the schema is not there") from error
        if schema.type != "AVRO" or schema.rules is not None or schema.references:
            raise ValueError("the schema is not plain Avro")
        if schema.text != self._text:
            record = parse_avro(schema.text)
            if record.kind != "record" or "logicalType" in record.properties:
                raise ValueError("the schema is not a record")
            self._fields = {field.name: _primitive(field.schema) for field in record.fields}
            self._text = schema.text


class _Fields:
    """The result of a scanner: ``data`` is cut into spans, and each field has the index of each record's span."""

    def __init__(self, data: bytes, cuts: Any, indexes: Any, count: int) -> None:
        self._count = count
        self._indexes = pa.py_buffer(indexes)
        offsets = pa.py_buffer(cuts)
        span_count = len(offsets) // 4 - 1
        first_is_null = pa.py_buffer(b"\xfe" + b"\xff" * (span_count // 8))
        self._spans = pa.Array.from_buffers(pa.binary(), span_count, [first_is_null, offsets, pa.py_buffer(data)])

    def spans(self, field: int) -> pa.Array:
        return self._spans.take(self._of_field(field, self._indexes, pa.int32()))

    def numbers(self, field: int, words: "array[int]", data_type: pa.DataType) -> pa.Array:
        is_present = self._of_field(field, self._indexes, pa.int32()).cast(pa.bool_())
        # A copy, so that rows which wait for their aggregation do not keep all fields in memory.
        own = words[field * self._count : (field + 1) * self._count]
        return arrays.only_where(is_present, arrays.of_buffer(own, data_type))

    def nulls(self, column: Column) -> pa.Array:
        return pa.nulls(self._count, arrays.TYPES[column.type.kind])

    def _of_field(self, field: int, buffer: pa.Buffer, data_type: pa.DataType) -> pa.Array:
        return pa.Array.from_buffers(data_type, self._count, [None, buffer], offset=field * self._count)


def _field_numbers(columns: Sequence[Column], names: Sequence[str], count: int) -> list[int | None]:
    """Return the field of each column, if it has one. Names match in any case, so they must differ in more."""
    numbers = {name.upper(): number for number, name in enumerate(names)}
    if len(numbers) < len(names) or len({column.name.upper() for column in columns}) < len(columns):
        raise ValueError("names differ only in case")
    if len(names) > FIELDS_MAX or max(len(names), 1) * count > VALUES_MAX:
        raise ValueError("the batch has too many values")
    return [numbers.get(column.name.upper()) for column in columns]


def _in_one_order(orders: Iterable[Sequence[str]]) -> list[str]:
    """Return all names in an order that agrees with each of these. Raises ``ValueError`` if there is none."""
    sorter = TopologicalSorter[str]()
    for names in orders:
        for name in names[:1]:
            sorter.add(name)
        for earlier, later in pairwise(names):
            sorter.add(later, earlier)
    return list(sorter.static_order())


def _unescaped(texts: pa.Array) -> pa.Array:
    """Return the strings that stand between quotes in JSON. Only those with an escape become objects."""
    has_escape = pc.match_substring(texts, "\\")
    if not has_escape.true_count:
        return texts
    strings = _decode_strings('["' + '","'.join(texts.filter(has_escape).to_pylist()) + '"]')
    return pc.replace_with_mask(texts, has_escape, arrays.of_values(strings, "string"))


def _from_text(texts: pa.Array, column: Column) -> pa.Array:
    kind = column.type.kind
    if kind == "float64" and pc.equal(texts, arrays.text("-0")).true_count:
        raise ValueError("as an integer, -0 has no sign")
    return arrays.in_range(texts.cast(arrays.TYPES[kind]), kind)


def _primitive(schema: AvroSchema) -> tuple[str, int]:
    """Return a field's type and the index of its branch null. Raises ``ValueError`` unless the scanner reads it."""
    null_branch = _NO_UNION
    kinds = [branch.kind for branch in schema.branches]
    if len(kinds) == 2 and "null" in kinds:
        null_branch = kinds.index("null")
        schema = schema.branches[1 - null_branch]
    if schema.kind not in _AVRO_KINDS or schema.properties.get("logicalType") not in _PLAIN_LOGICAL_TYPES:
        raise ValueError("a field is not of a primitive type")
    return schema.kind, null_branch
