"""Partial aggregation gives the results of row by row aggregation. Covers: sql/operators/aggregates."""

from __future__ import annotations

from random import Random

import pytest

from harness.sql_log import CommandLog
from harness.sql_session import Record, Session
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.partials import UNCOALESCED_RECORDS
from ottla.sql.operators.topology import build_query
from ottla.sql.plan.steps import Aggregate, walk
from ottla.streams.batch import Input, Output
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.topology import Topology

COUNTS = """
CREATE STREAM s (g INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE TABLE t AS SELECT g, COUNT(*) AS n FROM s GROUP BY g;
"""


def run(window: str, emit: str, *, coalesce: bool) -> Session:
    """Aggregate rows that are out of order, some of them too late, with a function that depends on their order."""
    session, random = Session(), Random(1)
    session.execute("CREATE STREAM s (id INT KEY, g INT, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    session.execute(f"SET 'cache.max.bytes.buffering'='{int(coalesce)}';")
    session.execute(f"CREATE TABLE t AS SELECT g, COLLECT_LIST(n) AS ns FROM s WINDOW {window} GROUP BY g EMIT {emit};")
    (query,) = session.catalog.queries.values()
    assert [step.partial for step in walk(query.plan.root) if isinstance(step, Aggregate)] == [coalesce]
    records = [
        Record(max(0, number - random.choice((0, 0, 10, 40, 170))), [1], None, [random.randrange(3), number], None)
        for number in range(900)
    ]
    session.send("S", *records[:500])
    session.send("S", *records[500:])
    return session


@pytest.mark.parametrize("emit", ["CHANGES", "FINAL"])
@pytest.mark.parametrize(
    "window",
    [
        "TUMBLING (SIZE 100 MILLISECONDS, RETENTION 1 HOUR, GRACE PERIOD 25 MILLISECONDS)",
        "HOPPING (SIZE 100 MILLISECONDS, ADVANCE BY 30 MILLISECONDS, RETENTION 1 HOUR, GRACE PERIOD 0 MILLISECONDS)",
    ],
    ids=["tumbling", "hopping"],
)
def test_windows_get_the_same_rows_in_the_same_order(window: str, emit: str) -> None:
    partial, direct = run(window, emit, coalesce=True), run(window, emit, coalesce=False)
    assert partial.table() == direct.table()
    assert {output.key: output for output in partial.outputs} == {output.key: output for output in direct.outputs}
    assert len(direct.table()) >= 24


class Backlog:
    """Three partitions that lag, with rows of two groups."""

    ROWS = 2 * UNCOALESCED_RECORDS
    """Of each partition."""

    def __init__(self) -> None:
        log, topology = CommandLog(COUNTS), Topology("q")
        (query,) = log.catalog.queries.values()
        build_query(query, topology, Environment())
        self.outputs: list[Output] = []
        self.run = LocalRun(topology, 3, lambda _: None, tap=self.outputs.append)
        self.tasks = [task for task in self.run.tasks if "s" in task.topology.topics]
        self.read()

    def read(self) -> None:
        values = [b'{"G": %d}' % (number % 2) for number in range(self.ROWS)]
        for task in self.tasks:
            task.add(Input("s", [None] * self.ROWS, values, [0] * self.ROWS, list(range(self.ROWS)), self.ROWS))
        self.run.run(lambda task: task.process(lags=True), self.tasks)

    def repartitioned(self) -> int:
        return sum(len(output.keys) for output in self.outputs if output.topic.endswith("-repartition"))

    def results(self) -> list[bytes | None]:
        return [value for output in self.outputs if output.topic == "T" for value in output.values]


def test_the_tasks_of_a_process_send_one_state_for_each_key_when_all_have_caught_up() -> None:
    backlog = Backlog()
    backlog.run.run(Task.process, backlog.tasks[:2])
    assert backlog.repartitioned() == 0
    backlog.run.run(Task.process, backlog.tasks[2:])
    assert (backlog.repartitioned(), backlog.results()) == (2, [b'{"N":%d}' % (3 * Backlog.ROWS // 2)] * 2)


def test_rows_that_are_read_again_after_a_rewind_count_once() -> None:
    backlog = Backlog()
    for task in backlog.tasks:
        backlog.run.start_task(task.topology, task.partition, {}, {})
    backlog.tasks = [task for task in backlog.run.tasks if "s" in task.topology.topics]
    backlog.read()
    backlog.run.run(Task.flush, backlog.tasks)
    assert backlog.results() == [b'{"N":%d}' % (3 * Backlog.ROWS // 2)] * 2
