"""The settings of the clients that work for connectors: ``producer.*``, ``consumer.*`` and ``admin.*`` of a worker.

On a secured cluster they give connectors their own principal. In Kafka Connect they have to repeat the worker's
security settings; here they inherit the worker's client settings and override those that they name.
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.client._config.translation import Kind, applicable, client_options
from ottla.connect.data import ConfigError

PREFIXES: Final = ("producer.", "consumer.", "admin.")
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

    @property
    def consumer_admin(self) -> dict[str, Any]:
        """Return the settings of an admin client with the consumer's principal, which sees the topics of sinks."""
        return applicable(self.consumer, "admin")


def connector_clients(inherited: Mapping[str, Any], prefixed: Mapping[str, Any]) -> ConnectorClients:
    """Apply the ``prefixed`` settings to those of the worker. Raises ``ConfigError`` for an invalid one."""
    for key, (values, reason) in FIXED.items():
        if key in prefixed and str(prefixed[key]).strip().lower().rpartition(".")[2] not in values:
            raise ConfigError(key, f"{prefixed[key]!r} is not supported: {reason}")
    return ConnectorClients(
        producer=_settings("producer", inherited, prefixed),
        consumer=_settings("consumer", inherited, prefixed),
        admin=_settings("admin", inherited, prefixed),
    )


def _settings(kind: Kind, inherited: Mapping[str, Any], prefixed: Mapping[str, Any]) -> dict[str, Any]:
    prefix = f"{kind}."
    own = {key.removeprefix(prefix): value for key, value in prefixed.items() if key.startswith(prefix)}
    settings = {key: value for key, value in applicable(inherited, kind).items() if key not in NOT_INHERITED} | own
    if own:
        try:
            client_options(kind, settings, "java")
        except ValueError as error:
            raise ConfigError(f"{prefix}*", str(error)) from None
    return settings
