"""The ``iceberg.catalog.*`` settings, and their translation from Java's property names to pyiceberg's.

Each one is declared, and nothing is passed through: pyiceberg has properties that import classes and read files.
"""

import os
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

from msgspec.structs import replace

from ottla.connect.api import ConfigError, Driver, Setting, Type, Values, family
from ottla.settings.setting import group, ignored, rejected

PREFIX: Final = "iceberg.catalog."
_CLASSES: Final = {
    "org.apache.iceberg.rest.RESTCatalog": "rest",
    "org.apache.iceberg.jdbc.JdbcCatalog": "jdbc",
    "org.apache.iceberg.aws.glue.GlueCatalog": "glue",
    "org.apache.iceberg.hive.HiveCatalog": "hive",
}
_UNSUPPORTED: Final = "Hadoop catalogs are not supported; Nessie and BigQuery are, through their REST endpoints"
_BOTO: Final = Driver("boto3", "pyiceberg[glue]")
_DRIVERS: Final = {"glue": _BOTO, "hive": Driver("thrift", "pyiceberg[hive]")}
_DATABASES: Final = {
    "postgresql": ("postgresql+psycopg", Driver("psycopg", "ottla[postgres]")),
    "mysql": ("mysql+pymysql", Driver("pymysql", "ottla[mysql]")),
    "mariadb": ("mysql+pymysql", Driver("pymysql", "ottla[mysql]")),
}


def _text(name: str, documentation: str, *aliases: str, secret: bool = False) -> Setting[str | None]:
    return Setting(PREFIX + name, Type.PASSWORD if secret else Type.STRING, documentation, aliases=aliases)


def _prefixed(names: str) -> list[str]:
    return [PREFIX + name for name in names.split()]


_SAME_NAME: Final = (
    *group(
        "Catalog",
        URI := _text("uri", "The URL of a REST catalog, `thrift://HOST:PORT` for Hive, or a JDBC URL."),
        WAREHOUSE := _text("warehouse", "The location of new tables, or the name of a REST catalog's warehouse."),
        _text("prefix", "REST: the prefix of the resource paths."),
        _text("credential", "REST: `CLIENT_ID:SECRET` for OAuth2.", secret=True),
        _text("token", "REST: a bearer token.", secret=True),
        _text("oauth2-server-uri", "REST: the token endpoint."),
        _text("scope", "REST: the OAuth2 scope."),
        _text("audience", "REST: the OAuth2 audience."),
        _text("resource", "REST: the OAuth2 resource."),
        _text("rest.signing-region", "REST: the region for SigV4."),
        _text("rest.signing-name", "REST: the service name for SigV4."),
        _text("glue.id", "Glue: the ID of the catalog."),
        _text("glue.endpoint", "Glue: another endpoint."),
        _text("glue.skip-archive", "Glue: `false` keeps old versions of a table's definition."),
        _text("client.region", "The AWS region.", f"{PREFIX}aws.region", f"{PREFIX}glue.region"),
        _text("client.access-key-id", "The access key for Glue and SigV4.", f"{PREFIX}rest.access-key-id"),
        _text("client.secret-access-key", "Its secret.", f"{PREFIX}rest.secret-access-key", secret=True),
        _text("client.session-token", "Its session token.", f"{PREFIX}rest.session-token", secret=True),
    ),
    *group(
        "Storage",
        _text("s3.endpoint", "The URL of an S3-compatible store.", "iceberg.hadoop.fs.s3a.endpoint"),
        _text("s3.region", "The bucket's region.", "iceberg.hadoop.fs.s3a.endpoint.region"),
        _text("s3.access-key-id", "By default, AWS's credential chain is used.", "iceberg.hadoop.fs.s3a.access.key"),
        _text("s3.secret-access-key", "The secret of the key.", "iceberg.hadoop.fs.s3a.secret.key", secret=True),
        _text("s3.session-token", "The session token of the key.", secret=True),
        _text("gcs.project-id", "The Google Cloud project."),
        _text("gcs.service.host", "Another endpoint for Google Cloud Storage."),
        _text("gcs.oauth2.token", "By default, application default credentials are used.", secret=True),
        _text("gcs.oauth2.token-expires-at", "When that token expires, in milliseconds since the epoch."),
    ),
)
_RENAMED: Final = {
    "adls.account-name": _text("adls.auth.shared-key.account.name", "The Azure storage account."),
    "adls.account-key": _text("adls.auth.shared-key.account.key", "Its key.", secret=True),
}
CATALOG_SETTINGS: Final = (
    *group(
        "Catalog",
        CATALOG := Setting(
            "iceberg.catalog", Type.STRING, "The catalog's name, which a JDBC catalog stores.", default="iceberg"
        ),
        TYPE := Setting(
            f"{PREFIX}type",
            Type.STRING,
            "The kind of catalog.",
            "hive",
            choices=(*_CLASSES.values(),),
            hint=_UNSUPPORTED,
        ),
        _CLASS := Setting(
            f"{PREFIX}catalog-impl",
            Type.CLASS,
            "The kind of catalog, by its class.",
            choices=(*_CLASSES,),
            hint=_UNSUPPORTED,
        ),
        JDBC_USER := _text("jdbc.user", "JDBC: the user."),
        JDBC_PASSWORD := _text("jdbc.password", "JDBC: the password.", secret=True),
        HEADER_FAMILY := family(f"{PREFIX}header.*", "REST: headers for each request.", secret=True),
        replace(
            REST_AUTH_TYPE := _text("rest.auth.type", "REST: how to authenticate."),
            choices=("none", "basic", "oauth2", "sigv4"),
        ),
        _BASIC_USER := _text("rest.auth.basic.username", "REST: the user for `basic`."),
        _BASIC_PASSWORD := _text("rest.auth.basic.password", "REST: the password for `basic`.", secret=True),
        REST_SIGV4_ENABLED := Setting(
            f"{PREFIX}rest.sigv4-enabled", Type.BOOLEAN, "REST: sign requests for AWS.", default=False
        ),
    ),
    *_SAME_NAME,
    *group(
        "Storage",
        S3_PATH_STYLE_ACCESS := Setting(
            f"{PREFIX}s3.path-style-access",
            Type.BOOLEAN,
            "Name the bucket in the path, not in the host. That is the default with `s3.endpoint`.",
            aliases=("iceberg.hadoop.fs.s3a.path.style.access",),
        ),
        *_RENAMED.values(),
    ),
    *ignored(_prefixed("io-impl include-credentials"), "the scheme of a location selects the file system"),
    *ignored(
        _prefixed(
            "cache-enabled cache.* clients http-client.* io.manifest.* s3.staging-dir s3.multipart.* s3.delete.* "
            "s3.delete-enabled s3.checksum-enabled s3.retry.* s3.ssl.enabled rest.client.* token-refresh-enabled "
            "token-exchange-enabled rest-metrics-reporting-enabled metrics-reporter-impl jdbc.schema-version "
            "jdbc.driver"
        ),
        "it tunes Java's client",
    ),
    *ignored(["iceberg.hadoop.*"], "Hadoop is not used"),
    *rejected(["iceberg.hadoop-conf-dir"], "Hadoop is not used; give the addresses and keys as iceberg.catalog.*"),
    *rejected(
        [*_prefixed("s3.sse.* s3.acl"), "iceberg.hadoop.fs.s3a.encryption.*", "iceberg.hadoop.fs.s3a.server-side-*"],
        "set the bucket's default encryption and policy instead",
    ),
    *rejected(
        _prefixed("client.factory client.assume-role.* client.credentials-provider"),
        "give keys, or run the worker with the role",
    ),
)


def catalog_type(config: Values) -> str:
    """Return ``rest``, ``jdbc``, ``glue`` or ``hive``."""
    return _CLASSES.get(config[_CLASS] or "") or config[TYPE]


def catalog_errors(config: Values) -> Iterator[ConfigError]:
    """Yield the errors that involve several settings or a driver."""
    if any(error.key in (TYPE.name, _CLASS.name) for error in config.errors):
        return
    kind = catalog_type(config)
    if TYPE in config and config[TYPE] != kind:
        yield ConfigError(_CLASS.name, f"it contradicts {TYPE}")
    if kind in _DRIVERS:
        yield from _DRIVERS[kind].errors(TYPE.name)
    if _uses_sigv4(config):
        yield from _BOTO.errors(f"{PREFIX}rest.sigv4-enabled")
    uri = config[URI] or ""
    if kind != "glue" and not uri:
        yield ConfigError(URI.name, f"a {kind} catalog needs this setting")
    elif kind == "jdbc":
        if not config[WAREHOUSE]:
            yield ConfigError(WAREHOUSE.name, "a jdbc catalog needs this setting")
        try:
            database_url(config)
        except ValueError as error:
            yield ConfigError(URI.name, str(error))
        else:
            if database := _DATABASES.get(uri.split(":")[1]):
                yield from database[1].errors(URI.name)


def catalog_files(config: Values) -> Iterator[tuple[str, str]]:
    """Yield the local paths in the settings. A catalog can name others, which are checked when they are opened."""
    uri, warehouse = config[URI] or "", config[WAREHOUSE] or ""
    if uri.startswith("jdbc:sqlite:"):
        yield URI.name, uri.removeprefix("jdbc:sqlite:")
    if warehouse.startswith("file:") or (warehouse and ":" not in warehouse and catalog_type(config) != "rest"):
        yield WAREHOUSE.name, os.path.join(warehouse.removeprefix("file://").removeprefix("file:"), "NAMESPACE")


def catalog_properties(config: Values) -> dict[str, Any]:
    """Return the properties for pyiceberg."""
    settings = {setting.name.removeprefix(PREFIX): setting for setting in _SAME_NAME} | _RENAMED
    properties = {name: config[setting] for name, setting in settings.items() if config[setting]}
    properties |= {f"header.{name}": value for name, value in config[HEADER_FAMILY].items()}
    if "s3.endpoint" in properties and "client.region" not in properties:
        # Otherwise pyiceberg asks AWS for the region of a bucket that is not there.
        properties.setdefault("s3.region", os.environ.get("AWS_REGION", "us-east-1"))
    if config[S3_PATH_STYLE_ACCESS] is False:
        properties["s3.force-virtual-addressing"] = "true"
    if _uses_sigv4(config):
        properties["rest.sigv4-enabled"] = "true"
    if config[REST_AUTH_TYPE] == "basic":
        login = {"username": config[_BASIC_USER] or "", "password": config[_BASIC_PASSWORD] or ""}
        properties["auth"] = {"type": "basic", "basic": login}
    return properties


def database_url(config: Values) -> dict[str, Any]:
    """Return the parts of SQLAlchemy's URL for a JDBC catalog. Raises ``ValueError``."""
    uri = config[URI] or ""
    if uri.startswith("jdbc:sqlite:"):
        path = uri.removeprefix("jdbc:sqlite:")
        if not path or path.startswith(("file:", ":")) or "?" in path:
            raise ValueError("expected jdbc:sqlite:FILE, without parameters")
        return {"drivername": "sqlite", "database": path}
    url = urlsplit(uri.removeprefix("jdbc:"))
    if not uri.startswith("jdbc:") or url.scheme not in _DATABASES or not url.hostname:
        raise ValueError("expected jdbc:sqlite:FILE, or jdbc:postgresql, jdbc:mysql or jdbc:mariadb://HOST/DATABASE")
    query = dict(parse_qsl(url.query))
    user, password = query.pop("user", None), query.pop("password", None)
    if unknown := query.keys() - ({"sslmode"} if url.scheme == "postgresql" else set()):
        raise ValueError(f"the parameter {min(unknown)} is not supported")
    return {
        "drivername": _DATABASES[url.scheme][0],
        "username": config[JDBC_USER] or user,
        "password": config[JDBC_PASSWORD] or password,
        "host": url.hostname,
        "port": url.port,
        "database": unquote(url.path[1:]),
        "query": query,
    }


def _uses_sigv4(config: Values) -> bool:
    return config[REST_SIGV4_ENABLED] or config[REST_AUTH_TYPE] == "sigv4"
