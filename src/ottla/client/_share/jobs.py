"""A job in a worker's hands, and the limits that apply to it. No I/O."""

from typing import Final, Self

from msgspec import Struct

from ottla.client._share.failures import Failure
from ottla.client._share.ledger import Lock
from ottla.client._share.records import ShareRecord

DEFAULT_DELIVERY_LIMIT: Final = 5
CRASHES_MAX: Final = 5

Origin = tuple[str, int, int]
"""The topic, partition and offset to which a job was submitted."""


class Limits(Struct, frozen=True, kw_only=True):
    """How often a job may fail."""

    attempts: int = DEFAULT_DELIVERY_LIMIT
    is_explicit: bool = False
    """True if the user has chosen ``attempts``."""
    deliveries: int = DEFAULT_DELIVERY_LIMIT
    """The delivery at which the broker gives a record up, unless it is acknowledged."""

    @property
    def crashes(self) -> int:
        """The lost locks after which a job is given up. The first may always be another job's fault."""
        return max(2, min(self.attempts, self.deliveries, CRASHES_MAX))

    @property
    def crashes_before_isolation(self) -> int:
        """The lost locks for which other jobs may be to blame. The remaining ones must be the job's own."""
        return max(1, self.crashes - 2)


class Job(Struct, eq=False, kw_only=True):
    """A job from its delivery until it is acknowledged. Times are in seconds."""

    lock: Lock
    record: ShareRecord
    """Before deserialization."""
    origin: Origin
    acquired_at: float
    handed_out: ShareRecord | None = None
    """What its handler has, while that runs."""
    logged_lock: Lock | None = None
    """The latest lock whose loss has been logged."""
    tries: int = 0
    """The calls of the handler that have begun, in any worker. A lost lock is taken for one."""
    attempts: int = 0
    """The failures that count towards the limit."""
    crashes: int = 0
    """The locks that were lost since the handler last ended. Each may have been a crash of the worker."""
    stored_crashes: int = 0
    """The part of ``crashes`` that precedes the stored retry of this delivery."""
    has_failed: bool = False
    is_proven: bool = False
    """True if this worker has seen other jobs succeed where this one failed."""
    failure: Failure = Failure()
    """Its latest exception."""
    own_failures: frozenset[Failure] = frozenset()
    """The exceptions that this worker has found to be the job's own."""
    start_number: int = 0
    """The position of its latest try among those that this worker has started."""
    started_at: float = 0.0
    failed_at: float = 0.0
    due_at: float = 0.0
    is_counted: bool = False
    """True if its latest failure was an attempt."""
    is_rejected: bool = False
    """True if its latest failure rules out further attempts."""
    must_be_stored: bool = False
    """True if its record is too near the broker's delivery limit to be kept waiting."""
    storable_at: float = 0.0
    """When to try again to store it, after that has failed."""
    earlier_successes: int = 0
    """The jobs that this worker had finished when it acquired this one."""

    @classmethod
    def delivered(cls, lock: Lock, record: ShareRecord, now: float) -> Self:
        """Return the job of a record that was just acquired."""
        origin = (record.topic, record.partition, record.offset)
        job = cls(lock=lock, record=record, origin=origin, acquired_at=now)
        if record.delivery_count > 1:
            job.tries = record.delivery_count - 1
            job.crashes = record.delivery_count - 1
        if record.retry is not None:
            job.tries += record.retry.tries
            job.attempts = record.retry.attempts
            job.crashes += record.retry.crashes
            job.stored_crashes = record.retry.crashes
            job.has_failed = record.retry.tries > record.retry.crashes
        return job

    def is_delivered_again(self, lock: Lock) -> bool:
        """Return True if ``lock`` is on the same record as the job's, and not on a stored retry of it."""
        return (lock.partition, lock.offset) == (self.lock.partition, self.lock.offset)

    def is_exhausted(self, limits: Limits) -> bool:
        """Return True if its latest failure was its last attempt."""
        return self.is_counted and (self.is_rejected or self.attempts >= limits.attempts)

    def __str__(self) -> str:
        return f"{self.record.topic}-{self.record.partition} at offset {self.record.offset}"
