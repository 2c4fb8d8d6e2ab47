"""`create` against nodes in this process, with each event that could make a copy wrong."""

import asyncio
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.backup_copies import Backup, state_of
from harness.clocks import Stopwatch
from harness.credentials import jaas
from harness.secured import AUTHORIZER
from harness.tiering import FIRST_MS, PARTITION, TOPIC, Tiered, eventually, tiered, value_of
from ottla.backup import requests
from ottla.backup import store as store_module
from ottla.backup.create import copies, offline, points, samples, transactions, writer
from ottla.backup.create.announcement import Announcer
from ottla.backup.create.copier import Copier
from ottla.backup.create.points import PointMaker
from ottla.backup.create.source import EARLIEST, Source
from ottla.backup.errors import BackupError, UnavailableError
from ottla.backup.keep_rules import KeepRules
from ottla.backup.layout import Entry, GroupOffset, Point, Quota, TopicSelection
from ottla.backup.offline import offline_partitions
from ottla.backup.prune import plan_prune, prune
from ottla.backup.restore.run import Request, prepare_restore
from ottla.backup.verify import verify
from ottla.client import Acl, Admin, ConfigResource, NewTopic, Plain, Producer
from ottla.model import TopicPartition
from ottla.model.backup_status import BackupStatus
from ottla.net.peer import Peer
from ottla.operations.health import check_disks
from ottla.operations.partitions import place_rows
from ottla.records.batch import iter_headers
from ottla.records.builder import build_batch
from ottla.records.reader import read_all_records
from ottla.runtime.buckets.directory import DirectoryBucket
from ottla.runtime.object_store import NotImplementedByStoreError, ObjectStoreError
from ottla.wire.apis import ApiKey
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic

pytestmark = pytest.mark.slow

SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
PLAIN = {"remote.storage.enable": "false", "local.retention.bytes": "-2", "internal.segment.bytes": "1000000"}
COMPACTED = {
    **PLAIN,
    "cleanup.policy": "compact",
    "internal.segment.bytes": "1000",
    "min.cleanable.dirty.ratio": "0",
    "min.compaction.lag.ms": str(2**60),
}
DAY_MS = 86_400_000


@pytest.fixture(autouse=True)
def _no_checkpoints(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep the entries the same on a slow machine."""
    monkeypatch.setattr(writer, "FIRST_CHECKPOINT_SECONDS", 3600)
    monkeypatch.setattr(writer, "CHECKPOINT_SECONDS_MAX", 3600)


@asynccontextmanager
async def backed_up(
    directory: Path, config: Mapping[str, str] = PLAIN, *, count: int = 1, replicas: int = -1
) -> AsyncIterator[tuple[Tiered, Backup]]:
    async with tiered(directory, SMALL | {"log.cleaner.backoff.ms": "20"}, count=count) as cluster:
        await cluster.create(config, replicas=replicas)
        yield cluster, Backup(directory / "backup", cluster.bootstrap)


async def send(cluster: Tiered, *values: bytes | None, key: bytes | None = None) -> None:
    for value in values:
        await cluster.produce(build_batch([(FIRST_MS, key, value)]))


async def compact(cluster: Tiered, removed_offset: int) -> None:
    """Roll the segment, and let compaction run until it has removed an offset."""
    await send(cluster, b"." * 900, b"." * 900, key=b"filler")
    await cluster.alter({"min.compaction.lag.ms": "0"})
    await eventually(lambda: is_removed(cluster, removed_offset))


async def is_removed(cluster: Tiered, offset: int) -> bool:
    _, first = next(iter_headers(bytes((await cluster.fetch(offset)).records), partial_tail=True))
    return first.base_offset > offset or not first.record_count


async def has_leader(cluster: Tiered, topic: str, node_id: int) -> bool:
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)])
    answers = [await cluster.request(ApiKey.METADATA, request, 12, asked) for asked in cluster.nodes]
    return all([found.leader_id for found in answer.topics[0].partitions] == [node_id] for answer in answers)


def use_quick_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("cryptography")
    monkeypatch.setattr("ottla.backup.encryption.SCRYPT_COST", 1)


def once_after(monkeypatch: pytest.MonkeyPatch, owner: type, step: str, event: Callable[[], Awaitable[object]]) -> None:
    original = getattr(owner, step)

    async def then_event(*arguments: Any) -> Any:
        monkeypatch.setattr(owner, step, original)
        result = await original(*arguments)
        await event()
        return result

    monkeypatch.setattr(owner, step, then_event)


async def test_a_tiered_topic_is_copied_once_at_the_limited_rate(tmp_path: Path) -> None:
    async with backed_up(tmp_path, {}) as (cluster, backup):
        await cluster.fill(0, 40)
        await cluster.wait_tiered()
        stopwatch = Stopwatch()
        first = await backup.create(bytes_per_second=20_000)
        assert stopwatch.idle_seconds >= backup.report.size / 20_000 > 0.3
        batch_size = backup.report.size // 40
        await cluster.fill(40, 42)
        second = await backup.create()
        assert (backup.report.size, backup.report.warnings) == (2 * batch_size, [])
        assert await backup.values(first, TOPIC) == [value_of(offset) for offset in range(40)]
        assert await backup.values(second, TOPIC) == [value_of(offset) for offset in range(42)]
        assert [topic.name for topic in second.topics] == [TOPIC]


async def test_a_run_resumes_from_its_last_checkpoint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "FIRST_CHECKPOINT_SECONDS", 0)
    async with backed_up(tmp_path) as (cluster, backup):
        await cluster.fill(0, 10)
        async with backup.creator(bytes_per_second=2000) as creator:
            run = asyncio.create_task(creator.create_point())
            backup.report.on_saved = run.cancel
            await asyncio.wait([run])
        saved = backup.report.size
        point = await backup.create()
        assert 0 < saved < saved + backup.report.size == cluster.replica().log.size
        assert await backup.values(point, TOPIC) == [value_of(offset) for offset in range(10)]


async def test_a_recreated_topic_is_copied_again(tmp_path: Path) -> None:
    async with backed_up(tmp_path) as (cluster, backup):
        await send(cluster, b"old", b"same")
        before = await backup.create()
        await cluster.admin.delete_topics([TOPIC])
        await cluster.create(PLAIN)
        await send(cluster, b"new", b"same", b"more")
        after = await backup.create()
        assert backup.report.warnings == ["orders-0 is copied again: its topic was recreated"]
        assert await backup.values(before, TOPIC) == [b"old", b"same"]
        assert await backup.values(after, TOPIC) == [b"new", b"same", b"more"]


@pytest.mark.parametrize("rewritten", [[], [b"other"], [b"other", b"longer"]], ids=["shorter", "as-long", "longer"])
async def test_a_rolled_back_directory_is_noticed_by_a_running_backup(tmp_path: Path, rewritten: list[bytes]) -> None:
    async def restart(source: Path, target: Path) -> None:
        await cluster.stop(1)
        shutil.rmtree(target, ignore_errors=True)
        shutil.copytree(source, target)
        await cluster.start(1)
        await eventually(cluster.leader_id)

    async with backed_up(tmp_path) as (cluster, backup), backup.creator() as creator:
        await send(cluster, b"common")
        await restart(cluster.directory, tmp_path / "snapshot")
        await send(cluster, b"lost")
        before = await creator.create_point()
        await restart(tmp_path / "snapshot", cluster.directory)
        await send(cluster, *rewritten)
        after = await creator.create_point()
        assert await backup.values(before, TOPIC) == [b"common", b"lost"]
        assert await backup.values(after, TOPIC) == [b"common", *rewritten]
        assert "orders-0 is copied again" in backup.report.warnings[0]


async def test_a_new_leader_continues_the_copy_unless_its_election_was_unclean(tmp_path: Path) -> None:
    config = PLAIN | {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    async with backed_up(tmp_path, config, count=3, replicas=2) as (cluster, backup):
        await send(cluster, b"common")
        first_leader = cluster.leader_id()
        first = await backup.create()
        await cluster.stop(first_leader)
        await eventually(lambda: cluster.leader_id() != first_leader)
        await send(cluster, b"lost")
        before = await backup.create()
        assert state_of(before, TOPIC).log_id == state_of(first, TOPIC).log_id

        await cluster.stop(cluster.leader_id(), last=True)
        await cluster.start(first_leader)
        await eventually(lambda: cluster.leader_id() == first_leader)
        await send(cluster, b"other", b"longer")
        after = await backup.create()
        assert await backup.values(before, TOPIC) == [b"common", b"lost"]
        assert await backup.values(after, TOPIC) == [b"common", b"other", b"longer"]


async def test_offline_partitions_keep_their_copies_and_catch_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Also encrypted, selected, pruned, and on a store that ignores conditions."""

    async def write(value: bytes) -> None:
        await producer.begin_transaction()
        for name in (TOPIC, "lonely", "debug"):
            await producer.send(name, value)

    async def restore(point: Point) -> tuple[str, ...]:
        with backup.store() as store:
            request = Request(data=str(tmp_path / str(point.moment_ms)), at_ms=point.moment_ms)
            return (await (await prepare_restore(store, request)).run()).omissions

    use_quick_keys(monkeypatch)
    monkeypatch.setattr(DirectoryBucket, "create_async", DirectoryBucket.put_async)
    monkeypatch.setattr(offline, "LEADER_SECONDS", 0)
    monkeypatch.setattr(transactions, "STUCK_SECONDS", 0)
    monkeypatch.setattr(transactions, "REPLICATION_SECONDS", 0.1)
    async with backed_up(tmp_path, count=3, replicas=3) as (cluster, backup):
        backup.key = b"key"
        await cluster.admin.create_topics([NewTopic(name, assignment={0: [3]}) for name in ("lonely", "debug")])
        producer = Producer(cluster.bootstrap, transactional_id="id")
        async with producer:
            await write(b"first")
            await producer.commit_transaction()
            await eventually(lambda: has_leader(cluster, "lonely", 3))
            first = await backup.create(selection=TopicSelection(exclude=("deb*",)))
            await write(b"second")
            await producer.flush()
            await cluster.admin.create_topics([NewTopic("unseen", assignment={0: [3]})])
            await cluster.stop(3)
            await eventually(lambda: has_leader(cluster, "lonely", -1))
            # It stays decided until the partitions are back.
            await producer.commit_transaction()
            await backup.create(is_full=True)
            second = await backup.create()
        with backup.store() as store:
            await prune(store, await plan_prune(store, KeepRules(newest=1), 0))
            assert (await store.read_journal()).moments == [first.moment_ms, second.moment_ms]
        assert await backup.values(second, TOPIC) == [b"first", b"second"]
        assert state_of(second, TOPIC).cut_offset == 4, "the marker is below the cut"
        assert await backup.values(second, "lonely") == [b"first"]
        assert offline_partitions(second.topics) == {("lonely", 0): first.moment_ms, ("unseen", 0): 0}
        told = " ".join(await restore(second))
        assert "lonely-0. A transaction that wrote those records is restored without them." in told
        assert "lack their records: unseen-0" in told
        assert "(--exclude-topic 'deb*') leaves out 1 topic: debug." in told

        await cluster.start(3)
        await eventually(lambda: has_leader(cluster, "lonely", 3))
        monkeypatch.setattr(offline, "LEADER_SECONDS", 60)
        third = await backup.create()
        assert await backup.values(third, "lonely") == [b"first", b"second"]
        assert (third.missed, third.excluded_topics) == (None, ("debug",))
        assert "lonely" not in " ".join(await restore(third))


async def test_a_log_that_its_leader_cannot_open_is_offline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offline, "LEADER_SECONDS", 0)
    async with backed_up(tmp_path) as (cluster, backup):
        await cluster.admin.create_topic("damaged", partitions=1)
        async with Producer(cluster.bootstrap) as producer:
            await producer.send("damaged", b"copied")
        first = await backup.create()
        await cluster.stop(1)
        (cluster.directory / "1/damaged-0/partition.metadata").write_text("garbage")
        await cluster.start(1)
        await eventually(cluster.leader_id)
        await send(cluster, b"new")
        point = await backup.create()
        assert offline_partitions(point.topics) == {("damaged", 0): first.moment_ms}
        assert (await backup.values(point, "damaged"), await backup.values(point, TOPIC)) == ([b"copied"], [b"new"])
        rows = await place_rows(cluster.admin, await cluster.admin.list_topics())
        assert {row.topic for row in rows if row.state == ["offline"]} == {"damaged"}
        directories = (await cluster.admin.describe_log_dirs())[1]
        assert isinstance(directories, list)
        assert "broker 1 cannot open the logs of damaged-0" in [row.finding for row in check_disks(1, directories)]


async def test_a_transaction_that_is_stuck_in_an_excluded_topic_prevents_no_point(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transactions, "STUCK_SECONDS", 0)
    monkeypatch.setattr(transactions, "REPLICATION_SECONDS", 0.1)
    async with backed_up(tmp_path, count=3, replicas=3) as (cluster, backup):
        await cluster.admin.create_topics([NewTopic("debug", assignment={0: [3]})])
        async with Producer(cluster.bootstrap, transactional_id="id") as producer:
            await producer.begin_transaction()
            for name in (TOPIC, "debug"):
                await producer.send(name, b"committed")
            await cluster.stop(3)
            (cluster.directory / "3/debug-0/partition.metadata").write_text("garbage")
            await cluster.start(3)
            await eventually(lambda: has_leader(cluster, "debug", 3))
            await producer.commit_transaction()
        point = await backup.create(selection=TopicSelection(exclude=("debug",)))
        assert state_of(point, TOPIC).cut_offset == 2, "the marker is below the cut"


@pytest.mark.parametrize("later_records", [0, 1])
async def test_thinning_keeps_the_records_of_a_topic_that_was_emptied(tmp_path: Path, later_records: int) -> None:
    async def create(hours: int) -> Point:
        backup.clock_ahead_ms = FIRST_MS + hours * 3_600_000 - time.time_ns() // 1_000_000
        point = await backup.create()
        with backup.store() as store:
            await prune(store, await plan_prune(store, KeepRules(periods={"monthly": 2}), 0))
        return point

    async with backed_up(tmp_path) as (cluster, backup):
        await create(-40 * 24)
        await cluster.fill(0, 2)
        before = await create(0)
        await cluster.fill(2, 3 + later_records)
        await cluster.admin.delete_records({PARTITION: 3})
        await create(1)
        await create(2)
        assert await backup.values(before, TOPIC) == [value_of(0), value_of(1)]


async def test_the_moment_of_a_thinned_point_is_restored_with_records_that_no_remaining_point_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_quick_keys(monkeypatch)
    async with backed_up(tmp_path) as (cluster, backup):
        backup.key = b"key"
        moments = []
        for number, day in enumerate((0, 1, 1, 1)):
            now_ms = FIRST_MS + day * DAY_MS + number * 600_000
            await cluster.produce(build_batch([(now_ms - 1000, None, value_of(number))]))
            # Some records of the previous point are left: the last point before a topic was emptied would stay.
            if number > 1:
                await cluster.admin.delete_records({PARTITION: number - 1})
            backup.clock_ahead_ms = now_ms - time.time_ns() // 1_000_000
            moments.append((await backup.create(selection=TopicSelection(include=(TOPIC,)))).moment_ms)
    with backup.store() as store:
        await prune(store, await plan_prune(store, KeepRules(periods={"daily": 2}), 0))
        assert (await store.read_journal()).moments == [moments[0], moments[3]]
        await (await prepare_restore(store, Request(data=str(tmp_path / "data"), at_ms=moments[1]))).run()
    (segment,) = (tmp_path / "data" / str(PARTITION)).glob("*.log")
    assert [record.value for record in read_all_records(segment.read_bytes())] == [value_of(0), value_of(1)]


async def test_a_run_writes_nothing_with_a_key_that_does_not_fit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_quick_keys(monkeypatch)
    async with backed_up(tmp_path) as (cluster, backup):
        for created, given, message in (
            (b"a", b"b", "key is wrong"),
            (b"a", None, "is encr"),
            (None, b"a", "not encr"),
        ):
            backup.directory = tmp_path / message
            backup.key = created
            await backup.create()
            await send(cluster, b"new")
            before = sorted(backup.directory.rglob("*"))
            backup.key = given
            with pytest.raises(BackupError, match=message):
                await backup.create(is_full=True)
            assert sorted(backup.directory.rglob("*")) == before


async def test_a_selection_lasts_until_a_run_changes_it(tmp_path: Path) -> None:
    def names(point: Point) -> list[str]:
        return [topic.name for topic in point.topics]

    async with backed_up(tmp_path) as (cluster, backup):
        for name in ("_schemas", "orders-debug", "other"):
            await cluster.admin.create_topic(name, partitions=1)
        await cluster.admin.alter_group_offsets("group", {PARTITION: 0})
        with pytest.raises(BackupError, match="no topic is selected by --topic oders"):
            await backup.create(selection=TopicSelection(include=("oders",)))
        assert not backup.directory.exists()
        await backup.create(selection=TopicSelection(include=("later", "orders*"), exclude=("*-debug", "_*")))
        await cluster.admin.create_topic("orders-new", partitions=1)
        async with Producer(cluster.bootstrap) as producer:
            await producer.send("other", b"expired")
        await cluster.admin.delete_records({TopicPartition("other", 0): 1})
        point = await backup.create()
        assert names(point) == ["__consumer_offsets", "_schemas", TOPIC, "orders-new"]
        assert (point.excluded_topics, backup.report.warnings) == (("orders-debug", "other"), [])
        assert point.omissions[0].startswith("No topic matches 'later'")
        with backup.store() as store:
            assert (await store.read_journal()).newest.version == 2, "a run of 0.4.0 would copy all topics"
        point = await backup.create(selection=TopicSelection())
        assert (len(names(point)), point.omissions, point.missed) == (6, (), None)
        assert backup.report.warnings[0].endswith("--exclude-topic '_*' to --all-topics, also for later runs")


async def test_records_that_were_deleted_before_their_copy_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with backed_up(tmp_path) as (cluster, backup):
        await cluster.fill(0, 4)
        first = await backup.create()
        await cluster.admin.delete_records({PARTITION: 4})
        trimmed = await backup.create()
        assert (state_of(trimmed, TOPIC).log_id, backup.report.warnings) == (state_of(first, TOPIC).log_id, [])

        once_after(monkeypatch, PointMaker, "_catch_up", lambda: cluster.fill(4, 9))
        once_after(monkeypatch, PointMaker, "_read_cut", lambda: cluster.admin.delete_records({PARTITION: 7}))
        overtaken = await backup.create(timeout_seconds=0)  # A second attempt would fail.
        assert backup.report.warnings == ["orders-0: offsets 4 to 6 were deleted before they were copied"]
        assert await backup.values(overtaken, TOPIC) == [value_of(7), value_of(8)]

        async def trim_beyond_the_cut() -> None:
            await cluster.fill(11, 13)
            await cluster.admin.delete_records({PARTITION: 12})

        once_after(monkeypatch, PointMaker, "_catch_up", lambda: cluster.fill(9, 11))
        once_after(monkeypatch, PointMaker, "_read_cut", trim_beyond_the_cut)
        state = state_of(await backup.create(timeout_seconds=0), TOPIC)
        assert (state.start_offset, state.cut_offset, state.end_offset) == (12, 12, 12)
        assert len(await backup.values(first, TOPIC)) == 4


async def test_a_following_backup_samples_the_offsets_between_its_points(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sample_until = samples.Sampler.sample_until

    async def sample_twice_at_least(sampler: samples.Sampler, deadline: float) -> None:
        """On a busy machine, the first point may have taken the whole interval."""
        await sample_until(sampler, deadline)
        while len(sampler.samples) < 2:
            await sample_until(sampler, asyncio.get_running_loop().time() + 1.0)

    monkeypatch.setattr(samples.Sampler, "sample_until", sample_twice_at_least)
    monkeypatch.setattr(samples, "PAUSE_SECONDS_MIN", 0.001)
    monkeypatch.setattr(samples, "PAUSE_PER_SAMPLE_TIME", 0)
    monkeypatch.setattr(samples, "CHANGES_MAX", 4)
    async with backed_up(tmp_path) as (cluster, backup), backup.creator() as creator:
        async with aclosing(creator.follow(1.0)) as followed:
            first = await anext(followed)
            await cluster.fill(0, 3)
            second = await anext(followed)
        assert first.samples == ()
        assert 1 < len(second.samples) <= 5
        assert [sample.changes[TOPIC].end_offsets for sample in second.samples if sample.changes] == [(3,)]
        assert first.cut_ms <= second.samples[0].start_ms <= second.samples[-1].end_ms <= second.moment_ms


async def test_a_key_does_not_outlive_a_tombstone_that_was_never_read(tmp_path: Path) -> None:
    async def is_removed_after_filling(offset: int) -> bool:
        await send(cluster, b"." * 900, key=b"filler")
        await asyncio.sleep(0.05)
        return await is_removed(cluster, offset)

    async with backed_up(tmp_path, COMPACTED | {"delete.retention.ms": "1"}) as (cluster, backup):
        await send(cluster, b"value", key=b"deleted")
        await backup.create()
        await send(cluster, None, key=b"deleted")
        await compact(cluster, 0)
        # A later pass removes the tombstone, and a pass needs new records.
        await eventually(lambda: is_removed_after_filling(1))
        await cluster.alter({"delete.retention.ms": str(DAY_MS)})
        backup.clock_ahead_ms = DAY_MS
        point = await backup.create()
        assert {key for _, key, _ in await backup.records(point, TOPIC)} == {b"filler"}
        assert (len(backup.report.warnings), point.omissions) == (1, ())
        assert "delete.retention.ms" in backup.report.warnings[0]


async def test_a_point_has_the_value_that_compaction_replaced_while_it_was_made(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def replace_value() -> None:
        await send(cluster, b"third", key=b"key")
        await compact(cluster, 1)

    async with backed_up(tmp_path, COMPACTED) as (cluster, backup):
        await send(cluster, b"first", key=b"key")
        first = await backup.create()
        once_after(monkeypatch, PointMaker, "_catch_up", lambda: send(cluster, b"second", key=b"key"))
        once_after(monkeypatch, PointMaker, "_read_cut", replace_value)
        point = await backup.create()
        assert [value for _, key, value in await backup.records(point, TOPIC) if key == b"key"] == [b"first", b"third"]

        # Within delete.retention.ms, compaction alone is no reason to begin again. Growth is.
        assert state_of(point, TOPIC).log_id == state_of(first, TOPIC).log_id
        monkeypatch.setattr(copies, "OVERGROWN_BYTES_MIN", 0)
        await cluster.alter({"min.compaction.lag.ms": str(2**60)})
        await send(cluster, *[b"." * 900] * 20, key=b"filler")
        grown = await backup.create()
        await compact(cluster, state_of(grown, TOPIC).end_offset - 1)
        renewed = await backup.create()
        assert backup.report.warnings == ["orders-0 is copied again: compaction has made it much smaller than its copy"]
        assert [value for _, key, value in await backup.records(renewed, TOPIC) if key == b"key"] == [b"third"]


@pytest.mark.parametrize("change", ["created", "extended", "deleted"])
async def test_a_topic_that_changes_during_the_cut_causes_another_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    async with backed_up(tmp_path) as (cluster, backup):
        event, expected = {
            "created": (lambda: cluster.admin.create_topic("new", partitions=1), {"new": 1, TOPIC: 1}),
            "extended": (lambda: cluster.admin.create_partitions({TOPIC: 3}), {TOPIC: 3}),
            "deleted": (lambda: cluster.admin.delete_topics([TOPIC]), {}),
        }[change]
        once_after(monkeypatch, PointMaker, "_read_cut", event)
        point = await backup.create()
        assert {topic.name: len(topic.partitions) for topic in point.topics} == expected


async def test_a_topic_that_is_deleted_after_its_copy_stays_in_the_point(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def after_next_copy() -> None:
        once_after(monkeypatch, Copier, "copy", lambda: cluster.admin.delete_topics([TOPIC]))

    async with backed_up(tmp_path) as (cluster, backup):
        once_after(monkeypatch, PointMaker, "_read_cut", after_next_copy)
        point = await backup.create()
        assert [(topic.name, topic.configs["retention.ms"]) for topic in point.topics] == [(TOPIC, "-1")]


async def test_offsets_are_read_so_that_progress_is_behind_data_and_data_behind_schemas(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: list[str] = []
    offsets = Source.offsets

    async def noted_offsets(source: Source, topics: Any, timestamp: int) -> Any:
        found = await offsets(source, topics, timestamp)
        steps.append("starts" if timestamp == EARLIEST else "all" if len(topics) > 3 else " ".join(topics))
        return found

    async def noted_wait(*_: object) -> None:
        steps.append("markers")

    async with backed_up(tmp_path) as (cluster, backup):
        for name in ("_schemas", "eu-connect-offsets", "connect-configs"):
            await cluster.admin.create_topic(name, config={"cleanup.policy": "compact"})
        await cluster.admin.create_topic("_confluent-ksql-default__command_topic")
        await cluster.admin.alter_group_offsets("group", {PARTITION: 0})
        await cluster.admin.fence_producers(["id"])
        monkeypatch.setattr(Source, "offsets", noted_offsets)
        monkeypatch.setattr(points, "wait_for_markers", noted_wait)
        await backup.create()
    assert steps[-10:] == [
        "starts",
        "markers",
        "__consumer_offsets",
        "eu-connect-offsets",
        TOPIC,
        "_confluent-ksql-default__command_topic _schemas connect-configs",
        "markers",
        "__transaction_state",
        "all",
        "__transaction_state",
    ]


def alter_fetches(monkeypatch: pytest.MonkeyPatch, alter: Callable[[bytes], bytes]) -> None:
    request = Peer.request

    async def altered(peer: Peer, api_key: ApiKey, *arguments: Any, **options: Any) -> Any:
        response = await request(peer, api_key, *arguments, **options)
        for topic in response.responses if api_key is ApiKey.FETCH else ():
            for result in topic.partitions:
                result.records = alter(bytes(result.records or b""))
        return response

    monkeypatch.setattr(Peer, "request", altered)


async def test_empty_fetches_mean_compaction_only_for_a_compacted_topic_that_is_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with backed_up(tmp_path, COMPACTED) as (cluster, backup):
        await send(cluster, b"value", key=b"key")
        await cluster.admin.create_topic("a-slow-one", partitions=1)
        async with Producer(cluster.bootstrap) as producer:
            await producer.send("a-slow-one", b"value")
        alter_fetches(monkeypatch, lambda _: b"")
        async with backup.creator(timeout_seconds=0) as creator:
            monkeypatch.setattr(
                backup.report, "copied", lambda *_: pytest.fail("a later partition was taken for empty")
            )
            with pytest.raises(UnavailableError, match="broker 1 returns no records below the high watermark"):
                await creator.create_point()
        await cluster.admin.delete_topics(["a-slow-one"])
        point = await backup.create()
        assert (state_of(point, TOPIC).end_offset, await backup.values(point, TOPIC)) == (1, [])


async def test_a_corrupt_batch_of_the_source_is_not_copied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with backed_up(tmp_path) as (cluster, backup):
        await send(cluster, b"good", b"value")
        alter_fetches(monkeypatch, lambda records: records.replace(b"value", b"valve"))
        with pytest.raises(BackupError, match="corrupt records in orders-0: the batch at offset 1 has a wrong"):
            await backup.create()
        assert not backup.directory.exists()


async def test_a_bucket_outage_does_not_end_a_following_backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: object) -> None:
        if backup.report.warnings:
            monkeypatch.undo()
        raise ObjectStoreError("the bucket is down", retriable=True)

    async with backed_up(tmp_path) as (cluster, backup), backup.creator() as creator:
        await cluster.fill(0, 2)
        monkeypatch.setattr(requests, "ATTEMPTS", 2)
        monkeypatch.setattr(DirectoryBucket, "put_async", fail)
        async with aclosing(creator.follow(0.01)) as made:
            assert isinstance(await anext(made), UnavailableError)
            point = await anext(made)
        assert backup.report.warnings == ["the bucket is down; trying again"]
        assert await backup.values(point, TOPIC) == [value_of(0), value_of(1)]


async def test_a_store_that_ignores_conditions_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DirectoryBucket, "create_async", DirectoryBucket.put_async)
    async with backed_up(tmp_path) as (_, backup):
        await backup.create()
        assert "ignores conditional puts" in backup.report.warnings[0]


async def test_a_store_that_refuses_conditions_is_written_without_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(*_: object) -> None:
        raise NotImplementedByStoreError("501 Not Implemented")

    monkeypatch.setattr(DirectoryBucket, "create_async", refuse)
    async with backed_up(tmp_path) as (cluster, backup):
        await backup.create()
        await cluster.fill(0, 2)
        point = await backup.create()
        assert (await backup.values(point, TOPIC))[-1] == value_of(1)
        assert "refuses conditional puts" in backup.report.warnings[0]
        with backup.store() as store:
            rival = Entry(number=2, entry_id="rival", cluster_id="rival")
            assert not await store.append_entry(rival)
            assert await store.read_entry(2) != rival


async def test_another_cluster_and_a_clock_that_is_behind_are_refused(tmp_path: Path) -> None:
    async with backed_up(tmp_path) as (_, backup):
        await backup.create()
        backup.clock_ahead_ms = -DAY_MS
        with pytest.raises(UnavailableError, match="clock is behind the newest restore point"):
            await backup.create(timeout_seconds=0)
    async with tiered(tmp_path, name="other") as other:
        with pytest.raises(BackupError, match=r"is a backup of cluster \S+, and this is cluster"):
            await Backup(backup.directory, other.bootstrap).create()
    assert len(list((backup.directory / "journal").iterdir())) == 1


@pytest.mark.parametrize("rival_points", [1, 3], ids=["number-taken", "number-freed-again"])
async def test_another_create_and_a_prune_between_upload_and_entry_do_no_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rival_points: int
) -> None:
    async def interfere() -> None:
        await cluster.fill(4, 6)
        for _ in range(rival_points):
            await Backup(backup.directory, cluster.bootstrap).create()
        with backup.store() as store:
            assert await prune(store, await plan_prune(store, KeepRules(newest=1), 0)) == 1

    append_entry = store_module.BackupStore.append_entry

    async def late_append(store: Any, entry: Any) -> bool:
        monkeypatch.setattr(store_module.BackupStore, "append_entry", append_entry)
        await interfere()
        return await append_entry(store, entry)

    async with backed_up(tmp_path) as (cluster, backup):
        await cluster.fill(0, 2)
        await backup.create()
        await cluster.fill(2, 4)
        monkeypatch.setattr(store_module.BackupStore, "append_entry", late_append)
        point = await backup.create()
        assert "another `ottla backup create` is writing" in backup.report.warnings[0]
        assert await backup.values(point, TOPIC) == [value_of(offset) for offset in range(6)]
        with backup.store() as store:
            verdict = await verify(store, lambda *_: None)
        assert verdict.is_intact
        assert verdict.points[-1].moment_ms == point.moment_ms


async def test_topics_with_different_retention_share_no_chunk(tmp_path: Path) -> None:
    async with backed_up(tmp_path) as (cluster, backup), Producer(cluster.bootstrap) as producer:
        await cluster.admin.create_topic("expiring", partitions=1, config={"retention.ms": str(DAY_MS)})
        await producer.send("expiring", b"expired")
        await producer.send(TOPIC, b"kept")
        await backup.create()
        await cluster.admin.delete_topics(["expiring"])
        await backup.create()
        with backup.store() as store:
            await prune(store, await plan_prune(store, KeepRules(newest=1), 0))
        stored = b"".join(file.read_bytes() for file in (backup.directory / "chunks").iterdir())
        assert (b"kept" in stored, b"expired" in stored) == (True, False)


async def test_each_missing_permission_is_an_omission(tmp_path: Path) -> None:
    settings = {
        **SMALL,
        **AUTHORIZER,
        "super.users": "User:admin",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", user_admin="a", user_backup="b"),
    }
    user = Plain("backup", "b")

    async def grant(kind: Any, name: str, *operations: Any, permission: Any = "allow") -> None:
        await admin.create_acls([Acl(kind, name, "User:backup", operation, permission) for operation in operations])

    async with tiered(tmp_path, settings, sasl=Plain("admin", "a")) as cluster:
        admin = cluster.admin
        backup = Backup(tmp_path / "backup", cluster.bootstrap, sasl=user)
        await cluster.create(PLAIN)
        await send(cluster, b"readable")
        async with Producer(cluster.bootstrap, sasl=cluster.sasl) as producer:
            for name in ("described", "hidden"):
                await admin.create_topic(name)
                await producer.send(name, b"secret")
        await admin.alter_group_offsets("group", {PARTITION: 1})
        users = [f"user-{number:02d}" for number in range(11)]
        await admin.alter_users({(name, "SCRAM-SHA-256"): "password" for name in users})
        await admin.alter_quotas({(("user", "carol"),): {"producer_byte_rate": 1e6}})
        await admin.alter_configs({ConfigResource("broker", ""): {"message.max.bytes": "2000000"}})
        await grant("topic", TOPIC, "read")
        await grant("topic", "described", "describe")
        await grant("group", "*", "describe")
        point = await backup.create()
        assert await backup.values(point, TOPIC) == [b"readable"]
        assert [topic.name for topic in point.topics if topic.lacks_configs] == [TOPIC]
        assert point.group_offsets == (GroupOffset(group="group", topic=TOPIC, partition=0, offset=1, metadata=""),)
        expected = [
            "ACLs are missing",
            "Quotas are missing",
            "The brokers' settings are missing",
            "SCRAM users, if there are any, are missing",
            "may not describe are missing: any that no ACL",
            "for lack of Read: described.",
            "for lack of DescribeConfigs: orders.",
            "at least once, not exactly once",
            "KIP-890",
            "may not describe some transactional ids",
            "progress of share groups is missing",
        ]
        for omission, text in zip(point.omissions, expected, strict=True):
            assert text in omission
        async with Admin(cluster.bootstrap, sasl=user) as restricted:
            warning = await Announcer(restricted, {}, "url").announce(BackupStatus(moment_ms=1))
        assert "needs Create and Write on the topic _ottla_backups" in (warning or "")

        await grant("topic", "*", "read", "describe_configs")
        await grant("transactional_id", "*", "describe")
        await grant("cluster", "kafka-cluster", "describe", "describe_configs")
        await grant("topic", "hidden", "all", permission="deny")
        await admin.alter_configs({ConfigResource("group", "workers"): {"share.auto.offset.reset": "earliest"}})
        point = await backup.create()
        assert point.omissions == (
            f"SCRAM credentials cannot be read. Create these users again: {', '.join(users)}.",
            "The settings of these groups are missing, for lack of DescribeConfigs: workers.",
            "Topics that the user may not describe are missing: hidden.",
        )
        assert [topic.name for topic in point.topics] == ["__consumer_offsets", "described", TOPIC]
        assert len(point.acls) == 9
        assert point.quotas == (Quota(entity={"user": "carol"}, values={"producer_byte_rate": 1e6}),)
        assert point.cluster_configs["message.max.bytes"] == "2000000"
        assert point.topics[1].inherited_configs["max.message.bytes"] == "2000000"
