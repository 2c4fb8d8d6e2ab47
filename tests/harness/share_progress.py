"""A share group that stops half way through a topic, and a check of what it gets when it continues on another broker.

Raw requests make the acknowledgements exact: a client would prefetch and release records on its own.
"""

from contextlib import ExitStack, closing
from itertools import product
from random import Random

from harness import wire
from harness.processes import wait_until
from harness.share_requests import ACCEPT, REJECT, RELEASE, ShareRequests, partitions_of
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.wire.messages.streams_group_heartbeat_request import StreamsGroupHeartbeatRequest, Subtopology, Topology

GROUP, TOPIC, PARTITIONS = "workers", "jobs", 2
GROUP_SETTINGS = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "10"}
OUTCOMES = (ACCEPT, RELEASE, RELEASE, REJECT)
SECONDS = 90
Deliveries = dict[tuple[int, int], int]
"""The delivery count by partition and offset."""


class WorkQueue:
    """``pending`` has the records that are not done, with the count of their next delivery."""

    def __init__(self, node, rng: Random, *, saved: dict | None = None) -> None:
        """Create the topic and the group's settings on ``node``, unless the queue continues from ``saved``."""
        self.pending: Deliveries = {}
        self._rng = rng
        self._end_offset = 0
        if saved is not None:
            self.pending = {(partition, offset): count for partition, offset, count in saved["pending"]}
            self._end_offset = saved["end_offset"]
            return
        with Admin(node.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=PARTITIONS)
            assert not any(admin.alter_configs({ConfigResource("group", GROUP): GROUP_SETTINGS}).values())

    def saved(self) -> dict:
        """Return the progress as a JSON value."""
        return {"pending": [[*record, count] for record, count in self.pending.items()], "end_offset": self._end_offset}

    def work(self, node, *, leader=None) -> None:
        """Add records, check that a new member gets exactly the pending ones, and acknowledge them at random.

        ``node`` coordinates the group, and ``leader`` leads the topic if that is another broker.
        """
        self._produce(node, 20)
        with ExitStack() as stack:
            coordinator = stack.enter_context(closing(node.connect()))
            member = _Member(coordinator, stack.enter_context(closing((leader or node).connect())), self._rng)
            wait_until(member.join, seconds=SECONDS, what="an assignment", pause=0.1)
            delivered = member.fetch_through(self._end_offset - 1)
            assert delivered == self.pending
            # The first records are accepted, so that the start offset moves.
            chosen = {record: ACCEPT if record[1] < 3 else self._rng.choice(OUTCOMES) for record in sorted(delivered)}
            member.acknowledge_and_leave(chosen)
        self.pending = {record: count + 1 for record, count in delivered.items() if chosen[record] == RELEASE}

    def rewind(self, node) -> None:
        """Reset the group to the start of the topic."""
        starts = {TopicPartition(TOPIC, partition): 0 for partition in range(PARTITIONS)}
        with Admin(node.bootstrap) as admin:
            assert not any(admin.alter_share_group_offsets(GROUP, starts).values())
        self.pending = dict.fromkeys(product(range(PARTITIONS), range(self._end_offset)), 1)

    def _produce(self, node, count: int) -> None:
        with Producer(node.bootstrap) as producer:
            for partition in range(PARTITIONS):
                for offset in range(self._end_offset, self._end_offset + count):
                    producer.send(TOPIC, value=b"job", partition=partition)
                    self.pending[partition, offset] = 1
        self._end_offset += count


class _Member:
    def __init__(self, coordinator, leader, rng: Random) -> None:
        self._coordinator = coordinator
        self._leader = leader
        self._names = {"group_id": GROUP, "member_id": str(Uuid.random(rng))}
        self._requests = ShareRequests(**self._names, topic_id=topic_id_of(leader, TOPIC))
        self._member_epoch = 0

    def join(self) -> bool:
        wire.call(self._coordinator, FindCoordinatorRequest(key=GROUP), 3)
        request = ShareGroupHeartbeatRequest(
            **self._names, member_epoch=self._member_epoch, subscribed_topic_names=[TOPIC]
        )
        response = wire.call(self._coordinator, request, 1)
        if _is_retriable(response):
            return False
        self._member_epoch = response.member_epoch
        assigned = response.assignment.topic_partitions if response.assignment else []
        return sum(len(topic.partitions) for topic in assigned) == PARTITIONS

    def fetch_through(self, last_offset: int) -> Deliveries:
        delivered: Deliveries = {}

        def fetch() -> bool:
            response = wire.call(self._leader, self._requests.fetch(partitions=range(PARTITIONS), max_wait_ms=200), 1)
            assert not response.error_code, response
            for result in partitions_of(response):
                for acquired in result.acquired_records:
                    for offset in range(acquired.first_offset, acquired.last_offset + 1):
                        delivered[result.partition_index, offset] = acquired.delivery_count
            return all((index, last_offset) in delivered for index in range(PARTITIONS))

        wait_until(fetch, seconds=SECONDS, what="the last records")
        return delivered

    def acknowledge_and_leave(self, outcomes: dict[tuple[int, int], int]) -> None:
        for partition in range(PARTITIONS):
            verdicts = [
                (offset, offset, outcome) for (index, offset), outcome in outcomes.items() if index == partition
            ]
            response = wire.call(self._leader, self._requests.acknowledge(*verdicts, partition=partition), 1)
            assert [result.error_code for result in partitions_of(response)] == [0]
        leave = ShareGroupHeartbeatRequest(**self._names, member_epoch=-1)
        assert not wire.call(self._coordinator, leave, 1).error_code


def join_streams_group(node, group_id: str, member_id: str) -> None:
    """Let a member with a topology on ``TOPIC`` join a streams group."""
    request = StreamsGroupHeartbeatRequest(
        group_id=group_id,
        member_id=member_id,
        process_id=member_id,
        rebalance_timeout_ms=60_000,
        topology=Topology(subtopologies=[Subtopology(subtopology_id="0", source_topics=[TOPIC])]),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
        client_tags=[],
    )
    with closing(node.connect()) as connection:
        wait_until(lambda: not _is_retriable(wire.call(connection, request, 0)), seconds=SECONDS, what="the join")


def topic_id_of(connection, name: str) -> Uuid:
    """Wait until the broker knows a topic, and return its id."""
    request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=False)
    wait_until(lambda: not wire.call(connection, request, 12).topics[0].error_code, seconds=SECONDS, what=name)
    return wire.call(connection, request, 12).topics[0].topic_id


def _is_retriable(response) -> bool:
    """Return False after a success, and fail after an error that is not retriable."""
    assert not response.error_code or ErrorCode(response.error_code).retriable, response
    return bool(response.error_code)
