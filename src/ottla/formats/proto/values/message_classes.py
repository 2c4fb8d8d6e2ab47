"""Makes the `protobuf` library's message classes for layouts, in a descriptor pool of their own.

The library never sees the user's file. It gets one flat proto2 file with the same encoding, which every supported
version of it loads, whatever the edition, options and imports of the schema are:

- Messages and fields have generated names, so that no name collides with a method or with a well-known type.
- A map is a list of entries. The library's maps have no stable order, and equal keys need equal bytes.
- An enum is an ``int32``, so that a closed enum keeps a number that it does not declare.
- A string is ``bytes``: versions of the library differ in what they do with invalid UTF-8.
- An extension is an ordinary field, and every singular field is optional.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto

from ottla.formats.proto.schema import Enum, ProtoError
from ottla.formats.proto.values.layouts import Layout, Slot


def attribute(slot: Slot) -> str:
    """Return the name of a field in the library's message."""
    return f"f{slot.number}"


def message_classes(layouts: Sequence[Layout]) -> dict[Layout, Any]:
    """Return the class of each layout. Raises ``ProtoError`` if the library rejects them."""
    symbols = {layout: f"M{index}" for index, layout in enumerate(layouts)}
    file = FileDescriptorProto(name="values.proto")
    pool = descriptor_pool.DescriptorPool()
    try:
        for layout in layouts:
            _describe(layout, file.message_type.add(name=symbols[layout]), symbols)
        pool.AddSerializedFile(file.SerializeToString())
        # The library recurses into the types of fields, unless their classes exist already.
        return {
            layout: message_factory.GetMessageClass(pool.FindMessageTypeByName(symbols[layout]))
            for layout in reversed(layouts)
        }
    except (TypeError, ValueError, RecursionError) as error:
        raise ProtoError(f"the protobuf library cannot load {layouts[0].name}: {error}") from None


def _describe(layout: Layout, message: Any, symbols: Mapping[Layout, str]) -> None:
    oneofs: dict[str, int] = {}
    for slot in layout.slots:
        label = FieldDescriptorProto.LABEL_REPEATED if slot.is_repeated else FieldDescriptorProto.LABEL_OPTIONAL
        field = message.field.add(name=attribute(slot), number=slot.number, label=label, type=_type(slot))
        if isinstance(slot.type, Layout):
            field.type_name = f".{symbols[slot.type]}"
        if slot.is_packed:
            field.options.packed = True
        if slot.oneof:
            field.oneof_index = oneofs.setdefault(slot.oneof, len(oneofs))
    for index in oneofs.values():
        message.oneof_decl.add(name=f"o{index}")


def _type(slot: Slot) -> str:
    match slot.type:
        case Layout():
            return "TYPE_GROUP" if slot.is_delimited else "TYPE_MESSAGE"
        case Enum():
            return "TYPE_INT32"
        case "string":
            return "TYPE_BYTES"
    return f"TYPE_{slot.type.upper()}"
