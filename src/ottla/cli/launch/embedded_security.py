"""The security of the services of `ottla start`. Unless it is configured, it is that of the broker's first listener."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from ottla.cli.launch.services_process import CONVERTER_REGISTRY
from ottla.config.addresses import LOCAL_ADDRESSES
from ottla.config.authentication import ListenerSettings, node_login
from ottla.config.definitions import SERVICES_CLIENT_PREFIX
from ottla.runtime.logging import get_logger
from ottla.services.security.settings import (
    AUTHENTICATION,
    BASIC,
    BEARER,
    CERTIFICATE,
    HOST_NAME_CHECK,
    IDENTITY_KEYS,
    MECHANISMS,
    NAMESPACE,
    PASSWORD_MECHANISMS,
    SUBJECT_CLAIM,
    TLS_KEYS,
    TLS_PREFIX,
    TRUST_KEYS,
    TRUSTED_PROXIES,
    NoServiceUser,
    split_security,
)

if TYPE_CHECKING:
    from ottla.config.broker import BrokerConfig

TLS_ENABLE: Final = "ottla.services.tls.enable"


def secured_settings(config: "BrokerConfig") -> dict[str, str]:
    """Return the settings of the services' Kafka clients, listeners and authentication. Raises ``ValueError``."""
    first, given = config.broker_listeners[0], config.properties
    listener = ListenerSettings(given, first.name)
    tls = _listener_tls(listener, first.protocol)
    enabled = list(listener["sasl.enabled.mechanisms"]) if first.protocol.startswith("SASL") else []
    passwords = [name for name in PASSWORD_MECHANISMS if name in enabled]
    clients = _client_tls(tls) | _without_prefix(given, SERVICES_CLIENT_PREFIX)
    clients.setdefault("security.protocol", first.protocol)
    if enabled:
        clients = _login(given, first.name, passwords, clients) | clients
    https = _https(given, tls)
    has_certificates = first.protocol == "SSL" and tls.get("ssl.client.auth", "none").lower() != "none"
    methods = {BASIC: bool(passwords), BEARER: "OAUTHBEARER" in enabled, CERTIFICATE: has_certificates}
    settings = {
        **clients,
        **{NAMESPACE + key: value for key, value in https.items()},
        AUTHENTICATION: given.get(AUTHENTICATION) or ",".join(name for name, is_on in methods.items() if is_on),
        MECHANISMS: given.get(MECHANISMS) or ",".join(passwords),
    }
    if TRUSTED_PROXIES in given:
        settings[TRUSTED_PROXIES] = given[TRUSTED_PROXIES]
    if "OAUTHBEARER" in enabled:
        tokens = ListenerSettings(given, first.name, "OAUTHBEARER")
        settings[SUBJECT_CLAIM] = tokens["sasl.oauthbearer.sub.claim.name"]
    split_security(settings)[0].check_clients(clients)
    return settings


def check_stores(settings: Mapping[str, str]) -> None:
    """Check the result of ``secured_settings`` against its files, and the clients' settings. Raises ``ValueError``."""
    from ottla.client._internal import admin_options, applicable

    security, others = split_security(settings)
    for warning in security.check_stores():
        get_logger(__name__).warning("security setting", reason=f"services: {warning}")
    clients = {key: value for key, value in others.items() if not key.startswith("ottla.")}
    admin_options(applicable({"bootstrap.servers": "localhost:9092", **clients}, "admin"))


def registry_tls(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the TLS settings with which the other services reach the registry of this process."""
    https = {f"ssl.{key}": value for key, value in _without_prefix(settings, TLS_PREFIX).items()}
    return {f"schema.registry.{key}": value for key, value in _client_tls(https).items()}


def registry_login(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the service user's password as a setting of a registry's client, if the registry asks for one."""
    from ottla.client._internal import security_options

    sasl = security_options(settings).get("sasl")
    if BASIC not in split_security(settings)[0].methods or not hasattr(sasl, "password"):
        return {}
    return {"schema.registry.basic.auth.user.info": f"{sasl.username}:{sasl.password}"}  # type: ignore[union-attr]


def with_converter_registry(connect: Mapping[str, str], settings: Mapping[str, str], url: str) -> dict[str, str]:
    """Return Connect's settings with those by which converters reach the registry of this process, at ``url``."""
    if any(key.startswith(CONVERTER_REGISTRY) for key in connect):
        return dict(connect)
    client = _without_prefix(registry_tls(settings) | registry_login(settings), "schema.registry.") | {"url": url}
    return {CONVERTER_REGISTRY + key: value for key, value in client.items()} | dict(connect)


def broker_registry_client(settings: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """Return the TLS settings and the login with which brokers reach this registry, unless their own are ``given``."""
    client: dict[str, str] = {}
    if not any(key.startswith("confluent.ssl.") for key in given):
        client |= registry_tls(settings)
    if not any(key.startswith(("confluent.basic.auth.", "confluent.bearer.auth.")) for key in given):
        client |= registry_login(settings)
    return {f"confluent.{key}": value for key, value in _without_prefix(client, "schema.registry.").items()}


def advertised_host(config: "BrokerConfig") -> str:
    """Return the host that the first listener will advertise, which its certificate names."""
    from ottla.broker.server.listeners import machine_name

    first = config.broker_listeners[0]
    host = next((listener.host for listener in config.advertised_listeners if listener.name == first.name), first.host)
    return machine_name(host) if host in LOCAL_ADDRESSES else host


def _listener_tls(listener: ListenerSettings, protocol: str) -> dict[str, str]:
    tls = {key: text for key in TLS_KEYS if protocol.endswith("SSL") and (text := listener.text(key)) is not None}
    if protocol == "SASL_SSL" and listener.given_key("ssl.client.auth") == "ssl.client.auth":
        tls.pop("ssl.client.auth", None)  # It does not apply to this listener.
    return tls


def _client_tls(server: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a client of a server, with the server's own certificate if it asks for one."""
    identity = () if server.get("ssl.client.auth", "none").lower() == "none" else IDENTITY_KEYS
    return {key: server[key] for key in (*TRUST_KEYS, HOST_NAME_CHECK, *identity) if key in server}


def _https(given: Mapping[str, str], listener: Mapping[str, str]) -> dict[str, str]:
    own = {f"ssl.{key}": value for key, value in _without_prefix(given, TLS_PREFIX).items()}
    if given.get(TLS_ENABLE, "").strip().lower() == "false":
        if own:
            raise ValueError(f"{NAMESPACE}{next(iter(own))} has no effect with {TLS_ENABLE}=false")
        return {}
    replaced = [key for store in (TRUST_KEYS, IDENTITY_KEYS) if own.keys() & store for key in store]
    return {key: value for key, value in listener.items() if key not in replaced} | own


def _login(given: Mapping[str, str], listener: str, passwords: list[str], clients: Mapping[str, str]) -> dict[str, str]:
    """Return the defaults of the service user: its mechanism, or without any user the node's own credentials."""
    if any(key.startswith("sasl.") for key in clients):
        return {} if "sasl.mechanisms" in clients else {"sasl.mechanism": next(iter(passwords), "OAUTHBEARER")}
    if (login := node_login(given, listener)) is not None:
        return login
    raise NoServiceUser(
        f"listener {listener} needs a login: set {SERVICES_CLIENT_PREFIX}sasl.username and "
        f"{SERVICES_CLIENT_PREFIX}sasl.password"
    )


def _without_prefix(config: Mapping[str, str], prefix: str) -> dict[str, str]:
    return {key.removeprefix(prefix): value for key, value in config.items() if key.startswith(prefix)}
