"""Finds the decision of each commit marker, for producers that keep one epoch for many transactions.

Such a marker does not say which transaction it ends. But a partition has a marker for each decision that lists it, in
the same order, so only the alignment of the two sequences is unknown. Here a *decision* is the span from a
PrepareCommit record to its CompleteCommit. A marker is written after its decision is prepared and before it is
completed::

    decisions    [--1--]    [-2-]      [----3----]   [-4-]
    markers         x         x            x           x

The leader's clock may differ from the coordinator's. An alignment is possible if one skew puts every marker into the
interval of its decision, and the possible alignment with the least skew is taken. That is the right one if the skew is
less than half the pause between two commits. With more skew, irregular commits rule out the wrong ones. A history
that compaction has cut short has too few of them, so every alignment within the usual skew then counts as possible.

That all markers precede the known decisions is an alignment too. It rules out no other one: the history can start just
before its first decision, so even a tiny skew can make that decision's marker seem older.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from ottla.backup.cut.scan import Commit, Marker
from ottla.backup.cut.transaction_log import NOT_COMPLETE, Decision, History

SKEW_MS_MAX: Final = 5000
_USUAL_SKEW_MS: Final = 100
"""Clocks that NTP synchronizes differ by less."""
_DRIFT: Final = 0.0005
"""The highest rate at which NTP corrects a clock."""
_ROUNDING_MS: Final = 1
"""Timestamps are whole milliseconds, so a constant skew shows as either of two neighbouring values."""
_BEFORE_HISTORY: Final = -1
"""The index of a decision that was forgotten or compacted."""
_CLEAR_LEAD: Final = 3
"""An alignment is taken only if every other one needs more than this multiple of its clock skew."""


class Match(NamedTuple):
    commit: Commit
    decision: Decision


class _Skews(NamedTuple):
    """The values that the leader's clock minus the coordinator's can have, in milliseconds."""

    low: float = -NOT_COMPLETE
    high: float = NOT_COMPLETE

    @property
    def is_empty(self) -> bool:
        return self.low > self.high + _ROUNDING_MS

    @property
    def least(self) -> float:
        return max(self.low, -self.high, 0)

    def narrowed(self, commit: Commit, decision: Decision) -> "_Skews":
        timestamp = commit.marker.timestamp
        return _Skews(
            max(self.low, timestamp - decision.completed_ms), min(self.high, timestamp - decision.prepared_ms)
        )

    def widened(self, elapsed_ms: int) -> "_Skews":
        drift = abs(elapsed_ms) * _DRIFT
        return _Skews(self.low - drift, self.high + drift)


class _Alignment(NamedTuple):
    skew: float
    decisions: list[Decision]


def match_decisions(commits: Sequence[Commit], history: History) -> list[Decision] | None:
    """Return the decisions of the last commits, newest first, or None if no alignment is clearly the right one.

    Both sequences are those of one partition, producer id and epoch, oldest first. The result is shorter than
    ``commits`` if the older ones precede the history or a hole in the partition.
    """
    decisions = history.decisions
    distances = {index: _Skews().narrowed(commits[-1], decision).least for index, decision in enumerate(decisions)}
    distances[_BEFORE_HISTORY] = max(commits[-1].marker.timestamp - history.start_ms, 0)
    possible: list[_Alignment] = []
    skew_max: float = SKEW_MS_MAX
    is_cut_short = commits[0].marker.timestamp <= history.start_ms + _USUAL_SKEW_MS
    plausible_skew = _USUAL_SKEW_MS if is_cut_short else 0
    for index in sorted(_possible_last(commits[-1], decisions), key=distances.__getitem__):
        if distances[index] > skew_max:
            break
        if index == _BEFORE_HISTORY:
            possible.append(_Alignment(distances[index], []))
        elif alignment := _align(commits, history, index):
            possible.append(alignment)
            skew_max = min(skew_max, max(alignment.skew * _CLEAR_LEAD, plausible_skew))
    candidates = [alignment for alignment in possible if alignment.skew <= skew_max]
    return candidates[0].decisions if len(candidates) == 1 else None


def is_commit_of(delayed: Decision, commit: Commit, previous: Match | None) -> bool | None:
    """Return True if a commit marker past the horizon belongs to a decision whose markers were delayed.

    Return False if it belongs to a later decision, and None if it can be either. A transaction can list a partition
    without writing to it, and its marker there looks like a repeated earlier one. ``previous`` is the match before this
    commit, which gives the clock skew.
    """
    empty = commit.part.empty_commit_before
    if empty is None:
        return True
    # Without skew, both are negative if the commit is that of the decision, and positive if the empty marker is.
    empty_lag_ms = empty.timestamp - delayed.prepared_ms
    commit_lag_ms = commit.marker.timestamp - delayed.completed_ms
    if min(empty_lag_ms, commit_lag_ms) < -SKEW_MS_MAX:
        return True
    if max(empty_lag_ms, commit_lag_ms) > SKEW_MS_MAX:
        return False
    if previous is not None:
        earlier, decision = previous
        skews = _Skews().narrowed(earlier, decision).widened(empty.timestamp - earlier.marker.timestamp)
        if _clocks(earlier.marker) == _clocks(empty) and empty_lag_ms < skews.low - _ROUNDING_MS:
            return True
    return None


def _possible_last(last: Commit, decisions: Sequence[Decision]) -> range:
    """Return the indexes that the last commit's decision can have. Each later decision needs a marker of its own."""
    scanned = sum(decision.is_scanned for decision in decisions)
    lowest = _BEFORE_HISTORY if last.part.precedes_hole else scanned - 1 - last.part.empty_commits_after
    return range(max(lowest, _BEFORE_HISTORY), len(decisions))


def _align(commits: Sequence[Commit], history: History, index: int) -> _Alignment | None:
    """Go backwards from the last commit, given that its decision is the one at ``index``."""
    decisions = history.decisions
    later = commits[-1]
    skews = _Skews().narrowed(later, decisions[index])
    matched = [decisions[index]]
    skew = skews.least
    for commit in reversed(commits[:-1]):
        if commit.part.precedes_hole:
            break
        allowed = skews.widened(later.marker.timestamp - commit.marker.timestamp)
        if _clocks(commit.marker) != _clocks(later.marker):
            allowed = _Skews()
        # A commit marker without batches may have a decision of its own.
        for skipped in range(commit.part.empty_commits_after + 1):
            if index - skipped == 0:
                is_before_history = commit.marker.timestamp - allowed.high <= history.start_ms
                return _Alignment(skew, matched) if is_before_history else None
            skews = allowed.narrowed(commit, decisions[index - skipped - 1])
            if not skews.is_empty:
                break
        else:
            return None
        index -= skipped + 1
        matched.append(decisions[index])
        skew = max(skew, skews.least)
        later = commit
    return _Alignment(skew, matched)


def _clocks(marker: Marker) -> tuple[int, int]:
    """Return a value that changes when another broker, with another clock, is leader or coordinator."""
    return marker.leader_epoch, marker.coordinator_epoch
