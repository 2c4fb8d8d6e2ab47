"""The event time of records that have none, or one that cannot be true.

A task takes the records of its inputs in the order of their timestamps, and closes windows by the highest one. So one
record with too high a timestamp would hide the rows behind it from a join, and make all later records late.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Final

from msgspec.structs import replace

from ottla.runtime.logging import get_logger
from ottla.streams.batch import Output

log = get_logger(__name__)

WARNING_INTERVAL_MS: Final = 60_000
SETTING: Final = "max.timestamp.ahead.ms"


class FutureTimestampError(ValueError):
    """A record whose timestamp is too far ahead of the wall clock."""


class FutureTimestamps:
    """Finds the timestamps of one task that are more than ``ahead_ms`` in the future.

    Records of ``windowed_topics`` are dropped, because any other timestamp would put them into a wrong window.
    All other records are kept, and get another timestamp.
    """

    def __init__(self, ahead_ms: int, clock: Callable[[], int], windowed_topics: Collection[str]) -> None:
        self.replaced = 0
        """How many timestamps were replaced."""
        self._next_warning_ms = 0
        self._ahead_ms = ahead_ms
        self._clock = clock
        self._windowed_topics = windowed_topics

    def check_input(
        self, topic: str, timestamps: list[int], own: list[int], reject: Callable[[int, Exception], None]
    ) -> tuple[list[int], list[int]]:
        """Return the corrected event times of records, and the indexes of those that had none that is valid.

        ``own`` are their timestamps in the topic. ``reject`` gets the index and the error of each that is dropped.
        """
        now_ms = self._clock()
        if not (indexes := self._find(topic, timestamps, now_ms)):
            return timestamps, indexes
        corrected = list(timestamps)
        for index in indexes:
            corrected[index] = min(own[index], now_ms)
            if topic in self._windowed_topics:
                reason = f"the timestamp {timestamps[index]} is more than {SETTING}={self._ahead_ms} in the future"
                reject(index, FutureTimestampError(reason))
            else:
                self.replaced += 1
        return corrected, indexes

    def check_output(self, output: Output) -> Output:
        """Return records with the current time in place of timestamps that an operator has set too far ahead.

        Brokers refuse those at every retry (``message.timestamp.after.max.ms``).
        """
        now_ms = self._clock()
        if not (indexes := self._find(output.topic, output.timestamps, now_ms)):
            return output
        corrected = list(output.timestamps)
        for index in indexes:
            corrected[index] = now_ms
        self.replaced += len(indexes)
        return replace(output, timestamps=corrected)

    def _find(self, topic: str, timestamps: list[int], now_ms: int) -> list[int]:
        limit = now_ms + self._ahead_ms
        if max(timestamps) <= limit:
            return []
        if now_ms >= self._next_warning_ms:
            self._next_warning_ms = now_ms + WARNING_INTERVAL_MS
            log.warning(
                f"records are more than {SETTING} in the future; they are dropped before windows, and elsewhere get "
                "another timestamp",
                topic=topic,
                timestamp=max(timestamps),
            )
        return [index for index, timestamp in enumerate(timestamps) if timestamp > limit]


def date_by_successors(timestamps: list[int], undated: Iterable[int]) -> None:
    """Lower the timestamps at these indexes to those of the next records, which were written after them."""
    for index in sorted(undated, reverse=True):
        if index + 1 < len(timestamps):
            timestamps[index] = min(timestamps[index], timestamps[index + 1])
