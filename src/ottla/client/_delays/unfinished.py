"""The moves that movers have begun and not committed: finds their copies, and keeps those from being deleted."""

import asyncio
from collections.abc import Mapping
from contextlib import aclosing
from typing import Final

from ottla.client._admin.groups import group_offsets
from ottla.client._admin.topics import list_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._consumer.consumer import Consumer
from ottla.client._errors import UnknownTopicError
from ottla.model import TopicPartition
from ottla.model.delay_moves import Move, decode_move, origin_among, origin_prefix
from ottla.model.delays import DELAY_PARTITIONS, delay_topic
from ottla.wire.errors import KafkaError

SEARCH_SECONDS: Final = 2.0
"""The length of one step of a search. Between two, the mover polls and moves its other levels."""
SEARCH_BYTES: Final = 1024 * 1024


class CopySearch:
    """Reads what the destinations of an unfinished move have gained since it began.

    That may be a queue's whole backlog, but only the origins of the move's own records are kept.
    """

    def __init__(self, cluster: Cluster, target: str, level: int, *, committed: int, move: Move) -> None:
        self.origins: set[bytes] = set()
        self._cluster = cluster
        self._target = target
        self._move = move
        self._prefix = origin_prefix(delay_topic(target), level)
        self._offsets = range(committed, move.stop)
        self._unread: dict[TopicPartition, range] | None = None

    async def advance(self) -> bool:
        """Read for a while. Return True when all copies are in ``origins``. Raises ``KafkaError``."""
        if self._unread is None:
            self._unread = await self._tails()
        if not self._unread:
            return True
        now = asyncio.get_running_loop().time
        consumer: Consumer[bytes, bytes] = Consumer(
            **self._cluster.client_options, isolation_level="read_uncommitted", prefetch_bytes=SEARCH_BYTES
        )
        async with consumer, aclosing(consumer.read_ranges(dict(self._unread), skip_deleted=True)) as batches:
            deadline = now() + SEARCH_SECONDS
            async for batch in batches:
                found = (origin_among(headers, self._prefix, self._offsets) for headers in batch.headers)
                self.origins.update(filter(None, found))
                partition = TopicPartition(batch.topic, batch.partition)
                self._unread[partition] = range(batch.next_offset, self._unread[partition].stop)
                if now() >= deadline:
                    self._unread = {partition: offsets for partition, offsets in self._unread.items() if offsets}
                    return False
        return True

    async def _tails(self) -> dict[TopicPartition, range]:
        name = delay_topic(self._target)
        starts = {TopicPartition(name, level): offset for level, offset in self._move.levels.items()}
        for number in await self._target_partitions():
            if (start := self._move.target_start(number)) is not None:
                starts[TopicPartition(self._target, number)] = start
        # Up to the log's end: a copy that waits for its replicas is not yet below the high watermark.
        ends = await list_offsets(self._cluster, dict.fromkeys(starts, "latest"), read_committed=False, log_end=True)
        tails = {}
        for partition, end in ends.items():
            if isinstance(end, KafkaError):
                raise end
            if starts[partition] < end.offset:
                tails[partition] = range(starts[partition], end.offset)
        return tails

    async def _target_partitions(self) -> list[int]:
        await self._cluster.refresh([self._target])
        try:
            return list((await self._cluster.topic(self._target, seconds=SEARCH_SECONDS)).partitions)
        except UnknownTopicError:
            return []


async def deletable(cluster: Cluster, target: str, wanted: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """Lower the offsets for a deletion in ``target`` or its delay topic, so that the copies of unfinished moves stay.

    A move that begins later writes its copies after ``wanted``. Raises ``KafkaError``.
    """
    name = delay_topic(target)
    levels = [TopicPartition(name, level) for level in range(DELAY_PARTITIONS)]
    offsets = dict(wanted)
    for committed in (await group_offsets(cluster, name, levels, require_stable=False)).values():
        if isinstance(committed, KafkaError):
            raise committed
        if (move := decode_move(committed.metadata)) is None:
            continue
        for partition, offset in offsets.items():
            number = partition.partition
            start = move.levels.get(number) if partition.topic == name else move.target_start(number)
            if start is not None:
                offsets[partition] = min(offset, start)
    return offsets
