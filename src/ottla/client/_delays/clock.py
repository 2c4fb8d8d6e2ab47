"""The brokers' time, by which delayed records are due whatever the clocks of senders and workers say."""

import asyncio
from math import inf
from typing import Final

from ottla.client._producer.producer import Producer
from ottla.model.delays import CLOCK_PARTITION

VALID_SECONDS: Final = 60.0
SLOW_SECONDS: Final = 0.1
"""A reading that took longer is too far behind to be used for long."""


class BrokerClock:
    """Reads the time from the response to an append. It is behind by the latency of that response, and never ahead."""

    def __init__(self, producer: Producer, delay_topic: str) -> None:
        self._producer = producer
        self._topic = delay_topic
        self._loop = asyncio.get_running_loop()
        self._difference_ms = 0.0
        self._valid_until = -inf

    def now_ms(self) -> int:
        """Return the time since the epoch. Call ``synchronize`` before."""
        return int(self._loop.time() * 1000 + self._difference_ms)

    async def synchronize(self) -> None:
        """Read the time again unless the last reading is recent. Raises ``KafkaError``."""
        asked_at = self._loop.time()
        if asked_at < self._valid_until:
            return
        appended = await self._producer.send(self._topic, partition=CLOCK_PARTITION)
        now = self._loop.time()
        self._difference_ms = appended.timestamp - now * 1000
        self._valid_until = now + (VALID_SECONDS if now - asked_at < SLOW_SECONDS else 1.0)
