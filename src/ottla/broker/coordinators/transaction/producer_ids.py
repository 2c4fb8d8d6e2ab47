"""Hand out producer ids from blocks that the controller allocates (KIP-730): one request for a thousand ids.

The unused ids of a block are lost when the broker stops. No id is handed out twice.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from ottla.metadata.controller.producer_ids import ProducerIdBlock
from ottla.runtime.logging import get_logger
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

ALLOCATION_SECONDS_MAX: Final = 5.0
RETRY_SECONDS: Final = 0.05


class ProducerIds:
    """``allocate`` requests the next block from the controller. Only one request is sent at a time. It is sent again if
    the controller cannot be reached or refuses it, for example because it does not know this broker yet."""

    def __init__(self, allocate: Callable[[], Awaitable[ProducerIdBlock]]) -> None:
        self._allocate = allocate
        self._next = 0
        self._end = 0
        self._refill = asyncio.Lock()

    async def next(self) -> int:
        """Return an unused id. Raises the errors of ``refill``."""
        while True:
            await self.refill()
            if self._next < self._end:
                return self.take()

    def take(self) -> int:
        """Return an unused id without waiting. Raises COORDINATOR_LOAD_IN_PROGRESS if the block is used up."""
        if self._next >= self._end:
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "no producer id is at hand")
        self._next += 1
        return self._next - 1

    async def refill(self) -> None:
        """Request a new block if the present one is used up. Raises COORDINATOR_LOAD_IN_PROGRESS, after which clients
        try again, if that takes too long."""
        if self._next < self._end:
            return
        try:
            async with asyncio.timeout(ALLOCATION_SECONDS_MAX), self._refill:
                while self._next >= self._end:
                    await self._request_block()
        except TimeoutError:
            message = "the controller has allocated no producer ids yet"
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, message) from None

    async def _request_block(self) -> None:
        try:
            block = await self._allocate()
        except KafkaError as error:
            log.info("no producer ids yet", reason=error)
            await asyncio.sleep(RETRY_SECONDS)
            return
        self._next, self._end = block.first, block.first + block.length
