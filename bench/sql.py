"""Ottla's SQL server beside Flink SQL: one broker, one run, the same input.

    python bench/sql.py [--workloads filter join ...] [--engines ottla ottla-base flink] [--rounds 1] [--earlier DIR]

Each query (sql_workloads.py) runs alone, in a new engine: `ottla sql start`, exactly once and with its state on disk;
or Flink with one slot, at least once, with its state on the heap, object reuse and mini-batches.
`ottla-base` is Ottla without the extra `analytics`, so that it works off its backlog row by row.
All commit at the same interval. After a run, all its results are compared with those computed from the input.

    filter                a filter that keeps half of the records, and a projection
    group-by, group-by-6  COUNT and SUM by a value column with 10,000 keys, on one partition and on six
    group-by-avro         Ottla: the same on one partition, with the input in Avro
    latest                LATEST_BY_OFFSET by that column; Ottla writes every version, for later joins
    window                COUNT and MAX by that column and tumbling window, with final results
    join                  an inner join of two streams within 10 seconds
    pull                  Ottla: pull queries by key, 200 a second, while a filter and a GROUP BY work off a backlog:
                          on a third table, and on that of the GROUP BY
    idle                  Ottla: 200 persistent queries without input, half of them aggregations; the rounds are
                          consecutive periods of one server

The engines are warmed up as in bench/streams.py, and take turns (turns.py); --earlier has a broker of its own. A
rate is that of the committed input, between two commits that are at least --seconds apart. Each engine has a copy of
the input, which is extended before each turn, and finishes it after the last. CPU time and peak resident memory are
those of all processes of the engine; the JVM's memory depends on --java-heap. "results" is the number of records
written for each one read.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from http.client import HTTPConnection
from math import ceil
from pathlib import Path

import msgspec

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from harness.clusters import ottla_command  # noqa: E402
from harness.processes import end, first_line, usage  # noqa: E402
from harness.services import serving  # noqa: E402
from harness.started import ask  # noqa: E402
from ottla.client import Admin, Consumer, KafkaError, OffsetAndMetadata, Producer, TopicMetadata  # noqa: E402
from ottla.formats import AvroSerializer, avro_schema_of  # noqa: E402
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
    report,
    report_latencies,
    running_broker,
)
from sql_workloads import (  # noqa: E402
    BLOCK_BIDS,
    WORKLOADS,
    Bid,
    Columns,
    Input,
    Row,
    Serialize,
    Workload,
    auctions_of,
    flink_statements,
    ottla_statements,
)
from turns import SUSPENDED_MS_MAX, Engine, take_turns  # noqa: E402

BASE = "ottla-base"
ENGINES = ("ottla", BASE, "flink")
WITHOUT_EXTRA = "import sys\n\nsys.modules['pyarrow'] = None\n"
"""The ``sitecustomize`` with which a server and its workers find no pyarrow."""
PULLS_PER_SECOND = 200
PULL_CLIENTS = 20
PULL_BACKLOG_REPEATS = 80
"""How often the backlog of the busy queries repeats the input of the pulled table, before ``--scale``."""
IDLE_QUERIES = 200
IDLE_REPORT = (
    "  {queries} queries: {megabytes_per_query:.2f} MB each; "
    "together {core_percent:.1f}% of a core, and {broker_core_percent:.1f}% in the broker"
)
LATE_RESULTS_SECONDS = 30.0
"""How long the check waits for missing results."""
INPUT_AGE_MS = 6 * 3_600_000
"""The age of the first bid. It leaves room for 200 million before their timestamps are in the future."""
TIMEOUTS = ("session.timeout.ms", "transaction.timeout.ms", "request.timeout.ms", "ottla.services.worker.timeout.ms")


@dataclass(slots=True)
class Feed:
    """The input of one query."""

    producer: Producer
    source: Input
    topics: dict[str, str]
    """The topic of each source."""
    avro: Serialize | None
    blocks: int = 0

    @property
    def bids(self) -> int:
        return self.blocks * BLOCK_BIDS

    def records_with(self, bids: int) -> int:
        """Return the number of some bids together with their auctions, if the query reads those."""
        return bids + auctions_of(bids) if "auctions" in self.topics else bids

    async def extend(self, bids: int) -> int:
        """Write blocks until there are at least so many bids. Return their number."""
        added = range(self.blocks, ceil(bids / BLOCK_BIDS))
        has_auctions = "auctions" in self.topics
        if has_auctions:
            await _write(self.producer, self.topics["auctions"], map(self.source.auction_records, added))
        chunks = (self.source.bid_records(block, new_auctions=has_auctions, avro=self.avro) for block in added)
        await _write(self.producer, self.topics["bids"], chunks)
        self.blocks += len(added)
        return self.bids


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    options: argparse.Namespace
    bootstrap: str
    broker_pid: int
    registry_url: str | None
    admin: Admin
    producer: Producer
    scratch: Path
    samples: Samples
    source: Input
    checkout: Path | None = None
    """The release that is measured, if it is not this one."""
    earlier: Benchmark | None = None
    """The same for ``--earlier``, on another broker: two SQL servers on one broker would share their queries."""
    base: Benchmark | None = None
    """The same for the engine without the extra."""

    @property
    def engine(self) -> str:
        return "ottla" if self.checkout is None else EARLIER

    @property
    def releases(self) -> list[Benchmark]:
        return [self] if self.earlier is None else [self, self.earlier]

    async def throughput(self, query: str) -> dict[str, list[Result]]:
        """Run a query in each engine."""
        benchmarks = dict.fromkeys(self.options.engines, self)
        if WORKLOADS[query].value_format != "JSON":
            benchmarks.pop("flink", None)
        if self.base is not None:
            benchmarks[BASE] = self.base
        if self.earlier is not None:
            benchmarks[EARLIER] = self.earlier
        try:
            return await self._compare(query, benchmarks)
        finally:
            for benchmark in benchmarks.values():
                await benchmark._delete_topics_of(query)

    async def _compare(self, query: str, benchmarks: dict[str, Benchmark]) -> dict[str, list[Result]]:
        """Run a query in the engines with these names, which take turns."""
        workload = WORKLOADS[query]
        per_second = workload.bids_per_second * self.options.scale
        per_commit = per_second * self.options.commit_interval_ms / 1000
        engines: dict[str, Engine] = {}
        feeds: dict[str, Feed] = {}
        with ExitStack() as running:
            # Flink goes first, so that no engine is suspended during its long warm-up.
            for name in sorted(benchmarks, key=lambda name: name != "flink"):
                benchmark = benchmarks[name]
                start = benchmark._flink if name == "flink" else benchmark._ottla
                result = f"{name}-{query}-result"
                sources = ["bids", "auctions"] if workload.reads_auctions else ["bids"]
                topics = {source: f"{name}-{query}-{source}" for source in sources}
                for topic in (result, *topics.values()):
                    await benchmark.admin.create_topic(topic, partitions=workload.partitions)
                avro = benchmark._avro(topics["bids"]) if workload.value_format == "AVRO" else None
                feeds[name] = Feed(benchmark.producer, self.source, topics, avro)
                await feeds[name].extend(ceil(5 * per_commit))
                run = running.enter_context(start(workload, topics, result))
                running.callback(run.resume)
                engines[name] = Engine(
                    run=run,
                    committed=partial(benchmark._committed, result),
                    supply=feeds[name].extend,
                    per_second=per_second,
                    per_commit=per_commit,
                )
                await engines[name].warm_up(self.options)
            await take_turns(engines.values(), self.options)
            return {name: await benchmarks[name]._finish(engines[name], feeds[name], workload) for name in benchmarks}

    def _avro(self, topic: str) -> Serialize:
        assert self.registry_url is not None
        return AvroSerializer(self.registry_url, avro_schema_of(Bid)).for_topic(topic, "value")

    async def _delete_topics_of(self, query: str) -> None:
        names = [topic.name for topic in await self.admin.list_topics()]
        await self.admin.delete_topics([name for name in names if f"-{query}-" in name])

    async def pull(self) -> None:
        grouping, seconds = WORKLOADS["group-by"], self.options.seconds
        chunks, repeats = [self.source.bid_records(0)], int(PULL_BACKLOG_REPEATS * self.options.scale)
        for topic, times in (("few-bids", 1), ("many-bids", repeats)):
            await self.admin.create_topic(topic, partitions=1)
            await _write(self.producer, topic, chunks * times)
        counts = {row[0]: row[1] for row in grouping.results(self.source, 1)}
        final = {bidder: range(count, count + 1) for bidder, count in counts.items()}
        growing = {bidder: range(1, count * repeats + 1) for bidder, count in counts.items()}
        with self._server("pull") as (run, url), _created(url, grouping, {"bids": "few-bids"}, "pulled"):
            await run.next_commit(partial(self._committed, "pulled"), BLOCK_BIDS - 1)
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
                    if max([await self._committed(name) for name in busy]) >= BLOCK_BIDS * repeats:
                        raise RunFailed("a busy query finished too early: raise --scale or lower --seconds")
                report_latencies(situation, latencies)

    async def idle(self) -> None:
        await self.admin.create_topic("quiet", partitions=1)
        keys, values, timestamps = self.source.bid_records(0)
        await _write(self.producer, "quiet", [(keys[:10], values[:10], timestamps[:10])])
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
                self.samples.add("idle", self.engine, metrics)
                print(IDLE_REPORT.format(**metrics), flush=True)

    async def _start_idle_queries(self, run: Run, url: str, numbers: range) -> None:
        queries = {f"idle-{number:03}": WORKLOADS["filter" if number % 2 else "group-by"] for number in numbers}
        for name, workload in queries.items():
            _execute(url, ottla_statements(workload, {"bids": "quiet"}, name))
        for name in queries:
            await run.next_commit(partial(self._committed, name), 9)

    async def _finish(self, engine: Engine, feed: Feed, workload: Workload) -> list[Result]:
        """Let an engine process the rest of its input, check all its results, and return its rounds."""
        run = engine.run
        run.resume()
        if await self._repartitions(run.name):
            last = await run.next_commit(engine.committed, feed.bids - 1)
            while await self._lags_on_repartitions(run.name):
                run.check()
                await asyncio.sleep(POLL_SECONDS)
            # The rounds pay for the work that they have left in the repartition topics.
            draining = run.progress(feed.bids).since(last)
            engine.rounds = [turn.with_share_of(draining, feed.bids) for turn in engine.rounds]
        engine.rounds = [replace(turn, records=feed.records_with(turn.records)) for turn in engine.rounds]
        written = await self._check_results(run.name, workload, digest(workload.results(self.source, feed.blocks)))
        return engine.results(written / feed.records_with(feed.bids))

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
    def _ottla(self, workload: Workload, topics: dict[str, str], result: str) -> Iterator[Run]:
        settings = [f"{timeout}={SUSPENDED_MS_MAX}" for timeout in TIMEOUTS]
        settings.append(f"ksql.streams.commit.interval.ms={self.options.commit_interval_ms}")
        with self._server(result, *settings) as (run, url), _created(url, workload, topics, result):
            yield run

    @contextmanager
    def _server(self, name: str, *settings: str) -> Iterator[tuple[Run, str]]:
        command = [*ottla_command(), "sql", "start", "-b", self.bootstrap, "--port", "0"]
        for setting in (f"ksql.streams.state.dir={self.scratch / name}", *settings):
            command += ["-c", setting]
        if self.registry_url is not None:
            command += ["-X", f"schema.registry.url={self.registry_url}"]
        if self.checkout is not None:
            command = in_checkout(self.checkout, command)
        elif name.startswith(BASE):
            (self.scratch / "sitecustomize.py").write_text(WITHOUT_EXTRA)
            command = ["env", f"PYTHONPATH={self.scratch}", *command]
        run = Run(name, command, self.scratch / f"{name}.log")
        try:
            yield run, first_line(run.process, seconds=60).removeprefix("ready sql=")
        finally:
            end(run.process)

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
        """Return the committed bids. Flink reads auctions far ahead, and commits them at other moments."""
        offsets = (await self._offsets(result)).items()
        return sum(offset for (topic, _), offset in offsets if result not in topic and not topic.endswith("-auctions"))

    async def _repartitions(self, result: str) -> list[TopicMetadata]:
        topics = await self.admin.list_topics()
        return [topic for topic in topics if result in topic.name and topic.name.endswith("-repartition")]

    async def _lags_on_repartitions(self, result: str) -> bool:
        committed = await self._offsets(result)
        for topic in await self._repartitions(result):
            for number, (_, end_offset) in (await self.admin.offsets(topic)).items():
                if committed.get((topic.name, number), 0) < end_offset - 1:  # A transaction ends with a marker.
                    return True
        return False


async def _write(producer: Producer, topic: str, chunks: Iterable[Columns]) -> None:
    for delivery in [await producer.send_columns(topic, *chunk) for chunk in chunks]:
        await delivery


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
                for release in benchmark.releases:
                    print(name if release is benchmark else f"{name}, {EARLIER}", flush=True)
                    await (release.pull() if name == "pull" else release.idle())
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
    parser.add_argument("--rounds", type=int, default=1, help="how often each engine is measured")
    add_earlier_option(parser)
    parser.add_argument(
        "--scale", type=float, default=1.0, help="a factor for the first input, and the backlog of pull"
    )
    add_save_option(parser)
    add_warm_up_options(parser)
    parser.add_argument("--seconds", type=float, default=5.0, help="the length of a measurement")
    parser.add_argument("--commit-interval-ms", type=int, default=1_000)
    parser.add_argument("--java-heap", default="1g", help="the -Xmx of Flink")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    return parser.parse_args()


async def run_benchmark(options: argparse.Namespace, scratch: Path) -> bool:
    samples = Samples()
    source = Input(start_ms=int(time.time() * 1000) - INPUT_AGE_MS)
    async with AsyncExitStack() as running:

        async def on_new_broker(directory: Path) -> Benchmark:
            directory.mkdir()
            node = running.enter_context(running_broker(options.cluster, directory))
            registry_url = None
            if "group-by-avro" in options.workloads:
                registry_url = running.enter_context(serving("registry", node.bootstrap, directory)).url
            return Benchmark(
                options=options,
                bootstrap=node.bootstrap,
                broker_pid=node.pid,
                registry_url=registry_url,
                admin=await running.enter_async_context(Admin(node.bootstrap)),
                producer=await running.enter_async_context(Producer(node.bootstrap)),
                scratch=directory,
                samples=samples,
                source=source,
            )

        benchmark = await on_new_broker(scratch / "current")
        if BASE in options.engines:
            benchmark = replace(benchmark, base=await on_new_broker(scratch / BASE))
        if options.earlier is not None:
            earlier = replace(await on_new_broker(scratch / EARLIER), checkout=options.earlier)
            benchmark = replace(benchmark, earlier=earlier)
        return await measure(benchmark)


if __name__ == "__main__":
    sys.exit(exit_status(partial(run_benchmark, parse_arguments())))
