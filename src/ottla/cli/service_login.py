"""The URL of an HTTP service, and the credentials and CA certificates that the client's settings have for it.

Kafka's credentials go only to the cluster's own services: to a URL in the settings, or on the host of a bootstrap
server unless the profile is limited to its own addresses. They never cross the network without TLS.
Credentials in the URL take precedence.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from msgspec import Struct

from ottla.cli.connection import OWN_ADDRESSES_ONLY
from ottla.model.hosts import canonical_url, is_loopback
from ottla.runtime.http_client import Endpoint, HttpClient, parse_endpoint

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client import Tls
    from ottla.client._internal import Sasl

CONNECT_URL: Final = "ottla.connect.url"
SQL_URL: Final = "ottla.sql.url"
METRICS_URL: Final = "ottla.metrics.url"
"""The console, which has the metrics of the whole platform."""
URL_KEYS: Final = {"registry": "schema.registry.url", "connect": CONNECT_URL, "sql": SQL_URL, "console": METRICS_URL}
"""The setting of a profile that has the URL, by service."""


class ServiceLogin(Struct, frozen=True):
    """Kafka's settings, as far as they apply to one URL."""

    sasl: "Sasl | None" = None
    tls: "Tls | None" = None

    def authorization(self) -> str | None:
        if self.sasl is None:
            return None
        from ottla.services.security.peers import authorization_of

        return authorization_of(self.sasl)

    def client(self, endpoint: Endpoint, *, connect_seconds: float, read_seconds: float) -> HttpClient:
        endpoint = Endpoint(endpoint.url, endpoint.authorization or self.authorization())
        context: Callable[[], SSLContext] | None = None if self.tls is None else self._context
        return HttpClient(endpoint, connect_seconds=connect_seconds, read_seconds=read_seconds, tls=context)

    def _context(self) -> "SSLContext":
        assert self.tls is not None
        context = self.tls.context()
        context.load_default_certs()
        return context


def service_login(url: str, config: Mapping[str, Any]) -> ServiceLogin:
    """Return the login for a URL without credentials. It is empty for the services of other clusters."""
    if "security.protocol" not in config:
        return ServiceLogin()
    from ottla.client import parse_bootstrap
    from ottla.client._internal import security_options, tls_settings

    host = urlsplit(url).hostname or ""
    brokers = [broker.lower() for broker, _ in parse_bootstrap(config["bootstrap.servers"])]
    configured = [canonical_url(item) for key in URL_KEYS.values() for item in config.get(key, "").split(",")]
    is_near = host in brokers or (is_loopback(host) and any(map(is_loopback, brokers)))
    is_own = canonical_url(url) in configured or (is_near and OWN_ADDRESSES_ONLY not in config)
    if not is_own or not (url.startswith("https:") or is_loopback(host)):
        return ServiceLogin()
    options = security_options(config)
    # A service may have HTTPS although its brokers have no TLS.
    has_stores = url.startswith("https:") and any(key.startswith("ssl.") for key in config)
    return ServiceLogin(options.get("sasl"), tls_settings(config) if has_stores else options.get("tls"))


def registry_login(urls: str, config: Mapping[str, Any]) -> dict[str, Any]:
    """Return Kafka's credentials and stores as settings of a registry's client, unless that has its own."""
    if "security.protocol" not in config:
        return {}
    endpoints = [parse_endpoint(url.strip()) for url in urls.split(",") if url.strip()]
    logins = [service_login(endpoint.url, config) for endpoint in endpoints]
    added: dict[str, Any] = {}
    has_stores = any("schema.registry.ssl." in key for key in config)
    if not has_stores and all(login.tls for login in logins):
        added = {f"schema.registry.{key}": value for key, value in config.items() if key.startswith("ssl.")}
    has_credentials = any(".auth." in key for key in config) or any(endpoint.authorization for endpoint in endpoints)
    if not has_credentials and logins and all(login.sasl for login in logins):
        sasl: Any = logins[0].sasl
        if hasattr(sasl, "password"):
            added["basic.auth.user.info"] = f"{sasl.username}:{sasl.password}"
        else:
            added["bearer.auth.token"] = str(logins[0].authorization()).removeprefix("Bearer ")
    return added
