"""Arrays of one dimension, whose elements are already encoded."""

import re
import struct
from collections.abc import Sequence
from typing import Final

from ottla.analytics.postgres.messages import Reader, with_lengths

_NEEDS_QUOTES: Final = re.compile(r'\A\Z|\Anull\Z|[{},"\\\s]', re.IGNORECASE | re.ASCII)
_ELEMENT: Final = re.compile(r'\s*+(?:"(?P<quoted>(?:[^"\\]|\\.)*+)"\s*+|(?P<bare>[^{},"\\]++)),', re.DOTALL | re.ASCII)


def array_text(elements: Sequence[str | None]) -> str:
    return "{" + ",".join(map(_element_text, elements)) + "}"


def _element_text(element: str | None) -> str:
    if element is None:
        return "NULL"
    if _NEEDS_QUOTES.search(element):
        return '"' + element.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return element


def parse_array(text: str) -> list[str | None]:
    if not (text.startswith("{") and text.endswith("}")):
        raise ValueError("expected an array in braces")
    if text == "{}":
        return []
    body = text[1:-1] + ","
    elements: list[str | None] = []
    position = 0
    while position < len(body):
        element = _ELEMENT.match(body, position)
        if element is None:
            raise ValueError("expected an array of one dimension")
        if element["bare"] is None:
            elements.append(re.sub(r"(?s)\\(.)", r"\1", element["quoted"]))
        else:
            bare = element["bare"].rstrip(" \t\n\r\v\f")
            elements.append(None if bare.upper() == "NULL" else bare)
        position = element.end()
    return elements


def pack_array(elements: Sequence[bytes | None], element_oid: int) -> bytes:
    if not elements:
        return struct.pack("!iii", 0, 0, element_oid)
    header = struct.pack("!iiiii", 1, None in elements, element_oid, len(elements), 1)
    return header + b"".join(with_lengths(elements))


def unpack_array(data: bytes, element_oid: int) -> list[bytes | None]:
    reader = Reader(data)
    dimensions, _has_nulls, oid = struct.unpack("!iii", reader.take(12))
    if dimensions == 0:
        return []
    count, lower_bound = struct.unpack("!ii", reader.take(8))
    if (dimensions, lower_bound, oid) != (1, 1, element_oid):
        raise ValueError("expected an array of that type, with one dimension that starts at 1")
    elements = [reader.value() for _ in range(count)]
    reader.end()
    return elements
