"""Runs jobs in child processes, one job in each at a time.

A child that dies, exceeds the time limit, or whose job is cancelled is killed with all processes that it has started,
and replaced. That fails only its own job. Children are not forked, because this process has threads and connections.
"""

import asyncio
import os
import pickle
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from types import TracebackType
from typing import Final, Self

from ottla.cli.options import Failure
from ottla.cli.work.handlers import HandlerSource
from ottla.cli.work.messages import LENGTH, Raised, encode
from ottla.client import ShareRecord
from ottla.operations.changes.units import duration_text
from ottla.runtime.children import module_command

EXIT_SECONDS: Final = 5.0
"""How long a child that has no job may take for its exit handlers."""
_POLL_SECONDS: Final = 0.01


class ProcessPool:
    """``count`` children, for as many concurrent calls of ``run``."""

    def __init__(self, source: HandlerSource, count: int, time_limit_ms: float | None) -> None:
        self._source = source
        self._count = count
        self._time_limit_ms = time_limit_ms
        self._children: set[_Child] = set()
        self._idle: asyncio.Queue[_Child] = asyncio.Queue()

    async def __aenter__(self) -> Self:
        """Start the children, and wait until they have loaded the handler. Raises ``Failure`` and ``OSError``."""
        try:
            for _ in range(self._count):
                self._idle.put_nowait(self._start())
            for child in self._children:
                await child.load()
        except BaseException:
            self._kill_all()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            await asyncio.gather(*(child.finish() for child in self._children))
        finally:
            self._kill_all()

    async def run(self, record: ShareRecord) -> None:
        """Run a job. Raises the handler's exception, ``ChildProcessError`` and ``TimeoutError``."""
        child = await self._idle.get()
        try:
            if child.has_ended():
                child = self._replace(child)
            await child.load()
            raised = await self._within_time_limit(child, record)
        except BaseException:
            # If no process can be started now, the next job tries again.
            with suppress(OSError):
                child = self._replace(child)
            raise
        finally:
            self._idle.put_nowait(child)
        if raised is not None:
            raise raised.exception()

    async def _within_time_limit(self, child: "_Child", record: ShareRecord) -> Raised | None:
        # Not left to the consumer, whose limit would include the time that a new child needs to import the handler.
        if self._time_limit_ms is None:
            return await child.run(record)
        try:
            async with asyncio.timeout(self._time_limit_ms / 1000):
                return await child.run(record)
        except TimeoutError:
            limit = duration_text(round(self._time_limit_ms))
            raise TimeoutError(f"the handler exceeded the time limit of {limit}, and its process was killed") from None

    def _start(self) -> "_Child":
        child = _Child(self._source)
        self._children.add(child)
        return child

    def _replace(self, child: "_Child") -> "_Child":
        child.kill()
        self._children.discard(child)
        return self._start()

    def _kill_all(self) -> None:
        while self._children:
            self._children.pop().kill()


class _Child:
    """A process that runs ``cli/work/child``, as the leader of a process group."""

    def __init__(self, source: HandlerSource) -> None:
        with ExitStack() as own_ends, ExitStack() as child_ends:
            self._channel, channel = socket.socketpair()
            own_ends.enter_context(self._channel)
            child_ends.enter_context(channel)
            lifeline, held_end = os.pipe()
            own_ends.callback(os.close, held_end)
            child_ends.callback(os.close, lifeline)
            descriptors = (channel.fileno(), lifeline)
            self._process = subprocess.Popen(
                module_command("ottla.cli.work.child", *map(str, descriptors)),
                stdin=subprocess.DEVNULL,
                pass_fds=descriptors,
                # Ctrl-C in a terminal reaches only the parent.
                start_new_session=True,
            )
            self._descriptors = own_ends.pop_all()
        self._channel.setblocking(False)
        self._source: HandlerSource | None = source
        """None once the child has loaded it."""
        self._is_killed = False

    def has_ended(self) -> bool:
        return self._process.poll() is not None

    async def load(self) -> None:
        """Wait until the handler is loaded. Raises ``Failure``."""
        if self._source is None:
            return
        try:
            raised = await self._ask(self._source)
        except ChildProcessError as error:
            raise Failure(f"a child process cannot load {self._source.target}: {error}") from None
        if raised is not None:
            raise Failure(f"a child process cannot load {self._source.target}: {raised.message}")
        self._source = None

    async def run(self, record: ShareRecord) -> Raised | None:
        return await self._ask(record)

    async def finish(self) -> None:
        """Let the process exit by itself."""
        with suppress(OSError):
            self._channel.shutdown(socket.SHUT_WR)
        await self._wait_for_exit()

    def kill(self) -> None:
        """Kill the process group, and wait for the end of the process."""
        if self._is_killed:
            return
        self._is_killed = True
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._descriptors.close()

    async def _ask(self, message: object) -> Raised | None:
        try:
            await asyncio.get_running_loop().sock_sendall(self._channel, encode(message))
            (length,) = LENGTH.unpack(await self._receive(LENGTH.size))
            answer: Raised | None = pickle.loads(await self._receive(length))  # noqa: S301 - from our own child
        except EOFError, ConnectionError:
            await self._wait_for_exit()
            self.kill()
            raise ChildProcessError(f"the handler's process {_ending(self._process.returncode)}") from None
        return answer

    async def _receive(self, size: int) -> bytearray:
        data = bytearray()
        while len(data) < size:
            received = await asyncio.get_running_loop().sock_recv(self._channel, size - len(data))
            if not received:
                raise EOFError
            data += received
        return data

    async def _wait_for_exit(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(EXIT_SECONDS):
                while not self.has_ended():  # noqa: ASYNC110 - the loop has no event for it
                    await asyncio.sleep(_POLL_SECONDS)


def _ending(status: int) -> str:
    if status >= 0:
        return f"exited with status {status}"
    return f"was killed by signal {-status} ({signal.strsignal(-status)})"
