"""Write the markers that end a transaction, and repeat that until all partitions have them.

``LocalMarkers`` does the work of WriteTxnMarkers on this broker, whether the coordinator runs in this process or
elsewhere. A ``MarkerChannel`` leads to one broker. ``MarkerSender`` sends a marker to the leaders of all partitions.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cache
from typing import Protocol

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.machine_driver import MarkerErrors, ProducerMarker
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.metadata.image import NO_LEADER, ClusterImage
from ottla.model import TopicPartition
from ottla.model.backoff import backoff_delay
from ottla.model.internal_topics import CONSUMER_OFFSETS
from ottla.runtime.clock import Clock
from ottla.runtime.futures import wait_or_cancel
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

RETRY_SECONDS_MIN = 0.05
RETRY_SECONDS_MAX = 1.0

GONE = frozenset((ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, ErrorCode.UNSUPPORTED_VERSION))
"""With these errors the partition never accepts a marker. The transaction ends without it."""
RETRIABLE = frozenset(
    (
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.KAFKA_STORAGE_ERROR,
    )
)
_NOT_HERE = frozenset(
    (ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR)
)


class MarkerChannel(Protocol):
    """Sends markers to one broker."""

    async def write(self, marker: ProducerMarker, partitions: Sequence[TopicPartition], /) -> MarkerErrors: ...


class LocalMarkers(Struct, frozen=True, kw_only=True):
    """Writes markers to partitions that this broker leads."""

    partitions: Partitions
    groups: GroupCoordinator
    clock: Clock
    timeout_seconds: float

    async def write(self, marker: ProducerMarker, partitions: Sequence[TopicPartition]) -> MarkerErrors:
        """Append a marker to each partition and wait until all are acknowledged. All appends happen before the first
        await."""
        errors: MarkerErrors = {}
        waiting: dict[TopicPartition, asyncio.Future[None]] = {}
        for key in partitions:
            try:
                partition = self.partitions.get(*key)
                acknowledged = partition.wait_acknowledged(self._append(key, partition, marker))
            except KafkaError as error:
                errors[key] = ErrorCode.NOT_LEADER_OR_FOLLOWER if error.code in _NOT_HERE else error.code
                continue
            if acknowledged is None:
                errors[key] = ErrorCode.NONE
            else:
                waiting[key] = acknowledged
        await wait_or_cancel(waiting.values(), self.timeout_seconds)
        errors |= {key: _outcome(acknowledged) for key, acknowledged in waiting.items()}
        return {key: errors[key] for key in partitions}

    def _append(self, key: TopicPartition, partition: Partition, marker: ProducerMarker) -> int:
        if key.topic == CONSUMER_OFFSETS:
            return self.groups.end_transaction(key.partition, marker)
        return partition.append_marker(marker, self.clock.now_ms()).last_offset


class MarkerSender(Struct, frozen=True, kw_only=True):
    """``channels`` has the channel to this broker. ``others`` returns the channel to another broker; a cluster of one
    broker needs none."""

    image: Callable[[], ClusterImage]
    channels: Mapping[int, MarkerChannel]
    others: Callable[[int], MarkerChannel] | None = None

    async def send(
        self, marker: ProducerMarker, partitions: Sequence[TopicPartition], wanted: Callable[[], bool]
    ) -> bool:
        """Write the marker to every partition. Return False if it is no longer ``wanted`` or was finally refused.

        A deleted partition needs no marker.
        """
        missing = list(partitions)
        failures = 0
        while wanted():
            by_leader = self._by_leader(missing)
            outcomes = await asyncio.gather(
                *(self._write(node_id, marker, keys) for node_id, keys in by_leader.items())
            )
            errors = {key: code for outcome in outcomes for key, code in outcome.items()}
            refused = {key: code for key, code in errors.items() if code not in _SETTLED and code not in RETRIABLE}
            if refused:
                log.error("transaction marker refused", producer_id=marker.producer_id, partitions=refused)
                return False
            missing = [key for key, code in errors.items() if code in RETRIABLE]
            if not missing:
                return True
            log.info("transaction markers are sent again", producer_id=marker.producer_id, partitions=missing)
            await asyncio.sleep(backoff_delay(failures, initial=RETRY_SECONDS_MIN, longest=RETRY_SECONDS_MAX))
            failures += 1
        return False

    def _by_leader(self, partitions: Sequence[TopicPartition]) -> dict[int, list[TopicPartition]]:
        image = self.image()
        found: dict[int, list[TopicPartition]] = {}
        for key in partitions:
            partition = image.partition(*key)
            if partition is not None:
                found.setdefault(partition.leader, []).append(key)
        return found

    def _write(
        self, node_id: int, marker: ProducerMarker, partitions: Sequence[TopicPartition]
    ) -> Awaitable[MarkerErrors]:
        channel = self.channels.get(node_id)
        if channel is None and self.others is not None and node_id != NO_LEADER:
            channel = self.others(node_id)
        return _refuse_all(partitions) if channel is None else channel.write(marker, partitions)


_SETTLED = GONE | {ErrorCode.NONE}


def remote_markers(brokers: BrokerChannel, supervisor: Supervisor) -> Callable[[int], MarkerChannel]:
    """Return the function for the channel to another broker."""

    @cache
    def channel(node_id: int) -> MarkerChannel:
        # A cluster of one broker does not need this module.
        from ottla.broker.coordinators.transaction.remote_markers import RemoteMarkers  # noqa: PLC0415

        return RemoteMarkers(node_id, brokers, supervisor)

    return channel


async def _refuse_all(partitions: Sequence[TopicPartition]) -> MarkerErrors:
    return dict.fromkeys(partitions, ErrorCode.NOT_LEADER_OR_FOLLOWER)


def _outcome(acknowledged: "asyncio.Future[None]") -> ErrorCode:
    if acknowledged.cancelled():
        return ErrorCode.REQUEST_TIMED_OUT
    error = acknowledged.exception()
    return error.code if isinstance(error, KafkaError) else ErrorCode.NONE
