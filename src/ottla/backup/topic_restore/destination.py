"""The topic that a restore writes: what it is like beforehand, its settings, and the checkpoint of an unfinished run.

The checkpoint is the committed offsets of the group ``ottla-restore-TOPIC``: each partition's base offset, with a
``Checkpoint`` as its metadata. Any cluster can store that, and deletes it with the topic.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final, Self

from msgspec import DecodeError, Struct, json

from ottla.backup.errors import BackupError
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.retries import leader_of, retried
from ottla.backup.topic_restore.settings import CARRIED
from ottla.client import Admin, ConfigResource, OffsetAndMetadata, TopicMetadata
from ottla.client._internal import Cluster, group_operations
from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.operations.errors import raise_first
from ottla.records.reader import Record
from ottla.security.acls.model import Operation
from ottla.wire.apis import ApiKey
from ottla.wire.conditions import rename_unchecked
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.wire.messages.describe_configs_request import DescribeConfigsRequest, DescribeConfigsResource

GROUP_PREFIX: Final = "ottla-restore-"
_OWN_SETTING: Final = 1
_TOPIC_RESOURCE: Final = 2
_TIMEOUT_MS: Final = 30_000


class Checkpoint(Struct, frozen=True, kw_only=True):
    """Which restore a topic's records are from."""

    topic_id: str
    source_topic_id: str
    moment_ms: int
    at_ms: int | None
    """The moment that the user has asked for."""
    inherited: Mapping[str, str]
    own: Mapping[str, str]
    """The topic's values before the restore. The temporary settings hide them."""


class Destination(Struct, kw_only=True):
    """A topic of the running cluster, which need not exist yet."""

    admin: Admin
    cluster: Cluster
    name: str
    topic_id: str | None = None
    """None if the topic does not exist."""
    replicas: int = 1
    restored: dict[int, range] = {}
    """The offsets that an earlier run has written, for each partition that exists. They begin at the base offset."""
    checkpoint: Checkpoint | None = None
    """None unless an earlier run has written records."""
    own: dict[str, str] = {}
    inherited: dict[str, str] = {}

    @classmethod
    async def inspect(cls, admin: Admin, cluster: Cluster, name: str, replicas: int | None) -> Self:
        """Raises ``BackupError`` if the topic has records that are not from an unfinished restore."""
        destination = cls(admin=admin, cluster=cluster, name=name)
        committed = await destination._read_checkpoint()
        topic = (await admin.find_topics([name])).get(name)
        if topic is None:
            await destination._inspect_missing(replicas)
        else:
            await destination._inspect_existing(topic, committed)
        if replicas not in (None, destination.replicas):
            message = f"{name} exists with {count_text(destination.replicas, 'replica')}"
            raise BackupError(message, "leave out --replicas, or delete the topic.")
        return destination

    @property
    def group(self) -> str:
        return GROUP_PREFIX + self.name

    def restored_of(self, index: int) -> range:
        return self.restored.get(index, range(0))

    def other_records_error(self, records: str = "records") -> BackupError:
        fix = "restore to another name with --as. If these records may be lost, delete the topic first."
        return BackupError(f"{self.name} has {records}, and a restore does not mix its own with them", fix)

    # ---- checks ------------------------------------------------------------------------------------------------------

    async def check_partitions(self, count: int) -> None:
        if len(self.restored) > count:
            message = f"{self.name} has {len(self.restored)} partitions, but the topic in the backup has {count}"
            raise BackupError(message, "delete the topic, or restore to another name with --as.")
        if 0 < len(self.restored) < count:
            raise_first(await self.admin.create_partitions({self.name: count}, validate_only=True))

    async def refusal_of(self, settings: Mapping[str, str], partitions: int) -> KafkaError | None:
        """Return why the cluster finds settings invalid for this topic. Raises other errors."""
        try:
            await self._apply(settings, partitions, validate_only=True)
        except KafkaError as error:
            if error.code is not ErrorCode.INVALID_CONFIG:
                raise
            return error
        return None

    async def holds(self, index: int, record: Record, clients: Clients) -> bool:
        """Return True if ``record`` is the last one of a partition. Another producer would have shifted it."""
        last = self.restored[index][-1:]
        found = []
        async with clients.reader("read_uncommitted") as consumer:
            async for batch in consumer.read_ranges({TopicPartition(self.name, index): last}):
                found += [(read.timestamp, read.key, read.value, tuple(read.headers)) for read in batch]
        return found == [(record.timestamp, record.key, record.value, rename_unchecked(record.headers))]

    async def end_offset(self, index: int) -> int:
        partition = TopicPartition(self.name, index)

        async def ask() -> int:
            listed = (await self.admin.list_offsets({partition: "latest"}))[partition]
            if isinstance(listed, KafkaError):
                raise listed
            return listed.offset

        return await retried(self.cluster, self.name, ask)

    # ---- changes -----------------------------------------------------------------------------------------------------

    async def create(self, settings: Mapping[str, str], partitions: int) -> str:
        """Create the topic or its missing partitions. Return its id."""
        if self.topic_id is None:
            created = await self.admin.create_topic(
                self.name, partitions=partitions, replication_factor=self.replicas, config=settings
            )
            self.topic_id = str(created.topic_id)
        elif len(self.restored) < partitions:
            raise_first(await self.admin.create_partitions({self.name: partitions}))
        self.restored = {index: self.restored_of(index) for index in range(partitions)}
        return self.topic_id

    async def write_checkpoint(self, checkpoint: Checkpoint | None) -> None:
        metadata = "" if checkpoint is None else json.encode(checkpoint).decode()
        offsets = {
            TopicPartition(self.name, index): OffsetAndMetadata(offsets.start, metadata if index == 0 else "")
            for index, offsets in self.restored.items()
        }

        async def commit() -> None:
            raise_first(await self.admin.alter_group_offsets(self.group, offsets))

        await retried(self.cluster, self.name, commit)
        self.checkpoint = checkpoint

    async def remove_checkpoint(self) -> None:
        if (await self.admin.delete_groups([self.group]))[self.group] is not None:
            # The user may lack Delete. Offsets without metadata are no checkpoint, and expire.
            await self.write_checkpoint(None)

    async def configure(self, settings: Mapping[str, str | None]) -> None:
        """Change settings, and wait until the leaders have those that decide how they append. None removes one."""
        await retried(self.cluster, self.name, partial(self._apply, settings, 0, validate_only=False))
        leaders: set[int] = set()
        for index in self.restored:
            partition = TopicPartition(self.name, index)
            await retried(self.cluster, self.name, partial(self._check_leader, partition, settings, leaders))

    async def _apply(self, settings: Mapping[str, str | None], partitions: int, *, validate_only: bool) -> None:
        if self.topic_id is not None:
            changes = {ConfigResource("topic", self.name): settings}
            raise_first(await self.admin.alter_configs(changes, validate_only=validate_only))
            return
        config = {name: value for name, value in settings.items() if value is not None}
        await self.admin.create_topic(
            self.name, partitions=partitions, replication_factor=self.replicas, config=config, validate_only=True
        )

    async def _check_leader(
        self, partition: TopicPartition, settings: Mapping[str, str | None], checked: set[int]
    ) -> None:
        """Raise a retriable error if the leader lacks the change. One change sets all keys, so one key tells."""
        node_id = self.cluster.leader(partition)
        if node_id in checked:
            return
        key = "max.message.bytes"
        resource = DescribeConfigsResource(
            resource_type=_TOPIC_RESOURCE, resource_name=self.name, configuration_keys=[key]
        )
        peer = await leader_of(self.cluster, partition)
        (result,) = (await peer.request(ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest(resources=[resource]))).results
        if result.error_code:
            raise KafkaError(ErrorCode.of(result.error_code), result.error_message)
        own = [int(entry.value) for entry in result.configs if entry.config_source == _OWN_SETTING]
        wanted = settings.get(key)
        if own != ([] if wanted is None else [int(wanted)]):
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, f"the leader of {partition} lacks the topic's settings")
        checked.add(node_id)

    # ---- inspection --------------------------------------------------------------------------------------------------

    async def _read_checkpoint(self) -> dict[int, OffsetAndMetadata]:
        if not await group_operations(self.cluster, self.group) & 1 << Operation.READ:
            message = f"the restore cannot keep its checkpoint in the group {self.group}"
            raise BackupError(message, f"allow this user Read and Delete on the groups with the prefix {GROUP_PREFIX}.")
        committed = await self.admin.group_offsets(self.group)
        raise_first(committed)
        return {
            partition.partition: offset
            for partition, offset in committed.items()
            if partition.topic == self.name and isinstance(offset, OffsetAndMetadata)
        }

    async def _inspect_missing(self, replicas: int | None) -> None:
        """Ask what the topic would get. ``Admin.create_topic`` does not return the settings (KIP-525)."""
        topic = CreatableTopic(name=self.name, num_partitions=1, replication_factor=replicas or -1)
        request = CreateTopicsRequest(topics=[topic], timeout_ms=_TIMEOUT_MS, validate_only=True)
        (result,) = (await self.cluster.ask_any(ApiKey.CREATE_TOPICS, request)).topics
        for code in (result.error_code, result.topic_config_error_code):
            if code:
                reason = result.error_message or ErrorCode.of(code).description
                raise KafkaError(ErrorCode.of(code), f"{self.name} cannot be created: {reason}")
        self.replicas = result.replication_factor
        self.inherited = {entry.name: entry.value for entry in result.configs or () if entry.name in CARRIED}

    async def _inspect_existing(self, topic: TopicMetadata, committed: Mapping[int, OffsetAndMetadata]) -> None:
        self.topic_id = str(topic.topic_id)
        self.replicas = min(len(partition.replicas) for partition in topic.partitions.values())
        self.restored = {index: range(*offsets) for index, offsets in (await self.admin.offsets(topic)).items()}
        entries = [entry for entry in await self.admin.describe_config(self.name) if entry.name in CARRIED]
        self.own = {entry.name: entry.value or "" for entry in entries if entry.source == _OWN_SETTING}
        self.inherited = {entry.name: entry.value or "" for entry in entries if entry.source != _OWN_SETTING}
        checkpoint = None
        with suppress(DecodeError, KeyError):
            checkpoint = json.decode(committed[0].metadata, type=Checkpoint)
        if checkpoint is not None and checkpoint.topic_id == self.topic_id:
            self.inherited = dict(checkpoint.inherited)
            self.own = dict(checkpoint.own)
        if not any(self.restored.values()):
            return
        bases = {index: base.offset for index, base in committed.items()}
        starts = {index: offsets.start for index, offsets in self.restored.items()}
        if checkpoint is None or checkpoint.topic_id != self.topic_id or bases != starts:
            raise self.other_records_error()
        self.checkpoint = checkpoint
