"""Produces with the v3 API: each record is a JSON object with its own formats, and gets a report of its own.

A body is one record, whose error is also the status of the response, or a stream of them. A stream is handled one chunk
at a time: its records are sent, their reports are written, and only then the next chunk is read. So it holds no queue,
and a client that does not read its reports stops only itself.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import aclosing, suppress
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta, Raw, Struct, field
from starlette.requests import ClientDisconnect
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from ottla.client import ProducerRecord, RecordMetadata
from ottla.formats.framing import Part
from ottla.formats.registry_client import topic_subject
from ottla.rest_proxy import encoding
from ottla.rest_proxy.buffer import Lease
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.encoding import Encoder, SchemaChoice, null
from ottla.rest_proxy.errors import Code, ErrorBody, http_errors
from ottla.rest_proxy.produce.documents import ObjectSplitter
from ottla.rest_proxy.produce.envelope import OBJECTS_MAX, SchemaId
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
from ottla.rest_proxy.routes.endpoint import BODY_SECONDS, Call, decode
from ottla.rest_proxy.settings import BODY_BYTES
from ottla.runtime.slicing import time_sliced
from ottla.services.http import JSON, HttpError, json_response
from ottla.services.streaming import write

CHUNK_BYTES: Final = 64 * 1024
RECORDS_MAX: Final = 1000
"""Of a stream, that are in progress at once."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_WITHOUT_SCHEMA: Final = {"BINARY": encoding.BINARY, "JSON": encoding.JSON, "STRING": encoding.STRING}
_SCHEMA_TYPES: Final = {"AVRO": "AVRO", "PROTOBUF": "PROTOBUF", "JSONSCHEMA": "JSON"}
_TYPE_NAMES: Final = {kind: name for name, kind in _SCHEMA_TYPES.items()}


class RecordData(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A key or a value. Without a ``type`` or a schema, it has the latest schema of its subject, or else is JSON."""

    data: Raw = field(default_factory=null)
    type: Literal["BINARY", "JSON", "STRING", "AVRO", "PROTOBUF", "JSONSCHEMA"] | None = None
    subject: str | None = None
    subject_name_strategy: str | None = None
    schema_id: SchemaId | None = None
    schema_version: SchemaId | None = None
    schema: str | None = None

    def __post_init__(self) -> None:
        if sum(source is not None for source in (self.schema_id, self.schema_version, self.schema)) > 1:
            raise ValueError("give only one of schema_id, schema_version and schema")
        if self.type in _WITHOUT_SCHEMA and self.names_schema:
            raise ValueError(f"the type {self.type} has no schema")
        if self.schema is not None and self.type is None:
            raise ValueError("a schema needs its type")
        if self.subject_name_strategy not in (None, "TOPIC_NAME"):
            raise ValueError("the only subject_name_strategy is TOPIC_NAME; for another, give the subject")

    @property
    def names_schema(self) -> bool:
        return any(part is not None for part in (self.subject, self.schema_id, self.schema_version, self.schema))


class NewRecord(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A record to produce."""

    key: RecordData | None = None
    value: RecordData | None = None
    partition_id: PartitionNumber | None = None
    headers: list[RecordHeader] | None = None
    timestamp: Annotated[datetime, Meta(tz=True)] | None = None
    expected_offset: ExpectedOffset | None = None

    def __post_init__(self) -> None:
        if self.timestamp is not None and self.timestamp < _EPOCH:
            raise ValueError("the timestamp is before 1970")


class StoredData(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How a key or a value was written."""

    type: str
    size: int
    subject: str | None = None
    schema_id: int | None = None
    schema_version: int | None = None


class DeliveryReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A record that is stored. In a stream, the report of any other record has only ``error_code`` and ``message``."""

    error_code: int
    cluster_id: str
    topic_name: str
    partition_id: int
    offset: int
    timestamp: datetime
    key: StoredData | None = None
    value: StoredData | None = None


class _Prepared(Struct, frozen=True):
    record: ProducerRecord
    key: StoredData | None
    value: StoredData | None


async def produce_records(call: Call, cluster_id: str, topic: str) -> Response:
    target = _Target(call.clients, cluster_id, topic)
    if "content-length" in call.request.headers:
        # Such a client may read no response before it has sent all.
        content = await call.content()
        if _is_one_document(content):
            (report,) = await target.write([content], call.lease)
            if isinstance(report, HttpError):
                raise report
            return json_response(report)
        chunks, held = _slices(content), len(content)
        call.lease.release(held)
    else:
        chunks, held = call.request.stream(), 0
    reports = _reports(call, target, chunks, held)
    # The first read sends "100 Continue", which has to come before the response.
    return _ReportStream(await anext(reports), reports)


def _is_one_document(content: bytes) -> bool:
    try:
        msgspec.json.decode(content, type=Raw)
    except (ValueError, RecursionError) as error:
        return "trailing characters" not in str(error)
    return True


async def _slices(content: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(content), CHUNK_BYTES):
        yield content[start : start + CHUNK_BYTES]


async def _reports(call: Call, target: "_Target", chunks: AsyncIterator[bytes], held: int) -> AsyncGenerator[bytes]:
    """Yield the reports for each chunk. An error that ends the stream is the last report."""
    splitter = ObjectSplitter()
    bytes_max = call.proxy.settings.values[BODY_BYTES]
    with call.clients.in_use(), call.proxy.buffer.lease(call.caller.user_key) as lease:
        try:
            lease.take(held)
            while (chunk := await _next_chunk(chunks, splitter, lease)) is not None:
                for documents in _groups(splitter.feed(chunk)):
                    yield _lines(await target.write(documents, lease))
                lease.release(lease.size - held - splitter.pending)
                if splitter.pending > bytes_max:
                    raise HttpError(413, f"a record is larger than {bytes_max} bytes")
            if splitter.pending:
                raise HttpError(400, "the body ends within a record")
            yield b""
        except HttpError as error:
            yield _lines([error])


async def _next_chunk(chunks: AsyncIterator[bytes], splitter: ObjectSplitter, lease: Lease) -> bytes | None:
    """A stream may be idle for any time, but not within a record, whose beginning takes memory."""
    try:
        async with asyncio.timeout(BODY_SECONDS if splitter.pending else None):
            chunk = await anext(chunks, None)
    except TimeoutError:
        raise HttpError(408, f"the rest of a record did not arrive within {BODY_SECONDS:g} s") from None
    lease.take(len(chunk or b""))
    return chunk


def _groups(documents: Iterator[bytes]) -> Iterator[list[bytes]]:
    """Yield the records of a chunk in lists. Raises ``HttpError`` at malformed text, after those before it."""
    group: list[bytes] = []
    try:
        for document in documents:
            group.append(document)
            if len(group) == RECORDS_MAX:
                yield group
                group = []
    except ValueError as error:
        yield group
        raise HttpError(400, f"invalid request body: {error}") from None
    yield group


def _lines(reports: Sequence[DeliveryReport | HttpError]) -> bytes:
    bodies = (ErrorBody(one.code or one.status, one.message) if isinstance(one, HttpError) else one for one in reports)
    return b"".join([msgspec.json.encode(body) + b"\r\n" for body in bodies])


class _ReportStream(Response):
    """Reads the rest of the request while it responds. ``StreamingResponse`` would discard the body."""

    def __init__(self, first: bytes, others: AsyncGenerator[bytes]) -> None:
        super().__init__(media_type=JSON)
        del self.headers["content-length"]
        self._first = first
        self._others = others

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with aclosing(self._others):
            await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
            lines: bytes | None = self._first
            with suppress(ClientDisconnect, TimeoutError):
                while lines is not None:
                    await write(scope, send, lines)
                    lines = await anext(self._others, None)
                await send({"type": "http.response.body", "body": b""})


class _Target(Struct, frozen=True):
    """The topic of a request."""

    clients: Clients
    cluster_id: str
    topic: str

    async def write(self, documents: Sequence[bytes], lease: Lease) -> list[DeliveryReport | HttpError]:
        """Return the report of each record."""
        entries: list[_Prepared | HttpError] = []
        async for document in time_sliced(documents):
            try:
                prepared = await self._prepare(document)
                count_growth(lease, prepared.record, len(document))
                entries.append(prepared)
            except HttpError as error:
                entries.append(error)
        results = await self._send([entry.record for entry in entries if isinstance(entry, _Prepared)])
        return [entry if isinstance(entry, HttpError) else self._report(entry, next(results)) for entry in entries]

    async def _send(self, records: Sequence[ProducerRecord]) -> Iterator[Result]:
        """A partition that does not exist fails a whole list, and must not fail other records of a stream."""
        if not records:
            return iter(())
        try:
            return iter(await send(self.clients, records))
        except HttpError as error:
            if error.code != Code.PARTITION_NOT_FOUND or len({record.partition for record in records}) == 1:
                return iter([error] * len(records))
        results: list[Result] = []
        for _, run in groupby(records, key=lambda record: record.partition):
            results += await self._send(list(run))
        return iter(results)

    async def _prepare(self, document: bytes) -> _Prepared:
        if document.count(b"{") > OBJECTS_MAX:
            raise HttpError(413, f"the record has more than {OBJECTS_MAX} JSON objects")
        new = decode(document, NewRecord)
        key, stored_key = await self._encode("key", new.key)
        value, stored_value = await self._encode("value", new.value)
        headers = headers_of(new.headers, new.expected_offset)
        timestamp_ms = None if new.timestamp is None else (new.timestamp - _EPOCH) // _MILLISECOND
        record = ProducerRecord(self.topic, value, key, new.partition_id, headers, timestamp_ms)
        return _Prepared(record, stored_key, stored_value)

    async def _encode(self, part: Part, given: RecordData | None) -> tuple[bytes | None, StoredData | None]:
        if given is None:
            return None, None
        subject = given.subject or topic_subject(self.topic, part)
        encoder = _WITHOUT_SCHEMA.get(given.type or "") or await self._schema_encoder(subject, given)
        data = encoded(encoder, given.data, f"{part}.data")
        size, schema = len(data or b""), encoder.schema
        if schema is None:
            return data, StoredData(type=given.type or "JSON", size=size)
        kind = _TYPE_NAMES[schema.type]
        return data, StoredData(
            type=kind, size=size, subject=subject, schema_id=schema.id, schema_version=encoder.version
        )

    async def _schema_encoder(self, subject: str, given: RecordData) -> Encoder:
        kind = _SCHEMA_TYPES.get(given.type or "")
        choice = SchemaChoice(
            topic=self.topic,
            subject=subject,
            type=kind,
            text=given.schema,
            id=given.schema_id,
            version=given.schema_version,
        )
        with http_errors():
            if kind is not None or given.names_schema:
                return await self.clients.encoders.of(choice)
            return (await self.clients.encoders.find(choice) if self.clients.has_registry else None) or encoding.JSON

    def _report(self, prepared: _Prepared, result: Result) -> DeliveryReport | HttpError:
        if not isinstance(result, RecordMetadata):
            return result
        return DeliveryReport(
            error_code=200,
            cluster_id=self.cluster_id,
            topic_name=self.topic,
            partition_id=result.partition,
            offset=result.offset,
            timestamp=_EPOCH + result.timestamp * _MILLISECOND,
            key=prepared.key,
            value=prepared.value,
        )
