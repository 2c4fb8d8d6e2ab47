"""The format and the rules of delayed records (docs/design/clients.md#delayed-jobs).

A delayed record waits in the delay topic of its target. Each partition of that topic is a level with a fixed wait, so
records leave a level in the order in which they came, and only the first one has to be watched. A record that leaves a
level goes to its target if it is due, and otherwise to the longest level that it can wait out::

    delay of 6 s:  level 2 (4 s) -> level 1 (1 s) -> level 1 (1 s) -> target

A stored retry is a delayed record whose target is the retry topic of a group.

Invariants: the target follows from the name of the delay topic, never from a record. All times are the brokers'.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from math import ceil
from numbers import Real
from typing import Final
from zlib import crc32

import msgspec
from msgspec import Struct

from ottla.model.ids import TopicPartition
from ottla.model.topic_names import TOPIC_NAME_LENGTH_MAX

Header = tuple[str, bytes | None]
Offsets = Mapping[TopicPartition, int]

LEVEL_WAITS_MS: Final = tuple(250 * 4**level for level in range(10))
"""From a quarter of a second to 18 hours. A longer delay passes the last level repeatedly."""
REFUSED_PARTITION: Final = len(LEVEL_WAITS_MS)
"""Has the due records that the target has refused."""
REFUSED_WAIT_MS: Final = 30_000
CLOCK_PARTITION: Final = REFUSED_PARTITION + 1
"""Has no jobs: a mover appends to it to learn the brokers' time."""
DELAY_PARTITIONS: Final = CLOCK_PARTITION + 1
DELAY_MS_MAX: Final = 3650 * 86_400_000
"""Ten years. A larger number is probably a timestamp."""
RECORD_BYTES_MAX: Final = 64 * 1024 * 1024
"""Above the limit of any usual target, so that a record which has entered one level fits into the next."""

DELAY_HEADER: Final = "ottla.delay"
RETRY_HEADER: Final = "ottla.retry"

_DELAY_PREFIX: Final = "_ottla_delayed_"
_RETRY_PREFIX: Final = "_ottla_retry_"
_DELAYED_RETRIES_SUFFIX: Final = "_delayed"
_GROUP_PART_MAX: Final = 60
_TOPIC_PART_MAX: Final = 150
_RETRIES: Final = re.compile(
    rf"{_RETRY_PREFIX}[^_]{{,{_GROUP_PART_MAX}}}_(?P<queue>.{{1,{_TOPIC_PART_MAX}}})_[0-9a-f]{{8}}"
    rf"(?P<delayed>{_DELAYED_RETRIES_SUFFIX})?"
)


class Delay(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The last header of a record in a delay topic, as JSON."""

    delay_ms: int = 0
    """From the record's first append, so that the sender's clock does not matter."""
    due_ms: int | None = None
    """Set when the record is first moved."""
    partition: int | None = None
    timestamp_ms: int | None = None
    """Without one, the record gets the time of its delivery: the target's retention must not count the delay."""
    error: str | None = None
    """Why the target has refused the record."""

    def due_at(self, appended_ms: int) -> int:
        # The timestamp of an append is rounded down.
        return appended_ms + self.delay_ms + 1 if self.due_ms is None else self.due_ms


class Retry(Struct, frozen=True, kw_only=True):
    """A header of a stored retry, as JSON: the job's place in its queue, and the attempts that it has spent."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    timestamp_type: int = 0
    attempts: int = 0
    """The failures that were the job's own."""
    tries: int = 0
    """The calls of a handler."""
    crashes: int = 0
    """The deliveries whose lock was lost."""


_DELAY_DECODER: Final = msgspec.json.Decoder(Delay)


# Levels


def checked_delay(delay_ms: object) -> int:
    """Return a delay in whole milliseconds, rounded up. Raises ``TypeError`` and ``ValueError``."""
    if isinstance(delay_ms, bool) or not isinstance(delay_ms, Real):
        raise TypeError(f"delay_ms must be a number of milliseconds, not {type(delay_ms).__name__}")
    if delay_ms < 0:
        raise ValueError(f"delay_ms={delay_ms}: a delay must not be negative")
    if not delay_ms <= DELAY_MS_MAX:
        raise ValueError(f"delay_ms={delay_ms}: it must be a duration of at most ten years, not a point in time")
    return ceil(float(delay_ms))


def level_for(remaining_ms: int) -> int:
    """Return the partition of the longest level whose wait is at most ``remaining_ms``, or else of the shortest."""
    return max(0, bisect_right(LEVEL_WAITS_MS, remaining_ms) - 1)


def leaves_at(partition: int, appended_ms: int, due_ms: int) -> int:
    """Return the time at which a record leaves its partition."""
    if partition == REFUSED_PARTITION:
        return appended_ms + REFUSED_WAIT_MS
    if partition >= CLOCK_PARTITION:
        return appended_ms
    return min(appended_ms + LEVEL_WAITS_MS[partition], due_ms)


def waiting_offsets(name: str, committed: Offsets, starts: Offsets, ends: Offsets) -> dict[TopicPartition, range]:
    """Return the offsets that wait in each level of a delay topic, without the empty levels."""
    levels = (TopicPartition(name, number) for number in range(CLOCK_PARTITION))
    waiting = {
        level: range(max(starts[level], committed.get(level, 0)), ends[level])
        for level in levels
        if level in starts and level in ends
    }
    return {level: offsets for level, offsets in waiting.items() if offsets}


# Headers


def wrap_delay(headers: Sequence[Header], delay: Delay) -> tuple[Header, ...]:
    return (*headers, (DELAY_HEADER, msgspec.json.encode(delay)))


def unwrap_delay(headers: Sequence[Header]) -> tuple[Delay, Sequence[Header]]:
    """Return the delay of a record in a delay topic, and its own headers. A record without a valid delay is due."""
    if headers and headers[-1][0] == DELAY_HEADER:
        try:
            return _DELAY_DECODER.decode(headers[-1][1] or b""), headers[:-1]
        except msgspec.DecodeError, UnicodeDecodeError:
            pass
    return Delay(), headers


def wrap_retry(headers: Sequence[Header], retry: Retry) -> tuple[Header, ...]:
    return (*headers, (RETRY_HEADER, msgspec.json.encode(retry)))


def unwrap_retry(headers: Sequence[Header]) -> tuple[Retry | None, tuple[Header, ...]]:
    """Return the origin of a stored retry, and its other headers. A dead letter has further headers behind it."""
    for index in reversed(range(len(headers))):
        name, value = headers[index]
        if name == RETRY_HEADER:
            try:
                return msgspec.json.decode(value or b"", type=Retry), (*headers[:index], *headers[index + 1 :])
            except msgspec.DecodeError, UnicodeDecodeError:
                break
    return None, tuple(headers)


# Names


def delay_topic(target: str) -> str:
    """Return the name of the topic in which the records for ``target`` wait. Its movers' group has the same name."""
    if is_retry_topic(target):
        # With a suffix, one prefixed ACL covers the retries of a group.
        return target + _DELAYED_RETRIES_SUFFIX
    return _DELAY_PREFIX + _shortened(target, TOPIC_NAME_LENGTH_MAX - len(_DELAY_PREFIX))


def retry_topic(group_id: str, topic: str) -> str:
    """Return the name of the topic from which a share group takes the due retries of a topic's jobs.

    For the group ``mail/eu`` and the topic ``jobs`` it is ``_ottla_retry_mail-eu_jobs_CHECKSUM``.
    """
    return _retry_topic(group_id, _shortened(topic, _TOPIC_PART_MAX))


def has_retries_of(name: str, group_id: str) -> bool:
    """Return True for the retry topics of a group and for their delay topics, whether or not their queues exist."""
    match = _RETRIES.fullmatch(name)
    return match is not None and name == _retry_topic(group_id, match["queue"]) + (match["delayed"] or "")


def is_retry_topic(name: str) -> bool:
    match = _RETRIES.fullmatch(name)
    return match is not None and not match["delayed"]


def is_delay_topic(name: str) -> bool:
    """Return True for the name of a delay topic, which is also that of its movers' group."""
    return queue_of(name) is not None and not is_retry_topic(name)


def queue_of(name: str) -> str | None:
    """Return the topic whose jobs a delay topic or a retry topic has, shortened if it is long. None for any other."""
    if name.startswith(_DELAY_PREFIX):
        return name.removeprefix(_DELAY_PREFIX)
    match = _RETRIES.fullmatch(name)
    return None if match is None else match["queue"]


def belongs_to(name: str, queue: str) -> bool:
    """Return True for the delay topic of ``queue``, and for the topics that have retries of its jobs."""
    if name.startswith(_RETRY_PREFIX):
        return queue_of(name) == _shortened(queue, _TOPIC_PART_MAX)
    return name == delay_topic(queue)


def target_of(name: str, topics: Iterable[str]) -> str:
    """Return the target of a delay topic. ``topics`` are searched only for a name that was shortened."""
    if name.startswith(_RETRY_PREFIX):
        return name.removesuffix(_DELAYED_RETRIES_SUFFIX)
    target = name.removeprefix(_DELAY_PREFIX)
    if len(name) < TOPIC_NAME_LENGTH_MAX:
        return target
    return next((topic for topic in topics if delay_topic(topic) == name), target)


def checksum(text: str) -> str:
    return f"{crc32(text.encode()):08x}"


def _retry_topic(group_id: str, queue: str) -> str:
    group = re.sub(r"[^A-Za-z0-9.-]", "-", group_id)[:_GROUP_PART_MAX]
    return f"{_RETRY_PREFIX}{group}_{queue}_{checksum(f'{queue} {group_id}')}"


def _shortened(name: str, length: int) -> str:
    """Return a name of at most ``length`` characters. Only shortened ones have so many, so none equals another name."""
    if len(name) < length:
        return name
    suffix = f"_{checksum(name)}"
    return name[: length - len(suffix)] + suffix
