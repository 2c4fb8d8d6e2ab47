"""A relay to a server that can stop large answers halfway, such as the rows of a snapshot."""

from __future__ import annotations

import asyncio
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager

from harness.relay import Relay

PAUSE_SECONDS = 0.02


class StallingLink:
    """It listens on ``port``, in a thread of its own."""

    def __init__(self) -> None:
        self.port = 0
        self._limit_bytes: int | None = None
        self._received: Counter[asyncio.StreamWriter] = Counter()

    @contextmanager
    def stalling(self, limit_bytes: int) -> Iterator[None]:
        """Hold back what the server sends on a connection beyond this size, until the block ends."""
        self._limit_bytes = limit_bytes
        try:
            yield
        finally:
            self._limit_bytes = None

    async def serve(self, target: str, listening: Future[int], stopping: threading.Event) -> None:
        async with Relay(target, self._forward) as relay:
            listening.set_result(relay.port)
            await asyncio.to_thread(stopping.wait)

    async def _forward(self, data: bytes, writer: asyncio.StreamWriter, is_answer: bool) -> bool:
        if is_answer:
            while self._limit_bytes is not None and self._received[writer] > self._limit_bytes:
                await asyncio.sleep(PAUSE_SECONDS)
            self._received[writer] += len(data)
        writer.write(data)
        return True


@contextmanager
def stalling_link(target: str) -> Iterator[StallingLink]:
    link = StallingLink()
    listening: Future[int] = Future()
    stopping = threading.Event()
    thread = threading.Thread(target=asyncio.run, args=(link.serve(target, listening, stopping),))
    thread.start()
    try:
        link.port = listening.result(timeout=60)
        yield link
    finally:
        stopping.set()
        thread.join()
