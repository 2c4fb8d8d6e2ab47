"""How a connector reaches an HTTP server: TLS in Kafka's ``ssl.*`` settings under a prefix, and a proxy."""

from collections.abc import Iterator
from urllib.parse import quote

from ottla.client._internal import concerns_security, tls_settings
from ottla.connect.api import ConfigError, Remote, Setting, TaskContext, Type, Values
from ottla.runtime.http_client import Endpoint, HttpClient, environment_proxy, parse_endpoint
from ottla.settings.setting import family, group


class Transport:
    """These settings, under the names that one connector has for them. ``tls_prefix`` precedes ``ssl.``."""

    def __init__(self, *, tls_prefix: str, proxy_prefix: str, connect_timeout: str, read_timeout: str) -> None:
        self._tls_prefix = tls_prefix
        self._connect_timeout = Setting(connect_timeout, Type.INT, "The timeout for connecting.", 30_000, minimum=1)
        self._read_timeout = Setting(read_timeout, Type.INT, "The timeout for a response.", 30_000, minimum=1)
        self._idle_time = Setting(
            "max.connection.idle.time.ms", Type.INT, "A connection idle for longer is not reused.", 60_000, minimum=0
        )
        self._ssl = family(
            f"{tls_prefix}ssl.*",
            "TLS for `https` URLs, as for Kafka clients: `truststore.location` (by default the system's "
            "certificates), `keystore.location`, `key.password`, `endpoint.identification.algorithm`.",
        )
        self._host = Setting(
            f"{proxy_prefix}host", Type.STRING, "An HTTP proxy. By default `http_proxy` and `https_proxy` apply."
        )
        self._port = Setting(f"{proxy_prefix}port", Type.INT, "The proxy's port.", 8080, minimum=0, maximum=65_535)
        self._user = Setting(
            f"{proxy_prefix}username", Type.STRING, "The user at the proxy.", "", aliases=(f"{proxy_prefix}user",)
        )
        self._password = Setting(f"{proxy_prefix}password", Type.PASSWORD, "That user's password.", "")

    def settings(self) -> tuple[Setting, ...]:
        proxy = (self._host, self._port, self._user, self._password)
        return group("Network", self._connect_timeout, self._read_timeout, self._idle_time, self._ssl, *proxy)

    def errors(self, config: Values) -> Iterator[ConfigError]:
        for name, value in self._tls(config).items():
            try:
                if not concerns_security(name):
                    raise ValueError("unknown setting: remove it")
                tls_settings({name: value})
            except ValueError as error:
                yield ConfigError(self._tls_prefix + name, str(error))
        if proxy := self._proxy(config):
            try:
                parse_endpoint(proxy)
            except ValueError as error:
                yield ConfigError(self._host.name, str(error))

    def remotes(self, config: Values) -> list[Remote]:
        """Return the proxy, if the connector names one. Raises ``ConfigError``."""
        proxy = self._proxy(config)
        return [] if proxy is None else [Remote.of_url(self._host.name, proxy)]

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [(self._tls_prefix + name, path) for name, path in self._locations(config).items()]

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
            connect_seconds=config[self._connect_timeout] / 1000,
            read_seconds=config[self._read_timeout] / 1000,
            tls=tls_settings(tls).context,
            proxy=lambda url: proxy or environment_proxy(url),
            keep_alive_seconds=config[self._idle_time] / 1000,
        )

    def _tls(self, config: Values) -> dict[str, str]:
        given = config[self._ssl]
        tls = {f"ssl.{name}": value for name, value in given.items() if value.strip()}
        if not given.get("endpoint.identification.algorithm", "https").strip():
            tls["ssl.endpoint.identification.algorithm"] = "none"
        return tls

    def _locations(self, config: Values) -> dict[str, str]:
        return {name: path for name, path in self._tls(config).items() if name.endswith(".location")}

    def _proxy(self, config: Values) -> str | None:
        host = config[self._host]
        if not host:
            return None
        scheme, _, host = host.strip().rpartition("://")
        user = config[self._user]
        credentials = f"{quote(user, safe='')}:{quote(config[self._password], safe='')}@" if user else ""
        return f"{scheme or 'http'}://{credentials}{host}:{config[self._port]}"
