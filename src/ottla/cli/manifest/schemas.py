"""The changes of subjects. Only a registry can tell whether it has a schema, so these rules get its answers.

A declared schema is present if any version of its subject has it: registering it again would change nothing.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from graphlib import TopologicalSorter
from typing import Any, Final

from msgspec import Struct

from ottla.cli.manifest.changes import Change, Findings, Phase, setting_details
from ottla.cli.manifest.difference import is_internal
from ottla.cli.manifest.model import Manifest, Reference, Schema, Settings, Subject

UNCHECKED: Final = "NONE"
WRITABLE: Final = "READWRITE"
REGISTRY_DEFAULTS: Final = {"compatibility": "BACKWARD", "mode": WRITABLE}


class SubjectUpdate(Struct, frozen=True, kw_only=True):
    """Set the level ``during``, register the declared versions at ``positions``, then set the level ``after``.

    A level that is None is the registry's.
    """

    positions: tuple[int, ...]
    before: str | None
    during: str | None
    after: str | None


def registry_changes(declared: Settings, live: Settings) -> Iterator[Change[str]]:
    """Yield the changes of the global settings. A registry is opened before all other changes, and closed after."""
    for name in ("mode", "compatibility"):
        value = declared.get(name, live[name])
        if value != live[name]:
            yield Change(
                phase=Phase.READ_ONLY_REGISTRY if name == "mode" and value != WRITABLE else Phase.REGISTRY,
                action="update",
                kind="registry",
                name=name,
                request=value,
                details=(f"{live[name]} -> {value}",),
            )


def in_reference_order(subjects: Mapping[str, Subject]) -> list[str]:
    """Return the names, each after those that it refers to. Raises ``graphlib.CycleError``."""
    graph = {name: sorted(_referenced(subject) & subjects.keys() - {name}) for name, subject in subjects.items()}
    return list(TopologicalSorter(graph).static_order())


def declared_position(reference: Reference, subjects: Mapping[str, Subject]) -> int | None:
    """Return which declared version of its subject a reference means; None if it means one of the registry."""
    versions = subjects.get(reference.subject, Subject()).versions
    if reference.version is None:
        return len(versions) - 1 if versions else None
    return next((position for position, schema in enumerate(versions) if schema.version == reference.version), None)


def request_body(schema: Schema, versions: Sequence[int]) -> dict[str, Any]:
    """Return a schema as a registry takes it. ``versions`` are those of its references."""
    references = [
        {"name": reference.name, "subject": reference.subject, "version": version}
        for reference, version in zip(schema.references, versions, strict=True)
    ]
    optional = {"references": references, "metadata": schema.metadata, "ruleSet": schema.rules}
    return {"schema": schema.text, "schemaType": schema.type} | {key: part for key, part in optional.items() if part}


def subject_change(
    name: str,
    declared: Subject,
    findings: Findings,
    *,
    found: Sequence[int | None],
    latest: int | None,
    level: str | None,
) -> Change[SubjectUpdate] | None:
    """Return the change of a declared subject, if there is one.

    ``found`` has the registry's version of each declared schema, ``latest`` its newest one, and ``level`` the subject's
    own compatibility level.
    """
    # A missing version before a present one stays missing, because it would become the latest.
    first = max((position + 1 for position, version in enumerate(found) if version is not None), default=0)
    positions = tuple(range(first, len(found)))
    findings.warnings += [
        f"subject {name} lacks versions[{position + 1}] of the file, which cannot be registered before a later one"
        for position in range(first)
        if found[position] is None
    ]
    if found and not positions and found[-1] != latest:
        findings.warnings.append(
            f"the schema of subject {name} is its version {found[-1]}, but the latest is {latest}, which a "
            "producer or a query may be writing: declare that one, or omit a subject that a query registers"
        )
    if not positions and level == declared.compatibility:
        return None
    # The history of a subject need not satisfy its present level. An interrupted apply finds it still unchecked.
    is_history = len(found) > 1 and bool(positions) and (latest is None or level == UNCHECKED)
    during = UNCHECKED if is_history else declared.compatibility
    details = tuple(f"new version: {declared.versions[position].type}" for position in positions)
    if level != declared.compatibility:
        before = {} if level is None else {"compatibility": level}
        details += setting_details({"compatibility": declared.compatibility}, before if level or latest else None)
    return Change(
        phase=Phase.SCHEMAS,
        action="create" if latest is None and level is None else "update",
        kind="subject",
        name=name,
        request=SubjectUpdate(positions=positions, before=level, during=during, after=declared.compatibility),
        details=details,
    )


def subject_deletions(
    declared: Manifest, live: Mapping[str, Subject], topics: Collection[str]
) -> Iterator[Change[None]]:
    """Yield the deletions, each before those of the subjects that it refers to.

    The subjects of the ``topics`` that stay are kept, because producers, queries and connectors register them. So are
    those that a kept one refers to.
    """
    pending = [
        name
        for name in live
        if name in declared.schemas
        or not declared.is_owner("schemas", name)
        or topic_of(name) in topics
        or is_internal(topic_of(name))
    ]
    pending += [name for subject in declared.schemas.values() for name in _referenced(subject)]
    kept = set()
    while pending:
        name = pending.pop()
        kept.add(name)
        pending += _referenced(live.get(name, Subject())) - kept
    unwanted = {name: subject for name, subject in live.items() if name not in kept}
    for name in reversed(in_reference_order(unwanted)):
        losses = ("All its versions are soft-deleted. Records that use them stay readable.",)
        yield Change(phase=Phase.OLD_SCHEMAS, action="delete", kind="subject", name=name, request=None, losses=losses)


def topic_of(subject: str) -> str:
    """Return the topic of a subject by Confluent's default strategy; an empty text if it has none."""
    topic, _, part = subject.rpartition("-")
    return topic if part in ("key", "value") else ""


def _referenced(subject: Subject) -> set[str]:
    return {reference.subject for schema in subject.versions for reference in schema.references}
