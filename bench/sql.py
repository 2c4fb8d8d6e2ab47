"""Ottla's SQL server beside Flink SQL: one broker, one run, the same input.

    python bench/sql.py [--workloads filter join ...] [--engines ottla flink] [--rounds 1] [--earlier DIR]

Each query (sql_workloads.py) runs alone, in a new engine: `ottla sql start`, exactly once and with its state on disk;
or Flink with one slot, at least once, with its state on the heap, object reuse and mini-batches.
Both commit at the same interval. After a run, all its results are compared with those computed from the input.

    filter                a filter that keeps half of the records, and a projection
    group-by, group-by-6  COUNT and SUM by a value column with 10,000 keys, on one partition and on six
    window                COUNT and MAX by that column and tumbling window, with final results
    join                  an inner join of two streams within 10 seconds
    pull                  Ottla: pull queries by key, 200 a second, while a filter and a GROUP BY work off a backlog:
                          on a third table, and on that of the GROUP BY
    idle                  Ottla: 200 persistent queries without input, half of them aggregations; the rounds are
                          consecutive periods of one server

A rate is measured from the end of the warm-up, which is that of bench/streams.py, until the input and all repartition
topics are committed. CPU time and peak resident memory are those of all processes of the engine; the JVM's memory
depends on --java-heap. "results" is the number of records written for each one read.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import msgspec

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from harness.clusters import ottla_command  # noqa: E402
from harness.processes import end, first_line, usage  # noqa: E402
from harness.started import ask  # noqa: E402
from ottla.client import Admin, Consumer, KafkaError, OffsetAndMetadata, Producer  # noqa: E402
from runs import (  # noqa: E402
    EARLIER,
    HEADER,
    POLL_SECONDS,
    Result,
    Run,
    RunFailed,
    add_earlier_option,
    add_warm_up_options,
    digest,
    exit_status,
    in_checkout,
    java_command,
    periods,
    report,
    report_latencies,
    running_broker,
)
from sql_workloads import (  # noqa: E402
    WORKLOADS,
    Columns,
    Input,
    Row,
    Workload,
    auctions_of,
    flink_statements,
    ottla_statements,
)

ENGINES = ("ottla", "flink")
PULLS_PER_SECOND = 200
PULL_CLIENTS = 20
PULLED_BIDS = 100_000
PULL_BACKLOG_REPEATS = 80
"""How often the backlog of the busy queries repeats the input of the pulled table, before ``--scale``."""
IDLE_QUERIES = 200
IDLE_REPORT = (
    "  {queries} queries: {megabytes_per_query:.2f} MB each; "
    "together {core_percent:.1f}% of a core, and {broker_core_percent:.1f}% in the broker"
)
LATE_RESULTS_SECONDS = 5.0
"""How long results may follow the last commit: Flink closes windows on a timer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    options: argparse.Namespace
    bootstrap: str
    broker_pid: int
    admin: Admin
    producer: Producer
    scratch: Path
    samples: Samples = field(default_factory=Samples)
    source: Input
    written: set[str] = field(default_factory=set)

    async def throughput(self, name: str) -> dict[str, list[Result]]:
        """Run a query in each engine, in alternating order."""
        workload = WORKLOADS[name]
        topics = await self._topics(workload)
        expected = digest(workload.results(self.source, self._bids(workload)))
        starts = {"ottla": self._ottla, "flink": self._flink}
        starts = {engine: starts[engine] for engine in self.options.engines}
        if self.options.earlier is not None:
            starts[EARLIER] = partial(self._ottla, checkout=self.options.earlier)
        results: dict[str, list[Result]] = defaultdict(list)
        for number in range(self.options.rounds):
            for engine in reversed(starts) if number % 2 else starts:
                result = f"{engine}-{name}-round{number}"
                await self.admin.create_topic(result, partitions=workload.partitions)
                with starts[engine](workload, topics, result) as run:
                    results[engine].extend(await self._measure(run, workload, expected))
                await self._delete_topics_of(result)
        return results

    async def _delete_topics_of(self, result: str) -> None:
        """Delete a result, and the command topic: an earlier release may not understand the plans of this one."""
        names = [topic.name for topic in await self.admin.list_topics()]
        await self.admin.delete_topics([name for name in names if name == result or name.endswith("_command_topic")])

    async def pull(self) -> None:
        grouping, seconds = WORKLOADS["group-by"], self.options.seconds
        chunks, repeats = list(self.source.bid_records(PULLED_BIDS)), int(PULL_BACKLOG_REPEATS * self.options.scale)
        for topic, times in (("few-bids", 1), ("many-bids", repeats)):
            await self.admin.create_topic(topic, partitions=1)
            await self._write(topic, chunks * times)
        counts = {row[0]: row[1] for row in grouping.results(self.source, PULLED_BIDS)}
        final = {bidder: range(count, count + 1) for bidder, count in counts.items()}
        growing = {bidder: range(1, count * repeats + 1) for bidder, count in counts.items()}
        with self._server("pull") as (run, url), _created(url, grouping, {"bids": "few-bids"}, "pulled"):
            await run.next_commit(partial(self._committed, "pulled"), PULLED_BIDS - 1)
            while await self._lags_on_repartitions("pulled"):
                await asyncio.sleep(POLL_SECONDS)
            report_latencies("alone", _pull_latencies(url, "pulled", final, seconds))
            situations = {"beside two busy queries": ("pulled", final), "on a busy GROUP BY": ("grouped-1", growing)}
            for number, (situation, (table, expected)) in enumerate(situations.items()):
                busy = {f"grouped-{number}": grouping, f"filtered-{number}": WORKLOADS["filter"]}
                with ExitStack() as queries:
                    for name, workload in busy.items():
                        queries.enter_context(_created(url, workload, {"bids": "many-bids"}, name))
                    for name in busy:
                        await run.next_commit(partial(self._committed, name), 0)
                    latencies = _pull_latencies(url, table, expected, seconds)
                    if max([await self._committed(name) for name in busy]) >= PULLED_BIDS * repeats:
                        raise RunFailed("a busy query finished too early: raise --scale or lower --seconds")
                report_latencies(situation, latencies)

    async def idle(self) -> None:
        await self.admin.create_topic("quiet", partitions=1)
        await self._write("quiet", self.source.bid_records(10))
        with self._server("idle") as (run, url):
            run.timeout_seconds += self.options.rounds * self.options.seconds
            await self._start_idle_queries(run, url, range(2))  # These start the worker processes.
            base_megabytes = run.resident_megabytes()
            await self._start_idle_queries(run, url, range(2, IDLE_QUERIES))
            await asyncio.sleep(2 * self.options.seconds)  # After 30 s, the queries purge their repartition topics.
            for _ in range(self.options.rounds):
                before = run.progress(0)
                broker_before = usage(self.broker_pid).cpu_seconds
                await asyncio.sleep(self.options.seconds)
                period = run.progress(0).since(before)
                metrics = {
                    "queries": IDLE_QUERIES,
                    "core_percent": 100 * period.cpu_seconds / period.seconds,
                    "broker_core_percent": 100 * (usage(self.broker_pid).cpu_seconds - broker_before) / period.seconds,
                    "megabytes_per_query": (run.resident_megabytes() - base_megabytes) / (IDLE_QUERIES - 2),
                }
                self.samples.add("idle", "ottla", metrics)
                print(IDLE_REPORT.format(**metrics), flush=True)

    async def _start_idle_queries(self, run: Run, url: str, numbers: range) -> None:
        queries = {f"idle-{number:03}": WORKLOADS["filter" if number % 2 else "group-by"] for number in numbers}
        for name, workload in queries.items():
            _execute(url, ottla_statements(workload, {"bids": "quiet"}, name))
        for name in queries:
            await run.next_commit(partial(self._committed, name), 9)

    async def _measure(self, run: Run, workload: Workload, expected: tuple[int, int]) -> list[Result]:
        run.timeout_seconds *= max(1, self.options.scale)
        records = self._bids(workload) + workload.reads_auctions * auctions_of(self._bids(workload))
        committed = partial(self._committed, run.name)
        first = await run.next_commit(committed, 0)
        warm = await run.warm_up(committed, first, self.options, records=records)
        commits = [warm]
        while commits[-1].records < records:
            commits.append(await run.next_commit(committed, commits[-1].records))
        while await self._lags_on_repartitions(run.name):
            run.check()
            await asyncio.sleep(POLL_SECONDS)
        # All periods pay for the backlog in the repartition topics: a median would ignore it in the last one.
        draining = run.progress(records).since(commits[-1])
        peak_megabytes = run.peak_megabytes()
        written = await self._check_results(run.name, workload, expected)
        return [
            Result.of(
                period.with_share_of(draining, records - warm.records),
                peak_megabytes=peak_megabytes,
                results_per_record=written / records,
                start_up_seconds=first.seconds,
                warm_up_seconds=warm.seconds - first.seconds,
            )
            for period in periods(commits, self.options.periods)
        ]

    async def _check_results(self, topic: str, workload: Workload, expected: tuple[int, int]) -> int:
        """Raise ``RunFailed`` unless a topic has the expected results. Return the number of its records."""
        decode = msgspec.json.Decoder(msgspec.defstruct("Result", list(workload.columns))).decode
        latest: dict[object, Row] = {}
        count = checksum = written = 0
        async with Consumer(
            self.bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed"
        ) as consumer:
            while (count, checksum) != expected and (batches := await consumer.poll(LATE_RESULTS_SECONDS)):
                rows = [msgspec.structs.astuple(decode(value or b"")) for batch in batches for value in batch.values]
                written += len(rows)
                if workload.upserts:
                    latest.update((row[0], row) for row in rows)
                    count, checksum = digest(latest.values())
                else:
                    count, checksum = written, checksum + digest(rows)[1]
        if (count, checksum) != expected:
            raise RunFailed(f"the results of {topic} are wrong: {count:,} rows, and {expected[0]:,} are expected")
        return written

    @contextmanager
    def _flink(self, workload: Workload, topics: dict[str, str], result: str) -> Iterator[Run]:
        oracle.jar_set("flink")
        class_path = oracle.compiled(HERE / "WithFlink.java", against="flink")
        command = [*java_command(self.options.java_heap, self.scratch), "-cp", class_path, "WithFlink"]
        command += [str(self.scratch / result), str(self.options.commit_interval_ms)]
        command += flink_statements(workload, topics, result, self.bootstrap)
        run = Run(result, command, self.scratch / f"{result}.log")
        try:
            yield run
        finally:
            end(run.process)

    @contextmanager
    def _ottla(
        self, workload: Workload, topics: dict[str, str], result: str, checkout: Path | None = None
    ) -> Iterator[Run]:
        interval = f"ksql.streams.commit.interval.ms={self.options.commit_interval_ms}"
        with self._server(result, interval, checkout=checkout) as (run, url), _created(url, workload, topics, result):
            yield run

    @contextmanager
    def _server(self, name: str, *settings: str, checkout: Path | None = None) -> Iterator[tuple[Run, str]]:
        command = [*ottla_command(), "sql", "start", "-b", self.bootstrap, "--port", "0"]
        for setting in (f"ksql.streams.state.dir={self.scratch / name}", *settings):
            command += ["-c", setting]
        if checkout is not None:
            command = in_checkout(checkout, command)
        run = Run(name, command, self.scratch / f"{name}.log")
        try:
            yield run, first_line(run.process, seconds=60).removeprefix("ready sql=")
        finally:
            end(run.process)

    def _bids(self, workload: Workload) -> int:
        return int(workload.bids * self.options.scale)

    async def _topics(self, workload: Workload) -> dict[str, str]:
        """Return the topic of each source, after writing those that are missing."""
        bids, topics = self._bids(workload), {}
        sources = {"bids": self.source.bid_records, "auctions": self.source.auction_records}
        for source in sources if workload.reads_auctions else ["bids"]:
            topics[source] = topic = f"{source}-{bids}-{workload.partitions}"
            if topic not in self.written:
                self.written.add(topic)
                await self.admin.create_topic(topic, partitions=workload.partitions)
                await self._write(topic, sources[source](bids))
        return topics

    async def _write(self, topic: str, chunks: Iterable[Columns]) -> None:
        for delivery in [await self.producer.send_columns(topic, *chunk) for chunk in chunks]:
            await delivery

    async def _offsets(self, result: str) -> dict[tuple[str, int], int]:
        """Return the committed offsets of the query that writes a topic."""
        try:
            groups = [group.group_id for group in await self.admin.list_groups() if result in group.group_id]
            offsets = await self.admin.group_offsets(groups[0]) if groups else {}
        except KafkaError:  # The coordinator is not ready yet.
            return {}
        return {
            (partition.topic, partition.partition): committed.offset
            for partition, committed in offsets.items()
            if isinstance(committed, OffsetAndMetadata)
        }

    async def _committed(self, result: str) -> int:
        return sum(offset for (topic, _), offset in (await self._offsets(result)).items() if result not in topic)

    async def _lags_on_repartitions(self, result: str) -> bool:
        committed = await self._offsets(result)
        for topic in await self.admin.list_topics():
            if result in topic.name and topic.name.endswith("-repartition"):
                for number, (_, end_offset) in (await self.admin.offsets(topic)).items():
                    if committed.get((topic.name, number), 0) < end_offset - 1:  # A transaction ends with a marker.
                        return True
        return False


def _execute(url: str, statements: str) -> None:
    ask(f"{url}/ksql", {"ksql": statements, "streamsProperties": {"auto.offset.reset": "earliest"}})


@contextmanager
def _created(url: str, workload: Workload, topics: dict[str, str], result: str) -> Iterator[None]:
    """Start a query, and drop its result afterwards: the next server would resume it."""
    _execute(url, ottla_statements(workload, topics, result))
    try:
        yield
    finally:
        _execute(url, f"DROP {workload.ottla.split()[0]} `{result}`;")


def _pull_latencies(url: str, table: str, counts: dict[str, range], seconds: float) -> list[float]:
    """Return the milliseconds of each pull query, from the time at which it was due. Check their results."""
    bidders = list(counts)
    ask(f"{url}/query", {"ksql": f"SELECT n FROM `{table}` WHERE bidder = '';"})  # It waits for a new query's state.
    began = time.monotonic() + 0.1

    def client(first: int) -> list[float]:
        latencies = []
        with closing(HTTPConnection(url.removeprefix("http://"), timeout=60)) as connection:
            for number in range(first, int(seconds * PULLS_PER_SECOND), PULL_CLIENTS):
                due, bidder = began + number / PULLS_PER_SECOND, bidders[number * 7 % len(bidders)]
                time.sleep(max(0.0, due - time.monotonic()))
                body = json.dumps({"ksql": f"SELECT n FROM `{table}` WHERE bidder = '{bidder}';"})
                connection.request("POST", "/query", body.encode(), {"Content-Type": "application/json"})
                response = connection.getresponse().read()
                latencies.append(1000 * (time.monotonic() - due))
                match json.loads(response):
                    case [_, {"row": {"columns": [count]}}] if count in counts[bidder]:
                        pass
                    case _:
                        raise RunFailed(f"the result of a pull query is wrong: {response!r}")
        return latencies

    with ThreadPoolExecutor(PULL_CLIENTS) as clients:
        return [latency for latencies in clients.map(client, range(PULL_CLIENTS)) for latency in latencies]


async def measure(benchmark: Benchmark) -> bool:
    """Run the workloads and print them. Return whether all runs succeeded."""
    succeeded = True
    versions = {"Flink": oracle.FLINK_VERSION, "Java": java_version()} if "flink" in benchmark.options.engines else {}
    print(HEADER)
    # The idle queries come last: they are not dropped.
    for name in sorted(benchmark.options.workloads, key=lambda name: name == "idle"):
        try:
            if name in WORKLOADS:
                report(name, await benchmark.throughput(name), benchmark.samples)
            else:
                print(name, flush=True)
                await (benchmark.pull() if name == "pull" else benchmark.idle())
        except RunFailed as failure:
            print(f"{name} failed: {failure}", file=sys.stderr)
            succeeded = False
        benchmark.samples.save(benchmark.options.save, versions)
    return succeeded


def parse_arguments() -> argparse.Namespace:
    workloads = [*WORKLOADS, "pull", "idle"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=workloads, default=workloads)
    parser.add_argument("--engines", nargs="+", choices=ENGINES, default=ENGINES)
    parser.add_argument("--rounds", type=int, default=1, help="how often each engine is started")
    parser.add_argument("--periods", type=int, default=1, help="the consecutive measurements after each warm-up")
    add_earlier_option(parser)
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the length of each input")
    add_save_option(parser)
    add_warm_up_options(parser)
    parser.add_argument("--seconds", type=float, default=5.0, help="the length of the measurements of pull and idle")
    parser.add_argument("--commit-interval-ms", type=int, default=1_000)
    parser.add_argument("--java-heap", default="1g", help="the -Xmx of Flink")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    return parser.parse_args()


async def run_benchmark(options: argparse.Namespace, scratch: Path) -> bool:
    records = int(max(workload.bids for workload in WORKLOADS.values()) * options.scale)
    with running_broker(options.cluster, scratch) as node:
        async with Admin(node.bootstrap) as admin, Producer(node.bootstrap) as producer:
            benchmark = Benchmark(
                options=options,
                bootstrap=node.bootstrap,
                broker_pid=node.pid,
                admin=admin,
                producer=producer,
                scratch=scratch,
                source=Input(records, start_ms=int(time.time() * 1000) - records),
            )
            return await measure(benchmark)


if __name__ == "__main__":
    sys.exit(exit_status(partial(run_benchmark, parse_arguments())))
