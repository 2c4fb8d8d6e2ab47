"""The offsets that were deleted before a group had consumed them.

A cluster shows them only until the group's position moves on. So the check that finds them stores them, if it may.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from ottla.client import ErrorCode, KafkaError
from ottla.client._internal import ClusterSnapshot
from ottla.model import TopicPartition, Uuid
from ottla.monitoring import loss_topic
from ottla.monitoring.jobs import Drops
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.operations.rows import JobName
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

REASON: Final = "deleted before they were read"
STORE_SECONDS: Final = 5.0

Gaps = dict[str, list[tuple[int, int]]]
"""By ``log_name``, sorted and disjoint ranges of offsets ``[first, end)``."""


def log_name(snapshot: ClusterSnapshot, partition: TopicPartition) -> str:
    """Return ``TOPIC-PARTITION/TOPIC_ID``. A topic that is created again has the same offsets for other records."""
    topic_id = next((topic.topic_id for topic in snapshot.topics if topic.name == partition.topic), Uuid.ZERO)
    return f"{partition}/{topic_id}"


def current_gaps(snapshot: ClusterSnapshot, group: str) -> Gaps:
    """Return the offsets between the position of a group and the start of each log."""
    return {
        log_name(snapshot, partition): [(offset, start)]
        for partition, offset in snapshot.groups[group].offsets.items()
        if offset < (start := snapshot.start_offsets.get(partition, 0))
    }


def united(*all_gaps: Gaps) -> Gaps:
    """Return the offsets that are in any of the arguments."""
    union: Gaps = {}
    for partition, first, end in sorted((key, *gap) for gaps in all_gaps for key, own in gaps.items() for gap in own):
        ranges = union.setdefault(partition, [])
        if ranges and first <= ranges[-1][1]:
            ranges[-1] = (ranges[-1][0], max(end, ranges[-1][1]))
        else:
            ranges.append((first, end))
    return union


def drops_of(gaps: Gaps) -> Drops | None:
    """Return the gaps as a loss. Its time is not known."""
    if not gaps:
        return None
    name, ranges = max(gaps.items())
    return Drops(
        by_reason={REASON: sum(end - first for own in gaps.values() for first, end in own)},
        end_offset=sum(own[-1][1] for own in gaps.values()),
        last=f"offsets {ranges[-1][0]} to {ranges[-1][1] - 1} of {name.partition('/')[0]}",
    )


async def known_gaps(
    cluster: ObservedCluster, kind: str, groups: Iterable[str], *, to_store: Collection[str]
) -> dict[str, Gaps]:
    """Return the stored and the current gaps of groups. Store those of ``to_store``, and forget deleted groups.

    The gaps of deleted topics stay. An acknowledgement compares totals, so one that fell would hide the next loss.
    """
    snapshot = cluster.snapshot
    entries = loss_topic.entries(cluster.stored_losses or {}, loss_topic.DELETED, Gaps)
    stored = {job.name: gaps for job, gaps in entries.items() if job.kind == kind}
    known = {group: united(stored.get(group, {}), current_gaps(snapshot, group)) for group in groups}
    changes = {group: known[group] for group in to_store if known[group] != stored.get(group, {})}
    unlisted = stored.keys() - snapshot.groups.keys()
    if (changes or unlisted) and cluster.stored_losses is not None and not cluster.is_read_only:
        await _store(cluster, kind, changes, unlisted)
    return known


async def _store(cluster: ObservedCluster, kind: str, changes: Mapping[str, Gaps], unlisted: Collection[str]) -> None:
    try:
        async with asyncio.timeout(min(STORE_SECONDS, cluster.seconds / 2)):
            deletions = dict.fromkeys(await _deleted(cluster, unlisted))
            values = {JobName(kind=kind, name=group): gaps for group, gaps in {**changes, **deletions}.items()}
            if values:
                await loss_topic.write(cluster.admin, cluster.clients, loss_topic.DELETED, values)
    except (KafkaError, OSError) as error:
        log.debug("deleted offsets were not stored", error=repr(error))


async def _deleted(cluster: ObservedCluster, groups: Collection[str]) -> list[str]:
    """Return the groups that do not exist. The others are hidden from the user, or their coordinator is down."""
    described = await cluster.admin.describe_groups(groups) if groups else {}
    return [
        name
        for name, group in described.items()
        if (group.code is ErrorCode.GROUP_ID_NOT_FOUND if isinstance(group, KafkaError) else group.state == "Dead")
    ]
