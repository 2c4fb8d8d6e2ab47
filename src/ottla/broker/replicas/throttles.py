"""Throttle the copying of partitions to replicas that are not in sync (KIP-73).

The brokers have the rates (``leader.replication.throttled.rate``, ``follower...``), the topics have the lists of
throttled replicas. The bytes of all throttled replicas count, but a leader never throttles one that the high watermark
waits for: producers with acks=all do not notice a throttle.

The continuous balancer has a quota of its own, on the follower, for the replicas that it moves there. Only the bytes
that shorten a replica's lag count, so a move also ends if producers write faster than that rate.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ottla.broker.replicas.partition import Partition
from ottla.config.broker import ReplicationConfig
from ottla.model import TopicPartition
from ottla.model.incoming_replicas import parse_incoming
from ottla.replication.throttle import Throttle, is_throttled
from ottla.runtime.clock import Clock

if TYPE_CHECKING:
    from ottla.broker.replicas.fetch import FetchedPartition, FetchPass


class ReplicationThrottles:
    """The quotas of this broker as leader and as follower."""

    def __init__(self, *, node_id: int, config: ReplicationConfig, clock: Clock) -> None:
        self._node_id = node_id
        self._clock = clock
        self._leader, self._follower, self._balancer = (
            Throttle(samples=config.quota_samples, sample_ms=config.quota_sample_ms) for _ in range(3)
        )
        self._incoming: dict[TopicPartition, tuple[int, int] | None] = {}
        """The balancer's replicas, each with its end offset, and the high watermark up to which the leader's new
        offsets have been set off against copied ones."""
        self.set_config(config)

    def set_config(self, config: ReplicationConfig) -> None:
        """Apply the present rates."""
        self._leader.bytes_per_second_max = config.leader_bytes_per_second_max
        self._follower.bytes_per_second_max = config.follower_bytes_per_second_max
        self._balancer.bytes_per_second_max = config.balancer_bytes_per_second_max
        keys = (replica.partition for replica in parse_incoming(config.balancer_replicas))
        self._incoming = {key: self._incoming.get(key) for key in keys}

    # -- as leader ---------------------------------------------------------------------------------------------------

    def of_follower(self, replica_id: int) -> "Callable[[Partition, FetchedPartition], None] | None":
        """Return the function that takes records out of the answer to a follower, or None if there is no limit."""
        return partial(self._withhold, replica_id) if self._leader.is_active else None

    def _withhold(self, replica_id: int, partition: Partition, fetched: "FetchedPartition") -> None:
        listed = partition.log.config.leader_replication_throttled_replicas
        if not is_throttled(listed, partition.topic_partition, self._node_id):
            return
        fetched.throttled = True
        if not partition.require_leader().waits_for(replica_id) and self._leader.is_used_up(self._now_ms()):
            fetched.release()

    def record_sent(self, result: "FetchPass") -> None:
        """Count an answer to a follower."""
        if self._leader.is_active and (size := sum(one.size for one in result.partitions if one.throttled)):
            self._leader.record(size, self._now_ms())

    # -- as follower -------------------------------------------------------------------------------------------------

    @property
    def hold_back(self) -> bool:
        """True if this broker leaves throttled partitions out of its fetches now, unless they are in sync."""
        return self._is_follower_quota_used() or self._is_balancer_quota_used()

    def holds_back(self, partition: Partition) -> bool:
        """Return True if the partition has a quota on this follower that is used up."""
        if partition.topic_partition in self._incoming and self._is_balancer_quota_used():
            return True
        return self._is_listed(partition) and self._is_follower_quota_used()

    def record_copied(self, partition: Partition, size: int, high_watermark: int) -> None:
        """Count the records that this follower has fetched. ``high_watermark`` is the leader's."""
        if self._follower.is_active and self._is_listed(partition):
            self._follower.record(size, self._now_ms())
        if self._incoming and partition.topic_partition in self._incoming:
            end_offset = partition.log.log_end_offset
            previous = self._incoming[partition.topic_partition]
            exempt_until = high_watermark
            if previous is not None:
                copied = max(0, end_offset - previous[0])
                exempt = min(copied, max(0, high_watermark - previous[1]))
                exempt_until = previous[1] + exempt
                size -= size * exempt // max(copied, 1)
            self._incoming[partition.topic_partition] = end_offset, exempt_until
            self._balancer.record(size, self._now_ms())

    def _is_listed(self, partition: Partition) -> bool:
        listed = partition.log.config.follower_replication_throttled_replicas
        return is_throttled(listed, partition.topic_partition, self._node_id)

    def _is_follower_quota_used(self) -> bool:
        return self._follower.is_active and self._follower.is_used_up(self._now_ms())

    def _is_balancer_quota_used(self) -> bool:
        return bool(self._incoming) and self._balancer.is_used_up(self._now_ms())

    def _now_ms(self) -> float:
        return self._clock.monotonic() * 1000
