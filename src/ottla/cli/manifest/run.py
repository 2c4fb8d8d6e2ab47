"""Plans, applies and exports a manifest across the brokers and the services. All methods block.

Nothing is stored between runs. Each change is decided from what the cluster has, so a run that has failed halfway is
finished by the next one.
"""

import socket
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final

import click
from msgspec.structs import replace

from ottla.cli.connection import DEFAULT_BOOTSTRAP, Connection
from ottla.cli.launch.services_process import DEFAULT_HOST, SERVICES
from ottla.cli.manifest import sinks
from ottla.cli.manifest.brokers import Brokers
from ottla.cli.manifest.changes import Change, Findings, Phase, Plan
from ottla.cli.manifest.model import SERVICE_OF, Manifest
from ottla.cli.service_login import URL_KEYS
from ottla.client._internal import Portal

if TYPE_CHECKING:
    from ottla.cli.manifest.connectors import Connectors
    from ottla.cli.manifest.queries import Queries
    from ottla.cli.manifest.subjects import Subjects

WAIT_SECONDS: Final = 120.0
URL_OPTIONS: Final = {"registry": "--registry", "connect": "--connect-url", "sql": "--sql-url"}
_OF_BROKERS: Final = ("topic", "group", "quota", "acl")


def service_urls(connection: Connection, given: Mapping[str, str | None], services: Collection[str]) -> dict[str, str]:
    """Return the URLs of those of the services that are known to belong to the cluster.

    A local port counts only for the local broker, so that no manifest is applied to two clusters.
    """
    is_local = connection.bootstrap.replace("localhost", DEFAULT_HOST) == DEFAULT_BOOTSTRAP
    urls = {}
    for service in services:
        if url := given.get(service) or connection.config.get(URL_KEYS[service]):
            urls[service] = url
        elif is_local and _is_listening(port := SERVICES[service].port):
            urls[service] = f"http://{DEFAULT_HOST}:{port}"
    return urls


@contextmanager
def open_run(connection: Connection, urls: Mapping[str, str], declared: Manifest) -> "Iterator[Run]":
    """Connect to the brokers. Raises ``click.UsageError`` if the manifest needs a service whose URL is unknown."""
    for section, service in SERVICE_OF.items():
        if declared.has(section) and service not in urls:
            raise click.UsageError(
                f"the file has {section}, but no address of that service is known: pass {URL_OPTIONS[service]}, or "
                f"set {URL_KEYS[service]} in the profile"
            )
    portal = Portal("ottla apply")
    try:
        admin = portal.call(connection.admin)
        try:
            portal.run(admin.start())
            yield Run(connection, urls, declared, portal, Brokers(admin, declared, _principal(connection)))
        finally:
            portal.run(admin.close())
    finally:
        portal.close()


class Run:
    """One manifest and one cluster. Methods raise ``Failure`` and ``KafkaError``."""

    def __init__(
        self, connection: Connection, urls: Mapping[str, str], declared: Manifest, portal: Portal, brokers: Brokers
    ) -> None:
        self._config = connection.config
        self._urls = urls
        self._declared = declared
        self._portal = portal
        self._brokers = brokers

    def plan(self) -> Plan:
        """Compare the cluster with the manifest, and validate the changes. It changes nothing."""
        declared, findings = self._declared, Findings()
        changes: list[Change[Any]] = self._portal.run(self._brokers.plan(findings))
        existing = set(self._brokers.topic_names)
        in_use: set[str] = set()
        in_sql: set[str] = set()
        consulted = declared.consulted_services & self._urls.keys()
        if "connect" in consulted:
            of_connectors = self._connectors.plan(findings)
            changes += of_connectors
            if declared.deletes_by_topic:
                deleted = [change.name for change in of_connectors if change.action == "delete"]
                in_use |= self._connectors.topics_in_use(deleted)
        if "sql" in consulted:
            # A new or changed source may register newer schemas before the statements run.
            knows_schemas = "registry" in consulted and all(change.phase is not Phase.SOURCES for change in changes)
            sql = self._queries.plan(existing, findings, self._subjects.latest if knows_schemas else None)
            changes += sql.changes
            in_sql = sql.topics
            in_use |= in_sql
            changes += self._possible_cleanup(sql.cleanup, findings)
            changed = [change.name for change in changes if change.kind == "connector"]
            findings.warnings += sinks.unreadable_results(declared, sql.results, changed)
        findings.warnings += sinks.missing_topics(declared, existing | in_sql)
        deletions = self._portal.run(self._brokers.plan_deletions(in_use))
        for service in sorted({"connect", "sql"} - consulted) if deletions else ():
            findings.warnings.append(f"without {URL_OPTIONS[service]}, a topic is deleted even if that service uses it")
        if declared.has("schemas"):
            remaining = existing.difference(change.name for change in deletions).union(declared.topics, in_use)
            changes += self._subjects.plan(remaining, findings)
        return Plan.of([*changes, *deletions], findings)

    def apply(
        self, plan: Plan, wait_seconds: float, tell: Callable[[str], None], *, allow_losses: bool = False
    ) -> Iterator[Change[Any]]:
        """Make the changes of this run's plan, and yield each one when it is made."""
        assert not plan.problems
        if self._declared.connectors:
            self._connectors.send_secrets(tell)
        for _, of_phase in groupby(plan.changes, key=lambda change: change.phase):
            changes: Sequence[Change[Any]] = list(of_phase)
            kind = changes[0].kind
            if kind == "acl":
                self._portal.run(self._brokers.make(changes))
                yield from changes
            else:
                for change in changes:
                    self._make(change, wait_seconds, tell, allow_losses=allow_losses)
                    yield change
            if kind in _OF_BROKERS:
                self._portal.run(self._brokers.wait_until_visible(changes))

    def export(self, findings: Findings) -> Manifest:
        """Return the manifest of the cluster, with the services whose URLs this run has."""
        manifest = self._portal.run(self._brokers.export(findings))
        if "registry" in self._urls:
            of_registry = self._subjects.export(manifest.topics, findings)
            manifest = replace(manifest, registry=of_registry.registry, schemas=of_registry.schemas)
        return replace(
            manifest,
            connectors=self._connectors.export(findings) if "connect" in self._urls else {},
            sql=self._queries.export(manifest, findings) if "sql" in self._urls else (),
        )

    def _possible_cleanup(self, cleanup: Sequence[Change[None]], findings: Findings) -> list[Change[None]]:
        """Omit the deletions of subjects that may be older than this plan."""
        if "registry" in self._urls:
            return [change for change in cleanup if change.kind != "subject" or self._subjects.is_new(change.name)]
        findings.warnings += [
            f"without {URL_OPTIONS['registry']}, subject {change.name} stays, although its topic is deleted"
            for change in cleanup
            if change.kind == "subject"
        ]
        return [change for change in cleanup if change.kind != "subject"]

    def _make(
        self, change: Change[Any], wait_seconds: float, tell: Callable[[str], None], *, allow_losses: bool
    ) -> None:
        if change.phase is Phase.SQL:
            self._queries.make(change, wait_seconds, tell, allow_losses=allow_losses)
        elif change.phase is Phase.OLD_QUERIES:
            self._queries.terminate_writer(change.name, wait_seconds, tell)
        elif change.kind == "registry":
            self._subjects.set_global(change)
        elif change.kind == "subject":
            self._subjects.make(change)
        elif change.kind == "connector":
            self._connectors.make(change)
        else:
            self._portal.run(self._brokers.make([change]))

    @cached_property
    def _subjects(self) -> "Subjects":
        from ottla.cli.calls.schemas import Registry
        from ottla.cli.manifest.subjects import Subjects
        from ottla.cli.records.schema_values import registry_client

        return Subjects(Registry(registry_client(self._urls["registry"], self._config)), self._declared)

    @cached_property
    def _connectors(self) -> "Connectors":
        from ottla.cli.connect.client import ConnectClient
        from ottla.cli.manifest.connectors import Connectors

        return Connectors(ConnectClient(self._urls["connect"], self._config), self._declared)

    @cached_property
    def _queries(self) -> "Queries":
        from ottla.cli.manifest.queries import Queries
        from ottla.cli.sql.client import SqlClient

        return Queries(SqlClient(self._urls["sql"], self._config), self._declared)


def _principal(connection: Connection) -> str | None:
    """Return the user as the brokers see it. Only they know how a certificate or a token is mapped to one."""
    from ottla.client._internal import login_of, security_options

    if not login_of(connection.config):
        return "User:ANONYMOUS"
    username = getattr(security_options(connection.config).get("sasl"), "username", None)
    return None if username is None else f"User:{username}"


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((DEFAULT_HOST, port)) == 0
