"""The comparison of one table with its copy, in rounds, while both are being written.

A first look needs no wait: most tables are equal, or differ in few buckets. A round then notes the end of the topic,
reads the source, waits until the copy has all changes so far, and reads the copy. A key without an event since that
offset must be equal. One with events may have any of their rows. The first round only finds suspects: the connector
takes a moment to notice DDL, and the events of a running snapshot would excuse every key.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from hashlib import blake2b
from typing import Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.connectors.databases.model import Column, find_column
from ottla.connect.verify.control import CannotTell, Control
from ottla.connect.verify.copy.differences import Differences, Mismatch, Values
from ottla.connect.verify.copy.queries import Selection, has_same_buckets
from ottla.connect.verify.copy.sides import DatabaseSide, Side
from ottla.connect.verify.copy.values import Canonical, canonical_of
from ottla.connect.verify.findings import Findings
from ottla.connect.verify.reports import Progress

Event = tuple[Mapping[str, Any] | None, Mapping[str, Any] | None]
"""The row before a change and after it, by field, as far as they are known."""

_VALUE_LENGTH_MAX: Final = 200
"""A longer text is replaced by its hash."""
_CHANGING: Final = "they were changing at each check"


class Pair(Struct, frozen=True, kw_only=True):
    """Where a table and its copy are."""

    name: str
    topic: str
    source: Sequence[str]
    copy: Sequence[str]
    """The parts of their names."""
    field_of: Callable[[str], str | None]
    """Returns the field of a source's column, or None if the connector leaves it out."""
    column_of: Callable[[str], str]
    """Returns the name of a field's column in the copy."""


class TableCheck:
    """Its methods raise ``CannotTell``."""

    def __init__(self, pair: Pair, source: DatabaseSide, copy: Side, control: Control) -> None:
        self.pair = pair
        self.findings = Findings(control.request.limit)
        self.is_settled = False
        self._source = source
        self._copy = copy
        self._control = control
        self._shape = _Shape(pair, source, copy)
        self._differences = Differences()
        self._buckets: set[int] | None = None
        """Those with a suspect. None stands for all rows."""
        self._has_suspects = False
        self._rows = 0

    @property
    def has_key(self) -> bool:
        return self._shape.has_key

    def look(self) -> None:
        """Settle the table if both sides are equal at once."""
        self._control.progress = Progress(f"comparing {self.pair.name}")
        with suppress(CannotTell):  # Reading the rows may work, or says why not.
            self._compare_checksums()
        if self._buckets is not None:
            self.is_settled = not self._buckets
        else:
            self.read_source()
            self.is_settled = not self.read_copy()
        self.findings = self._new_findings()

    def read_source(self) -> None:
        """Begin a round."""
        earlier = self._shape
        self._shape = shape = _Shape(self.pair, self._source, self._copy)
        if (shape.source, shape.has_same_buckets) != (earlier.source, earlier.has_same_buckets):
            self._buckets = None
            self._has_suspects = False
        self._differences.clear()
        count = self._load("source", self._source, shape.source)
        if self._buckets is None:
            self._rows = count

    def read_copy(self) -> bool:
        """Return True if any key differs."""
        # The sink may have created or altered the table since the start of the round.
        if (selection := self._shape.select_copy()) is not None:
            self._load("copy", self._copy, selection)
        return self._differences.find()

    def conclude(self, events: Iterable[Event]) -> None:
        """End a round, given the table's events since its start."""
        self._differences.add_versions(version for event in events for version in self._shape.versions(event))
        self.findings = self._new_findings()
        buckets = self._differences.keep_suspects(self._judge())
        self._buckets = None if self._buckets is None else buckets
        self._has_suspects = True
        self.is_settled = not self.findings.unverified_keys

    def close(self) -> None:
        self._differences.close()

    def _compare_checksums(self) -> None:
        shape = self._shape
        if shape.copy is None or not shape.has_same_buckets:
            return
        with ThreadPoolExecutor(1) as pool:  # The two databases work at the same time.
            pending = pool.submit(self._copy.checksums, shape.copy)
            original = self._source.checksums(shape.source)
            copied = pending.result()
        self._rows = sum(count for count, _ in original.values())
        self._buckets = {bucket for bucket, _ in original.items() ^ copied.items()}

    def _load(self, name: Literal["source", "copy"], side: Side, selection: Selection) -> int:
        count = 0
        with closing(side.rows(selection, self._buckets)) as batches:
            for batch in batches:
                self._differences.add(name, ((row[0], *self._shape.canonical(row[1:])) for row in batch))
                count += len(batch)
                self._control.progress = Progress(f"reading {self.pair.name} in the {name}", count)
        return count

    def _new_findings(self) -> Findings:
        findings = Findings(self._control.request.limit)
        findings.rows = self._rows
        findings.unverified_columns = [
            f"the column {name} has spatial values, which the copy stores in another form"
            for name in self._shape.incomparable
            if self._rows
        ]
        return findings

    def _judge(self) -> Iterator[Values]:
        """Add the mismatches to the findings, and yield the keys that are still suspects."""
        for mismatch in self._differences.mismatches():
            if self._has_suspects and (not mismatch.was_suspect or mismatch.is_explained()):
                continue
            if self._has_suspects and not mismatch.versions:
                self._report(mismatch)
            else:
                self.findings.unverified_keys[_CHANGING] += 1
            yield mismatch.key

    def _report(self, mismatch: Mismatch) -> None:
        key = self._shape.shown(mismatch.key)
        for _ in range(abs(mismatch.surplus)):
            self.findings.add(key, "extra" if mismatch.surplus > 0 else "missing")
        if mismatch.source and mismatch.copy:
            names = (self._shape.columns[position].name for position in mismatch.differing_positions())
            self.findings.add(key, "different", tuple(names))


class _Shape:
    """The columns that are compared. Those that only the copy has, such as dropped ones, are not."""

    def __init__(self, pair: Pair, source: DatabaseSide, copy: Side) -> None:
        self._is_all_postgres = source.dialect == copy.dialect == "postgres"
        self._pair = pair
        self._copy_side = copy
        described = source.columns(pair.source)
        if not described:
            raise CannotTell("it was dropped or renamed during the verification")
        self._copied = copy.columns(pair.copy)
        captured = [column for column in described if pair.field_of(column.name) is not None]
        self.incomparable = [column.name for column in captured if not self._is_comparable(column, source)]
        self.columns = [column for column in captured if column.name not in self.incomparable]
        names = [column.name for column in self.columns]
        key = source.key(pair.source, self.columns)
        self.has_key = bool(key)
        self.source = Selection(
            dialect=source.dialect,
            table=source.name_of(pair.source),
            columns=self.columns,
            key=[names.index(name) for name in key or names],
            padded=[position for position, column in enumerate(self.columns) if _is_padded(column)],
            verbatim=[position for position, column in enumerate(self.columns) if self._is_verbatim(column)],
            has_integer_key=[column.family for column in self.columns if column.name in key] == ["integer"],
            is_all_postgres=self._is_all_postgres,
        )
        self.copy = self.select_copy()
        self.has_same_buckets = self.copy is not None and has_same_buckets(self.source, self.copy)
        self._fields = [pair.field_of(name) for name in names]
        self._canonicals = [self._canonical_of(column) for column in self.columns]

    def select_copy(self) -> Selection | None:
        """Return the copy's columns as they are now, or None if it has no table, as for one that never had a row."""
        self._copied = self._copy_side.columns(self._pair.copy)
        if not self._copied:
            return None
        columns = [self._copy_of(column) for column in self.columns]
        padded = [position for position in self.source.padded if (own := columns[position]) and own.family == "text"]
        table = self._copy_side.name_of(self._pair.copy)
        return replace(self.source, dialect=self._copy_side.dialect, table=table, columns=columns, padded=padded)

    def canonical(self, row: Sequence[Any]) -> tuple[Values, Values]:
        """Return the key and the values of either side's row."""
        texts = [None if value is None else text(value) for text, value in zip(self._canonicals, row, strict=True)]
        values = [_hashed(text) if text and len(text) > _VALUE_LENGTH_MAX else text for text in texts]
        return [values[position] for position in self.source.key], values

    def versions(self, event: Event) -> Iterator[tuple[Values, Values | None]]:
        """Yield the keys that an event has changed, each with its row afterwards."""
        before, after = (row and self.canonical([row.get(field or "") for field in self._fields]) for row in event)
        if after:
            yield after
        if before and not (after and after[0] == before[0]):
            yield before[0], None

    def shown(self, key: Values) -> dict[str, Any]:
        shown: dict[str, Any] = {}
        for position, text in zip(self.source.key, key, strict=True):
            column = self.columns[position]
            is_integer = column.family == "integer" and text is not None and text.removeprefix("-").isdecimal()
            shown[column.name] = int(text or 0) if is_integer else text
        return shown

    def _copy_of(self, column: Column) -> Column | None:
        return find_column(self._copied, self._pair.column_of(self._pair.field_of(column.name) or ""))

    def _is_comparable(self, column: Column, source: Side) -> bool:
        copied = self._copy_of(column)
        if column.family != "geometry" or copied is None:
            return True
        if source.dialect == "postgres" and column.type not in ("point", "geometry", "geography"):
            return copied.type in (column.type, "text", "longtext", "string")
        is_same_type = copied.type == column.type or (source.dialect == "mysql" and copied.family == "geometry")
        return is_same_type and source.dialect == self._copy_side.dialect

    def _is_verbatim(self, column: Column) -> bool:
        """Return True if both sides have PostgreSQL's `json`, which keeps white space and the order of keys."""
        copied = self._copy_of(column)
        types = (column.type, copied and copied.type)
        return self._is_all_postgres and types == ("json", "json") and not column.is_array

    def _canonical_of(self, column: Column) -> Canonical:
        copied = self._copy_of(column)
        if self._is_verbatim(column):
            return str
        # MariaDB describes a JSON column as text.
        return canonical_of(
            column, is_json=column.type == "longtext" and copied is not None and copied.family == "json"
        )


def _is_padded(column: Column) -> bool:
    return column.type == "bpchar" and not column.is_array


def _hashed(text: str) -> str:
    return f"{text[:20]}...{blake2b(text.encode(errors='surrogatepass'), digest_size=16).hexdigest()}"
