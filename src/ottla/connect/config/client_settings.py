"""The settings of the clients that work for connectors: ``producer.*``, ``consumer.*`` and ``admin.*`` of a worker.

On a secured cluster they give connectors their own principal. In Kafka Connect they have to repeat the worker's
security settings; here they inherit the worker's client settings and override those that they name.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._internal import Kind, applicable, client_options, concerns_security, overridden
from ottla.connect.api.connector_settings import LOGIN_FAMILY, LOGIN_PREFIX, OVERRIDES
from ottla.connect.api.errors import ConfigError
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.settings.definition import Values

KINDS: Final[tuple[Kind, ...]] = ("producer", "consumer", "admin")
PREFIXES: Final = tuple(f"{kind}." for kind in KINDS)
PRINCIPAL_SETTINGS: Final = ("security.protocol", "sasl.mechanism", "sasl.jaas.config")
"""What the override policy `Principal` allows."""
PASSWORD_SETTINGS: Final = ("sasl.username", "sasl.password")
_LOGIN_SETTINGS: Final = ("bootstrap.servers", "sasl.", "ssl.keystore.", "ssl.certificate.")
_WEAKER_DELIVERY: Final = ("producer.acks", "producer.enable.idempotence")
_REQUIRED: Final = {"bootstrap.servers": "localhost:9092"}
"""Completes a single setting to a configuration that can be validated."""
_INTERCEPTORS: Final = ("interceptor.classes", "confluent.monitoring.")
NOT_INHERITED: Final = (
    "auto.offset.reset",
    "isolation.level",
    "transaction.timeout.ms",
    "delivery.timeout.ms",
    "request.timeout.ms",
)
"""Connectors have their own defaults for these, which only a prefixed setting changes. A profile that was written for
`ottla consume` must not make sinks skip records."""
_CONVERTERS: Final = "converters serialize keys and values"
_EXACTLY_ONCE: Final = "sources write in transactions"
FIXED: Final[Mapping[str, tuple[tuple[str, ...], str]]] = {
    "producer.transactional.id": ((), "each source has its own transactional id"),
    "producer.acks": (("all", "-1"), _EXACTLY_ONCE),
    "producer.enable.idempotence": (("true",), _EXACTLY_ONCE),
    "producer.key.serializer": (("bytearrayserializer",), _CONVERTERS),
    "producer.value.serializer": (("bytearrayserializer",), _CONVERTERS),
    "consumer.group.id": ((), "each sink has its own consumer group"),
    "consumer.auto.offset.reset": (("earliest", "latest"), "a sink starts at earliest or latest"),
    "consumer.enable.auto.commit": (("false",), "a sink commits its offsets when it has written the records"),
    "consumer.key.deserializer": (("bytearraydeserializer",), _CONVERTERS),
    "consumer.value.deserializer": (("bytearraydeserializer",), _CONVERTERS),
}
"""Settings that the worker restricts: the values that it supports, and the reason."""


class ConnectorClients(Struct, frozen=True, kw_only=True):
    """Complete settings for each kind of client."""

    producer: Mapping[str, Any] = {}
    """For sources."""
    consumer: Mapping[str, Any] = {}
    """For sinks."""
    admin: Mapping[str, Any] = {}
    """For creating the topics of sources, and for reading and changing offsets over the REST API."""
    password_mechanism: str | None = None
    """The SASL mechanism for a connector that has its own password. None keeps the worker's mechanism."""

    @property
    def consumer_admin(self) -> dict[str, Any]:
        """Return the settings of an admin client with the consumer's principal, which sees the topics of sinks."""
        return applicable(self.consumer, "admin")

    def login(self, kind: Kind) -> dict[str, Any]:
        """Return the settings that decide in which cluster, and for which user, a client's bytes are counted."""
        return {key: value for key, value in getattr(self, kind).items() if key.startswith(_LOGIN_SETTINGS)}

    def overridden(self, config: Values) -> "ConnectorClients":
        """Return the settings with a connector's login and overrides."""
        login = _login(config)
        if self.password_mechanism is not None and "sasl.username" in login:
            login = overridden({"sasl.mechanism": self.password_mechanism}, login)
        clients = {kind: overridden(getattr(self, kind), login, _overrides(config, kind)) for kind in KINDS}
        return replace(self, **clients)


def connector_clients(inherited: Mapping[str, Any], prefixed: Mapping[str, Any]) -> ConnectorClients:
    """Apply the ``prefixed`` settings to those of the worker. Raises ``ConfigError`` for an invalid one."""
    for key, value in prefixed.items():
        if reason := _restriction(key, value):
            raise ConfigError(key, reason)
    return ConnectorClients(
        producer=_settings("producer", inherited, prefixed),
        consumer=_settings("consumer", inherited, prefixed),
        admin=_settings("admin", inherited, prefixed),
    )


def override_errors(config: Values, policy: str, directories: AllowedDirectories) -> Iterator[ConfigError]:
    """Yield the errors in a connector's ``producer.override.*`` and the like. Warnings are added to ``config``."""
    yield from _login_errors(config, policy, directories)
    for kind in KINDS:
        overrides = _overrides(config, kind)
        for name in config[OVERRIDES[kind]].keys() - overrides.keys():
            reason = (
                "sources write in transactions" if f"{kind}.{name}" in _WEAKER_DELIVERY else "it is empty or for Java"
            )
            config.warnings.append(f"{kind}.override.{name} has no effect: {reason}")
        for name, value in overrides.items():
            try:
                if policy == "None" or (policy == "Principal" and name not in PRINCIPAL_SETTINGS):
                    raise ValueError(f"the worker's connector.client.config.override.policy is {policy}")
                if name != "group.id" and (restriction := _restriction(f"{kind}.{name}", value)):
                    raise ValueError(restriction)
                if name.endswith(".location"):
                    directories.resolve(value)
                # Security settings are only valid together, with those of the worker.
                if not name.startswith(("security.", "sasl.", "ssl.")):
                    client_options(kind, {**_REQUIRED, name: value}, "java")
            except (PermissionError, ValueError) as error:
                yield ConfigError(f"{kind}.override.{name}", str(error))


def _login_errors(config: Values, policy: str, directories: AllowedDirectories) -> Iterator[ConfigError]:
    for name, value in _login(config).items():
        try:
            if not concerns_security(name):
                raise ValueError("it is not a security setting: use producer.override. or consumer.override.")
            if policy == "None" or (policy == "Principal" and name not in (*PRINCIPAL_SETTINGS, *PASSWORD_SETTINGS)):
                raise ValueError(f"the worker's connector.client.config.override.policy is {policy}")
            if name.endswith(".location"):
                directories.resolve(value)
        except (PermissionError, ValueError) as error:
            yield ConfigError(LOGIN_PREFIX + name, str(error))


def _login(config: Values) -> dict[str, str]:
    return {name: value for name, value in config[LOGIN_FAMILY].items() if value.strip()}


def _overrides(config: Values, kind: Kind) -> dict[str, str]:
    return {
        name: value
        for name, value in config[OVERRIDES[kind]].items()
        if value.strip() and f"{kind}.{name}" not in _WEAKER_DELIVERY and not name.startswith(_INTERCEPTORS)
    }


def _restriction(key: str, value: object) -> str | None:
    if key not in FIXED or str(value).strip().lower().rpartition(".")[2] in FIXED[key][0]:
        return None
    return f"{value!r} is not supported: {FIXED[key][1]}"


def _settings(kind: Kind, inherited: Mapping[str, Any], prefixed: Mapping[str, Any]) -> dict[str, Any]:
    prefix = f"{kind}."
    own = {key.removeprefix(prefix): value for key, value in prefixed.items() if key.startswith(prefix)}
    settings = {key: value for key, value in applicable(inherited, kind).items() if key not in NOT_INHERITED}
    settings = overridden(settings, own)
    if own:
        try:
            client_options(kind, settings, "java")
        except ValueError as error:
            raise ConfigError(f"{prefix}*", str(error)) from None
    return settings
