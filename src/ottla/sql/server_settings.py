"""The settings of a SQL server, under the names of ksqlDB's properties file."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec import Struct

from ottla.client._internal import CLIENT_SETTINGS
from ottla.formats.registry.config import split_config
from ottla.masking.settings import masked_value, without_user_info
from ottla.runtime.http_client import Endpoint, parse_endpoint
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Support, Type, rejected
from ottla.sql.properties import PROPERTY_DEFAULTS, is_property, plain_properties, read_properties
from ottla.streams.topology import TOPIC_NAME

SERVICE_ID: Final = "default_"
CONNECT_URL: Final = "ksql.connect.url"
STATE_DIR: Final = "ksql.streams.state.dir"
PERSISTENT_QUERIES_MAX: Final = "ksql.query.persistent.active.limit"


def _check_listener(url: str) -> None:
    if "@" in url or "?" in url:  # The errors of urlsplit would quote a part of a secret.
        raise ValueError("expected http://HOST:PORT or https://HOST:PORT, without a user or parameters")
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.port is None or parts.path.strip("/"):
        raise ValueError("expected http://HOST:PORT or https://HOST:PORT")


def _check_topic(name: str) -> None:
    if not TOPIC_NAME.fullmatch(name):
        raise ValueError("not a valid topic name")


SETTINGS: Final = Definition(
    Setting(
        "ksql.schema.registry.url",
        Type.STRING,
        "The schema registry for values with a schema. `ottla start` sets it to its own.",
        aliases=("schema.registry.url",),
        importance="HIGH",
    ),
    Setting("ksql.schema.registry.*", Type.STRING, "Further settings of the registry's client."),
    Setting(
        CONNECT_URL,
        Type.STRING,
        "The REST API of Kafka Connect, for the connector statements. It may include a user name and password. "
        "`ottla start` sets it to its own.",
        validator=parse_endpoint,
    ),
    Setting(
        STATE_DIR,
        Type.STRING,
        "Keeps the state of persistent queries between runs. `ottla start` sets it to `__cluster_metadata-0/sql-state` "
        "in its data directory, and `ottla sql start` to a directory below `$XDG_STATE_HOME/ottla/sql`. If it is set "
        "to an empty value, state is in temporary files, and is restored at each start.",
        importance="HIGH",
    ),
    Setting(
        "ksql.advertised.listener",
        Type.STRING,
        "The URL at which other servers reach this one, for pull queries; by default its own address.",
        validator=_check_listener,
    ),
    Setting(
        PERSISTENT_QUERIES_MAX,
        Type.INT,
        "The most persistent queries, including paused ones and those of source tables. With authentication, a user "
        "gets half of what the other users leave.",
        default=2**31 - 1,
        minimum=0,
    ),
    Setting("ksql.extension.dir", Type.STRING, "A directory with user-defined functions in Python."),
    Setting(
        "ksql.logging.processing.topic.auto.create",
        Type.BOOLEAN,
        "Write the processing log. Its topic is created with the first entry.",
        default=True,
    ),
    Setting(
        "ksql.logging.processing.topic.name",
        Type.STRING,
        "The topic of the processing log.",
        default="default_ksql_processing_log",
        validator=_check_topic,
    ),
    Setting(
        "ksql.logging.processing.stream.auto.create",
        Type.BOOLEAN,
        "Create the stream `KSQL_PROCESSING_LOG` when a query first reads it.",
        default=True,
    ),
    Setting("listeners", Type.STRING, "The address of the REST API: one `http://HOST:PORT` or `https://HOST:PORT`."),
    *rejected("ksql.service.id", "the service id is always default_"),
    *rejected("ksql.streams.*", "give client settings without the prefix; only the properties of statements take it"),
)


class ProcessingLogSettings(Struct, frozen=True):
    """The names of the processing log's topic and stream; None if there is to be none."""

    topic: str | None
    stream: str | None


class ServerSettings(Struct, frozen=True, kw_only=True):
    """One SQL server."""

    clients: dict[str, Any]
    registry: dict[str, Any]
    """For the schema registry's client."""
    properties: dict[str, str]
    """The defaults for the properties of statements."""
    state_dir: Path | None
    extension_dir: str | None
    address: str | None
    """The host and port at which other servers reach this one."""
    persistent_queries_max: int
    processing_log: ProcessingLogSettings
    connect: Endpoint | None
    security: SecuritySettings
    shown: dict[str, str | None]
    """The settings that SHOW PROPERTIES lists, without credentials."""
    warnings: tuple[str, ...]
    """About settings that are accepted but not used."""


def server_settings(config: Mapping[str, Any]) -> ServerSettings:
    """Parse the settings of a server and separate those of its clients. Raises ``ConfigError``."""
    security, config = split_security(config)
    defaults = {name: value for name, value in config.items() if name.startswith("ksql.") and is_property(name)}
    properties = read_properties(defaults)
    own = {name: value for name, value in config.items() if name not in defaults}
    values = SETTINGS.validate(own, others=_other_names(own))
    values.errors += properties.errors
    values.raise_errors()
    state_dir, log = values[STATE_DIR], "ksql.logging.processing"
    return ServerSettings(
        clients=split_config(values.others)[1],
        registry=split_config(config)[0],
        properties=plain_properties(properties),
        state_dir=Path(state_dir) if state_dir else None,
        extension_dir=values["ksql.extension.dir"] or None,
        address=urlsplit(values["ksql.advertised.listener"] or "").netloc or None,
        persistent_queries_max=values[PERSISTENT_QUERIES_MAX],
        processing_log=ProcessingLogSettings(
            values[f"{log}.topic.name"] if values[f"{log}.topic.auto.create"] else None,
            "KSQL_PROCESSING_LOG" if values[f"{log}.stream.auto.create"] else None,
        ),
        connect=parse_endpoint(values[CONNECT_URL]) if values[CONNECT_URL] else None,
        security=security,
        shown=_shown(values),
        warnings=(*values.warnings, *properties.warnings),
    )


def _other_names(config: Mapping[str, Any]) -> set[str]:
    """Return the names of clients and properties that a server takes, so that a misspelled one gets a suggestion."""
    # Iterating over the client's settings leaves out those with a common prefix, such as ``sasl.``.
    clients = {*CLIENT_SETTINGS, *(name for name in config if name in CLIENT_SETTINGS)}
    return clients | {name for name in PROPERTY_DEFAULTS if name.startswith("ksql.")}


def _shown(values: Values) -> dict[str, str | None]:
    shown: dict[str, str | None] = {"ksql.service.id": SERVICE_ID}
    for setting in SETTINGS:
        if setting.prefix is None and setting.support is Support.ACTIVE:
            value = values[setting.name]
            text = str(value).lower() if isinstance(value, bool) else str(value)
            text = without_user_info(text) if setting.name.endswith((".url", ".listener")) else text
            shown[setting.name] = None if value is None else masked_value(setting.name, text)
    return shown
