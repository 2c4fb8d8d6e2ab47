"""The rates that greedy clients reach under quotas: `python bench/quotas.py`.

Each quota has its own broker with default settings. The count begins after the first quota window, in which a client
may burst. `request_percentage` is compared with the CPU time of the broker's whole process.
"""

from __future__ import annotations

import argparse
import itertools
import json
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

from harness.clusters import OttlaNode  # noqa: E402  # the path above comes first
from ottla.client.sync import Admin  # noqa: E402

TOPIC = CLIENT_ID = "greedy"
RECORD_BYTES = 10_000
BYTE_RATE = 1_000_000
BACKLOG_RECORDS = 40_000
WARM_UP_SECONDS = 15

Usage = Generator[float]
"""A client that yields what it has used since the previous step."""


def _config(node: OttlaNode) -> dict[str, str]:
    return {"bootstrap.servers": node.bootstrap, "client.id": CLIENT_ID}


def produce(node: OttlaNode) -> Usage:
    producer = Producer(_config(node))
    while True:
        for _ in range(10):
            producer.produce(TOPIC, bytes(RECORD_BYTES))
        producer.flush()
        yield 10 * RECORD_BYTES


def consume(node: OttlaNode) -> Usage:
    producer = Producer({"bootstrap.servers": node.bootstrap})
    for _ in range(BACKLOG_RECORDS):
        producer.produce(TOPIC, bytes(RECORD_BYTES))
    producer.flush()
    # The quota counts responses. They can end with an incomplete batch, which the consumer discards.
    received = [0]
    statistics = {"statistics.interval.ms": 100, "stats_cb": lambda text: received.append(json.loads(text)["rx_bytes"])}
    with closing(Consumer({**_config(node), "group.id": CLIENT_ID, **statistics})) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
        while True:
            before = received[-1]
            consumer.consume(1000, 0.1)
            yield received[-1] - before


def describe_broker(node: OttlaNode) -> Usage:
    admin = AdminClient(_config(node))
    while True:
        before = node.usage().cpu_seconds
        for future in admin.describe_configs([ConfigResource("broker", "1")]).values():
            future.result()
        yield 100 * (node.usage().cpu_seconds - before)


def create_topics(node: OttlaNode) -> Usage:
    admin = AdminClient(_config(node))
    for number in itertools.count():
        for future in admin.create_topics([NewTopic(f"topic-{number}", 2)]).values():
            future.result()
        yield 2


def connect(node: OttlaNode) -> Usage:
    while True:
        is_served = False
        with suppress(OSError), node.connect() as connection:
            is_served = bool(connection.api_versions())
        yield is_served


class Case(NamedTuple):
    key: str
    quota: float
    client: Callable[[OttlaNode], Usage]
    entity: tuple[str, str] = ("client-id", CLIENT_ID)


CASES = (
    Case("producer_byte_rate", BYTE_RATE, produce),
    Case("consumer_byte_rate", BYTE_RATE, consume),
    Case("request_percentage", 20, describe_broker),
    Case("controller_mutation_rate", 10, create_topics),
    Case("connection_creation_rate", 20, connect, ("ip", "127.0.0.1")),
)


def measure(scratch: Path, seconds: float, case: Case) -> float:
    node = OttlaNode(scratch / case.key)
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=1)
            admin.alter_quotas({(case.entity,): {case.key: case.quota}})
        with closing(case.client(node)) as usage:
            next(usage)
            _rate(usage, WARM_UP_SECONDS)
            return _rate(usage, seconds)
    finally:
        node.kill()


def _rate(usage: Usage, seconds: float) -> float:
    began, used = time.monotonic(), 0.0
    while time.monotonic() - began < seconds:
        used += next(usage)
    return used / (time.monotonic() - began)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=270, help="many windows, because each can have a burst")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="ottla-quotas-") as scratch, ThreadPoolExecutor(len(CASES)) as pool:
        rates = list(pool.map(partial(measure, Path(scratch), options.seconds), CASES))
    print("| key | quota | reached | ratio |\n|---|---|---|---|")
    for case, rate in zip(CASES, rates, strict=True):
        print(f"| `{case.key}` | {case.quota:,} | {rate:,.1f} | {rate / case.quota:.2f}x |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
