"""The measurements: one function for each line of the table, which measures one node of one kind."""

from __future__ import annotations

import itertools
import json
import mmap
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import groups
from harness.clusters import BENCH_SERVER_FLAGS, ApacheNode, OttlaNode, ottla_command
from harness.raw import build_batch, retry
from loads import JavaClient, NativeClient

PARTITIONS = 6
# Apache Kafka and two flush policies of Ottla. "never" gives the same durability as Kafka with one replica.
KINDS = ("apache", "ottla-never", "ottla-default")
# The same with an earlier version of Ottla, if the command line names one.
EARLIER = {"ottla-never": "earlier-never", "ottla-default": "earlier-default"}
# Equal settings for all kinds: Apache Kafka's defaults, and no delay of the first rebalance.
INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "group.initial.rebalance.delay.ms": "0",
}
IDLE_SECONDS = 5.0
PAGE_BYTES = 4096
MEMORY_TOUCHED = 4
"""Bytes of memory for each byte of records: the client's queue, the sockets, the page cache, memory freed late."""
WARM_UP_RECORDS = 1_000_000
Values = dict[str, float]
_topics = itertools.count(1)


@dataclass(slots=True)
class Bench:
    """The nodes under test and the clients. `scale` multiplies the work of each run; `earlier` is another `ottla`."""

    scratch: Path
    scale: float
    earlier: Path | None = None
    native: NativeClient = field(init=False)
    java: JavaClient = field(default_factory=JavaClient)
    nodes: dict[str, ApacheNode | OttlaNode] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.native = NativeClient(self.scratch)

    def make(self, kind: str, name: str) -> ApacheNode | OttlaNode:
        """Return a node of a kind with its own directory, not started."""
        data = self.scratch / name
        if kind == "apache":
            return ApacheNode(data, flags=BENCH_SERVER_FLAGS, config=INTERNAL_TOPICS)
        flush = {"ottla.flush": "never"} if kind.endswith("-never") else {}
        return OttlaNode(data, config={**INTERNAL_TOPICS, **flush}, launcher=self.launcher(kind))

    def launcher(self, kind: str) -> list[str]:
        """Return the `ottla` command of a kind."""
        return [str(self.earlier)] if kind in EARLIER.values() else ottla_command()

    def node(self, kind: str) -> ApacheNode | OttlaNode:
        """Return the long-running node of a kind; start it at the first call."""
        if kind not in self.nodes:
            self.nodes[kind] = self.make(kind, kind)
            self.launch(self.nodes[kind])
            with self.topic(kind) as topic:  # warm up: the first calls of a Java runtime are slow
                count = int(WARM_UP_RECORDS * min(1.0, self.scale))
                address, login = self.access(kind, "librdkafka")
                self.native.produce(address, topic, partitions=PARTITIONS, count=count, size=100, acks="all", **login)
                self.native.consume(address, topic, partitions=PARTITIONS, count=count, **login)
        return self.nodes[kind]

    def launch(self, node: ApacheNode | OttlaNode) -> None:
        """Start a long-running node."""
        node.start()

    def access(self, kind: str, client: str) -> tuple[str, dict[str, str]]:
        """Return the address at which `produce` and `consume` reach a node, and the settings that a client needs."""
        del client
        return self.node(kind).bootstrap, {}

    def close(self) -> None:
        """Stop every node."""
        for node in self.nodes.values():
            node.stop()
        self.nodes.clear()

    @contextmanager
    def topic(self, kind: str, partitions: int = PARTITIONS) -> Iterator[str]:
        """Create a topic, and delete it afterwards to free the disk."""
        from confluent_kafka.admin import AdminClient

        name = f"bench-{next(_topics)}"
        node = self.node(kind)
        with node.connect() as connection:
            connection.create_topic(name, partitions, {"file.delete.delay.ms": "1000"})
            for partition in range(partitions):
                retry(lambda partition=partition: connection.end_offset(name, partition))
        yield name
        admin = AdminClient({"bootstrap.servers": node.bootstrap})
        admin.delete_topics([name])[name].result(30)


def touch_memory(record_bytes: int) -> None:
    """Touch the memory that a run with this many bytes of records needs for buffers and page cache.

    The hypervisor gives memory to a virtual machine at the first access to each page, and takes free pages back. That
    costs 6 us per page here, four times the work of a broker for 4 KB of records, and would distort the comparison.
    """
    with mmap.mmap(-1, MEMORY_TOUCHED * record_bytes) as memory:
        for position in range(0, len(memory), PAGE_BYTES):
            memory[position] = 1


def produce(bench: Bench, kind: str, *, client: str, size: int, acks: str) -> Values:
    """Return records per second, and the broker's CPU seconds per GB of values."""
    count = int(bench.scale * (2_000_000 if size <= 100 else 500_000))
    load = bench.native if client == "librdkafka" else bench.java
    node = bench.node(kind)
    address, login = bench.access(kind, client)
    with bench.topic(kind) as topic:
        touch_memory(count * size)
        before = node.usage().cpu_seconds
        done = load.produce(address, topic, partitions=PARTITIONS, count=count, size=size, acks=acks, **login)
        used = node.usage().cpu_seconds - before
    return {"records_per_second": done.per_second, "cpu_seconds_per_gb": used / (done.records * size / 1e9)}


def consume(bench: Bench, kind: str, *, client: str, size: int) -> Values:
    """Return records per second from the page cache, and the broker's CPU seconds per GB of values."""
    count = int(bench.scale * (2_000_000 if size <= 100 else 500_000))
    load = bench.native if client == "librdkafka" else bench.java
    node = bench.node(kind)
    address, login = bench.access(kind, client)
    with bench.topic(kind) as topic:
        touch_memory(count * size)
        bench.native.produce(node.bootstrap, topic, partitions=PARTITIONS, count=count, size=size, acks="all")
        before = node.usage().cpu_seconds
        done = load.consume(address, topic, partitions=PARTITIONS, count=count, **login)
        used = node.usage().cpu_seconds - before
    return {"records_per_second": done.per_second, "cpu_seconds_per_gb": used / (done.records * size / 1e9)}


def produce_spread(bench: Bench, kind: str, *, partitions: int) -> Values:
    """Return records per second if records of 200 B are spread over many partitions: acks=all, 5 ms of linger time."""
    count = int(bench.scale * 1_000_000)
    node = bench.node(kind)
    queue = {"linger_ms": "5", "queue_buffering_max_messages": "20000"}
    with bench.topic(kind, partitions) as topic:
        touch_memory(count * 200)
        for records in (count // 5, count):  # the first run writes the first batch of each partition
            done = bench.native.produce(
                node.bootstrap, topic, partitions=partitions, count=records, size=200, acks="all", **queue
            )
    return {"records_per_second": done.per_second}


def produce_one_by_one(bench: Bench, kind: str) -> Values:
    """Return the time from sending a record of 100 B to its answer, in milliseconds, if no other one is on its way."""
    times = []
    with bench.topic(kind, 1) as topic, bench.node(kind).connect() as connection:
        batch = build_batch([b"x" * 100])
        for _ in range(max(1000, int(10_000 * bench.scale))):
            begin = time.perf_counter()
            connection.produce(topic, 0, batch)
            times.append((time.perf_counter() - begin) * 1000)
    times.sort()
    return {"p50_ms": times[len(times) // 2], "p99_ms": times[len(times) * 99 // 100]}


def latency(bench: Bench, kind: str) -> Values:
    """Return the latency from send to receive in milliseconds: 100 B, 1,000 records per second, acks=all."""
    count = max(2000, int(10_000 * bench.scale))
    with bench.topic(kind, 1) as topic:
        found = bench.native.run(
            "latency", bench.node(kind).bootstrap, topic, 1000, count, 100, acks="all", linger_ms="0"
        )
    return {"p50_ms": found["p50_ms"], "p99_ms": found["p99_ms"]}


def transactions(bench: Bench, kind: str) -> Values:
    """Return records per second and the time of a commit: successive transactions of 100 records to six partitions."""
    count = max(50, int(400 * bench.scale))
    with bench.topic(kind) as topic:
        touch_memory(count * 100_000)
        found = bench.native.run(
            "commit",
            *(bench.node(kind).bootstrap, topic, PARTITIONS, count, 1000, 100),
            transactional_id=f"bench-{topic}",
            linger_ms="0",
        )
    return {"records_per_second": found["records"] / found["seconds"], "commit_p50_ms": found["p50_ms"]}


def offset_commits(bench: Bench, kind: str) -> Values:
    """Return the commits per second of 1,000 groups with one partition each, over eight connections without waits."""
    rounds = max(2, int(10 * bench.scale))
    with bench.topic(kind, 1) as topic:
        return {"commits_per_second": groups.commit_offsets(bench.node(kind), topic, groups=1000, rounds=rounds)}


def join(bench: Bench, kind: str, *, client: str) -> Values:
    """Return the time from the creation of a consumer in a new group to its first record, in milliseconds."""
    times = max(3, int(10 * bench.scale))
    with bench.topic(kind) as topic:
        bench.native.produce(bench.node(kind).bootstrap, topic, partitions=PARTITIONS, count=1000, size=100, acks="all")
        return {"join_ms": groups.join_to_first_record(bench.node(kind).bootstrap, topic, client, times)}


def start(bench: Bench, kind: str) -> Values:
    """Return the time from process start to the first acknowledged record in an existing topic, and the idle memory."""
    node = bench.make(kind, f"start-{kind}-{next(_topics)}")
    node.start()
    try:
        with node.connect() as connection:
            connection.create_topic("first", 1)
            retry(lambda: connection.end_offset("first", 0))
        node.stop()
        client = bench.native.start_first_record(node.bootstrap, "first")
        begin = time.monotonic()
        node.start()
        printed, _ = client.communicate(timeout=90)
        seconds = json.loads(printed)["monotonic"] - begin
        time.sleep(IDLE_SECONDS)
        resident = node.usage().resident_bytes
    finally:
        node.kill()
        shutil.rmtree(node.data, ignore_errors=True)
    return {"seconds": seconds, "idle_mb": resident / 1e6}


def fixture(bench: Bench, kind: str) -> Values:
    """Return the time in milliseconds in which the broker of `ottla.testing` starts and answers a client."""
    del bench
    if kind == "apache":
        return {}
    program = Path(__file__).with_name("fixture_start.py")
    done = subprocess.run([sys.executable, str(program)], capture_output=True, text=True, timeout=60, check=True)
    return json.loads(done.stdout)


LINES: dict[str, tuple[Callable[[Bench, str], Values], tuple[str, ...]]] = {}


def _register() -> None:
    for client in ("librdkafka", "java"):
        for size in (100, 1000):
            for acks in ("1", "all"):
                LINES[f"produce {size} B, {client}, acks={acks}"] = (
                    lambda bench, kind, c=client, s=size, a=acks: produce(bench, kind, client=c, size=s, acks=a),
                    KINDS,
                )
            LINES[f"consume {size} B, {client}"] = (
                lambda bench, kind, c=client, s=size: consume(bench, kind, client=c, size=s),
                ("apache", "ottla-default"),
            )
    for partitions in (12, 100, 1000):
        LINES[f"produce to {partitions:,} partitions"] = (
            lambda bench, kind, p=partitions: produce_spread(bench, kind, partitions=p),
            KINDS,
        )
    LINES["produce one by one"] = (produce_one_by_one, KINDS)
    LINES["end to end at 1,000/s"] = (latency, KINDS)
    LINES["transactions of 100 x 1 KB"] = (transactions, KINDS)
    LINES["offset commits of 1,000 groups"] = (offset_commits, KINDS)
    for client, protocol in (("aiokafka", "classic"), ("ottla.client", "consumer"), ("librdkafka", "consumer")):
        LINES[f"join a group, {protocol} protocol, {client}"] = (
            lambda bench, kind, c=client: join(bench, kind, client=c),
            KINDS,
        )
    LINES["start"] = (start, ("apache", "ottla-default"))
    LINES["fixture"] = (fixture, ("ottla-default",))


_register()


def machine() -> dict[str, str]:
    """Return a description of the machine."""
    model = next(
        (line.split(":")[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines() if "model name" in line),
        "",
    )
    return {"cpus": str(os.cpu_count()), "cpu": model, "python": sys.version.split()[0]}
