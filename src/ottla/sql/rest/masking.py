"""Secrets in the statements that a response repeats, which clients print and log.

As in ksqlDB, all values of CREATE CONNECTOR but its class are masked: only Connect knows which of them are passwords.
The text may be invalid, so it is not parsed.
"""

import re
from typing import Final

from ottla.services.secrets import HIDDEN, hidden

LENGTH_MAX: Final = 100_000
"""A longer text that needs masking is cut, to bound the work."""
_KEYWORD: Final = re.compile(r"\b(?:CONNECTOR|SET|DEFINE)\b", re.IGNORECASE)
_PART: Final = re.compile(
    r"""--[^\n]*|/\*.*?(?:\*/|\Z)|(?P<end>;)
    |(?P<string>'(?:[^']|'')*+(?:'|\Z))(?P<is_key>\s*=)?
    |(?P<name>"(?:[^"]|"")*+"?|`(?:[^`]|``)*+`?|[\w.]+)""",
    re.VERBOSE | re.DOTALL,
)
_MASK: Final = f"'{HIDDEN}'"


def masked(text: str, message: str = "") -> tuple[str, str]:
    """Return statements without their secrets, and likewise the message of a syntax error in them."""
    if not _KEYWORD.search(text):
        return text, message
    names: list[str] = []
    """The words and keys of the current statement so far."""
    secrets: set[str] = set()

    def mask(part: re.Match[str]) -> str:
        literal = part["string"]
        if part["end"]:
            names.clear()
        elif part["name"] or part["is_key"]:
            names.append((part["name"] or literal).strip("'\"`").lower())
        elif literal and _is_secret(names, literal):
            secrets.add(literal)
            return _MASK
        return part[0]

    shown = _PART.sub(mask, text[:LENGTH_MAX])
    for literal in secrets:
        message = message.replace(f"found {literal[:80]!r}", f"found {_MASK}")
    return shown, message


def _is_secret(names: list[str], literal: str) -> bool:
    if names[:1] in (["set"], ["define"]):
        return hidden({names[-1]: literal})[names[-1]] != literal
    is_connector = names[:1] == ["create"] and "connector" in names[1:3] and names[1] not in ("stream", "table")
    return is_connector and names[-1] != "connector.class"
