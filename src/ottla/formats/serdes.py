"""Types of keys and values as bytes, as Java's serialisers write them.

``serde_of(int)`` is Java's Long: eight bytes, big-endian. Types that Java has no serialiser for (dictionaries,
lists, dataclasses, ``msgspec.Struct``) are JSON.
"""

import struct
from collections.abc import Callable
from typing import Any, Final
from uuid import UUID

from msgspec import Struct

from ottla.formats.values.json_numbers import decode_json, encode_json, json_decoder


class Serde(Struct, frozen=True):
    """The serializer and deserializer of one type. Null stays ``None`` and reaches neither function.

    Producers and consumers take it as a serializer and as a deserializer.

    ``immutable``: values cannot be changed in place, so one object may be handed to several callers.
    """

    name: str
    serialize: Callable[[Any], bytes]
    deserialize: Callable[[bytes], Any]
    immutable: bool = False


def serde_of(kind: Any) -> Serde:
    """Return the serde of a type; a ``Serde`` is returned as is."""
    if isinstance(kind, Serde):
        return kind
    if kind in _JAVA:
        return _JAVA[kind]
    decode = json_decoder(Any if kind is None else kind)
    return Serde(getattr(kind, "__name__", str(kind)), encode_json, decode)


def _fixed(name: str, form: str) -> Serde:
    layout = struct.Struct(form)

    def deserialize(data: bytes) -> Any:
        if len(data) != layout.size:
            raise ValueError(f"{name} is {layout.size} bytes, not {len(data)}")
        return layout.unpack(data)[0]

    return Serde(name, layout.pack, deserialize, immutable=True)


BYTES: Final = Serde("bytes", bytes, bytes, immutable=True)
STRING: Final = Serde("string", str.encode, lambda data: str(data, "utf-8"), immutable=True)
LONG: Final = _fixed("long", ">q")
INTEGER: Final = _fixed("integer", ">i")
SHORT: Final = _fixed("short", ">h")
FLOAT: Final = _fixed("float", ">f")
DOUBLE: Final = _fixed("double", ">d")
BOOLEAN: Final = _fixed("boolean", ">?")
UUID_TEXT: Final = Serde(
    "uuid", lambda value: str(value).encode(), lambda data: UUID(str(data, "utf-8")), immutable=True
)
JSON: Final = Serde("json", encode_json, decode_json)

_JAVA: Final[dict[Any, Serde]] = {
    bytes: BYTES,
    str: STRING,
    int: LONG,
    float: DOUBLE,
    bool: BOOLEAN,
    UUID: UUID_TEXT,
}
