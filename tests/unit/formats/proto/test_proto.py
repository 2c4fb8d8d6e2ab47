"""`.proto` files are read as protoc reads them, and printed as Confluent's registry does it. Covers: formats/proto."""

from __future__ import annotations

import base64
from importlib import import_module
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from ottla.formats.proto.checks import check_proto
from ottla.formats.proto.codec import MessageCodec
from ottla.formats.proto.descriptor_reader import load_proto, read_descriptor
from ottla.formats.proto.descriptor_writer import write_descriptor
from ottla.formats.proto.indexes import message_at, message_indexes
from ottla.formats.proto.known import known_file, known_names
from ottla.formats.proto.names import Names
from ottla.formats.proto.normal import normalize_proto, without_extensions
from ottla.formats.proto.parser import parse_proto
from ottla.formats.proto.printer import print_proto
from ottla.formats.proto.schema import ProtoError, ProtoFile

from .proto_files import compile_with_protoc, files

SLOW = settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.too_slow])
SAVED = """\ufeff// An order.\r
syntax = "proto3";\r
import "google/protobuf/timestamp.proto"; /* when\r
it came */\r
package shop ;\r
option (confluent.file_meta).doc = 'It\\'s "ours"';\r
import "confluent/meta.proto";\r
message Order {\r
  reserved 9, 12 to 15, 40 to max; reserved "old";\r
  enum State { NEW = 0x0; PAID = 1 [deprecated = true]; }\r
  int32 id = 1 [(confluent.field_meta) = { tags: ["PII", "X"] params: [{key: "a", value: "1"}] }, json_name = "ID"];\r
  map < string , Line > lines = 3;;\r
  oneof paid { google.protobuf.Timestamp at = 5; bool never = 6; }\r
  State state = 2;\r
  message Line { optional double price = 1; }\r
}\r
service Orders { rpc Get(Order) returns (stream Order) { option deprecated = true; }
rpc Put(stream Order) returns (Order); }
"""
PRINTED = r"""syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option (confluent.file_meta).doc = "It\'s \"ours\"";

message Order {
  reserved 9, 12 to 15, 40 to max;
  reserved "old";

  int32 id = 1 [
    (confluent.field_meta) = {
      tags: [
        "PII",
        "X"
      ],
      params: [
        {
          key: "a",
          value: "1"
        }
      ]
    },
    json_name = "ID"
  ];
  map<string, Line> lines = 3;
  State state = 2;

  oneof paid {
    google.protobuf.Timestamp at = 5;
    bool never = 6;
  }

  message Line {
    optional double price = 1;
  }
  enum State {
    NEW = 0;
    PAID = 1 [deprecated = true];
  }
}

service Orders {
  rpc Get (Order) returns (stream Order) {
    option deprecated = true;
  };
  rpc Put (stream Order) returns (Order);
}
"""


def test_a_file_as_people_save_it_is_printed_as_confluents_registry_prints_it() -> None:
    file = parse_proto(SAVED)
    assert print_proto(file) == PRINTED
    assert parse_proto(PRINTED) == file


def test_the_normal_form_has_one_order_and_full_names() -> None:
    other = """package shop; import "b.proto"; message A { map<string, B> m = 2; optional B b = 1; message B {} }
        enum E { option deprecated = true; Y = 1; X = 0; }"""
    files = {"b.proto": ProtoFile()}
    normal = print_proto(normalize_proto(Names(parse_proto(other), files)))
    assert "  optional .shop.A.B b = 1;\n  map<string, .shop.A.B> m = 2;\n" in normal
    assert "  X = 0;\n  Y = 1;\n" in normal
    again = parse_proto('syntax = "proto2";' + normal.replace("map<string, .shop.A.B>", "map<string, A.B>"))
    assert print_proto(normalize_proto(Names(again, files))) == normal


def test_options_given_in_parts_or_at_once_have_one_normal_form() -> None:
    head = 'syntax = "proto3"; import "confluent/meta.proto"; package confluent.x; message M { int32 a = 1 [%s]; }'
    forms = (
        '(confluent.field_meta).doc = "d", (confluent.field_meta).tags = "t"',
        '(field_meta) = { tags: ["t"], doc: "d" }',
        '(.confluent.field_meta).tags = "t", deprecated = true, (field_meta).doc = "d"',
    )
    one, other, third = (print_proto(normalize_proto(Names(parse_proto(head % form)))) for form in forms)
    assert one == other
    assert third.replace("deprecated = true", "").count("doc") == 1


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("message {}", "line 1, column 9: a name is expected, not '{'"),
        ('syntax = "proto3";\nmessage A {\n  int32 a = 1\n}', "line 4, column 1: ';' is expected, not '}'"),
        ("message A { int32 a = 1;", "the end of the text"),
        ('syntax = "proto4";', '"proto2" or "proto3"'),
        ("message A { oneof x { repeated int32 a = 1; } }", "fields of a oneof have no 'repeated'"),
        ("message A " * 2, "is expected"),
        ("message A {" * 100, "nested deeper than 64"),
        ("message A { int32 a = 1; int32 b = 1; }", "field 'b': 'a' also has number 1"),
        ("message A { int32 a = 1; int32 a = 2; }", "'a' is declared twice"),
        ("message A { int32 a = 19500; }", "19500 is not a valid field number"),
        ("message A { int32 a = 0; }", "0 is not a valid field number"),
        ("message A { reserved 1 to 5; int32 a = 3; }", "its name or number 3 is reserved"),
        ("message A { B b = 1; }", "type 'B', named in 'A', is not defined"),
        ("message A { google.protobuf.Timestamp b = 1; }", 'import "google/protobuf/timestamp.proto" declares it'),
        ('import "b.proto"; message A { B b = 1; }', "not among the references: b.proto"),
        ("message A { map<double, int32> b = 1; }", "keys are strings"),
        ('syntax = "proto3"; enum E { A = 1; }', "must be 0 in proto3"),
        ("enum E { A = 1; B = 1; }", "allow_alias = true"),
        ("enum E { }", "it needs a value"),
        ('syntax = "proto3"; message A { required int32 a = 1; }', "proto3 has no required fields"),
    ],
)
def test_a_fault_is_named_with_its_place(text: str, reason: str) -> None:
    with pytest.raises(ProtoError) as caught:
        check_proto(Names(parse_proto(text)))
    assert reason in str(caught.value)


def test_positions_of_messages() -> None:
    file = parse_proto("package p; message A { map<string, int32> m = 1; message B {} message C {} } message D {}")
    assert (message_indexes(file, "p.A.C"), message_indexes(file, "p.D")) == ((0, 1), (1,))
    assert message_at(file, (0, 1)) == "p.A.C"
    with pytest.raises(ProtoError, match=r"no message at \[5\]"):
        message_at(file, (5,))
    with pytest.raises(ProtoError, match=r"no message 'p\.X'; available: p\.A, p.A.B, p.A.C, p.D"):
        message_indexes(file, "p.X")


def test_what_is_added_to_messages_of_others_can_be_left_out() -> None:
    text = (
        'import "confluent/meta.proto"; message A { extensions 5 to 9; int32 a = 1 [(own) = "x", deprecated = true]; }'
    )
    file = parse_proto(text + 'option (confluent.file_meta).doc = "d"; extend A { optional int32 own = 5; }')
    shown = print_proto(without_extensions(file))
    assert "own" not in shown
    assert "extensions" not in shown
    assert "[deprecated = true]" in shown
    assert "confluent.file_meta" in shown


# protoc and Google's runtime as judges


@pytest.fixture(scope="module", autouse=False)
def protobuf() -> Any:
    pytest.importorskip("grpc_tools", reason="grpcio-tools is in the interop extra")
    return pytest.importorskip("google.protobuf.descriptor_pb2")


def plain(descriptor: Any) -> Any:
    """A descriptor without what only protoc adds, and the fields of a message in the order of their numbers."""
    made = type(descriptor)()
    made.CopyFrom(descriptor)
    waiting = list(made.message_type)
    while waiting:
        message = waiting.pop()
        waiting += message.nested_type
        for field in message.field:
            field.ClearField("json_name")
        for part in (message.field, message.nested_type):
            part.sort(key=lambda one: getattr(one, "number", 0) or one.name)
    return made


@SLOW
@given(file=files())
def test_the_descriptor_is_that_of_protoc(protobuf: Any, file: ProtoFile) -> None:
    text = print_proto(file)
    assert parse_proto(text) == file
    compiled = compile_with_protoc(text)
    check_proto(Names(file))
    ours = protobuf.FileDescriptorProto.FromString(write_descriptor(file, "it.proto"))
    assert plain(ours) == plain(compiled)
    normal = print_proto(normalize_proto(Names(file)))
    for maps in (True, False):
        name, read = read_descriptor(compiled.SerializeToString(), maps=maps)
        assert name == "it.proto"
        assert print_proto(normalize_proto(Names(_without_json_names(read)))) == normal


def _without_json_names(file: ProtoFile) -> ProtoFile:
    import re

    text = re.sub(r',?\s*json_name = "\w+"\s*', "", print_proto(file)).replace(" []", "")
    return parse_proto(text)


@pytest.mark.parametrize("name", sorted(known_names()))
def test_the_known_files_are_those_of_their_makers(protobuf: Any, name: str) -> None:
    module = {"confluent": "confluent_kafka.schema_registry."}.get(name.partition("/")[0], "")
    theirs = pytest.importorskip(
        f"{module}{name.removesuffix('.proto').replace('/', '.')}_pb2"
    ).DESCRIPTOR.serialized_pb
    file = known_file(name)
    assert file is not None
    ours, other = (
        plain(protobuf.FileDescriptorProto.FromString(data)) for data in (write_descriptor(file, name), theirs)
    )
    if name == "google/protobuf/descriptor.proto":
        # It grows with each version of Google's runtime.
        ours, other = (one.message_type[0].name for one in (ours, other))
    assert ours == other


def test_a_descriptor_in_base64_is_a_schema_too(protobuf: Any) -> None:
    compiled = compile_with_protoc(
        SAVED.replace("\ufeff", ""), others={"confluent/meta.proto": _text("confluent/meta.proto")}
    )
    text = base64.b64encode(compiled.SerializeToString()).decode()
    file = load_proto(text)
    # Messages for the entries of maps stay: their clients count them.
    assert message_indexes(file, "shop.Order.Line") == (0, 1)
    assert 'tags: [\n        "PII",\n        "X"\n      ]' in print_proto(file)
    value = {"id": 1, "lines": {"a": {"price": 2.5}}, "state": "PAID"}
    codec, other = (MessageCodec(Names(one), "shop.Order") for one in (file, parse_proto(SAVED)))
    assert codec.decode(other.encode(value)) == value


def _text(name: str) -> str:
    file = known_file(name)
    assert file is not None
    return print_proto(file)


class _Values:
    """Random values of a message of Google's runtime."""

    def __init__(self, draw: Any) -> None:
        self.draw = draw

    def fill(self, message: Any, depth: int = 0) -> Any:
        for field in message.DESCRIPTOR.fields:
            if not self.draw(st.booleans()):
                continue
            if field.message_type is not None and field.message_type.GetOptions().map_entry:
                self._fill_map(getattr(message, field.name), field.message_type, depth)
            elif field.is_repeated:
                target = getattr(message, field.name)
                for _ in range(self.draw(st.integers(0, 3))):
                    if field.message_type is None:
                        target.append(self._scalar(field))
                    elif depth < 2:
                        self.fill(target.add(), depth + 1)
            elif field.message_type is None:
                setattr(message, field.name, self._scalar(field))
            elif depth < 2:
                inner = getattr(message, field.name)
                inner.SetInParent()
                self.fill(inner, depth + 1)
        return message

    def _fill_map(self, target: Any, entry: Any, depth: int) -> None:
        key, value = entry.fields
        for _ in range(self.draw(st.integers(0, 2))):
            one = self._scalar(key)
            if value.message_type is None:
                target[one] = self._scalar(value)
            elif depth < 2:
                self.fill(target[one], depth + 1)

    def _scalar(self, field: Any) -> Any:
        kind = field.type
        bits = 32 if kind in (5, 13, 15, 7, 17) else 64
        if kind in (1, 2):
            return self.draw(st.floats(width=32 if kind == 2 else 64, allow_nan=False))
        if kind in (13, 4, 7, 6):
            return self.draw(st.integers(0, 2**bits - 1))
        if kind in (5, 3, 17, 18, 15, 16):
            return self.draw(st.integers(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1))
        if kind == 8:
            return self.draw(st.booleans())
        if kind == 14:
            return self.draw(st.sampled_from([one.number for one in field.enum_type.values]))
        return self.draw(st.binary(max_size=4) if kind == 12 else st.text(max_size=4))


@SLOW
@given(file=files(), data=st.data())
def test_values_have_the_bytes_of_googles_runtime(protobuf: Any, file: ProtoFile, data: st.DataObject) -> None:
    pool = import_module("google.protobuf.descriptor_pool").DescriptorPool()
    pool.AddSerializedFile(write_descriptor(file, "it.proto"))
    name = f"{file.package}.Order" if file.package else "Order"
    kind = import_module("google.protobuf.message_factory").GetMessageClass(pool.FindMessageTypeByName(name))
    message = _Values(data.draw).fill(kind())
    codec = MessageCodec(Names(file), name)
    value = codec.decode(message.SerializeToString())
    assert kind.FromString(codec.encode(value)) == message
    assert codec.decode(codec.encode(value)) == value


def test_numbers_at_their_limits_have_the_bytes_of_googles_runtime(protobuf: Any) -> None:
    del protobuf
    signed, unsigned = ("int", "sint", "sfixed"), ("uint", "fixed")
    names = [f"{kind}{bits}" for bits in (32, 64) for kind in (*signed, *unsigned)]
    text = "".join(f"optional {name} a{number} = {number};" for number, name in enumerate([*names, "bool"], 1))
    file = parse_proto(f'syntax = "proto3"; message A {{ {text} }}')
    pool = import_module("google.protobuf.descriptor_pool").DescriptorPool()
    pool.AddSerializedFile(write_descriptor(file, "it.proto"))
    kind = import_module("google.protobuf.message_factory").GetMessageClass(pool.FindMessageTypeByName("A"))
    codec = MessageCodec(Names(file), "A")
    for number, name in enumerate(names, 1):
        half = 1 << int(name[-2:]) - 1
        low, high = (-half, half - 1) if name.startswith(signed) else (0, 2 * half - 1)
        for value in (low, -1, 0, 1, high) if low else (0, 1, high):
            written = kind(**{f"a{number}": value}).SerializeToString()
            assert codec.encode({f"a{number}": value}) == written, (name, value)
            assert codec.decode(written) == {f"a{number}": value}
        for value in (low - 1, high + 1, 0.5, "1", True):
            with pytest.raises(ProtoError):
                codec.encode({f"a{number}": value})


@pytest.mark.parametrize(
    "data", [b"\x08", b"\x0a\x05ab", b"\x0a\x01\xff", b"\x0b\x08\x01", b"\x0f", b"\x08" + b"\xff" * 12]
)
def test_bytes_that_are_no_message_are_refused(data: bytes) -> None:
    codec = MessageCodec(Names(parse_proto('syntax = "proto3"; message A { string a = 1; }')), "A")
    with pytest.raises(ProtoError):
        codec.decode(data)


def test_a_value_that_does_not_fit_is_refused_with_its_place() -> None:
    text = 'syntax = "proto3"; message A { repeated B b = 1; message B { int32 n = 1; } }'
    codec = MessageCodec(Names(parse_proto(text)), "A")
    for value, reason in (
        ({"b": [{"n": "x"}]}, "b: n: 'x' is not an integer, which int32 needs"),
        ({"b": [{"m": 1}]}, "b: A.B has no field 'm'"),
        ({"b": {}}, "b: {} is not a list"),
        ([], "[] is not a valid A: expected a dictionary"),
    ):
        with pytest.raises(ProtoError) as caught:
            codec.encode(value)
        assert str(caught.value) == reason
