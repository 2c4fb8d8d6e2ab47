"""Each part of the platform that writes records, and Confluent's serializers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, time
from decimal import Decimal
from functools import cache, partial
from typing import Any
from zlib import crc32

import msgspec
import pyarrow as pa
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry import avro as confluent_avro
from confluent_kafka.schema_registry import json_schema as confluent_json
from confluent_kafka.schema_registry import protobuf as confluent_protobuf
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory

from harness.converters import converter_of
from harness.proto_classes import compiled
from harness.rest_proxy import v2
from harness.round_trips import schemas
from harness.round_trips.proxy import Post, posted
from harness.round_trips.values import (
    AS_AVRO_JSON,
    AS_JSON,
    AS_NUMBERS,
    GENERATORS,
    WINDOW_MS,
    Case,
    Type,
    Window,
    Written,
    converted,
)
from harness.sql_session import Session
from ottla import formats, streams
from ottla.analytics.field_names import FieldNames
from ottla.analytics.writing.destination import Destination
from ottla.analytics.writing.records import RecordEncoder, Target
from ottla.analytics.writing.tables import SourceColumn
from ottla.cli.records.parsers import ProduceOptions, parser
from ottla.cli.records.schema_values import Schemas as ProduceSchemas
from ottla.client._history.event_codec import EventCodec
from ottla.connect.api import Converter
from ottla.console.records.encoder import ProduceRequest, encode_records
from ottla.formats import RegistryClient
from ottla.formats.texts import TextSerializer
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import value_serde, writer_schemas
from ottla.sql.operators.keys import relation_key
from ottla.sql.plan.relation import Relation

PARTS: tuple[Any, Any] = ("key", "value")
REGISTERED = {
    "avro": ("AVRO", schemas.avro_schema),
    "json-schema": ("JSON", schemas.json_schema),
    "protobuf": ("PROTOBUF", schemas.proto_file),
}
FORMATS = (*REGISTERED, "json", "envelope", "primitive", "delimited", "bare protobuf")
"""``envelope`` is Connect's JSON with a schema, and ``primitive`` is what Kafka's own serializers write."""
SERDES = {
    "boolean": formats.BOOLEAN,
    "int16": formats.SHORT,
    "int32": formats.INTEGER,
    "int64": formats.LONG,
    "float32": formats.FLOAT,
    "float64": formats.DOUBLE,
    "string": formats.STRING,
    "bytes": formats.BYTES,
}
SERIALIZERS = {
    "avro": formats.AvroSerializer,
    "json-schema": formats.JsonSerializer,
    "protobuf": formats.ProtobufSerializer,
}
STREAMS_SERDES: Mapping[str, Any] = {
    "avro": streams.Avro,
    "json-schema": streams.JsonSchema,
    "protobuf": streams.Protobuf,
}
SQL_FORMATS = {
    "avro": "AVRO",
    "json-schema": "JSON_SR",
    "protobuf": "PROTOBUF",
    "json": "JSON",
    "primitive": "KAFKA",
    "delimited": "DELIMITED",
    "bare protobuf": "PROTOBUF_NOSR",
}
CONVERTERS = {
    "avro": "io.confluent.connect.avro.AvroConverter",
    "json-schema": "JsonSchemaConverter",
    "protobuf": "ProtobufConverter",
    "json": "JsonConverter",
    "envelope": "JsonConverter",
}
PRIMITIVE_CONVERTERS = {
    "boolean": "BooleanConverter",
    "int16": "ShortConverter",
    "int32": "IntegerConverter",
    "int64": "LongConverter",
    "float32": "FloatConverter",
    "float64": "DoubleConverter",
    "string": "StringConverter",
    "bytes": "org.apache.kafka.connect.converters.ByteArrayConverter",
}
APICURIO = "io.apicurio.registry.utils.converter.AvroConverter"
BINARY_DATA = "io.debezium.converters.BinaryDataConverter"
CONSOLE_FORMATS = {**dict.fromkeys(REGISTERED, "schema"), "json": "json", "string": "text", "bytes": "base64"}
V2_FORMATS = {
    "avro": "avro",
    "json-schema": "jsonschema",
    "protobuf": "protobuf",
    "json": "json",
    "primitive": "binary",
}
_PYTHON_TYPES: Mapping[str, Any] = {
    "null": str | None,
    "boolean": bool,
    "int64": int,
    "float64": float,
    "decimal": Decimal,
    "string": str,
    "bytes": bytes,
    "date": date,
    "time": time,
    "timestamp": datetime,
    "array": list[int],
    "map": dict[str, str],
    "union": int | str,
    "any": Any,
}
_IMPORTED = {
    "confluent/meta.proto": """syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }""",
    "confluent/type/decimal.proto": """syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "google/type/date.proto": """syntax = "proto3"; package google.type;
        message Date { int32 year = 1; int32 month = 2; int32 day = 3; }""",
    "google/type/timeofday.proto": """syntax = "proto3"; package google.type;
        message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }""",
}
"""The files that the schemas of Connect and SQL import, and that protoc does not have."""
_ONLY_IN_RECORDS = ("null", "array", "map", "struct", "union", "any")


@dataclass(frozen=True)
class Registries:
    """The clients of one registry."""

    url: str
    ottla: RegistryClient
    confluent: SchemaRegistryClient


@dataclass(frozen=True)
class Writer:
    """``kinds`` are those that it takes in each of its formats. ``package`` has its code."""

    write: Callable[[Case, Registries], Sequence[Written]]
    package: str | None
    kinds: Mapping[str, Collection[str]]
    has_windows: bool = False
    only_in_records: Mapping[str, Collection[str]] = field(default_factory=dict)
    """By format, the kinds that it does not write as a whole key or value, or only as it writes fields."""

    def scalars(self, form: str) -> list[str]:
        """Return the kinds that are tried as a whole key and value."""
        omitted = (*_ONLY_IN_RECORDS, *self.only_in_records.get(form, ()))
        return [] if "protobuf" in form else [kind for kind in self.kinds[form] if kind not in omitted]


def _each(case: Case, writer_of: Callable[[Any, Type], Callable[[Any], Any]]) -> list[Written]:
    write_key, write_value = (writer_of(part, case.type_of(part)) for part in PARTS)
    return [Written(write_key(key), write_value(value)) for key, value in case.rows]


def _json_text(data_type: Type, value: Any) -> str:
    return json.dumps(converted(data_type, value, AS_JSON))


def serializers(case: Case, registries: Registries, *, id_in_header: bool = False) -> list[Written]:
    if case.format not in REGISTERED:
        return _each(case, lambda _, data_type: plain_serde(case, data_type).serialize)
    writers = []
    for part in PARTS:
        schema = REGISTERED[case.format][1](case.type_of(part))
        serializer = SERIALIZERS[case.format](registries.ottla, schema, id_in_header=id_in_header)
        writers.append(serializer.for_topic(case.topic, part))
    written = []
    for key, value in case.rows:
        headers: list[tuple[str, bytes | None]] = []
        arguments = [headers] if id_in_header else []
        written.append(Written(writers[0](key, *arguments), writers[1](value, *arguments), headers))
    return written


def plain_serde(case: Case, data_type: Type) -> formats.Serde:
    return formats.JSON if case.format == "json" else SERDES[str(data_type)]


def produce_command(case: Case, registries: Registries) -> list[Written]:
    parse = parser("lines", ProduceOptions(topic=case.topic, separator=b"\t"), always=True)
    assert parse is not None
    if case.format in REGISTERED:
        kind, schema = REGISTERED[case.format]
        by_part = {part: TextSerializer(registries.ottla, (kind, schema(case.type_of(part)))) for part in PARTS}
        parse = ProduceSchemas(case.topic, by_part).parser(parse)
    written = []
    for row in case.rows:
        texts = row if case.format == "primitive" else map(_json_text, (case.key_type, case.value_type), row)
        record = parse("\t".join(texts).encode())
        assert record is not None
        written.append(Written(*record[:3]))
    return written


def _register(case: Case, registries: Registries) -> None:
    if case.format in REGISTERED:
        kind, schema = REGISTERED[case.format]
        for part in PARTS:
            registries.ottla.register(f"{case.topic}-{part}", schema(case.type_of(part)), kind)


def console(case: Case, registries: Registries) -> list[Written]:
    _register(case, registries)
    form = CONSOLE_FORMATS[str(case.value_type) if case.format == "primitive" else case.format]
    records = [
        {"key": converted(case.key_type, key, AS_JSON), "value": converted(case.value_type, value, AS_JSON)}
        for key, value in case.rows
    ]
    body = json.dumps({"records": records, "key_format": form, "value_format": form})
    encoded = encode_records(msgspec.json.decode(body, type=ProduceRequest), case.topic, lambda: registries.ottla)
    return [Written(record.key, record.value, record.headers) for record in encoded]


def rest_body(case: Case, registries: Registries) -> list[Written]:
    def post(key: Any, value: Any) -> Post:
        if case.format == "primitive":
            return Post(plain_serde(case, case.value_type).serialize(value), "text/plain", [("key", key)])
        key = converted(case.key_type, key, AS_JSON)
        # In a query, a string has quotes only if they are to be stored.
        text = key if isinstance(key, str) and case.format in REGISTERED else json.dumps(key)
        return Post(_json_text(case.value_type, value).encode(), "application/json", [("key", text)])

    _register(case, registries)
    return posted(case.topic, [post(*row) for row in case.rows], registries.url)


def rest_v2(case: Case, registries: Registries) -> list[Written]:
    """The v3 API has the same encoders."""
    notation = AS_AVRO_JSON if case.format == "avro" else AS_JSON
    records = [
        {"key": converted(case.key_type, key, notation), "value": converted(case.value_type, value, notation)}
        for key, value in case.rows
    ]
    body: dict[str, Any] = {"records": records}
    if case.format in REGISTERED:
        body |= {f"{part}_schema": REGISTERED[case.format][1](case.type_of(part)) for part in PARTS}
    return posted(case.topic, [Post(json.dumps(body).encode(), v2(V2_FORMATS[case.format]))], registries.url)


def streams_serde(case: Case, part: str, registries: Registries) -> Any:
    data_type = case.type_of(part)
    if case.format not in REGISTERED:
        return plain_serde(case, data_type)
    return STREAMS_SERDES[case.format](registry=registries.ottla, schema=REGISTERED[case.format][1](data_type))


def streams_application(case: Case, registries: Registries) -> list[Written]:
    app = streams.App("writer", "127.0.0.1:1")
    stream: Any = app.stream("in", **{part: streams_serde(case, part, registries) for part in PARTS})
    if case.window is not None:
        windows: Any = streams.Tumbling(WINDOW_MS) if case.window == "time" else streams.Session(WINDOW_MS)
        stream = stream.group_by_key().window(windows).reduce(lambda _, last: last, name="last").to_stream()
    stream.to(case.topic)
    with streams.TestDriver(app) as driver:
        for key, value in case.rows:
            if not isinstance(key, Window):
                driver.send("in", value, key=key)
                continue
            for timestamp_ms in sorted({key.start_ms, key.end_ms or key.start_ms}):
                driver.send("in", value, key=key.key, timestamp_ms=timestamp_ms)
        # A session that grows replaces its earlier result.
        results = dict(driver.read(case.topic)) if case.window else None
        pairs = driver.read(case.topic) if results is None else results.items()
        return [Written(key, value) for key, value in pairs if value is not None]


def sql_relation(case: Case, key_type: Type, value_type: Type, session: Session) -> Relation:
    """Declare the stream ``s`` over the topic of a case. A record is several columns, and any other type one."""
    columns = []
    for data_type, name, suffix in ((key_type, "k", " KEY"), (value_type, "v", "")):
        fields = {name: data_type} if isinstance(data_type, str) else data_type
        columns += [f"`{column}` {schemas.SQL[kind]}{suffix}" for column, kind in fields.items()]
    options = [f"KAFKA_TOPIC='{case.topic}'"]
    options.append(f"FORMAT='{SQL_FORMATS[case.format]}'")
    if isinstance(value_type, str) and case.format not in ("primitive", "delimited"):
        options.append("WRAP_SINGLE_VALUE=false")
    if "protobuf" in case.format:
        options.append("VALUE_PROTOBUF_NULLABLE_REPRESENTATION='OPTIONAL'")
    if case.window is not None:
        options.append(
            "WINDOW_TYPE='SESSION'" if case.window == "session" else "WINDOW_TYPE='TUMBLING', WINDOW_SIZE='1 MINUTE'"
        )
    session.execute(f"CREATE STREAM s ({', '.join(columns)}) WITH ({', '.join(options)});")
    return session.catalog.find("S")


def sql(case: Case, registries: Registries) -> list[Written]:
    """Persistent queries and INSERT statements write with these serdes."""
    relation = sql_relation(case, case.key_type, case.value_type, Session())
    known = Schemas(registries.ottla)
    for schema in writer_schemas(relation):
        asyncio.run(known.fetch(schema))
    keys = relation_key(relation, known)
    values = value_serde(relation.value_columns, relation.value_format, case.topic, known)

    def row(data_type: Type, value: Any) -> Any:
        if isinstance(value, Window):
            return streams.Windowed(
                row(data_type, value.key), value.start_ms, value.end_ms or value.start_ms + WINDOW_MS
            )
        value = converted(data_type, value, AS_NUMBERS)
        return [value] if isinstance(data_type, str) else list(value.values())

    return _each(case, lambda part, kind: lambda value: (keys if part == "key" else values).serialize(row(kind, value)))


def connect_converter(case: Case, part: str, registries: Registries, name: str | None = None) -> Converter:
    settings = {}
    if name == APICURIO:
        settings = {f"apicurio.registry.{option}": "true" for option in ("as-confluent", "auto-register")}
        settings["apicurio.registry.url"] = registries.url
    elif case.format in REGISTERED:
        settings["schema.registry.url"] = registries.url
    if case.format == "protobuf":
        settings["optional.for.nullables"] = "true"
    if case.format == "json":
        # Without a schema, no reader can know the scale of a decimal in base64.
        settings = {"schemas.enable": "false", "decimal.format": "NUMERIC"}
    default = PRIMITIVE_CONVERTERS[str(case.type_of(part))] if case.format == "primitive" else CONVERTERS[case.format]
    return converter_of(name or default, settings, part=part)


def connect(case: Case, registries: Registries, name: str | None = None) -> list[Written]:
    def writer_of(part: str, data_type: Type) -> Callable[[Any], bytes | None]:
        converter = connect_converter(case, part, registries, name)
        return lambda value: converter.to_bytes(case.topic, value, schemas.connect_schema(data_type))

    return _each(case, writer_of)


def event_codec(case: Case) -> tuple[EventCodec, type]:
    assert not isinstance(case.value_type, str)
    event = make_dataclass("Event", [(name, _PYTHON_TYPES[kind]) for name, kind in case.value_type.items()])
    return EventCodec(case.topic, event, serializer=None, deserializer=None, key_serializer=formats.JSON), event


def event_store(case: Case, _registries: Registries) -> list[Written]:
    codec, event = event_codec(case)

    async def encode() -> list[Written]:
        records = [await codec.encode(await codec.key(key), [event(**value)]) for key, value in case.rows]
        return [Written(record.key, record.value, record.headers) for (record,) in records]

    return asyncio.run(encode())


def query_to_topic(case: Case, registries: Registries) -> list[Written]:
    keys, values = zip(*case.rows, strict=True)
    arrays = {
        "_key": pa.array(keys, schemas.arrow_type(case.key_type)),
        "_value": pa.array(values, schemas.arrow_type(case.value_type)),
    }
    batch = pa.record_batch(arrays)
    form: Any = "json" if case.format == "primitive" else case.format
    columns = [SourceColumn(field, None, FieldNames()) for field in batch.schema]
    target = Target(topic=case.topic, format=form)
    encoder = RecordEncoder(columns, target, registries.ottla, Destination(), FieldNames())
    return [Written(record.key, record.value, record.headers) for record in encoder.encode(batch)]


@cache
def message_class(file: str) -> Any:
    """Return the class that protoc generates for the first message of a file."""
    pool = descriptor_pool.DescriptorPool()
    name = f"schema{crc32(file.encode())}.proto"
    descriptors = compiled({name: file, **_IMPORTED}, "--include_imports").file
    for descriptor in descriptors:
        pool.Add(descriptor)
    (own,) = (descriptor for descriptor in descriptors if descriptor.name == name)
    return message_factory.GetMessageClass(pool.FindFileByName(name).message_types_by_name[own.message_type[0].name])


def confluent(case: Case, registries: Registries) -> list[Written]:
    def writer_of(part: str, data_type: Type) -> Callable[[Any], bytes | None]:
        context = SerializationContext(case.topic, part)
        schema = REGISTERED[case.format][1](data_type)
        if case.format == "avro":
            return partial(confluent_avro.AvroSerializer(registries.confluent, schema), ctx=context)
        if case.format == "json-schema":
            write = confluent_json.JSONSerializer(schema, registries.confluent)
            return lambda value: write(converted(data_type, value, AS_JSON), context)
        message = message_class(schema)
        write = confluent_protobuf.ProtobufSerializer(message, registries.confluent)
        return lambda value: write(json_format.Parse(_json_text(data_type, value), message()), context)

    return _each(case, writer_of)


def _without(kinds: Collection[str], *omitted: str) -> list[str]:
    return [kind for kind in kinds if kind not in omitted]


_WITH_SCHEMAS = {"avro": schemas.AVRO, "json-schema": schemas.JSON_SCHEMA, "protobuf": schemas.PROTOBUF}
_IN_PYTHON = {**_WITH_SCHEMAS, "json": GENERATORS, "primitive": SERDES}
WRITERS: Mapping[str, Writer] = {
    "serializers": Writer(serializers, "formats", _IN_PYTHON),
    "serializers with ids in headers": Writer(partial(serializers, id_in_header=True), "formats", _WITH_SCHEMAS),
    "ottla produce": Writer(produce_command, "cli", {**_IN_PYTHON, "primitive": ["string"]}),
    "console": Writer(console, "console", {**_IN_PYTHON, "primitive": ["string", "bytes"]}),
    "REST proxy, plain body": Writer(rest_body, "rest_proxy", {**_IN_PYTHON, "primitive": ["string", "bytes"]}),
    "REST proxy, v2": Writer(
        rest_v2,
        "rest_proxy",
        {**_IN_PYTHON, "primitive": ["bytes"]},
        only_in_records=dict.fromkeys(("avro", "json-schema", "json"), _without(GENERATORS, "string", "bytes")),
    ),
    "streams": Writer(streams_application, "streams", _IN_PYTHON, has_windows=True),
    "SQL": Writer(
        sql,
        "sql",
        {
            **dict.fromkeys(SQL_FORMATS, schemas.SQL),
            "primitive": ["boolean", "int32", "int64", "float64", "string", "bytes", "timestamp"],
            "delimited": _without(schemas.SQL, "array", "map", "struct"),
        },
        has_windows=True,
    ),
    "Connect": Writer(connect, "connect", {**dict.fromkeys(CONVERTERS, schemas.CONNECT), "primitive": SERDES}),
    "Apicurio's converter": Writer(
        partial(connect, name=APICURIO), "connect", {"avro": schemas.CONNECT}, only_in_records={"avro": GENERATORS}
    ),
    "Debezium's converter": Writer(partial(connect, name=BINARY_DATA), "connect", {"primitive": ["bytes"]}),
    "EventStore": Writer(event_store, "client", {"json": _PYTHON_TYPES}, only_in_records={"json": GENERATORS}),
    "ottla query": Writer(
        query_to_topic,
        "analytics",
        {**dict.fromkeys((*REGISTERED, "json"), schemas.ARROW), "primitive": ["string", "bytes"]},
        # It writes such keys as text or bytes, and refuses floats.
        only_in_records={
            **dict.fromkeys(REGISTERED, ("string", "bytes")),
            "json": ("string", "bytes", "date", "time", "timestamp", "float32", "float64"),
        },
    ),
    "Confluent's serializers": Writer(confluent, None, _WITH_SCHEMAS, only_in_records={"avro": ["decimal"]}),
}
