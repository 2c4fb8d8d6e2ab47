"""How rows, keys and the states of aggregates are serialized in stores and repartition topics: as MessagePack.

Every value comes back as it was, except that a tuple becomes a list. This is a storage format.
"""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

from msgspec.msgpack import Decoder, Encoder, Ext

from ottla.formats.serdes import Serde
from ottla.streams.batch import BulkSerde

_DECIMAL: Final = 1


def _write_decimal(number: Decimal) -> Ext:
    return Ext(_DECIMAL, str(number).encode())


def _read_decimal(code: int, data: memoryview) -> Decimal:
    if code != _DECIMAL:
        raise ValueError(f"unknown MessagePack extension {code}")
    return Decimal(str(data, "ascii"))


_encode: Final = Encoder(decimal_format=_write_decimal).encode
_decode: Final = Decoder(ext_hook=_read_decimal).decode
INTERNAL: Final[Serde] = BulkSerde(
    "MessagePack",
    _encode,
    _decode,
    serialize_all=lambda values: list(map(_encode, values)),
    deserialize_all=lambda items: list(map(_decode, items)),
)


def row_serde(names: Sequence[str] | None) -> Serde:
    """Return the serde of rows as arrays, or as maps with these keys."""
    if names is None:
        return INTERNAL

    def serialize(row: Sequence[Any]) -> bytes:
        return INTERNAL.serialize(dict(zip(names, row, strict=True)))

    def deserialize(data: bytes) -> list[Any]:
        return list(map(INTERNAL.deserialize(data).get, names))

    return Serde(INTERNAL.name, serialize, deserialize)
