"""Include and exclude lists. As in Debezium, a pattern matches the whole name, in any case."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple, Self
from zlib import crc32

from msgspec import Struct

from ottla.connect.api import Values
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


class NameFilter(Struct, frozen=True, kw_only=True):
    """An include list and an exclude list."""

    included: Patterns
    excluded: Patterns

    @classmethod
    def parse(cls, config: Values, subject: str) -> Self:
        """Read ``SUBJECT.include.list`` and ``SUBJECT.exclude.list``."""
        return cls(
            included=Patterns(config[f"{subject}.include.list"]), excluded=Patterns(config[f"{subject}.exclude.list"])
        )

    def __contains__(self, name: str) -> bool:
        return name in self.included if self.included else name not in self.excluded


class TableFilter(Struct, frozen=True, kw_only=True):
    """The captured tables."""

    namespaces: NameFilter
    tables: NameFilter
    snapshotted: Patterns
    """Empty for all tables."""

    @classmethod
    def parse(cls, config: Values, namespaces: str) -> Self:
        """``namespaces`` is the subject of the lists above tables: `schema` or `database`."""
        return cls(
            namespaces=NameFilter.parse(config, namespaces),
            tables=NameFilter.parse(config, "table"),
            snapshotted=Patterns(config["snapshot.include.collection.list"]),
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
