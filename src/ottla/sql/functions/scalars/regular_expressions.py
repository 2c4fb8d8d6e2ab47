"""Functions on Java's regular expressions.

Matching backtracks, so its work cannot be told from the arguments. Each call has a time limit, and the time of a slow
call is added to the cost of the next one, so that a row cannot make many slow calls either.
"""

import threading
from collections.abc import Iterator
from functools import lru_cache, partial
from time import thread_time
from typing import Any, Final

from ottla.formats.java.regex import MATCH_SECONDS_MAX, compile_pattern, replacement_parts
from ottla.sql.functions.budget import ELEMENT_COST, ROW_BUDGET, OverBudget
from ottla.sql.functions.definitions import ScalarFunction
from ottla.sql.functions.scalars.overloads import length_cost, overloads
from ottla.sql.functions.scalars.strings import characters
from ottla.sql.types import INTEGER, STRING, array_type

_COST_PER_SECOND: Final = ROW_BUDGET // 4


class _Unpaid(threading.local):
    seconds = 0.0


_unpaid: Final = _Unpaid()


def _cost(*arguments: Any) -> int:
    seconds, _unpaid.seconds = min(_unpaid.seconds, MATCH_SECONDS_MAX), 0.0
    return length_cost(*arguments) + int(seconds * _COST_PER_SECOND)


@lru_cache(maxsize=64)
def _compiled(pattern: str) -> Any:
    began = thread_time()
    try:
        return compile_pattern(pattern)
    finally:
        _unpaid.seconds += thread_time() - began


def _matches(pattern: str, text: str) -> Iterator[Any]:
    """Yield the matches that Java finds: unlike Python, it moves on by one character after an empty one."""
    compiled, position, began = _compiled(pattern), 0, thread_time()
    try:
        while position <= len(text):
            if (seconds_left := began + MATCH_SECONDS_MAX - thread_time()) <= 0:
                raise TimeoutError
            for match in compiled.finditer(text, position, timeout=seconds_left):
                yield match
                if match.start() == match.end():
                    position = match.end() + 1
                    break
            else:
                return
    except TimeoutError:
        raise ValueError(f"matching {pattern[:100]!r} did not finish within {MATCH_SECONDS_MAX:g} s") from None
    finally:
        _unpaid.seconds += thread_time() - began


def _bounded(parts: Iterator[str | None]) -> list[Any]:
    """Return the parts of a result. Groups can overlap and repeat, so it can be much larger than the text."""
    result, size = [], 0
    for part in parts:
        if (size := size + len(part or "") + ELEMENT_COST) > ROW_BUDGET:
            raise OverBudget
        result.append(part)
    return result


def _extract(pattern: str, text: str, group: int = 0) -> str | None:
    if not 0 <= group <= _compiled(pattern).groups:
        return None
    return next((match[group] for match in _matches(pattern, text)), None)


def _extract_all(pattern: str, text: str, group: int = 0) -> list[str | None] | None:
    if not 0 <= group <= _compiled(pattern).groups:
        return None
    return _bounded(match[group] for match in _matches(pattern, text))


def _replace(text: str, pattern: str, replacement: str) -> str:
    def parts() -> Iterator[str]:
        end, template = 0, None
        for match in _matches(pattern, text):
            if template is None:  # Java reports an invalid replacement only if there is a match.
                template = list(replacement_parts(replacement, match.re))
            yield text[end : match.start()]
            yield from (part if isinstance(part, str) else match[part] or "" for part in template)
            end = match.end()
        yield text[end:]

    return "".join(_bounded(parts()))


def _split(text: str, pattern: str) -> list[str]:
    if any(_matches(pattern, "")):
        return characters(text)
    parts, start = [], 0
    for match in _matches(pattern, text):
        if match.end() > start and match.start() < len(text):
            parts.append(text[start : match.start()])
            start = match.end()
    return [*parts, text[start:]]


_define: Final = partial(overloads, category="REGULAR EXPRESSION", cost=_cost)

FUNCTIONS: Final[list[ScalarFunction]] = [
    *_define(
        "REGEXP_EXTRACT",
        {"pattern": STRING, "text": STRING, "group": INTEGER},
        STRING,
        _extract,
        "Returns the first match or one of its groups, or NULL if there is none.",
        optional=1,
    ),
    *_define(
        "REGEXP_EXTRACT_ALL",
        {"pattern": STRING, "text": STRING, "group": INTEGER},
        array_type(STRING),
        _extract_all,
        "Returns all matches, or one group of each. A group that the pattern does not have gives NULL.",
        optional=1,
    ),
    *_define(
        "REGEXP_REPLACE",
        {"text": STRING, "pattern": STRING, "replacement": STRING},
        STRING,
        _replace,
        "Replaces every match. In the replacement, `$1` and `${name}` are groups, and a backslash escapes the next "
        "character.",
    ),
    *_define(
        "REGEXP_SPLIT_TO_ARRAY",
        {"text": STRING, "pattern": STRING},
        array_type(STRING),
        _split,
        "Splits at each match and keeps empty parts. A pattern that matches the empty string splits into characters.",
    ),
]
