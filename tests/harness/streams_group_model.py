"""A shard with one streams group and its log, without a broker; stream threads for it; and random topologies."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any

from harness.group_topics import FakeTopics
from ottla.groups.commands import CommitOffsets, OffsetToCommit
from ottla.groups.records import decode_record, encode_record
from ottla.groups.settings import GroupSettings
from ottla.groups.shard import GroupShard
from ottla.groups.streams.commands import StreamsHeartbeat, StreamsHeartbeatResult, Topology
from ottla.groups.streams.tasks import NO_TASKS, Tasks
from ottla.model import Uuid
from ottla.wire.errors import KafkaError
from ottla.wire.messages.streams_group_member_metadata_value import Endpoint
from ottla.wire.messages.streams_group_topology_value import CopartitionGroup, Subtopology, TopicInfo

GROUP = "app"
REBALANCE_TIMEOUT_MS = 30_000


def random_topology(random: Random, sources: Sequence[str], prefix: str, *, size: int, joins: float = 0) -> Topology:
    """Return an acyclic topology in which each topic has one reader. `joins`: the share of copartitioned inputs."""
    unread = list(sources)
    random.shuffle(unread)
    subtopologies: list[Subtopology] = []
    for number in random.sample(range(size), size):
        new = Subtopology(subtopology_id=str(number))
        for index in range(random.randint(1, 2)):
            if unread and (not subtopologies or random.random() < 0.4):
                new.source_topics.append(unread.pop())
            elif subtopologies:
                topic = TopicInfo(name=f"{prefix}-{number}-{index}", partitions=random.choice([0] * 9 + [2]))
                new.repartition_source_topics.append(topic)
                for writer in random.sample(subtopologies, min(len(subtopologies), random.randint(1, 2))):
                    writer.repartition_sink_topics.append(topic.name)
        if random.random() < 0.6:
            new.state_changelog_topics.append(TopicInfo(name=f"{prefix}-{number}-changelog"))
        if random.random() < joins:
            joined = CopartitionGroup(
                source_topics=list(range(len(new.source_topics))),
                repartition_source_topics=list(range(len(new.repartition_source_topics))),
            )
            new.copartition_groups.append(joined)
        subtopologies.append(new)
    return Topology(subtopologies=subtopologies)


class Coordinator:
    """Drives a shard as the broker does. While `is_log_failing`, no record can be appended."""

    def __init__(self, topics: Mapping[str, int], properties: Mapping[str, str] | None = None) -> None:
        self.now_ms = 1_000_000
        self.is_log_failing = False
        self.settings = GroupSettings(properties=properties or {})
        self.topics = FakeTopics()
        self.log: list[tuple[bytes, bytes | None]] = []
        self._random = Random(7)
        self.reload()
        for name, partitions in topics.items():
            self.put_topic(name, partitions)

    def put_topic(self, name: str, partitions: int) -> None:
        self.topics.put(name, partitions)
        self.shard.see_topics(self.topics, [name])

    def reload(self) -> None:
        self.shard = GroupShard(settings=self.settings, random=self._random)
        self.shard.see_topics(self.topics, ())
        for offset, (key, value) in enumerate(self.log):
            self.shard.apply(decode_record(key, value), offset)
        self.shard.on_loaded(self.now_ms)

    def compact(self, end: int) -> None:
        """Keep the last record of each key before `end`, unless it is a tombstone."""
        last = {key: offset for offset, (key, _) in enumerate(self.log[:end])}
        self.log[:end] = [self.log[offset] for offset in sorted(last.values()) if self.log[offset][1] is not None]

    def carry_out(self, decision: Any) -> Any:
        """Return the response, or None if its records could not be written."""
        if self.is_log_failing and decision.records:
            self.shard.on_append_failed(decision.records, self.now_ms)
            return None
        for record in decision.records:
            self.shard.apply(record, len(self.log))
            self.log.append(encode_record(record))
        return decision.response

    def wait(self, duration_ms: int) -> None:
        self.now_ms += duration_ms
        while self.shard.next_deadline() <= self.now_ms:
            self.carry_out(self.shard.on_deadline(self.now_ms))

    def heartbeat(self, command: StreamsHeartbeat) -> StreamsHeartbeatResult | None:
        result = self.carry_out(self.shard.streams.heartbeat(command, self.now_ms))
        for topic in result.missing_topics if result else ():
            self.put_topic(topic.name, topic.partitions)
        return result

    def commit(self, thread: Thread, topic: str, partition: int) -> bool:
        """Return True if the thread may commit an offset with the epoch that it knows."""
        offsets = ((topic, Uuid.ZERO, (OffsetToCommit(partition=partition, offset=1),)),)
        command = CommitOffsets(
            group_id=GROUP, topics=offsets, member_id=thread.member_id, generation_or_epoch=thread.epoch
        )
        try:
            self.carry_out(self.shard.commit_offsets(command, self.now_ms))
        except KafkaError:
            return False
        return True

    def described(self) -> Any:
        return self.shard.streams.describe(GROUP).response

    def members(self) -> dict[str, Any]:
        if GROUP not in self.shard.streams.groups:
            return {}
        return {member.member_id: member for member in self.described().members}


@dataclass
class Thread:
    """A member. It starts new tasks at once, and closes those that it loses in `revoke`."""

    coordinator: Coordinator
    topology: Topology
    member_id: str
    process_id: str
    instance_id: str | None = None
    epoch: int = 0
    assigned: Tasks = NO_TASKS
    running: Tasks = NO_TASKS
    reported: Tasks | None = None
    endpoints_epoch: int = 0
    endpoints: list[Any] = field(default_factory=list)

    def heartbeat(self, *, loses_response: bool = False, **fields: Any) -> StreamsHeartbeatResult | None:
        """Like Java's client, report the tasks only if they have changed or the last request has failed."""
        if self.epoch == 0:
            fields |= {
                "topology": self.topology,
                "process_id": self.process_id,
                "endpoint": Endpoint(host=self.process_id),
                "rebalance_timeout_ms": REBALANCE_TIMEOUT_MS,
            }
        owned = None if self.reported == self.running else self.running
        self.reported = None
        result = self._send(self.epoch, owned=owned, endpoints_epoch=self.endpoints_epoch, **fields)
        if result is None or loses_response:
            return None
        self.reported = self.running
        self.epoch = result.member_epoch
        self.endpoints_epoch = result.endpoints_epoch
        if result.endpoints is not None:
            self.endpoints = list(result.endpoints)
        if result.assignment is not None:
            self.assigned = result.assignment
            active = self.running.active | self.assigned.active
            self.running = Tasks(active=active, standby=(self.running.standby | self.assigned.standby) - active)
        return result

    def revoke(self) -> None:
        self.running = self.assigned

    def abandon_tasks(self) -> None:
        self.epoch = 0
        self.assigned = self.running = NO_TASKS
        self.reported = None

    def leave(self) -> None:
        self.abandon_tasks()
        self._send(-1 if self.instance_id is None else -2)

    def _send(self, epoch: int, **fields: Any) -> StreamsHeartbeatResult | None:
        identity = {"group_id": GROUP, "member_id": self.member_id, "instance_id": self.instance_id}
        return self.coordinator.heartbeat(StreamsHeartbeat(member_epoch=epoch, **identity, **fields))
