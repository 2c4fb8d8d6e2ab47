"""The decoder of a topic: its columns, and batches of its records as arrays.

The whole of every value is checked, whichever of its columns a statement selects. Keys are read only if they are used.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from types import NoneType
from typing import Any, Final

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
from msgspec import Struct
from msgspec.structs import replace

from ottla.analytics.decoding import changes
from ottla.analytics.decoding.columns import (
    KEY,
    MIXED,
    UNKNOWN,
    VALUE,
    declared_type,
    to_arrow,
    value_columns,
    with_doubles,
)
from ottla.analytics.decoding.encodings import BINARY, TEXT
from ottla.analytics.decoding.inference import with_maps
from ottla.analytics.decoding.json_rows import JsonRows
from ottla.analytics.decoding.notations import UnsortedText, unsorted_texts, with_type_for
from ottla.analytics.decoding.parts import PartDecoder, Reading, Widening
from ottla.analytics.decoding.records import Records, Serialized
from ottla.analytics.decoding.subjects import Subjects
from ottla.analytics.decoding.writers import SCHEMALESS
from ottla.analytics.errors import AnalyticsError, BadRecordError
from ottla.analytics.field_names import FieldNames
from ottla.client import RecordBatch
from ottla.formats.detection.detector import Detected
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegistryClient, RegistryClientError
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import DataType

_INFERRED_RECORDS: Final = 1000
"""Inference is slower than decoding, so it starts with about this many records of a sample."""
_PART_ERRORS: Final = (AnalyticsError, RegistryClientError)
_SELECTING_WORDS: Final = frozenset(("exclude", "except", "columns", "natural"))
"""With these, a statement can use a column that it does not name, without using all."""
_NOT_AN_OBJECT: Final = "; to read values of any type, declare the column _value with types= as JSON"
_canonical_json: Final = msgspec.json.Encoder(order="sorted", decimal_format="number").encode


class WiderColumnsError(BadRecordError):
    """A valid record needs more or wider columns than the statement was planned with. ``decoder`` has them."""

    decoder: "TopicDecoder"


class Decoded(Struct, frozen=True, kw_only=True):
    """The rows of the records that fit. The fields after ``kept`` are set only for ``latest``."""

    columns: dict[str, pa.Array]
    count: int
    kept: pa.Array | None = None
    """For each record, whether it has a row. None if all have."""
    identity: pa.Array | None = None
    """Bytes that are equal for equal keys, whatever their schema ids or their spacing. Null without a key."""
    deleted: pa.Array | None = None
    """Also true for a bad record with a valid key: skipping it must not bring back the key's older row."""
    position: pa.Array | None = None
    """For Debezium's events, the position in the log of the source database. Null where that is not known."""
    emitted: pa.Array | None = None
    """For Debezium's events, the time at which the connector has emitted them. Null where that is not known."""
    truncated: pa.Array | None = None
    """None if no event truncates the table."""
    unavailable: dict[str, pa.Array] = {}
    """Which rows have Debezium's placeholder in place of a value, for the columns in which any has."""


class TopicDecoder:
    """Decodes the records of a topic into fixed columns. It is safe to share between threads.

    Methods may block on the registry, and raise its ``RegistryClientError``, or ``AnalyticsError``.
    """

    def __init__(self, key: PartDecoder, value: PartDecoder, key_error: Exception | None = None) -> None:
        self.key_error = key_error
        """Why the keys cannot be decoded. It is raised only for a statement that uses them."""
        self._key = key
        self._value = value
        self._is_unwrapped = changes.is_unwrapped(value.type)
        self._row = value.type if self._is_unwrapped else changes.row_type(value.type)
        self.is_debezium = self._row is not None
        self.schema = _schema(key.type, value.type)
        self.latest_schema = _schema(key.type, self._row or value.type)
        self.may_be_unavailable = frozenset(changes.placeholder_fields(self._row) if self._row else ())
        """The columns of ``latest_schema`` that can have Debezium's placeholder."""
        self._successor: TopicDecoder | None = None
        """A decoder with the same columns and more exact types, such as text for a column that had only nulls."""
        self._json_rows: JsonRows | None = None
        if self.is_schemaless:
            with suppress(ValueError):
                self._json_rows = JsonRows(value.type)

    @classmethod
    def infer(
        cls,
        topic: str,
        sample: Sequence[RecordBatch],
        registry: RegistryClient | None,
        declared: Mapping[str, pa.DataType] | None = None,
        uniform: frozenset[str] = frozenset(),
    ) -> "TopicDecoder":
        """Return the decoder for a sample of a topic, which may be empty. ``declared`` overrides or adds columns.

        In the fields that ``uniform`` names in lower case, a value of an unusual type is a bad record.
        """
        try:
            types = {name: declared_type(arrow) for name, arrow in (declared or {}).items()}
        except ValueError as error:
            raise AnalyticsError(f"topic {topic}: a column cannot have its declared type: {error}") from None
        whole = {name.lower(): types.pop(name) for name in list(types) if name.lower() in (KEY, VALUE)}
        key_subjects = None if registry is None else Subjects(registry, topic, "key")
        value_subjects = None if registry is None else Subjects(registry, topic, "value")
        key = PartDecoder(topic=topic, subjects=key_subjects, declared=whole.get(KEY))
        value = PartDecoder(
            topic=topic, subjects=value_subjects, declared=whole.get(VALUE), declared_columns=types, uniform=uniform
        )
        return cls(key, value).refreshed(sample)

    @property
    def is_schemaless(self) -> bool:
        """True if the columns are those of the JSON values that have been seen."""
        return self._value.encoding is SCHEMALESS and self._value.declared is None

    @cached_property
    def field_names(self) -> FieldNames:
        return FieldNames.of_topic(self._key.type, [self._value.type, self._row or self._value.type])

    def can_replace(self, narrower: "TopicDecoder", selected: Collection[str], words: frozenset[str]) -> bool:
        """Return True if a statement that was bound with fewer or narrower columns would be the same with these.

        It reads the ``selected`` columns, and has these ``words``. A plain ``*`` selects all columns.
        """
        known = narrower.schema.names
        if all(name in selected for name in known) or not words.isdisjoint(_SELECTING_WORDS):
            return False
        own_names = self.field_names.columns
        if any(own_names.get(name, name).lower() in words for name in set(self.schema.names).difference(known)):
            return False
        return all(
            name in self.schema.names
            and self.schema.field(name) == narrower.schema.field(name)
            and own_names.get(name) == narrower.field_names.columns.get(name)
            for name in known
            if name in selected
        )

    def mixed_fields(self) -> list[str]:
        """Return the names of the fields that are JSON, because their values have several types."""
        return [field.name for part in self._value.type.walk() for field in part.fields if field.type == MIXED]

    def untyped_fields(self) -> list[str]:
        """Return the names of the fields that have had only nulls, or only lists without items."""
        fields = (field for part in self._value.type.walk() for field in part.fields)
        return [field.name for field in fields if UNKNOWN in (field.type, field.type.items)]

    @cached_property
    def unsorted_texts(self) -> list[UnsortedText]:
        return unsorted_texts(self._value.type)

    def schema_with_json(self, text: UnsortedText, *, latest: bool) -> pa.Schema:
        """Return ``schema`` or ``latest_schema`` with JSON in place of one of ``unsorted_texts``."""
        row = self._row if latest else None
        return _schema(self._key.type, with_type_for(row or self._value.type, text, MIXED))

    def with_maps(self, names: Collection[str]) -> "TopicDecoder":
        """Return the decoder that has maps for the objects with very many fields that ``names`` has in lower case."""
        found = with_maps(self._value.found, names) if self.is_schemaless else self._value.found
        return (
            self
            if found == self._value.found
            else self._with(self._key, replace(self._value, found=found), self.key_error)
        )

    def schema_with_doubles(self, *, latest: bool) -> pa.Schema:
        """Return ``schema`` or ``latest_schema`` with doubles in place of the decimals that were inferred."""
        row = self._row if latest else None
        return _schema(with_doubles(self._key.type), with_doubles(row or self._value.type))

    def binary_format(self, part: Part) -> Detected | None:
        """Return the format of keys or values that are primitives or have a window, unless their type is declared."""
        return (self._key if part == "key" else self._value).binary_format

    def refreshed(self, sample: Sequence[RecordBatch]) -> "TopicDecoder":
        """Return the decoder with the versions that the registry has now, widened for a new sample."""
        records = Records(sample)
        value = self._value.widened(records.values.thinned(_INFERRED_RECORDS))
        # Without records, only the subjects can tell the columns. A topic of plain JSON never needs the registry.
        if self._value.encoding is not None or value.encoding is None:
            value = value.with_current_versions()
        try:
            key = self._key.widened(records.keys.thinned(_INFERRED_RECORDS))
            if self._key.encoding is not None or not records.count:
                key = key.with_current_versions()
        except _PART_ERRORS as error:
            return self._with(self._key, value, error).widened(sample)
        return self._with(key, value, None).widened(sample)

    def widened(self, batches: Sequence[RecordBatch]) -> "TopicDecoder":
        """Return the decoder that all valid records of the batches fit: this one if they already do."""
        records = Records(batches)
        fits = self._json_rows is not None and self._json_rows.read(records, ()) is not None
        value = self._value if fits else self._value.widened(records.values)
        try:
            key = self._key if self.key_error else self._key.widened(records.keys)
        except _PART_ERRORS as error:
            return self._with(self._key, value, error)
        return self._with(key, value, self.key_error)

    def decode(
        self,
        batches: Sequence[RecordBatch],
        columns: Collection[str],
        on_bad: Callable[[BadRecordError], None],
        *,
        latest: bool = False,
        counts_any_json: bool = False,
    ) -> Decoded:
        """Return some columns of ``schema``, or of ``latest_schema``. A tombstone has nulls in those of the value.

        A value that is blank, and not valid in its format, has no row, like a blank line of a file.
        With ``counts_any_json``, a value that is not an object among objects is bad only if ``columns`` has a field.
        ``on_bad`` gets each record that does not fit, in order, and may raise. Raises ``WiderColumnsError``.
        """
        if self._successor is not None:
            return self._successor.decode(batches, columns, on_bad, latest=latest, counts_any_json=counts_any_json)
        records = Records(batches)
        faults: dict[int, str] = {}
        non_objects: set[int] = set()
        outcome = self._read(records, columns, faults, non_objects, latest=latest)
        if isinstance(outcome, Widening):
            wider = self.widened(batches)
            if wider.schema == self.schema and wider.latest_schema == self.latest_schema:
                self._successor = wider
                return wider.decode(batches, columns, on_bad, latest=latest, counts_any_json=counts_any_json)
            error = WiderColumnsError(*records.position(outcome.index), outcome.reason)
            error.decoder = wider
            raise error
        for index in non_objects:
            if counts_any_json and all(name == KEY for name in columns):
                del faults[index]
            else:
                faults[index] += _NOT_AN_OBJECT
        for index in sorted(faults):
            if not _is_blank(records.values.data[index]):
                on_bad(BadRecordError(*records.position(index), faults[index]))
        rows = replace(outcome, columns={name: outcome.columns[name] for name in columns})
        return _without(rows, faults) if faults else rows

    def _with(self, key: PartDecoder, value: PartDecoder, key_error: Exception | None) -> "TopicDecoder":
        is_same = key is self._key and value is self._value and key_error is self.key_error
        return self if is_same else TopicDecoder(key, value, key_error)

    def _read(
        self, records: Records, columns: Collection[str], faults: dict[int, str], non_objects: set[int], *, latest: bool
    ) -> Decoded | Widening:
        """Return a row for every record, and add the reasons of the bad ones to ``faults``.

        ``non_objects`` gets the indexes of those whose only fault is a value of JSON that is not an object.
        """
        if not latest and KEY not in columns:
            return self._read_values(records, columns, faults, non_objects, latest=False)
        if self.key_error is not None:
            raise self.key_error
        keys = self._key.read(records.keys)
        if isinstance(keys, Widening):
            return replace(keys, reason=f"key: {keys.reason}")
        rows = self._read_values(records, columns, faults, non_objects, latest=latest)
        if isinstance(rows, Widening):
            return rows
        faults.update({index: f"key: {reason}" for index, reason in keys.faults.items()})
        non_objects.difference_update(keys.faults)
        identity = self._identity(records.keys, keys) if latest else None
        return replace(rows, columns=rows.columns | {KEY: keys.array}, identity=identity)

    def _read_values(
        self, records: Records, columns: Collection[str], faults: dict[int, str], non_objects: set[int], *, latest: bool
    ) -> Decoded | Widening:
        row = self._row if latest else None
        arrays = self._json_rows.read(records, columns) if self._json_rows and row is None else None
        if arrays is not None:
            return Decoded(columns=arrays, count=records.count, deleted=_nulls(records.values.data) if latest else None)
        reading = self._value.read(records.values)
        if isinstance(reading, Widening):
            return reading
        faults.update(reading.faults)
        values = reading.values
        if self.is_schemaless and self._value.type.kind == "struct" and row is None:
            non_objects.update(index for index in reading.faults if type(values[index]) not in (dict, NoneType))
        arrays = _columns(reading.array, self._value.type)
        if row is None:
            return Decoded(columns=arrays, count=records.count, deleted=_nulls(values) if latest else None)
        if self._is_unwrapped:
            values = list(map(changes.rewrapped, values))
        else:
            arrays = _columns(arrays["after"], row)
        codes = changes.operations(values, faults.setdefault)
        return Decoded(
            columns=arrays,
            count=records.count,
            deleted=pa.array([code == changes.DELETE for code in codes], pa.bool_()),
            position=pa.array(list(map(changes.log_position, values)), pa.int64()),
            emitted=pa.array(list(map(changes.emission_time, values)), pa.int64()),
            truncated=pa.array([code == changes.TRUNCATE for code in codes]) if changes.TRUNCATE in codes else None,
            unavailable=changes.unavailable(values, row, columns),
        )

    def _identity(self, serialized: Serialized, keys: Reading) -> pa.Array:
        if self._key.encoding in (TEXT, BINARY) or self._key.binary_format is not None:
            return pa.array(serialized.data, pa.binary())
        identities = [None if index in keys.faults else _key_identity(key) for index, key in enumerate(keys.values)]
        return pa.array(identities, pa.binary())


def _schema(key: DataType, value: DataType) -> pa.Schema:
    return pa.schema([(name, to_arrow(column)) for name, column in ({KEY: key} | value_columns(value)).items()])


def _columns(array: pa.Array, value_type: DataType) -> dict[str, pa.Array]:
    names = value_columns(value_type)
    if not value_type.fields:
        return dict.fromkeys(names, array)
    return {name: array.field(index) for index, name in enumerate(names)}


def _is_blank(data: bytes | None) -> bool:
    return data is not None and not data.strip()


def _nulls(values: Sequence[Any]) -> pa.Array:
    return pa.array([value is None for value in values], pa.bool_())


def _key_identity(key: Any) -> bytes | None:
    if type(key) is dict:
        # An optional field that a later version adds does not make another key.
        key = {name: value for name, value in key.items() if value is not None}
    return None if key is None else _canonical_json(schemaless_json(key))


def _without(rows: Decoded, bad: Collection[int]) -> Decoded:
    """Drop the rows of bad records. For ``latest``, one with a key becomes a delete."""
    good = pa.array([index not in bad for index in range(rows.count)], pa.bool_())
    kept = good if rows.identity is None else pc.or_(good, rows.identity.is_valid())
    sources = pa.array([None if index in bad else index for index in range(rows.count)], pa.int64()).filter(kept)
    return Decoded(
        columns={name: array.take(sources) for name, array in rows.columns.items()},
        count=len(sources),
        kept=kept,
        identity=None if rows.identity is None else rows.identity.filter(kept),
        deleted=None if rows.deleted is None else rows.deleted.take(sources).fill_null(True),
        position=None if rows.position is None else rows.position.filter(kept),
        emitted=None if rows.emitted is None else rows.emitted.filter(kept),
        truncated=None if rows.truncated is None else rows.truncated.take(sources).fill_null(False),
        unavailable={name: mask.take(sources).fill_null(False) for name, mask in rows.unavailable.items()},
    )
