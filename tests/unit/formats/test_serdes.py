"""Keys and values become the bytes that Java's serialisers write. Covers: formats/serdes, formats/framing."""

from __future__ import annotations

from typing import Any
from uuid import UUID

import pytest
from msgspec import Struct

from ottla.formats.framing import frame, unframe
from ottla.formats.serdes import serde_of


class Order(Struct):
    id: int


@pytest.mark.parametrize(
    ("kind", "value", "data"),
    [
        (int, 1, b"\0\0\0\0\0\0\0\1"),
        (int, -2, b"\xff\xff\xff\xff\xff\xff\xff\xfe"),
        (float, 1.5, b"\x3f\xf8\0\0\0\0\0\0"),
        (str, "Käse", "Käse".encode()),
        (bytes, b"\0", b"\0"),
        (bool, True, b"\1"),
        (UUID, UUID(int=1), b"00000000-0000-0000-0000-000000000001"),
        (dict, {"a": [1]}, b'{"a":[1]}'),
        (Order, Order(3), b'{"id":3}'),
    ],
)
def test_a_type_has_its_bytes(kind: Any, value: Any, data: bytes) -> None:
    serde = serde_of(kind)
    assert serde.serialize(value) == data
    assert serde.deserialize(data) == value


def test_a_number_of_another_length_is_refused() -> None:
    with pytest.raises(ValueError, match="long is 8 bytes, not 4"):
        serde_of(int).deserialize(b"\0\0\0\1")


def test_a_schema_id_stands_before_a_value() -> None:
    assert frame(258, b"x") == b"\0\0\0\1\2x"
    assert unframe(b"\0\0\0\1\2x") == (258, b"x")
    with pytest.raises(ValueError, match="the value has no schema id prefix"):
        unframe(b'{"a": 1}')
