"""MessagePack as JSON.

JSON lacks some of its types. Binary data is Base64, a timestamp is ISO 8601, another extension is
``{"extension": TYPE, "base64": DATA}``, and ``values.json_output`` has the rules for map keys and for NaN.
"""

import struct
from datetime import datetime, timedelta
from typing import Any, Final

import msgspec
from msgspec import Raw

from ottla.formats.values.json_output import to_json

_TIMESTAMP_64: Final = b"\xd7\xff"
_TIMESTAMP_96: Final = b"\xc7\x0c\xff"
_SECONDS_BITS: Final = 34
"""Of a 64-bit timestamp. The other bits are the nanoseconds."""
_EPOCH: Final = datetime.fromisoformat("1970-01-01T00:00")
_MAPS: Final = frozenset([*range(0x80, 0x90), 0xDE, 0xDF])
_ARRAYS: Final = frozenset([*range(0x90, 0xA0), 0xDC, 0xDD])


def _extension(code: int, data: memoryview) -> dict[str, Any]:
    return {"extension": code, "base64": bytes(data)}


_decode: Final = msgspec.msgpack.Decoder(ext_hook=_extension).decode
_decode_map: Final = msgspec.msgpack.Decoder(dict[Any, Raw]).decode
_decode_array: Final = msgspec.msgpack.Decoder(list[Raw]).decode


def message_pack_json(data: bytes) -> bytes:
    """Return one MessagePack value as JSON. Raises ``ValueError``, also if bytes are left over."""
    try:
        value = _decode(data)
        if _may_have_fraction(data):
            value = _with_nanoseconds(data)
        return to_json(value)
    except msgspec.DecodeError, ValueError, TypeError, OverflowError, RecursionError:
        raise ValueError("not valid MessagePack") from None


def _may_have_fraction(data: bytes) -> bool:
    return _TIMESTAMP_64 in data or _TIMESTAMP_96 in data


def _with_nanoseconds(data: bytes) -> Any:
    """Decode a valid value level by level, because ``msgspec`` rounds timestamps to microseconds."""
    if not _may_have_fraction(data):
        return _decode(data)
    if data[0] in _MAPS:
        return {key: _with_nanoseconds(bytes(item)) for key, item in _decode_map(data).items()}
    if data[0] in _ARRAYS:
        return [_with_nanoseconds(bytes(item)) for item in _decode_array(data)]
    if data.startswith(_TIMESTAMP_64):
        nanoseconds, seconds = divmod(int.from_bytes(data[len(_TIMESTAMP_64) :]), 2**_SECONDS_BITS)
    elif data.startswith(_TIMESTAMP_96):
        nanoseconds, seconds = struct.unpack(">Iq", data[len(_TIMESTAMP_96) :])
    else:
        return _decode(data)
    if nanoseconds % 1000 == 0:
        return _decode(data)
    return f"{(_EPOCH + timedelta(seconds=seconds)).isoformat()}.{nanoseconds:09}Z"
