"""The connection settings that the JDBC source and sinks share."""

from collections.abc import Iterator
from typing import Final

from ottla.connect.api import ConfigError, Definition, Driver, Remote, Setting, Type, Values
from ottla.connect.connectors.databases.address import Address, UnknownParameterError, parse_url
from ottla.connect.connectors.own_credentials import own_credential_error
from ottla.formats.java.datetimes.zones import zone_of
from ottla.settings.setting import Support, ignored

URL: Final = "connection.url"
_DRIVERS: Final = {"postgres": Driver("psycopg", "ottla[postgres]"), "mysql": Driver("pymysql", "ottla[mysql]")}
_RESTARTS: Final = "a connector that cannot connect restarts automatically"

CONNECTION: Final = (
    Setting(
        URL,
        Type.STRING,
        "`jdbc:postgresql://HOST:PORT/DATABASE`, `jdbc:mysql://HOST:PORT/DATABASE`, `jdbc:mariadb://...` or "
        "`jdbc:sqlite:FILE`.",
        required=True,
        importance="HIGH",
    ),
    Setting("connection.user", Type.STRING, "The database user.", aliases=("connection.username",), importance="HIGH"),
    Setting("connection.password", Type.PASSWORD, "The user's password.", importance="HIGH"),
    Setting("connection.*", Type.STRING, "Further parameters of the URL.", importance="LOW"),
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


def time_zone(name: str, *aliases: str) -> Setting:
    """Return the setting for the time zone of timestamp columns."""
    documentation = "The time zone of timestamp columns that have none."
    return Setting(name, Type.STRING, documentation, "UTC", validator=zone_of, aliases=aliases)


def address_of(config: Values) -> Address:
    """Return the configured address. Raises ``ConfigError``."""
    try:
        address = parse_url(config[URL], config["connection.*"])
    except ValueError as error:
        if isinstance(error, UnknownParameterError) and error.name in config["connection.*"]:
            # It may be a misspelled setting, for which the definition has a suggestion.
            named = Definition(*(setting for setting in CONNECTION if setting.prefix is None))
            raise named.validate({f"connection.{error.name}": ""}).errors[0] from None
        raise ConfigError(URL, str(error)) from None
    if address.dialect != "sqlite":
        address.options.update(
            {name: value for name in ("user", "password") if (value := config[f"connection.{name}"])}
        )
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
    return _DRIVERS[address.dialect].errors(URL) if address.dialect in _DRIVERS else []


def connection_files(config: Values) -> list[tuple[str, str]]:
    """Return the local files that a connection opens, for ``Connector.files``."""
    try:
        return [(URL, path) for path in address_of(config).files.values()] if config[URL] else []
    except ConfigError:
        return []


def connection_needs(config: Values) -> Iterator[Remote | ConfigError]:
    """Yield what a connection needs, for ``Connector.confine``. Raises ``ConfigError``."""
    address = address_of(config)
    if address.dialect == "sqlite":
        yield ConfigError(URL, "SQLite is for administrators: its statements can open any of the worker's files")
        return
    hosts, ports = (address.options[name].split(",") for name in ("host", "port"))
    for host, port in zip(hosts, ports, strict=True):
        yield Remote(URL, host, int(port))
    for name in ("user", "password"):
        if not address.options.get(name):
            yield own_credential_error(f"connection.{name}")
