"""A registry with many schemas: `python bench/registry.py` (10,000 subjects with 10 versions each).

The topic `_schemas` is filled, and the registry started repeatedly, on one core. The table has the time from the start
of the process to its ready line, its memory then, and the time of look-ups by id over one connection.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from http.client import HTTPConnection
from pathlib import Path
from random import Random

HERE = Path(__file__).resolve().parent
for place in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

from bench_results import Samples, add_save_option  # noqa: E402
from harness.clusters import OttlaNode  # noqa: E402  # the path above comes first
from harness.services import Service  # noqa: E402  # the path above comes first
from ottla.client.sync import Admin, Producer  # noqa: E402  # the path above comes first
from ottla.registry.schemas.schema import Schema  # noqa: E402  # the path above comes first
from ottla.registry.store.records import StoredSchema, write_schema  # noqa: E402  # the path above comes first
from ottla.services.topic_machine import TopicRecord  # noqa: E402  # the path above comes first

LOOKUPS = 5_000


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--subjects", type=int, default=10_000)
    parser.add_argument("--versions", type=int, default=10)
    parser.add_argument("--rounds", type=int, default=5)
    add_save_option(parser)
    options = parser.parse_args(arguments)
    samples = Samples()
    with tempfile.TemporaryDirectory(prefix="ottla-registry-") as scratch:
        node = OttlaNode(Path(scratch) / "node")
        node.start()
        try:
            _fill(node.bootstrap, options.subjects, options.versions)
            for _ in range(options.rounds):
                samples.add("registry", "ottla", _measure(node.bootstrap, Path(scratch), options))
        finally:
            node.kill()
    for metric, rounds in samples.values["registry"].items():
        print(f"{metric:16}{statistics.median(rounds['ottla']):10.2f}")
    samples.save(options.save)
    return 0


def _fill(bootstrap: str, subjects: int, versions: int) -> None:
    with Admin(bootstrap) as admin:
        admin.create_topic("_schemas", partitions=1, replication_factor=1, config={"cleanup.policy": "compact"})
    with Producer(bootstrap) as producer:
        producer.send_many("_schemas", [(record.key, record.value) for record in _records(subjects, versions)])


def _records(subjects: int, versions: int) -> Iterator[TopicRecord]:
    """Records with twelve fields; each version has one more."""
    number = 0
    for version in range(1, versions + 1):
        for subject in range(subjects):
            number += 1
            fields = ",".join(
                f'{{"name":"field_{one}","type":["null","string"],"default":null}}' for one in range(11 + version)
            )
            text = f'{{"type":"record","name":"Order{subject}","namespace":"com.example","fields":[{fields}]}}'
            schema = Schema(type="AVRO", text=text)
            yield write_schema(
                StoredSchema(subject=f"orders-{subject}-value", version=version, id=number, schema=schema)
            )


def _measure(bootstrap: str, home: Path, options: argparse.Namespace) -> dict[str, float]:
    every = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(every)})  # The registry inherits it.
    started = time.perf_counter()
    service = Service("registry", bootstrap, home)
    ready = time.perf_counter() - started
    os.sched_setaffinity(0, every)
    try:
        memory = _resident_megabytes(service.process.pid)
        times = sorted(_look_up(service.url, options.subjects * options.versions))
    finally:
        service.kill()
    return {
        "schemas": options.subjects * options.versions,
        "start_seconds": ready,
        "megabytes": memory,
        "lookup_p50_ms": times[len(times) // 2] * 1000,
        "lookup_p99_ms": times[len(times) * 99 // 100] * 1000,
    }


def _look_up(url: str, highest: int) -> list[float]:
    connection, rng, times = HTTPConnection(url.partition("//")[2]), Random(1), []
    for _ in range(LOOKUPS):
        started = time.perf_counter()
        connection.request("GET", f"/schemas/ids/{rng.randint(1, highest)}")
        answer = connection.getresponse()
        answer.read()
        times.append(time.perf_counter() - started)
        assert answer.status == 200
    connection.close()
    return times


def _resident_megabytes(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmRSS:")[2].split()[0]) / 1024


if __name__ == "__main__":
    sys.exit(main())
