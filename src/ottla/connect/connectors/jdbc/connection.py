"""The connection settings that the JDBC source and sinks share."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ottla.connect.api import ConfigError, Definition, Driver, Remote, Setting, Type, Values, family
from ottla.connect.connectors.databases.address import Address, UnknownParameterError, parse_url
from ottla.connect.connectors.own_credentials import own_credential_error
from ottla.formats.java.datetimes.zones import zone_of
from ottla.settings.setting import Support, ignored

_DRIVERS: Final = {"postgres": Driver("psycopg", "ottla[postgres]"), "mysql": Driver("pymysql", "ottla[mysql]")}
_RESTARTS: Final = "a connector that cannot connect restarts automatically"

CONNECTION: Final = (
    URL := Setting(
        "connection.url",
        Type.STRING,
        "`jdbc:postgresql://HOST:PORT/DATABASE`, `jdbc:mysql://HOST:PORT/DATABASE`, `jdbc:mariadb://...` or "
        "`jdbc:sqlite:FILE`.",
        required=True,
        importance="HIGH",
    ),
    CONNECTION_USER := Setting(
        "connection.user", Type.STRING, "The database user.", aliases=("connection.username",), importance="HIGH"
    ),
    CONNECTION_PASSWORD := Setting("connection.password", Type.PASSWORD, "The user's password.", importance="HIGH"),
    CONNECTION_FAMILY := replace(family("connection.*", "Further parameters of the URL."), importance="LOW"),
    Setting("connection.attempts", Type.LONG, _RESTARTS, minimum=1, support=Support.IGNORED),
    Setting("connection.backoff.ms", Type.LONG, _RESTARTS, minimum=0, support=Support.IGNORED),
    Setting(
        "dialect.name",
        Type.STRING,
        "the connection URL selects the dialect",
        choices=(
            "PostgreSqlDatabaseDialect",
            "MySqlDatabaseDialect",
            "SqliteDatabaseDialect",
            "GenericDatabaseDialect",
        ),
        support=Support.IGNORED,
    ),
    Setting(
        "jdbc.credentials.provider.class",
        Type.CLASS,
        "Credentials come from the settings, which may refer to config providers.",
        choices=("io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider",),
        importance="LOW",
    ),
    *ignored("connection.pool.*, connection.ds.pool.*", "each task has one connection"),
    *ignored("trim.sensitive.log", "error messages quote what the database reports"),
)


def time_zone(name: str, *aliases: str) -> Setting[str]:
    """Return the setting for the time zone of timestamp columns."""
    documentation = "The time zone of timestamp columns that have none."
    return Setting(name, Type.STRING, documentation, "UTC", validator=zone_of, aliases=aliases)


def address_of(config: Values) -> Address:
    """Return the configured address. Raises ``ConfigError``."""
    try:
        address = parse_url(config[URL], config[CONNECTION_FAMILY])
    except ValueError as error:
        if isinstance(error, UnknownParameterError) and error.name in config[CONNECTION_FAMILY]:
            # It may be a misspelled setting, for which the definition has a suggestion.
            named = Definition(*(setting for setting in CONNECTION if setting.prefix is None))
            raise named.validate({f"connection.{error.name}": ""}).errors[0] from None
        raise ConfigError(URL.name, str(error)) from None
    if address.dialect != "sqlite":
        login = {"user": config[CONNECTION_USER], "password": config[CONNECTION_PASSWORD]}
        address.options.update({name: value for name, value in login.items() if value})
    return address


def connection_errors(config: Values) -> list[ConfigError]:
    """Return the errors of the URL and of a missing driver, and add the warnings about its parameters."""
    if not config[URL]:
        return []
    try:
        address = address_of(config)
    except ConfigError as error:
        return [error]
    config.warnings += [f"{URL}: {warning}" for warning in address.warnings]
    return _DRIVERS[address.dialect].errors(URL.name) if address.dialect in _DRIVERS else []


def connection_files(config: Values) -> list[tuple[str, str]]:
    """Return the local files that a connection opens, for ``Connector.files``."""
    try:
        return [(URL.name, path) for path in address_of(config).files.values()] if config[URL] else []
    except ConfigError:
        return []


def connection_needs(config: Values) -> Iterator[Remote | ConfigError]:
    """Yield what a connection needs, for ``Connector.confine``. Raises ``ConfigError``."""
    address = address_of(config)
    if address.dialect == "sqlite":
        yield ConfigError(URL.name, "SQLite is for administrators: its statements can open any of the worker's files")
        return
    hosts, ports = (address.options[name].split(",") for name in ("host", "port"))
    for host, port in zip(hosts, ports, strict=True):
        yield Remote(URL.name, host, int(port))
    for name in ("user", "password"):
        if not address.options.get(name):
            yield own_credential_error(f"connection.{name}")
