"""Lets the subject of a captured table follow DDL, unless someone has chosen its compatibility level.

The DDL has happened, and no schema that is backward compatible describes a new type or key. A level that someone has
chosen is the consumers' contract. The registry's default is not, and enforcing it would only stop the table.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

from ottla.formats.registry_client import RegistryClient, RegistryClientError

_DEFAULT_LEVEL: Final = "BACKWARD"


def has_default_level(registry: RegistryClient, subject: str) -> bool:
    """Return True if a subject has no configuration of its own, and inherits the level of a new registry."""
    try:
        registry.ask("GET", _path(subject))
    except RegistryClientError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        inherited = registry.ask("GET", f"{_path(subject)}?defaultToGlobal=true")
        return isinstance(inherited, dict) and inherited.get("compatibilityLevel") == _DEFAULT_LEVEL
    return False


@contextmanager
def unchecked(registry: RegistryClient, subject: str) -> Iterator[None]:
    """Let a subject without a configuration take any schema. Afterwards it is protected from other producers again."""
    registry.ask("PUT", _path(subject), {"compatibility": "NONE"})
    try:
        yield
    finally:
        registry.ask("DELETE", _path(subject))


def _path(subject: str) -> str:
    return f"/config/{quote(subject, safe='')}"
