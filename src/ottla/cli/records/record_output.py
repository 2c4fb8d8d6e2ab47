"""Filters, counts and prints the records that `ottla consume` has read."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.cli.output.printing import Progress, emit, say
from ottla.cli.records.filters import Matches
from ottla.model import TopicPartition

if TYPE_CHECKING:
    from ottla.cli.records.display import Readable
    from ottla.client import ConsumerRecord

Show = Callable[["ConsumerRecord"], bytes]


class PrintOptions(Struct, frozen=True):
    """Which records are printed, and how."""

    print: Show
    matches: Matches | None
    readable: "Readable"


class RecordOutput:
    """Prints up to ``count`` matching records. With ``latest_only``, ``finish`` prints the last of each partition."""

    def __init__(self, shown: PrintOptions, progress: Progress, count: int | None, *, latest_only: bool) -> None:
        self.shown = shown
        self.progress = progress
        self.last: ConsumerRecord | None = None
        """The last record that was printed."""
        self._left = count
        self._latest_only = latest_only
        self._latest: dict[TopicPartition, ConsumerRecord] = {}

    @property
    def is_full(self) -> bool:
        return self._left == 0

    async def add(self, records: "Sequence[ConsumerRecord]") -> None:
        """Take the next records of one partition."""
        matching = await self.shown.readable.records(records)
        if self.shown.matches is not None:
            matching = list(filter(self.shown.matches, matching))
        if self._latest_only and matching:
            latest = matching[-1]
            self._latest[TopicPartition(latest.topic, latest.partition)] = latest
            matching = []
        self._print(matching, read=len(records))

    def finish(self) -> None:
        for topic, count in Counter(partition.topic for partition in self._latest).items():
            if count > 1:
                say(f"warning: the key is in {count} partitions of {topic}, and each has its own latest record")
        self._print([self._latest[partition] for partition in sorted(self._latest)], read=0)

    def _print(self, records: "Sequence[ConsumerRecord]", read: int) -> None:
        if self._left is not None:
            records = records[: self._left]
            self._left -= len(records)
        data = b"".join(map(self.shown.print, records))
        # Filtered records count as progress towards an end offset, but not towards a number of records.
        self.progress.add(len(records), len(data), read if self._left is None else len(records))
        emit(data)
        if records:
            self.last = records[-1]
