"""Stream processing by Ottla, Kafka Streams and quixstreams: one broker, one run, the same input.

    python bench/streams.py [--workloads count join ...] [--engines ottla kafka-streams] [--rounds 1] [--earlier DIR]

Each application (streams_applications/) is one process with one processing thread. It reads JSON records from four
partitions and writes its results exactly once. All have the same commit interval and timeouts, and otherwise defaults.
After a run, its results are compared with those computed from the input that it has committed (streams_workloads.py).

    count, window    a count by key, and by key and 5-minute window; updates may be coalesced
    *-updates        the same with one result for each record (Kafka Streams: with the record cache off)
    aggregate        a count and a sum by key, through a function that returns a JSON object
    join             a stream-table join (quixstreams: join_asof)
    stateless        a map, and a filter that keeps half of the records
    restore          the changelog of a count into an empty state directory

The engines are warmed up once, and take turns (turns.py). Rates are those of the committed offsets, between two commits
that are at least --seconds apart. The warm-up lasts --warm-up seconds and is repeated until the JVM's compiler threads
take under 5% of the CPU time, or until --warm-up-max. "JIT" is their share during the measurement. CPU time and peak
resident memory are those of the whole process; the JVM's memory depends on --java-heap. "results" is the number of
records written for each one read.

A restore happens once in a process, so it gets no warm-up. It is timed from the launch to the first results, which
are checked, less the same time with a nearly empty changelog.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from pathlib import Path

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from harness.processes import end  # noqa: E402
from ottla.client import Admin, Consumer, KafkaError, Producer, TopicPartition  # noqa: E402
from runs import (  # noqa: E402
    EARLIER,
    HEADER,
    Progress,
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
    running_broker,
)
from streams_workloads import EVENT, PARTITIONS, Input, Output  # noqa: E402
from turns import Engine, take_turns  # noqa: E402

APPLICATIONS = HERE / "streams_applications"
QUIXSTREAMS = "quixstreams==3.28.1"
ENGINES = ("ottla", "kafka-streams", "quixstreams")
# quixstreams cannot coalesce updates, and its changelogs have a format of their own.
WORKLOADS = {
    "count": ENGINES[:2],
    "aggregate": ENGINES[:2],
    "window": ENGINES[:2],
    "join": ENGINES,
    "count-updates": ENGINES,
    "window-updates": ENGINES,
    "stateless": ENGINES,
    "restore": ENGINES[:2],
}
PROBES = 100
"""The number of keys that are counted once more after a restore. They fall into all partitions."""
STORED_COUNT = 41
RESTORE_COMMIT_INTERVAL_MS = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    options: argparse.Namespace
    commands: dict[str, list[str]]
    bootstrap: str
    admin: Admin
    producer: Producer
    scratch: Path
    source: Input
    samples: Samples = field(default_factory=Samples)

    async def write_input(self) -> None:
        """Write a user for each key, and then events with random keys."""
        await self._create("users", "events")
        users = [(key, b'{"name":"%s"}' % key) for key in self.source.users]
        deliveries = [await self.producer.send_many("users", users, timestamp_ms=self.source.start_ms - 1)]
        for partition in range(PARTITIONS):
            chunks = self.source.chunks(partition)
            deliveries += [await self.producer.send_columns("events", *chunk, partition=partition) for chunk in chunks]
        for delivery in deliveries:
            await delivery

    async def throughput(self, workload: str, names: list[str]) -> dict[str, list[Result]]:
        """Run a workload in the engines with these names, which take turns."""

        async def whole_input(_: int) -> int:
            return self.options.records

        engines: dict[str, Engine] = {}
        with ExitStack() as running:
            # The JVM goes first, so that no engine is suspended during its long warm-up.
            for name in sorted(names, key=lambda name: name != "kafka-streams"):
                application = f"{name}-{workload}"
                await self._create(f"{application}-output")
                run = running.enter_context(self._running(name, workload, application, self.options.commit_interval_ms))
                engines[name] = Engine(run=run, committed=partial(self._committed, application), supply=whole_input)
                await engines[name].warm_up(self.options)
            await take_turns(engines.values(), self.options)
        results = {}
        for name in names:
            engine = engines[name]
            await self._check_results(workload, engine.run.name)
            results[name] = engine.results(await self._written(f"{engine.run.name}-output") / await engine.committed())
        return results

    async def restores(self, engines: list[str]) -> dict[str, list[Result]]:
        """Restore in a new process for each round, with the engines in alternating order."""
        results: dict[str, list[Result]] = defaultdict(list)
        for number in range(self.options.rounds):
            for engine in reversed(engines) if number % 2 else engines:
                name = f"{engine}-restore-{number}"
                results[engine].append(await self.restore(engine, name))
                await self.delete_topics(name)
        return results

    async def restore(self, engine: str, name: str) -> Result:
        empty, _ = await self._restored(engine, f"{name}-empty", PROBES)
        full, peak_megabytes = await self._restored(engine, name, self.options.restore_keys)
        measured = full.since(empty)
        if min(measured.seconds, measured.cpu_seconds) <= 0:
            raise RunFailed("the restore is too short to measure: raise --restore-keys")
        return Result.of(
            measured,
            peak_megabytes=peak_megabytes,
            results_per_record=0,
            start_up_seconds=empty.seconds,
            warm_up_seconds=0,
        )

    async def delete_topics(self, name: str) -> None:
        """Delete what an application wrote, so that the next one has the same disk space and page cache."""
        await self.admin.delete_topics([topic.name for topic in await self.admin.list_topics() if name in topic.name])

    async def _check_results(self, workload: str, name: str) -> None:
        """Raise ``RunFailed`` unless a stopped application has written exactly the results of its committed input."""
        output = Output(workload)
        async with self._consumer(f"{name}-output") as consumer:
            while batches := await consumer.poll(2.0):
                for batch in batches:
                    output.add(zip(batch.keys, batch.values, strict=True))
        offsets = await self._offsets(name)
        results = (self.source.results(workload, partition, offset) for partition, offset in offsets.items())
        expected = digest(chain.from_iterable(results))
        if (found := output.digest()) != expected:
            raise RunFailed(f"the results of {name} are wrong: {found[0]:,} rows, and {expected[0]:,} are expected")

    def _consumer(self, topic: str) -> Consumer[bytes, bytes]:
        return Consumer(self.bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed")

    async def _restored(self, engine: str, name: str, keys: int) -> tuple[Progress, float]:
        """Return the time until an application has continued the counts at the end of a changelog, and its memory."""
        changelog, output = f"{name}-counts-changelog", f"{name}-output"
        await self._create(f"{name}-input", output)
        await self.admin.create_topic(changelog, partitions=PARTITIONS, config={"cleanup.policy": "compact"})
        stored = STORED_COUNT.to_bytes(8, "big")
        await (await self.producer.send_many(changelog, ((b"user%d" % number, stored) for number in range(keys))))
        probes = [(b"user%d" % number, EVENT % number) for number in range(keys - PROBES, keys)]
        await (await self.producer.send_many(f"{name}-input", probes))
        counts: list[int] = []
        async with self._consumer(output) as consumer:
            with self._running(engine, "restore", name, RESTORE_COMMIT_INTERVAL_MS) as run:
                while len(counts) < PROBES:
                    records = await consumer.get_many(PROBES, 1.0)
                    counts += [int.from_bytes(record.value or b"", "big") for record in records]
                    progress = run.progress(keys)
                if set(counts) != {STORED_COUNT + 1}:
                    raise RunFailed(f"the counts after the restore are wrong: {sorted(set(counts))}")
                return progress, run.peak_megabytes()

    @contextmanager
    def _running(self, engine: str, workload: str, name: str, commit_interval_ms: int) -> Iterator[Run]:
        with tempfile.TemporaryDirectory(dir=self.scratch) as state:
            command = [*self.commands[engine], workload, name, self.bootstrap, state, str(commit_interval_ms)]
            run = Run(name, command, self.scratch / f"{name}.log")
            try:
                yield run
            finally:
                run.resume()
                end(run.process)

    async def _committed(self, group: str) -> int:
        return sum((await self._offsets(group)).values())

    async def _offsets(self, group: str) -> dict[int, int]:
        """Return the committed offsets of the events, by partition."""
        try:
            offsets = await self.admin.group_offsets(group, _partitions("events"))
        except KafkaError:  # The group or its coordinator does not exist yet.
            return {}
        return {key.partition: found.offset for key, found in offsets.items() if not isinstance(found, KafkaError)}

    async def _written(self, topic: str) -> int:
        ends = await self.admin.list_offsets(dict.fromkeys(_partitions(topic), "latest"))
        return sum(listed.offset for listed in ends.values())

    async def _create(self, *topics: str) -> None:
        for topic in topics:
            await self.admin.create_topic(topic, partitions=PARTITIONS)


def _partitions(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, number) for number in range(PARTITIONS)]


async def measure(benchmark: Benchmark) -> bool:
    """Run the workloads and print them. Return whether all runs succeeded."""
    options, succeeded = benchmark.options, True
    if set(options.workloads) != {"restore"}:
        await benchmark.write_input()
    versions = (
        {"Apache Kafka": oracle.KAFKA_VERSION, "Java": java_version()} if "kafka-streams" in options.engines else {}
    )
    print(HEADER)
    for workload in options.workloads:
        engines = [engine for engine in (*WORKLOADS[workload], EARLIER) if engine in benchmark.commands]
        try:
            if workload == "restore":
                results = await benchmark.restores(engines)
            else:
                results = await benchmark.throughput(workload, engines)
            report(workload, results, benchmark.samples)
        except RunFailed as failure:
            print(f"{workload} failed: {failure}", file=sys.stderr)
            succeeded = False
        await benchmark.delete_topics(f"-{workload}-")
        benchmark.samples.save(options.save, versions)
    return succeeded


def command_of(engine: str, options: argparse.Namespace, scratch: Path) -> list[str]:
    """Return the command that runs an engine's applications, after installing what it needs."""
    if engine == "ottla":
        return [sys.executable, str(APPLICATIONS / "with_ottla.py")]
    if engine == "quixstreams":
        return [options.quix or quixstreams_python(), str(APPLICATIONS / "with_quixstreams.py")]
    oracle.libraries()
    class_path = oracle.compiled(APPLICATIONS / "WithKafkaStreams.java")
    return [*java_command(options.java_heap, scratch), "-cp", class_path, "WithKafkaStreams"]


def quixstreams_python() -> str:
    """Return the interpreter of a cached environment with quixstreams, which needs an older confluent-kafka."""
    environment = oracle.cache() / "quixstreams"
    python = environment / "bin" / "python"
    if not python.exists():
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
    subprocess.run([python, "-m", "pip", "install", "-q", "--disable-pip-version-check", QUIXSTREAMS], check=True)
    return str(python)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    parser.add_argument("--engines", nargs="+", choices=ENGINES, default=ENGINES)
    parser.add_argument("--rounds", type=int, default=1, help="how often each engine is measured")
    add_earlier_option(parser)
    parser.add_argument("--records", type=int, default=15_000_000, help="the length of the input")
    parser.add_argument("--keys", type=int, default=10_000, help="the number of keys in the input")
    parser.add_argument("--restore-keys", type=int, default=5_000_000, help="the number of keys in the changelog")
    add_save_option(parser)
    add_warm_up_options(parser)
    parser.add_argument("--seconds", type=float, default=10.0, help="the length of a measurement")
    parser.add_argument("--commit-interval-ms", type=int, default=1_000)
    parser.add_argument("--java-heap", default="256m", help="the -Xmx of Kafka Streams")
    parser.add_argument("--quix", help="an interpreter that has quixstreams; by default one is installed in the cache")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    options = parser.parse_args()
    if options.restore_keys <= PROBES:
        parser.error(f"--restore-keys must be more than {PROBES}")
    return options


async def run_benchmark(options: argparse.Namespace, scratch: Path) -> bool:
    commands = {engine: command_of(engine, options, scratch) for engine in options.engines}
    if options.earlier is not None:
        commands[EARLIER] = in_checkout(options.earlier, command_of("ottla", options, scratch))
    with running_broker(options.cluster, scratch) as node:
        async with Admin(node.bootstrap) as admin, Producer(node.bootstrap) as producer:
            benchmark = Benchmark(
                options=options,
                commands=commands,
                bootstrap=node.bootstrap,
                admin=admin,
                producer=producer,
                scratch=scratch,
                source=Input(options.records, options.keys, start_ms=int(time.time() * 1000) - options.records),
            )
            return await measure(benchmark)


if __name__ == "__main__":
    sys.exit(exit_status(partial(run_benchmark, parse_arguments())))
