"""What an export of a registry leaves out."""

from typing import Any
from unittest.mock import Mock

from ottla.cli.calls.schemas import Registry
from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.model import Manifest, Subject
from ottla.cli.manifest.subjects import Subjects
from ottla.formats.registry_client import RegistryClientError

ANSWERS = {
    "/schemas": [],
    "/contexts": [".", ".eu"],
    "/config": {"compatibilityLevel": "FULL"},
    "/mode": {"mode": "READWRITE"},
}


def ask(_method: str, path: str, _body: Any = None) -> Any:
    if (answer := ANSWERS.get(path.partition("?")[0])) is None:
        raise RegistryClientError("not authorized", 403, 403)
    return answer


def test_the_hidden_settings_of_a_context_are_a_warning() -> None:
    findings = Findings()
    exported = Subjects(Registry(Mock(ask=ask)), Manifest()).export((), findings)
    assert exported.registry == {"compatibility": "FULL"}
    assert findings.warnings == ["any settings of context :.eu: are left out, and cannot be read: not authorized"]


def test_deleted_schemas_are_a_warning_and_the_level_of_a_subject_without_versions_is_exported() -> None:
    stored = {"subject": "kept", "version": 2, "schema": '"int"'}
    deleted = [stored | {"version": 1}, stored | {"subject": "gone"}]
    answers = ANSWERS | {
        "/contexts": ["."],
        "/config/orders-value": {"compatibilityLevel": "NONE"},
        "/mode/gone": {"mode": "IMPORT"},
    }

    def answer(_method: str, path: str, _body: Any = None) -> Any:
        if path.startswith("/schemas"):
            return [stored, *deleted] if "deleted=true" in path else [stored]
        if path.endswith("/hidden-key"):
            raise RegistryClientError("not authorized", 403, 403)
        if path not in answers:
            raise RegistryClientError("not set", 404, 40408)
        return answers[path]

    exported = Subjects(Registry(Mock(ask=answer)), Manifest()).export(["orders", "hidden"], findings := Findings())
    assert exported.schemas.keys() == {"kept", "orders-value"}
    assert exported.schemas["orders-value"] == Subject(compatibility="NONE")
    assert findings.warnings == [
        "the soft-deleted schemas of these subjects are left out, although records may use them: gone, kept",
        "a manifest cannot declare these settings of subject gone, which are left out: mode",
        "any settings of these subjects are left out, and cannot be read: hidden-key",
    ]
