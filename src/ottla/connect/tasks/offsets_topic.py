"""A source's own offsets topic (``offsets.storage.topic``, KIP-618). Only the connector's clients touch it.

As in Kafka Connect, the worker's topic has a copy of each offset, and supplies those that this topic lacks. The copy is
written after the commit, so it may lag. A deletion goes there first, or the deleted offset could come back.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from ottla.client import Admin, Consumer, ErrorCode, KafkaError, NewTopic, Producer, TopicPartition
from ottla.connect.api.connector_settings import OFFSETS_STORAGE_TOPIC, OFFSETS_TOPIC
from ottla.connect.api.errors import PermanentError
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.tasks.offsets import partition_key, read_offset_record
from ottla.runtime.logging import get_logger
from ottla.services.replication import replication_factor
from ottla.services.topic_machine import TopicRecord
from ottla.settings.definition import Values
from ottla.settings.values import parse_list

log = get_logger(__name__)

_READING: Final = {"isolation.level": "read_committed", "enable.auto.commit": "false"}

Entry = dict[str, Any]
"""``partition`` and ``offset``, as the REST API has them."""


def own_offsets_topic(config: Values, workers_topic: str) -> str | None:
    """Return the topic that a source names, unless that is the worker's."""
    topic: str = config[OFFSETS_STORAGE_TOPIC].strip()
    return None if topic in ("", workers_topic) else topic


def with_fallback(own: Iterable[Entry], workers: Iterable[Entry]) -> list[Entry]:
    """Return a connector's offsets from both topics."""
    return list({partition_key(entry["partition"]): entry for entry in (*workers, *own)}.values())


class OffsetsTopic:
    """Several connectors may share one. The methods raise ``KafkaError``."""

    def __init__(self, name: str, clients: ConnectorClients) -> None:
        self.name = name
        self._clients = clients

    async def create(self, replicas_max: int) -> None:
        """Create the topic if it is missing. Raises ``PermanentError`` for one that would lose offsets."""
        async with Admin.from_config(self._clients.admin) as admin:
            if await self._partitions(admin):
                await self._require_compaction(admin)
                return
            replicas = await replication_factor(admin, self.name, replicas_max)
            topic = NewTopic(self.name, partitions=1, replication_factor=replicas, config={"cleanup.policy": "compact"})
            result = (await admin.create_topics([topic]))[self.name]
            if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise result

    async def read(self, connector: str, *, settled: bool, stall_seconds: float | None = None) -> list[Entry]:
        """Return a connector's committed offsets. With ``settled``, wait for the transactions that are open now.

        ``stall_seconds`` is that of ``Consumer.read_ranges``.
        """
        ends = await self._end_offsets(settled=settled)
        entries: dict[bytes, Entry] = {}
        if not ends:
            return []
        settings = {name: value for name, value in self._clients.consumer.items() if not name.startswith("group.")}
        async with Consumer.from_config(settings | _READING, dialect="java") as consumer:
            starts = await consumer.start_offsets(ends)
            ranges = {partition: range(starts[partition], end) for partition, end in ends.items()}
            async for batch in consumer.read_ranges(ranges, stall_seconds=stall_seconds, skip_deleted=True):
                for record in batch:
                    try:
                        _fold(entries, connector, TopicRecord(record.key or b"", record.value))
                    except ValueError as error:
                        # No task has written it, so the offset before it is still the right one.
                        log.warning("record skipped", topic=self.name, offset=record.offset, reason=error)
        return list(entries.values())

    async def write(self, records: Sequence[TopicRecord]) -> None:
        """Write offsets while no task runs."""
        async with Producer.from_config(self._clients.producer, dialect="java") as producer:
            for receipt in [await producer.send_soon(self.name, record.value, key=record.key) for record in records]:
                await receipt

    async def _end_offsets(self, *, settled: bool) -> Mapping[TopicPartition, int]:
        async with Admin.from_config(self._clients.consumer_admin) as admin:
            partitions = await self._partitions(admin)
            found = await admin.list_offsets(dict.fromkeys(partitions, "latest"), read_committed=not settled)
        ends = {}
        for partition, listed in found.items():
            if isinstance(listed, KafkaError):
                raise listed
            ends[partition] = listed.offset
        return ends

    async def _partitions(self, admin: Admin) -> list[TopicPartition]:
        """Return none if the topic does not exist."""
        topic = (await admin.find_topics([self.name])).get(self.name)
        return [] if topic is None else [TopicPartition(self.name, number) for number in topic.partitions]

    async def _require_compaction(self, admin: Admin) -> None:
        try:
            values = await admin.describe_config(self.name)
        except KafkaError as error:
            # Kafka Connect does not require DescribeConfigs either.
            if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            return
        policy = next((value.value for value in values if value.name == "cleanup.policy"), None)
        if policy is not None and set(parse_list(policy)) != {"compact"}:
            raise PermanentError(
                f"{OFFSETS_TOPIC}: {self.name} has cleanup.policy={policy}, so retention would delete the offsets: "
                "set cleanup.policy=compact, or name a new topic"
            )


def _fold(entries: dict[bytes, Entry], connector: str, record: TopicRecord) -> None:
    """Raises ``ValueError`` for a record that is no offset."""
    owner, partition, offset = read_offset_record(record)
    if owner != connector:
        return
    if offset is None:
        entries.pop(partition_key(partition), None)
    else:
        entries[partition_key(partition)] = {"partition": partition, "offset": offset}
