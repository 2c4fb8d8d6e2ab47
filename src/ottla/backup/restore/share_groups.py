"""The records of the restored share groups: their state and their partitions, without members. Pure.

All epochs begin anew. The source's leader epoch could fence the leader of a restored log that ends before that epoch.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from ottla.backup.cut.share_groups import ShareProgress
from ottla.backup.restore.logs import KeyValue
from ottla.groups.records import MessageRecord
from ottla.groups.records import encode_record as encode_group_record
from ottla.model import Uuid
from ottla.model.partitioning import partition_for
from ottla.shares.coordinator.keys import state_partition
from ottla.shares.coordinator.records import UNSET, ShareRecord, ShareSnapshot, encode_record
from ottla.shares.state import COMPLETE_COUNT_MAX, DeliveryState, SharePartitionKey
from ottla.wire.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.wire.messages.share_group_metadata_value import ShareGroupMetadataValue
from ottla.wire.messages.share_group_state_partition_metadata_key import ShareGroupStatePartitionMetadataKey
from ottla.wire.messages.share_group_state_partition_metadata_value import (
    ShareGroupStatePartitionMetadataValue,
    TopicPartitionsInfo,
)

GROUP_EPOCH: Final = 1
_COMPLETE: Final = (DeliveryState.ACKNOWLEDGED, DeliveryState.ARCHIVED)


class ShareGroups:
    """The share groups that consume restored topics. ``topic_ids`` has the new ids by name."""

    def __init__(self, progress: Iterable[ShareProgress], topic_ids: Mapping[str, Uuid]) -> None:
        self._topic_ids = topic_ids
        self._groups: dict[str, list[ShareProgress]] = defaultdict(list)
        for share in progress:
            if share.partition.topic in topic_ids:
                self._groups[share.group_id].append(share)

    def __len__(self) -> int:
        return len(self._groups)

    @property
    def group_ids(self) -> Collection[str]:
        return self._groups.keys()

    def state_records(self, partitions: int, now_ms: int) -> list[list[KeyValue]]:
        """Return the records for each partition of ``__share_group_state``."""
        records: list[list[KeyValue]] = [[] for _ in range(partitions)]
        for group_id, shares in self._groups.items():
            for share in shares:
                key = SharePartitionKey(group_id, self._topic_ids[share.partition.topic], share.partition.partition)
                record = ShareRecord(key, _snapshot(share, now_ms))
                records[state_partition(key, partitions)].append(encode_record(record))
        return records

    def group_records(self, partitions: int) -> list[list[KeyValue]]:
        """Return the records for ``__consumer_offsets``. Without them, the first member would reset the state."""
        records: list[list[KeyValue]] = [[] for _ in range(partitions)]
        for group_id, shares in self._groups.items():
            group = MessageRecord(ShareGroupMetadataKey(group_id=group_id), ShareGroupMetadataValue(epoch=GROUP_EPOCH))
            initialized = MessageRecord(
                ShareGroupStatePartitionMetadataKey(group_id=group_id),
                ShareGroupStatePartitionMetadataValue(initialized_topics=self._topics_of(shares)),
            )
            records[partition_for(group_id, partitions)] += map(encode_group_record, (group, initialized))
        return records

    def _topics_of(self, shares: Iterable[ShareProgress]) -> list[TopicPartitionsInfo]:
        indexes: dict[str, list[int]] = defaultdict(list)
        for share in shares:
            indexes[share.partition.topic].append(share.partition.partition)
        return [
            TopicPartitionsInfo(topic_id=self._topic_ids[name], topic_name=name, partitions=partitions)
            for name, partitions in indexes.items()
        ]


def _snapshot(share: ShareProgress, now_ms: int) -> ShareSnapshot:
    complete = sum(batch.last_offset - batch.first_offset + 1 for batch in share.batches if batch.state in _COMPLETE)
    return ShareSnapshot(
        start_offset=share.start_offset,
        delivery_complete_count=UNSET if share.start_offset == UNSET else min(complete, COMPLETE_COUNT_MAX),
        create_timestamp=now_ms,
        write_timestamp=now_ms,
        batches=share.batches,
        losses=share.losses,
    )
