"""JDBC URLs. Each parameter of Java's drivers is obeyed, ignored with a warning, or rejected by name."""

import re
from collections.abc import Callable, Mapping
from typing import Final
from urllib.parse import parse_qsl, unquote

from msgspec import Struct

from ottla.connect.connectors.databases.model import Dialect

FORMS: Final = "jdbc:postgresql://HOST:PORT/DATABASE, jdbc:mysql://HOST:PORT/DATABASE or jdbc:sqlite:FILE"
_SERVER_URL: Final = re.compile(
    r"jdbc:(?P<driver>postgresql|mysql|mariadb)://(?:(?P<user>[^:@/]*)(?::(?P<password>[^/]*))?@)?"
    r"(?P<hosts>[^/]*)(?:/(?P<database>.*?))?/?"
)
_HOST: Final = re.compile(r"(?:\[(?P<address>[^\]]+)\]|(?P<name>[^:\[\]]+))(?::(?P<port>\d{1,5}))?", re.ASCII)
_PORTS: Final[Mapping[Dialect, str]] = {"postgres": "5432", "mysql": "3306"}
_FILE_OPTIONS: Final = ("sslrootcert", "sslcert", "sslkey", "ssl_ca", "ssl_certificate", "path")

Options = dict[str, str]
Rule = Callable[[str], Options]
"""Translates the value of a parameter. Raises ``ValueError``."""


class UnknownParameterError(ValueError):
    """A parameter is neither obeyed nor known to be harmless."""

    def __init__(self, name: str, advice: str) -> None:
        super().__init__(f"the parameter {name} is not supported; {advice}")
        self.name = name


class Address(Struct, frozen=True):
    """A parsed URL."""

    dialect: Dialect
    options: Options
    """For PostgreSQL libpq's keywords; for the others, the arguments of the dialect's class."""
    warnings: tuple[str, ...] = ()

    @property
    def files(self) -> Options:
        """The options that name local files. To libpq, `sslrootcert=system` means the system's authorities."""
        files = {name: path for name, path in self.options.items() if name in _FILE_OPTIONS and path}
        return {name: path for name, path in files.items() if (name, path) != ("sslrootcert", "system")}


def parse_url(url: str, properties: Mapping[str, str] | None = None) -> Address:
    """Parse a URL and further parameters, which override its own. Raises ``ValueError``, which quotes no password."""
    location, _, query = url.strip().partition("?")
    dialect, options = _parse_location(location)
    rules, ignored = _RULES[dialect], _IGNORED[dialect]
    parameters = dict(parse_qsl(query, keep_blank_values=True)) | dict(properties or {})
    if location.startswith("jdbc:mariadb:") and parameters.get("useSSL", "").lower() == "true":
        parameters["useSsl"] = parameters.pop("useSSL")
    warnings = []
    for name in parameters:
        if name in ignored:
            warnings.append(f"the parameter {name} has no effect: {ignored[name]}")
        elif name not in rules:
            advice = _ADVICE.get(name) or f"supported: {', '.join(rules)}"
            raise UnknownParameterError(name, advice)
    for name, rule in rules.items():
        if name in parameters:
            try:
                options |= rule(parameters[name])
            except ValueError as error:
                raise ValueError(f"the parameter {name} is not valid: {error}") from None
    return Address(dialect, options, tuple(warnings))


def _parse_location(location: str) -> tuple[Dialect, Options]:
    if location.startswith("jdbc:sqlite:"):
        path = location.removeprefix("jdbc:sqlite:")
        if not path or path.startswith(":"):
            raise ValueError("an in-memory database is not supported; use jdbc:sqlite:FILE")
        return "sqlite", {"path": path}
    match = _SERVER_URL.fullmatch(location)
    if match is None:
        raise ValueError(f"this database is not supported; use {FORMS}")
    dialect: Dialect = "postgres" if match["driver"] == "postgresql" else "mysql"
    hosts = [host for text in match["hosts"].split(",") if (host := _HOST.fullmatch(text))]
    if len(hosts) <= match["hosts"].count(",") or any(int(host["port"] or 0) > 65535 for host in hosts):
        raise ValueError(f"the host or the port is not valid; use {FORMS}")
    if dialect == "mysql" and len(hosts) > 1:
        raise ValueError("a MySQL URL with several hosts is not supported")
    names = {"user": "user", "password": "password", "database": "dbname" if dialect == "postgres" else "database"}
    return dialect, {
        "host": ",".join(host["address"] or host["name"] for host in hosts),
        "port": ",".join(host["port"] or _PORTS[dialect] for host in hosts),
        **{option: unquote(match[part]) for part, option in names.items() if match[part]},
    }


def _text(option: str) -> Rule:
    return lambda value: {option: value}


def _number(option: str) -> Rule:
    def rule(value: str) -> Options:
        if not (value.isascii() and value.isdigit()):
            raise ValueError("expected a whole number")
        return {option: value}

    return rule


def _choice(option: str, meanings: Mapping[str, str | None]) -> Rule:
    """Return a rule for values in any case, with or without separators. One that means None sets nothing."""

    def rule(value: str) -> Options:
        wanted = re.sub("[-_]", "", value.lower())
        for spelling, meaning in meanings.items():
            if re.sub("[-_]", "", spelling.lower()) == wanted:
                return {} if meaning is None else {option: meaning}
        raise ValueError(f"the supported values are {', '.join(filter(None, meanings))}")

    return rule


def _same(*values: str) -> dict[str, str | None]:
    return {value: value for value in values}


def _because(reason: str, names: str) -> dict[str, str]:
    return dict.fromkeys(names.split(), reason)


_CREDENTIALS: Final = {"user": _text("user"), "password": _text("password")}
_RULES: Final[Mapping[Dialect, Mapping[str, Rule]]] = {
    "postgres": {
        **_CREDENTIALS,
        "ssl": _choice("sslmode", {"true": "verify-full", "": "verify-full", "false": "disable"}),
        "sslfactory": _choice(
            "sslmode", {"org.postgresql.ssl.NonValidatingFactory": "require", "org.postgresql.ssl.LibPQFactory": None}
        ),
        "sslmode": _choice("sslmode", _same("disable", "allow", "prefer", "require", "verify-ca", "verify-full")),
        **{name: _text(name) for name in ("sslrootcert", "sslcert", "sslkey", "sslpassword", "options")},
        "channelBinding": _choice("channel_binding", _same("disable", "prefer", "require")),
        "gssEncMode": _choice("gssencmode", _same("disable", "prefer", "require") | {"allow": "prefer"}),
        "currentSchema": _text("search_path"),
        "ApplicationName": _text("application_name"),
        "loginTimeout": _number("connect_timeout"),
        "connectTimeout": _number("connect_timeout"),
        "targetServerType": _choice(
            "target_session_attrs",
            _same("any", "primary")
            | {"master": "primary", "secondary": "standby", "preferSecondary": "prefer-standby"},
        ),
    },
    "mysql": {
        **_CREDENTIALS,
        "requireSSL": _choice("ssl_mode", {"true": "required", "false": None}),
        "verifyServerCertificate": _choice("ssl_mode", {"true": "verify_ca", "false": None}),
        # MariaDB's driver requires TLS with this; MySQL's, whose spelling follows, only permits it.
        "useSsl": _choice("ssl_mode", {"true": "verify_identity", "false": "disabled"}),
        "trustServerCertificate": _choice("ssl_mode", {"true": "required", "false": None}),
        "useSSL": _choice("ssl_mode", {"true": None, "false": "disabled"}),
        "sslMode": _choice(
            "ssl_mode",
            _same("disabled", "preferred", "required", "verify_ca", "verify_identity")
            | {"disable": "disabled", "trust": "required", "verify-full": "verify_identity"},
        ),
        "serverSslCert": _text("ssl_ca"),
        "connectTimeout": _number("connect_timeout_ms"),
        "socketTimeout": _number("socket_timeout_ms"),
        "sessionVariables": _text("session_variables"),
        "zeroDateTimeBehavior": _choice("zero_dates", {"convertToNull": "null", "exception": None}),
    },
    "sqlite": {
        "busy_timeout": _number("busy_timeout_ms"),
        "journal_mode": _choice("journal_mode", _same("DELETE", "TRUNCATE", "PERSIST", "WAL")),
        "synchronous": _choice("synchronous", _same("OFF", "NORMAL", "FULL", "EXTRA")),
        "foreign_keys": _choice("foreign_keys", _same("true", "false", "on", "off")),
    },
}
"""In ascending order of precedence."""
_TUNING: Final = "it tunes Java's driver"
_UNICODE: Final = "text is always transferred as UTF-8"
_IGNORED: Final[Mapping[Dialect, Mapping[str, str]]] = {
    "postgres": {
        **_because(
            _TUNING,
            "reWriteBatchedInserts prepareThreshold preparedStatementCacheQueries preparedStatementCacheSizeMiB "
            "defaultRowFetchSize binaryTransfer preferQueryMode autosave tcpKeepAlive socketTimeout loggerLevel "
            "loggerFile logUnclosedConnections logServerErrorDetail assumeMinServerVersion loadBalanceHosts",
        ),
        **_because("the server always converts values to their column's type", "stringtype"),
        **_because(_UNICODE, "charSet characterEncoding useUnicode"),
        **_because("PostgreSQL's driver does not know it either", "useSSL serverTimezone autoReconnect"),
    },
    "mysql": {
        **_because(
            _TUNING,
            "rewriteBatchedStatements useServerPrepStmts cachePrepStmts prepStmtCacheSize prepStmtCacheSqlLimit "
            "useCursorFetch defaultFetchSize useCompression allowMultiQueries useLocalSessionState tcpKeepAlive "
            "cacheServerConfiguration useBulkStmts permitMysqlScheme useOldAliasMetadataBehavior useInformationSchema "
            "nullNamePatternMatchesAll maxAllowedPacket disableMariaDbDriver",
        ),
        **_because(
            "the connector always reconnects",
            "autoReconnect maxReconnects initialTimeout failOverReadOnly interactiveClient",
        ),
        **_because(
            "it is a setting of a connection pool, which Java's driver does not know either",
            "testOnBorrow testOnReturn testWhileIdle validationQuery timeBetweenEvictionRunsMillis "
            "minEvictableIdleTimeMillis keepaliveTime",
        ),
        **_because("the server's public key is retrieved whenever it is needed", "allowPublicKeyRetrieval"),
        **_because("TLS 1.2 or newer is used", "enabledTLSProtocols tlsVersions enabledSslProtocolSuites"),
        **_because("tables are looked for in the URL's database", "nullCatalogMeansCurrent nullDatabaseMeansCurrent"),
        **_because("TINYINT(1) is always an integer", "tinyInt1isBit"),
        **_because(_UNICODE, "characterEncoding characterSetResults useUnicode"),
        **_because(
            "TIMESTAMP columns are exact, and the connector's time zone setting applies to DATETIME columns",
            "serverTimezone connectionTimeZone useTimezone useLegacyDatetimeCode useJDBCCompliantTimezoneShift",
        ),
    },
    "sqlite": _because(_TUNING, "cache_size shared_cache temp_store"),
}
_ADVICE: Final = _because(
    "Java's key stores cannot be read: name the CA's PEM file in serverSslCert",
    "trustCertificateKeyStoreUrl trustCertificateKeyStorePassword trustStore trustStorePassword",
)
