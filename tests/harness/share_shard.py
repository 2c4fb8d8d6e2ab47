"""A group shard with its log, its topics and a clock, for tests of share groups."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Any

from harness.group_topics import FakeTopics
from ottla.groups.group import ShardDecision
from ottla.groups.records import decode_record, encode_record
from ottla.groups.settings import GroupSettings
from ottla.groups.shard import GroupShard
from ottla.groups.share.commands import ShareHeartbeat, ShareHeartbeatResult
from ottla.wire.errors import ErrorCode, KafkaError

GROUP = "g"


class ShareShard:
    def __init__(self) -> None:
        self.now_ms = 1_000
        self.topics = FakeTopics()
        self.log: list[tuple[bytes, bytes | None]] = []
        self.append_fails = False
        self.shard = self.replay(self.log)

    def replay(self, log: Iterable[tuple[bytes, bytes | None]]) -> GroupShard:
        shard = GroupShard(settings=GroupSettings(), random=Random(0))
        shard.see_topics(self.topics, ())
        for offset, (key, value) in enumerate(log):
            record = decode_record(key, value)
            assert record is not None
            shard.apply(record, offset)
        assert not shard.on_loaded(self.now_ms).records
        return shard

    def carry_out(self, decision: ShardDecision) -> Any:
        """Write and apply the records, and return the response."""
        if decision.records and self.append_fails:
            assert not self.shard.on_append_failed(decision.records, self.now_ms).records
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        for record in decision.records:
            self.shard.apply(record, len(self.log))
            self.log.append(encode_record(record))
        return decision.response

    def heartbeat(self, member_id: str, epoch: int, topics: tuple[str, ...] | None = None) -> ShareHeartbeatResult:
        command = ShareHeartbeat(group_id=GROUP, member_id=member_id, member_epoch=epoch, topics=topics)
        return self.carry_out(self.shard.share.heartbeat(command, self.now_ms))

    def put_topic(self, name: str, partitions: int) -> None:
        self.topics.put(name, partitions)
        self.shard.see_topics(self.topics, [name])

    def delete_topic(self, name: str) -> None:
        topic = self.topics.named(name)
        if topic is not None:
            self.topics.remove(name)
            self.shard.see_topics(self.topics, [name])
            self.carry_out(self.shard.delete_topics([(name, topic.topic_id)]))

    def wait(self, milliseconds: int) -> None:
        self.now_ms += milliseconds
        while (deadline := self.shard.next_deadline()) is not None and deadline <= self.now_ms:
            self.carry_out(self.shard.on_deadline(self.now_ms))
