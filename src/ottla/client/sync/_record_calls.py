"""The calls for records of a blocking consumer, and the calls of its rebalance listener.

The methods of a listener run in the thread that asks for records, while it waits there. So, as with Java's consumer,
they may call the consumer (above all to commit), and the program does not process a record meanwhile. They wait for
that thread as long as a rebalance may take (``max_poll_interval_ms``).
"""

import asyncio
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Coroutine
from concurrent.futures import Future
from typing import Any

from ottla.client._consumer.consumer import Consumer
from ottla.client._group.assignment import RebalanceListener
from ottla.client.sync._portal import Portal
from ottla.model import TopicPartition

Method = Callable[[Collection[TopicPartition]], Awaitable[None] | None]
ListenerCall = tuple[Method, Collection[TopicPartition], "Future[Awaitable[None] | None]"]


class RecordCalls:
    """Runs a consumer's calls for records, and in the same thread the calls of its listener."""

    def __init__(self, portal: Portal, client: Consumer) -> None:
        self._portal = portal
        self._client = client
        self._changed = threading.Condition()
        self.pending: deque[ListenerCall] = deque()
        """Calls of the listener that wait for a thread."""
        self._listens = type(client._listener) is not RebalanceListener
        if self._listens:
            client._listener = _InCallersThread(client._listener, self._call)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Wait for records. If the wait is interrupted (Ctrl-C), the next call returns the records that arrive."""
        return self._portal.run(coroutine, wait=self.wait, interrupted=self._hand_out_again)

    def wait[T](self, future: "Future[T]") -> T:
        """Wait for the result of a call. Meanwhile, run the calls of the listener."""
        if not self._listens:
            return future.result()
        future.add_done_callback(self._wake)
        while True:
            with self._changed:
                while not self.pending and not future.done():
                    self._changed.wait()
                if not self.pending:
                    return future.result()
                method, partitions, outcome = self.pending.popleft()
            _call(method, partitions, outcome)

    def _hand_out_again(self) -> None:
        self._client._delivered.hand_out_again()

    async def _call(self, method: Method, partitions: Collection[TopicPartition]) -> None:
        """Let a thread of the program call the listener. This runs in the client's loop."""
        outcome: Future[Awaitable[None] | None] = Future()
        call = method, partitions, outcome
        with self._changed:
            self.pending.append(call)
            self._changed.notify_all()
        try:
            more = await asyncio.wrap_future(outcome)
        finally:
            with self._changed:
                if call in self.pending:
                    self.pending.remove(call)
        if more is not None:
            await more

    def _wake(self, _: "Future[Any]") -> None:
        with self._changed:
            self._changed.notify_all()


class _InCallersThread(RebalanceListener):
    """A listener whose methods are called by ``RecordCalls.wait``."""

    def __init__(
        self, listener: RebalanceListener, call: Callable[[Method, Collection[TopicPartition]], Awaitable[None]]
    ) -> None:
        self._listener = listener
        self._call = call

    def on_assigned(self, partitions: Collection[TopicPartition]) -> Awaitable[None]:
        return self._call(self._listener.on_assigned, partitions)

    def on_revoked(self, partitions: Collection[TopicPartition]) -> Awaitable[None]:
        return self._call(self._listener.on_revoked, partitions)

    def on_lost(self, partitions: Collection[TopicPartition]) -> Awaitable[None]:
        return self._call(self._listener.on_lost, partitions)


def _call(method: Method, partitions: Collection[TopicPartition], outcome: "Future[Awaitable[None] | None]") -> None:
    if not outcome.set_running_or_notify_cancel():
        return
    try:
        outcome.set_result(method(partitions))
    except Exception as error:
        outcome.set_exception(error)
    except BaseException as error:
        outcome.set_exception(RuntimeError(f"the rebalance listener was interrupted: {error!r}"))
        raise
