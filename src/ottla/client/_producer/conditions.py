"""Conditional appends: records with the header ``ottla.expected.offset`` (docs/design/storage.md#in-the-client).

Invariants of a conditional batch:
- It holds one append, and is never split. So a conflict fails no other record.
- It is the only batch of its partition in flight. So no epoch ends while its answer is open, and the broker recognizes
  its retry as a duplicate. Its sequence numbers are never used for another batch.
- It is sent only to a broker that checks conditions, and only to the topic (by id) for which it was queued.
- If it fails outside a transaction, the error is ``OutcomeUnknownError`` unless every attempt was certainly refused.

Ending an epoch takes no request, except for a new producer id every 32,768 rejections.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Final

from ottla.client._cluster.metadata import TopicMetadata
from ottla.client._errors import ConfigError, OutcomeUnknownError, TopicRecreatedError, UnsupportedError
from ottla.client._producer.batch import Batch
from ottla.client._producer.record_fields import header_fault
from ottla.client._producer.settings import SenderSettings
from ottla.net.peer import Peer
from ottla.records.reader import Header
from ottla.wire.apis import ApiKey
from ottla.wire.conditions import EXPECTED_OFFSET_HEADER, parse_expected_offset
from ottla.wire.errors import ErrorCode, KafkaError

EXPECTED_OFFSET: Final = EXPECTED_OFFSET_HEADER
"""The header that makes a record conditional: as decimal text, the offset of its key's latest record, or -1."""

_RETRIABLE_BEFORE_APPEND: Final = (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.UNKNOWN_TOPIC_ID)


class _MissingFeatureError(UnsupportedError):
    """Not fatal, although other errors with its code are: the client can still do everything else."""

    fatal = False


def has_condition(headers: Iterable[Header]) -> bool:
    """Return True if a record with these headers is conditional. Raises ``TypeError`` unless they are pairs."""
    try:
        for name, _ in headers:
            if name == EXPECTED_OFFSET:
                return True
    except TypeError, ValueError:
        raise header_fault(headers) from None
    return False


def may_create_topic(headers: object) -> bool:
    """Return False for the headers of a conditional record: a new topic would have no key index."""
    if isinstance(headers, Mapping):
        return EXPECTED_OFFSET not in headers
    return not (isinstance(headers, Sequence) and has_condition(headers))


def first_with_condition(column: Sequence[Sequence[Header]]) -> Sequence[Header]:
    """Return the headers of the first conditional record in a column of headers; empty if there is none."""
    # Neighbouring records often have equal headers, which are searched once.
    distinct = (headers for headers, _ in groupby(column))
    return next(filter(has_condition, distinct), ())


def check_condition(headers: Sequence[Header], settings: SenderSettings) -> None:
    """Raise ``ValueError`` or ``TypeError`` for a malformed condition, and ``ConfigError`` for an unfit producer."""
    if not settings.idempotent:
        raise ConfigError(
            f"the header {EXPECTED_OFFSET} needs an idempotent producer (acks='all', retries, at most five requests "
            "in flight): otherwise a conflict can go unnoticed, or a retry can conflict with its own first attempt"
        )
    value, *repeated = (value for name, value in headers if name == EXPECTED_OFFSET)
    if repeated:
        raise ValueError(f"a record can have the header {EXPECTED_OFFSET} only once")
    if not isinstance(value, bytes | bytearray | memoryview | None):
        raise header_fault(headers)
    if parse_expected_offset(value) is None:
        raise ValueError(f"the header {EXPECTED_OFFSET} must be an offset or -1 as decimal text, not {value!r}")


def refusal_to_send(batch: Batch, peer: Peer, topic: TopicMetadata | None) -> KafkaError | None:
    """Return the reason why a conditional batch must not be sent over this connection, or None."""
    if not peer.speaks(ApiKey.FETCH_BY_KEY):
        return unsupported_error(peer)
    if topic is None or topic.topic_id != batch.conditional_on:
        return recreated_error(batch.partition.topic)
    return None


def leaves_doubt(code: ErrorCode) -> bool:
    """Return True if an attempt that ended with this error may be in the log, or may still get there.

    That includes NOT_LEADER_OR_FOLLOWER: a broker also answers so if it loses the leadership after the append.
    """
    return code is ErrorCode.UNKNOWN_SERVER_ERROR or (code.retriable and code not in _RETRIABLE_BEFORE_APPEND)


def unknown_outcome(batch: Batch, last_error: KafkaError) -> OutcomeUnknownError:
    """Return the error of a conditional batch that is given up although an attempt may have been written."""
    error = OutcomeUnknownError(
        ErrorCode.REQUEST_TIMED_OUT,
        f"it is not known whether the conditional append was written to {batch.partition}: look for it in the key's "
        f"history before repeating it with another expected offset (last error: {last_error})",
    )
    error.__cause__ = last_error
    return error


def unsupported_error(peer: Peer) -> UnsupportedError:
    """Return the error for a broker without key indexes."""
    host, port = peer.address
    return _MissingFeatureError(
        ErrorCode.UNSUPPORTED_VERSION,
        f"the broker at {host}:{port} supports neither conditional appends ({EXPECTED_OFFSET}) nor history by key: "
        "they need Ottla 0.4 or newer",
    )


def no_index_error(topic: str) -> UnsupportedError:
    """Return the error for a topic without a key index."""
    return UnsupportedError(
        ErrorCode.INVALID_CONFIG,
        f"topic {topic!r} has no key index: conditional appends ({EXPECTED_OFFSET}) and history by key need the "
        "topic setting ottla.key.index=true",
    )


def recreated_error(topic: str) -> TopicRecreatedError:
    """Return the error for a topic whose id has changed."""
    return TopicRecreatedError(
        ErrorCode.INCONSISTENT_TOPIC_ID,
        f"topic {topic!r} was deleted and created again: offsets of the earlier topic are not valid in it",
    )
