"""Tables in versioned stores (KIP-914), and the grace buffer of stream-table joins with them (KIP-923).

An out-of-order update of a versioned table changes its history, but not its latest value. It is forwarded like any
other change; aggregations and table-table joins get the table's changes through ``DropSuperseded``.
"""

import struct
from collections.abc import Iterator
from io import BytesIO
from itertools import islice
from math import inf
from typing import Any, Final

from ottla.formats.serdes import Serde
from ottla.services.errors import is_retriable
from ottla.streams.batch import Batch, Headers, Record
from ottla.streams.errors import StateError
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.operators.stateless import batch_of
from ottla.streams.operators.tables import View
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.sequences import resume_sequence
from ottla.streams.stores.spec import event_time_key
from ottla.streams.stores.versioned import Versions

_LATE: Final = object()
_INT: Final = struct.Struct(">i")
_NULL: Final = _INT.pack(-1)
_SEQUENCE_MASK: Final = 0x7FFFFFFF


def versioned_view(store: StoreSpec) -> View:
    return View(
        stores=(store,),
        lookup=lambda context: Versions(context.stores[store.name], context.processor_metadata).find,
        versions=store,
    )


class MaterializeVersions(Operator):
    """Adds each change to a versioned store. Those that are older than its history are dropped."""

    def __init__(self, store: StoreSpec, view: View, context: Context, forward: Forward) -> None:
        self._versions = Versions(context.stores[store.name], context.processor_metadata)
        self._view = view
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        versions, store, sends_old_values = self._versions, self._versions.store, self._view.sends_old_values

        def put(key: bytes, value: Any, timestamp: int) -> Any:
            old = versions.get(key)[0] if sends_old_values else None
            if not versions.put(key, store.encode(value), timestamp):
                return _LATE
            return None if old is None else store.decode(old)

        batch, keys = self._context.keyed(store.spec.key, batch, tombstones=True)
        batch, old_values = self._context.apply(put, batch, keys, batch.values, batch.timestamps)
        late = [index for index, old in enumerate(old_values) if old is _LATE]
        if late:
            self._context.drop("late", batch, late)
        self._forward(batch.with_values(batch.values, old_values if sends_old_values else None).without(late))


class DropSuperseded(Operator):
    """Drops the out-of-order changes of a versioned table. Its node reads the store, so it gets one at a time."""

    def __init__(self, store: StoreSpec, context: Context, forward: Forward) -> None:
        self._versions = Versions(context.stores[store.name], context.processor_metadata)
        self._serialize = store.key.serialize
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        (key,), (timestamp,) = batch.keys, batch.timestamps
        if self._versions.is_superseded(self._serialize(key), timestamp):
            self._context.drop("late", batch, [0])
        else:
            self._forward(batch)


class GraceBuffer(Operator, DueResults):
    """Holds each record until one that is ``grace_ms`` newer arrives, and forwards them in timestamp order.

    Keys and values of the store are those of Kafka Streams' ``RocksDBTimeOrderedKeyValueBuffer``: ``0 ‖ timestamp ‖
    key ‖ sequence number``, and the record's context followed by its value.
    """

    splits_batches = True
    predicts_bursts = True

    def __init__(
        self, grace_ms: int, store: StoreSpec, serdes: tuple[Serde, Serde], context: Context, forward: Forward
    ) -> None:
        self._grace_ms = grace_ms
        self._store = context.stores[store.name]
        self._key, self._value = serdes
        self._context = context
        self._forward = forward
        self._time_key = f"{store.name}.stream-time"
        self._sequence_key = f"{store.name}.sequence"
        self._newest_key = f"{store.name}:newest-record"
        self._event_time_key = event_time_key(store.name)
        self.timed_stores = (store.name,)
        self._floor = b""
        """No buffered record sorts below this."""
        stored = (int.from_bytes(store_key[-_INT.size :]) for store_key, _, _ in self._store.scan())
        resume_sequence(context.processor_metadata, self._sequence_key, stored)
        if (
            self._time_key in context.processor_metadata
            and next(self._store.scan(b"", self._due_below()), None) is not None
        ):
            context.budget.resume(self)

    def process(self, batch: Batch) -> None:
        context, processor_metadata = self._context, self._context.processor_metadata
        for single in context.drop_nulls(batch, batch.values, "null value").singles():
            if self in context.budget.unfinished:
                context.budget.finish(self)
            stream_time = processor_metadata.get(self._time_key, -1)
            if single.keys[0] is None or single.timestamps[0] < stream_time - self._grace_ms:
                self._forward(single)
            elif context.apply(self._put, single, context.records(single))[1]:
                if self._event_time_key in processor_metadata:
                    processor_metadata[self._newest_key] = max(self.newest_time(), single.timestamps[0])
                else:
                    processor_metadata[self._time_key] = max(stream_time, single.timestamps[0])
                    context.budget.emit(self)

    def held_from(self) -> float:
        if self.due_time() == inf:
            return inf
        return self._context.processor_metadata.get(self._time_key, -1) - self._grace_ms

    def newest_time(self) -> int:
        return self._context.processor_metadata.get(self._newest_key, -1)

    def due_time(self) -> float:
        first = next(self._store.scan(self._floor), None)
        return inf if first is None else int.from_bytes(first[0][1:9]) + self._grace_ms

    def advance_event_time(self, time: int) -> None:
        processor_metadata = self._context.processor_metadata
        processor_metadata[self._time_key] = max(time, processor_metadata.get(self._time_key, -1))
        self._context.budget.emit_between_records(self)

    def due_times(self, until: int) -> Iterator[int]:
        for store_key, _, _ in self._store.scan(self._floor, _time_prefix(max(until - self._grace_ms + 1, 0))):
            yield int.from_bytes(store_key[1:9]) + self._grace_ms

    def is_due(self) -> bool:
        return self._floor < self._due_below()

    def emit_chunk(self, count_max: int) -> int:
        end = self._due_below()
        entries = list(islice(self._store.scan(self._floor, end), count_max + 1))
        self._floor = end
        if len(entries) > count_max:
            self._floor, _, _ = entries.pop()
        for store_key, _, timestamp in entries:
            self._store.delete(store_key, timestamp)
        self._forward(batch_of([self._record(store_key, data) for store_key, data, _ in entries]))
        return len(entries)

    def _due_below(self) -> bytes:
        stream_time = self._context.processor_metadata.get(self._time_key, -1)
        return _time_prefix(max(stream_time - self._grace_ms + 1, 0))

    def _put(self, record: Record[Any, Any]) -> None:
        key, value = self._key.serialize(record.key), self._value.serialize(record.value)
        processor_metadata = self._context.processor_metadata
        processor_metadata[self._sequence_key] = sequence = processor_metadata.get(self._sequence_key, 0) + 1
        store_key = _time_prefix(record.timestamp) + key + _INT.pack(sequence & _SEQUENCE_MASK)
        self._store.write(store_key, _encode(record, value), record.timestamp)
        self._floor = min(self._floor, store_key)

    def _record(self, store_key: bytes, data: bytes) -> Record[Any, Any]:
        try:
            headers, value = _decode(data)
            key, timestamp = store_key[9:-4], int.from_bytes(store_key[1:9])
            return Record(self._key.deserialize(key), self._value.deserialize(value), timestamp, headers)
        except Exception as error:
            if is_retriable(error):
                raise
            name = self._store.spec.name
            raise StateError(f"the store {name!r} has a record that cannot be deserialized: {error}") from error


def _time_prefix(timestamp: int) -> bytes:
    return b"\x00" + timestamp.to_bytes(8)


def _encode(record: Record[Any, Any], value: bytes) -> bytes:
    offset, partition = (-1, -1) if record.offset is None else (record.offset, record.partition)
    parts = [struct.pack(">qq", record.timestamp, offset), _sized((record.topic or "").encode())]
    parts += [_INT.pack(partition), _INT.pack(len(record.headers))]
    parts += [_sized(name.encode()) + _sized(header) for name, header in record.headers]
    # The prior value, the old value and the buffer time are only used by suppression, which shares this format.
    return b"".join([*parts, _NULL, _NULL, _sized(value), bytes(8)])


def _sized(data: bytes | None) -> bytes:
    return _NULL if data is None else _INT.pack(len(data)) + data


def _decode(data: bytes) -> tuple[Headers, bytes]:
    reader = BytesIO(data[16:])

    def integer() -> int:
        return int.from_bytes(reader.read(4), signed=True)

    def sized() -> bytes | None:
        return None if (size := integer()) < 0 else reader.read(size)

    sized(), integer()  # The topic and the partition.
    headers = tuple(((sized() or b"").decode(), sized()) for _ in range(integer()))
    sized(), sized()  # The prior and the old value.
    return headers, sized() or b""
