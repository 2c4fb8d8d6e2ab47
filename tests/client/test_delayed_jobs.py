"""Records that are sent with a delay, and stored retries."""

from __future__ import annotations

import asyncio
import random
import signal
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from harness import clusters, seeds
from harness.names import unique
from harness.processes import end, spawn, wait_until
from harness.work_queues import WorkQueue, until
from ottla.client import (
    EXPECTED_OFFSET,
    Admin,
    ConfigError,
    ConfigResource,
    Consumer,
    KafkaError,
    OffsetAndMetadata,
    Producer,
    RejectRecord,
    ShareConsumer,
    ShareRecord,
    TopicPartition,
    UnknownTopicError,
    sync,
)
from ottla.client._delays.mover import Mover
from ottla.client._delays.retries import send_retry
from ottla.client._internal import share_group_snapshot
from ottla.model import delays
from ottla.model.delay_moves import Move, encode_move
from ottla.operations.groups import describe_group
from ottla.wire.share_losses import ShareLosses

Run = Callable[[Awaitable[Any]], Any]
HOUR_MS = 3_600_000


@asynccontextmanager
async def working(consumer: ShareConsumer[Any, Any]) -> AsyncIterator[list[tuple[float, ShareRecord]]]:
    """Run a worker. Yield its jobs, each with the time at which the handler got it."""
    jobs: list[tuple[float, ShareRecord]] = []

    async def handle(job: ShareRecord) -> None:
        jobs.append((time.monotonic(), job))

    async with consumer, asyncio.TaskGroup() as group:
        group.create_task(consumer.run(handle))
        try:
            yield jobs
        finally:
            consumer.stop()


async def stored(admin: Admin, name: str, *partitions: int) -> int:
    """Return the number of offsets that these partitions of a topic, or all, have on the disk."""
    (topic,) = await admin.describe_topics([name])
    offsets = await admin.offsets(topic)
    return sum(offsets[number][1] - offsets[number][0] for number in partitions or offsets)


async def waiting(bootstrap: str, target: str) -> int:
    """Return the number of offsets in the levels of a delay topic that its movers have not committed."""
    name = delays.delay_topic(target)
    async with Admin(bootstrap) as admin:
        (topic,) = await admin.describe_topics([name])
        committed = await admin.group_offsets(name)
        offsets = await admin.offsets(topic)
    starts = {partition.partition: found.offset for partition, found in committed.items()}
    return sum(offsets[level][1] - starts.get(level, 0) for level in range(delays.CLOCK_PARTITION))


def test_jobs_arrive_unchanged_once_and_never_early(bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """The workers start before the first delayed job, and one of them leaves. The clients' clocks are wrong."""
    monkeypatch.setattr("ottla.client._producer.producer.time_ns", lambda: time.time_ns() - HOUR_MS * 10**6)
    rng = random.Random(seeds.seed())
    queue = WorkQueue(bootstrap, partitions=3)
    started_ms = time.time_ns() // 10**6
    sent: dict[int, tuple[float, dict[str, Any]]] = {}

    async def send(producer: Producer, numbers: range) -> None:
        for number in numbers:
            delay_ms = rng.choice([1, 100, 250, 1000, 2500]) * rng.uniform(0.9, 1.1)
            fields = {
                "key": rng.choice([None, b"a", b"b", b"c"]),
                "partition": rng.choice([None, None, 2]),
                "headers": rng.choice([(), (("a", None), ("a", b"1")), (("ottla.delay", b"mine"),)]),
                "timestamp_ms": rng.choice([None, started_ms - 5000]),
            }
            sent[number] = (time.monotonic() + delay_ms / 1000, fields)
            await producer.send_soon(queue.topic, b"%d" % number, delay_ms=delay_ms, **fields)
            await asyncio.sleep(0.002)

    async def main() -> list[tuple[float, ShareRecord]]:
        async with (
            Admin(bootstrap) as admin,
            Producer(bootstrap, partitioner=lambda _topic, key, count: key and key[0] % count) as producer,
        ):
            async with working(queue.consumer()) as staying:
                async with working(queue.consumer()) as leaving:
                    for delay_ms in (HOUR_MS, 9000 * HOUR_MS):
                        await producer.send(queue.topic, b"-1", delay_ms=delay_ms)
                    await send(producer, range(100))
                    await until(lambda: staying or leaving)
                await send(producer, range(100, 200))
                await until(lambda: len(staying) + len(leaving) >= len(sent))
            assert (await describe_group(admin, queue.group)).delayed == 2
            assert await stored(admin, queue.topic) == len(sent)
            assert await stored(admin, delays.delay_topic(queue.topic), *range(delays.CLOCK_PARTITION)) == 2
        return staying + leaving

    jobs = run(main())
    assert sorted(job.value for _, job in jobs) == list(sent)
    for handled_at, job in jobs:
        due_at, fields = sent[job.value]
        assert handled_at >= due_at
        assert (job.key, job.headers[:-1], job.headers[-1][0]) == (fields["key"], fields["headers"], "ottla.origin")
        assert job.partition == (fields["partition"] or (job.key[0] % 3 if job.key else job.partition))
        assert job.timestamp == fields["timestamp_ms"] if fields["timestamp_ms"] else job.timestamp >= started_ms


class CrashError(Exception):
    """Ends a mover without a further write or commit, as a kill does."""


@pytest.mark.parametrize("is_retry", [False, True])
def test_movers_that_end_in_the_middle_of_their_moves_repeat_no_job(
    bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch, *, is_retry: bool
) -> None:
    """The first movers write a part of their copies, to levels and to the target. The next ones write all."""
    queue = WorkQueue(bootstrap, partitions=3)
    target = delays.retry_topic(queue.group, queue.topic) if is_retry else queue.topic
    monkeypatch.setattr("ottla.client._delays.watch.RESTART_SECONDS", (0.01, 0.01))
    monkeypatch.setattr("ottla.client._delays.unfinished.SEARCH_SECONDS", 0.0)
    shares = [3, 2, 1, 1]
    write = Mover._write

    async def write_and_crash(mover: Mover, records: list[Any]) -> None:
        if not shares:
            return await write(mover, records)
        # The move is that of all records: its commit must not pass those that are left out.
        begin = mover._begin_moves
        monkeypatch.setattr(mover, "_begin_moves", lambda _, ends: begin(records, ends))
        await write(mover, records[:: shares.pop(0)])
        raise CrashError

    async def main() -> list[int]:
        async with Producer(bootstrap) as producer:
            for number in range(120):
                delay_ms = (1, 700, 2500)[number % 3]
                if is_retry:
                    job = ShareRecord(queue.topic, 0, number, 1, None, b"%d" % number)
                    await send_retry(producer, queue.group, job, delay_ms=delay_ms)
                else:
                    await producer.send_soon(queue.topic, b"%d" % number, key=b"%d" % number, delay_ms=delay_ms)
        async with working(queue.consumer()) as jobs:
            await until(lambda: len(jobs) >= 120)
            while await waiting(bootstrap, target):
                await asyncio.sleep(0.1)
        async with Consumer(bootstrap, topics=[target]) as consumer:
            return [int(value) async for batch in consumer.read_ranges() for value in batch.values if value]

    monkeypatch.setattr(Mover, "_write", write_and_crash)
    monkeypatch.setattr("ottla.client._share.delayed_jobs.DELETE_SECONDS", 3600)
    assert sorted(run(main())) == list(range(120))
    assert len(shares) <= 1


def test_the_copies_of_an_unfinished_move_are_not_deleted_before_they_are_found(
    bootstrap: str, run: Run, cluster_kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The copy of a retry passes a lower level and the retry topic, while its own level has no mover."""
    queue = WorkQueue(bootstrap)
    target = delays.retry_topic(queue.group, queue.topic)
    name = delays.delay_topic(target)
    for module in ("_delays.mover", "_share.delayed_jobs"):
        monkeypatch.setattr(f"ottla.client.{module}.DELETE_SECONDS", 0.02)
    monkeypatch.setattr("ottla.client._delays.mover.IDLE_SECONDS", 0.02)
    move = Move(stop=1, levels={0: 1}, target={0: 0})

    async def main() -> None:
        async with Producer(bootstrap) as producer, Admin(bootstrap) as admin:
            job = ShareRecord(queue.topic, 0, 0, 1, None, b"5")
            for delay_ms in (1, 1, 1, 9000 * HOUR_MS):
                await (await send_retry(producer, queue.group, job, delay_ms=delay_ms))
            await admin.alter_group_offsets(name, {TopicPartition(name, 9): OffsetAndMetadata(0, encode_move(move))})
            async with working(queue.consumer()) as jobs:
                await until(lambda: len(jobs) == 3)
                while await stored(admin, name, 0) == 3:
                    await asyncio.sleep(0.02)
                await asyncio.sleep(1)  # Several rounds of deletion.
                (topic,) = await admin.describe_topics([target])
                assert (await admin.offsets(topic))[0][0] == 0
                assert await stored(admin, name, 0) == 2
                await admin.delete_records({TopicPartition(name, 9): 1})
            async with working(queue.consumer()):
                while await stored(admin, name, 0):
                    await asyncio.sleep(0.02)
                # Apache Kafka's stored start offset can stay behind the last acknowledgements.
                while cluster_kind == "ottla" and await stored(admin, target):
                    await asyncio.sleep(0.02)

    run(main())


def test_a_delayed_record_is_committed_or_aborted_with_its_transaction(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)
    with sync.Producer(bootstrap, transactional_id=queue.group) as producer:
        for number in range(4):
            with suppress(LookupError), producer.transaction():
                producer.send(queue.topic, b"%d" % number, delay_ms=1)
                if number % 2 == 0:
                    raise LookupError

    async def main() -> list[int]:
        async with Admin(bootstrap) as admin, working(queue.consumer()) as jobs:
            await until(lambda: 3 in [job.value for _, job in jobs])
            while (await describe_group(admin, queue.group)).delayed:
                await asyncio.sleep(0.1)
        return sorted(job.value for _, job in jobs)

    assert run(main()) == [1, 3]


def test_a_refused_record_blocks_no_other_and_waits_for_its_topic(
    bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(delays, "REFUSED_WAIT_MS", 300)
    queue = WorkQueue(bootstrap)
    topic = ConfigResource("topic", queue.topic)
    noise = {"noise": random.Random(seeds.seed()).randbytes(5000)}

    async def main() -> None:
        async with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
            await admin.alter_configs({topic: {"max.message.bytes": "2000", "cleanup.policy": "compact"}})
            for number in range(9):
                key = None if number == 3 else b"%d" % number
                headers = noise if number == 6 else {}
                await producer.send(queue.topic, b"%d" % number, key=key, headers=headers, delay_ms=1)
            async with working(queue.consumer()) as jobs:
                await until(lambda: len(jobs) >= 7 and "has refused" in caplog.text)
                assert sorted(job.value for _, job in jobs) == [0, 1, 2, 4, 5, 7, 8]
                await admin.alter_configs({topic: {"max.message.bytes": None, "cleanup.policy": None}})
                await until(lambda: len(jobs) >= 9)
            assert sorted(job.value for _, job in jobs) == list(range(9))

    run(main())


def test_a_trimmed_record_is_not_delivered_from_memory(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)

    async def main() -> None:
        async with Admin(bootstrap) as admin, Producer(bootstrap) as producer, working(queue.consumer()) as jobs:
            await producer.send(queue.topic, b"0", delay_ms=1)
            await until(lambda: jobs)
            sent_at = time.monotonic()
            place = await producer.send(queue.topic, b"1", delay_ms=1000)
            await producer.send(queue.topic, b"2", delay_ms=1000)
            await producer.send(queue.topic, b"3", delay_ms=1)
            await until(lambda: len(jobs) > 1)
            await admin.delete_records({TopicPartition(place.topic, place.partition): place.offset + 1})
            was_in_time = time.monotonic() < sent_at + 0.95
            await until(lambda: 2 in [job.value for _, job in jobs])
        assert not was_in_time or sorted(job.value for _, job in jobs) == [0, 2, 3]

    run(main())


def test_a_retry_reaches_only_its_group_as_the_original_job(bootstrap: str, run: Run) -> None:
    """The group starts at the end of new topics, and has no worker while its retries become due."""
    queues = [WorkQueue(bootstrap), WorkQueue(bootstrap)]
    topics = [queue.topic for queue in queues]
    group = f"{queues[0].group} ü/{'x' * 250}"
    originals = [ShareRecord(topic, 0, 7, 1234, b"key", b"5", (("a", b"b"),)) for topic in topics]

    async def main() -> None:
        async with Producer(bootstrap) as producer, Admin(bootstrap) as admin:
            for job in originals:
                await (await send_retry(producer, group, job, delay_ms=0, attempts=2, tries=3))
            await (await send_retry(producer, group, originals[0], delay_ms=HOUR_MS))
            own = queues[0].consumer(group=group, topics=topics, group_config={})
            async with working(own) as jobs, working(queues[0].consumer()) as other_jobs:
                await until(lambda: len(jobs) >= 2)
                while (await describe_group(admin, group)).waiting_retries != 1:
                    await asyncio.sleep(0.1)
                assert {partition.topic for partition in own.assignment()} <= set(topics)
        assert other_jobs == []
        assert sorted(job.topic for _, job in jobs) == sorted(topics)
        for _, job in jobs:
            assert (job.offset, job.timestamp, job.key, job.value, job.headers) == (7, 1234, b"key", 5, (("a", b"b"),))
            assert job.retry is not None
            assert (job.retry.attempts, job.retry.tries) == (2, 3)

    run(main())


def test_a_retry_that_was_given_up_outlasts_the_finished_ones(
    bootstrap: str, run: Run, cluster_kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The health check prints a command that reads it."""
    if cluster_kind != "ottla":
        pytest.skip("Apache Kafka does not name the records that were given up")
    monkeypatch.setattr("ottla.client._share.delayed_jobs.DELETE_SECONDS", 0.05)
    queue = WorkQueue(bootstrap)
    partition = TopicPartition(delays.retry_topic(queue.group, queue.topic), 0)

    async def handle(job: ShareRecord) -> None:
        if job.offset == 1:
            raise RejectRecord

    async def start_after(admin: Admin, offset: int) -> int:
        (topic,) = await admin.describe_topics([partition.topic])
        while (start := (await admin.offsets(topic))[0][0]) <= offset:
            await asyncio.sleep(0.02)
        return start

    async def main() -> None:
        async with Producer(bootstrap) as producer, Admin(bootstrap) as admin, queue.consumer() as consumer:
            for offset in range(3):
                job = ShareRecord(queue.topic, 0, offset, 1, None, b"5")
                await (await send_retry(producer, queue.group, job, delay_ms=0))
            running = asyncio.create_task(consumer.run(handle))
            losses: Mapping[TopicPartition, ShareLosses] = {}
            while partition not in losses:
                await asyncio.sleep(0.05)
                with suppress(KafkaError):
                    losses = (await share_group_snapshot(admin, queue.group, 1)).losses
            (named,) = losses[partition].offsets
            await start_after(admin, named - 1)
            await asyncio.sleep(0.3)  # Several rounds of deletion.
            assert await start_after(admin, named - 1) == named
            monkeypatch.setattr("ottla.client._share.delayed_jobs.GIVEN_UP_KEPT_MS", 0)
            await start_after(admin, named + 1)
            consumer.stop()
            await running

    run(main())


def test_jobs_need_as_many_replicas_in_sync_as_in_their_queue(bootstrap: str, run: Run) -> None:
    """With one broker, the effective minimum is still 1."""
    own, inherited = unique("jobs"), unique("jobs")

    async def main() -> None:
        async with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
            await admin.create_topic(own, config={"min.insync.replicas": "3"})
            await admin.create_topic(inherited)
            for queue, expected in ((own, ["3"]), (inherited, [])):
                await producer.send(queue, delay_ms=HOUR_MS)
                await (await send_retry(producer, "g", ShareRecord(queue, 0, 0, 1, None, b"5"), delay_ms=HOUR_MS))
                async with ShareConsumer(bootstrap, group=unique("workers"), topics=[queue]) as consumer:
                    running = asyncio.create_task(
                        consumer.run(lambda _: asyncio.sleep(0), dead_letter_topic=f"dlq.{queue}")
                    )
                    while not running.done() and not await admin.find_topics([f"dlq.{queue}"]):
                        await asyncio.wait([running], timeout=0.05)
                    consumer.stop()
                    await running
                retries = delays.retry_topic("g", queue)
                for name in (delays.delay_topic(queue), retries, delays.delay_topic(retries), f"dlq.{queue}"):
                    settings = [entry for entry in await admin.describe_config(name) if entry.source_name == "topic"]
                    assert [entry.value for entry in settings if entry.name == "min.insync.replicas"] == expected, name

    run(main())


def test_a_producer_replaces_a_deleted_delay_topic(bootstrap: str) -> None:
    topic = WorkQueue(bootstrap).topic
    with sync.Admin(bootstrap) as admin, sync.Producer(bootstrap, delivery_timeout_ms=60_000) as producer:
        name = producer.send(topic, delay_ms=HOUR_MS).topic
        admin.delete_topics([name])
        wait_until(lambda: not admin.find_topics([name]), seconds=30, what="the deletion")
        assert producer.send(topic, delay_ms=HOUR_MS).offset == 0
        assert len(admin.find_topics([name])[name].partitions) == delays.DELAY_PARTITIONS


def test_a_send_that_could_lose_its_record_is_refused(bootstrap: str) -> None:
    topic = WorkQueue(bootstrap).topic
    name = delays.delay_topic(topic)
    with sync.Admin(bootstrap) as admin, sync.Producer(bootstrap, create_topics=False) as producer:
        wait_until(lambda: bool(admin.find_topics([topic])), seconds=30, what="the queue")
        assert producer.send(topic, b"now", delay_ms=0).topic == topic
        with pytest.raises(ValueError, match="negative"):
            producer.send(topic, delay_ms=-1)
        with pytest.raises(ValueError, match="cannot be delayed"):
            producer.send(topic, key=b"k", headers={EXPECTED_OFFSET: b"-1"}, delay_ms=1)
        with pytest.raises(UnknownTopicError, match="no partition 1"):
            producer.send(topic, partition=1, delay_ms=1)
        with pytest.raises(UnknownTopicError):
            producer.send(f"{topic}-missing", delay_ms=1)
        assert not admin.find_topics([name, f"{name}-missing"])
        admin.create_topic(name, partitions=delays.DELAY_PARTITIONS)
        wait_until(lambda: bool(admin.find_topics([name])), seconds=30, what="the topic")
        with pytest.raises(ConfigError, match=f"ottla config set topic {name} retention.ms=-1"):
            producer.send(topic, delay_ms=1)


@pytest.mark.soak
def test_kills_of_movers_and_of_the_broker_lose_and_repeat_no_record(cluster_kind: str, tmp_path: Path) -> None:
    rng = random.Random(seeds.seed())
    node = clusters.make_node(cluster_kind, tmp_path / "data")
    node.start()
    queue = WorkQueue(node.bootstrap, partitions=2)
    command = [*clusters.ottla_command(), "topic", "deliver", queue.topic, "-b", node.bootstrap]
    movers = [spawn(command, stderr=tmp_path / "movers") for _ in range(2)]
    due_ms: dict[bytes, float] = {}
    try:
        for round_ in range(6):
            with sync.Producer(node.bootstrap) as producer:
                receipts = []
                for number in range(2000):
                    delay_ms = rng.randrange(1, 20_000)
                    value = b"%d.%d" % (round_, number)
                    due_ms[value] = time.time_ns() // 10**6 + delay_ms
                    receipts.append(producer.send_soon(queue.topic, value, delay_ms=delay_ms))
            assert all(receipt.exception() is None for receipt in receipts)
            time.sleep(rng.uniform(2, 5))
            if round_ % 2:
                node.kill()
                node.start()
            else:
                end(movers.pop(0), signal.SIGKILL)
                movers.append(spawn(command, stderr=tmp_path / "movers"))
        seen: Counter[bytes] = Counter()
        with sync.Consumer(node.bootstrap, topics=[queue.topic], auto_offset_reset="earliest") as consumer:

            def has_all() -> bool:
                for record in consumer.get_many():
                    assert record.timestamp >= due_ms[record.value]
                    seen[record.value] += 1
                return len(seen) == len(due_ms)

            wait_until(has_all, seconds=150, what="all records")
            wait_until(lambda: not asyncio.run(waiting(node.bootstrap, queue.topic)), seconds=60, what="the commits")
            assert sum(consumer.end_offsets().values()) == len(due_ms)
        assert [end(mover) for mover in movers] == [0, 0]
    finally:
        for mover in movers:
            end(mover, signal.SIGKILL)
        node.kill()
