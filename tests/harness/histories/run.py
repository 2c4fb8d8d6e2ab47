"""Runs one history with all tasks in this process, and judges it."""

import itertools
import json
import re
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from functools import partial
from random import Random
from typing import assert_never
from urllib.request import Request, urlopen

from harness.histories.capture import captured_tables, converters, second_source_config, source_config
from harness.histories.clock import SkippingClock
from harness.histories.comparison import difference
from harness.histories.constraints import create_constrained_tables
from harness.histories.databases import DRIVER_ERRORS, Database, Row, SourceTable, new_database
from harness.histories.decoding import decode, fold
from harness.histories.history import History, Step
from harness.histories.outcome import CounterexampleError, Outcome, generalized
from harness.histories.remedies import (
    Remedy,
    advised,
    copies_to_drop,
    is_warranted,
    tables_to_leave_out,
    tables_with_keyless_events,
)
from harness.histories.servers import Servers, database_server
from harness.histories.sinks import Sink
from harness.histories.steps.table_ddl import KEYLESS_PREFIX
from harness.histories.targets import Target, TargetName, empty_target, suitable
from harness.histories.tasks import Source
from harness.histories.topics import Topics
from ottla.client import TopicPartition

HANG_SECONDS = 60.0
"""Only ends a hang. Every verdict that a working connector can get follows from counting polls and markers."""
INSPECTION_SECONDS = 61
"""Longer than any interval or backoff of the connectors."""
QUIET_ROUNDS = 3
RESTING = "is waiting for a backfill"
"""The rest between two backfills grows with the time that the clock has skipped during the first."""
ERRORS_MAX = 8
"""After so many failures in a row, restarts do not help."""
REMEDY_ROUNDS_MAX = 5
"""One remedy may reveal the next cause, but advice must not lead in circles."""
_numbers = itertools.count(1)


def run(history: History, servers: Servers, clock: SkippingClock, targets: Collection[TargetName]) -> Outcome:
    with ExitStack() as stack:
        if "promotion" in history.kinds:
            server = stack.enter_context(database_server(history.release))
        else:
            server = servers.database(history.release)
        database = stack.enter_context(closing(new_database(server)))
        trial = stack.enter_context(closing(Trial(history, database, servers, clock)))
        try:
            for step in history.steps:
                trial.perform(step)
            trial.judge(targets)
        except CounterexampleError as counterexample:
            return Outcome(history, tuple(trial.remedies), counterexample)
        return Outcome(history, tuple(trial.remedies))


class Trial:
    """One run of a history."""

    def __init__(self, history: History, database: Database, servers: Servers, clock: SkippingClock) -> None:
        self.remedies: list[str] = []
        self._history = history
        self._database = database
        self._servers = servers
        self._clock = clock
        self._registry_url = servers.registry_url if history.setup.format == "avro" else None
        self._prefix = f"main{next(_numbers)}"
        self._topics = Topics(history.setup.partitions)
        self._source = self._new_source(source_config(history.setup, database, self._prefix), self._topics)
        self._second: Source | None = None
        self._application = ThreadPoolExecutor(1)
        self._markers = itertools.count(1)
        self._emptied_at: dict[TopicPartition, int] = {}
        """Where the topics ended when the operator emptied their copies."""
        database.prepare(history.setup)

    def close(self) -> None:
        self._source.close()
        if self._second is not None:
            self._second.close()
        self._application.shutdown()

    def perform(self, step: Step) -> None:  # noqa: C901, PLR0912  # one case for each action
        match step.action:
            case "sql":
                self._execute(self._database.sql, *step.statements)
            case "sql in the second session":
                self._execute(self._database.sql_in_second_session, *step.statements)
            case "start the connector":
                self._source.is_started = True
            case "stop the connector":
                self._source.stop()
            case "poll":
                for _ in range(step.count):
                    self._poll()
            case "catch up":
                self._catch_up()
            case "let seconds pass":
                self._clock.skip(step.count)
            case "kill the task":
                self._source.kill()
            case "kill the database":
                self._database.restart()
            case "start a second connector":
                self._start_second_connector()
            case "create a standby":
                self._database.create_standby()
            case "disconnect the standby":
                self._database.disconnect_standby(self._confirm if self._catch_up() else None)
            case "promote the standby":
                self._database.promote_standby()
            case _:
                assert_never(step.action)

    def judge(self, targets: Collection[TargetName]) -> None:
        """Raise `CounterexampleError` unless all copies are equal, if need be after the advised remedies."""
        if self._database.has_open_transaction:
            self._execute(self._database.sql_in_second_session, "COMMIT")
        self._source.is_started = True
        self._converge()
        second = self._second
        if second is not None and second.has_failed:
            self._follow_advice(second, CounterexampleError("the second source failed", second.status))
            for _ in range(3):
                second.poll()
            if second.has_failed:
                raise CounterexampleError("the second source failed after the remedy", second.status)
        tables = self._captured_tables()
        for name in suitable(targets, self._history.setup):
            copies_keyless = self._history.setup.copies_keyless and name in ("postgresql", "mysql")
            self._judge_sink(name, [table for table in tables if table.key or copies_keyless])

    def _converge(self) -> None:
        for rounds_left in reversed(range(REMEDY_ROUNDS_MAX + 1)):
            if (problem := self._problem()) is None:
                return
            if not rounds_left:
                raise CounterexampleError(f"{problem.signature}, in spite of remedies", f"{problem}; {self.remedies}")
            self._follow_advice(self._source, problem)

    def _problem(self) -> CounterexampleError | None:
        """Let the source come to rest. Return why its topics cannot be trusted, or raise if its status conceals it."""
        has_settled = self._settle()
        status = self._source.status
        if not has_settled:
            return CounterexampleError(f"the source failed: {generalized(status)}", status)
        for table in self._captured_tables():
            if (found := difference(table, self._rows_in_topic(table))) is not None:
                problem = CounterexampleError(f"the topic {found.kind}", f"{found.details}; status: {status!r}")
                if not _names(status, table.name) and not re.search("does not publish|tables may be hidden", status):
                    raise problem
                return problem
        # After a warning, a topic may be right in this order of its partitions and wrong in another.
        if self._source.pending or "may differ" in status:
            return CounterexampleError(f"the source reports: {generalized(status)}", status)
        return None

    def _follow_advice(self, source: Source, problem: CounterexampleError) -> None:
        """Do what a source's status advises. Raise the problem if it has no remedy, or should need none."""
        remedies = advised(source.status)
        if not remedies or not all(is_warranted(remedy, self._history) for remedy in remedies):
            raise problem
        for remedy in remedies:
            self.remedies.append(str(remedy))
            self._follow(source, remedy)
        if source.has_failed:
            source.reconfigure({})

    def _follow(self, source: Source, remedy: Remedy) -> None:
        namespace, _, table = remedy.argument.partition(".")
        match remedy.action:
            case "run":
                self._execute(self._database.sql, remedy.argument)
            case "set":
                name, _, value = remedy.argument.partition("=")
                source.reconfigure({name: value})
            case "allow any schema in":
                self._set_compatibility(remedy.argument, "NONE")
            case "set message.key.columns for":
                keys = [source.config.get("message.key.columns"), f"{remedy.argument}:id"]
                source.reconfigure({"message.key.columns": ";".join(filter(None, keys))})
            case "empty the copies of":
                self._emptied_at |= self._topics.ends([self._topic(table)])
            case "send a signal for":
                source.snapshot(namespace, table)
            case _:
                assert_never(remedy.action)

    def _set_compatibility(self, subject: str, level: str) -> None:
        body = json.dumps({"compatibility": level}).encode()
        url = f"{self._registry_url}/config/{subject}"
        urlopen(Request(url, body, {"Content-Type": "application/json"}, method="PUT"), timeout=60).close()

    def _captured_tables(self) -> list[SourceTable]:
        with_topics = [topic.removeprefix(self._topic("")) for topic in self._table_topics()]
        return list(captured_tables(self._history.setup, self._database, with_topics))

    def _new_source(self, config: dict[str, str], topics: Topics) -> Source:
        return Source(config | converters(self._registry_url) | {"poll.interval.ms": "5"}, topics)

    def _start_second_connector(self) -> None:
        config = second_source_config(self._history.setup, self._database, f"second{next(_numbers)}")
        self._second = self._new_source(config, Topics(1))
        self._second.is_started = True
        for _ in range(3):
            self._second.poll()

    def _execute(self, session: Callable[..., object], *statements: str) -> None:
        """Run the application's statements. The connectors work while these wait, because they may hold the lock."""
        running = self._application.submit(session, *statements)
        deadline = time.monotonic() + HANG_SECONDS
        while not wait([running], timeout=0.3).done:
            if time.monotonic() > deadline:
                raise CounterexampleError("the application is blocked", "; ".join(statements))
            self._poll()
        if isinstance(error := running.exception(), DRIVER_ERRORS):
            signature = f"the application failed: {generalized(str(error))}"
            raise CounterexampleError(signature, f"{error} in {'; '.join(statements):.300}")
        running.result()

    def _poll(self) -> int:
        if self._second is not None:
            self._second.poll()
        return self._source.poll()

    def _confirm(self) -> None:
        """Make the connector report its position to the server. A marker would keep the standby ahead of the slot."""
        for _ in range(3):
            self._clock.skip(11)
            self._poll()

    def _catch_up(self) -> bool:
        """Poll until a new marker row is in its topic. Return False if the connector is stopped or keeps failing."""
        source = self._source
        if not source.is_started or source.has_failed:
            return False
        marker = next(self._markers)
        self._execute(self._database.sql, f"INSERT INTO marker VALUES ({marker})")
        deadline = time.monotonic() + HANG_SECONDS
        error_count = 0
        for poll_count in itertools.count(1):
            self._poll()
            if self._has_marker(marker):
                return True
            if source.error is not None:
                error_count += 1
                self._clock.skip(INSPECTION_SECONDS)
            if source.has_failed or error_count == ERRORS_MAX:
                break
            if self._database.has_open_transaction and "waits for the open transactions" in source.status:
                break  # PostgreSQL creates no slot until then.
            if poll_count % 20 == 0:
                self._clock.skip(2)
            if poll_count > 200 and not self._history.is_ordinary and advised(source.status):
                break  # The marker may need that remedy too.
            if time.monotonic() > deadline:
                raise CounterexampleError("the source is stalled", f"status: {source.status!r}")
        return False

    def _has_marker(self, marker: int) -> bool:
        records = self._topics.records(self._topic("marker"))
        latest = (record for record in reversed(records) if record.value is not None)
        return any(decode(record.key, self._registry_url) == {"id": marker} for record in latest)

    def _settle(self) -> bool:
        """Poll until intervals and markers pass without any other effect. Return False if the connector has failed."""
        source = self._source
        deadline = time.monotonic() + HANG_SECONDS
        quiet_rounds = 0
        # A snapshot that is pending gets more time, before it counts as one that cannot proceed.
        while quiet_rounds < (5 * QUIET_ROUNDS if source.pending else QUIET_ROUNDS) or RESTING in source.status:
            if time.monotonic() > deadline:
                raise CounterexampleError("the source never rests", f"{source.pending}; status: {source.status!r}")
            before = self._progress()
            self._clock.skip(INSPECTION_SECONDS)
            if not self._catch_up():
                return False
            while self._poll():
                pass
            quiet_rounds = quiet_rounds + 1 if self._progress() == before and source.error is None else 0
        return True

    def _progress(self) -> object:
        counts = {topic: len(self._topics.records(topic)) for topic in self._table_topics()}
        return counts, self._source.table_offsets

    def _topic(self, table: str) -> str:
        return f"{self._prefix}.{self._database.namespace}.{table}"

    def _table_topics(self) -> set[str]:
        topics = self._topics.names
        return {topic for topic in topics if topic.startswith(self._topic("")) and topic != self._topic("marker")}

    def _rows_in_topic(self, table: SourceTable) -> list[Row]:
        partitions = self._topics.ends([self._topic(table.name)])
        starts = {partition: self._emptied_at.get(partition, 0) for partition in partitions}
        batches = self._topics.batches(Random(self._history.seed), starts, range(1, 2))
        records = [record for batch in batches for record in batch]
        has_key = bool(table.key) or _names(self._source.config.get("message.key.columns", ""), table.name)
        return fold(records, self._registry_url, has_key=has_key)

    def _leave_out_dropped_tables(self, sink: Sink, status: str) -> bool:
        """Follow that advice for tables that were dropped before their backfill. Return False if there are none."""
        dropped = sink.unfinished_topics - set(map(self._topic, self._database.table_names()))
        topics = sorted(dropped & set(map(self._topic, tables_to_leave_out(status))))
        self.remedies += [f"leave out the topic {topic}" for topic in topics]
        sink.leave_out(topics)
        return bool(topics)

    def _move_offsets(self, sink: Sink, status: str) -> bool:
        """Follow that advice where the sink cannot help itself. Return False if there is nothing to do."""
        topics = list(filter(self._lacks_snapshot_in_a_partition, map(self._topic, tables_with_keyless_events(status))))
        for topic in topics:
            self.remedies.append(f"move the offsets of {topic}")
            sink.move_past_keyless_records(topic)
        return bool(topics)

    def _lacks_snapshot_in_a_partition(self, topic: str) -> bool:
        """Return True if no row of a snapshot follows a partition's events without a key, as with a small table."""
        lacking = set()
        for record in self._topics.records(topic):
            if record.key is None:
                lacking.add(record.partition)
            elif record.value is not None and decode(record.value, self._registry_url).get("op") == "r":
                lacking.discard(record.partition)
        return bool(lacking)

    def _attend(self, target: Target, status: str, seconds: float) -> None:
        """Let time pass for a running sink, and drop the copies of tables that were dropped before their backfill."""
        for table in copies_to_drop(status):
            if table not in self._database.table_names():
                self.remedies.append(f"drop the copy of {table}")
                target.drop(table)
        self._clock.skip(seconds)
        if target.refresh is not None:
            target.refresh()

    def _judge_sink(self, name: TargetName, tables: Sequence[SourceTable]) -> None:
        place = f"the {name} sink"
        # The topics of tables that are gone are consumed too: they must not stop the others.
        subscribed = {topic for topic in self._table_topics() if not topic.startswith(self._topic(KEYLESS_PREFIX))}
        # A sink that writes by key takes a table that began without one only once it has one.
        subscribed |= self._table_topics() & {self._topic(table.name) for table in tables}
        rng = Random(f"{self._history.seed} {name}")
        # Each batch is a commit to several Iceberg tables, which takes long.
        batch_sizes = range(20, 80) if name == "iceberg" else range(1, rng.choice([10, 40]))
        with empty_target(name, self._history, self._servers) as target:
            # The sink rebuilds only its own tables. And several tasks cannot resolve a cycle of foreign keys.
            is_prepared = self._history.kinds.isdisjoint(("change_key", "retype"))
            if target.database is not None and is_prepared:
                keyed = [table for table in tables if table.key]
                create_constrained_tables(target.database, keyed, Random(f"{self._history.seed} {name} tables"))
            task_count = 1 if is_prepared else rng.randint(1, 3)
            config = {**target.config, "name": name, "topics.regex": ".*", **converters(self._registry_url)}
            sink = Sink(config, self._topics, subscribed, rng, task_count)
            consume = partial(sink.consume, partial(self._attend, target), batch_sizes, place)
            problem = consume()
            if problem and self._move_offsets(sink, problem):
                problem = consume()
            while problem and self._leave_out_dropped_tables(sink, problem):
                problem = consume()
            if problem is not None:
                raise CounterexampleError(f"{place} failed: {generalized(problem)}", problem or "its status is empty")
            is_typed = name != "elasticsearch"
            for table in tables:
                if (found := difference(table, target.rows(table.name), is_typed=is_typed)) is not None:
                    raise CounterexampleError(f"the {name} target {found.kind}", found.details)


def _names(status: str, table: str) -> bool:
    return re.search(rf"\b{table}\b", status) is not None
