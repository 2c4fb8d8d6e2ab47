"""Start, use and end a cleaner process. There is one only while there are logs to clean.

Only the broker talks to the process (``storage.cleaner_process``). It ends with the broker in every case, because its
standard input ends then.
"""

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

import msgspec

from ottla.runtime.children import ConnectedChild, start_connected
from ottla.runtime.logging import get_logger
from ottla.storage.compaction.cleaner_protocol import GO, STOP, Cleaned, CleaningOrder, Failed, Finished, Reply

log = get_logger(__name__)

REPLY_BYTES_MAX: Final = 16 * 1024 * 1024
"""A reply names all segments that a new one replaces."""


class CleanerDied(Exception):
    """The process ended during a cleaning."""


class CleanerWorker:
    """One cleaner process, started when it is first needed. It cleans one log at a time."""

    def __init__(self) -> None:
        self._child: ConnectedChild | None = None
        self._decoder: msgspec.json.Decoder[Reply] = msgspec.json.Decoder(Reply)

    async def clean(self, order: CleaningOrder) -> AsyncGenerator[Cleaned | Finished | Failed]:
        """Clean a log and yield the replies of the process. After a ``Cleaned`` it continues when the next reply is
        requested.

        Raises ``CleanerDied`` and ``OSError`` (no process can be started).
        """
        child = self._child or await self._start()
        self._tell(msgspec.json.encode(order))
        while True:
            reply = await self._next_reply(child)
            yield reply
            if not isinstance(reply, Cleaned):
                return
            self._tell(GO)

    def stop_cleaning(self) -> None:
        """End the present cleaning soon, with ``Failed``. Does nothing if there is none."""
        self._tell(STOP)

    async def _start(self) -> ConnectedChild:
        self._child = await start_connected("ottla.storage.compaction.cleaner_process", line_bytes_max=REPLY_BYTES_MAX)
        log.debug("cleaner process started", pid=self._child.process.pid)
        return self._child

    async def _next_reply(self, child: ConnectedChild) -> Reply:
        try:
            line = await child.reader.readuntil(b"\n")
        except asyncio.IncompleteReadError, ConnectionError:
            self.close()
            raise CleanerDied(f"the cleaner process ended with {child.process.returncode}") from None
        return self._decoder.decode(line)

    def _tell(self, line: bytes) -> None:
        if self._child is not None and not self._child.writer.is_closing():
            self._child.writer.write(line + b"\n")

    def close(self) -> None:
        """Kill the process. Idempotent."""
        if self._child is not None:
            self._child.kill()
            self._child = None
