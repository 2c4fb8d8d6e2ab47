"""Splits ASN.1 values (X.690) into their elements. Every function raises ``ValueError`` for malformed input.

Certificates are DER. Some tools write PKCS12 as BER, with indefinite lengths and strings in pieces, so both are read.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

INTEGER: Final = 0x02
SEQUENCE: Final = 0x30

_CONSTRUCTED: Final = 0x20
_INDEFINITE_LENGTH: Final = 0x80
_END_OF_CONTENTS: Final = b"\0\0"
_DEPTH_MAX: Final = 32


class Element(NamedTuple):
    """One value: ``encoded`` is its tag, its length and its ``content``."""

    tag: int
    content: bytes
    encoded: bytes

    def children(self) -> list["Element"]:
        return list(elements(self.content))

    def only_child(self) -> "Element":
        """Return the value inside an explicit tag, or inside a set of one."""
        return first(self.content)

    def integer(self) -> int:
        return int.from_bytes(self.content)

    def octets(self) -> bytes:
        """Return the bytes of a string, whose pieces are joined."""
        if self.tag & _CONSTRUCTED:
            return b"".join(piece.content for piece in elements(self.content))
        return self.content

    def oid(self) -> str:
        """Return an object identifier in its dotted form, such as ``2.5.4.3``."""
        numbers = []
        number = 0
        for byte in self.content:
            number = number << 7 | byte & 0x7F
            if byte < 0x80:
                numbers.append(number)
                number = 0
        combined, *rest = numbers
        root = min(combined // 40, 2)
        return ".".join(map(str, (root, combined - 40 * root, *rest)))


def first(data: bytes) -> Element:
    """Return the value at the start of ``data``."""
    return _element_at(data, 0, depth=0)


def elements(data: bytes) -> Iterator[Element]:
    """Yield the values that follow each other in ``data``."""
    position = 0
    while position < len(data):
        element = _element_at(data, position, depth=0)
        yield element
        position += len(element.encoded)


def _element_at(data: bytes, position: int, depth: int) -> Element:
    start = position + 2
    if start > len(data):
        raise ValueError("a value is truncated")
    tag, length = data[position:start]
    if length == _INDEFINITE_LENGTH:
        if depth == _DEPTH_MAX:
            raise ValueError("values are nested too deeply")
        end = start
        while not data.startswith(_END_OF_CONTENTS, end):
            end += len(_element_at(data, end, depth + 1).encoded)
        return Element(tag, data[start:end], data[position : end + len(_END_OF_CONTENTS)])
    if length > _INDEFINITE_LENGTH:
        start += length - _INDEFINITE_LENGTH
        length = int.from_bytes(data[position + 2 : start])
    end = start + length
    if end > len(data):
        raise ValueError("a value is truncated")
    return Element(tag, data[start:end], data[position:end])
