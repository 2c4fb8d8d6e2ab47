"""What a manifest declares. A cluster is read into the same values, so a plan compares like with like."""

from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, Final, Literal

from msgspec import Struct

from ottla.security.acls.model import AclBinding

if TYPE_CHECKING:
    from ottla.cli.manifest.sql.statements import Statement

Section = Literal["topics", "groups", "schemas", "acls", "quotas", "connectors", "sql"]
SECTIONS: Final[tuple[Section, ...]] = ("topics", "groups", "schemas", "acls", "quotas", "connectors", "sql")
SERVICE_OF: Final[Mapping[Section, str]] = {"schemas": "registry", "connectors": "connect", "sql": "sql"}
DEFAULT_ENTITY: Final = "<default>"
"""The name of a quota's default entity, as in Apache Kafka's tools."""
REGISTRY_MODES: Final = ("READWRITE", "READONLY", "READONLY_OVERRIDE")
"""The other modes are steps of a migration, in which a schema has to come with its id."""

Settings = Mapping[str, str]
QuotaEntity = tuple[tuple[str, str | None], ...]
"""Entity types with their names, sorted by type. ``None`` is the default."""


class Topic(Struct, frozen=True, kw_only=True):
    """A count that is None is the broker's default for a new topic, and is not compared."""

    partitions: int | None = None
    replicas: int | None = None
    config: Settings = {}


class Reference(Struct, frozen=True, kw_only=True):
    """Without a ``version``, it means the last one that the manifest declares, or else the registry's latest."""

    name: str
    subject: str
    version: int | None = None


class Schema(Struct, frozen=True, kw_only=True):
    """One version of a subject. ``version`` is the number by which references in the same manifest name it."""

    text: str
    type: str
    references: tuple[Reference, ...] = ()
    metadata: Mapping[str, Any] | None = None
    rules: Mapping[str, Any] | None = None
    version: int | None = None


class Subject(Struct, frozen=True, kw_only=True):
    """``versions`` are ordered from old to new. Without a ``compatibility``, the subject has the registry's."""

    versions: tuple[Schema, ...] = ()
    compatibility: str | None = None


class Manifest(Struct, frozen=True, kw_only=True):
    """``owns`` has, by section, the patterns of the names that are deleted unless they are declared.

    ``registry`` has the global ``compatibility`` and ``mode``. All files of a cluster share them, so one that is not
    declared stays as it is.
    """

    topics: Mapping[str, Topic] = {}
    groups: Mapping[str, Settings] = {}
    registry: Settings = {}
    schemas: Mapping[str, Subject] = {}
    acls: tuple[AclBinding, ...] = ()
    quotas: Mapping[QuotaEntity, Mapping[str, float]] = {}
    connectors: Mapping[str, Settings] = {}
    sql: "tuple[Statement, ...]" = ()
    owns: Mapping[Section, tuple[str, ...]] = {}

    def has(self, section: Section) -> bool:
        """Return True if the manifest says anything about a section. Nothing else of a cluster is read."""
        return bool(getattr(self, section) or self.owns.get(section) or (section == "schemas" and self.registry))

    def is_owner(self, section: Section, name: str) -> bool:
        return any(fnmatchcase(name, pattern) for pattern in self.owns.get(section, ()))

    @property
    def services(self) -> list[str]:
        """The services that the manifest needs beside the brokers."""
        return [service for section, service in SERVICE_OF.items() if self.has(section)]

    @property
    def consulted_services(self) -> set[str]:
        """Those services, and the ones that are asked if their addresses are known."""
        consulted = set(self.services)
        if self.deletes_by_topic:
            consulted |= {"connect", "sql"}  # For the topics that they use.
        if self.sql:
            consulted.add("registry")  # For the schemas that streams infer their columns from.
        return consulted

    @property
    def deletes_by_topic(self) -> bool:
        """True if the manifest owns topics or subjects. Those of a topic that is in use are never deleted."""
        return bool(self.owns.get("topics") or self.owns.get("schemas"))


def entity_text(entity: QuotaEntity) -> str:
    """Return ``user=alice client-id=<default>``."""
    return " ".join(f"{kind}={name or DEFAULT_ENTITY}" for kind, name in reversed(entity))
