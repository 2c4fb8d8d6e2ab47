"""Splits a stream of concatenated JSON objects, which arrives in arbitrary chunks. It checks nothing but their ends."""

import re
from collections.abc import Iterator
from typing import Final

_SPACE: Final = re.compile(rb"\s*+")
_IN_STRING: Final = re.compile(rb'(?:[^"\\]++|\\.)*+', re.DOTALL)
_UP_TO_BRACE: Final = re.compile(rb'(?:[^"{}]++|"(?:[^"\\]++|\\.)*+")*+', re.DOTALL)
"""It also stops at a string whose end has not arrived."""
_QUOTE: Final = ord('"')
_OPEN: Final = ord("{")


class ObjectSplitter:
    """Holds only the object that is incomplete, and reads no byte more than twice."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._position = 0
        self._depth = 0
        self._is_in_string = False

    @property
    def pending(self) -> int:
        """The bytes of the incomplete object."""
        return len(self._buffer)

    def feed(self, chunk: bytes) -> Iterator[bytes]:
        """Yield the objects that end in a chunk. Raises ``ValueError`` at anything else between two objects."""
        buffer = self._buffer
        buffer += chunk
        while True:
            pattern = _IN_STRING if self._is_in_string else _UP_TO_BRACE if self._depth else _SPACE
            skipped = pattern.match(buffer, self._position)
            assert skipped is not None
            self._position = skipped.end()
            if not self._depth:
                self._drop()
            if self._position == len(buffer):
                return
            byte = buffer[self._position]
            if not self._depth and byte != _OPEN:
                raise ValueError(f"expected a JSON object, not {bytes(buffer[:20])!r}")
            if self._is_in_string and byte != _QUOTE:
                return  # The character after a backslash has not arrived.
            self._position += 1
            if byte == _QUOTE:
                self._is_in_string = not self._is_in_string
                continue
            self._depth += 1 if byte == _OPEN else -1
            if not self._depth:
                yield bytes(buffer[: self._position])
                self._drop()

    def _drop(self) -> None:
        del self._buffer[: self._position]
        self._position = 0
