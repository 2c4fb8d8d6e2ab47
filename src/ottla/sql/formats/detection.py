"""Guesses the format of keys and values from their bytes, for PRINT.

Several formats may fit one record. Each further record narrows them down, and the most likely one is shown.
"""

import re
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from ottla.formats.framing import Headers, Part
from ottla.formats.java.numbers import double_text

UNKNOWN: Final = "unknown"
"""The format of bytes that are shown in hexadecimal, and of a topic that has had only nulls."""
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f\x7f-\x9f]")
_LIKELY_DOUBLE_MIN: Final = 1 << 61
"""The bytes of a DOUBLE above 1e-154 are a BIGINT beyond this, and those of a time in nanoseconds are below it."""
_TIMESTAMP_END: Final = 1 << 48

Readings = dict[str, str]
"""The text of some bytes in each format that fits them, the most likely first."""


class FormatDetector:
    """The keys or the values of one topic. ``registered`` reads bytes with a registered schema."""

    def __init__(self, part: Part, registered: Callable[[bytes, Headers], Readings]) -> None:
        self._part = part
        self._registered = registered
        self._possible: list[str] = []

    @property
    def formats(self) -> str:
        """The formats that fit all records since the last one that fitted none of them."""
        return " or ".join(self._possible) or UNKNOWN

    def text(self, data: bytes | None, headers: Headers = ()) -> str:
        """Return a key or value as one line, and update ``formats``."""
        if data is None:
            return "<null>"
        readings = (self._windowed(data, headers) if self._part == "key" else {}) | self._plain(data, headers)
        self._possible = [name for name in self._possible if name in readings] or list(readings)
        text = readings[self._possible[0]] if readings else f"0x{data.hex()}"
        return text.replace("\n", "\\n").replace("\r", "\\r")

    def _plain(self, data: bytes, headers: Headers) -> Readings:
        return self._registered(data, headers) or _texts(data) | _numbers(data)

    def _windowed(self, data: bytes, headers: Headers) -> Readings:
        """A session's end and start follow the key; for other windows, only the start does."""
        readings: Readings = {}
        if len(data) > 16 and 0 <= (start := _long(data[-8:])) <= (end := _long(data[-16:-8])) < _TIMESTAMP_END:
            for name, key in self._plain(data[:-16], headers).items():
                readings[f"SESSION({name})"] = f"[{key}@{start}/{end}]"
        if len(data) > 8 and 0 <= (start := _long(data[-8:])) < _TIMESTAMP_END:
            for name, key in self._plain(data[:-8], headers).items():
                readings |= dict.fromkeys((f"HOPPING({name})", f"TUMBLING({name})"), f"[{key}@{start}/-]")
        return readings


def _texts(data: bytes) -> Readings:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return {}
    if _CONTROL.search(text):
        return {}
    with suppress(msgspec.DecodeError, RecursionError):
        return {"JSON": msgspec.json.format(text, indent=-1), "KAFKA_STRING": text}
    return {"KAFKA_STRING": text}


def _numbers(data: bytes) -> Readings:
    if len(data) == 4:
        return {"KAFKA_INT": str(_long(data))}
    if len(data) != 8:
        return {}
    bigint, double = {"KAFKA_BIGINT": str(_long(data))}, {"KAFKA_DOUBLE": double_text(struct.unpack(">d", data)[0])}
    return double | bigint if abs(_long(data)) >= _LIKELY_DOUBLE_MIN else bigint | double


def _long(data: bytes) -> int:
    return int.from_bytes(data, signed=True)
