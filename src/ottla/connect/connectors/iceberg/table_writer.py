"""Writes one table for one commit interval.

Invariant: a commit requires the branch to be unchanged since its offsets were read, and none of its records to be
before those offsets. So no record is added twice, whether the other writer is a zombie or an earlier attempt.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct
from pyiceberg.catalog import Catalog
from pyiceberg.exceptions import CommitFailedException
from pyiceberg.table import Table
from pyiceberg.table.update.snapshot import ManageSnapshots

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.changes.errors import RebuildNeededError
from ottla.connect.connectors.changes.rebuilding import positions
from ottla.connect.connectors.iceberg.buffers import Appends, Buffer
from ottla.connect.connectors.iceberg.destination import Destination, RewindError, Row, retry_conflicts
from ottla.connect.connectors.iceberg.incomplete import IncompleteRows
from ottla.connect.connectors.iceberg.keys import KeyHashes
from ottla.connect.connectors.iceberg.offsets import (
    MAIN,
    Offsets,
    encode,
    first_offsets,
    first_offsets_key,
    positions_in,
    property_key,
    stored_offsets,
    summary_key,
)
from ottla.connect.connectors.iceberg.ownership import ID_IS_NOT_KEY
from ottla.connect.connectors.iceberg.replacements import MissingValueError, Replacements
from ottla.connect.connectors.iceberg.routing import Change, Operation, UnfitRecordError
from ottla.connect.connectors.iceberg.settings import TableOptions
from ottla.connect.connectors.iceberg.snapshots import FileChanges, add_snapshot
from ottla.wire.conditions import is_erasure


class TaskResources(Struct, frozen=True, kw_only=True):
    """What the writers of a task share."""

    connector: str
    catalog: Catalog
    hashes: KeyHashes
    warn: Callable[[str], None]
    """Says in the task's status why a table may differ from its topics."""
    show_incomplete: Callable[[str, IncompleteRows], None]
    """Says in the status what a table lacks now."""
    has_siblings: Callable[[str], bool]
    """Returns True if the topic of a partition has more than one."""
    is_merged: Callable[[str], bool]
    """Returns True if several topics fill a table."""
    has_earlier_records: Callable[[str, SinkRecord], bool]
    """Returns True if a table that begins with a record may lack rows."""
    is_from_another_log: Callable[[str, Iterable[positions.Position], bool], bool]
    """Returns True if the topics from which a table was written have been replaced. See ``HeldTables``."""


class TableWriter:
    """Its methods raise the errors of ``Destination``."""

    def __init__(self, name: str, options: TableOptions, task: TaskResources) -> None:
        self.starts: Offsets = {}
        """The offsets of the first records that are not committed."""
        self._name = name
        self._options = options
        self._task = task
        self._destination = Destination(task.catalog, name, options, task.connector, task.is_merged)
        self._ends: Offsets = {}
        self._stored: Offsets = {}
        self._firsts: Offsets = {}
        self._has_rows = False
        self._ids_are_keys = True
        self._buffer: Buffer = (
            Replacements(self._destination, task.hashes) if options.replaces_rows else Appends(self._destination)
        )

    def write(self, partition: str, record: SinkRecord, change: Change) -> None:
        """Buffer a record, unless the table has it already."""
        if not self._destination.is_open and not self._open(change):
            return
        offset = record.offset
        if not (self._stored or self._has_rows) and change.operation in (Operation.REPLACE, Operation.PATCH):
            if self._destination.is_own and self._task.has_earlier_records(self._name, record):
                raise RebuildNeededError(self._name, "it is new or empty, and its topic has earlier records")
            self._has_rows = True
        if offset < self._stored.get(partition, 0):
            self._skip(partition, offset, change)
            return
        if change.operation is Operation.TRUNCATE:
            self._truncate(partition)
        elif change.value is None and record.original and is_erasure(record.original.value, record.original.headers):
            self._erase(change)
        elif (row := self._row(change)) is not None:
            if change.key is not None and self._ids_are_keys and not change.is_captured:
                self._ids_are_keys = self._destination.is_keyed_by_id(change, row)
            self._buffer.add(row, change.operation)
        self.starts.setdefault(partition, offset)
        self._ends[partition] = offset + 1

    def size_bytes(self) -> int:
        """Return about how much memory the buffered rows take."""
        return self._buffer.size_bytes() if self.starts else 0

    def spill(self) -> None:
        """Write data files, if that frees memory."""
        if self.starts:
            self._buffer.spill()

    def commit(self) -> None:
        """Commit the rows with their offsets. It can be repeated after a failure, even one with an unknown outcome."""
        if self.starts:
            self.spill()
            retry_conflicts(self._try_commit)

    def _open(self, change: Change) -> bool:
        table = self._destination.open(change)
        if table is None:
            return False
        self._stored = stored_offsets(table.metadata, self._task.connector, self._options.branch)
        self._ids_are_keys = ID_IS_NOT_KEY not in table.properties
        is_own = self._destination.is_own
        is_copy = is_own or self._options.replaces_rows
        if is_copy and self._task.is_from_another_log(self._name, positions_in(self._stored), is_own):
            if is_own:
                self._destination.close()
                raise RebuildNeededError(self._name, positions.REASON)
            keep = "replace the connector by one with another name that starts at this one's offsets"
            self._task.warn(positions.may_differ(self._name, keep=keep))
        self._firsts = first_offsets(table.metadata, self._task.connector, self._options.branch)
        self._task.show_incomplete(self._name, incomplete_rows(table, self._task.connector, self._options.branch))
        return True

    def _row(self, change: Change) -> Row | None:
        try:
            return self._destination.row(change, self.spill)
        except UnfitRecordError:
            raise
        except Exception:
            if not self.starts:
                self._destination.close()
            raise

    def _erase(self, change: Change) -> None:
        """Delete the row of an erased key. If IDs are not keys, the row with that ID would be another key's."""
        row = self._row(change) if self._ids_are_keys else None
        if row is None:
            raise UnfitRecordError("the ID columns are not the record's key")
        self._buffer.add(row, change.operation)

    def _skip(self, partition: str, offset: int, change: Change) -> None:
        adds_a_row = change.operation not in (Operation.DELETE, Operation.TRUNCATE)
        if adds_a_row and offset < self._firsts.get(partition, 0):
            self._task.warn(
                f"{self._name} lacks records that are skipped, because it got later ones after it was created or "
                "emptied: to write them, stop the connector, empty or drop the table, and reset the offsets"
            )

    def _truncate(self, partition: str) -> None:
        """Remove all rows, unless some may have been written after the truncate, or by another source table."""
        if self._task.has_siblings(partition) or (self._stored | self._ends).keys() - {partition}:
            self._task.warn(
                f"{self._name} has skipped a truncate event, which has no order with the records of its other "
                "partitions: Ottla's source connectors also send a delete for each row; with another source, drop the "
                "table and snapshot the source table again"
            )
        else:
            self._buffer.add({}, Operation.TRUNCATE)

    def _try_commit(self) -> None:
        latest = self._destination.reload()
        connector = self._task.connector
        branch = self._options.branch
        stored = stored_offsets(latest.metadata, connector, branch)
        incomplete = incomplete_rows(latest, connector, branch)
        if all(stored.get(partition, 0) >= end for partition, end in self._ends.items()):
            self._task.show_incomplete(self._name, incomplete)
            return
        if any(stored.get(partition, 0) > start for partition, start in self.starts.items()):
            raise RewindError(f"another task has written some of the same records to {self._name}")
        if branch != MAIN and branch not in latest.refs():
            self._create_branch(latest, stored)
            raise CommitFailedException(f"the branch {branch} did not exist")
        files = self._stage(latest, incomplete)
        offsets = encode(stored | self._ends)
        firsts = first_offsets(latest.metadata, connector, branch)
        firsts |= {partition: start for partition, start in self.starts.items() if partition not in stored}
        with latest.transaction() as transaction:
            add_snapshot(transaction, latest, files, branch=branch, summary={summary_key(connector): offsets})
            transaction.set_properties(
                {property_key(connector, branch): offsets, first_offsets_key(connector, branch): encode(firsts)}
            )
            if not self._ids_are_keys:
                transaction.set_properties({ID_IS_NOT_KEY: "true"})
            if incomplete.columns or incomplete.property_key in latest.properties:
                transaction.set_properties({incomplete.property_key: incomplete.encode()})
        self._task.show_incomplete(self._name, incomplete)

    def _stage(self, latest: Table, incomplete: IncompleteRows) -> FileChanges:
        try:
            return self._buffer.stage(latest, self._options.branch, incomplete)
        except MissingValueError as error:
            if not self._options.evolve:
                raise
            latest.update_schema().make_column_optional((error.column,)).commit()
            raise CommitFailedException(f"the column {error.column} was required") from None

    def _create_branch(self, table: Table, offsets: Offsets) -> None:
        with table.transaction() as transaction:
            if (head := table.current_snapshot()) is None:
                # pyiceberg cannot commit to a branch of a table without snapshots. The next attempt finds this one.
                transaction.update_snapshot().fast_append().commit()
            else:
                ManageSnapshots(transaction).create_branch(head.snapshot_id, self._options.branch).commit()
                transaction.set_properties({property_key(self._task.connector, self._options.branch): encode(offsets)})


def incomplete_rows(table: Table, connector: str, branch: str) -> IncompleteRows:
    """Return the rows of a branch that lack an unchanged value. A table that another writer has emptied has none."""
    has_records = bool(stored_offsets(table.metadata, connector, branch))
    return IncompleteRows(table.properties if has_records else {}, connector, branch)
