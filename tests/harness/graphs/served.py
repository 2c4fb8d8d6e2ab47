"""Runs graphs on a SQL server. A graph mostly waits, so many run at the same time, and each kill hits them all."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from random import Random
from threading import Condition
from typing import Any, assert_never

import confluent_kafka

from harness.clusters import Cluster
from harness.event_time.brokers import read_all, recent_hour_ms
from harness.graphs.generator import SHAPES, generate_graph
from harness.graphs.graph import OLDER_ROWS, Graph, Query, Record, Row, differences
from harness.graphs.oracle import expected_rows
from harness.graphs.schedule import Control, Run, Step, Write, draw_schedule
from harness.processes import descendants, wait_until
from harness.sql_server import Refused, Server
from harness.streams import SECONDS
from ottla.client import OffsetAndMetadata
from ottla.client.sync import Admin

RECORDS = 80
LARGE_RECORDS = 800
CASES_PER_KILL = 30
CASES_PER_KILL_WITH_BROKERS = 7
POLL_SECONDS = 1.0
REST_POLLS = 3
"""A graph is at rest when its offsets have stayed the same over so many polls."""
REST_SECONDS_MAX = 10
GROUP_PREFIX = "_confluent-ksql-default_query_"
RECOMPUTE_ADVICE = "events can meet the wrong rows. RECOMPUTE"
WARNED = "graphs with a result that CREATE has warned of"
INEXACT_WARNINGS = (
    "lacks versions of its rows, and the query that has computed it is terminated",
    "computed from sessions or final windows",
    "with a subquery of the same table",
    "can expire too early or too late",
)
"""With these, CREATE says that a result can differ from the batch result. No other warning excuses that."""


def run_case(shared: SharedServer, seed: int, shape: str) -> str | None:
    """Run the graph of a seed. Return a report if it fails."""
    random = Random(seed)
    # Only a larger backlog is aggregated in advance, and has its updates merged.
    graph = generate_graph(seed, LARGE_RECORDS if seed % 8 == 1 else RECORDS, recent_hour_ms(), SHAPES[shape])
    kills = seed % (CASES_PER_KILL_WITH_BROKERS if shared.brokers else CASES_PER_KILL) == 3
    schedule = draw_schedule(random, graph, kills=kills)
    try:
        Case(shared, graph, random).run(schedule)
    except (AssertionError, TimeoutError, Refused) as error:
        steps = ", ".join(map(str, schedule))
        return f"seed {seed}: {type(error).__name__}: {error}\n{graph}\n{steps}"
    return None


class SharedServer:
    """The server and its brokers. A kill waits for the requests of the tests, so that none has an unknown outcome."""

    def __init__(self, server: Server, admin: Admin, brokers: Sequence[Cluster]) -> None:
        """``brokers`` are those of which one may be killed."""
        self.server = server
        self.admin = admin
        self.counts = Counter[str]()
        self.brokers = brokers
        self._changed = Condition()
        self._requests = 0
        self._is_killing = False

    @contextmanager
    def alive(self) -> Iterator[None]:
        with self._changed:
            self._changed.wait_for(lambda: not self._is_killing)
            self._requests += 1
        try:
            yield
        finally:
            with self._changed:
                self._requests -= 1
                self._changed.notify_all()

    def run(self, statement: str, properties: Mapping[str, str] | None = None) -> Any:
        with self.alive():
            return self.server.run(statement, properties)[-1]

    def count(self, what: str) -> None:
        with self._changed:
            self.counts[what] += 1

    def kill(self, random: Random) -> None:
        """Kill the server, one of its workers or a broker, and start it again."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_killing)
            self._is_killing = True
            self._changed.wait_for(lambda: not self._requests)
        try:
            workers = descendants(self.server.process.pid)
            victim = random.choice(["server", *["worker"] * bool(workers), *["broker"] * len(self.brokers)])
            if victim == "worker":
                with suppress(ProcessLookupError):  # An idle worker exits by itself.
                    os.kill(random.choice(workers), signal.SIGKILL)
            else:
                process = random.choice(self.brokers) if victim == "broker" else self.server
                process.kill()
                process.start()
            self.count(f"kills of a {victim}")
        finally:
            with self._changed:
                self._is_killing = False
                self._changed.notify_all()


class Case:
    """One graph on a shared server."""

    def __init__(self, shared: SharedServer, graph: Graph, random: Random) -> None:
        self._shared = shared
        self._graph = graph
        self._random = random
        self._expected = expected_rows(graph)
        self._ids: dict[int, str] = {}
        self._running: list[str] = []
        """The ids of the queries, also of those that RECOMPUTE has replaced."""
        self._topics: dict[str, str] = {}
        """The topics of the results that exist so far."""
        self._inexact: set[str] = set()
        """The results that CREATE has warned of, and those behind them."""
        self._incomplete: set[str] = set()
        """The same for the warning that advises RECOMPUTE."""
        self._may_have_older_rows = False
        """CREATE says so in place of a terminated query."""
        self._declared: list[Query] = []
        self._is_recomputing = False

    def run(self, schedule: list[Step]) -> None:
        """Raises ``AssertionError`` with the results that are wrong."""
        shared = self._shared
        shared.run("\n".join(source.statement for source in self._graph.sources))
        try:
            for step in schedule:
                self._take(step)
            self._follow_advice()
            self._wait_for_switch()
            self._wait_for_results()
            assert self._offsets(), "the consumer groups have other names"
            shared.count(WARNED if self._inexact else "graphs whose results were all compared")
        finally:
            self._drop()

    def _take(self, step: Step) -> None:
        match step:
            case Run():
                self._run(step)
            case Control():
                self._shared.run(f"{step.verb} {self._ids[step.query]};")
                self._shared.count(step.verb)
                if step.verb == "TERMINATE":
                    self._running.remove(self._ids[step.query])
            case Write():
                self._write(step)
            case "add partitions":
                self._add_partitions()
            case "wait for rest":
                self._wait_for_rest()
            case "wait for results":
                self._wait_for_results()
            case "kill":
                self._shared.kill(self._random)
            case _:
                assert_never(step)

    def _run(self, step: Run) -> None:
        query = self._graph.queries[step.query]
        self._wait_for_switch()
        entity = self._shared.run(step.statement, query.properties)
        if query.declaration is not None:
            self._shared.run(query.declaration)
            self._declared.append(query)
        self._topics.setdefault(query.result, query.result)
        if step.statement.startswith("RECOMPUTE"):
            self._is_recomputing = True
            self._shared.count("RECOMPUTE")
        else:
            self._ids[step.query] = entity["commandStatus"]["queryId"]
            self._shared.count(step.statement.partition(" g")[0])
        if self._is_recomputing:
            self._running = [query["id"] for query in self._queries()]
        elif self._ids[step.query] not in self._running:
            self._running.append(self._ids[step.query])
        self._may_have_older_rows |= OLDER_ROWS in str(entity["warnings"])
        started = self._graph.with_dependants({query.result}) if self._is_recomputing else {query.result}
        warned = started & {other.result for other in self._graph.queries if other.needs_order}
        for results, texts in ((self._inexact, INEXACT_WARNINGS), (self._incomplete, [RECOMPUTE_ADVICE])):
            if any(text in warning["message"] for warning in entity["warnings"] for text in texts):
                assert warned, entity["warnings"]
                results.update(self._graph.with_dependants(warned))

    def _follow_advice(self) -> None:
        """RECOMPUTE the first tables before the joins that lack versions, unless the graph rules that out."""
        graph = self._graph
        incomplete = set(self._incomplete)
        has_grown = any(source.added_partitions for source in graph.sources)
        is_refused = has_grown and any("UNION ALL" in query.statement for query in graph.queries)
        # What is declared over a result's topic would stay on the old one.
        if is_refused or self._declared or not set(self._ids.values()) <= set(self._running):
            self._inexact |= incomplete
            return
        before = set().union(*(query.reads for query in graph.queries if query.result in incomplete))
        recomputed: set[str] = set()
        for index, query in enumerate(graph.queries):
            if query.kind != "stream" and query.result in before - recomputed:
                self._run(Run(index, f"RECOMPUTE TABLE {query.result};"))
                recomputed |= graph.with_dependants({query.result})
        if incomplete:
            self._shared.count("graphs that have followed the advice to RECOMPUTE")
        self._incomplete.clear()

    def _write(self, step: Write) -> None:
        """Running queries get the events in their order. Sent together, some would be later than the grace period."""
        sources = {source.name: source for source in self._graph.sources}
        failures: list[object] = []
        with self._shared.alive():
            settings = {"bootstrap.servers": self._shared.server.bootstrap, "enable.idempotence": True, "linger.ms": 0}
            producer = confluent_kafka.Producer(settings, on_delivery=lambda error, _: failures.append(error))
            for event in self._graph.events[step.start : step.end]:
                source = sources[event.topic]
                is_default = source.partitioner == "crc32" and not source.added_partitions
                producer.produce(
                    event.topic,
                    event.value,
                    event.key,
                    partition=-1 if is_default else event.partition,
                    timestamp=event.written_at if source.extracts_time else event.time,
                )
                if self._ids:
                    assert producer.flush(SECONDS) == 0
            assert producer.flush(SECONDS) == 0
        assert not any(failures), failures

    def _add_partitions(self) -> None:
        admin = self._shared.admin
        sources = (source for source in self._graph.sources if source.added_partitions)
        counts = {source.name: source.partitions + source.added_partitions for source in sources}

        def are_known() -> bool:
            return {topic.name: len(topic.partitions) for topic in admin.describe_topics(counts)} == counts

        with self._shared.alive():
            assert not any(admin.create_partitions(counts).values())
            wait_until(are_known, seconds=SECONDS, what="the added partitions")
        self._shared.count("added partitions")

    def _wait_for_switch(self) -> None:
        if not self._is_recomputing:
            return

        def has_switched() -> bool:
            return all(query.get("recomputation") != "CATCHING_UP" for query in self._queries())

        wait_until(has_switched, seconds=SECONDS, what="the switch", pause=POLL_SECONDS)
        self._is_recomputing = False
        for result in self._topics:
            self._topics[result] = self._shared.run(f"DESCRIBE {result};")["sourceDescription"]["topic"]

    def _wait_for_rest(self) -> None:
        """Give the queries time to get ahead. Nothing fails if they need longer."""
        deadline = time.monotonic() + REST_SECONDS_MAX
        offsets = [self._offsets()]
        while offsets[-REST_POLLS:].count(offsets[-1]) < REST_POLLS and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
            offsets.append(self._offsets())

    def _wait_for_results(self) -> None:
        """Wait until the results are right while the queries are at rest, so that no wrong row is on its way.

        Their offsets need not reach the end: the last closing events may wait for later ones.
        """
        deadline = time.monotonic() + SECONDS
        while True:
            self._wait_for_rest()
            rows = {result: self._rows(result) for result in self._checked()}
            has_older_rows = any(OLDER_ROWS in str(query["warnings"]) for query in self._queries())
            wrong = differences(rows, self._expected, has_older_rows=has_older_rows or self._may_have_older_rows)
            if not wrong:
                break
            if time.monotonic() > deadline:
                states = [(q["id"], q["state"], q["warnings"], q["skippedByReason"]) for q in self._queries()]
                raise AssertionError("\n".join([*wrong, *map(str, states)]))

    def _checked(self) -> list[str]:
        return [result for result in self._topics if result not in self._inexact | self._incomplete]

    def _rows(self, result: str) -> Counter[Row]:
        with self._shared.alive():
            read = asyncio.run(asyncio.wait_for(read_all(self._shared.server.bootstrap, self._topics[result]), SECONDS))
        records = (Record(record.partition, record.key, record.value, record.timestamp) for record in read)
        return self._graph.rows(result, records)

    def _offsets(self) -> dict[object, int]:
        with self._shared.alive():
            return {
                (query_id, partition): committed.offset
                for query_id in self._running
                for partition, committed in self._shared.admin.group_offsets(GROUP_PREFIX + query_id).items()
                if isinstance(committed, OffsetAndMetadata)
            }

    def _queries(self) -> list[Any]:
        prefix = self._graph.sources[0].name.removesuffix("0")
        return [query for query in self._shared.run("SHOW QUERIES;")["queries"] if prefix in query["queryString"]]

    def _drop(self) -> None:
        """Leave nothing that slows down later graphs."""
        for query_id in reversed(self._running):
            with suppress(Refused):  # Replaced queries end together. DROP fails if one is left.
                self._shared.run(f"TERMINATE {query_id};")
        for query in self._declared:
            self._shared.run(f"DROP {query.kind.upper()} {query.result}_declared;")
        kinds = {result: self._graph.results[result] == "stream" for result in reversed(self._topics)}
        kinds |= {source.name: not source.is_table for source in self._graph.sources}
        for name, is_stream in kinds.items():
            self._shared.run(f"DROP {'STREAM' if is_stream else 'TABLE'} {name} DELETE TOPIC;")
