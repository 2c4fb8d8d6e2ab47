"""Puts serialized records into the batches of their partitions: singly, as columns, or as a conditional append."""

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Sequence
from itertools import repeat
from typing import cast
from weakref import WeakMethod

from ottla.client._errors import ConfigError, RecordTooLargeError
from ottla.client._producer.accumulator import PartitionQueue
from ottla.client._producer.batch import Batch
from ottla.client._producer.conditions import EXPECTED_OFFSET, check_condition, has_condition
from ottla.client._producer.record import (
    ColumnMetadata,
    Headers,
    SerializedRecord,
    as_bytes,
    ends_of,
    header_pairs,
    with_header_sizes,
)
from ottla.client._producer.record_fields import header_fault
from ottla.client._producer.routing import Route, Router
from ottla.client._producer.sender import Sender
from ottla.records.builder import RECORD_OVERHEAD_MAX, record_size_max
from ottla.records.columns import has_null, indexes_by_value, take
from ottla.records.reader import Header
from ottla.wire.errors import ErrorCode

Ready = Callable[[str, Headers], Awaitable[Route]]
"""Returns the route to a topic for a record with these headers, once there is room in the buffer."""


class Batcher:
    """Fills the batches of a running producer."""

    def __init__(self, sender: Sender, router: Router, ready: Ready) -> None:
        # A cycle would delay the warning about a producer that is dropped with queued records.
        self._ready = WeakMethod(ready)
        self.sender = sender
        self._accumulator = sender.accumulator
        self._router = router

    @property
    def ready(self) -> Ready:
        ready = self._ready()
        assert ready is not None, "the caller holds the producer"
        return ready

    def add(
        self,
        route: Route,
        key: bytes | None,
        value: bytes | None,
        headers: Headers,
        partition: int | None,
        timestamp: int,
    ) -> Batch:
        """Append a single record to the open batch of its partition. This is the hot path.

        If that opens a batch, the caller must call ``Sender.send_now``.
        """
        if value.__class__ is not bytes and value is not None:
            value = as_bytes(value, "value")
        if key.__class__ is not bytes and key is not None:
            key = as_bytes(key, "key")
        size = RECORD_OVERHEAD_MAX + (0 if value is None else len(value)) + (0 if key is None else len(key))
        if headers:
            try:
                headers = header_pairs(headers)
                size = record_size_max(key, value, headers)
            except AttributeError, TypeError, ValueError:
                raise header_fault(headers) from None
            if has_condition(headers):
                if key is None:
                    raise ValueError(f"a record with the header {EXPECTED_OFFSET} needs a key")
                record = SerializedRecord(key=key, value=value, headers=headers)
                return self.add_conditional(route, [record], partition, timestamp)
        accumulator = self._accumulator
        queue = self._router.choose(route, key, partition)
        sticks = queue is None
        if queue is None:
            queue = self._router.stick(route, size)
        batch = queue.waiting[-1] if queue.waiting else None
        if batch is None or batch.full or batch.size + size > accumulator.batch_bytes:
            batch = self._open_batch(route, queue, size, send_now=True)
        if sticks:
            self._router.stay(route, batch)
        values = batch.values
        if headers:
            batch.headers[len(values)] = cast(Sequence[Header], headers)
        batch.timestamps.append(timestamp)
        if key is not None or batch.keys is not None:
            batch.with_keys().append(key)
        values.append(value)
        batch.size += size
        accumulator.buffered_bytes += size
        return batch

    def add_conditional(
        self, route: Route, records: Sequence[SerializedRecord], partition: int | None, timestamp: int
    ) -> Batch:
        """Queue records of one partition, the first with a condition, as a batch of their own. It does not linger."""
        first = records[0]
        settings = self.sender.settings
        check_condition(first.headers, settings)
        size = sum(record_size_max(record.key, record.value, record.headers) for record in records)
        if len(records) > 1 and size > settings.request_bytes_max:
            raise RecordTooLargeError(
                ErrorCode.MESSAGE_TOO_LARGE,
                f"an append of {len(records)} events and about {size} bytes exceeds max_request_size="
                f"{settings.request_bytes_max}, and is never split: raise that setting, or append fewer events",
            )
        queue = self._router.choose(route, first.key, partition)
        if queue is None:
            raise ConfigError(f"the header {EXPECTED_OFFSET} needs a partitioner that places records by their key")
        if queue.waiting:
            queue.waiting[-1].full = True
        batch = self._open_batch(route, queue, size)
        batch.conditional_on = route.known.topic_id
        batch.full = True
        batch.timestamps = [timestamp] * len(records)
        batch.keys = [record.key for record in records]
        batch.values = [record.value for record in records]
        batch.headers = {index: record.headers for index, record in enumerate(records) if record.headers}
        batch.size += size
        self._accumulator.buffered_bytes += size
        self.sender.mark(queue)
        return batch

    async def add_rows(
        self,
        topic: str,
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        partition: int | None,
        metadata: ColumnMetadata,
    ) -> None:
        """Add columns one record at a time, as is necessary if any record has a condition."""
        for index, value in enumerate(values):
            key = None if keys is None else keys[index]
            headers = metadata.headers if metadata.own_headers is None else metadata.own_headers[index]
            route = await self.ready(topic, headers)
            batch = self.add(route, key, value, headers, partition, metadata.timestamps[index])
            batch.count_in(metadata.delivery, batch.count - 1, batch.count)
            self.sender.send_now(batch.queue)

    async def add_columns(
        self,
        topic: str,
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        partition: int | None,
        metadata: ColumnMetadata,
    ) -> None:
        """Add records with keys to the partitions of their keys, and records without a key in runs."""
        route = await self.ready(topic, ())
        if partition is not None:
            self._router.choose(route, None, partition)
        elif keys is not None and self._router.plain and len(route.queues) == 1:
            partition = 0
        elif keys is not None or not self._router.plain:
            chosen = self._router.choose_many(route, keys, len(values))
            if has_null(chosen):
                chosen = self._router.stick_among(route, chosen, values)
            for number, indexes in indexes_by_value(chosen).items():
                part_keys = None if keys is None else take(keys, indexes)
                await self._add_run(topic, part_keys, take(values, indexes), number, metadata.chosen(indexes))
            return
        await self._add_run(topic, keys, values, partition, metadata)

    async def _add_run(
        self,
        topic: str,
        keys: Sequence[bytes | None] | None,
        values: Sequence[bytes | None],
        partition: int | None,
        metadata: ColumnMetadata,
    ) -> None:
        """Add records that go to one partition, or to the sticky partition. Bulk loading spends its time in this
        loop.
        """
        timestamps, headers, own_headers, delivery = metadata
        accumulator = self._accumulator
        ends = ends_of(keys, values, headers)
        if own_headers is not None:
            ends = with_header_sizes(ends, own_headers)
        position, count = 0, len(values)
        while position < count:
            route = await self.ready(topic, ())
            before = ends[position - 1] if position else 0
            size = ends[position] - before
            chosen = None if partition is None else self._router.choose(route, None, partition)
            queue = self._router.stick(route, size) if chosen is None else chosen
            batch = queue.waiting[-1] if queue.waiting else None
            if batch is None or batch.full or batch.size + size > accumulator.batch_bytes:
                batch = self._open_batch(route, queue, size)
            if chosen is None:
                self._router.stay(route, batch)
            stop = max(position + 1, bisect_right(ends, before + accumulator.batch_bytes - batch.size, position))
            taken = stop - position
            if keys is not None or batch.keys is not None:
                batch.with_keys().extend(repeat(None, taken) if keys is None else keys[position:stop])
            batch.values += values[position:stop]
            batch.timestamps += timestamps[position:stop]
            added = ends[stop - 1] - before
            batch.size += added
            accumulator.buffered_bytes += added
            records = len(batch.values)
            batch.count_in(delivery, records - taken, records)
            if headers:
                batch.headers |= dict.fromkeys(range(records - taken, records), headers)
            elif own_headers is not None:
                batch.headers.update(zip(range(records - taken, records), own_headers[position:stop], strict=True))
            if stop < count:
                batch.full = True
                self.sender.mark(queue)
            position = stop

    def _open_batch(self, route: Route, queue: PartitionQueue, size: int, *, send_now: bool = False) -> Batch:
        """Return a batch with room for ``size`` bytes. The batch before it may be full and is sent while this one
        fills. With ``send_now`` the caller promises to call that method, which sends the new batch if it may go.
        """
        if size > self.sender.settings.request_bytes_max:
            raise RecordTooLargeError(
                ErrorCode.MESSAGE_TOO_LARGE,
                f"a record of about {size} bytes for {route.known.name!r} exceeds "
                f"max_request_size={self.sender.settings.request_bytes_max} of this producer: raise that setting "
                f"(max.request.size in Kafka's names), or send smaller records",
            )
        batch, opened = self._accumulator.room_for(queue, size, self.sender.loop.time())
        if opened:
            self.sender.opened(batch, send_now=send_now)
        if len(queue.waiting) > 1:
            self.sender.mark(queue)
        return batch
