"""How `ottla cluster health` and `ottla doctor` reach Connect and SQL, and log in to them."""

from typing import TYPE_CHECKING

import click

from ottla.cli.connection import CLIENT_ID, Connection
from ottla.cli.options import Scope, duration_seconds

if TYPE_CHECKING:
    from ottla.monitoring.health import ServiceAccess
    from ottla.monitoring.jobs import RunningSink
    from ottla.operations.rows import Acknowledged, ClusterHealth, JobName
    from ottla.runtime.http_client import Endpoint, HttpClient


async def examine(connection: Connection, scope: Scope, *, deep: bool) -> "ClusterHealth":
    """Check a running cluster."""
    from ottla.monitoring.health import judge_platform

    access = None if scope.brokers_only else _access(connection, scope.connect_url, scope.sql_url)
    stall_seconds = duration_seconds(scope.stalled_after)
    async with connection.admin() as admin:
        return await judge_platform(admin, connection, access, deep=deep, stall_seconds=stall_seconds)


async def acknowledge_losses(
    connection: Connection, job: "JobName | None", *, connect_url: str | None, sql_url: str | None
) -> "Acknowledged":
    """Acknowledge the dropped records of one job, or of all."""
    from ottla.monitoring.acknowledge import acknowledge

    access = _access(connection, connect_url, sql_url)
    async with connection.admin() as admin:
        return await acknowledge(admin, access, job)


async def find_running_sinks(connection: Connection) -> "list[RunningSink] | None":
    """Return the sinks that are running, or None if Connect does not tell them."""
    from ottla.monitoring.health import running_sinks

    async with connection.admin() as admin:
        return await running_sinks(admin, _access(connection, None, None))


def _access(connection: Connection, connect_url: str | None, sql_url: str | None) -> "ServiceAccess":
    from ottla.cli.service_login import CONNECT_URL, METRICS_URL, SQL_URL, ServiceLogin, service_login
    from ottla.client import parse_bootstrap
    from ottla.client._internal import login_of
    from ottla.formats.registry.config import split_config
    from ottla.monitoring.health import ServiceAccess
    from ottla.monitoring.reports import CONNECT_SECONDS, READ_SECONDS
    from ottla.runtime.http_client import parse_endpoint
    from ottla.settings.values import parse_list

    config = connection.config
    urls = {"connect": connect_url or config.get(CONNECT_URL), "sql": sql_url or config.get(SQL_URL)}
    endpoints = {}
    for name, url in urls.items():
        try:
            if url:
                endpoints[name] = parse_endpoint(url)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint=f"--{name}-url") from None

    def listed(key: str) -> list["Endpoint"]:
        try:
            return [parse_endpoint(url) for url in parse_list(config.get(key, ""))]
        except ValueError as error:
            raise click.UsageError(f"{key}: {error}") from None

    uses_tls = config.get("security.protocol", "").upper().endswith("SSL")

    def client(endpoint: "Endpoint") -> "HttpClient":
        login = service_login(endpoint.url, config)
        if uses_tls and endpoint.url.startswith("http:") and endpoint not in endpoints.values():
            login = ServiceLogin()  # Without a certificate, nothing proves that the member is one of the services.
        return login.client(endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS)

    return ServiceAccess(
        clients={"client.id": CLIENT_ID, **connection.effective_config()},
        endpoints=endpoints,
        registries=listed("schema.registry.url"),
        registry_settings=split_config(config)[0],
        setting="--{}-url",
        client=client,
        bootstrap_host=parse_bootstrap(connection.bootstrap)[0][0],
        uses_tls=uses_tls,
        has_login=bool(login_of(config)),
        console_urls=[endpoint.url for endpoint in listed(METRICS_URL)],
    )
