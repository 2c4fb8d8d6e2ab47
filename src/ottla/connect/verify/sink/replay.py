"""Passes a sink's records through its converters, transforms and writer again, into temporary tables.

So the database itself decides what a value becomes in its column, and which keys are equal.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import count
from typing import Any, Final

from msgspec.structs import replace

from ottla.client import ConsumerRecord
from ottla.connect.api import SinkRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.changes.unchanged import Placeholders
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.table_sinks import TableWriter
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.tasks.sink import GATHERED_BYTES_MAX, GATHERED_RECORDS_MAX
from ottla.connect.verify.control import CannotTell, Control
from ottla.connect.verify.reports import Progress
from ottla.connect.verify.sink.shadow import Shadow

Records = list["ConsumerRecord[Any, Any]"]

_TABLE_FAULTS: Final = ("table", "row")


class Replay:
    """The shadows of a sink's tables, in one connection."""

    def __init__(
        self,
        config: ConnectorConfig,
        writer: TableWriter,
        database: Database,
        *,
        control: Control,
    ) -> None:
        self.shadows: dict[str, Shadow] = {}
        self.failures: dict[str, str] = {}
        """For each table that cannot be compared, the reason."""
        self.tables: set[str] = set()
        """All for which there were records, also those that are not selected."""
        self.unreadable = 0
        """The number of records that the sink skips before their table is known."""
        self._database = database
        self._control = control
        self._policy = ErrorPolicy(config, 0)
        self._pipeline = Pipeline(config, self._policy)
        self._writer = writer
        self._placeholders = Placeholders(writer.placeholder)
        self._numbers = count()
        self._count = 0

    def apply(self, records: "Iterable[ConsumerRecord[Any, Any]]", *, touches: bool = False) -> None:
        """Write records to the expected rows. With ``touches``, also note their keys."""
        for batch in _batches(records):
            for name, changes in self._changes(batch).items():
                if name not in self.tables:
                    self._give_up_aliases(name)
                    self.tables.add(name)
                if self._control.is_selected(name):
                    self.attempt(name, partial(self._write, name, changes, touches=touches))
            self._count += len(batch)
            self._control.progress = Progress("reading the topics", self._count)

    def attempt(self, name: str, step: Callable[[], None]) -> None:
        """Take a step for a table, unless it has been given up. Give it up if the step fails because of it."""
        if name in self.failures:
            return
        try:
            step()
        except Exception as error:
            if not (isinstance(error, CannotTell | TableError) or self._database.fault(error) in _TABLE_FAULTS):
                raise
            reason = str(error).partition("\n")[0]
            if (shadow := self.shadows.pop(name, None)) is not None:
                reason = reason.replace(shadow.statements.expected, name)
            self.failures[name] = reason

    def _give_up_aliases(self, name: str) -> None:
        """Under each name of one table, the rows of the other would look extra, and a repair would delete them."""
        for other in filter(partial(_may_be_same_table, name), self.tables):
            for alias in filter(self._control.is_selected, (name, other)):
                self.shadows.pop(alias, None)
                self.failures[alias] = f"{other} and {name} may be the same table: route its records to one name"

    def _changes(self, records: Records) -> dict[str, list[Change]]:
        converted, covered = self._pipeline.incoming(records)
        if covered < len(records):
            self._pipeline.incoming(records[covered:])  # Raises for the first.
        self._policy.take_dead_letters()
        self.unreadable += self._policy.skipped
        self._policy.skipped = 0
        by_table: dict[str, list[Change]] = {}
        for record in converted:
            try:
                change = self._writer.read(record)
            except ValueError:
                self.unreadable += 1
                continue
            if change is not None:
                by_table.setdefault(change.table, []).append(change)
        return by_table

    def _write(self, name: str, changes: Sequence[Change], *, touches: bool) -> None:
        keyed = [change for change in changes if change.action != "truncate"]
        if name not in self.shadows:
            if not keyed:
                return
            table = self._writer.table(name)
            self.shadows[name] = Shadow(self._database, table, keyed[0].layout, next(self._numbers))
        shadow = self.shadows[name]

        def reject(record: SinkRecord, error: Exception) -> None:
            if not shadow.rejected:
                place = f"offset {record.offset} of {record.topic_partition.topic}-{record.partition}"
                shadow.rejected.append(f"the record at {place} cannot be written: {error}".partition("\n")[0])

        shadow.note(changes, self._placeholders)
        self._writer.write([replace(change, table=shadow.statements.expected) for change in changes], reject)
        if touches:
            marks = [replace(change, table=shadow.statements.touched, action="upsert") for change in keyed]
            self._writer.write(marks, reject)


def _may_be_same_table(first: str, second: str) -> bool:
    """Return True if two names differ only in case, or in that one leaves out the schema."""
    parts = (reversed(name.casefold().split(".")) for name in (first, second))
    return all(left == right for left, right in zip(*parts, strict=False))


def _batches(records: "Iterable[ConsumerRecord[Any, Any]]") -> Iterator[Records]:
    batch: Records = []
    size = 0
    for record in records:
        batch.append(record)
        size += len(record.value or b"")
        if len(batch) >= GATHERED_RECORDS_MAX or size >= GATHERED_BYTES_MAX:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch
