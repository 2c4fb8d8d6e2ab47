"""Schema validation in the broker, with a working registry: what it accepts, and how it names what it rejects."""

import json
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any
from urllib.request import urlopen
from uuid import UUID

import pytest
from confluent_kafka import Producer
from confluent_kafka import schema_registry as confluent
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness import seeds
from harness.processes import free_port
from harness.proto_classes import Order, Payment
from harness.started import started
from harness.validated import KEYS, PAYLOADS, VALUES, Writer, batch, number, reasons, record
from ottla.client import KafkaError, NewTopic
from ottla.client.sync import Admin
from ottla.connect.connectors.mirror.flow import Flow
from ottla.connect.connectors.mirror.remote_topics import RemoteTopics
from ottla.connect.connectors.mirror.settings import SETTINGS as MIRROR_SETTINGS
from ottla.formats import RegistryClient
from ottla.formats.framing import frame, header_value
from ottla.records.batch import Codec
from ottla.records.reader import Record
from ottla.testing import KafkaBroker
from ottla.wire.errors import ErrorCode

STRATEGY = "confluent.value.subject.name.strategy"
PACKAGE = "io.confluent.kafka.serializers.subject"
STRATEGIES = {
    "TopicNameStrategy": confluent.topic_subject_name_strategy,
    "RecordNameStrategy": confluent.record_subject_name_strategy,
    "TopicRecordNameStrategy": confluent.topic_record_subject_name_strategy,
}
AVRO_PRICE = {"type": "record", "name": "Price", "fields": [{"name": "cents", "type": "long"}]}
AVRO_SALE = {"type": "record", "name": "Sale", "fields": [{"name": "price", "type": "Price"}]}
JSON_PRICE = {"type": "object", "properties": {"cents": {"type": "integer"}}}
JSON_SALE = {"title": "JsonSale", "type": "object", "properties": {"price": {"$ref": "price.json"}}}
PATIENT = {"ottla.schema.registry.max.wait.ms": "60000", "ottla.schema.registry.timeout.ms": "60000"}
SALE = {"price": {"cents": 1250}}


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker(config=PATIENT) as running:
        yield running


@pytest.fixture
def registry(broker: KafkaBroker) -> RegistryClient:
    return RegistryClient(broker.schema_registry_url)


@pytest.fixture
def writer(broker: KafkaBroker) -> Iterator[Writer]:
    with Writer(broker.bootstrap_servers) as connection:
        yield connection


@pytest.fixture(scope="module")
def their_registry(broker: KafkaBroker) -> Iterator[Any]:
    with confluent.SchemaRegistryClient({"url": broker.schema_registry_url}) as client:
        yield client


def serialized(client: Any, kind: str, topic: str, settings: dict[str, Any]) -> Record:
    """Return a record of Confluent's serializer, whose schema refers to another one."""
    headers: list[Any] = []
    context = SerializationContext(topic, MessageField.VALUE, headers)
    if kind == "PROTOBUF":
        order = Order(id=7, paid=Payment(cash=True), lines={"tea": Order.Line(amount=2)})
        return record(ProtobufSerializer(Order, client, settings)(order, context), headers)
    name, price, sale = ("Price", AVRO_PRICE, AVRO_SALE) if kind == "AVRO" else ("price.json", JSON_PRICE, JSON_SALE)
    client.register_schema(name, confluent.Schema(json.dumps(price), kind))
    schema = confluent.Schema(json.dumps(sale), kind, [confluent.SchemaReference(name, name, 1)])
    serializer: Any = AvroSerializer if kind == "AVRO" else JSONSerializer
    return record(serializer(schema_registry_client=client, schema_str=schema, conf=settings)(SALE, context), headers)


def deliver(producer: Producer, topic: str, sent: Record, partition: int = 0) -> int:
    codes = []
    producer.produce(
        topic,
        sent.value,
        partition=partition,
        headers=list(sent.headers),
        on_delivery=lambda error, _: codes.append(error.code() if error else 0),
    )
    assert producer.flush(90) == 0
    return codes[0]


def test_confluent_kafka_commits_the_transaction_after_a_rejected_one(broker: KafkaBroker, their_registry: Any) -> None:
    topic = broker.topic(config=PAYLOADS)
    good = serialized(their_registry, "AVRO", topic, {})
    producer = Producer(broker.client_config | {"transactional.id": topic, "retry.backoff.ms": "5"})
    producer.list_topics(topic, 90)
    producer.init_transactions(90)
    for _ in range(2):
        producer.begin_transaction()
        assert deliver(producer, topic, good._replace(value=b"junk")) == ErrorCode.INVALID_RECORD
        producer.abort_transaction(90)
        producer.begin_transaction()
        assert deliver(producer, topic, good) == 0
        producer.commit_transaction(90)


@pytest.mark.parametrize("in_header", [False, True])
@pytest.mark.parametrize("strategy", STRATEGIES)
@pytest.mark.parametrize("kind", ["AVRO", "JSON", "PROTOBUF"])
def test_records_of_confluents_serializers_pass_unless_they_are_damaged(
    broker: KafkaBroker, their_registry: Any, writer: Writer, *, kind: str, strategy: str, in_header: bool
) -> None:
    naming = {STRATEGY: f"{PACKAGE}.{strategy}"}
    topic = broker.topic(config=PAYLOADS | naming)
    settings: dict[str, Any] = {"subject.name.strategy": STRATEGIES[strategy]}
    if in_header:
        settings["schema.id.serializer"] = confluent.header_schema_id_serializer
    good = serialized(their_registry, kind, topic, settings)
    assert good.value is not None
    assert bool(good.headers) == in_header
    producer = Producer(broker.client_config | {"retries": "0", "linger.ms": "0"})
    assert deliver(producer, topic, good) == 0

    short = good._replace(value=good.value[:-1])
    long = good._replace(value=good.value + b"x1")
    assert deliver(producer, topic, long) == ErrorCode.INVALID_RECORD
    rejected = reasons(writer.write(topic, batch(good, short, None, long, codec=Codec.ZSTD)))
    assert list(rejected) == [1, 3]
    assert rejected[3].startswith("The value does not match schema ")
    assert writer.values(topic) == [good.value]

    elsewhere = writer.write(broker.topic(config=VALUES | naming), batch(long))
    assert elsewhere.error_code == (0 if strategy == "RecordNameStrategy" else ErrorCode.INVALID_RECORD)


def test_a_referenced_json_schema_is_enforced_and_the_log_does_not_quote_the_record(
    broker: KafkaBroker, their_registry: Any, writer: Writer, caplog: pytest.LogCaptureFixture
) -> None:
    topic = broker.topic(config=PAYLOADS)
    good = serialized(their_registry, "JSON", topic, {}).value or b""
    assert '/price/cents: "private"' in reasons(writer.write(topic, batch(good.replace(b"1250", b'"private"'))))[0]
    assert "does not match schema" in caplog.text
    assert "/properties/cents/type" in caplog.text
    assert "private" not in caplog.text


def test_each_protobuf_message_needs_its_own_subject(
    broker: KafkaBroker, registry: RegistryClient, writer: Writer
) -> None:
    topic = broker.topic(config=PAYLOADS | {STRATEGY: f"{PACKAGE}.TopicRecordNameStrategy"})
    text = 'syntax = "proto2"; package p; message A {} message B { required string name = 1; }'
    schema_id = registry.register(f"{topic}-p.B", text, "PROTOBUF")
    first, second, third = (frame(schema_id, indexes) for indexes in (b"\0", b"\2\2", b"\2\4"))
    rejected = reasons(writer.write(topic, batch(first, second + b"\n\1a", third)))
    assert list(rejected) == [0, 2]
    assert rejected[0].endswith(f"subject {topic}-p.A")
    assert "message index" in reasons(writer.write(topic, batch(frame(schema_id, b"\2\1"))))[0]
    assert list(reasons(writer.write(topic, batch(second, second + b"\n\1a", second + b"\n\1\xff")))) == [0, 2]


@pytest.mark.parametrize("mode", ["id", "payload"])
def test_exactly_the_valid_batches_of_a_random_pipeline_are_appended_in_order(
    broker: KafkaBroker, registry: RegistryClient, writer: Writer, mode: str
) -> None:
    rng = Random(seeds.seed())
    topic = broker.topic(config=KEYS | VALUES | {"ottla.schema.validation": mode, "compression.type": "uncompressed"})
    ids = {"key": registry.register(f"{topic}-key", '"int"'), "value": registry.register(f"{topic}-value", '"long"')}
    guids = {part: header_value(UUID(registry.schema(schema_id).guid)) for part, schema_id in ids.items()}

    def draw(part: str, other: str, *, is_valid: bool) -> tuple[bytes | None, list[Any]]:
        own = number(ids[part], rng.randrange(64))
        valid = [(own, []), (own, [None]), (None, []), (None, [b"?"]), (own[5:], [guids[other], guids[part]])]
        invalid = [(data, []) for data in (b"", own[:4], b"plain text", b"\0\xff\0\0\0\0", number(ids[other]))]
        invalid += [(number(rng.randrange(10**6, 10**7)), [])]
        stale = [(own, [header]) for header in (guids[other], guids[part][:9], b"\1" + rng.randbytes(16))]
        data, headers = rng.choice([*valid] if is_valid else [*invalid, *stale])
        return data, [(f"__{part}_schema_id", header) for header in headers]

    faults = []
    expected = []
    for _ in range(120):
        size = rng.randint(1, 20)
        fault = rng.choice([None, (rng.randrange(size), rng.choice(["key", "value"]))])
        records = []
        for index in range(size):
            key, key_headers = draw("key", "value", is_valid=fault != (index, "key"))
            value, value_headers = draw("value", "key", is_valid=fault != (index, "value"))
            records.append(record(value, [*key_headers, ("trace", rng.randbytes(70)), *value_headers], key))
        writer.submit({topic: batch(*records, codec=rng.choice(list(Codec)))})
        faults.append(fault)
        expected += [] if fault else [sent.value for sent in records]
    for fault in faults:
        [result] = writer.results()
        assert result.error_code == (ErrorCode.INVALID_RECORD if fault else 0)
        assert [(index, reason.split()[1]) for index, reason in reasons(result).items()] == ([fault] if fault else [])
    assert writer.values(topic) == expected


def test_a_schema_passes_as_soon_as_it_is_registered(
    broker: KafkaBroker, registry: RegistryClient, writer: Writer
) -> None:
    topic = broker.topic(config=VALUES)
    next_id = registry.register("before", '{"type": "fixed", "name": "Before", "size": 1}') + 1
    text = '{"type": "fixed", "name": "Next", "size": 1}'
    sent = batch(number(next_id))
    assert reasons(writer.write(topic, sent))[0].endswith("which the registry does not have")
    assert registry.register("another", text) == next_id
    assert reasons(writer.write(topic, sent))[0].endswith(f"not registered for the subject {topic}-value")
    registry.register(f"{topic}-value", text)
    assert writer.write(topic, sent).base_offset == 0


def test_the_subject_may_be_an_alias(broker: KafkaBroker, registry: RegistryClient, writer: Writer) -> None:
    topic = broker.topic(config=VALUES)
    schema_id = registry.register("original", '"long"')
    registry.ask("PUT", f"/config/{topic}-value", {"alias": "original"})
    assert writer.write(topic, batch(number(schema_id))).error_code == 0


def test_damage_in_transit_is_no_invalid_record(broker: KafkaBroker, writer: Writer) -> None:
    damaged = batch(b"plain").replace(b"plain", b"plane")
    assert writer.write(broker.topic(config=VALUES), damaged).error_code == ErrorCode.CORRUPT_MESSAGE


def test_a_transaction_with_a_rejected_record_is_aborted(
    broker: KafkaBroker, registry: RegistryClient, writer: Writer
) -> None:
    topic = broker.topic(config=PAYLOADS)
    values = [number(registry.register(f"{topic}-value", '"long"'), value) for value in range(30)]
    producer = Producer(broker.client_config | {"transactional.id": topic, "batch.num.messages": "2"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value)
    producer.commit_transaction(60)
    producer.begin_transaction()  # Its first record follows the marker of the commit.
    assert deliver(producer, topic, record(None)) == 0
    assert deliver(producer, topic, record(values[0] + b"!")) == ErrorCode.INVALID_RECORD
    producer.abort_transaction(60)
    assert [found.value for found in writer.read(topic, 0, 0, committed=True).records] == values


def test_conditions_are_checked_when_the_validated_batch_is_appended(
    broker: KafkaBroker, registry: RegistryClient, writer: Writer
) -> None:
    topic = broker.topic(config=PAYLOADS | {"ottla.key.index": "true"})
    good = number(registry.register(f"{topic}-value", '"long"'))
    for value, expected in ((good + b"!", b"-1"), (good, b"-1"), (good, b"-1"), (good, b"0")):
        writer.submit({topic: batch(record(value, [("ottla.expected.offset", expected)], b"seat"))})
    assert [writer.results()[0].base_offset for _ in range(4)] == [-1, 0, -1, 1]


@pytest.mark.parametrize(
    ("limit", "value"),
    [("ottla.schema.validation.max.cpu.ms", "300"), ("ottla.schema.validation.max.memory.bytes", str(2**27))],
)
def test_a_batch_beyond_the_budget_is_rejected_and_the_next_one_passes(limit: str, value: str) -> None:
    if "cpu" in limit:
        kind, text, cheap, expensive = "AVRO", '{"type": "array", "items": "null"}', b"\0", b"\xfe" * 8 + b"\1\0"
    else:
        kind, text, cheap, expensive = "JSON", "{}", b"[]", b"[" + b"{}," * 4_000_000 + b"{}]"
    with KafkaBroker(config=PATIENT | {limit: value}) as broker, Writer(broker.bootstrap_servers) as writer:
        topic = broker.topic(config=PAYLOADS)
        schema_id = RegistryClient(broker.schema_registry_url).register(f"{topic}-value", text, kind)
        result = writer.write(topic, batch(frame(schema_id, expensive), codec=Codec.ZSTD))
        assert result.error_code == ErrorCode.INVALID_RECORD
        assert f"{limit}={value}" in str(result.error_message)
        assert writer.write(topic, batch(frame(schema_id, cheap))).base_offset == 0


def test_the_broker_starts_the_registry_of_a_test_and_counts_refusals() -> None:
    address = f"127.0.0.1:{free_port()}"
    with KafkaBroker(config={"ottla.metrics.listener": address}) as broker:
        topic = broker.topic(config=VALUES)
        broker.restart()
        assert deliver(Producer(broker.client_config), topic, record(number(1))) == ErrorCode.INVALID_RECORD
        with urlopen(f"http://{address}/metrics", timeout=60) as response:
            lines = [line for line in response.read().decode().splitlines() if line.startswith("ottla_schema_")]
    assert [line.split()[-1] for line in lines if f'topic="{topic}",reason="invalid"' in line] == ["1"]
    page = (Path(__file__).parents[2] / "docs/reference/registry.md").read_text()
    assert [line for line in lines if line.partition("{")[0] not in page] == []


def test_a_mirror_copies_no_setting_that_apache_kafka_would_refuse(broker: KafkaBroker) -> None:
    topic = broker.topic(config=PAYLOADS | {"ottla.key.index": "true", "retention.ms": "-1"})
    flow = Flow(MIRROR_SETTINGS.parse({"source.cluster.alias": "A", "target.cluster.alias": "B"}), {})
    with Admin(broker.bootstrap_servers) as admin:
        assert RemoteTopics(flow, admin, admin).create({topic: 1}) == {}
        copied = {entry.name: entry.value for entry in admin.describe_config(f"A.{topic}")}
    assert copied["retention.ms"] == "-1"
    assert [name for name in copied if name.startswith(("confluent.", "ottla."))] == []


def test_settings_that_cannot_work_are_refused_by_name() -> None:
    with KafkaBroker(config={"confluent.schema.registry.url": ""}) as broker:
        for topic, config, message in (
            ("orders", KEYS, "confluent.key.schema.validation needs a schema registry"),
            ("orders", {"ottla.schema.validation": "payload"}, "payload needs confluent.value.schema.validation"),
            ("orders", {STRATEGY: "com.example.Own"}, STRATEGY),
            ("_schemas", VALUES, "cannot be set on _schemas"),
            ("__consumer_offsets", VALUES, "cannot be set on __consumer_offsets"),
        ):
            with pytest.raises(KafkaError, match=message):
                broker.create_topic(topic, config=config)


@pytest.mark.parametrize(
    "options", [(), pytest.param(("--brokers", "3", "--secure"), marks=pytest.mark.soak)], ids=["one", "three secured"]
)
def test_ottla_start_needs_no_setting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...]
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    with started(tmp_path, "--services", "registry", *options, lines=2) as (_, addresses):
        client = {"bootstrap.servers": addresses["bootstrap"]}
        login = {}
        if "--secure" in options:
            password = (tmp_path / "data" / "admin.password").read_text().strip()
            trust = {"ssl.ca.location": str(tmp_path / "data" / "ca.pem")}
            client |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", **trust}
            client |= {"sasl.username": "admin", "sasl.password": password}
            login = {"basic.auth.user.info": f"admin:{password}", **trust}
        with Admin.from_config(client) as admin:
            admin.create_topics([NewTopic("orders", partitions=3, config=VALUES)])
        schema_id = RegistryClient(addresses["registry"], login).register("orders-value", '"long"')
        producer = Producer(client)
        for partition in range(3):
            assert deliver(producer, "orders", record(number(schema_id)), partition) == 0
            assert deliver(producer, "orders", record(number(schema_id + 1)), partition) == ErrorCode.INVALID_RECORD


@pytest.mark.soak
def test_a_node_that_stops_does_not_log_the_end_of_its_registry(tmp_path: Path) -> None:
    often = ("-c", "ottla.schema.registry.refresh.ms=100", "-c", "confluent.schema.registry.max.retries=0")
    with started(tmp_path, "--services", "registry", *often, lines=2) as (_, addresses):
        with Admin(addresses["bootstrap"]) as admin:
            admin.create_topics([NewTopic("orders", config=VALUES)])
        schema_id = RegistryClient(addresses["registry"]).register("orders-value", '"long"')
        assert (
            deliver(Producer({"bootstrap.servers": addresses["bootstrap"]}), "orders", record(number(schema_id))) == 0
        )
        logged = len((tmp_path / "log").read_text())
    assert "cannot be validated" not in (tmp_path / "log").read_text()[logged:]
