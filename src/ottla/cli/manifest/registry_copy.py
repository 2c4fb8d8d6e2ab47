"""Ottla's registry in memory, with those subjects of a real one that a registration depends on."""

from collections.abc import Mapping
from typing import Any

import msgspec

from ottla.cli.calls.schemas import Registry
from ottla.model.machine import Decision
from ottla.registry.errors import RegistryError
from ottla.registry.schemas.schema import Reference
from ottla.registry.store.subjects import Draft, Subjects
from ottla.services.topic_machine import TopicRecord


class RegistryCopy:
    """Copies a subject when it is first needed. All version numbers in its interface are those of the original."""

    def __init__(self, original: Registry) -> None:
        self._original = original
        self._existing = set(original.subjects())
        self._subjects = Subjects()
        self._numbers: dict[str, dict[int, int]] = {}
        """By subject and the original's version, that of the copy, which has no gaps."""

    def register(self, subject: str, body: Mapping[str, Any], level: str) -> int:
        """Register a schema under a compatibility level, and return its version. Raises ``ValueError``."""
        try:
            version = max(self._copied(subject), default=0) + 1
            self._commit(self._subjects.set_config(subject, {"compatibility": level}))
            self._add(subject, version, body, force=False)
        except RegistryError as error:
            raise ValueError(f"the registry would refuse its schema: {error.message}") from None
        return version

    def _copied(self, subject: str) -> Mapping[int, int]:
        if subject not in self._numbers:
            self._numbers[subject] = {}
            for row in self._original.versions(subject, None, deleted=False) if subject in self._existing else ():
                stored = msgspec.to_builtins(self._original.version(subject, str(row.version)))
                self._add(subject, row.version, {**stored, "schemaType": row.type}, force=True)
        return self._numbers[subject]

    def _add(self, subject: str, version: int, body: Mapping[str, Any], *, force: bool) -> None:
        references = []
        for reference in msgspec.convert(body.get("references", ()), list[Reference]):
            number = self._copied(reference.subject).get(reference.version)
            if number is None:
                raise ValueError(f"it refers to version {reference.version} of {reference.subject}, which is missing")
            references.append(Reference(reference.name, reference.subject, number))
        fields = {"metadata": body.get("metadata"), "rules": body.get("ruleSet")}
        draft = msgspec.convert({"text": body["schema"], "type": body["schemaType"], **fields}, Draft)
        decision = self._subjects.register(
            subject, msgspec.structs.replace(draft, references=tuple(references)), force=force
        )
        self._commit(decision)
        assert decision.response is not None
        self._numbers[subject][version] = decision.response.version

    def _commit(self, decision: Decision[TopicRecord, Any]) -> None:
        for record in decision.records:
            self._subjects.apply(record, 0)
