"""`ottla connect verify` against a real worker, and ways to make a topic differ from its table."""

from __future__ import annotations

import io
import json
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, redirect_stdout
from typing import Any

from harness.connect_workers import ConnectWorker
from harness.names import unique
from harness.processes import wait_until
from ottla.cli.main import run
from ottla.client import ConsumerRecord, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer

SECONDS = 60.0
EXIT_CODES = {"equal": 0, "repaired": 0, "different": 1, "unknown": 4}


class Verifier:
    """Creates connectors at a worker, and verifies them."""

    def __init__(self, worker: ConnectWorker, bootstrap: str) -> None:
        self.worker = worker
        self.bootstrap = bootstrap

    @contextmanager
    def connector(self, config: Mapping[str, str]) -> Iterator[str]:
        """Yield the name of a running connector."""
        name = unique("verified")
        status, body = self.worker.ask("PUT", f"/connectors/{name}/config", {**config, "name": name})
        assert status == 201, body
        try:
            yield name
        finally:
            self.worker.ask("DELETE", f"/connectors/{name}")

    def text(self, name: str, *options: str) -> tuple[int, str]:
        """Return the exit code and the output of the command."""
        output = io.TextIOWrapper(io.BytesIO(), write_through=True)
        with redirect_stdout(output):
            code = run(["connect", "verify", name, "--url", self.worker.url, *options])
        output.seek(0)
        return code, output.read()

    def report(self, name: str, *options: str) -> dict[str, Any]:
        code, text = self.text(name, "-o", "json", *options)
        report: dict[str, Any] = json.loads(text)
        assert code == EXIT_CODES[report["verdict"]]
        return report

    def records(self, topic: str, count: int) -> list[ConsumerRecord[bytes, bytes]]:
        """Wait for some records of a topic, and return all that have arrived."""
        records: list[ConsumerRecord[bytes, bytes]] = []
        with Admin(self.bootstrap) as admin, Consumer(self.bootstrap, isolation_level="read_committed") as consumer:
            wait_until(lambda: topic in (found.name for found in admin.list_topics()), seconds=SECONDS, what=topic)
            (described,) = admin.describe_topics([topic])
            consumer.assign({TopicPartition(topic, number): 0 for number in range(len(described.partitions))})

            def have_arrived() -> bool:
                records.extend(record for batch in consumer.poll(0.05) for record in batch)
                return len(records) >= count

            wait_until(have_arrived, seconds=SECONDS, what=f"{count} records in {topic}", pause=0)
        return records

    def repeat(self, record: ConsumerRecord[bytes, bytes], *, as_tombstone: bool = False) -> None:
        """Write an earlier record again, as if the connector had missed the changes after it."""
        with Producer(self.bootstrap) as producer:
            value = None if as_tombstone else record.value
            producer.send(record.topic, value, key=record.key, partition=record.partition)


def differences(report: Mapping[str, Any]) -> dict[str, list[tuple[Any, ...]]]:
    """Return the key, the kind and the columns of each difference, for each table that has any."""
    return {
        table["table"]: [(found["key"], found["kind"], *found["columns"]) for found in table["differences"]]
        for table in report["tables"]
        if table["differences"]
    }


@contextmanager
def writing(write: Callable[[int], object]) -> Iterator[None]:
    """Call a function with rising numbers in a thread, from before the block until its end."""
    stopping = threading.Event()

    def keep_writing() -> None:
        number = 1
        while not stopping.wait(0.005):
            write(number)
            number += 1

    write(0)
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            yield
        finally:
            stopping.set()
            writer.result()
