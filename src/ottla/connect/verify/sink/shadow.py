"""One table of a sink, and the temporary tables in which the sink's records are replayed and compared with it."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from ottla.client import TopicPartition
from ottla.connect.connectors.changes.rows import Change, Layout
from ottla.connect.connectors.changes.unchanged import UNCHANGED, Placeholders
from ottla.connect.connectors.databases.model import Column, Database, Table, find_column
from ottla.connect.verify.control import CannotTell, Control
from ottla.connect.verify.findings import Findings
from ottla.connect.verify.reports import Progress
from ottla.connect.verify.sink.statements import RANGE_ROWS, Bound, Statements

_FETCH_ROWS: Final = 1000
_NULL_EXPECTED: Final = 2
_RETENTION: Final = "only the table has them, and the beginning of the topic has been deleted"
_UNWRITTEN: Final = "they differ only in columns for which the topic may have no value"
_CHANGING: Final = "the sink was writing them at each check"


class Shadow:
    """Its methods raise the driver's errors, and ``CannotTell``."""

    def __init__(self, database: Database, table: Table, layout: Layout, number: int) -> None:
        """``layout`` is that of any change with a key."""
        self.name = table.name
        self.partitions: set[TopicPartition] = set()
        """Those with records for the table."""
        self.rejected: list[str] = []
        """Why the first record was rejected, if any was."""
        self.is_truncated_since_check = False
        self._database = database
        self._table = table
        self._keys = self._key_columns(layout)
        self._written: set[Column] = set()
        self._always_written: set[Column] = set(table.columns)
        self._has_truncates = False
        self.statements = Statements(database, table.sql, self._keys, number)
        self._execute(self.statements.create(table.columns))

    @property
    def topics(self) -> str:
        return ", ".join(sorted({partition.topic for partition in self.partitions}))

    def note(self, changes: Sequence[Change], placeholders: Placeholders) -> None:
        """Learn from changes which columns the sink writes."""
        self.partitions |= {change.record.topic_partition for change in changes}
        by_layout: dict[Layout, list[Change]] = {}
        for change in changes:
            if change.action == "truncate":
                self._has_truncates = self.is_truncated_since_check = True
            elif change.action != "delete":
                by_layout.setdefault(change.layout, []).append(change)
        if self._has_truncates and len(self.partitions) > 1:
            raise CannotTell("it has been truncated, and the order of that among several partitions is not known")
        for layout, alike in by_layout.items():
            columns = {index: find_column(self._table.columns, field.name) for index, field in enumerate(layout.fields)}
            written = {index: column for index, column in columns.items() if column is not None}
            self._written.update(written.values())
            self._always_written &= set(written.values())
            for index, column in written.items():
                forms = placeholders.forms(layout.fields[index].type)
                marks = (UNCHANGED, *forms)
                if forms and column in self._always_written and any(change.values[index] in marks for change in alike):
                    self._always_written.remove(column)

    def find_suspects(self, control: Control) -> None:
        """Compare all rows, a range of keys at a time."""
        self._analyze(self.statements.expected)
        after: Bound = None
        count = 0
        while True:
            control.progress = Progress(f"comparing {self.name}", count)
            until = next(iter(self._database.execute(self.statements.range_end(after))), None)
            self._execute(self.statements.find_suspects(self._compared, after, until))
            if until is None:
                break
            after = until
            count += RANGE_ROWS
        self._analyze(self.statements.suspects)

    def has_suspects(self) -> bool:
        return bool(self._database.execute(f"SELECT 1 FROM {self.statements.suspects} LIMIT 1"))  # noqa: S608

    def look_at_suspects(self) -> None:
        self.is_truncated_since_check = False
        self._execute(self.statements.look_at_suspects([*self._keys, *self._stored_values]))

    def clear_suspects(self) -> None:
        self._execute(self.statements.clear_suspects(self._compared))

    def unsettled(self) -> int:
        """Return the number of suspects that the sink may have been writing during the last check."""
        if self.is_truncated_since_check:
            return self._count(self.statements.suspects)
        return int(self._database.execute(self.statements.count_touched_suspects())[0][0])

    def findings(self, limit: int, *, has_history: bool) -> Findings:
        """Return the result of the last check. ``has_history`` is False if the topics have lost their beginning."""
        findings = Findings(limit)
        findings.rows = self._count(self.statements.expected)
        if unsettled := self.unsettled():
            findings.unverified_keys[_CHANGING] = unsettled
        if self.is_truncated_since_check:
            return findings
        values = self._compared
        size = len(self._keys)
        for rows in self._database.stream(self.statements.differences(values), _FETCH_ROWS):
            for row in rows:
                key = {column.name: _shown(value) for column, value in zip(self._keys, row[:size], strict=True)}
                is_seen, is_expected, *states = row[size:]
                if not is_seen:
                    findings.add(key, "missing")
                elif not is_expected and has_history:
                    findings.add(key, "extra")
                elif not is_expected:
                    findings.unverified_keys[_RETENTION] += 1
                elif names := self._differing(values, states):
                    findings.add(key, "different", names)
                else:
                    findings.unverified_keys[_UNWRITTEN] += 1
        return findings

    def repairs(self, *, deletes: bool) -> list[str]:
        """Return the statements that make the rows of the last check equal."""
        statements = [self.statements.delete_extra(self._values)] if deletes else []
        if updated := [column for column in self._compared if not column.identity_always]:
            partial = [column for column in updated if column not in self._always_written]
            statements.append(self.statements.update_different(updated, partial))
        return [*statements, self.statements.insert_missing([*self._keys, *self._values])]

    @property
    def _stored_values(self) -> list[Column]:
        """The columns besides the key that a record can write."""
        columns = self._table.columns
        return [column for column in columns if column not in self._keys and column.readable and not column.generated]

    @property
    def _values(self) -> list[Column]:
        """The columns besides the key that the records write."""
        return [column for column in self._stored_values if column in self._written]

    @property
    def _compared(self) -> list[Column]:
        """Rows are matched with the key's collations, so a matched key can still differ, as 'a' does from 'A'."""
        return [*(key for key in self._keys if key.is_loose), *self._values]

    def _differing(self, columns: Sequence[Column], states: Sequence[int]) -> tuple[str, ...]:
        """NULL is also expected where no record had a value. The table may then have a default or an older value."""
        return tuple(
            column.name
            for column, state in zip(columns, states, strict=True)
            if state and (state != _NULL_EXPECTED or column in self._always_written)
        )

    def _key_columns(self, layout: Layout) -> list[Column]:
        columns = []
        for field in layout.fields[: layout.key_size]:
            if (column := find_column(self._table.columns, field.name)) is None:
                raise CannotTell(f"it has no column for the key field {field.name}")
            columns.append(column)
        return columns

    def _analyze(self, table: str) -> None:
        """PostgreSQL does not collect statistics of temporary tables by itself."""
        if self._database.dialect == "postgres":
            self._database.execute(
                f"ANALYZE {table} ({', '.join(self._database.quote(key.name) for key in self._keys)})"
            )

    def _count(self, table: str) -> int:
        return int(self._database.execute(f"SELECT count(*) FROM {table}")[0][0])  # noqa: S608

    def _execute(self, statements: Iterable[str]) -> None:
        for statement in statements:
            self._database.execute(statement)


def _shown(value: Any) -> Any:
    """Return a value of a key for JSON."""
    if value is None or isinstance(value, int | str):
        return value
    return value.hex() if isinstance(value, bytes) else str(value)
