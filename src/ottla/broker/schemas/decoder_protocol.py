"""The messages between a broker and a decoder process: MessagePack after its length. The reply is the record errors."""

from typing import Final

from msgspec import Struct, msgpack

from ottla.formats.framing import Part
from ottla.formats.validation.labels import Schema

LENGTH_BYTES: Final = 4


class DecodingOrder(Struct, frozen=True, kw_only=True):
    """One batch as it was produced, with the schema of each label of the validated parts."""

    batch: memoryview
    decompressed_bytes_max: int
    schemas: dict[Part, dict[bytes, Schema]]


def encode_message(message: object) -> bytes:
    body = msgpack.encode(message)
    return len(body).to_bytes(LENGTH_BYTES) + body
