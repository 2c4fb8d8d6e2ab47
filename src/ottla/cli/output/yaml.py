"""YAML 1.2 for the output of commands: in block style, with quotes for strings that could mean something else."""

import json
import re
from typing import Any, Final

from msgspec import Raw

_PLAIN: Final = re.compile(r"[A-Za-z_/][A-Za-z0-9_./-]*\Z")
_NOT_TEXT: Final = frozenset(("null", "true", "false", "yes", "no", "on", "off", "y", "n"))


class Block(str):
    """Text to write without escapes. It is printable, begins with no space, and ends with at most one line break."""

    __slots__ = ()


def to_yaml(value: Any) -> str:
    """Format built-in types as a document."""
    if isinstance(value, dict | list) and value:
        return "\n".join(_lines(value)) + "\n"
    return _scalar(value) + "\n"


def _lines(value: Any) -> list[str]:
    if isinstance(value, dict):
        return [line for key, item in value.items() for line in _entry(f"{_scalar(str(key))}:", item)]
    return [line for item in value for line in _item(item)]


def _entry(head: str, item: Any) -> list[str]:
    if isinstance(item, Block):
        indicator = "|" if item.endswith("\n") else "|-"
        return [f"{head} {indicator}", *(f"  {line}" for line in item.splitlines())]
    if isinstance(item, dict | list) and item:
        return [head, *(f"  {line}" for line in _lines(item))]
    return [f"{head} {_scalar(item)}"]


def _item(item: Any) -> list[str]:
    if isinstance(item, dict | list) and item:
        first, *rest = _lines(item)
        return [f"- {first}", *(f"  {line}" for line in rest)]
    return [f"- {_scalar(item)}"]


def _scalar(value: Any) -> str:
    if isinstance(value, str):
        plain = _PLAIN.match(value) is not None and value.lower() not in _NOT_TEXT
        return value if plain else _quoted(value)
    if isinstance(value, float):
        # Readers of YAML 1.1 take 1e-05 for text.
        return re.sub(r"^(-?\d)e", r"\1.0e", json.dumps(value))
    return bytes(value).decode() if isinstance(value, Raw) else json.dumps(value)


def _quoted(text: str) -> str:
    """Escape as JSON does, but without surrogate pairs, which YAML does not have."""
    return '"' + "".join(f"\\U{ord(c):08x}" if ord(c) > 0xFFFF else json.dumps(c)[1:-1] for c in text) + '"'
