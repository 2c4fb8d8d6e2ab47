"""`ottla schema` with a registry for the cluster under test."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from harness import clusters, names
from harness.services import Service, serving
from harness.started import ask

if TYPE_CHECKING:
    from harness.command import Ottla

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}


@pytest.fixture(scope="module")
def registry(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    with serving("registry", cluster.bootstrap, tmp_path_factory.mktemp("registry")) as service:
        yield service


@pytest.fixture
def schema(ottla: Ottla, registry: Service) -> Ottla:
    """The command line, told where the registry is."""
    ottla.environment["SCHEMA_REGISTRY_URL"] = registry.url
    return ottla


def text(*fields: dict[str, Any]) -> bytes:
    return json.dumps({**ORDER, "fields": [*ORDER["fields"], *fields]}).encode()


def test_the_life_of_a_subject(schema: Ottla, tmp_path: Path) -> None:
    subject, file = names.unique("orders/value"), tmp_path / "order.avsc"
    file.write_bytes(text())
    first = schema.json("schema", "register", subject, str(file))
    assert (first["subject"], first["version"], first["type"], first["deleted"]) == (subject, 1, "AVRO", False)
    assert schema.json("schema", "register", subject, "-", stdin=text()) == first
    more = text({"name": "what", "type": "string"})
    said = schema("schema", "check", subject, "-", stdin=more, code=1).stdout.decode()
    assert said.startswith("not compatible\n")
    assert "field 'what' is missing in old data; a default makes it readable" in said
    assert b"a default makes it readable" in schema("schema", "register", subject, "-", stdin=more, code=1).stderr
    more = text({"name": "what", "type": "string", "default": ""})
    assert schema.json("schema", "check", subject, "-", stdin=more) == {"compatible": True, "messages": []}
    second = schema.json("schema", "register", subject, "-", stdin=more)
    assert f"{subject} version 2 has id {second['id']}\n" == (
        schema("schema", "register", subject, "-", stdin=more).stdout.decode()
    )
    assert schema.json("schema", "list", f"{subject[:-1]}?") == [second]
    assert schema.json("schema", "list", subject, "--all") == [first, second]
    assert json.loads(schema("schema", "get", subject, "-v", "1").stdout) == ORDER
    assert schema.json("schema", "get", "--id", str(second["id"]))["schema"] == json.dumps(
        json.loads(more), separators=(",", ":")
    )
    assert b"pass --yes" in schema("schema", "delete", subject, code=2).stderr
    schema("schema", "delete", subject, "-v", "1", "--yes")
    assert [row["deleted"] for row in schema.json("schema", "list", subject, "--all", "--deleted")] == [True, False]
    assert b"deleted 2 versions" in schema("schema", "delete", subject, "--permanent", "--yes").stderr
    assert schema.json("schema", "list", subject, "--deleted") == []
    assert b"fix: `ottla schema list`" in schema("schema", "get", subject, code=1).stderr


def test_references(schema: Ottla) -> None:
    used, using = names.unique("used"), names.unique("using")
    schema("schema", "register", used, "-", stdin=text())
    user = b'{"type":"array","items":"Order"}'
    schema("schema", "register", using, "-", "-t", "avro", "-r", f"Order={used}", stdin=user)
    assert schema.json("schema", "get", using)["references"] == [{"name": "Order", "subject": used, "version": 1}]
    refused = schema("schema", "delete", used, "-y", code=1).stderr
    assert b"fix: first delete the schemas that reference this one." in refused
    assert b"is not of the form" in schema("schema", "register", using, "-", "-r", "Order", stdin=user, code=2).stderr


def test_levels_and_modes(schema: Ottla) -> None:
    subject = names.unique("levels")
    assert schema("schema", "config").stdout == b"BACKWARD\n"
    assert schema("schema", "config", subject).stdout == b"BACKWARD (global default)\n"
    assert schema.json("schema", "config", subject, "--set", "full") == {
        "subject": subject,
        "value": "FULL",
        "inherited": False,
    }
    assert schema.json("schema", "config", subject, "--unset")["inherited"]
    schema("schema", "mode", subject, "--set", "readonly")
    refused = schema("schema", "register", subject, "-", stdin=text(), code=1).stderr
    assert b"READONLY" in refused
    assert b"fix: `ottla schema mode`" in refused
    assert schema("schema", "mode", subject, "--unset").stdout == b"READWRITE (global default)\n"
    schema("schema", "mode", subject, "--set", "readwrite", "--unset", code=2)


def test_unset_removes_only_the_level(schema: Ottla, registry: Service) -> None:
    subject = names.unique("normalized")
    url = f"{registry.url}/config/{subject}"
    ask(url, {"compatibility": "FULL", "normalize": True}, method="PUT")
    assert schema("schema", "config", subject, "--unset").stdout == b"BACKWARD (global default)\n"
    assert ask(url) == {"normalize": True}


def test_wrong_use(schema: Ottla, tmp_path: Path) -> None:
    nothing = tmp_path / "nothing.avsc"
    nothing.touch()
    assert b"is empty" in schema("schema", "register", "s", str(nothing), code=1).stderr
    assert (
        b"not a valid AVRO schema" in schema("schema", "register", "s", "-", stdin=b'{"type":"record"}', code=1).stderr
    )
    schema("schema", "get", code=2)
    schema("schema", "get", "s", "--id", "1", code=2)
    unreachable = schema("schema", "list", "--registry", "http://127.0.0.1:1", code=3).stderr
    assert b"fix: start one with `ottla registry start`" in unreachable
    assert b"'ftp://x' is not a valid URL" in schema("schema", "list", "--registry", "ftp://x", code=2).stderr


@pytest.mark.parametrize("form", ["table", "wide", "json", "ndjson", "yaml", "help"])
def test_every_format(schema: Ottla, form: str) -> None:
    subject = names.unique("formats")
    schema("schema", "register", subject, "-", stdin=text())
    for command in (("list",), ("get", subject), ("config",), ("mode", subject)):
        printed = schema("schema", *command, "-o", form).stdout
        assert printed
        assert b"\x1b" not in printed


PROTO = """syntax = "proto3";
message Other { int32 id = 1; }
message Order { int32 id = 1; string what = 2; bytes raw = 3; int64 unit_price = 4; }"""
FULL = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "int"},
        {"name": "note", "type": ["null", "string"], "default": None},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "raw", "type": "bytes", "default": ""},
    ],
}


def topic_of(schema: Ottla) -> str:
    topic = names.unique("orders")
    schema("topic", "create", topic)
    return topic


def test_records_are_written_with_a_schema_and_printed_as_json(schema: Ottla, tmp_path: Path) -> None:
    avro, json_schema, proto = tmp_path / "order.avsc", tmp_path / "order.json", tmp_path / "order.proto"
    avro.write_text(json.dumps(FULL))
    json_schema.write_text('{"type": "object", "properties": {"id": {"type": "integer"}}}')
    proto.write_text(PROTO)
    lines = {
        avro: (
            '{"id": 7, "at": "2026-01-02T03:04:05.678Z", "note": {"string": "quick"}, "raw": "AQI="}',
            '{"id":7,"note":"quick","at":"2026-01-02T03:04:05.678000Z","raw":"AQI="}',
        ),
        json_schema: ('{"id": 7}', '{"id":7}'),
        proto: (
            '{"id": 7, "what": "tea", "raw": "AQI=", "unitPrice": "9007199254740993"}',
            '{"id":7,"what":"tea","raw":"AQI=","unit_price":9007199254740993}',
        ),
    }
    for file, (written, read) in lines.items():
        topic = topic_of(schema)
        more = ("--message", "Order") if file is proto else ()
        schema("produce", topic, "--schema", str(file), *more, stdin=f"{written}\n\n".encode())
        # What was printed can be sent again, with the schema that is registered now.
        printed = schema("consume", topic, "-e").stdout
        assert printed.decode() == f"{read}\n"
        schema("produce", topic, "--schema", "latest", *more, stdin=printed)
        assert schema("consume", topic, "-e", "--value", "*7*").stdout == printed * 2
        sent = schema("consume", topic, "-e", "-f", "%v{hex}\\n").stdout.split()
        assert sent[0] == sent[1]
        assert sent[0].startswith(b"00000000")
        assert schema("consume", topic, "-e", "-n", "1", "--no-schema").stdout[:1] == b"\0"
        objects = schema("consume", topic, "-e", "-n", "1", "-f", "json", "--schema").stdout
        assert json.loads(objects)["value"] == json.loads(read)


def test_the_latest_schema_is_found_in_the_only_context_that_has_the_subject(schema: Ottla) -> None:
    topic = topic_of(schema)
    schema("schema", "register", f":.shop:{topic}-value", "-", stdin=b'"string"')
    schema("schema", "register", f":.mall:{topic}-value2", "-", stdin=b'"int"')
    schema("produce", topic, "--schema", "latest", stdin=b'"tea"\n')
    assert schema("consume", topic, "-e").stdout == b'"tea"\n'
    schema("schema", "register", f":.mall:{topic}-value", "-", stdin=b'"int"')
    refused = schema("produce", topic, "--schema", "latest", stdin=b"1\n", code=1)
    assert f":.mall:{topic}-value, :.shop:{topic}-value".encode() in refused.stderr


def test_a_copy_in_json_stays_exact(schema: Ottla) -> None:
    first, second = topic_of(schema), topic_of(schema)
    schema("produce", first, "-K", ",", "--key-schema", "-", "--schema", "-", stdin=b"", code=1)
    for subject in ("key", "value"):
        schema("schema", "register", f"{first}-{subject}", "-", stdin=b'"string"')
    schema("produce", first, "-K", ",", "--key-schema", "latest", "--schema", "latest", stdin=b'"ann","tea"\n')
    assert schema("consume", first, "-e", "-f", "%k %v\\n").stdout == b'"ann" "tea"\n'
    copied = schema("consume", first, "-e", "-f", "json").stdout
    schema("produce", second, "-f", "json", stdin=copied)
    assert schema("consume", second, "-e", "-f", "%k %v\\n").stdout == b'"ann" "tea"\n'


def test_csv_and_a_json_array_are_written_with_a_schema(schema: Ottla, tmp_path: Path) -> None:
    topic, file = topic_of(schema), tmp_path / "order.avsc"
    price = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
    file.write_bytes(text({"name": "price", "type": price}))
    rows = 'ID;Price;Buyer\r\n1;123.456.789.012.345.678,91;"Lee; Änn"\r\n'.encode("utf-16")
    schema("produce", topic, "-f", "csv", "--key-column", "buyer", "--schema", str(file), stdin=rows)
    schema("produce", topic, "--schema", "latest", stdin=b'[\n  {"id": 2.0,\n "price": 123456789012345678.92}\n]\n')
    assert schema("consume", topic, "-e", "-f", "%k|%v\\n").stdout.decode().splitlines() == [
        'Lee; Änn|{"id":1,"price":"123456789012345678.91"}',
        '|{"id":2,"price":"123456789012345678.92"}',
    ]
    refused = schema(
        "produce", topic, "--schema", "latest", stdin=b'[{"id": 3, "price": 1}, {"id": 4, "price": 0.125}]', code=1
    )
    assert b"array element 2: the value does not match its schema: /price: 0.125 has more than 2" in refused.stderr


def test_indented_documents_are_written_with_schemas_for_value_and_key(schema: Ottla, tmp_path: Path) -> None:
    topic, value, key = topic_of(schema), tmp_path / "order.avsc", tmp_path / "key.avsc"
    value.write_bytes(text({"name": "buyer", "type": "string"}))
    key.write_text('"string"')
    documents = b'{\n  "id": 1,\n  "buyer": "ann"\n}\n{\n  "id": 2,\n  "buyer": "ben"\n}\n'
    schema("produce", topic, "--schema", str(value), "--key-schema", str(key), "--key-field", "buyer", stdin=documents)
    assert schema("consume", topic, "-e", "-f", "%k|%v\\n").stdout.decode().splitlines() == [
        '"ann"|{"id":1,"buyer":"ann"}',
        '"ben"|{"id":2,"buyer":"ben"}',
    ]


def test_csv_options_are_never_ignored_and_k_warns_of_csv(ottla: Ottla) -> None:
    topic = topic_of(ottla)
    assert b"line 2 looks like CSV" in ottla("produce", topic, "-K", ",", stdin=b'a,b\n"Lee, Ann",Paris\n').stderr
    assert ottla("consume", topic, "-e", "-f", "%k|").stdout == b'a|"Lee|'
    assert b"--key-column needs -f csv" in ottla("produce", topic, "--key-column", "a", code=2).stderr
    assert b"-K does not apply to CSV" in ottla("produce", topic, "-f", "csv", "-K", ",", code=2).stderr


def test_faults_of_values_name_the_line_and_the_place(schema: Ottla, tmp_path: Path) -> None:
    topic, file = topic_of(schema), tmp_path / "order.avsc"
    file.write_bytes(text({"name": "what", "type": {"type": "array", "items": "string"}}))
    for line, fault in {
        b'{"id": 1, "what": ["a", 2]}': (
            b"line 2: the value does not match its schema: /what/1: 2 is not a valid string"
        ),
        b'{"id": 1}': b"line 2: the value does not match its schema: /: Order needs field 'what'",
        b'{"id": 1, "what": [], "x": 1}': b"Order has no field 'x'; it has id, what",
        b"tea": b"line 2: the value is not valid JSON",
    }.items():
        refused = schema("produce", topic, "--schema", str(file), stdin=b'{"id":1,"what":[]}\n' + line, code=1)
        assert fault in refused.stderr, refused.stderr
    file.write_text('{"type": "recrod"}')
    assert b"type 'recrod' is not defined" in schema("produce", topic, "--schema", str(file), stdin=b"", code=1).stderr
    assert b"cannot be read: No such file" in schema("produce", topic, "--schema", "missing", stdin=b"", code=1).stderr
    topic = topic_of(schema)
    assert b"fix: `ottla schema list`" in schema("produce", topic, "--schema", "latest", stdin=b"1", code=1).stderr


def test_without_a_registry_values_stay_bytes(ottla: Ottla) -> None:
    topic = topic_of(ottla)
    ottla("produce", topic, "-f", "%v{hex}", stdin=b"000000000102\n746561\n")
    assert ottla("consume", topic, "-e").stdout == b"\0\0\0\0\1\2\ntea\n"
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # The port is taken, and nothing listens.
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        said = ottla("consume", topic, "-e", "-X", f"schema.registry.url={url}")
        assert said.stdout == b"\0\0\0\0\1\2\ntea\n"
        assert said.stderr.count(b"are printed as bytes") == 1
        assert b"cannot be queried" in ottla("consume", topic, "-e", "--registry", url, code=3).stderr
    assert b"--schema needs a registry" in ottla("consume", topic, "-e", "--schema", code=2).stderr


def test_comments_are_taken_where_java_takes_them(schema: Ottla) -> None:
    subject = names.unique("comments")
    schema("schema", "register", subject, "-", stdin=b'// an order\n{"type": "enum", "name": "E", "symbols": ["A"]}')
    assert schema.json("schema", "get", subject)["type"] == "AVRO"
    refused = schema("produce", topic_of(schema), "--schema", "/dev/stdin", stdin=b'{"type": "object" /* x */}', code=1)
    assert b'line 1 column 19 (char 18); a schema may have "$comment", but JSON has no comments' in refused.stderr


def test_dead_letters_are_decoded_with_the_registry_of_the_environment(schema: Ottla) -> None:
    topic = topic_of(schema)
    schema("schema", "register", f"{topic}-value", "-", stdin=b'"string"')
    schema("produce", topic, "--schema", "latest", stdin=b'"teapot"\n')
    assert b"teapot" in schema("dead-letters", "list", "--topic", topic).stdout
