"""Keys and values with a registered schema, in every form that a reader can meet. Confluent's serializers write them.

Each has the field ``item``, and a field whose type is a reference to another schema.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from functools import cache
from typing import Any
from uuid import UUID

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pool, message_factory

from harness.proto_classes import compiled
from ottla.formats.framing import Part

KINDS = ("AVRO", "JSON", "PROTOBUF")
ITEM = "green tea"
_PLACE = {"type": "record", "name": "Place", "fields": [{"name": "city", "type": "string"}]}
_JSON_PLACE = {"type": "object", "properties": {"city": {"type": "string"}}}
_PROTO_FILES = {
    "sales/place.proto": 'syntax = "proto3"; package sales; message Place { string city = 1; }',
    # The message that is written has the indexes [1, 0]. The first one would read its bytes as another field.
    "sales/sale.proto": """syntax = "proto3"; package sales; import "sales/place.proto";
        message Refund { string reason = 1; }
        message Day { message Sale { string item = 1; Place place = 2; } }""",
}


class Outcome(Enum):
    """What a reader makes of a record, unless that is its item."""

    NULL = "null"
    BAD_RECORD = "bad record"
    OUTAGE = "outage"


@dataclass(frozen=True)
class Written:
    data: bytes | None
    headers: tuple[tuple[str, bytes | None], ...] = ()


@dataclass(frozen=True)
class Forms:
    """One value, with the id of its schema in a prefix and with the GUID in a header."""

    prefixed: bytes
    bare: bytes
    header_name: str
    header: bytes

    def with_headers(self, data: bytes | None, *contents: bytes | None) -> Written:
        return Written(data, (("trace", b"1"), *((self.header_name, content) for content in contents)))

    @property
    def unknown_header(self) -> bytes:
        return b"\1" + UUID(int=7).bytes + self.header[17:]

    @property
    def header_of_other_part(self) -> tuple[str, bytes]:
        return "__key_schema_id" if "value" in self.header_name else "__value_schema_id", self.unknown_header


@dataclass(frozen=True)
class Case:
    write: Callable[[Forms], Written]
    expected: str | Outcome


CASES = {
    "id in the prefix": Case(lambda forms: Written(forms.prefixed), ITEM),
    "GUID in the header": Case(lambda forms: forms.with_headers(forms.bare, forms.header), ITEM),
    "both": Case(lambda forms: forms.with_headers(forms.prefixed, forms.header), ITEM),
    "two headers": Case(lambda forms: forms.with_headers(forms.bare, forms.unknown_header, forms.header), ITEM),
    "null header": Case(lambda forms: forms.with_headers(forms.prefixed, None), ITEM),
    "header of the other part": Case(lambda forms: Written(forms.prefixed, (forms.header_of_other_part,)), ITEM),
    "tombstone": Case(lambda forms: Written(None), Outcome.NULL),
    "tombstone with a header": Case(lambda forms: forms.with_headers(None, forms.unknown_header), Outcome.NULL),
    "unknown id": Case(lambda forms: Written(b"\0\0\1\0\0" + forms.prefixed[5:]), Outcome.BAD_RECORD),
    "unknown GUID": Case(lambda forms: forms.with_headers(forms.bare, forms.unknown_header), Outcome.BAD_RECORD),
    "short header": Case(lambda forms: forms.with_headers(forms.bare, forms.header[:9]), Outcome.BAD_RECORD),
    "header of another version": Case(
        lambda forms: forms.with_headers(forms.bare, b"\2" + forms.header[1:]), Outcome.BAD_RECORD
    ),
    "neither": Case(lambda forms: Written(forms.bare), Outcome.BAD_RECORD),
    "truncated prefix": Case(lambda forms: Written(forms.prefixed[:3]), Outcome.BAD_RECORD),
    "truncated payload": Case(lambda forms: forms.with_headers(forms.bare[:4], forms.header), Outcome.BAD_RECORD),
    "outage, id": Case(lambda forms: Written(forms.prefixed), Outcome.OUTAGE),
    "outage, GUID": Case(lambda forms: forms.with_headers(forms.bare, forms.header), Outcome.OUTAGE),
}


def forms_of(registry_url: str, kind: str, topic: str, part: Part, *, as_change_event: bool = False) -> Forms:
    """Register the schema under a topic's subject, and write the value. Only Avro has change events."""
    with SchemaRegistryClient({"url": registry_url}) as client:
        in_header = SerializationContext(topic, part, [])
        written = []
        for context, settings in (
            (SerializationContext(topic, part), {}),
            (in_header, {"schema.id.serializer": header_schema_id_serializer}),
        ):
            serialize, value = _serializer(client, kind, settings, as_change_event)
            written.append(serialize(value, context))
    headers: Any = in_header.headers
    ((header_name, header),) = headers
    return Forms(prefixed=written[0], bare=written[1], header_name=header_name, header=header)


def _serializer(client: Any, kind: str, settings: dict[str, Any], as_change_event: bool) -> tuple[Any, Any]:
    value: dict[str, Any] = {"item": ITEM, "place": {"city": "Oslo"}}
    if kind == "PROTOBUF":
        return ProtobufSerializer(_sale_class(), client, conf=settings), _sale_class()(**value)
    if kind == "JSON":
        client.register_schema("json-place", Schema(json.dumps(_JSON_PLACE), kind))
        properties = {"item": {"type": "string"}, "place": {"$ref": "place.json"}}
        text = json.dumps({"type": "object", "title": "Sale", "properties": properties})
        schema = Schema(text, kind, [SchemaReference("place.json", "json-place", 1)])
        return JSONSerializer(schema, client, conf=settings), value
    client.register_schema("avro-place", Schema(json.dumps(_PLACE), kind))
    fields: list[Any] = [{"name": "item", "type": "string"}, {"name": "place", "type": "Place"}]
    record = {"type": "record", "name": "Sale", "fields": fields}
    if as_change_event:
        fields = [{"name": "op", "type": "string"}, {"name": "after", "type": ["null", record]}]
        record = {"type": "record", "name": "Envelope", "fields": fields}
        value = {"op": "c", "after": value}
    schema = Schema(json.dumps(record), kind, [SchemaReference("Place", "avro-place", 1)])
    return AvroSerializer(client, schema, conf=settings), value


@cache
def _sale_class() -> Any:
    pool = descriptor_pool.DescriptorPool()
    for file in compiled(_PROTO_FILES).file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("sales.Day.Sale"))
