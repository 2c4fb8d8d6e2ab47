"""Apache Kafka's converters write and read the same as in Java. JsonConverter's types have a test in unit/formats."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Any

import pytest

from harness.connect_oracle import FAILS, ConnectOracle, OracleServer, comparable
from harness.connect_oracle.samples import SCALARS, random_schema, random_value
from harness.converters import converter_of
from harness.recordings import Recording
from ottla.connect.api import DataType

APACHE = "org.apache.kafka.connect."
HEADERS = f"{APACHE}storage.SimpleHeaderConverter"


@pytest.fixture(scope="module")
def server() -> Iterator[OracleServer]:
    with closing(OracleServer()) as jvm:
        yield jvm


@pytest.fixture
def java(server: OracleServer, recording: Recording) -> ConnectOracle:
    return ConnectOracle(server, recording)


def outcome(call: Callable[[], Any]) -> Any:
    try:
        return call()
    except ValueError:
        return FAILS


def assert_written_alike(java: ConnectOracle, name: str, config: dict[str, str], value: Any, schema: DataType) -> None:
    ours = outcome(lambda: converter_of(name, config).to_bytes("t", value, schema))
    assert ours == java.to_bytes(name, config, value, schema), (value, schema)


def assert_read_alike(java: ConnectOracle, name: str, config: dict[str, str], data: bytes) -> None:
    ours = outcome(lambda: comparable(*converter_of(name, config).from_bytes("t", data)))
    assert ours == java.from_bytes(name, config, data), data


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("Boolean", "boolean"), ("Short", "int16"), ("Integer", "int32"), ("Long", "int64"), ("Float", "float32"),
        ("Double", "float64"), ("ByteArray", "bytes"),
    ],
)  # fmt: skip
def test_primitives(java: ConnectOracle, name: str, kind: Any) -> None:
    random, class_name = Random(name), f"{APACHE}converters.{name}Converter"
    for schema in [DataType(kind, optional=True)] * 10 + [DataType("string")]:
        assert_written_alike(java, class_name, {}, random_value(random, schema), schema)
    for data in (b"", b"\x01", b"\x02", b"\xff\xfe", b"\x3d\xcc\xcc\xcd", b"\xc0\x09\x21\xfb\x54\x44\x2d\x18"):
        assert_read_alike(java, class_name, {}, data)


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF8", "ISO-8859-1", "windows-1252", "UTF-16", "UTF-16LE", "UTF-32"])
def test_strings(java: ConnectOracle, encoding: str) -> None:
    name, config = f"{APACHE}storage.StringConverter", {"converter.encoding": encoding}
    for text in ("", "é€😀"):
        assert_written_alike(java, name, config, text, DataType("string"))
        assert_read_alike(java, name, config, text.encode(encoding, "replace"))
        assert_read_alike(java, name, config, java.to_bytes(name, config, text, DataType("string")))


def test_headers_are_written_as_the_same_text(java: ConnectOracle) -> None:
    random = Random(0)
    for _ in range(200):
        schema = random_schema(random, random.randrange(2), kinds=tuple(kind for kind in SCALARS if kind != "float32"))
        if not any(part.default for part in schema.walk()):
            assert_written_alike(java, HEADERS, {}, random_value(random, schema), schema)


@pytest.mark.parametrize(
    "text",
    [
        "", " ", "text", "true", "false", "truest", "0", "-128", "128", "40000", "-9223372036854775808", "1.5", "-0.25",
        "9223372036854775808", "2024-02-29", "23:59:58.007Z", "2024-02-29T12:00:00.001Z", "1 2", '["a","b"]',
        "[1,300]", "[[1],[2]]", '{"a":1,"b":2}', "[1", "{a}", "550e8400-e29b-41d4-a716-446655440000",
    ],
)  # fmt: skip
def test_headers_are_read_as_the_same_values(java: ConnectOracle, text: str) -> None:
    assert_read_alike(java, HEADERS, {}, text.encode())


@pytest.mark.parametrize("data", [b'{"id": 1, "day": 3}', b'{"id": 1}', b"{"])
def test_json_without_an_envelope_has_the_configured_schema(java: ConnectOracle, data: bytes) -> None:
    day = {"field": "day", "type": "int32", "optional": True, "name": f"{APACHE}data.Date", "version": 1}
    schema = {"type": "struct", "fields": [{"field": "id", "type": "int8"}, day]}
    config = {"schema.content": json.dumps(schema)}
    assert_read_alike(java, f"{APACHE}json.JsonConverter", config, data)
