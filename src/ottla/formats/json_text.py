"""JSON as its standard defines it. Python's decoder takes more: ``NaN``, ``Infinity``, and numbers that become
infinite. No other program could read a schema with these."""

import json
import math
import re
from typing import Any, Final


def load_json(text: str) -> Any:
    """Return the value of a JSON text. Raises ``ValueError``, and ``RecursionError`` for one nested too deeply."""
    return json.loads(text, parse_constant=_refuse, parse_float=_finite)


def without_comments(text: str) -> str:
    """Return a text with spaces in the place of ``//`` and ``/* */`` comments, so that every line stays where it is."""
    return _COMMENT.sub(lambda found: _NO_LINE_END.sub(" ", found[0]) if found["comment"] else found[0], text)


# An unterminated string or comment extends to the end; searching again from each later opening would be quadratic.
_COMMENT: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|(?P<comment>//[^\n]*|/\*.*?\*/)|/\*.*', re.DOTALL)
_NO_LINE_END: Final = re.compile(r"[^\n]")


def _refuse(name: str) -> Any:
    raise ValueError(f"{name} is not a valid JSON number")


def _finite(text: str) -> float:
    value = float(text)
    if math.isinf(value):
        raise ValueError(f"{text} is too large for a number")
    return value
