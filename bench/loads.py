"""The load of the benchmark: librdkafka from C, and Apache Kafka's own Java performance tools."""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

import oracle
from harness.clusters import LOG_FLAG, class_path

SOURCE = Path(__file__).with_name("rdkafka_load.c")
# The heap of clients in Apache Kafka's own start script.
JAVA_FLAGS = ("-Xmx512M", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", LOG_FLAG)
TOOLS = "org.apache.kafka.tools."


@dataclass(frozen=True, slots=True, kw_only=True)
class Throughput:
    """The result of one run of a client."""

    records: int
    seconds: float

    @property
    def per_second(self) -> float:
        return self.records / self.seconds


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
        self, bootstrap: str, topic: str, *, partitions: int, count: int, size: int, acks: str, **options: str
    ) -> Throughput:
        """Produce equally many records to all partitions."""
        # acks=1 needs a producer without idempotence. It is off for acks=all too, so that only acks differs.
        result = self.run("produce", bootstrap, topic, partitions, count, size, acks=acks, **options)
        return Throughput(records=int(result["records"]), seconds=result["seconds"])

    def consume(self, bootstrap: str, topic: str, *, partitions: int, count: int, **options: str) -> Throughput:
        """Read all partitions from their start. The time begins with the first record."""
        result = self.run("consume", bootstrap, topic, partitions, count, **options)
        return Throughput(records=int(result["records"]), seconds=result["seconds"])


class JavaClient:
    """ProducerPerformance and ConsumerPerformance with their defaults (16 KB batches)."""

    def _run(self, tool: str, options: dict[str, str], *arguments: str) -> str:
        command = [oracle.require_java(), *JAVA_FLAGS, "-cp", class_path(), TOOLS + tool, *arguments]
        # In a file, because `--command-property` refuses a value with `=`, such as a JAAS entry.
        with tempfile.NamedTemporaryFile("w", suffix=".properties") as file:
            file.writelines(f"{key}={value}\n" for key, value in options.items())
            file.flush()
            command += ["--command-config", file.name]
            done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"{tool}: {(done.stdout + done.stderr)[-500:]}")
        return done.stdout

    def produce(
        self, bootstrap: str, topic: str, *, partitions: int, count: int, size: int, acks: str, **options: str
    ) -> Throughput:
        """Produce with the default partitioner, after a warm-up with the same number of records.

        In the first ten seconds of a producer, the Java compiler uses a third of two cores.
        """
        del partitions
        warm = count
        text = self._run(
            "ProducerPerformance",
            options,
            *("--bootstrap-server", bootstrap, "--topic", topic, "--num-records", str(count + warm)),
            *("--warmup-records", str(warm), "--record-size", str(size), "--throughput", "-1"),
            *("--command-property", f"acks={acks}"),
        )
        found = re.findall(r"([\d.]+) records/sec", text)
        return Throughput(records=count, seconds=count / float(found[-1]))

    def consume(self, bootstrap: str, topic: str, *, partitions: int, count: int, **options: str) -> Throughput:
        """Read everything. The result of the tool does not contain the rebalance."""
        del partitions
        text = self._run(
            "ConsumerPerformance",
            options,
            *("--bootstrap-server", bootstrap, "--topic", topic, "--num-records", str(count)),
            *("--timeout", "60000", "--hide-header"),
        )
        row = next(line for line in text.splitlines() if line.count(",") >= 9)
        return Throughput(records=int(row.split(",")[4]), seconds=int(row.split(",")[7]) / 1000)
