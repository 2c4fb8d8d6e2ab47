"""Selects the acquired records in a ShareFetch response. No I/O.

A response has whole batches, which may include records of other members. An acquired range may in turn include offsets
without a record: transaction markers, and what compaction has removed. Those are acknowledged as gaps. A gap is never
delivered again, so an offset that may have a record which could not be read is released instead.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import astuple, replace

from ottla.client._consumer.decode import ConsumerRecord, Fetched, RecordBatch, open_batch
from ottla.client._share.ledger import AckRange, AckType
from ottla.client._share.records import ShareRecord
from ottla.model import TopicPartition
from ottla.records.batch import iter_headers
from ottla.records.errors import CorruptRecord
from ottla.wire.messages.share_fetch_response import AcquiredRecords


class Acquired(Struct, kw_only=True):
    """Each acquired offset is either in ``records`` or in ``without_record``."""

    records: list[ShareRecord] = []
    without_record: list[AckRange] = []
    damage: CorruptRecord | None = None


def read_acquired(
    partition: TopicPartition, data: memoryview, ranges: Iterable[AcquiredRecords], *, check_crcs: bool
) -> Acquired:
    """Return the records of ``data`` that are in ``ranges``, with their keys and values as bytes."""
    acquired = Acquired()
    fetched = Fetched(partition, data, 0)
    remaining = deque(sorted(ranges, key=lambda span: span.first_offset))
    unread: list[AcquiredRecords] = []
    try:
        for position, header in iter_headers(data, partial_tail=True):
            spans = _take_through(remaining, header.last_offset)
            if not spans:
                continue
            try:
                batch = open_batch(fetched, header, position=position, check_crcs=check_crcs, make=ConsumerRecord)
                selected = [_records_in(batch, span) for span in spans]
            except CorruptRecord as error:
                acquired.damage = error
                unread += spans
                continue
            for span, records in zip(spans, selected, strict=True):
                acquired.records += records
                acquired.without_record += _gaps(span, records)
    except CorruptRecord as error:
        acquired.damage = error
    for span in (*unread, *remaining):
        acquired.without_record.append(AckRange(span.first_offset, span.last_offset, AckType.RELEASE))
    return acquired


def _take_through(ranges: deque[AcquiredRecords], last_offset: int) -> list[AcquiredRecords]:
    """Remove and return the ranges up to an offset. One that reaches further is split."""
    taken = []
    while ranges and ranges[0].first_offset <= last_offset:
        span = ranges.popleft()
        if span.last_offset > last_offset:
            ranges.appendleft(replace(span, first_offset=last_offset + 1))
            span = replace(span, last_offset=last_offset)
        taken.append(span)
    return taken


def _records_in(batch: RecordBatch | None, span: AcquiredRecords) -> list[ShareRecord]:
    if batch is None:
        return []
    part = batch.tail(bisect_left(batch.offsets, span.first_offset)).before(span.last_offset + 1)
    count = (span.delivery_count,)
    return [ShareRecord(*astuple(record) + count) for record in part]


def _gaps(span: AcquiredRecords, records: list[ShareRecord]) -> list[AckRange]:
    gaps = []
    expected = span.first_offset
    for record in records:
        if record.offset > expected:
            gaps.append(AckRange(expected, record.offset - 1, AckType.GAP))
        expected = record.offset + 1
    if expected <= span.last_offset:
        gaps.append(AckRange(expected, span.last_offset, AckType.GAP))
    return gaps
