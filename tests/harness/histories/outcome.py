"""The verdicts on histories."""

import re
from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from harness.histories.history import History


class CounterexampleError(Exception):
    """A history has broken a promise."""

    def __init__(self, signature: str, details: str) -> None:
        super().__init__(f"{signature}: {details}")
        self.signature = signature
        """What went wrong and where, without names or values. A shorter history must have the same."""


class Outcome(Struct, frozen=True):
    history: History
    causes: tuple[str, ...] = ()
    """The failures and the entries of the status that the history's steps excuse."""
    counterexample: CounterexampleError | None = None


def summary(outcomes: Iterable[Outcome]) -> str:
    """Return the number of histories that converged, that failed with each cause, and that are counterexamples."""
    counts: Counter[str] = Counter()
    for outcome in outcomes:
        if outcome.counterexample is not None:
            counts[f"COUNTEREXAMPLE: {outcome.counterexample.signature}"] += 1
        elif outcome.causes:
            counts.update(set(map(generalized, outcome.causes)))
        else:
            counts["every target equals the source"] += 1
    return "\n".join(f"{count:5} {text}" for text, count in counts.most_common())


def generalized(message: str) -> str:
    """Return the beginning of a message without the numbers and positions that differ between histories."""
    return re.sub(r"[0-9A-F]+/[0-9A-F]+|[0-9a-f-]{36}|\d+", "N", " ".join(message.split()))[:130]
