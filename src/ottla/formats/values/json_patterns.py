"""Bounds the time that a JSON Schema's regular expressions take on one value (docs/design/services.md#exact-values).

Most patterns run on the linear-time engine of ``jsonschema_rs``. Lookaround and backreferences need backtracking, and
long counted repetitions make even that engine slow; such patterns run on ``regex``, which takes a timeout.
"""

import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import jsonschema_rs

MATCH_SECONDS_MAX: Final = 1.0
"""For all patterns on one value together."""
NAME_LENGTH_MAX: Final = 256
BACKTRACKS_MAX: Final = 10_000
"""``patternProperties`` cannot be moved to another engine, so these two limit its work on each property name."""
_LONG_REPETITION: Final = re.compile(r"\{(?:\d*,)?\d{3,},?\}")
_TOKEN: Final = re.compile(r"\\u\{\w+\}|\\k<|\\c[A-Za-z]|\\.|.", re.DOTALL)
_OUTSIDE_CLASS: Final = {
    "$": r"\Z",
    r"\k<": r"\g<",
    r"\d": "[0-9]",
    r"\D": "[^0-9]",
    r"\w": "[A-Za-z0-9_]",
    r"\W": "[^A-Za-z0-9_]",
}
_INSIDE_CLASS: Final = {r"\d": "0-9", r"\w": "A-Za-z0-9_", "[": r"\["}


class _Budget(threading.local):
    """What is left for the value that a thread validates."""

    seconds = MATCH_SECONDS_MAX
    timed_out: str | None = None


class PatternLimits:
    """The limits for one schema and its references."""

    def __init__(self, documents: Sequence[Any]) -> None:
        parts = [part for document in documents for part in _objects(document)]
        patterns = {part["pattern"] for part in parts if isinstance(part.get("pattern"), str)}
        self._is_timed = any(map(_needs_timeout, patterns))
        self._limits_names = any(
            _needs_timeout(pattern)
            for part in parts
            if isinstance(part.get("patternProperties"), dict)
            for pattern in part["patternProperties"]
        )
        self._budget = _Budget()

    def validator_options(self) -> dict[str, Any]:
        """Return the arguments with which a validator obeys the limits."""
        if not self._is_timed and not self._limits_names:
            return {"pattern_options": jsonschema_rs.RegexOptions()}
        return {
            "pattern_options": jsonschema_rs.FancyRegexOptions(backtrack_limit=BACKTRACKS_MAX),
            "keywords": {"pattern": self._keyword()},
        }

    def begin(self, value: Any) -> None:
        """Start the budget for a value. Raises ``ValueError`` for a property name that is too long."""
        self._budget.seconds, self._budget.timed_out = MATCH_SECONDS_MAX, None
        if self._limits_names and any(len(name) > NAME_LENGTH_MAX for part in _objects(value) for name in part):
            raise ValueError(
                f"a property name is longer than {NAME_LENGTH_MAX} characters, the limit for patternProperties with "
                "lookaround, backreferences or long repetitions"
            )

    def end(self) -> None:
        """Raise ``ValueError`` if a pattern timed out. The validator saw a mismatch, which ``not`` would accept."""
        if self._budget.timed_out is not None:
            raise ValueError(
                f"the schema's pattern {self._budget.timed_out!r} did not finish within {MATCH_SECONDS_MAX:g} s"
            )

    def _keyword(self) -> type:
        matcher = self._matcher

        class Pattern:
            def __init__(self, _schema: Any, pattern: str, _path: Any) -> None:
                self._pattern, self._matches = pattern, matcher(pattern)

            def validate(self, instance: Any) -> None:
                if isinstance(instance, str) and not self._matches(instance):
                    raise ValueError(f'"{instance}" does not match "{self._pattern}"')

        return Pattern

    def _matcher(self, pattern: str) -> Callable[[str], bool]:
        if not _needs_timeout(pattern):
            return _linear(pattern).is_valid
        import regex  # noqa: PLC0415 - few schemas need it

        jsonschema_rs.Draft7Validator({"pattern": pattern})  # Rejects invalid patterns and those too large to compile.
        search = regex.compile("".join(_in_python_syntax(pattern))).search

        def matches(text: str) -> bool:
            began = time.thread_time()
            try:
                if self._budget.seconds > 0:
                    return search(text, timeout=self._budget.seconds) is not None
            except TimeoutError:
                pass
            finally:
                self._budget.seconds -= time.thread_time() - began
            self._budget.seconds, self._budget.timed_out = 0, self._budget.timed_out or pattern
            return False

        return matches


def _needs_timeout(pattern: str) -> bool:
    try:
        _linear(pattern)
    except ValueError:
        return True
    return _LONG_REPETITION.search(pattern) is not None


def _linear(pattern: str) -> jsonschema_rs.Draft7Validator:
    return jsonschema_rs.Draft7Validator({"pattern": pattern}, pattern_options=jsonschema_rs.RegexOptions())


def _in_python_syntax(pattern: str) -> Iterator[str]:
    r"""Translate ECMA-262, in which ``\d`` and ``\w`` are ASCII and ``$`` does not match before a final newline."""
    in_class = False
    for token in _TOKEN.findall(pattern):
        if token.startswith(r"\u{"):
            yield f"\\U{token[3:-1]:0>8}"
        elif token.startswith(r"\c") and len(token) == 3:
            yield f"\\x{ord(token[2]) % 32:02x}"
        else:
            yield (_INSIDE_CLASS if in_class else _OUTSIDE_CLASS).get(token, token)
        in_class = token != "]" if in_class else token == "["  # noqa: S105 - no password


def _objects(document: Any) -> Iterator[dict[str, Any]]:
    waiting = [document]
    while waiting:
        part = waiting.pop()
        if isinstance(part, dict):
            yield part
            waiting += part.values()
        elif isinstance(part, list):
            waiting += part
