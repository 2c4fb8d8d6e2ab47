"""A query that reads a source on several paths has no task that reads its own repartition topic.

Covers: sql/plan/tasks. test_graphs.py compares the results of such queries with a batch computation.
"""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter

import pytest

from harness import seeds
from harness.graphs.generator import DIAMONDS, generate_graph
from harness.graphs.simulated import planned
from harness.sql_log import CommandLog
from ottla.sql.health.timing import CYCLIC_TABLE, timing_warnings
from ottla.sql.metastore import resolution
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.operators.topology import topology_of
from ottla.sql.plan.commands import Query
from ottla.streams.event_time.ordering import Ordering

SOURCES = """
    CREATE STREAM s (k STRING KEY, v STRING) WITH (FORMAT='JSON');
    CREATE STREAM r (k STRING KEY, v STRING) WITH (FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, v STRING) WITH (FORMAT='JSON');"""
PREVIOUS = "SELECT k, LAG(v) OVER (PARTITION BY k) AS v FROM s"
BY_KEY = "SELECT t.k AS k, t.v AS v FROM s JOIN t ON s.k = t.k"
BY_VALUE = "SELECT t.k AS k, t.v AS v FROM s JOIN t ON s.v = t.k"
BY_FOREIGN_KEY = "SELECT t.k AS k, b.v AS v FROM t JOIN t a ON t.v = a.k JOIN t b ON t.k = b.k"
MERGED = f"STREAM x AS {PREVIOUS} UNION ALL SELECT k, v FROM s;"
COUNTED = "TABLE x AS SELECT t.k AS k, n FROM t JOIN (SELECT v AS k, COUNT(*) AS n FROM t GROUP BY v) c ON t.k = c.k;"
CYCLIC = [
    MERGED,
    COUNTED,
    f"STREAM x AS {BY_VALUE} UNION ALL SELECT k, v FROM s;",
    f"STREAM x AS {BY_VALUE} UNION ALL {BY_KEY};",
    f"STREAM x AS {PREVIOUS} UNION ALL SELECT * FROM (SELECT k, v FROM s UNION ALL SELECT k, v FROM r) u;",
    "STREAM x AS SELECT t.k AS v FROM s JOIN t ON s.v = t.v UNION ALL SELECT v FROM s;",
    f"STREAM x AS SELECT s.k, z.v FROM s JOIN ({BY_FOREIGN_KEY}) z ON s.k = z.k;",
]


def _has_cyclic_topology(query: Query) -> bool:
    topology = topology_of(query, "app")
    exchanges = {sink.topic for sink in topology.sinks() if sink.exchange}
    parts = topology.split()
    writers = {
        reader.number: [part.number for part in parts if set(part.outputs) & set(reader.topics) - exchanges]
        for reader in parts
    }
    try:
        TopologicalSorter(writers).prepare()
    except CycleError:
        return True
    return False


def _log_of_earlier_release(statement: str) -> CommandLog:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(resolution, "has_cycle", lambda root: False)
        return CommandLog(f"{SOURCES} CREATE {statement}")


def _result(log: CommandLog) -> Query:
    query = log.catalog.query_of("X")
    assert query is not None
    return query


@pytest.mark.parametrize("statement", CYCLIC)
def test_a_new_query_has_no_cycle(statement: str) -> None:
    assert not _has_cyclic_topology(_result(CommandLog(f"{SOURCES} CREATE {statement}")))


@pytest.mark.slow
def test_nor_has_a_generated_one() -> None:
    pytest.importorskip("duckdb")
    for seed in seeds.several(50):
        graph = generate_graph(seed, 10, shape=DIAMONDS)
        assert not any(map(_has_cyclic_topology, planned(graph))), str(graph)


@pytest.mark.parametrize(
    "select",
    [
        f"{PREVIOUS} UNION ALL SELECT k, v FROM r",
        f"{BY_KEY} UNION ALL SELECT k, v FROM s",
        f"{BY_VALUE} UNION ALL {BY_VALUE.replace('FROM s', 'FROM r s')}",
    ],
)
def test_other_queries_get_no_further_topics(select: str) -> None:
    statement = f"STREAM x AS {select};"
    assert _result(CommandLog(f"{SOURCES} CREATE {statement}")) == _result(_log_of_earlier_release(statement))


@pytest.mark.parametrize("statement", CYCLIC)
def test_a_replacement_keeps_the_topics_of_the_running_query(statement: str) -> None:
    for log in (_log_of_earlier_release(statement), CommandLog(f"{SOURCES} CREATE {statement}")):
        running = _result(log)
        log.run(f"CREATE OR REPLACE {statement}")
        assert _result(log).plan == running.plan


@pytest.mark.parametrize("statement", CYCLIC)
def test_recompute_removes_a_cycle(statement: str) -> None:
    log = _log_of_earlier_release(statement)
    assert _has_cyclic_topology(_result(log))
    (query,) = log.run(f"RECOMPUTE {statement.split(maxsplit=1)[0]} x;").change.started
    assert not _has_cyclic_topology(query)


def test_nor_does_recompute_add_one_when_it_gives_a_joined_table_its_versions() -> None:
    log = CommandLog(f"{SOURCES} CREATE TABLE x AS {BY_FOREIGN_KEY};")
    log.run("CREATE STREAM y AS SELECT s.k, x.v FROM s JOIN x ON s.k = x.k;")
    assert list(map(_has_cyclic_topology, log.run("RECOMPUTE TABLE x;").change.started)) == [False, False]


def test_a_stored_query_with_a_cycle_warns() -> None:
    (warning,) = Ordering(topology_of(_result(_log_of_earlier_release(MERGED)), "app").split()).warnings()
    assert "RECOMPUTE" in warning


def test_so_does_a_join_with_its_table() -> None:
    log = _log_of_earlier_release(COUNTED)
    (query,) = log.run("CREATE STREAM y AS SELECT s.k, n FROM s JOIN x ON s.k = x.k;").change.started
    assert timing_warnings(query.plan, Lineage(log.catalog.queries.values()), log.catalog.delays()) == [CYCLIC_TABLE]
