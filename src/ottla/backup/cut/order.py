"""Orders the commits of one producer across partitions. The parts of one transaction get the same rank."""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final, NamedTuple

from ottla.backup.cut.matching import SKEW_MS_MAX, match_decisions
from ottla.backup.cut.scan import HORIZON_MS, Commit
from ottla.backup.cut.target import Target
from ottla.backup.cut.transaction_log import Decision, History
from ottla.model import TopicPartition

RAISED_EPOCH: Final = -2
"""The transaction whose markers begin an epoch precedes all that keep it."""
BEFORE_DECISIONS: Final = -1
AFTER_DECISIONS: Final = 2**62


class Rank(NamedTuple):
    """The epoch of a transaction's markers, and the offset of its decision or one of the constants above."""

    epoch: int
    position: int


def decision_rank(decision: Decision) -> Rank:
    return Rank(decision.producer_epoch, RAISED_EPOCH if decision.raised_epoch else decision.offset)


def rank_commits(commits: Sequence[Commit], history: History, target: Target) -> dict[Commit, Rank | None]:
    """Rank commits, which are in order within each partition. None is for one whose decision cannot be told."""
    ranks: dict[Commit, Rank | None] = {}
    sequences: dict[tuple[TopicPartition, int], list[Commit]] = defaultdict(list)
    for commit in commits:
        if commit.raised_epoch:
            ranks[commit] = Rank(commit.marker.producer_epoch, RAISED_EPOCH)
        else:
            sequences[commit.part.partition, commit.marker.producer_epoch].append(commit)
    for (partition, epoch), sequence in sequences.items():
        own = [
            decision
            for decision in history.decisions
            if decision.producer_epoch == epoch and not decision.raised_epoch and partition in decision.partitions
        ]
        positions = _positions(sequence, History(own, history.start_ms), target)
        for index, commit in enumerate(sequence):
            ranks[commit] = None if positions is None else Rank(epoch, positions[index])
    return ranks


def _positions(commits: list[Commit], history: History, target: Target) -> list[int] | None:
    last_ms = commits[-1].marker.timestamp
    if target.interval is not None and last_ms > target.moment_ms + HORIZON_MS:
        earlier = _positions(commits[:-1], history, target) if len(commits) > 1 else []
        return None if earlier is None else [*earlier, _late_position(last_ms, earlier, history, target)]
    matched = match_decisions(commits, history)
    if matched is None:
        return None
    offsets = [decision.offset for decision in reversed(matched)]
    return [BEFORE_DECISIONS] * (len(commits) - len(offsets)) + offsets


def _late_position(marker_ms: int, earlier: list[int], history: History, target: Target) -> int:
    """Place a marker beyond the horizon. It matters only if it was delayed, as during an outage of its partition."""
    previous = earlier[-1] if earlier else BEFORE_DECISIONS
    halfway_ms = target.moment_ms + HORIZON_MS // 2
    for decision in history.decisions:
        if decision.offset > previous and decision.prepared_ms <= halfway_ms < decision.completed_ms:
            return decision.offset
    return AFTER_DECISIONS if marker_ms - SKEW_MS_MAX > history.start_ms else BEFORE_DECISIONS
