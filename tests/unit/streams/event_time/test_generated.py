"""A backlog gives the result of a batch computation, under any schedule of tasks, fetches, commits and crashes.
Covers: streams/event_time, streams/runtime/watermarks. `OTTLA_EVENT_TIME_CASES` sets the number of cases."""

from __future__ import annotations

import json
import os
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.event_time.cases import KINDS, Generator, sql_build
from harness.event_time.inputs import Event
from harness.event_time.simulation import NAME, OUTPUT, Simulation, set_small_limits
from harness.sql_backlogs import choose_path
from ottla.sql.properties import JOIN_REPARTITION
from ottla.streams.event_time import ordering

CASES = int(os.environ.get("OTTLA_EVENT_TIME_CASES", "110"))
RECORDS = 240
FAILED_SEEDS = (432046020, 432046207)
"""Under live traffic, a joined table's key comes from two partitions, and the newer row is repartitioned first."""


async def outcome(
    seed: int, monkeypatch: pytest.MonkeyPatch, *, pre_aggregates: bool = False
) -> tuple[Any, Any, int, str]:
    """Return the result of a case, the expected one, the number of late records, and a description."""
    random = Random(seed)
    set_small_limits(random, monkeypatch, pre_aggregates=pre_aggregates)
    kind = KINDS[seed % len(KINDS)]
    case = Generator(seed, NAME, RECORDS).case(kind)
    simulation = Simulation.of_case(case, random)
    return case.read(await simulation.run()), case.expected, simulation.dropped["late"], f"{kind}: {case.description}"


@pytest.mark.parametrize("seed", [*seeds.several(CASES), *FAILED_SEEDS])
async def test_the_result_equals_a_batch_computation(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=False)
    actual, expected, late, description = await outcome(seed, monkeypatch)
    assert (late, dict(actual)) == (0, dict(expected)), description


@pytest.mark.parametrize("number", seeds.several(CASES // len(KINDS)))
async def test_so_does_that_of_the_columnar_path(number: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Sessions are not aggregated in advance, so the test goes on to a case with other windows."""
    batches = choose_path(monkeypatch, in_columns=True)
    for attempt in range(20 * number, 20 * number + 20):
        seed = attempt * len(KINDS) + KINDS.index("sql_windows")
        actual, expected, late, text = await outcome(seed, monkeypatch, pre_aggregates=True)
        assert (late, dict(actual)) == (0, dict(expected)), text
        if batches["as_batch"]:
            return
    pytest.fail("no batch has taken the columnar path")


@pytest.mark.parametrize("kind", KINDS)
async def test_each_kind_of_case_fails_in_the_order_of_arrival(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ordering, "_needs_order", lambda _: False)
    for seed in range(KINDS.index(kind), 10 * len(KINDS), len(KINDS)):
        actual, expected, _, _ = await outcome(seed, monkeypatch)
        if dict(actual) != dict(expected):
            return
    pytest.fail("the cases do not depend on the order of event time")


@pytest.mark.parametrize("seed", seeds.several(40))
async def test_an_event_finds_a_repartitioned_row_that_follows_a_newer_one(seed: int) -> None:
    """Only the table's lead lets such a row precede its event."""
    text = f"""CREATE STREAM l (k STRING KEY, id INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');
        CREATE TABLE r (k STRING PRIMARY KEY, id INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON');
        CREATE STREAM result WITH (KAFKA_TOPIC='{OUTPUT}') AS
        SELECT l.k, l.id AS a, r.id AS b FROM l LEFT JOIN r ON l.k = r.k;"""
    events = [
        Event(topic=topic, partition=0, id=number, owner=owner, zone="", time=time + number, written_at=0)
        for number in range(20)
        for topic, owner, time in (("b", "newer", 1000), ("b", f"k{number}", 100), ("a", f"k{number}", 150))
    ]
    builds = {NAME: sql_build(text, {JOIN_REPARTITION: "true"})}
    simulation = Simulation(builds, {"a": 1, "b": 1, OUTPUT: 1}, events, Random(seed))
    results = await simulation.run(history=len(events))
    assert [json.loads(value or b"") for _, value in results] == [{"A": number, "B": number} for number in range(20)]
