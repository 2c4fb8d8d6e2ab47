"""Ottla's Connect beside Debezium in Apache Kafka's Connect worker: one broker, one PostgreSQL server, one run.

    python bench/connect.py [--workloads snapshot streaming ...] [--engines ottla debezium] [--rows 750000]

Each measurement has a new worker. Both engines get the same connector configuration, with JsonConverter without schemas
and otherwise the defaults: Ottla writes exactly once, Debezium at least once. Afterwards all written records are
compared with the table.

    snapshot    a table of six columns
    streaming   a backlog in the WAL: an update of each row, in transactions of 100
    latency     from before the commit of an insert to a read_committed consumer, at 100 commits a second
    upsert      Ottla: Avro records through the JDBC sink, half of them updates; beside it, psycopg sends the same rows
                from memory, with a COPY and an INSERT ... ON CONFLICT for each 10,000
    idle        Ottla: five PostgreSQL connectors and five JDBC sinks that have copied a row each

A rate is measured from the end of the warm-up, which is that of bench/streams.py. CPU time and resident memory are
those of all processes of the worker, without broker and database; the JVM's memory depends on --java-heap.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import math
import sys
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import psycopg

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option  # noqa: E402
from harness.clusters import ottla_command  # noqa: E402
from harness.postgres import Postgres, postgres_server, programs  # noqa: E402
from harness.processes import end, free_port  # noqa: E402
from harness.services import serving  # noqa: E402
from harness.started import ask  # noqa: E402
from ottla.client import Admin, Consumer, KafkaError, OffsetAndMetadata, Producer, TopicPartition  # noqa: E402
from ottla.formats import AvroSerializer  # noqa: E402
from runs import (  # noqa: E402
    HEADER,
    POLL_SECONDS,
    Committed,
    Progress,
    Result,
    Run,
    RunFailed,
    add_warm_up_options,
    digest,
    exit_status,
    java_command,
    report,
    report_latencies,
    running_broker,
)

ENGINES = ("ottla", "debezium")
WORKLOADS = ("snapshot", "streaming", "latency", "upsert", "idle")
COLUMNS = "id bigint PRIMARY KEY, name text, email text, quantity int, price numeric(12, 2), created timestamp"
GENERATED_ROW = "n, 'name ' || n, 'user' || n || '@example.com', n % 50, n / 100.0, to_timestamp(1.7e9 + n * 1.001)"
AVRO_TYPES = {
    "id": "long",
    "name": "string",
    "email": "string",
    "quantity": "int",
    "price": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2},
    "created": {"type": "long", "logicalType": "timestamp-millis"},
}
TRANSACTION_ROWS = 100
COPY_ROWS = 10_000
COMMITS_PER_SECOND = 100
SLOWEST_ROWS_PER_SECOND = 5_000
IDLE_PIPELINES = 5

Row = tuple[Any, ...]


class After(msgspec.Struct):
    """A row in a change event."""

    id: int
    name: str
    email: str
    quantity: int
    price: bytes
    created: int

    def row(self) -> Row:
        return self.id, self.name, self.email, self.quantity, int.from_bytes(self.price, signed=True), self.created


class Event(msgspec.Struct):
    after: After


decode_event = msgspec.json.Decoder(Event).decode


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    options: argparse.Namespace
    bootstrap: str
    admin: Admin
    database: Postgres
    connection: psycopg.Connection[Row]
    scratch: Path
    samples: Samples = field(default_factory=Samples)

    async def snapshot(self) -> None:
        self._create_table("copied", self.options.rows)
        results = {engine: [await self._capture(engine, "copied")] for engine in self.options.engines}
        report("snapshot", results, self.samples)

    async def streaming(self) -> None:
        self._create_table("updated", self.options.rows)
        self._create_slots("updated")
        for first in range(0, self.options.rows, TRANSACTION_ROWS):
            self._sql(f"UPDATE updated SET quantity = 50 WHERE id >= {first} AND id < {first + TRANSACTION_ROWS}")
        results = {engine: [await self._capture(engine, "updated", "no_data")] for engine in self.options.engines}
        report("streaming", results, self.samples)

    async def latency(self) -> None:
        print("latency", flush=True)
        for engine in self.options.engines:
            self._create_table(table := f"timed_{engine}", 1)
            config = await self._source_config(engine, table)
            async with self._worker(engine, table, {table: config}) as run:
                await run.next_commit(partial(self._written, f"{engine}.public.{table}"), 0)
                report_latencies(engine, await self._latencies(run, f"{engine}.public.{table}", table))

    async def upsert(self) -> None:
        rows = list(_upserted_rows(self.options.rows))
        results: dict[str, list[Result]] = {"ottla": [], "COPY and merge": []}
        schema = {"type": "record", "name": "Row", "fields": [{"name": k, "type": v} for k, v in AVRO_TYPES.items()]}
        with serving("registry", self.bootstrap, self.scratch) as registry:
            await self.admin.create_topic("upserted", partitions=1)
            serializer = AvroSerializer(registry.url, json.dumps(schema))
            async with Producer(self.bootstrap, value_serializer=serializer) as producer:
                await (await producer.send_many("upserted", (dict(zip(AVRO_TYPES, row, strict=True)) for row in rows)))
            config = self._sink_config("upserted", "upserted") | {
                "value.converter": "io.confluent.connect.avro.AvroConverter",
                "value.converter.schema.registry.url": registry.url,
            }
            for number in range(self.options.rounds):
                self._create_table("upserted", 0)
                results["ottla"].append(await self._sink(f"upsert-{number}", config))
                self._create_table("merged", 0)
                results["COPY and merge"].append(self._copy_and_merge(rows))
                if self._table_digest("upserted", len(rows)) != self._table_digest("merged", len(rows)):
                    raise RunFailed("the sink's table differs from the merged one")
                self._sql("DROP TABLE upserted, merged, staged")
        report("upsert", results, self.samples)

    async def idle(self) -> None:
        configs = {}
        for table in (f"idle_{number}" for number in range(IDLE_PIPELINES)):
            self._create_table(table, 1)
            configs[f"{table}-source"] = await self._source_config("ottla", table)
            configs[f"{table}-sink"] = self._sink_config(f"ottla.public.{table}", f"{table}_copy") | {
                "auto.create": "true",
                "transforms": "unwrap",
                "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
            }
        for config in configs.values():
            config["value.converter"] = "org.apache.kafka.connect.json.JsonConverter"  # With schemas.
        async with self._worker("ottla", "idle", configs) as run:
            for name in (name for name in configs if name.endswith("-sink")):
                await run.next_commit(partial(self._consumed, name), 0)
            before = run.progress(0)
            await asyncio.sleep(self.options.seconds)
            period, pids = run.progress(0).since(before), run.pids()
            megabytes = run.resident_megabytes()
        share = period.cpu_seconds / period.seconds
        print(f"idle\n  {len(configs)} connectors: {megabytes:.0f} MB in {len(pids)} processes, {share:.1%} of a core")

    async def _sink(self, name: str, config: dict[str, str]) -> Result:
        """Measure a sink, and let it write the rest of its input."""
        async with self._worker("ottla", name, {name: config}) as run:
            run.timeout_seconds += self.options.rows // SLOWEST_ROWS_PER_SECOND
            result = await self._measure(run, partial(self._consumed, name))
            await run.next_commit(partial(self._consumed, name), self.options.rows - 1)
            return replace(result, peak_megabytes=run.peak_megabytes())  # Memory may grow until the last row.

    async def _capture(self, engine: str, table: str, snapshot_mode: str = "initial") -> Result:
        """Measure a connector that writes one event for each row of a table."""
        topic, config = f"{engine}.public.{table}", await self._source_config(engine, table)
        async with self._worker(engine, table, {table: config | {"snapshot.mode": snapshot_mode}}) as run:
            result = await self._measure(run, partial(self._written, topic))
        await self._check_events(topic, table)
        await self.admin.delete_topics([topic])
        return result

    async def _measure(self, run: Run, committed: Committed) -> Result:
        rows = self.options.rows * 98 // 100  # The last batch may wait for a poll interval.
        first = await run.next_commit(committed, 0)
        last = warm = await run.warm_up(committed, first, self.options, records=rows)
        while last.records < rows and last.seconds - warm.seconds < self.options.seconds:
            last = await run.next_commit(committed, last.records)
        if last is warm:
            raise RunFailed("the input ended during the warm-up: raise --rows")
        return Result.of(
            last.since(warm),
            peak_megabytes=run.peak_megabytes(),
            results_per_record=1,
            start_up_seconds=first.seconds,
            warm_up_seconds=warm.seconds - first.seconds,
        )

    async def _check_events(self, topic: str, table: str) -> None:
        """Raise ``RunFailed`` unless a topic has events for the first rows of a table, and little else."""
        count = checksum = 0
        async with self._consumer(topic) as consumer:
            while batches := await consumer.poll(2):
                values = (value for batch in batches for value in batch.values)
                more, added = digest(decode_event(value or b"").after.row() for value in values)
                count, checksum = count + more, checksum + added
        if (count, checksum) != self._table_digest(table, count) or count < 0.99 * await self._written(topic):
            raise RunFailed(f"the {count} events in {topic} differ from the rows of the table")

    async def _latencies(self, run: Run, topic: str, table: str) -> list[float]:
        """Return the milliseconds of each insert after the warm-up."""
        warm = int(self.options.warm_up * COMMITS_PER_SECOND)
        count = warm + int(self.options.seconds * COMMITS_PER_SECOND)
        sent: dict[int, float] = {}
        arrived: dict[int, float] = {}

        def insert() -> None:
            began = time.monotonic()
            for number in range(1, count + 1):
                time.sleep(max(0.0, began + number / COMMITS_PER_SECOND - time.monotonic()))
                sent[number] = time.monotonic()
                self._sql(f"INSERT INTO {table} SELECT {GENERATED_ROW} FROM (VALUES ({number})) AS numbers (n)")

        async with self._consumer(topic) as consumer, asyncio.TaskGroup() as group:
            group.create_task(asyncio.to_thread(insert))
            while len(arrived) <= count:
                values = [value for batch in await consumer.poll(1) for value in batch.values]
                arrived |= dict.fromkeys((decode_event(value or b"").after.id for value in values), time.monotonic())
                if not values:
                    run.progress(0)
        return [1000 * (arrived[number] - sent[number]) for number in range(warm + 1, count + 1)]

    def _copy_and_merge(self, rows: list[Row]) -> Result:
        assignments = ", ".join(f"{name} = excluded.{name}" for name in list(AVRO_TYPES)[1:])
        self._sql("CREATE TEMPORARY TABLE staged (LIKE merged) ON COMMIT DELETE ROWS")
        before = Progress(0, time.monotonic(), time.process_time(), 0)
        for first in range(0, len(rows), COPY_ROWS):
            with self.connection.transaction():
                with self.connection.cursor().copy("COPY staged FROM STDIN") as copy:
                    for row in rows[first : first + COPY_ROWS]:
                        copy.write_row(row)
                self._sql(f"INSERT INTO merged SELECT * FROM staged ON CONFLICT (id) DO UPDATE SET {assignments}")
        measured = Progress(len(rows), time.monotonic(), time.process_time(), 0).since(before)
        return Result.of(measured, peak_megabytes=math.nan, results_per_record=1, start_up_seconds=0, warm_up_seconds=0)

    @asynccontextmanager
    async def _worker(self, engine: str, name: str, connectors: Mapping[str, dict[str, str]]) -> AsyncIterator[Run]:
        """Run a worker with connectors, and drop their slots afterwards."""
        name, url = f"{engine}-{name}", f"http://127.0.0.1:{free_port()}"
        settings = {"bootstrap.servers": self.bootstrap, "listeners": url, "group.id": name}
        for kind in ("config", "offset", "status"):
            settings |= {f"{kind}.storage.topic": f"{name}-{kind}", f"{kind}.storage.replication.factor": "1"}
        for part in ("key", "value"):
            settings[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
            settings[f"{part}.converter.schemas.enable"] = "false"
        settings["plugin.discovery"] = "service_load"
        properties = self.scratch / f"{name}.properties"
        properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        run = Run(name, [*self._worker_command(engine), str(properties)], self.scratch / f"{name}.log")
        try:
            while not _is_ready(url):
                run.progress(0)
                await asyncio.sleep(10 * POLL_SECONDS)
            for connector, config in connectors.items():
                ask(f"{url}/connectors", {"name": connector, "config": config})
            yield run
        finally:
            end(run.process)
            for slot in (config["slot.name"] for config in connectors.values() if "slot.name" in config):
                with suppress(psycopg.Error):
                    self._sql(f"SELECT pg_drop_replication_slot('{slot}')")

    def _worker_command(self, engine: str) -> list[str]:
        if engine == "ottla":
            return [*ottla_command(), "connect", "start", "--config"]
        java = [*java_command(self.options.java_heap, self.scratch), "-XX:+UseG1GC"]
        return [*java, "-cp", f"{oracle.jar_set('debezium')}/*", "org.apache.kafka.connect.cli.ConnectDistributed"]

    async def _source_config(self, engine: str, table: str) -> dict[str, str]:
        """Create the topic of a table, and return the configuration that captures it."""
        await self.admin.create_topic(f"{engine}.public.{table}", partitions=1)
        return {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.port": str(self.database.port),
            "database.user": "test",
            "database.password": "unused",
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "slot.name": f"{engine}_{table}",
            "topic.prefix": engine,
            "table.include.list": f"public.{table}",
        }

    def _sink_config(self, topic: str, table: str) -> dict[str, str]:
        return {
            "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
            "connection.url": f"jdbc:postgresql://127.0.0.1:{self.database.port}/postgres?user=test",
            "topics": topic,
            "table.name.format": table,
            "insert.mode": "upsert",
            "pk.mode": "record_value",
            "pk.fields": "id",
        }

    def _create_table(self, table: str, rows: int) -> None:
        self._sql(f"CREATE TABLE {table} ({COLUMNS})")
        self._sql(f"INSERT INTO {table} SELECT {GENERATED_ROW} FROM generate_series(0, {rows - 1}) n")
        self._sql(f"VACUUM ANALYZE {table}" if rows else "CHECKPOINT")

    def _create_slots(self, table: str) -> None:
        for engine in self.options.engines:
            self._sql(f"SELECT pg_create_logical_replication_slot('{engine}_{table}', 'pgoutput')")

    def _table_digest(self, table: str, count: int) -> tuple[int, int]:
        """Return the digest of a table's first rows, in the form of ``After.row``."""
        columns = "id, name, email, quantity, (price * 100)::bigint, (extract(epoch FROM created) * 1000000)::bigint"
        return digest(self._sql(f"SELECT {columns} FROM {table} WHERE id < {count}"))

    def _sql(self, statement: str) -> psycopg.Cursor[Row]:
        return self.connection.execute(statement.encode())

    def _consumer(self, topic: str) -> Consumer[bytes, bytes]:
        return Consumer(self.bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed")

    async def _written(self, topic: str) -> int:
        """Return a topic's end offset. Ottla's transaction markers add one in 2,000."""
        (listed,) = (await self.admin.list_offsets({TopicPartition(topic, 0): "latest"})).values()
        return 0 if isinstance(listed, KafkaError) else listed.offset

    async def _consumed(self, connector: str) -> int:
        try:
            offsets = await self.admin.group_offsets(f"connect-{connector}")
        except KafkaError:  # The group or its coordinator does not exist yet.
            return 0
        return sum(committed.offset for committed in offsets.values() if isinstance(committed, OffsetAndMetadata))


def _upserted_rows(count: int) -> Iterator[Row]:
    """Yield rows in runs of ``COPY_ROWS`` new keys, each followed by a run that updates them."""
    start = datetime(2024, 1, 1, tzinfo=UTC)
    for number in range(count):
        key = number // (2 * COPY_ROWS) * COPY_ROWS + number % COPY_ROWS
        created = start + timedelta(milliseconds=number * 1001)
        yield key, f"name {number}", f"user{number}@example.com", number % 50, Decimal(number).scaleb(-2), created


def _is_ready(url: str) -> bool:
    try:
        ask(f"{url}/connectors")
    except OSError:
        return False
    return True


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=WORKLOADS)
    parser.add_argument("--engines", nargs="+", choices=ENGINES, default=ENGINES)
    parser.add_argument("--rows", type=int, default=750_000, help="the length of each input")
    parser.add_argument("--rounds", type=int, default=1, help="of upsert")
    add_save_option(parser)
    add_warm_up_options(parser)
    parser.add_argument("--seconds", type=float, default=10.0, help="the length of a measurement")
    parser.add_argument("--java-heap", default="1g", help="the -Xmx of Apache Kafka's worker")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    return parser.parse_args()


async def measure(benchmark: Benchmark) -> bool:
    """Run the workloads and print them. Return whether all runs succeeded."""
    succeeded = True
    print(HEADER)
    for name in benchmark.options.workloads:
        try:
            await getattr(benchmark, name)()
        except RunFailed as failure:
            print(f"{name} failed: {failure}", file=sys.stderr)
            succeeded = False
        benchmark.samples.save(benchmark.options.save, {"PostgreSQL": str(benchmark.database.version)})
    return succeeded


async def run_benchmark(options: argparse.Namespace, scratch: Path, kind: type[Benchmark] = Benchmark) -> bool:
    if (binaries := programs()) is None:
        raise SystemExit("PostgreSQL is not installed")
    with running_broker(options.cluster, scratch) as node:
        settings = {"autovacuum": "off", "timezone": "UTC"}
        with postgres_server(binaries, settings) as database, database.connect() as connection:
            connection.execute("CREATE PUBLICATION dbz_publication FOR ALL TABLES")
            async with Admin(node.bootstrap) as admin:
                benchmark = kind(
                    options=options,
                    bootstrap=node.bootstrap,
                    admin=admin,
                    database=database,
                    connection=connection,
                    scratch=scratch,
                )
                return await measure(benchmark)


if __name__ == "__main__":
    sys.exit(exit_status(partial(run_benchmark, parse_arguments())))
