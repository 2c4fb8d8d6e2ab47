"""Which records a program reads, and in which order: joins on a backlog, and the settings of its consumer.

Covers: streams/runtime/intake, streams/runtime/inputs/reader, streams/runtime/settings, streams/worker.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.streams import create, keys_of_partition, read_values, run, running, wait_running
from ottla.client import Admin, ErrorCode, KafkaError, OffsetAndMetadata, Producer, TopicPartition
from ottla.streams import App
from ottla.streams.runtime import intake
from ottla.streams.runtime.writer import Writer
from ottla.streams.worker import Worker

pytestmark = pytest.mark.timeout(200)


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    """The name of a program, which begins the names of its topics."""
    return unique("inputs")


def test_a_join_is_exact_on_a_backlog_of_many_fetches(
    cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(intake, "QUEUED_RECORDS_MAX", 50)
    users, orders = f"{name}-users", f"{name}-orders"
    keys = keys_of_partition(0, 2, 100)

    async def main() -> None:
        await create(cluster.bootstrap, {users: 2, orders: 2, f"{name}-out": 1})
        async with (
            Producer(cluster.bootstrap) as producer,
            Producer(cluster.bootstrap, transactional_id=f"{name}-source") as source,
        ):
            # Each version of the table is followed by an order for each key. Partition 1 of the table stays empty.
            for version in range(10):
                async with source.transaction():
                    rows = [b"%d" % version + b" " * 200] * len(keys)
                    await source.send_columns(users, keys, rows, [1_000 + 2 * version] * len(keys), partition=0)
                await producer.send_columns(orders, keys, keys, [1_001 + 2 * version] * len(keys), partition=0)
            await producer.send(orders, b"order", key=keys_of_partition(1, 2)[0])
            await source.begin_transaction()
            await source.send(users, b"aborted", key=keys[0], partition=0, timestamp_ms=1_000)
            await source.abort_transaction()
            await source.begin_transaction()
            await source.send(users, b"open", key=keys[0], partition=0, timestamp_ms=1_000)

            app = App(name, cluster.bootstrap, exactly_once=True, config={"max.partition.fetch.bytes": 4_096})
            table = app.table(users, name="users")
            app.stream(orders).left_join(table, lambda _, user: (user or b"-").strip(), value=bytes).to(f"{name}-out")
            async with running(app):
                met = await read_values(cluster.bootstrap, f"{name}-out", 1_001)
            await source.abort_transaction()
        met.remove(b"-")
        assert met == [b"%d" % version for version in range(10) for _ in keys]

    run(main())


def test_aborted_input_is_skipped_also_without_exactly_once(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-out": 1})
        async with Producer(cluster.bootstrap, transactional_id=f"{name}-source") as source:
            await source.begin_transaction()
            await source.send(f"{name}-in", b"aborted")
            await source.abort_transaction()
            async with source.transaction():
                await source.send(f"{name}-in", b"committed")
        app = App(name, cluster.bootstrap)
        app.stream(f"{name}-in").to(f"{name}-out")
        async with running(app):
            assert await read_values(cluster.bootstrap, f"{name}-out", 1) == [b"committed"]

    run(main())


def test_latest_skips_old_input_but_nothing_in_a_repartition_topic_or_after_a_failed_commit(
    cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    repartition, commit = f"{name}-moved-repartition", Writer.commit

    async def fail_until_new_is_read(*arguments: Any) -> Any:
        if b"new" in seen:
            monkeypatch.setattr(Writer, "commit", commit)
        raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)

    seen: list[bytes] = []

    def key_of(value: bytes) -> bytes:
        seen.append(value)
        return value

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-in": 1, repartition: 1, f"{name}-out": 1})
        app = App(name, cluster.bootstrap, exactly_once=True, config={"auto.offset.reset": "latest"})
        app.stream(f"{name}-in").repartition(key_of, key=bytes, name="moved", value=bytes).to(f"{name}-out")
        monkeypatch.setattr(Writer, "commit", fail_until_new_is_read)
        async with Producer(cluster.bootstrap) as producer:
            await producer.send(f"{name}-in", b"old")
            await producer.send(repartition, b"on its way", key=b"key")
            async with running(app) as worker:
                await wait_running(worker, 2)
                while worker._consumer.position(TopicPartition(f"{name}-in", 0)) < 0:
                    await asyncio.sleep(0.02)
                await producer.send(f"{name}-in", b"new")
                assert await read_values(cluster.bootstrap, f"{name}-out", 2) == [b"on its way", b"new"]
        assert b"old" not in seen

    run(main())


def test_a_partition_that_is_added_to_a_running_task_is_committed(
    cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.streams.runtime.inputs.partition_watch.INTERVAL_SECONDS", 0.1)
    added = TopicPartition(f"{name}-small", 1)

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-small": 1, f"{name}-large": 2, f"{name}-out": 1})
        app = App(name, cluster.bootstrap, exactly_once=True)
        app.stream(f"{name}-small", f"{name}-large").to(f"{name}-out")
        async with Admin(cluster.bootstrap) as admin, running(app) as worker:
            await wait_running(worker, 2)
            await admin.create_partitions({added.topic: 2})
            while added not in worker._consumer.assignment():
                await asyncio.sleep(0.02)
            async with Producer(cluster.bootstrap) as producer:
                await producer.send(added.topic, b"value", partition=1)
            assert await read_values(cluster.bootstrap, f"{name}-out", 1) == [b"value"]
            committed = (await admin.group_offsets(name, require_stable=True))[added]
            assert isinstance(committed, OffsetAndMetadata)
            assert committed.offset == 1

    run(main())


def test_a_static_member_has_state_and_internal_topics_have_the_configured_settings(
    cluster: Cluster, name: str
) -> None:
    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-out": 1})
        config = {"group.instance.id": "one", "replication.factor": 1, "topic.segment.ms": 123_456}
        app = App(name, cluster.bootstrap, config=config)
        counts = app.stream(f"{name}-in").group_by(bytes, key=bytes, name="keys").count(name="counts")
        counts.to_stream().map(str, value=str).to(f"{name}-out")
        async with Producer(cluster.bootstrap) as producer, Admin(cluster.bootstrap) as admin, running(app):
            await producer.send(f"{name}-in", b"tea")
            assert await read_values(cluster.bootstrap, f"{name}-out", 1) == [b"1"]
            for topic in (f"{name}-keys-repartition", f"{name}-counts-changelog"):
                values = {entry.name: entry.value for entry in await admin.describe_config(topic)}
                assert values["segment.ms"] == "123456"

        app = App(f"{name}-2", cluster.bootstrap, config={"replication.factor": 99})
        app.table(f"{name}-in", name="table")
        with pytest.raises(KafkaError, match="INVALID_REPLICATION_FACTOR"):
            await Worker(app).run()

    run(main())
