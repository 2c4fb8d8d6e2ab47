"""Message indexes name the right message in the form of the schema that the registry has. Covers:
formats/proto/indexes, formats/protobuf, formats/framing."""

from __future__ import annotations

from base64 import b64decode
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from msgspec.structs import replace

from harness.memory_registry import MemoryRegistry
from ottla.formats import ProtobufSerializer, SchemaDeserializer
from ottla.formats.framing import read_indexes, write_indexes
from ottla.formats.proto.descriptor_writer import write_descriptor
from ottla.formats.proto.indexes import message_at
from ottla.formats.proto.parser import parse_proto
from ottla.formats.proto.schema import ProtoError
from ottla.formats.registry_client import RegisteredSchema
from ottla.registry.schemas.schema_types import Protobuf, Source

NESTED = "message A { string a = 1; } message B { string b = 1; }"
WITH_MAP = f'syntax = "proto3"; message M {{ map<string, string> m = 1; {NESTED} }}'
# As in protoc's descriptor, the entries come before the messages that are declared after the map.
WITH_ENTRY = f"""syntax = "proto3"; message M {{ repeated MEntry m = 1;
    message MEntry {{ option map_entry = true; string key = 1; string value = 2; }} {NESTED} }}"""


class StoringRegistry(MemoryRegistry):
    """Has one text for every schema, as a registry that has normalized it or has found an equivalent version."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self._text = text

    def schema(self, *args: Any, **kwargs: Any) -> RegisteredSchema:
        return replace(super().schema(*args, **kwargs), text=self._text)


def generated_class(text: str, name: str) -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(b64decode(Protobuf().formatted(Source(text, {}), "serialized")))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


@pytest.mark.parametrize("normalize", [False, True])
@pytest.mark.parametrize("form", ["class", "text"])
@pytest.mark.parametrize(("stored", "indexes"), [(WITH_ENTRY, (0, 1)), (WITH_MAP, (0, 0))], ids=["entry", "map"])
def test_map_entries_count_if_the_registry_has_them(
    stored: str, indexes: tuple[int, ...], form: str, normalize: bool
) -> None:
    registry: Any = StoringRegistry(stored)
    schema = generated_class(WITH_ENTRY, "M.A") if form == "class" else WITH_MAP
    data = ProtobufSerializer(registry, schema, message="M.A", subject="s", normalize=normalize)({"a": "x"})
    assert data is not None
    assert read_indexes(data[5:])[0] == indexes
    assert SchemaDeserializer(registry)(data) == {"a": "x"}


def test_a_group_can_be_the_message_of_a_record() -> None:
    text = "message M { optional group G = 1 { optional int32 g = 1; } message A { optional int32 a = 1; } }"
    registry: Any = MemoryRegistry()
    data = ProtobufSerializer(registry, generated_class(text, "M.G"), subject="s")({"g": 1})
    assert data is not None
    assert SchemaDeserializer(registry)(data) == {"g": 1}


def test_an_index_that_has_counted_entries_is_resolved_if_it_is_unambiguous() -> None:
    assert message_at(parse_proto(WITH_MAP), (0, 2)) == "M.B"
    with pytest.raises(ProtoError, match=r"no message at \[0, 3\]$"):
        message_at(parse_proto(WITH_MAP), (0, 3))
    two_maps = parse_proto(WITH_MAP.replace("m = 1;", "m = 1; map<string, string> n = 2;"))
    assert message_at(two_maps, (0, 3)) == "M.B"
    with pytest.raises(ProtoError, match="has counted the map entries of M, and may mean A or B"):
        message_at(two_maps, (0, 2))


def test_indexes_are_zigzag_varints() -> None:
    assert write_indexes([1, 63, 64, 10_000]).hex() == "08027e8001a09c01"
    assert read_indexes(bytes.fromhex("08027e8001a09c01ff")) == ((1, 63, 64, 10_000), b"\xff")
    with pytest.raises(ValueError, match="more than 10 bytes"):
        read_indexes(b"\2" + b"\xff" * 11)


def test_a_class_is_written_whose_file_declares_an_option_of_an_imported_type() -> None:
    rule = 'syntax = "proto3"; message Rule { string name = 1; }'
    text = """syntax = "proto3"; import "google/protobuf/descriptor.proto"; import "rule.proto";
        extend google.protobuf.FieldOptions { Rule rule = 5000; } message M { string a = 1 [(rule).name = "r"]; }"""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(descriptor_pb2.DESCRIPTOR.serialized_pb)
    pool.AddSerializedFile(write_descriptor(parse_proto(rule), "rule.proto"))
    pool.AddSerializedFile(write_descriptor(parse_proto(text), "m.proto", {"rule.proto": parse_proto(rule)}))
    registry: Any = MemoryRegistry()
    data = ProtobufSerializer(registry, message_factory.GetMessageClass(pool.FindMessageTypeByName("M")), subject="s")(
        {"a": "x"}
    )
    assert data is not None
    assert SchemaDeserializer(registry)(data) == {"a": "x"}
