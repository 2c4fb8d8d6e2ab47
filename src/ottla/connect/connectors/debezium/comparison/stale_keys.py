"""Deletes the keys that a comparison has found in a topic and not in its table.

The topic is read while the log is streamed. Only for the deletes the stream waits, until every record is committed and
has been read back. No insert can then come between finding a key stale and deleting it.

A row from a time when the table had no key stands for the key that it would have now. Sinks that write by the record
key have skipped it, but one that takes the key from the row's columns has it.
"""

import pickle
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing
from enum import Enum, auto
from typing import Final

from msgspec import Struct

from ottla.client import KafkaError
from ottla.connect.api import DataType
from ottla.connect.api.output import SourceOutput, StoredRecord
from ottla.connect.api.records import StoredKey
from ottla.connect.connectors.changes.events import read_event
from ottla.connect.connectors.debezium.comparison.comparison import Comparison
from ottla.connect.connectors.debezium.comparison.destination import (
    Destination,
    Probe,
    key_columns,
    key_value,
    owner_of,
)
from ottla.connect.connectors.debezium.comparison.keys import folded_keys, have_same_value
from ottla.connect.connectors.debezium.comparison.rules import Version
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, MovedKeys
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.formats.types.debezium import TIME
from ottla.operations.changes.policy import LASTING_TOMBSTONES_MS
from ottla.runtime.logging import get_logger

HOLD_SECONDS: Final = 1.0
"""How long the stream waits for the rest of the topic, and then for deletes, before it gets another turn."""
_log = get_logger(__name__)


class Turn(Enum):
    """What a backfill allows or needs before it goes on."""

    SHARE = auto()
    """The log may be streamed."""
    WAIT = auto()
    """Like SHARE, and there is nothing to do until the rows have been read."""
    HOLD = auto()
    """The poll may end, but no other record may be added."""
    FLUSH = auto()
    """Like HOLD, and all records must be committed."""


class _Delete(Struct, frozen=True):
    """What the delete of one form of a key needs."""

    key: bytes
    """As in the index."""
    stored: StoredKey | None
    """None if the record has no key."""
    columns: Row
    is_ambiguous: bool
    """Whether it may be the key of a live row in another notation."""


class StaleKeys:
    """The last step of a backfill. ``run`` raises what the comparison raises."""

    def __init__(
        self,
        output: SourceOutput,
        events: Events,
        backfill: Backfill,
        comparison: Comparison,
        *,
        probe: Probe,
        destination: Destination,
    ) -> None:
        self.deleted = 0
        self.has_unknown = False
        """Whether the topic has old rows that cannot be decoded, or may be another table's."""
        self.is_withheld = False
        """Whether keys remain because the backfill may have left out rows."""
        self.moved_keys: MovedKeys | None = None
        """It is set if a key has records in two partitions, between which there is no order."""
        self.tombstones_refusal: str | None = None
        """Why the topic's tombstones still expire although rows would then return."""
        self._has_moved_keys = False
        self._output = output
        self._events = events
        self._backfill = backfill
        self._comparison = comparison
        self._index = comparison.index
        self._probe = probe
        self._destination = destination

    def run(self) -> Iterator[Turn]:
        comparison = self._comparison
        yield Turn.FLUSH
        for _ in comparison.follow():
            yield Turn.SHARE
        self._has_moved_keys = comparison.has_moved_keys
        # In a shared topic, the other form may be another table's key.
        if comparison.has_superseded_rows and not self._destination.is_shared:
            self._keep_tombstones(comparison.baseline.topic)
        for records in comparison.stale_records():
            deletes = self._deletes_of(records)
            # All forms of a key are deleted at once, because the first delete confirms the key.
            entries = self._index.take_pending([delete.key for delete in deletes])
            for delete in deletes:
                forms = {form.stored: form for form in (*_load(entries.get(delete.key)), delete)}
                entries[delete.key] = pickle.dumps(list(forms.values()))
            self._index.put_pending(entries)
            yield Turn.SHARE
        while self._index.has_pending and not self.is_withheld:
            for _ in comparison.follow():
                yield Turn.SHARE
            yield from self._delete_some()
            yield Turn.SHARE
        if self._has_moved_keys:
            yield Turn.FLUSH
            for _ in comparison.follow():
                yield Turn.SHARE
            self.moved_keys = MovedKeys(comparison.baseline.topic, comparison.record_ends)

    def _keep_tombstones(self, topic: str) -> None:
        """Compaction never removes a row under a key's earlier bytes or partition, so only a tombstone hides it."""
        topics = self._output.topics
        retention_ms = topics.tombstone_retention_ms(topic)
        if retention_ms is None or retention_ms >= LASTING_TOMBSTONES_MS:
            return
        _log.warning("keeping a topic's tombstones for ever, because its keys have moved", topic=topic)
        try:
            topics.keep_tombstones(topic, LASTING_TOMBSTONES_MS)
        except KafkaError as error:
            if error.retriable:
                raise
            self.tombstones_refusal = str(error)

    def _delete_some(self) -> Iterator[Turn]:
        yield Turn.FLUSH
        deadline = time.monotonic() + HOLD_SECONDS
        with closing(self._comparison.follow()) as batches:
            for count in batches:
                if not count and time.monotonic() > deadline:
                    return  # Another producer's open transaction hides the end of the topic.
                yield Turn.HOLD
        if self._backfill.omission is not None:
            self.is_withheld = self._index.has_pending
            return
        deadline = time.monotonic() + HOLD_SECONDS
        # With its tombstone, a delete is two records.
        while keys := [key for key, _ in self._index.pending(max(self._events.options.batch_size // 2, 1))]:
            self._emit(keys, self._index.take_pending(keys))
            yield Turn.HOLD
            if time.monotonic() > deadline:
                return

    def _emit(self, keys: list[bytes], entries: Mapping[bytes, bytes]) -> None:
        schema = self._probe.schema
        folded = folded_keys(keys)
        found = self._index.versions(folded)
        live = [key for key, versions in found.items() if versions[0].is_confirmed]
        similar: dict[str, list[bytes]] = {}
        for text, key in zip(folded_keys(live), live, strict=True):
            similar.setdefault(text, []).append(key)
        for key, text in zip(keys, folded, strict=True):
            has_live_value = any(have_same_value(key, other) for other in similar.get(text, ()))
            for delete in _load(entries[key]):
                event_key, before = _key_and_row(schema, delete.columns)
                self._events.delete_stale(schema, event_key, before, self._probe.source, delete.stored)
                if delete.is_ambiguous or text in similar:
                    self._backfill.reads_again = True
                # The live row may be in another partition, and then does not follow the delete. But 'A' is another row
                # than 'a', which a sink must keep apart in any case: the application can exchange them at any time.
                if (delete.is_ambiguous or has_live_value) and len(self._comparison.baseline.ends) > 1:
                    self._has_moved_keys = True
            self.deleted += 1

    def _deletes_of(self, records: Iterable[tuple[StoredRecord, Version]]) -> list[_Delete]:
        deletes = [delete for record, version in records if (delete := self._delete_of(record, version.key))]
        # A key that has records of its own is live, has been deleted, or gets its delete from them.
        known = self._index.versions(folded_keys([delete.key for delete in deletes if delete.stored is None]))
        return [delete for delete in deletes if delete.stored is not None or delete.key not in known]

    def _delete_of(self, stored: StoredRecord, indexed_key: bytes) -> _Delete | None:
        """Return None unless a record is certainly a row of the table."""
        try:
            record = self._output.decode(stored)
            event = read_event(record)
        except ValueError:  # It was written with another converter, or by another program.
            self.has_unknown = True
            return None
        if event is None or event.operation in ("delete", "truncate"):
            return None
        owner = owner_of(record, event.source, self._probe, self._destination)
        if owner != "table":
            self.has_unknown |= owner == "unknown"
            return None
        schema = self._probe.schema
        assert schema.key_schema is not None
        key = key_value(record.key)
        columns = key_columns(schema, key, event.row)
        for name in self._times_in_other_units(record.key_schema):
            columns.pop(name, None)
        lacks_columns = any(field.name not in columns for field in schema.key_schema.fields)
        if stored.key is None:
            # A sink that has copied the table without a key builds it anew from the records that have one.
            return None if lacks_columns or self._events.options.copies_keyless else self._delete_of_keyless(columns)
        has_other_fields = (frozenset(key) if isinstance(key, dict) else None) != self._destination.key_fields
        is_ambiguous = has_other_fields or lacks_columns or self._has_other_types(record.key_schema)
        return _Delete(indexed_key, StoredKey(stored.partition, stored.key), columns, is_ambiguous)

    def _delete_of_keyless(self, columns: Row) -> _Delete | None:
        schema = self._probe.schema
        key = self._comparison.key_of(schema, _key_and_row(schema, columns), self._probe.source)
        if key is None:
            self.has_unknown = True
            return None
        return _Delete(key, None, columns, is_ambiguous=False)

    def _has_other_types(self, key_schema: DataType | None) -> bool:
        """Return True if a live key may be this one in another notation, as microseconds are to milliseconds."""
        current = self._destination.key_schema
        return key_schema is not None and current is not None and _notations(key_schema) != _notations(current)

    def _times_in_other_units(self, key_schema: DataType | None) -> list[str]:
        """Return the fields of a key whose numbers would be other times, or none, in the current schema."""
        current = self._destination.key_schema
        if key_schema is None or current is None:
            return []
        notations = _notations(current)
        times = {name: notation for name, notation in _notations(key_schema).items() if notation.startswith(TIME)}
        return [name for name, notation in times.items() if notations.get(name, notation) != notation]


def _key_and_row(schema: TableSchema, columns: Row) -> tuple[Row, Row]:
    """Return a key and a row that are blank except for some columns."""
    blank_key, blank_row = schema.blank()
    assert blank_key is not None
    key = {name: columns.get(name, blank) for name, blank in blank_key.items()}
    return key, {name: columns.get(name, blank) for name, blank in blank_row.items()}


def _load(entry: bytes | None) -> list[_Delete]:
    return [] if entry is None else pickle.loads(entry)  # noqa: S301 - only this process writes to the index


def _notations(key_schema: DataType) -> dict[str, str]:
    """Return how each part of a key is written. Integers of all widths are the same."""
    parts = {field.name: field.type for field in key_schema.fields} or {"": key_schema}
    return {name: part.name or ("int" if part.kind.startswith("int") else part.kind) for name, part in parts.items()}
