"""Finds the end of a JSON value in a text that may be incomplete.

The text is bytes decoded as Latin-1, so offsets are those of the bytes, and no encoding is assumed. Values are only
validated, never converted: a record is made of the bytes of the input.
"""

import json
import re
from typing import Final, NoReturn

import msgspec

_TOKEN_BYTES_MAX: Final = 16
"""A fault this close to the end of the text may be a token that is cut off, such as ``fal`` or ``\\u00``."""
_STRING: Final = r'"(?:[^"\\]++|\\.)*+"'
_STRING_OR_SPACE: Final = re.compile(rf"({_STRING})|[ \t\r\n]+".encode())
_BEFORE_CONSTANT: Final = re.compile(rf"(?:{_STRING}|[^NI\"])*+")
_SEPARATORS: Final = " \t\r\n,]"


class JsonFault(Exception):
    """The text is not valid JSON at ``position``."""

    def __init__(self, reason: str, position: int) -> None:
        super().__init__(reason)
        self.reason = reason
        self.position = position


class _Constant(Exception):
    """NaN or Infinity, which Python's decoder accepts."""


def _reject_constant(name: str) -> NoReturn:
    raise _Constant(name)


# `len` is the cheapest function that takes any argument, and keeps the decoder from building the value.
_DECODER: Final = json.JSONDecoder(
    object_pairs_hook=len, parse_float=len, parse_int=len, parse_constant=_reject_constant
)


def value_end(text: str, start: int, *, final: bool) -> int | None:
    """Return the end of the value at ``start``, or None if more text is needed. Raises ``JsonFault``.

    ``final``: no more text will follow.
    """
    try:
        _, end = _DECODER.raw_decode(text, start)
    except json.JSONDecodeError as error:
        is_open_string = error.msg.startswith("Unterminated string")
        if not final and (is_open_string or _may_be_cut(text, error.pos)):
            return None
        raise JsonFault(_reason(error), error.pos) from None
    except _Constant as constant:
        before = _BEFORE_CONSTANT.match(text, start)
        assert before is not None
        raise JsonFault(f"{constant} is not a JSON value", before.end()) from None
    except RecursionError:
        raise JsonFault("the value is nested too deeply", start) from None
    if text[start] in '{["' or (end < len(text) and text[end] in _SEPARATORS):
        return end
    # A number or a word ends only at a separator: `1.` may become `1.5`, and `2026-01-31` is not three numbers.
    if not final and _may_be_cut(text, end):
        return None
    if end < len(text):
        raise JsonFault("unexpected text after a value", end)
    return end


def as_one_line(value: bytes) -> bytes:
    """Return a valid value of several lines without the space between its tokens, and any other as it is."""
    if b"\n" not in value and b"\r" not in value:
        return value
    try:
        return msgspec.json.format(value, indent=-1)  # It copies numbers and strings as they are written.
    except msgspec.DecodeError, RecursionError:  # It is stricter, for example about half a surrogate pair.
        return _STRING_OR_SPACE.sub(rb"\1", value)


def _may_be_cut(text: str, position: int) -> bool:
    return len(text) - position <= _TOKEN_BYTES_MAX and text.find("\n", position) < 0


def _reason(error: json.JSONDecodeError) -> str:
    if error.pos == len(error.doc):
        return "the input ends before the document is complete"
    known = {
        "Unterminated string": "the string is not closed",
        "Invalid control character": "a string has a line break or another control character",
        "Expecting property name": "expected a field name in double quotes",
        "Expecting value": "expected a value",
        "Expecting ','": "expected a comma or a closing bracket",
        "Expecting ':'": "expected a colon",
    }
    return next((reason for start, reason in known.items() if error.msg.startswith(start)), error.msg.lower())
