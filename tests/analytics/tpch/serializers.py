"""The rows of TPC-H as record values, written without Ottla's code."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from typing import Any

import msgspec
import pyarrow as pa
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pool, message_factory

from harness.proto_classes import compiled

Serializer = Callable[[dict[str, Any], SerializationContext], bytes]

MONEY = pa.decimal128(15, 2)
AVRO_TYPES = {
    pa.int32(): "int",
    pa.int64(): "long",
    pa.string(): "string",
    pa.date32(): {"type": "int", "logicalType": "date"},
    MONEY: {"type": "bytes", "logicalType": "decimal", "precision": MONEY.precision, "scale": MONEY.scale},
}
PROTOBUF_FIELDS = {
    pa.int32(): "int32 %s = %d;",
    pa.int64(): "int64 %s = %d;",
    pa.string(): "string %s = %d;",
    pa.date32(): "google.type.Date %s = %d;",
    MONEY: """confluent.type.Decimal %s = %d [
        (confluent.field_meta) = {params: [{key: "precision", value: "15"}, {key: "scale", value: "2"}]}];""",
}
PROTOBUF_IMPORTS = {
    "google/type/date.proto": """syntax = "proto3"; package google.type;
        message Date { int32 year = 1; int32 month = 2; int32 day = 3; }""",
    "confluent/type/decimal.proto": """syntax = "proto3"; package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "confluent/meta.proto": """syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }""",
}


def json_serializer(_columns: pa.Schema, _registry: SchemaRegistryClient) -> Serializer:
    """Return a serializer without a schema. Decimals are JSON numbers, and dates are ISO 8601 text."""
    encoder = msgspec.json.Encoder(decimal_format="number")
    return lambda row, _context: encoder.encode(row)


def avro_serializer(columns: pa.Schema, registry: SchemaRegistryClient) -> Serializer:
    fields = [{"name": column.name, "type": AVRO_TYPES[column.type]} for column in columns]
    return AvroSerializer(registry, json.dumps({"type": "record", "name": "Row", "fields": fields}))


def protobuf_serializer(columns: pa.Schema, registry: SchemaRegistryClient) -> Serializer:
    message_class = _message_class(columns)
    serializer = ProtobufSerializer(message_class, registry, {"use.deprecated.format": False})

    def serialize(row: dict[str, Any], context: SerializationContext) -> bytes:
        fields = {name: _protobuf_value(value) for name, value in row.items()}
        return serializer(message_class(**fields), context)

    return serialize


def _message_class(columns: pa.Schema) -> type:
    imports = " ".join(f'import "{name}";' for name in PROTOBUF_IMPORTS)
    fields = " ".join(PROTOBUF_FIELDS[column.type] % (column.name, tag) for tag, column in enumerate(columns, 1))
    text = f'syntax = "proto3"; {imports} message Row {{ {fields} }}'
    pool = descriptor_pool.DescriptorPool()
    for file in compiled({**PROTOBUF_IMPORTS, "row.proto": text}, "--include_imports").file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Row"))


def _protobuf_value(value: object) -> object:
    if isinstance(value, date):
        return {"year": value.year, "month": value.month, "day": value.day}
    if isinstance(value, Decimal):
        cents = int(value.scaleb(MONEY.scale))
        data = cents.to_bytes(cents.bit_length() // 8 + 1, signed=True)
        return {"value": data, "precision": MONEY.precision, "scale": MONEY.scale}
    return value


SERIALIZERS = {"json": json_serializer, "avro": avro_serializer, "protobuf": protobuf_serializer}
