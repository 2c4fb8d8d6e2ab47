"""Start, use and end a cleaner process. There is one only while there are logs to clean.

Only the broker talks to the process (``storage.cleaner_process``). It ends with the broker in every case, because its
standard input ends then.
"""

import asyncio
import subprocess
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Final

import msgspec

from ottla.runtime.children import module_command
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
        self._process: subprocess.Popen[bytes] | None = None
        self._replies = asyncio.StreamReader()
        self._transports: list[asyncio.BaseTransport] = []
        self._orders: asyncio.WriteTransport | None = None
        self._decoder: msgspec.json.Decoder[Reply] = msgspec.json.Decoder(Reply)

    async def clean(self, order: CleaningOrder) -> AsyncGenerator[Cleaned | Finished | Failed, None]:
        """Clean a log and yield the replies of the process. After a ``Cleaned`` it continues when the next reply is
        requested.

        Raises ``CleanerDied`` and ``OSError`` (no process can be started).
        """
        if self._process is None:
            await self._start()
        self._tell(msgspec.json.encode(order))
        while True:
            reply = await self._next_reply()
            yield reply
            if not isinstance(reply, Cleaned):
                return
            self._tell(GO)

    def stop_cleaning(self) -> None:
        """End the present cleaning soon, with ``Failed``. Does nothing if there is none."""
        self._tell(STOP)

    async def _start(self) -> None:
        loop = asyncio.get_running_loop()
        # Starting the process takes one or two milliseconds. A thread for that would continue after a cancelled caller.
        process = self._process = subprocess.Popen(  # noqa: ASYNC220
            module_command("ottla.storage.compaction.cleaner_process"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            # A session of its own, so that an interrupt from the terminal reaches only the broker.
            start_new_session=True,
        )
        replies = self._replies = asyncio.StreamReader(limit=REPLY_BYTES_MAX)
        try:
            reading, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(replies), process.stdout)
            self._transports.append(reading)
            self._orders, _ = await loop.connect_write_pipe(asyncio.BaseProtocol, process.stdin)
            self._transports.append(self._orders)
        except BaseException:
            self.close()
            raise
        log.debug("cleaner process started", pid=process.pid)

    async def _next_reply(self) -> Reply:
        try:
            line = await self._replies.readuntil(b"\n")
        except (asyncio.IncompleteReadError, ConnectionError):
            process = self._process
            self.close()
            code = None if process is None else process.returncode
            raise CleanerDied(f"the cleaner process ended with {code}") from None
        return self._decoder.decode(line)

    def _tell(self, line: bytes) -> None:
        if self._orders is not None and not self._orders.is_closing():
            self._orders.write(line + b"\n")

    def close(self) -> None:
        """Kill the process. Idempotent."""
        process, self._process, self._orders = self._process, None, None
        if process is None:
            return
        process.kill()
        process.wait()
        for transport in self._transports:
            transport.close()
        self._transports.clear()
        for pipe in (process.stdin, process.stdout):
            if pipe is not None:
                with suppress(OSError):
                    pipe.close()
