"""The records of one input topic that wait in a task.

Records are deserialized when they reach the head of their queue, because their order among the task's inputs may depend
on a timestamp in their value. One that cannot be deserialized keeps its place, so that the error policy meets it in
order and commits its outcome together with its offset.

A tombstone has no value to extract a timestamp from. It keeps its own, unless the next record's is lower.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, cast

from ottla.formats.framing import Part, has_schema_header
from ottla.formats.serdes import BYTES, STRING, Serde
from ottla.records.columns import has_null
from ottla.services.errors import is_bad_record
from ottla.streams.batch import (
    Batch,
    BulkSerde,
    Deferred,
    Headers,
    HeaderSerde,
    Input,
    convert_present,
    drop_schema_headers,
    joined,
)
from ottla.streams.durations import timestamp_ms
from ottla.streams.origins import Origins
from ottla.streams.timestamps import FutureTimestamps, date_by_successors
from ottla.streams.topology import Source, SubTopology, walk
from ottla.wire.conditions import is_erasure

Head = tuple[int, int, str]
"""The order among queues: the timestamp of the next record, tables before streams, then the topic."""
MERGED_RECORDS: Final = 4096
MERGED_BYTES: Final = 512 * 1024
"""Inputs are joined until they reach one of these sizes."""
COLUMNS_FACTOR: Final = 4
"""Those that are likely to be read as ``Columns`` become so many times larger."""
UNDATED_RECORDS_MAX: Final = 20_000
UNDATED_BYTES_MAX: Final = 4 * 1024 * 1024
"""How many tombstones in a row may wait for the next record's timestamp. An input is paused only beyond that."""
RECORD_OVERHEAD_BYTES: Final = 200
"""What Python needs for a queued record besides its key and value."""
ERASURE: Final = Exception("the tombstone of an erasure")
"""Stands in the place of that record's error, because it is taken alone too. It is never raised."""
_FIRST: Final = -(2**63)


class DeserializationError(ValueError):
    """Bytes that are not of the type that the application reads."""


class InputQueue:
    """The records of one topic, in the order of their offsets."""

    def __init__(self, topic: str, source: Source, future: FutureTimestamps | None = None, lead_ms: int = 0) -> None:
        self.topic = topic
        self.lead_ms = lead_ms
        """Among the queues, its records count as so much older than they are (``SubTopology.leads``)."""
        self.size = 0
        self.size_bytes = 0
        """The size of the queued inputs. The first one counts in full until its last record is taken."""
        self.redated: set[tuple[int, int]] = set()
        """The offset and the new timestamp of each record in the first input that was too far in the future."""
        self.origins: Final = Origins(source.origins[topic]) if source.origins else None
        """If the topic is a repartitioned input, where the records of the first input come from."""
        self._source = source
        self._rank = int(not source.is_table and any(node.reads for node in walk([source])))
        self._inputs: deque[tuple[Input, int]] = deque()
        self._batch: Batch | None = None
        """The first input, deserialized."""
        self._deserialized_bytes: int | None = None
        self._errors: deque[tuple[int, Exception]] = deque()
        """The index and the error of each bad record in the first input."""
        self._taken = 0
        self._future = future
        self.reads_columns = False
        """Whether the last input of the current backlog was read as ``Columns``."""
        self.decoded_in_columns = 0
        """How many records were read as ``Columns``, in all backlogs."""
        self._backlog_records = 0
        """How many records were deserialized since the task last caught up."""
        self.undated = 0
        """How many of the last added records are tombstones whose timestamps depend on the next record."""

    @property
    def has_final_head(self) -> bool:
        """True if there is a next record, and no record that is still to be added can change its timestamp."""
        return self.size > self.undated or self.size >= UNDATED_RECORDS_MAX or self.size_bytes >= UNDATED_BYTES_MAX

    @property
    def memory_bytes(self) -> int:
        """About how much memory the records take. Those of the first input are also there deserialized."""
        size_bytes = self.size_bytes + (self.size + self._taken) * RECORD_OVERHEAD_BYTES
        if self._batch is None:
            return size_bytes
        if self._deserialized_bytes is None:  # Only now: most inputs are processed in one step, and never measured.
            self._deserialized_bytes = len(self._batch) * self._batch.memory_bytes_per_record()
        return size_bytes + self._deserialized_bytes

    @property
    def first(self) -> Input:
        """The input that holds the next record."""
        return self._inputs[0][0]

    @property
    def next_offset(self) -> int | None:
        """The offset of the next record, or None if the queue is empty."""
        return self.first.offsets[self._taken] if self.size else None

    @property
    def last_timestamp(self) -> int:
        """The timestamp of the last record that is deserialized."""
        assert self._batch is not None, "head() deserializes"
        return self._batch.timestamps[-1]

    def add(self, records: Input) -> None:
        if records.offsets:
            if self._source.timestamp is not None:
                self._count_undated(records)
            size_bytes = records.size_bytes()
            self._inputs.append((records, size_bytes))
            self.size_bytes += size_bytes
            self.size += len(records.offsets)

    def end_backlog(self) -> None:
        self.reads_columns = False
        self._backlog_records = 0

    def head(self) -> Head:
        """Return the sort key of the next record. Raises errors of deserializers that are not the fault of a record."""
        batch = self._deserialize() if self._batch is None else self._batch
        is_bad = self._errors and self._errors[0][0] == self._taken and self._errors[0][1] is not ERASURE
        return _FIRST if is_bad else batch.timestamps[self._taken] - self.lead_ms, self._rank, self.topic

    def timestamps_before(self, offset: float) -> list[int]:
        """Return the timestamps of the records below an offset that wait, as far as they are deserialized."""
        if self._batch is None:
            return []
        return self._batch.timestamps[self._taken : bisect_left(self.first.offsets, offset)]

    def take(self, rival: Head | None, count_max: int) -> tuple[Batch, Exception | None, int]:
        """Take records while they come before the ``rival`` queue's head, or take one bad record with its error.

        Return the position after them, too.
        """
        batch, start, error = self._batch, self._taken, None
        assert batch is not None, "head() deserializes"
        end = self._errors[0][0] if self._errors else len(batch.keys)
        if end > start + count_max:  # noqa: PLR1730 - min() is slower, and interleaved inputs call this for each record
            end = start + count_max
        if end == start:
            error, end = self._errors.popleft()[1], start + 1
        elif rival is not None:
            last = rival[0] if (rival[0], self._rank, self.topic) < rival else rival[0] - 1
            last += self.lead_ms
            timestamps, limit, end = batch.timestamps, end, start + 1
            while end < limit and timestamps[end] <= last:
                end += 1
        position = self._inputs[0][0].offset_at(end)
        self.size -= end - start
        self._taken = end
        if end == len(batch.keys):
            self.size_bytes -= self._inputs.popleft()[1]
            self._batch, self._taken = None, 0
        return batch.part(start, end), error, position

    def put_back(self, records: Input, taken: Batch) -> None:
        """Undo the last ``take``, which had no error. ``records`` was the first input before it."""
        count = len(taken.keys)
        if self._batch is None:
            tail = records.part(len(records.offsets) - count, len(records.offsets))
            size_bytes = tail.size_bytes()
            self._inputs.appendleft((tail, size_bytes))
            self.size_bytes += size_bytes
            self._batch = taken
        else:
            self._taken -= count
        self.size += count

    def _count_undated(self, added: Input) -> None:
        if self._batch is not None and self.size <= self.undated:
            # Only tombstones are queued. Their timestamps are computed again, together with the added records.
            first = self.first
            self._replace_first([first.part(self._taken, len(first.offsets))])
            self._batch = None
            self._taken = 0
        tombstones = _trailing_tombstones(added)
        self.undated = tombstones + (self.undated if tombstones == len(added.offsets) else 0)

    def _replace_first(self, parts: list[Input]) -> None:
        self.size_bytes -= self._inputs.popleft()[1]
        for part in reversed(parts):
            size_bytes = part.size_bytes()
            self._inputs.appendleft((part, size_bytes))
            self.size_bytes += size_bytes

    def _merge_first(self) -> Input:
        """Join the first inputs, up to a limit, and return them. A producer's batches are often small."""
        parts: list[Input] = []
        records = size_bytes = 0
        is_undated = False
        factor = COLUMNS_FACTOR if self.reads_columns else 1
        while self._inputs and (
            is_undated or (records < factor * MERGED_RECORDS and size_bytes < factor * MERGED_BYTES)
        ):
            part, part_bytes = self._inputs.popleft()
            parts.append(part)
            records, size_bytes = records + len(part.offsets), size_bytes + part_bytes
            is_undated = self._source.timestamp is not None and part.values[-1] is None
        merged = joined(parts)
        self._inputs.appendleft((merged, size_bytes))
        if is_undated and (dated := records - _trailing_tombstones(merged)):
            self._replace_first([merged.part(0, dated), merged.part(dated, records)])
        return self.first

    def _deserialize(self) -> Batch:
        records, source = self._merge_first(), self._source
        if self.origins is not None:
            records = self.origins.take(records.unpacked())
        errors: dict[int, Exception] = {}

        def on_error(index: int, error: Exception) -> None:
            if not is_bad_record(error):
                raise error
            errors.setdefault(index, error)

        columns = None if source.read_columns is None else source.read_columns(records, self._backlog_records)
        self._backlog_records += len(records.offsets)
        self.reads_columns = columns is not None
        extract = source.timestamp
        if columns is None:
            records = records.unpacked()
            keys = _deserialized(source.key, records.keys, records.headers, "key", on_error)
            values = _deserialized(source.value, records.values, records.headers, "value", on_error)
            extracted = (
                None if extract is None else _converted(lambda value: timestamp_ms(extract(value)), values, on_error)
            )
        else:
            self.decoded_in_columns += len(records.offsets)
            keys = cast("list[Any]", Deferred(records.keys, source.key))
            values = cast("list[Any]", Deferred(records.values, source.value, columns))
            extracted = None if extract is None else columns.event_times()
        timestamps = self._event_times(records, extracted)
        for index in _erasures(records) if columns is None else ():
            errors.setdefault(index, ERASURE)
        self._errors = deque(sorted(errors.items()))
        headers = drop_schema_headers(_consumed_headers(source), records.headers)
        self._deserialized_bytes = None
        self._batch = Batch(keys, values, timestamps, headers, records.offsets)
        return self._batch

    def _event_times(self, records: Input, extracted: list[Any] | None) -> list[int]:
        timestamps = records.timestamps
        undated: list[int] = []
        if extracted is not None:
            timestamps = extracted
            if has_null(extracted):
                undated = [index for index, timestamp in enumerate(extracted) if timestamp is None]
            for index in undated:
                timestamps[index] = records.timestamps[index]
        invalid: list[int] = []
        if self._future is not None:
            timestamps, invalid = self._future.check_input(self.topic, timestamps, records.timestamps)
        date_by_successors(timestamps, undated + invalid)
        self.redated = {(records.offsets[index], timestamps[index]) for index in invalid}
        return timestamps


def queues_of(topology: SubTopology, future: FutureTimestamps | None) -> dict[str, InputQueue]:
    """Return a queue for each input of a task."""
    leads = topology.leads
    return {
        topic: InputQueue(topic, source, future, leads.get(topic, 0))
        for source in topology.sources
        for topic in source.topics
    }


def _erasures(records: Input) -> list[int]:
    if records.headers is None or not has_null(records.values):
        return []
    rows = enumerate(zip(records.values, records.headers, strict=True))
    return [index for index, (value, headers) in rows if value is None and is_erasure(value, headers)]


def _trailing_tombstones(records: Input) -> int:
    values = records.values
    return next((count for count, value in enumerate(reversed(values)) if value is not None), len(values))


def _consumed_headers(source: Source) -> list[Part]:
    serdes: dict[Part, Serde] = {"key": source.key, "value": source.value}
    return [part for part, serde in serdes.items() if isinstance(serde, HeaderSerde) and serde.consumes_header]


def _deserialized(
    serde: Serde,
    column: list[bytes | None],
    headers: list[Headers] | None,
    part: Part,
    on_error: Callable[[int, Exception], None],
) -> list[Any]:
    def fail(index: int, cause: Exception) -> None:
        error = DeserializationError(f"the {part} cannot be deserialized as {serde.name}: {cause}")
        error.__cause__ = cause
        on_error(index, error)

    read_record = serde.deserialize_record if isinstance(serde, HeaderSerde) else None
    if read_record is not None and headers is not None and has_schema_header(part, headers):
        records = [None if data is None else (data, own) for data, own in zip(column, headers, strict=True)]
        return _converted(lambda record: read_record(part, *record), records, fail)
    if serde is BYTES:
        return column.copy()
    if isinstance(serde, BulkSerde):
        with suppress(Exception):  # The conversion of single items below finds the record that has failed.
            return convert_present(serde.deserialize_all, column)
    # The method saves a call for each record; the serde also takes other buffers.
    return _converted(bytes.decode if serde is STRING else serde.deserialize, column, fail)


def _converted(function: Callable[[Any], Any], column: list[Any], fail: Callable[[int, Exception], None]) -> list[Any]:
    """Call a function with each item that is not None. The result of one that fails is None."""
    results: list[Any] = []
    for item in column:
        try:
            results.append(None if item is None else function(item))
        except Exception as error:
            fail(len(results), error)
            results.append(None)
    return results
