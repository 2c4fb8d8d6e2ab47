"""State, work and timing of OVER. Covers: sql/operators/over, sql/operators/frames, sql/operators/ties."""

from __future__ import annotations

import json
from typing import Any

import pytest

from harness.sql_log import CommandLog
from harness.work import lines_at_most
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.streams.batch import Output
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.topology import Topology

SOURCE = "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', KEY_FORMAT='JSON');"


class Query:
    """A persistent query over the stream S, on one partition."""

    def __init__(self, statement: str) -> None:
        (query,) = CommandLog(f"{SOURCE} {statement};").catalog.queries.values()
        topology = Topology("over")
        build_query(query, topology, Environment())
        self.now_ms = 1_000_000
        self.written: dict[str, list[Any]] = {}
        self.run = LocalRun(topology, 1, self._collect, clock=lambda: self.now_ms)

    def send(self, *records: tuple[str, int, int]) -> None:
        """Each has a key, the value of N and a timestamp."""
        keys: list[bytes | None] = [json.dumps(key).encode() for key, _, _ in records]
        values: list[bytes | None] = [json.dumps({"N": n}).encode() for _, n, _ in records]
        self.run.enqueue(Output("s", keys, values, [time for _, _, time in records]))
        self.run.run_backlog()

    def wait(self, duration_ms: int) -> None:
        self.now_ms += duration_ms
        self.run.run(lambda task: Task.advance(task, caught_up=True), self.run.tasks)

    def entries(self) -> int:
        return sum(1 for task in self.run.tasks for store in task.stores.values() for _ in store.scan())

    def _collect(self, output: Output) -> None:
        self.written.setdefault(output.topic, []).extend(value and json.loads(value) for value in output.values)


def over(call: str, clause: str, options: str = "") -> Query:
    return Query(f"CREATE STREAM o {options} AS SELECT k, {call} OVER (PARTITION BY k {clause}) AS v FROM s")


@pytest.mark.parametrize(
    "frame", ["ROWS 5 PRECEDING", "RANGE 5 PRECEDING", "ROWS UNBOUNDED PRECEDING", "RANGE UNBOUNDED PRECEDING"]
)
def test_the_state_is_bounded_by_the_frame(frame: str) -> None:
    query = over("MAX(n)", f"ORDER BY ROWTIME {frame}")
    query.send(*(("a", time, time) for time in range(100)))
    assert query.entries() <= 16


def test_a_partition_is_forgotten_when_its_rows_have_left_the_range() -> None:
    query = over("MAX(n)", "ORDER BY ROWTIME RANGE 5 PRECEDING")
    query.send(*((f"key{time // 8}", time, time) for time in range(200)), ("last", 0, 1000))
    assert query.entries() == 2  # The last row, and the operator's progress.


@pytest.mark.parametrize("call", ["SUM(n)", "MAX(n)"])
@pytest.mark.parametrize("frame", ["ROWS 200 PRECEDING", "RANGE 200 PRECEDING"])
def test_the_work_for_a_row_does_not_grow_with_the_frame(call: str, frame: str) -> None:
    query = over(call, f"ORDER BY ROWTIME {frame}")
    query.send(*(("a", 1, time) for time in range(200)))
    with lines_at_most(100 * 700):
        query.send(*(("a", 1, time) for time in range(200, 300)))


@pytest.mark.parametrize("source", ["s", "(SELECT k, MAX(n) AS n FROM s GROUP BY k)"], ids=["stream", "table"])
def test_the_work_for_a_tied_row_does_not_grow_with_the_ties(source: str) -> None:
    ranked = f"SELECT k, n, RANK() OVER (ORDER BY n) AS r FROM {source}"
    query = Query(f"CREATE TABLE o AS SELECT k, n FROM ({ranked}) WHERE r = 1")
    query.send(*((f"key{number}", 1, 0) for number in range(400)))
    with lines_at_most(20 * 1000):
        query.send(*((f"key{number}", 1, 0) for number in range(400, 420)))
    assert len(query.written["O"]) == 420


def test_a_row_beyond_the_grace_period_is_counted_and_goes_to_the_late_topic() -> None:
    query = over("SUM(n)", "ORDER BY ROWTIME GRACE PERIOD 5 MILLISECONDS", "WITH (LATE_TOPIC='late')")
    query.send(("a", 1, 10), ("a", 2, 5), ("a", 4, 4), ("a", 8, 100))
    assert query.written == {"O": [{"V": 2}, {"V": 3}], "late": [{"K": "a", "N": 4, "ROWTIME": 4}]}
    assert query.run.tasks[-1].dropped["late"] == 1


def test_idle_input_releases_the_waiting_rows_and_their_hold_but_makes_no_newer_row_late() -> None:
    query = over("SUM(n)", "ORDER BY ROWTIME IDLE 1 SECOND")
    holds = query.run.tasks[-1].holds
    query.send(("a", 1, 10))
    query.wait(999)
    assert (query.written, holds.lowest()) == ({}, 10)
    query.wait(5_000)
    assert (query.written, holds.lowest()) == ({"O": [{"V": 1}]}, float("inf"))
    query.send(("a", 2, 11))
    query.wait(1_000)
    assert query.written == {"O": [{"V": 1}, {"V": 3}]}


def test_equal_rows_keep_their_ranks_when_the_offsets_have_lost_their_metadata() -> None:
    ranked = "SELECT k, n, ROW_NUMBER() OVER (ORDER BY n) AS r FROM s"
    query = Query(f"CREATE TABLE o AS SELECT r, k FROM ({ranked}) WHERE r <= 2")
    query.send(("a", 1, 0), ("b", 1, 1))
    for task in list(query.run.tasks):
        query.run.start_task(task.topology, task.partition, dict(task.stores), {})
    query.send(("c", 1, 2), ("d", 0, 3))
    assert [row["K"] for row in query.written["O"]] == ["a", "b", "d", "a"]
