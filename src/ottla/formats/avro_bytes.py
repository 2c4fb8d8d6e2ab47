"""The two forms of a key or a value whose whole Avro schema is ``"bytes"``.

Confluent's serializers write it as it is. Ottla 0.4.0 and earlier wrote its length first, as Avro does for a field.
Nothing in a record tells which form it has, so that is a setting.
"""

from collections.abc import Callable
from typing import Final

from ottla.formats.contracts.enforcement import CompileReader
from ottla.formats.registry_client import RegisteredSchema
from ottla.runtime.logging import get_logger

log = get_logger(__name__)
_LENGTH_BYTES_MAX: Final = 5


def has_bare_bytes(schema: RegisteredSchema) -> bool:
    if schema.type != "AVRO":
        return False
    from ottla.formats.avro_schema import is_bare_bytes, parse_avro  # noqa: PLC0415 - only where it is used

    return is_bare_bytes(parse_avro(schema.text, list(schema.references.values()), check_names=False))


def with_length(data: bytes) -> bytes:
    """Return bytes behind their length, which is a zigzag varint."""
    number = 2 * len(data)
    prefix = bytearray()
    while number > 0x7F:
        prefix.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes((*prefix, number)) + data


def without_length(payload: bytes) -> bytes | None:
    """Undo ``with_length``. Return None unless a payload is exactly a length and that many bytes."""
    number = 0
    for position, byte in enumerate(payload[:_LENGTH_BYTES_MAX]):
        number |= (byte & 0x7F) << 7 * position
        if byte < 0x80:
            return payload[position + 1 :] if number == 2 * (len(payload) - position - 1) else None
    return None


def with_bytes_form[T](compile_reader: CompileReader[T], *, length_prefixed: bool, setting: str) -> CompileReader[T]:
    """Return the argument of ``SchemaReaders`` that drops the length from the values that have one, or else warns of
    the first such value. ``setting`` is how the user sets ``length_prefixed``."""
    has_warned = False

    def compile_with_form(schema: RegisteredSchema, message: tuple[int, ...]) -> Callable[[bytes], T]:
        read = compile_reader(schema, message)
        if not has_bare_bytes(schema):
            return read

        def read_prefixed(payload: bytes) -> T:
            data = without_length(payload)
            return read(payload if data is None else data)

        def read_bare(payload: bytes) -> T:
            nonlocal has_warned
            if not has_warned and without_length(payload) is not None:
                has_warned = True
                log.warning(
                    "an Avro value begins with its own length, which is read as part of it",
                    schema=schema.label,
                    hint=f"if Ottla 0.4.0 or earlier wrote it, set {setting}",
                )
            return read(payload)

        return read_prefixed if length_prefixed else read_bare

    return compile_with_form
