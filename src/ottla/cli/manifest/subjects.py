"""The subjects of a manifest in a schema registry, through Confluent's API."""

from collections.abc import Collection, Iterator, Mapping
from functools import cached_property
from typing import Any, get_args

import msgspec

from ottla.cli.calls.schemas import Registry, RegistryFailure
from ottla.cli.manifest import schemas
from ottla.cli.manifest.changes import Change, Findings
from ottla.cli.manifest.difference import is_internal
from ottla.cli.manifest.model import REGISTRY_MODES, Manifest, Reference, Schema, Subject
from ottla.cli.manifest.schemas import SubjectUpdate
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegisteredSchema, topic_subject
from ottla.operations.findings import shown_names


class Subjects:
    """Plans and makes the changes of one manifest. Methods raise ``Failure``."""

    def __init__(self, registry: Registry, declared: Manifest) -> None:
        self._registry = registry
        self._declared = declared
        self._versions: dict[tuple[str, int], int] = {}
        """The registry's version of each declared schema that it has, by subject and position."""
        self._latest: dict[str, RegisteredSchema | None] = {}

    def export(self, topics: Collection[str], findings: Findings) -> Manifest:
        """Return the subjects, and the global settings that are not the default."""
        live = self._read()
        subjects = {}
        for name, subject in live.items():
            if not is_internal(schemas.topic_of(name)):
                own = self._registry.own_settings(name)
                subjects[name] = Subject(versions=subject.versions, compatibility=own.pop("compatibility", None))
                findings.warnings += _left_out(f"subject {name}", own)
        if deleted := self._with_deleted_versions(live):
            findings.warnings.append(
                "the soft-deleted schemas of these subjects are left out, although records may use them: "
                f"{shown_names(deleted)}"
            )
        # No registry lists the subjects that have only settings, so the likely names are tried.
        likely = {*deleted, *(topic_subject(topic, part) for topic in topics for part in get_args(Part))}
        subjects |= self._without_versions(likely - live.keys(), findings)
        for context in self._registry.contexts():
            try:
                findings.warnings += _left_out(f"context {context}", self._registry.own_settings(context))
            except RegistryFailure as error:  # They need an administrator, or Write on the registry's topic.
                findings.warnings.append(f"any settings of context {context} are left out, and cannot be read: {error}")
        settings = {key: value for key, value in self._global.items() if value != schemas.REGISTRY_DEFAULTS.get(key)}
        kept = {
            key: value
            for key, value in settings.items()
            if key == "compatibility" or (key == "mode" and value in REGISTRY_MODES)
        }
        findings.warnings += _left_out("the registry", settings.keys() - kept)
        return Manifest(registry=kept, schemas=subjects)

    def plan(self, topics: Collection[str], findings: Findings) -> list[Change[Any]]:
        """Return the changes. ``topics`` are those that the cluster has afterwards."""
        declared = self._declared
        updates: list[Change[SubjectUpdate]] = []
        for name in schemas.in_reference_order(declared.schemas):
            try:
                change = self._plan_subject(name, findings, exists=name in self._existing)
                if change is not None:
                    updates.append(change)
                    self._check(change, updates)
            except (RegistryFailure, ValueError) as error:
                findings.problems.append(f"subject {name}: {error}")
        changes: list[Change[Any]] = [*updates]
        if declared.registry:
            changes += schemas.registry_changes(declared.registry, self._global)
        if declared.owns.get("schemas"):
            changes += schemas.subject_deletions(declared, self._read(), topics)
        findings.problems += filter(None, map(self._refusal_by_mode, changes))
        return changes

    def is_new(self, name: str) -> bool:
        """Return True if neither the manifest nor, at the time of the plan, the registry has a subject."""
        return name not in self._declared.schemas and name not in self._existing

    def latest(self, name: str) -> RegisteredSchema | None:
        """Return the registry's newest schema of a subject; None if it has none, or hides it from the user."""
        if name not in self._latest:
            try:
                self._latest[name] = self._registry.latest(name)
            except RegistryFailure:
                self._latest[name] = None
        return self._latest[name]

    def set_global(self, change: Change[str]) -> None:
        self._registry.put_setting("mode" if change.name == "mode" else "config", None, change.request)

    def make(self, change: Change[SubjectUpdate | None]) -> None:
        name, update = change.name, change.request
        if update is None:
            # A query that has written nothing may not have registered its subject.
            if name in self._existing or name in self._registry.subjects():
                self._registry.delete(name, None, permanent=False)
            return
        self._set_level(name, update.before, update.during)
        for position in update.positions:
            body = self._body(self._declared.schemas[name].versions[position])
            assert body is not None, "subjects are registered in the order of their references"
            self._versions[name, position] = self._registry.register(name, body, normalize=False).version
        self._set_level(name, update.during, update.after)

    @cached_property
    def _existing(self) -> set[str]:
        return set(self._registry.subjects())

    @cached_property
    def _global(self) -> dict[str, Any]:
        return self._registry.own_settings(None)

    def _refusal_by_mode(self, change: Change[Any]) -> str | None:
        """Return why the registry would not take a change."""
        if change.kind == "registry" and change.name == "mode":
            return None
        mode = self._registry.setting("mode", change.name if change.kind == "subject" else None)
        is_global = mode.inherited or mode.subject is None
        if mode.value == schemas.WRITABLE or (is_global and self._declared.registry.get("mode") == schemas.WRITABLE):
            return None
        registers = isinstance(change.request, SubjectUpdate) and change.request.positions
        if not registers and not mode.value.startswith("READONLY"):
            return None
        remedy = f'declare registry.mode = "{schemas.WRITABLE}"' if is_global else "see `ottla schema mode`"
        return f"{change.kind} {change.name}: the mode {mode.value} does not allow this change; {remedy}"

    def _plan_subject(self, name: str, findings: Findings, *, exists: bool) -> Change[SubjectUpdate] | None:
        subject = self._declared.schemas[name]
        found: list[int | None] = []
        for position, schema in enumerate(subject.versions):
            body = self._body(schema) if exists else None
            version = None if body is None else self._registry.find(name, body)
            found.append(version)
            if version is not None:
                self._versions[name, position] = version
        latest = self._registry.version(name, "latest").version if exists else None
        return schemas.subject_change(name, subject, findings, found=found, latest=latest, level=self._own_level(name))

    def _check(self, change: Change[SubjectUpdate], planned: list[Change[SubjectUpdate]]) -> None:
        """Raise ``ValueError`` if the registry would refuse the last of the ``planned`` changes."""
        name, update = change.name, change.request
        if not update.positions:
            return
        body = self._body(self._declared.schemas[name].versions[update.positions[0]])
        has_new_level = update.during != update.before or self._new_global_level() is not None
        if body is None or len(update.positions) > 1 or has_new_level:
            self._rehearse(planned)
            return
        answer = self._registry.check(name, body, None, normalize=False)
        if not answer.compatible:
            raise ValueError(f"the registry would refuse its schema: {'; '.join(answer.messages)}")

    def _rehearse(self, planned: list[Change[SubjectUpdate]]) -> None:
        """Check a change in a copy: the registry cannot be asked about a level or a reference that it lacks."""
        from ottla.cli.manifest.registry_copy import RegistryCopy

        copy = RegistryCopy(self._registry)
        versions = dict(self._versions)
        for change in planned:
            name, update = change.name, change.request
            level = update.during or self._new_global_level() or self._registry.setting("config", None).value
            for position in update.positions:
                body = self._body(self._declared.schemas[name].versions[position], versions)
                if body is None:
                    return  # The problem of the subject that it refers to is reported.
                try:
                    versions[name, position] = copy.register(name, body, level)
                except ValueError:
                    if change is planned[-1]:
                        raise
                    break

    def _new_global_level(self) -> str | None:
        level = self._declared.registry.get("compatibility")
        return None if level is None or level == self._global["compatibility"] else level

    def _body(self, schema: Schema, known: Mapping[tuple[str, int], int] | None = None) -> dict[str, Any] | None:
        """Return the request for a schema; None if it refers to a declared one that is not registered yet."""
        versions = []
        for reference in schema.references:
            position = schemas.declared_position(reference, self._declared.schemas)
            if position is None:
                version = reference.version or self._registry.version(reference.subject, "latest").version
            else:
                version = (self._versions if known is None else known).get((reference.subject, position))
            if version is None:
                return None
            versions.append(version)
        return schemas.request_body(schema, versions)

    def _own_level(self, name: str) -> str | None:
        setting = self._registry.setting("config", name)
        return None if setting.inherited else setting.value

    def _set_level(self, name: str, before: str | None, after: str | None) -> None:
        if after == before:
            return
        if after is None:
            self._registry.delete_setting("config", name)
        else:
            self._registry.put_setting("config", name, after)

    def _with_deleted_versions(self, live: Mapping[str, Subject]) -> list[str]:
        present = {(name, schema.version) for name, subject in live.items() for schema in subject.versions}
        documents = self._registry.documents(latest_only=False, deleted=True)
        names = {stored["subject"] for stored in documents if (stored["subject"], stored["version"]) not in present}
        return sorted(name for name in names if not is_internal(schemas.topic_of(name)))

    def _without_versions(self, names: Collection[str], findings: Findings) -> dict[str, Subject]:
        """Return those of the subjects that have a compatibility level."""
        subjects = {}
        unreadable = []
        for name in sorted(names):
            try:
                own = self._registry.own_settings(name)
            except RegistryFailure:
                unreadable.append(name)
                continue
            if level := own.pop("compatibility", None):
                subjects[name] = Subject(compatibility=level)
            findings.warnings += _left_out(f"subject {name}", own)
        if unreadable:
            findings.warnings.append(
                f"any settings of these subjects are left out, and cannot be read: {shown_names(unreadable)}"
            )
        return subjects

    def _read(self) -> dict[str, Subject]:
        versions: dict[str, list[Schema]] = {}
        for stored in self._registry.documents(latest_only=False, deleted=False):
            schema = Schema(
                text=stored["schema"],
                type=stored.get("schemaType") or "AVRO",
                references=msgspec.convert(stored.get("references") or (), tuple[Reference, ...]),
                metadata=stored.get("metadata"),
                rules=stored.get("ruleSet"),
                version=stored["version"],
            )
            versions.setdefault(stored["subject"], []).append(schema)
        return {name: Subject(versions=tuple(own)) for name, own in versions.items()}


def _left_out(owner: str, settings: Collection[str]) -> Iterator[str]:
    if settings:
        yield f"a manifest cannot declare these settings of {owner}, which are left out: {', '.join(sorted(settings))}"
