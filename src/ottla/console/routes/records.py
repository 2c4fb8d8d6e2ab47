"""Records over HTTP: consume, search, download and produce."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from functools import partial
from typing import Annotated, Any, Final, Literal

from msgspec import Meta, Struct, structs
from starlette.requests import Request
from starlette.responses import StreamingResponse

from ottla.client import KafkaError, Receipt
from ottla.console.backends import Backends
from ottla.console.records import export, sql_search
from ottla.console.records.decoder import RecordDecoder
from ottla.console.records.drafts import RecordDraft, draft_of
from ottla.console.records.encoder import ProduceRequest, encode_records
from ottla.console.records.key_sample import sample_keys
from ottla.console.records.pages import CONSUMER_OPTIONS, Page, PageReader, consumed
from ottla.console.records.proto_uploads import parse_upload
from ottla.console.records.reading import open_reader
from ottla.console.records.selection import Selection, format_cursor, next_cursor, parse_cursor, select
from ottla.console.routes.endpoint import Endpoint, Input, StreamEndpoint, body, decode, parameters
from ottla.console.routes.responses import RecordPage
from ottla.console.routes.topics import existing_topic
from ottla.formats.display.decodings import Decoder, Decoding, decoder_for
from ottla.formats.framing import Part
from ottla.services.http import HttpError, json_response

PAGE_RECORDS_MAX: Final = 1_000
WAIT_POLL_SECONDS: Final = 0.1
Limit = Annotated[int, Meta(ge=1, le=PAGE_RECORDS_MAX)]


class ConsumeParameters(Selection, frozen=True, kw_only=True):
    """``wait_ms`` is how long to wait if there is nothing to read."""

    limit: Limit = 50
    wait_ms: Annotated[int, Meta(ge=0, le=60_000)] = 0


class DownloadParameters(Selection, frozen=True, kw_only=True):
    format: Literal["ndjson", "csv"] = "ndjson"
    limit: Annotated[int, Meta(ge=1)] = 2**63


class SqlSearch(Input, frozen=True, kw_only=True):
    topic: str
    where: str
    partition: int | None = None
    from_time: str = ""
    to_time: str = ""
    limit: Limit = 50


class RecordPosition(Input, frozen=True, kw_only=True):
    partition: Annotated[int, Meta(ge=0)]
    offset: Annotated[int, Meta(ge=0, lt=2**63 - 1)]


class ProtoUpload(Input, frozen=True, kw_only=True):
    """The texts of `.proto` files, by their names."""

    files: Annotated[dict[str, str], Meta(min_length=1)]


class UploadedProto(Struct, frozen=True, kw_only=True):
    """``id`` is the value for the parameter ``proto``."""

    id: str
    messages: list[str]
    missing_imports: list[str]


async def consume(request: Request, backends: Backends) -> RecordPage:
    wanted = parameters(request, ConsumeParameters)
    topic, clock = (await existing_topic(request, backends.admin)).name, asyncio.get_running_loop().time
    decoder = _decoder(backends, topic, wanted)
    deadline = clock() + wanted.wait_ms / 1000
    selected = await select(backends.admin, topic, wanted)
    while not any(selected.ranges.values()) and clock() < deadline and not await request.is_disconnected():
        await asyncio.sleep(WAIT_POLL_SECONDS)
        # The cursor pins a relative position such as the end.
        wanted = structs.replace(wanted, cursor=next_cursor(wanted, selected.ranges), position="", group="")
        selected = await select(backends.admin, topic, wanted)
    page = Page([], selected.ranges)
    key_access = None
    if any(selected.ranges.values()):
        async with open_reader(backends, topic, wanted, selected, decoder) as (reader, key_access):
            page = await reader.page(selected.ranges, wanted.order, wanted.limit)
    remaining = sum(map(len, page.remaining.values()))
    return RecordPage(
        records=[decoder.decode(record) for record in page.records],
        cursor=next_cursor(wanted, page.remaining),
        end=format_cursor(parse_cursor(wanted.until) | selected.ends),
        scanned=sum(map(len, selected.ranges.values())) - remaining,
        remaining=remaining,
        leaderless=selected.leaderless,
        key_access=key_access,
    )


async def download(request: Request, backends: Backends) -> Any:
    """Stream all selected records that exist now. A failure aborts the response, so no partial file looks complete."""
    wanted = parameters(request, DownloadParameters)
    topic = (await existing_topic(request, backends.admin)).name
    selected = await select(backends.admin, topic, wanted)
    if selected.leaderless:
        raise HttpError(503, f"these partitions have no leader: {', '.join(map(str, selected.leaderless))}")
    decoder = _decoder(backends, topic, wanted)
    is_csv = wanted.format == "csv"

    async def chunks() -> AsyncIterator[bytes]:
        ranges, left = selected.ranges, wanted.limit
        yield export.CSV_HEADER if is_csv else b""
        async with open_reader(backends, topic, wanted, selected, decoder) as (reader, _):
            while left and any(ranges.values()):
                page = await reader.page(ranges, wanted.order, min(left, 10 * PAGE_RECORDS_MAX))
                ranges, left = page.remaining, left - len(page.records)
                yield (export.csv_lines if is_csv else export.ndjson_lines)(map(decoder.decode, page.records))

    headers = {
        "Content-Disposition": f'attachment; filename="{topic}.{wanted.format}"',
        "X-Content-Type-Options": "nosniff",
    }
    return StreamingResponse(chunks(), media_type="text/csv" if is_csv else "application/x-ndjson", headers=headers)


async def search_by_sql(message: bytes, backends: Backends) -> AsyncGenerator[sql_search.SearchProgress]:
    wanted = decode(message, SqlSearch)
    selection = Selection(partition=wanted.partition, from_time=wanted.from_time, to_time=wanted.to_time)
    reports = sql_search.search(backends, wanted.topic, wanted.where, selection, wanted.limit)
    try:
        async with aclosing(reports):
            async for report in reports:
                yield report
    except HttpError as error:
        raise HttpError(error.status, sql_search.in_condition(error.message, wanted.where)) from None


async def upload_proto(request: Request, backends: Backends) -> UploadedProto:
    texts = (await body(request, ProtoUpload)).files
    files = await backends.in_thread(partial(parse_upload, texts))
    upload_id = backends.proto_uploads.add(texts, files)
    return UploadedProto(id=upload_id, messages=files.messages, missing_imports=files.missing_imports)


async def _changes_nothing(_: Request) -> bool:
    return True


async def draft(request: Request, backends: Backends) -> RecordDraft:
    """Return a record in the forms in which it can be edited and produced again."""
    wanted = parameters(request, RecordPosition)
    topic = (await existing_topic(request, backends.admin)).name
    selected = await select(backends.admin, topic, Selection(partition=wanted.partition))
    if selected.leaderless:
        raise HttpError(503, f"partition {wanted.partition} has no leader")
    records = []
    if wanted.offset in selected.ranges[wanted.partition]:
        async with backends.consumer(**CONSUMER_OPTIONS, isolation_level="read_uncommitted") as consumer:
            reader = PageReader(partial(consumed, consumer, topic), RecordDecoder(topic, None, "base64"))
            records = [record async for record in reader.records_at([(wanted.partition, wanted.offset)])]
    if not records:
        raise HttpError(404, f"{topic}-{wanted.partition} has no record at offset {wanted.offset}")
    registry = backends.registry if "registry" in backends.services else None
    return await backends.in_thread(partial(draft_of, records[0], registry))


async def produce(request: Request, backends: Backends) -> Any:
    """Respond when all records are acknowledged or have failed. The status is 207 if any has failed."""
    wanted, topic = await body(request, ProduceRequest), await existing_topic(request, backends.admin)
    if topic.internal:
        raise HttpError(400, f"topic {topic.name} is written only by the brokers")
    for index, record in enumerate(wanted.records):
        if record.partition is not None and record.partition not in topic.partitions:
            raise HttpError(400, f"records[{index}]: topic {topic.name} has no partition {record.partition}")
        if record.partition is not None and topic.partitions[record.partition].leader < 0:
            raise HttpError(503, f"records[{index}]: partition {record.partition} has no leader; nothing was written")
    encoded = await backends.in_thread(partial(encode_records, wanted, topic.name, lambda: backends.registry))
    producer = await backends.producer()
    receipts: list[Receipt | Exception] = []
    for record, data in zip(wanted.records, encoded, strict=True):
        options: dict[str, Any] = {
            "headers": data.headers,
            "partition": record.partition,
            "timestamp_ms": record.timestamp,
        }
        try:
            receipts.append(await producer.send_soon(topic.name, data.value, key=data.key, **options))
        except (KafkaError, ValueError) as error:  # The producer refuses a malformed condition with ValueError.
            receipts.append(error)
    results = [await _result(receipt) for receipt in receipts]
    return json_response({"records": results}, status=207 if any("error" in result for result in results) else 200)


async def _result(receipt: Receipt | Exception) -> dict[str, Any]:
    if isinstance(receipt, Exception):
        return {"error": str(receipt)}
    try:
        written = await receipt
    except KafkaError as error:
        return {"error": str(error)}
    return {"partition": written.partition, "offset": written.offset, "timestamp": written.timestamp}


def _decoder(backends: Backends, topic: str, wanted: Selection) -> RecordDecoder:
    proto = backends.proto_uploads.get(wanted.proto) if wanted.proto else None
    chosen: dict[Part, tuple[Decoding, str]] = {
        "key": (wanted.key_as, wanted.key_message),
        "value": (wanted.value_as, wanted.value_message),
    }
    decoders: dict[Part, Decoder] = {}
    for part, (decoding, message) in chosen.items():
        try:
            decoder = decoder_for(decoding, proto, message)
        except ValueError as error:
            raise HttpError(400, f"{part}_message: {error}") from None
        if decoder is not None:
            decoders[part] = decoder
    sample = partial(sample_keys, backends.admin, backends.client_config, topic)
    return RecordDecoder(topic, backends.registered_values, wanted.encoding, decoders, sample)


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/topics/{topic}/records", consume),
    Endpoint("POST", "/api/v1/topics/{topic}/records", produce),
    Endpoint("GET", "/api/v1/topics/{topic}/download", download),
    Endpoint("GET", "/api/v1/topics/{topic}/draft", draft),
    Endpoint("POST", "/api/v1/proto", upload_proto, only_reads=_changes_nothing),
    StreamEndpoint("/api/v1/search", search_by_sql),
)
