"""Frames and headers, which surround a message on a connection.

A request is a 4-byte length, a header (key, version, correlation id, client id, tagged fields where flexible) and the
message; a response is a length, the correlation id (tagged fields where flexible) and the message.

``frame.pxd`` has the types with which this module is compiled.
"""

from struct import Struct as Packer
from struct import error
from typing import TypeVar

from msgspec import Struct

from ottla.wire.api_table import ROWS
from ottla.wire.codec import (
    Message,
    Region,
    decode,
    encode_segments,
    read_tags,
    try_read,
    try_read_prefix,
    try_write_response,
)
from ottla.wire.failures import DecodeError, EncodeError
from ottla.wire.primitives import Buffer

MessageT = TypeVar("MessageT", bound=Message)

_PREFIX = Packer(">hhih")
_PREFIX_BYTES = _PREFIX.size
_unpack_prefix = _PREFIX.unpack_from
_INT32 = Packer(">i")
_FLEXIBLE_FROM = {key: row[5] for key, row in ROWS.items()}
_NEVER = 32_767
_API_VERSIONS = 18


class RequestHeader(Struct, frozen=True, gc=False):
    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None


def read_request_header(buf: bytes | bytearray | memoryview) -> tuple[RequestHeader, int]:
    """Return the header of a frame (without its length) and the position of the message. Raises only ``DecodeError``.

    The key and the version may be unknown: then the frame is read with the oldest header.
    """
    api_key, version, correlation_id, client_id, pos = try_read_prefix(buf) or _read_prefix(buf)
    if version >= _FLEXIBLE_FROM.get(api_key, _NEVER):
        pos = _skip_tags(buf, pos)
    return RequestHeader(api_key, version, correlation_id, client_id), pos


def decode_request(cls: type[MessageT], buf: bytes | bytearray | memoryview, version: int, start: int) -> MessageT:
    """Return the message of a request. Raises only ``DecodeError``.

    Bytes after the message are ignored, as in Apache Kafka: librdkafka appends a few to some requests.
    """
    if (request := try_read(cls, buf, version, start, True)) is not None:
        return request
    return decode(cls, buf, version, start=start, allow_trailing=True)


def _read_prefix(buf: bytes | bytearray | memoryview) -> tuple[int, int, int, str | None, int]:
    """Return the fields that all versions of a request header have, and the position after them."""
    try:
        api_key, version, correlation_id, n = _unpack_prefix(buf)
    except error:
        raise DecodeError(f"request header in {len(buf)} bytes") from None
    pos, client_id = _PREFIX_BYTES, None
    if n != -1:
        pos += n
        if n < 0 or pos > len(buf):
            raise DecodeError(f"client id of {n} bytes")
        try:
            client_id = str(buf[_PREFIX_BYTES:pos], "utf-8")
        except UnicodeDecodeError as failure:
            raise DecodeError(f"client id: {failure}") from failure
    return api_key, version, correlation_id, client_id, pos


def encode_request(header: RequestHeader, message: Message) -> bytes:
    """Return the whole frame, with its length. Raises ``EncodeError``."""
    return b"".join(encode_request_parts(header, message))


def encode_request_parts(header: RequestHeader, message: Message) -> list[bytes]:
    """Return the frame, with its length, in parts, so that large records are not copied. Raises ``EncodeError``."""
    raw = b"" if header.client_id is None else header.client_id.encode()
    n = -1 if header.client_id is None else len(raw)
    prefix = bytearray(_PREFIX.pack(header.api_key, header.api_version, header.correlation_id, n))
    prefix += raw
    if header.api_version >= _FLEXIBLE_FROM.get(header.api_key, _NEVER):
        prefix.append(0)
    parts: list[bytes] = []
    for segment in encode_segments(message, header.api_version, bytes(prefix)):
        if not isinstance(segment, bytes):
            raise EncodeError("a request cannot carry a file region")
        parts.append(segment)
    parts[0] = _INT32.pack(sum(map(len, parts))) + parts[0]
    return parts


def response_header(api_key: int, version: int, correlation_id: int) -> bytes:
    """Return the header without the frame's length. Responses of ApiVersions have the oldest header in all versions."""
    header = _INT32.pack(correlation_id)
    if api_key != _API_VERSIONS and version >= _FLEXIBLE_FROM.get(api_key, _NEVER):
        return header + b"\0"
    return header


def read_response_header(api_key: int, version: int, buf: bytes | bytearray | memoryview) -> tuple[int, int]:
    """Return the correlation id of a response frame (without its length) and the position of the message."""
    if len(buf) < 4:
        raise DecodeError(f"response header in {len(buf)} bytes")
    correlation_id: int = _INT32.unpack_from(buf)[0]
    return correlation_id, response_begin(api_key, version, buf)


def response_begin(api_key: int, version: int, buf: bytes | bytearray | memoryview) -> int:
    """Return the position of the message in a response frame (without its length), after correlation id and tags."""
    if api_key != _API_VERSIONS and version >= _FLEXIBLE_FROM.get(api_key, _NEVER):
        return _skip_tags(buf, 4)
    return 4


def encode_response(api_key: int, version: int, correlation_id: int, message: Message) -> list[bytes | Region]:
    """Return the whole frame, with its length, in the parts to send. Raises ``EncodeError``."""
    if (segments := try_write_response(message, version, correlation_id)) is not None:
        return segments
    segments = encode_segments(message, version, response_header(api_key, version, correlation_id))
    length = _INT32.pack(sum(map(len, segments)))
    first = segments[0]
    assert isinstance(first, bytes), "the header comes first"
    segments[0] = length + first
    return segments


def _skip_tags(buf: bytes | bytearray | memoryview, pos: int) -> int:
    if pos < len(buf) and buf[pos] == 0:
        return pos + 1
    view: Buffer = memoryview(buf)
    return read_tags(view, pos, len(buf))[1]
