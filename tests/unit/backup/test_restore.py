"""What a restore writes, from backups that are built by hand.

Covers: backup/restore.
"""

import errno
import json
import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from harness.built_backups import COMPACT, MOMENT_MS, BuiltBackup, BuiltLog
from ottla.backup.layout import Acl, Quota, entry_name
from ottla.backup.restore import run, write_behind
from ottla.backup.restore.write_behind import WriteBehindDisk
from ottla.backup.store import open_store
from ottla.broker.kraft.metadata_log import MetadataLog
from ottla.broker.logs.format import open_or_format
from ottla.config.log import LogConfig
from ottla.connect.runtime.config_store import Configs
from ottla.groups.records import CommittedOffset, OffsetKey, OffsetRecord, decode_record
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import CLUSTER_DEFAULT, ClusterImage, Provenance
from ottla.model import TopicPartition
from ottla.model.partitioning import partition_for
from ottla.operations.errors import OperationError
from ottla.records.batch import iter_headers, read_header, verify_crc
from ottla.records.cleaning import BatchCleaner, CleanedTransactions, CleaningRules
from ottla.records.offset_map import OffsetMap
from ottla.records.reader import Record, read_all_records
from ottla.services.topic_machine import TopicRecord
from ottla.storage.directories.checkpoint_files import read_offsets
from ottla.storage.disk import UnsyncedDisk
from ottla.storage.errors import UnfinishedRestore
from ottla.storage.log import Log
from ottla.streams.runtime import checkpoints

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
SCHEMA_KEY = b'{"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}'


@pytest.fixture
def backup(tmp_path: Path) -> BuiltBackup:
    return BuiltBackup(tmp_path / "backup")


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return tmp_path / "data"


def image_of(data: Path) -> ClusterImage:
    log = MetadataLog.open(str(data), disk=UnsyncedDisk(), now_ms=0)
    delta = ImageDelta(ClusterImage())
    for batch in log.read(0, log.end_offset):
        for record in batch.records:
            delta.apply(record)
    log.close()
    return delta.finish(Provenance())


def batches_of(data: Path, partition: str) -> bytes:
    return b"".join(path.read_bytes() for path in sorted((data / partition).glob("*.log")))


def records_of(data: Path, partition: str) -> list[Record]:
    return list(read_all_records(batches_of(data, partition)))


def files_of(directory: Path) -> dict[Path, bytes]:
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@contextmanager
def opened(directory: Path, config: LogConfig, *, clean: bool) -> Iterator[Log]:
    log = Log.open(directory, TopicPartition("t", 0), config, disk=UnsyncedDisk(), clean_shutdown=clean)
    try:
        yield log
    finally:
        log.close()


# Logs


def generated_log(rng: Random) -> BuiltLog:
    log = BuiltLog(rng.choice((0, 17, 2**40)))
    open_transactions: set[int] = set()
    for _ in range(rng.choice((0, 1, 30, 200))):
        records = [(b"key", rng.randbytes(rng.randrange(300))) for _ in range(rng.randint(1, 4))]
        producer_id = rng.randrange(4)
        match rng.choice(("plain", "plain", "idempotent", "transactional", "transactional", "end", "epoch", "hole")):
            case "plain":
                log.append(records, MOMENT_MS - rng.randrange(1000))
            case "idempotent":
                log.append(records, producer_id=7000 + producer_id, producer_epoch=0, base_sequence=0)
            case "transactional":
                log.append_in_transaction(producer_id, *records)
                open_transactions.add(producer_id)
            case "end" if producer_id in open_transactions:
                log.end_transaction(producer_id, committed=rng.random() < 0.5)
                open_transactions.remove(producer_id)
            case "epoch":
                log.epoch += rng.randint(1, 5)
            case "hole" if log.batches:
                log.end += rng.choice((1, 50, 2**31 + 5))
    for producer_id in sorted(open_transactions):
        log.end_transaction(producer_id, committed=False)
    log.append([(b"key", b"last"), (b"key", b"batch")])
    if rng.random() < 0.4:
        log.start = rng.choice(log.batches)[0] - 1
    return log


@pytest.mark.parametrize("seed", seeds.several(6))
async def test_logs_have_the_batches_and_the_indexes_that_a_recovery_builds(
    seed: int, tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run, "OPEN_LOGS_MAX", 3)
    monkeypatch.setattr(write_behind, "LARGE_WRITE_BYTES", 1000)
    monkeypatch.setattr("ottla.backup.restore.logs.APPEND_BYTES_MAX", 2000)
    rng = Random(seed)
    backup = BuiltBackup(tmp_path / "backup", seed)
    logs = [generated_log(rng) for _ in range(5)]
    configs = {**COMPACT, "internal.segment.bytes": "6000", "index.interval.bytes": "500"}
    backup.topic("t", configs, logs=logs)
    await backup.write()
    await backup.restore(data)

    image = image_of(data)
    starts = read_offsets(UnsyncedDisk(), str(data / "log-start-offset-checkpoint"))
    high_watermarks = read_offsets(UnsyncedDisk(), str(data / "replication-offset-checkpoint"))
    assert image.topics["t"].topic_id != backup.topic_ids["t"]
    config = LogConfig.resolve(configs, {})
    for index, source in enumerate(logs):
        directory = data / f"t-{index}"
        batches = batches_of(data, directory.name)
        assert batches == b"".join(batch for end, batch in source.batches if end > source.start)
        assert starts[TopicPartition("t", index)] == source.start
        assert high_watermarks[TopicPartition("t", index)] == source.end
        assert image.topics["t"].partitions[index].leader_epoch > source.epoch
        assert all(header.producer_id < image.next_producer_id for _, header in iter_headers(batches))
        assert all(path.stat().st_size <= 6000 for path in directory.glob("*.log"))

        recovered = tmp_path / f"recovered-{index}"
        recovered.mkdir()
        for path in directory.glob("*.log"):
            shutil.copy(path, recovered)
        with opened(recovered, config, clean=False) as log:
            assert log.log_end_offset == source.end
        written = files_of(directory)
        rebuilt = {name: content for name, content in files_of(recovered).items() if name.suffix != ".snapshot"}
        assert {name: written.get(name) for name in rebuilt} == rebuilt


async def test_tombstones_outlive_the_first_cleaning_however_old_their_horizon_is(
    backup: BuiltBackup, data: Path
) -> None:
    def cleaned(batch: bytes, now_ms: int) -> bytes:
        rules = CleaningRules(
            now_ms=now_ms, delete_retention_ms=DAY_MS, upper_offset=9, decompressed_bytes_max=1000, last_records={}
        )
        known = OffsetMap(1024, 0)
        known.latest_offset = 9
        cleaner = BatchCleaner(rules, known, CleanedTransactions((), 0))
        return bytes(cleaner.clean(read_header(batch), memoryview(batch)) or b"")

    source = backup.topic("t", COMPACT)
    source.append([(b"key", b"value")])
    source.append([(b"other", b"value"), (b"key", None)], MOMENT_MS - 5)
    stamped = cleaned(source.batches[1][1], MOMENT_MS)
    source.batches[1] = (source.end, stamped)
    await backup.write()
    await backup.restore(data)
    restored = batches_of(data, "t-0")[len(source.batches[0][1]) :]
    verify_crc(restored, 0, read_header(restored))
    a_year_later = MOMENT_MS + 365 * DAY_MS
    assert len(list(read_all_records(cleaned(stamped, a_year_later)))) == 1
    assert list(read_all_records(cleaned(restored, a_year_later))) == list(read_all_records(stamped))


async def test_an_open_transaction_is_aborted(backup: BuiltBackup, data: Path) -> None:
    source = backup.topic("t")
    source.epoch = 4
    source.append([(None, b"plain")])
    source.append_in_transaction(9, (None, b"open"))
    await backup.write()
    await backup.restore(data)
    with opened(data / "t-0", LogConfig(), clean=True) as log:
        assert [aborted[:3] for aborted in log.aborted_transactions(0, 3)] == [(9, 1, 2)]
        assert log.producers.first_unstable_offset is None
    assert [header.partition_leader_epoch for _, header in iter_headers(batches_of(data, "t-0"))] == [4, 4, 4]


async def test_a_log_ends_before_its_first_batch_after_the_moment(backup: BuiltBackup, data: Path) -> None:
    source = backup.topic("t")
    for number in range(8):
        source.append([(None, b"%d" % number)], MOMENT_MS - 100 + 10 * number)
    await backup.write()
    await backup.restore(data, at_ms=MOMENT_MS - 65)
    assert [record.value for record in records_of(data, "t-0")] == [b"0", b"1", b"2", b"3"]


async def test_logs_without_batches_at_their_end_keep_their_offsets(backup: BuiltBackup, data: Path) -> None:
    compacted = BuiltLog(5)
    compacted.append([(b"key", b"value")])
    compacted.end = 20
    removed = BuiltLog(5)
    removed.end = 20
    backup.topic("t", COMPACT, logs=[compacted, removed, BuiltLog(20)])
    await backup.write()
    await backup.restore(data)
    for index, start in enumerate((5, 5, 20)):
        with opened(data / f"t-{index}", LogConfig(), clean=True) as log:
            assert (log.log_start_offset, log.log_end_offset) == (start, 20)
    assert [header.last_offset for _, header in iter_headers(batches_of(data, "t-0"))] == [5, 19]
    assert [record.offset for record in records_of(data, "t-0")] == [5]


@pytest.mark.skipif(not os.path.isdir("/proc/self/fd"), reason="counts the open files in /proc")
async def test_open_files_do_not_grow_with_partitions_or_segments(
    backup: BuiltBackup, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts = []

    class CountingDisk(WriteBehindDisk):
        def open(self, path: str, **options: bool) -> int:
            counts.append(len(os.listdir("/proc/self/fd")))
            return super().open(path, **options)

    monkeypatch.setattr(run, "raise_open_files_limit", lambda: 16)
    monkeypatch.setattr(run, "WriteBehindDisk", CountingDisk)
    monkeypatch.setattr("ottla.backup.restore.logs.APPEND_BYTES_MAX", 1000)
    logs = [BuiltLog() for _ in range(60)]
    for log in (*logs, *[logs[0]] * 60):
        log.append([(None, bytes(900))])
    logs[0].append_in_transaction(1, (None, b"its marker is written in the second pass"))
    backup.topic("t", {"internal.segment.bytes": "1000"}, logs=logs)
    await backup.write()
    await backup.restore(data)
    assert len(list((data / "t-0").glob("*.log"))) > 60
    assert max(counts) - min(counts) <= 16


@pytest.mark.parametrize("seed", seeds.several(3))
async def test_the_second_pass_completes_a_transaction_beyond_the_cut(seed: int, tmp_path: Path, data: Path) -> None:
    backup = BuiltBackup(tmp_path / "backup", seed)
    early, late = BuiltLog(), BuiltLog()
    for log in (early, late):
        log.append_in_transaction(1, (None, b"first"))
    late.cut = late.end
    for _ in range(5):
        late.append_in_transaction(1, (None, b"more"))
    for log in (early, late):
        log.end_transaction(1, committed=True)
    late.append([(None, b"after the cut")])
    backup.topic("t", logs=[early, late])
    await backup.write()
    await backup.restore(data)
    assert [record.value for record in records_of(data, "t-1")] == [b"first", *[b"more"] * 5]
    with opened(data / "t-1", LogConfig(), clean=True) as restored:
        assert (restored.log_end_offset, restored.aborted_transactions(0, 7)) == (7, [])
        assert restored.producers.first_undecided_offset is None


# Settings


async def test_topics_keep_their_settings_except_for_the_old_brokers_and_bucket(
    backup: BuiltBackup, data: Path
) -> None:
    own = {"retention.ms": "604800000", "min.insync.replicas": "2"}
    inherited = {"max.message.bytes": "5000000", "segment.ms": "604800000", "delete.retention.ms": "5"}
    backup.topic("plain", own, inherited=inherited)
    default = {"delete.retention.ms": "5"}
    backup.topic("app-changelog", {**COMPACT, "min.insync.replicas": "2"}, inherited=default)
    tiered = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}
    backup.topic("tiered", tiered, inherited=default)
    # The broker that has described this topic overrides the default of all brokers.
    backup.topic("odd", {"confluent.tier.enable": "true", "leader.replication.throttled.replicas": "0:7"})
    defaults = {"log.cleaner.delete.retention.ms": "5", "min.insync.replicas": "2", "confluent.tier.feature": "true"}
    await backup.write(cluster_configs=defaults)
    report = await backup.restore(data)
    image = image_of(data)
    assert {name: image.topic_config(name) for name in image.topics} == {
        "plain": {**own, "max.message.bytes": "5000000"},
        "app-changelog": COMPACT,
        "tiered": {"retention.ms": "-1"},
        "odd": {"delete.retention.ms": "86400000"},
    }
    assert image.config(CLUSTER_DEFAULT) == {"log.cleaner.delete.retention.ms": "5", "min.insync.replicas": "1"}
    assert report.omissions == (
        "Ottla does not support the setting confluent.tier.enable=true of odd.",
        "The setting local.retention.ms=1 of tiered concerns the source's brokers or bucket.",
        "The setting leader.replication.throttled.replicas=0:7 of odd concerns the source's brokers or bucket.",
        "The broker settings that Ottla does not support: confluent.tier.feature.",
        "The settings for replicas and for the coordinators' topics, which are written anew: min.insync.replicas.",
    )
    assert any(notice.startswith("Tiered storage is off for tiered:") for notice in report.notices)


async def test_a_point_without_the_brokers_settings_has_a_notice(backup: BuiltBackup, data: Path) -> None:
    await backup.write(broker_configs=None)
    (notice,) = (await backup.restore(data)).notices
    assert "0.4.0" in notice
    assert "log.retention.hours" in notice


async def test_brokers_that_differ_are_named(backup: BuiltBackup, data: Path) -> None:
    first = {"node.id": "4", "log.retention.hours": "-1", "num.partitions": "3"}
    await backup.write(broker_configs={5: {**first, "node.id": "5", "num.partitions": "6"}, 4: first})
    report = await backup.restore(data)
    assert report.start_options == ("-c", "num.partitions=3")
    assert report.omissions[-1] == "The settings in which broker 5 differed from broker 4: num.partitions=6."
    assert image_of(data).config(CLUSTER_DEFAULT)["log.retention.ms"] == "-1"


async def test_settings_that_need_each_other_survive_beside_an_invalid_one(backup: BuiltBackup, data: Path) -> None:
    valid = {"replica.fetch.wait.max.ms": "40000", "replica.lag.time.max.ms": "50000"}
    await backup.write(broker_configs={1: {**valid, "log.roll.ms": "0"}})
    report = await backup.restore(data)
    assert report.start_options[1::2] == tuple(f"{name}={text}" for name, text in valid.items())
    assert report.omissions == ("The broker settings that Ottla does not support: log.roll.ms.",)


async def test_feature_levels_below_those_of_a_new_cluster_are_named(backup: BuiltBackup, data: Path) -> None:
    await backup.write(features={"share.version": 0, "group.version": 1, "vendor.version": 2})
    assert (await backup.restore(data)).omissions == (
        "These feature levels of the source: share.version is 1 instead of 0, vendor.version is 0 instead of 2.",
    )


@pytest.mark.parametrize(("before", "after"), [(None, 0o700), (0o755, 0o700), (0o775, 0o770)])
async def test_the_directory_is_private(before: int | None, after: int, backup: BuiltBackup, data: Path) -> None:
    if before is not None:
        data.mkdir()
        data.chmod(before)
    await backup.write()
    assert (await backup.restore(data)).notices == ()
    assert data.stat().st_mode & 0o777 == after


async def test_a_directory_that_cannot_be_made_private_is_named(
    backup: BuiltBackup, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(path: str, _mode: int) -> None:
        raise PermissionError(path)

    data.mkdir()
    data.chmod(0o777)
    await backup.write()
    monkeypatch.setattr(os, "chmod", refuse)
    (notice,) = (await backup.restore(data)).notices
    assert f"{data} has mode 777" in notice


@pytest.mark.parametrize(
    ("age_ms", "apply_retention", "held"),
    [
        (60_000, False, []),
        (2 * HOUR_MS, False, ["hour"]),
        (6 * DAY_MS + HOUR_MS, False, ["hour", "week"]),
        (30 * DAY_MS, True, []),
    ],
)
async def test_retention_is_held_where_it_would_delete_restored_records(
    age_ms: int, apply_retention: bool, held: list[str], backup: BuiltBackup, data: Path
) -> None:
    limits = {"hour": str(HOUR_MS), "week": str(7 * DAY_MS)}
    backup.topic("hour", {"retention.ms": limits["hour"]}).append([(None, b"a")])
    backup.topic("week").append([(None, b"a")])
    backup.topic("compacted", COMPACT).append([(b"key", b"a")])
    backup.topic("empty")
    await backup.write()
    report = await backup.restore(data, age_ms=age_ms, apply_retention=apply_retention)
    assert report.retention_held == {name: {"retention.ms": limits[name]} for name in held}
    image = image_of(data)
    assert [name for name in image.topics if image.topic_config(name).get("retention.ms") == "-1"] == held


async def test_a_size_limit_is_held_too(backup: BuiltBackup, data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.backup.restore.logs.APPEND_BYTES_MAX", 1000)
    for name, limit in (("over", "1500"), ("within", "2500")):
        log = backup.topic(name, {"retention.bytes": limit, "internal.segment.bytes": "1000"})
        for _ in range(3):
            log.append([(None, bytes(900))])
    await backup.write()
    assert (await backup.restore(data)).retention_held == {"over": {"retention.bytes": "1500"}}
    assert image_of(data).topic_config("over")["retention.bytes"] == "-1"


async def test_acls_and_quotas_that_are_not_valid_here_are_named(backup: BuiltBackup, data: Path) -> None:
    fields = {"resource_name": "t", "pattern_type": 3, "principal": "User:a", "operation": 3, "permission_type": 2}
    acls = (Acl(resource_type=2, host="10.0.0.0/8", **fields), Acl(resource_type=99, host="*", **fields))
    quota = Quota(entity={"user": None}, values={"producer_byte_rate": 5.0, "other_rate": 1.0})
    await backup.write(acls=acls, quotas=(quota,), omissions=("From the source.",))
    report = await backup.restore(data)
    image = image_of(data)
    assert [acl.host for acl in image.acls.values()] == ["10.0.0.0/8"]
    assert image.versions.cidr_acls_supported
    assert list(image.client_quotas.values()) == [{"producer_byte_rate": 5.0}]
    assert [sentence.split(" is not")[0] for sentence in report.omissions] == [
        "From the source.",
        "An ACL of User:a on t",
        "The quota other_rate of {'user': None}",
    ]


# Groups and services


async def test_group_offsets_begin_their_retention_anew_and_name_the_new_changelog(
    backup: BuiltBackup, data: Path
) -> None:
    backup.topic("in").append([(None, b"a"), (None, b"b")])
    backup.topic("app-changelog", COMPACT).append([(b"key", b"1")])
    checkpoint = checkpoints.Checkpoint(topic_id=backup.topic_ids["app-changelog"], start_offset=0, end_offset=1)
    metadata = checkpoints.encode({"app-changelog": checkpoint}, {"mark": 5}, 2)
    backup.commit(
        OffsetKey("app", "in", 0), CommittedOffset(2, 9, metadata, MOMENT_MS, topic_id=backup.topic_ids["in"])
    )
    backup.commit(OffsetKey("other", "in", 0), CommittedOffset(1, 9, "a note", MOMENT_MS, MOMENT_MS + 5))
    await backup.write()
    assert (await backup.restore(data, age_ms=30 * DAY_MS)).group_offsets == 2

    topics = image_of(data).topics
    restored = {}
    for group in ("app", "other"):
        (record,) = records_of(data, f"__consumer_offsets-{partition_for(group, 50)}")
        restored[group] = decode_record(record.key or b"", record.value)
    new_checkpoint = checkpoints.Checkpoint(topic_id=topics["app-changelog"].topic_id, start_offset=0, end_offset=1)
    new_metadata = checkpoints.encode({"app-changelog": new_checkpoint}, {"mark": 5}, 2)
    now_ms = MOMENT_MS + 30 * DAY_MS
    assert restored == {
        group: OffsetRecord(
            OffsetKey(group, "in", 0), CommittedOffset(offset, -1, text, now_ms, -1, topics["in"].topic_id)
        )
        for group, offset, text in (("app", 2, new_metadata), ("other", 1, "a note"))
    }


def connector(name: str) -> tuple[bytes, bytes]:
    return f"connector-{name}".encode(), json.dumps({"properties": {"connector.class": "FileStreamSource"}}).encode()


@pytest.mark.parametrize("prefix", ["connect-", "team."])
async def test_connectors_are_paused_whatever_their_topics_are_named(
    prefix: str, backup: BuiltBackup, data: Path
) -> None:
    log = backup.topic(f"{prefix}configs", COMPACT)
    log.append([(b"session-key", b'{"key":"a2V5","algorithm":"HmacSHA256"}'), (b"junk", b"?")])
    log.append(map(connector, ("running", "stopped", "deleted", "kept")))
    log.append([(b"target-state-stopped", b'{"state":"PAUSED","state.v2":"STOPPED"}'), (b"connector-deleted", None)])
    log.append_in_transaction(5, (b"connector-kept", None))
    log.end_transaction(5, committed=False)
    backup.topic(f"{prefix}offsets", COMPACT).append([(b'["running",{"filename":"a"}]', b'{"position":1}')])
    running = b'{"state":"RUNNING","worker_id":"old:8083","generation":3}'
    states = [(b"status-connector-running", running), (b"status-task-running-0", running)]
    backup.topic(f"{prefix}status", COMPACT).append([*states, (b"status-topic-a:connector-running", b"{}")])
    backup.topic("parts", COMPACT).append([(b"connector-usb", b'{"pins":4}')])
    await backup.write()
    report = await backup.restore(data)

    assert report.paused_connectors == ("kept", "running", "stopped")
    configs = Configs()
    for record in records_of(data, f"{prefix}configs-0")[log.end - 1 :]:
        configs.apply(TopicRecord(record.key or b"", record.value), record.offset)
    assert {name: configs.target(name) for name in configs.restored} == {
        "kept": "PAUSED",
        "running": "PAUSED",
        "stopped": "STOPPED",
    }
    appended = records_of(data, f"{prefix}status-0")[3:]
    assert [(record.key, record.value) for record in appended] == [(key, None) for key, _ in states]
    assert len(records_of(data, "parts-0")) == 1
    settings = [
        "config.storage.topic=team.configs",
        "offset.storage.topic=team.offsets",
        "status.storage.topic=team.status",
    ]
    assert report.start_options[1::2] == tuple(f"connect.{setting}" for setting in settings if prefix == "team.")


async def test_the_offsets_topic_of_a_source_is_not_taken_for_that_of_a_worker(backup: BuiltBackup, data: Path) -> None:
    config = {"connector.class": "FileStreamSource", "offsets.storage.topic": "team-a.offsets"}
    backup.topic("eu.configs", COMPACT).append([(b"connector-team-a.in", json.dumps({"properties": config}).encode())])
    for name in ("eu.offsets", "team-a.offsets"):
        backup.topic(name, COMPACT).append([(b'["team-a.in",{"filename":"a"}]', b'{"position":1}')])
    await backup.write()
    report = await backup.restore(data)
    assert "connect.offset.storage.topic=eu.offsets" in report.start_options
    assert not any("Several Connect clusters" in notice for notice in report.notices)
    assert len(records_of(data, "team-a.offsets-0")) == 1


async def test_a_sink_has_no_offsets_topic(backup: BuiltBackup, data: Path) -> None:
    sink = {"connector.class": "FileStreamSink", "offsets.storage.topic": "eu.offsets"}
    source = {"connector.class": "FileStreamSource", "offsets.storage.topic": "team-a.offsets"}
    stored = {b"connector-out": sink, b"connector-team-a.in": source}
    records = [(key, json.dumps({"properties": config}).encode()) for key, config in stored.items()]
    backup.topic("eu.configs", COMPACT).append(records)
    for name in ("eu.offsets", "team-a.offsets"):
        backup.topic(name, COMPACT).append([(b'["team-a.in",{"filename":"a"}]', b'{"position":1}')])
    await backup.write()
    assert "connect.offset.storage.topic=eu.offsets" in (await backup.restore(data)).start_options


async def test_topics_that_resemble_those_of_connect_are_not_written_to(backup: BuiltBackup, data: Path) -> None:
    backup.topic("chargers", COMPACT).append([(b"connector-7", b'{"properties":{"plug":"CCS"}}')])
    backup.topic("jobs", COMPACT).append([(b"status-task-1", b'{"state":"RUNNING","worker_id":"w1"}')])
    await backup.write()
    await backup.restore(data)
    assert [len(records_of(data, partition)) for partition in ("chargers-0", "jobs-0")] == [1, 1]


async def test_connectors_are_paused_if_the_settings_of_their_topic_are_unknown(
    backup: BuiltBackup, data: Path
) -> None:
    backup.topic("team.configs").append([connector("a")])
    backup.lacking_configs.add("team.configs")
    await backup.write()
    assert (await backup.restore(data)).paused_connectors == ("a",)


async def test_a_pattern_selects_topics_and_all_schemas(backup: BuiltBackup, data: Path) -> None:
    for name in ("orders", "payments"):
        backup.topic(name).append([(None, b"a")])
        backup.commit(OffsetKey("group", name, 0), CommittedOffset(1, -1, "", MOMENT_MS))
    for name in ("_schemas", "registry-2"):
        backup.topic(name, COMPACT).append([(SCHEMA_KEY, b'{"id":1}')])
    backup.topic("connect-configs", COMPACT).append([connector("a")])
    backup.topic("shop-totals-changelog", COMPACT).append([(b"ann", b"7")])
    await backup.write()
    with pytest.raises(OperationError, match=r"no topic of that moment matches 'ordres'") as refused:
        await backup.restore(data, patterns=["ord*", "ordres"])
    assert "For a deleted topic, give --at" in refused.value.fix
    report = await backup.restore(data, patterns=["ord*"])
    assert set(image_of(data).topics) == {"orders", "_schemas", "registry-2", "__consumer_offsets"}
    assert report.group_offsets == 1
    assert report.omissions[0] == (
        "--topic leaves out 3 topics: connect-configs, payments, shop-totals-changelog. "
        "Connectors and SQL queries are restored only with the topics of Connect and SQL. "
        "Streams applications cannot continue without their state in shop-totals-changelog."
    )
    assert any("kafkastore.topic=registry-2" in notice for notice in report.notices)


async def test_the_queries_of_ksqldb_are_named(backup: BuiltBackup, data: Path) -> None:
    command = b'{"statement":"CREATE STREAM","streamsProperties":{},"originalProperties":{},"version":15}'
    backup.topic("_confluent-ksql-default__command_topic").append([(b'"stream/a/create"', command)])
    await backup.write()
    assert any("queries that ksqlDB has stored" in notice for notice in (await backup.restore(data)).notices)


# Refusals


async def small(backup: BuiltBackup) -> None:
    log = backup.topic("t")
    for _ in range(10):
        log.append([(None, bytes(100))])
    await backup.write()


async def test_a_directory_with_content_or_in_the_backup_is_refused(backup: BuiltBackup, data: Path) -> None:
    await small(backup)
    before = files_of(backup.directory)
    with pytest.raises(OperationError, match="is inside the backup"):
        await backup.restore(backup.directory / "data")
    (data / "lost+found").mkdir(parents=True)
    (data / "notes").write_text("mine")
    with pytest.raises(OperationError, match="is not empty"):
        await backup.restore(data)
    assert files_of(data) == {Path("notes"): b"mine"}
    (data / "notes").unlink()
    await backup.restore(data)
    assert files_of(backup.directory) == before


async def test_a_pruned_moment_is_refused(backup: BuiltBackup, data: Path) -> None:
    backup.topic("t").append([(None, b"a")])
    await backup.write(entry_number=7)
    with pytest.raises(OperationError, match=r"was pruned before 2023-11-14T22:13:20\.000Z"):
        await backup.restore(data, at_ms=MOMENT_MS - 1)
    assert (await backup.restore(data, at_ms=MOMENT_MS)).moment_ms == MOMENT_MS


async def test_a_damaged_entry_refuses_only_the_moments_that_need_it(backup: BuiltBackup, tmp_path: Path) -> None:
    await small(backup)
    damaged = backup.directory / entry_name(2)
    damaged.write_bytes(b"{")
    for at_ms in (None, MOMENT_MS + 1):
        with pytest.raises(OperationError, match=f"{entry_name(2)} is damaged"):
            await backup.restore(tmp_path / "refused", at_ms=at_ms)
    assert (await backup.restore(tmp_path / "before", at_ms=MOMENT_MS)).moment_ms == MOMENT_MS

    with closing(open_store(str(backup.directory))) as store:
        first = await store.read_entry(1)
        (topic,) = first.point.topics
        longer = replace(topic, partitions=(replace(topic.partitions[0], cut_offset=11, end_offset=11),))
        for number, state in ((3, longer), (4, topic)):
            point = replace(first.point, moment_ms=MOMENT_MS + number, topics=(state,))
            await store.append_entry(replace(first, number=number, is_base=False, slices=(), point=point))
    with pytest.raises(OperationError, match=f"lacks offsets 10 to 10 .*{entry_name(2)} is damaged"):
        await backup.restore(tmp_path / "refused", at_ms=MOMENT_MS + 3)
    assert (await backup.restore(tmp_path / "after")).moment_ms == MOMENT_MS + 4


async def test_free_space_is_checked_first(backup: BuiltBackup, data: Path) -> None:
    class SmallDisk(UnsyncedDisk):
        def usage(self, path: str) -> tuple[int, int]:
            return 10**9, 10**6

    await small(backup)
    with pytest.raises(OperationError, match=r"needs 17 MB, but the disk of .* has 1 MB free"):
        await backup.restore(data / "below", disk=SmallDisk())
    assert not data.exists()


@pytest.mark.parametrize("fault", ["has a wrong checksum", "is missing"])
async def test_a_damaged_chunk_is_named_and_nothing_remains(fault: str, backup: BuiltBackup, data: Path) -> None:
    await small(backup)
    chunk = max((backup.directory / "chunks").iterdir())
    if fault == "is missing":
        chunk.unlink()
    else:
        chunk.write_bytes(chunk.read_bytes()[:-1] + b"!")
    with pytest.raises(OperationError, match=f"chunks/{chunk.name}.* {fault}"):
        await backup.restore(data)
    assert not data.exists()


async def test_a_full_disk_at_any_write_leaves_nothing(
    backup: BuiltBackup, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class FillingDisk(UnsyncedDisk):
        writes_left = 0

        def write(self, fd: int, content: bytes | bytearray | memoryview, position: int) -> None:
            FillingDisk.writes_left -= 1
            if FillingDisk.writes_left < 0:
                raise OSError(errno.ENOSPC, "No space left on device")
            super().write(fd, content, position)

    class FillingBehindDisk(WriteBehindDisk, FillingDisk):
        pass

    monkeypatch.setattr(run, "WriteBehindDisk", FillingBehindDisk)
    monkeypatch.setattr(write_behind, "LARGE_WRITE_BYTES", 160)
    await small(backup)
    FillingDisk.writes_left = 1000
    await backup.restore(data.with_name("counted"), disk=FillingDisk())
    data.mkdir()
    for writes in range(1000 - FillingDisk.writes_left):
        FillingDisk.writes_left = writes
        with pytest.raises(OperationError, match=r"nothing was restored .*No space left"):
            await backup.restore(data, disk=FillingDisk())
        assert not list(data.iterdir())


async def test_no_broker_opens_the_directory_before_all_files_are_durable(
    backup: BuiltBackup, data: Path, tmp_path: Path
) -> None:
    killed = tmp_path / "killed"
    synced: set[str] = set()

    class WatchingDisk(UnsyncedDisk):
        def sync_path(self, path: str) -> None:
            synced.add(path)

        def replace_file(self, path: str, content: bytes, *, durable: bool) -> None:
            assert durable
            if b"cluster.id" in content:
                assert {str(found) for found in data.rglob("*") if found.name != ".lock"} <= synced
                shutil.copytree(data, killed)
            else:
                assert os.listdir(data) == [".lock"]
            super().replace_file(path, content, durable=durable)

    await small(backup)
    await backup.restore(data, disk=WatchingDisk())
    with pytest.raises(UnfinishedRestore, match="has not finished"):
        open_or_format(str(killed), node_id=1, disk=UnsyncedDisk(), rng=Random(0), now_ms=0)
    with pytest.raises(OperationError, match="has not finished"):
        await backup.restore(killed)
