"""When a row of a table counts as equal to its key's records in the topic. Keys and rows are JSON.

| criterion | asked by | equal if |
|---|---|---|
| ``SameRecord`` | a backfill | the connector would write the key's last record again, with the same schema |
| ``SameValues`` | `verify` | a consumer of the topic has the row's values |

Rows with different values never have the same record, so a backfill repairs whatever `verify` finds.
"""

from collections.abc import Hashable, Mapping, Sequence
from operator import attrgetter
from typing import Any, Literal, NamedTuple, Protocol

from msgspec import Struct

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.unchanged import Placeholders, fill_unchanged
from ottla.formats.values.json_numbers import decode_json, encode_json


class Version(NamedTuple):
    """The last record of one form of a key. A key has a form for each partition and schema that it was written with."""

    id: int
    key: bytes
    partition: int
    offset: int
    time_ns: int
    """It orders the records of all partitions."""
    row: bytes | None
    """The result of ``Criterion.summary``, or None for a delete."""
    is_confirmed: bool
    """Whether the table has the key, or the topic has a later record of it."""
    form: int = 0
    """As in ``index.Change``."""


class Mismatch(Struct, frozen=True, array_like=True):
    """A key for which the topic differs from the table."""

    key: bytes
    kind: Literal["missing", "extra", "different"]
    columns: tuple[str, ...] = ()
    lacks_history: bool = False
    """An event from before the topic's first could explain it."""


class Toast:
    """Fills in the unchanged values of a row in JSON. An empty placeholder means that the log has all values."""

    def __init__(self, placeholder: str) -> None:
        self._placeholders = Placeholders(placeholder)
        forms = {encode_json(form) for form in self._placeholders.forms(DataType("any"))}
        texts = {form.strip(b'["]') for form in forms}
        self._markers = [text for text in texts if not any(other in text for other in texts - {text})]
        self.is_used = bool(self._markers)

    def occurs_in(self, data: bytes) -> bool:
        """Return False if JSON has no placeholder, without decoding it."""
        return any(marker in data for marker in self._markers)

    def unchanged_fields(self, row: Mapping[str, Any]) -> list[str]:
        return self._placeholders.unchanged_fields(row, None)

    def merged(self, earlier: bytes | None, later: bytes | None) -> bytes | None:
        """Return the later row with the earlier row's value for each placeholder."""
        if earlier is None or later is None or not self.occurs_in(later):
            return later
        row = decode_json(later)
        # A column that the earlier row lacks keeps its placeholder.
        known = decode_json(earlier)
        unchanged = {name: row[name] for name in self.unchanged_fields(row)}
        return encode_json(fill_unchanged(unchanged | known, self._placeholders.mark(row, None)))


class Criterion(Protocol):
    toast: Toast
    """The placeholders that stand for earlier values in summaries."""

    def summary(self, row: bytes, schema: Hashable) -> bytes:
        """Return as much of a row as ``mismatch`` needs."""
        ...

    def mismatch(self, key: bytes, wanted: bytes, versions: Sequence[Version]) -> Mismatch | None:
        """Compare the summary of a table's row with its key's versions since the last truncate event."""
        ...


class SameRecord:
    """Implements ``Criterion``. It is strict, because a row that is emitted needlessly does no harm.

    A sink keeps its old value for a column that a record lacks, and only learns of a new type from a record. After
    compaction, nothing precedes a placeholder. Of a key's records in several partitions, a sink may apply any last.
    """

    toast = Toast("")

    def summary(self, row: bytes, schema: Hashable) -> bytes:
        return hash((row, schema)).to_bytes(8, signed=True)

    def mismatch(self, key: bytes, wanted: bytes, versions: Sequence[Version]) -> Mismatch | None:
        if all(version.row is None for version in versions):
            return Mismatch(key, "missing")
        if any(version.row != wanted for version in versions):
            return Mismatch(key, "different")
        return None


class SameValues:
    """Implements ``Criterion``."""

    def __init__(self, placeholder: str) -> None:
        self.toast = Toast(placeholder)

    def summary(self, row: bytes, schema: Hashable) -> bytes:
        del schema
        return row

    def mismatch(self, key: bytes, wanted: bytes, versions: Sequence[Version]) -> Mismatch | None:
        if len(versions) == 1 and versions[0].row == wanted:
            return None
        actual = None
        for version in sorted(versions, key=attrgetter("time_ns")):
            actual = self.toast.merged(actual, version.row)
        if actual is None:
            return Mismatch(key, "missing", lacks_history=not versions)
        row = decode_json(actual)
        # An event from before a column was added stands for NULL in it. Dropped columns do not count.
        columns = tuple(name for name, value in decode_json(wanted).items() if row.get(name) != value)
        if not columns:
            return None
        lacks_history = set(columns) <= set(self.toast.unchanged_fields(row))
        return Mismatch(key, "different", columns, lacks_history)


def remaining_after(mismatch: Mismatch, row: bytes | None, toast: Toast) -> Mismatch | None:
    """Return what a later record of its key leaves of a mismatch: only the columns for which it has a placeholder.

    The table is read while it changes, so a row may be newer than the topic was. The record of that change follows.
    """
    if row is None or not toast.occurs_in(row):
        return None
    unchanged = toast.unchanged_fields(decode_json(row))
    columns = tuple(name for name in unchanged if mismatch.kind == "missing" or name in mismatch.columns)
    return Mismatch(mismatch.key, "different", columns, mismatch.lacks_history) if columns else None
