"""Keeps records in a store until no delayed record can precede them, and then forwards them by timestamp.

It is for operators that cannot take a record out of order, behind operators that delay some (``holds``). A buffer is
held by those, and has a hold of its own. Several streams can share one, so that a join gets both of its sides in order.

    time | sequence number   ->   the input's number, the key, the value, the timestamp and the headers
    0xff | input | row       ->   of a table's changes: the time and number of the last waiting change of that row

The keys and values are a storage format.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import groupby, islice, repeat
from math import inf
from operator import attrgetter
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import BYTES, Serde
from ottla.streams.batch import Batch, Headers
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.operators.stateless import transform
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.sequences import resume_sequence
from ottla.streams.stores.spec import event_time_key
from ottla.streams.topology import Node, Topology

_NUMBER_BYTES: Final = 8
_ROWS: Final = b"\xff"
_ROW_HEADER: Final = "__ottla.row"

Kind = Literal["events", "rows", "changes"]
"""What the records of an input are.

``events`` are sorted by their timestamps alone. The other two are changes of tables, and each waits for the previous
change of its row, even if that is newer. ``rows`` have the keys of their rows. ``changes`` are regrouped, and
``with_row_ids`` has marked which of those with one key belong to the same row.
"""
Sort = Callable[[Node, Serde, Serde, Kind], Node]
"""``SortBuffer.add``, or ``unsorted``."""


def unsorted(records: Node, _key: Serde, _value: Serde, _kind: Kind) -> Node:
    return records


def with_row_ids(changes: Node, id_of: Callable[[Any, Any], bytes | None]) -> Node:
    """Return the node that puts ``id_of(key, value)`` in a header of each change. A buffer removes it again."""

    def add_ids(_: Context, batch: Batch) -> Batch:
        records = zip(batch.keys, batch.values, batch.headers or repeat(()), strict=False)
        return replace(batch, headers=[(*headers, (_ROW_HEADER, id_of(key, value))) for key, value, headers in records])

    return changes.then("identify rows", transform(add_ids))


def _forward_without_row_ids(forward: Forward, batch: Batch) -> None:
    headers = [tuple(header for header in each if header[0] != _ROW_HEADER) for each in batch.headers or ()]
    forward(replace(batch, headers=headers if any(headers) else None))


class _Input(Struct, frozen=True):
    key: Serde
    value: Serde
    kind: Kind


class _Entry(Struct, array_like=True, gc=False):
    input: int
    key: bytes | None
    value: bytes | None
    timestamp: int
    headers: Headers


_DECODE: Final = msgspec.msgpack.Decoder(_Entry).decode


class SortBuffer:
    """A buffer, as the topology describes it.

    Unless it ``sorts``, it only forwards what an earlier run has left. Without ``awaits_holds``, it waits for the
    records that are on their way, but not for those that operators keep until newer ones arrive.
    """

    def __init__(self, name: str, topology: Topology, *, sorts: bool = True, awaits_holds: bool = True) -> None:
        topology.claim(name, "store")
        self.store: Final = StoreSpec(name=name, key=BYTES, value=BYTES)
        self.sorts: Final = sorts
        self.awaits_holds: Final = awaits_holds
        self.inputs: Final[list[_Input]] = []

    def add(self, records: Node, key: Serde, value: Serde, kind: Kind, reads: Iterable[StoreSpec] = ()) -> Node:
        """Return the node of the sorted records. They also wait for the delayed changes of the stores in ``reads``."""
        node = records.then("sort", partial(_Sort, self, len(self.inputs)), writes=[self.store], reads=reads)
        node.delayed_by = node
        node.is_commutative = not self.sorts
        node.awaits_advances = not self.awaits_holds
        self.inputs.append(_Input(key, value, kind))
        return node


class _Waiting(DueResults):
    """The records of one buffer in one task. Those below its event time are due."""

    def __init__(self, buffer: SortBuffer, context: Context) -> None:
        name = buffer.store.name
        self.forwards: dict[int, Forward] = {}
        self._inputs = buffer.inputs
        self._sorts = buffer.sorts
        self._store = context.stores[name]
        self._processor_metadata = context.processor_metadata
        self._event_time_key = event_time_key(name)
        self._newest_key = f"{name}:newest-record"
        self._sequence_key = f"{name}:sequence"
        self._first = next((key for key, _, _ in self._store.scan(b"", _ROWS)), None)
        """The lowest key. A scan that began earlier would have to skip the deleted ones."""
        stored = (int.from_bytes(key[_NUMBER_BYTES:]) for key, _, _ in self._store.scan(b"", _ROWS))
        resume_sequence(self._processor_metadata, self._sequence_key, stored)
        for last, _, _ in islice(self._store.scan(b"", _ROWS, reverse=True), 1):  # A seek may have dropped its time.
            self._processor_metadata[self._newest_key] = max(self.newest_time, _time_of(last))
        context.budget.resume(self)

    @property
    def event_time(self) -> float:
        """It is infinite if nothing holds the buffer."""
        return self._processor_metadata.get(self._event_time_key, inf) if self._sorts else inf

    @property
    def first_time(self) -> float:
        return inf if self._first is None else _time_of(self._first)

    @property
    def newest_time(self) -> int:
        return self._processor_metadata.get(self._newest_key, -1)

    def add(self, entries: Iterable[_Entry]) -> None:
        sequence = self._processor_metadata.get(self._sequence_key, 0)
        newest = self.newest_time
        for entry in entries:
            sequence += 1
            time = entry.timestamp
            row = self._row_of(entry)
            if row is not None and (previous := self._store.read(row)[0]) is not None:
                time = max(time, _time_of(previous))
            key = time.to_bytes(_NUMBER_BYTES) + sequence.to_bytes(_NUMBER_BYTES)
            self._store.write(key, msgspec.msgpack.encode(entry), entry.timestamp)
            if row is not None:
                self._store.write(row, key, entry.timestamp)
            if self._first is None or key < self._first:
                self._first = key
            newest = max(newest, time)
        self._processor_metadata[self._sequence_key] = sequence
        self._processor_metadata[self._newest_key] = newest

    def is_due(self) -> bool:
        return self.first_time < self.event_time

    def emit_chunk(self, count_max: int) -> int:
        assert self._first is not None
        event_time = self.event_time
        stored = list(islice(self._store.scan(self._first, _ROWS), count_max + 1))
        due = [(key, _DECODE(data)) for key, data, _ in stored[:count_max] if _time_of(key) < event_time]
        self._first = stored[len(due)][0] if len(due) < len(stored) else None
        for key, entry in due:
            self._store.delete(key, entry.timestamp)
            if (row := self._row_of(entry)) is not None and self._store.read(row)[0] == key:
                self._store.delete(row, entry.timestamp)
        for number, entries in groupby((entry for _, entry in due), attrgetter("input")):
            self.forwards[number](self._batch_of(list(entries), self._inputs[number]))
        return len(due)

    def _row_of(self, entry: _Entry) -> bytes | None:
        kind = self._inputs[entry.input].kind
        row = entry.key if kind == "rows" else None
        if kind == "changes" and _ROW_HEADER in (headers := dict(entry.headers)):
            row = msgspec.msgpack.encode((entry.key, headers[_ROW_HEADER]))
        return None if row is None else _ROWS + bytes([entry.input]) + row

    def _batch_of(self, entries: list[_Entry], source: _Input) -> Batch:
        keys = [None if entry.key is None else source.key.deserialize(entry.key) for entry in entries]
        values = [None if entry.value is None else source.value.deserialize(entry.value) for entry in entries]
        timestamps = [entry.timestamp for entry in entries]
        headers = [entry.headers for entry in entries]
        return Batch(keys, values, timestamps, headers if any(headers) else None)


class _Sort(Operator):
    """One input of a buffer."""

    def __init__(self, buffer: SortBuffer, number: int, context: Context, forward: Forward) -> None:
        if buffer not in context.shared:
            context.shared[buffer] = _Waiting(buffer, context)
        self._waiting: _Waiting = context.shared[buffer]
        if buffer.inputs[number].kind == "changes":
            forward = partial(_forward_without_row_ids, forward)
        self._waiting.forwards[number] = forward
        self._number = number
        self._input = buffer.inputs[number]
        self._context = context
        self._forward = forward
        self.timed_stores = (buffer.store.name,) if buffer.sorts else ()
        self.awaits_holds = buffer.awaits_holds

    def process(self, batch: Batch) -> None:
        context = self._context
        waiting = self._waiting
        if waiting.event_time == inf:
            context.budget.finish(waiting)
            self._forward(batch)
            return
        batch, keys = context.serialize(self._input.key, batch, batch.keys, "a key")
        batch, values = context.serialize(self._input.value, batch.with_keys(keys), batch.values, "a value")
        headers = batch.headers or repeat(())
        waiting.add(map(_Entry, repeat(self._number), batch.keys, values, batch.timestamps, headers))
        context.budget.finish(waiting)

    def has_waiting_input(self) -> bool:
        return self._waiting.first_time < inf

    def held_from(self) -> float:
        return self._waiting.event_time if self.has_waiting_input() else inf

    def newest_time(self) -> int:
        # A hold at a record's own time keeps it, so the newest one needs one more millisecond.
        newest = self._waiting.newest_time
        return newest + 1 if newest >= 0 else -1

    def due_time(self) -> float:
        return self._waiting.first_time + 1

    def advance_event_time(self, time: int) -> None:
        self._context.budget.emit_between_records(self._waiting)


def _time_of(key: bytes) -> int:
    return int.from_bytes(key[:_NUMBER_BYTES])
