"""Compares all tables of a copy with their source, and has them repaired. The tables share each wait."""

import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from typing import Final

from msgspec.structs import replace

from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.table_reader import CaptureConnector
from ottla.connect.connectors.table_sinks import CopySink, DatabaseSink
from ottla.connect.copies.tables import reads
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.messages import RecapturedTable, TaskSpecification
from ottla.connect.tasks.offsets import sink_group
from ottla.connect.verify.control import CannotTell, Control, NotCaughtUp
from ottla.connect.verify.copy.pipeline import CopyPipeline
from ottla.connect.verify.copy.sides import DatabaseSide, Side
from ottla.connect.verify.copy.table import Pair, TableCheck
from ottla.connect.verify.copy.targets import copy_side, pair_of, source_side
from ottla.connect.verify.findings import Findings
from ottla.connect.verify.reports import TableReport
from ottla.connect.verify.sink.verification import verify_sink
from ottla.connect.verify.topics import open_topics
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe

log = get_logger(__name__)

ROUND_SECONDS_MIN: Final = 2.0
"""A PostgreSQL source looks for DDL every second."""
_KEYLESS: Final = "the sink skips the events of a table without a key"


def verify_copy(
    task: TaskSpecification, sink: ConnectorConfig, source: ConnectorConfig, control: Control
) -> list[TableReport]:
    """Return a report for each selected table of a plain copy. ``task`` is the sink's. Raises ``CannotTell``."""
    assert isinstance(source.connector, CaptureConnector)
    # A table that equals its source needs neither connector, so a failed one only concerns the others.
    states = [control.owner.state(of_source=of_source) for of_source in (False, True)]
    for state in states:
        if state.halted is not None and not state.has_failed:
            raise NotCaughtUp(state.halted)
    consumer = task.clients.overridden(sink.values).consumer
    context = SourceTaskContext(source, ErrorPolicy(source, 0), {}, 0, 1)
    context.dry_run = True
    context.restore((entry["partition"], entry["offset"]) for entry in states[-1].offsets)
    with (
        closing(source.connector.table_reader(source.values, context)) as reader,
        open_topics(consumer, control) as topics,
        source_side(source) as original,
        copy_side(sink) as copy,
    ):
        known = {table: pair_of(source, sink, table) for table in reader.tables()}
        pairs = {table: pair for table, pair in known.items() if reads(sink.values, pair.topic)}
        pipeline = CopyPipeline(source, reader, topics, group=sink_group(task.name, consumer), control=control)
        comparison = _Comparison(control, pipeline, original, copy, copies_keyless=_copies_keyless(sink))
        selected, reports = _select(pairs, control)
        reports |= {table: _report(pairs[table], result) for table, result in comparison.run(selected).items()}
        differing = {table: pairs[table] for table, report in reports.items() if report.verdict == "different"}
        if control.request.repair and differing:
            repaired = _repair(comparison, control, differing, lambda names: _replay(task, sink, control, names))
            reports |= {table: _repair_report(reports[table], result) for table, result in repaired.items()}
        return list(reports.values())


class _Comparison:
    def __init__(
        self, control: Control, pipeline: CopyPipeline, source: DatabaseSide, copy: Side, *, copies_keyless: bool
    ) -> None:
        self.keyless: set[TableId] = set()
        self._control = control
        self._pipeline = pipeline
        self._source = source
        self._copy = copy
        self._copies_keyless = copies_keyless
        self._open: dict[TableId, TableCheck] = {}
        self._results: dict[TableId, Findings | str] = {}

    def run(self, pairs: Mapping[TableId, Pair]) -> dict[TableId, Findings | str]:
        """Return the findings of each table, or why there are none."""
        self._results = {}
        with ExitStack() as checks:
            for table, pair in pairs.items():
                try:
                    check = TableCheck(pair, self._source, self._copy, self._control)
                except Exception as error:
                    self._results[table] = _reason(error)
                else:
                    self._open[table] = checks.enter_context(closing(check))
            self.keyless |= {table for table, check in self._open.items() if not check.has_key}
            self._each(TableCheck.look)
            try:
                self._settle()
            except NotCaughtUp as error:
                self._give_up(dict.fromkeys(self._open, str(error)))
        return self._results

    def _settle(self) -> None:
        if not self._open:
            return
        self._round()
        if self._open:
            time.sleep(ROUND_SECONDS_MIN)
        deadline = time.monotonic() + self._control.request.timeout_seconds
        while self._open and time.monotonic() < deadline:
            self._round()
        self._results |= {table: check.findings for table, check in self._open.items()}
        self._open.clear()

    def _round(self) -> None:
        pipeline = self._pipeline
        earlier_ends = pipeline.ends([check.pair.topic for check in self._open.values()])
        self._each(TableCheck.read_source)
        self._give_up(pipeline.wait_for_source(list(self._open)))
        behind = pipeline.wait_for_sink([check.pair.topic for check in self._open.values() if self._is_copied(check)])
        self._give_up(
            {table: behind[check.pair.topic] for table, check in self._open.items() if check.pair.topic in behind}
        )

        def conclude(check: TableCheck) -> None:
            differs = check.read_copy()
            check.conclude(pipeline.events(check.pair.topic, earlier_ends) if differs else ())
            if differs and not self._is_copied(check):
                check.findings.unverified_columns.append(_KEYLESS)

        self._each(conclude)

    def _is_copied(self, check: TableCheck) -> bool:
        return check.has_key or self._copies_keyless

    def _each(self, step: Callable[[TableCheck], None]) -> None:
        for table, check in list(self._open.items()):
            try:
                step(check)
            except Exception as error:
                self._give_up({table: _reason(error)})
                continue
            if check.is_settled:
                self._results[table] = self._open.pop(table).findings
                check.close()

    def _give_up(self, reasons: Mapping[TableId, str]) -> None:
        for table, reason in reasons.items():
            del self._open[table]
            self._results[table] = reason


def _reason(error: Exception) -> str:
    """Whatever goes wrong with one table, the others get their answers."""
    if isinstance(error, CannotTell):
        return str(error)
    log.error("a table cannot be compared", exc_info=error)
    return f"it cannot be compared: {describe(error)}"


def _select(pairs: Mapping[TableId, Pair], control: Control) -> tuple[dict[TableId, Pair], dict[TableId, TableReport]]:
    """Return the tables to compare, and the reports of those that share their copy with another."""
    control.check_selection({name for table, pair in pairs.items() for name in (str(table), pair.name)})
    sharers = Counter(tuple(pair.copy) for pair in pairs.values())
    selected = {}
    refused = {}
    for table, pair in pairs.items():
        if not (control.is_selected(str(table)) or control.is_selected(pair.name)):
            continue
        if sharers[tuple(pair.copy)] == 1:
            selected[table] = pair
        else:
            refused[table] = _report(pair, f"{table} and another of the source's tables are both written to it")
    return selected, refused


def _repair(
    comparison: _Comparison,
    control: Control,
    pairs: Mapping[TableId, Pair],
    replay: Callable[[list[str]], None],
) -> dict[TableId, Findings | str]:
    """Make the copy equal to the topics. Where that is not enough, have the source emit all rows again."""
    replay([pair.name for table, pair in pairs.items() if table not in comparison.keyless])
    results = comparison.run(pairs)
    remaining = {
        table: pairs[table] for table, result in results.items() if not isinstance(result, str) and result.total
    }
    try:
        for table in remaining:
            control.recapture(RecapturedTable(table.namespace, table.name))
    except NotCaughtUp as error:
        return results | dict.fromkeys(remaining, str(error))
    return results | comparison.run(remaining)


def _replay(task: TaskSpecification, sink: ConnectorConfig, control: Control, tables: list[str]) -> None:
    if tables and isinstance(sink.connector, DatabaseSink):
        with suppress(CannotTell):  # The next comparison shows what is left.
            verify_sink(
                task, sink, sink.connector, Control(replace(control.request, tables=tuple(tables)), control.owner)
            )


def _copies_keyless(sink: ConnectorConfig) -> bool:
    return isinstance(sink.connector, CopySink) and sink.connector.copies_keyless(sink.values)


def _report(pair: Pair, result: Findings | str) -> TableReport:
    if isinstance(result, str):
        return TableReport(table=pair.name, topic=pair.topic, verdict="unknown", reason=result)
    return result.report(pair.name, pair.topic)


def _repair_report(before: TableReport, result: Findings | str) -> TableReport:
    if isinstance(result, str):
        return replace(before, reason=f"the repair could not be verified: {result}")
    report = result.report_repair(before)
    if report.verdict != "different":
        return report
    return replace(report, reason=f"{report.reason}: see the connectors' statuses, or run `ottla connect resync`")
