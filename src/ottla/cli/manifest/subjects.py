"""The subjects of a manifest in a schema registry, through Confluent's API."""

from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from ottla.cli.calls.schemas import Registry, RegistryFailure
from ottla.cli.manifest import schemas
from ottla.cli.manifest.changes import Change, Findings
from ottla.cli.manifest.difference import is_internal
from ottla.cli.manifest.model import Manifest, Reference, Schema, Subject
from ottla.cli.manifest.schemas import SubjectUpdate


class Subjects:
    """Plans and makes the changes of one manifest. Methods raise ``Failure``."""

    def __init__(self, registry: Registry, declared: Manifest) -> None:
        self._registry = registry
        self._declared = declared
        self._versions: dict[tuple[str, int], int] = {}
        """The registry's version of each declared schema that it has, by subject and position."""

    def export(self) -> dict[str, Subject]:
        return {
            name: Subject(versions=subject.versions, compatibility=self._own_level(name))
            for name, subject in self._read().items()
            if not is_internal(schemas.topic_of(name))
        }

    def plan(self, topics: Collection[str], findings: Findings) -> list[Change[SubjectUpdate | None]]:
        """Return the changes. ``topics`` are those that the cluster has afterwards."""
        declared = self._declared
        existing = set(self._registry.subjects())
        changes: list[Change[SubjectUpdate]] = []
        for name in schemas.in_reference_order(declared.schemas):
            try:
                change = self._plan_subject(name, findings, exists=name in existing)
                if change is not None:
                    changes.append(change)
                    self._check(change, changes)
            except (RegistryFailure, ValueError) as error:
                findings.problems.append(f"subject {name}: {error}")
        if not declared.owns.get("schemas"):
            return [*changes]
        return [*changes, *schemas.subject_deletions(declared, self._read(), topics)]

    def make(self, change: Change[SubjectUpdate | None]) -> None:
        name, update = change.name, change.request
        if update is None:
            self._registry.delete(name, None, permanent=False)
            return
        self._set_level(name, update.before, update.during)
        for position in update.positions:
            body = self._body(self._declared.schemas[name].versions[position])
            assert body is not None, "subjects are registered in the order of their references"
            self._versions[name, position] = self._registry.register(name, body, normalize=False).version
        self._set_level(name, update.during, update.after)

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
        if (mode := self._registry.setting("mode", name).value) != "READWRITE":
            raise ValueError(f"it takes no new version in the mode {mode}; see `ottla schema mode`")
        body = self._body(self._declared.schemas[name].versions[update.positions[0]])
        if body is None or len(update.positions) > 1 or update.during != update.before:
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
            level = update.during or self._registry.setting("config", None).value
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
