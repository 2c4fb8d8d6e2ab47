"""A change with very many matches takes several steps. Covers: sql/operators/index_join."""

from __future__ import annotations

import json

import pytest

from harness.sql_log import CommandLog
from ottla.sql.operators.topology import topology_of
from ottla.streams.batch import Output
from ottla.streams.local import LocalRun
from ottla.streams.task import Task

MATCHES = 50
BUDGET = 7
SOURCES = """
CREATE STREAM s (id INT KEY, v INT) WITH (FORMAT='JSON');
CREATE TABLE t (id INT PRIMARY KEY, v INT) WITH (FORMAT='JSON');
CREATE TABLE u (id INT PRIMARY KEY, v INT) WITH (FORMAT='JSON');
"""


def records(topic: str, count: int, timestamp: int) -> Output:
    keys: list[bytes | None] = [b"%d" % number for number in range(count)]
    return Output(topic, keys, [b'{"V": 1}'] * count, [timestamp] * count)


@pytest.mark.parametrize(
    ("result", "changed"),
    [
        ("STREAM o AS SELECT s.v, s.id AS a, t.id AS b FROM s JOIN t ON s.v = t.v", "S"),
        ("TABLE o AS SELECT u.id, t.id, AS_VALUE(u.id) AS a, AS_VALUE(t.id) AS b FROM u JOIN t ON u.v = t.v", "U"),
        ("TABLE o AS SELECT u.id, t.id, AS_VALUE(u.id) AS a, AS_VALUE(t.id) AS b FROM t JOIN u ON u.v = t.v", "U"),
    ],
)
def test_each_step_keeps_its_budget_and_a_new_owner_continues(result: str, changed: str) -> None:
    (query,) = CommandLog(f"{SOURCES} CREATE {result};").catalog.queries.values()
    written: list[bytes | None] = []
    run = LocalRun(topology_of(query, "app"), 1, lambda output: written.extend(output.values), splits_work=True)
    run.run(Task.process, run.enqueue(records("T", MATCHES, 1)), in_batches=True)
    (join,) = (task for task in run.tasks if "Join-index" in task.stores)
    for task in run.enqueue(records(changed, 3, 2)):
        for output in task.process():
            run.enqueue(output)

    while join.can_process():
        before = len(written)
        run.run(lambda task: task.process(BUDGET) + task.flush(), [join], in_batches=True)
        assert 0 < len(written) - before <= BUDGET
        for store in join.stores.values():
            store.commit(0)
        run.start_task(join.topology, 0, dict(join.stores), dict(join.processor_metadata))
        (join,) = (task for task in run.tasks if "Join-index" in task.stores)

    rows = [json.loads(value or b"") for value in written]
    assert [(row["A"], row["B"]) for row in rows] == [(a, b) for a in range(3) for b in range(MATCHES)]
    assert len(list(join.stores["Join-index"].scan())) == MATCHES + (0 if changed == "S" else 3)


def test_deleting_a_pair_logs_no_warning_about_aggregators(caplog: pytest.LogCaptureFixture) -> None:
    join = "CREATE TABLE o AS SELECT u.id, t.id, t.v FROM u JOIN t ON u.v = t.v;"
    (query,) = CommandLog(f"{SOURCES} {join}").catalog.queries.values()
    written: list[bytes | None] = []
    run = LocalRun(topology_of(query, "app"), 1, lambda output: written.extend(output.values))
    for output in (records("T", 1, 1), records("U", 1, 2), Output("U", [b"0"], [None], [3])):
        run.run(lambda task: task.process() + task.flush(), run.enqueue(output), in_batches=True)
        for task in run.tasks:  # A new task has not checked a result yet.
            for store in task.stores.values():
                store.commit(0)
        for task in list(run.tasks):
            (part,) = (part for part in topology_of(query, "app").split() if part.number == task.topology.number)
            run.start_task(part, 0, dict(task.stores), dict(task.processor_metadata))
    assert [value is None for value in written] == [False, True]
    assert caplog.messages == []
