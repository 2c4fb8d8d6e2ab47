"""The measurements of a cluster: three brokers of one kind, all topics with three replicas."""

from __future__ import annotations

import itertools
import json
import random
import re
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from subprocess import Popen
from typing import Self

from confluent_kafka import Producer

from harness.apache_brokers import make_brokers
from harness.clusters import BENCH_SERVER_FLAGS, ApacheNode, OttlaNode
from harness.processes import Usage, end, first_line, free_port, spawn, usage
from harness.several import wait_in_sync
from measure import IDLE_SECONDS, INTERNAL_TOPICS, KINDS, PARTITIONS, WARM_UP_RECORDS, Bench, Values, touch_memory
from ottla.client.sync import Admin

COUNT = 3
THREE_REPLICAS = {
    **INTERNAL_TOPICS,
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "min.insync.replicas": "2",
}
SEND_SECONDS = 0.005
_topics = itertools.count(1)


class Brokers:
    """Three nodes that are started and stopped together."""

    def __init__(self, directory: Path, kind: str, launcher: list[str] | None = None) -> None:
        directory.mkdir()
        self.directory = directory
        self.nodes: dict[int, ApacheNode | OttlaNode]
        if kind == "apache":
            nodes = make_brokers(directory, COUNT, config=THREE_REPLICAS, flags=BENCH_SERVER_FLAGS)
            self.nodes = dict(enumerate(nodes, 1))
            return
        voters = ",".join(f"{number}@127.0.0.1:{free_port()}" for number in range(1, COUNT + 1))
        shared = {**THREE_REPLICAS, "controller.quorum.voters": voters}
        if kind.endswith("-never"):
            shared["ottla.flush"] = "never"
        self.nodes = {
            number: OttlaNode(
                directory / f"node-{number}", config={**shared, "node.id": str(number)}, launcher=launcher
            )
            for number in range(1, COUNT + 1)
        }

    @property
    def bootstrap(self) -> str:
        """The addresses of all nodes."""
        return ",".join(node.bootstrap for node in self.nodes.values())

    def start(self) -> None:
        """Start all nodes at once, because a new cluster needs all its voters."""
        self._each(lambda node: node.start())

    def stop(self) -> None:
        """Stop all nodes at once."""
        self._each(lambda node: node.stop())

    def usage(self) -> Usage:
        """Return the CPU time and the memory of all nodes together."""
        return total([node.usage() for node in self.nodes.values()])

    def _each(self, act: Callable[[ApacheNode | OttlaNode], object]) -> None:
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            for done in [pool.submit(act, node) for node in self.nodes.values()]:
                done.result()


def total(parts: list[Usage]) -> Usage:
    """Add up the usage of several processes."""
    cpu, memory = sum(one.cpu_seconds for one in parts), sum(one.resident_bytes for one in parts)
    return Usage(cpu_seconds=cpu, resident_bytes=memory)


class Clusters:
    """The running cluster of each kind, and the clients of `measure.Bench`."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self._running: dict[str, Brokers] = {}

    def running(self, kind: str) -> Brokers:
        """Return the cluster of a kind. Stop the others: three nodes that do nothing still need some of two cores."""
        for other in [other for other in self._running if other != kind]:
            self._running[other].stop()
            shutil.rmtree(self._running.pop(other).directory)
        if kind not in self._running:
            directory = self.bench.scratch / f"{kind}-{next(_topics)}"
            self._running[kind] = brokers = Brokers(directory, kind, self.bench.launcher(kind))
            brokers.start()
            with self.topic(kind) as topic:
                self._produce(brokers, topic, int(WARM_UP_RECORDS * min(1.0, self.bench.scale)), 100)
        return self._running[kind]

    def close(self) -> None:
        """Stop all nodes."""
        for brokers in self._running.values():
            brokers.stop()

    @contextmanager
    def topic(self, kind: str, partitions: int = PARTITIONS) -> Iterator[str]:
        """Create a topic whose replicas are all in sync, and delete it afterwards."""
        name = f"bench-{next(_topics)}"
        with Admin(self.running(kind).bootstrap) as admin:
            config = {"file.delete.delay.ms": "1000"}
            admin.create_topic(name, partitions=partitions, replication_factor=COUNT, config=config)
            wait_in_sync(admin, name)
            yield name
            admin.delete_topics([name])

    def produce(self, kind: str, *, size: int) -> Values:
        """Return records per second, and the CPU seconds of all brokers per GB of values."""
        count = int(self.bench.scale * (2_000_000 if size <= 100 else 500_000))
        with self.topic(kind) as topic:
            brokers = self.running(kind)
            touch_memory(COUNT * count * size)
            before = brokers.usage().cpu_seconds
            per_second = self._produce(brokers, topic, count, size)
            used = brokers.usage().cpu_seconds - before
        return {"records_per_second": per_second, "cpu_seconds_per_gb": used / (count * size / 1e9)}

    def _produce(self, brokers: Brokers, topic: str, count: int, size: int) -> float:
        done = self.bench.native.produce(
            brokers.bootstrap, topic, partitions=PARTITIONS, count=count, size=size, acks="all"
        )
        return done.per_second

    def latency(self, kind: str) -> Values:
        """Return the latency from send to receive in milliseconds: 100 B, 1,000 records per second, acks=all."""
        count = max(2000, int(10_000 * self.bench.scale))
        with self.topic(kind, 1) as topic:
            bootstrap = self.running(kind).bootstrap
            found = self.bench.native.run("latency", bootstrap, topic, 1000, count, 100, acks="all", linger_ms="0")
        return {"p50_ms": found["p50_ms"], "p99_ms": found["p99_ms"]}

    def killed_leader(self, kind: str) -> Values:
        """Return the time from a kill of the leader to the next acknowledged record."""
        return self._outages(kind, lambda node: node.kill())

    def stopped_leader(self, kind: str) -> Values:
        """Return the longest time without an acknowledged record while the leader stops in order."""
        return self._outages(kind, lambda node: node.stop())

    def _outages(self, kind: str, end_leader: Callable[[ApacheNode | OttlaNode], object]) -> Values:
        found = sorted(self._outage(kind, end_leader) for _ in range(max(2, int(10 * self.bench.scale))))
        return {"outage_p50": found[len(found) // 2], "outage_p95": found[len(found) * 95 // 100]}

    def _outage(self, kind: str, end_leader: Callable[[ApacheNode | OttlaNode], object]) -> float:
        with self.topic(kind, 1) as topic, Admin(self.running(kind).bootstrap) as admin:
            brokers = self.running(kind)
            leader = brokers.nodes[admin.describe_topics([topic])[0].partitions[0].leader]
            seconds = outage(brokers.bootstrap, topic, 0, lambda: end_leader(leader))
            leader.start()
            wait_in_sync(admin, topic)
        return seconds


def outage(bootstrap: str, topic: str, partition: int, end_leader: Callable[[], object]) -> float:
    """Return the longest time without an acknowledged record, from the call of `end_leader` on."""
    with Heartbeat(bootstrap, topic, partition) as sender:
        time.sleep(1.0 + random.random())  # At any phase of librdkafka's timer, which looks for leaders once a second.
        began = time.monotonic()
        end_leader()
        sender.wait_for_answer(time.monotonic() + SEND_SECONDS)
        moments = [moment for moment in sender.answered if moment >= began]
    return max(after - before for before, after in itertools.pairwise([began, *moments]))


class Heartbeat:
    """Sends a record every 5 ms, and notes when each one is acknowledged."""

    def __init__(self, bootstrap: str, topic: str, partition: int) -> None:
        self.answered: list[float] = []
        self._errors: list[object] = []
        self._topic = topic
        self._partition = partition
        self._enough = threading.Event()
        self._producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 0, "log_level": 0})
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._enough.set()
        self._thread.join()
        if self._producer.flush(60) or self._errors or not self.answered:
            raise RuntimeError(f"records were not acknowledged: {self._errors[:3]}")

    def wait_for_answer(self, after: float) -> None:
        """Wait until a record is acknowledged after this moment."""
        deadline = time.monotonic() + 60
        while not self.answered or self.answered[-1] <= after:
            if time.monotonic() > deadline:
                raise RuntimeError("no record is acknowledged for a minute")
            time.sleep(0.01)

    def _run(self) -> None:
        while not self._enough.is_set():
            self._producer.produce(self._topic, b"x" * 100, partition=self._partition, on_delivery=self._on_delivery)
            self._producer.poll(SEND_SECONDS)

    def _on_delivery(self, error: object, _: object) -> None:
        if error is not None:
            self._errors.append(error)
        else:
            self.answered.append(time.monotonic())


def start(clusters: Clusters, kind: str) -> Values:
    """Return the time from process start to the first acknowledged record in an existing topic, and the idle memory."""
    directory = clusters.bench.scratch / f"start-{next(_topics)}"
    launcher = clusters.bench.launcher(kind)
    begin, stop, processes = _ottla_start(directory, launcher) if kind != "apache" else _apache_start(directory)
    try:
        bootstrap = begin()
        with Admin(bootstrap) as admin:
            admin.create_topic("first", partitions=1, replication_factor=COUNT)
            wait_in_sync(admin, "first")
        stop()
        client = clusters.bench.native.start_first_record(bootstrap, "first")
        began = time.monotonic()
        begin()
        printed, _ = client.communicate(timeout=90)
        seconds = json.loads(printed)["monotonic"] - began
        time.sleep(IDLE_SECONDS)
        resident = total([usage(process) for process in processes()]).resident_bytes
    finally:
        stop()
        shutil.rmtree(directory, ignore_errors=True)
    return {"seconds": seconds, "idle_mb": resident / 1e6}


Start = tuple[Callable[[], str], Callable[[], None], Callable[[], list[int]]]
"""Starts a cluster and returns its addresses; stops it; returns its processes."""


def _apache_start(directory: Path) -> Start:
    brokers = Brokers(directory, "apache")

    def begin() -> str:
        brokers.start()
        return brokers.bootstrap

    def stop() -> None:
        if any(node.running() for node in brokers.nodes.values()):
            brokers.stop()

    return begin, stop, lambda: [node.pid for node in brokers.nodes.values()]


def _ottla_start(directory: Path, launcher: list[str]) -> Start:
    """Use the command that users have: `ottla start --brokers 3`."""
    directory.mkdir()
    port, running = free_port(count=COUNT), list[Popen[bytes]]()
    command = [*launcher, "start", "--brokers", str(COUNT), "--port", str(port), "--services", "none"]

    def begin() -> str:
        running.append(spawn([*command, "--data", str(directory / "data")], stderr=directory / "log"))
        return first_line(running[-1], seconds=60).removeprefix("ready bootstrap=")

    def stop() -> None:
        while running:
            end(running.pop(), patience=40.0)

    def processes() -> list[int]:
        parent = running[-1].pid
        children = Path(f"/proc/{parent}/task/{parent}/children").read_text()
        return [parent, *map(int, re.findall(r"\d+", children))]

    return begin, stop, processes


LINES: dict[str, tuple[Callable[[Clusters, str], Values], tuple[str, ...]]] = {
    "produce 100 B, librdkafka, acks=all": (lambda clusters, kind: clusters.produce(kind, size=100), KINDS),
    "produce 1000 B, librdkafka, acks=all": (lambda clusters, kind: clusters.produce(kind, size=1000), KINDS),
    "end to end at 1,000/s": (Clusters.latency, KINDS),
    "the leader is killed": (Clusters.killed_leader, KINDS),
    "the leader is stopped": (Clusters.stopped_leader, KINDS),
    "start": (start, ("apache", "ottla-default")),
}
