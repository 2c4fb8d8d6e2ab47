"""LIKE: ``%`` matches any text and ``_`` any one character, unless they follow the escape character.

The segments between the ``%`` are matched one after the other, each as early as possible, so nothing backtracks. A
segment with ``_`` is searched by a regular expression if the pattern is short. In a long pattern that search would
compare up to every character of the segment at every position, so all positions are compared at once, as bits.
"""

import re
from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import Final

SHORT_PATTERN_MAX: Final = 64
"""Characters of a pattern that is searched with regular expressions."""
ANY_CHARACTER: Final = "\udc00"
_ANY_TEXT: Final = "\udc01"
"""The wildcards once escapes are resolved. Text has no lone surrogates."""
_WILDCARDS: Final = {"_": ANY_CHARACTER, "%": _ANY_TEXT}


def segments_of(pattern: str, escape: str = "") -> list[str]:
    """Return the parts between the wildcards ``%``, with ``ANY_CHARACTER`` for each wildcard ``_``."""
    if escape and escape in pattern:
        special = f"{re.escape(escape)}(.)|[_%]"
        marked = re.sub(special, lambda match: match[1] or _WILDCARDS[match[0]], pattern, flags=re.DOTALL)
        return marked.split(_ANY_TEXT)
    return pattern.replace("_", ANY_CHARACTER).split("%")


def like(text: str, pattern: str, escape: str = "") -> bool:
    """Return True if the whole text matches the pattern."""
    first, *middle = segments_of(pattern, escape)
    if not middle:
        return len(text) == len(first) and _matches_at(text, first, 0)
    last = middle.pop()
    start, end = len(first), len(text) - len(last)
    if start > end or not _matches_at(text, first, 0) or not _matches_at(text, last, end):
        return False
    positions = cache(partial(_positions, text)) if len(pattern) > SHORT_PATTERN_MAX else None
    for segment in middle:
        if ANY_CHARACTER not in segment:
            found = text.find(segment, start, end)
        elif positions is None:
            match = _regex(segment).search(text, start, end)
            found = -1 if match is None else match.start()
        else:
            found = _find_by_bits(segment, positions, start, end)
        if found < 0:
            return False
        start = found + len(segment)
    return True


def like_cost(text: str, pattern: str, _escape: str = "") -> int:
    """Return the most work that ``like`` can take, in the units of ``functions/budget``."""
    passes = 1
    if len(pattern) > SHORT_PATTERN_MAX and "_" in (middle := pattern.partition("%")[2].rpartition("%")[0]):
        # One pass over the text for each distinct character, and one over its bits for each character.
        passes += len(set(middle)) + len(middle) // 64
    return passes * len(text) + 16 * len(pattern)


def _matches_at(text: str, segment: str, position: int) -> bool:
    if ANY_CHARACTER not in segment:
        return text.startswith(segment, position)
    part = text[position : position + len(segment)]
    return all(wanted in (ANY_CHARACTER, found) for wanted, found in zip(segment, part, strict=True))


@lru_cache(maxsize=256)
def _regex(segment: str) -> re.Pattern[str]:
    return re.compile(".".join(map(re.escape, segment.split(ANY_CHARACTER))), re.DOTALL)


def _find_by_bits(segment: str, positions: Callable[[str], int], start: int, end: int) -> int:
    """Return the first position of a segment between ``start`` and ``end``, or -1."""
    starts = end - start - len(segment) + 1
    if starts <= 0:
        return -1
    candidates = ((1 << starts) - 1) << start
    for offset, character in enumerate(segment):
        if character != ANY_CHARACTER:
            candidates &= positions(character) >> offset
            if not candidates:
                return -1
    return (candidates & -candidates).bit_length() - 1


def _positions(text: str, character: str) -> int:
    """Return the integer whose bit n is set if the text has the character at position n."""
    return int("1".join(["0" * len(gap) for gap in text.split(character)])[::-1], 2)
