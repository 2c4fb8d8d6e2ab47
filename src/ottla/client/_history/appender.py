"""Appends the events of one or several keys: check, write, and after a doubtful failure look for the events.

The broker compares only offsets. A read before the write verifies what it cannot: that a version is of this history,
and that the ids are new. The write is conditional on the offset that was verified, so nothing gets in between.

Keys of one partition share a batch, which is atomic. Several partitions need a transaction.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from time import time_ns
from typing import Final
from uuid import uuid4

from ottla.client._cluster.retry import Retries
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import AuthorizationError, ConflictError, OutcomeUnknownError
from ottla.client._history.completeness import possible_loss
from ottla.client._history.keyed_topic import KeyedTopic
from ottla.client._history.reader import LOG_START
from ottla.client._history.repeats import (
    KeyAppend,
    find_last_event,
    has_lost,
    is_repeatable,
    missing_events_error,
    versions_of_append,
    with_header,
)
from ottla.client._history.version import NEW_KEY, Version, version_of
from ottla.client._producer.conditions import EXPECTED_OFFSET
from ottla.client._producer.producer import Producer
from ottla.client._producer.record import SerializedRecord
from ottla.client._producer.rejections import conflict_error
from ottla.wire.conditions import ATOMIC_HEADER, Conflict
from ottla.wire.errors import ErrorCode, KafkaError

TRANSACTION_TIMEOUT_MS: Final = 3000
"""A killed writer blocks its keys for this time, and until the coordinator's next check."""
RETRY_TIMEOUT_MS: Final = 30_000
"""For further attempts, since the first may have needed more time."""
TRANSACTIONS_MAX: Final = 8
"""The concurrent transactions of a store. Each has a producer of its own."""
ABORT_SECONDS: Final = 5

_ENDED_BY_COORDINATOR: Final = (
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.TRANSACTION_ABORTABLE,
)


class Appender:
    """The appends of one store. ``new_producer`` takes further arguments of ``Producer``."""

    def __init__(self, topic: KeyedTopic, new_producer: Callable[..., Producer]) -> None:
        self._topic = topic
        self._new_producer = new_producer
        self._idle: list[Producer] = []
        self._slots = asyncio.Semaphore(TRANSACTIONS_MAX)
        self._is_closed = False

    async def close(self, *, flush: bool) -> None:
        """Close the producers; with ``flush``, after the transactions that are running or waiting."""
        self._is_closed = True
        while self._idle:
            await self._idle.pop().close()
        if flush:
            async with AsyncExitStack() as held:
                for _ in range(TRANSACTIONS_MAX):
                    await held.enter_async_context(self._slots)

    async def check(self, part: KeyAppend) -> Version:
        """Return the key's version if it is the expected one. Raises ``ConflictError``."""
        version, _ = await self._check_latest(part)
        return version

    async def append(self, parts: Sequence[KeyAppend]) -> list[Version]:
        """Return the new version of each key, or the one that the first of equal appends has given it."""
        leaderships = [self._topic.leadership(part.key) for part in parts]
        versions = await self._append_once(parts)
        for part, version, leadership in zip(parts, versions, leaderships, strict=True):
            self._topic.remember(part.key, version, leadership)
        return versions

    async def _append_once(self, parts: Sequence[KeyAppend]) -> list[Version]:
        if is_repeatable(parts[0]) and (versions := await self._find_earlier(parts)):
            return versions
        try:
            return await self._verify_and_write(parts)
        except ConflictError:
            # The winner may be a repetition of this append.
            if is_repeatable(parts[0]) and (versions := await self._find_earlier(parts)):
                return versions
            raise
        except OutcomeUnknownError as error:
            return await self._resolve(parts, error)

    async def _verify_and_write(self, parts: Sequence[KeyAppend]) -> list[Version]:
        topic = self._topic
        spans_partitions = len({topic.partition_of(part.key) for part in parts}) > 1
        for part in parts:
            if part.expected == NEW_KEY:
                await topic.check_absent_elsewhere(part.key)
            if spans_partitions:
                await self._verify_free(part)
            else:
                await self._verify_identity(part)
        timestamp_ms = time_ns() // 1_000_000
        if spans_partitions:
            stored = await self._write_transaction(parts, timestamp_ms)
        else:
            stored = await topic.write([record for part in parts for record in _conditional(part)], timestamp_ms)
        last = {record.key: record for record in stored}
        return [version_of(last[part.key]) for part in parts]

    async def _verify_identity(self, part: KeyAppend) -> None:
        if not part.expected.digest or self._topic.has_seen(part.key, part.expected):
            return
        try:
            await self._check_latest(part)
        except AuthorizationError:
            self._topic.warn_once("without Read on the topic, only the offset of an expected version is checked")

    async def _verify_free(self, part: KeyAppend) -> None:
        """Find a conflict before a transaction writes anything, because aborted records stay in the log."""
        version, is_pending = await self._check_latest(part)
        if is_pending:
            conflict = Conflict(expected=part.expected.offset, actual=version.offset, in_transaction=True)
            raise conflict_error(self._topic.name, part.key, conflict)

    async def _check_latest(self, part: KeyAppend) -> tuple[Version, bool]:
        record, is_pending = await self._topic.latest(part.key)
        actual = NEW_KEY if record is None else version_of(record)
        if actual.offset != part.expected.offset:
            conflict = Conflict(expected=part.expected.offset, actual=actual.offset)
            raise conflict_error(self._topic.name, part.key, conflict)
        if not part.expected.matches(actual):
            raise ConflictError(
                ErrorCode.INVALID_RECORD,
                f"key {part.key!r:.200} of topic {self._topic.name!r} has another event at offset {actual.offset} than "
                "the expected version, which is from before a restore or of another key, topic or cluster; nothing "
                "was written. Discard the snapshot, and load the key again",
                key=part.key,
                expected=part.expected.offset,
                actual=actual.offset,
            )
        return actual, is_pending

    async def _find_earlier(self, parts: Sequence[KeyAppend]) -> list[Version] | None:
        """Return the versions if the append was written before. Raises ``DuplicateEventError``."""
        found = [await self._last_event(part) for part in parts]
        if not any(found):
            return None
        last_events = []
        for part, record in zip(parts, found, strict=True):
            # The append may have been committed between two of the reads.
            last = record or await self._last_event(part)
            if last is None:
                raise missing_events_error(part.key)
            last_events.append(last)
        return versions_of_append(last_events)

    async def _last_event(self, part: KeyAppend) -> ConsumerRecord | None:
        pages = await self._topic.read(part.key, {self._topic.partition_of(part.key): LOG_START})
        return find_last_event(part, [record for page in pages for record in page.records])

    async def _resolve(self, parts: Sequence[KeyAppend], unknown: OutcomeUnknownError) -> list[Version]:
        """Turn a conflict after an attempt with an unknown result into a success or a certain conflict."""
        cause = unknown.__cause__
        if not isinstance(cause, ConflictError):
            raise unknown
        last_events = []
        is_lost = False
        with suppress(KafkaError, RuntimeError):  # The latter if the store was closed meanwhile.
            for part in parts:
                expected = part.expected.offset
                pages = await self._topic.read(part.key, {self._topic.partition_of(part.key): expected + 1})
                records = [record for page in pages for record in page.records]
                if last := find_last_event(part, records):
                    last_events.append(last)
                elif not possible_loss(pages[0], expected) and has_lost(part, records):
                    is_lost = True
        if len(last_events) == len(parts):
            return versions_of_append(last_events)
        if is_lost:
            raise cause from None
        raise unknown

    async def _write_transaction(self, parts: Sequence[KeyAppend], timestamp_ms: int) -> list[ConsumerRecord]:
        """Write and commit, and again if the transaction timed out, as it does while a leader is replaced."""
        batches: dict[int, list[SerializedRecord]] = {}
        for part in parts:
            records = [with_header(record, (ATOMIC_HEADER, b"")) for record in _conditional(part)]
            batches.setdefault(self._topic.partition_of(part.key), []).extend(records)
        # In one order for all writers, so that two of them do not abort each other.
        ordered = [batches[partition] for partition in sorted(batches)]
        tries = Retries(self._topic.cluster, self._topic.seconds, initial=0.05)
        is_in_doubt = False
        timeout_ms = TRANSACTION_TIMEOUT_MS
        async with self._slots:
            while True:
                try:
                    stored = await self._attempt(ordered, timestamp_ms, timeout_ms)
                    break
                except (ConnectionError, KafkaError, RuntimeError) as error:
                    failure: BaseException = error
                    if isinstance(error, OutcomeUnknownError):
                        is_in_doubt = True
                        failure = error.__cause__ or error
                    if tries.over or not _may_pass(failure):
                        if is_in_doubt:
                            raise _unknown_commit(failure) from failure
                        raise
                timeout_ms = RETRY_TIMEOUT_MS
                await tries.pause()
        # Until its marker arrives, a key would refuse the next append.
        with suppress(KafkaError, RuntimeError):
            for batch in ordered:
                await self._topic.latest(batch[0].key)
        return stored

    async def _attempt(
        self, batches: Sequence[Sequence[SerializedRecord]], timestamp_ms: int, timeout_ms: int
    ) -> list[ConsumerRecord]:
        is_pooled = timeout_ms == TRANSACTION_TIMEOUT_MS
        producer = self._idle.pop() if is_pooled and self._idle else await self._start_producer(timeout_ms)
        stored = []
        is_reusable = False
        try:
            await producer.begin_transaction()
            for batch in batches:
                stored += await self._topic.write(batch, timestamp_ms, producer)
            try:
                await producer.commit_transaction()
            except (ConnectionError, KafkaError) as error:
                raise _unknown_commit(error) from error
            is_reusable = True
        except ConflictError:
            with suppress(ConnectionError, KafkaError):
                await producer.abort_transaction()
                is_reusable = True
            raise
        finally:
            if is_reusable and is_pooled and not self._is_closed:
                self._idle.append(producer)
            else:
                # Closing aborts. If that fails, the transaction times out.
                with suppress(ConnectionError, KafkaError, TimeoutError):
                    async with asyncio.timeout(ABORT_SECONDS):
                        await producer.close(flush=False)
        return stored

    async def _start_producer(self, timeout_ms: int) -> Producer:
        _ = self._topic.cluster  # Raises if the store was closed while this waited.
        producer = self._new_producer(
            transactional_id=self._topic.transactional_id_prefix + uuid4().hex,
            transaction_timeout_ms=timeout_ms,
        )
        await producer.start()
        return producer


def _conditional(part: KeyAppend) -> list[SerializedRecord]:
    first, *rest = part.records
    return [with_header(first, (EXPECTED_OFFSET, b"%d" % part.expected.offset)), *rest]


def _may_pass(error: BaseException) -> bool:
    """Return True if another transaction may succeed."""
    if isinstance(error, KafkaError):
        return error.retriable or error.code in _ENDED_BY_COORDINATOR
    return isinstance(error, ConnectionError)


def _unknown_commit(cause: BaseException) -> OutcomeUnknownError:
    return OutcomeUnknownError(
        ErrorCode.REQUEST_TIMED_OUT,
        "it is not known whether the append was committed, for all keys or for none: repeat it with the same "
        f"expected versions or the same ids (last error: {cause})",
    )
