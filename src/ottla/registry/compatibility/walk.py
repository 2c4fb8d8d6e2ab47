"""Compares two schemas pair of subschemas by pair, without recursion and within a budget.

The rules for one pair are a generator. It yields a reason for each incompatibility, and a ``Descend`` or a ``Probe``
for each other pair that it depends on; ``walk`` keeps the stack, so chains of references can have any length.

Schemas may be recursive. A pair that is being compared is assumed to be compatible, and what was concluded from that
assumption is forgotten if the pair turns out not to be. Incompatible pairs are remembered, so the work is polynomial
in the number of pairs.
"""

from collections.abc import Callable, Generator, Hashable
from typing import Final

from msgspec import Struct

STEPS_MAX: Final = 1_000_000
"""The budget of one comparison: a few seconds, and enough for two similar schemas of the maximum size."""
REASONS_MAX: Final = 100
PATH_CHARACTERS_MAX: Final = 500
TOO_COMPLEX: Final = "the schemas are too complex to be compared; reduce the number of alternatives or patterns"


class Descend[Pair: Hashable, Place](Struct, frozen=True):
    """Requires a pair to be compatible, and reports its reasons. The answer is True if it added none."""

    pair: Pair
    place: Place


class Probe[Pair: Hashable](Struct, frozen=True):
    """Asks whether a pair is compatible, and reports nothing."""

    pair: Pair


type Step[Pair: Hashable, Place] = str | Descend[Pair, Place] | Probe[Pair]
type Steps[Pair: Hashable, Place] = Generator[Step[Pair, Place], bool]


class BudgetExceededError(Exception):
    """A comparison needs more than ``STEPS_MAX`` steps."""


class Budget:
    """Counts the work of one comparison. Steps, unlike seconds, give the same verdict on every machine."""

    def __init__(self) -> None:
        self._left = STEPS_MAX

    def spend(self, steps: int) -> None:
        """Count steps of some microseconds each. Raises ``BudgetExceededError``."""
        self._left -= steps
        if self._left < 0:
            raise BudgetExceededError


def walk[Pair: Hashable, Place](
    rules: Callable[[Pair, Place], Steps[Pair, Place]], pair: Pair, root: Place, budget: Budget
) -> list[str]:
    """Return at most ``REASONS_MAX`` reasons why a pair is incompatible. Exceeding the budget is such a reason."""
    state = _Walk(rules, root)
    try:
        answer = state.enter(Descend(pair, root))
        while state.frames and len(state.reasons) < REASONS_MAX:
            budget.spend(1)
            answer = state.advance(answer=answer)
    except BudgetExceededError:
        state.reasons.append(TOO_COMPLEX)
    return list(dict.fromkeys(state.reasons))


def shortened(path: str) -> str:
    """Return the end of a long path. Full paths would take quadratic memory in a chain of references."""
    return path if len(path) <= PATH_CHARACTERS_MAX else "..." + path[-PATH_CHARACTERS_MAX:]


class _Frame[Pair: Hashable, Place](Struct, frozen=True):
    """A pair that is being compared, and the numbers of assumptions and reasons when that began."""

    pair: Pair
    steps: Steps[Pair, Place]
    is_probe: bool
    assumptions: int
    reasons: int


class _Walk[Pair: Hashable, Place]:
    """Each method returns the answer for the frame that is on top afterwards; None if that frame has not started."""

    def __init__(self, rules: Callable[[Pair, Place], Steps[Pair, Place]], root: Place) -> None:
        self.frames: list[_Frame[Pair, Place]] = []
        self.reasons: list[str] = []
        self._rules = rules
        self._root = root
        self._probes = 0
        """The number of frames that are probes. Within one, the first reason ends it."""
        self._assumed: dict[Pair, None] = {}
        """Pairs that are compatible, are being compared, or have reported their reasons; in order."""
        self._incompatible: set[Pair] = set()

    def advance(self, *, answer: bool | None) -> bool | None:
        """Run the top frame to its next step."""
        frame = self.frames[-1]
        try:
            step = next(frame.steps) if answer is None else frame.steps.send(answer)
        except StopIteration:
            self.frames.pop()
            self._probes -= frame.is_probe
            return len(self.reasons) == frame.reasons
        if not isinstance(step, str):
            return self.enter(step)
        if self._probes:
            return self._fail_probe()
        self.reasons.append(step)
        return False

    def enter(self, step: Descend[Pair, Place] | Probe[Pair]) -> bool | None:
        """Start comparing a pair, unless its verdict is known."""
        is_probe = isinstance(step, Probe)
        if step.pair in self._incompatible and (is_probe or self._probes):
            return False if is_probe else self._fail_probe()
        if step.pair in self._assumed:
            return True
        steps = self._rules(step.pair, step.place if isinstance(step, Descend) else self._root)
        self.frames.append(_Frame(step.pair, steps, is_probe, len(self._assumed), len(self.reasons)))
        self._assumed[step.pair] = None
        self._probes += is_probe
        return None

    def _fail_probe(self) -> bool:
        """End the innermost probe, and all frames above it, as incompatible."""
        while True:
            frame = self.frames.pop()
            self._incompatible.add(frame.pair)
            if frame.is_probe:
                break
        self._probes -= 1
        while len(self._assumed) > frame.assumptions:
            self._assumed.popitem()
        return False
