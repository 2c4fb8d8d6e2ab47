"""The export of a registry without the permissions of an administrator."""

from typing import Any
from unittest.mock import Mock

from ottla.cli.calls.schemas import Registry
from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.model import Manifest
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
    exported = Subjects(Registry(Mock(ask=ask)), Manifest()).export(findings)
    assert exported.registry == {"compatibility": "FULL"}
    assert findings.warnings == ["any settings of context :.eu: are left out, and cannot be read: not authorized"]
