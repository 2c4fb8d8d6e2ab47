"""Keys as they are written in URLs, and keys and values as they appear in JSON responses."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final
from uuid import UUID

import msgspec

from ottla.formats import serdes
from ottla.formats.serdes import Serde
from ottla.services.errors import is_retriable
from ottla.streams.errors import QueryError
from ottla.streams.windows.keys import Windowed, WindowedSerde

_NUMBERS: Final[dict[Serde, type]] = {
    **dict.fromkeys((serdes.LONG, serdes.INTEGER, serdes.SHORT), int),
    **dict.fromkeys((serdes.DOUBLE, serdes.FLOAT), float),
    serdes.BOOLEAN: bool,
}


def parse_key(serde: Serde, text: bytes) -> bytes:
    """Return the serialized key for its percent-decoded text. Raises ``QueryError``."""
    try:
        return text if serde is serdes.BYTES else _serialize(serde, text.decode())
    except Exception as error:
        if is_retriable(error):
            raise
        shown = text[:100].decode(errors="backslashreplace")
        raise QueryError(f"{shown!r} is not a valid key of type {serde.name}: {error}") from None


def json_reader(deserialize: Callable[[bytes], Any]) -> Callable[[bytes], msgspec.Raw]:
    """Return the function that turns serialized data into JSON. An object without a JSON form stays bytes: base64."""

    def read(data: bytes) -> msgspec.Raw:
        value = deserialize(data)
        if hasattr(value, "SerializeToString"):
            from google.protobuf.json_format import MessageToDict  # noqa: PLC0415 - slow to import

            value = MessageToDict(value, preserving_proto_field_name=True)
        try:
            return msgspec.Raw(serdes.JSON.serialize(value))
        except TypeError, NotImplementedError:
            return msgspec.Raw(msgspec.json.encode(data))

    return read


def _serialize(serde: Serde, text: str) -> bytes:
    if serde is serdes.STRING:
        return text.encode()
    if serde is serdes.UUID_TEXT:
        return serde.serialize(UUID(text))
    if isinstance(serde, WindowedSerde):
        return serde.serialize(msgspec.json.decode(text, type=Windowed))
    if serde in _NUMBERS:
        return serde.serialize(msgspec.json.decode(text, type=_NUMBERS[serde]))
    # Reading a JSON key as its own type makes whitespace, and the order of a class's fields, irrelevant.
    decode = serde.deserialize if serdes.is_json(serde) else serdes.JSON.deserialize
    if not text.startswith(("{", "[", '"')):
        with suppress(ValueError, TypeError):
            return serde.serialize(decode(text.encode()))
        return serde.serialize(decode(msgspec.json.encode(text)))  # A string needs no quotes.
    return serde.serialize(decode(text.encode()))
