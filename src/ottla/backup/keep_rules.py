"""Which restore points a prune keeps. The rules are those of restic's ``forget``, in UTC. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from itertools import islice, pairwise
from typing import Final

from msgspec import Struct

from ottla.backup.layout import Point, TopicState
from ottla.backup.offline import offline_partitions
from ottla.backup.trimmed_topics import is_trimmed_by_its_reader
from ottla.model.internal_topics import INTERNAL_TOPICS

PERIODS: Final = {"hourly": "%F %H", "daily": "%F", "weekly": "%G-%V", "monthly": "%Y-%m"}
"""A format for each, which gives the same text for all times of one period."""


class KeepRules(Struct, frozen=True, kw_only=True):
    """A point stays if any rule keeps it. Without a rule, all stay."""

    newest: int | None = None
    within_ms: int | None = None
    periods: Mapping[str, int] = {}
    """For some of ``PERIODS``: of how many the last point stays. Periods without a point do not count."""

    @property
    def is_empty(self) -> bool:
        return self.newest is None and self.within_ms is None and not self.periods


def kept_by_rules(moments: Sequence[int], rules: KeepRules, now_ms: int) -> set[int]:
    """Return the moments that stay, of some that rise. The newest one always does."""
    if rules.is_empty:
        return set(moments)
    kept = set(moments[-(rules.newest or 1) :])
    if rules.within_ms is not None:
        kept.update(moment for moment in moments if moment >= now_ms - rules.within_ms)
    for period, count in rules.periods.items():
        last = {datetime.fromtimestamp(moment // 1000, UTC).strftime(PERIODS[period]): moment for moment in moments}
        kept.update(islice(reversed(last.values()), count))
        if len(last) < count:
            # Otherwise a backup that is younger than one period would have nothing but its newest point.
            kept.update(moments[:1])
    return kept


def last_with_topic(points: Iterable[Point]) -> set[int]:
    """Return the moments after which a topic is gone, or was emptied. No other point has its last records.

    Only the last emptying of each topic counts, because a short retention empties a topic between any two points.
    """
    gone = set()
    emptied = {}
    for point, successor in pairwise(points):
        later = {(topic.name, topic.topic_id): topic for topic in successor.topics}
        for topic in point.topics:
            identity = (topic.name, topic.topic_id)
            if identity not in later:
                gone.add(point.moment_ms)
            elif was_emptied(topic, later[identity]):
                emptied[identity] = point.moment_ms
    return {*gone, *emptied.values()}


def was_emptied(earlier: TopicState, later: TopicState) -> bool:
    """Return True if a topic has lost all its records, and that is not its routine. It may have new ones."""
    if earlier.name in INTERNAL_TOPICS or is_trimmed_by_its_reader(earlier.name):
        return False
    pairs = zip(earlier.partitions, later.partitions, strict=False)
    lost = [
        after.start_offset >= before.cut_offset for before, after in pairs if before.cut_offset > before.start_offset
    ]
    return bool(lost) and all(lost)


def last_with_partition(newest: Point) -> set[int]:
    """Return the moments after which partitions went offline that still are. No later point has whole transactions."""
    return set(offline_partitions(newest.topics).values())
