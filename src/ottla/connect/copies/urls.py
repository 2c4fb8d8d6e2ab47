"""The URLs of `ottla connect copy`. No error or result quotes a part that may be a password. Pure."""

import re
from pathlib import Path, PurePath
from typing import Final
from urllib.parse import parse_qsl, unquote

from msgspec import Struct

from ottla.connect.connectors.databases.address import Address, parse_url

SOURCE_FORMS: Final = "postgresql://USER:PASSWORD@HOST:PORT/DATABASE, mysql://... or mariadb://..."
TARGET_FORMS: Final = f"{SOURCE_FORMS.replace(' or ', ', ')}, sqlite:FILE, iceberg:DIRECTORY or iceberg+https://..."

_URL: Final = re.compile(r"(?:jdbc:)?(?P<scheme>[a-z][a-z0-9+]*):(?://)?(?P<rest>.*)", re.DOTALL)
_DRIVERS: Final = {"postgresql": "postgresql", "postgres": "postgresql", "mysql": "mysql", "mariadb": "mariadb"}
_CATALOG: Final = "iceberg.catalog."
_ENCODE: Final = "percent-encode @, / and ? in its user, password and parameters, as in %40"


class DatabaseUrl(Struct, frozen=True, kw_only=True):
    """A database. Only ``credentials`` and ``address`` have secrets."""

    jdbc: str
    address: Address
    credentials: dict[str, str]
    """Of `user`, `password` and `sslpassword`, those that the URL has."""
    name: str

    @property
    def place(self) -> tuple[str | None, ...]:
        """Equal for URLs that plainly name one database."""
        options = self.address.options
        host = options.get("host")
        return "localhost" if host in ("127.0.0.1", "::1") else host, options.get("port"), self.name


class IcebergUrl(Struct, frozen=True, kw_only=True):
    """An Iceberg catalog."""

    settings: dict[str, str]
    namespace: str | None
    """None if each table keeps the name of its schema."""
    name: str = "iceberg"


def parse_source(url: str) -> DatabaseUrl:
    """Raises ``ValueError``."""
    scheme, rest = _split_scheme(url, SOURCE_FORMS)
    if scheme not in _DRIVERS:
        raise ValueError(f"this kind of database cannot be copied; use {SOURCE_FORMS}")
    source = _server(scheme, rest)
    if "user" not in source.credentials:
        raise ValueError(f"it has no user; use {SOURCE_FORMS}")
    return source


def parse_target(url: str, directory: Path) -> DatabaseUrl | IcebergUrl:
    """A relative path begins at ``directory``. Raises ``ValueError``."""
    scheme, rest = _split_scheme(url, TARGET_FORMS)
    if scheme in _DRIVERS:
        return _server(scheme, rest)
    if scheme == "sqlite" and rest:
        jdbc = f"jdbc:sqlite:{directory / unquote(rest)}"
        address = parse_url(jdbc)
        return DatabaseUrl(jdbc=jdbc, address=address, credentials={}, name=PurePath(address.options["path"]).stem)
    if scheme.partition("+")[0] == "iceberg" and rest:
        return _iceberg(scheme.partition("+")[2], rest, directory)
    raise ValueError(f"this kind of target is not supported; use {TARGET_FORMS}")


def _split_scheme(url: str, forms: str) -> tuple[str, str]:
    match = _URL.fullmatch(url.strip())
    if match is None:
        raise ValueError(f"it is not a URL; use {forms}")
    return match["scheme"], match["rest"]


def _split_credentials(rest: str) -> tuple[dict[str, str], str, str]:
    """Return the credentials, the host with the path, and the query."""
    login, _, remainder = rest.rpartition("@")
    if "/" in login or "?" in login:
        raise ValueError(_ENCODE)  # A part of the password would be taken for a host, and be shown.
    user, _, password = login.partition(":")
    credentials = {name: unquote(text) for name, text in (("user", user), ("password", password)) if text}
    location, _, query = remainder.partition("?")
    return credentials, location, query


def _server(scheme: str, rest: str) -> DatabaseUrl:
    credentials, location, query = _split_credentials(rest)
    public = []
    for parameter in filter(None, query.split("&")):
        name, _, value = parameter.partition("=")
        if name in ("user", "password", "sslpassword"):
            credentials[name] = unquote(value)
        else:
            public.append(parameter)
    jdbc = f"jdbc:{_DRIVERS[scheme]}://{location}" + (f"?{'&'.join(public)}" if public else "")
    try:
        address = parse_url(jdbc, credentials)
    except ValueError as error:
        # What follows an ampersand in a password looks like a parameter, which the error would name.
        if "password=" in query and public:
            raise ValueError("a parameter is not supported or not valid; percent-encode & in a password") from None
        raise ValueError(str(error).replace("jdbc:", "")) from None
    database = address.options.get("dbname") or address.options.get("database")
    if not database:
        raise ValueError("it names no database")
    return DatabaseUrl(jdbc=jdbc, address=address, credentials=credentials, name=database)


def _iceberg(transport: str, rest: str, directory: Path) -> IcebergUrl:
    if not transport:
        path, _, query = rest.partition("?")
        home = directory / unquote(path)
        catalog = {"type": "jdbc", "uri": f"jdbc:sqlite:{home / 'catalog.db'}", "warehouse": f"file://{home}"}
    else:
        credentials, location, query = _split_credentials(rest)
        if transport in ("http", "https"):
            catalog = {"type": "rest", "uri": f"{transport}://{location}"}
            if credentials:
                catalog["credential"] = ":".join(credentials.values())
        elif transport in _DRIVERS:
            catalog = {"type": "jdbc", "uri": f"jdbc:{_DRIVERS[transport]}://{location}"}
            catalog |= {f"jdbc.{name}": value for name, value in credentials.items()}
        else:
            raise ValueError("an Iceberg catalog is iceberg:DIRECTORY, iceberg+https://... or iceberg+postgresql://...")
    # Keys in base 64 have plus signs, which only a form's encoding takes for spaces.
    catalog |= dict(parse_qsl(query.replace("+", "%2B")))
    namespace = catalog.pop("namespace", None)
    return IcebergUrl(settings={_CATALOG + name: value for name, value in catalog.items()}, namespace=namespace)
