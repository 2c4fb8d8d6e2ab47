"""Find the latest record of each key of a conditional batch, within a ``ReadBudget``.

A thousand keys can be in a thousand large batches, and a key can end in a million aborted records. A search that
exceeds the budget is suspended, the producer gets a retriable error, and its retry continues the search.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.keys.keyed_log import KeyedLog, Outcome, ReadBudget
from ottla.records.batch import BatchHeader

SUSPENDED_MAX: Final = 16


class Latest(Struct, frozen=True, kw_only=True):
    """The latest record of a key that is not aborted."""

    offset: int
    batch: BatchHeader
    outcome: Outcome


class _Search(Struct, kw_only=True):
    """The search for one key, which goes back from ``end_offset`` and has reached ``offset``."""

    key: bytes
    end_offset: int
    offset: int
    found: Latest | None = None

    def advance(self, log: KeyedLog, budget: ReadBudget) -> bool:
        """Return True if the search is finished."""
        if self.found is not None:
            return True
        for hit in log.newest_first(self.key, self.offset):
            if not budget.charge(hit):
                return False
            self.offset = hit.record.offset
            outcome = log.outcome(hit.batch)
            if outcome is not Outcome.ABORTED:
                self.found = Latest(offset=self.offset, batch=hit.batch, outcome=outcome)
                break
        return True

    def is_outdated(self, log: KeyedLog, budget: ReadBudget) -> bool:
        """Return True if the key has a new record, or if the found one was deleted or its transaction has ended."""
        found = self.found
        if found is not None and (found.offset < log.start_offset or log.outcome(found.batch) is not found.outcome):
            return True
        newer = next(log.oldest_first(self.key, self.end_offset), None)
        if newer is not None:
            budget.charge(newer)
        return newer is not None


class LatestRecords:
    """The searches in one partition. Valid while the broker leads it, so that the log is never truncated."""

    def __init__(self) -> None:
        self._suspended: dict[bytes, dict[bytes, _Search]] = {}
        """The searches of each unfinished batch, by its first key."""

    def find(self, log: KeyedLog, keys: Sequence[bytes]) -> dict[bytes, Latest | None] | None:
        """Return the latest record of each of the distinct ``keys``, or None if the search was suspended."""
        if not keys:
            return {}
        earlier = self._suspended.pop(keys[0], {})
        budget = ReadBudget()
        searches: dict[bytes, _Search] = {}
        for key in keys:
            search = earlier.get(key)
            if search is None or search.is_outdated(log, budget):
                search = _Search(key=key, end_offset=log.end_offset, offset=log.end_offset)
            searches[key] = search
            if not search.advance(log, budget):
                self._suspend(keys[0], searches)
                return None
        return {key: search.found for key, search in searches.items()}

    def _suspend(self, first_key: bytes, searches: dict[bytes, _Search]) -> None:
        if len(self._suspended) == SUSPENDED_MAX:
            del self._suspended[next(iter(self._suspended))]
        self._suspended[first_key] = searches
