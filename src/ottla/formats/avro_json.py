"""Avro's binary encoding as Avro's JSON encoding (section "JSON Encoding" of the specification).

The value of a union stands behind the name of its type, ``{"string": "x"}``. Bytes are the characters U+0000 to U+00FF,
and a logical type is its underlying type. A decoded value no longer tells which branch it had, so this reads the bytes.
``avro_text.from_json`` with ``standard`` is the inverse, and says why a few decimals get a leading U+0000.
"""

from collections.abc import Callable, Iterator, Mapping
from io import BytesIO
from typing import Any, Final

from fastavro.io.binary_decoder import BinaryDecoder

from ottla.formats.avro_schema import AvroSchema, is_bare_bytes
from ottla.formats.avro_text import SPELLED_NUMBER
from ottla.formats.values.avro_expansion import with_bounded_expansion
from ottla.formats.values.avro_numbers import is_decimal_type
from ottla.formats.values.avro_unions import branch_name
from ottla.formats.values.json_output import to_json

_SCALARS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "null": BinaryDecoder.read_null,
    "boolean": BinaryDecoder.read_boolean,
    "int": BinaryDecoder.read_long,
    "long": BinaryDecoder.read_long,
    "float": BinaryDecoder.read_float,
    "double": BinaryDecoder.read_double,
    "string": BinaryDecoder.read_utf8,
}


def avro_json_reader(schema: AvroSchema) -> Callable[[bytes], bytes]:
    """Return what makes JSON of a payload. That raises an exception of any kind for bytes that do not match."""
    if is_bare_bytes(schema):
        return lambda payload: to_json(payload.decode("latin-1"))
    return with_bounded_expansion(schema, lambda payload: to_json(_Reader(payload).read(schema)))


class _Reader:
    def __init__(self, payload: bytes) -> None:
        self._decoder: Any = BinaryDecoder(BytesIO(payload))  # type: ignore[no-untyped-call]

    def read(self, schema: AvroSchema) -> Any:
        decoder = self._decoder
        match schema.kind:
            case "record" | "error":
                return {field.name: self.read(field.schema) for field in schema.fields}
            case "union":
                branch = schema.branches[self._index()]
                return None if branch.kind == "null" else {branch_name(branch): self.read(branch)}
            case "enum":
                return schema.symbols[self._index()]
            case "array":
                return [self.read(schema.inner) for _ in self._items()]
            case "map":
                return {decoder.read_utf8(): self.read(schema.inner) for _ in self._items()}
            case "bytes":
                return _characters(schema, decoder.read_bytes())
            case "fixed":
                return _characters(schema, decoder.read_fixed(schema.size))
        return _SCALARS[schema.kind](decoder)

    def _index(self) -> int:
        index: int = self._decoder.read_long()
        if index < 0:
            raise ValueError(f"{index} is not the index of a branch or a symbol")
        return index

    def _items(self) -> Iterator[int]:
        """Yield once for each item of an array or a map, which come in blocks."""
        while count := self._decoder.read_long():
            if count < 0:
                self._decoder.read_long()  # The size of the block in bytes.
            yield from range(abs(count))


def _characters(schema: AvroSchema, data: bytes) -> str:
    text = data.decode("latin-1")
    return "\0" + text if is_decimal_type(schema) and SPELLED_NUMBER.fullmatch(text) else text
