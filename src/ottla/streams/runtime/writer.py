"""The producer of a worker: writes results and changes of state, and commits input offsets behind them.

With exactly-once all three are parts of one transaction.
"""

from collections.abc import Iterable, Mapping, Sequence
from operator import itemgetter
from random import Random
from typing import Any, cast
from uuid import uuid4

from ottla.client import (
    Consumer,
    Delivery,
    ErrorCode,
    KafkaError,
    OffsetAndMetadata,
    Producer,
    Receipt,
    TopicPartition,
)
from ottla.client._internal import partition_function, partitions_for_keys
from ottla.records.columns import has_null, indexes_by_value
from ottla.runtime.logging import get_logger
from ottla.streams.batch import Headers
from ottla.streams.errors import TopologyError
from ottla.streams.stores import ChangelogRecord
from ottla.streams.task import Output

log = get_logger(__name__)


class ProducerPartitioning:
    """Tells tasks which partitions a producer with these arguments chooses, before they hand their records over."""

    def __init__(self, arguments: Mapping[str, Any]) -> None:
        self.counts: dict[str, int] = {}
        """The number of partitions of the application's topics, as last seen."""
        partitioner = arguments.get("partitioner", "default")
        self._is_default = partitioner == "default"
        self._choose = partition_function(partitioner, Random())

    def count(self, topic: str) -> int:
        return self.counts.get(topic, 0)

    def partitions_of(self, output: Output) -> Sequence[int | None]:
        keys = output.partition_keys or output.keys
        count = self.counts[output.topic]
        if self._is_default and not has_null(keys):
            return [0] * len(keys) if count == 1 else partitions_for_keys(cast("list[bytes]", keys), count)
        return [self._choose(output.topic, key, count) for key in keys]


class Writer:
    """The producer of a worker. ``transactional_id`` makes it write exactly once."""

    def __init__(
        self, arguments: Mapping[str, Any], transactional_id: str | None, partitioning: ProducerPartitioning
    ) -> None:
        self._arguments = arguments
        self._name = self._transactional_id = transactional_id
        self._producer: Producer | None = None
        self._partitioning = partitioning
        self._delivery = Delivery()
        self.open = False
        """Whether something was written or processed since the last commit."""

    async def close(self) -> None:
        """Close the producer. An open transaction is aborted; what is not committed will be processed again."""
        producer, self._producer = self._producer, None
        if producer is not None:
            try:
                await producer.close(flush=False)
            except (ConnectionError, KafkaError) as error:
                log.warning("leaving the open transaction to time out", error=error)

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
            partitions = await self._partitions_of(producer, output)
            if partitions is None:
                await self._send(producer, output, None)
                continue
            indexes = indexes_by_value(partitions)
            for partition, chosen in indexes.items():
                await self._send(producer, output if len(indexes) == 1 else output.chosen(chosen), partition)

    async def write_changes(
        self, changes: Mapping[TopicPartition, list[ChangelogRecord]], headers: Mapping[TopicPartition, Headers]
    ) -> dict[TopicPartition, int]:
        """Write changes of stores, and wait until they are acknowledged. Raises ``KafkaError``.

        Return the end offset of each changelog, where the broker has told it: it does not with ``acks=0``.
        """
        producer = await self.begin()
        if self._transactional_id is None:
            # A change may delete the timer or the buffered record behind a result, which no replay would emit again.
            await self.flush()
        receipts = {
            place: await self._send_changes(producer, place, found, headers[place]) for place, found in changes.items()
        }
        await self.flush()
        last_offsets = {place: receipt.result().offset for place, receipt in receipts.items()}
        return {place: offset + 1 for place, offset in last_offsets.items() if offset >= 0}

    async def write_tombstone(self, changelog: TopicPartition, record: ChangelogRecord) -> None:
        """Write a record that is no change of a store, ahead of the next changes. Raises ``KafkaError``."""
        await self._send_changes(await self.begin(), changelog, [record], ())

    async def flush(self) -> None:
        """Wait until all that was written is acknowledged. Raises ``KafkaError``."""
        await (await self.begin()).flush()
        await self._delivery

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata], consumer: Consumer) -> None:
        """Commit input offsets, and all that was written since the last commit.

        Raises ``KafkaError``; then it is not known whether the commit took place.
        """
        producer = await self.begin()
        if self._transactional_id is not None:
            member = consumer.group_metadata()
            if member.generation_id < 0:
                # Without a generation the coordinator would not check whose partitions these are.
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "this process was removed from the group")
            await producer.send_offsets(offsets, member)
            await producer.commit_transaction()
        else:
            await self.flush()
            await consumer.commit(offsets)
        self.open = False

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
            # Use a new transactional id: two processes with the same one would fence each other for ever.
            log.warning("replacing the producer", error=error)
            self._transactional_id = f"{self._name}-{uuid4()}"
            await self.close()

    async def _start(self) -> Producer:
        producer: Producer = Producer(**self._arguments, transactional_id=self._transactional_id)
        try:
            await producer.start()
        except KafkaError as error:
            if error.code is not ErrorCode.INVALID_TRANSACTION_TIMEOUT:
                raise
            raise TopologyError(
                f"transaction.timeout.ms={self._arguments['transaction_timeout_ms']} exceeds the brokers' "
                "transaction.max.timeout.ms. It must cover commit_interval_ms and the max_wait of sinks: lower these"
            ) from error
        self._producer = producer
        return producer

    async def _partitions_of(self, producer: Producer, output: Output) -> Sequence[int | None] | None:
        """Return the partition of each record, or None if the producer chooses them by their keys."""
        self._partitioning.counts[output.topic] = len((await producer.partitions_for(output.topic)).partitions)
        if output.partitions is None and output.partition_keys is not None:
            return self._partitioning.partitions_of(output)
        return output.partitions

    async def _send(self, producer: Producer, output: Output, partition: int | None) -> None:
        headers = output.headers if output.headers is not None and any(output.headers) else None
        await producer.send_columns(
            output.topic,
            output.keys,
            output.values,
            output.timestamps,
            partition=partition,
            record_headers=headers,
            delivery=self._delivery,
        )

    async def _send_changes(
        self, producer: Producer, place: TopicPartition, changes: list[ChangelogRecord], headers: Headers
    ) -> Receipt:
        """Send changes to a changelog. Return the receipt of the last one."""
        # In the order of their times, which takes the least room and effort to write.
        ordered = sorted(changes, key=itemgetter(2))
        last_key, last_value, last_timestamp = ordered.pop()
        if ordered:
            keys = [key for key, _, _ in ordered]
            values = [value for _, value, _ in ordered]
            timestamps = [timestamp for _, _, timestamp in ordered]
            await producer.send_columns(
                place.topic,
                keys,
                values,
                timestamps,
                partition=place.partition,
                headers=headers,
                delivery=self._delivery,
            )
        receipt = await producer.send_soon(
            place.topic,
            last_value,
            key=last_key,
            partition=place.partition,
            headers=headers,
            timestamp_ms=last_timestamp,
        )
        receipt.count_in(self._delivery)
        return receipt
