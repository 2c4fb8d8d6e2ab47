"""For generated queries and untidy backlogs, the columnar path changes no record, store, loss, error or warning.
Covers: sql/columnar, sql/operators/partials, formats/values/avro_scan, formats/values/json_scan."""

from __future__ import annotations

import asyncio
import json
from collections import Counter, defaultdict
from itertools import repeat
from random import Random
from typing import Any, cast

import pytest

from harness import seeds
from harness.memory_registry import MemoryRegistry
from harness.sql_backlogs import NOW_MS, Case, choose_path, fetched
from harness.sql_log import CommandLog
from ottla.formats.registry_client import RegistryClient
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import writer_schemas
from ottla.sql.operators import partials
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.sql.plan.commands import Query
from ottla.streams import queues
from ottla.streams.batch import Input, Output
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.timestamps import FutureTimestamps
from ottla.streams.topology import Topology

QUERIES = 12
RECORDS = 300


async def schemas_of(case: Case, query: Query, backlogs: list[list[Input]]) -> Schemas:
    registry = MemoryRegistry()
    for number, schema in enumerate(case.schemas):
        registry.register("s-value", json.dumps(schema | {"doc": str(number)}))
    schemas = Schemas(cast("RegistryClient", registry))
    await schemas.fetch_for("s", "value", [value for own in backlogs for batch in own for value in batch.values])
    assert query.sink is not None
    for schema in writer_schemas(query.sink):
        await schemas.fetch(schema)
    return schemas


def outcome(query: Query, schemas: Schemas, backlogs: list[list[Input]], random: Random) -> dict[str, Any]:
    """Return all that the tasks write and report, in its order, under a random schedule of steps and commits."""
    seen: dict[str, list[Any]] = defaultdict(list)

    def record(output: Output) -> None:
        # A dead letter has a stack trace, which depends on what its reader has seen before.
        headers = None if output.topic == "dead" else output.headers
        columns = output.keys, output.values, output.timestamps, headers or repeat(())
        seen[output.topic] += zip(*columns, strict=False)

    def warn(subject: str, message: str) -> None:
        seen["warnings"].append((subject, message))

    topology = Topology("q")
    build_query(query, topology, Environment(schemas=schemas, on_error=seen["errors"].append, on_warning=warn))
    run = LocalRun(
        topology,
        len(backlogs),
        lambda _: None,
        tap=record,
        failed=lambda error: seen["skipped"].append(str(error)),
        dead_letter_topic="dead",
        on_dropped=seen["dropped"].append,
        future=FutureTimestamps(0, lambda: NOW_MS, Ordering(topology.split()).windowed_topics),
        clock=lambda: NOW_MS,
    )
    for task in run.tasks:
        for batch in backlogs[task.partition] if "s" in task.topology.topics else ():
            task.add(batch)
    while ready := [task for task in run.tasks if task.can_process()]:
        run.run(lambda task: task.process(random.randint(1, 60), lags=True), [random.choice(ready)], in_batches=True)
        if random.random() < 0.1:
            run.run(Task.flush, run.tasks, in_batches=True)
            seen["commits"] += [(dict(task.positions), task.metadata_for("s", 0)) for task in run.tasks[:1]]
    run.run(Task.flush, run.tasks, in_batches=True)
    for task in run.tasks:
        seen["state"] += [list(store.items()) for store in task.stores.values()]
        seen["tasks"].append((task.positions, task.processor_metadata, task.dropped))
    return seen


def compare(seed: int, value_format: str, *, aggregates: bool) -> Counter[str]:
    """Run one case on both paths. Return how many batches the columnar one has computed."""
    random = Random(seed)
    case = Case(random, value_format, aggregates=aggregates)
    (query,) = CommandLog(case.statements).catalog.queries.values()
    partitions = random.choice((1, 2))
    backlogs = [case.backlog(RECORDS // partitions) for _ in range(partitions)]
    schemas = asyncio.run(schemas_of(case, query, backlogs))
    limits = {"UNCOALESCED_RECORDS": (0, 20), "PARTIAL_KEYS_MAX": (12, 50, 1000), "RUNS_MAX": (2, 64)}
    limits["PARTIAL_ROWS_MAX"] = (70, 1000)
    chosen = {name: random.choice(values) for name, values in limits.items()}
    merged_records = random.choice((1, 1, 20))
    packed_share = random.choice((0, 0.7, 1))
    packed = [[fetched(batch) if random.random() < packed_share else batch for batch in own] for own in backlogs]
    outcomes = []
    for in_columns in (False, True):
        with pytest.MonkeyPatch.context() as monkeypatch:
            batches = choose_path(monkeypatch, in_columns=in_columns)
            monkeypatch.setattr(queues, "MERGED_RECORDS", merged_records)
            monkeypatch.setattr(queues, "COLUMNS_FACTOR", 1)  # States are counted, and forwarded, after whole batches.
            for name, value in chosen.items():
                monkeypatch.setattr(partials, name, value)
            outcomes.append(outcome(query, schemas, packed if in_columns else backlogs, Random(seed)))
    general, columnar = outcomes
    for name in sorted({*general, *columnar}):
        assert columnar[name] == general[name], f"{name} of seed {seed}: {case.statements}"
    return batches


@pytest.mark.parametrize("value_format", ["JSON", "AVRO"])
@pytest.mark.parametrize("kind", ["results", "state_rows"])
@pytest.mark.parametrize(
    "seed", [*seeds.several(3), *(pytest.param(seeds.seed(n), marks=pytest.mark.soak) for n in range(3, 60))]
)
def test_both_paths_have_the_same_outcome(seed: int, kind: str, value_format: str) -> None:
    cases = range(seed * QUERIES, (seed + 1) * QUERIES)
    counts = [compare(case, value_format, aggregates=kind == "state_rows")[kind] for case in cases]
    assert sum(counts) >= 2 * QUERIES, "too few batches have taken the columnar path"
