"""Writes the results of tasks, and commits them with their positions: with exactly-once all or nothing.

A commit writes the changed keys to the changelogs, then the positions. With exactly-once both are parts of the
transaction that holds the results; otherwise positions follow when everything before them is acknowledged.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final
from uuid import uuid4

from ottla.client import (
    Consumer,
    Delivery,
    ErrorCode,
    FencedError,
    KafkaError,
    OffsetAndMetadata,
    Producer,
    Receipt,
    TopicPartition,
)
from ottla.runtime.telemetry import get_logger
from ottla.streams.stores import Changes
from ottla.streams.task import Output

log = get_logger(__name__)

GROUP_MOVED: Final = frozenset(
    {
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
    }
)
"""The partitions may belong to another process by now."""


def may_go_on(error: Exception) -> bool:
    """Return whether a worker can go on from the last commit after this error."""
    if isinstance(error, KafkaError):
        return error.retriable or error.abortable or isinstance(error, FencedError) or error.code in GROUP_MOVED
    return isinstance(error, ConnectionError)


class Writer:
    """The producer of a worker. ``transactional_id`` makes it write exactly once."""

    def __init__(self, arguments: Mapping[str, Any], transactional_id: str | None) -> None:
        self._arguments = arguments
        self._name = self._transactional_id = transactional_id
        self._producer: Producer | None = None
        self._delivery = Delivery()
        self.open = False
        """Whether something was written or processed since the last commit."""

    async def close(self) -> None:
        """Close the producer. An open transaction is aborted."""
        producer, self._producer = self._producer, None
        if producer is not None:
            try:
                await producer.close()
            except (ConnectionError, KafkaError) as error:
                log.warning("the open transaction is left to its timeout", error=error)

    async def begin(self) -> Producer:
        """Open a transaction if none is open. Return the producer."""
        producer = self._producer or await self._start()
        if not self.open:
            if self._transactional_id is not None:
                await producer.begin_transaction()
            self._delivery = Delivery()
            self.open = True
        return producer

    async def write(self, outputs: Iterable[Output]) -> None:
        """Write results. Raises ``KafkaError``."""
        producer = await self.begin()
        for output in outputs:
            await producer.send_columns(
                output.topic, output.keys, output.values, output.timestamps, delivery=self._delivery
            )

    async def commit(
        self, changes: Mapping[TopicPartition, Changes], positions: Mapping[TopicPartition, int], consumer: Consumer
    ) -> dict[TopicPartition, int]:
        """Commit the results since the last commit, changes of stores, and positions.

        Return the offset behind the changes of each changelog. Raises ``KafkaError``; then it is not known whether the
        commit took place.
        """
        producer = await self.begin()
        receipts = {place: await self._write_changes(producer, place, found) for place, found in changes.items()}
        offsets = {place: OffsetAndMetadata(offset=offset) for place, offset in positions.items()}
        if self._transactional_id is not None:
            member = consumer.group_metadata()
            if member.generation_id < 0:
                # Without a generation the coordinator would not check whose partitions these are.
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "the group has removed this process")
            await producer.send_offsets(offsets, member)
            await producer.commit_transaction()
        else:
            await producer.flush()
            await self._delivery
            await consumer.commit(offsets)
        self.open = False
        return {place: receipt.result().offset + 1 for place, receipt in receipts.items()}

    async def abort(self) -> None:
        """Abort the open transaction, and be ready for the next one."""
        self.open = False
        producer = self._producer
        if producer is None or self._transactional_id is None:
            return
        try:
            await producer.abort_transaction()
        except RuntimeError:
            return  # No transaction was open.
        except (ConnectionError, KafkaError) as error:
            # Another name: two processes of one name would fence each other for ever.
            log.warning("the producer is replaced", error=error)
            self._transactional_id = f"{self._name}-{uuid4()}"
            await self.close()

    async def _start(self) -> Producer:
        producer: Producer = Producer(**self._arguments, transactional_id=self._transactional_id)
        await producer.start()
        self._producer = producer
        return producer

    async def _write_changes(self, producer: Producer, place: TopicPartition, changes: Changes) -> Receipt:
        """Write changes to a changelog. Return the receipt of the last one."""
        # In the order of their times, which takes the least room and effort to write.
        rows = sorted(changes.items(), key=lambda row: row[1][1])
        keys = [key for key, _ in rows]
        values, timestamps = [value for _, (value, _) in rows], [timestamp for _, (_, timestamp) in rows]
        if len(keys) > 1:
            await producer.send_columns(
                place.topic,
                keys[:-1],
                values[:-1],
                timestamps[:-1],
                partition=place.partition,
                delivery=self._delivery,
            )
        receipt = await producer.send_soon(
            place.topic, values[-1], key=keys[-1], partition=place.partition, timestamp_ms=timestamps[-1]
        )
        receipt.count_in(self._delivery)
        return receipt
