"""One cluster of both kinds: brokers of Ottla beside brokers of Apache Kafka."""

from __future__ import annotations

import pytest

from harness.apache_brokers import bootstrap, make_brokers, make_ottla_broker, move_topics
from harness.clusters import java
from harness.exact_copy import COPY, SOURCE, ExactCopy
from harness.processes import wait_until
from ottla.storage.file_names import FILLER

pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")

PARTITIONS = 2
CONFIG = {
    "offsets.topic.num.partitions": str(PARTITIONS),
    "transaction.state.log.num.partitions": str(PARTITIONS),
    "transaction.state.log.min.isr": "1",  # Either kind may create the topic, and one of the two brokers is killed.
    "num.partitions": str(PARTITIONS),
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "500",
}
ELECTION = ("--election-type", "preferred", "--all-topic-partitions")
TOPICS = (SOURCE, COPY, "__consumer_offsets", "__transaction_state")


def topics(node) -> dict[str, list]:
    """Return the partitions of each topic, as ``node`` knows them."""
    from confluent_kafka.admin import AdminClient

    known = AdminClient({"bootstrap.servers": node.bootstrap}).list_topics(timeout=10).topics
    return {name: list(known[name].partitions.values()) for name in TOPICS}


def leaders(node) -> dict[str, set[int]]:
    return {name: {one.leader for one in partitions} for name, partitions in topics(node).items()}


def elect_preferred(node, replicas: dict[str, list[list[int]]]) -> None:
    """Let the first replicas lead, with Apache Kafka's tool."""
    elected = java("org.apache.kafka.tools.LeaderElectionCommand", *ELECTION, "--bootstrap-server", node.bootstrap)
    assert elected.returncode == 0, elected.stdout + elected.stderr
    preferred = {name: {brokers[0] for brokers in lists} for name, lists in replicas.items()}
    wait_until(lambda: leaders(node) == preferred, seconds=30, what="the preferred leaders", pause=0.2)


def has_full_isr(node) -> bool:
    return all(set(one.isrs) == {1, 11} for partitions in topics(node).values() for one in partitions)


def log_of(node, partition: str) -> bytes:
    """Return the records of a partition as they are on the disk, without the free space at the end."""
    segments = sorted((node.data / partition).glob("*.log"))
    # Replicas on one host flush, so Ottla's active segment ends with free space for the next flushes.
    return b"".join(path.read_bytes() for path in segments).rstrip(b"\0" + FILLER)


@pytest.fixture
def brokers(apache_kafka, tmp_path):
    """Node 1 is a controller and broker of Apache Kafka, node 11 a broker of Ottla."""
    (apache,) = make_brokers(tmp_path, 1, config=CONFIG)
    ottla = make_ottla_broker(tmp_path, apache, node_id=11, config=CONFIG)
    try:
        apache.start()
        ottla.start()
        yield apache, ottla
        assert ottla.stop() == 0
    finally:
        ottla.kill()
        apache.kill()


def test_everything_moves_to_ottla_and_back_under_load(brokers, tmp_path):
    """All data and all coordinators: groups and transactions go on with the state that the other broker has written."""
    apache, ottla = brokers
    with ExactCopy(bootstrap(brokers)) as load:
        load.wait_progress()
        for owner in (1, 11, 1):
            move_topics(apache, {name: [[owner]] * PARTITIONS for name in TOPICS}, tmp_path / "moves.json")
            assert leaders(apache) == leaders(ottla) == {name: {owner} for name in TOPICS}
            load.wait_progress()
        load.finish()


def test_both_kinds_lead_and_follow_each_other(brokers, tmp_path):
    apache, ottla = brokers
    with ExactCopy(bootstrap(brokers)) as load:
        load.wait_progress()
        # The group's coordinator is not killed. If it is, librdkafka's send_offsets_to_transaction may wait for that
        # broker for ever, whatever its timeout is.
        replicas = {name: [[1, 11], [11, 1]] for name in TOPICS} | {"__consumer_offsets": [[1, 11], [1, 11]]}
        move_topics(apache, replicas, tmp_path / "moves.json")
        elect_preferred(apache, replicas)
        load.wait_progress()
        ottla.kill()
        load.wait_progress()
        ottla.start()
        wait_until(lambda: has_full_isr(apache), seconds=60, what="the broker to catch up")
        elect_preferred(apache, replicas)
        load.wait_progress()
        load.finish()
    wait_until(lambda: has_full_isr(apache), seconds=60, what="the followers to catch up")
    for partition in ("orders-0", "orders-1", "copies-0", "copies-1"):
        assert log_of(apache, partition) == log_of(ottla, partition) != b""
