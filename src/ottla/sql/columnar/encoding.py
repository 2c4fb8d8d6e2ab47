"""Writes rows as JSON objects, with the bytes of ``sql.formats.json_rows``."""

from collections.abc import Sequence
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from msgspec.json import encode

from ottla.sql.columnar import arrays

_UNESCAPED: Final = bytes(byte for byte in range(0x20, 0x100) if byte not in b'"\\')


def json_objects(names: Sequence[str], columns: Sequence[pa.Array]) -> list[bytes] | None:
    """Return an object for each of at least one row, or None if a value is a double or needs an escape."""
    parts: list[pa.Array | pa.Scalar] = []
    literal = "{"
    for name, column in zip(names, columns, strict=True):
        is_text = column.type == pa.string()
        if column.type == pa.float64() or (is_text and _joined(column).translate(None, _UNESCAPED)):
            return None
        quote = '"' if is_text else ""
        texts = column.cast(pa.string())
        if texts.null_count:
            quoted = pc.binary_join_element_wise(arrays.text(quote), texts, arrays.text(quote), arrays.text(""))
            texts = pc.coalesce(quoted, arrays.text("null"))
            quote = ""
        parts += [arrays.text(f"{literal}{encode(name).decode()}:{quote}"), texts]
        literal = f"{quote},"
    # No value has a line break, which would need an escape.
    lines = pc.binary_join_element_wise(*parts, arrays.text(literal.removesuffix(",") + "}\n"), arrays.text(""))
    return _joined(lines).split(b"\n")[:-1]


def _joined(texts: pa.Array) -> bytes:
    _, offsets, data = texts.buffers()
    ends = memoryview(offsets)[: 4 * (texts.offset + len(texts) + 1)].cast("i")
    return b"" if data is None else bytes(memoryview(data)[ends[texts.offset] : ends[-1]])
