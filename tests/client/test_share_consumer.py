"""The share consumer, its worker and the administration of share groups, behind a proxy that can break connections."""

from __future__ import annotations

import asyncio
import random
import signal
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import AsyncExitStack, suppress
from itertools import islice
from typing import Any

import pytest

from harness import clusters, seeds
from harness.processes import free_port
from harness.proxy import Proxy
from harness.work_queues import LOCK_MS, WorkQueue, take, until, values
from ottla.client import (
    AcknowledgementError,
    DeserializationError,
    ErrorCode,
    GroupDescription,
    KafkaError,
    Producer,
    RejectRecord,
    ShareGroupOffset,
    TopicPartition,
    sync,
)
from ottla.client._share import worker
from ottla.client._share.dead_letters import DeadLetters
from ottla.testing import KafkaBroker

Run = Callable[[Awaitable[Any]], Any]
DELIVERY_LIMIT = 5


@pytest.fixture(scope="module")
def proxy(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    port = free_port()
    with Proxy(port, seed=seeds.seed()) as proxy:
        config = {
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{proxy.port}",
            "group.share.min.record.lock.duration.ms": "1000",
            "group.share.min.heartbeat.interval.ms": "300",
            "group.share.heartbeat.interval.ms": "300",
            "group.share.assignment.interval.ms": "0",
            "share.coordinator.state.topic.num.partitions": "2",
            "offsets.topic.num.partitions": "2",
            "transaction.state.log.num.partitions": "1",
        }
        node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("share") / "data", port=port, config=config)
        node.start()
        try:
            yield proxy
        finally:
            node.kill()


@pytest.fixture
def bootstrap(proxy: Proxy) -> str:
    return f"127.0.0.1:{proxy.port}"


# Acknowledgements


def test_only_released_records_come_back(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap, range(4))

    async def main() -> None:
        async with queue.consumer(acknowledgement_mode="explicit") as consumer:
            accepted, released, rejected, renewed = await take(consumer, 4)
            consumer.acknowledge(accepted)
            consumer.acknowledge(released, "release")
            consumer.acknowledge(rejected, "reject")
            consumer.acknowledge(renewed, "renew")
            with pytest.raises(ValueError, match="acknowledged already"):
                consumer.acknowledge(released)
            assert await consumer.commit() == {TopicPartition(queue.topic, 0): [0, 1, 2]}
            assert await consumer.commit() == {}
            assert consumer.acquisition_lock_timeout_ms == 30_000
            assert [(again.value, again.delivery_count) for again in await take(consumer, 1)] == [(1, 2)]
        async with queue.consumer() as successor:
            assert values(await take(successor, 2)) == [1, 3]

    run(main())
    assert queue.lag() == 0


@pytest.mark.parametrize(("fails", "first_left"), [(True, 3), (False, 4)])
def test_the_last_record_is_accepted_only_without_an_exception(
    bootstrap: str, run: Run, cluster_kind: str, fails: bool, first_left: int
) -> None:
    queue = WorkQueue(bootstrap, range(10))
    with suppress(LookupError), queue.blocking_consumer() as consumer:
        next(record for record in consumer if record.value == 3)
        if fails:
            raise LookupError

    async def rest() -> list[int]:
        async with queue.consumer() as successor:
            records = await take(successor, 10 - first_left)
        if cluster_kind == "ottla":
            # Only the record that the program has failed on has used up a delivery.
            assert [record.value for record in records if record.delivery_count > 1] == ([3] if fails else [])
        return values(records)

    assert queue.lag() == 10 - first_left
    assert run(rest()) == list(range(first_left, 10))


def test_a_commit_reports_an_expired_lock(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap, [0])
    queue.group_config[LOCK_MS] = 1000

    async def main() -> None:
        async with queue.consumer() as slow, queue.consumer() as other:
            await take(slow, 1)
            await take(other, 1)
            with pytest.raises(AcknowledgementError) as raised:
                await slow.commit()
            assert raised.value.confirmed == {}
            assert raised.value.failed[TopicPartition(queue.topic, 0)][0].code is ErrorCode.INVALID_RECORD_STATE

    run(main())


@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
def test_transaction_markers_are_passed_over(bootstrap: str, run: Run, isolation: str) -> None:
    queue = WorkQueue(bootstrap)
    queue.group_config["share.isolation.level"] = isolation
    with sync.Producer(bootstrap, transactional_id=queue.group, compression="gzip") as producer:
        for number in range(5):
            with suppress(LookupError), producer.transaction():
                producer.send(queue.topic, b"%d" % number)
                if number % 2:
                    raise LookupError
    queue.send([6])
    seen = []

    async def handle(record: Any) -> None:
        seen.append(record.value)

    run(work_off(queue, handle, queue.drained(), workers=1, concurrency=2))
    assert sorted(seen) == ([0, 2, 4, 6] if isolation == "read_committed" else [0, 1, 2, 3, 4, 6])


def test_an_unreadable_record_is_released_unless_the_deserializer_rejects_it(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap, range(5))

    def deserialize(data: bytes) -> int:
        if data in (b"1", b"3"):
            raise ValueError if data == b"1" else RejectRecord
        return int(data)

    seen: list[int] = []
    unreadable: list[int] = []
    with queue.blocking_consumer(value_deserializer=deserialize) as consumer:
        while len(unreadable) < DELIVERY_LIMIT or len(seen) < 3:
            try:
                seen += values(consumer.get_many())
            except DeserializationError as error:
                unreadable.append(error.offset)
    assert seen == [0, 2, 4]
    assert unreadable == [1] * DELIVERY_LIMIT
    assert queue.lag() == 0


def test_broken_connections_lose_no_record_and_undo_no_confirmation(bootstrap: str, proxy: Proxy, run: Run) -> None:
    count = 600
    queue = WorkQueue(bootstrap, range(count), partitions=3)
    # Fewer faults than attempts. A broker may acquire records for a dead connection, which wait for their lock.
    queue.group_config |= {"share.delivery.count.limit": 10, LOCK_MS: 3000}
    dice = random.Random(seeds.seed())
    faults = set(dice.sample(range(count), 6))
    seen: set[int] = set()
    confirmed: set[tuple[int, int]] = set()
    failures = []

    async def consume(consumer: Any) -> None:
        while True:
            known = set(confirmed)
            for record in await consumer.get_many(dice.randint(1, 20), None):
                assert (record.partition, record.offset) not in known
                if record.value in faults - seen:
                    proxy.reset()
                seen.add(record.value)
            try:
                offsets = await consumer.commit()
            except AcknowledgementError as error:
                failures.append(error)
                offsets = error.confirmed
            confirmed.update((partition.partition, offset) for partition in offsets for offset in offsets[partition])

    async def main() -> None:
        first, second = (queue.consumer(acquire_mode="record_limit") for _ in range(2))
        async with first, second, asyncio.TaskGroup() as tasks:
            consuming = [tasks.create_task(consume(consumer)) for consumer in (first, second)]
            await until(lambda: len(seen) == count)
            await queue.drained()
            for task in consuming:
                task.cancel()

    run(main())
    assert failures
    assert len(confirmed) > count / 2


# The worker


async def work_off(
    queue: WorkQueue, handler: Callable[[Any], Awaitable[None]], end: Awaitable[None], *, workers: int, **options: Any
) -> None:
    async def work(consumer: Any) -> None:
        async with consumer:
            await consumer.run(handler, retry_backoff_ms=1, **options)

    consumers = [queue.consumer() for _ in range(workers)]
    async with asyncio.TaskGroup() as tasks:
        for consumer in consumers:
            tasks.create_task(work(consumer))
        await end
        for consumer in consumers:
            consumer.stop()


@pytest.mark.parametrize("seed", seeds.several(2))
def test_workers_deliver_each_record_as_often_as_its_handler_asks(
    bootstrap: str, run: Run, seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    dice = random.Random(seed)
    failures = dice.choices([0, 1, 2, DELIVERY_LIMIT - 1], [40, 4, 2, 1], k=400)
    rejected = set(dice.sample(range(len(failures)), 20))
    queue = WorkQueue(bootstrap, range(len(failures)), partitions=dice.randint(2, 5))
    deliveries = defaultdict(list)

    async def handle(record: Any) -> None:
        deliveries[record.value].append(record.delivery_count)
        await asyncio.sleep(dice.choice([0, 0, 0.002, 0.03]))
        if record.delivery_count <= failures[record.value]:
            raise LookupError("planned")
        if record.value in rejected:
            raise RejectRecord("planned")

    # Not the lag, which omits a stored retry until it is due.
    end = until(lambda: sum(map(len, deliveries.values())) >= len(failures) + sum(failures))
    run(work_off(queue, handle, end, workers=3, concurrency=dice.randint(3, 9)))
    assert deliveries == {number: list(range(1, count + 2)) for number, count in enumerate(failures)}
    assert "LookupError: planned" in caplog.text
    assert caplog.text.count("gave up") == len(rejected)


def test_a_busy_worker_keeps_its_locks_and_leaves_the_rest_to_others(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap, range(20))
    queue.group_config[LOCK_MS] = 4000
    started = []
    finish = asyncio.Event()

    async def handle(record: Any) -> None:
        started.append(record.value)
        await finish.wait()

    async def main() -> None:
        async with queue.consumer() as busy, queue.consumer(acknowledgement_mode="explicit") as other:
            working = asyncio.create_task(busy.run(handle, concurrency=3))
            await until(lambda: len(started) == 3)
            rest = await take(other, 17)
            assert [(record.value, record.delivery_count) for record in rest] == [(n, 1) for n in range(3, 20)]
            # These locks are younger than the worker's, and expire.
            assert values(await take(other, 17)) == values(rest)
            assert await busy.commit() == {}
            busy.stop()
            finish.set()
            await working
            assert await busy.commit() == {TopicPartition(queue.topic, 0): [0, 1, 2]}

    run(main())
    assert started == [0, 1, 2]


def dead_letters(queue: WorkQueue, count: int) -> dict[int, dict[str, bytes | None]]:
    """Wait for dead letters, and return the headers of each by its job's number."""
    with sync.Consumer(queue.bootstrap, topics=[f"dlq.{queue.topic}"], auto_offset_reset="earliest") as consumer:
        return {int(letter.value or b""): dict(letter.headers) for letter in islice(consumer, count)}


def test_an_outage_with_more_restarts_than_deliveries_costs_only_the_poison_job(
    bootstrap: str, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    queue = WorkQueue(bootstrap, range(60))
    options: dict[str, Any] = {"retry_backoff_ms": 10, "dead_letter_topic": f"dlq.{queue.topic}"}
    done: set[int] = set()
    is_down = True

    async def handle(record: Any) -> None:
        if is_down:
            raise ConnectionError("the database is down")
        if record.value == 0:
            raise LookupError("poison")
        done.add(record.value)

    def outages() -> int:
        return caplog.text.count("all jobs are failing")

    async def main() -> None:
        nonlocal is_down
        for restart in range(DELIVERY_LIMIT + 2):
            async with queue.consumer() as consumer:
                working = asyncio.create_task(consumer.run(handle, concurrency=3, **options))
                await until(lambda: outages() > restart)  # noqa: B023 - awaited at once
                if restart > DELIVERY_LIMIT:
                    is_down = False
                    await until(lambda: done >= set(range(1, 60)))
                    # The poison job may have come back last, and then it needs a witness.
                    while "gave up" not in caplog.text:
                        await asyncio.to_thread(queue.send, [99])
                        await asyncio.sleep(0.1)
                consumer.stop()
                await working

    run(main())
    assert caplog.text.count("gave up") == 1
    assert "back at full concurrency" in caplog.text
    assert dead_letters(queue, 1)[0]["__dlq.errors.exception.message"] == b"poison"


@pytest.mark.parametrize(("isolation", "expected"), [(None, [1, 2]), ("read_uncommitted", [0, 1, 2])])
def test_a_worker_skips_aborted_jobs_unless_its_group_asks_for_them(
    bootstrap: str, isolation: str | None, expected: list[int]
) -> None:
    queue = WorkQueue(bootstrap)
    if isolation is not None:
        queue.group_config["share.isolation.level"] = isolation
    with sync.Producer(bootstrap, transactional_id=queue.topic) as producer:
        with suppress(LookupError), producer.transaction():
            producer.send(queue.topic, b"0")
            raise LookupError
        with producer.transaction():
            producer.send(queue.topic, b"1")
    queue.send([2])
    done = []

    def handle(record: Any) -> None:
        done.append(record.value)
        if record.value == 2:
            consumer.stop()

    with queue.blocking_consumer() as consumer:
        consumer.run(handle, concurrency=1)
    assert done == expected


@pytest.mark.parametrize(("fault", "dead_letters"), [("outage", None), ("outage", "dlq.jobs"), ("pause", None)])
def test_a_run_that_begins_in_an_outage_waits_and_skips_aborted_jobs(fault: str, dead_letters: str | None) -> None:
    done = []

    def handle(record: Any) -> None:
        done.append(record.value)
        if record.value == 1:
            consumer.stop()

    with KafkaBroker() as broker, ThreadPoolExecutor(1) as threads:
        queue = WorkQueue(broker.bootstrap_servers)
        producer = sync.Producer(broker.bootstrap_servers, transactional_id="shop")
        with producer, suppress(LookupError), producer.transaction():
            producer.send(queue.topic, b"0")
            producer.flush()
            raise LookupError
        queue.send([1])
        with queue.blocking_consumer(request_timeout_ms=2000, default_api_timeout_ms=2000) as consumer:
            with getattr(broker, fault)():
                working = threads.submit(consumer.run, handle, concurrency=1, dead_letter_topic=dead_letters)
                wait([working], timeout=3)
            working.result(timeout=60)
    assert done == [1]


def test_a_worker_with_a_failed_job_gets_its_share_of_a_trickle(
    bootstrap: str, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    """Only the successes of that worker prove the failure, and the other workers could take each job first."""
    queue = WorkQueue(bootstrap, [0])
    done: Counter[int] = Counter()

    async def work(number: int, stack: AsyncExitStack) -> None:
        async def handle(record: Any) -> None:
            if record.value == 0:
                raise LookupError("poison")
            done[number] += 1

        consumer = await stack.enter_async_context(queue.consumer(fetch_max_wait_ms=2000))
        working = asyncio.create_task(consumer.run(handle, retry_backoff_ms=60_000))
        stack.push_async_callback(asyncio.wait_for, working, None)
        stack.callback(consumer.stop)

    async def main() -> None:
        async with AsyncExitStack() as stack, Producer(bootstrap) as producer:
            for number in range(3):
                await work(number, stack)
            await until(lambda: "the handler failed" in caplog.text)
            while min(done[number] for number in range(3)) < 15:
                assert done.total() < 400, done
                await producer.send(queue.topic, b"1")
                await asyncio.sleep(0.05)

    run(main())


def test_a_lone_job_uses_only_attempts_that_were_set(
    bootstrap: str, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    queue = WorkQueue(bootstrap, [0])
    deliveries = []

    async def handle(record: Any) -> None:
        deliveries.append(record.delivery_count)
        raise LookupError

    async def main() -> None:
        async with queue.consumer() as consumer:
            working = asyncio.create_task(consumer.run(handle, retry_backoff_ms=1, retry_backoff_max_ms=1))
            await until(lambda: len(deliveries) > 2 * DELIVERY_LIMIT)
            consumer.stop()
            await working
        assert "raise RejectRecord or set max_attempts" in caplog.text
        assert "gave up" not in caplog.text
        tried = len(deliveries)
        queue.group_config["share.delivery.count.limit"] = 3
        async with queue.consumer() as consumer:
            working = asyncio.create_task(consumer.run(handle, retry_backoff_ms=1))
            await until(lambda: f"gave up {queue.topic}-0 at offset 0" in caplog.text)
            consumer.stop()
            await working
        assert deliveries == list(range(1, tried + 4))

    run(main())


def test_an_outage_that_kills_every_child_process_costs_no_job(
    bootstrap: str, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    queue = WorkQueue(bootstrap, range(20))
    done: set[int] = set()

    async def handle(record: Any) -> None:
        if done and "all jobs are failing" not in caplog.text:
            raise ChildProcessError("the handler's process exited with status 1")
        done.add(record.value)

    async def main() -> None:
        async with queue.consumer() as consumer:
            working = asyncio.create_task(consumer.run(handle, retry_backoff_ms=10))
            await until(lambda: len(done) == 20 or "gave up" in caplog.text)
            consumer.stop()
            await working

    run(main())
    assert len(done) == 20


@pytest.mark.parametrize("is_taken_over", [False, True])
def test_the_next_run_gets_the_job_of_an_unwritten_dead_letter_unless_another_member_has_it(
    bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch, is_taken_over: bool
) -> None:
    monkeypatch.setattr(worker, "HANDOVER_SECONDS", 0.05)
    monkeypatch.setattr(DeadLetters, "give_up", lambda *_, **__: asyncio.Event().wait())
    queue = WorkQueue(bootstrap, [0])
    if is_taken_over:
        queue.group_config[LOCK_MS] = 1000
    handled = []

    async def main() -> None:
        async def reject(_record: Any) -> None:
            consumer.stop()
            raise RejectRecord

        async def handle(record: Any) -> None:
            handled.append(record.value)
            if record.value == 1:
                consumer.stop()

        async with queue.consumer() as consumer:
            await consumer.run(reject)
            if is_taken_over:
                async with queue.consumer() as other:
                    # On a busy machine, its lock can expire too.
                    while await asyncio.to_thread(queue.lag) != 0:
                        await other.get_many(1, 0.1)
                        with suppress(AcknowledgementError):
                            await other.commit()
            await asyncio.to_thread(queue.send, [1])
            await consumer.run(handle)

    run(main())
    assert handled == ([1] if is_taken_over else [0, 1])


def test_a_job_that_kills_its_worker_is_the_only_dead_letter(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap, range(4))
    queue.group_config["share.delivery.count.limit"] = 2
    program = f"""
import os, sys, time
from ottla.client.sync import ShareConsumer
def handle(record):
    if record.value == b"1":
        (os._exit if sys.argv[1] == "at once" else sys.exit)(9)
    time.sleep(0.05)
    os.write(1, record.value + b" ")
options = dict(group={queue.group!r}, topics=[{queue.topic!r}], group_config={queue.group_config})
with ShareConsumer({bootstrap!r}, **options) as consumer:
    consumer.run(handle, dead_letter_topic="dlq.{queue.topic}")
"""
    done: set[bytes] = set()
    # After a second kill, the stored retries would wait for the session timeout of the dead worker.
    for how in ("at once", "cleanly"):
        ended = subprocess.run([sys.executable, "-c", program, how], capture_output=True, timeout=90, check=False)
        assert ended.returncode == 9, ended.stderr
        done.update(ended.stdout.split())

    with queue.blocking_consumer(value_deserializer=None) as consumer, ThreadPoolExecutor() as threads:
        working = threads.submit(consumer.run, lambda job: done.add(job.value), dead_letter_topic=f"dlq.{queue.topic}")
        try:
            letters = dead_letters(queue, 1)
            asyncio.run(until(lambda: len(done) >= 3))
        finally:
            consumer.stop()
        working.result()
    assert done == {b"0", b"2", b"3"}
    assert b"crashed its worker" in (letters[1]["__dlq.errors.exception.message"] or b"")


def test_a_thread_keeps_its_job_past_the_time_limit_a_lost_connection_and_a_stop(
    bootstrap: str, proxy: Proxy, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "CANCEL_SECONDS", 0.05)
    queue = WorkQueue(bootstrap, range(2))
    started = []
    finish = threading.Event()

    def handle(record: Any) -> None:
        started.append(record.value)
        if record.value == 0:
            finish.wait()

    with queue.blocking_consumer() as consumer, ThreadPoolExecutor() as threads:
        working = threads.submit(consumer.run, handle, concurrency=1, time_limit_ms=200, stop_timeout_ms=0)
        try:
            asyncio.run(until(lambda: queue.lag() == 1))
            asyncio.run(until(lambda: "offset 0 has exceeded time_limit_ms" in caplog.text))
            proxy.reset()
            asyncio.run(until(lambda: "offset 0 was delivered again" in caplog.text))
            consumer.stop()
            asyncio.run(until(lambda: "offset 0 has exceeded stop_timeout_ms" in caplog.text))
            assert not working.done()
        finally:
            consumer.stop()
            finish.set()
        working.result()
    assert sorted(started) == [0, 1]
    assert queue.lag() == 0


def test_ctrl_c_lets_the_threads_of_a_blocking_worker_finish(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap, range(10))
    program = f"""
import signal, threading
from ottla.client.sync import ShareConsumer
signal.signal(signal.SIGINT, signal.default_int_handler)
together = threading.Barrier(4, action=lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGINT))
def handle(record):
    together.wait()
    consumer._portal.run(consumer._client._stopping.wait())
options = dict(group={queue.group!r}, topics=[{queue.topic!r}], group_config={queue.group_config})
with ShareConsumer({bootstrap!r}, **options) as consumer:
    consumer.run(handle, concurrency=4)
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=90, check=False)
    assert ended.returncode == -signal.SIGINT, ended.stderr
    assert queue.lag() == 6


def test_a_blocking_handler_can_fail_and_exit(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap, range(3))
    calls: Counter[int] = Counter()

    def handle(record: Any) -> None:
        assert threading.current_thread().name.startswith("ottla handler")
        calls[record.value] += 1
        if calls == {0: 1}:
            raise StopIteration
        if record.value == 2 and calls[0] == 2:
            sys.exit(3)
        if record.value == 2:
            raise LookupError

    with queue.blocking_consumer() as consumer:
        with pytest.raises(TypeError, match="plain function"):
            consumer.run(asyncio.sleep)  # type: ignore[arg-type]  # the mistake under test
        with pytest.raises(SystemExit, match="3"):
            consumer.run(handle, concurrency=1, retry_backoff_ms=50)
    assert queue.lag() == 1


# The group


def test_a_new_group_warns_that_it_skips_records_and_can_be_reset(
    bootstrap: str, caplog: pytest.LogCaptureFixture
) -> None:
    queue = WorkQueue(bootstrap, range(5))
    partition = TopicPartition(queue.topic, 0)
    with sync.Admin(bootstrap) as admin:
        with queue.blocking_consumer(group_config=None) as consumer:
            assert "share.auto.offset.reset" in caplog.text
            while not (records := consumer.get_many(seconds=0.2)):
                queue.send([99])
            assert set(values(records)) == {99}
            described = admin.describe_groups([queue.group])[queue.group]
            assert isinstance(described, GroupDescription)
            assert described.type == "share"
            assert set(described.members[0].assignment) == consumer.assignment() == {partition}
            assert "NON_EMPTY_GROUP" in str(admin.alter_share_group_offsets(queue.group, {partition: 2})[partition])
            assert "NON_EMPTY_GROUP" in str(admin.delete_share_group_offsets(queue.group, [queue.topic])[queue.topic])

        assert admin.alter_share_group_offsets(queue.group, {partition: 2}) == {partition: None}
        offset = admin.share_group_offsets(queue.group, [partition])[partition]
        assert isinstance(offset, ShareGroupOffset)
        assert offset.start_offset == 2
        caplog.clear()
        with queue.blocking_consumer(group_config=None) as consumer:
            assert values(consumer.get_many(1, 60)) == [2]
        assert "share.auto.offset.reset" not in caplog.text

        assert admin.group_offsets(queue.group) == {}
        assert admin.alter_group_offsets(queue.group, {partition: 0})[partition] is not None
        assert admin.delete_group_offsets(queue.group, [partition])[partition] is not None
        assert admin.delete_share_group_offsets(queue.group, [queue.topic]) == {queue.topic: None}
        assert admin.share_group_offsets(queue.group) == {}


def test_a_topic_may_be_created_later_and_again(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap)
    queue.topic += "-later"
    with sync.Admin(bootstrap) as admin, queue.blocking_consumer() as consumer:
        for number in range(2):
            admin.create_topic(queue.topic, partitions=1)
            queue.send([number])
            assert values(consumer.get_many(seconds=60)) == [number]
            assert consumer.commit() == {TopicPartition(queue.topic, 0): [0]}
            admin.delete_topics([queue.topic])


def test_the_start_fails_for_a_wrong_setting_or_type_of_group(bootstrap: str) -> None:
    queue = WorkQueue(bootstrap)
    misconfigured = queue.blocking_consumer(group_config={"share.auto.offset.reset": "first"})
    with pytest.raises(KafkaError, match=r"group_config: .*first"), misconfigured:
        pass
    with sync.Admin(bootstrap) as admin:
        admin.alter_group_offsets(queue.group, {TopicPartition(queue.topic, 0): 0})
    with pytest.raises(KafkaError, match="another type"), queue.blocking_consumer():
        pass
