"""Orders the commits of one producer across partitions. The parts of one transaction get the same rank.

With KIP-890, each transaction raises the producer's epoch, so the epoch of a marker identifies it. Otherwise
``matching`` finds the marker's decision, and the offset of that in ``__transaction_state`` gives the order.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from ottla.backup.cut.matching import SKEW_MS_MAX, Match, is_commit_of, match_decisions
from ottla.backup.cut.scan import HORIZON_MS, Commit
from ottla.backup.cut.target import Target
from ottla.backup.cut.transaction_log import Decision, History
from ottla.model import TopicPartition

RAISED_EPOCH: Final = -2
"""The position of a transaction whose markers begin a new epoch: before all later ones with that epoch."""
BEFORE_DECISIONS: Final = -1
AFTER_DECISIONS: Final = 2**62


class Rank(NamedTuple):
    """The epoch of a transaction's markers, and the offset of its decision or one of the constants above."""

    epoch: int
    position: int


def decision_rank(decision: Decision) -> Rank:
    return Rank(decision.producer_epoch, RAISED_EPOCH if decision.raised_epoch else decision.offset)


def rank_commits(commits: Sequence[Commit], history: History, target: Target) -> dict[Commit, Rank | None]:
    """Return the rank of each commit, or None if its decision is unknown. Those of a partition must be in order."""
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
        last = sequence[-1].marker
        if target.interval is None and last.offset < target.floors[partition] and last.timestamp <= history.start_ms:
            # The clocks cannot tell, but the restore point waited for the transactions of the markers below its cut.
            own = [decision for decision in own if decision.is_copied]
        positions = _positions(sequence, History(own, history.start_ms), target)
        for index, commit in enumerate(sequence):
            ranks[commit] = None if positions is None else Rank(epoch, positions[index])
    return ranks


def commits_of_unknown_time(ranks: Mapping[Commit, Rank | None], history: History) -> Iterator[Commit]:
    """Yield the commits for which the history does not tell whether they were decided before the moment."""
    decided = set(map(decision_rank, history.decisions))
    for commit, rank in ranks.items():
        if commit.raised_epoch:
            if rank not in decided and _may_precede(history, commit):
                yield commit
        elif rank is None or rank.position == BEFORE_DECISIONS:
            yield commit


def _positions(commits: list[Commit], history: History, target: Target) -> list[int] | None:
    # Beyond the horizon, a scan only finishes the parts that are open: one for each producer.
    is_last_late = target.interval is not None and commits[-1].marker.timestamp > target.moment_ms + HORIZON_MS
    timely = commits[:-1] if is_last_late else commits
    matched = match_decisions(timely, history) if timely else []
    if matched is None:
        return None
    positions = [BEFORE_DECISIONS] * (len(timely) - len(matched))
    positions += [decision.offset for decision in reversed(matched)]
    if not is_last_late:
        return positions
    previous = Match(timely[-1], matched[0]) if matched else None
    late = _late_position(commits[-1], previous, history, target)
    return None if late is None else [*positions, late]


def _late_position(commit: Commit, previous: Match | None, history: History, target: Target) -> int | None:
    """Return the position of a marker beyond the horizon. It matters only if an outage or the like has delayed it."""
    previous_offset = previous.decision.offset if previous else BEFORE_DECISIONS
    halfway_ms = target.moment_ms + HORIZON_MS // 2
    for decision in history.decisions:
        if decision.offset > previous_offset and decision.prepared_ms <= halfway_ms < decision.completed_ms:
            is_delayed = is_commit_of(decision, commit, previous)
            if is_delayed is None:
                return None
            return decision.offset if is_delayed else AFTER_DECISIONS
    return BEFORE_DECISIONS if _may_precede(history, commit) else AFTER_DECISIONS


def _may_precede(history: History, commit: Commit) -> bool:
    return commit.marker.timestamp - SKEW_MS_MAX <= history.start_ms
