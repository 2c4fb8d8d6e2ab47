"""The loads of the benchmarks: librdkafka from C and Python, small requests, and Apache Kafka's performance tools."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import oracle
from harness.clusters import LOG_FLAG, class_path
from harness.processes import end, first_line, spawn, wait_until
from runs import JIT_FLAG

SOURCE = Path(__file__).with_name("rdkafka_load.c")
SMALL_REQUESTS_SOURCE = Path(__file__).with_name("small_requests_load.c")
# The heap of clients in Apache Kafka's own start script.
JAVA_FLAGS = ("-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", LOG_FLAG, JIT_FLAG)
TOOLS = "org.apache.kafka.tools."


@dataclass(frozen=True, slots=True, kw_only=True)
class Throughput:
    """The result of one run of a client."""

    records: int
    seconds: float

    @property
    def per_second(self) -> float:
        return self.records / self.seconds


Load = Callable[[float], Throughput]
"""Runs a client for at least this many seconds."""


def repeated(once: Callable[[], Throughput], seconds: float) -> Throughput:
    """Return the sum of as many runs as take `seconds` together."""
    total = once()
    while total.seconds < seconds:
        more = once()
        total = Throughput(records=total.records + more.records, seconds=total.seconds + more.seconds)
    return total


class SpreadingProducer:
    """A producer of confluent-kafka that sends each record to another partition than the one before."""

    def __init__(self, bootstrap: str, topic: str, *, partitions: int, size: int, **options: str) -> None:
        """Options are those of librdkafka."""
        from confluent_kafka import Producer

        self._topic = topic
        self._partitions = partitions
        self._value = b"x" * size
        # The callbacks do not refer to this object, so that the connections are closed as soon as it is dropped.
        errors: list[object] = []
        self._errors = errors
        self._statistics: deque[str] = deque(maxlen=1)
        queue = {"linger.ms": 5, "queue.buffering.max.messages": 20_000}
        reports = {
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: errors.append(error),
            "stats_cb": self._statistics.append,
        }
        self._producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", **queue, **reports, **options})

    def load(self, seconds: float) -> Throughput:
        """Produce for so long, and wait until all records are acknowledged."""
        producer, topic, value, partitions = self._producer, self._topic, self._value, self._partitions
        began = time.monotonic()
        records = 0
        while time.monotonic() - began < seconds:
            try:
                for _ in range(50):
                    producer.produce(topic, value, partition=records * 7919 % partitions)
                    records += 1
                producer.poll(0)
            except BufferError:
                producer.poll(0.001)
        if producer.flush(120) or self._errors:
            raise RuntimeError(f"some records were not acknowledged: {self._errors[:1]}")
        return Throughput(records=records, seconds=time.monotonic() - began)

    def requests(self) -> int:
        """Return the number of Produce requests so far. Needs the option `statistics.interval.ms`."""
        now_us = time.monotonic() * 1e6

        def has_newer_statistics() -> bool:
            self._producer.poll(0.1)
            return bool(self._statistics) and json.loads(self._statistics[0])["ts"] > now_us

        wait_until(has_newer_statistics, seconds=60, what="the statistics of librdkafka", pause=0)
        return sum(broker["req"]["Produce"] for broker in json.loads(self._statistics[0])["brokers"].values())


@dataclass(frozen=True, slots=True, kw_only=True)
class SmallRequestsRun:
    """The result of one run of `small_requests_load`."""

    records: int
    seconds: float
    p50_ms: float
    p99_ms: float
    acknowledged: list[int]
    """The number of records, by partition."""
    consumed: int
    fetches: int
    lag_max: int
    """The most acknowledged records that a consumer had not read when its response arrived."""
    client_cpu: float


class SmallRequestsClient:
    """`small_requests_load`, compiled once into a scratch directory."""

    VALUE_BYTES = 100

    def __init__(self, scratch: Path) -> None:
        self._program = scratch / SMALL_REQUESTS_SOURCE.stem
        subprocess.run(["gcc", "-O2", "-o", self._program, SMALL_REQUESTS_SOURCE], check=True)

    def run(
        self, port: int, topic: str, seconds: float, *, partitions: int, producers: int, consumers: int, variant: str
    ) -> SmallRequestsRun:
        """Run the load against the broker at 127.0.0.1:`port`. `variant` is "plain" or "idempotent"."""
        command = [
            str(part) for part in (self._program, port, topic, partitions, producers, consumers, seconds, variant)
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {done.stderr[-500:]}")
        return SmallRequestsRun(**json.loads(done.stdout))


class NativeClient:
    """`rdkafka_load`, compiled once into a scratch directory against the librdkafka of the confluent-kafka wheel."""

    def __init__(self, scratch: Path) -> None:
        import confluent_kafka

        libraries = Path(confluent_kafka.__file__).parent.parent / "confluent_kafka.libs"
        library = next(libraries.glob("librdkafka-*.so*"))
        self._program = scratch / "rdkafka_load"
        command = ["gcc", "-O2", "-o", str(self._program), str(SOURCE), str(library)]
        subprocess.run([*command, f"-Wl,-rpath,{libraries}", "-lpthread"], check=True)
        self.version = confluent_kafka.libversion()[0]

    def run(self, mode: str, *arguments: object, **options: str) -> dict[str, float]:
        """Run the client once. Options are those of librdkafka, with `_` for `.`."""
        pairs = [f"{key.replace('_', '.')}={value}" for key, value in options.items()]
        command = [str(self._program), mode, *map(str, arguments), *pairs]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}: {done.stderr[-500:]}")
        return json.loads(done.stdout)

    def start(self, mode: str, *arguments: object, **options: str) -> subprocess.Popen[str]:
        """Start the client without waiting for its end."""
        pairs = [f"{key.replace('_', '.')}={value}" for key, value in options.items()]
        return subprocess.Popen(
            [str(self._program), mode, *map(str, arguments), *pairs], stdout=subprocess.PIPE, text=True
        )

    def start_first_record(self, bootstrap: str, topic: str) -> subprocess.Popen[str]:
        """Start a producer that retries one record until a broker acknowledges it.

        With librdkafka's exponential backoffs, it would notice a started broker up to a second late.
        """
        backoffs = {"reconnect_backoff_ms": "5", "reconnect_backoff_max_ms": "10"}
        backoffs |= {"retry_backoff_ms": "5", "retry_backoff_max_ms": "10"}
        return self.start("first", bootstrap, topic, linger_ms="0", acks="all", **backoffs)

    def produce(
        self, bootstrap: str, topic: str, *, partitions: int, count: int | str, size: int, acks: str, **options: str
    ) -> Throughput:
        """Produce equally many records to all partitions. A `count` such as "10s" is a duration."""
        # acks=1 needs a producer without idempotence. It is off for acks=all too, so that only acks differs.
        result = self.run("produce", bootstrap, topic, partitions, count, size, acks=acks, **options)
        return Throughput(records=int(result["records"]), seconds=result["seconds"])

    def consume(self, bootstrap: str, topic: str, *, partitions: int, count: int, **options: str) -> Throughput:
        """Read all partitions from their start. The time begins with the first record."""
        result = self.run("consume", bootstrap, topic, partitions, count, **options)
        return Throughput(records=int(result["records"]), seconds=result["seconds"])


class JavaClient:
    """ProducerPerformance and ConsumerPerformance with their defaults (16 KB batches)."""

    @contextmanager
    def producing(self, bootstrap: str, topic: str, *, size: int, **options: str) -> Iterator[tuple[Load, int]]:
        """Produce with the default partitioner during a block. Yield a load that follows its reports, and its pid."""
        arguments = ["--bootstrap-server", bootstrap, "--topic", topic, "--num-records", str(2**31 - 1)]
        arguments += ["--record-size", str(size), "--throughput", "-1", "--reporting-interval", "500"]
        with self._running("ProducerPerformance", options, arguments) as (next_match, pid):

            def next_report() -> Throughput:
                records, per_second = next_match(r"(\d+) records sent, ([\d.]+) records/sec").groups()
                return Throughput(records=int(records), seconds=int(records) / float(per_second))

            yield partial(repeated, next_report), pid

    def consume(self, bootstrap: str, topic: str, *, partitions: int, count: int, **options: str) -> Throughput:
        """Read everything. The result of the tool does not contain the rebalance."""
        del partitions
        arguments = ["--bootstrap-server", bootstrap, "--topic", topic, "--num-records", str(count)]
        arguments += ["--timeout", "60000", "--hide-header"]
        with self._running("ConsumerPerformance", options, arguments) as (next_match, _):
            cells = next_match(r"([^,]*,){9}").string.split(",")
        return Throughput(records=int(cells[4]), seconds=int(cells[7]) / 1000)

    @contextmanager
    def _running(
        self, tool: str, options: dict[str, str], arguments: list[str]
    ) -> Iterator[tuple[Callable[[str], re.Match[str]], int]]:
        """Yield a function that waits for the tool's next line that matches a pattern, and the tool's pid."""
        with tempfile.TemporaryDirectory() as scratch:
            # In a file, because `--command-property` refuses a value with `=`, such as a JAAS entry.
            config = Path(scratch, "client.properties")
            config.write_text("".join(f"{key}={value}\n" for key, value in options.items()))
            log = Path(scratch, "log")
            command = [oracle.require_java(), *JAVA_FLAGS, "-cp", class_path(), TOOLS + tool, *arguments]
            process = spawn([*command, "--command-config", str(config)], stderr=log)

            def next_match(pattern: str) -> re.Match[str]:
                while line := first_line(process, seconds=120):
                    if match := re.match(pattern, line):
                        return match
                raise RuntimeError(f"{tool}: {log.read_text()[-500:]}")

            try:
                yield next_match, process.pid
            finally:
                end(process, signal.SIGKILL)
