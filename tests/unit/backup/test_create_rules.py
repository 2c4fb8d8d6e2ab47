"""The decisions of `create` that need no broker."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from ottla.backup.create import settings, transactions
from ottla.backup.create.batches import Batches, Comparison, compare, take_batches
from ottla.backup.create.copies import SMALL_SLICES_MAX, Copies
from ottla.backup.create.source import Leader, SourceTopic, TryAgain, all_of, merge_metadata, require_unchanged
from ottla.backup.layout import LastBatch, LogCopy
from ottla.model import TopicPartition, Uuid
from ottla.model.decommissioned import decommission_key
from ottla.records.batch import CorruptRecord, read_header
from ottla.records.builder import BatchBuilder
from ottla.records.legacy import to_record_batches
from ottla.wire.apis import ApiKey
from ottla.wire.messages import describe_transactions_response as described
from ottla.wire.messages import list_transactions_response as listed
from ottla.wire.messages.metadata_response import (
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

LEGACY = Path(__file__).resolve().parents[2] / "data" / "legacy"
PARTITION = TopicPartition("t", 0)
LOG = LogCopy(topic="t", topic_id="id", partition=0, log_id=0, first_offset=0, start_offset=0, end_offset=9, read_ms=0)
HOLES = Batches(memoryview(b""), 20, has_holes=True, last_batch=None)


def batch(*offsets: int, value: bytes = b"v", epoch: int = 3) -> bytes:
    builder = BatchBuilder(base_offset=offsets[0], leader_epoch=epoch)
    for offset in offsets:
        builder.append(0, None, value, offset=offset)
    return bytes(builder.build())


@pytest.mark.parametrize(
    ("fetched", "start", "end", "taken", "reached", "has_holes"),
    [
        pytest.param(batch(0, 1) + batch(2) + batch(3), 2, 3, batch(2), 3, False, id="only-the-range"),
        pytest.param(batch(0, 1) + batch(2)[:-1], 0, 9, batch(0, 1), 2, False, id="partial-tail"),
        pytest.param(batch(0, 1, 2), 1, 3, batch(0, 1, 2), 3, False, id="start-within-a-batch"),
        pytest.param(batch(0) + batch(2), 0, 3, batch(0) + batch(2), 3, True, id="batch-removed"),
        pytest.param(batch(0, 2), 0, 3, batch(0, 2), 3, True, id="record-removed"),
        pytest.param(batch(0) + batch(7), 1, 5, b"", 5, True, id="range-removed"),
    ],
)
def test_the_batches_of_a_range_are_taken(
    fetched: bytes, start: int, end: int, taken: bytes, reached: int, has_holes: bool
) -> None:
    batches = take_batches(memoryview(fetched), start, end)
    assert batches is not None
    assert (bytes(batches.data), batches.end_offset, batches.has_holes) == (taken, reached, has_holes)


def test_offsets_that_go_back_are_corrupt() -> None:
    with pytest.raises(CorruptRecord, match="offset 1 follows one that ends at 1"):
        take_batches(memoryview(batch(0, 1) + batch(1)), 0, 9)


@pytest.mark.parametrize("file", sorted(LEGACY.glob("*.bin")), ids=lambda file: file.stem)
def test_older_formats_are_converted(file: Path) -> None:
    batches = take_batches(memoryview(file.read_bytes()), 0, 2**40)
    assert batches is not None
    assert (bytes(batches.data), batches.last_batch) == (to_record_batches(file.read_bytes()), None)


@pytest.mark.parametrize(
    ("in_source", "expected"),
    [
        pytest.param(batch(4, 5, 6), Comparison.SAME, id="same"),
        pytest.param(batch(4, 5, 6, value=b"w"), Comparison.DIVERGED, id="other-records"),
        pytest.param(batch(4, 5, 6, epoch=4), Comparison.DIVERGED, id="other-epoch"),
        pytest.param(batch(5, 7), Comparison.DIVERGED, id="other-offsets"),
        pytest.param(batch(4, 6), Comparison.COMPACTED, id="rewritten"),
        pytest.param(batch(7), Comparison.COMPACTED, id="removed"),
    ],
)
def test_the_last_batch_is_compared(in_source: bytes, expected: Comparison) -> None:
    last = LastBatch(4, 7, 3, read_header(batch(4, 5, 6)).crc)
    assert compare(last, read_header(in_source)) is expected


def test_a_copy_that_is_slower_than_the_retention_of_tombstones_ends_and_is_marked() -> None:
    copies = Copies([replace(LOG, size=1)], 1, lambda _: None)
    assert copies.accepts(PARTITION, HOLES, 1000, 999)
    assert not copies.accepts(PARTITION, HOLES, 1000, 1000)
    copies.logs[PARTITION] = replace(LOG, size=1, log_id=1)
    assert copies.accepts(PARTITION, HOLES, 1000, 1000)
    assert copies.logs[PARTITION].may_lack_tombstones
    copies.renew({})
    assert not copies.logs


@pytest.mark.parametrize(
    ("changes", "is_kept"), [({}, False), ({"size": 10**9}, True), ({"start_offset": 8}, True)], ids=str
)
def test_a_copy_of_very_many_small_slices_is_made_again(changes: dict[str, int], is_kept: bool) -> None:
    copies = Copies([replace(LOG, slice_count=2 * SMALL_SLICES_MAX, **changes)], 1, lambda _: None)
    copies.renew({})
    assert bool(copies.logs) is is_kept


@pytest.mark.parametrize(("topic", "warning_count"), [("orders", 1), ("shop-by-user-repartition", 0)])
def test_records_that_an_application_has_purged_are_no_loss(topic: str, warning_count: int) -> None:
    warnings: list[str] = []
    copies = Copies([replace(LOG, topic=topic, topic_id=str(Uuid.ZERO))], 1, warnings.append)
    partition = TopicPartition(topic, 0)
    source = SourceTopic(topic_id=Uuid.ZERO, replication_factor=1, leaders={})
    copies.align({topic: source}, {partition: 20}, {partition: 30}, 0)
    assert (copies.logs[partition].log_id, len(warnings)) == (1, warning_count)


def metadata(brokers: list[int], **leaders: Leader) -> MetadataResponse:
    topics = [
        MetadataResponseTopic(name=name, partitions=[MetadataResponsePartition(leader_id=node, leader_epoch=epoch)])
        for name, (epoch, node) in leaders.items()
    ]
    return MetadataResponse(brokers=[MetadataResponseBroker(node_id=node) for node in brokers], topics=topics)


def test_stale_metadata_is_outvoted() -> None:
    fenced = metadata([1, 2, 3], t=Leader(4, 1), deleted=Leader(0, 1))
    lagging = metadata([2, 3], t=Leader(5, 3))
    current = metadata([2, 3], t=Leader(6, 2), new=Leader(0, 2))
    topics = merge_metadata({1: fenced, 2: current, 3: lagging})
    assert {name: topic.leaders[0] for name, topic in topics.items()} == {"t": Leader(6, 2), "new": Leader(0, 2)}
    with pytest.raises(TryAgain, match="t has a new partition or leader"):
        require_unchanged(merge_metadata({3: lagging}), {"t": topics["t"]})


class Coordinator:
    """Lists one decided transaction, and describes it with the next of some states. The last one stays."""

    def __init__(self, *states: tuple[str, int]) -> None:
        self.states = list(states)

    async def request(self, api_key: ApiKey, _request: object) -> Any:
        if api_key is ApiKey.LIST_TRANSACTIONS:
            return listed.ListTransactionsResponse(transaction_states=[listed.TransactionState(transactional_id="id")])
        state, started_ms = self.states.pop(0) if len(self.states) > 1 else self.states[0]
        found = described.TransactionState(
            transactional_id="id", transaction_state=state, transaction_start_time_ms=started_ms
        )
        return described.DescribeTransactionsResponse(transaction_states=[found])

    async def wait(self) -> None:
        async def peer(_node_id: int) -> "Coordinator":
            return self

        cluster: Any = SimpleNamespace(brokers=[1], peer=peer)
        await transactions.wait_for_markers(cluster, {})


@pytest.mark.parametrize("later", [("CompleteCommit", 1), ("Ongoing", 2), ("PrepareCommit", 2)], ids=str)
async def test_a_decided_transaction_is_awaited_but_not_the_next_one(later: tuple[str, int]) -> None:
    coordinator = Coordinator(("PrepareCommit", 1), ("PrepareCommit", 1), later, ("never asked for", 0))
    await coordinator.wait()
    assert coordinator.states == [("never asked for", 0)]


async def test_markers_that_do_not_arrive_end_the_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "MARKER_SECONDS", 0.01)
    with pytest.raises(TryAgain, match="'id' is decided, but lacks markers"):
        await Coordinator(("PrepareAbort", 1)).wait()


async def test_a_failed_request_ends_the_others_and_leaves_the_deadline_of_the_samples_intact() -> None:
    """A leader moves between two restore points of --follow, which goes on sampling until the next one is due."""
    ended = []

    async def moved() -> None:
        raise TryAgain("another leader")

    async def unanswered() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ended.append(True)

    async def sample_until_due() -> None:
        async with asyncio.timeout(None) as deadline:
            with pytest.raises(TryAgain, match="another leader"):
                await all_of([unanswered(), moved()])
            assert ended
            deadline.reschedule(0)
            await asyncio.Event().wait()

    (outcome,) = await asyncio.gather(sample_until_due(), return_exceptions=True)
    assert isinstance(outcome, TimeoutError)


async def test_a_decommissioned_node_is_no_omission() -> None:
    hidden = [
        SimpleNamespace(name=name, value=None, source_name="brokers") for name in (decommission_key(2), "a.password")
    ]

    async def describe_configs(resources: list[Any]) -> dict[Any, Any]:
        return dict.fromkeys(resources, hidden)

    admin: Any = SimpleNamespace(describe_configs=describe_configs)
    omissions: list[str] = []
    assert await settings._defaults(admin, omissions) == {}
    assert omissions == ["The brokers do not reveal these dynamic settings: a.password."]
