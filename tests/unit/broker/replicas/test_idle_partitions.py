"""Fetch sessions and ISR checks skip idle partitions, and answer as if they had read all of them."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from ottla.broker.handlers import fetch as fetch_handler
from ottla.broker.replicas import fetch
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.broker.replicas.partition import Partition
from ottla.broker.replicas.preferred_read_replica import ReadReplicas
from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.broker.server.request_context import RequestContext
from ottla.config.broker import ReplicationConfig
from ottla.metadata.image import PartitionImage
from ottla.records.builder import BatchBuilder
from ottla.records.origin import Origin
from ottla.replication.fetch_session import FetchSessionCache
from ottla.runtime.turn import of_running_loop
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.frame import RequestHeader
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from ottla.wire.messages.fetch_response import FetchResponse

CONSUMER, FOLLOWER = -1, 2
LAG_MS = 30_000
REPLICATED = PartitionImage(replicas=(1, FOLLOWER), isr=(1, FOLLOWER), leader=1, leader_epoch=0, partition_epoch=0)
Row = tuple[int, int, int, int, int]
"""A partition in an answer: index, error code, high watermark, log start offset and bytes of records."""


class Leader:
    """A broker that leads the partitions of one topic."""

    def __init__(self, bench: Any, count: int) -> None:
        self.bench = bench
        self.images = [REPLICATED] * count
        bench.partitions._may_join_isr = lambda *_: True
        bench.publish(orders=self.images)

        self.handler = fetch_handler.FetchHandler(
            partitions=bench.partitions,
            sessions=FetchSessionCache(rng=Random(1)),
            leader_hints=LeaderHints(image=lambda: bench.partitions.image),
            read_replicas=ReadReplicas(image=lambda: bench.partitions.image, enabled=False),
            throttles=ReplicationThrottles(
                node_id=1, config=ReplicationConfig(lag_time_ms_max=LAG_MS), clock=bench.clock
            ),
            bytes_max=1 << 20,
            now_ms=bench.clock.now_ms,
        )

    def __getitem__(self, index: int) -> Partition:
        partition: Partition = self.bench.partitions.get("orders", index)
        return partition

    def append(self, index: int) -> None:
        builder = BatchBuilder()
        builder.append(1_700_000_000_000, None, b"x")
        records = memoryview(bytearray(builder.build()))
        self[index].append(records, origin=Origin.CLIENT, required_acks=1, now_ms=self.bench.clock.now_ms())

    def change(self, index: int, **changes: Any) -> None:
        before = self.images[index]
        self.images[index] = replace(before, partition_epoch=before.partition_epoch + 1, **changes)
        self.bench.publish(orders=self.images)


class Fetcher:
    """A consumer or a follower with a fetch session. It advances by one record for each answer with records."""

    def __init__(self, leader: Leader, replica_id: int) -> None:
        self.leader, self.replica_id = leader, replica_id
        self.offsets = dict.fromkeys(range(len(leader.images)), 0)
        self.changed = dict.fromkeys(self.offsets)
        self.session_id = self.epoch = 0

    def send(self, *, wait_ms: int = 0, forget: Iterable[int] = (), max_bytes: int = 1 << 20) -> Any:
        partitions = [
            FetchPartition(partition=index, fetch_offset=self.offsets[index], partition_max_bytes=1)
            for index in self.changed
        ]
        request = FetchRequest(
            replica_id=self.replica_id,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=max_bytes,
            session_id=self.session_id,
            session_epoch=self.epoch,
            topics=[FetchTopic(topic="orders", partitions=partitions)],
            forgotten_topics_data=[ForgottenTopic(topic="orders", partitions=list(forget))],
        )
        self.changed, self.epoch = {}, self.epoch + 1
        context = RequestContext(
            header=RequestHeader(ApiKey.FETCH, 12, 0, "test"),
            client_address=("127.0.0.1", 9),
            listener_name="PLAINTEXT",
            now_ms=self.leader.bench.clock.now_ms(),
        )
        answers = []
        of_running_loop().run(lambda: answers.append(self.leader.handler.handle(context, request)))
        return answers[0]

    def take(self, response: FetchResponse) -> list[Row]:
        assert response.error_code == 0
        self.session_id = response.session_id
        rows = []
        for data in (data for topic in response.responses for data in topic.partitions):
            index, records = data.partition_index, data.records
            rows.append((index, data.error_code, data.high_watermark, data.log_start_offset, len(records or b"")))
            if records:
                records.release()
                self.offsets[index] += 1
                self.changed[index] = None
        return rows

    def fetch(self, **options: Any) -> list[Row]:
        return self.take(self.send(**options).value)

    def settle(self) -> "Fetcher":
        while self.fetch():
            pass
        return self


def record_calls(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str) -> list[int]:
    """Return the list to which each call of a function adds the index of the partition that is its first argument."""
    indexes: list[int] = []
    original = getattr(owner, name)

    def recording(partition: Partition, *arguments: Any, **named: Any) -> Any:
        indexes.append(partition.topic_partition.partition)
        return original(partition, *arguments, **named)

    monkeypatch.setattr(owner, name, recording)
    return indexes


async def test_replicating_and_consuming_a_record_reads_no_other_partition(
    make_bench: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = Leader(make_bench(), 50)
    follower, consumer = Fetcher(leader, FOLLOWER).settle(), Fetcher(leader, CONSUMER).settle()
    reads = record_calls(monkeypatch, fetch, "read_partition")
    copying, consuming = follower.send(wait_ms=60_000), consumer.send(wait_ms=60_000)
    assert not copying.is_over
    assert reads == []

    leader.append(7)
    assert follower.take(await copying.future()) == [(7, 0, 0, 0, 69)]
    assert not consuming.is_over
    assert follower.fetch() == [(7, 0, 1, 0, 0)]
    assert consumer.take(await consuming.future()) == [(7, 0, 1, 0, 69)]
    assert set(reads) == {7}

    consumer.settle()
    reads.clear()
    assert follower.fetch() == consumer.fetch() == reads == []


async def test_a_waiting_fetch_learns_that_an_idle_partition_has_another_leader(make_bench: Callable[..., Any]) -> None:
    leader = Leader(make_bench(), 3)
    follower = Fetcher(leader, FOLLOWER).settle()
    waiting = follower.send(wait_ms=60_000)
    leader.change(1, leader=FOLLOWER, leader_epoch=1)
    assert follower.take(await waiting.future()) == [(1, ErrorCode.NOT_LEADER_OR_FOLLOWER, -1, -1, 0)]


async def test_a_follower_lags_only_from_its_last_fetch_on(make_bench: Callable[..., Any]) -> None:
    leader = Leader(make_bench(), 2)
    bench, follower = leader.bench, Fetcher(leader, FOLLOWER).settle()
    await bench.partitions.check_followers()
    bench.clock.advance(10 * LAG_MS)
    follower.fetch()
    leader.append(1)
    bench.clock.advance(LAG_MS)
    await bench.partitions.check_followers()
    assert bench.proposals == []
    bench.clock.advance(1)
    await bench.partitions.check_followers()
    assert [(partition, change.isr) for partition, change in bench.proposals] == [(leader[1], (1,))]


async def test_isr_checks_skip_idle_partitions(make_bench: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    leader = Leader(make_bench(), 20)
    Fetcher(leader, FOLLOWER).settle()
    await leader.bench.partitions.check_followers()
    checked = record_calls(monkeypatch, Partition, "check_followers")
    leader.append(3)
    await leader.bench.partitions.check_followers()
    assert checked == [3]


async def test_a_closed_session_leaves_no_watch_and_its_fetch_is_still_answered(make_bench: Callable[..., Any]) -> None:
    leader = Leader(make_bench(), 3)
    follower = Fetcher(leader, FOLLOWER).settle()
    watchers = [len(leader[index].idle_watchers) for index in range(3)]
    waiting = follower.send(wait_ms=60_000)
    leader.handler.sessions.close(follower.session_id)
    leader.append(2)
    async with asyncio.timeout(30):
        assert follower.take(await waiting.future()) == [(2, 0, 0, 0, 69)]
    assert watchers == [1, 1, 1]
    assert [len(leader[index].idle_watchers) for index in range(3)] == [0, 0, 0]


async def history(leader: Leader, seed: int) -> list[object]:
    """Run random events. Return all answers and ISR proposals."""
    rng, bench = Random(seed), leader.bench
    fetchers = [Fetcher(leader, FOLLOWER), Fetcher(leader, CONSUMER)]
    seen: list[object] = []
    for _ in range(400):
        index, fetcher = rng.randrange(len(leader.images)), rng.choice(fetchers)
        image = leader.images[index]
        with suppress(KafkaError):
            match rng.choices(range(9), (40, 12, 3, 2, 2, 2, 2, 4, 4))[0]:
                case 0:
                    seen.append(fetcher.fetch(max_bytes=rng.choice((1, 1 << 20))))
                case 1:
                    leader.append(index)
                case 2:
                    leader[index].log.advance_log_start(min(fetcher.offsets[index] for fetcher in fetchers))
                case 3:
                    leader.change(index, isr=(1,) if FOLLOWER in image.isr else (1, FOLLOWER))
                case 4:
                    leader.change(index, leader=rng.choice((1, 1, 1, FOLLOWER)), leader_epoch=image.leader_epoch + 1)
                case 5:
                    seen.append(fetcher.fetch(forget=[index] if index else []))
                case 6:
                    fetcher.offsets[index] = max(leader[index].log.log_start_offset, fetcher.offsets[index] - 1)
                    fetcher.changed[index] = None
                case 7:
                    bench.clock.advance(rng.randrange(LAG_MS))
                case _:
                    await bench.partitions.check_followers()
        seen.append(sorted((partition.topic_partition, change.isr) for partition, change in bench.proposals))
        bench.proposals.clear()
    return seen


@pytest.mark.parametrize("seed", range(12))
async def test_skipping_idle_partitions_changes_no_answer_and_no_isr_proposal(
    make_bench: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    skipping = await history(Leader(make_bench(), 5), seed)
    monkeypatch.setattr(fetch_handler, "skip_if_idle", lambda *_: None)
    monkeypatch.setattr(Partition, "needs_follower_checks", True)
    assert skipping == await history(Leader(make_bench(), 5), seed)
