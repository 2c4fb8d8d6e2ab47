"""Columns and writer schemas from a real registry, beside Confluent's serializers."""

import json
from collections.abc import Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest
from msgspec.structs import replace

from harness import names
from harness.processes import free_port
from harness.sql_columns import EVERY_TYPE, ROW, columns_of, create_source
from ottla.formats.detection.detector import Sampled
from ottla.formats.registry_client import Reference, RegistryClient
from ottla.formats.serdes import Serde
from ottla.services.errors import is_bad_record, is_retriable
from ottla.sql.errors import SqlError
from ottla.sql.formats.samples import Sample
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import key_serde, value_serde, writer_schemas
from ottla.sql.metastore.inference import check_given_schemas, infer_columns
from ottla.sql.metastore.options import source_relation
from ottla.sql.plan.relation import Relation
from ottla.testing import KafkaBroker


def record(name: str, **fields: Any) -> str:
    declared = [
        {"name": field} | (kind if isinstance(kind, dict) else {"type": kind}) for field, kind in fields.items()
    ]
    return json.dumps({"type": "record", "name": name, "fields": declared})


PAGE = record("Page", page="string", views={"type": "int", "default": 5})
PROTO = """syntax = "proto3"; package shop;
message Other { bool b = 1; }
message Order {
  uint32 id = 1; oneof payment { string card = 2; int32 cash = 3; } map<int32, float> m = 4; Order next = 5;
}
"""


class Topic:
    """A topic's subjects, and the statements about it."""

    def __init__(self, url: str) -> None:
        self.name = names.unique("inferred").replace("-", "_")  # Also valid as the name of a column.
        self.url = url
        self.client = RegistryClient(url)
        self.schemas = Schemas(RegistryClient(url))

    async def create(self, options: str, columns: str = "") -> Relation:
        declared = f"({columns})" if columns else ""
        statement = create_source(f"CREATE STREAM s {declared} WITH (KAFKA_TOPIC='{self.name}', {options})")
        return source_relation(statement, await infer_columns(statement, self.schemas, {}), {})

    async def writer(self, relation: Relation) -> Serde:
        for schema in writer_schemas(relation):
            await self.schemas.fetch(schema)
        return value_serde(relation.value_columns, relation.value_format, self.name, self.schemas)

    async def read(self, relation: Relation, data: bytes) -> list[Any]:
        await self.schemas.fetch_for(self.name, "value", [data, None])
        return list(
            value_serde(relation.value_columns, relation.value_format, self.name, self.schemas).deserialize(data)
        )


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with KafkaBroker() as broker:
        yield broker.schema_registry_url


@pytest.fixture
def topic(url: str) -> Topic:
    return Topic(url)


async def test_avro_columns_are_inferred_and_written_with_the_same_schema(topic: Topic) -> None:
    schema = record(
        "Order",
        price={"type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}},
        micros={"type": {"type": "long", "logicalType": "timestamp-micros"}},
        state={"type": {"type": "enum", "name": "State", "symbols": ["NEW"]}},
        either=["null", "long", "string"],
        tags={"type": {"type": "map", "values": "float"}},
        parent=["null", "Order"],
    )
    number = topic.client.register(f"{topic.name}-value", schema)
    relation = await topic.create("VALUE_FORMAT='AVRO'", "k INT KEY")
    assert relation.columns == columns_of(
        "k INT KEY, price DECIMAL(4, 2), micros BIGINT, state STRING, either STRUCT<long BIGINT, string STRING>, "
        "tags MAP<STRING, DOUBLE>"
    )
    row = [Decimal("-1.50"), 2**62 + 1, "NEW", {"LONG": None, "STRING": "x"}, {"a": 0.5}]
    assert await topic.read(relation, (await topic.writer(relation)).serialize(row)) == row
    assert topic.client.latest(f"{topic.name}-value").id == number


async def test_a_protobuf_message_is_chosen_by_name(topic: Topic) -> None:
    for part in ("key", "value"):
        topic.client.register(f"{topic.name}-{part}", PROTO, "PROTOBUF")
    relation = await topic.create("FORMAT='PROTOBUF', VALUE_SCHEMA_FULL_NAME='shop.Order'")
    assert relation.columns == columns_of(
        "b BOOLEAN KEY, payment_0 STRUCT<card STRING, cash INT>, id BIGINT, m MAP<INT, DOUBLE>"
    )
    row = [{"CARD": None, "CASH": 0}, 2**32 - 1, {1: 0.5}]
    data = (await topic.writer(relation)).serialize(row)
    assert await topic.read(relation, data) == row
    assert await topic.read(replace(relation, columns=columns_of("cash INT")), data) == [0]


@pytest.mark.parametrize(
    ("indexes", "options", "first_column"),
    [
        ([b"\2\2", b"\2\2"], "", "PAYMENT_0"),
        ([b"\0", b"\2\2"], "", "B"),
        ([b"\2\2"], ", VALUE_SCHEMA_FULL_NAME='shop.Other'", "B"),
        ([b"\2\x10"], "", "B"),
        ([], "", "B"),
    ],
)
async def test_a_protobuf_message_is_chosen_by_the_records(
    topic: Topic, indexes: list[bytes], options: str, first_column: str
) -> None:
    number = topic.client.register(f"{topic.name}-value", PROTO, "PROTOBUF")

    async def sample(_: str) -> Sample:
        return {"key": [], "value": [Sampled(b"\0" + number.to_bytes(4) + index) for index in indexes]}

    statement = create_source(f"CREATE STREAM s WITH (KAFKA_TOPIC='{topic.name}', VALUE_FORMAT='PROTOBUF'{options})")
    relation = source_relation(statement, await infer_columns(statement, topic.schemas, {}, sample), {})
    assert relation.value_columns[0].name == first_column


@pytest.mark.parametrize("name", ["AVRO", "JSON_SR", "PROTOBUF"])
async def test_the_schema_of_declared_columns_gives_these_columns(topic: Topic, name: str) -> None:
    declared = await topic.create(f"VALUE_FORMAT='{name}'", EVERY_TYPE)
    data = (await topic.writer(declared)).serialize(ROW)
    inferred = await topic.create(f"VALUE_FORMAT='{name}'")
    assert inferred.columns == declared.columns
    assert (await topic.writer(inferred)).serialize(ROW) == data


async def test_json_schema_columns(topic: Topic) -> None:
    properties = {"id": {"type": "integer"}, "day": {"type": "string", "format": "date"}, "anything": {}}
    schema = {"type": "object", "properties": properties, "required": ["id"]}
    topic.client.register(f"{topic.name}-value", json.dumps(schema), "JSON")
    relation = await topic.create("VALUE_FORMAT='JSON_SR'")
    assert relation.columns == columns_of("id BIGINT, day STRING")
    assert (await topic.writer(relation)).serialize([1, None])[5:] == b'{"id":1}'


async def test_a_key_and_an_unwrapped_value_are_one_column(topic: Topic) -> None:
    topic.client.register(f"{topic.name}-key", PAGE)
    topic.client.register(f"{topic.name}-value", '"long"')
    with pytest.raises(SqlError, match="set WRAP_SINGLE_VALUE=false"):
        await topic.create("FORMAT='AVRO'")
    relation = await topic.create("FORMAT='AVRO', WRAP_SINGLE_VALUE=false")
    assert relation.columns == columns_of("rowkey STRUCT<page STRING, views INT> KEY, rowval BIGINT")
    await topic.writer(relation)
    key = [{"PAGE": "a", "VIEWS": 1}]
    data = key_serde(relation.key_columns, relation.key_format, topic.name, topic.schemas).serialize(key)
    others = Schemas(topic.client)
    await others.fetch_for(topic.name, "key", [data])
    assert key_serde(relation.key_columns, relation.key_format, topic.name, others).deserialize(data) == key


async def test_a_schema_id_keeps_the_case_and_is_copied_with_its_references(topic: Topic) -> None:
    topic.client.register(f"{topic.name}-page", PAGE)
    references = [Reference("Page", f"{topic.name}-page", 1)]
    number = topic.client.register(names.unique("inferred"), record("Visit", seen="Page"), references=references)
    relation = await topic.create(f"VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={number}")
    assert relation.columns == columns_of("`seen` STRUCT<`page` STRING, `views` INT>")
    writer = await topic.writer(relation)
    assert topic.client.latest(f"{topic.name}-value").id == number
    assert await topic.read(relation, writer.serialize([{"page": "a", "views": None}])) == [{"page": "a", "views": 5}]
    with pytest.raises(ValueError, match="field page of the schema cannot be null"):
        writer.serialize([{"page": None, "views": 1}])


@pytest.mark.parametrize(
    ("columns", "reason"),
    [
        ("page INT", "PAGE: it is INTEGER, but the schema has STRING"),
        ("page STRING, other INT", "no field for OTHER"),
        ("views INT", "no column for the required field page"),
    ],
)
async def test_the_columns_of_a_query_must_match_a_given_schema(topic: Topic, columns: str, reason: str) -> None:
    relation = await topic.create(
        f"VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={topic.client.register(names.unique('inferred'), PAGE)}"
    )
    await check_given_schemas(replace(relation, columns=columns_of("page STRING")), topic.schemas)
    with pytest.raises(SqlError, match=reason) as raised:
        await check_given_schemas(replace(relation, columns=columns_of(columns)), topic.schemas)
    assert not is_bad_record(raised.value)


@pytest.mark.parametrize(
    ("options", "columns", "reason"),
    [
        ("FORMAT='AVRO'", "v INT", "has no subject .*-key.* KEY_FORMAT='NONE'"),
        ("VALUE_FORMAT='PROTOBUF'", "", "is of type AVRO, but the value format is PROTOBUF"),
        ("VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=999999", "", "the registry has no schema 999999"),
        ("VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID=1", "v INT", "cannot be declared"),
        ("VALUE_FORMAT='AVRO'", "", "two fields are named A"),
    ],
)
async def test_inference_fails_with_its_cause(topic: Topic, options: str, columns: str, reason: str) -> None:
    topic.client.register(f"{topic.name}-value", record("Twins", a="int", A="int"))
    with pytest.raises(SqlError, match=reason):
        await topic.create(options, columns)


async def test_a_deleted_schema_is_registered_again(topic: Topic) -> None:
    relation = await topic.create("VALUE_FORMAT='AVRO'", f"{topic.name} INT")
    await topic.writer(relation)
    for query in ("", "?permanent=true"):
        topic.client.ask("DELETE", f"/subjects/{topic.name}-value{query}")
    assert await Topic(topic.url).read(relation, (await topic.writer(relation)).serialize([1])) == [1]


async def test_an_outage_is_retriable() -> None:
    schemas = Schemas(RegistryClient(f"http://127.0.0.1:{free_port()}", {"max.retries": 0}))
    for request in (schemas.find("s-value", None), schemas.fetch_for("s", "key", [b"\0\0\0\0\1"])):
        with pytest.raises(SqlError) as raised:
            await request
        assert is_retriable(raised.value)


@pytest.mark.parametrize(("module", "prefix", "name"), [("avro", "Avro", "AVRO"), ("json_schema", "JSON", "JSON_SR")])
async def test_confluents_serializers_agree(topic: Topic, module: str, prefix: str, name: str) -> None:
    theirs = pytest.importorskip(f"confluent_kafka.schema_registry.{module}")
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.serialization import SerializationContext

    relation = await topic.create(f"VALUE_FORMAT='{name}'", "l BIGINT, n DECIMAL(3, 2), d DATE, t TIMESTAMP")
    row = [-(2**63), Decimal("-1.25"), -1, -1]
    expected: dict[str, Any] = dict(zip("LNDT", [row[0], -1.25, -1, -1], strict=True))
    if name == "AVRO":
        expected |= {"N": row[1], "D": date(1969, 12, 31), "T": datetime(1969, 12, 31, 23, 59, 59, 999_000, UTC)}
    data, context = (await topic.writer(relation)).serialize(row), SerializationContext(topic.name, "value")
    text = topic.client.latest(f"{topic.name}-value").text
    with SchemaRegistryClient({"url": topic.url}) as client:
        settings = {"schema_registry_client": client, "schema_str": text}
        assert getattr(theirs, f"{prefix}Deserializer")(**settings)(data, context) == expected
        assert await topic.read(relation, getattr(theirs, f"{prefix}Serializer")(**settings)(expected, context)) == row


async def test_confluents_protobuf_serializer_agrees(topic: Topic) -> None:
    theirs = pytest.importorskip("confluent_kafka.schema_registry.protobuf")
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.serialization import SerializationContext

    from harness.proto_classes import Order

    order = Order(id=-(2**31), lines={"tea": {"amount": 2}}, paid={"at": {"seconds": -1}})
    context = SerializationContext(topic.name, "value")
    with SchemaRegistryClient({"url": topic.url}) as client:
        data = theirs.ProtobufSerializer(Order, client)(order, context)
    relation = await topic.create("VALUE_FORMAT='PROTOBUF'")
    row = await topic.read(relation, data)
    assert row == [-(2**31), {"tea": {"AMOUNT": 2}}, {"AT": -1000, "CASH": False}, None]
    assert theirs.ProtobufDeserializer(Order)((await topic.writer(relation)).serialize(row), context) == order


async def test_a_protobuf_wrapper_is_one_column(topic: Topic) -> None:
    wrapper = 'syntax = "proto3"; package google.protobuf; message StringValue { string value = 1; }'
    for part in ("key", "value"):
        topic.client.register(f"{topic.name}-{part}", wrapper, "PROTOBUF")
    keyed = await topic.create("KEY_FORMAT='PROTOBUF', VALUE_FORMAT='JSON'", "n INT")
    assert keyed.columns == columns_of("value STRING KEY, n INT")
    relation = await topic.create("VALUE_FORMAT='PROTOBUF'")
    data = (await topic.writer(relation)).serialize(["tea"])
    assert data.endswith(b"\x0a\x03tea")
    assert await topic.read(relation, data) == ["tea"]
