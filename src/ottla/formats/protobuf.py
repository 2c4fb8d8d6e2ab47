"""Protobuf values with a registered schema.

``ProtobufSerializer(registry, Order)`` takes a class that `protoc` generated. With the text of a `.proto` file instead,
values are objects of any class, or dictionaries, by the names of the fields.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Unpack

from ottla.formats.framing import write_indexes
from ottla.formats.proto.codec import MessageCodec
from ottla.formats.proto.descriptor_reader import load_proto
from ottla.formats.proto.indexes import depends_on_form, message_at, message_indexes
from ottla.formats.proto.known import is_built_in
from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import ProtoError, ProtoFile
from ottla.formats.python_values import plain
from ottla.formats.registry_client import RegisteredSchema, RegistryClient
from ottla.formats.schema_files import schema_text
from ottla.formats.serializer import Declared, SchemaSerializer, SerializerOptions


class ProtobufSerializer(SchemaSerializer):
    """For ``Producer(value_serializer=...)``. ``schema`` is a generated class, the text of a `.proto` file or its
    ``Path``; without it, the newest of the subject is used. ``registry`` may be its address. Of several messages in a
    text, ``message`` names one; otherwise it is the first. ``SerializerOptions`` has the other arguments.

    The files that a class imports are registered under their names, as Confluent's serialisers do it.
    """

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: Any = None,
        *,
        message: str | None = None,
        **options: Unpack[SerializerOptions],
    ) -> None:
        schema = schema_text(schema)
        if schema is None:
            declared = None
        elif is_generated(schema):
            declared = _of_class(schema)
        elif isinstance(schema, str):
            declared = declared_proto(schema, {}, message)
        else:
            raise TypeError(f"{schema!r} is no class that protoc generated, and no text of a .proto file")
        super().__init__(
            registry, declared, lambda latest: declared_proto(latest.text, latest.references, message), options
        )


def is_generated(kind: Any) -> bool:
    """Return True for a class that `protoc` generated."""
    return isinstance(kind, type) and hasattr(kind, "DESCRIPTOR") and hasattr(kind, "FromString")


def protobuf_reader(schema: RegisteredSchema, indexes: tuple[int, ...]) -> Callable[[bytes], Any]:
    """Return what makes plain values of bytes: messages at a position in a schema. Raises ``ProtoError``."""
    names = _names(schema.text, schema.references)
    return MessageCodec(names, message_at(names.file, indexes)).decode


def declared_proto(text: str, references: Mapping[str, str], message: str | None, *, json: bool = False) -> Declared:
    """Return a schema that values are written with; with ``json`` they come from there. Raises ``ProtoError``."""
    names = _names(text, references)
    file = names.file
    if not file.messages:
        raise ProtoError("the schema has no message")
    name = message or message_at(file, (0,))
    if message is not None and "." not in message and file.package:
        name = f"{file.package}.{message}"
    write = MessageCodec(names, name, json=json).encode
    encode = write if json else lambda value: write(plain(value))
    return Declared(kind="PROTOBUF", text=text, record=name, encode=encode, indexes=_indexes(file, name))


def _names(text: str, references: Mapping[str, str]) -> Names:
    files = {name: load_proto(one) for name, one in references.items()}
    return Names(load_proto(text, files), files)


def _of_class(kind: Any) -> Declared:
    """Return the schema of a generated class, in the form in which Confluent's clients for Python register it: so both
    have the same id."""
    descriptor = kind.DESCRIPTOR
    text = _in_base64(descriptor.file)
    files: dict[str, Any] = {}
    for one in _imported(descriptor.file):
        files.setdefault(one.name, one)

    def encode(value: Any) -> bytes:
        message = value if isinstance(value, kind) else _message_of(kind, value)
        written: bytes = message.SerializeToString()
        return written

    return Declared(
        kind="PROTOBUF",
        text=text,
        record=descriptor.full_name,
        encode=encode,
        files={name: _in_base64(one) for name, one in files.items()},
        needs={
            "" if one is descriptor.file else one.name: [used.name for used in one.dependencies]
            for one in (*files.values(), descriptor.file)
        },
        indexes=_indexes(load_proto(text), descriptor.full_name),
    )


def _message_of(kind: Any, value: Any) -> Any:
    """Return a message of a dictionary, or of an object with the same fields. Raises ``ValueError`` if it does not
    fit."""
    fields = None if is_generated(type(value)) else plain(value)
    if not isinstance(fields, dict):
        raise TypeError(f"the serialiser writes {kind.__name__}, not {type(value).__name__}")
    try:
        return kind(**fields)
    except (TypeError, ValueError) as error:
        raise ValueError(f"the value does not fit {kind.__name__}: {error}") from None


def _indexes(file: ProtoFile, name: str) -> bytes | Callable[[RegisteredSchema], bytes]:
    """Return the indexes of a message, or the function that finds them in the registry's form of the schema.

    That form may be normalized although the serializer did not ask for it (a setting of the subject), and the reverse
    (an equivalent version was there before).
    """
    if depends_on_form(file, name):
        return lambda registered: write_indexes(message_indexes(load_proto(registered.text), name))
    return write_indexes(message_indexes(file, name))


def _imported(file: Any) -> Iterator[Any]:
    """Yield the files that a file imports, without those that every registry knows; what is used comes first."""
    for one in file.dependencies:
        if not is_built_in(one.name):
            yield from _imported(one)
            yield one


def _in_base64(file: Any) -> str:
    return b64encode(file.serialized_pb).decode()
