"""Apply the reserve of its disk to one replica. ``replication.disk_space`` has the rules."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from ottla.model.internal_topics import holds_platform_state, is_status_topic
from ottla.records.batch import BatchHeader, iter_headers
from ottla.replication.leader import LeaderLedger
from ottla.storage.directories.reserve import Reserve
from ottla.storage.errors import storage_error
from ottla.storage.log import Log

REMEDY: Final = "Writes resume when there is space: delete a topic or records, lower the retention, or enlarge the disk"


def is_exempt(topic: str, patterns: Sequence[str]) -> bool:
    """Return True if a topic may use the reserve. Without these, a user could not stop the job that fills the disk."""
    return holds_platform_state(topic) or is_status_topic(topic) or any(fnmatchcase(topic, name) for name in patterns)


class Admission:
    """``reserves`` are by log directory. The methods take the log, because a replica can move to another one."""

    __slots__ = ("_is_exempt", "_node_id", "_reserves")

    def __init__(self, node_id: int, reserves: Mapping[str, Reserve], *, is_exempt: bool = False) -> None:
        self._node_id = node_id
        self._reserves = reserves
        self._is_exempt = is_exempt

    def has_room(self, log: Log) -> bool:
        reserve = self._reserves.get(log.log_directory)
        return reserve is None or reserve.space.has_room(is_exempt=self._is_exempt)

    def is_restricted(self, log: Log, ledger: LeaderLedger) -> bool:
        """Return True if ``check_batch`` may refuse a batch."""
        reserve = self._reserves.get(log.log_directory)
        is_full = reserve is not None and reserve.space.is_full
        return is_full or bool(ledger.needed_without_room())

    def check_batch(self, log: Log, ledger: LeaderLedger, header: BatchHeader) -> None:
        """Raise a retriable ``KafkaError`` for a producer's batch that has no room."""
        cause = self._cause(log, ledger)
        # The retry of a stored batch needs no space, and its producer should learn that it is stored.
        if cause is not None and log.producers.duplicate_of(header) is None:
            raise storage_error(f"{cause}. {REMEDY}")

    def _cause(self, log: Log, ledger: LeaderLedger) -> str | None:
        if not self.has_room(log):
            return f"The disk of broker {self._node_id} is full"
        if followers := ledger.needed_without_room():
            brokers = " and ".join(map(str, followers))
            return f"The disk of broker {brokers} is full, and too few other replicas are left for min.insync.replicas"
        return None

    def record_write(self, log: Log, size: int) -> None:
        """Count bytes that are about to be appended. Raises ``KafkaError`` if the disk is exhausted."""
        reserve = self._reserves.get(log.log_directory)
        if reserve is not None:
            reserve.record_write(size)
            if reserve.space.is_exhausted:
                raise storage_error(f"The disk of broker {self._node_id} is full. {REMEDY}")

    def may_copy_without_room(self, log: Log, records: memoryview | bytes, *, is_needed: bool) -> bool:
        """Return True if this follower appends the leader's ``records`` although it has no room."""
        only_markers = all(header.is_control for _, header in iter_headers(records, partial_tail=True))
        space = self._reserves[log.log_directory].space
        return space.may_copy_without_room(is_needed=is_needed, only_markers=only_markers)
