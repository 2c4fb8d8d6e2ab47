"""Medians and ratios of raw results, and their form in Markdown."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from bench_results import ROUNDS_MIN, Results


class Unpublishable(Exception):
    """The results do not meet the rules for published figures."""


@dataclass(frozen=True, slots=True)
class Workload:
    """One row of a table: the workload `name` of some results."""

    results: Results
    name: str
    label: str = ""

    def median(self, metric: str, contender: str = "ottla") -> float:
        """Raises `Unpublishable` if there are too few rounds."""
        rounds = self.results.samples.get(self.name, {}).get(metric, {}).get(contender, [])
        if len(rounds) < ROUNDS_MIN:
            raise Unpublishable(
                f"`{self.results.command}` has {len(rounds)} of at least {ROUNDS_MIN} rounds "
                f"for {self.name!r} ({metric} of {contender})"
            )
        return statistics.median(rounds)

    def figure(self, metric: str, contender: str = "ottla") -> str:
        """Return the median with three significant digits."""
        rounded = float(f"{self.median(metric, contender):.3g}")
        return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"

    def ratio(self, metric: str, ours: str, theirs: str) -> float:
        return self.median(metric, ours) / self.median(metric, theirs)


def times(ratio: float, *, lower_is_better: bool = False) -> str:
    """Return a ratio, in bold if Ottla is worse."""
    ratio = round(ratio, 2)
    is_worse = ratio > 1 if lower_is_better else ratio < 1
    return f"**{ratio:.2f}x**" if is_worse else f"{ratio:.2f}x"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    head, *body = (f"| {' | '.join(cells)} |" for cells in (header, *rows))
    return "\n".join([head, "|---" * len(header) + "|", *body])


def conditions(results: Results) -> str:
    """Return how long the runs of a throughput benchmark were, how steady, and how warm their JVMs."""

    def series(*metrics: str) -> list[list[float]]:
        found = (workload.get(metric, {}) for workload in results.samples.values() for metric in metrics)
        return [rounds for by_contender in found for rounds in by_contender.values()]

    shortest = min(map(min, series("measured_seconds")))
    rates = series("per_second", "records_per_second")
    deviation = max(abs(rate / statistics.median(rounds) - 1) for rounds in rates for rate in rounds)
    text = f"Shortest round: {int(shortest)} s. Spread: {deviation:.0%}."
    if jit_share := max(map(statistics.median, series("jit_share")), default=0):
        text += f" JIT share: {jit_share:.0%}."
    return text
