"""The committed offsets of a group, which its coordinator stores.

Topics are identified by their ids if those are known and the coordinator supports them. Then offsets cannot be
committed to another topic of the same name.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.retry import request_backoff
from ottla.client._cluster.shared_requests import SharedRequests
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._errors import KafkaTimeoutError, error_of
from ottla.client._group.coordinator import GroupCoordinator
from ottla.model import TopicPartition, Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.wire.messages.offset_commit_response import OffsetCommitResponse
from ottla.wire.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from ottla.wire.messages.offset_fetch_response import OffsetFetchResponse, OffsetFetchResponseTopics

NAMES_VERSION: Final = 9
"""The last version of both APIs that identifies topics by name; later ones use ids."""
EPOCHS_VERSION: Final = 9
"""From this version on, OffsetFetch names the member of a consumer group that asks."""
STABLE_VERSION: Final = 7
"""From this version on, OffsetFetch can wait for open transactions that commit offsets."""
GROUPS_VERSION: Final = 8
"""From this version on, OffsetFetch takes many groups, and its answer has another structure."""
REFUSED: Final = frozenset(
    (
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
    )
)
"""The group has rebalanced: the partitions may belong to another member by now."""
UNKNOWN_TOPIC: Final = frozenset((ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
REPEATED: Final = frozenset((ErrorCode.REQUEST_TIMED_OUT,))
"""After these errors a commit is sent again: the coordinator's replicas may be slow, or it may have moved."""


class ConsumerGroupMetadata(Struct, frozen=True, kw_only=True):
    """A consumer's membership in its group. A transaction that commits offsets for the consumer has to send it."""

    group_id: str
    generation_id: int = -1
    member_id: str = ""
    group_instance_id: str | None = None
    by_epoch: bool = False
    """True if ``generation_id`` is a member epoch of the newer group protocol."""
    topic_ids: tuple[tuple[str, Uuid], ...] = ()
    """The ids of the topics that the member reads. A later topic of the same name does not get their offsets."""


class Commits:
    """Commits and looks up the offsets of a group, as the member that ``identity`` returns."""

    def __init__(
        self,
        cluster: Cluster,
        coordinator: GroupCoordinator,
        identity: Callable[[], ConsumerGroupMetadata],
        *,
        require_stable: bool,
        committed: Callable[[Mapping[TopicPartition, OffsetAndMetadata]], None],
    ) -> None:
        """``committed`` is called with the offsets that were stored."""
        self._on_committed = committed
        self._cluster = cluster
        self._coordinator = coordinator
        self._identity = identity
        self._require_stable = require_stable
        self._requests = SharedRequests()

    async def commit(
        self,
        offsets: Mapping[TopicPartition, OffsetAndMetadata],
        seconds: float,
        *,
        lost_seconds: float = math.inf,
    ) -> None:
        """Store offsets within ``seconds``, or within ``lost_seconds`` after a connection to the coordinator has
        failed.

        Raises ``KafkaError``: with a code of ``REFUSED`` if the group has rebalanced, with UNKNOWN_TOPIC_ID if the
        topic was deleted and created again since.
        """
        if not offsets:
            return
        topics = {partition.topic for partition in offsets}
        asked, ids = self._identity(), self._ids(topics)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        again = self._again(deadline)
        code = ErrorCode.NONE
        while True:
            try:
                response: OffsetCommitResponse = await self._coordinator.ask(
                    ApiKey.OFFSET_COMMIT,
                    lambda version: _commit_request(self._identity(), offsets, ids if version > NAMES_VERSION else {}),
                    code_of=_commit_code,
                    seconds=deadline - loop.time(),
                    version_max=None if ids else NAMES_VERSION,
                    again=REPEATED,
                    lost_seconds=lost_seconds,
                )
            except KafkaTimeoutError:
                if code not in UNKNOWN_TOPIC:
                    raise
                break  # The last retry can start just before the deadline. The response before it has the cause.
            code = ErrorCode.of(_commit_code(response))
            now = self._identity()
            if code in UNKNOWN_TOPIC:
                # The coordinator may not know a new topic yet. Offsets of a deleted topic are useless, even if a new
                # one has its name.
                if not await again(topics) or not self._there(topics, ids):
                    break
            elif code is not ErrorCode.STALE_MEMBER_EPOCH or now == asked:
                break
            # The member epoch was raised while the commit was under way: repeat the commit with the new epoch.
            asked = now
        stored = _stored(offsets, response, ids)
        if stored:
            self._on_committed(stored)
        if code is not ErrorCode.NONE:
            raise error_of(code, _refusal(self._coordinator.group_id, code))

    async def committed(
        self, partitions: Iterable[TopicPartition], seconds: float
    ) -> dict[TopicPartition, OffsetAndMetadata | None]:
        """Return the committed offset of each partition, ``None`` if there is none. Raises ``KafkaError``.

        Tasks that send equal requests at the same time share one.
        """
        wanted = frozenset(partitions)
        if not wanted:
            return {}
        # Each caller gets its own dictionary.
        return dict(await self._requests.ask((wanted, seconds), lambda sent: self._look_up(wanted, seconds, sent)))

    async def _look_up(
        self, wanted: Collection[TopicPartition], seconds: float, sent: Callable[[], None]
    ) -> dict[TopicPartition, OffsetAndMetadata | None]:
        await asyncio.sleep(0)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        again = self._again(deadline)
        while True:
            ids = self._ids({partition.topic for partition in wanted})
            response = await self._fetch(wanted, ids, deadline - loop.time(), sent)
            if _retriable_fetch_code(response) != ErrorCode.UNKNOWN_TOPIC_ID:
                break
            # The topic was created again, or the coordinator does not know it yet.
            if not await again(ids):
                break
        names = {topic_id: name for name, topic_id in ids.items()}
        found: dict[TopicPartition, OffsetAndMetadata | None] = dict.fromkeys(wanted)
        groups = response.groups
        code = groups[0].error_code if groups else response.error_code
        if code != ErrorCode.NONE:
            raise error_of(code, f"offsets of group {self._coordinator.group_id!r}")
        for topic in groups[0].topics if groups else response.topics:
            by_id = names.get(topic.topic_id, "") if isinstance(topic, OffsetFetchResponseTopics) else ""
            for entry in topic.partitions:
                partition = TopicPartition(topic.name or by_id, entry.partition_index)
                if entry.error_code != ErrorCode.NONE:
                    raise error_of(entry.error_code, f"committed offset of {partition}")
                if entry.committed_offset >= 0:
                    found[partition] = OffsetAndMetadata(
                        offset=entry.committed_offset,
                        leader_epoch=entry.committed_leader_epoch,
                        metadata=entry.metadata or "",
                    )
        return found

    async def _fetch(
        self,
        wanted: Collection[TopicPartition],
        ids: Mapping[str, Uuid],
        seconds: float,
        sent: Callable[[], None],
    ) -> OffsetFetchResponse:
        def request(version: int) -> OffsetFetchRequest:
            sent()
            return _fetch_request(self._identity(), wanted, ids, version=version, require_stable=self._require_stable)

        response: OffsetFetchResponse = await self._coordinator.ask(
            ApiKey.OFFSET_FETCH,
            request,
            code_of=_retriable_fetch_code,
            seconds=seconds,
            version_max=None if ids else NAMES_VERSION,
        )
        return response

    def _ids(self, topics: Iterable[str]) -> dict[str, Uuid]:
        """Return the ids of these topics; an empty dictionary unless all ids are known."""
        known = {name: self._cluster.known_topic(name) for name in topics}
        ids = {
            name: topic.topic_id for name, topic in known.items() if topic is not None and topic.topic_id != Uuid.ZERO
        }
        return ids if len(ids) == len(known) else {}

    def _there(self, topics: Iterable[str], ids: Mapping[str, Uuid]) -> bool:
        """Return True if all topics are known, and if those with an id in ``ids`` still have the same one."""
        return all(self._cluster.known_topic(name) is not None for name in topics) and ids in ({}, self._ids(topics))

    def _again(self, deadline: float) -> Callable[[Iterable[str]], Awaitable[bool]]:
        """Return a function that refreshes the metadata of topics and pauses before the next try, longer each time. It
        returns False if there is no time for another try.
        """
        backoff = request_backoff(self._cluster.rng, initial=0.02)
        loop = asyncio.get_running_loop()

        async def refreshed(topics: Iterable[str]) -> bool:
            try:
                async with asyncio.timeout_at(deadline):
                    await self._cluster.refresh(topics)
            except ConnectionError, TimeoutError:
                # The next try uses the metadata that is known.
                pass
            await asyncio.sleep(min(backoff.next_seconds(), max(0.0, deadline - loop.time())))
            return loop.time() < deadline

        return refreshed


def _commit_request(
    member: ConsumerGroupMetadata, offsets: Mapping[TopicPartition, OffsetAndMetadata], ids: Mapping[str, Uuid]
) -> OffsetCommitRequest:
    topics: defaultdict[str, list[OffsetCommitRequestPartition]] = defaultdict(list)
    for partition, committed in offsets.items():
        topics[partition.topic].append(
            OffsetCommitRequestPartition(
                partition_index=partition.partition,
                committed_offset=committed.offset,
                committed_leader_epoch=committed.leader_epoch,
                committed_metadata=committed.metadata,
            )
        )
    return OffsetCommitRequest(
        group_id=member.group_id,
        generation_id_or_member_epoch=member.generation_id,
        member_id=member.member_id,
        group_instance_id=member.group_instance_id,
        topics=[
            OffsetCommitRequestTopic(name=name, topic_id=ids.get(name, Uuid.ZERO), partitions=partitions)
            for name, partitions in topics.items()
        ],
    )


def _fetch_request(
    member: ConsumerGroupMetadata,
    partitions: Iterable[TopicPartition],
    ids: Mapping[str, Uuid],
    *,
    version: int,
    require_stable: bool,
) -> OffsetFetchRequest:
    numbers: defaultdict[str, list[int]] = defaultdict(list)
    for partition in partitions:
        numbers[partition.topic].append(partition.partition)
    # An older broker may return offsets from before a transaction that is open. Java's client accepts that, too.
    require_stable = require_stable and version >= STABLE_VERSION
    if version < GROUPS_VERSION:
        topics = [OffsetFetchRequestTopic(name=name, partition_indexes=indexes) for name, indexes in numbers.items()]
        return OffsetFetchRequest(group_id=member.group_id, topics=topics, require_stable=require_stable)
    group = OffsetFetchRequestGroup(
        group_id=member.group_id,
        topics=[
            OffsetFetchRequestTopics(topic_id=ids[name], partition_indexes=indexes)
            if version > NAMES_VERSION
            else OffsetFetchRequestTopics(name=name, partition_indexes=indexes)
            for name, indexes in numbers.items()
        ],
    )
    if version >= EPOCHS_VERSION and member.by_epoch and member.generation_id >= 0:
        group.member_id, group.member_epoch = member.member_id, member.generation_id
    return OffsetFetchRequest(groups=[group], require_stable=require_stable)


def _commit_code(response: OffsetCommitResponse) -> int:
    """Return the error of a commit, preferably one of ``REFUSED``: deleted topics are refused one by one."""
    codes = [partition.error_code for topic in response.topics for partition in topic.partitions]
    errors = [code for code in codes if code != ErrorCode.NONE]
    return next((code for code in errors if code in REFUSED), next(iter(errors), int(ErrorCode.NONE)))


def _stored(
    offsets: Mapping[TopicPartition, OffsetAndMetadata], response: OffsetCommitResponse, ids: Mapping[str, Uuid]
) -> dict[TopicPartition, OffsetAndMetadata]:
    """Return the offsets that the coordinator has stored."""
    names = {topic_id: name for name, topic_id in ids.items()}
    partitions = {
        TopicPartition(topic.name or names.get(topic.topic_id, ""), partition.partition_index)
        for topic in response.topics
        for partition in topic.partitions
        if partition.error_code == ErrorCode.NONE
    }
    return {partition: offset for partition, offset in offsets.items() if partition in partitions}


def _retriable_fetch_code(response: OffsetFetchResponse) -> int:
    if not response.groups:
        codes = [response.error_code, *(result.error_code for topic in response.topics for result in topic.partitions)]
    else:
        group = response.groups[0]
        codes = [group.error_code, *(result.error_code for topic in group.topics for result in topic.partitions)]
    if ErrorCode.UNSTABLE_OFFSET_COMMIT in codes:
        # A transaction is about to commit this offset: repeat the request, as while a coordinator loads.
        return int(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    return next((code for code in codes if code != ErrorCode.NONE), int(ErrorCode.NONE))


def _refusal(group_id: str, code: ErrorCode) -> str:
    if code is ErrorCode.UNKNOWN_TOPIC_ID:
        return f"commit for group {group_id!r}: a topic was deleted, and a recreated topic starts without these offsets"
    if code in REFUSED:
        return (
            f"group {group_id!r} has rebalanced ({code.description}), so these partitions may be assigned to another "
            "member; process less between polls, or raise max_poll_interval_ms or session_timeout_ms"
        )
    return f"commit for group {group_id!r}"
