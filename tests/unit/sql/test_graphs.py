"""Each result of a graph of queries equals DuckDB's, under any schedule of tasks, fetches, commits and crashes.

Covers: sql/planner, sql/operators, streams/event_time, streams/runtime/watermarks. `OTTLA_GRAPH_CASES` sets the number
of graphs. tests/platform/test_sql_graphs.py runs such graphs on a server.
"""

from __future__ import annotations

import os
from random import Random
from typing import get_args

import pytest

from harness import seeds
from harness.event_time import simulation
from harness.graphs.generator import generate_graph
from harness.graphs.graph import differences
from harness.graphs.oracle import expected_rows
from harness.graphs.simulated import planned, simulate
from harness.sql_backlogs import choose_path
from ottla.sql.columnar.rule import columnar_plan
from ottla.sql.operators import topology
from ottla.sql.plan import steps
from ottla.streams.runtime.watermarks.discovery import KnownWriters

pytest.importorskip("duckdb")
pytestmark = pytest.mark.slow

CASES = int(os.environ.get("OTTLA_GRAPH_CASES", "20"))
RECORDS = 60
FORWARDS_SORTED_INPUT = 3246
"""A seed that has failed once: its graph repartitions a topic that it reads by event time."""
ONLY_IN_PULL_QUERIES = {steps.Snapshot, steps.Sort}


async def faults(seed: int, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    random = Random(seed)
    simulation.set_small_limits(random, monkeypatch)
    monkeypatch.setattr(topology, "UNCOALESCED_RECORDS", 0)
    graph = generate_graph(seed, RECORDS)
    outcome = await simulate(graph, random)
    found = differences(outcome.rows, expected_rows(graph), has_older_rows=outcome.has_older_rows)
    if outcome.late_records:
        found.append(f"{outcome.late_records} late records")
    is_exact = len(outcome.rows) == len(graph.results)
    if outcome.has_older_rows and is_exact and not any(source.disorder_ms for source in graph.sources):
        found.append("a warning of older rows, but the input is in order")
    return [*found, str(graph)] if found else []


@pytest.mark.parametrize("seed", [*seeds.several(CASES), FORWARDS_SORTED_INPUT])
async def test_each_result_equals_a_batch_computation(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    found = await faults(seed, monkeypatch)
    assert not found, "\n".join(found)


async def test_so_does_each_result_with_the_columnar_path(monkeypatch: pytest.MonkeyPatch) -> None:
    batches = choose_path(monkeypatch, in_columns=True)
    graphs = 0
    for seed in seeds.several(10 * CASES):
        plans = (columnar_plan(query, is_joined=False) for query in planned(generate_graph(seed, RECORDS)))
        if not all(isinstance(plan, str) for plan in plans):
            found = await faults(seed, monkeypatch)
            assert not found, "\n".join(found)
            graphs += 1
        if graphs >= CASES // 2 and len(batches) == 2:
            return
    pytest.fail(f"too few graphs have both aggregated and selected in columns: {graphs}, {batches}")


async def test_graphs_fail_if_queries_do_not_know_their_writers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulation, "KnownWriters", lambda stages: KnownWriters())
    for seed in range(20):
        if await faults(seed, monkeypatch):
            return
    pytest.fail("the graphs do not depend on the order of event time")


def test_the_graphs_have_every_step_of_a_persistent_query() -> None:
    missing = set(get_args(steps.Step)) - ONLY_IN_PULL_QUERIES
    for seed in range(200):
        for query in planned(generate_graph(seed, 10)):
            missing -= set(map(type, steps.walk(query.plan.root)))
        if not missing:
            return
    pytest.fail(f"harness/graphs needs an operator that is planned as {missing}")
