"""Choose the moment and the topics to restore."""

from bisect import bisect_left
from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.cut import Target, choose_target, moment_text
from ottla.backup.errors import BackupError
from ottla.backup.journal import Journal
from ottla.backup.layout import Point, TopicState
from ottla.backup.restore.moment import MomentReader
from ottla.backup.restore.service_topics import Role, ServiceTopics
from ottla.backup.store import BackupStore
from ottla.backup.topic_selection import consequences_without, matches
from ottla.model.counts import count_text
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.operations.findings import shown_names

COORDINATOR_TOPICS: Final = (CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE)
"""They are read to find the cut, and not copied."""


class Selection(Struct, frozen=True, kw_only=True):
    target: Target
    omissions: tuple[str, ...] = ()


async def select(store: BackupStore, journal: Journal, at_ms: int | None, patterns: Sequence[str]) -> Selection:
    """Return the state at a moment, with all topics or with those that match a pattern and the schemas.

    Raises ``BackupError`` and ``CutError``.
    """
    _check_not_damaged(journal, at_ms)
    _check_not_pruned(journal, at_ms)
    points = _points_around(journal, at_ms)
    if not patterns or not points:
        return Selection(target=await _target(store, journal, points, points, at_ms))
    topics = {topic.name: topic for point in points for topic in point.topics if topic.name not in COORDINATOR_TOPICS}
    kept = {name for name in topics if matches(name, patterns)}
    kept.update(await _schema_topics(store, journal, [topic for topic in topics.values() if topic.name not in kept]))
    kept.update(COORDINATOR_TOPICS)
    narrowed = [_narrowed(point, kept) for point in points]
    target = await _target(store, journal, points, narrowed, at_ms)
    for pattern in patterns:
        if not any(topic.name in topics and fnmatchcase(topic.name, pattern) for topic in target.topics):
            fix = (
                "the wildcards are * and ?. "
                f"Around that moment the backup has {shown_names(sorted(topics)) or 'no topics'}. "
                "For a deleted topic, give --at a time before the deletion."
            )
            raise BackupError(f"no topic of that moment matches {pattern!r}", fix)
    return Selection(target=target, omissions=_left_out(sorted(topics.keys() - kept), kept))


async def _target(
    store: BackupStore, journal: Journal, points: Sequence[Point], selected: Sequence[Point], at_ms: int | None
) -> Target:
    target = choose_target(selected, at_ms)
    if target.interval is None:
        return target
    return await MomentReader(store, journal).resolve(target, points[-1])


def _narrowed(point: Point, names: Collection[str]) -> Point:
    samples = tuple(
        replace(sample, changes={name: topic for name, topic in sample.changes.items() if name in names})
        for sample in point.samples
    )
    return replace(point, topics=tuple(topic for topic in point.topics if topic.name in names), samples=samples)


def _check_not_damaged(journal: Journal, at_ms: int | None) -> None:
    """Refuse a moment whose restore point may be in a damaged entry. The slices of such an entry are missed later."""
    points = [entry for entry in journal.entries if entry.moment_ms is not None]
    later = len(points) if at_ms is None else bisect_left(journal.moments, at_ms)
    if later < len(points) and points[later].moment_ms == at_ms:
        return
    for number, error in sorted(journal.damaged_entries.items()):
        follows_earlier = later == 0 or number > points[later - 1].number
        precedes_later = later == len(points) or number < points[later].number
        if follows_earlier and precedes_later:
            raise error


def _check_not_pruned(journal: Journal, at_ms: int | None) -> None:
    """Refuse a moment before the remaining points: the prune may have deleted its topics and records."""
    moments = journal.moments
    was_pruned = journal.entries[0].number > 1
    if was_pruned and at_ms is not None and moments and at_ms < moments[0]:
        oldest = moment_text(moments[0])
        raise BackupError(f"{journal.url} was pruned before {oldest}", f"the oldest restore point is --at {oldest}.")


def _points_around(journal: Journal, at_ms: int | None) -> Sequence[Point]:
    """Return the first restore point from the moment on, and two earlier ones: a point's cut can overlap the moment."""
    if at_ms is None:
        return list(journal.points[-1:])
    later = bisect_left(journal.moments, at_ms)
    return list(journal.points[max(later - 2, 0) : later + 1])


async def _schema_topics(store: BackupStore, journal: Journal, topics: Collection[TopicState]) -> list[str]:
    single = [topic for topic in topics if len(topic.partitions) == 1]
    found = ServiceTopics(single)
    for topic in single:
        (partition,) = topic.partitions
        for log_slice in journal.covering(partition.log_id, partition.start_offset, partition.end_offset):
            if not found.is_undecided(topic.name):
                break
            found.feed(topic.name, await store.read_slice(log_slice))
    return found.named(Role.SCHEMAS)


def _left_out(names: list[str], kept: Collection[str]) -> tuple[str, ...]:
    if not names:
        return ()
    sentence = f"--topic leaves out {count_text(len(names), 'topic')}: {shown_names(names)}."
    return (" ".join([sentence, *consequences_without(names, kept)]),)
