"""The join of two streams: each record meets those of the other side with its key and a nearby timestamp.

Each side keeps its records in a window store. The join's stream time is the highest timestamp of both. A record's
window closes when stream time has passed the last timestamp that it can match, plus the grace period. Only then does a
left or outer join emit it as unmatched (KIP-633).
"""

from collections.abc import Callable, Iterator
from functools import partial
from heapq import merge
from math import inf
from operator import attrgetter
from typing import Any

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.batch import Batch
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.joins.kind import LEFT, RIGHT, JoinKind, other_side
from ottla.streams.joins.records import JoinRecords
from ottla.streams.joins.unmatched import StoredList, Unmatched, UnmatchedRecords
from ottla.streams.operators.context import Context, Forward, Operator, reject_coroutine
from ottla.streams.operators.copies import copied_repeats
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import SegmentedStore
from ottla.streams.stores.spec import event_time_key
from ottla.streams.stores.window import Tails
from ottla.streams.windows.idle import IdleClock


class StreamJoin(Struct, frozen=True, kw_only=True, eq=False):
    """A join of two streams, as the topology describes it. Tuples have an item for each side."""

    kind: JoinKind
    joiner: Callable[[Any, Any], Any]
    key: Serde
    reach_ms: tuple[int, int]
    """How much later than a record its match may be."""
    grace_ms: int
    idle_ms: int | None
    stores: tuple[StoreSpec, StoreSpec]
    unmatched: StoreSpec | None
    """Without it, a left or outer join emits a record without a match at once, as Kafka Streams did before 3.1."""
    copies_values: bool
    """Whether the joiner gets a copy of a record for each of its matches, because it may change or return it."""


class _Pair(Struct, gc=False):
    """A result that is still to be computed."""

    index: int
    """The place of the record in its batch."""
    timestamp: int
    match: bytes | None
    """The serialized record of the other side, if there is one."""


class _State:
    """What the two sides of a join share in one task."""

    def __init__(self, join: StreamJoin, context: Context) -> None:
        self.stream_time_key = f"{join.stores[LEFT].name}:stream-time"
        self.entries = [SegmentedStore(context.stores[store.name], context.processor_metadata) for store in join.stores]
        self.records = [JoinRecords(entries) for entries in self.entries]
        self.event_time_key = event_time_key(join.stores[LEFT].name)
        self.stream_time = context.processor_metadata.get(self.stream_time_key, -1)
        if self.event_time_key not in context.processor_metadata:
            # Offsets that Kafka Streams has committed have no stream time.
            self.stream_time = max(self.stream_time, *(entries.newest for entries in self.entries))
        # Among records with equal timestamps, Kafka Streams emits those of the right side first.
        self.unmatched = {
            side: UnmatchedRecords(context.stores[join.unmatched.name], side)
            for side in (RIGHT, LEFT)
            if join.unmatched is not None and join.kind.keeps_unmatched(side)
        }
        self.idle = None if join.idle_ms is None else IdleClock(join.idle_ms, context.clock)


class StreamJoinSide(Operator, DueResults):
    """Joins the records of one stream, and emits the unmatched records of both whose windows they close."""

    def __init__(self, side: int, join: StreamJoin, context: Context, forward: Forward) -> None:
        if join not in context.shared:
            context.shared[join] = _State(join, context)
        state: _State = context.shared[join]
        other = other_side(side)
        self.observes_idleness = join.idle_ms is not None
        self._state = state
        self._side = side
        self._join = join
        self._keeps_unmatched = join.kind.keeps_unmatched(side)
        self._before_ms = join.reach_ms[other]
        self._after_ms = join.reach_ms[side]
        self._own = state.entries[side]
        self._other = state.entries[other]
        self._next_sequence = Tails(self._own, context.processor_metadata).next
        self._own_records = state.records[side]
        self._other_records = state.records[other]
        self._own_unmatched = state.unmatched.get(side)
        self._other_unmatched = state.unmatched.get(other)
        self._context = context
        self._forward = forward
        self.splits_batches = bool(state.unmatched)
        self.predicts_bursts = bool(state.unmatched)
        if side == LEFT:  # Both sides forward to the same node.
            self.timed_stores = tuple(store.name for store in join.stores)
            for records in state.unmatched.values():
                records.begin_at(next(records.lists(), None))
            context.budget.resume(self)

    def process(self, batch: Batch) -> None:
        state = self._state
        serialize_key = self._join.key.serialize
        encode = self._own.store.encode
        budget = self._context.budget
        unfinished = budget.unfinished
        pairs: list[_Pair] = []
        for index, timestamp in enumerate(batch.timestamps):
            key = batch.keys[index]
            try:
                key = None if key is None else serialize_key(key)
                value = encode(batch.values[index])
            except Exception as error:
                self._context.fail(batch, index, error)
                continue
            if unfinished:
                budget.finish(self)  # This record could match one whose window is closed.
            if timestamp > state.stream_time and state.event_time_key not in self._context.processor_metadata:
                state.stream_time = timestamp
                self._context.processor_metadata[state.stream_time_key] = timestamp
                if state.unmatched and self.is_due():
                    # The results of earlier records go first, as they would if each record were a batch.
                    self._emit(batch, pairs)
                    pairs = []
                    if budget.record_can_wait_at is not self:
                        budget.emit(self)
                    elif not self._emit_ahead_of(batch):
                        return
            drop_reason = self._add(index, key, value, timestamp, pairs)
            if drop_reason is not None:
                self._context.drop(drop_reason, batch, [index])
        self._own.expire(self._own.retained_from)
        if state.idle is not None:
            state.idle.reset()
        if unfinished and pairs:
            budget.finish(self)
        self._emit(batch, pairs)

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        state = self._state
        # The two sides share one clock, which the left one reads. Event time begins with the first record.
        if self._side != LEFT or state.idle is None or state.stream_time < 0:
            return
        elapsed_ms = state.idle.elapsed_ms(now_ms, caught_up=caught_up)
        state.stream_time = min(state.stream_time + elapsed_ms, TIMESTAMP_MAX)
        if self.is_due():
            # Not at every tick: each change causes a commit.
            self._context.processor_metadata[state.stream_time_key] = state.stream_time
            self._context.budget.emit_between_records(self)

    def held_from(self) -> float:
        state = self._state
        # The recorded stream time does not change at every tick.
        close_time = self._context.processor_metadata.get(state.stream_time_key, -1) - self._join.grace_ms
        return min((close_time - self._join.reach_ms[side] for side in self._oldest_unmatched()), default=inf)

    def newest_time(self) -> int:
        return max(entries.newest for entries in self._state.entries)

    def due_time(self) -> float:
        ends = (oldest + self._join.reach_ms[side] for side, oldest in self._oldest_unmatched().items())
        return min(ends, default=inf) + self._join.grace_ms + 1

    def advance_event_time(self, time: int) -> None:
        state = self._state
        state.stream_time = max(state.stream_time, time)
        self._context.processor_metadata[state.stream_time_key] = state.stream_time
        self._context.budget.emit_between_records(self)

    def due_times(self, until: int) -> Iterator[int]:
        def closing_times(side: int, records: UnmatchedRecords) -> Iterator[int]:
            open_ms = self._join.reach_ms[side] + self._join.grace_ms
            if records.oldest + open_ms < until:
                for stored in records.lists():
                    if stored.timestamp + open_ms >= until:
                        return
                    yield stored.timestamp + open_ms + 1

        return iter(merge(*(closing_times(side, records) for side, records in self._state.unmatched.items())))

    def is_due(self) -> bool:
        """Return False if the window of no unmatched record is closed."""
        close_time = self._state.stream_time - self._join.grace_ms
        reach_ms = self._join.reach_ms
        for side, records in self._state.unmatched.items():  # noqa: SIM110 - any() is slower, and most records get here
            if records.oldest < close_time - reach_ms[side]:
                return True
        return False

    def emit_chunk(self, count_max: int) -> int:
        """Emit unmatched records whose windows are closed, in timestamp order."""
        close_time = self._state.stream_time - self._join.grace_ms
        unmatched = self._state.unmatched
        lists: list[StoredList] = []
        for side, records in unmatched.items():
            open_from = close_time - self._join.reach_ms[side]
            if records.oldest < open_from:
                lists += records.first_before(open_from, count_max)
        lists.sort(key=attrgetter("timestamp"))
        for stored in reversed(lists[count_max:]):
            unmatched[stored.side].begin_at(stored)
        closed = [record for stored in lists[:count_max] for record in unmatched[stored.side].take(stored)]
        if closed:
            self._emit_unmatched(closed)
        return len(closed)

    def _oldest_unmatched(self) -> dict[int, float]:
        """Return the first timestamp of each side that has unmatched records."""
        unmatched = self._state.unmatched
        for records in unmatched.values():
            records.begin_at(next(records.lists(), None))  # The oldest may have found its match.
        return {side: records.oldest for side, records in unmatched.items() if records.oldest < inf}

    def _emit_ahead_of(self, record: Batch) -> bool:
        """Emit the unmatched records whose windows a record closes.

        Return False, and postpone it, if some are pending.
        """
        budget = self._context.budget
        budget.emit_between_records(self)
        if budget.unfinished:
            budget.postpone(partial(self.process, record))
        return not budget.unfinished

    def _add(
        self, index: int, key: bytes | None, value: bytes | None, timestamp: int, pairs: list[_Pair]
    ) -> str | None:
        """Store a record, and append its results to ``pairs``. Return why some may be missing, or None."""
        if key is None:
            if value is None or not self._keeps_unmatched:
                return "null key"
            pairs.append(_Pair(index, timestamp, None))  # It can never match, so it need not wait.
            return None
        # Kafka Streams spends a sequence number on a null value too.
        sequence = self._next_sequence()
        if value is None:
            return "null value"
        self._own_records.add(key, timestamp, sequence, value)
        # Here and below, a comparison takes a fraction of the time of max().
        first = timestamp - self._before_ms if timestamp > self._before_ms else 0
        last = timestamp + self._after_ms
        retained_from = self._other.retained_from
        is_late = first < retained_from  # Some of its matches may have expired.
        matches = self._other_records.between(key, retained_from if is_late else first, last)
        if matches:
            for match_timestamp, _, match in matches:
                pairs.append(_Pair(index, timestamp if timestamp > match_timestamp else match_timestamp, match))  # noqa: FURB136
                if self._other_unmatched is not None:
                    self._other_unmatched.discard(match_timestamp, key)
        elif not self._keeps_unmatched:
            # If the record itself has expired, no later one will find it.
            is_late = is_late or timestamp < self._own.retained_from
        elif self._own_unmatched is None or last + self._join.grace_ms < self._state.stream_time:
            pairs.append(_Pair(index, timestamp, None))  # The join does not wait, or the window is closed already.
        else:
            self._own_unmatched.add(timestamp, key, value)
        return "late" if is_late else None

    def _emit(self, batch: Batch, pairs: list[_Pair]) -> None:
        if not pairs:
            return
        indexes = [pair.index for pair in pairs]
        batch = batch.chosen(indexes)
        if self._join.copies_values:
            batch = batch.with_values(copied_repeats(batch.values, indexes))
        batch = batch.with_timestamps([pair.timestamp for pair in pairs])
        matches = [pair.match for pair in pairs]
        batch, values = self._context.apply(self._join_match, batch, batch.values, matches)
        self._forward(batch.with_values(values))

    def _join_match(self, value: Any, match: bytes | None) -> Any:
        other = None if match is None else self._other.store.decode(match)
        if self._side == LEFT:
            return self._join.joiner(value, other)
        return self._join.joiner(other, value)

    def _emit_unmatched(self, closed: list[Unmatched]) -> None:
        # Until they are joined, keys and values stay serialized: the dead letter of a failure has these bytes.
        batch = Batch(
            [record.key for record in closed],
            [record.value for record in closed],
            [record.timestamp for record in closed],
        )
        batch, results = self._context.apply(self._join_unmatched, batch, closed)
        batch = batch.with_keys([key for key, _ in results])
        self._forward(batch.with_values([value for _, value in results]))

    def _join_unmatched(self, record: Unmatched) -> tuple[Any, Any]:
        """Return the key and the value of the result for a record without a match."""
        value = self._state.entries[record.side].store.decode(record.value)
        if record.side == LEFT:
            result = self._join.joiner(value, None)
        else:
            result = self._join.joiner(None, value)
        reject_coroutine(result)
        return self._join.key.deserialize(record.key), result
