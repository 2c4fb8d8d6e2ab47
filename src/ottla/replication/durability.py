"""The rules for when a record is acknowledged and visible.

- A record is visible to consumers below the high watermark. With acks=all it is acknowledged there, too.
- The high watermark is the smallest offset that the in-sync replicas count (``replication.leader``). The leader counts
  the end of its log or, if the flush policy demands it, only what its disk has (``counted_offset``). So a power cut can
  only take back records that no consumer has read and that no acks=all producer was told are stored.
- With acks=1 a record is acknowledged when it is appended, or when it is flushed if the policy is ``always``.
- A follower acknowledges records by the offset of its next fetch. With the policy ``always`` it flushes them before,
  and with ``auto`` if it shares the leader's host: after a power cut of that host, any in-sync replica may be elected.
- ``flush.messages`` demands a flush whatever the policy is.
"""

from enum import StrEnum
from typing import Final, Protocol

ACKS_ALL: Final = -1
ACKS_NONE: Final = 0


class FlushPolicy(StrEnum):
    """``ottla.flush``: when the leader counts only what is flushed. AUTO: while no other host is in sync."""

    AUTO = "auto"
    ALWAYS = "always"
    NEVER = "never"


# Reading a member from its enum costs as much as a call, and these rules run for every append.
_AUTO: Final = FlushPolicy.AUTO
_ALWAYS: Final = FlushPolicy.ALWAYS


class LogEnds(Protocol):
    """The state of the leader's log on which the rules depend."""

    @property
    def log_end_offset(self) -> int: ...

    @property
    def recovery_point(self) -> int:
        """All records below are flushed. A log that was truncated may end before it."""

    @property
    def flush_messages_due(self) -> bool:
        """True if ``flush.messages`` records or more are not flushed yet."""


def counted_offset(policy: FlushPolicy, log: LogEnds, copies: int) -> int:
    """Return the offset up to which the leader's own replica counts towards the high watermark.

    ``copies`` is the number of in-sync replicas, in which those on the leader's host count as one.
    """
    must_be_flushed = policy is _ALWAYS or (policy is _AUTO and copies == 1) or log.flush_messages_due
    return min(log.recovery_point, log.log_end_offset) if must_be_flushed else log.log_end_offset


def follower_flushes(policy: FlushPolicy, log: LogEnds, *, on_leaders_host: bool) -> bool:
    """Return True if a follower must flush its log before the next fetch, by which the leader counts its records."""
    by_policy = policy is _ALWAYS or (policy is _AUTO and on_leaders_host)
    return (by_policy or log.flush_messages_due) and log.recovery_point < log.log_end_offset


def is_acknowledged(
    policy: FlushPolicy, log: LogEnds, high_watermark: int, *, last_offset: int, required_acks: int
) -> bool:
    """Return True if a producer may be told that its records up to ``last_offset`` are stored."""
    if required_acks == ACKS_ALL:
        return high_watermark > last_offset
    if required_acks == ACKS_NONE or (policy is not _ALWAYS and not log.flush_messages_due):
        return True
    return log.recovery_point > last_offset
