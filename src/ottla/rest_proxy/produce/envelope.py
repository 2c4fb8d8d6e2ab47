"""Produces with the v2 API: ``{"records": [...]}`` in one embedded format.

A key or a value that cannot be converted rejects the request, and nothing is written. What the broker refuses is an
error of that record. The status is 200 only if all records are stored.
"""

from collections.abc import Sequence
from typing import Annotated, Final, Literal

from msgspec import Meta, Raw, Struct, field
from msgspec.structs import replace
from starlette.responses import Response

from ottla.client import ProducerRecord
from ottla.formats.framing import Part
from ottla.formats.registry_client import topic_subject
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.encoding import BINARY, JSON, NULL, STRING, Encoder, SchemaChoice, is_string, null
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.media_types import V2, Format
from ottla.rest_proxy.produce.sending import (
    ExpectedOffset,
    PartitionNumber,
    RecordHeader,
    Result,
    count_growth,
    encoded,
    headers_of,
    send,
)
from ottla.rest_proxy.routes.endpoint import Call, decode
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError, json_response

OBJECTS_MAX: Final = 50_000
"""Of a body. Counting its braces bounds the number of records and headers before any is decoded."""
OBJECT_BYTES: Final = 160
"""What a record counts in the request buffer, in addition to its text."""
MULTI_STATUS: Final = 207

SchemaId = Annotated[int, Meta(ge=1, le=2**31 - 1)]


class EnvelopeRecord(Struct, frozen=True, forbid_unknown_fields=True, gc=False):
    """A record to produce. A key or a value that is missing or ``null`` is null."""

    key: Raw = field(default_factory=null)
    value: Raw = field(default_factory=null)
    partition: PartitionNumber | None = None
    headers: list[RecordHeader] | None = None
    expected_offset: ExpectedOffset | None = None


class Envelope(Struct, frozen=True, forbid_unknown_fields=True):
    """Records to produce. A schema is given by its id, or by its text, which is then registered."""

    records: Annotated[list[EnvelopeRecord], Meta(min_length=1)]
    key_schema: str | None = None
    key_schema_id: SchemaId | None = None
    value_schema: str | None = None
    value_schema_id: SchemaId | None = None


class RecordOffset(Struct, frozen=True, gc=False):
    """The result of one record. ``error_code`` is 2 if sending it again can succeed, and 1 if not."""

    partition: int | None
    offset: int | None
    error_code: Literal[1, 2] | None = None
    error: str | None = None


class FailedOffset(RecordOffset, frozen=True, kw_only=True):
    """``reason_code`` is the ``error_code`` of a request with this record alone."""

    reason_code: int


class Offsets(Struct, frozen=True):
    """The results of the records, in their order."""

    offsets: list[RecordOffset]
    key_schema_id: int | None
    value_schema_id: int | None


class FailedOffsets(Offsets, frozen=True, kw_only=True):
    """The results of a request of which no record was acknowledged, with the fields of an error."""

    error_code: int
    message: str


async def produce_envelope(call: Call, embedded: Format, topic: str, partition: int | None) -> Response:
    content = await call.content()
    objects = content.count(b"{")
    if objects > OBJECTS_MAX:
        raise HttpError(413, f"the body has more than {OBJECTS_MAX} JSON objects: send several requests")
    call.lease.take(objects * OBJECT_BYTES)
    envelope = decode(content, Envelope)
    keys = await _encoder(call.clients, embedded, topic, "key", envelope)
    values = await _encoder(call.clients, embedded, topic, "value", envelope)
    records = []
    # Checking a schema takes long, so other requests are served in between.
    async for index, record in time_sliced(enumerate(envelope.records)):
        if partition is not None and record.partition not in (None, partition):
            raise HttpError(422, f"records[{index}].partition: the path names partition {partition}")
        try:
            key, value = encoded(keys, record.key, "key"), encoded(values, record.value, "value")
        except HttpError as error:
            raise Code.CONVERSION_FAILED.error(f"records[{index}].{error.message}") from None
        headers = headers_of(record.headers, record.expected_offset)
        records.append(ProducerRecord(topic, value, key, record.partition if partition is None else partition, headers))
        if embedded.schema_type is not None:
            count_growth(call.lease, records[-1], len(record.key) + len(record.value))
    del content, envelope, record  # The wait for the broker can be long.
    status, body = response_to(await send(call.clients, records), _id_of(keys), _id_of(values))
    return json_response(body, status=status, media_type=V2)


def response_to(
    results: Sequence[Result], key_schema_id: int | None, value_schema_id: int | None
) -> tuple[int, Offsets]:
    """Return the status and the body. A client that reads only the status must not take a failure for a success."""
    offsets = [
        _failed(result) if isinstance(result, HttpError) else RecordOffset(result.partition, result.offset)
        for result in results
    ]
    errors = [result for result in results if isinstance(result, HttpError)]
    if len(errors) < len(results):
        return MULTI_STATUS if errors else 200, Offsets(offsets, key_schema_id, value_schema_id)
    # Any other error would say that nothing was written.
    error = next((error for error in errors if error.code == Code.OUTCOME_UNKNOWN), errors[0])
    code = error.code or error.status
    return error.status, FailedOffsets(offsets, key_schema_id, value_schema_id, error_code=code, message=error.message)


def _failed(error: HttpError) -> FailedOffset:
    is_retriable = error.code in (Code.NOT_WRITTEN, Code.OUTCOME_UNKNOWN)
    return FailedOffset(None, None, 2 if is_retriable else 1, error.message, reason_code=error.code or error.status)


async def _encoder(clients: Clients, embedded: Format, topic: str, part: Part, envelope: Envelope) -> Encoder:
    text: str | None = getattr(envelope, f"{part}_schema")
    number: int | None = getattr(envelope, f"{part}_schema_id")
    choice = SchemaChoice(topic=topic, subject=topic_subject(topic, part))
    if embedded.schema_type is None:
        if text is None and number is None:
            return BINARY if embedded is Format.BINARY else JSON
        raise HttpError(422, f"the format {embedded} has no {part} schema: choose the schema's format in Content-Type")
    if text is not None or number is not None:
        return await clients.encoders.of(replace(choice, type=embedded.schema_type, text=text, id=number))
    given = [content for record in envelope.records if (content := getattr(record, part)) != NULL]
    if not given:
        return JSON
    # Most topics with a schema have text as their keys. The readers of a topic with a key schema could not read that.
    if part == "key" and all(map(is_string, given)) and await clients.encoders.find(choice) is None:
        return STRING
    code = Code.KEY_SCHEMA_MISSING if part == "key" else Code.VALUE_SCHEMA_MISSING
    raise code.error(f"the request has a {part}, but neither {part}_schema nor {part}_schema_id")


def _id_of(encoder: Encoder) -> int | None:
    return None if encoder.schema is None else encoder.schema.id
