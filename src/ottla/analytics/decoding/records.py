"""The records of several batches as one sequence."""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property, partial
from itertools import accumulate, chain
from random import Random
from typing import Final

import pyarrow as pa
from msgspec import Struct

from ottla.client import BytesColumn, RecordBatch
from ottla.formats.detection.detector import Sampled
from ottla.formats.framing import Headers, Part
from ottla.records.columns import take
from ottla.records.scan import slices

_SMALL_BATCH_RECORDS: Final = 100
"""Up to this many records in a batch, an object for each record costs less than an array for the batch."""
_BLOCK_RECORDS: Final = 2000
"""Values are parsed in blocks of this size, which reuse memory. Page faults would cost as much as parsing."""


class Serialized(Struct, frozen=True):
    """The keys or the values of some records."""

    part: Part
    data: Sequence[bytes | None]
    headers: Callable[[], Sequence[Headers]]
    """Returns the headers of each record. Only registered schemas need them parsed."""
    timestamps: Callable[[], Sequence[int]]

    def present(self) -> list[Sampled]:
        """Return those that are not null, with their headers."""
        records = zip(self.data, self.headers(), strict=True)
        return [Sampled(data, headers) for data, headers in records if data is not None]

    def thinned(self, count: int) -> "Serialized":
        """Return at most ``count`` of the records that are not null; always the same ones."""
        indexes = [index for index, data in enumerate(self.data) if data is not None]
        if len(indexes) > count:
            # Every n-th record would miss kinds of records that alternate.
            indexes = sorted(Random(0).sample(indexes, count))
        return Serialized(
            self.part,
            take(self.data, indexes),
            lambda: take(self.headers(), indexes),
            lambda: take(self.timestamps(), indexes),
        )


class Records:
    """Keys and values are copied out of the batches when they are first used."""

    def __init__(self, batches: Sequence[RecordBatch]) -> None:
        self._batches = batches
        self._starts = list(accumulate(map(len, batches), initial=0))
        self.count = self._starts[-1]

    @cached_property
    def keys(self) -> Serialized:
        return self._serialized("key", (batch.keys for batch in self._batches))

    @cached_property
    def values(self) -> Serialized:
        return self._serialized("value", (batch.values for batch in self._batches))

    def value_array(self) -> pa.Array:
        """Return the values as one binary array."""
        if self.count <= _SMALL_BATCH_RECORDS * len(self._batches):
            return pa.array(self.values.data, pa.binary())
        return pa.concat_arrays([batch.values.to_arrow() for batch in self._batches])

    def value_blocks(self) -> Iterator[list[bytes | None]]:
        """Yield the values in short lists. Each is valid until the next one is taken."""
        block: list[bytes | None] = []
        for batch in self._batches:
            values = batch.values
            body = bytes(values.data)
            for start in range(0, len(values.sizes), _BLOCK_RECORDS):
                end = start + _BLOCK_RECORDS
                block += slices(body, values.starts[start:end], values.sizes[start:end])
                if len(block) >= _BLOCK_RECORDS:
                    yield block
                    block.clear()
        yield block

    def position(self, index: int) -> tuple[str, int, int]:
        """Return the topic, the partition and the offset of a record."""
        number = bisect_right(self._starts, index) - 1
        batch = self._batches[number]
        return batch.topic, batch.partition, batch.offsets[index - self._starts[number]]

    def _serialized(self, part: Part, columns: Iterable[BytesColumn]) -> Serialized:
        data: list[bytes | None] = []
        for column in columns:
            data += column.to_list()
        return Serialized(part, data, partial(_headers, self._batches), partial(_timestamps, self._batches))


def _timestamps(batches: Sequence[RecordBatch]) -> list[int]:
    return list(chain.from_iterable(batch.timestamps for batch in batches))


def _headers(batches: Sequence[RecordBatch]) -> list[Headers]:
    return list(chain.from_iterable(batch.headers for batch in batches))
