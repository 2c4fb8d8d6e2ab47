"""The rounds in which a source's tables are compared with its topics, and the repair.

All tables share each wait for the connector, because an idle connector commits its position only now and then.
"""

import time
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Final
from uuid import uuid4

from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.connect.api import SourceOffset
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import select_overrides, snapshot_mode
from ottla.connect.connectors.mysql.connector import MySqlConnector
from ottla.connect.connectors.postgres.connector import PostgresConnector
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.messages import RECAPTURE_PARTITION, Recapture, RecapturedTable, TaskSpecification
from ottla.connect.verify.control import CannotTell, Control, NotCaughtUp
from ottla.connect.verify.messages import ConnectorState
from ottla.connect.verify.reports import Progress, TableReport
from ottla.connect.verify.source.comparison import FIRST_RANGE_ROWS, Comparison, Sides
from ottla.connect.verify.source.database import SourceDatabase
from ottla.connect.verify.source.matching import Toast
from ottla.connect.verify.source.shape import Conversion, Shape
from ottla.connect.verify.source.spill import Spill
from ottla.connect.verify.topics import Offsets, open_topics

ROUNDS_MAX: Final = 4
RESEND_SECONDS: Final = 10.0
"""A task that restarts loses a repair that it has not committed."""
CONDITION_LENGTH_MAX: Final = 100_000
"""A condition is stored in the config topic and in offsets. In place of a longer one, the whole table is captured."""


def is_change_capture(config: ConnectorConfig) -> bool:
    return isinstance(config.connector, PostgresConnector | MySqlConnector)


def verify_source(task: TaskSpecification, config: ConnectorConfig, control: Control) -> list[TableReport]:
    """Return a report for each selected table. Raises ``CannotTell``."""
    control.state()
    if snapshot_mode(config.values) == "initial_only":
        raise CannotTell("with snapshot.mode=initial_only the connector does not follow its tables")
    clients = task.clients.overridden(config.values)
    context = SourceTaskContext(config, ErrorPolicy(config, 0), clients.admin, 0, 1)
    context.dry_run = True
    context.restore((entry["partition"], entry["offset"]) for entry in control.state().offsets)
    with (
        closing(_connect(config, context)) as database,
        open_topics(clients.consumer, control) as topics,
        closing(Spill()) as spill,
    ):
        has_toast = isinstance(config.connector, PostgresConnector)
        sides = Sides(
            control=control,
            database=database,
            topics=topics,
            conversion=Conversion(config, database),
            spill=spill,
            toast=Toast(config.values["unavailable.value.placeholder"] if has_toast else ""),
        )
        return _Verification(config, sides).run()


def _connect(config: ConnectorConfig, context: SourceTaskContext) -> SourceDatabase:
    if isinstance(config.connector, MySqlConnector):
        from ottla.connect.verify.source.mysql import MysqlDatabase  # noqa: PLC0415 - it imports the driver

        return MysqlDatabase(config.values, context, config.connector.name_in_events)
    from ottla.connect.verify.source.postgres import PostgresDatabase  # noqa: PLC0415 - it imports the driver

    return PostgresDatabase(config.values, context)


class _Verification:
    def __init__(self, config: ConnectorConfig, sides: Sides) -> None:
        self._sides = sides
        self._control = sides.control
        self._server = {"server": config.values["topic.prefix"]}
        self._overrides = select_overrides(config.values)
        self._has_transforms = bool(config.transforms)
        self._reports: dict[str, TableReport] = {}

    def run(self) -> list[TableReport]:
        comparisons = self._catch_up(self._comparisons())
        comparisons = self._read_topics(comparisons)
        comparisons = self._settle(self._round(comparisons))
        for comparison in comparisons:
            self._reports[comparison.name] = comparison.findings.report(comparison.name, comparison.topic)
        if self._control.request.repair:
            self._repair([comparison for comparison in comparisons if comparison.findings.total])
        return list(self._reports.values())

    def _comparisons(self) -> list[Comparison]:
        """Return a comparison for each topic of the selected tables."""
        control = self._control
        tables = self._sides.database.tables()
        control.check_selection(map(str, tables))
        by_topic: dict[str, dict[TableId, tuple[Shape, bool]]] = {}
        for table in tables:
            # A transform may route another table to the topic of a selected one.
            if not (control.is_selected(str(table)) or self._has_transforms):
                continue
            try:
                shape, is_plain = self._probe(table)
            except CannotTell as error:
                if control.is_selected(str(table)):
                    self._reports[str(table)] = TableReport(table=str(table), verdict="unknown", reason=str(error))
            else:
                by_topic.setdefault(shape.topic, {})[table] = shape, is_plain
        comparisons = []
        for probed in by_topic.values():
            if any(control.is_selected(str(table)) for table in probed):
                shape, *other_shapes = {shape for shape, _ in probed.values()}
                is_plain = len(probed) == 1 and all(is_plain for _, is_plain in probed.values())
                comparison = Comparison(self._sides, list(probed), shape, is_plain=is_plain)
                if other_shapes:
                    self._give_up(comparison, "the tables share a topic, but their records have different forms")
                else:
                    comparisons.append(comparison)
        return comparisons

    def _probe(self, table: TableId) -> tuple[Shape, bool]:
        self._control.progress = Progress(f"examining {table}")
        if str(table) in self._overrides:
            raise CannotTell("with snapshot.select.statement.overrides, its snapshot and its stream have other rows")
        first = self._sides.database.read(table, None, FIRST_RANGE_ROWS)
        return self._sides.conversion.probe(first.schema, first.rows)

    def _round(self, comparisons: Sequence[Comparison]) -> list[Comparison]:
        comparisons = self._each(comparisons, Comparison.read_tables)
        comparisons = self._read_topics(self._catch_up(comparisons))
        return self._each(comparisons, Comparison.compare)

    def _settle(self, comparisons: Sequence[Comparison]) -> list[Comparison]:
        """Check mismatches again for as long as they become fewer."""
        finished = [comparison for comparison in comparisons if not comparison.mismatches]
        suspect = [comparison for comparison in comparisons if comparison.mismatches]
        for _ in range(1, ROUNDS_MAX):
            before = {comparison: comparison.mismatches for comparison in suspect}
            checked = self._round(suspect)
            suspect = [comparison for comparison in checked if 0 < comparison.mismatches < before[comparison]]
            finished += [comparison for comparison in checked if comparison not in suspect]
        return finished + suspect

    def _repair(self, comparisons: Sequence[Comparison]) -> None:
        try:
            for comparison in comparisons:
                for table in comparison.recaptured():
                    self._recapture(table)
            repaired = self._read_topics(self._catch_up(comparisons, while_advancing=True))
            for comparison in self._round(repaired):
                self._reports[comparison.name] = comparison.findings.report_repair(self._reports[comparison.name])
        except NotCaughtUp as error:
            for comparison in comparisons:
                self._give_up(comparison, str(error))

    def _recapture(self, table: RecapturedTable) -> None:
        """Wait until the connector has committed a request to capture rows again."""
        if table.condition is not None and len(table.condition) > CONDITION_LENGTH_MAX:
            table = replace(table, condition=None)
        request = Recapture(uuid4().hex, table)
        send_at = 0.0

        def obstacle(state: ConnectorState) -> str | None:
            nonlocal send_at
            if _offset(state, RECAPTURE_PARTITION).get("id") == request.id:
                return None
            if time.monotonic() >= send_at:
                self._control.owner.recapture(request)
                send_at = time.monotonic() + RESEND_SECONDS
            return "the connector has not accepted the repair"

        self._control.wait_until(obstacle)

    def _catch_up(self, comparisons: Sequence[Comparison], *, while_advancing: bool = False) -> list[Comparison]:
        """Wait until the topics have every change so far. Give up the tables whose snapshots take too long.

        With ``while_advancing``, a snapshot only takes too long if it makes no progress.
        """
        if not comparisons:
            return []
        database = self._sides.database
        position = database.position()

        def lag(state: ConnectorState) -> str | None:
            offset = _offset(state, self._server)
            if not offset or offset.get("snapshot"):
                return "the connector has not completed its first snapshot"
            return database.lag(offset, position)

        self._control.wait_until(lag)
        comparisons = self._await_settled(comparisons)
        tables = [table for comparison in comparisons for table in comparison.tables]

        def snapshot(state: ConnectorState) -> str | None:
            table = next(iter(self._pending(state, tables)), None)
            return None if table is None else f"the connector has not completed its snapshot of {table}"

        while pending := self._pending(self._control.state(), tables):
            try:
                self._control.wait_until(snapshot)
            except NotCaughtUp as error:
                remaining = self._pending(self._control.state(), tables)
                if not while_advancing or remaining == pending:
                    return list(self._without(comparisons, remaining, str(error)))
        return list(comparisons)

    def _await_settled(self, comparisons: Sequence[Comparison]) -> Sequence[Comparison]:
        """Wait for the causes of differences that exist now. A busy table may never be without later ones."""
        database = self._sides.database
        tables = {table for comparison in comparisons for table in comparison.tables}
        offset = _offset(self._control.state(), self._server)
        remaining = {cause for cause in database.unsettled(offset) if cause.table in tables}
        if not remaining:
            return comparisons

        def obstacle(state: ConnectorState) -> str | None:
            remaining.intersection_update(database.unsettled(_offset(state, self._server)))
            return min(remaining).reason if remaining else None

        try:
            self._control.wait_until(obstacle)
        except NotCaughtUp as error:
            return list(self._without(comparisons, {cause.table for cause in remaining}, str(error)))
        return comparisons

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

    def _without(
        self, comparisons: Sequence[Comparison], tables: Container[TableId], reason: str
    ) -> Iterator[Comparison]:
        for comparison in comparisons:
            if any(table in tables for table in comparison.tables):
                self._give_up(comparison, reason)
            else:
                yield comparison

    def _read_topics(self, comparisons: Sequence[Comparison]) -> list[Comparison]:
        if not comparisons:
            return []
        topics = self._sides.topics
        names = {comparison.topic for comparison in comparisons}
        ends: Offsets = topics.high_watermarks(topics.partitions(names))
        return self._each(comparisons, lambda comparison: comparison.read_topic(ends))

    def _each(self, comparisons: Sequence[Comparison], step: Callable[[Comparison], None]) -> list[Comparison]:
        """Take a step, and return the comparisons that can go on."""
        remaining = []
        for comparison in comparisons:
            try:
                step(comparison)
            except (CannotTell, KafkaError) as error:
                self._give_up(comparison, str(error))
            else:
                remaining.append(comparison)
        return remaining

    def _give_up(self, comparison: Comparison, reason: str) -> None:
        if (before := self._reports.get(comparison.name)) is not None:
            report = replace(before, reason=f"the repair could not be verified: {reason}")
        else:
            report = TableReport(table=comparison.name, topic=comparison.topic, verdict="unknown", reason=reason)
        self._reports[comparison.name] = report


def _offset(state: ConnectorState, partition: Mapping[str, Any]) -> SourceOffset:
    return next((entry["offset"] for entry in state.offsets if entry["partition"] == partition), {})
