"""The filters of `consume`: globs or regular expressions for key, value and headers."""

import fnmatch
import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from ottla.client import ConsumerRecord

Matches = Callable[["ConsumerRecord"], bool]
_ESCAPED: Final = re.compile(r"\[([][*?~])\]")


def compile_filters(key: str | None, value: str | None, headers: Sequence[str]) -> Matches | None:
    """Return a test that combines all filters; ``None`` if there are none. Raises ``ValueError`` for a wrong
    expression.

    A pattern is a glob for the whole text or, after ``~``, a regular expression that is searched for. Null matches no
    pattern.
    """
    tests: list[Matches] = []
    if key is not None:
        matches_key = _pattern(key)
        tests.append(lambda record: matches_key(record.key))
    if value is not None:
        matches_value = _pattern(value)
        tests.append(lambda record: matches_value(record.value))
    tests += [_header(text) for text in headers]
    if not tests:
        return None
    return tests[0] if len(tests) == 1 else lambda record: all(test(record) for test in tests)


def literal_of(pattern: str) -> bytes | None:
    """Return the only text that a pattern matches, such as ``a*`` for ``a[*]``; ``None`` if it has wildcards."""
    if pattern.startswith("~") or re.search(r"[*?[]", _ESCAPED.sub("", pattern)):
        return None
    return _ESCAPED.sub(r"\1", pattern).encode(errors="surrogateescape")


def _pattern(text: str) -> Callable[[bytes | None], bool]:
    try:
        if text.startswith("~"):
            search = re.compile(text[1:].encode(), re.DOTALL).search
            return lambda data: data is not None and search(data) is not None
        match = re.compile(fnmatch.translate(text).encode(), re.DOTALL).match
    except re.error as error:
        raise ValueError(f"{text!r} is not a valid regular expression: {error}") from None
    return lambda data: data is not None and match(data) is not None


def _header(text: str) -> Matches:
    name, equals, pattern = text.partition("=")
    if not equals:
        return lambda record: any(key == name for key, _ in record.headers)
    matches = _pattern(pattern)
    return lambda record: any(key == name and matches(value) for key, value in record.headers)
