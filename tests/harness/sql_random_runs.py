"""Runs a random query over interleaved batches of its input, and in SQLite."""

from __future__ import annotations

import asyncio
import sqlite3
from collections import Counter
from contextlib import closing
from functools import partial
from random import Random
from typing import Any, cast

import msgspec

from harness.memory_registry import MemoryRegistry
from harness.sql_random_queries import Query, Record, Source
from ottla.formats.registry_client import RegistryClient
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import value_serde, writer_schemas
from ottla.sql.metastore.options import source_relation
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.keys import internal_key, relation_key
from ottla.sql.operators.topology import build
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.steps import KeyLayout, Plan
from ottla.sql.planner.queries import Options, plan_query
from ottla.streams.batch import Output
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.topology import Topology
from ottla.streams.windows.keys import Windowed

Row = tuple[Any, ...]
CLOSING_KEYS = range(100, 124)
"""Enough to reach each partition, in each format."""


class Run:
    """A query on three partitions, or on one if it is transient."""

    def __init__(self, query: Query, *, persistent: bool) -> None:
        self._schemas = Schemas(cast(RegistryClient, MemoryRegistry()))
        self._relations = {source.name.upper(): self._create(source) for source in query.sources}
        select = statement_of(query.persistent if persistent else query.transient)
        planned = plan_query(select, self._relations.__getitem__, Options(persistent=persistent))
        self.plan = msgspec.json.decode(msgspec.json.encode(planned), type=Plan)
        self.changes: list[tuple[Row, Row | None]] = []
        self._key = internal_key(KeyLayout(columns=(), window=self.plan.window))
        topology = Topology("random")
        self._built = build(self.plan, topology, Environment(schemas=self._schemas))
        self._built.rows.to("result", key=self._key, value=INTERNAL)
        self._run = LocalRun(topology, 3 if persistent else 1, self._collect)

    def enqueue(self, source: Source, records: list[Record]) -> None:
        relation = self._relations[source.name.upper()]
        write_key = relation_key(relation, self._schemas).serialize
        write_value = value_serde(relation.value_columns, relation.value_format, relation.topic, None).serialize
        keys = [None if key is None else write_key([key]) for key, _, _ in records]
        values = [None if value is None else write_value(value) for _, value, _ in records]
        if writer_schemas(relation):
            asyncio.run(self._schemas.fetch_for(relation.topic, "key", keys))
        self._run.enqueue(Output(relation.topic, keys, values, [timestamp for _, _, timestamp in records]))

    def process(self, *, lags: bool) -> None:
        """Process what is queued. With ``lags``, operators may hold records back until the commit."""
        self._run.run(partial(Task.process, lags=lags), self._run.tasks, in_batches=True)

    def process_in_order(self) -> None:
        """Process what is queued, and merge the records of a repartition topic by event time."""
        self._run.run_backlog()

    def commit(self) -> None:
        self._run.run(Task.flush, self._run.tasks, in_batches=True)

    def materialized(self) -> dict[Row, Row]:
        table = self._built.materialization
        assert table is not None
        rows = [(flat(key), table.row_of(key, value)) for key, value in self._run.items(table.store)]
        assert len(dict(rows)) == len(rows), "a key is in several partitions"
        return {key: tuple(row) for key, row in rows if row is not None}

    def _create(self, source: Source) -> Relation:
        relation = source_relation(statement_of(source.statement), None, {})
        for schema in writer_schemas(relation):
            asyncio.run(self._schemas.fetch(schema))
        return relation

    def _collect(self, output: Output) -> None:
        for key, value in zip(output.keys, output.values, strict=True):
            row = None if value is None else tuple(INTERNAL.deserialize(value))
            self.changes.append((flat(None if key is None else self._key.deserialize(key)), row))


def statement_of(text: str) -> Any:
    return parse(text)[0].statement


def flat(key: Any) -> Row:
    return (*key.key, key.start) if isinstance(key, Windowed) else (None,) if key is None else tuple(key)


def closing_records(query: Query, source: Source) -> list[list[Record]]:
    """Return records that match in every join: those for each closing time, or the rows of a table.

    Those are from the time 0, like its others: an early event can match them by a column that is not the key.
    """
    times = [0] if source.is_table and query.closing_times else query.closing_times
    return [[(key, [key, 1, "z"], time) for key in CLOSING_KEYS] for time in times]


def feed(run: Run, query: Query, random: Random) -> None:
    """Send the tables' records in interleaved batches, and then the streams': a lookup finds a table's final rows."""
    for is_table in (True, False):
        sources = [source for source in query.sources if source.is_table == is_table]
        waiting = [(source, list(source.records)) for source in sources]
        while waiting := [(source, records) for source, records in waiting if records]:
            source, records = random.choice(waiting)
            size = random.choice((1, 10, 100, 1_200))
            run.enqueue(source, records[:size])
            del records[:size]
            if random.random() < 0.6:
                run.process(lags=random.random() < 0.8)
        run.process(lags=True)
        for batches in zip(*(closing_records(query, source) for source in sources), strict=True):
            for source, records in zip(sources, batches, strict=True):
                run.enqueue(source, records)
            run.process(lags=True)
        run.commit()


def rows_in_sqlite(query: Query) -> Counter[Row]:
    with closing(sqlite3.connect(":memory:")) as database:
        for source in query.sources:
            records = [*source.records, *(record for batch in closing_records(query, source) for record in batch)]
            if source.is_table:
                records = list({record[0]: record for record in records if record[0] is not None}.values())
            database.execute(f"CREATE TABLE {source.name} (id INT, ref INT, n INT, tag TEXT, ts INT)")
            rows = [(key, *value, timestamp) for key, value, timestamp in records if value is not None]
            database.executemany(f"INSERT INTO {source.name} VALUES (?, ?, ?, ?, ?)", rows)
        return Counter(database.execute(query.sqlite))
