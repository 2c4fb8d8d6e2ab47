"""Producers, transactional ids and groups that are idle take little memory, and lose nothing."""

import gc
import tracemalloc
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from ottla.groups.classic.group import ClassicGroup
from ottla.groups.commands import CommitOffsets, FetchOffsets, OffsetToCommit
from ottla.groups.consumer.group import ConsumerGroup
from ottla.groups.consumer.records import ConsumerGroupMetadata, GroupEpoch
from ottla.groups.settings import GroupSettings
from ottla.groups.shard import GroupShard
from ottla.model import Decision, Uuid
from ottla.model.packed_dict import STEP_ROWS
from ottla.records.batch import BatchHeader
from ottla.transactions.commands import InitProducerId
from ottla.transactions.producer_state import Duplicate, ProducerState, ProducerStateTable
from ottla.transactions.settings import TransactionSettings
from ottla.transactions.shard import TransactionShard

pytestmark = pytest.mark.slow


ITEMS = 300
NOW_MS = 1_800_000_000_000
HOUR_MS = 3_600_000
TOPIC_ID = Uuid(b"0123456789abcdef")


def with_bytes_per_item[T](build: Callable[[], T]) -> tuple[T, float]:
    """Return the result, and the memory of one item."""
    tracemalloc.start()
    try:
        built = build()
        gc.collect()  # This also empties Python's lists of free objects.
        return built, tracemalloc.get_traced_memory()[0] / ITEMS
    finally:
        tracemalloc.stop()


def carry_out(shard: GroupShard | TransactionShard, decision: Decision[Any, Any]) -> Any:
    for offset, record in enumerate(decision.records):
        shard.apply(record, offset)
    return decision.response


def run_deadlines(shard: GroupShard | TransactionShard, now_ms: int) -> list[int]:
    """Run all steps of a check. Return the number of records of each."""
    counts = []
    while (deadline := shard.next_deadline()) is not None and deadline <= now_ms:
        decision = shard.on_deadline(now_ms)
        carry_out(shard, decision)
        counts.append(len(decision.records))
        assert shard.next_deadline() > now_ms, "commands are served between two steps"  # type: ignore[operator]
        now_ms += 1
    return counts


def batch(producer_id: int, sequence: int) -> BatchHeader:
    return BatchHeader(0, 49, 0, 2, 0, 0, 0, NOW_MS, NOW_MS + producer_id + sequence, producer_id, 0, sequence, 1)


def test_the_retries_of_an_idle_producer_are_still_duplicates() -> None:
    def build() -> ProducerStateTable:
        table = ProducerStateTable()
        for producer_id in range(ITEMS):
            for sequence in range(2):
                table.record(batch(producer_id, sequence), 2 * producer_id + sequence, NOW_MS)
        list(table.pack_idle(NOW_MS + HOUR_MS))
        return table

    table, size = with_bytes_per_item(build)
    assert size < 100
    assert len(table.snapshot()) == ITEMS
    assert table.check(batch(200, 0)) == Duplicate(400, 400, NOW_MS + 200)
    assert table.check(batch(200, 2)) is None
    assert table.expire(NOW_MS + 23 * HOUR_MS) == []
    assert sorted(table.expire(NOW_MS + 25 * HOUR_MS)) == list(range(ITEMS))
    assert len(table) == 0


def test_an_idle_transactional_id_keeps_its_producer_id_and_epoch() -> None:
    def initialize(shard: TransactionShard, number: int) -> Any:
        command = InitProducerId(transactional_id=f"payments-{number}", timeout_ms=1000)
        return carry_out(shard, shard.init_producer_id(command, NOW_MS + number))

    def build() -> TransactionShard:
        shard = TransactionShard(settings=TransactionSettings(), next_producer_id=iter(range(ITEMS)).__next__)
        for number in range(ITEMS):
            initialize(shard, number)
        run_deadlines(shard, NOW_MS + HOUR_MS)
        return shard

    shard, size = with_bytes_per_item(build)
    assert size < 100
    assert shard.describe("payments-7").response.state.display == "Empty"  # type: ignore[attr-defined]
    again = initialize(shard, 200)
    assert (again.producer_id, again.producer_epoch) == (200, 1)
    first = shard.on_deadline(NOW_MS + 8 * 24 * HOUR_MS)
    carry_out(shard, first)
    used = InitProducerId(transactional_id="payments-99", timeout_ms=1000)
    assert carry_out(shard, shard.init_producer_id(used, NOW_MS + 8 * 24 * HOUR_MS)).producer_id == 99
    counts = [len(first.records), *run_deadlines(shard, NOW_MS + 8 * 24 * HOUR_MS + 1)]
    assert sum(counts) == ITEMS - 1, "an id that is used during the check stays"
    assert max(counts) <= STEP_ROWS


def test_an_idle_group_keeps_its_offsets_until_they_expire_or_their_topic_is_deleted() -> None:
    def build() -> GroupShard:
        shard = GroupShard(settings=GroupSettings(), random=Random(0))
        shard.on_loaded(NOW_MS)
        for number in range(ITEMS):
            if number % 2:
                shard.apply(ConsumerGroupMetadata(f"g{number}", GroupEpoch(epoch=3, metadata_hash=number)), 0)
            topics = tuple((name, TOPIC_ID, (OffsetToCommit(partition=0, offset=number),)) for name in ("old", "new"))
            carry_out(shard, shard.commit_offsets(CommitOffsets(group_id=f"g{number}", topics=topics), NOW_MS))
        run_deadlines(shard, NOW_MS + HOUR_MS)
        return shard

    def offsets_of(group_id: str) -> dict[str, int]:
        result = carry_out(shard, shard.fetch_offsets(FetchOffsets(group_id=group_id, topics=None)))
        return {topic: partitions[0].offset for topic, _, partitions in result.topics}

    def kinds() -> list[str]:
        return sorted(group.kind for group in carry_out(shard, shard.list_groups(frozenset(), frozenset())))

    shard, size = with_bytes_per_item(build)
    assert size < 200
    assert kinds() == ["classic"] * (ITEMS // 2) + ["consumer"] * (ITEMS // 2)
    assert offsets_of("g200") == {"old": 200, "new": 200}
    assert carry_out(shard, shard.delete_topics([("old", TOPIC_ID)])) == ITEMS
    run_deadlines(shard, NOW_MS + 2 * HOUR_MS)
    assert offsets_of("g201") == {"new": 201}
    carry_out(shard, shard.on_deadline(NOW_MS + 8 * 24 * HOUR_MS))
    assert len(kinds()) == ITEMS - STEP_ROWS
    topics = (("new", TOPIC_ID, (OffsetToCommit(partition=0, offset=1),)),)
    carry_out(shard, shard.commit_offsets(CommitOffsets(group_id="g99", topics=topics), NOW_MS + 8 * 24 * HOUR_MS))
    run_deadlines(shard, NOW_MS + 8 * 24 * HOUR_MS + 1)
    assert kinds() == ["consumer"], "a group that commits during the check stays"


@pytest.mark.parametrize(
    ("value", "implied"),
    [
        (ProducerState(7), {"producer_id", "transaction_first_offset"}),
        (ClassicGroup("g", None), {"group_id", "state", "previous_state", "awaiting_join"}),
        (ConsumerGroup("g"), {"group_id", "subscriptions", "classic_members"}),
    ],
)
def test_a_row_has_every_field(value: Any, implied: set[str]) -> None:
    """``implied`` and the collections follow from the key, or from the lack of members and transactions."""
    names = [
        name for name in value.__slots__ if name not in implied and not isinstance(getattr(value, name), dict | list)
    ]
    for number, name in enumerate(names, start=100):
        setattr(value, name, number)
    copy = type(value).from_row("g", value.to_row())
    assert {name: getattr(copy, name) for name in names} == {name: getattr(value, name) for name in names}
