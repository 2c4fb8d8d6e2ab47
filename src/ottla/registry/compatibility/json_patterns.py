"""The regular expressions of ``patternProperties``, matched in linear time with ``ottla.re2``."""

import re
from typing import Final

from ottla.re2 import InvalidRegex, Matcher, compile_regex
from ottla.registry.compatibility.walk import Budget

COMPILE_STEPS: Final = 500
STATES_PER_STEP: Final = 10

_ESCAPE: Final = re.compile(r"\\(?:u([0-9a-fA-F]{4})|.)", re.DOTALL)
_LITERAL_PREFIX: Final = re.compile(r"\^((?:[\w:/@ -](?![?*{]))*)")


class Patterns:
    """Matches property names, and charges the work to the budget of a comparison."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._matchers: dict[str, Matcher | None] = {}

    def search(self, pattern: str, name: str) -> bool | None:
        """Return whether a pattern matches anywhere in a name.

        Return None if RE2 does not support the pattern, as with lookarounds and backreferences.
        """
        if pattern not in self._matchers:
            self._budget.spend(COMPILE_STEPS)
            self._matchers[pattern] = _compile(pattern)
        self._budget.spend(1)
        matcher = self._matchers[pattern]
        if matcher is None:
            return None
        steps = matcher.steps(name)
        try:
            while True:
                self._budget.spend(next(steps) // STATES_PER_STEP)
        except StopIteration as finished:
            return bool(finished.value)


def are_disjoint(first: str, second: str) -> bool:
    """Return True if no name can match both patterns because they start with different literal text."""
    first_prefix, second_prefix = _literal_prefix(first), _literal_prefix(second)
    return not (first_prefix.startswith(second_prefix) or second_prefix.startswith(first_prefix))


def _literal_prefix(pattern: str) -> str:
    found = None if "|" in pattern else _LITERAL_PREFIX.match(pattern)
    return "" if found is None else found[1]


def _compile(pattern: str) -> Matcher | None:
    # ECMA 262 writes a code point as \uXXXX, RE2 as \x{XXXX}.
    translated = _ESCAPE.sub(lambda escape: rf"\x{{{escape[1]}}}" if escape[1] else escape[0], pattern)
    try:
        return compile_regex(f"(?s:.*)(?:{translated})(?s:.*)")
    except InvalidRegex:
        return None
