"""Joins on a table's other columns, in which a row can have any number of matches (``steps.Join.index``).

Tables are regrouped by the value that the join compares, and kept in one store, so a row's matches are a range:

    side | length of the value | value | primary key   ->   the primary key and the row
    0xff | sequence number                             ->   a ``_Change`` whose results are pending

A stream's record is a change of the left side that is not stored. Changes are applied in order, each after its last
result, so the matches stay the same while the results of one change take several steps.

A pair of two tables' rows moves to another task when both change their value. Its deletion in one task can then arrive
after its insertion in the other. So the results are repartitioned by their key, and a pair has a version for each value
until that version is deleted.

A foreign-key join runs in this way too if a stream needs all versions of its result (``steps.Join.versioned``). The
value of a right row is then its primary key, and the key of a pair is that of its left row.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice, repeat
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from ottla.formats.serdes import BYTES, Serde
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators.chains import OnError
from ottla.sql.operators.index_versions import RegroupVersions
from ottla.sql.operators.keys import internal_key
from ottla.sql.plan import ir, steps
from ottla.streams.batch import Batch, Headers
from ottla.streams.dsl import Stream, Table
from ottla.streams.dsl.flow import Flow, add_history, key_value_store, repartitioned
from ottla.streams.dsl.grouped import aggregated
from ottla.streams.event_time.sorting import Sort, SortBuffer, unsorted, with_row_ids
from ottla.streams.joins.kind import LEFT, RIGHT, other_side
from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.regroup import change_serde, regroup
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.operators.stateless import transform
from ottla.streams.operators.table_lookup import JoinWarnings, MissedKeys, backdate
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.backend import Entry
from ottla.streams.stores.history import History, HistorySpec
from ottla.streams.stores.ordered import prefix_end
from ottla.streams.topology import Node, Topology, merged

Row = Sequence[Any]

_PENDING: Final = b"\xff"
_SEQUENCE_BYTES: Final = 8
_LENGTH_BYTES: Final = 4


class _Change(msgspec.Struct, array_like=True, gc=False):
    """A record of the stream, or a change of a table's row within one group. This is a storage format."""

    side: int
    value: bytes | None
    """The serialized value that the join compares. None is NULL, which matches nothing."""
    entry: bytes
    """The primary key and the row; for a deletion, those that are deleted."""
    is_deletion: bool
    timestamp: int
    headers: Headers = ()
    reached: bytes | None = None
    """The store key of the last match that has its result."""
    offset: int | None = None
    """The offset of the input record, while its batch is being processed."""


class _Match(NamedTuple):
    """A row of the other side. The match of an unmatched row has only NULLs."""

    primary_key: Row
    row: Row
    timestamp: int


_Result = tuple[Any, Any, int]
"""A key, a value and a timestamp."""


def join_stream(
    step: steps.Join,
    stream: Stream[Any, Any],
    table: Table[Any, Any],
    on_error: OnError,
    warnings: JoinWarnings | None,
    *,
    has_undated_deletions: bool,
    buffer: SortBuffer | None,
) -> Stream[Any, Any]:
    """Return a row for each match of each record. The stream must be partitioned by the value that is compared."""
    topology = stream.topology
    store = key_value_store(topology, _index_name(step), BYTES, BYTES)
    if step.grace_ms:
        regrouped = _regrouped_versions(step, table, on_error, undated=has_undated_deletions)
    else:
        regrouped = _regrouped(step, RIGHT, table, on_error)
    changes = _changes(step, RIGHT, regrouped, topology)
    indexing = changes.then("index", partial(UpdateIndex, store, None), writes=[store])
    history = None
    if step.grace_ms:
        history = add_history(indexing, store, topology, grace_ms=step.grace_ms, undated=False, by_offset=True)
        indexing.build = partial(UpdateIndex, store, history)
    events = stream.node
    if buffer is not None:
        events = buffer.add(events, stream.key_serde, INTERNAL, "events", reads=indexing.writes)
    node = events.then("join", partial(StreamJoin, step, history, warnings), writes=[store], reads=indexing.writes)
    node.is_table_lookup = True
    return Stream(topology, node, stream.key_serde, INTERNAL)


def join_tables(
    step: steps.Join,
    left: Table[Any, Any],
    right: Table[Any, Any],
    on_error: OnError,
    *,
    sort: Sort,
    sort_results: Sort,
) -> Table[Any, Any]:
    """Return the table of matching pairs. Its key is the left primary key, followed by the right one."""
    key = INTERNAL
    if step.foreign_key is not None:
        key = left.key_serde  # A later join relies on its partitions.
        index = steps.JoinIndex(left=step.foreign_key, right=step.foreign_key, right_key_width=0, repartitions=True)
        step = replace(step, index=index, key=replace(step.key, format=None))
    assert step.index is not None
    topology = left.topology
    store = key_value_store(topology, _index_name(step), BYTES, BYTES)
    sides = ((LEFT, left), (RIGHT, right))
    changes = merged(
        [_changes(step, side, _regrouped(step, side, table, on_error), topology, sort) for side, table in sides]
    )
    node = changes.then("join", partial(TableJoin, step), writes=[store])
    if step.result_buffer is not None:
        node = with_row_ids(node, lambda _, version: version[0])  # A pair's changes are in order only for one value.
    versions: Stream[Any, Any] = Stream(topology, node, key, INTERNAL)
    if step.index.repartitions:
        versions = versions.repartition(name=f"{step.name}-pairs")
    versions = Stream(topology, sort_results(versions.node, key, INTERNAL, "changes"), key, INTERNAL)
    # Without the DSL's check, which takes the deletion of a pair for a forgotten `return`.
    pairs = aggregated([(versions.group_by_key(), Aggregator(list, _with_version))], INTERNAL, f"{step.name}-pairs")
    return pairs.map(_latest_row, name=None if step.store is None else step.store.name, value=INTERNAL)


def _index_name(step: steps.Join) -> str:
    return f"{step.name}-index"


def _regrouped(step: steps.Join, side: int, table: Table[Any, Any], on_error: OnError) -> Node:
    """Return the node that gives a table's changes the compared value as their key."""
    assert step.index is not None
    expression = step.index.left if side == LEFT else step.index.right
    assert expression is not None
    keeps_nulls = side == LEFT and step.kind == "LEFT"
    table.view.require_old_values()
    select: Callable[[Row, Row], Any] = _by_primary_key
    if side == LEFT or step.foreign_key is None:
        select = _selector(expression, on_error, keeps_nulls=keeps_nulls)
    return table.node.then("group_by", transform(regroup, select, internal_key(step.key), INTERNAL))


def _regrouped_versions(step: steps.Join, table: Table[Any, Any], on_error: OnError, *, undated: bool) -> Node:
    """Like ``_regrouped``, for a table whose rows are looked up as of a time."""
    assert step.index is not None
    table.view.require_old_values()
    groups = key_value_store(table.topology, f"{step.name}-groups", BYTES, BYTES)
    node = Node(label="group_by", writes=(groups,))
    table.node.children.append(node)
    history = add_history(
        node, groups, table.topology, grace_ms=step.grace_ms, undated=undated, by_offset=step.by_offset
    )
    node.build = partial(RegroupVersions, row_function([step.index.right], on_error), internal_key(step.key), history)
    return node


def _changes(step: steps.Join, side: int, node: Node, topology: Topology, sort: Sort = unsorted) -> Node:
    """Bring regrouped changes to the tasks of their values. Return the node whose values are ``_Change`` objects."""
    assert step.index is not None
    key = internal_key(step.key)
    if step.index.repartitions:
        if step.current:
            node = node.then("backdate", transform(backdate))
        name = f"{step.name}-{'left' if side == LEFT else 'right'}-rows"
        node = repartitioned(Flow(topology, node, key, change_serde(BYTES)), name)
    return sort(node, key, INTERNAL, "changes").then("select", transform(_as_changes, side, key))


def _by_primary_key(primary_key: Row, row: Row) -> tuple[Any, Any]:
    return primary_key, ((), row)  # The key is no part of the result's.


def _selector(expression: ir.Expression, on_error: OnError, *, keeps_nulls: bool) -> Callable[[Row, Row], Any]:
    value_of = row_function([expression], on_error)

    def select(primary_key: Row, row: Row) -> tuple[Any, Any]:
        value = value_of(row)
        # A row without a group is counted as `null key`, as in the other joins.
        group = None if value[0] is None and not keeps_nulls else value
        return group, (primary_key, row)

    return select


def _as_changes(side: int, key: Serde, _: Context, batch: Batch) -> Batch:
    changes = [
        _Change(side, _serialized(key, value), old if new is None else new, new is None, timestamp)
        for value, (new, old), timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True)
    ]
    return batch.with_values(changes)


def _serialized(key: Serde, value: Row | None) -> bytes | None:
    return None if value is None or value[0] is None else key.serialize(value)


def _with_version(versions: list[Row], update: Row) -> list[Row] | None:
    """Return the versions of a pair, the latest last. A version is a value and a row, and None deletes it."""
    value, row = update
    others = [version for version in versions if version[0] != value]
    return (others if row is None else [*others, update]) or None


def _latest_row(versions: list[Row]) -> Row:
    row: Row = versions[-1][1]
    return row


class _Index:
    """The rows of both sides, by the value that is compared."""

    def __init__(self, store: str, history: HistorySpec | None, context: Context) -> None:
        self._store = context.stores[store]
        self.history = None if history is None else History(history, context.stores, context.processor_metadata)

    def apply(self, change: _Change) -> None:
        if change.value is None:
            return
        if self.history is not None:
            self._write_version(self.history, change)
        elif change.is_deletion:
            self._store.delete(_key_of(change), change.timestamp)
        else:
            self._store.write(_key_of(change), change.entry, change.timestamp)

    def _write_version(self, history: History, change: _Change) -> None:
        primary_key, _, *mark = INTERNAL.deserialize(change.entry)
        until = mark[0] if mark else None
        if until is not None and not change.is_deletion and change.timestamp < history.start:
            return  # The deletion that has ended this version may have expired.
        entry = None if change.is_deletion else change.entry
        history.write(_key(change, primary_key), entry, change.timestamp, until=until)

    def has_versions_at(self, timestamp: int) -> bool:
        return self.history is not None and timestamp >= self.history.start

    def rows(
        self, side: int, value: bytes | None, after: bytes | None = None, as_of: int | None = None
    ) -> Iterator[Entry]:
        """Yield the store key, the entry and the timestamp of each row that has a value.

        With ``as_of`` these are the rows of that time, if the history reaches back to it.
        """
        if value is None:
            return iter(())
        prefix = _prefix(side, value)
        start = prefix if after is None else after + b"\x00"
        if self.history is not None and as_of is not None and self.has_versions_at(as_of):
            return self.history.scan(start, prefix_end(prefix), as_of)
        return self._store.scan(start, prefix_end(prefix))


class UpdateIndex(Operator):
    """Applies the changes of the table that a stream is joined with."""

    def __init__(self, store: StoreSpec, history: HistorySpec | None, context: Context, _: Forward) -> None:
        self._index = _Index(store.name, history, context)

    def process(self, batch: Batch) -> None:
        for change in batch.values:
            self._index.apply(change)


def _prefix(side: int, value: bytes) -> bytes:
    return bytes([side]) + len(value).to_bytes(_LENGTH_BYTES) + value


def _key_of(change: _Change) -> bytes:
    return _key(change, INTERNAL.deserialize(change.entry)[0])


def _key(change: _Change, primary_key: Row) -> bytes:
    assert change.value is not None
    return _prefix(change.side, change.value) + INTERNAL.serialize(primary_key)


class _Fanout(DueResults):
    """Emits the results of changes within the result budget, and stores the changes that a commit leaves pending.

    ``results_of`` takes a change and some of its matches. ``finish`` is called after a change's last result.
    """

    def __init__(
        self,
        step: steps.Join,
        context: Context,
        forward: Forward,
        *,
        results_of: Callable[[_Change, list[_Match]], list[_Result]],
        finish: Callable[[_Change], None],
        history: HistorySpec | None = None,
    ) -> None:
        assert step.index is not None
        self._store = context.stores[_index_name(step)]
        self.index: Final = _Index(_index_name(step), history, context)
        self._keeps_unmatched = step.kind == "LEFT"
        self.no_match: Final = _Match([None] * step.index.right_key_width, [None] * step.widths[RIGHT], -1)
        self._results_of = results_of
        self._finish = finish
        self._budget = context.budget
        self._forward = forward
        stored = list(self._store.scan(_PENDING))
        self._changes = deque(msgspec.msgpack.decode(data, type=_Change) for _, data, _ in stored)
        self._stored = deque(key for key, _, _ in stored)
        """The store keys of the changes that were pending at the last commit."""
        self._finished = 0
        """How many changes have been finished since then."""
        self._budget.resume(self)

    def add(self, batch: Batch, changes: list[_Change]) -> None:
        """Take a change for each record of a batch."""
        for change, headers, offset in zip(
            changes, batch.headers or repeat(()), batch.offsets or repeat(None), strict=False
        ):
            change.headers = headers
            change.offset = offset
        self._changes += changes
        self._budget.emit(self)
        for change in changes:
            change.offset = None

    def is_due(self) -> bool:
        return bool(self._changes)

    def emit_chunk(self, count_max: int) -> int:
        results: list[_Result] = []
        origins: list[_Change] = []
        count = 0
        while self._changes and count < count_max:
            change = self._changes[0]
            matches = self._take_matches(change, count_max - count)
            own = self._results_of(change, matches)
            results += own
            origins += repeat(change, len(own))
            count += max(1, len(matches))
            if change.reached is None:
                self._finish(self._changes.popleft())
                self._finished += 1
        if results:
            self._forward(_batch_of(results, origins))
        return count

    def flush(self) -> None:
        """Bring the pending changes in the store up to date."""
        stored = self._stored
        sequence = int.from_bytes(stored[-1][len(_PENDING) :]) + 1 if stored else 0
        for _ in range(min(self._finished, len(stored))):
            self._store.delete(stored.popleft(), 0)
        self._finished = 0
        if stored:
            self._write(stored[0], self._changes[0])  # Only the first one has made progress.
        for number, change in enumerate(islice(self._changes, len(stored), None), sequence):
            stored.append(_PENDING + number.to_bytes(_SEQUENCE_BYTES))
            self._write(stored[-1], change)

    def _take_matches(self, change: _Change, count_max: int) -> list[_Match]:
        """Return the next matches of a change. Its ``reached`` is None afterwards if they are the last."""
        matching = self.index.rows(other_side(change.side), change.value, change.reached, change.timestamp)
        rows = list(islice(matching, count_max + 1))
        if not rows and change.reached is None and change.side == LEFT and self._keeps_unmatched:
            return [self.no_match]
        change.reached = rows[count_max - 1][0] if len(rows) > count_max else None
        return [_match_of(entry, timestamp) for _, entry, timestamp in rows[:count_max]]

    def _write(self, key: bytes, change: _Change) -> None:
        self._store.write(key, msgspec.msgpack.encode(change), change.timestamp)


def _match_of(entry: bytes, timestamp: int) -> _Match:
    primary_key, row, *_ = INTERNAL.deserialize(entry)
    return _Match(primary_key, row, timestamp)


def _batch_of(results: list[_Result], origins: list[_Change]) -> Batch:
    keys, values, timestamps = map(list, zip(*results, strict=True))
    headers = [change.headers for change in origins]
    offsets: list[Any] = [change.offset for change in origins]
    return Batch(keys, values, timestamps, headers if any(headers) else None, None if None in offsets else offsets)


class StreamJoin(Operator):
    """Joins each record with all rows that have its key as their value."""

    splits_batches = True

    def __init__(
        self,
        step: steps.Join,
        history: HistorySpec | None,
        warnings: JoinWarnings | None,
        context: Context,
        forward: Forward,
    ) -> None:
        self._key = internal_key(step.key)
        self._keeps_unmatched = step.kind == "LEFT"
        self._context = context
        self._fanout = _Fanout(
            step, context, forward, results_of=self._results_of, finish=lambda _: None, history=history
        )
        self._index_store = context.stores[_index_name(step)]
        self._missed = None if warnings is None else MissedKeys(self._timestamp_of, warnings.on_missed_row, context)
        self._on_missing_version = None if warnings is None else warnings.on_missing_version
        self.timed_stores = () if history is None else (history.versions.name,)

    def newest_time(self) -> int:
        history = self._fanout.index.history
        return -1 if history is None else history.stream_time

    def process(self, batch: Batch) -> None:
        batch = self._context.drop_nulls(batch, batch.values, "null value")
        if not self._keeps_unmatched:
            batch = self._context.drop_nulls(batch, batch.keys, "null key")
        changes = [
            _Change(LEFT, _serialized(self._key, key), INTERNAL.serialize((key, row)), False, timestamp)
            for key, row, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True)
        ]
        self._fanout.add(batch, changes)

    def flush(self) -> None:
        self._fanout.flush()
        if self._missed is not None:
            self._missed.check(self._index_store)

    def _results_of(self, change: _Change, matches: list[_Match]) -> list[_Result]:
        is_unmatched = not matches or matches[0] is self._fanout.no_match
        if is_unmatched and self._missed is not None and change.value is not None:
            self._missed.add([(change.value, change.timestamp)])
        if self._on_missing_version is not None and self._lacks_versions(change.timestamp, matches):
            self._on_missing_version()
            self._on_missing_version = None
        key, row = INTERNAL.deserialize(change.entry)
        return [(key, (*row, *match.row), change.timestamp) for match in matches]

    def _lacks_versions(self, timestamp: int, matches: list[_Match]) -> bool:
        """Return True if a record has met the current rows, and they may differ from those of its time."""
        index = self._fanout.index
        if index.has_versions_at(timestamp):
            return False
        has_changed = index.history is not None and timestamp < index.history.end
        return has_changed or any(match.timestamp > timestamp for match in matches)

    def _timestamp_of(self, value: bytes) -> int:
        return next((timestamp for _, _, timestamp in self._fanout.index.rows(RIGHT, value)), -1)


class TableJoin(Operator):
    """Turns the changes of both tables into versions of pairs: the value, and the joined row or None."""

    splits_batches = True

    def __init__(self, step: steps.Join, context: Context, forward: Forward) -> None:
        self._keeps_unmatched = step.kind == "LEFT"
        self._has_one_match = step.foreign_key is not None
        self._fanout = _Fanout(step, context, forward, results_of=self._results_of, finish=self._apply)

    def process(self, batch: Batch) -> None:
        self._fanout.add(batch, batch.values)

    def flush(self) -> None:
        self._fanout.flush()

    def _apply(self, change: _Change) -> None:
        self._fanout.index.apply(change)

    def _results_of(self, change: _Change, matches: list[_Match]) -> list[_Result]:
        changed = _match_of(change.entry, change.timestamp)
        exists = not change.is_deletion
        if change.side == LEFT:
            return [_version(change, changed, match, exists=exists) for match in matches]
        if self._has_one_match and self._keeps_unmatched:
            right = changed if exists else self._fanout.no_match
            return [_version(change, match, right, exists=True) for match in matches]
        results = [_version(change, match, changed, exists=exists) for match in matches]
        if matches and self._keeps_unmatched and self._is_first_or_last(change):
            results += [_version(change, match, self._fanout.no_match, exists=not exists) for match in matches]
        return results

    def _is_first_or_last(self, change: _Change) -> bool:
        """Return True if a change of the right table adds the first row of its value, or deletes the last."""
        keys = [key for key, _, _ in islice(self._fanout.index.rows(RIGHT, change.value), 2)]
        return keys in ([], [_key_of(change)]) if change.is_deletion else not keys


def _version(change: _Change, left: _Match, right: _Match, *, exists: bool) -> _Result:
    row = (*left.row, *right.row) if exists else None
    timestamp = max(change.timestamp, left.timestamp, right.timestamp)
    return (*left.primary_key, *right.primary_key), (change.value, row), timestamp
