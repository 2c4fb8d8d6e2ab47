"""Sends a list of serialized records in one step, and tells of each whether it is in the log. For the REST proxy.

No other caller's record gets between them, and the event loop does not run before all are queued. So they leave as
one batch for each partition, although the producer does not linger.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from time import time_ns
from typing import Final

from ottla.client._errors import (
    ErrorCode,
    InvalidRecordError,
    KafkaError,
    OutcomeUnknownError,
    UnknownTopicError,
)
from ottla.client._producer.accumulator import PartitionQueue
from ottla.client._producer.batch import Batch, RecordMetadata
from ottla.client._producer.batcher import Batcher
from ottla.client._producer.conditions import first_with_condition
from ottla.client._producer.producer import Producer, batcher_of
from ottla.client._producer.record import ProducerRecord, header_pairs
from ottla.client._producer.routing import Route

PATIENCE_SECONDS: Final = 1.0
"""After this long without a result, the topic is looked up as for a first record: it may have been deleted."""

Outcome = RecordMetadata | KafkaError
"""A record with an error is not in the log, unless that is an ``OutcomeUnknownError``."""
_Queued = tuple[Batch, int] | KafkaError


class UnknownPartitionError(UnknownTopicError):
    """The topic exists, and has fewer partitions."""


async def send_list(producer: Producer, records: Sequence[ProducerRecord], *, alone: bool = False) -> list[Outcome]:
    """Send records of one topic, and return their outcomes. Raises ``KafkaError`` only before any is queued.

    With ``alone`` they share no batch with other records, for which the broker could reject it.
    """
    batcher = batcher_of(producer)
    route = await _route(batcher, records)
    if alone:
        _close_batches(route)
    now_ms = time_ns() // 1_000_000
    queued: list[_Queued] = []
    batches: dict[Batch, None] = {}
    for record in records:
        timestamp_ms = now_ms if record.timestamp_ms is None else record.timestamp_ms
        try:
            batch = batcher.add(route, record.key, record.value, record.headers, record.partition, timestamp_ms)
        except KafkaError as error:
            queued.append(error)
        except ValueError as error:
            queued.append(InvalidRecordError(ErrorCode.INVALID_RECORD, str(error)))
        else:
            queued.append((batch, len(batch.values) - 1))
            batches[batch] = None
    if alone:
        _close_batches(route)
    queues: dict[PartitionQueue, None] = dict.fromkeys(batch.queue for batch in batches)
    for queue in queues:
        batcher.sender.send_now(queue)
    await _wait(batcher, route, list(batches))
    return [entry if isinstance(entry, KafkaError) else _outcome(*entry) for entry in queued]


async def _route(batcher: Batcher, records: Sequence[ProducerRecord]) -> Route:
    topic = records[0].topic
    conditional = first_with_condition([header_pairs(record.headers) for record in records if record.headers])
    route = await batcher.ready(topic, conditional)
    highest = max(record.partition or 0 for record in records)
    if highest >= len(route.queues):
        # Partitions may have been added since the metadata was read.
        await batcher.sender.cluster.refresh([topic])
        route = await batcher.ready(topic, conditional)
    if highest >= len(route.queues):
        raise UnknownPartitionError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {topic!r} has no partition {highest}")
    return route


def _close_batches(route: Route) -> None:
    for queue in route.queues:
        if queue.waiting:
            queue.waiting[-1].full = True


async def _wait(batcher: Batcher, route: Route, batches: Sequence[Batch]) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(PATIENCE_SECONDS):
            for batch in batches:
                await batch.wait()
    if any(not batch.settled and batch.conditional_on is None for batch in batches):
        with suppress(KafkaError):  # The batches get their own errors.
            await batcher.ready(route.known.name, ())
    for batch in batches:
        await batch.wait()


def _outcome(batch: Batch, index: int) -> Outcome:
    is_in_doubt = batch.in_doubt
    while batch.parts:
        batch, index = batch.part_of(index)
        is_in_doubt = is_in_doubt or batch.in_doubt
    if batch.error is None:
        return batch.metadata(index)
    error = batch.error_of(index)
    assert isinstance(error, KafkaError)
    if is_in_doubt and not isinstance(error, OutcomeUnknownError):
        message = f"it is not known whether the record was written (last error: {error})"
        return OutcomeUnknownError(ErrorCode.REQUEST_TIMED_OUT, message)
    return error
