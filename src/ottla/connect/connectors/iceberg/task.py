"""The task of the Iceberg sink: commits each table for itself, and keeps one that fails from blocking the others.

The consumer group's offsets never pass a record that is not committed to all its tables. A task starts there, and each
table skips the records that it has. A blocked table keeps its buffer and drops further records; once it works again,
the task restarts to read those. The copy of a captured table is held instead (``HeldTables``) if it needs a rebuild or
cannot take a record.
"""

import math
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec import Struct
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError

from ottla.client import TopicMetadata
from ottla.client.sync import Admin
from ottla.connect.api import BadRecordError, RetriableError, SinkContext, SinkRecord, SinkTask, TopicPartition, Values
from ottla.connect.api.connector_settings import ERRORS_TOLERANCE
from ottla.connect.connectors.changes.errors import RebuildNeededError, TableError, describe_record
from ottla.connect.connectors.changes.keyless import OFFSETS_REMEDY
from ottla.connect.connectors.changes.notices import Notices
from ottla.connect.connectors.changes.rebuilding.held_tables import HeldTables
from ottla.connect.connectors.changes.rebuilding.rebuild import Input
from ottla.connect.connectors.changes.times import fields_outside_a_day
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.iceberg import ownership
from ottla.connect.connectors.iceberg.catalog import open_catalog
from ottla.connect.connectors.iceberg.destination import (
    REPLACE_REMEDY,
    KeylessError,
    MissingTableError,
    RewindError,
    is_rebuildable,
)
from ottla.connect.connectors.iceberg.incomplete import IncompleteRows
from ottla.connect.connectors.iceberg.keys import KeyHashes
from ottla.connect.connectors.iceberg.offsets import Offsets
from ottla.connect.connectors.iceberg.rebuilding import RowReader, TableTarget
from ottla.connect.connectors.iceberg.routing import Change, Router, UnfitRecordError, UnusableNameError
from ottla.connect.connectors.iceberg.settings import DYNAMIC, INTERVAL, TABLES, replaces_rows, table_options
from ottla.connect.connectors.iceberg.table_writer import TableWriter, TaskResources, incomplete_rows
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe

BUFFER_BYTES_MAX: Final = 64 * 1024 * 1024
"""For all tables of a task together."""
_CORRECT_REMEDY: Final = "change the value in the source, and copy the table again with `ottla connect resync`"
RETRY_SECONDS: Final = 5.0
REVIEW_SECONDS: Final = 60.0
"""How often a table with incomplete rows is loaded, because another task or its owner may have repaired it."""
_WARNINGS_MAX: Final = 20

log = get_logger(__name__)


class _Blockage(Struct):
    """Why a table cannot be written, and what it has missed."""

    reason: str
    retry_at: float
    failed_write: Callable[[], None] | None = None
    dropped: Offsets = {}
    """Of the first records that were dropped."""


class IcebergSinkTask(SinkTask):
    """Buffers records by table, and commits all tables when the oldest record has waited for the commit interval."""

    records_max: int | None = 2000
    """A change event takes kilobytes as Python objects, and the worker would otherwise hold two large batches."""

    def __init__(self, config: Values, context: SinkContext) -> None:
        self._config = config
        self._context = context
        self._router = Router(config, context.partition_counts)
        self._catalog = open_catalog(config, context.directories)
        reader = RowReader(self._router, context.partition_counts)
        placeholder = config[PLACEHOLDER]
        self._held = HeldTables(
            self, Input(context=context, read=reader.read, placeholder=placeholder, backoff_seconds=RETRY_SECONDS)
        )
        self._resources = TaskResources(
            connector=context.name,
            catalog=self._catalog,
            hashes=KeyHashes(),
            warn=self._warn,
            show_incomplete=self._show_incomplete,
            has_siblings=self._has_siblings,
            is_merged=self._held.is_merged,
            has_earlier_records=self._held.has_earlier_records,
            is_from_another_log=self._held.is_from_another_log,
        )
        self._warnings: list[str] = []
        self._notices = Notices()
        self._review_at = time.monotonic() + REVIEW_SECONDS
        self._partitions: dict[TopicPartition, str] = {}
        self._writers: dict[str, TableWriter] = {}
        self._blocked: dict[str, _Blockage] = {}
        self._keyless: dict[str, _Blockage] = {}
        """The captured tables that wait for a record with a key."""
        self._commit_at: float | None = None
        self._has_unsent_reports = False

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        self._notices.release(offsets)
        self._held.assigned(offsets)
        self._partitions |= self._stored_names(offsets)
        return offsets

    def missed(self, partition: TopicPartition, offsets: range) -> None:
        if replaces_rows(self._config):
            self._held.missed(partition, offsets)

    def put(self, records: Sequence[SinkRecord]) -> None:
        self._commit_if_due()
        if self._blocked and self._blocked.keys() == set(self._config[TABLES]):
            raise RetriableError(self._reasons())
        self._held.note_records(records)
        for topic in {record.topic_partition.topic for record in filter(self._router.lacks_table, records)}:
            self._held.routes.sample(topic)
        self._write_all(records)

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        # Dead letters are sent after this call. A table that passed their offsets first would skip them after a crash.
        if not self._has_unsent_reports:
            if closing:
                self._commit()
            else:
                self._commit_if_due()
        may_recover = not (closing or self._has_unsent_reports)
        self._has_unsent_reports = False
        if may_recover:
            self._held.recover(offsets)
        self._review_notices()
        self._show_status()
        held: Offsets = {}
        pending = [writer.starts for writer in self._writers.values()]
        for starts in (
            *pending,
            *(blockage.dropped for blockage in (*self._blocked.values(), *self._keyless.values())),
        ):
            held |= {partition: min(offset, held.get(partition, offset)) for partition, offset in starts.items()}
        durable = {partition: held.get(self._partitions[partition], offset) for partition, offset in offsets.items()}
        return self._notices.committable(self._held.committable(durable))

    def rebuild(self, topic: str) -> None:
        """Begin to replace a topic's tables by the rows that it has. Raises ``TableError`` if the sink may not."""
        self._held.force_rebuild(topic)

    def close(self) -> None:
        self._held.close()
        self._catalog.close()

    def can_rebuild(self, table: str) -> bool:
        if not ownership.may_rebuild(table_options(self._config, table)):
            return False
        try:
            return ownership.is_own(self._catalog.load_table(table).schema())
        except NoSuchTableError, NoSuchNamespaceError:
            return True

    def open_target(self, table: str, reason: str) -> TableTarget:
        del reason
        self.forget(table)
        return TableTarget(table, table_options(self._config, table), self._resources, self._stored_names)

    def forget(self, table: str) -> None:
        """Commit a table's buffer, so that its next writer finds what has been done to it meanwhile."""
        if table in self._writers and table not in self._blocked:
            try:
                self._writers[table].commit()
            except Exception as error:
                self._block(table, error)
            else:
                del self._writers[table]

    def write_again(self, table: str, records: Sequence[SinkRecord]) -> None:
        self._write_all(records, only=table)

    def _stored_names(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, str]:
        """Return the names that partitions have in a table's offsets."""
        topics = {partition.topic for partition in partitions}
        ids = {topic: self._context.input.topic_id(topic) or "" for topic in topics}
        return {
            partition: f"{partition.topic}:{partition.partition}:{ids[partition.topic]}" for partition in partitions
        }

    def _write_all(self, records: Sequence[SinkRecord], only: str | None = None) -> None:
        missing: dict[str, UnfitRecordError] = {}
        for record in records:
            if (error := self._write(record, missing, only)) is not None:
                self._report(record, error)
        if self._commit_at is None:
            self._commit_at = time.monotonic() + self._config[INTERVAL] / 1000
        self._limit_memory()

    def _write(
        self, record: SinkRecord, missing: dict[str, UnfitRecordError], only: str | None
    ) -> UnfitRecordError | None:
        """Buffer a record for each of its tables or ``only`` one. Return the first reason why it does not fit."""
        partition = self._partitions[record.topic_partition]
        try:
            routed = self._router.route(record)
        except UnusableNameError as error:
            blockage = self._blocked.get(error.route) or self._block(error.route, error)
            blockage.retry_at = math.inf
            blockage.dropped.setdefault(partition, record.offset)
            return None
        except UnfitRecordError as error:
            return error if only is None else None
        if routed is None:
            return None
        change, tables = routed
        unfit = None
        for table in tables:
            if only not in (None, table):
                continue
            if table in missing:
                return missing[table]
            if table not in self._blocked:
                write = partial(self._write_row, table, record, change)
                try:
                    write()
                except UnfitRecordError as error:
                    unfit = unfit or UnfitRecordError(f"table {table}: {error}")
                except Exception as error:
                    if isinstance(error, MissingTableError) and self._config[DYNAMIC]:
                        del self._writers[table]
                        return missing.setdefault(table, UnfitRecordError(str(error)))
                    self._block(table, error).failed_write = write
            self._notices.routed(table, record)
            if table in self._blocked:
                self._blocked[table].dropped.setdefault(partition, record.offset)
        return unfit

    def _write_row(self, table: str, record: SinkRecord, change: Change) -> None:
        """Buffer a change, or hold its table."""
        partition = self._partitions[record.topic_partition]
        if table in self._keyless:
            if change.key is None:
                self._keyless[table].dropped.setdefault(partition, record.offset)
                return
            del self._keyless[table]  # The source repeats all rows with their new key.
        if self._held.drops(table, record):
            return
        try:
            self._writer(table).write(partition, record, change)
        except TableError as error:
            self._hold(error, record)
        except KeylessError as error:
            if not (change.is_captured and ownership.may_rebuild(table_options(self._config, table))):
                raise
            reason = f"{error}, and take a snapshot of it; {OFFSETS_REMEDY}"
            self._keyless[table] = _Blockage(reason, math.inf, dropped={partition: record.offset})
        except UnfitRecordError as error:
            if (column := self._column_for_text(table, change)) is not None:
                self._hold(RebuildNeededError(table, f"the column {column} has a time outside a day"), record)
                return
            if not change.is_captured or self._config[ERRORS_TOLERANCE] == "all":
                raise
            problem = f"{describe_record(record)} cannot be written: {error}"
            if is_rebuildable(change, table_options(self._config, table)):
                # A new table would have the same types as one that the sink has created.
                problem += f": {_CORRECT_REMEDY if self.can_rebuild(table) else REPLACE_REMEDY}"
            self._hold(TableError(table, f"{problem} (errors.tolerance=all would skip the record)"), record)

    def _column_for_text(self, table: str, change: Change) -> str | None:
        """Return a column of the sink's own table that takes a change's time only if it is rebuilt as text."""
        if change.schema is None or not is_rebuildable(change, table_options(self._config, table)):
            return None
        names = set(fields_outside_a_day(change.schema, change.value))
        if not (names and self.can_rebuild(table)):
            return None
        with suppress(NoSuchTableError, NoSuchNamespaceError):
            # The record may be unfit for another reason.
            names -= ownership.times_as_text(self._catalog.load_table(table).schema())
        return min(names, default=None)

    def _hold(self, error: TableError, record: SinkRecord) -> None:
        self._held.hold(error, record)
        if not self._has_unsent_reports:
            self.forget(error.table)

    def _writer(self, table: str) -> TableWriter:
        if table not in self._writers:
            self._writers[table] = TableWriter(table, table_options(self._config, table), self._resources)
        return self._writers[table]

    def _has_siblings(self, partition: str) -> bool:
        topic = partition.partition(":")[0]
        assigned = [known for known in self._partitions if known.topic == topic]
        return len(assigned) > 1 or any(len(found.partitions) > 1 for found in _describe(self._context, {topic}))

    def _warn(self, warning: str) -> None:
        if warning not in self._warnings and len(self._warnings) < _WARNINGS_MAX:
            self._warnings.append(warning)
            log.warning("an Iceberg table may differ from its topics", connector=self._context.name, reason=warning)
            self._show_status()

    def _show_incomplete(self, table: str, rows: IncompleteRows) -> None:
        self._notices.replace(table, rows.notices(table))
        self._show_status()

    def _review_notices(self) -> None:
        if time.monotonic() < self._review_at:
            return
        self._review_at = time.monotonic() + REVIEW_SECONDS
        for table in self._notices.targets:
            branch = table_options(self._config, table).branch
            # The notice stays while the table cannot be loaded. Each catalog has errors of its own.
            with suppress(Exception):
                rows = incomplete_rows(self._catalog.load_table(table), self._context.name, branch)
                self._show_incomplete(table, rows)

    def _report(self, record: SinkRecord, error: UnfitRecordError) -> None:
        try:
            self._context.report(record, error)
        except BadRecordError:
            self._commit()  # Otherwise the records before it would never arrive.
            raise
        self._has_unsent_reports = True

    def _limit_memory(self) -> None:
        """Write the data files of the largest buffers. If that is not enough, end the commit interval."""
        sizes: dict[str, int] = {}

        def measure(table: str, *, spill: bool) -> None:
            try:
                if spill:
                    self._writers[table].spill()
                sizes[table] = self._writers[table].size_bytes()
            except Exception as error:
                self._block(table, error)
                sizes[table] = 0

        for table in self._writers.keys() - self._blocked.keys():
            measure(table, spill=False)
        for table in sorted(sizes, key=sizes.__getitem__, reverse=True):
            if sum(sizes.values()) > BUFFER_BYTES_MAX:
                measure(table, spill=True)
        if sum(sizes.values()) > BUFFER_BYTES_MAX:
            self._commit_at = 0.0

    def _commit_if_due(self) -> None:
        now = time.monotonic()
        if self._commit_at is not None and now >= self._commit_at:
            self._commit()
        for table in [table for table, blockage in self._blocked.items() if now >= blockage.retry_at]:
            self._retry(table)

    def _commit(self) -> None:
        self._commit_at = None
        for table in list(self._writers):
            self.forget(table)

    def _retry(self, table: str) -> None:
        blockage = self._blocked[table]
        try:
            if blockage.failed_write is not None:
                # Such a record is reported when it is read again.
                with suppress(UnfitRecordError, *([MissingTableError] if self._config[DYNAMIC] else [])):
                    blockage.failed_write()
                blockage.failed_write = None
            self._writer(table).commit()
        except Exception as error:
            self._block(table, error)
            return
        if blockage.dropped:
            self._commit()
            raise RewindError(f"table {table} can be written now; restarting to read its records")
        del self._writers[table], self._blocked[table]
        self._show_status()

    def _block(self, table: str, error: Exception) -> _Blockage:
        if isinstance(error, RewindError):
            raise error
        blockage = self._blocked.setdefault(table, _Blockage("", 0.0))
        blockage.reason, blockage.retry_at = describe(error), time.monotonic() + RETRY_SECONDS
        self._show_status()
        return blockage

    def _show_status(self) -> None:
        is_stalled = bool(self._blocked or self._keyless) or self._held.is_stalled
        self._context.waiting(self._reasons() or None, kind="stalled" if is_stalled else "warning")

    def _reasons(self) -> str:
        blocked = [
            f"cannot write {table}: {blockage.reason}" for table, blockage in (self._keyless | self._blocked).items()
        ]
        return "; ".join(blocked + self._held.lines + self._warnings + self._notices.lines)


def _describe(context: SinkContext, topics: set[str]) -> Sequence[TopicMetadata]:
    """Return the descriptions of topics; none if the task runs without a cluster, in a ``SinkTester``."""
    if not context.kafka:
        return []
    with Admin.from_config(context.kafka) as admin:
        return admin.describe_topics(topics)
