"""Plan how the schemas of one topic get from one registry into another, with their ids.

Records name their schema by its id. So an id that the target has given to another schema is a conflict, and all ids of
the source are reserved: the records of its other topics must not be read with a schema that is registered later.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace

from ottla.registry.store import contexts
from ottla.registry.store.records import IdsMax, StoredSchema, write_config, write_ids_max, write_schema
from ottla.registry.store.state import State
from ottla.services.topic_machine import TopicRecord


class Import(NamedTuple):
    """The ``records`` for the target's topic, which add ``versions`` versions. Write none if there are ``conflicts``.

    ``unknown``: the ids in the topic's records that the source does not have.
    """

    records: tuple[TopicRecord, ...]
    versions: int
    conflicts: list[str]
    unknown: list[str]


def plan_import(source: State, target: State, *, topic: str, new_topic: str, used: Collection[int | UUID]) -> Import:
    """Return the import for ``topic``, which is called ``new_topic`` in the target. Its records name ``used``."""
    renamed = subjects_of(source, topic, new_topic)
    own = [version for subject in renamed for version in source.subjects[subject].values()]
    unknown = set(used) - schema_names(list(source.every()))
    if set(used) - unknown - schema_names(own):
        # The subjects are not named after the topic, so any schema can be in its records.
        others = [version for version in source.every() if version.subject not in renamed]
    else:
        others = []
    referenced = _referenced(source, [*own, *others])
    wanted = [*referenced.values(), *others, *(replace(version, subject=renamed[version.subject]) for version in own)]
    missing, conflicts = list[StoredSchema](), list[str]()
    for slot, version in {(version.subject, version.version): version for version in wanted}.items():
        if (conflict := _conflict(target, version, is_referenced=slot in referenced)) is not None:
            conflicts.append(conflict)
        elif version.version not in target.subjects.get(version.subject, {}):
            missing.append(version)
    records = [*map(write_schema, missing), *subject_configs(source, target, renamed)]
    if wanted or unknown:
        records += _reservation(source, target, [number for number in unknown if isinstance(number, int)])
    return Import(tuple(records), len(missing), list(dict.fromkeys(conflicts)), sorted(map(str, unknown)))


def subjects_of(source: State, topic: str, new_topic: str) -> dict[str, str]:
    """Return the topic's subjects in all contexts, each with its name in the target."""
    renamed = {}
    for subject in source.subjects:
        context, name = contexts.split(subject)
        if name in (f"{topic}-key", f"{topic}-value"):
            renamed[subject] = contexts.inside(context, new_topic + name.removeprefix(topic))
    return renamed


def schema_names(versions: Collection[StoredSchema]) -> set[int | UUID]:
    """Return the ids and GUIDs by which a record can name one of ``versions``."""
    return {name for version in versions for name in (version.id, UUID(version.schema.guid))}


def _referenced(source: State, versions: Collection[StoredSchema]) -> dict[tuple[str, int], StoredSchema]:
    """Return what ``versions`` refer to, directly or not, by subject and version. Older schemas come first."""
    found: dict[tuple[str, int], StoredSchema] = {}
    pending = list(versions)
    while pending:
        user = pending.pop()
        context, _ = contexts.split(user.subject)
        for reference in user.schema.references:
            subject = contexts.inside(context, reference.subject)
            version = source.subjects.get(subject, {}).get(reference.version)
            if version is not None and (subject, reference.version) not in found:
                found[subject, reference.version] = version
                pending.append(version)
    return dict(sorted(found.items(), key=lambda item: item[1].id))


def _conflict(target: State, version: StoredSchema, *, is_referenced: bool) -> str | None:
    context, _ = contexts.split(version.subject)
    with_id = target.ids_of(context).schemas.get(version.id)
    if with_id is not None and with_id != version.schema:
        return f"the registry has another schema with the id {version.id}"
    in_place = target.subjects.get(version.subject, {}).get(version.version)
    if in_place is None or in_place.id == version.id:
        return None
    if with_id is None or (is_referenced and in_place.schema != version.schema):
        return f"version {version.version} of {version.subject} has the id {in_place.id} instead of {version.id}"
    return None  # Records find their schema by its id, under whichever subject.


def subject_configs(source: State, target: State, renamed: dict[str, str]) -> Iterator[TopicRecord]:
    for subject, new_subject in renamed.items():
        if subject in source.configs and new_subject not in target.configs and new_subject not in target.subjects:
            yield write_config(new_subject, source.configs[subject])


def _reservation(source: State, target: State, unknown: Collection[int]) -> list[TopicRecord]:
    old, present = source.ids_max(), target.ids_max()
    names = sorted({*old.contexts, *present.contexts})
    highest = IdsMax(
        max(old.id, present.id, *unknown),
        {name: max(old.contexts.get(name, 0), present.contexts.get(name, 0)) for name in names},
    )
    return [] if highest == present else [write_ids_max(highest)]
