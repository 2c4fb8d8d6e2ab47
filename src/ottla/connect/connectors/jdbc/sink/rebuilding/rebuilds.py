"""The rebuilds of a connector, as one task sees them: it runs those of its own tables, and respects all.

Tasks need no lock. A task checks the requests again before each commit, while its writes keep the table from being
swapped. If it finds none, a later rebuild reads those records from the topic; otherwise it rolls back.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from ottla.client import KafkaError
from ottla.connect.api import BadRecordError, TopicPartition
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rebuilding.rebuild import Input, Rebuild
from ottla.connect.connectors.changes.rebuilding.routes import Routes
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.databases.sqlite import Sqlite
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.rebuilding.positions import remove_positions
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import Applied, Entry, Request, RequestTable
from ottla.connect.connectors.jdbc.sink.rebuilding.target import Surroundings, TableTarget
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe

log = get_logger(__name__)

_RETRY_SECONDS: Final = 5.0


class RequestsChangedError(Exception):
    """Another task has asked for a rebuild, or has completed one, since ``refresh``."""


class Rebuilds:
    """Methods with a ``database`` raise its driver's errors."""

    def __init__(self, surroundings: Surroundings, routes: Routes) -> None:
        self.pending: dict[str, Request] = {}
        """By table."""
        self.applied: list[Applied] = []
        """Those for this task's partitions."""
        self._surroundings = surroundings
        self._context = surroundings.context
        self._routes = routes
        self._input = Input(
            context=self._context,
            read=surroundings.reader.read_valid,
            placeholder=surroundings.options.placeholder,
            backoff_seconds=surroundings.options.backoff_ms / 1000,
        )
        self._is_shared = surroundings.options.rebuilds and self._context.task_count > 1
        self._memory: Database | None = None
        self._entries: list[Entry] = []
        self._running: dict[str, Rebuild] = {}
        self._failures: dict[str, tuple[str, float]] = {}
        """By table, why its last rebuild has failed, and when the next one starts."""
        self._suspended: set[str] = set()
        """The tables whose topics are left out. Their requests stay, because some are made only once."""

    @property
    def needs_database(self) -> bool:
        return self._is_shared or bool(self._entries)

    @property
    def is_blocked(self) -> bool:
        return bool(self._failures) or any(rebuild.is_blocked for rebuild in self._running.values())

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status. Each rebuild is in that of the task that runs it."""
        lines = []
        for request in self._own_requests():
            table = request.table
            if table in self._suspended:
                continue
            status = "starting"
            if table in self._running:
                status = self._running[table].status
            elif table in self._failures:
                status, _ = self._failures[table]
            lines.append(f"table {table} is being rebuilt, because {request.reason}: {status}")
        return lines

    def request(self, database: Database, request: Request) -> None:
        """Ask for a rebuild. Raises ``TableError``."""
        with about_table(database, request.table):
            self._requests(database).add(request)
        log.info("requested the rebuild of a table", table=request.table, reason=request.reason)

    def refresh(self, database: Database) -> bool:
        """Read the requests and results. Return True if they have changed."""
        entries = self._load(database)
        if entries == self._entries:
            return False
        self._entries = entries
        requests = [entry for entry in entries if isinstance(entry, Request)]
        # A forced request takes the place of another for its table.
        self.pending = {request.table: request for request in sorted(requests, key=lambda request: request.is_forced)}
        self.applied = [entry for entry in entries if isinstance(entry, Applied)]
        return True

    def check_unchanged(self, database: Database) -> None:
        """Raise ``RequestsChangedError`` if a transaction may have written to a table that it must leave alone."""
        if self._is_shared and self._load(database) != self._entries:
            raise RequestsChangedError

    def unapplied(self, changes: list[Change]) -> list[Change]:
        """Return the changes that no rebuild has applied."""
        if not self.applied:
            return changes
        ends = {(applied.table, applied.partition): applied.end for applied in self.applied}
        return [
            change
            for change in changes
            if change.record.offset >= ends.get((change.table, change.record.topic_partition), 0)
        ]

    def first_unapplied(self, partition: TopicPartition) -> int:
        """Return the offset before which a partition need not be read again."""
        ends = (applied.end for applied in self.applied if applied.partition == partition and applied.is_complete)
        return max(ends, default=0)

    def forget(self, database: Database, offsets: Mapping[TopicPartition, float]) -> None:
        """Remove the results that these offsets have passed, so that they do not outlast a reset of the offsets."""
        for applied in self.applied:
            if offsets.get(applied.partition, -1) >= applied.end:
                self._requests(database).remove(applied)

    def advance(self, database: Database, seconds: float) -> None:
        """Work on this task's rebuilds for about so long."""
        own = self._own_requests()
        deadline = time.monotonic() + seconds
        for number, request in enumerate(own):
            now = time.monotonic()
            _, retry_time = self._failures.get(request.table, ("", now))
            if now < retry_time:
                continue
            self._failures.pop(request.table, None)
            try:
                self._advance(database, request, now + (deadline - now) / (len(own) - number))
            except (TableError, KafkaError, BadRecordError) as error:
                self._stop([request.table])
                reason = error.reason if isinstance(error, TableError) else describe(error)
                self._failures[request.table] = (reason, time.monotonic() + _RETRY_SECONDS)

    def drop_leftovers(self, database: Database) -> None:
        """Drop the temporary tables of a rebuild that a kill has interrupted."""
        for table in database.tables():
            # MySQL lists the tables of all databases, and those may be another cluster's.
            if table.short.startswith(self._surroundings.prefix) and database.name in ("", table.parts[0]):
                database.execute(f"DROP TABLE IF EXISTS {database.quote(*table.parts[-2:])}")

    def interrupt(self) -> None:
        """Discard the work so far, because its connection is gone."""
        self._stop(list(self._running))

    def close(self) -> None:
        self.interrupt()
        if self._memory is not None:
            self._memory.close()

    def _own_requests(self) -> list[Request]:
        return [request for table, request in self.pending.items() if self._context.owns(table)]

    def _advance(self, database: Database, request: Request, deadline: float) -> None:
        table = request.table
        if table in self._running and self._running[table].is_forced != request.is_forced:
            self._stop([table])
        if table not in self._running:
            subscribed = self._subscribed_topics(request)
            if request.topics and not subscribed:
                self._suspended.add(table)
                return
            self._suspended.discard(table)
            target = TableTarget(table, database, self._surroundings)
            topics = [topic for topic in subscribed if self._context.input.extent(topic) is not None]
            self._running[table] = Rebuild(
                table, topics, target, self._input, reason=request.reason, is_forced=request.is_forced
            )
        rebuild = self._running[table]
        with about_table(database, table):
            if not rebuild.advance(deadline):
                return
        results = [
            Applied(table=table, topic=topic, number=number, end=end, is_complete=topic not in rebuild.shared_topics)
            for (topic, number), end in rebuild.ends.items()
            if not rebuild.is_check
        ]
        self._stop([table])
        if not rebuild.is_check:
            remove_positions(database, table)
        requests = [entry for entry in self._entries if isinstance(entry, Request) and entry.table == table]
        self._requests(database).complete(requests, results)
        if not rebuild.is_check:
            log.info("rebuilt a table", table=table, reason=request.reason)

    def _subscribed_topics(self, request: Request) -> Sequence[str]:
        """A stored request outlasts a change of the subscription."""
        topics = {*request.topics, *self._routes.topics_of(request.table)}
        return sorted(filter(self._context.is_subscribed, topics))

    def _stop(self, tables: Collection[str]) -> None:
        for table in tables:
            if (rebuild := self._running.pop(table, None)) is not None:
                rebuild.close()

    def _load(self, database: Database) -> list[Entry]:
        if not self._is_shared and self._memory is None:
            return []
        entries = self._requests(database).entries()
        return [entry for entry in entries if isinstance(entry, Request) or self._context.owns(*entry.partition)]

    def _requests(self, database: Database) -> RequestTable:
        if not self._is_shared:
            self._memory = self._memory or Sqlite(":memory:")
            database = self._memory
        return RequestTable(database, self._context.name)
