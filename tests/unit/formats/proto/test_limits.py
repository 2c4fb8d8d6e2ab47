"""Oversized and malformed Protobuf schemas get an error, and the work grows linearly with the text. Covers:
formats/proto/parser, formats/proto/tokens, formats/proto/descriptor_reader."""

from __future__ import annotations

import sys
from base64 import b64encode
from collections.abc import Callable
from typing import Any

import pytest
from google.protobuf import text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from ottla.formats.proto.descriptor_reader import load_proto
from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import ProtoError, ProtoFile
from ottla.registry.schemas.schema_types import Protobuf, Source

META = 'import "confluent/meta.proto";'
DESCRIPTOR = 'import "google/protobuf/descriptor.proto"; package p;'


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("option a = " + "[" * 5000, "nested deeper than 64"),
        ("option a = " + "{ a " * 5000, "nested deeper than 64"),
        ("message A {" + "optional group G = 1 {" * 5000, "nested deeper than 64"),
        ("option (a)" + ".b" * 5000 + " = 1;", "the name of an option has at most 64 parts"),
        ("package " + "a." * 200 + "a;", "at most 1024 characters and 101 parts"),
        (f"message {'A' * 600} {{ message {'B' * 600} {{}} }}", "the full name of a message has at most 1024"),
        ("message A { int32 a = 0x" + "f" * 5000 + "; }", "an integer is expected"),
        (r'option a = "\U00110000";', "line 1, column 12: the string has a character that is not valid Unicode"),
        ("message A { extensions " + "1, " * 500 + "1 [" + "a = 1, " * 500 + "a = 1]; }", "extension ranges share"),
        (" " * 1_000_000 + "!", "'!' is not expected here"),
    ],
    ids=lambda text: text[:24],
)
def test_a_text_beyond_a_limit_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(ProtoError, match=reason):
        load_proto(text)


@pytest.mark.parametrize(
    ("descriptor", "reason"),
    [
        ('message_type { name: "A" field { name: "a" } }', "a declaration has no 'type'"),
        ('name: "a.proto" public_dependency: 3', "index out of range"),
        ('message_type { name: "not a name" }', "'{' is expected, not 'a'"),
        ('name: "a.proto" syntax: "proto4"', '"proto2" or "proto3" is expected'),
    ],
)
def test_a_malformed_descriptor_is_rejected(descriptor: str, reason: str) -> None:
    data = text_format.Parse(descriptor, FileDescriptorProto()).SerializeToString()
    with pytest.raises(ProtoError, match=f"the descriptor is not valid: .*{reason}"):
        load_proto(b64encode(data).decode())


def test_an_option_of_the_wrong_type_is_named() -> None:
    with pytest.raises(ProtoError, match="option deprecated in A: '5' is not a valid bool"):
        Protobuf().formatted(Source("message A { int32 a = 1 [deprecated = 5]; }", {}), "serialized")


def test_a_chain_of_imports_may_be_deeper_than_the_stack() -> None:
    files = {str(number): ProtoFile(imports=(str(number + 1),)) for number in range(3000)}
    assert list(Names(ProtoFile(imports=("0",)), files).files) == list(reversed(files))


def repeat(statement: str, count: int) -> str:
    return "".join(statement.replace("#", str(number)) for number in range(1000, 1000 + count))


def lines_run(text: str) -> int:
    """Return how many lines of Python it takes to register a schema, serve its descriptor and register that."""
    count = 0

    def trace(*_: object) -> Any:
        nonlocal count
        count += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        stored = Protobuf().canonical(Source(text, {}), normalize=True, check=True)
        descriptor = Protobuf().formatted(Source(stored, {}), "serialized")
        Protobuf().canonical(Source(descriptor, {}), normalize=False, check=True)
    finally:
        sys.settrace(before)
    return count


SHAPES: dict[str, Callable[[int], str]] = {
    "reserved": lambda count: f"message A {{ {repeat('int32 f# = #; reserved 9#;', count)} }}",
    "groups": lambda count: f"message A {{ {repeat('optional group G# = # {}', count)} }}",
    "an option in parts": lambda count: META + repeat('option (confluent.file_meta).params = {key: "#"};', count),
    "custom options": lambda count: (
        f"{DESCRIPTOR} extend google.protobuf.FieldOptions {{ {repeat('repeated int32 o# = #;', count)} }}"
        f"message A {{ {repeat('int32 f# = # [(o#) = 1];', count)} }}"
    ),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_the_work_is_linear_in_the_size_of_the_text(shape: str) -> None:
    lines_run(SHAPES[shape](1))  # Loads the library and the known files.
    small, middle, large = (lines_run(SHAPES[shape](count)) for count in (70, 140, 210))
    assert large - middle < 1.05 * (middle - small)
