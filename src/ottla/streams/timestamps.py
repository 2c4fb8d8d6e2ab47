"""The event time of records that have none, or one that cannot be true.

A task takes the records of its inputs in the order of their timestamps, and closes windows by the highest one. So one
record with too high a timestamp would hide the rows behind it from a join, and make all later records late.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Final

from msgspec.structs import replace

from ottla.records.columns import highest
from ottla.runtime.logging import get_logger
from ottla.streams.batch import Output

log = get_logger(__name__)

WARNING_INTERVAL_MS: Final = 60_000
SETTING: Final = "max.timestamp.ahead.ms"


class FutureTimestampError(ValueError):
    """A record whose timestamp is too far ahead of the wall clock."""


class FutureTimestamps:
    """Finds the timestamps of one task that are more than ``ahead_ms`` in the future.

    Such a record gets another timestamp. If it reaches a window, or one of the repartition topics among the
    ``windowed_topics``, it is dropped there, because that timestamp would put it into a wrong window.
    """

    def __init__(self, ahead_ms: int, clock: Callable[[], int], windowed_topics: Collection[str]) -> None:
        self.replaced = 0
        """How many timestamps were replaced."""
        self._next_warning_ms = 0
        self._ahead_ms = ahead_ms
        self._clock = clock
        self.windowed_topics = windowed_topics
        self._limit = -1
        """No timestamp up to this is too far ahead."""

    def check_input(self, topic: str, timestamps: list[int], own: list[int]) -> tuple[list[int], list[int]]:
        """Return the corrected event times of records, and the indexes of those that were too far in the future.

        ``own`` are the records' timestamps in the topic.
        """
        if not (indexes := self.find(topic, timestamps)):
            return timestamps, indexes
        corrected, now_ms = list(timestamps), self._clock()
        for index in indexes:
            corrected[index] = min(own[index], now_ms)
        if topic not in self.windowed_topics:  # Otherwise they are counted where they are dropped.
            self.replaced += len(indexes)
        return corrected, indexes

    def check_output(self, output: Output) -> Output:
        """Return records with the current time in place of timestamps that an operator has set too far ahead.

        Brokers refuse those at every retry (``message.timestamp.after.max.ms``).
        """
        if not (indexes := self.find(output.topic, output.timestamps)):
            return output
        corrected, now_ms = list(output.timestamps), self._clock()
        for index in indexes:
            corrected[index] = now_ms
        self.replaced += len(indexes)
        return replace(output, timestamps=corrected)

    def error(self) -> FutureTimestampError:
        return FutureTimestampError(f"the timestamp is more than {SETTING}={self._ahead_ms} in the future")

    def find(self, topic: str, timestamps: list[int]) -> list[int]:
        """Return the indexes of the timestamps that are too far ahead."""
        latest = highest(timestamps)
        if latest <= self._limit:
            return []
        now_ms = self._clock()
        limit = self._limit = now_ms + self._ahead_ms
        if latest <= limit:
            return []
        if now_ms >= self._next_warning_ms:
            self._next_warning_ms = now_ms + WARNING_INTERVAL_MS
            log.warning(
                f"records are more than {SETTING} in the future; they are dropped before windows, and elsewhere get "
                "another timestamp",
                topic=topic,
                timestamp=latest,
            )
        return [index for index, timestamp in enumerate(timestamps) if timestamp > limit]


def replacement_warning(count: int) -> str:
    """Return the warning of a status about timestamps that were replaced."""
    subject = "1 timestamp was" if count == 1 else f"{count} timestamps were"
    return f"{subject} replaced for being more than {SETTING} in the future: correct the producer, or raise the setting"


def date_by_successors(timestamps: list[int], undated: Iterable[int]) -> None:
    """Lower the timestamps at the indexes ``undated``, which are not real event times, to those of the next records."""
    for index in sorted(undated, reverse=True):
        if index + 1 < len(timestamps):
            timestamps[index] = min(timestamps[index], timestamps[index + 1])
