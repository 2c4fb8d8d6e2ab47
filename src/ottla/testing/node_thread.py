"""One run of a node in its own thread, with its own event loop.

So all kinds of clients work in the same process: a blocking C client does not stop the broker, and asyncio tests do not
share its loop.
"""

import asyncio
import threading
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from ottla.broker.node import Node
from ottla.config.broker import BrokerConfig
from ottla.runtime.loop import new_event_loop
from ottla.storage.disk import UnsyncedDisk
from ottla.testing.real_clock import RealClock

WAIT_SECONDS: Final = 60.0


class NodeThread:
    """Starts once and stops once. The next run on the same directory needs a new object."""

    def __init__(self, config: BrokerConfig) -> None:
        self._config = config
        self._thread = threading.Thread(target=self._run, name="ottla broker", daemon=True)
        self._loop = new_event_loop()
        self._stop = asyncio.Event()
        self._unpaused = threading.Event()
        self._ready: Future[str] = Future()
        self._failure: BaseException | None = None

    @property
    def is_alive(self) -> bool:
        return self._thread.is_alive()

    def start(self) -> str:
        """Start the node, and return its address when it accepts requests. Raises the error if the start fails."""
        self._thread.start()
        try:
            return self._ready.result(timeout=WAIT_SECONDS)
        except BaseException:
            self.stop()
            raise

    def pause(self) -> None:
        """Block the event loop, and return when it is blocked. The system still accepts connections and bytes."""
        blocked = threading.Event()
        # Each pause has its own event, so that the loop cannot miss an ``unpause`` that another pause follows at once.
        unpaused = self._unpaused = threading.Event()

        def block() -> None:
            blocked.set()
            unpaused.wait()

        self._loop.call_soon_threadsafe(block)
        if not blocked.wait(WAIT_SECONDS):
            unpaused.set()
            raise RuntimeError(f"the broker did not pause within {WAIT_SECONDS:g} s")

    def unpause(self) -> None:
        self._unpaused.set()

    def stop(self) -> None:
        """Shut the node down cleanly. Raises the error if it has failed since its start."""
        self.unpause()
        # Raised if the loop has ended already.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join(timeout=WAIT_SECONDS)
        if self._thread.is_alive():
            raise RuntimeError(f"the broker did not stop within {WAIT_SECONDS:g} s")
        failure = self._failure
        self._failure = None
        if failure is not None:
            raise failure

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._serve())
        except BaseException as error:
            if self._ready.done():
                self._failure = error
            else:
                self._ready.set_exception(error)

    async def _serve(self) -> None:
        node = Node(self._config, disk=UnsyncedDisk(), clock=RealClock())
        await node.start()
        self._ready.set_result(node.bootstrap)
        try:
            async with asyncio.TaskGroup() as group:
                watch = group.create_task(node.wait_stopped(), name="watch the node")
                await self._stop.wait()
                watch.cancel()
        finally:
            await node.stop()
