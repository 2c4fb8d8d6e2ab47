"""A batch that is too large is split: order, numbers, bytes, and the results that programs get."""

import asyncio
from typing import Any

import pytest

from ottla.client._producer.accumulator import Accumulator
from ottla.client._producer.batch import Batch, Delivery, Receipt
from ottla.model import TopicPartition
from ottla.records.batch import read_header
from ottla.records.builder import RECORD_OVERHEAD_MAX
from ottla.records.compression import Codec

PARTITION = TopicPartition("t", 0)
PRODUCER = (7, 3)


def make(records: int) -> tuple[Accumulator, Batch]:
    """An accumulator with one batch of records of 10 bytes."""
    accumulator = Accumulator(codec=Codec.NONE, batch_bytes=10_000, linger_seconds=0, buffer_bytes=100_000)
    return accumulator, add(accumulator, records)


def add(accumulator: Accumulator, records: int) -> Batch:
    size = records * (RECORD_OVERHEAD_MAX + 10)
    batch, _ = accumulator.room_for(accumulator.queue(PARTITION), size, 0.0)
    batch.values += [b"%010d" % number for number in range(records)]
    batch.timestamps += range(1_000, 1_000 + records)
    batch.size += size
    batch.full = True
    accumulator.buffered_bytes += size
    return batch


def take(accumulator: Accumulator) -> Batch:
    return accumulator.take(accumulator.queue(PARTITION), PRODUCER, transactional=True)


def finish(accumulator: Accumulator, batch: Batch, **fate: Any) -> None:
    accumulator.finish(batch)
    batch.settle(**fate)


def test_the_parts_take_the_place_and_the_numbers_of_the_whole() -> None:
    accumulator, _ = make(10)
    later = add(accumulator, 3)
    accumulator.queue(PARTITION).next_sequence = 5
    accumulator.queue(PARTITION).producer = PRODUCER
    accumulator.split(take(accumulator))
    waiting = list(accumulator.queue(PARTITION).waiting)
    assert [batch.count for batch in waiting] == [5, 5, 3]
    assert waiting[2] is later
    assert list(accumulator.open) == waiting
    parts = [take(accumulator), take(accumulator)]
    headers = [read_header(part.encoded()) for part in parts]
    assert [(one.producer_id, one.producer_epoch, one.base_sequence) for one in headers] == [(7, 3, 5), (7, 3, 10)]
    assert all(header.is_transactional for header in headers)
    assert parts[1].values == [b"%010d" % number for number in range(5, 10)]
    assert read_header(take(accumulator).encoded()).base_sequence == 15


def test_a_part_that_is_tried_again_stays_before_its_neighbour() -> None:
    accumulator, _ = make(8)
    queue = accumulator.queue(PARTITION)
    accumulator.split(take(accumulator))
    first = take(accumulator)
    accumulator.split(first)
    second = take(accumulator)
    queue.in_flight.remove(second)
    queue.put_back(second, 0.0)
    assert [(batch.first, batch.count) for batch in queue.waiting] == [(0, 2), (2, 2), (4, 4)]


def test_later_batches_are_split_before_they_are_sent() -> None:
    accumulator, whole = make(100)
    accumulator.split(take(accumulator))
    for _ in whole.parts:
        finish(accumulator, take(accumulator))
    add(accumulator, 100)
    taken = take(accumulator)
    assert taken.size <= accumulator.queue(PARTITION).batch_bytes
    assert [taken.count, *(batch.count for batch in accumulator.queue(PARTITION).waiting)] == [50, 50]


def test_every_record_has_its_own_fate() -> None:
    async def main() -> None:
        accumulator, whole = make(9)
        bulk, single = Delivery(), Delivery()
        whole.count_in(bulk, 0, 4)
        whole.count_in(single, 4, 5)
        whole.count_in(bulk, 5, 9)
        receipts = [Receipt(whole, index) for index in range(9)]
        told: list[Receipt] = []
        receipts[8].add_done_callback(told.append)
        waiting = asyncio.ensure_future(whole.wait())
        accumulator.split(take(accumulator))
        accumulator.split(take(accumulator))
        late = Delivery()
        receipts[7].count_in(late)
        refused, fits, rest = (take(accumulator) for _ in range(3))
        assert [one.count for one in (refused, fits, rest)] == [2, 2, 5]
        finish(accumulator, refused, error=ValueError("too large"))
        finish(accumulator, fits, base_offset=40)
        await asyncio.sleep(0)
        assert not waiting.done()
        assert not told
        finish(accumulator, rest, base_offset=50)
        await waiting
        assert told == [receipts[8]]
        assert isinstance(receipts[0].exception(), ValueError)
        with pytest.raises(ValueError, match="too large"):
            await receipts[1]
        assert [(one.result().offset, one.result().timestamp) for one in receipts[2:4]] == [(40, 1002), (41, 1003)]
        assert [(await one).offset for one in receipts[4:]] == [50, 51, 52, 53, 54]
        assert (bulk.acknowledged, bulk.pending, single.acknowledged, late.acknowledged) == (6, 0, 1, 1)
        assert accumulator.empty
        assert accumulator.buffered_bytes == 0

    asyncio.run(main())
