"""Debezium's events, as each of Connect's converters writes them."""

import json
from decimal import Decimal

import pyarrow as pa
import pytest
from msgspec.structs import replace

from analytics.decoding.topics import Sent, Table, batches
from harness import names
from ottla.analytics.decoding import TopicDecoder
from ottla.connect.converters.construction import ConverterConfig
from ottla.formats.registry_client import RegistryClient
from ottla.formats.types.debezium import INFINITE_TIMESTAMP, TIME, VARIABLE_SCALE_DECIMAL
from ottla.formats.types.model import DataType, struct_of

JSON = "org.apache.kafka.connect.json.JsonConverter"
CONVERTERS = [
    JSON,
    "io.confluent.connect.avro.AvroConverter",
    "io.confluent.connect.json.JsonSchemaConverter",
    "io.confluent.connect.protobuf.ProtobufConverter",
]
NUMERIC = struct_of([("scale", DataType("int32")), ("value", DataType("bytes"))], name=VARIABLE_SCALE_DECIMAL)


def semantic(kind, name):
    return DataType(kind, name=TIME + name, version=1)


COLUMNS = {
    "bio": (DataType("string", optional=True), "long", "long"),
    "price": (DataType("decimal", scale=2), Decimal("19.99"), "19.99"),
    "ratio": (replace(NUMERIC, version=1), {"scale": 12, "value": b"\xff"}, "-0.000000000001"),
    "weight": (DataType("float64"), float("inf"), "inf"),
    "photo": (DataType("bytes"), b"\xff", "\\xFF"),
    "born": (semantic("int32", "Date"), -1, "1969-12-31"),
    "created": (DataType("timestamp"), 1, "1970-01-01 00:00:00.001+00"),
    "seen": (semantic("int64", "NanoTimestamp"), 1001, "1970-01-01 00:00:00.000001001"),
    "ends": (semantic("int64", "MicroTimestamp"), INFINITE_TIMESTAMP, "infinity"),
    "starts": (semantic("string", "ZonedTimestamp"), "-infinity", "-infinity"),
    "paid": (semantic("string", "ZonedTimestamp"), "2025-01-01T01:00:00.5+01:00", "2025-01-01 00:00:00.5+00"),
    "sent": (replace(semantic("string", "ZonedTimestamp"), optional=True), None, None),
    "due": (semantic("string", "IsoDate"), "2025-01-01Z", "2025-01-01"),
    "opens": (semantic("string", "ZonedTime"), "00:30:00+01:00", "23:30:00"),
}
ROW = struct_of([(name, kind) for name, (kind, _, _) in COLUMNS.items()], name="shop.Value", optional=True)
SOURCE = struct_of([("lsn", DataType("int64"))], name="shop.Source")
ENVELOPE = struct_of(
    [("before", ROW), ("after", ROW), ("source", SOURCE), ("op", DataType("string"))], name="shop.Envelope"
)
KEY = struct_of([("id", DataType("int32"))], name="shop.Key")


@pytest.mark.parametrize("name", [*CONVERTERS, "schemaless"])
def test_events_become_rows(registry_url, name):
    topic = names.unique("shop")
    config = (
        {"c": name, "c.schema.registry.url": registry_url}
        if name in CONVERTERS
        else {"c": JSON, "c.schemas.enable": "false"}
    )
    key = ConverterConfig(config, "c", is_key=True).converter().to_bytes(topic, {"id": 1}, KEY)
    converter = ConverterConfig(config, "c").converter()
    row = {column: value for column, (_, value, _) in COLUMNS.items()}
    changes = [
        ("c", None, row),
        ("u", None, row | {"bio": "__debezium_unavailable_value"}),
        ("d", row, None),
        ("t", None, None),
    ]
    records = [Sent(None, key)]
    for lsn, (op, before, after) in enumerate(changes, 1):
        event = {"before": before, "after": after, "source": {"lsn": lsn}, "op": op}
        records.append(Sent(converter.to_bytes(topic, event, ENVELOPE), None if op == "t" else key))

    table = Table(records, RegistryClient(registry_url), topic=topic, sampled=1, latest=True)

    assert (list(table.types), table.bad) == (["_key", *COLUMNS], {})
    assert table.texts("_key.id") == ["1", "1", "1", "1", None]
    assert table.decoded.deleted.to_pylist() == [True, False, False, True, False]
    assert table.decoded.truncated.to_pylist() == [False, False, False, False, True]
    assert table.decoded.position.to_pylist() == [None, 1, 2, 3, 4]
    assert table.decoded.unavailable == {"bio": pa.array([False, False, True, False, False])}
    if name in CONVERTERS:
        assert [table.texts(column)[1] for column in COLUMNS] == [text for _, _, text in COLUMNS.values()]


def test_a_bad_event_hides_the_row_of_its_key():
    def event(op, after, file, position):
        return json.dumps({"op": op, "after": after, "source": {"file": file, "pos": position}}).encode()

    records = [
        Sent(event("c", {"a": "1"}, "binlog.000009", 900), b'{"x":1,"y":2}'),
        Sent(event("u", None, "binlog.000010", 4), b'{"y": 2, "x": 1}'),
        Sent(event("m", {"a": "3"}, "binlog.000010", 5)),
    ]
    table = Table(records, latest=True, declared={"a": pa.int32()})
    assert (table.values("a"), table.decoded.deleted.to_pylist(), list(table.bad)) == ([1, None], [False, True], [1, 2])
    assert len(table.decoded.identity.unique()) == 1
    first, second = table.decoded.position.to_pylist()
    assert first < second


def test_the_schemas_of_envelopes_are_merged_and_checked():
    def envelope(payload, *fields):
        return json.dumps({"schema": {"type": "struct", "fields": fields}, "payload": payload})

    price = {
        "field": "p",
        "type": "bytes",
        "name": "org.apache.kafka.connect.data.Decimal",
        "parameters": {"scale": "2"},
    }
    unit = {"field": "u", "type": "string", "optional": True, "default": "EUR"}
    good = [envelope({"p": "AQ=="}, price), envelope({"p": 2.5, "u": None}, price, unit)]
    table = Table([*good, envelope({"p": "19.99"}, price), envelope({"x": 1}, price), '{"p": 1}'], sampled=1)
    assert table.sql("SELECT p, u FROM records") == [(Decimal("0.01"), "EUR"), (Decimal("2.5"), None)]
    assert list(table.bad) == [2, 3, 4]


def test_an_envelope_that_the_sample_missed_is_not_taken_for_the_newest():
    def envelope(name):
        fields = [{"field": name, "type": "int32", "default": 9}]
        return json.dumps({"schema": {"type": "struct", "fields": fields}, "payload": {name: 1}})

    records = batches([envelope("dropped"), envelope("added")], size=1)
    decoder = TopicDecoder.infer("orders", records[1:], None).widened(records)
    columns = decoder.decode(records, ["dropped", "added"], pytest.fail).columns
    assert pa.table(columns).to_pydict() == {"dropped": [1, None], "added": [9, 1]}
