"""For generated backlogs, partial aggregation gives the results, state and losses of row by row aggregation.
Covers: sql/operators/partials, sql/operators/partial_loop."""

from __future__ import annotations

import json
from collections import Counter
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.sql_log import CommandLog
from ottla.sql.operators import partials
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.sql.plan.steps import Aggregate, walk
from ottla.sql.properties import checked_properties
from ottla.streams.batch import Headers, Input, Output
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.timestamps import FutureTimestamps
from ottla.streams.topology import Topology

RECORDS = 600
NOW_MS = 1_000_000
SOURCE = """CREATE STREAM s (id STRING KEY, g INT, n INT, big BIGINT, word STRING, ns ARRAY<INT>)
WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"""
CALLS = [
    *("COUNT(*)", "COUNT(n)", "SUM(n)", "SUM(big)", "SUM(100 / n)", "SUM(CAST(n AS DOUBLE))", "SUM_LIST(ns)", "AVG(n)"),
    *("SUM(CAST(n AS DECIMAL(9, 2)))", "MIN(n)", "MAX(big)", "MAX(word)", "MIN(word)", "TOPK(n, word, 3)"),
]
SOURCES = ["s", "s", "(SELECT id, g, EXPLODE(ns) AS n, big, word, ns FROM s) e"]
WINDOWS = [
    "",
    "WINDOW TUMBLING (SIZE 100 MILLISECONDS, RETENTION 1 HOUR, GRACE PERIOD {} MILLISECONDS)",
    "WINDOW HOPPING (SIZE 150 MILLISECONDS, ADVANCE BY 90 MILLISECONDS, RETENTION 1 DAY, GRACE PERIOD {} MILLISECONDS)",
]


def statement(random: Random, window: str) -> str:
    group = random.choice(("id", "g", "g, word"))
    calls = random.sample(CALLS, 5) + (["COLLECT_LIST(n)"] if group == "id" else [])
    return f"""CREATE TABLE t WITH (KEY_FORMAT='JSON') AS SELECT {group}, {", ".join(calls)}
        FROM {random.choice(SOURCES)} {window.format(random.choice((0, 30, 130)))} {random.choice(("", "WHERE n < 3"))}
        GROUP BY {group} EMIT {random.choice(("CHANGES", "FINAL")) if window else "CHANGES"};"""


def backlog(random: Random, partition: int, first_offset: int) -> Input:
    """Return records with NULLs, tombstones, bad values, headers, and late and future timestamps."""
    keys: list[bytes | None] = []
    values: list[bytes | None] = []
    timestamps: list[int] = []
    headers: list[Headers] = []
    disorder = random.choice((1, 30))
    for number in range(RECORDS):
        row = {
            "g": random.randrange(6),
            "n": random.randint(-4, 4),
            "big": random.randrange(-(2**63), 2**63),
            "word": random.choice("ab"),
            "ns": random.choices((None, 0, 1, 5), k=random.randrange(4)),
        }
        value = json.dumps({name: item for name, item in row.items() if random.random() < 0.9}).encode()
        keys.append(random.choice((None, b"a%d" % partition, b"b%d" % partition)))
        values += random.choices((value, None, b"{"), (200, 4, 1))
        (shift,) = random.choices((0, -20, -250, 120, 2 * NOW_MS), (200, disorder, disorder, 0.5, 1))
        timestamps.append(max(0, number + shift))
        headers.append(random.choice(((), (("number", b"%d" % number),))))
    end = first_offset + RECORDS
    return Input("s", keys, values, timestamps, list(range(first_offset, end)), end, headers)


def process_backlog(run: LocalRun, random: Random, first_offset: int) -> None:
    for task in run.tasks:
        if "s" in task.topology.topics:
            task.add(backlog(random, task.partition, first_offset))
    while ready := [task for task in run.tasks if task.can_process()]:
        run.run(lambda task: task.process(random.randint(1, 60), lags=True), [random.choice(ready)], in_batches=True)
        if random.random() < 0.15:
            run.run(Task.flush, run.tasks, in_batches=True)
    run.run(Task.flush, run.tasks, in_batches=True)


def outcome(seed: int, window: str, *, is_partial: bool) -> dict[str, Any]:
    random = Random(seed)
    log = CommandLog(SOURCE)
    log.run(statement(random, window), checked_properties({"cache.max.bytes.buffering": str(int(is_partial))}))
    (query,) = log.catalog.queries.values()
    assert [step.partial for step in walk(query.plan.root) if isinstance(step, Aggregate)] == [is_partial]
    topology = Topology("q")
    build_query(query, topology, Environment())
    outputs: list[Output] = []
    future = FutureTimestamps(0, lambda: NOW_MS, Ordering(topology.split()).windowed_topics)
    # Windows on several partitions need watermarks: tests/unit/streams/event_time has those cases.
    run = LocalRun(topology, 1 if window else 3, outputs.append, failed=lambda _: None, future=future)
    process_backlog(run, random, 0)
    dropped = sum((task.dropped for task in run.tasks), Counter[str]())
    if seed % 3 == 0:
        # After a restart the timestamps begin again, so the first rows are late.
        for task in list(run.tasks):
            run.start_task(task.topology, task.partition, dict(task.stores), dict(task.processor_metadata))
        process_backlog(run, random, RECORDS)
        dropped = sum((task.dropped for task in run.tasks), dropped)

    results = {}
    for output in outputs:
        records = zip(output.values, output.timestamps, output.headers or [()] * len(output.keys), strict=True)
        results |= dict(zip(output.keys, records, strict=True))
    return {
        "results": results,
        # Not the bytes: a sum is stored as a decimal if it has exceeded 64 bits on its way.
        "state": [list(store.items()) for task in run.tasks for store in task.stores.values()],
        "dropped": dropped,
    }


@pytest.mark.parametrize("window", WINDOWS, ids=["no window", "tumbling", "hopping"])
@pytest.mark.parametrize("seed", seeds.several(12))
def test_the_outcome_is_that_of_single_rows(seed: int, window: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(partials, "UNCOALESCED_RECORDS", 40)
    expected = outcome(seed, window, is_partial=False)
    assert expected["results"]
    assert outcome(seed, window, is_partial=True) == expected


def first_outputs(group: str) -> tuple[Task, list[Output]]:
    """Process three windows of a backlog in the first task of a query, without a commit."""
    select = f"SELECT {group}, COUNT(*) FROM s {WINDOWS[1].format(30)} GROUP BY {group} EMIT FINAL"
    (query,) = CommandLog(f"{SOURCE} CREATE TABLE t AS {select};").catalog.queries.values()
    topology = Topology("q")
    build_query(query, topology, Environment())
    task = LocalRun(topology, 1, lambda _: None).tasks[0]
    numbers = list(range(300))
    task.add(Input("s", [b"a"] * 300, [b'{"g":%d}' % (number % 7) for number in numbers], numbers, numbers, 300))
    return task, task.process(lags=True)


def test_without_a_repartition_windows_close_before_the_next_commit() -> None:
    _, (output,) = first_outputs("id")
    assert output.timestamps == [99, 199]


def test_a_repartition_gets_the_states_of_whole_panes_in_the_order_of_time() -> None:
    task, outputs = first_outputs("g")
    (output,) = outputs + task.flush()
    # The rows at 0, 130 and 230 may close a window, which ends the state of their own key only.
    assert output.timestamps == [0, *range(93, 100), 123, 130, *range(193, 200), 223, 230, *range(293, 300)]
