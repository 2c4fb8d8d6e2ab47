"""The settings of a schema registry's client, under the names of Confluent's clients for Java and Python.

Every name may have the prefix ``schema.registry.`` or ``ksql.schema.registry.``. In a configuration that a Kafka client
shares, ``ssl.*`` without a prefix is the Kafka client's. A setting that cannot be obeyed is rejected by its name.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from ottla.client._internal import REGISTRY_PREFIXES
from ottla.runtime.http_client import Endpoint, basic_auth, parse_endpoint
from ottla.settings.definition import Definition, Values
from ottla.settings.errors import ConfigError, InvalidSettingsError, SettingError
from ottla.settings.setting import Setting, Type, group
from ottla.settings.values import parse_list

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.runtime.tls.client import Tls

_NAMESPACES: Final = ("ksql.schema.registry.", "schema.registry.")
"""The first one wins."""
_OAUTH: Final = ("bearer.auth.issuer.endpoint.url", "bearer.auth.client.id", "bearer.auth.client.secret")
_ROUTING_HEADERS: Final = {
    "bearer.auth.logical.cluster": "target-sr-cluster",
    "bearer.auth.identity.pool.id": "Confluent-Identity-Pool-Id",
}
_TLS_SWITCH: Final = "enable.ssl.certificate.verification"


def _check_header(value: str) -> None:
    if not (value.isascii() and value.isprintable()):
        raise ValueError("the value must be one line of ASCII text")


SETTINGS: Final = Definition(
    *group(
        "Connection",
        Setting(
            "url",
            Type.STRING,
            "Comma-separated addresses. Each may hold `USER:PASSWORD@`, percent-encoded (`/` is `%2F`).",
            importance="HIGH",
        ),
        Setting("timeout", Type.DOUBLE, "The connect and read timeout in seconds.", default=10, minimum=0.001),
        Setting("http.connect.timeout.ms", Type.INT, "Overrides `timeout` for connecting.", minimum=1),
        Setting("http.read.timeout.ms", Type.INT, "Overrides `timeout` for reading.", minimum=1),
        Setting(
            "max.retries",
            Type.INT,
            "Retries after a network error, 408, 429, a server error, or a 404 that is not the registry's own.",
            default=3,
            minimum=0,
        ),
        Setting("retries.wait.ms", Type.INT, "The base of the exponential backoff with full jitter.", 1000, minimum=0),
        Setting("retries.max.wait.ms", Type.INT, "The maximum backoff, also for `Retry-After`.", 20_000, minimum=0),
        Setting(
            "proxy",
            Type.STRING,
            "The URL of an HTTP proxy. Without one, `http_proxy`, `https_proxy` and `no_proxy` apply, except to "
            "loopback addresses.",
        ),
        Setting("proxy.host", Type.STRING, "With `proxy.port`, an alternative to `proxy`."),
        Setting("proxy.port", Type.INT, "The port of `proxy.host`; -1 is unset.", -1, minimum=-1, maximum=65_535),
    ),
    *group(
        "Authentication",
        Setting("basic.auth.user.info", Type.PASSWORD, "`USER:PASSWORD` for basic authentication."),
        Setting(
            "basic.auth.credentials.source",
            Type.STRING,
            "With `URL`, credentials in `url` override `basic.auth.user.info`.",
            default="USER_INFO",
            choices=("URL", "USER_INFO"),
        ),
        Setting(
            "bearer.auth.credentials.source",
            Type.STRING,
            "Where bearer tokens come from. By default it follows from the settings below.",
            choices=("STATIC_TOKEN", "OAUTHBEARER"),
        ),
        Setting(
            "bearer.auth.token",
            Type.PASSWORD,
            "A static bearer token. In Python it may be a function, which is called for each request.",
            validator=_check_header,
        ),
        Setting("bearer.auth.issuer.endpoint.url", Type.STRING, "The token endpoint for OAuth client credentials."),
        Setting("bearer.auth.client.id", Type.STRING, "The OAuth client id."),
        Setting("bearer.auth.client.secret", Type.PASSWORD, "The OAuth client secret."),
        Setting("bearer.auth.scope", Type.STRING, "The OAuth scope.", default=""),
        *(
            Setting(name, Type.STRING, f"Confluent Cloud's routing header `{header}`.", validator=_check_header)
            for name, header in _ROUTING_HEADERS.items()
        ),
    ),
    *group(
        "TLS",
        Setting(
            "ssl.*",
            Type.STRING,
            "As for Kafka clients. Trusted certificates, by default the system's: `ssl.ca.location`, "
            "`ssl.truststore.location` or `ssl.truststore.certificates`. The client's certificate and key: "
            "`ssl.certificate.location` with `ssl.key.location`, or `ssl.keystore.location`; `ssl.key.password`. "
            "With an empty `ssl.endpoint.identification.algorithm` the host name is not verified.",
        ),
        Setting(_TLS_SWITCH, Type.BOOLEAN, "Whether to verify the registry's certificate.", default=True),
    ),
)


class RegistryConfig(Struct, frozen=True, kw_only=True):
    """How to reach one registry."""

    endpoints: tuple[Endpoint, ...]
    headers: Mapping[str, str]
    bearer_token: Callable[[], str] | None
    """May block. Raises ``AuthenticationError`` and ``ConnectionError``."""
    tls: "Callable[[], SSLContext] | None"
    """Opens the files of the settings. Raises ``ConfigError``."""
    proxy: str | None
    connect_seconds: float
    read_seconds: float
    retries_max: int
    retry_wait_seconds: float
    retry_wait_seconds_max: float


def split_config(config: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Split a shared configuration into the settings of the registry's client and all others."""
    registry = {key: value for key, value in config.items() if key.startswith(REGISTRY_PREFIXES)}
    return registry, {key: value for key, value in config.items() if key not in registry}


def configured_url(config: Mapping[str, Any]) -> str | None:
    """Return the registry's addresses, if the settings have them."""
    return next(filter(None, (config.get(f"{namespace}url") for namespace in (*_NAMESPACES, ""))), None)


def registry_config(config: Mapping[str, Any], url: str | None = None) -> RegistryConfig:
    """Parse the settings of a registry's client; ``url`` overrides theirs. Raises ``SettingError``.

    No file is opened and no request is sent.
    """
    token = config.get("bearer.auth.token")
    if callable(token):
        config = {**config, "bearer.auth.token": "function"}  # It conflicts with the same settings as a static token.
    settings = _parse(config if url is None else _with_url(config, url))
    tls = _tls(settings)
    configured_token = _bearer_token(settings, tls)
    timeout_ms = settings["timeout"] * 1000
    return RegistryConfig(
        endpoints=_endpoints(settings),
        headers={header: settings[name] for name, header in _ROUTING_HEADERS.items() if name in settings},
        bearer_token=token if callable(token) else configured_token,
        tls=None if tls is None else tls.context,
        proxy=_proxy(settings),
        connect_seconds=(settings["http.connect.timeout.ms"] or timeout_ms) / 1000,
        read_seconds=(settings["http.read.timeout.ms"] or timeout_ms) / 1000,
        retries_max=settings["max.retries"],
        retry_wait_seconds=settings["retries.wait.ms"] / 1000,
        retry_wait_seconds_max=settings["retries.max.wait.ms"] / 1000,
    )


def is_registry_setting(key: str) -> bool:
    """Return True if ``registry_config`` reads a setting."""
    return SETTINGS.find(_without_namespace(key)) is not None


def _with_url(config: Mapping[str, Any], url: str) -> dict[str, Any]:
    return {key: value for key, value in config.items() if _without_namespace(key) != "url"} | {"url": url}


def _parse(config: Mapping[str, Any]) -> Values:
    """Parse the settings without their namespaces. Errors have the names as they were given."""
    given, keys = {}, {}
    # A longer key has the more specific namespace.
    for key in sorted(config, key=len):
        name, value = _without_namespace(key), config[key]
        if isinstance(value, str) and not name.startswith("ssl."):
            value = value.strip()
        # An empty value is unset, as in Java, except for the empty algorithm that disables host name verification.
        if value is not None and (value != "" or name == "ssl.endpoint.identification.algorithm"):
            given[name], keys[name] = value, key
    settings = SETTINGS.validate(given)
    if settings.errors:
        raise InvalidSettingsError([SettingError(keys[error.key], error.reason) for error in settings.errors])
    settings.keys = keys
    return settings


def _without_namespace(key: str) -> str:
    return next((key.removeprefix(namespace) for namespace in _NAMESPACES if key.startswith(namespace)), key)


def _endpoints(settings: Values) -> tuple[Endpoint, ...]:
    try:
        endpoints = [parse_endpoint(address) for address in parse_list(settings["url"] or "")]
    except ValueError as error:
        raise settings.error("url", str(error)) from None
    if not endpoints:
        raise settings.error("url", "the schema registry URL is missing")
    if "basic.auth.user.info" not in settings:
        return tuple(endpoints)
    user, _, password = settings["basic.auth.user.info"].partition(":")
    url_wins = settings["basic.auth.credentials.source"] == "URL"
    return tuple(
        endpoint if url_wins and endpoint.authorization else Endpoint(endpoint.url, basic_auth(user, password))
        for endpoint in endpoints
    )


def _bearer_token(settings: Values, tls: "Tls | None") -> Callable[[], str] | None:
    source = settings["bearer.auth.credentials.source"]
    static = [name for name in ("bearer.auth.token",) if name in settings]
    oauth = [name for name in (*_OAUTH, "bearer.auth.scope") if name in settings]
    if not (static or oauth or source == "OAUTHBEARER"):
        return None  # Java's default source is STATIC_TOKEN, so it is often set without a token.
    if "basic.auth.user.info" in settings:
        raise settings.error("basic.auth.user.info", "configure either basic or bearer authentication, not both")
    source = source or ("STATIC_TOKEN" if static else "OAUTHBEARER")
    if unused := (oauth if source == "STATIC_TOKEN" else static):
        raise settings.error(unused[0], f"this setting has no effect with bearer.auth.credentials.source={source}")
    if source == "STATIC_TOKEN":
        token: str = settings["bearer.auth.token"]
        return lambda: token
    if missing := [name for name in _OAUTH if name not in settings]:
        raise settings.error(missing[0], "bearer.auth.credentials.source=OAUTHBEARER needs this setting")
    from ottla.client._internal import ClientCredentials  # noqa: PLC0415 - only with such tokens

    issuer, client_id, secret = (settings[name] for name in _OAUTH)
    try:
        scope = settings["bearer.auth.scope"]
        return ClientCredentials(issuer, client_id, secret, scope=scope, tls=lambda: _issuer_context(tls)).token
    except ConfigError as error:
        raise settings.error(_OAUTH[0], str(error)) from None


def _issuer_context(tls: "Tls | None") -> "SSLContext":
    """Trust the registry's authorities, as Java's client does, and the system's, as Python's does."""
    from ottla.runtime.tls.client import Tls  # noqa: PLC0415 - only with such tokens

    context = (tls or Tls()).context()
    context.load_default_certs()
    return context


def _tls(settings: Values) -> "Tls | None":
    values = {f"ssl.{name}": value for name, value in settings["ssl.*"].items()}
    if _TLS_SWITCH in settings:
        values[_TLS_SWITCH] = settings[_TLS_SWITCH]
    if not values:
        return None
    from ottla.client._internal import concerns_security, tls_settings  # noqa: PLC0415 - only with TLS settings

    if values.get("ssl.ca.location") is False:  # How confluent-kafka turns verification off.
        values |= {"ssl.ca.location": None, _TLS_SWITCH: False}
    for name, value in values.items():
        if not concerns_security(name):
            raise settings.error(name, "unknown setting: remove it")
        try:
            tls_settings({name: value})
        except ValueError as error:
            raise settings.error(name, str(error)) from None
    if "ssl.key.location" in values and "ssl.certificate.location" not in values:
        raise settings.error("ssl.key.location", "ssl.certificate.location is missing")
    return tls_settings(values)


def _proxy(settings: Values) -> str | None:
    proxy: str
    if "proxy" in settings:
        name, proxy = "proxy", settings["proxy"]
    elif "proxy.host" in settings:
        name, proxy = "proxy.host", f"http://{settings['proxy.host']}:{settings['proxy.port']}"
        if "proxy.port" not in settings:
            raise settings.error(name, "proxy.port is missing")
    elif settings["proxy.port"] != -1:
        raise settings.error("proxy.port", "proxy.host is missing")
    else:
        return None
    try:
        parse_endpoint(proxy)
    except ValueError as error:
        raise settings.error(name, str(error)) from None
    return proxy
