"""How a connector reaches an HTTP server: TLS in Kafka's ``ssl.*`` settings under a prefix, and a proxy."""

from collections.abc import Iterator
from urllib.parse import quote

from msgspec import Struct

from ottla.client._internal import concerns_security, tls_settings
from ottla.connect.api import ConfigError, Remote, Setting, TaskContext, Type, Values
from ottla.runtime.http_client import Endpoint, HttpClient, environment_proxy, parse_endpoint
from ottla.settings.setting import group


class Transport(Struct, frozen=True, kw_only=True):
    """The names that one connector has for these settings."""

    tls_prefix: str
    """What precedes ``ssl.``."""
    proxy_prefix: str
    connect_timeout: str
    read_timeout: str

    def settings(self) -> tuple[Setting, ...]:
        proxy = self.proxy_prefix
        return group(
            "Network",
            Setting(self.connect_timeout, Type.INT, "The timeout for connecting.", 30_000, minimum=1),
            Setting(self.read_timeout, Type.INT, "The timeout for a response.", 30_000, minimum=1),
            Setting(
                "max.connection.idle.time.ms",
                Type.INT,
                "A connection idle for longer is not reused.",
                60_000,
                minimum=0,
            ),
            Setting(
                f"{self.tls_prefix}ssl.*",
                Type.STRING,
                "TLS for `https` URLs, as for Kafka clients: `truststore.location` (by default the system's "
                "certificates), `keystore.location`, `key.password`, `endpoint.identification.algorithm`.",
            ),
            Setting(f"{proxy}host", Type.STRING, "An HTTP proxy. By default `http_proxy` and `https_proxy` apply."),
            Setting(f"{proxy}port", Type.INT, "The proxy's port.", 8080, minimum=0, maximum=65_535),
            Setting(f"{proxy}username", Type.STRING, "The user at the proxy.", "", aliases=(f"{proxy}user",)),
            Setting(f"{proxy}password", Type.PASSWORD, "That user's password.", ""),
        )

    def errors(self, config: Values) -> Iterator[ConfigError]:
        for name, value in self._tls(config).items():
            try:
                if not concerns_security(name):
                    raise ValueError("unknown setting: remove it")
                tls_settings({name: value})
            except ValueError as error:
                yield ConfigError(self.tls_prefix + name, str(error))
        if proxy := self._proxy(config):
            try:
                parse_endpoint(proxy)
            except ValueError as error:
                yield ConfigError(f"{self.proxy_prefix}host", str(error))

    def remotes(self, config: Values) -> list[Remote]:
        """Return the proxy, if the connector names one. Raises ``ConfigError``."""
        proxy = self._proxy(config)
        return [] if proxy is None else [Remote.of_url(f"{self.proxy_prefix}host", proxy)]

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [(self.tls_prefix + name, path) for name, path in self._locations(config).items()]

    def client(
        self, endpoint: Endpoint, config: Values, context: TaskContext, *, check_hostname: bool = True
    ) -> HttpClient:
        """Return a client that keeps its connection alive."""
        tls = self._tls(config)
        tls |= {name: str(context.directories.resolve(path)) for name, path in self._locations(config).items()}
        if not check_hostname:
            tls["ssl.endpoint.identification.algorithm"] = "none"
        proxy = self._proxy(config)
        return HttpClient(
            endpoint,
            connect_seconds=config[self.connect_timeout] / 1000,
            read_seconds=config[self.read_timeout] / 1000,
            tls=tls_settings(tls).context,
            proxy=lambda url: proxy or environment_proxy(url),
            keep_alive_seconds=config["max.connection.idle.time.ms"] / 1000,
        )

    def _tls(self, config: Values) -> dict[str, str]:
        given: dict[str, str] = config[f"{self.tls_prefix}ssl.*"]
        tls = {f"ssl.{name}": value for name, value in given.items() if value.strip()}
        if not given.get("endpoint.identification.algorithm", "https").strip():
            tls["ssl.endpoint.identification.algorithm"] = "none"
        return tls

    def _locations(self, config: Values) -> dict[str, str]:
        return {name: path for name, path in self._tls(config).items() if name.endswith(".location")}

    def _proxy(self, config: Values) -> str | None:
        host, port, user, password = (
            config[self.proxy_prefix + name] for name in ("host", "port", "username", "password")
        )
        if not host:
            return None
        scheme, _, host = host.strip().rpartition("://")
        credentials = f"{quote(user, safe='')}:{quote(password, safe='')}@" if user else ""
        return f"{scheme or 'http'}://{credentials}{host}:{port}"
