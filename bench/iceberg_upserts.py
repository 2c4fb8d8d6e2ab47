"""The Iceberg sink with its recipe for change data capture: rows per second, and the worker's peak memory.

    python bench/iceberg_upserts.py [--rows 6000000] [--workloads ordered random]

A PostgreSQL connector first writes Avro events to a topic: the snapshot of a table of six columns, and then an update
of each tenth row, in the order of the IDs. A new worker then copies the topic to a table in a local folder, which is
compared with PostgreSQL's. The rate is that of all events, from the start of the worker to the last commit.

    ordered     the snapshot has the rows in the order of their IDs
    random      it has them in random order, so the bounds of all files overlap, as with UUIDs
"""

from __future__ import annotations

import argparse
import sys
from datetime import datetime, timedelta
from functools import partial

from connect import COLUMNS, GENERATED_ROW, Benchmark, run_benchmark
from harness.iceberg_lake import INTERVAL, Lake
from harness.services import serving
from runs import Result, RunFailed, digest, exit_status, report

WORKLOADS = ("ordered", "random")
TIMEOUT_SECONDS = 3600
UPDATED_EVERY = 10
UPDATE_ROWS = 100_000
EPOCH = datetime.fromisoformat("1970-01-01")
MICROSECOND = timedelta(microseconds=1)


class IcebergBenchmark(Benchmark):
    async def ordered(self) -> None:
        await self._copy("ordered", order="n")

    async def random(self) -> None:
        await self._copy("random", order="md5(n::text)")

    async def _copy(self, table: str, order: str) -> None:
        rows = self.options.rows
        self._sql(f"CREATE TABLE {table} ({COLUMNS})")
        self._sql(f"INSERT INTO {table} SELECT {GENERATED_ROW} FROM generate_series(0, {rows - 1}) n ORDER BY {order}")
        (home := self.scratch / table).mkdir()
        lake = Lake(home)
        with serving("registry", self.bootstrap, home) as registry:
            avro = {}
            for part in ("key", "value"):
                avro[f"{part}.converter"] = "io.confluent.connect.avro.AvroConverter"
                avro[f"{part}.converter.schema.registry.url"] = registry.url
            events = await self._capture_changes(table, avro)
            config = lake.recipe_config(
                avro, {"name": table, "topics.regex": f"ottla.public.{table}", INTERVAL: "10000"}
            )
            async with self._worker("ottla", f"{table}-sink", {table: config}) as run:
                run.timeout_seconds = TIMEOUT_SECONDS
                start = run.progress(0)
                end = await run.next_commit(partial(self._consumed, table), events - 1)
                megabytes = run.peak_megabytes()
        self._check_copy(lake, table)
        result = Result.of(
            end.since(start), peak_megabytes=megabytes, results_per_record=1, start_up_seconds=0, warm_up_seconds=0
        )
        report(table, {"ottla": [result]}, self.samples)

    async def _capture_changes(self, table: str, converters: dict[str, str]) -> int:
        """Fill the table's topic, and return the offset after its last event."""
        rows = self.options.rows
        topic = f"ottla.public.{table}"
        config = await self._source_config("ottla", table) | converters
        async with self._worker("ottla", table, {f"{table}-source": config}) as run:
            run.timeout_seconds = TIMEOUT_SECONDS
            await run.next_commit(partial(self._written, topic), 0)
            updated = 0
            for first in range(0, rows, UPDATE_ROWS):
                chosen = f"id >= {first} AND id < {first + UPDATE_ROWS} AND id % {UPDATED_EVERY} = 0"
                updated += self._sql(f"UPDATE {table} SET quantity = 50 WHERE {chosen}").rowcount
            # The offsets also count transaction markers.
            seen = 0
            async with self._consumer(topic) as consumer:
                while True:
                    for batch in await consumer.poll(1):
                        seen += len(batch)
                        if seen >= rows + updated:
                            return list(batch)[-1].offset + 1
                    run.progress(0)

    def _check_copy(self, lake: Lake, table: str) -> None:
        names = ("id", "name", "email", "quantity", "price", "created")
        batches = lake.table(f"lake.{table}").scan(selected_fields=names).to_arrow_batch_reader()
        copied = digest(
            (*(row[name] for name in names[:4]), int(row["price"] * 100), (row["created"] - EPOCH) // MICROSECOND)
            for batch in batches
            for row in batch.to_pylist()
        )
        if copied != self._table_digest(table, self.options.rows):
            raise RunFailed("the Iceberg table differs from PostgreSQL's")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=WORKLOADS)
    parser.add_argument("--rows", type=int, default=6_000_000, help="the size of the table")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.set_defaults(save=None)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(exit_status(partial(run_benchmark, parse_arguments(), kind=IcebergBenchmark)))
