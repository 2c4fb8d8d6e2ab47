"""One comparison of a topic with the tables that the connector writes to it.

1. ``load`` reads the topic up to its *baseline*, where it ended before the first row was read.
2. ``compare`` takes the rows of the tables, returns those that differ, and confirms their keys.
3. ``follow`` reads the records after the baseline. They confirm their keys too, and settle the deferred mismatches.

A key that has a row in the topic and that nothing has confirmed is *stale*. No step needs the topic and the table in
the same order, and no key has to be turned back into SQL.
"""

from collections.abc import Generator, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from typing import Final

import msgspec
from msgspec import Struct

from ottla.connect.api.output import StoredRecord, TopicExtent
from ottla.connect.connectors.debezium.comparison.index import Change, TopicIndex
from ottla.connect.connectors.debezium.comparison.keys import canonical_keys, folded_keys
from ottla.connect.connectors.debezium.comparison.rules import Criterion, Mismatch, Version, remaining_after
from ottla.connect.connectors.debezium.comparison.shape import Conversion, NotComparableError, Rows, Shape
from ottla.connect.connectors.debezium.snapshot_queue import Baseline
from ottla.connect.connectors.debezium.tables import Row, TableSchema

_UNKNOWN_ROW: Final = b"{}"
_NO_KEY: Final = b"@"
"""Starts the stand-in for the key of a record that has none. No JSON starts like that."""
_encode: Final = msgspec.msgpack.Encoder().encode
_decode_mismatch: Final = msgspec.msgpack.Decoder(Mismatch).decode


class TopicReplacedError(Exception):
    """The offsets of the baseline are those of another topic."""


class Values(Struct, frozen=True):
    """How to read and compare the values of records."""

    shape: Shape
    criterion: Criterion


class Compared(Struct, frozen=True):
    """The rows that the topic does not have as they are, by their index."""

    mismatches: dict[int, Mismatch]
    dropped: list[int]
    """The transforms drop these."""


class _Wanted(Struct, frozen=True, gc=False):
    index: int
    key: bytes
    summary: bytes


class Comparison:
    """Without ``values`` it only finds stale keys. Its reads raise ``KafkaError`` and ``TopicReplacedError``."""

    def __init__(self, conversion: Conversion, index: TopicIndex, baseline: Baseline, values: Values | None) -> None:
        self.index = index
        self.baseline = baseline
        self.unreadable: str | None = None
        """Where the first record is that the connector would not have written, and what is wrong with it."""
        self.has_duplicates = False
        """Whether several rows of the tables have the same key in the topic."""
        self.has_keyless_records = False
        """Whether the topic has records before the baseline from a time when the table had no key."""
        self.has_moved_keys = False
        """Whether a key has a record after the baseline, and an earlier one in another partition."""
        self.has_superseded_rows = False
        """Whether a key has a record after the baseline, and an earlier row that compaction takes for another key's."""
        self.record_ends: dict[int, int] = {}
        """The offset after the last record that was read. Unlike a partition's end, a consumer commits it."""
        self._conversion = conversion
        self._topics = conversion.output.topics
        self._values = values
        self._positions = dict(baseline.ends)
        self._times_ns: dict[int, int] = {}
        self._truncated_ns = 0
        self._is_truncated_after_baseline = False

    def load(self) -> Generator[int]:
        """Read the topic up to the baseline. After each batch, yield the number of its records."""
        for records in self._read(self.extent().starts, self.baseline.ends):
            self.index.put(self._latest(self._changes(records)))
            self.has_keyless_records |= any(record.key is None for record in records)
            yield len(records)

    def compare(self, table: TableSchema, rows: Rows, source: Row) -> Compared:
        """Compare some rows with the topic as of the baseline. Raises ``NotComparableError``."""
        exact = self._convert(table, rows, range(min(len(rows), 1)), source)
        # A transform that leaves the first row unchanged may still change others.
        is_plain = bool(exact) and not self._conversion.output.has_transforms
        quick = self._convert_quickly(table, rows, source) if is_plain else []
        remaining: Sequence[int] = range(len(rows))
        if quick and quick[0] == exact[0]:
            # Most converters change no row. Then only mismatches need the exact conversion.
            remaining = list(self._match(quick, is_final=False))
        exact = self._convert(table, rows, remaining, source)
        converted = {wanted.index for wanted in exact}
        return Compared(self._match(exact, is_final=True), [index for index in remaining if index not in converted])

    def follow(self) -> Generator[int]:
        """Read on to the current end of the topic. After each batch, yield the number of its records."""
        ends = self.extent().ends
        for records in self._read(dict(self._positions), ends):
            truncated_ns = self._truncated_ns
            changes = self._changes(records)
            self._is_truncated_after_baseline |= self._truncated_ns > truncated_ns
            self._confirm(changes)
            self._settle(changes)
            self._positions.update((record.partition, record.offset + 1) for record in records)
            yield len(records)
        self._positions.update(ends)

    def defer(self, mismatches: Iterable[Mismatch]) -> None:
        """Keep mismatches until the records after the baseline have been read."""
        self.index.put_pending({mismatch.key: _encode(mismatch) for mismatch in mismatches})

    def mismatches(self) -> Iterator[Mismatch]:
        """Yield the deferred mismatches that remain, and the stale keys."""
        if not self._is_truncated_after_baseline:
            yield from (_decode_mismatch(entry) for _, entry in self.index.pending())
        stale = self.index.stale_keys(self._truncated_ns)
        yield from (Mismatch(key, "extra") for key in stale if not key.startswith(_NO_KEY))

    def stale_records(self) -> Generator[list[tuple[StoredRecord, Version]]]:
        """Read the last records of the stale keys again, in batches. The index has too little of them for a delete."""
        ranges = self.index.stale_ranges()
        starts = {partition: offsets.start for partition, offsets in ranges.items()}
        for records in self._read(starts, {partition: offsets.stop for partition, offsets in ranges.items()}):
            by_place = {(record.partition, record.offset): record for record in records}
            found = self.index.versions(folded_keys(self._keys(records)))
            stale = {
                (version.partition, version.offset): version
                for versions in found.values()
                for version in versions
                if version.row is not None and not version.is_confirmed
            }
            yield [(record, stale[place]) for place, record in by_place.items() if place in stale]

    def key_of(self, table: TableSchema, row: tuple[Row, Row], source: Row) -> bytes | None:
        """Return the key that a row would have in the topic, or None if the transforms keep the row from it."""
        try:
            record = self._conversion.snapshot_record(table, row, source)
        except NotComparableError:
            return None
        return record.key if record is not None and record.topic == self.baseline.topic else None

    def extent(self) -> TopicExtent:
        """Return the current offsets of the topic. One that had no record at the baseline need not exist."""
        extent = self._topics.extent(self.baseline.topic)
        if any(self.baseline.ends.values()) and (extent is None or extent.topic_id != self.baseline.topic_id):
            raise TopicReplacedError
        return extent or TopicExtent(topic_id="", starts={}, ends={})

    # The table

    def _convert(self, table: TableSchema, rows: Rows, indexes: Iterable[int], source: Row) -> list[_Wanted]:
        """Return what the topic should have for some of the rows, without those that the transforms drop."""
        assert self._values is not None
        wanted = []
        for index in indexes:
            record = self._conversion.snapshot_record(table, rows[index], source)
            if record is None:
                continue
            if record.topic != self.baseline.topic:
                topics = f"{self.baseline.topic} and {record.topic}"
                raise NotComparableError(f"a transform routes its rows by content, to {topics}")
            _, row, _ = self._values.shape.event_of(record.value)
            if row is not None:
                wanted.append(_Wanted(index, record.key, self._values.criterion.summary(row, record.schema)))
        return wanted

    def _convert_quickly(self, table: TableSchema, rows: Rows, source: Row) -> list[_Wanted]:
        assert self._values is not None
        first = self._conversion.snapshot_record(table, rows[0], source)
        schema: Hashable = first and first.schema
        summary = self._values.criterion.summary
        keys, values = self._conversion.untransformed(table, rows)
        return [_Wanted(index, keys[index], summary(value, schema)) for index, value in enumerate(values)]

    def _match(self, rows: Sequence[_Wanted], *, is_final: bool) -> dict[int, Mismatch]:
        """Return the mismatches. Confirm the keys of the other rows, and if ``is_final`` also theirs."""
        assert self._values is not None
        mismatch_of = self._values.criterion.mismatch
        found = self.index.versions(folded_keys([row.key for row in rows]))
        mismatches = {}
        confirmed: list[Version] = []
        for row in rows:
            versions = current = found.get(row.key, [])
            if self._truncated_ns:
                current = [version for version in versions if version.time_ns >= self._truncated_ns]
            if (mismatch := mismatch_of(row.key, row.summary, current)) is not None:
                mismatches[row.index] = mismatch
            if mismatch is None or is_final:
                confirmed += versions
        if any(version.is_confirmed for version in confirmed) or len({row.key for row in rows}) < len(rows):
            self.has_duplicates = True
        self.index.confirm(confirmed)
        return mismatches

    # The topic

    def _read(self, starts: Mapping[int, int], ends: Mapping[int, int]) -> Iterator[list[StoredRecord]]:
        with closing(self._topics.read(self.baseline.topic, starts, ends)) as batches:
            yield from batches

    def _keys(self, records: Sequence[StoredRecord]) -> Sequence[bytes]:
        read = self._conversion.keys.read
        keys = []
        for record in records:
            try:
                key, _ = read(record)
            except ValueError as error:
                self._record_unreadable(record, error)
                key = repr(record.key).encode()
            if key is None or key == b"null":
                key = b"%b%d-%d" % (_NO_KEY, record.partition, record.offset)
            keys.append(key)
        return canonical_keys(keys)

    def _changes(self, records: Sequence[StoredRecord]) -> list[Change]:
        """Return the changes of keys. Their times rise within a partition."""
        keys = self._keys(records)
        changes = []
        for record, key, folded in zip(records, keys, folded_keys(keys), strict=True):
            is_truncate, row, time_ns = self._event(record)
            partition = record.partition
            self.record_ends[partition] = record.offset + 1
            time_ns = max(time_ns or record.timestamp * 1_000_000, self._times_ns.get(partition, 0) + 1)
            self._times_ns[partition] = time_ns
            if is_truncate:
                self._truncated_ns = max(self._truncated_ns, time_ns)
            else:
                form = hash((partition, record.key, key))
                changes.append(Change(folded, form, key, partition, record.offset, time_ns, row))
        return changes

    def _event(self, record: StoredRecord) -> tuple[bool, bytes | None, int | None]:
        """Like ``Shape.event_of``, with the summary of the row."""
        if record.value is None:
            return False, None, None
        if self._values is not None:
            try:
                value, schema = self._conversion.values.read(record)
                is_truncate, row, time_ns = self._values.shape.event_of(value)
            except ValueError as error:
                self._record_unreadable(record, error)
            else:
                return is_truncate, None if row is None else self._values.criterion.summary(row, schema), time_ns
        return False, _UNKNOWN_ROW, None

    def _latest(self, changes: Sequence[Change]) -> Iterable[Change]:
        """Return the last change of each form of a key, with the earlier values in place of placeholders."""
        toast = None if self._values is None else self._values.criterion.toast
        if toast is None or not toast.occurs_in(b"".join([change.row or b"" for change in changes])):
            return {change.form: change for change in changes}.values()
        latest: dict[int, Change] = {}
        for change in changes:
            row = change.row
            if row is not None and toast.occurs_in(row):
                earlier = latest.get(change.form)
                row = toast.merged(self.index.row(change) if earlier is None else earlier.row, row)
            latest[change.form] = change._replace(row=row)
        return latest.values()

    def _confirm(self, changes: Sequence[Change]) -> None:
        found = self.index.versions(change.folded for change in changes)
        self.index.confirm(version for change in changes for version in found.get(change.key, ()))
        for change in changes:
            for version in found.get(change.key, ()):
                self.has_moved_keys |= version.partition != change.partition
                self.has_superseded_rows |= version.form != change.form and version.row is not None
        self.index.put((change._replace(row=None) for change in changes if change.key not in found), is_confirmed=True)

    def _settle(self, changes: Sequence[Change]) -> None:
        if not self.index.has_pending:
            return
        entries = self.index.take_pending([change.key for change in changes])
        if self._values is None or not self._values.criterion.toast.is_used:
            return
        remaining: dict[bytes, Mismatch | None] = {key: _decode_mismatch(entry) for key, entry in entries.items()}
        for change in changes:
            if (mismatch := remaining.get(change.key)) is not None:
                remaining[change.key] = remaining_after(mismatch, change.row, self._values.criterion.toast)
        self.defer(filter(None, remaining.values()))

    def _record_unreadable(self, record: StoredRecord, error: ValueError) -> None:
        if self.unreadable is None:
            place = f"partition {record.partition} of {record.topic}, at offset {record.offset}"
            self.unreadable = f"a record in {place}, is not one that the connector would write: {error}"
