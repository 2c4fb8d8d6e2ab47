"""A table is copied through Kafka while two Connect workers, their task processes, PostgreSQL and three brokers are
killed: change data capture, Avro, ExtractNewRecordState, and a JDBC sink with upserts and deletes.

At the end the copy equals the table, and the topic has each change exactly once, in commit order.
"""

from __future__ import annotations

import os
import random
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import cycle, islice
from pathlib import Path
from typing import Any

import pytest

from chaos.shop_run import RECOVERY_SECONDS, SETTINGS
from chaos.stalling_link import StallingLink, stalling_link
from harness.connect_workers import ConnectWorker, connect_cluster
from harness.postgres import Postgres, postgres_server, programs
from harness.processes import children, wait_until
from harness.services import serving
from harness.several import OttlaCluster
from ottla.client.sync import Consumer
from ottla.formats import SchemaDeserializer

psycopg = pytest.importorskip("psycopg", reason="the postgres extra is not installed")

from chaos.changing_table import Change, ChangingTable  # noqa: E402  # needs psycopg

TOPIC = "shop.public.items"
VICTIMS = ("worker", "database", "task", "broker")
SOURCE = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "database.hostname": "127.0.0.1",
    "database.user": "cdc",
    "database.dbname": "postgres",
    "topic.prefix": "shop",
    "table.include.list": "public.items",
}
SINK = {
    "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
    "topics": TOPIC,
    "connection.user": "test",
    "table.name.format": "copy",
    "insert.mode": "upsert",
    "pk.mode": "record_key",
    "delete.enabled": "true",
    "auto.create": "true",
    "auto.evolve": "true",
    "transforms": "unwrap",
    "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
    "transforms.unwrap.delete.tombstone.handling.mode": "tombstone",
}


class Pipeline:
    """The processes under test."""

    def __init__(
        self, brokers: OttlaCluster, database: Postgres, workers: list[ConnectWorker], registry: str, link: StallingLink
    ) -> None:
        self.brokers, self.database, self.workers, self.registry = brokers, database, workers, registry
        self.link = link
        """Between the source and the database."""
        self.target = database.create_database()

    def create_connectors(self) -> None:
        port = self.database.port
        source = SOURCE | {"database.port": str(self.link.port)}
        sink = SINK | {"connection.url": f"jdbc:postgresql://127.0.0.1:{port}/{self.target}"}
        for name, config in (("source", source), ("sink", sink)):
            status, answer = self.workers[0].ask("PUT", f"/connectors/{name}/config", config)
            assert status == 201, answer

    def copied(self, query: str) -> list[tuple[Any, ...]]:
        """Query the target database, whose table may not exist yet."""
        with self.database.connect(self.target) as connection, suppress(psycopg.errors.UndefinedTable):
            return connection.execute(query.encode()).fetchall()
        return []

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        try:
            wait_until(lambda: bool(condition()), seconds=RECOVERY_SECONDS, what=what, pause=0.05)
        except TimeoutError:
            pytest.fail(f"no {what}:\n" + "\n".join(worker.log_text()[-5000:] for worker in self.workers))

    def wait_for_version(self, version: int) -> None:
        query = f"SELECT true FROM copy WHERE version >= {version} LIMIT 1"
        self.wait_until(lambda: self.copied(query), f"version {version} in the copy")

    def wait_for_transaction(self, xid: int) -> None:
        """Wait until the source has committed the first changes of a transaction."""

        def has_begun() -> bool:
            entries = self.workers[0].ask("GET", "/connectors/source/offsets")[1].get("offsets", ())
            return any(entry["offset"].get("txId", 0) >= xid for entry in entries)

        self.wait_until(has_begun, f"offset in transaction {xid}")

    def worker_of(self, connector: str) -> ConnectWorker | None:
        tasks = self.workers[0].ask("GET", f"/connectors/{connector}/status")[1].get("tasks")
        return next((worker for worker in self.workers if tasks and worker.url.endswith(tasks[0]["worker_id"])), None)

    def kill(self, victim: str, connector: str, rng: random.Random) -> None:
        """Kill a process, and start it again. A worker or a task process is that of ``connector``, if it has one."""
        print(f"{time.strftime('%X')} killing: {victim}, {connector}")
        worker = self.worker_of(connector) or rng.choice(self.workers)
        if victim == "worker":
            worker.kill()
            worker.start()
        elif victim == "task":
            self.wait_until(lambda: any(children(each.pid) for each in self.workers), "task process to kill")
            for pid in children(worker.pid) or [pid for each in self.workers for pid in children(each.pid)]:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        elif victim == "database":
            self.database.restart()
        else:
            node = self.brokers.nodes[rng.randint(1, 3)]
            node.kill()
            time.sleep(rng.uniform(0.0, 3.0))
            node.start()

    def events(self) -> Iterator[dict[str, Any]]:
        """Yield the committed change events, without the tombstones."""
        options: dict[str, Any] = {"auto_offset_reset": "earliest", "isolation_level": "read_committed"}
        deserializer = SchemaDeserializer(self.registry)
        with Consumer(self.brokers.bootstrap, topics=[TOPIC], value_deserializer=deserializer, **options) as consumer:
            ends = None
            while not ends or any(consumer.position(partition) < end for partition, end in ends.items()):
                yield from (record.value for record in consumer.get_many(10_000, 0.1) if record.value is not None)
                ends = ends or consumer.end_offsets(consumer.assignment())


@contextmanager
def running_pipeline(home: Path) -> Iterator[Pipeline]:
    if (binaries := programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    with ExitStack() as stack:
        brokers = OttlaCluster(home / "brokers", config=SETTINGS | {"default.replication.factor": "3"})
        stack.callback(brokers.kill)
        brokers.start()
        database = stack.enter_context(postgres_server(binaries))
        link = stack.enter_context(stalling_link(f"127.0.0.1:{database.port}"))
        registry = stack.enter_context(serving("registry", brokers.bootstrap, home)).url
        avro = {"": "io.confluent.connect.avro.AvroConverter", ".schema.registry.url": registry}
        converters = {f"{part}.converter{name}": value for part in ("key", "value") for name, value in avro.items()}
        start_worker = stack.enter_context(connect_cluster(brokers.bootstrap, home, "connect", converters))
        yield Pipeline(brokers, database, [start_worker(), start_worker()], registry, link)


def test_the_copy_equals_the_table_and_the_topic_has_each_change_once(
    tmp_path: Path, seed: int, request: pytest.FixtureRequest
) -> None:
    kills = max(request.config.getoption("--chaos-rounds"), len(VICTIMS))
    with running_pipeline(tmp_path) as pipeline, ThreadPoolExecutor(1) as thread:
        table = ChangingTable(pipeline.database, request.config.getoption("--chaos-records"), seed)
        writing = thread.submit(table.write)
        try:
            unstreamed_max = interrupt_snapshot(pipeline, table, random.Random(seed))
            interrupt_stream(pipeline, table, random.Random(seed), kills)
        finally:
            table.stop()
        writing.result()
        table.execute("INSERT INTO items VALUES (-1, nextval('numbers'))")
        pipeline.wait_for_version(table.latest_version())

        rows = "SELECT id, version, price, md5(note), seen FROM "
        original, copied = set(table.execute(rows + "items")), set(pipeline.copied(rows + "copy"))
        assert (list(original - copied)[:10], list(copied - original)[:10]) == ([], [])
        check_events(pipeline.events(), table.changes(), unstreamed_max)


def interrupt_snapshot(pipeline: Pipeline, table: ChangingTable, rng: random.Random) -> int:
    """Kill the source's worker in the middle of the snapshot. Return how many changes may precede the stream."""
    with pipeline.link.stalling(table.snapshot_bytes // 3):
        pipeline.create_connectors()
        pipeline.wait_for_version(0)
        changes = len(table.changes())
        pipeline.kill(VICTIMS[0], "source", rng)
    return changes


def interrupt_stream(pipeline: Pipeline, table: ChangingTable, rng: random.Random, kills: int) -> None:
    for number, victim in islice(enumerate(cycle(VICTIMS)), 1, kills):
        if number == 1 or rng.random() < 0.7:  # Otherwise the kill interrupts a recovery.
            pipeline.wait_for_version(table.latest_version())
        if number == kills // 3:
            table.add_column()
        if number == kills // 2:
            pipeline.wait_for_transaction(table.update_all())
            pipeline.kill("task", "source", rng)
        else:
            time.sleep(rng.uniform(0.0, 0.5))
            pipeline.kill(victim, rng.choice(("source", "sink")), rng)


def check_events(events: Iterator[dict[str, Any]], logged: list[Change], unstreamed_max: int) -> None:
    """Check that no row is in the snapshot twice, and that the stream has the end of the log."""
    snapshot: Counter[int] = Counter()
    streamed: list[Change] = []
    for event in events:
        if event["op"] == "r":
            snapshot[event["after"]["id"]] += 1
        elif event["op"] == "d":
            streamed.append(("d", event["before"]["id"], None))
        else:
            streamed.append((event["op"], event["after"]["id"], event["after"]["version"]))
    print(f"{snapshot.total()} rows in the snapshot, {len(streamed)} changes in the stream")
    assert snapshot.most_common(1)[0][1] == 1
    pairs = zip(reversed(streamed), reversed(logged), strict=False)
    assert next((pair for pair in pairs if pair[0] != pair[1]), None) is None
    assert 0 <= len(logged) - len(streamed) <= unstreamed_max
