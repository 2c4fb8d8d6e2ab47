"""Compares a source's tables with its topics, as a backfill does but without emitting anything, and has it repair them.

All tables share each wait for the connector, because an idle connector commits its position only now and then.
"""

import sqlite3
import time
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.connect.api import SourceOffset
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.comparison.comparison import Comparison, TopicReplacedError, Values
from ottla.connect.connectors.debezium.comparison.index import TopicIndex, describe_index_error, temporary_database
from ottla.connect.connectors.debezium.comparison.rules import SameValues
from ottla.connect.connectors.debezium.comparison.shape import Conversion, NotComparableError, Shape
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import TOPIC_PREFIX, select_overrides, snapshot_mode
from ottla.connect.connectors.debezium.snapshot_queue import Baseline
from ottla.connect.connectors.debezium.table_reader import CaptureConnector, TableReader
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.messages import RecapturedTable, TaskSpecification
from ottla.connect.tasks.output import KafkaTopics, TaskOutput
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.verify.control import CannotTell, Control, NotCaughtUp
from ottla.connect.verify.findings import Findings
from ottla.connect.verify.messages import ConnectorState
from ottla.connect.verify.reports import Progress, TableReport
from ottla.formats.values.json_numbers import decode_json

RANGE_ROWS_MAX: Final = 10_000
RANGE_BYTES: Final = 4 << 20
FIRST_RANGE_ROWS: Final = 16
SUSPECTS_MAX: Final = 100_000
"""If more keys differ, the second round checks all keys instead of remembering these."""
_RETENTION: Final = "the beginning of the topic has been deleted, and may have had their rows"
_NO_DELETES: Final = "only the topic has them, and skipped.operations or a transform drops the deletes"


def is_change_capture(config: ConnectorConfig) -> bool:
    return isinstance(config.connector, CaptureConnector)


def verify_source(task: TaskSpecification, config: ConnectorConfig, control: Control) -> list[TableReport]:
    """Return a report for each selected table. Raises ``CannotTell``."""
    assert isinstance(config.connector, CaptureConnector)
    control.state()
    if snapshot_mode(config.values) == "initial_only":
        raise CannotTell("with snapshot.mode=initial_only the connector does not follow its tables")
    clients = task.clients.overridden(config.values)
    policy = ErrorPolicy(config, 0)
    context = SourceTaskContext(config, policy, clients.admin, 0, 1)
    context.dry_run = True
    context.restore((entry["partition"], entry["offset"]) for entry in control.state().offsets)
    output = TaskOutput(Pipeline(config, policy), KafkaTopics(clients))
    with (
        closing(config.connector.table_reader(config.values, context)) as reader,
        closing(temporary_database()) as indexes,
    ):
        try:
            return _Verification(config, _Sides(control, reader, Conversion(output, reader.events), indexes)).run()
        except sqlite3.Error as error:
            raise CannotTell(describe_index_error(error)) from error
        finally:
            output.topics.release()


class _Sides(Struct, frozen=True):
    """What the checks of a connector share."""

    control: Control
    reader: TableReader
    conversion: Conversion
    indexes: sqlite3.Connection


class _Check:
    """One topic and the tables that the connector writes to it. A round is ``compare``, a wait, and ``conclude``."""

    def __init__(self, sides: _Sides, tables: Sequence[TableId], shape: Shape) -> None:
        self.name = ", ".join(map(str, tables))
        self.tables = tables
        self.topic = shape.topic
        self.findings = Findings(0)
        """Of the last round."""
        self._sides = sides
        self._shape = shape
        self._comparison: Comparison | None = None
        self._suspects: set[bytes] | None = None
        """The keys that differed in the last round. Only a key that differs twice is reported."""

    @property
    def has_mismatches(self) -> bool:
        return self._comparison is not None and any(True for _ in self._comparison.mismatches())

    def forget_suspects(self) -> None:
        self._suspects = None

    def compare(self) -> None:
        sides = self._sides
        extent = sides.conversion.output.topics.extent(self.topic)
        baseline = Baseline(self.topic, extent.topic_id, dict(extent.ends)) if extent else Baseline(self.topic, "", {})
        values = Values(self._shape, SameValues(sides.reader.placeholder))
        self._comparison = comparison = Comparison(sides.conversion, TopicIndex(sides.indexes), baseline, values)
        self.findings = Findings(sides.control.request.limit)
        self._read_topic(comparison, comparison.load())
        for table in self.tables:
            self._read_table(comparison, table)
        if comparison.has_duplicates:
            raise CannotTell(f"several rows have the same key in the topic {self.topic}")

    def conclude(self) -> None:
        """Call it once the topic has all changes that ``compare`` may have seen."""
        comparison = self._comparison
        assert comparison is not None
        if self.has_mismatches:
            self._read_topic(comparison, comparison.follow())
        findings = self.findings
        findings.unverified_columns = [
            f"the connector writes null for a value of {table}.{column}: {reason}"
            for (table, column), reason in self._sides.reader.events.incidents.nulled.items()
            if table in self.tables
        ]
        has_expired = any(comparison.extent().starts.values())
        keys: set[bytes] = set()
        for mismatch in comparison.mismatches():
            if self._suspects is not None and mismatch.key not in self._suspects:
                continue
            if len(keys) <= SUSPECTS_MAX:
                keys.add(mismatch.key)
            if mismatch.lacks_history and has_expired:
                findings.unverified_keys[_RETENTION] += 1
            elif mismatch.kind == "extra" and not self._shape.has_deletes:
                findings.unverified_keys[_NO_DELETES] += 1
            else:
                findings.add(decode_json(mismatch.key), mismatch.kind, mismatch.columns)
        self._suspects = keys if len(keys) <= SUSPECTS_MAX else None
        comparison.index.drop()
        self._comparison = None

    def _read_topic(self, comparison: Comparison, batches: Generator[int]) -> None:
        control = self._sides.control
        total = 0
        advanced_at = time.monotonic()
        with closing(batches):
            for count in batches:
                if comparison.unreadable is not None:
                    raise CannotTell(comparison.unreadable)
                if count:
                    advanced_at = time.monotonic()
                elif time.monotonic() > advanced_at + control.request.timeout_seconds:
                    raise CannotTell(f"a topic cannot be read to its end: {self.topic} has an open transaction")
                total += count
                control.progress = Progress(f"reading the topic {self.topic}", total)

    def _read_table(self, comparison: Comparison, table: TableId) -> None:
        reader = self._sides.reader
        source = reader.source(table)
        after = None
        limit = FIRST_RANGE_ROWS
        while True:
            self._sides.control.progress = Progress(f"reading {table}", self.findings.rows)
            found = reader.read(table, after, limit)
            count = len(found.rows)
            self.findings.rows += count
            comparison.defer(comparison.compare(found.schema, found.rows, source).mismatches.values())
            if (after := found.last_key) is None:
                return
            limit = max(1, min(RANGE_ROWS_MAX, 8 * count, count * RANGE_BYTES // max(found.size, 1)))


class _Verification:
    def __init__(self, config: ConnectorConfig, sides: _Sides) -> None:
        self._sides = sides
        self._control = sides.control
        self._server = {"server": config.values[TOPIC_PREFIX]}
        self._overrides = select_overrides(config.values)
        self._has_transforms = bool(config.transforms)
        self._reports: dict[str, TableReport] = {}

    def run(self) -> list[TableReport]:
        checks = self._check_twice(self._catch_up(self._checks()))
        for check in checks:
            self._reports[check.name] = check.findings.report(check.name, check.topic)
        if self._control.request.repair:
            self._repair([check for check in checks if check.findings.total])
        return list(self._reports.values())

    def _checks(self) -> list[_Check]:
        """Return a check for each topic of the selected tables."""
        control = self._control
        tables = self._sides.reader.tables()
        control.check_selection(map(str, tables))
        by_topic: dict[str, dict[TableId, Shape]] = {}
        for table in tables:
            # A transform may route another table to the topic of a selected one.
            if not (control.is_selected(str(table)) or self._has_transforms):
                continue
            try:
                shape = self._shape(table)
            except NotComparableError as error:
                if control.is_selected(str(table)):
                    self._reports[str(table)] = TableReport(table=str(table), verdict="unknown", reason=str(error))
            else:
                by_topic.setdefault(shape.topic, {})[table] = shape
        checks = []
        for shapes in by_topic.values():
            if any(control.is_selected(str(table)) for table in shapes):
                shape, *other_shapes = set(shapes.values())
                check = _Check(self._sides, list(shapes), shape)
                if other_shapes:
                    self._give_up(check, "the tables share a topic, but their records have different forms")
                else:
                    checks.append(check)
        return checks

    def _shape(self, table: TableId) -> Shape:
        self._control.progress = Progress(f"examining {table}")
        if str(table) in self._overrides:
            reason = "with snapshot.select.statement.overrides, its snapshot and its stream have other rows"
            raise NotComparableError(reason)
        first = self._sides.reader.read(table, None, FIRST_RANGE_ROWS)
        return self._sides.conversion.shape(first.schema, first.rows, self._sides.reader.source(table))

    def _check_twice(self, checks: Sequence[_Check]) -> list[_Check]:
        """A transaction can be in the topic before queries see it, so differences are checked again."""
        checks = self._round(checks)
        equal = [check for check in checks if not check.findings.total]
        return equal + self._round([check for check in checks if check not in equal])

    def _round(self, checks: Sequence[_Check]) -> list[_Check]:
        checks = self._each(checks, _Check.compare)
        waiting = [check for check in checks if check.has_mismatches]
        caught_up = self._catch_up(waiting)
        return self._each([check for check in checks if check in caught_up or check not in waiting], _Check.conclude)

    def _repair(self, checks: Sequence[_Check]) -> None:
        try:
            for check in checks:
                check.forget_suspects()
                for table in check.tables:
                    self._control.recapture(RecapturedTable(*table, only_differences=True))
            for check in self._check_twice(self._catch_up(checks, while_advancing=True)):
                self._reports[check.name] = check.findings.report_repair(self._reports[check.name])
        except NotCaughtUp as error:
            for check in checks:
                self._give_up(check, str(error))

    def _catch_up(self, checks: Sequence[_Check], *, while_advancing: bool = False) -> list[_Check]:
        """Wait until the topics have every change so far. Give up the tables whose snapshots take too long.

        With ``while_advancing``, a snapshot only takes too long if it makes no progress.
        """
        if not checks:
            return []
        reader = self._sides.reader
        position = reader.position()

        def lag(state: ConnectorState) -> str | None:
            offset = _offset(state, self._server)
            if not offset or offset.get("snapshot"):
                return "the connector has not completed its first snapshot"
            return reader.lag(offset, position)

        self._control.wait_until(lag)
        checks = self._await_settled(checks)
        tables = [table for check in checks for table in check.tables]

        def snapshot(state: ConnectorState) -> str | None:
            table = next(iter(self._pending(state, tables)), None)
            return None if table is None else f"the connector has not completed its snapshot of {table}"

        while pending := self._pending(self._control.state(), tables):
            try:
                self._control.wait_until(snapshot)
            except NotCaughtUp as error:
                remaining = self._pending(self._control.state(), tables)
                if not while_advancing or remaining == pending:
                    return list(self._without(checks, remaining, str(error)))
        return list(checks)

    def _await_settled(self, checks: Sequence[_Check]) -> Sequence[_Check]:
        """Wait for the causes of differences that exist now. A busy table may never be without later ones."""
        reader = self._sides.reader
        tables = {table for check in checks for table in check.tables}
        offset = _offset(self._control.state(), self._server)
        remaining = {cause for cause in reader.unsettled(offset) if cause.table in tables}
        if not remaining:
            return checks

        def obstacle(state: ConnectorState) -> str | None:
            remaining.intersection_update(reader.unsettled(_offset(state, self._server)))
            return min(remaining).reason if remaining else None

        try:
            self._control.wait_until(obstacle)
        except NotCaughtUp as error:
            return list(self._without(checks, {cause.table for cause in remaining}, str(error)))
        return checks

    def _pending(self, state: ConnectorState, tables: Iterable[TableId]) -> dict[TableId, SourceOffset]:
        """Return the offsets of those tables that the connector is reading."""
        offsets = {
            TableId(entry["partition"]["namespace"], entry["partition"]["table"]): entry["offset"]
            for entry in state.offsets
            if entry["partition"].keys() == {"server", "namespace", "table"}
            and entry["partition"]["server"] == self._server["server"]
            and entry["offset"].get("snapshot") != "completed"
        }
        return {table: offsets[table] for table in tables if table in offsets}

    def _without(self, checks: Sequence[_Check], tables: Container[TableId], reason: str) -> Iterator[_Check]:
        for check in checks:
            if any(table in tables for table in check.tables):
                self._give_up(check, reason)
            else:
                yield check

    def _each(self, checks: Sequence[_Check], step: Callable[[_Check], None]) -> list[_Check]:
        """Take a step, and return the checks that can go on."""
        remaining = []
        for check in checks:
            try:
                step(check)
            except (CannotTell, NotComparableError, KafkaError) as error:
                self._give_up(check, str(error))
            except TopicReplacedError:
                self._give_up(check, f"the topic {check.topic} was deleted during the verification")
            else:
                remaining.append(check)
        return remaining

    def _give_up(self, check: _Check, reason: str) -> None:
        if (before := self._reports.get(check.name)) is not None:
            report = replace(before, reason=f"the repair could not be verified: {reason}")
        else:
            report = TableReport(table=check.name, topic=check.topic, verdict="unknown", reason=reason)
        self._reports[check.name] = report


def _offset(state: ConnectorState, partition: Mapping[str, Any]) -> SourceOffset:
    return next((entry["offset"] for entry in state.offsets if entry["partition"] == partition), {})
