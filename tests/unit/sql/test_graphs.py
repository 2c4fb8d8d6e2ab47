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
from harness.graphs.generator import CHAINS, DELAYED_TABLES, DIAMONDS, TABLE_AGGREGATES, Shape, generate_graph
from harness.graphs.graph import differences
from harness.graphs.oracle import expected_rows
from harness.graphs.simulated import build_for_inputs, builds, planned, simulate
from harness.sql_backlogs import choose_path
from ottla.sql.columnar.rule import columnar_plan
from ottla.sql.operators import topology
from ottla.sql.plan import steps
from ottla.streams import App
from ottla.streams.runtime.copartitioning import internal_partitions
from ottla.streams.runtime.watermarks.discovery import KnownWriters

pytest.importorskip("duckdb")
pytestmark = pytest.mark.slow

CASES = int(os.environ.get("OTTLA_GRAPH_CASES", "20"))
RECORDS = 60
ATTEMPTS = 1000
FORWARDS_SORTED_INPUT = 3246
"""A seed that has failed once: its graph repartitions a topic that it reads by event time."""
MERGES_WITH_A_JOIN = 88618815
"""Another: one branch of a UNION ALL is a join, whose topics have more partitions than the other branch's."""
MERGES_WITH_ITS_SOURCE = 332371346003
"""Another: one branch of a UNION ALL repartitions the topic that the other reads."""
FAILED_DIAMONDS = (
    103,  # A stream is joined with a foreign-key join, whose left side is a total of windows.
    631,  # Only the slowest task of a query writes other partitions than its own.
    334014384,  # One task writes the stream and the table of a join, and a window follows.
    55365842,  # Two joins read different columns of a table that has a key in two partitions.
    269203923,  # The left side of a foreign-key join is computed from its right side.
    269203121,  # One side of a join of tables is delayed, and the timestamps of a row of the other go back.
    269203267,  # Such a row also changes the value that the join compares.
)
FAILED_DELAYS = (106, 124, 149)
"""The timestamps of a row go back, in the side of a join that is not delayed."""
FAILED_PASSING_JOINS = (39, 80, 97)
"""A task that sorts reads the changes of a table from one that does not."""
ONLY_IN_PULL_QUERIES = {steps.Snapshot, steps.Sort}


async def faults(
    seed: int,
    monkeypatch: pytest.MonkeyPatch,
    *,
    pre_aggregates: bool = False,
    shape: Shape = CHAINS,
    has_passing_joins: bool = False,
) -> list[str]:
    random = Random(seed)
    simulation.set_small_limits(random, monkeypatch, pre_aggregates=pre_aggregates)
    monkeypatch.setattr(topology, "UNCOALESCED_RECORDS", 0)
    graph = generate_graph(seed, RECORDS, shape=shape)
    outcome = await simulate(graph, random, has_passing_joins=has_passing_joins)
    found = differences(outcome.rows, expected_rows(graph), has_older_rows=outcome.has_older_rows)
    if outcome.late_records:
        found.append(f"{outcome.late_records} late records")
    is_exact = len(outcome.rows) == len(graph.results)
    if outcome.has_older_rows and is_exact and not any(source.disorder_ms for source in graph.sources):
        found.append("a warning of older rows, but the input is in order")
    return [*found, str(graph)] if found else []


@pytest.mark.parametrize(
    "seed", [*seeds.several(CASES), FORWARDS_SORTED_INPUT, MERGES_WITH_A_JOIN, MERGES_WITH_ITS_SOURCE]
)
async def test_each_result_equals_a_batch_computation(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=False)
    found = await faults(seed, monkeypatch)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("seed", [*seeds.several(max(1, CASES // 2)), *FAILED_DIAMONDS])
async def test_so_do_queries_that_read_a_source_on_several_paths(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=False)
    found = await faults(seed, monkeypatch, shape=DIAMONDS)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("seed", [*seeds.several(max(1, CASES // 5)), *FAILED_DELAYS])
async def test_so_do_joins_with_delayed_tables(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=False)
    found = await faults(seed, monkeypatch, shape=DELAYED_TABLES)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("seed", [*seeds.several(max(1, CASES // 5)), *FAILED_PASSING_JOINS])
async def test_so_do_tables_while_joins_with_them_come_and_go(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=False)
    found = await faults(seed, monkeypatch, shape=TABLE_AGGREGATES, has_passing_joins=True)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("aggregates", [True, False], ids=["aggregation", "selection"])
@pytest.mark.parametrize("number", seeds.several(max(1, CASES // 5)))
async def test_so_does_each_result_with_the_columnar_path(
    number: int, aggregates: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Few graphs have such a query, so the test goes on until one has computed its rows in columns."""
    batches = choose_path(monkeypatch, in_columns=True)
    for seed in range(ATTEMPTS * number, ATTEMPTS * (number + 1)):
        plans = (columnar_plan(query, is_joined=False) for query in planned(generate_graph(seed, RECORDS)))
        if any(not isinstance(plan, str) and (plan.aggregate is not None) == aggregates for plan in plans):
            found = await faults(seed, monkeypatch, pre_aggregates=True)
            assert not found, "\n".join(found)
            if batches["as_batch" if aggregates else "results"]:
                return
    pytest.fail("no graph has taken the columnar path")


async def test_graphs_fail_if_queries_do_not_know_their_writers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulation, "KnownWriters", lambda stages: KnownWriters())
    for seed in range(20):
        if await faults(seed, monkeypatch):
            return
    pytest.fail("the graphs do not depend on the order of event time")


def test_the_state_of_each_query_keeps_its_partitions_when_inputs_gain_some() -> None:
    for seed in seeds.several(CASES):
        random = Random(seed)
        graph = generate_graph(seed, 10)
        topics = [*(source.name for source in graph.sources), *graph.results]
        for name, build in builds(planned(graph)).items():
            counts = dict.fromkeys(topics, 1)
            internal: dict[str, int] = {}
            for _ in range(3):
                counts = {topic: count + random.randrange(2) for topic, count in counts.items()}
                app = App(name, "127.0.0.1:1")
                build_for_inputs(build, counts | internal, set(), app)
                wanted = internal_partitions(app.topology, counts | internal)
                assert all(internal.get(topic, count) == count for topic, count in wanted.items()), graph
                internal |= wanted


def test_the_graphs_have_every_step_of_a_persistent_query() -> None:
    missing = set(get_args(steps.Step)) - ONLY_IN_PULL_QUERIES
    for seed in range(200):
        for query in planned(generate_graph(seed, 10)):
            missing -= set(map(type, steps.walk(query.plan.root)))
        if not missing:
            return
    pytest.fail(f"harness/graphs needs an operator that is planned as {missing}")
