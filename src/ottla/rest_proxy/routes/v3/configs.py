"""The configurations of topics, of single brokers, and the defaults of all brokers. Each has the same five routes."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.client import ConfigResource, ConfigValue
from ottla.client._internal import only
from ottla.operations.configs import alter_config
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.rest_proxy.routes.v3.clusters import BROKER, existing_broker
from ottla.rest_proxy.routes.v3.resources import Place, Resource, Resources, endpoint, listing, one_of
from ottla.rest_proxy.routes.v3.topics import TOPIC, setting_text, topic_of

_SOURCES: Final = {
    "topic": "DYNAMIC_TOPIC_CONFIG",
    "broker": "DYNAMIC_BROKER_CONFIG",
    "brokers": "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "file": "STATIC_BROKER_CONFIG",
    "default": "DEFAULT_CONFIG",
}


class Synonym(Struct, frozen=True):
    """A source from which the value could come."""

    name: str
    value: str | None
    source: str


class ConfigData(Resource, frozen=True, kw_only=True):
    """One setting. The value of a sensitive one is null."""

    name: str
    value: str | None
    is_default: bool
    is_read_only: bool
    is_sensitive: bool
    source: str
    synonyms: list[Synonym]


class TopicConfigData(ConfigData, frozen=True, kw_only=True, tag="KafkaTopicConfig"):
    """A setting of a topic."""

    topic_name: str


class BrokerConfigData(ConfigData, frozen=True, kw_only=True, tag="KafkaBrokerConfig"):
    """A setting of a broker."""

    broker_id: int


class ClusterConfigData(ConfigData, frozen=True, kw_only=True, tag="KafkaClusterConfig"):
    """A default of all brokers."""

    config_type: Literal["BROKER"] = "BROKER"


class NewValue(Struct, frozen=True, forbid_unknown_fields=True):
    """The value to set. Null restores the default."""

    value: str | int | bool | None


class Alteration(Struct, frozen=True, forbid_unknown_fields=True):
    """A setting to set, or to restore to its default."""

    name: str
    value: str | int | bool | None = None
    operation: Literal["SET", "DELETE"] | None = None

    def __post_init__(self) -> None:
        if self.value is None and self.operation != "DELETE":
            raise ValueError(f"{self.name} needs a value, or the operation DELETE")


class Alterations(Struct, frozen=True, forbid_unknown_fields=True):
    """Changes that are made together, or not at all."""

    data: list[Alteration]
    validate_only: bool = False


class _Owner(Struct, frozen=True):
    """What has the configuration: for Kafka, and in the API."""

    resource: ConfigResource
    place: Place
    collection: str
    fields: Mapping[str, Any]
    """Those that name it in each of its settings."""


async def _topic(call: Call, cluster: Place) -> _Owner:
    name = (await topic_of(call)).name
    return _Owner(ConfigResource("topic", name), cluster.child("topics", name), "configs", {"topic_name": name})


async def _broker(call: Call, cluster: Place) -> _Owner:
    broker = (await existing_broker(call)).node_id
    resource = ConfigResource("broker", str(broker))
    return _Owner(resource, cluster.child("brokers", broker), "configs", {"broker_id": broker})


async def _all_brokers(_: Call, cluster: Place) -> _Owner:
    return _Owner(ConfigResource("broker", ""), cluster, "broker-configs", {})


class _Configuration(Struct, frozen=True):
    """The routes for one kind of owner."""

    kind: type[ConfigData]
    owner_of: Callable[[Call, Place], Awaitable[_Owner]]

    def endpoints(self, path: str, owner: str) -> tuple[Endpoint, ...]:
        setting = f"{path}/{{name}}"
        all_settings = Resources[self.kind]  # type: ignore[name-defined]
        return (
            endpoint("GET", path, self.list_all, f"List the settings of {owner}.", all_settings),
            endpoint("POST", f"{path}:alter", self.alter, f"Change several settings of {owner}.", body=Alterations),
            endpoint("GET", setting, self.get, f"Get a setting of {owner}.", self.kind),
            endpoint("PUT", setting, self.put, f"Change a setting of {owner}.", body=NewValue),
            endpoint("DELETE", setting, self.reset, f"Restore the default of a setting of {owner}."),
        )

    async def list_all(self, call: Call, cluster: Place) -> Resources[ConfigData]:
        owner = await self.owner_of(call, cluster)
        entries = only(await call.clients.admin.describe_configs([owner.resource]), owner.resource)
        ordered = sorted(entries, key=lambda entry: entry.name)
        return listing(call, self.kind, (self._setting(owner, entry) for entry in ordered))

    async def get(self, call: Call, cluster: Place) -> ConfigData:
        name = call.path("name")
        named = (setting for setting in (await self.list_all(call, cluster)).data if setting.name == name)
        return one_of(named, f"there is no setting {name!r}")

    async def put(self, call: Call, cluster: Place) -> None:
        await self._change(call, cluster, {call.path("name"): (await call.body(NewValue)).value})

    async def reset(self, call: Call, cluster: Place) -> None:
        await self._change(call, cluster, {call.path("name"): None})

    async def alter(self, call: Call, cluster: Place) -> None:
        wanted = await call.body(Alterations)
        changes = {change.name: None if change.operation == "DELETE" else change.value for change in wanted.data}
        await self._change(call, cluster, changes, dry_run=wanted.validate_only)

    async def _change(
        self, call: Call, cluster: Place, changes: Mapping[str, str | int | bool | None], *, dry_run: bool = False
    ) -> None:
        kind, name = (await self.owner_of(call, cluster)).resource
        texts = {key: None if value is None else setting_text(value) for key, value in changes.items()}
        await alter_config(call.clients.admin, kind, name, texts, dry_run=dry_run)

    def _setting(self, owner: _Owner, entry: ConfigValue) -> ConfigData:
        return self.kind(
            metadata=owner.place.child(owner.collection, entry.name).identity,
            cluster_id=owner.place.cluster_id,
            name=entry.name,
            value=entry.value,
            is_default=entry.is_default,
            is_read_only=entry.read_only,
            is_sensitive=entry.sensitive,
            source=_SOURCES.get(entry.source_name, "UNKNOWN"),
            synonyms=[Synonym(one.name, one.value, _SOURCES.get(one.source, "UNKNOWN")) for one in entry.synonyms],
            **owner.fields,
        )


ENDPOINTS: Final = (
    *_Configuration(TopicConfigData, _topic).endpoints(f"{TOPIC}/configs", "a topic"),
    *_Configuration(BrokerConfigData, _broker).endpoints(f"{BROKER}/configs", "a broker"),
    *_Configuration(ClusterConfigData, _all_brokers).endpoints("/broker-configs", "all brokers"),
)
