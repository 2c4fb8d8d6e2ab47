"""What the topic `_schemas` says: subjects with their versions, ids, contexts and settings.

``apply`` is the only method that changes anything.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec
from msgspec import structs

from ottla.registry.schemas.schema import InvalidSchema, Reference, Resolve, Schema
from ottla.registry.schemas.schema_types import TYPES
from ottla.registry.store import contexts
from ottla.registry.store.records import (
    IdsMax,
    Key,
    ModeValue,
    StoredSchema,
    SubjectDeletion,
    read_key,
    read_schema,
    write_key,
)
from ottla.registry.store.schema_ids import Ids
from ottla.registry.store.settings import Config
from ottla.registry.store.version_lookup import NormalDigests
from ottla.services.topic_machine import TopicRecord

IGNORED_KEYS: Final = frozenset(("ASSOC",))
"""Records of Confluent's registry that mean nothing here; they stay in the topic."""


class State:
    """Everything that is registered, and what is set."""

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, StoredSchema]] = {}
        self.ids: dict[str, Ids] = {contexts.DEFAULT: Ids()}
        """By context."""
        self.configs: dict[str | None, Config] = {}
        self.modes: dict[str | None, str] = {}
        self.covered: dict[tuple[str, int], StoredSchema] = {}
        """Versions that have to be written again: a later record has their key, and compaction would keep only that."""
        self.noted_ids = IdsMax()
        """The highest ids as the topic notes them: those that no record of a schema has any more."""
        self._contexts: set[str] = set()
        """Those that have a record of their own."""
        self._other_keys: dict[Key, set[bytes]] = {}
        """Keys in the topic that are written in another way than Ottla's."""

    # Questions

    def contexts(self) -> list[str]:
        """Return the names of all contexts, the default one first."""
        used = {name for name, ids in self.ids.items() if ids.schemas}
        return [contexts.DEFAULT, *sorted((self._contexts | used) - {contexts.DEFAULT})]

    def ids_of(self, context: str) -> Ids:
        return self.ids.get(context) or Ids()

    def every(self) -> Iterator[StoredSchema]:
        """Yield all versions of all subjects, deleted ones too."""
        for versions in self.subjects.values():
            yield from versions.values()

    def resolver(self, subject: str) -> Resolve:
        """Return what finds the references of a subject's schemas, in deleted versions too. It is thread-safe."""
        context, _ = contexts.split(subject)

        def resolve(reference: Reference) -> Schema:
            name = contexts.inside(context, reference.subject)
            stored = self.subjects.get(name, {}).get(reference.version)
            if stored is None:
                raise InvalidSchema(f"reference {reference.name!r}: {name!r} has no version {reference.version}")
            home, _ = contexts.split(name)
            if home == context:
                return stored.schema
            # What this schema refers to is in its own context.
            references = tuple(
                structs.replace(target, subject=contexts.qualified(home, target.subject))
                for target in stored.schema.references
            )
            return structs.replace(stored.schema, references=references)

        return resolve

    def users(self, targets: Sequence[StoredSchema], *, deleted: bool) -> list[StoredSchema]:
        """Return the versions that refer to one of ``targets``; with ``deleted`` those that are deleted, too."""
        wanted = {(reference.subject, reference.version) for reference in targets}
        return [
            version
            for version in self.every()
            if version.schema.references
            and (deleted or not version.deleted)
            and not wanted.isdisjoint(_references(version))
        ]

    def removal(self, key: Key) -> tuple[TopicRecord, ...]:
        """Return the records that remove a key, in every way in which it is written in the topic."""
        return tuple(
            TopicRecord(record_key, None) for record_key in (write_key(key), *sorted(self._other_keys.get(key, ())))
        )

    def ids_max(self) -> IdsMax:
        """Return the highest id of each context."""
        others = {name: ids.highest for name, ids in self.ids.items() if name != contexts.DEFAULT and ids.highest}
        return IdsMax(self.ids[contexts.DEFAULT].highest, others)

    # The log

    def apply(self, record: TopicRecord) -> None:
        """Fold one record of the topic. Raises ``ValueError`` for one that is not understood."""
        try:
            key = read_key(record.key)
            if key.keytype == "SCHEMA" and record.value is not None:
                stored = read_schema(record.value, record.timestamp_ms)
                if (stored.subject, stored.version) != (key.subject, key.version):
                    raise ValueError(f"the key is of version {key.version} of {key.subject!r}, the value of another")
                self._store(stored)
            else:
                self._fold(key, record.value)
            self._remember(key, record)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ValueError(f"{type(error).__name__}: {error}") from error

    def _fold(self, key: Key, value: bytes | None) -> None:
        match key.keytype:
            case "SCHEMA":
                self._remove(key.subject or "", key.version)
            case "DELETE_SUBJECT" | "CLEAR_SUBJECT" | "NOOP" if value is None:
                return
            case "DELETE_SUBJECT":
                self._mark_deleted(_read(value, SubjectDeletion))
            case "CLEAR_SUBJECT":
                self._clear(key.subject)
            case "CONFIG":
                _set(self.configs, key.subject, None if value is None else _read(value, Config))
            case "MODE":
                _set(self.modes, key.subject, None if value is None else _read(value, ModeValue).mode)
            case "CONTEXT":
                (self._contexts.discard if value is None else self._contexts.add)(key.context)
            case "NOOP":
                self._raise_ids(_read(value, IdsMax))
            case kind if kind not in IGNORED_KEYS:
                raise ValueError(f"unknown keytype {kind!r}")

    def _store(self, stored: StoredSchema) -> None:
        versions = self.subjects.setdefault(stored.subject, {})
        known = versions.get(stored.version)
        context, _ = contexts.split(stored.subject)
        ids = self.ids.setdefault(context, Ids())
        first = ids.schemas.get(stored.id)
        if first is not None and first != stored.schema and self._is_reprint(stored, first):
            stored = structs.replace(stored, schema=first)
        if known is not None and known.schema != stored.schema:
            ids.highest = max(ids.highest, stored.id)
            self.covered[stored.subject, stored.version] = known
            return
        self.covered.pop((stored.subject, stored.version), None)
        if known is None or known.id != stored.id:
            versions[stored.version] = ids.take(stored)
        else:
            versions[stored.version] = structs.replace(stored, schema=known.schema)

    def _is_reprint(self, stored: StoredSchema, first: Schema) -> bool:
        """Return True if a version has the schema ``first`` in another layout. Karapace writes that, without metadata
        and rules, when it deletes a version or gives a known id to another subject."""
        if stored.reprinted:
            first = structs.replace(first, metadata="", rules="")
        return first.type in TYPES and NormalDigests().are_equal(first, stored.schema, self.resolver(stored.subject))

    def _remove(self, subject: str, version: int) -> None:
        versions = self.subjects.get(subject, {})
        stored = versions.pop(version, None)
        self.covered.pop((subject, version), None)
        if stored is not None:
            self.ids[contexts.split(subject)[0]].release(stored)
            if not versions:
                del self.subjects[subject]

    def _mark_deleted(self, up_to: SubjectDeletion) -> None:
        versions = self.subjects.get(up_to.subject, {})
        for number, stored in versions.items():
            if number <= up_to.version:
                versions[number] = structs.replace(stored, deleted=True)

    def _clear(self, owner: str | None) -> None:
        for stored in [
            version for version in self.every() if version.deleted and contexts.covers(owner, version.subject)
        ]:
            self._remove(stored.subject, stored.version)

    def lost_ids(self) -> bool:
        """Return True if another registry has deleted the schema with the highest id of a context. It notes none."""
        noted = {contexts.DEFAULT: self.noted_ids.id, **self.noted_ids.contexts}
        return any(
            ids.highest > noted.get(name, 0) and ids.highest not in ids.schemas for name, ids in self.ids.items()
        )

    def _raise_ids(self, highest: IdsMax) -> None:
        self.noted_ids = highest
        for context, number in {contexts.DEFAULT: highest.id, **highest.contexts}.items():
            ids = self.ids.setdefault(context, Ids())
            ids.highest = max(ids.highest, number)

    def _remember(self, key: Key, record: TopicRecord) -> None:
        """Keep a key that is not written in Ottla's way for as long as it has a record."""
        if record.value is None:
            if key in self._other_keys:
                self._other_keys[key].discard(record.key)
        elif record.key != write_key(key):
            self._other_keys.setdefault(key, set()).add(record.key)


def _references(stored: StoredSchema) -> Iterator[tuple[str, int]]:
    context, _ = contexts.split(stored.subject)
    for reference in stored.schema.references:
        yield contexts.inside(context, reference.subject), reference.version


def _read[T](value: bytes | None, kind: type[T]) -> T:
    return msgspec.json.decode(value or b"", type=kind)


def _set[T](settings: dict[str | None, T], owner: str | None, value: T | None) -> None:
    if value is None:
        settings.pop(owner, None)
    else:
        settings[owner] = value
