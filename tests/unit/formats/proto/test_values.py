"""Protobuf values between Python and bytes. Covers: formats/proto/codec, formats/proto/values/reader,
formats/proto/values/writer, formats/proto/values/layouts, formats/proto/features, formats/proto/special."""

from __future__ import annotations

import math
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from ottla.formats.proto.codec import MessageCodec
from ottla.formats.proto.known import known_names
from ottla.formats.proto.names import Names
from ottla.formats.proto.parser import parse_proto
from ottla.formats.proto.schema import ProtoError
from ottla.formats.values.json_numbers import ExactFloat

IMPORTS = "".join(f'import "{name}";' for name in known_names() if "descriptor" not in name and "_features" not in name)
PROTO2, PROTO3, EDITION = 'syntax = "proto2";', 'syntax = "proto3";', 'edition = "2024";'
ENUM = "enum E { option allow_alias = true; Z = 0; A = 1; ALIAS = 1; }"
LONG = Decimal("1234567890123456789012345678901234567890.0123456789012345678900")


def codec_of(body: str, head: str = PROTO3, *, json: bool = False) -> MessageCodec:
    imports = IMPORTS if "google." in body or "confluent." in body else ""
    return MessageCodec(Names(parse_proto(f"{head} {imports} message M {{ {body} }}")), "M", json=json)


@pytest.mark.parametrize(
    ("head", "body", "value", "data"),
    [
        # Presence
        (PROTO3, "int32 a = 1; string b = 2; repeated bool c = 3;", {"a": 0, "b": "", "c": []}, ""),
        (PROTO3, "optional int32 a = 1; optional int32 b = 2; M m = 3;", {"a": 0}, "0800"),
        (PROTO3, "M m = 1;", {"m": {"m": {}}}, "0a020a00"),
        (PROTO3, "double a = 1;", {"a": -0.0}, "090000000000000080"),
        (PROTO3, "oneof x { int32 a = 1; string b = 2; }", {"b": ""}, "1200"),
        (PROTO2, "optional int32 a = 1 [default = 5];", {}, ""),
        (PROTO2, "required bool a = 1;", {"a": False}, "0800"),
        (EDITION, "int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT];", {"b": 0, "a": 0}, "0800"),
        (f"{EDITION} option features = {{ field_presence: IMPLICIT }};", "int32 a = 1;", {"a": 0}, ""),
        # Lists and maps. Equal keys of records need equal bytes, so a map keeps its order.
        (PROTO3, "repeated int32 a = 1;", {"a": [1, 2]}, "0a020102"),
        (PROTO3, "repeated int32 a = 1 [packed = false];", {"a": [1, 2]}, "08010802"),
        (PROTO2, "repeated sint32 a = 1;", {"a": [-1]}, "0801"),
        (EDITION, "repeated int32 a = 1 [features = { repeated_field_encoding: 2 }];", {"a": [1]}, "0801"),
        (
            PROTO3,
            "map<int32, bool> a = 1;",
            {"a": {3: True, 0: False, 2: True}},
            "0a04080310010a04080010000a0408021001",
        ),
        # Enums: the first of aliases, and numbers that even a closed enum does not declare.
        (PROTO3, f"E a = 1; E b = 2; {ENUM}", {"a": "A", "b": "Z"}, "0801"),
        (PROTO2, f"repeated E a = 1; {ENUM}", {"a": ["Z", 7, "A"]}, "080008070801"),
        # Groups, delimited messages and extensions
        (PROTO2, "repeated group G = 1 { optional int32 a = 1; }", {"g": [{"a": 7}]}, "0b08070c"),
        (EDITION, "M m = 1 [features = { message_encoding: DELIMITED }];", {"m": {}}, "0b0c"),
        (
            f"{EDITION} option features.message_encoding = DELIMITED; message N {{}}",
            "map<int32, N> a = 1; N n = 2;",
            {"a": {1: {}}, "n": {}},
            "0a04080112001314",
        ),
        (PROTO2, "extensions 2; extend M { optional group G = 2 {} }", {"[M.g]": {}}, "1314"),
        (EDITION, "repeated string a = 1 [features.utf8_validation = NONE];", {"a": ["a", b"\xff"]}, "0a01610a01ff"),
        # Names that the library's classes have themselves
        (PROTO3, "int32 self = 1; int32 ListFields = 2;", {"self": 1, "ListFields": 2}, "08011002"),
        # Types that stand for other values
        (PROTO3, "google.protobuf.Timestamp a = 1;", {"a": datetime.fromtimestamp(5, UTC)}, "0a020805"),
        (PROTO3, "google.protobuf.Duration a = 1;", {"a": timedelta(microseconds=1)}, "0a0310e807"),
        (PROTO3, "google.protobuf.Int32Value a = 1;", {"a": 0}, "0a00"),
        (PROTO3, "google.protobuf.Struct a = 1;", {"a": {"k": [None]}}, "0a0d0a0b0a016b120632040a020800"),
        (PROTO3, "confluent.type.Decimal a = 1;", {"a": Decimal("-1.50")}, "0a080a02ff6a10031802"),
        (PROTO3, "google.type.Decimal a = 1;", {"a": {"value": "1.5"}}, "0a050a03312e35"),
    ],
)
def test_a_value_has_these_bytes(head: str, body: str, value: dict[str, Any], data: str) -> None:
    codec = codec_of(body, head)
    assert codec.encode(value).hex() == data
    # The order of keys shows in JSON, and the sign of zero does not in a comparison.
    assert repr(codec.decode(bytes.fromhex(data))) == repr(value)


@pytest.mark.parametrize(
    ("body", "data", "value"),
    [
        ("int32 a = 1;", "10051a0178230801240807", {"a": 7}),
        ("repeated int32 a = 1;", "08010a020203", {"a": [1, 2, 3]}),
        ("oneof x { int32 a = 1; int32 b = 2; }", "10010802", {"a": 2}),
        ("map<string, M> a = 1;", "0a00", {"a": {"": {"a": {}}}}),
        ("N n = 1; message N { int32 a = 1; int32 b = 2; }", "0a0208010a021002", {"n": {"a": 1, "b": 2}}),
    ],
    ids=["unknown fields", "packed or not", "the last of a oneof", "an empty entry", "a message in two parts"],
)
def test_the_bytes_of_other_writers_are_read(body: str, data: str, value: dict[str, Any]) -> None:
    assert codec_of(body).decode(bytes.fromhex(data)) == value


@pytest.mark.parametrize(
    ("body", "value", "reason"),
    [
        ("M m = 1; repeated uint32 a = 2;", {"m": {"a": [1, -1]}}, "m: a: -1 does not fit into uint32"),
        ("map<int32, bool> a = 1;", {"a": {2**31: True}}, "a: 2147483648 does not fit into int32"),
        (f"E a = 1; {ENUM}", {"a": 2**31}, "a: 2147483648 does not fit into int32"),
        (f"E a = 1; {ENUM}", {"a": "B"}, "a: 'B' is not one of Z, A, ALIAS"),
        ("repeated int32 a = 1;", {"a": [1, True]}, "a: True is not an integer, which int32 needs"),
        ("int64 a = 1;", {"a": Decimal("1.5")}, "a: Decimal('1.5') is not an integer, which int64 needs"),
        ("int64 a = 1;", {"a": Decimal("1E+999999999")}, "a: 1E+999999999 does not fit into int64"),
        ("int64 a = 1;", {"a": ExactFloat("1.00000000000000000001")}, "is not an integer, which int64 needs"),
        ("double a = 1;", {"a": Decimal("1E+400")}, "a: 1E+400 does not fit into double"),
        ("bool a = 1;", {"a": 1}, "a: 1 is neither true nor false"),
        ("string a = 1;", {"a": b"x"}, "a: b'x' is not a string"),
        ("bytes a = 1;", {"a": "x"}, "a: 'x' is not bytes"),
        ("int32 a = 1;", {"b": None}, "M has no field 'b'"),
        ("required int32 a = 1;", {"a": None}, "M needs field 'a'"),
        ("int32 a = 1 [features = { field_presence: LEGACY_REQUIRED }];", {}, "M needs field 'a'"),
        ("oneof x { int32 a = 1; M m = 2; }", {"m": {}, "a": 1}, "'a' and 'm' are both set, but oneof 'x' of M"),
        ("confluent.type.Decimal a = 1;", {"a": Decimal("NaN")}, "a: NaN is not a finite decimal number"),
        ("confluent.type.Decimal a = 1;", {"a": Decimal("1E+999999999")}, "a: 1E+999999999 has more than"),
    ],
)
def test_a_value_that_does_not_fit_names_its_field(body: str, value: dict[str, Any], reason: str) -> None:
    with pytest.raises(ProtoError) as caught:
        codec_of(body).encode(value)
    assert reason in str(caught.value)


@pytest.mark.parametrize(
    ("body", "data", "reason"),
    [
        ("fixed32 a = 1;", "0d00", "the bytes are not a valid M"),
        ("optional group G = 1 {}", "0b", "the bytes are not a valid M"),
        ("optional string a = 1;", "0a01ff", "a string of M is not valid UTF-8"),
        ("google.protobuf.Duration a = 1;", "0a0a08ffffffffffffffff7f", "seconds is out of range"),
        ("confluent.type.Decimal a = 1;", "0a090a010118ffffffff07", "the scale 2147483647 is beyond the limit"),
    ],
)
def test_bytes_without_a_value_are_rejected(body: str, data: str, reason: str) -> None:
    with pytest.raises(ProtoError, match=reason):
        codec_of(body, PROTO2).decode(bytes.fromhex(data))


def test_the_other_members_of_a_oneof_may_be_zero_as_in_a_dataclass() -> None:
    codec = codec_of("oneof x { int32 a = 1; string b = 2; }")
    assert codec.decode(codec.encode({"a": 5, "b": ""})) == {"a": 5}
    assert codec.decode(codec.encode({"b": "x", "a": 0})) == {"b": "x"}


def test_json_has_its_own_names_and_strings_for_numbers() -> None:
    codec = codec_of('int64 unit_price = 1; bytes raw = 2 [json_name = "R"]; map<bool, double> m = 3;', json=True)
    data = codec.encode({"unitPrice": "9007199254740993", "R": "AQI=", "m": {"true": "Infinity"}})
    assert codec.decode(data) == {"unit_price": 9007199254740993, "raw": b"\1\2", "m": {True: math.inf}}


def test_numeric_fields_take_decimals() -> None:
    codec = codec_of("int64 a = 1; repeated float b = 2; double c = 3; google.protobuf.Value d = 4;")
    value = {"a": Decimal("9007199254740993.0"), "b": [Decimal("0.5")], "c": Decimal("0.1"), "d": Decimal("2.5")}
    assert codec.decode(codec.encode(value)) == {"a": 9007199254740993, "b": [0.5], "c": 0.1, "d": 2.5}


@pytest.mark.parametrize("given", [LONG, LONG.copy_negate(), str(LONG), ExactFloat(str(LONG)), 10**40 + 1], ids=repr)
def test_decimals_keep_every_digit(given: Any) -> None:
    codec = codec_of("confluent.type.Decimal a = 1; repeated google.type.Decimal b = 2;")
    read = codec.decode(codec.encode({"a": given, "b": [given, {"value": given}]}))
    assert str(read["a"]) == str(given)
    assert read["b"] == [{"value": str(given)}] * 2


@pytest.mark.parametrize("depth", [150, 5000])
def test_a_value_too_deep_to_be_read_is_not_written(depth: int) -> None:
    def nested(levels: int) -> dict[str, Any]:
        value: dict[str, Any] = {}
        for _ in range(levels):
            value = {"m": value}
        return value

    codec = codec_of("M m = 1;")
    assert codec.decode(codec.encode(nested(90))) == nested(90)
    with pytest.raises(ProtoError, match="nested deeper than 100 levels"):
        codec.encode(nested(depth))


def test_versions_of_a_message_do_not_share_a_descriptor() -> None:
    old, new = codec_of("int32 a = 1;"), codec_of("sint32 b = 1;")
    assert (old.decode(b"\x08\x01"), new.decode(b"\x08\x01")) == ({"a": 1}, {"b": -1})


def test_a_message_set_is_rejected_instead_of_read_as_empty() -> None:
    with pytest.raises(ProtoError, match="M has message_set_wire_format"):
        codec_of("option message_set_wire_format = true; extensions 4 to max;", PROTO2)


def test_schemas_in_text_form_do_not_import_the_library(tmp_path: Path) -> None:
    program = """import sys
import ottla.formats.deserializer, ottla.formats.serializer
from ottla.registry.schemas.schema_types import Protobuf, Source
Protobuf().canonical(Source("message M {}", {}), normalize=True, check=True)
sys.exit("google.protobuf" in sys.modules)"""
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=False).returncode == 0
