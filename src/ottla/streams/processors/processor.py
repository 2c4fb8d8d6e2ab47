"""The Processor API as its users see it: the class that they derive from, and its context."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import ClassVar, Literal, Protocol

from msgspec import Struct

from ottla.streams.batch import Record
from ottla.streams.durations import Duration
from ottla.streams.errors import TopologyError
from ottla.streams.processors.stores import StoreDefinition

Clock = Literal["stream", "wall"]
"""The task's stream time, which is event time, or the wall clock."""


class Timer[K](Struct, frozen=True):
    """A timer that has fired. ``timestamp`` is the time that it was set to."""

    key: K
    timestamp: int
    clock: Clock


class Cancellable(Protocol):
    """A periodic punctuation."""

    def cancel(self) -> None: ...


class ProcessorContext[K, X, W](Protocol):
    """What a processor can use of its task. The types are those of its input keys, output keys and output values."""

    @property
    def partition(self) -> int: ...

    @property
    def stream_time(self) -> int:
        """The highest timestamp that the task has read, or -1 before its first record."""
        ...

    @property
    def wall_clock_ms(self) -> int:
        """The current time. Under ``TestDriver``, only ``advance`` moves it."""
        ...

    def store[S](self, definition: StoreDefinition[S]) -> S:
        """Return this task's partition of a store that was passed to ``Stream.process``."""
        ...

    def forward(
        self,
        key: X,
        value: W,
        *,
        timestamp: int | datetime | None = None,
        headers: Mapping[str, bytes | None] | Iterable[tuple[str, bytes | None]] | None = None,
    ) -> None:
        """Send a record downstream, by default with the timestamp and headers of the current one.

        It is passed on after the current call has returned, so do not change its key or value later.
        """
        ...

    def schedule(
        self, interval: Duration, function: Callable[[int], object], *, clock: Clock = "stream"
    ) -> Cancellable:
        """Call a function periodically with the current time, like Kafka Streams' punctuation. It is not durable."""
        ...

    def set_timer(self, key: K, at: int | datetime, *, clock: Clock = "stream") -> None:
        """Have ``on_timer`` called once, at a time. This replaces the key's timer on that clock, and is durable."""
        ...

    def cancel_timer(self, key: K, *, clock: Clock = "stream") -> None:
        """Delete the timer of a key, if it has one."""
        ...

    def timer(self, key: K, *, clock: Clock = "stream") -> int | None:
        """Return the time of a key's timer, or None."""
        ...


class Processor[K, V, X, W](ABC):
    """Turns records with keys ``K`` and values ``V`` into records with keys ``X`` and values ``W``.

    Each task has an instance of its own, which a restart or a rebalance replaces: keep durable state in stores.
    """

    uses_stream_time: ClassVar[bool] = True
    """Set to False if the processor neither reads stream time nor schedules by it. Its task then runs faster."""
    context: ProcessorContext[K, X, W]
    """The context of this processor. It is set before ``init``."""

    def init(self) -> None:
        """Get stores and schedule punctuations. The stores are restored by now."""
        return

    @abstractmethod
    def process(self, record: Record[K, V]) -> None:
        """Process one record. Its key and its value may be None."""

    def on_timer(self, timer: Timer[K]) -> None:
        """React to a timer of ``context.set_timer``."""
        raise TopologyError(f"a timer has fired, but {type(self).__name__} does not define on_timer")

    def close(self) -> None:
        """Release resources. It is also called when the task fails, and must not use stores or forward."""
        return
