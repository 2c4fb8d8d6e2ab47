"""The number of records that the members of a share group have acquired and not yet acknowledged.

Only the leader of a partition knows it, and Kafka's protocol has no request for it. If a group of a
DescribeShareGroupOffsets request has the tag below, an Ottla broker answers as the leader of the named partitions, not
as the group's coordinator. Each partition that it leads then has the number in the same tag, as a big-endian int32.
Other brokers ignore the tag, so their answers have no numbers.

While the dead letters of a partition cannot be written, a second tag has the reason, in UTF-8. While its members
have a backlog, a third one has a ``DeliveryWait``, as big-endian int64 and booleans. Once they have completed a
record, a fourth one has the milliseconds since the last, as a big-endian int64.
"""

import struct
from typing import Final, NamedTuple

IN_FLIGHT_TAG: Final = 10_932
DEAD_LETTER_ERROR_TAG: Final = 11_191
WAIT_TAG: Final = 10_941
COMPLETION_AGE_TAG: Final = 10_942
_WAIT: Final = struct.Struct(">q??qqq")

Tags = tuple[tuple[int, bytes], ...]

REQUEST_TAGS: Final[Tags] = ((IN_FLIGHT_TAG, b""),)


class DeliveryWait(NamedTuple):
    """For how long the members of a partition have completed no record."""

    waited_ms: int
    is_blocked: bool
    """True if the limit of locks, or of pending dead letters, holds back all other records."""
    is_working: bool = False
    """True if long jobs may explain the wait: no other record waits, or the group's lock duration allows for them."""
    held_offset: int = -1
    """The record with the oldest lock, unless the group's lock duration allows for it."""
    held_ms: int = 0
    second_held_ms: int = 0
    """The age of the next oldest lock, if there is one."""

    @property
    def is_within_lock_duration(self) -> bool:
        """True if a member has a job, and the group's raised lock duration allows for it and for the wait."""
        return self.is_working and self.held_offset < 0


def asks_in_flight(tags: Tags) -> bool:
    """Return True if a group of a request with these tagged fields is meant for the partitions' leader."""
    return IN_FLIGHT_TAG in dict(tags)


def encode_in_flight(count: int, dead_letter_error: str | None = None) -> Tags:
    tags: Tags = ((IN_FLIGHT_TAG, count.to_bytes(4)),)
    return tags if dead_letter_error is None else (*tags, (DEAD_LETTER_ERROR_TAG, dead_letter_error.encode()))


def decode_in_flight(tags: Tags) -> int | None:
    """Return the number in the tagged fields of a response's partition, or None if the broker has not sent one."""
    content = dict(tags).get(IN_FLIGHT_TAG)
    return None if content is None else int.from_bytes(content)


def decode_dead_letter_error(tags: Tags) -> str | None:
    """Return the reason why the dead letters of a response's partition are not written, or None."""
    content = dict(tags).get(DEAD_LETTER_ERROR_TAG)
    return None if content is None else bytes(content).decode(errors="replace")


def encode_wait(wait: DeliveryWait | None) -> Tags:
    return () if wait is None else ((WAIT_TAG, _WAIT.pack(*wait)),)


def decode_wait(tags: Tags) -> DeliveryWait | None:
    content = dict(tags).get(WAIT_TAG, b"")
    return DeliveryWait._make(_WAIT.unpack_from(content)) if len(content) >= _WAIT.size else None


def encode_completion_age(age_ms: int | None) -> Tags:
    return () if age_ms is None else ((COMPLETION_AGE_TAG, age_ms.to_bytes(8, signed=True)),)


def decode_completion_age(tags: Tags) -> int | None:
    content = dict(tags).get(COMPLETION_AGE_TAG)
    return None if content is None else int.from_bytes(content, signed=True)
