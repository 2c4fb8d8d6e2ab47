"""Columns of topics with registered schemas."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import pyarrow as pa
import pytest

from analytics.decoding.topics import Sent, Table, batches
from harness import names
from harness.processes import free_port
from ottla.analytics.decoding import TopicDecoder
from ottla.analytics.errors import AnalyticsError
from ottla.formats.avro import declared_avro
from ottla.formats.framing import frame, header_value
from ottla.formats.protobuf import declared_proto
from ottla.formats.registry_client import Reference, RegistryClient, RegistryClientError


class Topic:
    """Registers schemas, compatible or not, and writes values with them."""

    def __init__(self, url: str) -> None:
        self.name = names.unique("orders")
        self.registry = RegistryClient(url)

    def register(self, text, kind="AVRO", suffix="value", **options) -> int:
        self.registry.ask("PUT", f"/config/{self.name}-{suffix}", {"compatibility": "NONE"})
        return self.registry.register(f"{self.name}-{suffix}", text, kind, **options)

    def avro(self, schema, value, suffix="value") -> bytes:
        text = json.dumps(schema)
        return frame(self.register(text, suffix=suffix), declared_avro(text, {}).encode(value))

    def protobuf(self, body, value, message=None, syntax="proto3", suffix="value") -> bytes:
        declared = declared_proto(f'syntax = "{syntax}"; {body}', {}, message)
        return frame(self.register(declared.text, "PROTOBUF", suffix), declared.indexes + declared.encode(value))

    def table(self, records, **options) -> Table:
        return Table(records, self.registry, topic=self.name, **options)


@pytest.fixture
def topic(registry_url) -> Topic:
    return Topic(registry_url)


def record(name, *fields, **types):
    return {"type": "record", "name": name, "fields": [*(field(*pair) for pair in types.items()), *fields]}


def field(name, kind, **attributes):
    return {"name": name, "type": kind, **attributes}


def logical(kind, name, **attributes):
    return {"type": kind, "logicalType": name, **attributes}


@pytest.mark.parametrize("sampled", [0, 1, None])
def test_all_avro_versions_are_merged(topic, sampled):
    old_lines = {"type": "array", "items": record("Line", n="int")}
    lines = {"type": "array", "items": record("Line", field("m", "int", aliases=["n"]), field("u", "int", default=9))}
    first = record("Order", field("old", "int", default=5), id="int", who="string", lines=old_lines)
    unit = field("unit", ["string", "null"], default="EUR")
    second = record("Order", field("user", "string", aliases=["who"]), unit, id="long", lines=lines)
    third = record("Sale", field("buyer", "string", aliases=["user"]), id="long") | {"aliases": ["Order"]}
    records = [
        topic.avro(first, {"id": 1, "who": "a", "old": 7, "lines": [{"n": 3}]}),
        topic.avro(second, {"id": 2**40, "user": "b", "unit": None, "lines": []}),
        topic.avro(third, {"id": 3, "buyer": "c"}),
    ]
    table = topic.table(records, sampled=sampled)
    assert (list(table.types), table.widening) == (["_key", "id", "buyer", "lines", "old", "unit"], None)
    assert table.sql("SELECT * EXCLUDE _key FROM records") == [
        (1, "a", [{"m": 3, "u": 9}], 7, "EUR"),
        (2**40, "b", [], None, None),
        (3, "c", None, None, None),
    ]


@pytest.mark.parametrize(
    ("schema", "value", "kind", "text"),
    [
        (logical("bytes", "decimal", precision=9, scale=2), Decimal("-1.50"), "DECIMAL(9,2)", "-1.50"),
        (logical("bytes", "decimal", precision=64, scale=1), Decimal("9" * 37), "DECIMAL(38,1)", "9" * 37 + ".0"),
        pytest.param(
            logical("long", "timestamp-nanos"),
            -1,
            "TIMESTAMPTZ_NS",
            "1969-12-31 23:59:59.999999999+00",
            marks=pytest.mark.duckdb_2,
        ),
        (logical("long", "local-timestamp-nanos"), 1, "TIMESTAMP_NS", "1970-01-01 00:00:00.000000001"),
        (logical("long", "local-timestamp-millis"), 1, "TIMESTAMP", "1970-01-01 00:00:00.001"),
        (logical("long", "time-micros"), 1, "TIME", "00:00:00.000001"),
        (logical("string", "uuid"), str(UUID(int=1)), "VARCHAR", str(UUID(int=1))),
        ({"type": "map", "values": "float"}, {"x": 0.5}, "MAP(VARCHAR, FLOAT)", "{x=0.5}"),
        ({"type": "enum", "name": "E", "symbols": ["A"]}, "A", "VARCHAR", "A"),
        (["null", "long", "string"], "1", "JSON", '"1"'),
        (["null", "Row"], {"a": None}, "JSON", '{"a":null}'),
        ("long", -(2**63), "BIGINT", str(-(2**63))),
    ],
)
def test_avro_types(topic, schema, value, kind, text):
    table = topic.table([topic.avro(record("Row", a=schema), {"a": value}), None])
    assert (table.types["a"], table.texts("a")) == (kind, [text, None])


def test_numbers_that_no_column_holds_are_errors_until_declared(topic):
    wide = logical("bytes", "decimal", precision=64, scale=0)
    records = [
        topic.avro(record("Row", a="long", b=wide), {"a": 2**53 + 1, "b": Decimal(1)}),
        topic.avro(record("Row", a="double", b=wide), {"a": 0.5, "b": Decimal(10**40)}),
    ]
    assert [reason[:7] for reason in topic.table(records).bad.values()] == ["field a", "field b"]
    table = topic.table(records, declared={"a": pa.decimal128(20, 1), "b": pa.string()})
    assert table.sql("SELECT a, b FROM records") == [(2**53 + 1, "1"), (Decimal("0.5"), str(10**40))]


def test_malformed_avro_is_a_bad_record(topic):
    good = topic.avro(record("Row", a="string"), {"a": "abc"})
    bad = [good[:-1], good + b"x", good[:5], good[:3], b"{}", frame(999_999, b"")]
    table = topic.table([good, *bad, good], sampled=1)
    assert (table.values("a"), list(table.bad)) == (["abc", "abc"], [1, 2, 3, 4, 5, 6])
    assert "no schema 999999" in table.bad[6]


def test_types_of_records_under_other_subjects_are_told_apart(topic):
    opened = topic.avro(record("Opened", id="int"), {"id": 1}, "Opened")
    closed = topic.avro(record("Closed", id="int"), {"id": 1}, "Closed")
    topic.register(json.dumps(record("Closed", field("why", "string", default="?"), id="int")), suffix="Closed")
    rows = topic.table([opened, closed], sampled=1).sql("SELECT _type, id, why FROM records")
    assert rows == [("Opened", 1, None), ("Closed", 1, "?")]


def test_references_headers_and_deleted_versions(topic):
    deleted = topic.avro(record("Row", gone="int"), {"gone": 1})
    topic.register(json.dumps(record("Place", zip="int")), suffix="place")
    number = topic.register(
        json.dumps(record("Row", to="Place")), references=[Reference("Place", f"{topic.name}-place", 1)]
    )
    topic.registry.ask("DELETE", f"/subjects/{topic.name}-value/versions/1")
    headers = [("__value_schema_id", header_value(UUID(topic.registry.schema(number).guid)))]
    table = topic.table([Sent(b"\4", None, headers), frame(number, b"\6"), deleted], sampled=1)
    assert table.sql('SELECT "to".zip, gone FROM records') == [(2, None), (3, None), (None, 1)]


def test_a_refreshed_decoder_has_new_versions_and_keeps_its_widening(topic):
    old = topic.protobuf("message M { uint64 a = 1; string b = 2; string c = 3; }", {"a": 2**64 - 1, "b": "x"})
    decoder = topic.table([old]).decoder
    topic.protobuf("message Other {} message M { uint64 a = 1; string renamed = 2; bool reused = 3; }", {})
    decoder = decoder.refreshed([])
    rows = pa.table(decoder.decode(batches([old]), decoder.schema.names, pytest.fail).columns).to_pylist()
    assert rows == [{"_key": None, "a": 2**64 - 1, "renamed": "x", "c": "", "reused": False}]


@pytest.mark.duckdb_2
def test_protobuf_types(topic):
    body = """import "google/protobuf/timestamp.proto"; import "google/type/timeofday.proto";
        import "confluent/type/decimal.proto"; import "google/protobuf/struct.proto";
        message Unused { int32 unused = 1; } enum E { A = 0; }
        message M { google.protobuf.Timestamp seen = 1; google.type.TimeOfDay t = 2; confluent.type.Decimal d = 3;
            E e = 4; map<int32, string> m = 5; oneof o { int32 x = 6; string y = 7; } google.protobuf.Struct s = 8; }"""
    value = {
        "seen": {"nanos": 1},
        "t": {"nanos": 2},
        "d": Decimal("1.25"),
        "e": 7,
        "m": {1: "a"},
        "x": 0,
        "s": {"k": True},
    }
    table = topic.table([topic.protobuf(body, {}, "M"), topic.protobuf(body, value, "M")], sampled=1)
    assert {name: table.texts(name) for name in list(table.types)[1:]} == {
        "seen": [None, "1970-01-01 00:00:00.000000001+00"],
        "t": [None, "00:00:00.000000002"],
        "d": [None, "1.25"],
        "e": ["A", "7"],
        "m": ["{}", "{1=a}"],
        "x": [None, "0"],
        "y": [None, None],
        "s": [None, "{k=true}"],
    }


def test_protobuf_fields_that_the_schema_cannot_read_are_bad_records(topic):
    good = topic.protobuf("message M { int32 a = 1; string b = 2; M child = 3; }", {"a": 1})
    table = topic.table([good, good + b"\x38\1", good + b"\x10\1", good + b"\x1a\2\x38\1"])
    assert table.bad == {
        1: "not valid Protobuf: M does not declare field 7",
        2: "not valid Protobuf: field b has another type",
        3: "not valid Protobuf: M does not declare field child.7",
    }


def test_unset_proto2_fields_have_their_declared_defaults(topic):
    body = """message M { required int32 id = 1; optional int32 n = 2 [default = -5]; optional E e = 3 [default = B];
        optional string s = 4 [default = "é"]; optional int32 plain = 5; oneof o { int32 x = 6 [default = 1]; } }
        enum E { A = 0; B = 1; }"""
    records = [
        topic.protobuf("message M { required int32 id = 1; }", {"id": 1}, syntax="proto2"),
        topic.protobuf(body, {"id": 2}, syntax="proto2"),
        topic.protobuf(body, {"id": 3, "n": 0, "e": "A", "s": ""}, syntax="proto2"),
    ]
    assert topic.table(records).sql("SELECT * EXCLUDE _key FROM records") == [
        (1, -5, "B", "é", None, None),
        (2, -5, "B", "é", None, None),
        (3, 0, "A", "", None, None),
    ]


def test_equal_protobuf_bytes_are_equal_in_all_versions(topic):
    added = "bool b = 2; E e = 3; repeated string r = 4; map<int32, string> m = 5; optional int32 o = 6; double d = 7;"
    bodies = [f"message M {{ int32 id = 1; {fields} }} enum E {{ A = 0; }}" for fields in ("", added)]
    records = [Sent(topic.protobuf(body, {"id": 1}), topic.protobuf(body, {"id": 1}, suffix="key")) for body in bodies]
    table = topic.table(records, latest=True)
    assert table.sql("SELECT * EXCLUDE _key FROM records") == [(1, False, "A", [], {}, None, 0.0)] * 2
    assert len(table.decoded.identity.unique()) == 1


def test_json_schema_has_exact_numbers_defaults_and_additional_properties(topic):
    properties = {
        "n": {"type": "number", "default": 0.1},
        "i": {"type": "integer"},
        "d": {"type": "string", "format": "date"},
    }
    number = topic.register(json.dumps({"type": "object", "properties": properties}), "JSON")
    values = [
        b'{"i": 1.0}',
        b'{"n": 19.99, "d": "2024-01-02", "more": [1]}',
        b'{"i": 1.5}',
        b'{"d": "x"}',
        b'{"n": "1"}',
    ]
    table = topic.table([frame(number, value) for value in values], sampled=1)
    assert list(table.bad) == [2, 3, 4]
    assert table.sql("SELECT n, i, d, more FROM records") == [
        (Decimal("0.1"), 1, None, None),
        (Decimal("19.99"), None, date(2024, 1, 2), [1]),
    ]


def test_a_key_keeps_its_identity_across_versions(topic):
    old = record("Key", id="int")
    new = record("Key", field("shard", ["null", "int"], default=None), id="long")
    keys = [topic.avro(old, {"id": 1}, "key"), topic.avro(new, {"id": 1}, "key"), topic.avro(new, {"id": 2}, "key")]
    first, second, third = topic.table([Sent(b"{}", key) for key in keys], latest=True).decoded.identity.to_pylist()
    assert first == second != third


def test_keys_of_a_long_serializer_are_not_taken_for_schema_ids(topic):
    records = [Sent(b"{}", (1_700_000_000_000).to_bytes(8))]
    assert topic.table(records, declared={"_key": pa.int64()}).values("_key") == [1_700_000_000_000]
    assert topic.table(records).values("_key") == [1_700_000_000_000]
    with pytest.raises(AnalyticsError, match=r"the registry has no schema.*declare the column _key"):
        topic.table([Sent(b"{}", frame(100_001, b"\2"))])


def test_a_missing_or_unreachable_registry_is_not_a_bad_record():
    framed = [frame(1, b"\2")]
    with pytest.raises(AnalyticsError, match="values of topic orders have schema ids, but no schema registry"):
        Table(framed)
    assert Table(framed, declared={"_value": pa.binary()}).values("_value") == framed
    unreachable = RegistryClient(f"http://127.0.0.1:{free_port()}", {"max.retries": 0})
    decoder = TopicDecoder.infer("orders", batches(["{}"]), unreachable)
    with pytest.raises(RegistryClientError):
        decoder.decode(batches([Sent(b"{}", framed[0])]), ["_key"], pytest.fail)


@pytest.mark.parametrize("in_header", [False, True])
@pytest.mark.parametrize("kind", ["avro", "json_schema", "protobuf"])
def test_records_of_confluents_serializers(topic, registry_url, kind, in_header):
    library = pytest.importorskip("confluent_kafka.schema_registry")
    module = pytest.importorskip(f"confluent_kafka.schema_registry.{kind}")
    avro = pytest.importorskip("confluent_kafka.schema_registry.avro")
    context = pytest.importorskip("confluent_kafka.serialization").SerializationContext
    config = {"schema.id.serializer": library.header_schema_id_serializer} if in_header else {}
    headers = []
    with library.SchemaRegistryClient({"url": registry_url}) as client:
        if kind == "avro":
            value = row = {"price": Decimal("19.99"), "at": datetime(2025, 1, 1, tzinfo=UTC)}
            price = logical("bytes", "decimal", precision=4, scale=2)
            schema = record("Row", price=price, at=logical("long", "timestamp-millis"))
            write = module.AvroSerializer(client, json.dumps(schema), conf=config)
        elif kind == "json_schema":
            value = {"price": 19.99}
            row = {"price": Decimal("19.99")}
            schema = {"title": "Row", "type": "object", "properties": {"price": {"type": "number"}}}
            write = module.JSONSerializer(json.dumps(schema), client, conf=config)
        else:
            row = {"name": "a", "root": ""}
            value = pytest.importorskip("google.protobuf.api_pb2").Mixin(name="a")
            write = module.ProtobufSerializer(type(value), client, config)
        key = avro.AvroSerializer(client, '"string"', conf=config)("c1", context(topic.name, "key", headers))
        sent = Sent(write(value, context(topic.name, "value", headers)), key, headers)
    assert topic.table([sent]).arrow.to_pylist() == [{"_key": "c1", **row}]


SHOP = field("shop", "string", default="")
EARNED = record("Earned", points="int")
SPENT = record("Spent", points="int")
EARNED_IN_SHOP = record("Earned", SHOP, points="int")
SPENT_IN_SHOP = record("Spent", SHOP, points="int")


@pytest.mark.parametrize("sampled", [0, 1, None])
def test_the_records_of_a_union_keep_their_names_when_their_fields_diverge(topic, sampled):
    records = [
        topic.avro(union, (name, {"points": points}))
        for union in ([EARNED, SPENT], [EARNED, SPENT_IN_SHOP])
        for name, points in (("Earned", 100), ("Spent", 30))
    ]
    balance = "sum(coalesce((_value->>'$.Earned.points')::int, 0) - coalesce((_value->>'$.Spent.points')::int, 0))"
    assert topic.table(records, sampled=sampled).texts(balance) == ["140"]
    # Retention has removed the records of the first version.
    assert topic.table(records[2:], sampled=sampled).texts(balance) == ["70"]


def test_the_records_of_a_union_keep_their_fields_in_place_when_these_become_the_same(topic):
    records = [
        topic.avro(union, (name, {"points": 1}))
        for union in ([EARNED, SPENT_IN_SHOP], [EARNED_IN_SHOP, SPENT_IN_SHOP])
        for name in ("Earned", "Spent")
    ]
    table = topic.table(records)
    assert table.texts("_value->>'$.points'") == ["1"] * 4
    assert table.texts("_value->>'$._type'") == [None, None, "Earned", "Spent"]
