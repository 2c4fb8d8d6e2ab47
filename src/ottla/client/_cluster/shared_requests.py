"""``SharedRequests``: callers join a request only before it is sent; afterwards they share the next one.

An answer describes the state at the time when the broker read the request. A request that was sent already may have
been answered before a commit or a record that the caller knows of. Where the time does not matter, as for a connection,
callers may join at any time: see ``single_flight``.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from typing import Any, Final
from weakref import WeakKeyDictionary

from ottla.client._cluster.cluster import Cluster

type Send[AnswerT] = Callable[[Callable[[], None]], Awaitable[AnswerT]]
"""Sends the request and returns the answer. It calls its argument right before it sends the request. An
``asyncio.sleep(0)`` before that lets tasks join that ask in the same iteration of the event loop."""


class _SharedRequest:
    """One request, from before it is sent until all callers have its answer."""

    __slots__ = ("answer", "answered", "done", "error", "sent")

    def __init__(self) -> None:
        self.sent = self.answered = False
        self.answer: Any = None
        self.error: Exception | None = None
        self.done = asyncio.Event()

    def mark_sent(self) -> None:
        self.sent = True


class SharedRequests:
    """The requests that tasks may share. A key stands for the content of a request."""

    def __init__(self) -> None:
        self._latest: dict[Hashable, _SharedRequest] = {}

    async def ask[AnswerT](self, key: Hashable, send: Send[AnswerT]) -> AnswerT:
        """Return the answer to the request with this ``key``; one of the tasks that ask for it calls ``send``.

        Raises the exceptions of ``send``.
        """
        while True:
            latest = self._latest.get(key)
            if latest is None or latest.sent:
                return await self._send(key, latest, send)
            await latest.done.wait()
            if latest.error is not None:
                raise latest.error
            if latest.answered:
                answer: AnswerT = latest.answer
                return answer
            # The task that was to send the request was cancelled.

    async def _send[AnswerT](self, key: Hashable, before: _SharedRequest | None, send: Send[AnswerT]) -> AnswerT:
        request = self._latest[key] = _SharedRequest()
        try:
            if before is not None:
                await before.done.wait()
            answer = request.answer = await send(request.mark_sent)
            request.answered = True
        except Exception as error:
            request.error = error
            raise
        finally:
            request.done.set()
            if self._latest.get(key) is request:
                del self._latest[key]
        return answer


_OF_CLUSTERS: Final[WeakKeyDictionary[Cluster, SharedRequests]] = WeakKeyDictionary()


def shared_requests_of(cluster: Cluster) -> SharedRequests:
    """Return the requests that all users of ``cluster`` share."""
    requests = _OF_CLUSTERS.get(cluster)
    if requests is None:
        requests = _OF_CLUSTERS[cluster] = SharedRequests()
    return requests
