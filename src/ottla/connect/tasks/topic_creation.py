"""Creates the topics that a task writes to: those of a source's topic groups, change topics, and the dead letter queue.

The cleanup policy of a change topic follows its table's key (docs/design/connect.md#change-topics).
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from ottla.client import Admin, ConfigResource, ErrorCode, KafkaError, NewTopic
from ottla.connect.api.connector_settings import (
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME,
    ERRORS_DEADLETTERQUEUE_TOPIC_REPLICATION_FACTOR,
)
from ottla.connect.api.records import SourceRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.config.topic_groups import TopicGroup
from ottla.connect.tasks import cleanup_policies
from ottla.connect.tasks.cleanup_policies import Keys
from ottla.connect.tasks.pipeline import Outgoing
from ottla.runtime.logging import get_logger
from ottla.services.replication import replication_factor
from ottla.settings.definition import Values

log = get_logger(__name__)


@runtime_checkable
class _Capturing(Protocol):
    """A change-capture connector."""

    def is_keyed_change(self, config: Values, record: SourceRecord) -> bool: ...


class TopicCreation:
    """Creates each topic once. Without topic groups, a source's other topics are left to the brokers."""

    def __init__(self, config: ConnectorConfig, admin_settings: Mapping[str, Any]) -> None:
        self._admin_settings = admin_settings
        self._values = config.values
        self._groups = config.topic_groups
        self._capturing = config.connector if isinstance(config.connector, _Capturing) else None
        self._dead_letter_topic = config.values[ERRORS_DEADLETTERQUEUE_TOPIC_NAME].strip()
        self._dead_letter_replicas = config.values[ERRORS_DEADLETTERQUEUE_TOPIC_REPLICATION_FACTOR]
        self._known: dict[str, Keys] = {}
        self._compacted_again: set[str] = set()

    async def ensure_for(self, records: Sequence[Outgoing]) -> None:
        """Prepare the topics of a source's records. Raises ``KafkaError``."""
        samples = {outgoing.serialized.topic: outgoing.record for outgoing in records}
        if self._capturing is None:
            await self.ensure(samples)
            return
        keyless = {outgoing.serialized.topic for outgoing in records if outgoing.serialized.key is None}
        wanted: dict[str, Keys] = {}
        for name, sample in samples.items():
            if name in keyless:
                wanted[name] = "missing"
            elif self._capturing.is_keyed_change(self._values, sample):
                wanted[name] = "rows"
            elif self._groups and name not in self._known:
                wanted[name] = "other"
        await self._prepare({name: keys for name, keys in wanted.items() if self._is_due(name, keys)})

    async def ensure(self, names: Iterable[str]) -> None:
        """Create topics that are missing. Raises ``KafkaError``."""
        new = {name for name in names if self._groups or name == self._dead_letter_topic} - self._known.keys() - {""}
        await self._prepare(dict.fromkeys(new, "other"))

    def _is_due(self, name: str, keys: Keys) -> bool:
        if keys == "rows" and name in self._compacted_again:
            return False  # Tables with and without a key may share it, and the policy would change with each batch.
        return self._known.get(name) != keys

    async def _prepare(self, wanted: Mapping[str, Keys]) -> None:
        if not wanted:
            return
        async with Admin.from_config(self._admin_settings) as admin:
            # Without the Create ACL, creating a topic that exists fails with TOPIC_AUTHORIZATION_FAILED.
            existing = {topic.name for topic in await admin.list_topics(internal=True)}
            missing = sorted(wanted.keys() - existing)
            await self._create(admin, [await self._described(admin, name, wanted[name]) for name in missing])
            for name in sorted(wanted.keys() & existing):
                if wanted[name] != "other":
                    await _adapt_policy(admin, name, wanted[name])
        self._compacted_again |= {name for name, keys in wanted.items() if keys == "rows" and name in self._known}
        self._known |= wanted

    async def _create(self, admin: Admin, topics: list[NewTopic]) -> None:
        results = await admin.create_topics(topics) if topics else {}
        for name, result in results.items():
            if not isinstance(result, KafkaError) or result.code is ErrorCode.TOPIC_ALREADY_EXISTS:
                continue
            if self._groups or name == self._dead_letter_topic or result.retriable:
                raise result
            # No setting has asked for the creation, and the producer may have a right that the admin client lacks.
            log.warning("a change topic is left to the brokers' defaults", topic=name, reason=str(result))

    async def _described(self, admin: Admin, name: str, keys: Keys) -> NewTopic:
        if name == self._dead_letter_topic:
            replicas = self._dead_letter_replicas
            if replicas > 0:
                replicas = await replication_factor(admin, name, replicas)
            return NewTopic(name, partitions=1, replication_factor=replicas)
        group = next((group for group in self._groups if group.matches(name)), TopicGroup())
        config = dict(group.config)
        if keys == "missing":
            config = cleanup_policies.for_keyless_table(config, await _broker_settings(admin))
        elif keys == "rows":
            config = cleanup_policies.with_compaction(config, await _broker_settings(admin))
        return NewTopic(name, partitions=group.partitions, replication_factor=group.replication_factor, config=config)


async def _adapt_policy(admin: Admin, name: str, keys: Keys) -> None:
    resource = ConfigResource("topic", name)
    changes = cleanup_policies.decide_change(await _settings(admin, resource, cleanup_policies.TOPIC_SETTINGS), keys)
    if not changes:
        return
    log.warning("changing a topic's cleanup policy, because compaction needs keys", topic=name, settings=changes)
    error = (await admin.alter_configs({resource: changes}))[resource]
    if error is not None and (keys == "missing" or error.retriable):
        raise error


async def _broker_settings(admin: Admin) -> dict[str, str]:
    broker = (await admin.describe_cluster()).brokers[0]
    return await _settings(admin, ConfigResource("broker", str(broker.node_id)), cleanup_policies.BROKER_SETTINGS)


async def _settings(admin: Admin, resource: ConfigResource, names: Sequence[str]) -> dict[str, str]:
    """Return those that have a value, or none if the principal may not describe them. Raises ``KafkaError``."""
    values = (await admin.describe_configs([resource], names=names))[resource]
    if not isinstance(values, KafkaError):
        return {value.name: value.value for value in values if value.value is not None}
    if values.retriable:
        raise values
    return {}
