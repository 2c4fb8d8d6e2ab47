"""The services beside a broker: which ones `ottla start` serves, where, and whether there is work to resume.

Imported by every start that has services, before there is anything to serve: it loads nothing of theirs, except to
check settings that were given.
"""

import errno
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.launch.services_process import (
    CONVERTER_REGISTRY,
    EVERYWHERE,
    REGISTRY_URL,
    SERVICES,
    SQL_LISTENER,
    Specification,
    child_command,
    exposure_warning,
    listen_failure,
    open_socket,
    url_of,
)
from ottla.cli.output.printing import say
from ottla.config.definitions import (
    CONNECT_PREFIX,
    REST_PREFIX,
    SCHEMA_REGISTRY_URL,
    SERVICES_CLIENT_PREFIX,
    SQL_PREFIX,
)
from ottla.connect.config.allowed_directories import ALLOWED_DIRECTORIES, AllowedDirectories
from ottla.runtime.logging import get_logger, log_level
from ottla.services.access import ALLOWED_HOSTS, ALLOWED_ORIGINS, access_rules
from ottla.services.launcher import Launch, ServicesProcess
from ottla.services.pool.settings import POOL_SETTINGS
from ottla.services.security.settings import TLS_PREFIX, is_security_setting, split_security
from ottla.settings.references import PROVIDERS
from ottla.storage.file_names import CLUSTER_METADATA, SQL_STATE

if TYPE_CHECKING:
    import socket

    from ottla.config.broker import BrokerConfig

log = get_logger(__name__)

SERVICES_HOST: Final = "ottla.services.host"
CONSOLE_PREFIX: Final = "ottla.console."
SSO_PREFIX: Final = "ottla.console.oidc."
SQL_CONNECT_URL: Final = "ksql.connect.url"
SQL_STATE_DIR: Final = "ksql.streams.state.dir"
WORK: Final = {"connect": "connect-configs", "sql": "_confluent-ksql-default__command_topic"}
"""The topic of each service that goes on with something after a restart."""


class ServicesPlan(Struct, frozen=True, kw_only=True):
    """The services of one `ottla start`."""

    ports: Mapping[str, int]
    host: str
    settings: Mapping[str, str]
    """Of all services."""
    own_settings: dict[str, dict[str, str]]
    """Of single services, by their names."""
    advertised_hosts: tuple[str, ...]
    shares_host: bool = True
    """Whether the services can be reached at the broker's advertised host."""
    registry_socket: "socket.socket | None" = None
    """Opened before the brokers start, which need its address."""


def plan_services(ports: Mapping[str, int], config: "BrokerConfig") -> ServicesPlan:
    """Take the settings of the services from those of the broker. Raises ``ValueError`` for an invalid one."""
    given = config.properties
    keys = (ALLOWED_ORIGINS, ALLOWED_HOSTS, ALLOWED_DIRECTORIES, *POOL_SETTINGS)
    settings = {key: given[key] for key in keys if given.get(key)}
    # The services start later, in another process: an invalid setting has to fail this command.
    access_rules(settings)
    AllowedDirectories.parse(settings.get(ALLOWED_DIRECTORIES, ""))
    host = given.get(SERVICES_HOST, "").strip("[] ") or config.broker_listeners[0].host
    names = (host, *(listener.host for listener in (*config.listeners, *config.advertised_listeners)))
    own_settings = {"sql": _sql_settings(config, ports), "connect": _connect_settings(config, ports)}
    if console := _prefixed(config, CONSOLE_PREFIX, "console", ports):
        own_settings["console"] = console
    own_settings["rest"] = _rest_settings(config, ports)
    has_settings = any(is_security_setting(key) or key.startswith(SERVICES_CLIENT_PREFIX) for key in given)
    if has_settings or config.broker_listeners[0].protocol != "PLAINTEXT":
        _secure(config, settings, own_settings)
    if any(key.startswith(SSO_PREFIX) for key in console):
        _check_console_settings(console, settings)
    if own_settings["connect"]:
        _check_connect_settings(own_settings["connect"], settings)
    return ServicesPlan(
        ports=ports,
        host=host,
        settings=settings,
        own_settings=own_settings,
        advertised_hosts=tuple(dict.fromkeys(names)),
        shares_host=host in (config.broker_listeners[0].host, *EVERYWHERE),
    )


def _secure(config: "BrokerConfig", settings: dict[str, str], own_settings: dict[str, dict[str, str]]) -> None:
    """Add TLS and credentials to the settings. A registry other than that of this process gets none of them."""
    from ottla.cli.launch.embedded_security import registry_login, registry_tls, secured_settings

    settings |= secured_settings(config)
    registry, sql = registry_tls(settings), own_settings["sql"]
    if not any(key.startswith(f"{SQL_PREFIX}{REGISTRY_URL}") for key in sql):
        has_login = any(".auth." in key for key in sql)
        own_settings["sql"] = registry | ({} if has_login else registry_login(settings)) | sql
    own_settings["console"] = registry | own_settings.get("console", {})
    if REGISTRY_URL not in own_settings["rest"]:
        own_settings["rest"] = registry | own_settings["rest"]


def _prefixed(config: "BrokerConfig", prefix: str, service: str, ports: Mapping[str, int]) -> dict[str, str]:
    """Return the settings of a service, or none and a warning if it is not served."""
    given = {key: value for key, value in config.properties.items() if key.startswith(prefix)}
    if service in ports:
        return given
    for key in given:
        log.warning("setting without effect", key=key, reason=f"--services does not include {service}")
    return {}


def _connect_settings(config: "BrokerConfig", ports: Mapping[str, int]) -> dict[str, str]:
    prefixed = _prefixed(config, CONNECT_PREFIX, "connect", ports)
    given = {key.removeprefix(CONNECT_PREFIX): value for key, value in prefixed.items()}
    if PROVIDERS in given:
        from ottla.connect.config.providers import resolve_worker_settings

        return resolve_worker_settings(given)
    return given


def _check_connect_settings(own: Mapping[str, str], shared: Mapping[str, str]) -> None:
    """Check the worker's settings together with the client settings that its connectors inherit."""
    from ottla.client._internal import CLIENT_SETTINGS
    from ottla.connect.config.worker_settings import worker_settings

    if "listeners" in own:
        raise ValueError(f"{CONNECT_PREFIX}listeners: use --services connect:PORT and {SERVICES_HOST}")
    inherited = {key: value for key, value in shared.items() if key in CLIENT_SETTINGS}
    # The broker's address is not known before it listens.
    for warning in worker_settings({"bootstrap.servers": "localhost:9092", **inherited, **own}).warnings:
        log.warning("Connect setting", reason=warning)


def _rest_settings(config: "BrokerConfig", ports: Mapping[str, int]) -> dict[str, str]:
    prefixed = _prefixed(config, REST_PREFIX, "rest", ports)
    given = {key.removeprefix(REST_PREFIX): value for key, value in prefixed.items()}
    if "listeners" in given:
        raise ValueError(f"{REST_PREFIX}listeners: use --services rest:PORT and {SERVICES_HOST}")
    if given:
        from ottla.rest_proxy.settings import rest_settings

        for warning in rest_settings({"bootstrap.servers": "localhost:9092", **given}).warnings:
            log.warning("REST proxy setting", reason=warning)
    return given


def _check_console_settings(own: Mapping[str, str], shared: Mapping[str, str]) -> None:
    from ottla.console.settings import console_settings

    for warning in console_settings({**shared, **own}).warnings:
        log.warning("console setting", reason=warning)


def _sql_settings(config: "BrokerConfig", ports: Mapping[str, int]) -> dict[str, str]:
    given = _prefixed(config, SQL_PREFIX, "sql", ports)
    if given:
        from ottla.sql.server_settings import server_settings

        server_settings(given)
    state = os.path.join(os.path.abspath(config.metadata_log_dir), str(CLUSTER_METADATA), SQL_STATE)
    return {SQL_STATE_DIR: state, **given}


def chosen_services(text: str | None, *, usual_port: bool) -> dict[str, int]:
    """Return the services that `--services` names, each with its port; 0 is a free one.

    Without the option these are all if the broker has its usual port, else none. Raises ``ValueError`` for a name that
    there is not.
    """
    if text is None:
        text = "all" if usual_port else "none"
    if text.strip().lower() == "none":
        return {}
    chosen = {}
    for part in ",".join(SERVICES).split(",") if text.strip().lower() == "all" else text.split(","):
        name, _, port = part.strip().lower().partition(":")
        if name not in SERVICES:
            raise ValueError(f"unknown service {name!r}; choose from {', '.join(SERVICES)}, all or none")
        if port and not (port.isdecimal() and int(port) < 65536):
            raise ValueError(f"{port!r} is not a valid port for {name}")
        chosen[name] = int(port) if port else SERVICES[name].port if usual_port else 0
    return chosen


def open_registry(plan: ServicesPlan) -> ServicesPlan:
    """Return the plan with the registry's socket, if it has a registry whose port is free."""
    if "registry" in plan.ports:
        with suppress(OSError):  # ``open_sockets`` reports it, together with the other services.
            return replace(plan, registry_socket=open_socket(plan.host, plan.ports["registry"]))
    return plan


def validation_settings(plan: ServicesPlan, config: "BrokerConfig") -> dict[str, str]:
    """Return the settings with which brokers reach the plan's registry; none if they are configured for another."""
    if plan.registry_socket is None or config.properties.get(SCHEMA_REGISTRY_URL):
        return {}
    if "security.protocol" not in plan.settings:
        return {SCHEMA_REGISTRY_URL: url_of(plan.registry_socket)}
    from ottla.cli.launch.embedded_security import advertised_host, broker_registry_client

    url = url_of(plan.registry_socket)
    if any(key.startswith(TLS_PREFIX) for key in plan.settings):
        url = url_of(plan.registry_socket, "https", advertised_host(config) if plan.shares_host else plan.host)
    return {SCHEMA_REGISTRY_URL: url, **broker_registry_client(plan.settings, config.properties)}


def open_sockets(
    services: Mapping[str, int], host: str, registry: "socket.socket | None" = None
) -> "dict[str, socket.socket]":
    """Listen for each service. One whose port is taken is left out, with a line that says so and a fix."""
    sockets = {}
    is_host_wrong = False
    for name, port in services.items():
        try:
            sockets[name] = registry if name == "registry" and registry is not None else open_socket(host, port)
        except OSError as error:
            address = f"port {port}" if error.errno == errno.EADDRINUSE else f"{host}, port {port}"
            say(f"{name} is disabled: cannot listen on {address}: {listen_failure(error)}")
            is_host_wrong = error.errno not in (errno.EADDRINUSE, errno.EACCES)
    if is_host_wrong:
        say(f"fix: set {SERVICES_HOST} to an address of this machine.")
    elif len(sockets) < len(services):
        option = ",".join(_with_port(name, port if name in sockets else None) for name, port in services.items())
        say(f"fix: start with `--services {option}`, where 0 takes a free port, or give a port of your choice.")
    return sockets


def _with_port(name: str, port: int | None) -> str:
    """Return a service as ``--services`` names it. Without a ``port`` it takes a free one."""
    return name if port == SERVICES[name].port else f"{name}:{port or 0}"


def work_topics(plan: ServicesPlan) -> dict[str, str]:
    """Return ``WORK``, with Connect's config topic as it is configured."""
    return WORK | {"connect": plan.own_settings["connect"].get("config.storage.topic", WORK["connect"])}


def start_services(
    plan: ServicesPlan,
    bootstrap: str,
    holds_records: Callable[[str], bool],
    node_metrics: tuple[str, ...] = (),
    on_listening: Callable[[Mapping[str, str]], None] | None = None,
    *,
    in_container: bool = False,
) -> ServicesProcess | None:
    """Open the sockets, have them served by a process that starts when it is needed, and print where they are.

    ``on_listening`` gets the URL of each service before it is printed.
    """
    sockets = open_sockets(plan.ports, plan.host, plan.registry_socket)
    if not sockets:
        return None
    config = {"bootstrap.servers": bootstrap, **plan.settings}
    if (warning := exposure_warning(sockets, config, f"-c {SERVICES_HOST}=")) is not None:
        say(warning)
    lent_login = None
    if "security.protocol" in config and not split_security(config)[0].methods:
        from ottla.cli.launch.lent_login import warn_of_lent_login

        lent_login = warn_of_lent_login(sockets, config)
    own_settings = dict(plan.own_settings)
    addresses = {name: url_of(listening) for name, listening in sockets.items()}
    host = bootstrap.partition(",")[0].rpartition(":")[0].strip("[]") if plan.shares_host else plan.host
    if any(key.startswith(TLS_PREFIX) for key in config):
        # A certificate has the name under which the broker is advertised, and seldom an address.
        addresses = {
            name: url_of(listening, "https", None if host in EVERYWHERE else host)
            for name, listening in sockets.items()
        }
        own_settings["sql"] = ({SQL_LISTENER: addresses["sql"]} if "sql" in sockets else {}) | own_settings["sql"]
        own_settings["registry"] = {"host.name": host}
    own_settings = _reached_at(host, sockets, own_settings) if in_container else own_settings
    if "registry" in sockets:
        config[REGISTRY_URL] = addresses["registry"]
        if "connect" in sockets:
            own_settings["connect"] = _with_registry(own_settings["connect"], config)
    if "connect" in sockets:
        own_settings["sql"] = {SQL_CONNECT_URL: addresses["connect"], **own_settings.get("sql", {})}
    own_settings["console"] = _with_addresses(own_settings.get("console", {}), addresses)

    def with_work() -> tuple[str, ...]:
        return tuple(name for name, topic in work_topics(plan).items() if name in sockets and holds_records(topic))

    def launch(descriptors: Mapping[str, int]) -> Launch:
        given = Specification(
            config,
            dict(descriptors),
            with_work(),
            plan.advertised_hosts,
            own_settings,
            node_metrics,
            lent_login,
            log_level(),
        )
        return child_command(), given

    process = ServicesProcess(sockets, launch)
    process.start(at_once=bool(with_work()) or lent_login is not None)
    if on_listening is not None:
        on_listening(addresses)
    for name, address in addresses.items():
        print(f"ready {name}={address}", flush=True)  # noqa: T201
    return process


def _with_registry(connect: Mapping[str, str], config: Mapping[str, str]) -> dict[str, str]:
    """Return Connect's settings, in which the registry of this process is the default of converters."""
    if "security.protocol" not in config:
        return {f"{CONVERTER_REGISTRY}url": config[REGISTRY_URL], **connect}
    from ottla.cli.launch.embedded_security import with_converter_registry

    return with_converter_registry(connect, config, config[REGISTRY_URL])


def _reached_at(
    host: str, sockets: "Mapping[str, socket.socket]", own_settings: Mapping[str, dict[str, str]]
) -> dict[str, dict[str, str]]:
    """Return the settings with ``host`` as the default address of each service for its instances in other containers.

    Those reach neither this container's loopback address nor, in Kubernetes, its host name.
    """
    if host in EVERYWHERE:
        return dict(own_settings)
    defaults = {"registry": {"host.name": host}, "connect": {"rest.advertised.host.name": host}}
    if "sql" in sockets:
        defaults["sql"] = {SQL_LISTENER: url_of(sockets["sql"], "http", host)}
    return dict(own_settings) | {name: default | own_settings.get(name, {}) for name, default in defaults.items()}


def _with_addresses(console: Mapping[str, str], addresses: Mapping[str, str]) -> dict[str, str]:
    """Return the console's settings, in which the services of this process are the defaults of addresses."""
    urls = {f"{CONSOLE_PREFIX}{name}.url": addresses[name] for name in ("connect", "sql") if name in addresses}
    if "console" in addresses and any(key.startswith(SSO_PREFIX) for key in console):
        from ottla.console.sso.settings import with_redirect_uri

        console = with_redirect_uri(console, addresses["console"])
    return {**urls, **console}
