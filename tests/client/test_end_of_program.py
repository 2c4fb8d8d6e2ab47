"""Programs that end without closing their producer: queued records are sent, or a warning gives their number."""

from __future__ import annotations

import asyncio
import logging
import os
import subprocess
import sys
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from ottla.client import ClientClosedError, Consumer, Producer, Receipt
from ottla.client.sync import Producer as BlockingProducer
from ottla.client.sync import _send_queue

PROGRAM = """
import sys
from ottla.client.sync import Producer

producer = Producer(sys.argv[1], linger_ms=600_000)
producer.start()
for number in range(50):
    producer.send_soon(sys.argv[2], b"%d" % number)
"""


def test_a_script_that_ends_without_close_has_its_records_sent(
    bootstrap: str, make_topic: Callable[..., str], run: Callable[[Awaitable[Any]], Any]
) -> None:
    topic = make_topic()
    command = [sys.executable, "-c", PROGRAM, bootstrap, topic]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    assert done.stderr == ""

    async def read() -> None:
        async with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
            values: list[bytes | None] = []
            while len(values) < 50:
                values += [record.value for record in await consumer.get_many()]
        assert values == [b"%d" % number for number in range(50)]

    run(read())


def test_the_end_of_a_program_does_not_wait_long_for_a_broker(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    from ottla.testing import KafkaBroker

    monkeypatch.setattr(_send_queue, "EXIT_SECONDS", 0.2)
    with KafkaBroker() as broker:
        producer = BlockingProducer(broker.bootstrap_servers)
        producer.start()
        producer.send("t", b"before")
    futures = [producer.send_soon("t", b"late") for _ in range(7)]
    with caplog.at_level(logging.WARNING, "ottla.client"):
        _send_queue.finish_all()
    assert "7 records were not acknowledged when the program ended: close the producer" in caplog.text
    producer.close(flush=False)
    assert all(isinstance(future.exception(10), ClientClosedError) for future in futures)
    caplog.clear()
    _send_queue.finish_all()
    assert not caplog.records


def test_an_event_loop_that_ends_before_its_producer_is_closed(
    bootstrap: str, make_topic: Callable[..., str], caplog: pytest.LogCaptureFixture
) -> None:
    topic = make_topic()
    receipts: list[Receipt] = []
    kept: list[Producer] = []

    async def main() -> None:
        producer = Producer(bootstrap, linger_ms=600_000)
        await producer.start()
        receipts.extend([await producer.send_soon(topic, b"x") for _ in range(5)])
        kept.append(producer)

    asyncio.run(main())
    assert "5 records were not acknowledged when the event loop of their producer ended" in caplog.text
    assert all(isinstance(receipt.exception(), ClientClosedError) for receipt in receipts)


def test_a_child_process_cannot_use_the_producer_of_its_parent(
    bootstrap: str, make_topic: Callable[..., str], run: Callable[[Awaitable[Any]], Any]
) -> None:
    topic = make_topic()

    async def main() -> None:
        async with Producer(bootstrap) as producer:
            await producer.send(topic, b"parent")
            child = os.fork()
            if not child:
                os._exit(0 if refused(producer, topic) else 1)
            assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
            assert (await producer.send(topic, b"parent")).offset == 1

    def refused(producer: Producer, topic: str) -> bool:
        """Step the coroutines by hand: the event loop is the parent's."""
        for call in (producer.send(topic, b"child"), producer.flush()):
            try:
                call.send(None)
            except RuntimeError as error:
                if "create one after the fork" not in str(error):
                    return False
            else:
                return False
        try:
            producer.close().send(None)
        except StopIteration:
            return True
        return False

    run(main())


def test_a_producer_that_is_dropped_with_records_in_it(
    bootstrap: str, make_topic: Callable[..., str], run: Callable[[Awaitable[Any]], Any]
) -> None:
    topic = make_topic()

    async def main() -> None:
        producer = Producer(bootstrap, linger_ms=50)
        await producer.start()
        receipt = await producer.send_soon(topic, b"x")
        sender = producer._sender
        assert sender is not None
        with pytest.warns(ResourceWarning, match="dropped without close.. while 1 records were queued"):
            del producer
        assert (await receipt).offset == 0
        sender.stop()

    run(main())
