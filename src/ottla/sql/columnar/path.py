"""Runs a ``ColumnarPlan``. Each method raises ``ValueError`` for a batch that must take the general path."""

from collections.abc import Mapping, Sequence
from functools import reduce
from typing import Any, cast

import pyarrow as pa
import pyarrow.compute as pc
from msgspec import Struct

from ottla.formats.framing import has_schema_header
from ottla.records.columns import take
from ottla.sql.columnar import arrays
from ottla.sql.columnar.decoding import AvroReader, JsonReader, read_keys
from ottla.sql.columnar.encoding import json_objects
from ottla.sql.columnar.expressions import evaluate
from ottla.sql.columnar.grouping import StateRows, single_row_state
from ottla.sql.columnar.rule import ColumnarPlan
from ottla.sql.formats.layout import Layout
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan import ir, steps
from ottla.sql.plan.relation import ROWTIME, Relation
from ottla.streams.batch import Batch, Deferred, Input, Serialized


class _Decoded(Struct, frozen=True):
    """Implements ``Columns``."""

    by_name: Mapping[str, pa.Array]
    timestamp_column: str | None

    def part(self, indexes: slice) -> "_Decoded":
        return _Decoded({name: column[indexes] for name, column in self.by_name.items()}, self.timestamp_column)

    def event_times(self) -> list[int]:
        assert self.timestamp_column is not None
        return arrays.to_list(self.by_name[self.timestamp_column])


class _Rows(Struct, frozen=True):
    columns: Sequence[pa.Array]
    count: int
    indexes: pa.Array | None = None
    """The index of each row's record; None if every record has a row."""

    def compute(self, expressions: Sequence[ir.Expression]) -> list[pa.Array]:
        return [evaluate(expression, self.columns, self.count) for expression in expressions]

    def where(self, condition: pa.Array) -> "_Rows":
        if condition.true_count == self.count:
            return self
        kept = pc.indices_nonzero(condition).cast(pa.int64())
        indexes = kept if self.indexes is None else self.indexes.take(kept)
        return _Rows([column.take(kept) for column in self.columns], len(kept), indexes)

    def record_indexes(self) -> Sequence[int]:
        return range(self.count) if self.indexes is None else arrays.to_list(self.indexes)

    def own[T](self, column: Sequence[T]) -> list[T]:
        """Return the items of the rows' records."""
        return take(column, self.record_indexes())

    def timestamps_in(self, batch: Batch) -> pa.Array:
        timestamps = arrays.of_integers(batch.timestamps)
        return timestamps if self.indexes is None else timestamps.take(self.indexes)


class ColumnarPath:
    def __init__(self, plan: ColumnarPlan, schemas: Schemas) -> None:
        self._plan = plan
        self._source = source = plan.scan.relation
        self._names = [column.name for column in plan.decoded]
        is_json = source.value_format.name == "JSON"
        self._reader = JsonReader(plan.decoded) if is_json else AvroReader(plan.decoded, source.topic, schemas)

    def decode(self, records: Input) -> _Decoded:
        source = self._source
        values = arrays.Joined(records.values)
        if arrays.bounds(values.sizes)[0] <= 0:
            raise ValueError("a record has no value")
        if source.value_format.name != "JSON" and has_schema_header("value", records.headers or ()):
            raise ValueError("a header names the schema")
        by_name = dict(zip(self._names, self._reader.read(values), strict=True))
        for key in source.key_columns:  # Also if no expression needs it: a bad key skips its record.
            by_name[key.name] = read_keys(arrays.Joined(records.keys), key.type.kind)
        if source.timestamp_column is not None:
            times = by_name[source.timestamp_column]
            if times.null_count or arrays.bounds(times)[0] < 0:
                raise ValueError("a record has no valid timestamp")
        return _Decoded(by_name, source.timestamp_column)

    def state_rows(self, batch: Batch) -> StateRows:
        step = self._plan.aggregate
        assert step is not None
        rows = self._selected(batch)
        if step.condition is not None:
            rows = rows.where(*rows.compute([step.condition]))
        keys = rows.compute(step.group)
        keyless: Sequence[int] = ()
        if any(key.null_count for key in keys):
            has_key = reduce(pc.and_, map(pc.is_valid, keys))
            keyless = rows.where(pc.invert(has_key)).record_indexes()
            keys = [key.filter(has_key) for key in keys]
            rows = rows.where(has_key)
        return StateRows(
            functions=[call.function for call in step.calls],
            keys=keys,
            timestamps=rows.timestamps_in(batch),
            states=[single_row_state(call.function, rows.compute(call.arguments), rows.count) for call in step.calls],
            headers=batch.headers and rows.own(batch.headers),
            keyless=keyless,
        )

    def results(self, batch: Batch) -> Batch:
        sink = self._plan.sink
        assert sink is not None
        rows = self._selected(batch)
        if not rows.count:
            return Batch([], [], [])
        keys: list[Any]
        objects = None
        # The step that reads a timestamp column needs the rows. It may drop records too, as may a serde of keys.
        if sink.timestamp_column is None and _has_same_keys(self._source, sink):
            objects = _json_objects(sink, rows)
            serialized = cast("Deferred", batch.keys).serialized
            keys = Serialized(arrays.Joined(serialized).take(rows.indexes) if sink.key_columns else [None] * rows.count)
        else:
            keys = rows.own(list(batch.keys))
        return Batch(
            keys,
            _tuples(rows) if objects is None else Serialized(objects),
            arrays.to_list(rows.timestamps_in(batch)),
            batch.headers and rows.own(batch.headers),
            None if batch.offsets is None or objects is not None else rows.own(batch.offsets),  # Only for errors.
        )

    def _selected(self, batch: Batch) -> _Rows:
        by_name = cast("_Decoded", cast("Deferred", batch.values).columns).by_name
        columns = [
            arrays.of_integers(batch.timestamps) if name == ROWTIME and name not in by_name else by_name[name]
            for name in self._plan.scan.columns
        ]
        rows = _Rows(columns, len(batch))
        for link in self._plan.links:
            if isinstance(link, steps.Filter):
                rows = rows.where(*rows.compute([link.condition]))
            else:
                rows = _Rows(rows.compute(link.expressions), rows.count, rows.indexes)
        return rows


def _has_same_keys(source: Relation, sink: Relation) -> bool:
    """Return True if a key is written with the bytes that it was read from."""
    types = [[column.type for column in relation.key_columns] for relation in (source, sink)]
    return not sink.key_columns or (sink.key_format.name == "KAFKA" and types[0] == types[1] and sink.window is None)


def _json_objects(sink: Relation, rows: _Rows) -> list[bytes] | None:
    layout = Layout("value", sink.value_columns, sink.value_format)
    if sink.value_format.name != "JSON" or layout.is_unwrapped or not rows.columns:
        return None
    return json_objects([column.name for column in layout.columns], rows.columns)


def _tuples(rows: _Rows) -> list[tuple[Any, ...]]:
    return list(zip(*map(arrays.to_list, rows.columns), strict=True)) if rows.columns else [()] * rows.count
