"""The settings of the REST proxy, under the names of Confluent's `kafka-rest.properties` where it has them."""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.client._internal import CLIENT_SETTINGS, REGISTRY_PREFIXES, applicable, client_options, concerns_security
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.settings.definition import Definition, Values
from ottla.settings.errors import SettingError
from ottla.settings.setting import Setting, Type, family, ignored

MIB: Final = 1024 * 1024

SETTINGS: Final = Definition(
    BODY_BYTES := Setting(
        "request.max.bytes", Type.INT, "The largest body of a request.", default=8 * MIB, minimum=1024
    ),
    BUFFER_BYTES := Setting(
        "request.buffer.bytes",
        Type.LONG,
        "The bodies of all requests in progress. At least twice `request.max.bytes`.",
        default=32 * MIB,
    ),
    INSTANCES := Setting(
        "consumer.instances.max", Type.INT, "The consumer instances of all users.", default=200, minimum=0
    ),
    INSTANCE_TIMEOUT := Setting(
        "consumer.instance.timeout.ms",
        Type.INT,
        "A consumer instance is closed after this time without a request.",
        default=300_000,
        minimum=100,
    ),
    RESPONSE_WAIT := Setting(
        "consumer.request.timeout.ms",
        Type.INT,
        "How long a request waits for records, unless it or its instance has a timeout.",
        default=1000,
        minimum=0,
    ),
    RESPONSE_BYTES := Setting(
        "consumer.request.max.bytes",
        Type.INT,
        "The keys, values and headers in one response of an instance, or in one page of a history.",
        default=MIB,
        minimum=1024,
    ),
    STREAMS := Setting("event.streams.max", Type.INT, "The event streams of all users.", default=200, minimum=0),
    CLIENT := family("client.*", "Settings of all Kafka clients, such as `client.security.protocol`."),
    PRODUCER := family("producer.*", "Settings of the producers, such as `producer.compression.type`."),
    CONSUMER := family("consumer.*", "Settings of the consumers, such as `consumer.isolation.level`."),
    *ignored("id, host.name", "URLs in responses have the host of the request"),
)

PRODUCER_DEFAULTS: Final = {"linger.ms": 0, "max.block.ms": 10_000, "max.request.size": 8 * MIB}
"""A request is a batch already, and the topic decides how large a record may be."""
PRODUCER_TIMEOUTS: Final = {"delivery.timeout.ms": 30_000, "request.timeout.ms": 15_000}
"""The proxy responds before an HTTP client gives up and sends the records again. They depend on each other."""
CONSUMER_DEFAULTS: Final = {"fetch.max.bytes": MIB, "queued.max.messages.kbytes": 512, "default.api.timeout.ms": 15_000}
"""Every instance and every stream has a consumer, which fetches ahead."""
_MEMBER_ID: Final = "group.instance.id"
_OF_ONE_CONSUMER: Final = ("group.id", _MEMBER_ID, "enable.auto.offset.store")
_NOT_FOR_ALL: Final = "it cannot be set for all consumers of the proxy: remove it"


class RestSettings(Struct, frozen=True, kw_only=True):
    """The parsed settings. ``clients`` has those of all Kafka clients and of the schema registry's client."""

    values: Values
    """Of ``SETTINGS``."""
    clients: dict[str, Any]
    producer: dict[str, Any]
    """What the producers have in addition to ``clients``."""
    security: SecuritySettings = SecuritySettings()
    warnings: tuple[str, ...] = ()


def rest_settings(config: Mapping[str, Any]) -> RestSettings:
    """Parse the settings. Raises ``ValueError``."""
    security, config = split_security(config)
    config = {key: value for key, value in config.items() if key != "listeners"}
    shared = {key: value for key, value in config.items() if _is_client_setting(key)}
    values = SETTINGS.parse({key: value for key, value in config.items() if key not in shared}, CLIENT_SETTINGS)
    if values[BUFFER_BYTES] < 2 * values[BODY_BYTES]:
        raise values.error(BUFFER_BYTES, f"the minimum is twice {BODY_BYTES}: {2 * values[BODY_BYTES]}")
    for role in (PRODUCER, CONSUMER):
        # A caller's login replaces that of all clients, so one kind of client must not have another.
        if name := next(filter(concerns_security, values[role]), None):
            raise SettingError(f"{role.prefix}{name}", f"all clients of the proxy log in alike: set client.{name}")
    if name := next((name for name in _OF_ONE_CONSUMER if name in values[CONSUMER]), None):
        raise SettingError(f"{CONSUMER.prefix}{name}", _NOT_FOR_ALL)
    clients = {"client.id": "ottla-rest", **shared, **values[CLIENT]}
    if _MEMBER_ID in clients:  # Instances with one static member id would fence each other.
        key = _MEMBER_ID if _MEMBER_ID in shared else f"{CLIENT.prefix}{_MEMBER_ID}"
        raise SettingError(key, _NOT_FOR_ALL)
    client_options("consumer", applicable(clients, "consumer") | values[CONSUMER], "java")
    return RestSettings(
        values=values,
        clients=clients,
        producer=_producer_settings(clients, values[PRODUCER]),
        security=security,
        warnings=tuple(values.warnings),
    )


def _is_client_setting(key: str) -> bool:
    is_own = SETTINGS.find(key) is not None and not key.startswith("client.")
    return not is_own and (key in CLIENT_SETTINGS or key.startswith(REGISTRY_PREFIXES))


def _producer_settings(clients: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    given = applicable(clients, "producer") | dict(own)
    defaults = PRODUCER_DEFAULTS | ({} if PRODUCER_TIMEOUTS.keys() & given else PRODUCER_TIMEOUTS)
    options = client_options("producer", defaults | given, "java")
    is_idempotent = options.get("idempotent", True) and options.get("max_in_flight", 1) <= 5
    if not is_idempotent or options.get("acks", "all") not in ("all", -1) or options.get("transactional_id"):
        raise SettingError(
            PRODUCER.name,
            "a response means that the records are stored, once: the producers need acks=all, idempotence, retries, "
            "at most five requests in flight, and no transactional.id",
        )
    return {key: value for key, value in defaults.items() if key not in given} | dict(own)
