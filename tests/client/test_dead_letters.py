"""The dead letters of workers and brokers, and their redrive. Everything is allowed that no ACL covers."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, closing, suppress
from random import Random
from types import SimpleNamespace
from typing import Any, cast

import pytest

from harness import clusters, seeds
from harness.processes import free_port
from harness.work_queues import WorkQueue, take, until
from ottla.client import (
    Acl,
    AclFilter,
    Admin,
    ConfigError,
    Consumer,
    ConsumerRecord,
    DeadLetter,
    KafkaError,
    Producer,
    RejectRecord,
    ShareRecord,
    TopicPartition,
)
from ottla.client._admin.topics import NewTopic, create_topics
from ottla.client._dead_letters.lock import ProgressLock, locked
from ottla.client._dead_letters.progress import Progress
from ottla.client._internal import Cluster
from ottla.client._share.dead_letters import DeadLetters
from ottla.client._share.ledger import AckType

Run = Callable[[Awaitable[Any]], Any]
Handler = Callable[[ShareRecord], Awaitable[None]]
INDEXED = {"ottla.key.index": "true"}
NOISE = Random(seeds.seed()).randbytes(5000)


@pytest.fixture(scope="module")
def bootstrap(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    port = free_port()
    config = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "group.initial.rebalance.delay.ms": "0",
        "group.share.min.heartbeat.interval.ms": "100",
        "group.share.heartbeat.interval.ms": "100",
        "group.share.assignment.interval.ms": "0",
        "share.coordinator.state.topic.num.partitions": "1",
        "offsets.topic.num.partitions": "1",
    }
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("letters") / "data", port=port, config=config)
    node.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        node.kill()


@pytest.fixture
def ottla_only(cluster_kind: str) -> None:
    if cluster_kind != "ottla":
        pytest.skip("Apache Kafka's broker writes no dead letters")


@asynccontextmanager
async def working(queue: WorkQueue, handler: Handler, **options: Any) -> AsyncIterator[None]:
    async with queue.consumer(value_deserializer=None) as consumer, asyncio.TaskGroup() as tasks:
        tasks.create_task(consumer.run(handler, retry_backoff_ms=1, **options))
        try:
            yield
        finally:
            consumer.stop()


async def reject(_: ShareRecord) -> None:
    raise RejectRecord("no such reader")


async def stored(bootstrap: str, topic: str) -> list[ConsumerRecord]:
    async with Consumer(bootstrap, topics=[topic]) as consumer:
        return [record async for batch in consumer.read_ranges() for record in batch]


async def waiting(admin: Admin, group: str, count: int) -> list[DeadLetter]:
    """Return the dead letters of a group when there are so many."""
    while True:
        with suppress(KafkaError):
            if len(letters := await admin.list_dead_letters(group)) >= count:
                return letters
        await asyncio.sleep(0.05)


async def plant(queue: WorkQueue, topic: str, jobs: list[tuple[str, int]]) -> None:
    """Write a dead letter, as a broker does, for each group and number. The job's partition follows from its number."""
    async with Producer(queue.bootstrap) as producer:
        for group, number in jobs:
            facts = {"topic": queue.topic, "partition": number % queue.partitions, "offset": number, "group": group}
            headers = [(f"__dlq.errors.{name}", str(fact).encode()) for name, fact in facts.items()]
            await producer.send_soon(topic, b"%d" % number, headers=headers, partition=number % 2)


async def set_write(admin: Admin, topic: str, *, allowed: bool) -> None:
    """Allow or deny Write, and wait until the broker applies that."""
    acls = [Acl("topic", topic, "User:*", "all"), Acl("topic", topic, "User:*", "write", "deny")]
    await (admin.delete_acls([AclFilter("topic", topic)]) if allowed else admin.create_acls(acls))
    while len(await admin.describe_acls(AclFilter("topic", topic))) != (0 if allowed else 2):
        await asyncio.sleep(0.02)


# The worker


def test_one_argument_keeps_the_job_with_its_error_and_a_redrive_runs_it_afresh(
    bootstrap: str, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    # The log would have the error's lone surrogate, and pytest-xdist cannot send a report with one.
    caplog.set_level("CRITICAL", logger="ottla.client")
    queue = WorkQueue(bootstrap)
    topic = f"dlq.{queue.topic}"
    own = (("trace", b"\xff\x00"), ("trace", None))
    seen: list[ShareRecord] = []

    async def handle(job: ShareRecord) -> None:
        seen.append(job)
        raise LookupError("no reader \udc80 " + "x" * 100_000)

    async def main() -> None:
        async with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
            await producer.send(queue.topic, NOISE, key=b"\x00k", headers=own)
            async with working(queue, handle, dead_letter_topic=topic, max_attempts=2):
                (letter,) = await waiting(admin, queue.group, 1)
                await queue.drained()
                assert (letter.key, letter.value, letter.headers) == (b"\x00k", NOISE, own)
                assert (letter.source_topic, letter.source_offset, letter.attempts) == (queue.topic, 0, 2)
                assert str(letter.error).startswith("LookupError: no reader \\udc80 xxx")
                assert str(letter.traceback).splitlines()[1].endswith("in handle")
                assert len(str(letter.traceback)) <= 8000

                assert (await admin.redrive_dead_letters(queue.group, dry_run=True)).sent == {queue.topic: 1}
                assert len(await stored(bootstrap, queue.topic)) == 1
                # The job fails again at once, and this run leaves it at that.
                assert (await admin.redrive_dead_letters(queue.group)).sent == {queue.topic: 1}
                (again,) = await waiting(admin, queue.group, 1)
                await queue.drained()
            assert (again.id, again.source_offset, again.attempts) == (f"{topic}:0:1", 1, 2)
            assert [job.delivery_count for job in seen] == [1, 2, 1, 2]
            assert seen[2].headers == (*own, ("ottla.redriven.from", letter.id.encode()))
            assert len(await stored(bootstrap, topic)) == 2
            settings = {entry.name: entry.value for entry in await admin.describe_config(topic)}
            assert settings["retention.ms"] == "-1"

    run(main())


def test_the_topic_is_replicated_like_the_queue(bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """Apache Kafka's default is one replica. With one broker, only the request shows the difference."""
    queue = WorkQueue(bootstrap, [1])
    requested: list[NewTopic] = []

    async def create(cluster: Cluster, wanted: list[NewTopic], **options: Any) -> object:
        requested.extend(wanted)
        return await create_topics(cluster, wanted, **options)

    async def main() -> None:
        async with working(queue, reject, dead_letter_topic=f"dlq.{queue.topic}"):
            await until(lambda: requested)

    monkeypatch.setattr("ottla.client._dead_letters.topics.create_topics", create)
    run(main())
    assert [topic.replication_factor for topic in requested] == [1]


def test_a_wrong_topic_fails_when_run_starts(bootstrap: str, run: Run, cluster_kind: str) -> None:
    queue = WorkQueue(bootstrap, [1])
    compacted, denied, unprefixed = f"dlq.c.{queue.topic}", f"dlq.d.{queue.topic}", f"failed.{queue.topic}"
    wrong = {
        "dlq. jobs": "invalid",
        queue.topic: "the group reads this topic",
        compacted: "compacted",
        denied: f"needs Write on Topic:{denied}",
    }
    if cluster_kind == "ottla":
        wrong[unprefixed] = "does not begin with 'dlq.'"

    async def main() -> None:
        async with Admin(bootstrap) as admin, queue.consumer() as consumer:
            await admin.create_topic(compacted, config={"cleanup.policy": "compact"})
            await admin.create_topic(denied)
            await set_write(admin, denied, allowed=False)
            for name, message in wrong.items():
                with pytest.raises((ConfigError, KafkaError), match=message):
                    await consumer.run(reject, dead_letter_topic=name)
            assert await admin.find_topics([unprefixed]) == {}
            assert await admin.count_dead_letters([queue.group]) == {queue.group: []}
            assert [job.delivery_count for job in await take(consumer, 1)] == [1]

    run(main())


def test_a_dead_letter_that_cannot_be_written_neither_loses_its_job_nor_stops_others(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)
    topic = f"dlq.{queue.topic}"
    done: list[bytes] = []

    async def handle(job: ShareRecord) -> None:
        if not job.value.startswith(b"good"):
            await reject(job)
        done.append(job.value)

    async def main() -> None:
        async with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
            await admin.create_topic(topic, partitions=1, config={"max.message.bytes": "2000"})
            async with working(queue, handle, dead_letter_topic=topic, concurrency=1):
                await producer.send(queue.topic, NOISE)
                (large,) = await waiting(admin, queue.group, 1)
                assert (large.value, large.error) == (NOISE, "RejectRecord: no such reader")
                assert [record.value for record in await stored(bootstrap, topic)] == [None]

                await set_write(admin, topic, allowed=False)
                for value in (b"denied", b"good 1", b"good 2"):
                    await producer.send(queue.topic, value)
                await until(lambda: len(done) == 2)
                assert len(await stored(bootstrap, topic)) == 1
                await set_write(admin, topic, allowed=True)
                await queue.drained()
                assert [letter.value for letter in await waiting(admin, queue.group, 2)] == [NOISE, b"denied"]

            assert (await admin.redrive_dead_letters(queue.group, [large.id])).count == 1
            assert (await stored(bootstrap, queue.topic))[-1].value == NOISE

    run(main())


@pytest.mark.usefixtures("ottla_only")
def test_the_brokers_settings_give_one_dead_letter_for_each_job(bootstrap: str, run: Run) -> None:
    """The settings have no copy, so the jobs are read from their source offsets."""
    queue = WorkQueue(bootstrap, range(2))
    topic = f"dlq.{queue.topic}"
    queue.group_config["errors.deadletterqueue.topic.name"] = topic

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            await admin.create_topic(topic, config={"errors.deadletterqueue.group.enable": "true"})
            async with working(queue, reject):
                await queue.drained()
            queue.send([2])
            async with queue.consumer(acknowledgement_mode="explicit") as foreign:
                (job,) = await take(foreign, 1)
                foreign.acknowledge(job, "reject")
                await foreign.commit()
            letters = sorted(await admin.list_dead_letters(queue.group), key=lambda letter: letter.source_offset or 0)
            assert [(letter.value, letter.error) for letter in letters] == [
                (b"0", "RejectRecord: no such reader"),
                (b"1", "RejectRecord: no such reader"),
                (b"2", "Offset rejected by client."),
            ]
            assert [record.value for record in await stored(bootstrap, topic)] == [None] * 3

            await admin.delete_records({TopicPartition(queue.topic, 0): 1})
            result = await admin.redrive_dead_letters(queue.group)
            assert list(result.skipped) == [letters[0].id]
            assert f"offset 0 of {queue.topic}-0 is deleted" in result.skipped[letters[0].id]
            assert [record.value for record in await stored(bootstrap, queue.topic)] == [b"1", b"2", b"1", b"2"]
            assert (await admin.discard_dead_letters(queue.group)).count == 1
            assert await admin.list_dead_letters(queue.group) == []

    run(main())


@pytest.mark.usefixtures("ottla_only")
def test_the_argument_also_keeps_the_jobs_that_other_consumers_reject(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap, [0])

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            async with working(queue, reject, dead_letter_topic=f"dlq.{queue.topic}"):
                await queue.drained()
            queue.send([1])
            async with queue.consumer(acknowledgement_mode="explicit") as foreign:
                (job,) = await take(foreign, 1)
                foreign.acknowledge(job, "reject")
                await foreign.commit()
            assert [record.value for record in await stored(bootstrap, f"dlq.{queue.topic}")] == [b"0", b"1"]

            # Only the workers of `run` would find the job in the retry topic.
            await admin.alter_group_offsets(f"audit.{queue.group}", {TopicPartition(queue.topic, 0): 2})
            result = await admin.redrive_dead_letters(queue.group, [f"dlq.{queue.topic}:0:1"])
            assert result.count == 0
            assert f"audit.{queue.group} also reads" in str(result.skipped)

    run(main())


def test_a_job_whose_lock_is_lost_in_an_outage_is_left_to_its_next_delivery(run: Run) -> None:
    queue = SimpleNamespace(group_id="workers", topics=("jobs",))
    job: ConsumerRecord[bytes, bytes] = ConsumerRecord("jobs", 0, 0, 0, None, b"job")

    async def main() -> None:
        with closing(Cluster(f"127.0.0.1:{free_port()}")) as down:
            letters = DeadLetters(down, cast("Any", queue), "dlq.jobs")
            is_lost = iter([False, True]).__next__
            assert await letters.give_up(job, attempts=1, error=None, is_lost=is_lost) is AckType.RELEASE

    run(main())


# Redrive


def test_a_redrive_reaches_only_its_own_group(bootstrap: str, run: Run) -> None:
    """Two groups read one topic, and share a dead-letter topic."""
    mail = WorkQueue(bootstrap, range(3))
    audit = WorkQueue(bootstrap)
    audit.topic = mail.topic
    topic = f"dlq.{mail.topic}"
    calls: Counter[tuple[str, bytes]] = Counter()

    def failing_once(name: str) -> Handler:
        async def handle(job: ShareRecord) -> None:
            calls[name, job.value] += 1
            if calls[name, job.value] == 1:
                await reject(job)

        return handle

    async def main() -> None:
        async with (
            Admin(bootstrap) as admin,
            working(mail, failing_once("mail"), dead_letter_topic=topic),
            working(audit, failing_once("audit"), dead_letter_topic=topic),
        ):
            await waiting(admin, mail.group, 3)
            await waiting(admin, audit.group, 3)
            await audit.drained()
            assert (await admin.redrive_dead_letters(mail.group)).count == 3
            await until(lambda: calls.total() == 9)
            assert await admin.list_dead_letters(mail.group) == []
            assert len(await admin.list_dead_letters(audit.group)) == 3
        assert calls == {(name, b"%d" % n): count for name, count in (("mail", 2), ("audit", 1)) for n in range(3)}
        assert len(await stored(bootstrap, mail.topic)) == 3

    run(main())


async def keyed_queue(admin: Admin, queue: WorkQueue, config: dict[str, str], keys: list[bytes]) -> None:
    """Give the queue a topic with these settings, and a job for each key."""
    queue.topic = (await admin.create_topic(f"keyed-{queue.topic}", partitions=1, config=config)).name
    async with Producer(queue.bootstrap) as producer:
        for key in keys:
            await producer.send(queue.topic, b"1", key=key)


@pytest.mark.usefixtures("ottla_only")
@pytest.mark.parametrize("config", [INDEXED, {"cleanup.policy": "compact"}], ids=["indexed", "compacted"])
def test_a_redrive_does_not_rewrite_the_history_of_a_key(bootstrap: str, run: Run, config: dict[str, str]) -> None:
    queue = WorkQueue(bootstrap)
    keys: list[bytes | None] = []

    async def handle(job: ShareRecord) -> None:
        keys.append(job.key)
        if len(keys) == 1:
            await reject(job)

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            await keyed_queue(admin, queue, config, [b"bob"])
            async with working(queue, handle, dead_letter_topic=f"dlq.{queue.topic}"):
                await waiting(admin, queue.group, 1)
                forced = await admin.redrive_dead_letters(queue.group, to="source", dry_run=True)
                assert (await admin.redrive_dead_letters(queue.group)).count == 1
                await until(lambda: keys == [b"bob", b"bob"])
        assert len(await stored(bootstrap, queue.topic)) == 1
        assert ("ottla.key.index" in str(forced.skipped)) == (config == INDEXED)

    run(main())


def test_a_topic_whose_settings_are_hidden_may_be_an_event_store(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap, [1])
    acls = [Acl("topic", queue.topic, "User:*", "all"), Acl("topic", queue.topic, "User:*", "describe_configs", "deny")]

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            async with working(queue, reject, dead_letter_topic=f"dlq.{queue.topic}"):
                await waiting(admin, queue.group, 1)
            await admin.create_acls(acls)
            while len(await admin.describe_acls(AclFilter("topic", queue.topic))) != len(acls):
                await asyncio.sleep(0.02)
            (target,) = (await admin.redrive_dead_letters(queue.group, dry_run=True)).sent
        assert target.startswith("_ottla_retry_")

    run(main())


@pytest.mark.usefixtures("ottla_only")
def test_an_event_is_not_redriven_without_a_worker_for_its_retry(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            # With an empty queue, the worker could be stopped before it has configured the group.
            await keyed_queue(admin, queue, INDEXED, [b"ann"])
            handled: asyncio.Queue[ShareRecord] = asyncio.Queue()
            async with working(queue, handled.put, dead_letter_topic=f"dlq.{queue.topic}"):
                await handled.get()
                await queue.drained()
            async with Producer(bootstrap) as producer, queue.consumer(acknowledgement_mode="explicit") as consumer:
                await producer.send(queue.topic, b"1", key=b"bob")
                consumer.acknowledge((await take(consumer, 1))[0], "reject")
                await consumer.commit()
            await waiting(admin, queue.group, 1)
            result = await admin.redrive_dead_letters(queue.group)
        assert result.count == 0
        assert "ottla.key.index" in str(result.skipped)

    run(main())


@pytest.mark.usefixtures("ottla_only")
def test_an_erased_event_is_not_redriven_but_an_expired_one_is(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            await keyed_queue(admin, queue, INDEXED, [b"expired", b"ann", b"bob"])
            async with working(queue, reject, dead_letter_topic=f"dlq.{queue.topic}"):
                ids = {letter.key: letter.id for letter in await waiting(admin, queue.group, 3)}
            await admin.erase_key(queue.topic, b"ann")
            await admin.delete_records({TopicPartition(queue.topic, 0): 1})
            result = await admin.redrive_dead_letters(queue.group)
        assert (result.count, list(result.skipped)) == (2, [ids[b"ann"]])
        assert "erased" in result.skipped[ids[b"ann"]]

    run(main())


@pytest.mark.usefixtures("ottla_only")
def test_the_dead_letter_of_an_erasure_lacks_the_key_and_can_be_redriven(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)
    seen: list[tuple[bytes | None, bytes | None]] = []

    async def handle(job: ShareRecord) -> None:
        seen.append((job.key, job.value))
        if len(seen) == 1:
            await reject(job)

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            await keyed_queue(admin, queue, INDEXED, [])
            await admin.erase_key(queue.topic, b"ann")
            topic = f"dlq.{queue.topic}"
            async with working(queue, handle, dead_letter_topic=topic):
                await waiting(admin, queue.group, 1)
                assert [record.key for record in await stored(bootstrap, topic)] == [None]
                assert (await admin.redrive_dead_letters(queue.group)).count == 1
                await until(lambda: seen == [(b"ann", None)] * 2)

    run(main())


class Crash(Exception):
    pass


def test_generated_redrives_with_crashes_send_each_job_once(
    bootstrap: str, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = Random(seeds.seed())
    queue = WorkQueue(bootstrap, partitions=3)
    topic = f"dlq.{queue.topic}"
    commit = ProgressLock.commit
    commits_left = 0

    async def crashing_commit(lock: ProgressLock, partition: TopicPartition, progress: Progress) -> None:
        nonlocal commits_left
        commits_left -= 1
        if commits_left == 0:
            raise Crash
        await commit(lock, partition, progress)

    monkeypatch.setattr(ProgressLock, "commit", crashing_commit)

    async def main() -> None:
        nonlocal commits_left
        expected: set[int] = set()
        discarded: set[int] = set()
        crashes_after_sending = 0
        async with Admin(bootstrap) as admin:
            await admin.create_topic(topic, partitions=2)
            for round_ in range(5):
                numbers = range(round_ * 1000, round_ * 1000 + (700 if round_ == 2 else 40))
                jobs = [(queue.group if rng.random() < 0.7 else "another", number) for number in numbers]
                await plant(queue, topic, jobs)
                expected |= {number for group, number in jobs if group == queue.group}

                sent = [int(record.value or 0) for record in await stored(bootstrap, queue.topic)]
                letters = await admin.list_dead_letters(queue.group, topic=topic)
                assert sorted([*sent, *discarded, *(int(letter.value or 0) for letter in letters)]) == sorted(expected)

                commits_left = 0
                unwanted = rng.sample(letters, 3)
                await admin.discard_dead_letters(queue.group, [letter.id for letter in unwanted], topic=topic)
                discarded |= {int(letter.value or 0) for letter in unwanted}
                commits_left = rng.randint(2, 6)
                ids = [letter.id for letter in rng.sample(letters, len(letters) // 2)] if round_ % 2 else None
                try:
                    await admin.redrive_dead_letters(queue.group, ids, topic=topic, to="source")
                except Crash:
                    crashes_after_sending += len(await stored(bootstrap, queue.topic)) > len(sent)

            commits_left = 0
            await admin.redrive_dead_letters(queue.group, to="source")
            assert (await admin.redrive_dead_letters(queue.group, to="source")).count == 0
        records = await stored(bootstrap, queue.topic)
        assert sorted(int(record.value or 0) for record in records) == sorted(expected - discarded)
        assert all(record.partition == int(record.value or 0) % 3 for record in records)
        assert crashes_after_sending

    run(main())


def test_a_job_that_cannot_be_sent_keeps_waiting(bootstrap: str, run: Run) -> None:
    queue = WorkQueue(bootstrap)
    topic = f"dlq.{queue.topic}"

    async def main() -> None:
        async with Admin(bootstrap) as admin, Cluster(bootstrap) as cluster:
            await admin.create_topic(topic, partitions=2)
            await plant(queue, topic, [(queue.group, number) for number in range(4)])
            result = await admin.redrive_dead_letters(queue.group, topic=topic)
            assert result.skipped_count == 4
            assert f"the group does not read {queue.topic}" in str(result.skipped)

            async with locked(cluster, queue.group) as lock:
                with pytest.raises(KafkaError, match="another client is redriving"):
                    await admin.redrive_dead_letters(queue.group, to="source")
                await lock.commit(TopicPartition(topic, 0), Progress())

            await set_write(admin, queue.topic, allowed=False)
            assert (await admin.redrive_dead_letters(queue.group, to="source")).skipped_count == 4
            await set_write(admin, queue.topic, allowed=True)
            preview = await admin.redrive_dead_letters(queue.group, to="source", dry_run=True)
            await plant(queue, topic, [(queue.group, 4)])
            assert (await admin.redrive_dead_letters(queue.group, to="source", before=preview.ends)).count == 4
            assert [letter.value for letter in await admin.list_dead_letters(queue.group)] == [b"4"]

    run(main())
