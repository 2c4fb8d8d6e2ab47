"""One rebuild, in steps short enough for its task to write the other tables in between."""

import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing, suppress
from functools import lru_cache
from typing import Final

from msgspec import Struct

from ottla.connect.api import SinkContext, SinkRecord
from ottla.connect.api.output import TopicExtent
from ottla.connect.connectors.changes.events import read_event
from ottla.connect.connectors.changes.unchanged import Placeholders
from ottla.connect.connectors.databases.model import Column, Database, find_column
from ottla.connect.connectors.databases.writes import Change, Layout, Table, TableError
from ottla.connect.connectors.jdbc.sink.changes import LAYOUTS_MAX, ChangeReader
from ottla.connect.connectors.jdbc.sink.destinations import Destinations
from ottla.connect.connectors.jdbc.sink.encoding.encoders import ENCODING_ERRORS, Encoders
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.evolution import key_columns
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.rebuilding.latest_rows import Latest, LatestRows
from ottla.connect.connectors.jdbc.sink.rebuilding.plan import Plan, obstacle, plan_for
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import Applied, Request, digest
from ottla.connect.connectors.jdbc.sink.rebuilding.routes import read_valid
from ottla.connect.connectors.jdbc.sink.rebuilding.swap import Names, additions, swap
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.waiting.identity import comparable
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore
from ottla.formats.types.conversion import Convert

_KEYS_PER_FETCH: Final = 5000
_LOAD_SHARE: Final = 0.2
"""Loads that fail take at most this share of the time."""
_RENAME: Final = "or rename the table, and the sink builds a new one"

Steps = Generator[bool, None, None]
"""Yields True if it has to wait for something, and False if it only gives others a turn."""


class Surroundings(Struct, frozen=True, kw_only=True):
    """What the rebuilds of a task have in common."""

    options: Options
    context: SinkContext
    reader: ChangeReader
    connect: Callable[[], Database]

    @property
    def prefix(self) -> str:
        """The beginning of the names of this task's temporary tables."""
        return f"_ottla_{digest(self.context.name, self.context.task)}_"


class Rebuild:
    """Nothing of it is durable before the swap. After an exception, start another one."""

    def __init__(self, request: Request, topics: Sequence[str], database: Database, surroundings: Surroundings) -> None:
        self.request = request
        self.status = "starting"
        self.is_blocked = False
        """It may need an operator."""
        self._topics = topics
        self._database = database
        self._surroundings = surroundings
        self._options = surroundings.options
        self._input = surroundings.context.input
        self._destinations = Destinations(database, self._options)
        self._rows = LatestRows(Placeholders(self._options.placeholder))
        self._old_key: list[Column] = []
        self._key_readers = lru_cache(LAYOUTS_MAX)(self._compile_key)
        self._extents: dict[str, TopicExtent] = {}
        self._positions: dict[str, dict[int, int]] = {}
        self._shared_topics: set[str] = set()
        self._read_count = 0
        self._snapshot_time = time.monotonic()
        self._deadline = 0.0
        self._steps = self._run()

    def advance(self, deadline: float) -> list[Applied] | None:
        """Work until the deadline, or until there is nothing to do. Return the results once the table is replaced.

        Raises ``TableError``, ``KafkaError``, ``BadRecordError``, and the driver's error for an outage.
        """
        self._deadline = deadline
        with about_table(self._database, self.request.table):
            for is_waiting in self._steps:
                if is_waiting or time.monotonic() >= deadline:
                    return None
        table = self.request.table
        return [
            Applied(table=table, topic=topic, number=number, end=end, is_complete=topic not in self._shared_topics)
            for topic, positions in self._positions.items()
            for number, end in positions.items()
        ]

    def close(self) -> None:
        self._steps.close()
        self._rows.close()

    def _run(self) -> Steps:
        yield from self._wait_until_replaceable()
        yield from self._read_old_keys()
        while True:
            for topic in self._topics:
                yield from self._read(topic)
            plan = plan_for(self._rows.usages())
            if not plan.sources:
                return
            found = obstacle(
                plan,
                unknown_rows=self._rows.unknown_count,
                is_forced=self.request.is_forced or self._old_table() is None,
                seconds_without_snapshot=time.monotonic() - self._snapshot_time,
            )
            if found is not None:
                yield from self._wait(found.reason, is_blocked=found.is_lasting)
            elif (yield from self._try_load(plan)):
                break
        yield from self._swap()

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

    def _old_table(self) -> Table | None:
        self._destinations.forget_constraints()
        return self._destinations.find(self.request.table)

    def _wait_until_replaceable(self) -> Steps:
        while (table := self._old_table()) is not None and (lost := additions(self._database, table)):
            reason = f"replacing it would drop {', '.join(lost)}: remove that, {_RENAME}"
            yield from self._wait(reason, self._options.backoff_ms / 1000)

    def _read_old_keys(self) -> Steps:
        table = self._old_table()
        if table is None or self.request.is_forced or not key_columns(table):
            return
        self._old_key = key_columns(table)
        names = ", ".join(self._database.quote(column.name) for column in self._old_key)
        # The result keeps its connection busy between the steps.
        database = self._surroundings.connect()
        parts = database.stream(f"SELECT {names} FROM {table.sql}", _KEYS_PER_FETCH)  # noqa: S608 - names are quoted
        # Closing the connection first spares reading the rest of the result.
        with closing(parts), closing(database):
            for keys in parts:
                self._rows.add_unknown(repr(list(map(comparable, self._old_key, key))) for key in keys)
                self._report(f"read {self._rows.unknown_count} keys of the table")
                yield False

    def _read(self, topic: str) -> Steps:
        """Read a topic up to its present end."""
        extent = self._input.extent(topic)
        if extent is None or extent.topic_id != self._extents.setdefault(topic, extent).topic_id:
            raise TableError(self.request.table, f"the topic {topic} was deleted while it was read")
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
        valid, invalid_count = read_valid(self._surroundings.reader, records)
        changes = [change for change in valid if change.table == self.request.table]
        if invalid_count or len(changes) < len(valid):
            self._shared_topics.add(topic)
        for change in changes:
            self._rows.add(change)
        self._rows.remove_unknown(self._old_identities(changes))
        if changes and (event := read_event(changes[-1].record)) is not None and event.operation == "read":
            self._snapshot_time = time.monotonic()
        self._read_count += len(records)
        if not self.is_blocked:
            self._report(f"read {self._read_count} records")

    def _old_identities(self, changes: Sequence[Change]) -> Iterator[str]:
        """Yield the keys that changes have in the old table, in the form of ``_read_old_keys``."""
        for change in changes:
            if readers := self._key_readers(change.layout):
                with suppress(*ENCODING_ERRORS):  # Then the old table cannot have the key.
                    key = (encode(change.values[position]) for position, encode in readers)
                    yield repr(list(map(comparable, self._old_key, key)))

    def _compile_key(self, layout: Layout) -> list[tuple[int, Convert]]:
        """Return the position and the encoder of a layout's field for each column of the old key, if it has all."""
        encoders = Encoders(self._database.dialect, self._options.zone)
        readers = []
        for column in self._old_key:
            positions = [index for index, field in enumerate(layout.fields) if find_column([column], field.name)]
            if not positions:
                return []
            encode = encoders.of(layout.fields[positions[0]].type, column)
            readers.append((positions[0], encode or (lambda value: value)))
        return readers

    def _try_load(self, plan: Plan) -> Generator[bool, None, bool]:
        """Return False after waiting, if a row cannot be written. A later record may replace it."""
        start = time.monotonic()
        try:
            yield from self._load(plan)
        except TableError as error:
            self._drop(self._names().new)
            seconds = max(self._options.backoff_ms / 1000, (time.monotonic() - start) / _LOAD_SHARE)
            yield from self._wait(error.reason, seconds)
            return False
        return True

    def _load(self, plan: Plan) -> Steps:
        names = self._names()
        self._drop(names.new)
        self._drop(names.old)
        versions = [version for version, source in plan.sources.items() if source.fit != "without key"]
        has_other_keys = len({version.key for version in versions}) > 1
        total = sum(plan.sources[version].count for version in versions)
        loaded = 0
        with closing(WaitingStore()) as store:
            session = Session(self._database, self._options, store)
            session.prepare(self._changes(plan, [self._rows.samples[version] for version in versions]))
            for batch in self._rows.batches(versions, is_ordered=has_other_keys):
                session.write(self._changes(plan, batch), self._reject)
                loaded += len(batch)
                self._report(f"loaded {loaded} of {total} rows")
                yield False
            if store.counts():
                raise TableError(self.request.table, "the topic has different keys that the table takes for the same")
        if without_key := plan.count("without key"):
            self._surroundings.context.dropped("rows without the columns of their table's new key", without_key)

    def _changes(self, plan: Plan, batch: Sequence[Latest]) -> list[Change]:
        name = ".".join(self._names().new)
        changes = []
        for version, values, topic, partition, offset in batch:
            source = plan.sources[version]
            record = SinkRecord(topic=topic, value=None, partition=partition, offset=offset)
            row = [values[position] for position in source.positions]
            changes.append(Change(record, name, "delete" if version.is_delete else "upsert", source.layout, row))
        return changes

    def _reject(self, record: SinkRecord, error: Exception) -> None:
        """Report a record with its content, which only the topic has."""
        number = record.partition
        for batch in self._input.read(record.topic, {number: record.offset}, {number: record.offset + 1}):
            record = next(iter(batch.records), record)
        self._surroundings.context.report(record, error)

    def _swap(self) -> Steps:
        while True:
            yield from self._wait_until_replaceable()
            try:
                with about_table(self._database, self.request.table):
                    swap(self._database, self._names())
            except TableError as error:
                reason = error.reason
                if not error.is_busy:
                    reason = f"it cannot be replaced: {reason}: remove what depends on it, {_RENAME}"
                yield from self._wait(reason, self._options.backoff_ms / 1000)
            else:
                return

    def _names(self) -> Names:
        *schema, table = self._destinations.parts(self.request.table)
        stem = self._surroundings.prefix + digest(self.request.table)
        return Names(table=[*schema, table], new=[*schema, f"{stem}_new"], old=[*schema, f"{stem}_old"])

    def _drop(self, parts: Sequence[str]) -> None:
        self._database.execute(f"DROP TABLE IF EXISTS {self._database.quote(*parts)}")
