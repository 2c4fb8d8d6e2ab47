"""Dead-letter topics: their records, their failures, and one that another broker leads."""

import pytest

from harness.share_delivery import work_queue
from harness.share_requests import ACCEPT, REJECT, RELEASE
from harness.tiering import FIRST_MS, TIERED, eventually, value_of
from ottla.client import ConfigResource
from ottla.model import TopicPartition
from ottla.records.batch import Codec
from ottla.records.builder import build_batch
from ottla.records.reader import Record, read_all_records
from ottla.wire.errors import KafkaError

pytestmark = pytest.mark.slow

DEAD = "dlq.orders"
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
COPIES = {"errors.deadletterqueue.topic.name": DEAD, "errors.deadletterqueue.copy.record.enable": "true"}
AUTO_CREATE = {"errors.deadletterqueue.auto.create.topics.enable": "true"}


def letters(node):
    partition = node.partitions.get(DEAD, 0)
    region = partition.log.read(0, 1 << 24, upper=partition.high_watermark, at_least_one=True)
    return [] if region is None else list(read_all_records(region.pread()))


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
        with pytest.raises(KafkaError, match=r"does not have errors\.deadletterqueue\.group\.enable"):
            await member.acknowledge((1, 1, REJECT))
        await member.acknowledge((2, 2, ACCEPT))
        assert await queue.stored() == (0, 1)
        assert queue.metric("pending_dead_letters") == 2
        assert letters(queue.leader) == []
        await queue.admin.alter_configs({ConfigResource("topic", DEAD): ENABLED})
        await queue.wait_stored(3)
        assert [letter.value for letter in letters(queue.leader)] == [value_of(0), value_of(1)]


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
