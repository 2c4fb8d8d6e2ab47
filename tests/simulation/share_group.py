"""A share group that consumes the topic of a run. Its workers accept, release, abandon and hold records.

The promises:
- Every record is delivered until a worker accepts it, and the group's lag ends at 0.
- A fetch that begins after an acknowledgement was confirmed never acquires that record.
"""

from __future__ import annotations

import asyncio
from itertools import count
from typing import Any

from chaos.history import Key, Value, read_record
from harness.raw import ProtocolFailure, read_batches
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.wire.messages.share_acknowledge_request import (
    AcknowledgementBatch,
    AcknowledgePartition,
    AcknowledgeTopic,
    ShareAcknowledgeRequest,
)
from ottla.wire.messages.share_fetch_request import FetchPartition, FetchTopic, ShareFetchRequest
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from simulation.clients import PAUSE_SECONDS, Client, Lost, Stage, Wire

GROUP = "queue"
MEMBERS = 3
SHARE_CONFIG = {
    "share.coordinator.state.topic.num.partitions": "2",
    "share.coordinator.snapshot.update.records.per.snapshot": "5",
    "group.share.min.record.lock.duration.ms": "1000",
    "group.share.record.lock.duration.ms": "3000",
    "group.share.min.heartbeat.interval.ms": "1000",
    "group.share.heartbeat.interval.ms": "1000",
    "group.share.min.session.timeout.ms": "6000",
    "group.share.session.timeout.ms": "6000",
    "group.share.max.delivery.count.limit": "25",
}
# Faults alone must not use up the delivery attempts of a record.
GROUP_CONFIG = {
    "share.auto.offset.reset": "earliest",
    "share.delivery.count.limit": "25",
    "share.partition.max.record.locks": "100",
}
GROUP_RESOURCE = 32
ACCEPT = 1
RELEASE = 2
RENEW = 4
REJOIN = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)
NEW_SESSION = (ErrorCode.SHARE_SESSION_NOT_FOUND, ErrorCode.INVALID_SHARE_SESSION_EPOCH, ErrorCode.UNKNOWN_TOPIC_ID)


class ShareGroup:
    """The clients of the group, and the records that they have accepted."""

    def __init__(self, stage: Stage) -> None:
        self.accepted: set[tuple[Key, Value]] = set()
        """An acknowledgement was sent, so it may have been stored."""
        self.confirmed_at: dict[tuple[Key, Value], int] = {}
        self.setup = Setup(stage, "share-setup", 0)
        self.audit = Audit(stage, self)
        members = [Member(stage, f"share-member-{number}") for number in range(MEMBERS)]
        workers = [Worker(self, member, key) for member in members for key in stage.history.header.keys]
        self.consumers: list[Client] = [*members, *workers]


class Setup(Client):
    """Sets the group's configuration."""

    def doing(self) -> str:
        return "configuring the share group"

    async def session(self, wire: Wire) -> None:
        configs = [AlterableConfig(name=name, value=value) for name, value in GROUP_CONFIG.items()]
        resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=GROUP, configs=configs)
        response = await wire.call(IncrementalAlterConfigsRequest(resources=[resource]), 1)
        _check("IncrementalAlterConfigs", response.responses[0].error_code)
        await asyncio.sleep(1)  # Every broker applies the change.
        self.enough = True


class CoordinatorClient(Client):
    async def connect(self) -> Wire:
        wire = await Wire.open(self.stage.sockets, self.dice.choice(self.stage.bootstrap))
        try:
            found = await wire.call(FindCoordinatorRequest(key=GROUP), 3)
        finally:
            wire.close()
        _check("FindCoordinator", found.error_code)
        return await Wire.open(self.stage.sockets, (found.host, found.port))


class Member(CoordinatorClient):
    """Sends the heartbeats of one member, and keeps its assignment."""

    def __init__(self, stage: Stage, name: str) -> None:
        super().__init__(stage, name, 0)
        self.assigned: dict[int, Uuid] = {}
        """The topic id, by partition."""
        self._epoch = 0

    def doing(self) -> str:
        return f"sending a heartbeat in epoch {self._epoch}"

    async def run(self) -> None:
        await asyncio.sleep(self.dice.uniform(0, 8))  # Faults can then hit the creation of the group.
        await super().run()

    async def session(self, wire: Wire) -> None:
        while not self.enough:
            request = ShareGroupHeartbeatRequest(group_id=GROUP, member_id=self.name, member_epoch=self._epoch)
            if self._epoch == 0:
                request.subscribed_topic_names = [self.place[0]]
            response = await wire.call(request, 1)
            if response.error_code in REJOIN:
                self._epoch = 0
                self.assigned = {}
                continue
            _check("ShareGroupHeartbeat", response.error_code)
            self._epoch = response.member_epoch
            if response.assignment is not None:
                rows = response.assignment.topic_partitions
                self.assigned = {index: row.topic_id for row in rows for index in row.partitions}
            await asyncio.sleep(response.heartbeat_interval_ms / 1000)


class Worker(Client):
    """Consumes one partition in its own share session, while the partition is assigned to its member."""

    def __init__(self, group: ShareGroup, member: Member, key: Key) -> None:
        super().__init__(member.stage, f"{member.name}-{key}", key)
        self._group = group
        self._member = member
        self._partition = self.place[1]
        self._epochs = count()

    def doing(self) -> str:
        return f"consuming {self.history.header.name(self.key)} in a share group"

    async def session(self, wire: Wire) -> None:
        self._epochs = count()
        held: dict[int, Value] = {}
        while not self.enough:
            topic_id = self._member.assigned.get(self._partition)
            if topic_id is None:
                await asyncio.sleep(PAUSE_SECONDS)
                continue
            if self.dice.random() < 0.02:
                await asyncio.sleep(self.dice.uniform(0, 8))  # A backlog forms, and the leader may change meanwhile.
            acquired = await self._fetch(wire, topic_id)
            await asyncio.sleep(self.dice.expovariate(1 / PAUSE_SECONDS))
            # A slow job stays locked while later ones complete.
            if held and self.dice.random() < 0.03:
                acquired = held | acquired
                held = {}
            elif held:
                await self._acknowledge(wire, topic_id, dict.fromkeys(held, RENEW), [])
            elif acquired and self.dice.random() < 0.05:
                held = dict([acquired.popitem()])
            # The lock of a record without an outcome expires.
            outcomes = {
                offset: self.dice.choices((ACCEPT, RELEASE), (9, 1))[0]
                for offset in acquired
                if self.dice.random() < 0.97
            }
            if outcomes:
                accepted = [(self.key, acquired[offset]) for offset in outcomes if outcomes[offset] == ACCEPT]
                await self._acknowledge(wire, topic_id, outcomes, accepted)

    async def _fetch(self, wire: Wire, topic_id: Uuid) -> dict[int, Value]:
        """Return the acquired records by offset."""
        began = self.history.now()
        request = ShareFetchRequest(
            group_id=GROUP,
            member_id=self.name,
            share_session_epoch=next(self._epochs),
            max_wait_ms=500,
            min_bytes=1,
            max_records=self.dice.choice((3, 50)),
            batch_size=10,
            share_acquire_mode=self.dice.randrange(2),
            topics=[FetchTopic(topic_id=topic_id, partitions=[FetchPartition(partition_index=self._partition)])],
        )
        acquired = {}
        for partition in _partitions("ShareFetch", await wire.call(request, 2)):
            _check("ShareFetch", partition.error_code)
            values = {record.offset: record.value for record in read_batches(bytes(partition.records or b""))}
            for span in partition.acquired_records:
                for offset in range(span.first_offset, span.last_offset + 1):
                    acquired[offset] = read_record(self.key, values[offset])
        for offset, value in acquired.items():
            if self._group.confirmed_at.get((self.key, value), began) < began:
                raise ProtocolFailure(f"offset {offset} was delivered again after its acknowledgement")
        return acquired

    async def _acknowledge(
        self, wire: Wire, topic_id: Uuid, outcomes: dict[int, int], accepted: list[tuple[Key, Value]]
    ) -> None:
        batches = [
            AcknowledgementBatch(first_offset=offset, last_offset=offset, acknowledge_types=[outcome])
            for offset, outcome in sorted(outcomes.items())
        ]
        wanted = AcknowledgePartition(partition_index=self._partition, acknowledgement_batches=batches)
        request = ShareAcknowledgeRequest(
            group_id=GROUP,
            member_id=self.name,
            share_session_epoch=next(self._epochs),
            is_renew_ack=RENEW in outcomes.values(),
            topics=[AcknowledgeTopic(topic_id=topic_id, partitions=[wanted])],
        )
        self._group.accepted.update(accepted)
        [partition] = _partitions("ShareAcknowledge", await wire.call(request, 2))
        if partition.error_code != ErrorCode.INVALID_RECORD_STATE:
            _check("ShareAcknowledge", partition.error_code)
            for record in accepted:
                self._group.confirmed_at.setdefault(record, self.history.now())


class Audit(CoordinatorClient):
    """Waits until the group has no lag, after the producers have ended. All their records must be accepted then."""

    def __init__(self, stage: Stage, group: ShareGroup) -> None:
        super().__init__(stage, "share-audit", 0)
        self._group = group

    def doing(self) -> str:
        return "checking the share group"

    async def session(self, wire: Wire) -> None:
        wanted = DescribeShareGroupOffsetsRequestGroup(group_id=GROUP, topics=None)
        [group] = (await wire.call(DescribeShareGroupOffsetsRequest(groups=[wanted]), 1)).groups
        _check("DescribeShareGroupOffsets", group.error_code)
        lags = [partition.lag for topic in group.topics for partition in topic.partitions]
        if lags != [0] * len(self.history.header.keys):
            await asyncio.sleep(1)
            return
        produced = {(key, value) for key, last in self.stage.values.items() for value in range(1, last + 1)}
        if skipped := produced - self._group.accepted:
            raise ProtocolFailure(f"the lag is 0, but {len(skipped)} records were never accepted: {min(skipped)}, ...")
        self.enough = True


def _partitions(api: str, response: Any) -> list[Any]:
    _check(api, response.error_code)
    return [partition for topic in response.responses for partition in topic.partitions]


def _check(api: str, code: int) -> None:
    if code in NEW_SESSION:
        raise Lost(ErrorCode(code).name)
    if code:
        raise ProtocolFailure(api, code)
