"""Reads the committed records of one displayed key from the key index, for `ottla consume` and the console."""

from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from typing import Self

from ottla.client import Admin, KeyPage, UnsupportedError
from ottla.formats.display.key_encodings import KeyEncodings, ScanNeeded
from ottla.formats.display.records import Record


class KeyLookup:
    """The records of all encodings of a key. It covers the offsets that were stable before ``open``."""

    def __init__(self, admin: Admin, topic: str, latest: Mapping[int, Sequence[Record]], notes: list[str]) -> None:
        self._notes = notes
        self._admin = admin
        self._topic = topic
        self._latest = latest
        """By partition, the latest record of each encoding that occurs there."""

    @classmethod
    async def open(cls, admin: Admin, topic: str, encodings: KeyEncodings, partitions: Collection[int] = ()) -> Self:
        """Find out which encodings occur in ``partitions``, by default in all. Raises ``ScanNeeded``."""
        asked: Collection[int | None] = partitions or (None,)
        try:
            pages = [
                page
                for key in encodings.keys
                for partition in asked
                async for page in admin.key_history(topic, key, partition=partition, latest_only=True)
            ]
        except UnsupportedError:
            raise ScanNeeded(f"{topic} has no key index (ottla.key.index=true, on Ottla's brokers)") from None
        latest = defaultdict(list)
        for page in pages:
            for record in page.records:
                latest[page.partition].append(record)
        notes = []
        if encodings.subject is not None:
            if not latest:
                raise ScanNeeded(f"the key is not in the index, but may have a schema outside {encodings.subject}")
            notes.append(f"keys with a schema outside {encodings.subject} were not looked up")
        if any(page.compacted or page.log_start_offset > 0 for page in pages):
            notes.append("older records may have been compacted or deleted")
        return cls(admin, topic, dict(latest), notes)

    def notes(self, stable_offsets: Mapping[int, int]) -> list[str]:
        """Return the reasons why the records before these offsets may not be the key's whole history."""
        for partition, end in stable_offsets.items():
            if any(record.offset >= end for record in self._latest.get(partition, ())):
                return [*self._notes, "the key has newer records, just written or behind an open transaction"]
        return self._notes

    def latest(self, partition: int) -> Record | None:
        return max(self._latest.get(partition, ()), key=lambda record: record.offset, default=None)

    async def records(self, partition: int, offsets: range) -> AsyncGenerator[list[Record]]:
        """Yield the records at ``offsets`` in their order, in non-empty lists."""
        start = offsets.start
        while start < offsets.stop:
            keys = [record.key or b"" for record in self._latest.get(partition, ())]
            pages = [await self._page(key, partition, start) for key in keys]
            # The merged pages are complete only as far as the shortest one reaches.
            stop = min([offsets.stop, *(page.next_offset for page in pages if page.next_offset is not None)])
            if records := [record for page in pages for record in page.records if record.offset < stop]:
                yield sorted(records, key=lambda record: record.offset)
            start = stop

    async def _page(self, key: bytes, partition: int, start: int) -> KeyPage:
        return await anext(self._admin.key_history(self._topic, key, partition=partition, from_offset=start))
