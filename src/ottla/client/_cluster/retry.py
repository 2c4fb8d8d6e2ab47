"""Retries: which errors are retriable, how long to back off, and when to give up.

The backoff is exponential and has jitter, so that many clients do not retry at the same instant.
"""

import asyncio
from random import Random
from typing import TYPE_CHECKING, Final

from ottla.model.backoff import backoff_delay
from ottla.runtime.backoff import Backoff
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.client._cluster.cluster import Cluster

_JITTER: Final = (0.8, 1.2)


def is_retriable(error: ConnectionError | KafkaError) -> bool:
    """Return True if the same request may succeed later. As in Java's client that includes UNKNOWN_SERVER_ERROR."""
    return isinstance(error, ConnectionError) or error.retriable or error.code is ErrorCode.UNKNOWN_SERVER_ERROR


def pause_seconds(rng: Random, earlier_failures: int, *, initial: float, longest: float) -> float:
    """Return the next pause of something that counts its own failures."""
    return backoff_delay(earlier_failures, initial=initial, longest=longest) * rng.uniform(*_JITTER)


def request_backoff(rng: Random, *, initial: float) -> Backoff:
    """Return the pauses between the tries of a request. They grow from ``initial`` to a second."""
    return Backoff(initial, 1.0, jitter=_JITTER, rng=rng)


class Retries:
    """The tries of one call: they end after ``seconds``, or when the client is closed.

    Loops of tasks that a program does not wait for have no deadline; they use ``request_backoff`` alone.
    """

    __slots__ = ("_backoff", "_cluster", "_deadline", "_loop")

    def __init__(self, cluster: "Cluster", seconds: float, *, initial: float) -> None:
        self._cluster = cluster
        self._loop = asyncio.get_running_loop()
        self._deadline = self._loop.time() + seconds
        self._backoff = request_backoff(cluster.rng, initial=initial)

    @property
    def seconds_left(self) -> float:
        """The time until the deadline; negative after it."""
        return self._deadline - self._loop.time()

    @property
    def over(self) -> bool:
        """True if there is no time for another try, or the client is closed."""
        return self._cluster.closed or self.seconds_left <= 0

    async def pause(self) -> None:
        """Wait before the next try. ``Cluster.close`` ends the pause."""
        await self._cluster.pause(self._backoff.next_seconds())
