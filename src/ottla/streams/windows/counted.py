"""Count windows: runs of a fixed number of a key's records. Time plays no part, so no record is late.

The records of a key are numbered from 0. ``CountWindow(3, advance=2)`` has the windows [0, 3), [2, 5), [4, 7) and so
on. One entry of a key-value store holds the number of a key's records and all its open windows, so that no crash can
leave the two in disagreement. A window leaves that entry with its last record.
"""

import struct
from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import Serde, serde_of
from ottla.streams.batch import Batch, CompositeKeySerde
from ottla.streams.errors import StateError, TopologyError
from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.copies import copied
from ottla.streams.operators.tables import Lookup, View
from ottla.streams.stores import StoreSpec
from ottla.streams.windows.closing import FORWARD_RECORDS_MAX
from ottla.streams.windows.finals import FinalResults

OPEN_WINDOWS_MAX: Final = 10_000
"""How many windows of a key may overlap. They are one record of the changelog."""
_START: Final = struct.Struct(">q")


class Counted[K](Struct, frozen=True, order=True, gc=False):
    """A key in a count window, which has the key's records from number ``start`` up to, not including, ``end``."""

    key: K
    start: int
    end: int


class CountWindow:
    """Windows of ``size`` records of a key. One starts every ``advance`` records; by default they do not overlap."""

    def __init__(self, size: int, advance: int | None = None) -> None:
        advance = size if advance is None else advance
        for name, number in (("size", size), ("advance", advance)):
            if type(number) is not int or not 1 <= number < 2**62:
                raise TopologyError(f"{name}={number!r} must be a positive number of records")
        if advance > size:
            raise TopologyError(f"advance={advance} must not exceed size={size}: some records would have no window")
        if size > advance * OPEN_WINDOWS_MAX:
            raise TopologyError(
                f"size={size} and advance={advance} put each record in more than {OPEN_WINDOWS_MAX} windows: use a "
                "larger advance"
            )
        self.size = size
        self.advance = advance

    def serde(self, key: Any = bytes) -> Serde:
        """Return the serde of ``Counted`` keys of a type: the key, and then the start in eight bytes."""
        inner = serde_of(key)

        def serialize(counted: Counted[Any]) -> bytes:
            return inner.serialize(counted.key) + _START.pack(counted.start)

        def deserialize(data: bytes) -> Counted[Any]:
            if len(data) < _START.size:
                raise ValueError(f"the key of a count window has at least {_START.size} bytes, not {len(data)}")
            (start,) = _START.unpack(data[-_START.size :])
            return Counted(inner.deserialize(_inner_key(data)), start, start + self.size)

        return CompositeKeySerde(f"count-windowed {inner.name}", serialize, deserialize, partition_key=_inner_key)


class OpenWindow(Struct):
    """A window that lacks records. ``timestamp`` is the highest of those that it has."""

    start: int
    aggregate: Any
    timestamp: int


class OpenWindows(Struct):
    """The entry of a key in the store. As msgpack with serialized aggregates, this is a storage format."""

    size: int
    advance: int
    records: int
    """How many records the key has had."""
    windows: list[OpenWindow]
    """Oldest first."""


def open_windows_serde(value: Serde) -> Serde:
    """Return the serde of the store whose aggregates have this serde."""
    decode = msgspec.msgpack.Decoder(OpenWindows).decode

    def converted(entry: OpenWindows, convert: Callable[[Any], Any]) -> OpenWindows:
        windows = [
            OpenWindow(window.start, None if window.aggregate is None else convert(window.aggregate), window.timestamp)
            for window in entry.windows
        ]
        return replace(entry, windows=windows)

    return Serde(
        f"count windows of {value.name}",
        lambda entry: msgspec.msgpack.encode(converted(entry, value.serialize)),
        lambda data: converted(decode(data), value.deserialize),
    )


def open_windows_view(store: StoreSpec) -> View:
    """Return the view of the table. A lookup finds a window until it is complete."""

    def lookup(context: Context) -> Lookup:
        def find(counted: Counted[Any]) -> tuple[Any, int]:
            entry = context.stores[store.name].get(counted.key)
            for window in () if entry is None else entry.windows:
                if window.start == counted.start:
                    return window.aggregate, window.timestamp
            return None, -1

        return find

    return View(stores=(store,), lookup=lookup)


class CountAggregation(Struct, frozen=True, kw_only=True):
    """An aggregation in count windows in a topology."""

    windows: CountWindow
    aggregator: Aggregator
    store: StoreSpec
    view: View
    finals: FinalResults


class _Result(Struct, gc=False):
    """A window after a record was added to it."""

    index: int
    """The place of that record in its batch."""
    window: OpenWindow
    previous: Any = None


class CountAggregate(Operator):
    """Aggregates records in count windows. A record that fails is not counted."""

    def __init__(self, aggregation: CountAggregation, context: Context, forward: Forward) -> None:
        self._size = aggregation.windows.size
        self._advance = aggregation.windows.advance
        self._aggregator = aggregation.aggregator
        self._store = context.stores[aggregation.store.name]
        self._view = aggregation.view
        self._context = context
        self._forward = forward if aggregation.finals.has_update_consumers() else None
        self._forward_final = aggregation.finals.forward_in(context)

    def process(self, batch: Batch) -> None:
        batch, keys = self._context.keyed(self._store.spec.key, batch)
        updates: list[_Result] = []
        finals: list[_Result] = []
        for index, key in enumerate(self._context.interruption.guard(keys)):
            data, _ = self._store.read(key)
            try:
                entry = self._entry_of(data)
                changed = self._add(entry, batch.values[index], batch.timestamps[index])
                self._store.write(key, self._store.encode(entry), batch.timestamps[index])
            except Exception as error:
                self._context.fail(batch, index, error)
                continue
            if self._forward is not None:
                updates += self._updates(index, changed, data)
            oldest = changed[0]
            is_complete = oldest.start + self._size == entry.records
            if is_complete and self._forward_final is not None and oldest.aggregate is not None:
                # An operator that gets the update may change the aggregate in place.
                finals.append(_Result(index, oldest if self._forward is None else copied(oldest)))
            # A final result precedes the updates of later records, as it would if each record were a batch.
            if (updates and finals) or len(updates) + len(finals) >= FORWARD_RECORDS_MAX:
                self._emit(batch, updates, finals)
                updates = []
                finals = []
        self._emit(batch, updates, finals)

    def _entry_of(self, data: bytes | None) -> OpenWindows:
        if data is None:
            return OpenWindows(self._size, self._advance, 0, [])
        entry: OpenWindows = self._store.decode(data)
        if entry.size != self._size or entry.advance != self._advance:
            raise StateError(
                f"the store {self._store.spec.name!r} has the windows of CountWindow({entry.size}, {entry.advance}), "
                f"not of CountWindow({self._size}, {self._advance}): undo that change, or reset the application"
            )
        return entry

    def _add(self, entry: OpenWindows, value: Any, timestamp: int) -> list[OpenWindow]:
        """Add a record to an entry. Return the windows that it is in, of which the first may be complete now."""
        if entry.records % self._advance == 0:
            entry.windows.append(OpenWindow(entry.records, None, timestamp))
        entry.records += 1
        changed = entry.windows
        for window in changed:
            aggregate = self._aggregator.initial() if window.aggregate is None else window.aggregate
            window.aggregate = self._aggregator.add(aggregate, value)
            window.timestamp = max(window.timestamp, timestamp)
        if changed[0].start + self._size == entry.records:
            entry.windows = changed[1:]
        return changed

    def _updates(self, index: int, changed: list[OpenWindow], data: bytes | None) -> list[_Result]:
        previous = {}
        if self._view.sends_old_values:  # They are read again: the aggregator may have changed them in place.
            previous = {window.start: window.aggregate for window in self._entry_of(data).windows}
        return [_Result(index, window, previous.get(window.start)) for window in changed]

    def _emit(self, batch: Batch, updates: list[_Result], finals: list[_Result]) -> None:
        if updates and self._forward is not None:
            causes = batch.chosen([update.index for update in updates])
            old_values = [update.previous for update in updates] if self._view.sends_old_values else None
            results = self._batch_of(batch, updates)
            self._forward(replace(results, headers=causes.headers, offsets=causes.offsets, old_values=old_values))
        if finals and self._forward_final is not None:
            self._forward_final(self._batch_of(batch, finals))

    def _batch_of(self, batch: Batch, results: list[_Result]) -> Batch:
        keys = [
            Counted(batch.keys[result.index], result.window.start, result.window.start + self._size)
            for result in results
        ]
        aggregates = [result.window.aggregate for result in results]
        return Batch(keys, aggregates, [result.window.timestamp for result in results])


def _inner_key(data: bytes) -> bytes:
    return data[: -_START.size]
