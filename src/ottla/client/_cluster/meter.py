"""The hook with which a service applies a user's quota to clients that have the service's own credentials.

Only fetches are delayed. Heartbeats, commits and produce requests never wait, so a throttled job keeps its group
membership and ends its transactions in time. What it has written delays its next input instead.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, Protocol


class TrafficMeter(Protocol):
    """Counts the bytes of the clients of one job, on their event loop."""

    @property
    def fetch_bytes_max(self) -> int | None:
        """The limit for one response, and for the records that are fetched ahead; None without a quota."""
        ...

    def record_read(self, size: int) -> None: ...

    def record_written(self, size: int) -> None: ...

    def is_clear(self) -> bool:
        """Return True if the next fetch may be sent without a call of ``pause_seconds``."""
        ...

    async def pause_seconds(self) -> float:
        """Return 0 if the next fetch may be sent, or else the time until the next call."""
        ...


CURRENT_METER: Final[ContextVar[TrafficMeter | None]] = ContextVar("meter", default=None)


@contextmanager
def metered(meter: TrafficMeter | None) -> Iterator[None]:
    """Give a meter to the clients that are made in this block, and in the tasks that it starts."""
    token = CURRENT_METER.set(meter)
    try:
        yield
    finally:
        CURRENT_METER.reset(token)
