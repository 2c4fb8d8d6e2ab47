"""What protoc accepts is accepted, and means the same in every form that the registry stores or serves.

The files in `proto_corpus` use every part of the language. Covers: formats/proto.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from google.protobuf import descriptor_pool, message_factory, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.formats.framing import read_indexes
from ottla.formats.proto.schema import json_name
from ottla.formats.protobuf import declared_proto, protobuf_reader
from ottla.formats.registry_client import RegisteredSchema
from ottla.registry.schemas.schema_types import Protobuf, Source

pytest.importorskip("grpc_tools", reason="grpcio-tools is in the interop extra")
from harness.proto_classes import compiled

CORPUS = {path.name: path.read_text("utf-8") for path in sorted(Path(__file__).with_name("proto_corpus").iterdir())}
FEATURES = """implicit: 1 explicit: 0 required: 3 packed: [1, 2] expanded: [3, 4] delimited { a: 7 } prefixed { a: 8 }
    parts {} parts { a: 1 } by_name { key: "k" value { a: 2 } } unchecked: "é" closed: SIX open: NONE part {}
    [corpus.editions.added]: 0"""
VALUES = {
    "corpus.editions.Features": ("edition2023.proto", FEATURES),
    "corpus.visibility.Outer": ("edition2024.proto", f"export {{}} features {{ {FEATURES} }}"),
    "corpus.two.Defaults": (
        "proto2.proto",
        'id: "" sign: LOWEST packed: [-1, 1] signs { key: -1 value: MINUS } hex: 0',
    ),
    "corpus.two.Groups": (
        "proto2.proto",
        """First { Inner { n: [1, 2] } } Item { name: "a" } Chosen {} [corpus.two.Groups.added] { n: 1 }
        [corpus.two.toplevel] { s: "s" } [corpus.two.more]: [1, 2]""",
    ),
    "corpus.syntax.import.Keywords": (
        "proto3.proto",
        'map { key: "k" value { message {} } } optional: "" repeated: [rpc, negative] option: 6 stream { returns: 1 }',
    ),
}


class Protoc:
    """Compiles files, and compares descriptors with what it has made of them."""

    def __init__(self, files: Mapping[str, str]) -> None:
        self._files = files
        self.descriptors = {file.name: file for file in compiled(files, "--include_imports", "--retain_options").file}
        pool = descriptor_pool.DescriptorPool()
        for file in self.descriptors.values():
            pool.Add(file)
        self.classes = message_factory.GetMessageClassesForFiles(list(self.descriptors), pool)
        self._with_options = message_factory.GetMessageClass(
            pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto")
        )

    def stored(self, name: str, text: str, *, normalize: bool) -> Source:
        """Return a schema as the registry stores it."""
        references = {other: self._files[other] for other in self._imports(name)}
        return Source(Protobuf().canonical(Source(text, references), normalize=normalize, check=True), references)

    def recompiled(self, name: str, text: str) -> bytes:
        files = {other: self._files[other] for other in self._imports(name)} | {name: text}
        return next(file for file in compiled(files, "--retain_options").file if file.name == name).SerializeToString()

    def meaning(self, descriptor: bytes) -> str:
        """Return a descriptor as text, without the orders and the default names that mean nothing."""
        file = self._with_options.FromString(descriptor)
        for part in ("public_dependency", "weak_dependency"):
            for index in getattr(file, part):
                file.dependency[index] += f" ({part})"
            file.ClearField(part)
        file.ClearField("name")
        _simplify(file)
        return str(text_format.MessageToString(file))

    def _imports(self, name: str) -> list[str]:
        file = self.descriptors[name]
        direct = [other for other in (*file.dependency, *file.option_dependency) if other in self._files]
        return [found for other in direct for found in (*self._imports(other), other)]


def _simplify(declaration: Any) -> None:
    kind = declaration.DESCRIPTOR.name
    if kind == "FieldDescriptorProto" and declaration.json_name == json_name(declaration.name):
        declaration.ClearField("json_name")
    if kind == "DescriptorProto":
        oneofs = sorted(oneof.name for oneof in declaration.oneof_decl)
        for field in declaration.field:
            if field.HasField("oneof_index"):
                field.oneof_index = oneofs.index(declaration.oneof_decl[field.oneof_index].name)
    for field, value in declaration.ListFields():
        if field.name == "options":
            if not value.ByteSize():
                declaration.ClearField("options")
        elif field.is_repeated:
            for item in value if field.message_type else ():
                _simplify(item)
            value.sort(key=lambda item: text_format.MessageToString(item) if hasattr(item, "ListFields") else item)


@pytest.fixture(scope="module")
def protoc() -> Protoc:
    return Protoc(CORPUS)


@pytest.mark.parametrize("normalize", [False, True], ids=["as it is", "normalized"])
@pytest.mark.parametrize("form", ["text", "descriptor"])
@pytest.mark.parametrize("name", CORPUS)
def test_every_form_means_what_protoc_has_compiled(protoc: Protoc, name: str, form: str, normalize: bool) -> None:
    descriptor = protoc.descriptors[name].SerializeToString()
    given = CORPUS[name] if form == "text" else b64encode(descriptor).decode()
    stored = protoc.stored(name, given, normalize=normalize)
    assert protoc.stored(name, stored.text, normalize=normalize) == stored
    serialized = b64decode(Protobuf().formatted(stored, "serialized"))
    assert protoc.meaning(serialized) == protoc.meaning(descriptor)
    # Without normalization a descriptor keeps its map entries as messages, as in Confluent's registry; protoc does not
    # take those.
    if "map_entry" not in stored.text:
        assert protoc.meaning(protoc.recompiled(name, stored.text)) == protoc.meaning(descriptor)


@pytest.mark.parametrize("normalize", [False, True], ids=["as it is", "normalized"])
def test_the_library_loads_the_serialized_form(protoc: Protoc, normalize: bool) -> None:
    pool = descriptor_pool.DescriptorPool()
    for name, file in protoc.descriptors.items():
        if name in CORPUS:
            stored = protoc.stored(name, CORPUS[name], normalize=normalize)
            served = FileDescriptorProto.FromString(b64decode(Protobuf().formatted(stored, "serialized")))
            served.name = name
            pool.Add(served)
        else:
            pool.Add(file)
    assert pool.FindServiceByName("corpus.syntax.import.Streams").methods_by_name["Down"].server_streaming
    assert pool.FindEnumTypeByName("corpus.editions.Closed").is_closed


@pytest.mark.parametrize("normalize", [False, True], ids=["as it is", "normalized"])
@pytest.mark.parametrize("form", ["text", "descriptor"])
@pytest.mark.parametrize("message", VALUES)
def test_values_have_the_bytes_of_generated_classes(protoc: Protoc, message: str, form: str, normalize: bool) -> None:
    name, content = VALUES[message]
    data = text_format.Parse(content, protoc.classes[message]()).SerializeToString(deterministic=True)
    given = CORPUS[name] if form == "text" else b64encode(protoc.descriptors[name].SerializeToString()).decode()
    stored = protoc.stored(name, given, normalize=normalize)
    declared = declared_proto(stored.text, stored.references, message)
    assert isinstance(declared.indexes, bytes)
    schema = RegisteredSchema(1, "PROTOBUF", stored.text, stored.references)
    written = declared.encode(protobuf_reader(schema, read_indexes(declared.indexes)[0])(data))
    # The library writes extensions in an order of its own.
    assert protoc.classes[message].FromString(written).SerializeToString(deterministic=True) == data
    assert sorted(written) == sorted(data)
