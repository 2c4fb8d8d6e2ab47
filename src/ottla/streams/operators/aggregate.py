"""Aggregation by key, without windows.

The aggregate is serialized and read back for each record. So a function may change it in place, and sees the same value
whether or not there was a commit or a restart since the previous record.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec import Struct

from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.tables import View
from ottla.streams.stores import Changes, StoreSpec
from ottla.streams.stores.backend import NO_CHANGE
from ottla.streams.values.stored import ReadBackSerde


class Aggregator(Struct, frozen=True):
    """``add(aggregate, value)`` returns the next aggregate; None deletes it. The first one is ``initial()``."""

    initial: Callable[[], Any]
    add: Callable[[Any, Any], Any]
    faster_add: Callable[[], Callable[[Any, Any], Any] | None] = lambda: None
    """Returns a replacement for ``add``, once that has done the checks of its first results."""


COUNT: Final = Aggregator(int, lambda count, _: count + 1)


def reducer(function: Callable[[Any, Any], Any]) -> Aggregator:
    """Return the aggregator that begins with the first value, and combines it with each further one."""
    return Aggregator(lambda: None, lambda total, value: value if total is None else function(total, value))


class Aggregate(Operator):
    """Updates the aggregate of each record's key, and forwards it with the highest timestamp that it contains."""

    def __init__(
        self, aggregator: Aggregator, store: StoreSpec, view: View, context: Context, forward: Forward
    ) -> None:
        self._aggregator = aggregator
        self._store = context.stores[store.name]
        self._view = view
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        _, updates = self.update(*self._context.keyed(self._store.spec.key, batch))
        self._forward(updates)

    def erase(self, tombstone: Batch) -> None:
        """Delete the aggregate of an erased key, and forward that change."""
        store = self._store
        tombstone, keys = self._context.keyed(store.spec.key, tombstone, tombstones=True)
        for key in keys:
            data, newest = store.read(key)
            if data is None:
                continue
            timestamp = max(newest, tombstone.timestamps[0])
            old_values = [store.decode(data)] if self._view.sends_old_values else None
            store.write(key, None, timestamp)
            self._forward(tombstone.with_values([None], old_values).with_timestamps([timestamp]))

    def update(self, batch: Batch, keys: list[bytes]) -> tuple[Batch, Batch]:
        """Add records to the aggregates with these local keys. Return those that have not failed, and their updates."""
        store = self._store
        initial = self._aggregator.initial
        add = self._aggregator.faster_add() or self._aggregator.add
        deserialize = store.value_serde.deserialize
        serialize = store.value_serde.serialize
        round_trip = store.value_serde.round_trip if isinstance(store.value_serde, ReadBackSerde) else None
        stored = store.read_all(keys)
        changes: Changes = {}  # The store is read and written once for each key of the batch.
        copies: dict[bytes, Any] = {}  # The changed aggregates, as the serde has read them back for its check.
        aggregates: list[Any] = []
        timestamps: list[int] = []
        previous: list[bytes | None] = []
        failed: list[int] = []
        for key, value, timestamp in zip(
            self._context.interruption.guard(keys), batch.values, batch.timestamps, strict=True
        ):
            data, newest = changes.get(key) or stored.get(key, NO_CHANGE)
            if timestamp > newest or data is None:
                newest = timestamp
            try:
                # ``Store.decode`` and ``Store.encode`` are spelled out, to save two calls for each record.
                if data is None:
                    aggregate = initial()
                elif not copies or (aggregate := copies.pop(key, None)) is None:
                    try:
                        aggregate = deserialize(data)
                    except Exception as error:
                        store.raise_decoding_error(error)
                aggregate = add(aggregate, value)
                try:
                    if aggregate is None:
                        encoded = None
                    elif round_trip is None:
                        encoded = serialize(aggregate)
                    else:
                        encoded, copies[key] = round_trip(aggregate)
                except Exception as error:
                    raise store.encoding_error(error) from error
            except Exception as error:
                index = len(aggregates) + len(failed)
                if (rest := self._skip(batch, index, data, error)) is None:
                    failed.append(index)
                    continue
                aggregate, encoded = rest
            changes[key] = encoded, newest
            aggregates.append(aggregate)
            timestamps.append(newest)
            previous.append(data)
        store.write_all(changes)
        old_values = None
        if self._view.sends_old_values:
            old_values = [None if data is None else store.decode(data) for data in previous]
        added = batch.without(failed)
        return added, added.with_values(aggregates, old_values).with_timestamps(timestamps)

    def _skip(self, batch: Batch, index: int, data: bytes | None, error: Exception) -> tuple[Any, bytes | None] | None:
        """Apply the error policy to a record.

        Return the aggregate and its bytes if it changes in spite of the error.
        """
        self._context.fail(batch, index, error)
        return None
