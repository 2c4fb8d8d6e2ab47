"""The checks in which a JDBC sink's tables are compared with its topics, and the repair.

The sink goes on writing, so a first comparison only finds suspects. A check then notes the sink's committed offsets,
copies the suspects' rows, and notes the ends of the topics. The copied rows are from between these two offsets. A
suspect is cleared if its row is the expected one at either. It differs if it is not, and no record between them has its
key. Otherwise it is checked again.
"""

import re
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import chain
from typing import Final

from msgspec.structs import replace

from ottla.client import KafkaError, TopicPartition
from ottla.connect.api.connector_settings import TOPICS, TOPICS_REGEX
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.table_sinks import DatabaseSink
from ottla.connect.tasks.messages import TaskSpecification
from ottla.connect.tasks.offsets import sink_group
from ottla.connect.verify.control import CannotTell, Control, NotCaughtUp
from ottla.connect.verify.findings import Findings
from ottla.connect.verify.messages import ConnectorState
from ottla.connect.verify.reports import Progress, TableReport
from ottla.connect.verify.sink.replay import Replay
from ottla.connect.verify.sink.shadow import Shadow
from ottla.connect.verify.topics import Offsets, Topics, open_topics
from ottla.model.internal_topics import is_selected_by
from ottla.services.errors import ONLY_VISIBLE_TOPICS

REPAIRS_MAX: Final = 3
"""A repair is repeated if it has raced with the sink, or if a foreign key needs the rows of another table first."""
_KEYLESS: Final = "the sink has skipped records of this topic that have no key"


def verify_sink(
    task: TaskSpecification, config: ConnectorConfig, sink: DatabaseSink, control: Control
) -> list[TableReport]:
    """Return a report for each selected table. Raises ``CannotTell``."""
    mode = sink.insert_mode(config.values)
    if mode != "upsert":
        raise CannotTell(f"with insert.mode={mode} the topics do not determine the rows; only upsert does")
    control.state()
    consumer = task.clients.overridden(config.values).consumer
    address = sink.address(config.values)
    with (
        open_topics(consumer, control) as topics,
        closing(connect(address, config.restrictions.directories, is_confined=config.is_confined)) as database,
    ):
        if database.dialect == "mysql":
            # Otherwise INSERT ... SELECT would lock the rows that it reads.
            database.execute("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
        partition_counts = Counter(partition.topic for partition in topics.partitions())
        writer = sink.writer(config.values, database, partition_counts)
        offsets = _SinkOffsets(config, topics, sink_group(task.name, consumer), control, needs_keys=writer.needs_keys)
        replay = Replay(config, writer, database, control=control)
        return _Verification(control, offsets, replay, database, deletes=writer.deletes).run()


class _SinkOffsets:
    """How far the sink is, and how far the replay."""

    def __init__(
        self, config: ConnectorConfig, topics: Topics, group: str, control: Control, *, needs_keys: bool
    ) -> None:
        self.replayed: Offsets = {}
        self.topics_without_beginning: set[str] = set()
        self.keyless_topics: set[str] = set()
        """They are left out: the sink commits no offset after a change event that it skips for lack of a key."""
        self.topics = topics
        self._needs_keys = needs_keys
        self._names = config.values[TOPICS]
        self._pattern = re.compile(config.values[TOPICS_REGEX])
        self._group = group
        self._control = control

    def ends(self) -> Offsets:
        partitions = [
            partition
            for partition in self.topics.partitions(self._names or None)
            if partition.topic in self._names or is_selected_by(self._pattern, partition.topic)
        ]
        if not partitions:
            raise CannotTell("none of the sink's topics exists" + ("" if self._names else f"; {ONLY_VISIBLE_TOPICS}"))
        starts = self.topics.starts(partition for partition in partitions if partition not in self.replayed)
        self.topics_without_beginning |= {partition.topic for partition, start in starts.items() if start}
        self.replayed |= starts
        return self.topics.readable_ends(partitions)

    def committed(self) -> Offsets:
        """Return the offsets before which the sink has written all records, and at least those of the replay."""
        offsets = dict(self.replayed)
        for partition, stored in self.topics.admin.group_offsets(self._group).items():
            if partition in offsets and not isinstance(stored, KafkaError):
                offsets[partition] = max(offsets[partition], stored.offset)
        return offsets

    def wait_for(self, ends: Offsets) -> None:
        """Wait until the sink has committed some offsets. Raises ``NotCaughtUp``."""

        def lag(_: ConnectorState) -> str | None:
            committed = self.committed()
            behind = {partition: end - committed[partition] for partition, end in ends.items()}
            for partition, count in behind.items():
                if count > 0 and self._begins_without_key(partition, range(committed[partition], ends[partition])):
                    self.keyless_topics.add(partition.topic)
            behind = {
                partition: count for partition, count in behind.items() if partition.topic not in self.keyless_topics
            }
            worst = max(behind, key=behind.__getitem__, default=None)
            if worst is None or behind[worst] <= 0:
                return None
            return f"the sink is {behind[worst]:,} offsets behind in partition {worst.partition} of {worst.topic}"

        self._control.wait_until(lag)

    def _begins_without_key(self, partition: TopicPartition, offsets: range) -> bool:
        if not self._needs_keys or partition.topic in self.keyless_topics:
            return False
        with closing(self.topics.read({partition: offsets.start}, {partition: offsets.stop})) as batches:
            first = next(chain.from_iterable(batches), None)
        return first is not None and first.key is None


class _Verification:
    def __init__(
        self, control: Control, offsets: _SinkOffsets, replay: Replay, database: Database, *, deletes: bool
    ) -> None:
        self._control = control
        self._offsets = offsets
        self._replay = replay
        self._database = database
        self._deletes = deletes
        self._findings: dict[str, Findings] = {}
        self._repair_errors: dict[str, str] = {}

    def run(self) -> list[TableReport]:
        # The second pass reads what was written during the first, so that fewer keys become suspects.
        for _ in range(2):
            self._catch_up(touches=False)
        self._control.check_selection(self._replay.tables | self._offsets.keyless_topics)
        self._each(lambda shadow: shadow.find_suspects(self._control))
        self._settle()
        shadows = self._replay.shadows
        reports = {name: self._findings[name].report(name, shadow.topics) for name, shadow in shadows.items()}
        if self._control.request.repair:
            reports |= self._repair({name: report for name, report in reports.items() if report.verdict == "different"})
        for name, reason in self._replay.failures.items():
            reports.setdefault(name, TableReport(table=name, verdict="unknown", reason=reason))
        if keyless := sorted(self._offsets.keyless_topics):
            # A table that has records in such a topic lacks those that were not replayed.
            reports = {
                name: report
                for name, report in reports.items()
                if set(keyless).isdisjoint((report.topic or "").split(", "))
            }
            for topic in filter(self._control.is_selected, keyless):
                reports[topic] = TableReport(table=topic, topic=topic, verdict="unknown", reason=_KEYLESS)
        if not reports:
            raise CannotTell("the topics have no row for the table")
        return [self._with_skipped_records(report) for report in reports.values()]

    def _catch_up(self, *, touches: bool, ends: Offsets | None = None) -> None:
        """Wait until the sink has written all records so far, and replay them."""
        ends = ends or self._offsets.ends()
        self._offsets.wait_for(ends)
        self._replay_until(ends, touches=touches)

    def _replay_until(self, ends: Offsets, *, touches: bool) -> None:
        offsets = self._offsets
        ends = {partition: end for partition, end in ends.items() if partition.topic not in offsets.keyless_topics}
        self._replay.apply(offsets.topics.read_by_time(offsets.replayed, ends), touches=touches)
        offsets.replayed |= {partition: max(end, offsets.replayed[partition]) for partition, end in ends.items()}

    def _settle(self) -> None:
        """Check the suspects until each is cleared or differs, and collect the findings."""
        deadline = time.monotonic() + self._control.request.timeout_seconds
        known = set(self._replay.shadows)
        while any(shadow.has_suspects() for shadow in self._replay.shadows.values()):
            self._check()
            if not any(shadow.unsettled() for shadow in self._replay.shadows.values()) or time.monotonic() > deadline:
                break
        for name in self._replay.shadows.keys() - known:
            del self._replay.shadows[name]  # Its first record has come after the comparison.
        self._each(self._collect)

    def _check(self) -> None:
        self._control.progress = Progress("checking the differing keys again")
        committed = self._offsets.committed()
        self._each(Shadow.look_at_suspects)
        ends = self._offsets.ends()
        self._replay_until(committed, touches=False)
        self._each(Shadow.clear_suspects)
        self._catch_up(touches=True, ends=ends)
        self._each(Shadow.clear_suspects)

    def _collect(self, shadow: Shadow) -> None:
        limit = self._control.request.limit
        self._findings[shadow.name] = shadow.findings(limit, has_history=self._has_history(shadow))

    def _has_history(self, shadow: Shadow) -> bool:
        return not any(partition.topic in self._offsets.topics_without_beginning for partition in shadow.partitions)

    def _repair(self, before: dict[str, TableReport]) -> dict[str, TableReport]:
        """Repair the tables of some reports, and return those with the outcome."""
        failure = None
        try:
            for _ in range(REPAIRS_MAX):
                if not any(self._findings[name].total for name in before):
                    break
                self._each(self._write_differences)
                self._settle()
        except NotCaughtUp as error:
            failure = str(error)
        reports = {}
        for name, report in before.items():
            if reason := failure or self._replay.failures.get(name):
                reports[name] = replace(report, reason=f"the repair could not be verified: {reason}")
            else:
                reports[name] = self._with_obstacle(self._findings[name].report_repair(report))
        return reports

    def _write_differences(self, shadow: Shadow) -> None:
        is_partial = any(partition.topic in self._offsets.keyless_topics for partition in shadow.partitions)
        if is_partial or not self._findings[shadow.name].total:
            return
        # The sink may have written such a record, whose row a repair would delete or set back to an older version.
        if shadow.rejected or self._replay.unreadable:
            self._repair_errors[shadow.name] = "nothing was changed, because not all records could be replayed"
            return
        self._control.progress = Progress(f"repairing {shadow.name}")
        self._repair_errors.pop(shadow.name, None)
        for statement in shadow.repairs(deletes=self._deletes and self._has_history(shadow)):
            try:
                self._database.execute(statement)
            except Exception as error:
                # After a deadlock with the sink, the next attempt may succeed. A lost connection fails the next check.
                if self._database.fault(error) is None:
                    raise
                self._repair_errors[shadow.name] = str(error).partition("\n")[0]

    def _with_obstacle(self, report: TableReport) -> TableReport:
        """Add to the report of a repair why keys still differ."""
        obstacle = self._repair_errors.get(report.table)
        if obstacle is None and self._findings[report.table].counts["extra"] and not self._deletes:
            obstacle = "rows are only deleted with delete.enabled=true"
        if report.verdict != "different" or obstacle is None:
            return report
        return replace(report, reason=f"{report.reason}: {obstacle}")

    def _with_skipped_records(self, report: TableReport) -> TableReport:
        """A table is not equal to a topic that has records that the sink cannot write."""
        shadow = self._replay.shadows.get(report.table)
        reasons = [] if shadow is None else list(shadow.rejected)
        if self._replay.unreadable:
            reasons.append(f"the sink cannot read {self._replay.unreadable:,} of the records in its topics")
        if not reasons:
            return report
        verdict = "different" if report.verdict == "different" else "unknown"
        return replace(report, verdict=verdict, reason="; ".join(filter(None, [report.reason, *reasons])))

    def _each(self, step: Callable[[Shadow], None]) -> None:
        for name, shadow in list(self._replay.shadows.items()):
            self._replay.attempt(name, partial(step, shadow))
