"""What Debezium puts into rows: the placeholder for an unchanged TOAST value, and the markers of unwrapped events."""

from base64 import b64encode
from collections.abc import Mapping
from hashlib import md5
from typing import Any, Final
from uuid import UUID

import msgspec

from ottla.formats.types.model import DataType

DEFAULT_PLACEHOLDER: Final = "__debezium_unavailable_value"
KEYLESS_HEADER: Final = "__ottla.keyless"
"""Tells the truncate event of a table without a key from that of any other table."""
DELETED_MARKER: Final = "__deleted"
OPERATION_MARKER: Final = "__op"


def is_marked_deleted(row: Mapping[str, Any]) -> bool:
    """Return True if an unwrapped row stands for a delete."""
    # A Cast transform often turns the marker into a boolean.
    return row.get(DELETED_MARKER) in ("true", True) or row.get(OPERATION_MARKER) == "d"


def placeholder_forms(data: bytes, data_type: DataType) -> tuple[Any, ...]:
    """Return the values of a type that stand for the placeholder ``data``. An empty placeholder has none."""
    if not data:
        return ()
    text = data.decode(errors="replace")
    hstore = msgspec.json.encode({text: text}).decode()
    uuid = str(UUID(bytes=md5(data, usedforsecurity=False).digest(), version=3))
    containers = ([text], [data], list(data), [uuid], {text: text})
    match data_type.kind:
        case "string" | "enum":
            return (text, hstore) if data_type.name else (text,)
        case "bytes":
            return (data,)
        case "array" | "map":
            return containers
        case "any" | "union":
            # JSON without a schema has bytes in Base64.
            encoded = b64encode(data).decode()
            return text, hstore, data, encoded, [encoded], *containers
        case _:
            return ()
