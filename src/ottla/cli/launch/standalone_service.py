"""`ottla NAME start`: one service in the foreground, for any Kafka cluster."""

from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

import click

from ottla.cli.connection import Connection, key_values, service_settings, uses_current_login
from ottla.cli.launch.service_properties import check_security_spelling, listener_of, own_name, with_https_settings
from ottla.cli.launch.services_process import (
    DEFAULT_HOST,
    EVERYWHERE,
    POOL_USERS,
    REGISTRY_USERS,
    SERVICES,
    SQL_LISTENER,
    USER_ACTORS,
    exposure_warning,
    listen_failure,
    open_socket,
    serve,
)
from ottla.cli.options import HELP_NAMES, Failure, Number, connection_options
from ottla.cli.output.printing import say

ADVERTISED_HOST: Final = {"connect": "rest.advertised.host.name", "registry": "host.name"}
"""The setting in which a service has the name under which other instances reach it."""

SETTINGS_PARSERS: Final = {
    "connect": "ottla.connect.config.worker_settings:worker_settings",
    "console": "ottla.console.settings:console_settings",
    "registry": "ottla.registry.instance_settings:instance_settings",
    "rest": "ottla.rest_proxy.settings:rest_settings",
    "sql": "ottla.sql.server_settings:server_settings",
}
"""Functions that parse a service's settings. The result has ``clients``, ``security`` and ``warnings``."""


def start_command(
    name: str, summary: str = "", properties_help: str = "A properties file with its settings."
) -> click.Command:
    """Make the `start` command of a service."""

    @click.command(name="start", context_settings=HELP_NAMES, params=_listener_options(name, properties_help))
    @click.option(
        "-c",
        "assignments",
        metavar="KEY=VALUE",
        multiple=True,
        callback=key_values,
        help="Service setting, such as ottla.services.allowed.origins; repeatable.",
    )
    @connection_options
    def start(
        host: str | None,
        port: int | None,
        assignments: dict[str, str],
        connection: Connection,
        properties: str | None = None,
    ) -> None:
        from ottla.cli.launch.lent_login import with_required_login

        try:
            config = with_https_settings(service_settings(name, properties, assignments))
            if name in USER_ACTORS and uses_current_login(name, properties, assignments):
                config = with_required_login(name, config)
            clients = _check_settings(name, config)
            listener_host, listener_port = listener_of(name, config.get("listeners", ""))
        except ValueError as error:
            raise click.UsageError(str(error)) from None
        host = listener_host if host is None else host
        run_standalone(name, config, clients, host, listener_port if port is None else port)

    ready = f"Once ready, it prints `ready {name}=http://HOST:PORT` as the first line on stdout."
    start.help = f"{summary}\n\n{ready}" if summary else f"Start the {name} service. {ready}"
    return start


def _listener_options(name: str, properties_help: str) -> list[click.Parameter]:
    port = SERVICES[name].port
    host_help, port_help = "Address to listen on.", "Port, 0 for a free one."
    path, default = click.Path(dir_okay=False, exists=True), "default: from listeners in FILE, else"
    return [
        click.Option(["--config", "properties"], type=path, metavar="FILE", help=properties_help),
        click.Option(["--host"], help=f"{host_help}  [{default} {DEFAULT_HOST}]"),
        click.Option(["--port"], type=Number(0, 65535), help=f"{port_help}  [{default} {port}]"),
    ]


def _check_settings(name: str, config: Mapping[str, str]) -> dict[str, str]:
    """Print the warnings about a service's settings, and return those of its Kafka clients. Raises ``ValueError``."""
    from pkgutil import resolve_name

    from ottla.services import access
    from ottla.services.pool.settings import POOL_SETTINGS

    _check_pool_settings(name, config)
    check_security_spelling(config)
    clients = {key: value for key, value in config.items() if key not in (*access.SETTINGS, *POOL_SETTINGS)}
    if name in SETTINGS_PARSERS:
        settings = resolve_name(SETTINGS_PARSERS[name])(clients)
        clients = settings.clients
        settings.security.check_clients(clients)
        for warning in (*settings.security.check_stores(), *settings.warnings):
            say(f"warning: {warning}")
    Connection(config=clients).check()
    return clients


def run_standalone(name: str, config: Mapping[str, str], clients: Mapping[str, str], host: str, port: int) -> None:
    """Serve one service until SIGTERM or SIGINT."""
    from ottla.cli.launch.lent_login import warn_of_lent_login
    from ottla.runtime import loop
    from ottla.runtime.logging import log_to_stderr
    from ottla.services.access import access_rules
    from ottla.services.security.settings import split_security

    try:
        advertised = config.get(ADVERTISED_HOST.get(name, ""), host)
        if name == "sql":
            advertised = urlsplit(config.get(SQL_LISTENER, "")).hostname or (own_name() if host in EVERYWHERE else host)
        access = access_rules(config, (host, advertised))
        if name in REGISTRY_USERS:
            _check_registry_settings(config)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    log_to_stderr("warning")
    try:
        sockets = {name: open_socket(host, port)}
    except OSError as error:
        raise Failure(
            f"{name} cannot listen on {host}, port {port}: {listen_failure(error)}",
            "choose another port with --port (0 for a free one), or a local address with --host.",
        ) from None
    if name == "connect" and sockets[name].getsockname()[0] in EVERYWHERE:
        config = {ADVERTISED_HOST[name]: own_name(), **config}
    if name == "sql" and host in EVERYWHERE:
        config = {
            SQL_LISTENER: f"{split_security(config)[0].scheme}://{advertised}:{sockets[name].getsockname()[1]}",
            **config,
        }
    if (warning := exposure_warning(sockets, config, "--host ")) is not None:
        say(warning)
    lent_login = None if split_security(config)[0].methods else warn_of_lent_login((name,), clients)
    loop.run(serve(config, sockets, access=access, at_once=(name,), announce=True, lent_login=lent_login))


def _check_pool_settings(name: str, config: Mapping[str, str]) -> None:
    """Raise ``ValueError`` for a setting of the worker pool that is invalid or would have no effect."""
    from ottla.services.pool.settings import POOL_SETTINGS, pool_settings

    pool_settings(config)
    if name not in POOL_USERS and (given := [key for key in POOL_SETTINGS if key in config]):
        raise ValueError(f"{given[0]}: the {name} service has no worker processes")


def _check_registry_settings(config: Mapping[str, str]) -> None:
    """Raise ``ValueError`` for a setting of the schema registry's client that cannot be obeyed."""
    from ottla.formats.registry.config import split_config
    from ottla.formats.registry_client import configured_registry

    configured_registry(split_config(config)[0])
