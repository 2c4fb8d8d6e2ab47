"""Records from threads to a loop: every future is resolved, whatever happens on the way."""

import asyncio
import os
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from typing import Any

import pytest

from ottla.client import ClientClosedError, Receipt, RecordMetadata
from ottla.client._producer.accumulator import Accumulator
from ottla.client.sync._portal import Portal
from ottla.client.sync._send_queue import _UNFINISHED, SendQueue
from ottla.model import TopicPartition
from ottla.records.compression import Codec


class Records:
    """Takes records when it is let; a value of ``None`` is refused."""

    def __init__(self) -> None:
        self.let = threading.Event()
        self._accumulator = Accumulator(codec=Codec.NONE, batch_bytes=100, linger_seconds=0, buffer_bytes=1000)

    async def send(self, value: Any) -> Receipt:
        while not self.let.is_set():
            await asyncio.sleep(0.001)
        if value is None:
            raise ValueError("no value")
        batch, _ = self._accumulator.room_for(self._accumulator.queue(TopicPartition("t", 0)), 100, 0.0)
        batch.values.append(value)
        batch.timestamps.append(0)
        batch.settle(base_offset=value)
        return Receipt(batch, 0)


@pytest.fixture
def portal() -> Iterator[Portal]:
    portal = Portal("test")
    yield portal
    portal.close()


def put(send_queue: SendQueue, value: Any) -> Future[RecordMetadata]:
    return send_queue.put((value,), {})


def test_a_cancelled_future_does_not_keep_others_from_their_fate(portal: Portal) -> None:
    records = Records()
    send_queue = SendQueue(portal, records.send)
    futures = [put(send_queue, value) for value in (1, None, 3, None, 5)]
    assert futures[1].cancel()
    assert futures[2].cancel()
    records.let.set()
    assert futures[4].result(10).offset == 5
    assert isinstance(futures[3].exception(10), ValueError)
    send_queue.wait_empty()
    assert send_queue not in _UNFINISHED


def test_closing_fails_records_that_the_loop_has_not_taken(portal: Portal) -> None:
    records = Records()
    send_queue = SendQueue(portal, records.send)
    futures = [put(send_queue, value) for value in range(3_000)]
    assert send_queue in _UNFINISHED
    portal.close()
    send_queue.drop_queued()
    assert all(isinstance(future.exception(10), ClientClosedError) for future in futures)
    assert send_queue not in _UNFINISHED
    with pytest.raises(RuntimeError, match="closed"):
        put(send_queue, 1)


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
def test_a_child_process_leaves_the_records_to_its_parent(portal: Portal) -> None:
    records = Records()
    send_queue = SendQueue(portal, records.send)
    future = put(send_queue, 1)
    child = os.fork()
    if not child:
        os._exit(0 if send_queue.forked and not _UNFINISHED else 1)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    records.let.set()
    assert future.result(10).offset == 1
