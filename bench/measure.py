"""The measurements: one function for each line of the table, which measures one node of one kind."""

from __future__ import annotations

import glob
import itertools
import json
import mmap
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import groups
from harness.clusters import BENCH_SERVER_FLAGS, ApacheNode, OttlaNode, ottla_command
from harness.processes import wait_until
from harness.raw import build_batch, retry
from loads import JavaClient, Load, NativeClient, SpreadingProducer, Throughput, repeated
from runs import JIT_FLAG, PROMPT_DELETION, in_checkout, jit_cpu_seconds, wait_for_jit

PARTITIONS = 6
# Apache Kafka and two flush policies of Ottla. "never" gives the same durability as Kafka with one replica.
KINDS = ("apache", "ottla-never", "ottla-default")
# The node "apache" with `flush.messages=1` on the topic, which gives the durability of Ottla's default.
APACHE_SYNC = "apache-sync"
PRODUCE_KINDS = (APACHE_SYNC, *KINDS)
# The same with an earlier version of Ottla, if the command line names one.
EARLIER = {"ottla-never": "earlier-never", "ottla-default": "earlier-default"}
# Equal settings for all kinds: Apache Kafka's defaults, and no delay of the first rebalance.
INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "group.initial.rebalance.delay.ms": "0",
}
KEPT_PARTITIONS_MIN = 1000
"""Creating and deleting this many partitions takes longer than a round."""
IDLE_SECONDS = 5.0
PAGE_BYTES = 4096
MEMORY_TOUCHED = 4
"""Bytes of memory for each byte of records: the client's queue, the sockets, the page cache, memory freed late."""
WARM_UP_RECORDS = 1_000_000
Values = dict[str, float]
_topics = itertools.count(1)


@dataclass(slots=True)
class Bench:
    """The nodes under test and the clients. `earlier` is another checkout of Ottla."""

    scratch: Path
    scale: float
    """Multiplies the work of the runs that have a number of records."""
    seconds: float
    """The length of the other runs."""
    warm_up_seconds: float
    warm_up_seconds_max: float
    earlier: Path | None = None
    native: NativeClient = field(init=False)
    java: JavaClient = field(default_factory=JavaClient)
    nodes: dict[str, ApacheNode | OttlaNode] = field(default_factory=dict)
    _line: ExitStack = field(default_factory=ExitStack)
    _kept_topics: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.native = NativeClient(self.scratch)

    def make(self, kind: str, name: str) -> ApacheNode | OttlaNode:
        """Return a node of a kind with its own directory, not started."""
        data = self.scratch / name
        config = INTERNAL_TOPICS | PROMPT_DELETION
        if kind == "apache":
            return ApacheNode(data, flags=(*BENCH_SERVER_FLAGS, JIT_FLAG), config=config)
        flush = {"ottla.flush": "never"} if kind.endswith("-never") else {}
        return OttlaNode(data, config=config | flush, launcher=self.launcher(kind))

    def launcher(self, kind: str) -> list[str]:
        """Return the `ottla` command of a kind."""
        if kind not in EARLIER.values():
            return ottla_command()
        assert self.earlier is not None
        return in_checkout(self.earlier, ottla_command())

    def node(self, kind: str) -> ApacheNode | OttlaNode:
        """Return the long-running node of a kind; start it at the first call."""
        if kind == APACHE_SYNC:
            kind = "apache"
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
        with node.connect(timeout=60) as connection:
            connection.create_topic(name, partitions, {"flush.messages": "1"} if kind == APACHE_SYNC else {})
            for partition in range(partitions):
                retry(lambda partition=partition: connection.end_offset(name, partition))
        try:
            yield name
        finally:
            admin = AdminClient({"bootstrap.servers": node.bootstrap})
            admin.delete_topics([name])[name].result(60)
            _discard_deleted(node.data, name)

    def kept_topic(self, kind: str, partitions: int = PARTITIONS, fill: Callable[[str], object] | None = None) -> str:
        """Return a topic that serves all rounds of a line, because it takes long to create or to `fill`."""
        if kind not in self._kept_topics:
            self._kept_topics[kind] = self._line.enter_context(self.topic(kind, partitions))
            if fill is not None:
                fill(self._kept_topics[kind])
        os.sync()  # Otherwise the kernel would write the records of an earlier run during this one.
        return self._kept_topics[kind]

    def end_line(self) -> None:
        """Delete the kept topics."""
        self._kept_topics.clear()
        self._line.close()
        wait_until(
            lambda: not glob.glob("*/bench-*", root_dir=self.scratch),
            seconds=120,
            what="the removal of topics",
            pause=0.2,
        )

    def measure(self, kind: str, load: Load, *, size: int, client_pid: int | None = None) -> Values:
        """Warm up with a load. Then return its rate, and the broker's CPU seconds per GB of values."""
        node = self.node(kind)
        pids = [node.pid] if client_pid is None else [node.pid, client_pid]
        wait_for_jit(partial(load, self.warm_up_seconds), pids, self.warm_up_seconds_max)
        cpu_before = node.usage().cpu_seconds
        jit_before = sum(map(jit_cpu_seconds, pids))
        done = load(self.seconds)
        return {
            "records_per_second": done.per_second,
            "cpu_seconds_per_gb": (node.usage().cpu_seconds - cpu_before) / (done.records * size / 1e9),
            "measured_seconds": done.seconds,
            "jit_share": (sum(map(jit_cpu_seconds, pids)) - jit_before) / done.seconds,
        }


def _discard_deleted(data: Path, topic: str) -> None:
    """Empty the segments of a deleted topic. The broker would do that seconds later, during the next run."""

    def is_closed() -> bool:
        return all(directory.name.endswith("-delete") for directory in data.glob(f"{topic}-*"))

    wait_until(is_closed, seconds=120, what=f"the deletion of {topic}")
    for segment in glob.glob(f"{topic}-*/*.log", root_dir=data):
        with suppress(FileNotFoundError):
            os.truncate(data / segment, 0)
    os.sync()


def touch_memory(record_bytes: int) -> None:
    """Touch the memory that a run with this many bytes of records needs for buffers and page cache.

    The hypervisor gives memory to a virtual machine at the first access to each page, and takes free pages back. That
    costs 6 us per page here, four times the work of a broker for 4 KB of records, and would distort the comparison.
    """
    with mmap.mmap(-1, MEMORY_TOUCHED * record_bytes) as memory:
        for position in range(0, len(memory), PAGE_BYTES):
            memory[position] = 1


def produce(bench: Bench, kind: str, *, client: str, size: int, acks: str) -> Values:
    """Measure a producer with its default batches: 16 KB in Java, and up to 1 MB in librdkafka."""
    address, login = bench.access(kind, client)
    with bench.topic(kind) as topic:
        if client == "java":
            with bench.java.producing(address, topic, size=size, acks=acks, **login) as (load, pid):
                return bench.measure(kind, load, size=size, client_pid=pid)
        options = {"acks": acks, "queue_buffering_max_messages": "100000", **login}
        run = partial(bench.native.produce, address, topic, partitions=PARTITIONS, size=size, **options)
        return bench.measure(kind, lambda seconds: run(count=f"{seconds}s"), size=size)


def consume(bench: Bench, kind: str, *, client: str, size: int) -> Values:
    """Measure consumers that read a topic from the page cache, one after the other."""
    extent = {"partitions": PARTITIONS, "count": int(bench.scale * (5_000_000 if size <= 100 else 1_000_000))}
    fill = partial(bench.native.produce, bench.node(kind).bootstrap, size=size, acks="all", **extent)
    topic = bench.kept_topic(kind, fill=fill)
    address, login = bench.access(kind, client)
    # By default, librdkafka stops fetching for a second whenever its queue is full.
    read = bench.java.consume if client == "java" else partial(bench.native.consume, fetch_queue_backoff_ms="5")
    return bench.measure(kind, partial(repeated, lambda: read(address, topic, **extent, **login)), size=size)


def produce_spread(bench: Bench, kind: str, *, partitions: int) -> Values:
    """Measure records of 200 B that are spread over many partitions: acks=all, 5 ms of linger time."""
    is_kept = partitions >= KEPT_PARTITIONS_MIN
    with nullcontext(bench.kept_topic(kind, partitions)) if is_kept else bench.topic(kind, partitions) as topic:
        producer = SpreadingProducer(bench.node(kind).bootstrap, topic, partitions=partitions, size=200)
        return bench.measure(kind, producer.load, size=200)


def produce_one_by_one(bench: Bench, kind: str) -> Values:
    """Return the time from sending a record of 100 B to its answer, in milliseconds, if no other one is on its way."""
    times: list[float] = []
    batch = build_batch([b"x" * 100])
    with bench.topic(kind, 1) as topic, bench.node(kind).connect() as connection:

        def load(seconds: float) -> Throughput:
            times.clear()
            began = time.perf_counter()
            while (sent := time.perf_counter()) - began < seconds:
                connection.produce(topic, 0, batch)
                times.append((time.perf_counter() - sent) * 1000)
            return Throughput(records=len(times), seconds=sent - began)

        values = bench.measure(kind, load, size=100)
    times.sort()
    return values | {"p50_ms": times[len(times) // 2], "p99_ms": times[len(times) * 99 // 100]}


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
                    PRODUCE_KINDS,
                )
            LINES[f"consume {size} B, {client}"] = (
                lambda bench, kind, c=client, s=size: consume(bench, kind, client=c, size=s),
                ("apache", "ottla-default"),
            )
    for partitions in (12, 100, 1000):
        LINES[f"produce to {partitions:,} partitions"] = (
            lambda bench, kind, p=partitions: produce_spread(bench, kind, partitions=p),
            PRODUCE_KINDS,
        )
    LINES["produce one by one"] = (produce_one_by_one, PRODUCE_KINDS)
    LINES["end to end at 1,000/s"] = (latency, PRODUCE_KINDS)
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
