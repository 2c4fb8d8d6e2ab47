"""Whether a Protobuf schema may follow another, by Confluent's rules. Covers: registry/compatibility/protobuf."""

from __future__ import annotations

import base64

import pytest
from tests.unit.registry.store.test_subjects import Registry, normal

from harness.tables import each_row
from ottla.formats.proto.names import Names
from ottla.formats.proto.parser import parse_proto
from ottla.registry.compatibility import protobuf
from ottla.registry.errors import RegistryError
from ottla.registry.schemas.schema import Reference
from ottla.registry.store.subjects import Draft

CASES = [
    # Fields
    ("int32 a = 1;", "int32 a = 1; string b = 2;", ""),
    ("int32 a = 1; string b = 2;", "int32 a = 1;", ""),
    ("int32 a = 1;", "int32 b = 1;", ""),
    ("int32 a = 1;", "int64 a = 1;", ""),
    ("int32 a = 1;", "uint32 a = 1;", ""),
    ("int32 a = 1;", "bool a = 1;", ""),
    ("int32 a = 1;", "E a = 1; enum E { X = 0; }", ""),
    ("E a = 1; enum E { X = 0; }", "uint64 a = 1; enum E { X = 0; }", ""),
    ("int32 a = 1;", "sint32 a = 1;", "a: FIELD_SCALAR_KIND_CHANGED"),
    ("int32 a = 1;", "fixed32 a = 1;", "a: FIELD_SCALAR_KIND_CHANGED"),
    ("int32 a = 1;", "string a = 1;", "it may become any of an enum, bool, int32, int64, uint32, uint64"),
    ("sint32 a = 1;", "sint64 a = 1;", ""),
    ("string a = 1;", "bytes a = 1;", ""),
    ("fixed32 a = 1;", "sfixed32 a = 1;", ""),
    ("fixed32 a = 1;", "fixed64 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
    ("fixed64 a = 1;", "sfixed64 a = 1;", ""),
    ("float a = 1;", "double a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
    ("int32 a = 1;", "repeated int32 a = 1;", ""),
    ("optional int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
    ("optional string a = 1;", "repeated string a = 1;", ""),
    ("optional int32 a = 1;", "int32 a = 1;", ""),
    # Messages and maps
    ("B a = 1; message B {}", "C a = 1; message B {} message C {}", "FIELD_NAMED_TYPE_CHANGED"),
    ("B a = 1; message B {}", "int32 a = 1; message B {}", "a: FIELD_KIND_CHANGED: message 'A.B' became int32"),
    ("B a = 1; message B { int32 x = 1; }", "B a = 1; message B { string x = 1; }", "/A/B/x: FIELD_SCALAR"),
    ("message B {}", "", "/A/B: MESSAGE_REMOVED"),
    ("", "message B {}", ""),
    ("enum E { X = 0; }", "", ""),
    ("enum E { X = 0; Y = 1; }", "enum E { Z = 0; }", ""),
    ("map<string, int32> a = 1;", "map<string, int64> a = 1;", ""),
    ("map<string, int32> a = 1;", "map<string, string> a = 1;", "a/value: FIELD_SCALAR_KIND_CHANGED"),
    ("map<string, int32> a = 1;", "map<int32, int32> a = 1;", "a/key: FIELD_SCALAR_KIND_CHANGED"),
    ("map<string, int32> a = 1;", "string a = 1;", "a map of string to int32 became string"),
    (
        "map<string, int32> a = 1;",
        "repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; int32 value = 2; }",
        "",
    ),
    (
        "repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; int32 value = 2; }",
        "map<string, int32> a = 1;",
        "",
    ),
    # Oneofs
    ("int32 a = 1;", "oneof x { int32 a = 1; }", ""),
    ("int32 a = 1;", "oneof x { int32 a = 1; int32 b = 2; }", ""),
    ("int32 a = 1; int32 b = 2;", "oneof x { int32 a = 1; int32 b = 2; }", "a, b exclude each other now"),
    ("int32 a = 1; oneof x { int32 b = 2; }", "oneof x { int32 a = 1; int32 b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF"),
    ("oneof x { int32 a = 1; int32 b = 2; }", "oneof x { int32 a = 1; }", "/A/x/b: ONEOF_FIELD_REMOVED"),
    ("oneof x { int32 a = 1; int32 b = 2; }", "int32 b = 2; oneof x { int32 a = 1; }", ""),
    ("oneof x { int32 a = 1; int32 b = 2; }", "", ""),
    ("oneof x { int32 a = 1; }", "oneof y { int32 a = 1; }", ""),
    ("oneof x { int32 a = 1; } oneof y { int32 b = 2; }", "oneof x { int32 a = 1; int32 b = 2; }", "oneofs x, y"),
    ("oneof x { int32 a = 1; } oneof y { int32 b = 2; }", "oneof z { int32 a = 1; int32 b = 2; }", "oneofs x, y"),
    ("oneof x { int32 a = 1; int32 b = 2; }", "oneof x { int32 a = 1; } oneof y { int32 b = 2; }", ""),
    ("oneof x { int32 a = 1; }", "oneof y { string a = 1; }", "FIELD_SCALAR_KIND_CHANGED"),
    ("oneof x { int32 a = 1; }", "oneof x { int32 a = 1; int32 b = 2; }", ""),
]
REQUIRED = [
    ("optional string a = 1;", "required string a = 1;", "a: REQUIRED_FIELD_ADDED"),
    ("required string a = 1;", "required string a = 1;", ""),
    ("optional int32 a = 1;", "optional int32 a = 1; required int32 b = 2;", "b: REQUIRED_FIELD_ADDED"),
    ("required int32 a = 1;", "", "a: REQUIRED_FIELD_REMOVED"),
]


def problems(old: str, new: str) -> list[str]:
    return protobuf.problems(Names(parse_proto(new)), Names(parse_proto(old)))


@each_row(("old", "new", "reason"), [*CASES, *REQUIRED])
def test_a_message_may_follow_another_or_not(old: str, new: str, reason: str) -> None:
    found = problems(f"message A {{ {old} }}", f"message A {{ {new} }}")
    assert len(found) == bool(reason), found
    assert reason in "".join(found)


EDITION = 'edition = "2023";'
REQUIRE = "[features.field_presence = LEGACY_REQUIRED]"
DELIMIT = "[features.message_encoding = DELIMITED]"
ALL_DELIMITED = f"{EDITION} option features.message_encoding = DELIMITED;"
GROUP = "message A { optional group G = 1 { optional int32 x = 1; } }"
NESTED = "message A { G g = 1; message G { int32 x = 1; } }"
SCALARS_AND_MAPS = "message A { int32 a = 1; map<string, A> b = 2; }"


def in_edition(fields: str) -> str:
    return f"{EDITION} message A {{ {fields} }}"


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (in_edition(""), in_edition(f"int32 a = 1 {REQUIRE};"), "/A/a: REQUIRED_FIELD_ADDED"),
        (in_edition("int32 a = 1;"), in_edition(f"int32 a = 1 {REQUIRE};"), "/A/a: REQUIRED_FIELD_ADDED"),
        (in_edition(f"int32 a = 1 {REQUIRE};"), in_edition(""), "/A/a: REQUIRED_FIELD_REMOVED"),
        ("message A { required int32 a = 1; }", in_edition(f"int32 a = 1 {REQUIRE};"), ""),
        (in_edition(f"int32 a = 1 {REQUIRE};"), "message A { required int32 a = 1; }", ""),
        (in_edition("A a = 1;"), in_edition(f"A a = 1 {DELIMIT};"), "/A/a: FIELD_KIND_CHANGED: a length-prefixed"),
        (in_edition(f"A a = 1 {DELIMIT};"), in_edition("A a = 1;"), "/A/a: FIELD_KIND_CHANGED: a delimited"),
        (EDITION + NESTED, ALL_DELIMITED + NESTED, "/A/g: FIELD_KIND_CHANGED"),
        (EDITION + SCALARS_AND_MAPS, ALL_DELIMITED + SCALARS_AND_MAPS, ""),
        (GROUP, ALL_DELIMITED + NESTED, ""),
        (ALL_DELIMITED + NESTED, GROUP, ""),
        (GROUP, EDITION + NESTED, "/A/g: FIELD_KIND_CHANGED"),
        (GROUP, GROUP.replace("int32", "string"), "/A/G/x: FIELD_SCALAR_KIND_CHANGED"),
        (GROUP, "message A {}", ""),
    ],
)
def test_features_and_groups_are_compared_by_their_encoding(old: str, new: str, reason: str) -> None:
    found = problems(old, new)
    assert len(found) == bool(reason), found
    assert reason in "".join(found)


def test_an_imported_message_has_the_features_of_its_own_file() -> None:
    def importing(imported: str, header: str = EDITION) -> Names:
        file = parse_proto(f'{header} import "a.proto"; message B {{ map<string, A> a = 1; }}')
        return Names(file, {"a.proto": parse_proto(imported)})

    old = importing(EDITION + NESTED)
    assert protobuf.problems(importing(EDITION + NESTED, ALL_DELIMITED), old) == []
    (reason,) = protobuf.problems(importing(ALL_DELIMITED + NESTED), old)
    assert reason.startswith("/B/a/value/g: FIELD_KIND_CHANGED")


def test_the_package_has_to_stay() -> None:
    assert problems("package a; message A {}", "package b; message A {}")[0].startswith("/package: PACKAGE_CHANGED: a")


def test_a_message_that_contains_itself_is_compatible_with_itself() -> None:
    text = "message A { A a = 1; B b = 2; } message B { A a = 1; repeated B b = 2; }"
    assert problems(text, text) == []


LINE = Draft(type="PROTOBUF", text='syntax = "proto3"; package shop; message Line { int32 price = 1; }')


def order(version: int, rest: str = "") -> Draft:
    text = f'syntax = "proto3"; import "line.proto"; message Order {{ shop.Line line = 1; {rest} }}'
    return Draft(type="PROTOBUF", text=text, references=(Reference("line.proto", "line", version),))


def test_compatibility_goes_through_references() -> None:
    registry = Registry()
    subjects = registry.subjects
    registry(subjects.set_config("line", {"compatibility": "NONE"}))
    registry(subjects.register("line", LINE))
    registry(subjects.register("line", Draft(type="PROTOBUF", text=LINE.text.replace("int32 price", "string price"))))
    registry(subjects.register("line", Draft(type="PROTOBUF", text=LINE.text.replace("int32 price", "int64 price"))))
    registry(subjects.register("order", order(1)))
    with pytest.raises(RegistryError, match="/Order/line/price: FIELD_SCALAR_KIND_CHANGED: int32 became string"):
        subjects.register("order", order(2))
    assert registry(subjects.register("order", order(3))).version == 2
    with pytest.raises(RegistryError, match=r"not among the references: line\.proto"):
        subjects.register("order", Draft(type="PROTOBUF", text=order(1).text))


def test_equal_schemas_have_one_id_whatever_their_form() -> None:
    pytest.importorskip("google.protobuf")
    from google.protobuf.timestamp_pb2 import DESCRIPTOR

    registry = Registry()
    subjects = registry.subjects
    described = Draft(type="PROTOBUF", text=base64.b64encode(DESCRIPTOR.serialized_pb).decode())
    stored = registry(subjects.register("a", described))
    assert stored.schema.text.startswith('syntax = "proto3";\npackage google.protobuf;\n')
    assert registry(subjects.register("a", described)) == stored
    assert subjects.find("a", Draft(type="PROTOBUF", text=f"// The same.\n{stored.schema.text}")) == stored
    serialized = base64.b64decode(subjects.text("a", stored.schema, "serialized"))
    from google.protobuf.descriptor_pb2 import FileDescriptorProto

    assert FileDescriptorProto.FromString(serialized).message_type[0].name == "Timestamp"


def test_the_normal_form_is_kept_when_it_is_wanted() -> None:
    registry = Registry()
    one, other = (
        Draft(type="PROTOBUF", text=f'syntax = "proto3"; message A {{ {fields} }}')
        for fields in ("A b = 2; int32 a = 1;", "int32 a = 1; .A b = 2;")
    )
    stored = registry(registry.subjects.register("a", normal(one)))
    assert registry(registry.subjects.register("a", normal(other))) == stored
    assert "  .A b = 2;" in stored.schema.text
