"""Debezium's placeholder for a value that a change event lacks, such as an unchanged TOAST value of PostgreSQL."""

from base64 import b64encode
from hashlib import md5
from typing import Any, Final
from uuid import UUID

import msgspec

from ottla.formats.types.model import DataType

DEFAULT_PLACEHOLDER: Final = "__debezium_unavailable_value"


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
