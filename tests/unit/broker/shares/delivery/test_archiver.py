"""Dead-letter topics: their records, their failures, and one that another broker leads."""

import re
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.share_delivery import GROUP, work_queue
from harness.share_requests import ACCEPT, REJECT, RELEASE
from harness.tiering import FIRST_MS, TIERED, TOPIC, eventually, value_of
from ottla.client import Acl, ConfigResource
from ottla.model import TopicPartition
from ottla.records.batch import Codec
from ottla.records.builder import build_batch
from ottla.records.reader import Record, read_all_records
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.alter_configs_request import AlterableConfig, AlterConfigsRequest, AlterConfigsResource

pytestmark = pytest.mark.slow

DEAD = "dlq.orders"
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
COPIES = {"errors.deadletterqueue.topic.name": DEAD, "errors.deadletterqueue.copy.record.enable": "true"}
TOPIC_NAME = "errors.deadletterqueue.topic.name"
AUTHOR = "ottla.deadletterqueue.author"
SETTINGS = ConfigResource("group", GROUP)
RESOURCES = (("group", GROUP), ("topic", TOPIC))
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
AUTO_CREATE = {"errors.deadletterqueue.auto.create.topics.enable": "true"}


def letters(node):
    partition = node.partitions.get(DEAD, 0)
    found = []
    while len(found) < partition.high_watermark:
        region = partition.log.read(len(found), 1 << 24, upper=partition.high_watermark, at_least_one=True)
        found += read_all_records(region.pread())
    return found


def fact(letter, name):
    (value,) = (value for key, value in letter.headers if key == f"__dlq.errors.{name}")
    return value.decode()


async def test_copies_are_split_by_the_size_limit_and_an_oversized_one_says_so(tmp_path):
    async with work_queue(tmp_path, COPIES) as queue:
        await queue.admin.create_topic(DEAD, config={**ENABLED, "max.message.bytes": "1000"})
        headers = (("trace", b"1"), ("__dlq.errors.offset", b"of an earlier round"))
        records = [Record(n, FIRST_MS, b"key", bytes(2000) if n == 7 else value_of(n), headers) for n in range(20)]
        await queue.cluster.produce(build_batch(records, codec=Codec.GZIP))
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, 0, ACCEPT), (1, 19, REJECT))
        written = letters(queue.leader)
        assert [int(fact(letter, "offset")) for letter in written] == list(range(1, 20))
        assert "max.message.bytes" in fact(written.pop(6), "copy.omitted")
        for letter in written:
            assert (letter.key, letter.value) == (b"key", value_of(int(fact(letter, "offset"))))
            assert letter.headers[0] == ("trace", b"1")
        assert await queue.stored() == (20, 0)
        assert queue.metric("dead_letters_total") == 19


async def test_a_rejection_says_why_it_is_not_confirmed_and_its_record_waits_for_the_topic(tmp_path):
    async with work_queue(tmp_path, COPIES) as queue:
        await queue.produce(3)
        member = await queue.member()
        await member.fetch()
        with pytest.raises(KafkaError, match=f"{DEAD} cannot be written: it does not exist"):
            await member.acknowledge((0, 0, REJECT))
        await queue.admin.create_topic(DEAD)
        await eventually(lambda: "does not have" in queue.led.dead_letter_error)
        with pytest.raises(KafkaError, match=r"does not have errors\.deadletterqueue\.group\.enable"):
            await member.acknowledge((1, 1, REJECT))
        await member.acknowledge((2, 2, ACCEPT))
        assert await queue.stored() == (0, 1)
        assert queue.metric("pending_dead_letters") == 2
        assert letters(queue.leader) == []
        await queue.admin.alter_configs({ConfigResource("topic", DEAD): ENABLED})
        await queue.wait_stored(3)
        assert [letter.value for letter in letters(queue.leader)] == [value_of(0), value_of(1)]


async def test_records_are_delivered_while_more_dead_letters_wait_than_can_be_locked(tmp_path: Path) -> None:
    async with work_queue(tmp_path, {**COPIES, "share.partition.max.record.locks": "100"}) as queue:
        await queue.produce(100, 100, 100)
        member = await queue.member()
        for first in (0, 100, 200):
            assert await member.fetch() == [(first, first + 99, 1)]
            with pytest.raises(KafkaError, match="cannot be written"):
                await member.acknowledge((first, first + 59, REJECT), (first + 60, first + 99, ACCEPT))
        assert await queue.stored() == (0, 120)
        await queue.admin.create_topic(DEAD, config=ENABLED)
        await queue.wait_stored(300)
        assert len(letters(queue.leader)) == 180


async def test_without_a_topic_the_log_and_the_stored_state_name_the_records(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with work_queue(tmp_path, {"share.delivery.count.limit": "2"}) as queue:
        await queue.produce(41)
        member = await queue.member()
        await member.fetch()
        for offset in range(0, 40, 2):
            await member.acknowledge((offset, offset, REJECT), (offset + 1, offset + 1, ACCEPT))
        await member.fetch((40, 40, RELEASE))
        await member.acknowledge((40, 40, RELEASE))
        await queue.restart()
        assert (await queue.persister.read_summary(queue.key)).losses.offsets == tuple(range(22, 41, 2))
    lines = re.findall(rf"given up records.* topic={TOPIC} partition=0 offsets=(\S+) .*cause=(.*)", caplog.text)
    assert sorted(int(offset) for offsets, _ in lines for offset in offsets.split(",")) == list(range(0, 41, 2))
    assert [offsets for offsets, cause in lines if "delivery limit" in cause] == ["40"]


async def test_removing_the_setting_archives_the_waiting_records(tmp_path):
    async with work_queue(tmp_path, COPIES) as queue:
        await queue.produce(1)
        member = await queue.member()
        await member.fetch()
        with pytest.raises(KafkaError):
            await member.acknowledge((0, 0, REJECT))
        await queue.configure(dict.fromkeys(COPIES))
        await queue.wait_stored(1)


async def test_a_pending_dead_letter_survives_a_restart_and_is_copied_from_remote_storage(tmp_path):
    async with work_queue(tmp_path, {**COPIES, "share.delivery.count.limit": "2"}, topic=TIERED) as queue:
        await queue.cluster.fill(0, 12)
        await queue.cluster.wait_tiered()
        member = await queue.member()
        for count in (1, 2):
            assert await member.fetch(max_records=1) == [(0, 0, count)]
            await member.acknowledge((0, 0, RELEASE))
        assert queue.metric("exhausted_records_total") == 1
        queue.cluster.settings.update(AUTO_CREATE)
        await queue.restart()
        assert await (await queue.member()).fetch(max_records=1) == [(1, 1, 1)]
        await queue.wait_stored(1)
        (letter,) = letters(queue.leader)
        assert (letter.value, fact(letter, "delivery.count")) == (value_of(0), "2")
        assert "delivery count" in fact(letter, "message")


async def test_another_broker_leads_the_dead_letter_topic(tmp_path):
    async with work_queue(tmp_path, COPIES, nodes=2) as queue:
        (other,) = set(queue.cluster.nodes) - {queue.cluster.leader_id()}
        await queue.admin.create_topic(DEAD, replication_factor=2, config=ENABLED)
        await queue.admin.alter_reassignments({TopicPartition(DEAD, 0): [other]})
        await eventually(lambda: getattr(queue.leader.partitions.image.partition(DEAD, 0), "replicas", ()) == (other,))
        await queue.produce(2)
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((1, 1, REJECT))
        assert [letter.value for letter in letters(queue.cluster.nodes[other])] == [value_of(1)]


@pytest.mark.parametrize("name", ["orders-failed", "dlq.no such name"])
async def test_a_name_that_can_never_work_is_refused(tmp_path: Path, name: str) -> None:
    async with work_queue(tmp_path) as queue:
        (error,) = (await queue.admin.alter_configs({SETTINGS: {TOPIC_NAME: name}})).values()
        assert f"{name} cannot be a dead-letter topic" in str(error)


@pytest.mark.parametrize("nodes", [1, 2])
async def test_only_the_copies_that_the_topic_refuses_are_omitted(tmp_path: Path, nodes: int) -> None:
    rng = Random(seeds.seed())
    sizes = [rng.choice((10, 10, 3000)) for _ in range(30)]
    async with work_queue(tmp_path, COPIES, nodes=nodes) as queue:
        # The broker's batches fit max.message.bytes, so only the append itself finds the large records.
        config = {**ENABLED, "internal.segment.bytes": "2000"}
        await queue.admin.create_topic(DEAD, replication_factor=nodes, config=config)
        leader = max(queue.cluster.nodes, key=lambda node_id: node_id != queue.cluster.leader_id())
        await queue.admin.alter_reassignments({TopicPartition(DEAD, 0): [leader]})
        await eventually(lambda: getattr(queue.leader.partitions.image.partition(DEAD, 0), "replicas", ()) == (leader,))
        await queue.cluster.produce(
            build_batch([Record(n, FIRST_MS, b"k", bytes(size), ()) for n, size in enumerate(sizes)])
        )
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, len(sizes) - 1, REJECT))
        written = letters(queue.cluster.nodes[leader])
        assert [int(fact(letter, "offset")) for letter in written] == list(range(len(sizes)))
        assert [letter.value for letter in written] == [bytes(10) if size == 10 else None for size in sizes]
        assert "has refused the record" in fact(written[sizes.index(3000)], "copy.omitted")


async def test_settings_without_an_author_need_write_of_each_user_that_could_have_made_them(tmp_path: Path) -> None:
    async with work_queue(tmp_path, COPIES) as queue:
        await queue.admin.create_topic(DEAD, config=ENABLED)
        await queue.produce(2)
        queue.cluster.settings.update(AUTHORIZER | {"super.users": "User:ANONYMOUS"})
        await queue.restart()
        await queue.admin.create_acls([Acl("group", GROUP, "User:worker", "read")])
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, 0, REJECT))
        await queue.admin.create_acls([Acl(*resource, "User:billing", "all") for resource in RESOURCES])
        with pytest.raises(KafkaError, match=f"a user who may have set {TOPIC_NAME} needs Write"):
            await member.acknowledge((1, 1, REJECT))
        assert len(letters(queue.leader)) == 1
        await queue.configure({TOPIC_NAME: DEAD})
        await queue.wait_stored(2)
        assert len(letters(queue.leader)) == 2


async def test_the_old_api_needs_write_too_and_records_the_author(tmp_path: Path) -> None:
    async with work_queue(tmp_path, broker=AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}) as queue:
        await queue.admin.create_acls([Acl("topic", "dlq.sales", "User:sales", "write")])
        peer = (await queue.member()).peer
        for name, code in (("dlq.sales", ErrorCode.TOPIC_AUTHORIZATION_FAILED), (DEAD, ErrorCode.NONE)):
            configs = [
                AlterableConfig(name=TOPIC_NAME, value=f" {name}"),
                AlterableConfig(name=AUTHOR, value="User:sales from *"),
            ]
            resource = AlterConfigsResource(resource_type=32, resource_name=GROUP, configs=configs)
            response = await peer.request(ApiKey.ALTER_CONFIGS, AlterConfigsRequest(resources=[resource]))
            assert response.responses[0].error_code == code

        async def author() -> str | None:
            described = (await queue.admin.describe_configs([SETTINGS]))[SETTINGS]
            return next((entry.value for entry in described if entry.name == AUTHOR), None)

        assert await author() == "User:ANONYMOUS from 127.0.0.1"
        for value in ("User:sales from *", None):
            assert "cannot be changed" in str(await queue.admin.alter_configs({SETTINGS: {AUTHOR: value}}))
        await queue.configure({TOPIC_NAME: None})
        assert await author() is None
