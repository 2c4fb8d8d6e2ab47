"""Collects the differences of one table in bounded memory, and turns them into its report."""

from collections import Counter
from typing import Any

from msgspec.structs import replace

from ottla.connect.verify.reports import Difference, Kind, TableReport, Verdict


class Findings:
    """Counts all differences, and keeps the first ``limit``."""

    def __init__(self, limit: int) -> None:
        self.rows = 0
        self.counts: Counter[Kind] = Counter()
        self.unverified_keys: Counter[str] = Counter()
        """For each reason, the number of keys that cannot be judged."""
        self.unverified_columns: list[str] = []
        """Why a column cannot be judged."""
        self.listed: list[Difference] = []
        self._limit = limit

    @property
    def total(self) -> int:
        return self.counts.total()

    def add(self, key: Any, kind: Kind, columns: tuple[str, ...] = ()) -> None:
        self.counts[kind] += 1
        if len(self.listed) < self._limit:
            self.listed.append(Difference(key=key, kind=kind, columns=columns))

    def report(self, table: str, topic: str) -> TableReport:
        """Return the report without a repair."""
        return TableReport(
            table=table,
            topic=topic,
            verdict=self._verdict("equal"),
            reason="; ".join(self._reasons()) or None,
            rows=self.rows,
            missing=self.counts["missing"],
            extra=self.counts["extra"],
            different=self.counts["different"],
            differences=tuple(sorted(self.listed, key=lambda difference: _sort_key(difference.key))),
        )

    def report_repair(self, before: TableReport) -> TableReport:
        """Return an earlier report with the outcome of its repair, which these findings are."""
        reasons = self._reasons()
        if self.total:
            reasons.insert(0, f"after the repair, {_keys(self.total)} still differ{'s' if self.total == 1 else ''}")
        remaining = {repr(difference.key) for difference in self.listed}
        is_complete = len(self.listed) == self.total
        differences = tuple(
            replace(difference, repaired=is_complete and repr(difference.key) not in remaining)
            for difference in before.differences
        )
        verdict = self._verdict("repaired")
        return replace(before, verdict=verdict, reason="; ".join(reasons) or None, differences=differences)

    def _verdict(self, otherwise: Verdict) -> Verdict:
        if self.total:
            return "different"
        return "unknown" if self.unverified_keys or self.unverified_columns else otherwise

    def _reasons(self) -> list[str]:
        of_keys = [f"{_keys(count)} cannot be judged: {reason}" for reason, count in self.unverified_keys.items()]
        return of_keys + self.unverified_columns


def _keys(count: int) -> str:
    return "1 key" if count == 1 else f"{count:,} keys"


def _sort_key(key: Any) -> list[tuple[bool, Any]]:
    """Order numbers by value, and everything else as text."""
    parts = key.values() if isinstance(key, dict) else [key]
    return [(False, part) if isinstance(part, int | float) else (True, str(part)) for part in parts]
