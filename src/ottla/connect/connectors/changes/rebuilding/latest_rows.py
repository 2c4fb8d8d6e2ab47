"""The last record of each key of a table's topics, in a temporary SQLite file, so that memory is bounded.

The file has no name, so a kill leaves nothing behind.
"""

import pickle
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import count
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from ottla.connect.connectors.changes.rebuilding.notations import key_writer
from ottla.connect.connectors.changes.rebuilding.plan import Usage, Version
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Change, Layout
from ottla.connect.connectors.changes.unchanged import Placeholders

_SCHEMA: Final = """
PRAGMA journal_mode = OFF;
PRAGMA recursive_triggers = ON;
CREATE TABLE latest (
    identity BLOB NOT NULL UNIQUE, version INTEGER, timestamp INTEGER, topic INTEGER, partition INTEGER, record BLOB
);
CREATE TABLE counts (version INTEGER PRIMARY KEY, count INTEGER);
CREATE TRIGGER added AFTER INSERT ON latest BEGIN UPDATE counts SET count = count + 1 WHERE version = new.version; END;
CREATE TRIGGER removed AFTER DELETE ON latest BEGIN
    UPDATE counts SET count = count - 1 WHERE version = old.version;
END;
CREATE TABLE unknown (identity BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE known (identity BLOB PRIMARY KEY) WITHOUT ROWID;
BEGIN;
"""
"""With recursive triggers, a row that is replaced counts as removed."""
_REPLACE: Final = """
INSERT OR REPLACE INTO latest SELECT ?1, ?2, ?3, ?4, ?5, ?6
WHERE NOT EXISTS (SELECT 1 FROM latest WHERE identity = ?1 AND timestamp > ?3 AND topic = ?4 AND partition != ?5)
"""
"""Only timestamps order the records of a key that has moved to another partition."""
_BATCH_RECORDS: Final = 5000
_BATCH_BYTES: Final = 4 * 1024 * 1024


class Latest(NamedTuple):
    """The last record of a key. ``values`` are those of the version's fields."""

    version: Version
    values: Sequence[Any]
    topic: str
    partition: int
    offset: int


class _Form(NamedTuple):
    """What the changes of one layout have in common."""

    version: Version
    key_number: int
    key_writers: dict[int, Callable[[Any], str]]
    """By position, in the order of the fields' names."""
    placeholders: list[tuple[int, tuple[Any, ...]]]


class _KeyStart(NamedTuple):
    """The first row that a topic has with some key fields."""

    timestamp: int
    names: list[str]
    """Those of the fields, sorted."""


class LatestRows:
    """Also keeps the keys that records have in the old table, and those of its rows that no record accounts for."""

    def __init__(self, placeholders: Placeholders) -> None:
        self.samples: dict[Version, Latest] = {}
        """A record of each version."""
        self.unknown_count = 0
        self._placeholders = placeholders
        self._connection = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        self._connection.executescript(_SCHEMA)
        self._form = lru_cache(LAYOUTS_MAX)(self._compile)
        self._versions: list[Version] = []
        self._numbers: dict[Version, int] = {}
        self._key_numbers: dict[object, int] = {}
        self._topic_numbers: dict[str, int] = {}
        self._newest: dict[Version, tuple[int, int]] = {}
        self._key_starts: dict[int, dict[int, _KeyStart]] = {}
        """By the numbers of the topic and of the key."""
        self._sequence = count()

    def close(self) -> None:
        self._connection.close()

    def forget_old_keys(self) -> None:
        self._connection.execute("DELETE FROM unknown")
        self.unknown_count = 0

    def add_old_keys(self, identities: Iterable[str]) -> None:
        insert = "INSERT OR IGNORE INTO unknown SELECT ?1 WHERE NOT EXISTS (SELECT 1 FROM known WHERE identity = ?1)"
        self.unknown_count += self._connection.executemany(insert, zip(map(_encoded, identities))).rowcount

    def add_known_keys(self, identities: Iterable[str]) -> None:
        keys = list(zip(map(_encoded, identities)))
        self._connection.executemany("INSERT OR IGNORE INTO known VALUES (?)", keys)
        if self.unknown_count:
            delete = "DELETE FROM unknown WHERE identity = ?"
            self.unknown_count -= self._connection.executemany(delete, keys).rowcount

    def add(self, change: Change) -> None:
        """Replace what the key of a change has, or with a truncate what all keys of its topic have."""
        record = change.record
        topic = record.topic_partition.topic
        topic_number = self._topic_numbers.setdefault(topic, len(self._topic_numbers))
        if change.action == "truncate":
            # The rows of other topics and of other programs may have been written after it.
            self._connection.execute("DELETE FROM latest WHERE topic = ?", (topic_number,))
            return
        form = self._form(change.layout, change.action == "delete")
        values = change.values
        version = form.version
        identity = _identity(form.key_number, (write(values[position]) for position, write in form.key_writers.items()))
        if unavailable := [position for position, forms in form.placeholders if values[position] in forms]:
            version, values = self._completed(identity, version, values, unavailable)
        entry = (values, topic, record.partition, record.offset)
        timestamp = record.timestamp_ms or 0
        if version not in self._numbers:
            self._register(Latest(version, *entry))
        if timestamp >= self._newest[version][0]:
            self._newest[version] = (timestamp, next(self._sequence))
        starts = self._key_starts.setdefault(topic_number, {})
        if not version.is_delete and (form.key_number not in starts or timestamp < starts[form.key_number].timestamp):
            names = [version.fields[position].name for position in form.key_writers]
            starts[form.key_number] = _KeyStart(timestamp, names)
        row = (identity, self._numbers[version], timestamp, topic_number, record.partition, pickle.dumps(entry))
        self._connection.execute(_REPLACE, row)

    def usages(self) -> list[Usage]:
        counts = dict(self._connection.execute("SELECT version, count FROM counts"))
        return [
            Usage(version=version, count=counts[number], newest=self._newest[version])
            for version, number in self._numbers.items()
        ]

    def batches(self, versions: Sequence[Version], *, is_ordered: bool) -> Iterator[list[Latest]]:
        """Yield the records of some versions, if ``is_ordered`` the oldest first. Nothing may be added meanwhile.

        The first version has the table's key. A row with another is left out if it was changed under a later key. One
        with the table's key stays, because a backfill that returns to that key deletes the later ones.
        """
        outdated = {self._numbers[version] for version in versions if version.key != versions[0].key}
        numbers = ", ".join(str(self._numbers[version]) for version in versions)
        order = "timestamp, rowid" if is_ordered else "rowid"
        query = f"SELECT version, timestamp, topic, record FROM latest WHERE version IN ({numbers}) ORDER BY {order}"  # noqa: S608
        batch = []
        size_bytes = 0
        for number, timestamp, topic_number, entry in self._connection.execute(query):
            latest = self._unpacked(number, entry)
            if not (number in outdated and self._was_changed_under_later_key(latest, timestamp, topic_number)):
                batch.append(latest)
            size_bytes += len(entry)
            if len(batch) >= _BATCH_RECORDS or size_bytes >= _BATCH_BYTES:
                yield batch
                batch = []
                size_bytes = 0
        yield batch

    def _was_changed_under_later_key(self, latest: Latest, timestamp: int, topic_number: int) -> bool:
        """Return True if a row was updated or deleted under a key that its topic began to use after the row.

        Earlier keys do not count, because a backfill deletes those of rows that still exist.
        """
        for key_number, start in self._key_starts[topic_number].items():
            if start.timestamp <= timestamp:
                continue
            pairs = zip(latest.version.fields, latest.values, strict=True)
            row = {field.name: key_writer(field.type)(value) for field, value in pairs if field.name in start.names}
            if all(name in row for name in start.names):
                identity = _identity(key_number, (row[name] for name in start.names))
                query = "SELECT 1 FROM latest WHERE identity = ? AND topic = ? AND timestamp > ?"
                if self._connection.execute(query, (identity, topic_number, timestamp)).fetchone():
                    return True
        return False

    def _compile(self, layout: Layout, is_delete: bool) -> _Form:
        version = Version(layout.fields, layout.key_size, is_delete)
        fields = layout.fields
        forms = [(index, self._placeholders.forms(field.type)) for index, field in enumerate(fields)]
        key_positions = sorted(range(layout.key_size), key=lambda position: fields[position].name)
        return _Form(
            version=version,
            key_number=self._key_numbers.setdefault(version.key, len(self._key_numbers)),
            key_writers={position: key_writer(fields[position].type) for position in key_positions},
            placeholders=[(index, found) for index, found in forms[layout.key_size :] if found],
        )

    def _completed(
        self, identity: bytes, version: Version, values: Sequence[Any], unavailable: list[int]
    ) -> tuple[Version, list[Any]]:
        """Return a row with the values that its key had in place of the placeholders."""
        found = self._connection.execute(
            "SELECT version, record FROM latest WHERE identity = ?", (identity,)
        ).fetchone()
        known = {}
        if found is not None:
            earlier = self._unpacked(*found)
            for field, value in zip(earlier.version.fields, earlier.values, strict=True):
                if field.name not in earlier.version.unavailable:
                    known[field.name, field.type.kind, field.type.name] = value
        completed = list(values)
        lacking = []
        for position in unavailable:
            field = version.fields[position]
            if (name := (field.name, field.type.kind, field.type.name)) in known:
                completed[position] = known[name]
            else:
                lacking.append(field.name)
        return (replace(version, unavailable=tuple(lacking)) if lacking else version), completed

    def _register(self, sample: Latest) -> None:
        version = sample.version
        self._numbers[version] = len(self._versions)
        self._versions.append(version)
        self._newest[version] = (-1, 0)
        self.samples[version] = sample
        self._connection.execute("INSERT INTO counts VALUES (?, 0)", (self._numbers[version],))

    def _unpacked(self, number: int, entry: bytes) -> Latest:
        return Latest(self._versions[number], *pickle.loads(entry))  # noqa: S301 - only this object has written it


def _identity(key_number: int, texts: Iterable[str]) -> bytes:
    return _encoded(f"{key_number}:{','.join(texts)}")


def _encoded(identity: str) -> bytes:
    return identity.encode(errors="surrogatepass")
