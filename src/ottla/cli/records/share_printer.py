"""`ottla consume --share-group`: print records, and accept each one after it has been written.

Every acquisition counts towards a record's delivery limit, even if the record is released unseen. So the command
acquires no more than it is about to print: what is left of ``-n``, and one record at a time for a pipe, whose reader
can be slow or leave.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, Self

from ottla.cli.output.pipe import check_reader, hand_over, stdout_is_pipe
from ottla.cli.output.printing import Progress, emit, say
from ottla.client import (
    AcknowledgementError,
    Admin,
    KafkaError,
    ShareConsumer,
    ShareRecord,
    TopicMetadata,
    TopicPartition,
)
from ottla.runtime.supervisor import Supervisor

POLL_SECONDS: Final = 0.5
BATCH_RECORDS_MAX: Final = 500
RENEWALS_PER_LOCK: Final = 3
SETTLE_SECONDS: Final = 60.0
"""How long `--exit` waits without a record for a partition to get a start offset. Apache Kafka stores none until a
record is acknowledged, so a group that starts at the end never has one."""

Record = ShareRecord[Any, Any]
Render = Callable[[Sequence[Record]], Awaitable[bytes]]
"""Returns the text of records of one topic."""


class Backlog:
    """The records that the topics had when the command started. Any member of the group may finish them."""

    def __init__(self, admin: Admin, group: str, ends: dict[TopicPartition, int]) -> None:
        self._admin = admin
        self._group = group
        self._ends = ends

    @classmethod
    async def read(cls, admin: Admin, group: str, topics: Sequence[TopicMetadata]) -> Self:
        """Raises ``KafkaError`` if a partition does not answer."""
        ends = {}
        for topic in topics:
            for number, (start, end) in (await admin.offsets(topic)).items():
                if start < end:
                    ends[TopicPartition(topic.name, number)] = end
        return cls(admin, group, ends)

    async def is_finished(self, idle_seconds: float) -> bool:
        progress = await self._admin.share_group_offsets(self._group, self._ends) if self._ends else {}
        for partition, known in progress.items():
            if isinstance(known, KafkaError):
                if not known.retriable:
                    raise known
                return False
            if known.lag != 0 and known.start_offset < self._ends[partition]:
                return False
        return progress.keys() == self._ends.keys() or idle_seconds >= SETTLE_SECONDS


class SharePrinter:
    """The consumer must acknowledge explicitly, and acquire with ``record_limit``."""

    def __init__(self, consumer: ShareConsumer[Any, Any], render: Render, progress: Progress) -> None:
        self._consumer = consumer
        self._render = render
        self._progress = progress
        self._is_piped = stdout_is_pipe()

    async def run(self, count: int | None, backlog: Backlog | None) -> None:
        """Print until there have been ``count`` records, or ``backlog`` is finished."""
        printed_at = checked_at = time.monotonic()
        while self._progress.records != count:
            check_reader()
            wanted = 1 if self._is_piped else BATCH_RECORDS_MAX
            if count is not None:
                wanted = min(wanted, count - self._progress.records)
            if records := await self._consumer.get_many(wanted, seconds=POLL_SECONDS):
                await self._print(records)
                printed_at = time.monotonic()
            if backlog is not None and time.monotonic() - checked_at >= POLL_SECONDS:
                checked_at = time.monotonic()
                if await backlog.is_finished(idle_seconds=checked_at - printed_at):
                    return

    async def _print(self, records: Sequence[Record]) -> None:
        data = b"".join([await self._render(list(same)) for _, same in groupby(records, attrgetter("topic"))])
        if self._is_piped:
            await self._hand_over(records[0], data)
        else:
            emit(data)
            sys.stdout.buffer.flush()
        for record in records:
            self._consumer.acknowledge(record)
        try:
            await self._consumer.commit()
        except AcknowledgementError as error:
            say(f"warning: printed records may be delivered again: {error}")
        self._progress.add(len(records), len(data))

    async def _hand_over(self, record: Record, data: bytes) -> None:
        """Keep the record's lock until the reader has taken its text."""
        lock_ms = self._consumer.acquisition_lock_timeout_ms
        renewal_seconds = None if lock_ms is None else lock_ms / 1000 / RENEWALS_PER_LOCK
        writing = Supervisor(log_failure=False).spawn(hand_over(data), name="write to the pipe")
        try:
            while not (await asyncio.wait([writing], timeout=renewal_seconds))[0]:
                self._consumer.acknowledge(record, "renew")
            await writing
        except BrokenPipeError:
            say(
                f"released offset {record.offset} of {record.topic}-{record.partition} unread. That was delivery "
                f"{record.delivery_count} towards share.delivery.count.limit; -n acquires no extra record."
            )
            raise
        finally:
            writing.cancel()
