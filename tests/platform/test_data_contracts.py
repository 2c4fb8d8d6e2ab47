"""Every writer and reader of registered schemas against a condition that holds, one that does not, and ENCRYPT.

Covers: formats/contracts/enforcement, formats/contracts/selection, formats/contracts/versions, formats/serializer.
"""

from __future__ import annotations

import ast
import asyncio
import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest

pytest.importorskip("cel_expr_python")
pytest.importorskip("duckdb")

import ottla
from harness import names
from harness.command import Ottla
from harness.sql_server import Refused, SqlClient
from ottla import analytics
from ottla.client import TopicPartition, sync
from ottla.connect.api import SourceRecord
from ottla.connect.converters import CONVERTERS
from ottla.connect.converters.registry_converter import RegistryConverter
from ottla.connect.testing import SinkTester, SourceTester
from ottla.console.records.encoder import ProduceRequest, encode_records
from ottla.formats import (
    AvroSerializer,
    JsonSerializer,
    ProtobufSerializer,
    RegistryClient,
    RegistryClientError,
    RuleViolationError,
    SchemaDeserializer,
    UnsupportedRuleError,
)
from ottla.formats.types.model import DataType, struct_of
from ottla.rest_proxy.service import RestProxy
from ottla.services.errors import ErrorClass, classify, is_bad_record
from ottla.streams import App, Avro, TestDriver
from ottla.testing import KafkaBroker

SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Payment", "fields": [{"name": "amount", "type": "long"}]}),
    "JSON": json.dumps({"type": "object", "title": "Payment", "properties": {"amount": {"type": "integer"}}}),
    "PROTOBUF": 'syntax = "proto3"; message Payment { int64 amount = 1; }',
}
SERIALIZERS: dict[str, Any] = {"AVRO": AvroSerializer, "JSON": JsonSerializer, "PROTOBUF": ProtobufSerializer}
SQL_FORMATS = {"AVRO": "AVRO", "JSON": "JSON_SR", "PROTOBUF": "PROTOBUF"}
POSITIVE = {"name": "positive", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "message.amount > 0"}
ENCRYPT = {"name": "hide", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
EVENT_TOPIC = {"ottla.key.index": "true", "retention.ms": "-1"}
PAYMENT = struct_of([("amount", DataType("int64"))], name="Payment")


@dataclass(frozen=True)
class Target:
    """A topic whose subject has rules."""

    broker: KafkaBroker
    topic: str
    kind: str
    directory: Path

    @property
    def url(self) -> str:
        return self.broker.schema_registry_url

    @property
    def subject(self) -> str:
        return f"{self.topic}-value"

    def register(self, *rules: Any, text: str | None = None) -> int:
        body = {"schemaType": self.kind, "schema": text or SCHEMAS[self.kind]}
        contract = {"ruleSet": {"domainRules": rules}} if rules else {}
        return int(RegistryClient(self.url).ask("POST", f"/subjects/{self.subject}/versions", body | contract)["id"])

    def prescribe(self, setting: str, *rules: Any) -> None:
        RegistryClient(self.url).ask("PUT", f"/config/{self.subject}", {setting: {"domainRules": rules}})

    def send(self, data: bytes | None, headers: Any = ()) -> None:
        with sync.Producer(self.broker.bootstrap_servers) as producer:
            producer.send(self.topic, data, headers=headers)

    def amounts(self) -> list[int]:
        """Return what has been committed to the topic."""
        with analytics.connect(self.broker.bootstrap_servers, registry=self.url) as connection:
            if connection.sql(f'SELECT count(*) FROM "{self.topic}"').fetchall() == [(0,)]:
                return []
            return [amount for (amount,) in connection.sql(f'SELECT amount FROM "{self.topic}"').fetchall()]


@dataclass(frozen=True)
class Writer:
    write: Callable[[Target, int], object]
    module: str = ""
    """Where it gets its bytes from ``formats.serializer``, unless it is given a serializer."""
    kind: str = "AVRO"
    registers: bool = False
    """True if it brings its own schema."""
    classifies: bool = True
    """False if its errors come as text from another process."""


def serializer(target: Target, amount: int, *, own: bool = False, **options: Any) -> None:
    write = SERIALIZERS[target.kind](target.url, SCHEMAS[target.kind] if own else None, **options)
    with sync.Producer(target.broker.bootstrap_servers, value_serializer=write) as producer:
        producer.send(target.topic, {"amount": amount})


def event_store(target: Target, amount: int) -> None:
    serdes: Any = {"serializer": AvroSerializer(target.url), "deserializer": SchemaDeserializer(target.url)}
    with sync.EventStore(target.broker.bootstrap_servers, target.topic, **serdes) as store:
        store.append(names.unique("account"), [{"amount": amount}], expected=-1)


def command(target: Target, *arguments: str, stdin: bytes = b"") -> Any:
    done = Ottla(target.broker.bootstrap_servers, target.directory).run(
        *arguments, "--registry", target.url, stdin=stdin
    )
    assert b"Traceback" not in done.stderr, done.stderr.decode()
    if done.returncode:
        raise RuntimeError(done.stderr.decode())
    return done


def produce_command(target: Target, amount: int) -> None:
    command(target, "produce", target.topic, "--schema", "latest", stdin=b'{"amount": %d}\n' % amount)


def query(target: Target, amount: int, **options: Any) -> None:
    with analytics.connect(target.broker.bootstrap_servers, registry=target.url) as connection:
        connection.sql(f"SELECT {amount}::BIGINT AS amount").to_topic(target.topic, **options)


def console(target: Target, amount: int, *, named_by: str | None = None) -> None:
    registry = RegistryClient(target.url)
    body: dict[str, Any] = {"records": [{"value": {"amount": amount}}], "value_format": "schema"}
    if named_by is not None:
        body["value_schema"] = {named_by: getattr(registry.latest(target.subject), named_by)}
    request = msgspec.json.decode(json.dumps(body), type=ProduceRequest)
    for record in encode_records(request, target.topic, lambda: registry):
        target.send(record.value, record.headers)


def rest_proxy(target: Target, amount: int, *, named_by: str | None = None) -> None:
    """Without ``named_by`` it sends a plain body, and else a request of the v2 API."""
    body: dict[str, Any] = {"amount": amount}
    if named_by is not None:
        schema = SCHEMAS["AVRO"] if named_by == "value_schema" else RegistryClient(target.url).latest(target.subject).id
        body = {"records": [{"value": body}], named_by: schema}
    headers = [(b"content-type", b"application/json" if named_by is None else b"application/vnd.kafka.avro.v2+json")]
    scope = {
        "type": "http",
        "method": "POST",
        "path": f"/topics/{target.topic}",
        "query_string": b"",
        "headers": headers,
    }
    send = AsyncMock()

    async def exchange() -> None:
        proxy = RestProxy({"bootstrap.servers": target.broker.bootstrap_servers, "schema.registry.url": target.url})
        await proxy.start()
        await proxy.app(
            scope, AsyncMock(return_value={"type": "http.request", "body": json.dumps(body).encode()}), send
        )
        await proxy.stop()

    asyncio.run(exchange())
    start, content = (call.args[0] for call in send.call_args_list)
    if start["status"] != 200:
        raise RuntimeError(content["body"].decode())


def stream(target: Target, amount: int) -> None:
    app = App("payments", target.broker.bootstrap_servers)
    app.stream("in", value=dict).to(target.topic, value=Avro(registry=target.url, schema=SCHEMAS["AVRO"]))
    driver = TestDriver(app)
    driver.send("in", {"amount": amount})
    for _, data in driver.read(target.topic, value=bytes):
        target.send(data)


def stream_copy(target: Target, amount: int) -> None:
    """The input has the same serde, so its bytes would fit the output."""
    serde = Avro(registry=target.url, schema=SCHEMAS["AVRO"])
    source = names.unique("in")
    app = App("payments", target.broker.bootstrap_servers)
    app.stream(source, value=serde).to(target.topic)
    driver = TestDriver(app)
    driver.send_bytes(
        source, AvroSerializer(target.url, SCHEMAS["AVRO"], subject=f"{source}-value")({"amount": amount})
    )
    for _, data in driver.read(target.topic, value=bytes):
        target.send(data)


def converter(name: str, settings: dict[str, str], target: Target, amount: int) -> None:
    """Convert a record of a source, as a running task does."""
    settings = {"apicurio.registry.url" if "apicurio" in name else "schema.registry.url": target.url, **settings}
    if "use.schema.id" in settings:
        settings["use.schema.id"] = str(RegistryClient(target.url).latest(target.subject).id)
    config = {
        "name": "payments",
        "connector.class": "FileStreamSource",
        "file": str(target.directory / "payments.txt"),
        "topic": target.topic,
        "value.converter": name,
        **{f"value.converter.{key}": value for key, value in settings.items()},
    }
    with SourceTester(config) as tester, pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            tester.task,
            "poll",
            lambda: [SourceRecord(topic=target.topic, value={"amount": amount}, value_schema=PAYMENT)],
        )
        tester.poll()
    target.send(tester.produced[0].value)


def sql_insert(target: Target, amount: int, *, by_id: bool = False) -> None:
    name = names.unique("payments").replace("-", "_")
    properties = f"KAFKA_TOPIC='{target.topic}', VALUE_FORMAT='{SQL_FORMATS[target.kind]}'"
    if by_id:
        definition = f"WITH ({properties}, VALUE_SCHEMA_ID={RegistryClient(target.url).latest(target.subject).id})"
    else:
        definition = f"(`amount` BIGINT) WITH ({properties})"
    SqlClient(target.broker.sql_url).run(f"CREATE STREAM {name} {definition}; INSERT INTO {name} VALUES ({amount});")


def converter_rows() -> Iterator[tuple[str, Writer]]:
    for plugin in CONVERTERS.builtin:
        loaded = plugin.load()
        if not issubclass(loaded, RegistryConverter):
            continue
        name = plugin.class_name
        if "apicurio" in name:
            compatible = {"apicurio.registry.as-confluent": "true"}
            registering = compatible | {"apicurio.registry.auto-register": "true"}
            existing = {"latest": compatible | {"apicurio.registry.find-latest": "true"}}
        else:
            registering = {}
            existing = {
                "latest": {"auto.register.schemas": "false", "use.latest.version": "true"},
                "id": {"auto.register.schemas": "false", "use.schema.id": ""},
            }
        module = "connect/converters/registry_converter"
        yield name, Writer(partial(converter, name, registering), module, loaded.kind, registers=True)
        for way, settings in existing.items():
            yield f"{name}, {way}", Writer(partial(converter, name, settings), module, loaded.kind)


MODULES = {"AVRO": "formats/avro", "JSON": "formats/json_values", "PROTOBUF": "formats/protobuf"}
WRITERS = {
    **{f"{kind} serializer, latest": Writer(serializer, module, kind) for kind, module in MODULES.items()},
    **{f"{kind} serializer": Writer(partial(serializer, own=True), kind=kind, registers=True) for kind in SCHEMAS},
    "serializer, lookup": Writer(partial(serializer, own=True, register=False)),
    "serializer, header": Writer(partial(serializer, id_in_header=True)),
    "EventStore": Writer(event_store),
    "ottla produce": Writer(produce_command, "formats/texts", classifies=False),
    "analytics, latest": Writer(query, "analytics/writing/encoders", classifies=False),
    "analytics": Writer(partial(query, format="avro"), registers=True, classifies=False),
    "console, latest": Writer(console, "console/records/encoder"),
    "console, id": Writer(partial(console, named_by="id"), "formats/display/editing"),
    "console, GUID": Writer(partial(console, named_by="guid")),
    "REST proxy, latest": Writer(rest_proxy, "rest_proxy/encoding", classifies=False),
    "REST proxy, id": Writer(partial(rest_proxy, named_by="value_schema_id"), classifies=False),
    "REST proxy": Writer(partial(rest_proxy, named_by="value_schema"), registers=True, classifies=False),
    "streams": Writer(stream, "streams/registry_formats", registers=True),
    "streams, unchanged": Writer(stream_copy, registers=True),
    **dict(converter_rows()),
    **{
        f"INSERT, {kind}": Writer(sql_insert, "sql/formats/registered", kind, registers=True, classifies=False)
        for kind in SCHEMAS
    },
    "INSERT, id": Writer(partial(sql_insert, by_id=True), classifies=False),
}
SERIALIZING = {"SchemaSerializer", "TextSerializer", "framed_writer", "header_writer"}
NOT_WRITERS = {"formats/display/editing", "formats/display/key_encodings"}
"""They make the bytes of a key to search for it."""
COPIERS = {"backup/topic_restore/schema_ids"}
"""They give a stored record the id that its own schema has in another registry. Its rules ran when it was written."""


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker() as broker:
        yield broker


@pytest.fixture
def new_target(broker: KafkaBroker, tmp_path: Path) -> Callable[..., Target]:
    def make(kind: str = "AVRO", **options: Any) -> Target:
        return Target(broker, broker.topic(names.unique("payments"), **options), kind, tmp_path)

    return make


def failure_of(write: Callable[[], object], text: str) -> BaseException:
    with pytest.raises(Exception, match=re.escape(text)) as caught:
        write()
    return caught.value


@pytest.mark.parametrize("name", WRITERS)
def test_a_writer_runs_conditions_and_refuses_encryption(name: str, new_target: Callable[..., Target]) -> None:
    writer = WRITERS[name]
    options = {"config": EVENT_TOPIC} if name == "EventStore" else {}
    checked = new_target(writer.kind, **options)
    secret = new_target(writer.kind, **options)
    for target, rule in ((checked, POSITIVE), (secret, ENCRYPT)):
        if writer.registers:
            target.prescribe("defaultRuleSet", rule)
        else:
            target.register(rule)

    violation = failure_of(lambda: writer.write(checked, -5), "violates rule 'positive'")
    writer.write(checked, 5)
    refusal = failure_of(lambda: writer.write(secret, 5), "cannot run rule 'hide' (ENCRYPT)")

    assert (checked.amounts(), secret.amounts()) == ([5], [])
    if writer.classifies:
        assert is_bad_record(violation)
        assert not is_bad_record(refusal)
        assert classify(refusal) is ErrorClass.FATAL


def importers(wanted: set[str], package: str) -> set[str]:
    """Return the modules that import one of some names from within a package."""
    root = Path(ottla.__file__).parent
    found = set()
    for path in root.rglob("*.py"):
        text = path.read_text()
        if package not in text or not any(name in text for name in wanted):
            continue
        for node in ast.walk(ast.parse(text)):
            is_of_package = isinstance(node, ast.ImportFrom) and (node.module or "").startswith(package)
            if is_of_package and wanted & {alias.name for alias in getattr(node, "names", ())}:
                found.add(path.relative_to(root).with_suffix("").as_posix())
    return found


def test_only_the_serializer_names_a_schema_in_a_record() -> None:
    framers = importers({"frame", "header_value", "framing"}, "ottla.formats")
    assert framers - NOT_WRITERS - COPIERS == {"formats/serializer"}


def test_every_writer_is_in_the_table() -> None:
    covered = {writer.module for writer in WRITERS.values()} | {"cli/records/schema_values"}
    assert importers(SERIALIZING, "ottla.formats") - covered == set()


def test_a_persistent_query_skips_a_violating_row_and_does_not_start_with_encryption(
    broker: KafkaBroker, new_target: Callable[..., Target]
) -> None:
    source = new_target()
    checked = new_target()
    secret = new_target()
    checked.prescribe("overrideRuleSet", POSITIVE)
    secret.prescribe("overrideRuleSet", ENCRYPT)
    for amount in (1, -2, 3):
        serializer(source, amount, own=True)
    server = SqlClient(broker.sql_url)
    server.run(f"CREATE STREAM raw (amount BIGINT) WITH (KAFKA_TOPIC='{source.topic}', VALUE_FORMAT='AVRO');")
    copy = "CREATE STREAM {} WITH (KAFKA_TOPIC='{}', VALUE_FORMAT='AVRO') AS SELECT amount AS `amount` FROM raw;"
    with pytest.raises(Refused, match="cannot run rule 'hide'"):
        server.run(copy.format("secret", secret.topic))
    server.run(copy.format("checked", checked.topic), {"auto.offset.reset": "earliest"})
    assert server.rows("SELECT * FROM checked EMIT CHANGES LIMIT 2;") == [[1], [3]]
    assert secret.amounts() == []


def test_a_contract_that_was_added_later_binds_writers_of_the_same_schema(new_target: Callable[..., Target]) -> None:
    target = new_target()
    wider = SCHEMAS["AVRO"].replace("}]", '}, {"name": "note", "type": "string", "default": ""}]')
    target.register()
    with_rule = target.register(POSITIVE)
    target.register(text=wider)
    for register in (True, False):
        write = AvroSerializer(target.url, SCHEMAS["AVRO"], subject=target.subject, register=register)
        assert write({"amount": 1}) == b"\0" + with_rule.to_bytes(4) + b"\x02"
        with pytest.raises(RuleViolationError):
            write({"amount": 0})


def test_no_version_is_written_or_added_until_encryption_is_disabled(new_target: Callable[..., Target]) -> None:
    target = new_target()
    tagged = SCHEMAS["AVRO"].replace('"long"', '"long", "confluent:tags": ["PII"]')
    target.register()
    target.register(ENCRYPT, text=tagged)
    for text in (SCHEMAS["AVRO"], tagged, SCHEMAS["AVRO"].replace('"long"', '"double"')):
        with pytest.raises(UnsupportedRuleError, match='"disabled": true'):
            AvroSerializer(target.url, text, subject=target.subject)({"amount": 1})
    assert len(RegistryClient(target.url).versions(target.subject)) == 2
    target.register(ENCRYPT | {"disabled": True}, text=tagged)
    for text in (SCHEMAS["AVRO"], tagged):
        assert AvroSerializer(target.url, text, subject=target.subject)({"amount": 1})


def test_sql_keeps_the_rules_of_a_schema_id_from_another_subject(new_target: Callable[..., Target]) -> None:
    number = new_target().register(POSITIVE)
    target = new_target()
    properties = f"KAFKA_TOPIC='{target.topic}', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={number}"
    with pytest.raises(Refused, match="violates rule 'positive'"):
        SqlClient(target.broker.sql_url).run(f"CREATE STREAM copy WITH ({properties}); INSERT INTO copy VALUES (0);")


def deserializer(target: Target, data: bytes) -> object:
    return SchemaDeserializer(target.url)(data)["amount"]


def sink_converter(target: Target, _data: bytes) -> object:
    config = {
        "name": "payments",
        "connector.class": "FileStreamSink",
        "file": str(target.directory / "payments.txt"),
        "topics": target.topic,
        "value.converter": "AvroConverter",
        "value.converter.schema.registry.url": target.url,
    }
    with sync.Consumer(target.broker.bootstrap_servers) as consumer, SinkTester(config) as tester:
        consumer.assign({TopicPartition(target.topic, 0): 0})
        tester.consume(list(consumer.poll(60)[0]))
    return None


@pytest.mark.parametrize("read", [deserializer, sink_converter, lambda target, _: target.amounts()])
@pytest.mark.parametrize(
    ("rule", "text"), [(POSITIVE | {"mode": "READ"}, "violates rule 'positive'"), (ENCRYPT, "cannot run rule 'hide'")]
)
def test_a_reader_runs_conditions_and_refuses_ciphertext(
    read: Callable[[Target, bytes], object], rule: Any, text: str, new_target: Callable[..., Target]
) -> None:
    target = new_target()
    data = b"\0" + target.register(rule).to_bytes(4) + b"\x09"
    target.send(data)
    failure_of(lambda: read(target, data), text)


def test_a_violation_in_eight_bytes_is_not_taken_for_a_number(new_target: Callable[..., Target]) -> None:
    target = new_target()
    target.send(b"\0" + target.register(POSITIVE | {"mode": "READ"}).to_bytes(4) + b"\xbf\x9a\x0c")  # -100,000
    failure_of(target.amounts, "violates rule 'positive'")


def test_sql_skips_a_row_that_it_may_not_read_and_stops_at_ciphertext(new_target: Callable[..., Target]) -> None:
    target = new_target()
    checked = b"\0" + target.register(POSITIVE | {"mode": "READ"}).to_bytes(4)
    target.send(checked + b"\x09")
    target.send(checked + b"\x0a")
    server = SqlClient(target.broker.sql_url)
    server.run(f"CREATE STREAM stored (amount BIGINT) WITH (KAFKA_TOPIC='{target.topic}', VALUE_FORMAT='AVRO');")
    assert server.rows("SELECT * FROM stored EMIT CHANGES LIMIT 1;") == [[5]]
    target.send(b"\0" + target.register(ENCRYPT).to_bytes(4) + b"\x0a")
    try:
        result = str(server.rows("SELECT * FROM stored;"))  # The error of a query that has begun is its last line.
    except Refused as refusal:
        result = str(refusal)
    assert "cannot run rule" in result


def test_the_command_line_shows_records_as_they_are_stored_and_says_so(new_target: Callable[..., Target]) -> None:
    target = new_target()
    target.send(b"\0" + target.register(ENCRYPT, POSITIVE | {"mode": "READ"}).to_bytes(4) + b"\x09")
    done = command(target, "consume", target.topic, "--exit")
    assert json.loads(done.stdout) == {"amount": -5}
    assert b"as they are stored" in done.stderr
    with pytest.raises(RuntimeError, match="cannot run rule 'hide'"):
        command(target, "query", "SELECT 1 AS amount", "--to-topic", target.topic)


TAGGED = {
    "AVRO": SCHEMAS["AVRO"].replace('"long"', '"long", "confluent:tags": ["MONEY"]'),
    "JSON": SCHEMAS["JSON"].replace('"integer"', '"integer", "confluent:tags": ["MONEY"]'),
    "PROTOBUF": 'syntax = "proto3"; import "confluent/meta.proto"; '
    'message Payment { int64 amount = 1 [(confluent.field_meta).tags = "MONEY"]; }',
}
POSITIVE_MONEY = POSITIVE | {"type": "CEL_FIELD", "tags": ["MONEY"], "expr": "value > 0"}


@pytest.mark.parametrize("name", [name for name, writer in WRITERS.items() if writer.registers])
def test_a_writer_registers_no_version_without_the_tags_of_a_rule(name: str, new_target: Callable[..., Target]) -> None:
    writer = WRITERS[name]
    target = new_target(writer.kind)
    registry = RegistryClient(target.url)
    registry.ask("PUT", f"/config/{target.subject}", {"compatibility": "NONE"})
    target.register(POSITIVE_MONEY, text=TAGGED[writer.kind])
    # `to_topic` takes the schema of the subject, if there is one.
    expected = "violates rule 'positive'" if name == "analytics" else "amount the tag MONEY"
    failure_of(lambda: writer.write(target, -5), expected)
    assert len(registry.versions(target.subject)) == 1


def test_a_schema_that_keeps_the_tags_is_registered_and_checked(new_target: Callable[..., Target]) -> None:
    target = new_target()
    target.register(POSITIVE_MONEY, text=TAGGED["AVRO"])
    wider = json.loads(TAGGED["AVRO"])
    wider["fields"].append({"name": "note", "type": "string", "default": ""})
    write = AvroSerializer(target.url, json.dumps(wider), subject=target.subject)
    write({"amount": 5})
    with pytest.raises(RuleViolationError):
        write({"amount": -5})


@pytest.mark.parametrize(
    ("path", "expected"), [("**.amount", "violates rule 'positive'"), ("Payment.amount", "amount the tag MONEY")]
)
def test_tags_in_the_metadata_count_where_their_paths_match(
    path: str, expected: str, new_target: Callable[..., Target]
) -> None:
    target = new_target()
    contract = {"ruleSet": {"domainRules": [POSITIVE_MONEY]}, "metadata": {"tags": {path: ["MONEY"]}}}
    RegistryClient(target.url).ask(
        "POST", f"/subjects/{target.subject}/versions", {"schema": TAGGED["AVRO"]} | contract
    )
    in_namespace = json.dumps(json.loads(SCHEMAS["AVRO"]) | {"namespace": "shop"})
    failure_of(lambda: AvroSerializer(target.url, in_namespace, subject=target.subject)({"amount": -5}), expected)


def test_a_writer_of_a_version_from_before_the_tags_goes_on(new_target: Callable[..., Target]) -> None:
    target = new_target()
    target.register()
    target.register(POSITIVE_MONEY, text=TAGGED["AVRO"])
    serializer(target, 5, own=True)
    assert (target.amounts(), len(RegistryClient(target.url).versions(target.subject))) == ([5], 2)


def test_a_writer_that_cannot_run_a_rule_registers_nothing(new_target: Callable[..., Target]) -> None:
    target = new_target()
    target.register(POSITIVE | {"kind": "TRANSFORM"}, text=TAGGED["AVRO"])
    with pytest.raises(UnsupportedRuleError, match="its kind is TRANSFORM"):
        serializer(target, 5, own=True)
    assert len(RegistryClient(target.url).versions(target.subject)) == 1


def test_a_writer_that_may_not_read_its_subject_is_told_why_it_has_to(monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(*_: object) -> None:
        raise RegistryClientError("User is denied operation Read", 403, 40301)

    registry = RegistryClient("http://127.0.0.1:1")
    monkeypatch.setattr(registry, "ask", deny)
    with pytest.raises(RegistryClientError, match=r"denied.*permission to read the subject payments.*rules") as caught:
        AvroSerializer(registry, SCHEMAS["AVRO"], subject="payments")({"amount": 5})
    assert (caught.value.status, caught.value.fatal) == (403, True)


def test_an_open_end_of_time_passes_a_rule_and_the_broker_and_is_read(new_target: Callable[..., Target]) -> None:
    target = new_target(config={"confluent.value.schema.validation": "true", "ottla.schema.validation": "payload"})
    until = {"name": "until", "type": {"type": "long", "logicalType": "timestamp-millis"}}
    schema = {"type": "record", "name": "Price", "fields": [until]}
    target.register(POSITIVE | {"expr": "message.until > now"}, text=json.dumps(schema))
    target.send(AvroSerializer(target.url, subject=target.subject)({"until": 2**63 - 1}))
    with analytics.connect(target.broker.bootstrap_servers, registry=target.url) as connection:
        assert connection.sql(f'SELECT epoch_ms("until") FROM "{target.topic}"').fetchall() == [(253_402_300_799_999,)]
    assert b"9999-12-31T23:59:59.999" in command(target, "consume", target.topic, "--exit").stdout


@pytest.mark.parametrize("kind", SCHEMAS)
def test_sql_registers_no_schema_without_a_field_that_a_rule_names(
    kind: str, new_target: Callable[..., Target]
) -> None:
    target = new_target(kind)
    registry = RegistryClient(target.url)
    registry.ask("PUT", f"/config/{target.subject}", {"compatibility": "NONE"})
    target.register(POSITIVE)
    name = names.unique("upper").replace("-", "_")
    server = SqlClient(target.broker.sql_url)
    server.run(
        f"CREATE STREAM {name} (amount BIGINT) WITH (KAFKA_TOPIC='{target.topic}', VALUE_FORMAT='{SQL_FORMATS[kind]}');"
    )
    with pytest.raises(Refused, match=r"lacks the field amount, which rule 'positive'.*VALUE_SCHEMA_ID"):
        server.run(f"INSERT INTO {name} VALUES (5);")
    assert len(registry.versions(target.subject)) == 1
    sql_insert(target, 5, by_id=True)
    assert target.amounts() == [5]


def test_a_persistent_query_does_not_bypass_rules_with_plain_json(
    broker: KafkaBroker, new_target: Callable[..., Target]
) -> None:
    server = SqlClient(broker.sql_url)
    server.run(f"CREATE STREAM plain (amount BIGINT) WITH (KAFKA_TOPIC='{new_target().topic}', VALUE_FORMAT='JSON');")
    copy = "CREATE STREAM plain_copy WITH (KAFKA_TOPIC='{}'{}) AS SELECT amount AS `amount` FROM plain;"
    for rule in (ENCRYPT, POSITIVE):
        target = new_target()
        number = target.register(rule)
        with pytest.raises(Refused, match=f"'JSON' would bypass rule '{rule['name']}'.*VALUE_SCHEMA_ID={number}"):
            server.run(copy.format(target.topic, ""))
    server.run(copy.format(target.topic, f", VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={number}"))


def test_a_recomputation_does_not_leave_the_rules_behind(
    broker: KafkaBroker, new_target: Callable[..., Target]
) -> None:
    server = SqlClient(broker.sql_url)
    registry = RegistryClient(new_target().url)
    server.run(f"CREATE STREAM given (amount BIGINT) WITH (KAFKA_TOPIC='{new_target().topic}', VALUE_FORMAT='JSON');")
    server.run("CREATE STREAM kept WITH (VALUE_FORMAT='AVRO') AS SELECT amount AS `amount` FROM given;")
    schema = registry.ask("GET", "/subjects/KEPT-value/versions/latest")["schema"]
    contract = {"schema": schema, "ruleSet": {"domainRules": [POSITIVE]}}
    registry.ask("POST", "/subjects/KEPT-value/versions", contract)
    with pytest.raises(Refused, match=r"would bypass rule 'positive' of the subject KEPT-value.*under KEPT_v2-value"):
        server.run("RECOMPUTE STREAM kept;")
    registry.ask("POST", "/subjects/KEPT_v2-value/versions", contract)
    server.run("RECOMPUTE STREAM kept;")
