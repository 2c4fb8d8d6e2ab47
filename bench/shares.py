"""Share groups on Ottla and on Apache Kafka, with 1 and 20 consumers: `python bench/shares.py --rounds 3`.

The consumers are confluent-kafka's with default settings, one thread each. In every round a new group accepts a
backlog of 100 B records in six partitions. The measurement begins --warm-up seconds after each consumer has had
records. Afterwards the group's lag must have fallen by exactly the number of records received. Apache Kafka first runs
unmeasured rounds for its JIT compiler.

Only acknowledgements are written. "apache-sync" has `flush.messages=1` on `__share_group_state`, and so the durability
of "ottla-default"; "ottla-never" has that of "apache". The brokers take turns, with another one first in each round.

`--clients asyncio threads` measures `ShareConsumer.run` instead, with a process for each consumer (share_worker.py).
With --earlier, that release's workers run on its broker.
"""

from __future__ import annotations

import argparse
import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from confluent_kafka import ShareConsumer

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "tests"), str(HERE.parent / "tools")]

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from compare import render  # noqa: E402
from harness import names  # noqa: E402
from harness.processes import wait_until  # noqa: E402
from harness.raw import build_batch, retry  # noqa: E402
from harness.wire import send  # noqa: E402
from loads import Throughput  # noqa: E402
from measure import APACHE_SYNC, EARLIER, PARTITIONS, PRODUCE_KINDS, Bench, Values  # noqa: E402
from ottla.client import ConfigResource  # noqa: E402
from ottla.client.sync import Admin  # noqa: E402
from ottla.operations.errors import raise_first  # noqa: E402
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData  # noqa: E402
from runs import RunFailed, add_earlier_option, add_warm_up_options, in_checkout, wait_for_jit  # noqa: E402

TOPIC = "jobs"
STATE_TOPIC = ConfigResource("topic", "__share_group_state")
RECORD_BYTES = 100
BATCH_RECORDS = 150
"""About 16 KB, the default of Java's producer. A broker hands out whole batches."""
PRODUCE_VERSION = 9
CLIENTS = ("confluent", "asyncio", "threads")
QUICK_JOIN = {
    "group.share.min.heartbeat.interval.ms": "250",
    "group.share.heartbeat.interval.ms": "250",
    "group.share.assignment.interval.ms": "0",
}


class Consumers:
    """The members of one group. A poll accepts the records of the one before."""

    def __init__(self, bootstrap: str, group: str, count: int) -> None:
        self.received = [0] * count
        self._config = {"bootstrap.servers": bootstrap, "group.id": group, "log_level": 3}
        self._stopping = threading.Event()
        self._threads: list[Future[None]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        """Consume during the block, which begins when every member has had records."""
        with ThreadPoolExecutor(len(self.received)) as pool, ExitStack() as stack:
            stack.callback(self._stopping.set)
            self._threads = [pool.submit(self._consume, number) for number in range(len(self.received))]
            wait_until(self._all_receive, seconds=60, what="records at every consumer")
            yield
        for thread in self._threads:
            thread.result()

    def load(self, seconds: float) -> Throughput:
        began = time.monotonic()
        before = sum(self.received)
        time.sleep(seconds)
        return Throughput(records=sum(self.received) - before, seconds=time.monotonic() - began)

    def _all_receive(self) -> bool:
        for thread in filter(Future.done, self._threads):
            thread.result()
        return all(self.received)

    def _consume(self, number: int) -> None:
        with ShareConsumer(self._config) as consumer:
            consumer.subscribe([TOPIC])
            while not self._stopping.is_set():
                self.received[number] += len(consumer.poll(0.2))
            if errors := [error for error in consumer.commit_sync().values() if error is not None]:
                raise errors[0]


class Workers:
    """As `Consumers`, with a process for each member."""

    def __init__(self, command: list[str], count: int) -> None:
        self.received = [0] * count
        self._command = command
        self._processes: list[subprocess.Popen[str]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        with ExitStack() as stack:
            for _ in self.received:
                process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
                self._processes.append(stack.enter_context(process))
                stack.callback(process.kill)
            wait_until(lambda: all(self._counts()), seconds=60, what="jobs at every worker")
            yield
            self.received = [int(process.communicate(timeout=60)[0]) for process in self._processes]

    def load(self, seconds: float) -> Throughput:
        before = sum(self._counts())
        began = time.monotonic()
        time.sleep(seconds)
        return Throughput(records=sum(self._counts()) - before, seconds=time.monotonic() - began)

    def _counts(self) -> list[int]:
        for process in self._processes:
            print(file=process.stdin, flush=True)
        return [int(process.stdout.readline()) for process in self._processes]


def members(bench: Bench, kind: str, client: str, group: str, count: int) -> Consumers | Workers:
    bootstrap = bench.node(kind).bootstrap
    if client == "confluent":
        return Consumers(bootstrap, group, count)
    command = [sys.executable, str(HERE / "share_worker.py"), client, bootstrap, TOPIC, group]
    return Workers(in_checkout(bench.earlier if kind in EARLIER.values() else HERE.parent, command), count)


def start(bench: Bench, kind: str, records: int) -> None:
    """Start a node, and write the backlog."""
    node = bench.nodes[kind] = bench.make(kind, kind)
    node.config |= QUICK_JOIN
    node.start()
    # A producer would take longer to build the batches than the consumers take to read them.
    batch = build_batch([b"x" * RECORD_BYTES] * BATCH_RECORDS)
    batches = [PartitionProduceData(index=number, records=batch) for number in range(PARTITIONS)]
    request = ProduceRequest(acks=0, topic_data=[TopicProduceData(name=TOPIC, partition_data=batches)])
    with node.connect(timeout=120) as connection:
        connection.create_topic(TOPIC, PARTITIONS)
        for number in range(PARTITIONS):
            retry(partial(connection.end_offset, TOPIC, number))
        for number in range(records // (PARTITIONS * BATCH_RECORDS)):
            send(connection, request, PRODUCE_VERSION, number)
        # The answer to this comes after all earlier requests have been handled.
        connection.produce(TOPIC, 0, batch)


def measure(bench: Bench, kind: str, *, count: int, client: str = "confluent") -> Values:
    """Measure a new group with `count` consumers. Raises `RunFailed` if the broker counts other records."""
    bootstrap = bench.node(kind).bootstrap
    group = names.unique("workers")
    consumers = members(bench, kind, client, group, count)
    with Admin(bootstrap) as admin:
        raise_first(admin.alter_configs({ConfigResource("group", group): {"share.auto.offset.reset": "earliest"}}))
        with consumers.running():
            if kind.startswith("apache"):
                flush = {"flush.messages": "1" if kind == APACHE_SYNC else None}
                raise_first(admin.alter_configs({STATE_TOPIC: flush}))
            values = bench.measure(kind, consumers.load, size=RECORD_BYTES)
        (topic,) = admin.describe_topics([TOPIC])
        records = sum(end for _, end in admin.offsets(topic).values())
        lags = [progress.lag for progress in admin.share_group_offsets(group).values()]
    if not all(lags):
        raise RunFailed(f"{kind}: a partition was not read, or ran out of records (raise --records): lag {lags}")
    if sum(consumers.received) != records - sum(lags):
        raise RunFailed(f"{kind}: {sum(consumers.received):,} records received, {records - sum(lags):,} accepted")
    return values


def run(bench: Bench, options: argparse.Namespace, samples: Samples) -> None:
    kinds = options.kinds
    for kind in dict.fromkeys("apache" if kind == APACHE_SYNC else kind for kind in kinds):
        start(bench, kind, options.records)
    os.sync()
    versions = {"librdkafka": bench.native.version}
    if "apache" in bench.nodes:
        versions |= {"Apache Kafka": oracle.KAFKA_VERSION, "Java": java_version()}
        _warm_up_jvm(bench, options)
    for number in range(options.rounds):
        first = number % len(kinds)
        for client, count in itertools.product(options.clients, options.consumers):
            line = f"consumers: {count}" if client == "confluent" else f"{client} workers: {count}"
            for kind in (*kinds[first:], *kinds[:first]):
                values = measure(bench, kind, count=count, client=client)
                print(f"{line:22}{kind:16}{values['records_per_second']:12,.0f} records/s", flush=True)
                samples.add(line, kind, values)
                samples.save(options.save, versions)


def _warm_up_jvm(bench: Bench, options: argparse.Namespace) -> None:
    """Repeat rounds that do not count. A single group would run out of records before the JVM is warm."""
    counts = itertools.cycle(options.consumers)

    def work() -> None:
        measure(bench, "apache", count=next(counts))

    wait_for_jit(work, [bench.node("apache").pid], options.warm_up_max)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10, help="the length of a round")
    parser.add_argument("--records", type=int, default=18_000_000, help="the backlog, which must outlast a round")
    parser.add_argument("--consumers", type=int, nargs="+", default=[1, 20])
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS[:1])
    parser.add_argument("--kinds", nargs="+", choices=(*PRODUCE_KINDS, *EARLIER.values()), help="(default: all)")
    add_earlier_option(parser)
    add_warm_up_options(parser, seconds=0.5)
    add_save_option(parser)
    options = parser.parse_args()
    options.kinds = options.kinds or [*PRODUCE_KINDS, *(EARLIER.values() if options.earlier else ())]
    if not options.earlier and any(kind in EARLIER.values() for kind in options.kinds):
        parser.error("--earlier says where the earlier version is")
    samples = Samples()
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as scratch:
        bench = Bench(
            Path(scratch),
            scale=1,
            seconds=options.seconds,
            warm_up_seconds=options.warm_up,
            warm_up_seconds_max=0,
            earlier=options.earlier,
        )
        with closing(bench):
            run(bench, options, samples)
    print(render(samples.values))


if __name__ == "__main__":
    main()
