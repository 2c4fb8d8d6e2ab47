"""The share partitions that this broker leads. One is loaded by its first fetch, and unloaded when it is idle."""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from msgspec import Struct

from ottla.broker.replicas.partition import Partition
from ottla.broker.shares.delivery.parts import DeliveryParts
from ottla.broker.shares.delivery.share_partition import SharePartition
from ottla.config.groups.share import ShareGroupConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ConfigResource, ResourceType
from ottla.runtime.futures import coalesced
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError

IDLE_SECONDS: Final = 60.0

type MayRead = Callable[[str], bool] | None
"""Authorizes a topic. None if the broker has no authorizer."""


class _Group(Struct):
    config: ShareGroupConfig
    partitions: dict[SharePartitionKey, SharePartition] = {}


class LedPartitions:
    def __init__(self, parts: DeliveryParts) -> None:
        self._parts = parts
        self._groups: dict[str, _Group] = {}
        self._is_closed = False
        parts.node.supervisor.spawn(self._unload_idle(), name="idle share partitions")

    def __iter__(self) -> Iterator[SharePartition]:
        return iter([led for group in self._groups.values() for led in group.partitions.values()])

    def of_group(self, group_id: str) -> list[SharePartition]:
        group = self._groups.get(group_id)
        return [] if group is None else list(group.partitions.values())

    def config(self, group_id: str) -> ShareGroupConfig:
        group = self._groups.get(group_id)
        return self._resolve_config(group_id) if group is None else group.config

    def get(self, key: SharePartitionKey) -> SharePartition | None:
        group = self._groups.get(key.group_id)
        return None if group is None else group.partitions.get(key)

    def require(self, key: SharePartitionKey, may_read: MayRead) -> SharePartition:
        """Return a share partition for a member's request. Raises ``KafkaError`` if it cannot be served here."""
        partition = self._serving(key, may_read)
        led = self.get(key)
        if led is not None and not led.is_current:
            self._unload(led)
            # The requests that have just failed may have loaded it again.
            led = self.get(key)
        if led is None:
            group = self._groups.setdefault(key.group_id, _Group(self.config(key.group_id)))
            led = group.partitions[key] = SharePartition(key, partition, group.config, self._parts)
        led.was_used = True
        return led

    def on_image(self, delta: ImageDelta) -> None:
        if delta.topics or delta.deleted_topics:
            for led in self:
                if not led.is_current:
                    self._unload(led)
        broker_changed = any(resource.type == ResourceType.BROKER for resource in delta.changed_configs)
        for group_id, group in self._groups.items():
            if broker_changed or ConfigResource(ResourceType.GROUP, group_id) in delta.changed_configs:
                group.config = self._resolve_config(group_id)
                for led in group.partitions.values():
                    led.set_config(group.config)

    def close(self) -> None:
        self._is_closed = True
        for led in self:
            self._unload(led)

    def _serving(self, key: SharePartitionKey, may_read: MayRead) -> Partition:
        partitions = self._parts.node.partitions
        topic = partitions.topic_name(key.topic_id)
        if may_read is not None and not may_read(topic):
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        if self._is_closed:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "The broker is stopping.")
        partition = partitions.get(topic, key.partition)
        partition.require_serving()
        return partition

    def _resolve_config(self, group_id: str) -> ShareGroupConfig:
        node = self._parts.node
        overrides = node.partitions.image.config(ConfigResource(ResourceType.GROUP, group_id))
        return ShareGroupConfig.resolve(node.config().groups.properties, overrides)

    def _unload(self, led: SharePartition) -> None:
        key = led.key
        if self.get(key) is not led:
            return
        group = self._groups[key.group_id]
        del group.partitions[key]
        if not group.partitions:
            del self._groups[key.group_id]
        if key.topic_id in self._parts.node.partitions.image.topics_by_id:
            led.close(KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "The leader epoch of the partition has ended."))
        else:
            led.close(KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The topic has been deleted."))

    async def _unload_idle(self) -> None:
        while True:
            await asyncio.sleep(coalesced(IDLE_SECONDS))
            for led in self:
                if led.was_used:
                    led.was_used = False
                elif led.is_idle or not led.is_current:
                    self._unload(led)
                else:
                    # Dead letters are retried without a member, but not after their group has been deleted.
                    led.stored.check()
