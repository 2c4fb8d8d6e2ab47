"""`ottla.analytics` beside a pull query of `ottla sql`: one broker, one run, the same topics.

    python bench/analytics.py [--workloads json avro ...] [--rounds 1] [--scale 1]

A topic has six partitions, and 100,000 records with four fields for each minute. Each key has two records. The short
JSON topic has 2 million records, the long one 20 million, and the Avro topic 1 million. `TMPDIR` needs 5 GB.

    json, avro   SUM by a column with 10,000 values, on the short topic or the Avro topic, beside the pull query
    group-by     that query on the long JSON topic, beside the short one
    latest       that query on `latest.TOPIC`: 10 million keys, beside 1 million
    last-minute  that query on the last minute of the long topic, beside a topic that has only that minute

The two contenders of a workload take turns. Each query of `ottla.analytics` runs in a new process with the default
settings. Its times include connecting and finding the columns, but no imports. The SQL server has answered a query
before, and its CPU time is that of all its processes. The broker's is not included. Memory is the peak resident size.
Every result is compared with one computed from the input. Linux only.
"""

from __future__ import annotations

import argparse
import math
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from importlib.metadata import version
from pathlib import Path

import msgspec

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from bench_results import Samples, add_save_option  # noqa: E402  # the path above comes first
from harness.processes import descendants, usage  # noqa: E402
from harness.services import Service, serving  # noqa: E402
from ottla.client.sync import Admin, Producer  # noqa: E402
from ottla.formats import AvroSerializer, avro_schema_of  # noqa: E402
from runs import RunFailed, running_broker  # noqa: E402

WORKLOADS = ("json", "avro", "group-by", "latest", "last-minute")
PARTITIONS = 6
RECORDS_PER_MINUTE = 100_000
CUSTOMERS = 10_000
START_MS = 1_750_000_000_000
MINUTE_MS = 60_000
MINUTES = {"short": range(20), "avro": range(10), "long": range(200), "last_minute": range(199, 200)}
"""The minutes that each topic has. An odd minute updates the keys of the minute before it."""
QUERY = "SELECT customer, SUM(cents) AS total FROM {source} GROUP BY customer;"
HEADINGS = {"records": "records", "per_cpu_second": "per CPU s", "ms": "ms", "peak_megabytes": "peak MB"}
# A program of its own, so that its memory does not include the modules of this one.
QUERY_PROGRAM = """
import json, pathlib, re, sys, time
from ottla.analytics import connect

def run(query):
    with connect(bootstrap, registry=registry) as connection:
        return connection.sql(query).fetchall()

bootstrap, registry, warm_up, query = sys.argv[1:]
run(warm_up)
began = time.perf_counter()
cpu_began = time.process_time()
rows = run(query)
times = {"seconds": time.perf_counter() - began, "cpu_seconds": time.process_time() - cpu_began}
peak_kib = int(re.search(r"VmHWM:(.*)kB", pathlib.Path("/proc/self/status").read_text())[1])
with open(1, "w", closefd=False) as stdout:  # Under PYTHONUNBUFFERED, print does not complete a short write.
    json.dump({"rows": rows, "peak_megabytes": peak_kib * 1024 / 1e6, **times}, stdout)
"""

Contender = Callable[[], dict[str, float]]
"""Runs one round, and returns its metrics."""


class Sale(msgspec.Struct, frozen=True, kw_only=True):
    id: int
    customer: str
    cents: int
    note: str


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a query, and its cost."""

    rows: list[tuple[str, int]]
    seconds: float
    cpu_seconds: float
    peak_megabytes: float = math.nan


class Input:
    """The records of the topics. All even minutes have the same values, and so have all odd ones."""

    def __init__(self, per_minute: int) -> None:
        self.per_minute = per_minute
        self._sales_by_parity = [[_sale(number, parity) for number in range(per_minute)] for parity in (0, 1)]

    def write(self, producer: Producer, topic: str, serialize: Callable[[Sale], bytes]) -> None:
        values_by_parity = [list(map(serialize, sales)) for sales in self._sales_by_parity]
        elapsed_ms = [number * MINUTE_MS // self.per_minute for number in range(self.per_minute)]
        for minute in MINUTES[topic]:
            first_key = minute // 2 * self.per_minute
            keys = [b"sale-%d" % key for key in range(first_key, first_key + self.per_minute)]
            start_ms = START_MS + minute * MINUTE_MS
            producer.send_columns(topic, keys, values_by_parity[minute % 2], [start_ms + ms for ms in elapsed_ms])

    def totals(self, minutes: range) -> list[tuple[str, int]]:
        """Return the sorted result of `QUERY` for the records of some minutes."""
        totals: Counter[str] = Counter()
        for parity, repeats in Counter(minute % 2 for minute in minutes).items():
            for sale in self._sales_by_parity[parity]:
                totals[sale.customer] += repeats * sale.cents
        return sorted(totals.items())


def _sale(number: int, parity: int) -> Sale:
    return Sale(id=number, customer=f"user-{number * 7919 % CUSTOMERS}", cents=number % 97 + parity, note="x" * 40)


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    bootstrap: str
    registry_url: str
    sql_server: Service
    source: Input
    loaded: set[str] = field(default_factory=set)

    def prepare(self, workload: str) -> dict[str, Contender]:
        """Write the topics of a workload, and return its contenders."""
        if workload in ("json", "avro"):
            topic = "avro" if workload == "avro" else "short"
            self._load(topic)
            self._pull(f"SELECT customer, cents FROM TOPIC '{topic}' LIMIT 1;")
            return {"ottla": partial(self._group_by, topic), "pull query": partial(self._pull_group_by, topic)}
        measure = {"group-by": self._group_by, "latest": self._latest, "last-minute": self._last_minute}[workload]
        short = "last_minute" if workload == "last-minute" else "short"
        self._load("long")
        self._load(short)
        return {"long": partial(measure, "long"), "short": partial(measure, short)}

    def _load(self, topic: str) -> None:
        if topic in self.loaded:
            return
        serialize = msgspec.json.encode
        if topic == "avro":
            serialize = AvroSerializer(self.registry_url, avro_schema_of(Sale)).for_topic(topic, "value")
        with Admin(self.bootstrap) as admin, Producer(self.bootstrap) as producer:
            admin.create_topic(topic, partitions=PARTITIONS, config={"retention.ms": "-1"})
            self.source.write(producer, topic, serialize)
        self.loaded.add(topic)

    def _group_by(self, topic: str) -> dict[str, float]:
        return self._metrics(self._query(topic, topic), MINUTES[topic])

    def _pull_group_by(self, topic: str) -> dict[str, float]:
        return self._metrics(self._pull(QUERY.format(source=f"TOPIC '{topic}'")), MINUTES[topic])

    def _latest(self, topic: str) -> dict[str, float]:
        return self._metrics(self._query(topic, f"latest.{topic}"), MINUTES[topic], summed=MINUTES[topic][1::2])

    def _last_minute(self, topic: str) -> dict[str, float]:
        last = MINUTES["last_minute"]
        since = datetime.fromtimestamp((START_MS + last.start * MINUTE_MS) / 1000, UTC)
        return self._metrics(self._query(topic, f"{topic} WHERE _timestamp >= TIMESTAMPTZ '{since}'"), last)

    def _metrics(self, answer: Answer, minutes: range, *, summed: range | None = None) -> dict[str, float]:
        """Raises `RunFailed` unless the answer has the totals of `summed`, by default all `minutes` that were read."""
        if sorted(answer.rows) != self.source.totals(summed or minutes):
            raise RunFailed(f"a result is wrong: {len(answer.rows):,} rows, beginning with {answer.rows[:3]}")
        records = len(minutes) * self.source.per_minute
        return {
            "records": records,
            "per_cpu_second": records / answer.cpu_seconds,
            "ms": 1000 * answer.seconds,
            "peak_megabytes": answer.peak_megabytes,
        }

    def _query(self, topic: str, source: str) -> Answer:
        warm_up = QUERY.format(source=f"{topic} WHERE _offset < 10")
        arguments = [self.bootstrap, self.registry_url, warm_up, QUERY.format(source=source)]
        printed = subprocess.check_output([sys.executable, "-c", QUERY_PROGRAM, *arguments])
        return msgspec.json.decode(printed, type=Answer)

    def _pull(self, query: str) -> Answer:
        began = time.perf_counter()
        before = self._server_cpu_seconds()
        status, response = self.sql_server.ask("/query", {"ksql": query})
        if status != 200:
            raise RunFailed(f"the pull query failed: {response}")
        return Answer(
            seconds=time.perf_counter() - began,
            cpu_seconds=sum(seconds - before.get(pid, 0) for pid, seconds in self._server_cpu_seconds().items()),
            rows=[tuple(message["row"]["columns"]) for message in response if "row" in message],
        )

    def _server_cpu_seconds(self) -> dict[int, float]:
        """Return the time of each process, because an idle worker can exit during a query."""
        server = self.sql_server.process.pid
        return {pid: usage(pid).cpu_seconds for pid in (server, *descendants(server))}


def compare(workload: str, contenders: Mapping[str, Contender], rounds: int, samples: Samples) -> None:
    """Add the rounds to `samples`. Print their medians, and the ratios of the first contender to the second."""
    for _ in range(rounds):
        for name, contender in contenders.items():
            samples.add(workload, name, contender())
    values = samples.values[workload]
    medians = {
        name: [statistics.median(values[metric].get(name, [math.nan])) for metric in HEADINGS] for name in contenders
    }
    print(workload)
    for name, figures in medians.items():
        _print_row(name, figures, ",.0f")
    _print_row(" / ".join(medians), [first / second for first, second in zip(*medians.values(), strict=True)], ".2f")


def _print_row(label: str, figures: Sequence[float], form: str) -> None:
    cells = "".join(f"{figure:12{form}}" for figure in figures if not math.isnan(figure))
    print(f"  {label:20}{cells}", flush=True)


def run_benchmark(options: argparse.Namespace, scratch: Path) -> None:
    samples = Samples()
    source = Input(math.ceil(RECORDS_PER_MINUTE * options.scale))
    state = ("-c", f"ksql.streams.state.dir={scratch / 'state'}")
    with (
        running_broker(options.cluster, scratch) as node,
        serving("registry", node.bootstrap, scratch) as registry,
        serving("sql", node.bootstrap, scratch, *state, "-X", f"schema.registry.url={registry.url}") as server,
    ):
        benchmark = Benchmark(bootstrap=node.bootstrap, registry_url=registry.url, sql_server=server, source=source)
        print(" " * 22 + "".join(f"{heading:>12}" for heading in HEADINGS.values()))
        for workload in options.workloads:
            compare(workload, benchmark.prepare(workload), options.rounds, samples)
            samples.save(options.save, {"DuckDB": version("duckdb")})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=WORKLOADS)
    parser.add_argument("--rounds", type=int, default=1, help="how often each contender is measured")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the records of a minute")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    add_save_option(parser)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        run_benchmark(options, Path(scratch))


if __name__ == "__main__":
    main()
