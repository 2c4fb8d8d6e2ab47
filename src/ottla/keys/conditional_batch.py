"""Read the conditions of a produced batch, and write its records again without them.

Like HTTP's If-Match, a condition belongs to the request. If it were stored, every program that forwards records would
carry it to other topics, where the offset means nothing.
"""

from typing import Final

from msgspec import Struct

from ottla.records.builder import pack_headers
from ottla.records.columns import header_values
from ottla.records.outline import record_ends
from ottla.records.reader import Header, Record, read_header_fields
from ottla.records.scan import Fields, slices
from ottla.records.validate import RecordError, RecordsRejected
from ottla.records.varint import read_varint, zigzag_varint
from ottla.wire.conditions import CONDITIONS_MAX, EXPECTED_OFFSET_HEADER, parse_expected_offset
from ottla.wire.errors import ErrorCode

_HEADER_NAME: Final = EXPECTED_OFFSET_HEADER.encode()


class Condition(Struct, frozen=True, kw_only=True):
    """The condition of the record at ``index`` in its batch."""

    index: int
    key: bytes
    expected: int
    previous_index: int | None
    """The nearest earlier record of the same key in this batch."""
    timestamp: int
    value: bytes | None
    other_headers: tuple[Header, ...]


def read_conditions(body: bytes, fields: Fields) -> list[Condition]:
    """Return the conditions in a batch's decompressed records. Raises ``RecordsRejected`` and ``CorruptRecord``."""
    _, timestamps, key_starts, key_sizes, value_starts, value_sizes, header_spans = fields
    # This parses all headers, which ``scan`` skips. A corrupt one would fail every later read of its key.
    header_values(body, header_spans, _HEADER_NAME)
    if not header_spans or _HEADER_NAME not in body:
        return []
    values = slices(body, value_starts, value_sizes)
    conditions: list[Condition] = []
    previous: dict[bytes | None, int] = {}
    for index, key in enumerate(slices(body, key_starts, key_sizes)):
        span = header_spans.get(index)
        if span is not None and body.find(_HEADER_NAME, *span) >= 0:
            record = Record(index, timestamps[index], key, values[index], read_header_fields(body, span))
            condition = _condition(index, record, previous.get(key))
            if condition is not None:
                conditions.append(condition)
            if len(conditions) > CONDITIONS_MAX:
                raise _invalid(index, f"is allowed on at most {CONDITIONS_MAX} records of a batch")
        previous[key] = index
    return conditions


def _condition(index: int, record: Record, previous_index: int | None) -> Condition | None:
    values = [value for name, value in record.headers if name == EXPECTED_OFFSET_HEADER]
    if not values:
        return None
    if len(values) > 1:
        raise _invalid(index, "is repeated")
    if record.key is None:
        raise _invalid(index, "needs a record with a key")
    expected = parse_expected_offset(values[0])
    if expected is None:
        raise _invalid(index, "must be an offset in decimal digits, or -1")
    others = tuple((name, value) for name, value in record.headers if name != EXPECTED_OFFSET_HEADER)
    return Condition(
        index=index,
        key=record.key,
        expected=expected,
        previous_index=previous_index,
        timestamp=record.timestamp,
        value=record.value,
        other_headers=others,
    )


def _invalid(index: int, problem: str) -> RecordsRejected:
    message = f"The header {EXPECTED_OFFSET_HEADER} {problem}"
    return RecordsRejected(ErrorCode.INVALID_RECORD, message, [RecordError(index, message)])


def without_conditions(body: bytes, fields: Fields, conditions: list[Condition]) -> bytes:
    """Return the records without the headers of ``conditions``. All other fields stay as they are."""
    header_spans = fields[-1]
    starts = [0, *record_ends(fields)]
    records = bytearray()
    copied = 0
    for condition in conditions:
        start = starts[condition.index]
        _, content_start = read_varint(body, start)
        headers_start, end = header_spans[condition.index]
        content = body[content_start:headers_start] + pack_headers(condition.other_headers)
        records += body[copied:start]
        records += zigzag_varint[len(content)] + content
        copied = end
    records += body[copied:]
    return bytes(records)
