"""A worker's part in delayed jobs: it moves them, stores its own retries, and receives the group's due retries.

No member subscribes to a retry topic. Kafka's assignor would count its partition like one of the queue, and give some
members nothing else. Every worker fetches it unassigned instead, which a partition leader allows.

Invariant: no retry reaches the retry topic before the group has a stored start offset there, because
``share.auto.offset.reset=latest`` would skip it.
"""

import asyncio
import time
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Final, Self

from msgspec.structs import replace

from ottla.client._admin.delay_topics import ensure_delay_topic, ensure_retry_topic, require_mover_rights
from ottla.client._admin.routing import only
from ottla.client._admin.share_groups import ShareGroupOffset, share_group_offsets
from ottla.client._admin.topics import delete_records, list_offsets
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import is_retriable
from ottla.client._delays.mover import DELETE_SECONDS, Mover, moving_producer
from ottla.client._delays.retries import send_retry
from ottla.client._delays.unfinished import deletable
from ottla.client._delays.watch import DENIED_SECONDS, Work, deliver_delayed, watch_delay_topics
from ottla.client._errors import ConfigError
from ottla.client._probe.shares import read_losses
from ottla.client._producer.producer import Producer
from ottla.client._share.fetcher import ShareFetcher
from ottla.client._share.membership import ShareMembership
from ottla.client._share.records import ShareRecord
from ottla.model import TopicPartition, Uuid
from ottla.model.delay_moves import without_origin
from ottla.model.delays import RETRY_HEADER, retry_topic, unwrap_retry
from ottla.runtime.backoff import Backoff
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

GIVEN_UP_KEPT_MS: Final = 7 * 86_400_000
"""Kafka's default retention. The finished retries behind one that was given up are kept with it, hence a limit."""
_EMPTY: Final = ((RETRY_HEADER, None),)
"""The headers of a record that is no job. Acknowledging it makes Apache Kafka store the group's start offset."""


class DelayedJobs:
    """Use it as ``async with DelayedJobs(fetcher)`` around one run of a worker."""

    def __init__(self, fetcher: ShareFetcher) -> None:
        self._fetcher = fetcher
        self._cluster = fetcher.cluster
        self._group_id = fetcher.settings.group_id
        self._producer: Producer | None = None
        self._preparing = asyncio.Lock()
        self._prepared: set[str] = set()
        self._refused_until: dict[str, float] = {}
        """By topic. A topic stays in it from the first refusal to the next stored retry."""
        self._watching: asyncio.Task[None]

    async def __aenter__(self) -> Self:
        work: dict[str, Work] = {}
        for topic in self._fetcher.settings.topics:
            work[topic] = partial(deliver_delayed, self._cluster, topic)
            work[retry_topic(self._group_id, topic)] = partial(self._receive_retries, topic)
        self._watching = Supervisor().spawn(watch_delay_topics(self._cluster, work), name="delay topics")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._watching.cancel()
        try:
            await asyncio.wait([self._watching])
        finally:
            if self._producer is not None:
                await self._producer.close(flush=False)

    async def store_retry(
        self, job: ShareRecord[bytes, bytes], *, delay_ms: float, attempts: int = 0, tries: int = 0, crashes: int = 0
    ) -> bool:
        """Store a job, not deserialized, so that the group gets it again after the delay. Return True if it is stored.

        After False, it may be stored nevertheless. The reason is logged once.
        """
        now = asyncio.get_running_loop().time
        try:
            async with self._preparing:
                if now() < self._refused_until.get(job.topic, 0.0):
                    return False
                producer = await self._prepare(job.topic)
            receipt = await send_retry(
                producer, self._group_id, job, delay_ms=delay_ms, attempts=attempts, tries=tries, crashes=crashes
            )
            await receipt
        except (ConnectionError, KafkaError, ConfigError) as error:
            if job.topic not in self._refused_until:
                logger.warning(
                    "share group %s: cannot store retries of %s: %s. Failed jobs wait in the worker, with their locks",
                    *(self._group_id, job.topic, error),
                )
            is_outage = not isinstance(error, ConfigError) and is_retriable(error)
            self._refused_until[job.topic] = now() + (1.0 if is_outage else DENIED_SECONDS)
            self._prepared.discard(job.topic)
            return False
        self._refused_until.pop(job.topic, None)
        return True

    async def _prepare(self, topic: str) -> Producer:
        if topic not in self._prepared:
            name = retry_topic(self._group_id, topic)
            # A retry that no worker may deliver would wait for ever. The rights show only for topics that exist.
            await require_mover_rights(self._cluster, name)
            await ensure_delay_topic(self._cluster, await ensure_retry_topic(self._cluster, name, topic))
            await require_mover_rights(self._cluster, name)
            self._prepared.add(topic)
        if self._producer is None:
            producer = moving_producer(self._cluster)
            await producer.start()
            self._producer = producer
        return self._producer

    async def _receive_retries(self, topic: str) -> None:
        """Fetch the due retries of a topic's jobs, and move those that wait, until the task is cancelled."""
        name = retry_topic(self._group_id, topic)
        partition = TopicPartition(name, 0)
        await require_mover_rights(self._cluster, name)
        topic_id = (await ensure_retry_topic(self._cluster, name, topic)).topic_id
        if await self._start_offset(partition) is None:
            await self._initialize(name)
        self._fetcher.add_source(name, topic_id, partial(_unwrapped, topic))
        try:
            async with moving_producer(self._cluster) as producer, asyncio.TaskGroup() as group:
                await self._fix_start_offset(producer, partition)
                mover = Mover(self._cluster, producer, name)
                group.create_task(mover.run(), name=f"mover of {name}")
                await self._delete_finished(partition)
        finally:
            self._fetcher.remove_source(name)

    async def _initialize(self, name: str) -> None:
        """Make the coordinator create the group's state for a topic. It does so only for a member that subscribes."""
        member_id = str(Uuid.random(self._cluster.rng))
        settings = replace(self._fetcher.settings, member_id=member_id, topics=(name,))
        assignments: list[bool] = []
        member = ShareMembership(self._cluster, settings, lambda assigned: assignments.append(bool(assigned)))
        backoff = Backoff(0.02, 1.0)
        try:
            await member.heartbeat()
            while not any(assignments):
                await asyncio.sleep(backoff.next_seconds())
                await member.heartbeat()
        finally:
            with suppress(TimeoutError, KafkaError):
                async with asyncio.timeout(3.0):
                    await member.leave()

    async def _fix_start_offset(self, producer: Producer, partition: TopicPartition) -> None:
        backoff = Backoff(0.05, 2.0)
        while await self._start_offset(partition) is None:
            await producer.send(partition.topic, partition=partition.partition, headers=_EMPTY)
            await asyncio.sleep(backoff.next_seconds())

    async def _delete_finished(self, partition: TopicPartition) -> None:
        """Keep deleting the retries that the group is done with. Raises ``KafkaError`` if the topic is deleted."""
        deleted = 0
        # One interval behind, or a health check could see the log start beyond the start offset that it has read.
        finished = 0
        while True:
            await asyncio.sleep(DELETE_SECONDS)
            try:
                if finished > deleted and (end := await self._first_kept(partition, deleted, finished)) > deleted:
                    result = (await delete_records(self._cluster, {partition: end}))[partition]
                    deleted = deleted if isinstance(result, KafkaError) else end
                start = await self._start_offset(partition)
            except ConnectionError, KafkaError:
                continue
            if start is None:
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"the group has no offset in {partition}")
            finished = start

    async def _first_kept(self, partition: TopicPartition, start: int, end: int) -> int:
        """Return the first offset in a range that is still needed, or else ``end``.

        A mover may search for it, or it is recent and the health check names it as given up.
        """
        end = (await deletable(self._cluster, partition.topic, {partition: end}))[partition]
        losses = await read_losses(self._cluster, self._group_id, partition)
        named = [offset for offset in losses.offsets if start <= offset < end]
        if not named:
            return end
        since_ms = round(time.time() * 1000) - GIVEN_UP_KEPT_MS
        recent = only(await list_offsets(self._cluster, {partition: since_ms}, read_committed=False), partition).offset
        return min((offset for offset in named if 0 <= recent <= offset), default=end)

    async def _start_offset(self, partition: TopicPartition) -> int | None:
        """Return the group's stored start offset; None if it has none. Raises ``KafkaError``."""
        found = (await share_group_offsets(self._cluster, self._group_id, [partition])).get(partition)
        if isinstance(found, KafkaError) and found.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise found
        return found.start_offset if isinstance(found, ShareGroupOffset) else None


def _unwrapped(topic: str, record: ShareRecord) -> ShareRecord | None:
    """Return the job in a record of the retry topic, as it was in ``topic``; None for a record that is no job."""
    if record.headers == _EMPTY:
        return None
    retry, headers = unwrap_retry(without_origin(record.headers))
    if retry is None:
        return replace(record, topic=topic)
    return replace(
        record,
        topic=topic,
        partition=retry.partition,
        offset=retry.offset,
        timestamp=retry.timestamp,
        timestamp_type=retry.timestamp_type,
        headers=headers,
        retry=retry,
    )
