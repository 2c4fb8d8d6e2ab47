"""Notices that an aggregation, a join or a top-N has got a record after a newer one with the same key.

Its table is right all the same, but lacks the version of the record's own time, which a stream-table join would need.
That join may be created later, so every query that computes a table keeps the fact in its processor metadata.

The timestamps of recent keys are in memory. For all other keys, and after a restart, one upper bound stands in. So no
such record is missed, and the rare false report needs disorder among other keys.
"""

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator

RECENT_RECORDS: Final = 10_000


class Watch(Struct, frozen=True, kw_only=True):
    """The inputs that meet by key in one task have the same ``name``."""

    name: str
    is_joined: bool
    """Whether a stream is joined with the table."""


def watches_of(plan: steps.Plan, *, is_stored: bool, is_joined: bool) -> dict[int, Watch]:
    """Return the watch for the input of each step that needs one, by the step's id."""
    lookups = (step for step in steps.walk(plan.root) if isinstance(step, steps.Join) and steps.is_table_lookup(step))
    tables = [(join.right, True) for join in lookups if not join.current]
    if is_stored and plan.is_table and not plan.is_final:
        tables.append((plan.root, is_joined))
    return {
        id(step): Watch(name=name, is_joined=is_looked_up)
        for table, is_looked_up in tables
        for step, name in _watched(table, None, is_combined=False)
    }


def _watched(step: steps.Step, shared: str | None, *, is_combined: bool) -> Iterator[tuple[steps.Step, str]]:
    """``shared`` is the name of the join by primary keys that the rows of a step enter."""
    match step:
        case steps.Aggregate() | steps.Rank():
            yield step, step.store.name
            if steps.is_table(step.input):
                yield from _watched(step.input, None, is_combined=True)
        case steps.Join():
            is_regrouped = step.index is not None or step.foreign_key is not None
            if is_regrouped:
                yield step, step.name
            for side in (step.left, step.right):
                yield from _watched(side, None if is_regrouped else shared or step.name, is_combined=True)
        case steps.Materialize():
            if is_combined:
                yield step, shared or step.store.name
            yield from _watched(step.input, None, is_combined=is_combined)
        case steps.Scan() | steps.FinalRows() | steps.Union():
            pass
        case _:
            if is_combined and isinstance(step, steps.Repartition):
                yield step, step.topic.name
            yield from _watched(step.input, shared, is_combined=is_combined)


class _Newest:
    """For each key, an upper bound of its timestamps. Records that are in order are only queued."""

    def __init__(self, highest: int) -> None:
        self.highest = highest
        self._bound = highest
        """For the keys that are neither queued nor indexed."""
        self._queued: deque[tuple[Serde, list[Any], list[int]]] = deque()
        self._queued_records = 0
        self._indexed: dict[bytes, int] = {}

    def add(self, serde: Serde, keys: list[Any], timestamps: list[int]) -> bool:
        """Return False if a record may be older than an earlier one of its key."""
        if self.highest <= timestamps[0] and timestamps == sorted(timestamps):
            self.highest = timestamps[-1]
            self._queued.append((serde, keys, timestamps))
            self._queued_records += len(keys)
            while self._queued_records - len(self._queued[0][1]) > RECENT_RECORDS:
                _, _, forgotten = self._queued.popleft()
                self._queued_records -= len(forgotten)
                self._bound = forgotten[-1]
            return True
        while self._queued:
            self._index(*self._queued.popleft())
        self._queued_records = 0
        self.highest = max(self.highest, *timestamps)
        is_in_order = self._index(serde, keys, timestamps)
        if len(self._indexed) > 2 * RECENT_RECORDS:
            self._bound = max(self._bound, sorted(self._indexed.values())[-RECENT_RECORDS])
            self._indexed = {key: newest for key, newest in self._indexed.items() if newest > self._bound}
        return is_in_order

    def _index(self, serde: Serde, keys: list[Any], timestamps: list[int]) -> bool:
        indexed = self._indexed
        for key, timestamp in zip(keys, timestamps, strict=True):
            try:
                data = None if key is None else serde.serialize(key)
            except Exception:  # The operator behind this one reports the record.
                data = None
            if data is not None:
                if timestamp < self._bound or timestamp < indexed.get(data, -1):
                    return False
                indexed[data] = timestamp
        return True


class WatchOrder(Operator):
    """Passes its records on. ``report`` is called once one was out of order, also in an earlier run."""

    def __init__(self, name: str, key: Serde, report: Callable[[], None], context: Context, forward: Forward) -> None:
        self._key = key
        self._report = report
        self._processor_metadata = context.processor_metadata
        self._highest_key = f"{name}:highest"
        self._disorder_key = f"{name}:disorder"
        committed = _Newest(context.processor_metadata.get(self._highest_key, -1))
        self._newest: _Newest = context.shared.setdefault(self._highest_key, committed)
        self._forward = forward
        if self._disorder_key in context.processor_metadata:
            report()

    def process(self, batch: Batch) -> None:
        processor_metadata = self._processor_metadata
        if self._disorder_key not in processor_metadata:
            if not self._newest.add(self._key, batch.keys, batch.timestamps):
                processor_metadata[self._disorder_key] = 1
                self._report()
            processor_metadata[self._highest_key] = self._newest.highest
        self._forward(batch)
