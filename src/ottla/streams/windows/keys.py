"""Windowed keys, and their formats in topics, which are those of Kafka Streams' ``WindowedSerdes``."""

import struct
from collections.abc import Callable
from datetime import datetime
from operator import itemgetter
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.framing import Part
from ottla.formats.serdes import Serde
from ottla.streams.batch import CompositeKeySerde, Headers, HeaderSerde
from ottla.streams.durations import as_datetime

_START: Final = struct.Struct(">q")
_END_AND_START: Final = struct.Struct(">qq")


class Windowed[K](Struct, frozen=True, order=True, gc=False):
    """A key in a window. ``start`` and ``end`` are in milliseconds since the epoch.

    ``end`` is inclusive in sliding and session windows, and exclusive in the others.
    """

    key: K
    start: int
    end: int

    @property
    def start_time(self) -> datetime:
        """The start in UTC."""
        return as_datetime(self.start)

    @property
    def end_time(self) -> datetime:
        """The end in UTC."""
        return as_datetime(self.end)


class WindowedSerde(CompositeKeySerde, frozen=True, kw_only=True):
    """The serde of ``Windowed`` keys. The ``inner`` key alone selects the partition."""

    inner: Serde


def time_windowed_serde(inner: Serde, end_of: Callable[[int], int], *, padding: bytes = b"") -> WindowedSerde:
    """Return the serde for the key followed by the window's start. ``end_of`` computes the end from the start.

    A window store's changelog has a sequence number after these: its ``padding``.
    """
    write_key = inner.serialize
    pack = _START.pack
    suffix_bytes = _START.size + len(padding)

    def serialize(windowed: Windowed[Any]) -> bytes:
        return write_key(windowed.key) + pack(windowed.start) + padding

    def deserialize(data: bytes, read_key: Callable[[bytes], Any] = inner.deserialize) -> Windowed[Any]:
        key = _inner_key(data, suffix_bytes)
        (start,) = _START.unpack_from(data, len(key))
        return Windowed(read_key(key), start, end_of(start))

    name = f"time-windowed {inner.name}"
    return _windowed_serde(name, inner, serialize, deserialize, suffix_bytes)


def session_windowed_serde(inner: Serde) -> WindowedSerde:
    """Return the serde for the key followed by the session's end and start."""
    write_key = inner.serialize
    pack = _END_AND_START.pack
    suffix_bytes = _END_AND_START.size

    def serialize(windowed: Windowed[Any]) -> bytes:
        return write_key(windowed.key) + pack(windowed.end, windowed.start)

    def deserialize(data: bytes, read_key: Callable[[bytes], Any] = inner.deserialize) -> Windowed[Any]:
        key = _inner_key(data, suffix_bytes)
        end, start = _END_AND_START.unpack_from(data, len(key))
        return Windowed(read_key(key), start, end)

    name = f"session-windowed {inner.name}"
    return _windowed_serde(name, inner, serialize, deserialize, suffix_bytes)


def _windowed_serde(
    name: str,
    inner: Serde,
    serialize: Callable[[Windowed[Any]], bytes],
    deserialize: Callable[..., Windowed[Any]],
    suffix_bytes: int,
) -> WindowedSerde:
    """``deserialize`` takes the bytes, and optionally another function that reads the inner key."""
    without_suffix = itemgetter(slice(-suffix_bytes))
    serde = WindowedSerde(name, serialize, deserialize, partition_key=without_suffix, inner=inner)
    if not isinstance(inner, HeaderSerde) or inner.deserialize_record is None:
        return serde
    read_inner = inner.deserialize_record

    def deserialize_record(part: Part, data: bytes, headers: Headers) -> Windowed[Any]:
        return deserialize(data, lambda key: read_inner(part, key, headers))

    return replace(serde, deserialize_record=deserialize_record, consumes_header=inner.consumes_header)


def _inner_key(data: bytes, suffix_bytes: int) -> bytes:
    if len(data) < suffix_bytes:
        raise ValueError(f"a windowed key has at least {suffix_bytes} bytes, not {len(data)}")
    return data[:-suffix_bytes]
