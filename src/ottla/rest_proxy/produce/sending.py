"""Sends the records of a request, and says of each that it is stored, that it is not, or that this is not known."""

from collections.abc import Sequence
from typing import Annotated, Final

from msgspec import Meta, Raw, Struct

from ottla.client import (
    EXPECTED_OFFSET,
    AuthenticationError,
    AuthorizationError,
    BatchRejectedError,
    ConflictError,
    ErrorCode,
    InvalidRecordError,
    KafkaError,
    OutcomeUnknownError,
    ProducerRecord,
    RecordMetadata,
    UnknownTopicError,
)
from ottla.client._internal import Outcome, UnknownPartitionError, send_list
from ottla.rest_proxy.buffer import Lease
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.encoding import ENCODING_ERRORS, NULL, Encoder
from ottla.rest_proxy.errors import Code, kafka_error
from ottla.services.http import HttpError

RESENDS_MAX: Final = 10
"""A broker may name only one invalid record of a batch, so each further one takes another attempt."""

PartitionNumber = Annotated[int, Meta(ge=0, le=2**31 - 1)]
ExpectedOffset = Annotated[
    int, Meta(ge=-1, le=2**63 - 1, description="Append only if the key's latest record has this offset; -1 for none.")
]
Result = RecordMetadata | HttpError
Headers = tuple[tuple[str, bytes | None], ...]


class RecordHeader(Struct, frozen=True, forbid_unknown_fields=True, gc=False):
    """A header of a record. Its value is Base64."""

    name: str
    value: bytes | None = None


def headers_of(given: Sequence[RecordHeader] | None, expected_offset: int | None) -> Headers:
    headers = tuple((header.name, header.value) for header in given) if given else ()
    return headers if expected_offset is None else (*headers, (EXPECTED_OFFSET, b"%d" % expected_offset))


def encoded(encoder: Encoder, content: Raw, place: str) -> bytes | None:
    """Return the bytes of a key or a value. Raises ``HttpError`` 422 that names its ``place`` in the request."""
    try:
        return None if content == NULL else encoder.encode(content)
    except ENCODING_ERRORS as error:
        raise Code.CONVERSION_FAILED.error(f"{place}: {error}") from None


def count_growth(lease: Lease, record: ProducerRecord, text_bytes: int) -> None:
    """Count what a record has beyond its text, such as the defaults of its schema. Raises ``HttpError``."""
    growth = len(record.key or b"") + len(record.value or b"") - text_bytes
    if growth > 0:
        lease.take(growth)


async def send(clients: Clients, records: Sequence[ProducerRecord]) -> list[Result]:
    """Return the results of one topic's records. Raises ``HttpError`` only before any is sent."""
    try:
        producer = await clients.producer()
        outcomes = await send_list(producer, records)
    except UnknownTopicError as error:
        code = Code.PARTITION_NOT_FOUND if isinstance(error, UnknownPartitionError) else Code.TOPIC_NOT_FOUND
        raise code.error(error.message or str(error)) from None
    except KafkaError as error:
        raise record_error(error) from None
    if not any(isinstance(outcome, KafkaError) for outcome in outcomes):
        return outcomes  # type: ignore[return-value]
    for _ in range(RESENDS_MAX):
        indexes = resendable(records, outcomes)
        if not indexes:
            break
        try:
            again = await send_list(producer, [records[index] for index in indexes], alone=True)
        except KafkaError:
            break  # They keep their error, which says that they were not written.
        for index, outcome in zip(indexes, again, strict=True):
            outcomes[index] = outcome
    return [record_error(outcome) if isinstance(outcome, KafkaError) else outcome for outcome in outcomes]


def resendable(records: Sequence[ProducerRecord], outcomes: Sequence[Outcome]) -> list[int]:
    """Return the indexes of the records that were rejected only because of another one in their batch.

    That may be a record of another request. One is left out if it would then follow a later record with its key or its
    partition.
    """
    keys, partitions, indexes = set(), set(), []
    for index in reversed(range(len(records))):
        record, outcome = records[index], outcomes[index]
        if isinstance(outcome, RecordMetadata | OutcomeUnknownError):
            keys.add(record.key)
            partitions.add(outcome.partition if isinstance(outcome, RecordMetadata) else record.partition)
        elif isinstance(outcome, BatchRejectedError):
            follows_key = record.key is not None and record.key in keys
            follows_partition = record.partition is not None and record.partition in partitions
            if not follows_key and not follows_partition:
                indexes.append(index)
    return indexes[::-1]


def record_error(error: KafkaError) -> HttpError:
    """Return the error of a record. Only with ``Code.OUTCOME_UNKNOWN`` can the record be in the log."""
    message = error.message or str(error)
    if isinstance(error, OutcomeUnknownError):
        return Code.OUTCOME_UNKNOWN.error(message)
    if isinstance(error, ConflictError | AuthenticationError | AuthorizationError):
        return kafka_error(error)
    if error.retriable or isinstance(error, BatchRejectedError) or error.code is ErrorCode.INCONSISTENT_TOPIC_ID:
        return Code.NOT_WRITTEN.error(f"not written, send it again: {message}")
    if isinstance(error, InvalidRecordError):
        return HttpError(422, message)
    return kafka_error(error)
