"""Include and exclude lists. As in Debezium, a pattern matches the whole name, in any case."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple, Self
from zlib import crc32

from msgspec import Struct

from ottla.connect.api import Setting, Type, Values
from ottla.formats.java.regex import Regex

# A comma separates patterns unless it is escaped or within brackets, as in `\d{1,3}`.
_PATTERN: Final = re.compile(r"(?:\\.|\[(?:\\.|[^\]])*\]|\{[^}]*\}|\([^()]*\)|[^,])+", re.DOTALL)


class TableId(NamedTuple):
    """A table. ``str`` gives the name that patterns are matched against."""

    namespace: str
    """Its schema, or its database if there are no schemas."""
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}.{self.name}"


class Patterns:
    """A comma-separated list of regular expressions. The constructor raises ``ValueError``."""

    def __init__(self, text: str | None) -> None:
        self.text = text or ""
        parts = (part.strip() for part in _PATTERN.findall(self.text))
        self._patterns = [any_case(part) for part in parts if part]

    def __bool__(self) -> bool:
        return bool(self._patterns)

    def __contains__(self, name: str) -> bool:
        return any(pattern.fullmatch(name) for pattern in self._patterns)


class NameLists(NamedTuple):
    """The settings for a ``NameFilter``."""

    included: Setting[str | None]
    excluded: Setting[str | None]


def name_lists(subject: str, names: str) -> NameLists:
    """Return the include and the exclude list of ``subject``, whose patterns match ``names``."""
    return NameLists(
        Setting(
            f"{subject}.include.list",
            Type.STRING,
            f"Regular expressions for the {names} to capture.",
            aliases=(f"{subject}.whitelist",),
            validator=Patterns,
        ),
        Setting(
            f"{subject}.exclude.list",
            Type.STRING,
            f"Regular expressions for the {names} to leave out.",
            aliases=(f"{subject}.blacklist",),
            validator=Patterns,
        ),
    )


TABLE_LISTS: Final = name_lists("table", "tables, with their schema or database,")
COLUMN_LISTS: Final = name_lists("column", "columns, with their qualified table,")
SNAPSHOT_INCLUDE_COLLECTION_LIST: Final = Setting(
    "snapshot.include.collection.list",
    Type.STRING,
    "Regular expressions for the captured tables that get a snapshot; by default all.",
    validator=Patterns,
)


class NameFilter(Struct, frozen=True, kw_only=True):
    """An include list and an exclude list."""

    included: Patterns
    excluded: Patterns

    @classmethod
    def parse(cls, config: Values, lists: NameLists) -> Self:
        return cls(included=Patterns(config[lists.included]), excluded=Patterns(config[lists.excluded]))

    def __contains__(self, name: str) -> bool:
        return name in self.included if self.included else name not in self.excluded


class TableFilter(Struct, frozen=True, kw_only=True):
    """The captured tables."""

    namespaces: NameFilter
    tables: NameFilter
    snapshotted: Patterns
    """Empty for all tables."""

    @classmethod
    def parse(cls, config: Values, namespaces: NameLists) -> Self:
        """``namespaces`` are the lists of schemas, or of databases."""
        return cls(
            namespaces=NameFilter.parse(config, namespaces),
            tables=NameFilter.parse(config, TABLE_LISTS),
            snapshotted=Patterns(config[SNAPSHOT_INCLUDE_COLLECTION_LIST]),
        )

    def __contains__(self, table: TableId) -> bool:
        return table.namespace in self.namespaces and str(table) in self.tables

    def is_snapshotted(self, table: TableId) -> bool:
        """Return True if a captured table is part of the snapshots that no signal has asked for."""
        return not self.snapshotted or str(table) in self.snapshotted

    @property
    def fingerprint(self) -> int:
        """A number that changes with the lists."""
        lists = (self.namespaces.included, self.namespaces.excluded, self.tables.included, self.tables.excluded)
        return crc32("\n".join(patterns.text for patterns in lists).encode())


def any_case(pattern: str) -> Regex:
    """Compile a pattern that ignores case. Raises ``ValueError``."""
    return Regex(f"(?i){pattern}")


def table_rules(text: str | None) -> Iterator[tuple[Regex, str]]:
    """Parse ``TABLE:VALUE;TABLE:VALUE``, where TABLE is a pattern. Raises ``ValueError``."""
    for rule in filter(str.strip, (text or "").split(";")):
        table, _, value = rule.rpartition(":")
        if not (table.strip() and value.strip()):
            raise ValueError(f"{rule!r} does not have the form TABLE:VALUE")
        yield any_case(table.strip()), value.strip()
