"""One rebuild, in steps short enough for its task to write the other tables in between."""

import time
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, Final, Protocol

from msgspec import Struct

from ottla.connect.api import SinkContext, SinkRecord, TopicPartition
from ottla.connect.api.output import TopicExtent
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.events import read_event
from ottla.connect.connectors.changes.rebuilding import absence
from ottla.connect.connectors.changes.rebuilding.latest_rows import Latest, LatestRows
from ottla.connect.connectors.changes.rebuilding.plan import (
    Plan,
    Source,
    Version,
    lost_rows,
    obstacle,
    plan_for,
    rounded_keys,
)
from ottla.connect.connectors.changes.rebuilding.routes import ReadChanges
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.changes.unchanged import Placeholders

_LOAD_SHARE: Final = 0.2
"""Loads that fail, and reading the old table's keys again, each take at most this share of the time."""

Steps = Generator[bool]
"""Yields True if it has to wait for something, and False if it only gives others a turn."""


class Target(Protocol):
    """A table and its new version. After a ``TableError`` from ``load`` or ``swap``, that is tried again later."""

    def exists(self) -> bool: ...

    def obstacle(self) -> str | None:
        """Return what a user would lose if the table were replaced, with the remedy."""
        ...

    def old_keys(self) -> Generator[Iterable[str]]:
        """Yield the keys of the table's rows, in batches."""
        ...

    def old_keys_of(self, changes: Sequence[Change]) -> Iterable[str]:
        """Return the keys that changes have in the old table, in the form of ``old_keys``."""
        ...

    def load(self, samples: Sequence[Change], batches: Iterable[Sequence[Change]]) -> Steps:
        """Write the new version, and yield after each batch. A change replaces or deletes the row of its key.

        ``samples`` has a change of each layout. The first is the newest, and gives the table its key. Without any,
        the new version is the old one without its rows.
        """
        ...

    def swap(self, ends: Mapping[TopicPartition, int]) -> None:
        """Replace the table by its new version, which has the records before ``ends``."""
        ...


class Input(Struct, frozen=True, kw_only=True):
    """How the rebuilds of a task get their changes."""

    context: SinkContext
    read: ReadChanges
    placeholder: str
    backoff_seconds: float


class Rebuild:
    """Nothing of it is durable before the swap. After an exception, start another one.

    It ``is_forced`` if the user has given up the rows that the topics do not have. Otherwise the ``reason`` may be
    only a suspicion (``absence``). Then it replaces nothing, and is complete once the topics account for all rows.
    """

    def __init__(
        self, table: str, topics: Sequence[str], target: Target, given: Input, *, reason: str, is_forced: bool
    ) -> None:
        self.status = "starting"
        self.is_blocked = False
        """It may need an operator."""
        self.is_forced = is_forced
        self.is_check = reason == absence.REASON and not is_forced
        self.shared_topics: set[str] = set()
        """Those that also have records that are not in the new table."""
        self._table = table
        self._topics = topics
        self._target = target
        self._given = given
        self._input = given.context.input
        self._rows = LatestRows(Placeholders(given.placeholder))
        self._extents: dict[str, TopicExtent] = {}
        self._positions: dict[str, dict[int, int]] = {}
        self._read_count = 0
        self._rounded_count = 0
        """The rows that the last load has left out, because the table's notation would round their keys."""
        self._has_old_keys = False
        """The table whose keys were read at the start still exists."""
        self._next_key_check = 0.0
        self._snapshot_time = time.monotonic()
        self._deadline = 0.0
        self._steps = self._check() if self.is_check else self._run()

    @property
    def ends(self) -> dict[TopicPartition, int]:
        """The offsets up to which the topics have been read."""
        return {
            TopicPartition(topic, number): end
            for topic, positions in self._positions.items()
            for number, end in positions.items()
        }

    def advance(self, deadline: float) -> bool:
        """Work until the deadline, or until there is nothing to do. Return True once the rebuild is complete.

        Raises ``TableError``, ``KafkaError``, ``BadRecordError``, and the target's errors.
        """
        self._deadline = deadline
        return not any(is_waiting or time.monotonic() >= deadline for is_waiting in self._steps)

    def close(self) -> None:
        self._steps.close()
        self._rows.close()

    def _run(self) -> Steps:
        yield from self._wait_until_replaceable()
        self._report("starting")
        self._has_old_keys = not self.is_forced and self._target.exists()
        yield from self._read_old_keys()
        while True:
            for topic in self._topics:
                yield from self._read(topic)
            exists = self._target.exists()
            self._has_old_keys &= exists
            plan = plan_for(self._rows.usages())
            if not (plan.sources or exists):
                return
            is_forced = self.is_forced or not exists
            found = obstacle(
                plan,
                unknown_rows=self._rows.unknown_count,
                is_forced=is_forced,
                seconds_without_snapshot=time.monotonic() - self._snapshot_time,
            )
            if found is not None:
                yield from self._wait(found.reason, is_blocked=found.is_lasting)
                yield from self._review_unknown_rows()
            elif (yield from self._try_load(plan, is_forced=is_forced)) and (yield from self._try_swap()):
                return

    def _check(self) -> Steps:
        self._has_old_keys = self._target.exists()
        yield from self._read_old_keys()
        while self._rows.unknown_count and self._target.exists():
            for topic in self._topics:
                yield from self._read(topic)
            if self._rows.unknown_count:
                yield from self._wait(lost_rows(self._rows.unknown_count).reason)
                yield from self._review_unknown_rows()

    def _wait(self, reason: str, seconds: float = 0.0, *, is_blocked: bool = True) -> Steps:
        self.status = reason
        self.is_blocked = is_blocked
        end = time.monotonic() + seconds
        yield True
        while time.monotonic() < end:
            yield True

    def _report(self, progress: str) -> None:
        self.status = progress
        self.is_blocked = False

    def _wait_until_replaceable(self) -> Steps:
        while (reason := self._target.obstacle()) is not None:
            yield from self._wait(reason, self._given.backoff_seconds)

    def _review_unknown_rows(self) -> Steps:
        """Find out if the user has deleted the rows that keep the rebuild waiting."""
        if self._rows.unknown_count and time.monotonic() >= self._next_key_check + self._given.backoff_seconds:
            yield from self._read_old_keys()

    def _read_old_keys(self) -> Steps:
        start = time.monotonic()
        self._rows.forget_old_keys()
        if not self._has_old_keys:
            return
        with closing(self._target.old_keys()) as batches:
            for keys in batches:
                self._rows.add_old_keys(keys)
                if not self.is_blocked:
                    self._report("reading the keys of the table")
                yield False
        self._next_key_check = start + (time.monotonic() - start) / _LOAD_SHARE

    def _read(self, topic: str) -> Steps:
        """Read a topic up to its present end."""
        extent = self._input.extent(topic)
        if extent is None or extent.topic_id != self._extents.setdefault(topic, extent).topic_id:
            raise TableError(self._table, f"the topic {topic} was deleted while it was read")
        positions = self._positions.setdefault(topic, {})
        while any(positions.get(number) != end for number, end in extent.ends.items()):
            is_waiting = False
            # Only one range can be read at a time, so none stays open between the steps.
            with closing(self._input.read(topic, {**extent.starts, **positions}, extent.ends)) as batches:
                for batch in batches:
                    self._take(topic, batch.records)
                    positions.update(batch.positions)
                    is_waiting = not batch.positions
                    if time.monotonic() >= self._deadline:
                        break
            yield is_waiting

    def _take(self, topic: str, records: Sequence[SinkRecord]) -> None:
        if not records:
            return
        valid, invalid_count = self._given.read(records)
        changes = [change for change in valid if change.table == self._table]
        if invalid_count or len(changes) < len(valid):
            self.shared_topics.add(topic)
        for change in () if self.is_check else changes:
            self._rows.add(change)
        if self._has_old_keys:
            self._rows.add_known_keys(self._target.old_keys_of(changes))
        if changes and _is_from_snapshot(changes[-1].record):
            self._snapshot_time = time.monotonic()
        self._read_count += len(records)
        if not self.is_blocked:
            self._report(f"read {self._read_count} records")

    def _try_load(self, plan: Plan, *, is_forced: bool) -> Generator[bool, None, bool]:
        """Return False after waiting, if a row cannot be written. A later record may replace it."""
        start = time.monotonic()
        versions = [version for version, source in plan.sources.items() if source.fit != "without key"]
        has_other_keys = len({version.key for version in versions}) > 1
        samples = self._samples(plan, versions)
        batches = self._rows.batches(versions, is_ordered=has_other_keys)
        total = sum(plan.sources[version].count for version in versions)
        self._rounded_count = 0
        try:
            yield from self._target.load(samples, self._counted(plan, batches, total, is_forced=is_forced))
        except TableError as error:
            seconds = max(self._given.backoff_seconds, (time.monotonic() - start) / _LOAD_SHARE)
            yield from self._wait(error.reason, seconds)
            return False
        if self._rounded_count:
            self._given.context.dropped("rows whose key does not fit its new type", self._rounded_count)
        if without_key := plan.count("without key"):
            self._given.context.dropped("rows without the columns of their table's new key", without_key)
        return True

    def _counted(
        self, plan: Plan, batches: Iterable[Sequence[Latest]], total: int, *, is_forced: bool
    ) -> Iterator[list[Change]]:
        loaded = 0
        for batch in batches:
            loaded += len(batch)
            self._report(f"loaded {loaded} of {total} rows")
            changes = []
            for latest in batch:
                source = plan.sources[latest.version]
                if (row := source.row(latest.values)) is not None:
                    changes.append(self._change(latest, source, row))
                elif not latest.version.is_delete:
                    self._rounded_count += 1
            yield changes
        if self._rounded_count and not is_forced:
            raise TableError(self._table, rounded_keys(self._rounded_count))

    def _samples(self, plan: Plan, versions: Sequence[Version]) -> list[Change]:
        """Return a change of each version. One whose key would be rounded has the key of the first."""
        samples: list[Change] = []
        for version in versions:
            latest = self._rows.samples[version]
            source = plan.sources[version]
            if (row := source.row(latest.values)) is None:
                size = source.layout.key_size
                row = [*samples[0].values[:size], *(latest.values[position] for position in source.positions[size:])]
            samples.append(self._change(latest, source, row))
        return samples

    def _change(self, latest: Latest, source: Source, row: list[Any]) -> Change:
        record = SinkRecord(topic=latest.topic, value=None, partition=latest.partition, offset=latest.offset)
        return Change(record, self._table, "delete" if latest.version.is_delete else "upsert", source.layout, row)

    def _try_swap(self) -> Generator[bool, None, bool]:
        """Return False if the old table has got rows meanwhile that the new one lacks."""
        while True:
            yield from self._wait_until_replaceable()
            if self._has_old_keys and time.monotonic() >= self._next_key_check:
                yield from self._read_old_keys()
                if self._rows.unknown_count:
                    return False
            try:
                self._target.swap(self.ends)
            except TableError as error:
                yield from self._wait(error.reason, self._given.backoff_seconds)
            else:
                return True


def _is_from_snapshot(record: SinkRecord) -> bool:
    with suppress(ValueError):
        event = read_event(record)
        return event is not None and event.operation == "read"
    return False
