"""What a topic is a copy of, and whether the table that has its name now is still that.

A fingerprint consists of OIDs, column numbers and the versions (`xmin`) of catalog rows, so a change that was undone
still shows. What leaves no trace in the catalogs, such as a rename and its reversal, matters only if rows changed in
between, and then the stream shows it: the ``with_`` methods add that to the fingerprint.

Any difference makes a table suspect, unless a rule here knows it to be harmless. A missing rule costs a comparison.

Fingerprints are stored in offsets, as JSON. A new field needs a default. An offset without a fingerprint adopts the
current one.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, Protocol, Self

import msgspec
from msgspec import Struct
from msgspec.structs import replace

_TEXT_TYPES: Final = frozenset((25, 1043))
"""The OIDs of `text` and `varchar`, whose values are the same."""
_ANY_VERSION: Final = 0
_LAYOUTS_MAX: Final = 20


class Column(Struct, frozen=True, array_like=True):
    """A column that is in the events."""

    number: int
    name: str
    type_oid: int
    collation: int = 0
    modifier: int = -1
    notation: str = ""
    """How events write its values. In older offsets, only key columns have this and the modifier."""


class Part(Struct, frozen=True, array_like=True):
    """The table itself, or a partition at any level below it."""

    storage: int
    """Its `relfilenode`, which is 0 if it is partitioned."""
    attachment: int
    """The version of its row in `pg_inherits`, which is 0 for the table itself."""
    membership: str = ""
    """The rows through which a partition is in publications that the table is not in."""


class Fingerprint(Struct, frozen=True, kw_only=True, omit_defaults=True):
    oid: int
    membership: str = ""
    """The catalog rows through which the table is published. It is empty if no change is streamed under this name."""
    columns: tuple[Column, ...] = ()
    last_column: int = 0
    """The highest column number, including dropped and excluded columns."""
    key: tuple[str, ...] = ()
    key_constraint: int = 0
    """The OID of the primary key, or else of the oldest unique index."""
    has_full_identity: bool = False
    """Whether rows can be deleted while the table has no key."""
    has_former_key: bool = False
    """The table has no key, and the events keep the one that the topic had. It may not be unique."""
    logs_key: bool = True
    """Whether the replica identity has the columns of the event key."""
    parts: dict[int, Part] = {}
    labels: dict[int, dict[str, int]] = {}
    """The version of each enum label, by the column's type."""
    composites: dict[int, tuple[int, int]] = {}
    """For each composite type within a column: its highest attribute number, and how many attributes it has."""
    horizon: int = 0
    """Every transaction with a lower ID had ended when the table was like this."""

    retired: tuple[str, ...] = ()
    """The names of earlier columns, whose values a sink may still have."""
    blank: tuple[str, ...] = ()
    """The columns that were added after the last snapshot, and that the topic's older rows therefore lack."""
    is_new: bool = False
    """Only the stream has shown the table so far."""
    layouts: tuple[tuple[str, ...], ...] = ()
    """Other lists of columns that events have had since."""
    other_parts: tuple[int, ...] = ()
    """Other partitions that events have come from since."""
    suspicion: str = ""
    """Why the topic needs a backfill, whatever the catalogs say."""

    @classmethod
    def decode(cls, text: str) -> Self:
        return msgspec.json.decode(text, type=cls)

    def encode(self) -> str:
        return msgspec.json.encode(self).decode()

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(column.name for column in self.columns)

    def lacks_columns_of(self, current: "Fingerprint") -> bool:
        """Return True if a table with a key has a column now that none of the topic's events has had."""
        shown = set(self.names).union(*self.layouts)
        return bool(shown and current.key and not shown.issuperset(current.names))

    def with_suspicion(self, reason: str) -> Self:
        return self if self.suspicion else replace(self, suspicion=reason)

    def with_events(self, oid: int, layout: tuple[str, ...], key: tuple[str, ...]) -> Self:
        """Add that the topic got events from the table with this OID, with these columns and this key."""
        if oid != self.oid:
            return self.with_suspicion("another table had its name")
        if key != self.key:
            return self.with_suspicion("its key has changed")
        if layout == self.names or layout in self.layouts:
            return self
        if len(self.layouts) == _LAYOUTS_MAX:
            return self.with_suspicion("its columns have changed many times")
        return replace(self, layouts=(*self.layouts, layout))

    def with_full_identity(self) -> Self:
        return self if self.has_full_identity else replace(self, has_full_identity=True)

    def with_partition(self, oid: int) -> Self:
        if oid in self.parts or oid in self.other_parts:
            return self
        return replace(self, other_parts=(*self.other_parts, oid))

    def with_label(self, type_oid: int, label: str) -> Self:
        labels = self.labels.get(type_oid, {})
        if label in labels:
            return self
        return replace(self, labels=self.labels | {type_oid: labels | {label: _ANY_VERSION}})

    def succeeding(self, earlier: "Fingerprint", *, is_read: bool) -> Self:
        """Return this fingerprint from the catalogs, with what must be remembered of the one that it replaces.

        ``is_read`` says that the table gets a snapshot now.
        """
        names = set(earlier.retired).union(earlier.names, *earlier.layouts)
        retired = tuple(sorted(names.difference(self.names)))
        if is_read:
            return replace(self, retired=retired)
        with_values = set(earlier.names).difference(earlier.blank)
        if earlier.is_new:
            with_values = set(self.names).intersection(*earlier.layouts)
        return replace(self, retired=retired, blank=tuple(name for name in self.names if name not in with_values))


class InspectedTable(Struct, frozen=True, kw_only=True):
    """A captured table as the catalogs have it."""

    fingerprint: Fingerprint
    filled_columns: frozenset[str] = frozenset()
    """The columns that were added with a constant default, which gave existing rows a value without a rewrite."""
    defaulted_columns: frozenset[str] = frozenset()
    last_dropped_column: int = 0
    born_attached: frozenset[int] = frozenset()
    """The partitions that were created as partitions, and so never had a row that was not the table's."""
    storage_writers: dict[int, int] = {}
    """For each part, the last transaction that changed its row in `pg_class` without changing a column."""
    is_born_published: bool = False
    """Whether it has been published under this name ever since it was created."""
    has_original_name: bool = True
    is_shadowed: bool = False
    """Whether its rows are streamed under the name of a captured partition or partitioned table."""
    problems: tuple[str, ...] = ()


class Rows(Protocol):
    """What only the rows of a part can tell."""

    def is_empty(self, oid: int) -> bool: ...

    def is_rewritten(self, oid: int) -> bool:
        """Return False if the part's new storage is known to have the rows that the topic has."""
        ...


class Difference(Struct, frozen=True):
    """Why rows may have changed without events."""

    reason: str
    keeps_keys: bool = False
    """Only values have changed, so the topic has no key that the table has not."""


def difference(stored: Fingerprint, table: InspectedTable, rows: Rows) -> Difference | None:
    """Return why rows may have changed without events, or None if they have not. It ignores ``stored.suspicion``."""
    current = table.fingerprint
    if stored.is_new:
        if not table.is_born_published:
            return Difference("it was not captured from its creation on")
        # A table's first storage is named after its OID.
        first = Part(current.oid if current.parts[current.oid].storage else 0, 0)
        stored = replace(stored, membership=current.membership, parts={current.oid: first})
    for field in Fingerprint.__struct_fields__:
        is_harmless = _HARMLESS.get(field)
        if getattr(stored, field) != getattr(current, field) and not (is_harmless and is_harmless(stored, current)):
            return Difference(_REASONS.get(field, "its definition has changed"))
    if not all(_is_between(layout, stored, current) for layout in stored.layouts):
        return Difference("a column had another name")
    columns = dict(_suspect_columns(stored, table))
    reason = next(iter(columns.values()), None)
    # Without a key, the rows that are read again do not replace the old ones.
    if reason is not None and not (current.key and columns.keys().isdisjoint(current.key)):
        return Difference(reason)
    if (of_parts := next(_suspect_parts(stored, table, rows), None)) is not None:
        return Difference(reason or of_parts)
    return None if reason is None else Difference(reason, keeps_keys=True)


def _keeps_labels(old: Fingerprint, new: Fingerprint) -> bool:
    return all(
        label in labels and version in (labels[label], _ANY_VERSION)
        for type_oid, labels in new.labels.items()
        for label, version in old.labels.get(type_oid, {}).items()
    )


_NOT_COMPARED: Final = ("horizon", "retired", "blank", "is_new", "suspicion", "has_full_identity")
_COMPARED_IN_DETAIL: Final = ("columns", "last_column", "layouts", "parts", "other_parts")
_HARMLESS: Final[Mapping[str, Callable[[Fingerprint, Fingerprint], bool]]] = {
    **dict.fromkeys((*_NOT_COMPARED, *_COMPARED_IN_DETAIL), lambda _old, _new: True),
    # While it had no key, the delete of a duplicate may have removed the key of a live row.
    "key_constraint": lambda old, new: not (old.key_constraint and (old.has_full_identity or new.has_full_identity)),
    # The status names these two, and a backfill follows their fix.
    "has_former_key": lambda _, new: new.has_former_key,
    "logs_key": lambda _, new: not new.logs_key,
    "labels": _keeps_labels,
    "composites": lambda old, new: all(old.composites.get(oid, now) == now for oid, now in new.composites.items()),
}
_REASONS: Final = {
    "oid": "another table has its name now",
    "membership": "it was added to the publication, or the publication has changed",
    "key": "its key has changed",
    "key_constraint": "its key was dropped",
    "has_former_key": "it had no key",
    "logs_key": "changes of its key were not in the WAL",
    "labels": "an enum label was renamed",
    "composites": "an attribute of a composite type was added or dropped",
}


def _suspect_columns(stored: Fingerprint, table: InspectedTable) -> Iterator[tuple[str, str]]:
    """Yield the name of each column whose values the topic may lack, and why. Dropping a column is harmless."""
    current = table.fingerprint
    earlier = {column.number: column for column in stored.columns}
    used_names = {*stored.names, *stored.retired}
    if table.last_dropped_column > stored.last_column:
        # A column has come and gone, and may be the one that these events had.
        used_names.update(*stored.layouts)
    # VACUUM FULL writes a constant default into the rows, and the catalogs forget that it was one.
    has_new_storage = any(current.parts.get(oid, part).storage != part.storage for oid, part in stored.parts.items())
    blank = current.succeeding(stored, is_read=False).blank
    for column in current.columns:
        name = column.name
        if column.number <= stored.last_column:
            if not _keeps_values(earlier.get(column.number), column, is_key=name in current.key):
                yield name, f"the column {name} has changed"
        elif name in used_names:
            yield name, f"the column {name} was dropped and added again"
        elif name in table.filled_columns or has_new_storage:
            yield name, f"the column {name} was added with values"
        elif _may_have_had_last_name(name, stored, current):
            yield name, f"the column {name} has taken the place of {stored.names[-1]}"
        # A sink that adds a column gives the old rows the default of its field, whereas the table's have null.
        if name in table.defaulted_columns and name in blank:
            yield name, f"the new column {name} has a default"


def _may_have_had_last_name(name: str, stored: Fingerprint, current: Fingerprint) -> bool:
    """Return True if a new column may have been renamed, although its events looked like those from before it.

    That needs the last column to be dropped: adding any other name again changes the order of the names.
    """
    if not stored.columns or any(column.number == stored.columns[-1].number for column in current.columns):
        return False
    return not any({stored.names[-1], name}.issubset(layout) for layout in stored.layouts)


def _keeps_values(old: Column | None, new: Column, *, is_key: bool) -> bool:
    if old is None:
        return False
    if {old.type_oid, new.type_oid} <= _TEXT_TYPES:
        old = replace(old, type_oid=new.type_oid)
    if not is_key:  # A backfill that went on from its last key in another order has left out rows.
        old = replace(old, collation=new.collation)
    # A higher precision rewrites no row, but a consumer without schemas cannot tell milliseconds from microseconds.
    if old.modifier == new.modifier or old.notation in ("", new.notation):
        old = replace(old, modifier=new.modifier, notation=new.notation)
    return old == new


def _is_between(layout: Sequence[str], stored: Fingerprint, current: Fingerprint) -> bool:
    """Return True if adding and dropping columns explains why events had these columns."""
    numbers = {column.name: column.number for column in (*stored.columns, *current.columns)}
    lasting = set(stored.names) & set(current.names)
    if not lasting.issubset(layout):
        return False
    known = [numbers[name] for name in layout if name in numbers]
    if known != sorted(known):
        return False
    # An unknown column has been dropped, unless it lives on as one of the new columns.
    return len(known) == len(layout) or set(current.names).issubset(layout)


def _suspect_parts(stored: Fingerprint, table: InspectedTable, rows: Rows) -> Iterator[str]:
    parts = table.fingerprint.parts
    with_rows = [oid for oid, part in stored.parts.items() if part.storage]
    if any(oid not in parts for oid in (*with_rows, *stored.other_parts)):
        yield "a partition was detached or dropped"
    for oid, part in parts.items():
        old = stored.parts.get(oid)
        if old is None:
            is_streamed = oid in table.born_attached and part.storage in (0, oid) and not part.membership
            if not is_streamed and (oid in stored.other_parts or not rows.is_empty(oid)):
                yield "a partition was attached"
        elif replace(old, storage=part.storage) != part:
            yield "a partition was attached again, or its publications have changed"
        elif old.storage != part.storage and rows.is_rewritten(oid):
            yield "it was rewritten or truncated, or was unlogged"
