"""Each part of the platform that reads records, and Confluent's deserializers. A reader returns keys and values."""

from __future__ import annotations

import asyncio
import json
import re
from base64 import b64decode
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass
from datetime import datetime
from io import StringIO
from typing import Any

import fastavro
import pytest
from confluent_kafka.schema_registry import avro as confluent_avro
from confluent_kafka.schema_registry import json_schema as confluent_json
from confluent_kafka.schema_registry import protobuf as confluent_protobuf
from confluent_kafka.serialization import SerializationContext
from google.protobuf import json_format
from msgspec.structs import replace

from harness.round_trips import schemas
from harness.round_trips.values import WINDOW_MS, Case, Type, Window, Written, epoch_ms, parsed
from harness.round_trips.writers import (
    PARTS,
    REGISTERED,
    SERDES,
    V2_FORMATS,
    Registries,
    connect_converter,
    event_codec,
    message_class,
    plain_serde,
    sql_relation,
    streams_serde,
)
from harness.sql_session import Session
from ottla import formats, streams
from ottla.analytics.decoding import TopicDecoder
from ottla.cli.records.display import DisplayOptions, Readable
from ottla.client import RecordBatch, TopicPartition
from ottla.client._consumer.decode import Fetched, iter_batches
from ottla.console.records.decoder import RecordDecoder
from ottla.formats.detection.detector import Sampled
from ottla.formats.display.decodings import decoder_for
from ottla.formats.display.registered import RegisteredValues
from ottla.formats.display.search import TextSearch
from ottla.formats.framing import framed
from ottla.formats.registry.cache import SchemaCache
from ottla.formats.validation.labels import LabelledColumn, Schema, read_label
from ottla.formats.validation.payloads import payload_errors
from ottla.records.batch import read_header
from ottla.records.builder import BatchBuilder
from ottla.records.reader import read_body
from ottla.records.scan import scan
from ottla.rest_proxy.consumers.delivery import ConsumedRecord, embed
from ottla.rest_proxy.decoding import Decoder
from ottla.rest_proxy.displayed import TopicDisplay
from ottla.rest_proxy.media_types import Format
from ottla.sql.execution.cluster import cluster_of, fetch_schemas
from ottla.sql.execution.printing import TopicPrinter
from ottla.sql.execution.transient_run import TransientRun
from ottla.sql.formats.samples import Sample
from ottla.sql.formats.schemas import Schemas
from ottla.sql.metastore.topic_inference import infer_topics
from ottla.sql.operators.environment import Environment
from ottla.sql.parser.statements import parse
from ottla.sql.planner.queries import Options, plan_query
from ottla.streams.runtime.intake import input_of
from ottla.streams.task import refuse
from ottla.streams.windows.keys import session_windowed_serde, time_windowed_serde

Rows = Sequence[tuple[Any, Any]]
_AMBIGUOUS = {"int16": "integer", "float32": "float", "bytes": "hex"}
"""The primitives that look like others, and the decodings with which a user names them."""
_WIDER_IN_SQL = {"int8": "int32", "int16": "int32", "float32": "float64", "enum": "string"}


class NotReadable(Exception):
    """A reader has no way to be told a type that the bytes do not show."""


class Rejected(Exception):
    """The broker would not accept a record."""


@dataclass(frozen=True)
class Topic:
    """The records that a writer has made of a case."""

    case: Case
    records: Sequence[Written]
    registries: Registries

    def encoded(self) -> bytes:
        builder = BatchBuilder(base_offset=0)
        for record in self.records:
            builder.append(1, record.key, record.value, record.headers)
        return bytes(builder.build())

    def batch(self) -> RecordBatch:
        (batch,) = iter_batches(Fetched(TopicPartition(self.case.topic, 0), memoryview(self.encoded()), 0))
        return batch

    def ambiguous_kind(self) -> str | None:
        """Return the kind of primitives that no detector can recognize."""
        kind = self.case.value_type
        return kind if self.case.format == "primitive" and isinstance(kind, str) and kind in _AMBIGUOUS else None


@dataclass(frozen=True)
class Reader:
    """``reads`` and ``omits`` together name every format. ``package`` has its code."""

    read: Callable[[Topic], Rows]
    package: str | None
    reads: Collection[str]
    omits: Collection[str]
    has_windows: bool = True


def _each(topic: Topic, reader_of: Callable[[Any], Callable[[Any, Any], Any]]) -> Rows:
    read_key, read_value = map(reader_of, PARTS)
    return [(read_key(key, headers), read_value(value, headers)) for key, value, headers in topic.records]


def deserializers(topic: Topic) -> Rows:
    def reader_of(part: Any) -> Callable[[Any, Any], Any]:
        if topic.case.format in REGISTERED:
            deserializer = formats.SchemaDeserializer(topic.registries.ottla)
            return lambda data, headers: deserializer.read_record(part, data, headers)
        return lambda data, _: _plain_serde(topic.case, part).deserialize(data)

    return _each(topic, reader_of)


def _plain_serde(case: Case, part: str) -> formats.Serde:
    data_type = case.type_of(part)
    return SERDES["int64"] if (case.format, data_type) == ("primitive", "timestamp") else plain_serde(case, data_type)


def streams_application(topic: Topic) -> Rows:
    case = topic.case
    if case.format in REGISTERED:
        untyped = Case(case.topic, case.format, {"id": "int64"}, {"id": "int64"}, None, ())
        key, value = (streams_serde(untyped, part, topic.registries) for part in PARTS)
    else:
        key, value = (_plain_serde(case, part) for part in PARTS)
    if case.window is not None:
        is_session = case.window == "session"
        key = session_windowed_serde(key) if is_session else time_windowed_serde(key, lambda start: start + WINDOW_MS)
    app = streams.App("reader", "127.0.0.1:1")
    seen: list[Any] = []
    app.stream(case.topic, key=key, value=value).records().peek(seen.append)
    with streams.TestDriver(app) as driver, driver.batch():
        for record in topic.records:
            driver.send_bytes(case.topic, record.value, key=record.key, headers=record.headers)
    if case.window is None:
        return [(record.key, record.value) for record in seen]
    return [(_window(case, record.key.key, record.key.start, record.key.end), record.value) for record in seen]


def _window(case: Case, key: Any, start_ms: int, end_ms: int | None) -> Window:
    return Window(key, start_ms, end_ms if case.window == "session" else None)


def _displayed(topic: Topic, part: str, text: str) -> Any:
    """Return the value of a text of the console, `ottla consume` or PRINT."""
    case = topic.case
    if case.format == "primitive":
        return bytes.fromhex(text.removeprefix("0x")) if case.type_of(part) == "bytes" else text
    value = parsed(text)
    return value["payload"] if case.format == "envelope" else value


def _displayed_row(topic: Topic, key: str, value: str) -> tuple[Any, Any]:
    return _displayed_key(topic, key), _displayed(topic, "value", value)


def _displayed_key(topic: Topic, text: str) -> Any:
    if topic.case.window is None:
        return _displayed(topic, "key", text)
    key, _, interval = text.rpartition(" @ ")
    times_ms = [epoch_ms(datetime.fromisoformat(time)) for time in interval.split("/")]
    return Window(_displayed(topic, "key", key), *times_ms)


def _decoding(topic: Topic) -> Any:
    kind = topic.ambiguous_kind()
    if kind is not None and topic.case.window is not None:
        raise NotReadable
    return "auto" if kind is None else _AMBIGUOUS[kind]


def consume_command(topic: Topic) -> Rows:
    """Without options it prints the bytes, unless they have a registered schema."""
    is_binary = topic.case.format == "primitive" or (topic.case.window and topic.case.format not in REGISTERED)
    decoding = _decoding(topic) if is_binary else None
    config = {"bootstrap.servers": "127.0.0.1:1", "schema.registry.url": topic.registries.url}
    readable = Readable(DisplayOptions(key_as=decoding, value_as=decoding), config, "%k %v")
    records: Any = asyncio.run(readable.records(topic.batch()))
    return [_displayed_row(topic, record.key.decode(), record.value.decode()) for record in records]


def console(topic: Topic) -> Rows:
    decoder = decoder_for(_decoding(topic))
    decoders = {} if decoder is None else dict.fromkeys(PARTS, decoder)
    records = RecordDecoder(topic.case.topic, RegisteredValues(topic.registries.ottla), "text", decoders)
    batch = list(topic.batch())
    asyncio.run(records.prepare(batch))
    rows = []
    for record in batch:
        shown: Any = records.decode(record)
        assert records.has_key(shown.key.text, record)
        assert records.matches(TextSearch(shown.key.text, "key"), record)
        rows.append(_displayed_row(topic, shown.key.text, shown.value.text))
    return rows


def rest_events(topic: Topic) -> Rows:
    """The history of a key has the same records."""
    is_exact = _decoding(topic) != "auto"
    display = TopicDisplay(
        topic.case.topic, RegisteredValues(topic.registries.ottla), "base64" if is_exact else "detected"
    )
    batch = list(topic.batch())
    asyncio.run(display.prepare(batch))
    shown = [display.show(record) for record in batch]
    if is_exact:
        return [_from_base64(topic.case, record.key, record.value) for record in shown]
    texts = [
        [part if isinstance(part, str) else bytes(part).decode() for part in (one.key, one.value)] for one in shown
    ]
    return [_displayed_row(topic, *row) for row in texts]


def _from_base64(case: Case, key: str, value: str) -> tuple[Any, Any]:
    read_key, read_value = (_plain_serde(case, part).deserialize for part in PARTS)
    return read_key(b64decode(key)), read_value(b64decode(value))


def rest_instance(topic: Topic) -> Rows:
    """Primitives are read in the format ``binary``, but keys that can be detected are read in the format ``avro``."""
    case = topic.case
    decoder = Decoder(topic.registries.ottla, asyncio.to_thread)

    def consumed(embedded: str, records: Sequence[Written]) -> list[ConsumedRecord]:
        batch = Topic(case, records, topic.registries).batch()
        return asyncio.run(embed(list(batch), Format(embedded), decoder, 2**30))

    records = consumed(V2_FORMATS[case.format], topic.records)
    keys, values = ([bytes(getattr(record, part)).decode() for record in records] for part in PARTS)
    if case.format == "primitive":
        if _decoding(topic) != "auto":
            return [_from_base64(case, parsed(key), parsed(value)) for key, value in zip(keys, values, strict=True)]
        without_values = [record._replace(value=None) for record in topic.records]
        keys = [parsed(bytes(record.key)) for record in consumed("avro", without_values)]
        read = _plain_serde(case, "value").deserialize
        return [
            (_displayed_key(topic, key), read(b64decode(parsed(value))))
            for key, value in zip(keys, values, strict=True)
        ]
    if case.window is not None:
        keys = list(map(parsed, keys))
    rows = [_displayed_row(topic, key, value) for key, value in zip(keys, values, strict=True)]
    return _from_avro_json(topic, rows) if case.format == "avro" else rows


def _from_avro_json(topic: Topic, rows: Rows) -> Rows:
    """fastavro reads the JSON encoding of Avro's specification."""

    def reader_of(part: Any) -> Callable[[Any], Any]:
        first = topic.records[0]
        registered = topic.registries.ottla.schema(framed(part, getattr(first, part), first.headers).schema)
        schema = fastavro.parse_schema(json.loads(registered.text))

        def read(value: Any) -> Any:
            if isinstance(value, Window):
                return value._replace(key=read(value.key))
            return next(fastavro.json_reader(StringIO(json.dumps(value, default=float)), schema))

        return read

    read_key, read_value = map(reader_of, PARTS)
    return [(read_key(key), read_value(value)) for key, value in rows]


def sql_print(topic: Topic) -> Rows:
    if topic.ambiguous_kind() in ("int16", "float32"):
        raise NotReadable
    statement: Any = parse(f"PRINT '{topic.case.topic}';")[0].statement
    cluster = replace(cluster_of({"bootstrap.servers": "127.0.0.1:1"}), schemas=Schemas(topic.registries.ottla))
    printer = TopicPrinter(statement, cluster)
    batch = topic.batch()
    asyncio.run(printer._fetch_schemas(batch))
    rows = []
    for line in printer._lines_of(batch):
        if found := re.fullmatch(r"rowtime: .*?, key: (.*), value: (.*), partition: 0", line, re.DOTALL):
            text, value = found.groups()
            if topic.case.window is None:
                key = _displayed(topic, "key", text)
            else:
                ((text, start, end),) = re.findall(r"\[(.*)@(\d+)/(\d+|-)\]", text)
                key = Window(_displayed(topic, "key", text), int(start), None if end == "-" else int(end))
            rows.append((key, _displayed(topic, "value", value)))
    return rows


def _select(topic: Topic, source: str, session: Session) -> list[dict[str, Any]]:
    """Run a query as a push query runs. Persistent queries and scans of a table have the same source."""
    query: Any = parse(f"SELECT * FROM {source} EMIT CHANGES;")[0].statement
    known = Schemas(topic.registries.ottla)
    batch = topic.batch()

    async def sample(_: str) -> Sample:
        return {part: [Sampled(getattr(record, part), record.headers) for record in batch] for part in PARTS}

    async def planned() -> Any:
        topics = await infer_topics(query, known, sample)
        plan = plan_query(query, session.catalog.find, Options(persistent=False, topics=topics))
        await fetch_schemas(batch, plan.sources, known)
        return plan

    plan = asyncio.run(planned())
    with closing(TransientRun(plan, Environment(schemas=known, on_error=pytest.fail), refuse)) as run:
        run.add(TopicPartition(topic.case.topic, 0), input_of(batch))
        run.process(len(batch), ())
        return [dict(zip((column.name for column in plan.columns), row, strict=True)) for row, _ in run.take()]


def _windowed_in_sql(case: Case, key: Any, row: Mapping[str, Any]) -> Any:
    return key if case.window is None else _window(case, key, row["WINDOWSTART"], row.get("WINDOWEND"))


def _declared_in_sql(data_type: Type) -> Type:
    if isinstance(data_type, str):
        return _WIDER_IN_SQL.get(data_type, data_type)
    return {
        name: _WIDER_IN_SQL.get(kind, kind) if kind not in ("union", "any") else "string"
        for name, kind in data_type.items()
    }


def sql_stream(topic: Topic) -> Rows:
    case = topic.case
    if topic.ambiguous_kind() in ("int16", "float32"):
        raise NotReadable
    session = Session()
    sql_relation(case, _declared_in_sql(case.key_type), _declared_in_sql(case.value_type), session)
    rows = _select(topic, "s", session)
    return [(_windowed_in_sql(case, row.get("k", row), row), row.get("v", row)) for row in rows]


def sql_from_topic(topic: Topic) -> Rows:
    """JSON that is not an object of columns is its text."""
    case = topic.case
    if topic.ambiguous_kind() in ("int16", "float32"):
        raise NotReadable

    def part_of(row: Mapping[str, Any], part: str, column: str) -> Any:
        if column not in row:
            return row.get("PAYLOAD", row)
        return _displayed(topic, part, row[column]) if case.format in ("json", "envelope") else row[column]

    rows = _select(topic, f"TOPIC '{case.topic}'", Session())
    return [
        (_windowed_in_sql(case, part_of(row, "key", "ROWKEY"), row), part_of(row, "value", "ROWVAL")) for row in rows
    ]


def connect(topic: Topic) -> Rows:
    case = topic.case
    if (case.format, case.value_type) == ("primitive", "timestamp"):
        case = Case(case.topic, case.format, "int64", "int64", None, ())

    def reader_of(part: str) -> Callable[[Any, Any], Any]:
        converter: Any = connect_converter(case, part, topic.registries)
        if case.format in REGISTERED:
            return lambda data, headers: converter.from_record(case.topic, data, headers)[0]
        return lambda data, _: converter.from_bytes(case.topic, data)[0]

    return _each(topic, reader_of)


def query(topic: Topic) -> Rows:
    case = topic.case
    kind = topic.ambiguous_kind()
    declared = {} if kind in (None, "bytes") else dict.fromkeys(("_key", "_value"), schemas.ARROW[str(kind)])
    batches = [topic.batch()]
    decoder = TopicDecoder.infer(case.topic, batches, topic.registries.ottla, declared)
    decoded = decoder.decode(batches, decoder.schema.names, lambda error: pytest.fail(str(error)), latest=True)
    assert decoded.identity is not None
    assert len(set(decoded.identity.to_pylist())) == len({record.key for record in topic.records})
    columns = {name: array.to_pylist() for name, array in decoded.columns.items()}
    rows = []
    for index in range(decoded.count):
        row = {name: values[index] for name, values in columns.items()}
        key = row["_key"]
        if case.window is not None:
            key = Window(key.pop("key"), *map(epoch_ms, key.values()))
        rows.append((key, row.get("_value", row)))
    return rows


def event_store(topic: Topic) -> Rows:
    """It loads only events, which have their class in the field ``type``."""
    if b'"type":"Event"' not in (topic.records[0].value or b""):
        raise NotReadable
    codec, _ = event_codec(topic.case)
    events, _ = asyncio.run(codec.decode(list(topic.batch())))
    return [(parsed(record.key or b""), asdict(event)) for record, event in zip(topic.records, events, strict=True)]


def payload_validation(topic: Topic) -> Rows:
    """It returns no values, so records that it accepts count as equal."""
    data = topic.encoded()
    body = read_body(data, read_header(data))
    for part in PARTS:
        column = LabelledColumn(part, body, scan(read_header(data), body))
        known = {}
        for label in filter(None, set(column.labels)):
            schema = SchemaCache(lambda: topic.registries.ottla).load(read_label(label)[0], None)
            known[label] = Schema(schema.type, schema.text, tuple(schema.references.items()))
        for error in payload_errors(column, known):
            raise Rejected(error)
    return topic.case.rows


def confluent(topic: Topic) -> Rows:
    case = topic.case
    client = topic.registries.confluent
    if (case.format, case.value_type) == ("avro", "decimal"):
        raise NotReadable  # It takes any schema of the type "bytes" for plain bytes.
    if any(len(record.key or b"") < 6 or len(record.value or b"") < 6 for record in topic.records):
        raise NotReadable  # It expects room for a prefix, even if a header names the schema.

    def reader_of(part: str) -> Callable[[Any, Any], Any]:
        read: Any
        if case.format == "protobuf":
            read = _confluent_protobuf_reader(topic, part)
        elif case.format == "avro":
            read = confluent_avro.AvroDeserializer(client)
        else:
            read = confluent_json.JSONDeserializer(None, schema_registry_client=client)
        return lambda data, headers: read(data, SerializationContext(case.topic, part, list(headers)))

    return _each(topic, reader_of)


def _confluent_protobuf_reader(topic: Topic, part: str) -> Callable[[bytes, SerializationContext], Any]:
    """The class is what protoc makes of the registered schema."""
    latest = topic.registries.ottla.latest(f"{topic.case.topic}-{part}")
    # As Confluent's registry does, ours prints the maps of a registered descriptor in a form that protoc refuses.
    text = schemas.proto_file(topic.case.type_of(part)) if "map_entry" in latest.text else latest.text
    deserializer = confluent_protobuf.ProtobufDeserializer(message_class(text))

    def read(data: bytes, context: SerializationContext) -> Any:
        message = deserializer(data, context)
        fields = json_format.MessageToDict(
            message, always_print_fields_with_no_presence=True, preserving_proto_field_name=True
        )
        return {field.name: fields.get(field.name) for field in message.DESCRIPTOR.fields}

    return read


_SQL_ONLY = ("delimited", "bare protobuf")
"""Only their declared columns tell what the bytes mean. Other readers show them as text and as bytes."""
_DETECTED = (*REGISTERED, "json", "envelope", "primitive")
_SERDES = (*REGISTERED, "json", "primitive")
_UNREGISTERED = ("json", "envelope", "primitive", *_SQL_ONLY)
READERS: Mapping[str, Reader] = {
    "deserializers": Reader(deserializers, "formats", _SERDES, ("envelope", *_SQL_ONLY), has_windows=False),
    "streams": Reader(streams_application, "streams", _SERDES, ("envelope", *_SQL_ONLY)),
    "ottla consume": Reader(consume_command, "cli", _DETECTED, _SQL_ONLY),
    "console": Reader(console, "console", _DETECTED, _SQL_ONLY),
    "REST proxy, events": Reader(rest_events, "rest_proxy", _DETECTED, _SQL_ONLY),
    "REST proxy, v2": Reader(rest_instance, "rest_proxy", _SERDES, ("envelope", *_SQL_ONLY)),
    "SQL": Reader(sql_stream, "sql", (*_SERDES, *_SQL_ONLY), ["envelope"]),
    "FROM TOPIC": Reader(sql_from_topic, "sql", _DETECTED, _SQL_ONLY),
    "PRINT": Reader(sql_print, "sql", _DETECTED, _SQL_ONLY),
    "Connect": Reader(connect, "connect", _DETECTED, _SQL_ONLY, has_windows=False),
    "ottla query": Reader(query, "analytics", _DETECTED, _SQL_ONLY),
    "EventStore": Reader(event_store, "client", ["json"], (*REGISTERED, "envelope", "primitive", *_SQL_ONLY), False),
    "payload validation": Reader(payload_validation, "broker", REGISTERED, _UNREGISTERED, has_windows=False),
    "Confluent's deserializers": Reader(confluent, None, REGISTERED, _UNREGISTERED, has_windows=False),
}
