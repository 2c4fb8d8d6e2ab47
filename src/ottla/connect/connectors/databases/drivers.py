"""Opens a connection with the driver that an address needs."""

from ottla.connect.api import ConfigError
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.own_credentials import confined_keywords


def connect(address: Address, directories: AllowedDirectories, *, is_confined: bool = False) -> Database:
    """Open a connection. Raises the driver's errors."""
    options = address.options | {name: str(directories.resolve(path)) for name, path in address.files.items()}
    match address.dialect:
        case "postgres":
            from ottla.connect.connectors.databases.postgres import Postgres  # noqa: PLC0415 - needs an extra

            return Postgres(**(confined_keywords(options) if is_confined else options))
        case "mysql":
            from ottla.connect.connectors.databases.mysql import Mysql  # noqa: PLC0415 - needs an extra

            return Mysql(**options)
        case "sqlite":
            from ottla.connect.connectors.databases.sqlite import Sqlite  # noqa: PLC0415 - as the others

            if address.options["path"].startswith("file:"):
                raise ConfigError("connection.url", "SQLite's URI file names are not supported; use jdbc:sqlite:FILE")
            return Sqlite(**options)
