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
    remedies: tuple[str, ...] = ()
    """What the status has advised, and the operator has done."""
    counterexample: CounterexampleError | None = None

    @property
    def verdict(self) -> str:
        if self.counterexample is not None:
            return f"COUNTEREXAMPLE: {self.counterexample.signature}"
        return "equal after the advised remedy" if self.remedies else "equal"


def summary(outcomes: Iterable[Outcome]) -> str:
    """Return the number of histories with each verdict."""
    counts = Counter(outcome.verdict for outcome in outcomes)
    return "\n".join(f"{count:5} {text}" for text, count in counts.most_common())


def generalized(message: str) -> str:
    """Return the beginning of a message without the numbers and positions that differ between histories."""
    return re.sub(r"[0-9A-F]+/[0-9A-F]+|[0-9a-f-]{36}|\d+", "N", " ".join(message.split()))[:130]
