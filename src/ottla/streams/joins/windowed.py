"""The join of two streams: each record meets those of the other side with its key and a nearby timestamp.

Each side keeps its records in a window store. The join's stream time is the highest timestamp of both. A record's
window closes when stream time has passed the last timestamp that it can match, plus the grace period. Only then does a
left or outer join emit it as unmatched (KIP-633).
"""

from collections.abc import Callable
from operator import itemgetter
from typing import Any

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.batch import Batch
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.joins.kind import LEFT, RIGHT, JoinKind
from ottla.streams.joins.records import JoinRecords
from ottla.streams.joins.unmatched import UnmatchedRecords
from ottla.streams.operators.context import Context, Forward, Operator, reject_coroutine
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import SegmentedStore
from ottla.streams.stores.window import next_sequence
from ottla.streams.windows.idle import IdleClock

Pair = tuple[int, int, bytes | None]
"""The index of a record in its batch, the timestamp of the result, and the serialized match, if there is one."""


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


class _State:
    """What the two sides of a join share in one task."""

    def __init__(self, join: StreamJoin, context: Context) -> None:
        self.mark = f"{join.stores[LEFT].name}:stream-time"
        self.entries = [SegmentedStore(context.stores[store.name], context.marks) for store in join.stores]
        self.records = list(map(JoinRecords, self.entries))
        # Offsets that Kafka Streams has committed have no mark.
        self.stream_time = max(context.marks.get(self.mark, -1), *(entries.newest for entries in self.entries))
        self.unmatched = {
            side: UnmatchedRecords(context.stores[join.unmatched.name], side)
            for side in (RIGHT, LEFT)
            if join.unmatched is not None and join.kind.keeps_unmatched(side)
        }
        self.idle = None if join.idle_ms is None else IdleClock(join.idle_ms, context.clock)


class StreamJoinSide(Operator):
    """Joins the records of one stream, and emits the unmatched records of both whose windows they close."""

    def __init__(self, side: int, join: StreamJoin, context: Context, forward: Forward) -> None:
        if join not in context.shared:
            context.shared[join] = _State(join, context)
        self._state: _State = context.shared[join]
        self.observes_idleness = join.idle_ms is not None
        self._side = side
        self._join = join
        self._own, self._other = self._state.entries[side], self._state.entries[1 - side]
        self._store_record, self._matches = self._state.records[side].add, self._state.records[1 - side].between
        self._own_unmatched, self._other_unmatched = (self._state.unmatched.get(s) for s in (side, 1 - side))
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        state, serialize_key, encode = self._state, self._join.key.serialize, self._own.store.encode
        pairs: list[Pair] = []
        for index, timestamp in enumerate(batch.timestamps):
            key = batch.keys[index]
            try:
                key, value = None if key is None else serialize_key(key), encode(batch.values[index])
            except Exception as error:
                self._context.fail(batch, index, error)
                continue
            if timestamp > state.stream_time:
                state.stream_time = self._context.marks[state.mark] = timestamp
                if state.unmatched and (closed := self._take_closed()):
                    self._emit(batch, pairs)
                    pairs = []
                    self._emit_unmatched(closed)
            if (reason := self._add(index, key, value, timestamp, pairs)) is not None:
                self._context.drop(reason, batch, [index])
        self._own.expire(self._own.retained_from)
        if state.idle is not None:
            state.idle.reset()
        self._emit(batch, pairs)

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        state = self._state
        if self._side != LEFT or state.idle is None or state.stream_time < 0:  # Event time begins with a record.
            return
        state.stream_time = min(state.stream_time + state.idle.elapsed_ms(now_ms, caught_up=caught_up), TIMESTAMP_MAX)
        if closed := self._take_closed():
            self._context.marks[state.mark] = state.stream_time  # Not at every tick: each change causes a commit.
            self._emit_unmatched(closed)

    def _add(self, index: int, key: bytes | None, value: bytes | None, timestamp: int, pairs: list[Pair]) -> str | None:
        """Store a record, and append its results to ``pairs``. Return why some may be missing, or None."""
        context, own, side = self._context, self._own, self._side
        if key is None:
            if value is None or not self._join.kind.keeps_unmatched(side):
                return "null key"
            pairs.append((index, timestamp, None))
            return None
        sequence = next_sequence(own.spec.name, context.marks)  # Kafka Streams spends one on a null value too.
        if value is None:
            return "null value"
        self._store_record(key, timestamp, sequence, value)
        reach_ms, count = self._join.reach_ms, len(pairs)
        first, last = max(timestamp - reach_ms[1 - side], 0), timestamp + reach_ms[side]
        retained_from = self._other.retained_from
        is_late = first < retained_from  # Some of its matches may have expired.
        for time, _, match in self._matches(key, retained_from if is_late else first, last):
            pairs.append((index, max(timestamp, time), match))
            if self._other_unmatched is not None:
                self._other_unmatched.discard(time, key)
        if len(pairs) == count:
            if not self._join.kind.keeps_unmatched(side):
                is_late = is_late or timestamp < own.retained_from
            elif self._own_unmatched is None or last + self._join.grace_ms < self._state.stream_time:
                pairs.append((index, timestamp, None))
            else:
                self._own_unmatched.add(timestamp, key, value)
        return "late" if is_late else None

    def _take_closed(self) -> list[tuple[int, bytes, bytes, int]]:
        """Remove the unmatched records whose windows are closed. Return them in timestamp order, with their sides."""
        close_time = self._state.stream_time - self._join.grace_ms
        closed = [
            (*record, side)
            for side, records in self._state.unmatched.items()
            if records.oldest < (end := close_time - self._join.reach_ms[side])
            for record in records.take_before(end)
        ]
        closed.sort(key=itemgetter(0))
        return closed

    def _emit(self, batch: Batch, pairs: list[Pair]) -> None:
        if pairs:
            indexes, timestamps, matches = map(list, zip(*pairs, strict=True))
            batch = batch.chosen(indexes).with_timestamps(timestamps)
            batch, values = self._context.apply(self._join_match, batch, batch.values, matches)
            self._forward(batch.with_values(values))

    def _join_match(self, value: Any, match: bytes | None) -> Any:
        other = None if match is None else self._other.store.decode(match)
        return self._join.joiner(value, other) if self._side == LEFT else self._join.joiner(other, value)

    def _emit_unmatched(self, closed: list[tuple[int, bytes, bytes, int]]) -> None:
        timestamps, keys, values, sides = map(list, zip(*closed, strict=True))
        batch, pairs = self._context.apply(self._join_unmatched, Batch(keys, values, timestamps), keys, values, sides)
        self._forward(batch.with_keys([key for key, _ in pairs]).with_values([value for _, value in pairs]))

    def _join_unmatched(self, key: bytes, data: bytes, side: int) -> tuple[Any, Any]:
        value, joiner = self._state.entries[side].store.decode(data), self._join.joiner
        result = joiner(value, None) if side == LEFT else joiner(None, value)
        reject_coroutine(result)
        return self._join.key.deserialize(key), result
