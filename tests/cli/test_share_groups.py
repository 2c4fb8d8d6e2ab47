"""`ottla consume --share-group` and `ottla group` with share groups and streams groups."""

from __future__ import annotations

import asyncio
import json
import select
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from harness import clusters, names
from harness.command import Ottla
from harness.console_api import console_api
from harness.processes import wait_until
from harness.wire import call
from ottla import client
from ottla.client import ConfigResource, RejectRecord, ShareRecord, TopicPartition
from ottla.client._delays.retries import send_retry
from ottla.client.sync import Admin, Producer, ShareConsumer
from ottla.model.delays import delay_topic, retry_topic
from ottla.operations.errors import raise_first
from ottla.wire.messages.streams_group_heartbeat_request import StreamsGroupHeartbeatRequest, Subtopology, Topology

JOBS = [b"job-%02d" % number for number in range(30)]


class Queue:
    """A topic with `JOBS` in two partitions, and the name of a group that drops a record after two deliveries."""

    def __init__(self, ottla: Ottla, admin: Admin) -> None:
        self._ottla = ottla
        self.admin = admin
        self.topic = admin.create_topic(names.unique("jobs"), partitions=2).name
        self.group = names.unique("workers")
        self.consume = ("consume", self.topic, "--share-group", self.group)
        self.configure("share.delivery.count.limit", "2")
        with Producer(ottla.bootstrap) as producer:
            for number, job in enumerate(JOBS):
                producer.send_soon(self.topic, job, partition=number % 2)

    def configure(self, name: str, value: str) -> None:
        raise_first(self.admin.alter_configs({ConfigResource("group", self.group): {name: value}}))

    def take(self, *options: str) -> list[bytes]:
        return self._ottla(*self.consume, *options).stdout.split()

    def describe(self) -> Any:
        return self._ottla.json("group", "describe", self.group)[0]

    @contextmanager
    def consuming(self, stdout: Any, *options: str) -> Iterator[subprocess.Popen[bytes]]:
        command = [*clusters.ottla_command(), *self.consume, "-o", "start", *options]
        with subprocess.Popen(command, stdout=stdout, bufsize=0, env=self._ottla.environment) as process:
            try:
                yield process
            finally:
                process.kill()


@pytest.fixture
def queue(ottla: Ottla) -> Iterator[Queue]:
    with Admin(ottla.bootstrap) as admin:
        yield Queue(ottla, admin)


def test_a_count_uses_up_no_delivery_of_other_records(ottla: Ottla, queue: Queue, tmp_path: Path) -> None:
    path = tmp_path / "jobs"
    with path.open("wb") as file, queue.consuming(file, "-n7") as process:
        assert process.wait(90) == 0
    printed = path.read_bytes().split()
    assert len(printed) == 7
    with ShareConsumer(ottla.bootstrap, group=queue.group, topics=[queue.topic]) as consumer:
        rest = list(islice(consumer, len(JOBS) - 7))
    assert sorted(printed + [record.value for record in rest]) == JOBS
    assert {record.delivery_count for record in rest} == {1}


def test_a_reader_that_leaves_loses_no_record(queue: Queue) -> None:
    with queue.consuming(subprocess.PIPE) as process:
        # Like `head`, it discards what a read returns beyond the wanted line.
        taken = [process.stdout.read(8192).split()[0] for _ in range(3)]
        assert select.select([process.stdout], [], [], 90)[0]
        process.stdout.close()
        process.wait(90)
    assert sorted(taken + queue.take("-e")) == JOBS


def test_a_failed_write_accepts_nothing(queue: Queue) -> None:
    with Path("/dev/full").open("wb") as full, queue.consuming(full) as process:
        assert process.wait(90) != 0
    assert sorted(queue.take("-e", "-Xsession.timeout.ms=45000")) == JOBS


@pytest.mark.soak
def test_a_slow_reader_keeps_its_record(queue: Queue) -> None:
    queue.configure("share.record.lock.duration.ms", "15000")
    with queue.consuming(subprocess.PIPE, "-e") as process:
        assert select.select([process.stdout], [], [], 90)[0]
        # The lock would expire meanwhile.
        time.sleep(18)
        assert sorted(process.communicate(timeout=90)[0].split()) == JOBS
        assert process.returncode == 0


def test_a_group_is_described_reset_and_deleted(ottla: Ottla, queue: Queue, cluster_kind: str) -> None:
    group = queue.group
    ottla("group", "seek", group, "--share", "--topic", queue.topic, "--to", "start", "-y")
    assert [row["type"] for row in ottla.json("group", "list", group)] == ["share"]
    options = {"acknowledgement_mode": "explicit", "acquire_mode": "record_limit"}
    with ShareConsumer(ottla.bootstrap, group=group, topics=[queue.topic], **options) as consumer:
        records = consumer.get_many(6, seconds=90)
        # The start offsets stay, so the backlog is not their distance from the end.
        consumer.acknowledge(max(records, key=lambda record: record.offset))
        consumer.commit()
        text = ottla("group", "describe", group).stdout.decode()
        assert f"backlog 29  in flight {len(records) - 1 if cluster_kind == 'ottla' else 'unknown'}  " in text
        assert "share.delivery.count.limit  2" in text
        ottla("group", "seek", group, "--to", "end", "-y", code=1)
    warning = f"Share group {group} has a backlog of 29 offsets."
    assert warning in ottla("topic", "delete", queue.topic, code=2).stderr.decode()

    assert [row["change"] for row in ottla.json("group", "seek", group, "--to", "start", "-y")] == [0, 0]
    assert sorted(queue.take("-e")) == JOBS

    assert b"whole topics" in ottla("group", "delete-offsets", group, "--topic", f"{queue.topic}:0", code=2).stderr
    ottla("group", "delete-offsets", group, "--topic", queue.topic, "-y")
    assert queue.describe()["partitions"] == []
    ottla("group", "delete", group, "-y")
    assert group not in [listed.group_id for listed in queue.admin.list_groups()]


def test_a_consumer_group_does_not_become_a_share_group(ottla: Ottla, queue: Queue) -> None:
    queue.admin.alter_group_offsets(queue.group, {TopicPartition(queue.topic, 0): 1})
    assert b"is a classic group" in ottla("group", "seek", queue.group, "--share", "--to", "end", code=2).stderr
    assert b"is a classic group" in ottla(*queue.consume, code=2).stderr


def test_a_streams_group_is_shown_with_tasks_and_lag(ottla: Ottla, queue: Queue, cluster: Any) -> None:
    queue.configure("streams.initial.rebalance.delay.ms", "0")
    queue.admin.alter_group_offsets(queue.group, {TopicPartition(queue.topic, 0): 4})
    join = StreamsGroupHeartbeatRequest(
        group_id=queue.group,
        member_id="thread",
        process_id="process",
        rebalance_timeout_ms=60_000,
        topology=Topology(subtopologies=[Subtopology(subtopology_id="0", source_topics=[queue.topic])]),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    with cluster.connect() as connection:
        wait_until(lambda: call(connection, join, 0).active_tasks, seconds=60, what="tasks", pause=0.2)
    text = ottla("group", "describe", queue.group).stdout.decode()
    assert "streams  lag 11" in text
    assert "0_0,0_1" in text
    with console_api({"bootstrap.servers": ottla.bootstrap}) as api:
        (row,) = api.get("groups", topic=queue.topic)["rows"]
    assert (row["type"], row["members"], row["lag"], row["in_flight"]) == ("streams", 1, 11, None)


@pytest.mark.parametrize(
    "option",
    ["-gg", "-p0", "-o5", "-ostart:end", "--no-commit", "--isolation=read_uncommitted", "--key=k", "--search=x"],
)
def test_an_option_that_cannot_apply_is_refused(ottla: Ottla, option: str) -> None:
    assert b"with --share-group" in ottla("consume", "jobs", "--share-group", "workers", option, code=2).stderr


def test_dead_letters_are_listed_as_text_and_warned_of_until_they_are_redriven(ottla: Ottla, queue: Queue) -> None:
    def handle(job: ShareRecord) -> None:
        seen.append(job.value)
        if len(seen) == len(JOBS):
            consumer.stop()
        if job.value in JOBS[:2]:
            raise RejectRecord("\x1b[2Jbad\njob")

    def warnings() -> list[str]:
        checks = json.loads(ottla.run("cluster", "health", "-o", "json").stdout)["checks"]
        return [row["finding"] for row in checks if row["loss"] == {"kind": "dead-letters", "name": queue.group}]

    seen: list[bytes] = []
    queue.configure("share.auto.offset.reset", "earliest")
    with ShareConsumer(ottla.bootstrap, group=queue.group, topics=[queue.topic]) as consumer:
        consumer.run(handle, concurrency=1, dead_letter_topic=f"dlq.{queue.topic}")
    printed = ottla("dead-letters", "list", queue.group, "--full").stdout
    assert all(part in printed for part in (b"RejectRecord: \\x1b[2Jbad\\x0ajob", b"in handle", JOBS[0], JOBS[1]))
    assert b"\x1b" not in printed
    assert b"dead letters 2" in ottla("group", "describe", queue.group).stdout
    assert "(dead letters: 2)" in warnings()[0]

    unknown = f"dlq.{queue.topic}:0:7"
    done = ottla("dead-letters", "redrive", queue.group, f"dlq.{queue.topic}:0:0", unknown, code=1)
    assert done.stdout.decode() == f"redrove 1 dead letter to {queue.topic}\n"
    assert done.stderr.decode().startswith(f"skipped {unknown}")
    assert queue.admin.discard_dead_letters(queue.group).count == 1
    assert warnings() == []


def test_delayed_jobs_and_retries_are_counted_and_go_with_their_topic_or_group(ottla: Ottla, queue: Queue) -> None:
    assert b"ten years" in ottla("produce", queue.topic, "--delay", "9999d", code=2).stderr
    assert b"not a duration" in ottla("produce", queue.topic, "--delay", "5", code=2).stderr
    ottla("produce", queue.topic, "--delay", "1d12h", stdin=b"a\nb\nc\n")
    asyncio.run(_store_retry(ottla.bootstrap, queue))
    retries = retry_topic(queue.group, queue.topic)
    starts = {TopicPartition(queue.topic, 0): 0, TopicPartition(retries, 0): 0}
    raise_first(queue.admin.alter_share_group_offsets(queue.group, starts))
    assert b"delayed 3  waiting retries 1" in ottla("group", "describe", queue.group).stdout
    assert {row["topic"] for row in ottla.json("group", "seek", queue.group, "--to", "end", "--dry-run")} == {
        queue.topic
    }

    def wait_for_topics(*expected: str) -> None:
        def are_left() -> bool:
            return {topic.name for topic in queue.admin.list_topics() if queue.topic in topic.name} == set(expected)

        wait_until(are_left, seconds=60, what=f"only {expected}")

    ottla("group", "delete", queue.group, "--yes")
    wait_for_topics(queue.topic, delay_topic(queue.topic))
    asyncio.run(_store_retry(ottla.bootstrap, queue))
    ottla("topic", "delete", queue.topic, "--yes")
    wait_for_topics()


def test_a_deleted_group_takes_the_retries_of_a_deleted_queue_along(ottla: Ottla, queue: Queue) -> None:
    def left() -> set[str]:
        return {topic.name for topic in queue.admin.list_topics() if queue.topic in topic.name}

    asyncio.run(_store_retry(ottla.bootstrap, queue))
    retries = TopicPartition(retry_topic(queue.group, queue.topic), 0)
    raise_first(queue.admin.alter_share_group_offsets(queue.group, {retries: 0}))
    raise_first(queue.admin.delete_topics([queue.topic]))
    wait_until(lambda: left() == {retries.topic, delay_topic(retries.topic)}, seconds=60, what="the queue's deletion")
    ottla("group", "delete", queue.group, "--yes")
    wait_until(lambda: not left(), seconds=30, what="the deletion of the retries")


async def _store_retry(bootstrap: str, queue: Queue) -> None:
    async with client.Producer(bootstrap) as producer:
        job = client.ConsumerRecord(queue.topic, 0, 0, 0, None, JOBS[0])
        await (await send_retry(producer, queue.group, job, delay_ms=3_600_000))
