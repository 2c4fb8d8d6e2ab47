"""What a ``Partition`` and the objects that are passed to it need from each other."""

from typing import Protocol

from ottla.broker.replicas.purgatory import Resolve
from ottla.model import TopicPartition
from ottla.records.control import EndTransaction
from ottla.storage.log import Log


class Marker(Protocol):
    """The end of a producer's transaction. ``transaction_version`` is that of the coordinator that writes it."""

    @property
    def producer_id(self) -> int: ...

    @property
    def producer_epoch(self) -> int: ...

    @property
    def end(self) -> EndTransaction: ...

    @property
    def transaction_version(self) -> int: ...


class Flushes(Protocol):
    """Group commit. ``when_flushed`` calls ``resolve`` when the log is flushed up to ``offset``.

    A flush that is not ``urgent`` may be delayed by a few milliseconds, until ``make_urgent`` is called for its log.
    """

    def when_flushed(self, log: Log, offset: int, resolve: Resolve, /, *, urgent: bool) -> None: ...

    def make_urgent(self, log: Log, /) -> None: ...


class Acknowledging(Protocol):
    """The part of a ``Partition`` that a waiting producer uses."""

    @property
    def topic_partition(self) -> TopicPartition: ...

    def on_acknowledged(self, last_offset: int, resolve: Resolve, required_acks: int, /) -> bool: ...


class FollowerFetch(Protocol):
    """The part of a follower's fetch that concerns one partition."""

    @property
    def fetch_offset(self) -> int: ...

    @property
    def log_start_offset(self) -> int: ...

    @property
    def max_bytes(self) -> int: ...
