"""``GET /topics/{topic}/history``: the records of one key, and the offset that a conditional append has to expect."""

from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from ottla.client import KeyPage
from ottla.rest_proxy.displayed import DisplayedRecord, Encoding, TopicDisplay
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.plain_keys import latest_encoder, schema_key
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.rest_proxy.routes.metadata import existing_topic
from ottla.rest_proxy.settings import RESPONSE_BYTES
from ottla.services.http import HttpError
from ottla.wire.conditions import NO_RECORD


class HistoryQuery(Struct, frozen=True, forbid_unknown_fields=True):
    """``key`` and ``format`` are as for a plain body. With ``latest``, only the key's latest record is returned."""

    key: str
    format: Literal["binary"] | None = None
    latest: bool = False
    from_offset: Annotated[int, Meta(ge=0, lt=2**63 - 1)] = 0
    partition: Annotated[int, Meta(ge=0, lt=2**31)] | None = None
    encoding: Encoding = "detected"


class KeyHistory(Struct, frozen=True, kw_only=True):
    """One page of committed records. It has either a ``next_offset`` or, as the last page, an ``expected_offset``."""

    records: list[DisplayedRecord]
    next_offset: int | None
    """The ``from_offset`` of the next page."""
    expected_offset: int | None
    """The offset of the key's latest record, or -1."""
    may_be_incomplete: bool
    """True if compaction or retention may have removed earlier records of the key, or if they may have an earlier
    version of its schema, and so other bytes."""


async def _history(call: Call) -> KeyHistory:
    name, query, key = call.topic, call.query(HistoryQuery), call.query_bytes("key")
    if query.latest and query.from_offset:
        raise HttpError(400, "invalid query parameter: latest cannot be combined with from_offset")
    if query.partition is not None and query.partition not in (await existing_topic(call)).partitions:
        raise Code.PARTITION_NOT_FOUND.error(f"topic {name!r} has no partition {query.partition}")
    encoder = None if query.format == "binary" else await latest_encoder(call.clients, name, "key", "Read")
    if encoder is not None:
        key = schema_key(encoder, key)
    has_earlier_schema = encoder is not None and encoder.version != 1
    admin = call.clients.admin
    pages = [page async for page in admin.key_history(name, key, partition=query.partition, latest_only=True)]
    records = [record for page in pages for record in page.records]
    if len(records) > 1:
        partitions = sorted(record.partition for record in records)
        raise Code.ILLEGAL_STATE.error(f"the key has records in the partitions {partitions}: pass partition=")
    latest_offset = records[0].offset if records else NO_RECORD
    next_offset = None
    if records and not query.latest:
        page = await anext(
            admin.key_history(
                name,
                key,
                partition=records[0].partition,
                from_offset=query.from_offset,
                page_bytes=call.proxy.settings.values[RESPONSE_BYTES],
            )
        )
        pages, records, next_offset = [page], page.records, page.next_offset
        # A record that was appended between the two requests is in the page, so the caller has seen it.
        latest_offset = records[-1].offset if records else latest_offset
    display = TopicDisplay(name, call.clients.registered, query.encoding)
    await display.prepare(records)
    return KeyHistory(
        records=[display.show(record) for record in records],
        next_offset=next_offset,
        expected_offset=latest_offset if next_offset is None else None,
        may_be_incomplete=has_earlier_schema or any(map(_may_lack_records, pages)),
    )


def _may_lack_records(page: KeyPage) -> bool:
    return page.compacted or page.log_start_offset > 0


ENDPOINTS: Final = (
    Endpoint("GET", "/topics/{topic}/history", _history, "Read the records of a key", KeyHistory, query=HistoryQuery),
)
