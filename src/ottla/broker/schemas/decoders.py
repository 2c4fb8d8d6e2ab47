"""The processes that validate payloads. They start on demand, and end when they are idle or the broker ends.

A topic uses one process at a time, so that its expensive payloads leave the others to other topics.
"""

import asyncio
import signal
from typing import Final
from weakref import WeakValueDictionary

from msgspec import msgpack

from ottla.broker.schemas.decoder_protocol import LENGTH_BYTES, DecodingOrder, encode_message
from ottla.broker.schemas.errors import Undecided
from ottla.broker.schemas.settings import CPU_MS, MEMORY_BYTES, ValidationSettings
from ottla.records.validate import RecordError
from ottla.runtime.children import ConnectedChild, start_connected
from ottla.wire.errors import ErrorCode, KafkaError

IDLE_SECONDS: Final = 60.0
WAIT_SECONDS: Final = 20.0
"""How long a batch may take beyond its CPU budget: in the queue, and on a busy machine."""


class Decoders:
    """The decoder processes of one broker."""

    def __init__(self, settings: ValidationSettings) -> None:
        self._settings = settings
        self._slots = asyncio.Semaphore(settings.processes_max)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._idle: list[ConnectedChild] = []
        self._was_used = False

    async def run(self) -> None:
        """End idle processes, and all when cancelled."""
        try:
            while True:
                self._was_used = False
                await asyncio.sleep(IDLE_SECONDS)
                if not self._was_used:
                    self._end_idle()
        finally:
            self._end_idle()

    async def check(self, topic: str, order: DecodingOrder) -> list[RecordError]:
        """Return the invalid records. Raises ``Undecided``, and INVALID_RECORD for a batch beyond the budget."""
        self._was_used = True
        turn = self._turns.setdefault(topic, asyncio.Lock())
        try:
            async with asyncio.timeout(WAIT_SECONDS + self._settings.cpu_ms_max / 1000), turn, self._slots:
                return await self._decode(order)
        except TimeoutError:
            raise Undecided("the processes that decode payloads are overloaded") from None
        except OSError as error:
            raise Undecided(f"no process can be started to decode payloads: {error}") from None

    async def _decode(self, order: DecodingOrder) -> list[RecordError]:
        child = await self._take_process()
        try:
            child.writer.write(encode_message(order))
            length = await child.reader.readexactly(LENGTH_BYTES)
            reply = await child.reader.readexactly(int.from_bytes(length))
        except asyncio.IncompleteReadError, ConnectionError:
            raise self._explain(child.kill()) from None
        except BaseException:
            child.kill()
            raise
        self._idle.append(child)
        return msgpack.decode(reply, type=list[RecordError])

    async def _take_process(self) -> ConnectedChild:
        while self._idle:
            child = self._idle.pop()
            if child.process.poll() is None:
                return child
            child.kill()
        budget = (self._settings.cpu_ms_max, self._settings.memory_bytes_max)
        return await start_connected("ottla.broker.schemas.decoder_process", *map(str, budget))

    def _explain(self, status: int) -> KafkaError:
        """Return the error for the batch during which a process has ended."""
        match -status:
            case signal.SIGPROF:
                limit = f"{CPU_MS}={self._settings.cpu_ms_max}"
            case signal.SIGABRT:
                limit = f"{MEMORY_BYTES}={self._settings.memory_bytes_max}"
            case signal.SIGSEGV:
                limit = "the size of the stack"
            case _:
                return Undecided(f"the process that decodes payloads ended with status {status}")
        return KafkaError(ErrorCode.INVALID_RECORD, f"Validating the payloads of the batch exceeds {limit}")

    def _end_idle(self) -> None:
        while self._idle:
            self._idle.pop().kill()
