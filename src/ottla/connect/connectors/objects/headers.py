"""The headers of one record in a `.headers` object: an array of keys and values, as Confluent's sinks write it.

A value is text. That of a binary header is base64, and its entry says so in `encoding`, which Confluent's sinks lack.
"""

from base64 import b64decode
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final

from ottla.connect.api import DataType, Header, array_of, struct_of
from ottla.connect.converters.primitives import OPTIONAL_STRING, RAW_BYTES
from ottla.formats.types.connect_text import to_text

_FIELDS: Final = [("key", DataType("string")), ("value", OPTIONAL_STRING), ("encoding", OPTIONAL_STRING)]
HEADERS_SCHEMA: Final = array_of(struct_of(_FIELDS, name="Header"))
_BASE64: Final = "base64"


def stored_headers(headers: Iterable[Header]) -> list[dict[str, str | None]]:
    """Return a record's headers as a value of ``HEADERS_SCHEMA``."""
    return [
        {
            "key": name,
            "value": None if value is None else to_text(value, schema),
            "encoding": _BASE64 if isinstance(value, bytes) else None,
        }
        for name, value, schema in headers
    ]


def restored_headers(stored: Any) -> tuple[Header, ...]:
    """Return the headers that an item of a `.headers` object stands for. Raises ``ValueError``."""
    entries = stored or []
    if not isinstance(entries, list) or not all(map(_has_key, entries)):
        raise ValueError("headers are an array of objects with a key and a value")
    return tuple(map(_restored, entries))


def _has_key(entry: Any) -> bool:
    return isinstance(entry, dict) and isinstance(entry.get("key"), str)


def _restored(entry: Mapping[str, Any]) -> Header:
    name = entry["key"]
    value = entry.get("value")
    encoding = entry.get("encoding")
    if encoding is None:
        return Header(name, value, OPTIONAL_STRING if isinstance(value, str) else None)
    if encoding == _BASE64 and isinstance(value, str):
        with suppress(ValueError):
            return Header(name, b64decode(value, validate=True), RAW_BYTES)
    raise ValueError(f"header {name!r} is not valid: with an encoding, that must be base64 and the value must fit it")
