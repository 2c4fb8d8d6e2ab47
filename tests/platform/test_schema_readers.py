"""One table of keys and values with a registered schema (``harness/schema_records``), through all that read them.

The readers run in this process, on batches from a real broker, with a real registry. Covers: formats/registry/cache,
formats/registry/readers, formats/framing.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("confluent_kafka.schema_registry")

from harness import names
from harness.command import Ottla
from harness.http_stub import Reply, http_stub
from harness.schema_records import CASES, ITEM, KINDS, Forms, Outcome, Written, forms_of
from harness.sql_server import Server
from harness.sql_session import Session
from ottla.cli.records.display import DisplayOptions, Readable
from ottla.client import Consumer, ConsumerRecord, RecordBatch, TopicPartition, sync
from ottla.connect.testing import SinkTester
from ottla.console.records.decoder import RecordDecoder
from ottla.formats import RegistryClient, SchemaDeserializer
from ottla.formats.display.registered import RegisteredValues
from ottla.formats.display.search import TextSearch
from ottla.formats.framing import Part
from ottla.services.errors import is_bad_record, is_retriable
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import cluster_of, fetch_schemas
from ottla.sql.execution.printing import TopicPrinter
from ottla.sql.execution.sampling import sample_topic
from ottla.sql.execution.transient_run import TransientRun
from ottla.sql.formats.schemas import Schemas
from ottla.sql.metastore.topic_inference import infer_topics
from ottla.sql.operators.environment import Environment
from ottla.sql.parser.ast import Select
from ottla.sql.parser.statement_ast import Print
from ottla.sql.parser.statements import parse
from ottla.sql.planner.queries import Options, plan_query
from ottla.streams import App, Avro, JsonSchema, Protobuf, Serde, TestDriver
from ottla.streams.runtime.intake import input_of
from ottla.streams.task import refuse
from ottla.testing import KafkaBroker

NO_RETRIES = {"max.retries": "0"}
SQL_FORMATS = {"AVRO": "AVRO", "JSON": "JSON_SR", "PROTOBUF": "PROTOBUF"}
CONVERTERS = {"AVRO": "AvroConverter", "JSON": "JsonSchemaConverter", "PROTOBUF": "ProtobufConverter"}
OTHER_PART = b"other"


@dataclass(frozen=True)
class Sale:
    item: str


@dataclass(frozen=True)
class Given:
    """A topic with one record, whose ``part`` has a schema of a ``kind``."""

    bootstrap: str
    registry_url: str
    kind: str
    part: Part
    batch: RecordBatch
    directory: Path

    @property
    def topic(self) -> str:
        return self.batch.topic

    @property
    def record(self) -> ConsumerRecord:
        return self.batch[0]

    def registry(self) -> RegistryClient:
        return RegistryClient(self.registry_url, NO_RETRIES)

    def sql_config(self) -> dict[str, str]:
        return {
            "bootstrap.servers": self.bootstrap,
            "schema.registry.url": self.registry_url,
            "schema.registry.max.retries": "0",
        }


Reader = Callable[[Given], Awaitable[Any]]
"""Returns the item, or None for null."""


class ShownAsBytes(Exception):
    """A reader that only displays or samples records does not tell a bad record from an outage."""


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker() as broker:
        yield broker


@pytest.fixture(scope="module")
def unavailable_url() -> Iterator[str]:
    with http_stub(Reply(503)) as stub:
        yield stub.url


@pytest.fixture(scope="module")
def forms(broker: KafkaBroker) -> Callable[..., Forms]:
    return cache(
        lambda kind, part, **options: forms_of(broker.schema_registry_url, kind, names.unique("sales"), part, **options)
    )


def produced(broker: KafkaBroker, part: Part, written: Written) -> RecordBatch:
    """Write a record to a new topic, and fetch it."""
    topic = broker.topic(names.unique("sales"))
    key, value = (written.data, OTHER_PART) if part == "key" else (OTHER_PART, written.data)
    with sync.Producer(broker.bootstrap_servers) as producer:
        producer.send(topic, value, key=key, headers=written.headers)
    return fetched(broker, topic)


def fetched(broker: KafkaBroker, topic: str) -> RecordBatch:
    with sync.Consumer(broker.bootstrap_servers) as consumer:
        consumer.assign({TopicPartition(topic, 0): 0})
        (batch,) = consumer.poll(60)
    return batch


def item_of(value: Any) -> Any:
    return None if value is None else value["item"]


def item_in(text: str | bytes) -> Any:
    """Return the item of a displayed value. The bytes themselves are JSON too, if their schema is JSON Schema."""
    try:
        return item_of(json.loads(text))
    except ValueError:
        raise ShownAsBytes from None


async def consumer(given: Given) -> Any:
    options: Any = {f"{given.part}_deserializer": SchemaDeserializer(given.registry())}
    async with Consumer(given.bootstrap, **options) as reader:
        await reader.assign({TopicPartition(given.topic, 0): 0})
        return item_of(getattr(await anext(aiter(reader)), given.part))


async def consume_command(given: Given) -> Any:
    config = {"bootstrap.servers": given.bootstrap, "schema.registry.url": given.registry_url}
    records = await Readable(DisplayOptions(), config, "%k %v").records(given.batch)
    data = getattr(records[0], given.part)
    if data is not None and type(data) is bytes:
        raise ShownAsBytes
    return None if data is None else item_in(data)


async def console(given: Given) -> Any:
    decoder = RecordDecoder(given.topic, RegisteredValues(given.registry()), "text")
    await decoder.prepare([given.record])
    rendered = getattr(decoder.decode(given.record), given.part)
    if rendered is None:
        return None
    item = item_in(rendered.text)
    assert decoder.matches(TextSearch(f'"{item}"', given.part), given.record)
    return item


def driver_of(given: Given, app: App) -> TestDriver:
    driver = TestDriver(app)
    driver.send_bytes(given.topic, given.record.value, key=given.record.key, headers=given.record.headers)
    return driver


async def stream(given: Given) -> Any:
    form: Any = {"AVRO": Avro, "JSON": JsonSchema, "PROTOBUF": Protobuf}[given.kind]
    app = App("sales", given.bootstrap)
    seen: list[Any] = []
    serdes: Any = {given.part: form(registry=given.registry())}
    app.stream(given.topic, **serdes).records().peek(seen.append)
    driver_of(given, app)
    return item_of(getattr(seen[0], given.part)) if seen else None


async def stream_with_own_serde(given: Given) -> Any:
    app = App("sales", given.bootstrap)
    serdes: Any = {given.part: Serde("sale", bytes, SchemaDeserializer(given.registry()))}
    app.stream(given.topic, **serdes).to("items", **{given.part: dict})
    ((key, value),) = driver_of(given, app).read("items", **{given.part: dict})
    return item_of(key if given.part == "key" else value)


async def table(given: Given, *, is_global: bool = False) -> Any:
    """The item comes from the store, which has no headers."""
    app = App("sales", given.bootstrap)
    read: Any = app.global_table if is_global else app.table
    read(given.topic, name="sales", **{given.part: Avro(Sale, registry=given.registry())})
    driver = driver_of(given, app)
    driver.restart()
    return next((key.item if given.part == "key" else value.item for key, value in driver.store("sales").items()), None)


async def select(given: Given, statement: str, schemas: Schemas, session: Session, topics: Any = None) -> Any:
    """Run a query as a push query runs. Persistent queries and scans of a table have the same source."""
    query = parse(statement)[0].statement
    assert isinstance(query, Select)
    plan = plan_query(query, session.catalog.find, Options(persistent=False, topics=topics or {}))
    await fetch_schemas(given.batch, plan.sources, schemas)
    with closing(TransientRun(plan, Environment(schemas=schemas, on_error=pytest.fail), refuse)) as run:
        run.add(TopicPartition(given.topic, 0), input_of(given.batch))
        run.process(1, ())
        return next((row[0] for row, _ in run.take()), None)


async def declared(given: Given, definition: str) -> Any:
    session = Session()
    await asyncio.to_thread(session.execute, definition)
    return await select(given, "SELECT item FROM sales EMIT CHANGES;", Schemas(given.registry()), session)


async def sql(given: Given) -> Any:
    if given.part == "key":
        columns = "item STRING KEY, place STRUCT<city STRING> KEY, other STRING"
        formats = f"KEY_FORMAT='{SQL_FORMATS[given.kind]}', VALUE_FORMAT='KAFKA'"
    else:
        columns = "item STRING, place STRUCT<city STRING>"
        formats = f"VALUE_FORMAT='{SQL_FORMATS[given.kind]}'"
    return await declared(given, f"CREATE STREAM sales ({columns}) WITH (KAFKA_TOPIC='{given.topic}', {formats});")


async def sql_from_topic(given: Given) -> Any:
    is_unwrapped = given.part == "key" and given.kind != "PROTOBUF"
    statement = f"SELECT {'ROWKEY->item' if is_unwrapped else 'item'} FROM TOPIC '{given.topic}' EMIT CHANGES;"
    query = parse(statement)[0].statement
    assert isinstance(query, Select)
    cluster = cluster_of(given.sql_config())
    async with cluster.admin:
        topics = await infer_topics(query, cluster.schemas, lambda topic: sample_topic(topic, cluster))
    if getattr(given.record, given.part) is None:
        return None
    if getattr(topics[given.topic], f"{given.part}_format").name != SQL_FORMATS[given.kind]:
        raise ShownAsBytes
    return await select(given, statement, cluster.schemas, Session(), topics)


async def sql_print(given: Given) -> Any:
    statement = parse(f"PRINT '{given.topic}' FROM BEGINNING LIMIT 1;")[0].statement
    assert isinstance(statement, Print)
    cluster = cluster_of(given.sql_config())
    printer = TopicPrinter(statement, cluster)
    async with cluster.admin:
        await printer.open()
        lines = [line async for lines in printer.lines() for line in lines]
        await printer.close()
    if f"{given.part}: <null>" in lines[-1]:
        return None
    if f"{given.part.capitalize()} format: {SQL_FORMATS[given.kind]}" not in lines:
        raise ShownAsBytes
    return item_of(json.JSONDecoder().raw_decode(lines[-1].partition(f"{given.part}: ")[2])[0])


async def sink(given: Given) -> Any:
    """Dry runs and running sinks have the same pipeline."""
    config = {
        "name": "sales",
        "connector.class": "FileStreamSink",
        "file": str(given.directory / "sales.txt"),
        "topics": given.topic,
        "key.converter": "StringConverter",
        "value.converter": "StringConverter",
        f"{given.part}.converter": CONVERTERS[given.kind],
        f"{given.part}.converter.schema.registry.url": given.registry_url,
        f"{given.part}.converter.max.retries": "0",
    }
    with SinkTester(config) as tester, pytest.MonkeyPatch.context() as patch:
        records: list[Any] = []
        patch.setattr(tester.task, "put", records.extend)
        tester.consume([given.record])
    assert f"__{given.part}_schema_id" not in [header.name for header in records[0].headers]
    return item_of(getattr(records[0], given.part))


READERS: dict[str, Reader] = {
    "consumer": consumer,
    "ottla consume": consume_command,
    "console": console,
    "stream": stream,
    "stream with its own serde": stream_with_own_serde,
    "table": table,
    "global table": partial(table, is_global=True),
    "SQL": sql,
    "FROM TOPIC": sql_from_topic,
    "PRINT": sql_print,
    "sink": sink,
}
SHOW_BYTES = {"ottla consume", "console", "FROM TOPIC", "PRINT"}


def outcome_of(reader: Reader, given: Given) -> object:
    try:
        item = asyncio.run(reader(given))
    except ShownAsBytes:
        return ShownAsBytes
    except AssertionError, TypeError, AttributeError, KeyError:
        raise
    except Exception as error:
        if is_retriable(error):
            return Outcome.OUTAGE
        if isinstance(error, SqlError) or not is_bad_record(error):
            raise
        return Outcome.BAD_RECORD
    return Outcome.NULL if item is None else item


@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("name", CASES)
def test_all_readers_agree(
    name: str, kind: str, part: Part, *, broker: KafkaBroker, unavailable_url: str, forms: Any, tmp_path: Path
) -> None:
    case = CASES[name]
    written = case.write(forms(kind, part))
    url = unavailable_url if case.expected is Outcome.OUTAGE else broker.schema_registry_url
    given = Given(broker.bootstrap_servers, url, kind, part, produced(broker, part, written), tmp_path)
    expected: dict[str, object] = dict.fromkeys(READERS, case.expected)
    if case.expected in (Outcome.BAD_RECORD, Outcome.OUTAGE):
        expected |= dict.fromkeys(SHOW_BYTES, ShownAsBytes)
        if kind == "JSON" and written.data == forms(kind, part).bare:
            expected["console"] = ITEM  # The bytes are plain JSON.
    if case.expected is Outcome.OUTAGE or name == "truncated payload":
        expected["FROM TOPIC"] = case.expected  # The record names a schema that may exist, or does.
    assert {reader: outcome_of(read, given) for reader, read in READERS.items()} == expected


@pytest.mark.parametrize("name", CASES)
def test_change_events_are_read_alike(
    name: str, *, broker: KafkaBroker, unavailable_url: str, forms: Any, tmp_path: Path
) -> None:
    case = CASES[name]
    key = forms("AVRO", "key")
    written = case.write(forms("AVRO", "value", as_change_event=True))
    topic = broker.topic(names.unique("sales"))
    with sync.Producer(broker.bootstrap_servers) as producer:
        producer.send(topic, written.data, key=key.bare, headers=(*written.headers, (key.header_name, key.header)))
    url = unavailable_url if case.expected is Outcome.OUTAGE else broker.schema_registry_url
    given = Given(broker.bootstrap_servers, url, "AVRO", "value", fetched(broker, topic), tmp_path)
    definition = f"""CREATE TABLE sales (place STRUCT<city STRING> PRIMARY KEY, item STRING)
        WITH (KAFKA_TOPIC='{topic}', FORMAT='AVRO', ENVELOPE='DEBEZIUM');"""
    assert outcome_of(partial(declared, definition=definition), given) == case.expected


def test_a_query_stores_and_rewrites_records_whose_schemas_are_in_headers(
    broker: KafkaBroker, forms: Any, tmp_path: Path
) -> None:
    key, value = forms("PROTOBUF", "key"), forms("AVRO", "value")
    topic, copies = broker.topic(names.unique("sales")), names.unique("copies")
    headers = [("trace", b"1"), (key.header_name, key.header), (value.header_name, value.header)]
    with sync.Producer(broker.bootstrap_servers) as producer:
        producer.send(topic, value.bare, key=key.bare, headers=headers)
    server = Server(broker.bootstrap_servers, broker.schema_registry_url, tmp_path / "sql.log")
    try:
        server.run(
            f"""CREATE STREAM sales (item STRING KEY, place STRUCT<city STRING>, sent ARRAY<STRUCT<key STRING,
                value BYTES>> HEADERS) WITH (KAFKA_TOPIC='{topic}', KEY_FORMAT='PROTOBUF', VALUE_FORMAT='AVRO');
            CREATE STREAM copies WITH (KAFKA_TOPIC='{copies}', FORMAT='AVRO') AS SELECT item, place->city FROM sales;
            CREATE TABLE counts WITH (KAFKA_TOPIC='{topic}-counts') AS SELECT place->city, COUNT(*) FROM sales
                GROUP BY place->city;""",
            {"auto.offset.reset": "earliest"},
        )
        assert server.rows("SELECT item, ARRAY_LENGTH(sent) FROM sales EMIT CHANGES LIMIT 1;") == [[ITEM, 3]]
        assert server.rows("SELECT * FROM copies EMIT CHANGES LIMIT 1;") == [[ITEM, "Oslo"]]
        assert server.rows("SELECT * FROM counts EMIT CHANGES LIMIT 1;") == [["Oslo", 1]]
        assert server.rows("SELECT * FROM counts WHERE city = 'Oslo';") == [["Oslo", 1]]
    finally:
        server.stop()
    assert fetched(broker, copies)[0].headers == (("trace", b"1"),)


def test_the_command_line_drops_the_header_of_a_value_that_it_writes_anew(
    broker: KafkaBroker, forms: Any, tmp_path: Path
) -> None:
    value = forms("JSON", "value")
    topic = produced(broker, "value", value.with_headers(value.bare, value.header)).topic
    ottla, registry = Ottla(broker.bootstrap_servers, tmp_path), ("--registry", broker.schema_registry_url)
    line = ottla("consume", topic, "-n", "1", "-f", "json").stdout
    schema = tmp_path / "sale.json"
    schema.write_text('{"type": "object"}')
    copies = broker.topic(names.unique("copies"))
    ottla("produce", copies, "-f", "json", "--schema", str(schema), *registry, stdin=line)
    record = fetched(broker, copies)[0]
    assert item_of(SchemaDeserializer(broker.schema_registry_url)(record.value)) == ITEM
    assert record.headers == (("trace", b"1"),)
