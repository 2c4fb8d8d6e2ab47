"""The converters with registered schemas, read by Confluent's deserializers and by the converters themselves."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import pytest

from harness import names
from harness.connect_oracle.change_events import ENVELOPE, change_event
from harness.converters import converter_of
from ottla.connect.api import ConfigError, Converter, Default, PermanentError, SinkRecord
from ottla.connect.connectors.files.sink import FileSink
from ottla.connect.transforms.parts import field_type
from ottla.formats import AvroSerializer, RegistryClient
from ottla.formats.avro import declared_avro
from ottla.formats.framing import frame
from ottla.formats.proto.known import FOLDER
from ottla.formats.registry_client import RegistryClientError
from ottla.formats.types.model import DataType, array_of, map_of, struct_of
from ottla.services.errors import ErrorClass, classify
from ottla.testing import KafkaBroker

# Their client closes its connections when it is collected.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")

ORDERS = struct_of(
    [
        ("small", DataType("int8")),
        ("price", DataType("decimal", precision=30, scale=2)),
        ("day", DataType("date")),
        ("clock", DataType("time")),
        ("at", DataType("timestamp")),
        ("note", DataType("string", optional=True)),
        ("lines", array_of(struct_of([("raw", DataType("bytes"))]))),
        ("stock", map_of(DataType("string"), DataType("int64"))),
    ],
    name="io.confluent.shop.Order",
)
AT = datetime(1969, 12, 31, 23, 59, 59, 999_000, UTC)
ORDER = {
    "small": -128,
    "price": Decimal("-12.34"),
    "day": date(1970, 1, 3),
    "clock": time(1, 2, 3, 4000),
    "at": AT,
    "note": None,
    "lines": [{"raw": b"\xff"}],
    "stock": {"tea": 2**63 - 1},
}


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with KafkaBroker() as broker:
        yield broker.schema_registry_url


def converter(url: str, name: str, **settings: str) -> Converter:
    own = {"schema.registry.url": url} | {key.replace("_", "."): value for key, value in settings.items()}
    return converter_of(name, own)


def sunk(value: Any, path: Path) -> Any:
    """Return the JSON that FileStreamSink writes for a value."""
    sink = FileSink(path)
    sink.put([SinkRecord(topic="t", partition=0, offset=0, timestamp_ms=0, key=None, value=value)])
    sink.close()
    return json.loads(path.read_bytes())


@pytest.mark.parametrize(
    ("name", "settings", "note"),
    [
        ("io.confluent.connect.avro.AvroConverter", {}, None),
        ("io.confluent.connect.json.JsonSchemaConverter", {}, None),
        ("JsonSchemaConverter", {"decimal_format": "numeric"}, None),
        ("io.confluent.connect.protobuf.ProtobufConverter", {}, ""),
        ("ProtobufConverter", {"optional_for_nullables": "true"}, None),
        ("ProtobufConverter", {"wrapper_for_nullables": "true"}, None),
    ],
)
def test_a_sink_reads_what_a_source_wrote(url: str, name: str, settings: dict[str, str], note: str | None) -> None:
    for schema, value, read in [(ORDERS, ORDER, ORDER | {"note": note}), (DataType("string"), "ä", "ä")]:
        topic = names.unique("orders")
        written = converter(url, name, **settings).to_bytes(topic, value, schema)
        assert converter(url, name).from_bytes(topic, written)[0] == read


def test_confluent_reads_avro(url: str) -> None:
    theirs = pytest.importorskip("confluent_kafka.schema_registry")
    from confluent_kafka.schema_registry.avro import AvroDeserializer

    written = converter(url, "AvroConverter").to_bytes(names.unique("orders"), ORDER, ORDERS)
    with theirs.SchemaRegistryClient({"url": url}) as client:
        assert AvroDeserializer(client)(written, None) == ORDER


def test_confluent_reads_and_validates_json(url: str) -> None:
    theirs = pytest.importorskip("confluent_kafka.schema_registry")
    from confluent_kafka.schema_registry.json_schema import JSONDeserializer
    from confluent_kafka.serialization import SerializationContext

    topic = names.unique("orders")
    written = converter(url, "JsonSchemaConverter", decimal_format="NUMERIC").to_bytes(topic, ORDER, ORDERS)
    with theirs.SchemaRegistryClient({"url": url}) as client:
        read = JSONDeserializer(None, schema_registry_client=client)(written, SerializationContext(topic, "value"))
    assert read == ORDER | {"price": -12.34, "day": 2, "clock": 3_723_004, "at": -1, "lines": [{"raw": "/w=="}]}


def test_confluent_reads_protobuf_with_the_class_that_protoc_generates(url: str) -> None:
    pytest.importorskip("grpc_tools")
    pytest.importorskip("confluent_kafka")
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
    from google.protobuf import descriptor_pool, message_factory

    from harness.proto_classes import compiled

    topic, pool = names.unique("orders"), descriptor_pool.DescriptorPool()
    written = converter(url, "ProtobufConverter").to_bytes(topic, ORDER, ORDERS)
    text = RegistryClient(url).latest(f"{topic}-value").text
    for file in compiled({"order.proto": text}, f"-I{FOLDER}", "--include_imports").file:
        pool.Add(file)
    order_class = message_factory.GetMessageClass(pool.FindMessageTypeByName("io.confluent.shop.Order"))
    order = ProtobufDeserializer(order_class, {"use.deprecated.format": False})(written, None)
    assert (order.small, order.price.value, order.price.scale, order.at.ToDatetime(UTC)) == (-128, b"\xfb\x2e", 2, AT)
    assert (order.day.day, order.clock.minutes, order.clock.nanos, order.lines[0].raw) == (3, 2, 4_000_000, b"\xff")
    assert [(entry.key, entry.value) for entry in order.stock] == [("tea", 2**63 - 1)]


def test_the_file_sink_names_a_record_that_its_fields_do_not_identify(url: str, tmp_path: Path) -> None:
    events = [{"type": "record", "name": name, "fields": [{"name": "id", "type": "int"}]} for name in ("Paid", "Lost")]
    topic = names.unique("events")
    written = AvroSerializer(url, json.dumps(events), subject=f"{topic}-value")(("Lost", {"id": 1}))
    assert sunk(converter(url, "AvroConverter").from_bytes(topic, written)[0], tmp_path / "out") == {"Lost": {"id": 1}}


def test_the_file_sink_keeps_nan_and_keys_that_are_not_strings(tmp_path: Path) -> None:
    envelopes, schema = converter_of("JsonConverter"), map_of(DataType("int32"), DataType("float64"))
    value = envelopes.from_bytes("t", envelopes.to_bytes("t", {1: float("nan")}, schema))[0]
    assert sunk(value, tmp_path / "out") == [[1, "NaN"]]


@pytest.mark.parametrize(("setting", "read"), [({}, None), ({"replace.null.with.default": "true"}, 7)])
def test_a_default_replaces_null_on_request(setting: dict[str, str], read: int | None) -> None:
    envelope = b'{"schema": {"type": "int32", "optional": true, "default": 7}, "payload": null}'
    assert converter_of("JsonConverter", setting).from_bytes("t", envelope)[0] == read


USER = struct_of([("id", DataType("int32")), ("name", DataType("string", optional=True))], name="shop.User")
REGISTERED = {
    "AvroConverter": (
        "AVRO",
        """{"type": "record", "name": "Own",
            "fields": [{"name": "name", "type": "string"}, {"name": "id", "type": "long"}]}""",
    ),
    "JsonSchemaConverter": (
        "JSON",
        '{"title": "Own", "type": "object", "properties": {"id": {"type": "integer"}, "name": {"type": "string"}}}',
    ),
    "ProtobufConverter": ("PROTOBUF", 'syntax = "proto3"; message Own { string name = 7; int64 id = 9; }'),
}


@pytest.mark.parametrize("name", REGISTERED)
@pytest.mark.parametrize("by_id", [False, True])
def test_a_value_is_written_with_a_schema_that_was_registered_elsewhere(url: str, name: str, by_id: bool) -> None:
    topic, (kind, text) = names.unique("users"), REGISTERED[name]
    number = RegistryClient(url).register(f"{topic}-value", text, kind)
    choice = {"use_schema_id": str(number)} if by_id else {"use_latest_version": "true"}
    writer = converter(url, name, auto_register_schemas="false", **choice)
    written = writer.to_bytes(topic, {"id": 1, "name": "a"}, USER)
    assert (written or b"")[1:5] == number.to_bytes(4)
    assert writer.from_bytes(topic, written)[0] == {"id": 1, "name": "a"}
    with pytest.raises(ValueError, match="name"):
        writer.to_bytes(topic, {"id": 1, "name": 5}, USER)


@pytest.mark.parametrize("choice", [{}, {"use_latest_version": "true"}, {"use_schema_id": "99999"}])
def test_a_schema_that_is_not_registered_is_no_fault_of_the_record(url: str, choice: dict[str, str]) -> None:
    writer = converter(url, "AvroConverter", auto_register_schemas="false", **choice)
    with pytest.raises((RegistryClientError, PermanentError)) as raised:
        writer.to_bytes(names.unique("users"), {"id": 1, "name": None}, USER)
    assert classify(raised.value) is ErrorClass.FATAL


@pytest.mark.parametrize(("strategy", "subject"), [("Record", "shop.User"), ("TopicRecord", "users-shop.User")])
def test_the_subject_follows_its_strategy(url: str, strategy: str, subject: str) -> None:
    class_name = f"io.confluent.kafka.serializers.subject.{strategy}NameStrategy"
    writer = converter(url, "AvroConverter", value_subject_name_strategy=class_name, connect_meta_data="false")
    written = writer.to_bytes("users", {"id": 1, "name": None}, USER)
    assert "connect.name" not in RegistryClient(url).latest(subject).text
    assert writer.from_bytes("users", written)[0] == {"id": 1, "name": None}


@pytest.mark.parametrize("name", ["AvroConverter", "ProtobufConverter"])
def test_invalid_names_are_scrubbed_and_nulls_replaced_on_request(url: str, name: str) -> None:
    unit = DataType("string", optional=True, default=Default("kg"))
    schema = struct_of([("1st line", array_of(struct_of([("unit$", unit)], name="a.B")))], name="my-db.Value")
    writer, topic = (
        converter(url, name, scrub_invalid_names="true", ignore_default_for_nullables="false"),
        names.unique("t"),
    )
    value, read_schema = writer.from_bytes(topic, writer.to_bytes(topic, {"1st line": [{"unit$": None}]}, schema))
    assert (value, read_schema and read_schema.name) == ({"x1st_line": [{"unit_24": "kg"}]}, "my_db.Value")


@pytest.mark.parametrize(
    ("name", "settings"),
    [("AvroConverter", {}), ("JsonSchemaConverter", {}), ("ProtobufConverter", {"optional_for_nullables": "true"})],
)
def test_a_change_event_keeps_its_semantic_types(url: str, name: str, settings: dict[str, str]) -> None:
    event, topic, both = change_event(Random(0), "u"), names.unique("t"), converter(url, name, **settings)
    value, schema = both.from_bytes(topic, both.to_bytes(topic, event.value, event.value_schema))
    assert value == event.value
    assert schema is not None
    assert schema.name == ENVELOPE.name
    for part in ("after", "source"):
        assert described(field_type(schema, part)) == described(field_type(ENVELOPE, part))


def described(struct: DataType) -> list[tuple[Any, ...]]:
    types = {field.name: field.type for field in struct.fields}
    return [(name, part.kind, part.name, part.default, part.scale, part.parameters) for name, part in types.items()]


def test_avro_reads_a_map_whose_keys_are_not_strings_as_a_map(url: str) -> None:
    avro, schema, topic = (
        converter(url, "AvroConverter"),
        map_of(DataType("int32"), DataType("string")),
        names.unique("t"),
    )
    assert avro.from_bytes(topic, avro.to_bytes(topic, {1: "a"}, schema)) == ({1: "a"}, schema)


def test_apicurios_converter_needs_confluents_wire_format(url: str) -> None:
    name, topic = "io.apicurio.registry.utils.converter.AvroConverter", names.unique("t")
    settings = {"apicurio.registry.url": url, "apicurio.registry.auto-register": "true"}
    with pytest.raises(ConfigError, match="as-confluent: Apicurio's own wire format is not supported"):
        converter_of(name, settings)
    written = converter_of(name, settings | {"apicurio.registry.as-confluent": "true"}).to_bytes(topic, ORDER, ORDERS)
    assert converter(url, "AvroConverter").from_bytes(topic, written)[0] == ORDER


@pytest.mark.parametrize(("record", "field"), [("my-db.Value", "id"), ("db.Value", "first name")])
def test_a_name_that_avro_rejects_has_a_remedy(url: str, record: str, field: str) -> None:
    schema, topic = struct_of([(field, DataType("int32"))], name=record), f"names-{record}"
    with pytest.raises(PermanentError, match=r"is not a valid name.*value\.converter\.scrub\.invalid\.names=true"):
        converter(url, "AvroConverter").to_bytes(topic, {field: 1}, schema)
    assert converter(url, "AvroConverter", scrub_invalid_names="true").to_bytes(topic, {field: 1}, schema)


@pytest.mark.parametrize("is_unwrapped", [False, True])
def test_change_events_stay_compatible_when_columns_become_required(
    url: str, caplog: pytest.LogCaptureFixture, is_unwrapped: bool
) -> None:
    topic = names.unique("shop")
    avro = converter(url, "AvroConverter")

    def round_trip(row: dict[str, Any], **columns: DataType) -> Any:
        schema = struct_of([("id", DataType("int32")), *columns.items()], name="shop.t.Value", optional=True)
        if is_unwrapped:
            return avro.from_bytes(topic, avro.to_bytes(topic, row, schema))[0]
        envelope = struct_of([("before", schema), ("after", schema)], name="shop.t.Envelope")
        return avro.from_bytes(topic, avro.to_bytes(topic, {"before": None, "after": row}, envelope))[0]["after"]

    text = DataType("string")
    assert round_trip({"id": 1, "a": None}, a=DataType("string", optional=True)) == {"id": 1, "a": None}
    assert round_trip({"id": 1, "a": "x"}, a=text) == {"id": 1, "a": "x"}
    assert round_trip({"id": 1, "a": "x", "b": "y"}, a=text, b=text) == {"id": 1, "a": "x", "b": "y"}
    assert "only with optional columns" in caplog.text
    with pytest.raises(PermanentError, match=f"ottla schema config {topic}-value --set NONE") as raised:
        round_trip({"id": 1, "a": 5}, a=DataType("int32"))
    assert str(raised.value).startswith("the column a of shop.t has changed from STRING to INTEGER, ")


def event(name: str, *optional: str, **attributes: Any) -> dict[str, Any]:
    fields = [{"name": field, "type": "int", "default": 0} for field in optional]
    return {"type": "record", "name": name, "fields": [{"name": "n", "type": "int"}, *fields], **attributes}


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        pytest.param(
            [[event("A"), event("B", "x")]], [{"n": 1}, {"n": 1, "x": 0}], id="different fields need no names"
        ),
        pytest.param(
            [[event("A"), event("B")], [event("A"), event("B", "x")], [event("A", "y"), event("B", "x")]],
            [{"A": {"n": 1, "y": 0}}, {"B": {"n": 1, "x": 0}}],
            id="the fields diverge",
        ),
        pytest.param(
            [[event("A"), event("B")], [event("A"), event("B"), event("C")]],
            [{"A": {"n": 1}}, {"B": {"n": 1}}, {"C": {"n": 1}}],
            id="a record joins named ones",
        ),
        pytest.param(
            [[event("A"), event("B", "x")], [event("A"), event("B", "x"), event("C")]],
            [{"n": 1}, {"n": 1, "x": 0}, {"C": {"n": 1}}],
            id="a new record has the fields of an old one",
        ),
        pytest.param(
            [event("A"), [event("A"), event("B")]], [{"n": 1}, {"B": {"n": 1}}], id="a record becomes a union"
        ),
        pytest.param(
            [[event("A"), event("B", "x")], [event("A", "x"), event("B", "x")]],
            [{"_type": "A", "n": 1, "x": 0}, {"_type": "B", "n": 1, "x": 0}],
            id="the fields become the same",
        ),
        pytest.param(
            [[event("A"), event("B", "x")], [event("A", "x"), event("B", "x", "y")]],
            [{"_type": "A", "n": 1, "x": 0}, {"n": 1, "x": 0, "y": 0}],
            id="a record gets the former fields of another",
        ),
        pytest.param(
            [[event("A"), event("B", "_type")], [event("A", "_type"), event("B", "_type")]],
            [{"_type_": "A", "n": 1, "_type": 0}, {"_type_": "B", "n": 1, "_type": 0}],
            id="a field is named _type",
        ),
        pytest.param(
            [[event("A"), event("B")], [event("A"), event("C", "x", aliases=["B"])]],
            [{"A": {"n": 1}}, {"C": {"n": 1, "x": 0}}],
            id="a record is renamed",
        ),
    ],
)
def test_a_record_of_a_union_keeps_its_shape_in_later_versions(
    url: str, versions: list[Any], expected: list[Any]
) -> None:
    topic = names.unique("events")
    registry = RegistryClient(url)
    ids = [registry.register(f"{topic}-value", json.dumps(version), "AVRO") for version in versions]
    avro = converter(url, "AvroConverter")
    encode = declared_avro(json.dumps(versions[-1]), {}).encode
    records = [frame(ids[-1], encode((branch["name"], {"n": 1}))) for branch in versions[-1]]
    assert [avro.from_bytes(topic, record)[0] for record in records] == expected
