"""When the queries of a recomputation, and a table that has just started, count as caught up."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from harness.sql_log import CommandLog
from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.sql.execution.persistent_query import RunningQuery
from ottla.sql.execution.recomputation.catch_up import CatchUp, Offsets
from ottla.sql.operators.topology import topology_of
from ottla.streams.partitioning import handover
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.health import Health
from ottla.streams.runtime.watermarks.stages import Stage

FIRST = Stage(group="first", number=0, inputs=("source",), outputs=("a",), delayed=("a",))
SECOND = Stage(group="second", number=0, inputs=("a",), outputs=("b",))
SOURCE, A = TopicPartition("source", 0), TopicPartition("a", 0)


def at(offset: int, metadata: Mapping[str, int] | None = None) -> OffsetAndMetadata:
    return OffsetAndMetadata(offset, checkpoints.encode({}, metadata, 0))


def chain(end: int, first: OffsetAndMetadata, second: OffsetAndMetadata) -> Offsets:
    """The first query writes one record for each that it reads."""
    ranges = {"source": {0: (0, end)}, "a": {0: (0, first.offset)}}
    return Offsets(committed={"first": {SOURCE: first}, "second": {A: second}}, ranges=ranges)


def seconds_to_catch_up(backlog: int, arriving: int, speeds: tuple[int, int]) -> int | None:
    """Simulate two queries in a row, in records per second. At the switch, little may be left to do."""
    catch_up = CatchUp([FIRST, SECOND], wait_seconds_max=3)
    first = second = 0
    for now in range(300):
        end = backlog + now * arriving
        if catch_up.observe(chain(end, at(first), at(second)), now):
            assert second >= backlog
            assert end - second <= 6 * arriving
            return now
        second = min(first, second + speeds[1])
        first = min(end, first + speeds[0])
    return None


def test_a_chain_catches_up_although_it_always_lags() -> None:
    for speeds in ((100, 100), (1000, 30), (30, 1000)):
        assert seconds_to_catch_up(1000, 10, speeds)
        assert seconds_to_catch_up(1000, 0, speeds)


def test_a_chain_that_is_slower_than_its_input_does_not() -> None:
    assert seconds_to_catch_up(1000, 10, (1000, 9)) is None


def test_an_empty_source_does_not_count_while_its_writer_has_a_backlog() -> None:
    catch_up = CatchUp([FIRST, SECOND])
    assert not catch_up.observe(chain(5, at(0), at(0)), 0)
    assert catch_up.behind is not None
    assert catch_up.behind.group == "first"


@pytest.mark.parametrize("is_own", [True, False], ids=["behind a query", "behind another application"])
@pytest.mark.parametrize(
    ("hold", "metadata", "expected"),
    [
        (None, {"unfinished": 1}, False),
        (None, {"upstream:awaited": 90, "upstream:reached": 40}, False),
        (None, {"upstream:awaited": 90, "upstream:reached": 90}, True),
        (70, {"upstream:awaited": 90, "upstream:reached": 40}, False),
        (70, {"upstream:awaited": 90, "upstream:reached": 70}, True),
    ],
)
def test_results_count_unless_a_hold_delays_them(
    hold: int | None, metadata: dict[str, int], *, expected: bool, is_own: bool
) -> None:
    holds = {} if hold is None else {"pairs:holds": 1, "pairs:held-from": hold}
    catch_up = CatchUp([FIRST, SECOND] if is_own else [SECOND], awaits_advances=True)
    assert catch_up.observe(chain(5, at(5, holds), at(5, metadata)), 0, [] if is_own else [FIRST]) is expected


@pytest.mark.parametrize("processed", [4, 5])
def test_a_repartitioned_input_counts_when_its_copy_is_processed(processed: int) -> None:
    copy = TopicPartition("second-ottla-a-repartition", 0)
    committed = {A: at(5, handover.for_forwarding_task({})), copy: at(processed)}
    offsets = Offsets(committed={"second": committed}, ranges={"a": {0: (0, 5)}, copy.topic: {0: (0, 5)}})
    assert CatchUp([SECOND]).observe(offsets, 0) is (processed == 5)


@pytest.mark.parametrize("processed", [4, 5])
def test_records_on_a_cycle_count(processed: int) -> None:
    left = Stage(group="join", number=0, inputs=("source", "responses"), outputs=("requests", "b"))
    right = Stage(group="join", number=1, inputs=("requests",), outputs=("responses",))
    positions = {"source": 5, "requests": 5, "responses": processed}
    committed = {TopicPartition(topic, 0): at(offset) for topic, offset in positions.items()}
    offsets = Offsets(committed={"join": committed}, ranges={topic: {0: (0, 5)} for topic in positions})
    assert CatchUp([left, right], awaits_advances=True).observe(offsets, 0) is (processed == 5)


def test_deleted_records_are_no_backlog() -> None:
    assert CatchUp([SECOND]).observe(Offsets(committed={"second": {}}, ranges={"a": {0: (7, 7)}}), 0)


async def test_a_table_is_ready_for_pull_queries_once_it_has_the_input_of_its_start_while_more_arrives() -> None:
    query = CommandLog(
        "CREATE SOURCE TABLE t (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');"
    ).catalog.query_of("T")
    assert query is not None
    admin = AsyncMock()
    admin.describe_topics.return_value = [SimpleNamespace(name="t")]
    health = Health()
    running = RunningQuery(query, "group", Mock(admin=admin))
    running._worker = Mock(is_restored=True, inspector=Mock(health=health, topology=topology_of(query, "group")))

    async def is_settled(committed: int, end: int) -> bool:
        admin.group_offsets.return_value = {TopicPartition("t", 0): OffsetAndMetadata(committed)}
        admin.offsets.return_value = {0: (0, end)}
        return await running.is_settled()

    assert not await is_settled(0, 100)
    assert not await is_settled(99, 110)
    with health.committing():  # It has committed the offsets, but has not written the store yet.
        await asyncio.sleep(0.01)
        assert not await is_settled(105, 120)
    assert await is_settled(105, 130)
