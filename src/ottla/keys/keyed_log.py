"""A partition's log as the rules see it through the key index, and the limit on the work of one search."""

from collections.abc import Iterator
from enum import Enum
from typing import Final, Protocol

from ottla.records.batch import BatchHeader
from ottla.records.reader import Record

READ_BYTES_MAX: Final = 16 * 1024 * 1024
READ_RECORDS_MAX: Final = 2000


class Outcome(Enum):
    """The state of a batch's transaction at the log end. A batch without a transaction counts as committed.

    A marker is final even above the high watermark, because the coordinator commits its decision before it sends one.
    """

    COMMITTED = "committed"
    ABORTED = "aborted"
    OPEN = "open"


class Hit(Protocol):
    """A record of a key. ``bytes_read`` were read and decompressed to find it."""

    @property
    def record(self) -> Record: ...

    @property
    def batch(self) -> BatchHeader: ...

    @property
    def bytes_read(self) -> int: ...


class KeyedLog(Protocol):
    """The iterators are lazy, include aborted records, and raise ``KafkaError``. ``end`` is exclusive."""

    @property
    def start_offset(self) -> int: ...

    @property
    def end_offset(self) -> int: ...

    def oldest_first(self, key: bytes, start: int) -> Iterator[Hit]: ...

    def newest_first(self, key: bytes, end: int) -> Iterator[Hit]: ...

    def outcome(self, batch: BatchHeader) -> Outcome: ...


class ReadBudget:
    """The reads for one response or one batch of conditions. It always allows the first, so that retries progress."""

    def __init__(self) -> None:
        self._bytes = READ_BYTES_MAX
        self._records = READ_RECORDS_MAX
        self._place: tuple[bytes | None, BatchHeader] | None = None

    @property
    def is_spent(self) -> bool:
        return self._bytes <= 0 or self._records <= 0

    def charge(self, hit: Hit) -> bool:
        """Count one record, and return True if it is within the budget.

        The byte limit does not end a key's records in one batch: a huge batch would be decompressed for each of them.
        """
        place = hit.record.key, hit.batch
        if self._records <= 0 or (self._bytes <= 0 and place != self._place):
            return False
        self._place = place
        self._records -= 1
        self._bytes -= hit.bytes_read
        return True

    def charge_lookup(self, key: bytes) -> None:
        """Count a search in an index, which has a cost even if it finds no record."""
        self._records -= 1
        self._bytes -= len(key)
