"""How a service that embeds a worker, such as SQL, takes part in its work."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from math import inf
from typing import Protocol

from msgspec import Struct

from ottla.client import RecordBatch


class Pacing(Struct, frozen=True, kw_only=True):
    """When a worker fetches and commits."""

    paused: bool = False
    """The worker restores its state and answers queries, but reads no input."""
    sleeps_when_idle: bool = False
    """Without input, the worker wakes up only every few seconds, so that a process can run hundreds of them."""
    backlog_commit_interval_ms: int = 0
    """The shortest commit interval while there is a backlog: each commit writes every changed key."""


class WorkerListener(Protocol):
    """The worker calls these methods on its event loop. An exception counts as one of the worker's own."""

    async def prepare(self, batches: Sequence[RecordBatch]) -> None:
        """Fetch what these records need, such as their schemas. Tasks are synchronous, and process them next."""
        return

    def step_seconds_max(self) -> float:
        """Return how long one call of a task may hold the event loop, if that is less than usual."""
        return inf

    def on_turn(self) -> None:
        """React to the start of a turn: the stores have all that the worker has committed."""
        return

    def on_state_outdated(self) -> None:
        """React to an error or to new tasks. Until the next turn, the local stores may be incomplete."""
        return

    def changing_state(self) -> AbstractContextManager[None]:
        """Return a context for a commit or a revocation, during which the local stores may be outdated."""
        return nullcontext()

    def on_stopped(self) -> None:
        """React to the end of processing. The stores are closed next."""
        return


class NoListener(WorkerListener):
    """The listener of a worker that no service embeds."""
