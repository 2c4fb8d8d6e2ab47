"""The rules of `ottla backup restore-topic`: the moment, schema ids, settings and group offsets."""

from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from ottla.backup.errors import BackupError
from ottla.backup.layout import PartitionState, Point, Sample, TopicOffsets, TopicState
from ottla.backup.topic_restore.groups import ClusterGroups, new_offset, read_groups
from ottla.backup.topic_restore.lost_records import lost_offsets
from ottla.backup.topic_restore.moments import TopicHistories
from ottla.backup.topic_restore.run import omissions_of_records
from ottla.backup.topic_restore.schema_ids import SchemaUsage
from ottla.backup.topic_restore.settings import source_settings
from ottla.backup.topic_restore.survey import PartitionSurvey
from ottla.client import GroupDescription, MemberDescription
from ottla.monitoring.jobs import RunningSink
from ottla.records.reader import Record
from ottla.sql.execution.engine import QUERY_PREFIX
from ottla.sql.other_servers import SERVERS_GROUP
from ottla.wire.errors import ErrorCode, KafkaError


def topic(name: str, topic_id: str = "first", records: int = 1, start: int = 5, **fields: Any) -> TopicState:
    partition = PartitionState(log_id=0, start_offset=start, cut_offset=start + records, end_offset=start + records)
    fields = {"configs": {}, "inherited_configs": {}, **fields}
    return TopicState(name=name, topic_id=topic_id, replication_factor=3, partitions=(partition,), **fields)


POINTS = [
    Point(moment_ms=1000, topics=(topic("deleted"), topic("emptied"), topic("replaced"))),
    Point(moment_ms=2000, topics=(topic("emptied"), topic("young"))),
    Point(moment_ms=3000, topics=(topic("emptied", records=0), topic("young"), topic("replaced", "second"))),
]


@pytest.mark.parametrize(
    ("names", "moment_ms"), [(["deleted"], 1000), (["emptied"], 2000), (["young"], 3000), (["young", "emptied"], 2000)]
)
def test_the_default_moment_is_the_last_with_records(names: list[str], moment_ms: int) -> None:
    chosen_ms, notices = TopicHistories(POINTS, names).newest_common_moment()
    assert chosen_ms == moment_ms
    assert bool(notices) == (moment_ms < 3000)


TRIMMED = PartitionState(log_id=1, start_offset=9, cut_offset=9, end_offset=9)


def sample(topic_id: str, *ends: int) -> Sample:
    listed = TopicOffsets(topic_id=topic_id, start_offsets=(0,) * len(ends), end_offsets=ends)
    return Sample(start_ms=1500, end_ms=1500, changes={"orders": listed})


@pytest.mark.parametrize(
    ("later", "samples", "lost"),
    [
        ((), (sample("first", 8), sample("first", 10, 3), sample("first", -1, 3)), 7),
        ((topic("orders", "second"),), (sample("first", 8), sample("second", 100)), 2),
        ((), (sample("first", 6),), 0),
        ((), (), 0),
        ((topic("orders", records=50),), (sample("first", 40),), 0),
        ((replace(topic("orders"), partitions=(TRIMMED,)),), (), 3),
    ],
    ids=["extended and deleted", "replaced", "idle and deleted", "without samples", "growing", "trimmed"],
)
def test_records_that_were_deleted_after_the_last_restore_point_are_counted(
    later: tuple[TopicState, ...], samples: tuple[Sample, ...], lost: int
) -> None:
    points = [Point(moment_ms=1000, topics=(topic("orders"),)), Point(moment_ms=2000, topics=later, samples=samples)]
    assert lost_offsets(points, 1000, topic("orders")) == lost
    assert lost_offsets(points, 2000, topic("orders")) == 0


def test_topics_without_a_common_moment_and_unknown_ones_are_refused() -> None:
    with pytest.raises(BackupError, match="young is in no restore point up to"):
        TopicHistories(POINTS, ["deleted", "young"]).newest_common_moment()
    with pytest.raises(BackupError, match="no restore point has typo"):
        TopicHistories(POINTS, ["young", "typo"])


def test_a_topic_that_has_replaced_another_names_the_moment_of_that_one() -> None:
    (notice,) = TopicHistories(POINTS, ["replaced"]).predecessor_notices("replaced", "second")
    assert "--at 1970-01-01T00:00:01.000Z" in notice


@pytest.mark.parametrize(("start", "records", "is_named"), [(7, 1, True), (6, 2, False), (7, 0, False)])
def test_a_topic_with_new_records_names_the_moment_before_it_was_emptied(
    start: int, records: int, *, is_named: bool
) -> None:
    states = [topic("busy", records=2), *[topic("busy", start=start, records=records)] * 2]
    points = [Point(moment_ms=1000 * number, topics=(state,)) for number, state in enumerate(states, 1)]
    notices = TopicHistories(points, ["busy"]).predecessor_notices("busy", "first")
    assert ["--at 1970-01-01T00:00:01.000Z" in notice for notice in notices] == [True] * is_named


@pytest.mark.parametrize(
    ("values", "has_subject", "expected"),
    [
        ([b"\0\0\0\0\1ab", None, b"\0\0\0\0\3ab"], False, [b"\0\0\0\0\x09ab", None, b"\0\0\0\0\3ab"]),
        ([b"\0\0\0\0\1ab", b"text"], True, [b"\0\0\0\0\x09ab", b"text"]),
        ([b"\0\0\0\0\1ab", b"\xff\xfe"], False, [b"\0\0\0\0\1ab", b"\xff\xfe"]),
        ([b"\0\0\0\0\1abc"], False, [b"\0\0\0\0\1abc"]),
    ],
    ids=["all have ids", "a subject proves ids", "other binary data", "longs"],
)
def test_only_schema_ids_are_rewritten(
    values: list[bytes | None], *, has_subject: bool, expected: list[bytes | None]
) -> None:
    records = [Record(0, 0, None, value) for value in values]
    usage = SchemaUsage("value", {1, 3}, has_subject=has_subject)
    usage.add(records)
    assert [usage.renamed(record, {1: 9}).value for record in records] == expected


def test_an_id_in_a_header_is_rewritten_and_the_payload_is_not() -> None:
    record = Record(0, 0, b"\0\0\0\0\1", None, (("__key_schema_id", b"\0\0\0\0\1\2\2"), ("other", None)))
    usage = SchemaUsage("key", {1}, has_subject=True)
    usage.add([record])
    assert usage.names == {1}
    assert usage.renamed(record, {1: 9}) == record._replace(
        headers=(("__key_schema_id", b"\0\0\0\0\x09\2\2"), ("other", None))
    )


def test_settings_follow_the_source_for_records_and_the_cluster_for_replicas() -> None:
    source = topic(
        "orders",
        configs={"min.insync.replicas": "2", "segment.ms": "5", "leader.replication.throttled.replicas": "0:1"},
        inherited_configs={"retention.ms": "-1", "flush.ms": "1"},
    )
    inherited = {"retention.ms": "1000", "max.message.bytes": "1048588", "cleanup.policy": "compact"}
    settings, (notice,) = source_settings(source, inherited=inherited, own={"retention.bytes": "1"}, replicas=1)
    assert settings == {"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete", "segment.ms": "5"}
    assert "min.insync.replicas=2" in notice


def test_payload_validation_follows_the_setting_that_it_needs() -> None:
    """If a cluster refuses any setting, the restore offers them one by one."""
    mode, switch = "ottla.schema.validation", "confluent.value.schema.validation"
    source = topic("orders", configs={mode: "payload", switch: "true"})
    settings, _ = source_settings(source, inherited={}, own={}, replicas=1)
    assert list(settings) == [switch, mode]


@pytest.mark.parametrize(
    ("current", "stored", "restored", "trusts_current", "expected"),
    [
        (None, 12, range(0), False, 1),
        (None, 99, range(0), False, 3),
        (14, 10, range(20, 20), True, 22),
        (500, None, range(0), False, 0),
        (2, 10, range(2), False, None),
        (20, 10, range(20, 23), True, None),
    ],
    ids=["in a gap", "at the end", "further than in the backup", "stale", "reads already", "perhaps moved already"],
)
def test_a_group_continues_at_its_first_unconsumed_record(
    current: int | None, stored: int | None, restored: range, *, trusts_current: bool, expected: int | None
) -> None:
    survey = PartitionSurvey(len(restored), [offset for offset in (current, stored) if offset is not None])
    survey.add([Record(offset, 0, None, None) for offset in (10, 13)], 0)
    survey.add([Record(14, 0, None, None)], 0)
    assert (
        new_offset(current=current, stored=stored, restored=restored, survey=survey, trusts_current=trusts_current)
        == expected
    )


@pytest.mark.parametrize("has_server", [True, False])
def test_a_failed_query_counts_as_running_while_its_server_runs(*, has_server: bool) -> None:
    member = MemberDescription(member_id="m", instance_id=None, client_id="c", host="h")
    servers = GroupDescription(
        group_id=SERVERS_GROUP, type="classic", state="", assignor="", coordinator=1, members=(member,) * has_server
    )
    query = f"{QUERY_PREFIX}CTAS_TOTALS_1"
    groups = ClusterGroups({SERVERS_GROUP: servers}, {})
    assert groups.readers("orders", [query, "billing"]) == [query] * has_server


def test_a_sink_counts_as_running_unless_connect_says_otherwise() -> None:
    former = ["connect-by-pattern", "connect-stopped", "billing"]
    sinks = [RunningSink(group="connect-by-pattern", topics=()), RunningSink(group="new", topics=("orders",))]
    assert ClusterGroups({}, {}, sinks=sinks).readers("orders", former) == ["connect-by-pattern", "new"]
    assert ClusterGroups({}, {}, sinks=None).readers("orders", former) == ["connect-by-pattern", "connect-stopped"]


def test_a_sink_reads_a_topic_that_its_pattern_selects_although_it_has_no_offsets() -> None:
    patterns = {"all": ".*", "prefix": "order", "invalid": "("}
    sinks = [RunningSink(group=group, topics=(), pattern=pattern) for group, pattern in patterns.items()]
    assert ClusterGroups({}, {}, sinks=sinks).readers("orders", []) == ["all"]


async def test_a_group_that_cannot_be_described_is_named_unless_it_is_gone() -> None:
    errors = {"billing": ErrorCode.COORDINATOR_NOT_AVAILABLE, "deleted": ErrorCode.GROUP_ID_NOT_FOUND}
    admin = AsyncMock()
    admin.list_groups.return_value = [Mock(group_id=name) for name in errors]
    admin.describe_groups.return_value = {name: KafkaError(code) for name, code in errors.items()}
    (notice,) = (await read_groups(admin, ["orders"])).notices()
    assert notice.startswith("the group billing cannot be described")


def test_only_the_omissions_about_records_are_repeated() -> None:
    transactions = "The brokers cannot list transactions, so a transaction that was committing may be incomplete."
    users = "SCRAM credentials cannot be read. Create these users again: ann."
    assert omissions_of_records([users, transactions]) == [transactions]


@pytest.mark.parametrize("times", [1, 2], ids=["time window", "session"])
@pytest.mark.parametrize(("number", "size", "schema_id"), [(20_000_000, 8, 1), (1, 4, 256)])
def test_a_windowed_number_is_not_given_a_new_schema_id(number: int, size: int, schema_id: int, times: int) -> None:
    key = number.to_bytes(size) + (1_767_225_600_000).to_bytes(8) * times
    record = Record(offset=0, timestamp=0, key=key, value=None, headers=())
    usage = SchemaUsage("key", {schema_id}, has_subject=False)
    usage.add([record])
    assert usage.renamed(record, {schema_id: 7}) == record
    assert not usage.names


@pytest.mark.parametrize(
    ("keys", "ambiguous"),
    [
        ([b"\0\0\0\0\1\4de"], {1}),
        ([b"\0\0\0\0\1\4de" + (1_767_225_600_000).to_bytes(8)], {1}),
        ([b"\0\0\0\0\1\2d", b"text"], {1}),
        ([b"\0\0\0\0\1\2d"], set()),
        ([(7).to_bytes(8), (1_767_225_600_000).to_bytes(8)], set()),
    ],
    ids=["eight bytes", "eight bytes and a window", "beside other data", "certain", "numbers without a registered id"],
)
def test_a_registered_id_that_is_left_in_doubt_is_reported(keys: list[bytes], ambiguous: set[int]) -> None:
    usage = SchemaUsage("key", {1}, has_subject=False)
    usage.add(Record(0, 0, key, None) for key in keys)
    assert usage.ambiguous_ids == ambiguous
