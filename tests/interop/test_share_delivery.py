"""confluent-kafka's ShareConsumer gets exactly the records of a plain consumer, on generated logs.

The logs have interleaved transactions, and are compacted or tiered. Two members accept, release and reject at random.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from random import Random

import pytest
from confluent_kafka import AcknowledgeType, Consumer, KafkaError, ShareConsumer, TopicPartition

from harness import seeds
from harness.clusters import OttlaNode
from harness.processes import wait_until
from harness.tiering import QUICK, TIERED
from ottla.client import ConfigResource
from ottla.client.sync import Admin, Producer

PARTITIONS = 2
DELIVERY_LIMIT = 3
TOPICS = {
    "plain": {},
    "compacted": {"cleanup.policy": "compact", "internal.segment.bytes": "2000", "min.cleanable.dirty.ratio": "0"},
    "tiered": {**TIERED, "internal.segment.bytes": "2000"},
}
Place = tuple[int, int]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OttlaNode]:
    directory = tmp_path_factory.mktemp("shares")
    config = {
        **QUICK,
        "ottla.remote.storage.url": (directory / "bucket").as_uri(),
        "log.cleaner.backoff.ms": "100",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
        "share.coordinator.state.topic.num.partitions": "1",
    }
    node = OttlaNode(directory / "data", config=config)
    try:
        node.start()
        yield node
    finally:
        node.kill()


def write_transactions(bootstrap: str, topic: str, rng: Random) -> None:
    with ExitStack() as stack:
        writers = [stack.enter_context(Producer(bootstrap, transactional_id=f"{topic}-{n}")) for n in range(2)]
        for writer in writers:
            writer.begin_transaction()
        for _ in range(80):
            writer = rng.choice(writers)
            for _ in range(rng.randint(1, 12)):
                writer.send(topic, rng.randbytes(30), key=b"%d" % rng.randrange(150))
            writer.flush()
            if rng.random() < 0.4:
                rng.choice((writer.commit_transaction, writer.commit_transaction, writer.abort_transaction))()
                writer.begin_transaction()
        for writer in writers:
            writer.commit_transaction()


def read_plainly(bootstrap: str, topic: str, isolation: str) -> list:
    settings = {"group.id": "plain", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    messages, ended = [], set()
    with Consumer({"bootstrap.servers": bootstrap, "isolation.level": isolation, **settings}) as consumer:
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
        while len(ended) < PARTITIONS:
            message = consumer.poll(60)
            if message.error() is None:
                messages.append(message)
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF
                ended.add(message.partition())
    return messages


def is_settled(node: OttlaNode, kind: str, topic: str, partition: int) -> bool:
    """Return True if all markers are written, and all closed segments are compacted or uploaded."""
    with Admin(node.bootstrap) as admin:
        if any(not transaction.state.startswith(("Complete", "Empty")) for transaction in admin.list_transactions()):
            return False
    bases = sorted(int(path.stem) for path in node.data.glob(f"{topic}-{partition}/*.log"))
    if kind == "compacted":
        checkpoint = node.data / "cleaner-offset-checkpoint"
        return checkpoint.exists() and f"{topic} {partition} {bases[-1]}\n" in checkpoint.read_text()
    return len(bases) == 1


@pytest.mark.parametrize(
    ("kind", "isolation"),
    [("plain", "read_uncommitted"), ("compacted", "read_committed"), ("tiered", "read_committed")],
)
def test_every_record_is_delivered_until_it_is_accepted_or_a_dead_letter(node, topic, kind, isolation):
    rng = Random(seeds.seed())
    group, dead = f"{topic}-workers", f"dlq.{topic}"
    with Admin(node.bootstrap) as admin, ExitStack() as stack:
        admin.create_topic(topic, partitions=PARTITIONS, config=TOPICS[kind])
        admin.create_topic(dead, partitions=PARTITIONS, config={"errors.deadletterqueue.group.enable": "true"})
        settings = {
            "share.auto.offset.reset": "earliest",
            "share.isolation.level": isolation,
            "share.delivery.count.limit": str(DELIVERY_LIMIT),
            "share.partition.max.record.locks": "100",
            "errors.deadletterqueue.topic.name": dead,
            "errors.deadletterqueue.copy.record.enable": "true",
        }
        assert not any(admin.alter_configs({ConfigResource("group", group): settings}).values())
        write_transactions(node.bootstrap, topic, rng)
        wait_until(lambda: all(is_settled(node, kind, topic, n) for n in range(PARTITIONS)), seconds=120, what=kind)
        values = {(m.partition(), m.offset()): m.value() for m in read_plainly(node.bootstrap, topic, isolation)}
        assert len(values) > 100
        plans = {place: plan(rng) for place in sorted(values)}
        client = {"share.acknowledgement.mode": "explicit", "max.poll.records": 20, "fetch.wait.max.ms": 10}
        client |= {"bootstrap.servers": node.bootstrap, "group.id": group}
        members = [stack.enter_context(ShareConsumer(client)) for _ in range(2)]
        for member in members:
            member.subscribe([topic])
        deliveries: Counter[Place] = Counter()

        def work() -> bool:
            for member in members:
                while messages := member.poll(0.02):
                    for message in messages:
                        place = message.partition(), message.offset()
                        assert (message.value(), message.delivery_count()) == (values[place], deliveries[place] + 1)
                        member.acknowledge(message, plans[place][deliveries[place]])
                        deliveries[place] += 1
                    assert not any(member.commit_sync().values())
            return [offset.lag for offset in admin.share_group_offsets(group).values()] == [0] * PARTITIONS

        wait_until(work, seconds=120, what="the end of the lag")
    assert deliveries == {place: len(verdicts) for place, verdicts in plans.items()}
    letters = defaultdict(list)
    for letter in read_plainly(node.bootstrap, dead, isolation):
        letters[letter.partition(), int(dict(letter.headers())["__dlq.errors.offset"])].append(letter.value())
    assert letters == {place: [values[place]] for place in plans if plans[place][-1] != AcknowledgeType.ACCEPT}


def plan(rng: Random) -> list[AcknowledgeType]:
    """Return the verdicts for the deliveries of one record."""
    (releases,) = rng.choices(range(DELIVERY_LIMIT + 1), (30, 4, 1, 1))
    last = AcknowledgeType.REJECT if rng.random() < 0.1 else AcknowledgeType.ACCEPT
    return ([AcknowledgeType.RELEASE] * releases + [last])[:DELIVERY_LIMIT]
