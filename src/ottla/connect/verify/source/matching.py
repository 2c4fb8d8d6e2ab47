"""Decides which keys of a table differ from its topic. Keys and rows are JSON.

The table is read while it changes. The *settled* events of the topic are those from before the first row was read. The
*window* has the events after them, up to where the connector had passed the last read. So whichever version of a row
was read, a correct topic has had that version: at the end of the settled events, or after an event of the window.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.unchanged import Placeholders, fill_unchanged
from ottla.connect.verify.reports import Kind
from ottla.formats.values.json_numbers import decode_json, encode_json

Event = tuple[bytes, bytes | None, int]
"""A key, its row or None if it is deleted, and a stamp that orders the events of all partitions."""


class Mismatch(Struct, frozen=True):
    """A key whose row in the table is not one that the topic has had."""

    key: bytes
    kind: Kind
    columns: tuple[str, ...] = ()
    lacks_history: bool = False
    """An event from before the topic's first could explain it."""


class Toast:
    """Fills in the unchanged values of a row in JSON."""

    def __init__(self, placeholder: str) -> None:
        self._placeholders = Placeholders(placeholder)
        forms = {encode_json(form) for form in self._placeholders.forms(DataType("any"))}
        texts = {form.strip(b'["]') for form in forms}
        self._markers = [text for text in texts if not any(other in text for other in texts - {text})]

    def occurs_in(self, data: bytes) -> bool:
        """Return False if JSON has no placeholder, without decoding it."""
        return any(marker in data for marker in self._markers)

    def unchanged_fields(self, row: Mapping[str, Any]) -> list[str]:
        return self._placeholders.unchanged_fields(row, None)

    def merged(self, earlier: bytes, later: bytes) -> bytes:
        """Return the later row with the earlier row's value for each placeholder."""
        if not self.occurs_in(later):
            return later
        row = decode_json(later)
        # A column that the earlier row lacks keeps its placeholder.
        known = decode_json(earlier)
        unchanged = {name: row[name] for name in self.unchanged_fields(row)}
        return encode_json(fill_unchanged(unchanged | known, self._placeholders.mark(row, None)))


class TopicState:
    """The latest row of each key, as a consumer of the topic would have it. ``toast`` None means no placeholders."""

    def __init__(self, toast: Toast | None, truncated_at: int) -> None:
        self.rows: dict[bytes, bytes | None] = {}
        self._stamps: dict[bytes, int] = {}
        self._toast = toast
        self._truncated_at = truncated_at

    def apply(self, events: Iterable[Event]) -> None:
        rows = self.rows
        stamps = self._stamps
        toast = self._toast
        truncated_at = self._truncated_at
        for key, row, stamp in events:
            if stamp >= stamps.get(key, truncated_at):
                stamps[key] = stamp
                if toast is not None and row is not None and (earlier := rows.get(key)) is not None:
                    rows[key] = toast.merged(earlier, row)
                else:
                    rows[key] = row
            elif toast is not None and row is not None and (later := rows.get(key)) is not None:
                # The key has moved to another partition, which was read first.
                rows[key] = toast.merged(row, later)

    def mismatches(
        self, table: Mapping[bytes, bytes | None], window: Iterable[Sequence[Event]], *, is_truncated_in_window: bool
    ) -> Iterator[Mismatch]:
        """Yield the keys that differ now and after each event of the window, which is applied."""
        rows = self.rows
        if rows == table:
            return
        keys = [key for key, row in table.items() if rows.get(key) != row]
        if not is_truncated_in_window:
            keys += [key for key, row in rows.items() if row is not None and key not in table]
        found = {key: mismatch for key in keys if (mismatch := self._mismatch(key, table.get(key))) is not None}
        for events in window:
            for event in events:
                key = event[0]
                if key in found:
                    self.apply([event])
                    if self._mismatch(key, table.get(key)) is None:
                        del found[key]
        yield from found.values()

    def _mismatch(self, key: bytes, wanted: bytes | None) -> Mismatch | None:
        actual = self.rows.get(key)
        if actual == wanted:
            return None
        if wanted is None:
            return Mismatch(key, "extra")
        if actual is None:
            return Mismatch(key, "missing", lacks_history=key not in self.rows)
        row = decode_json(actual)
        # An event from before a column was added stands for NULL in it. Dropped columns do not count.
        columns = tuple(name for name, value in decode_json(wanted).items() if row.get(name) != value)
        if not columns:
            return None
        unchanged = () if self._toast is None else self._toast.unchanged_fields(row)
        return Mismatch(key, "different", columns, lacks_history=set(columns) <= set(unchanged))
