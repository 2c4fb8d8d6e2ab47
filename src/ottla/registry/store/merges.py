"""Plan how the schemas of a topic get into a registry that may use their ids and versions for others.

Unlike an import (``imports``), a merge has no conflicts, because the topic's records can be rewritten. A schema keeps
its id and its version where they are free. A merge that has been applied plans no records and the same names again.

For example, the source has ``orders-value`` with the id 2, which refers to version 1 of ``money``. If the target has
another schema as ``money``, its users must keep their latest version. So the reference becomes one to ``orders-money``,
which makes the schema of the orders a new one, with a new id and GUID.
"""

from collections.abc import Collection, Mapping
from uuid import UUID

from msgspec.structs import replace

from ottla.registry.schemas.schema import Reference, Schema
from ottla.registry.store import contexts
from ottla.registry.store.imports import subject_configs, subjects_of
from ottla.registry.store.records import StoredSchema, write_schema
from ottla.registry.store.state import State
from ottla.services.topic_machine import TopicRecord


class Merge:
    """The changes to ``target`` for the topics that are added. Neither state is changed."""

    def __init__(self, source: State, target: State) -> None:
        self.added: list[StoredSchema] = []
        """The versions to write, each after those that it refers to."""
        self._source = source
        self._target = target
        self._configs: list[TopicRecord] = []

    @property
    def records(self) -> tuple[TopicRecord, ...]:
        return (*map(write_schema, self.added), *self._configs)

    def add_topic(self, topic: str, new_topic: str, used: Collection[int | UUID]) -> dict[int | UUID, int | UUID]:
        """Add a topic's subjects, and the schemas that its records name. Return those of ``used`` that change."""
        renamed = subjects_of(self._source, topic, new_topic)
        placed: dict[int | UUID, int | UUID] = {}
        for subject, new_subject in renamed.items():
            for _, version in sorted(self._source.subjects[subject].items()):
                placed |= _new_names(version, self._place(version, new_topic, own_subject=new_subject))
        # An id is unique only within a context, and serializers use the default one unless they are told otherwise.
        for version in sorted(self._source.every(), key=lambda found: (found.subject.startswith(":"), found.id)):
            if any(name in used and name not in placed for name in (version.id, UUID(version.schema.guid))):
                placed = _new_names(version, self._place(version, new_topic)) | placed
        self._configs += subject_configs(self._source, self._target, renamed)
        return {name: placed[name] for name in used if placed.get(name, name) != name}

    def _place(self, version: StoredSchema, topic: str, *, own_subject: str | None = None) -> StoredSchema:
        """Return the target's version with the schema of ``version``, which is added if there is none."""
        context, _ = contexts.split(version.subject)
        references = tuple(self._place_reference(reference, context, topic) for reference in version.schema.references)
        schema = replace(version.schema, references=references)
        subject = own_subject or self._shared_subject(version.subject, schema, topic)
        versions = self._versions(subject)
        same = [found for found in versions.values() if found.schema == schema]
        if not same:
            number = version.version if version.version not in versions else max(versions) + 1
            schema_id = self._id_for(schema, context, wanted=version.id)
            self.added.append(replace(version, subject=subject, version=number, id=schema_id, schema=schema))
            return self.added[-1]
        found = min(same, key=lambda found: (found.id != version.id, found.deleted != version.deleted))
        if found.deleted and not version.deleted and self._is_deleted(subject):
            self.added.append(replace(found, deleted=False))
        return found

    def _place_reference(self, reference: Reference, context: str, topic: str) -> Reference:
        subject = contexts.inside(context, reference.subject)
        version = self._source.subjects.get(subject, {}).get(reference.version)
        if version is None:
            return reference
        placed = self._place(version, topic)
        new_subject = reference.subject if placed.subject == subject else placed.subject
        return replace(reference, subject=new_subject, version=placed.version)

    def _shared_subject(self, subject: str, schema: Schema, topic: str) -> str:
        """Return where a schema of a subject that is not the topic's own belongs."""
        context, name = contexts.split(subject)
        separate = contexts.inside(context, f"{topic}-{name}")
        for candidate in (separate, subject):
            if any(found.schema == schema for found in self._target.subjects.get(candidate, {}).values()):
                return candidate
        return separate if subject in self._target.subjects else subject

    def _versions(self, subject: str) -> Mapping[int, StoredSchema]:
        added = {version.version: version for version in self.added if version.subject == subject}
        return self._target.subjects.get(subject, {}) | added

    def _is_deleted(self, subject: str) -> bool:
        """Return True if the whole subject is soft-deleted, as is common after its topic was deleted."""
        return all(version.deleted for version in self._target.subjects.get(subject, {}).values())

    def _id_for(self, schema: Schema, context: str, *, wanted: int) -> int:
        ids = self._target.ids_of(context)
        added = {version.id: version.schema for version in self.added if contexts.split(version.subject)[0] == context}
        taken = ids.schemas | added
        if taken.get(wanted) == schema:
            return wanted
        if (known := next((number for number, found in taken.items() if found == schema), None)) is not None:
            return known
        if wanted not in taken:
            return wanted
        # Above the source's ids too, so that its other schemas can keep theirs.
        return max(ids.highest, self._source.ids_of(context).highest, *taken) + 1


def _new_names(old: StoredSchema, new: StoredSchema) -> dict[int | UUID, int | UUID]:
    return {old.id: new.id, UUID(old.schema.guid): UUID(new.schema.guid)}
