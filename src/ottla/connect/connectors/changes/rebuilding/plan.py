"""What a rebuilt table looks like, and when its rows may be loaded. The rules are pure.

The partitions of a topic have no order, so a single record does not show whether its schema is the old or the new one.
The rows that exist do: the table gets the key and the types of the newest. A row with others is outdated. Ottla's
sources replace those in a backfill. Debezium's do not, so outdated rows are converted once no snapshot is running.
"""

from collections.abc import Sequence
from typing import Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import Field
from ottla.connect.connectors.changes.errors import SNAPSHOT_REMEDY, STALE_ROW_REMEDY
from ottla.connect.connectors.changes.families import differ, family_of, type_of
from ottla.connect.connectors.changes.rebuilding.notations import key_converter
from ottla.connect.connectors.changes.rows import Layout
from ottla.formats.types.conversion import Convert

_REMEDY: Final = f"{SNAPSHOT_REMEDY}, and if this message remains, rename or drop the copy"
SNAPSHOT_SECONDS: Final = 10.0
"""How long outdated rows wait for the next row of a snapshot."""

Fit = Literal["current", "convertible", "without key", "incomplete"]


class Version(Struct, frozen=True, cache_hash=True):
    """The form that some of a topic's records have."""

    fields: tuple[Field, ...]
    key_size: int
    is_delete: bool = False
    unavailable: tuple[str, ...] = ()
    """The fields for which the topic has only the placeholder of an unchanged value."""

    @property
    def key(self) -> frozenset[tuple[str, str]]:
        """The names and types of its key fields. The keys of two versions are comparable only if these are equal."""
        return frozenset((field.name, type_of(field.type, is_key=True)) for field in self.fields[: self.key_size])


class Usage(Struct, frozen=True, kw_only=True):
    version: Version
    count: int
    """The number of keys whose last record has this version."""
    newest: tuple[int, int]
    """The timestamp of its newest record, and then the order in which records were read."""


class Source(Struct, frozen=True, kw_only=True):
    """How the records of one version are written to the new table."""

    fit: Fit
    count: int
    layout: Layout
    positions: tuple[int, ...]
    """For each field of the layout, its position in the version."""
    key_converters: dict[int, Convert]
    """By position in the layout, for the key fields that the version has in another notation."""

    def row(self, values: Sequence[Any]) -> list[Any] | None:
        """Return a record's values for the layout, or None if the table's notation would round its key."""
        row = [values[position] for position in self.positions]
        try:
            for position, convert in self.key_converters.items():
                row[position] = convert(row[position])
        except ValueError:
            return None
        return row


class Plan(Struct, frozen=True):
    sources: dict[Version, Source]
    """The newest first. That one gives the table its key."""

    def count(self, *fits: Fit) -> int:
        """Return the number of rows with one of these fits."""
        rows = (source for version, source in self.sources.items() if not version.is_delete)
        return sum(source.count for source in rows if source.fit in fits)


class Obstacle(Struct, frozen=True):
    reason: str
    is_lasting: bool = True
    """It may need an operator."""


def plan_for(usages: Sequence[Usage]) -> Plan:
    """Return the plan for all versions that a topic has had. It has no sources if the topic has never had a row."""
    written = [usage for usage in usages if not usage.version.is_delete]
    written.sort(key=lambda usage: usage.newest, reverse=True)
    existing = [usage for usage in written if usage.count] or written[:1]
    if not existing:
        return Plan({})
    newest = existing[0].version
    families = {field.name: family_of(field.type) for usage in reversed(existing) for field in usage.version.fields}
    defaults = {(field.name, field.type.default) for usage in written for field in usage.version.fields}
    names = [name for name, _ in defaults]
    # The rows from before a column was added have its first default, which need not be in any existing row's schema.
    unreliable = {name for name in names if names.count(name) > 1}
    # An outdated row gets the new key, under which it may have been deleted since.
    if any(usage.version.key != newest.key for usage in existing):
        existing += [usage for usage in usages if usage.version.is_delete and usage.version.key == newest.key]
    existing += [usage for usage in usages if _begins_new_notation(usage, existing[0], written)]
    return Plan({usage.version: _source(usage, newest, families, unreliable) for usage in existing})


def obstacle(plan: Plan, *, unknown_rows: int, is_forced: bool, seconds_without_snapshot: float) -> Obstacle | None:
    """Return why the new table cannot be loaded yet, or None if it can.

    ``unknown_rows`` are those of the old table that the topics know nothing of. A rebuild ``is_forced`` if the user has
    given up the old table's rows.
    """
    outdated = plan.count("convertible", "without key")
    if outdated and seconds_without_snapshot < SNAPSHOT_SECONDS:
        return Obstacle(f"waiting for a backfill of {_rows(outdated)} with an earlier key or type", is_lasting=False)
    if incomplete := plan.count("incomplete"):
        return Obstacle(f"the topic lacks an unchanged value of {_rows(incomplete)}: {STALE_ROW_REMEDY}")
    if is_forced:
        return None
    if without_key := plan.count("without key"):
        return Obstacle(f"the topic has {_rows(without_key)} without the new key's columns: {_REMEDY}")
    return lost_rows(unknown_rows) if unknown_rows else None


def rounded_keys(count: int) -> str:
    return f"the topic has {_rows(count)} whose key does not fit the key's new type: {_REMEDY}"


def lost_rows(count: int) -> Obstacle:
    remedy = f"{SNAPSHOT_REMEDY}, and if this message remains, delete those rows, or rename the copy"
    return Obstacle(
        f"it would lose {_rows(count)} that the topic does not have: {remedy}; `ottla connect resync` gives them up"
    )


def _begins_new_notation(usage: Usage, last: Usage, written: Sequence[Usage]) -> bool:
    """Return True for deletes whose key has a notation that no row has yet. Rows follow those of a backfill."""
    if usage.newest < last.newest or any(usage.version.key == other.version.key for other in written):
        return False
    return _key_families(usage.version) == _key_families(last.version)


def _key_families(version: Version) -> dict[str, str]:
    return {field.name: family_of(field.type) for field in version.fields[: version.key_size]}


def _source(usage: Usage, newest: Version, families: dict[str, str], unreliable: set[str]) -> Source:
    version = usage.version
    names = [field.name for field in version.fields]
    key = [field.name for field in newest.fields[: newest.key_size]]
    fit: Fit = "current"
    if not set(key) <= set(names):
        fit = "without key"
        key = names[: version.key_size]
    elif version.unavailable:
        fit = "incomplete"
    elif version.key != newest.key or any(_differs(field, families) for field in version.fields):
        fit = "convertible"
    positions = [names.index(name) for name in key] + [index for index, name in enumerate(names) if name not in key]
    fields = [version.fields[position] for position in positions]
    converters = {}
    for position, new in enumerate(() if fit == "without key" else newest.fields[: newest.key_size]):
        if convert := key_converter(fields[position].type, new.type):
            converters[position] = convert
            fields[position] = new
    fields = [_without_default(field) if field.name in unreliable else field for field in fields]
    layout = Layout(tuple(fields), len(key), is_captured=True, is_outdated=fit != "current")
    return Source(fit=fit, count=usage.count, layout=layout, positions=tuple(positions), key_converters=converters)


def _differs(field: Field, families: dict[str, str]) -> bool:
    return differ(family_of(field.type), families[field.name])


def _without_default(field: Field) -> Field:
    return Field(field.name, replace(field.type, default=None))


def _rows(count: int) -> str:
    return "1 row" if count == 1 else f"{count} rows"
