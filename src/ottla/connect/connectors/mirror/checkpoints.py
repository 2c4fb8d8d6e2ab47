"""MirrorCheckpointConnector: translates the offsets of the source's consumer groups, so that they can fail over."""

import asyncio
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

from ottla import client
from ottla.client import ErrorCode, KafkaError, OffsetAndMetadata, TopicPartition
from ottla.client.sync import Admin, Consumer
from ottla.connect.api import SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.connectors.mirror import settings
from ottla.connect.connectors.mirror.flow import Flow, MirrorConnector
from ottla.connect.connectors.mirror.records import checkpoint, read_offset_sync
from ottla.connect.connectors.mirror.source import BYTES
from ottla.connect.connectors.mirror.translation import OffsetTranslation
from ottla.runtime.logging import get_logger
from ottla.services.offset_retention import OffsetKeeper, retention_ms_for

log = get_logger(__name__)

POLL_SECONDS: Final = 0.2
_HAS_MEMBERS: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NON_EMPTY_GROUP, ErrorCode.REBALANCE_IN_PROGRESS)


class MirrorCheckpointConnector(MirrorConnector):
    """Apache Kafka's MirrorCheckpointConnector."""

    def open(self, config: Values, context: SourceContext) -> "MirrorCheckpoints":
        with ExitStack() as clients:
            return MirrorCheckpoints(Flow(config, context.kafka), context, clients)


class MirrorCheckpoints(SourceTask):
    """Follows the offset syncs, and periodically looks at all groups."""

    def __init__(self, flow: Flow, context: SourceContext, clients: ExitStack) -> None:
        """Take over the clients from ``clients`` once all have started."""
        self._flow, self._context = flow, context
        self._source = clients.enter_context(Admin.from_config(flow.client("source", "admin")))
        self._target = clients.enter_context(Admin.from_config(flow.client("target", "admin")))
        client = flow.client(flow.syncs_side, "consumer") | {"auto.offset.reset": "earliest"}
        client.pop("group.id", None)
        self._syncs = clients.enter_context(Consumer.from_config(client, dialect="java"))
        self._syncs_partition = TopicPartition(flow.syncs_topic, 0)
        self._syncs_end: int | None = None
        """Of the offset syncs when the task started. Before it, offsets would be translated too low."""
        self._translation = OffsetTranslation()
        self._checkpoints: dict[tuple[str, TopicPartition], tuple[int, int]] = {
            (partition["group"], TopicPartition(partition["topic"], partition["partition"])): (
                offset["upstream"],
                offset["offset"],
            )
            for partition, offset in context.offsets()
            if "upstream" in offset
        }
        self._emission, self._group_sync = (
            flow.timer(settings.EMIT_CHECKPOINTS),
            flow.timer(settings.SYNC_GROUP_OFFSETS),
        )
        self._synced: dict[str, set[TopicPartition]] = {}
        """The groups of the target that the last sync had offsets for."""
        self._keeper = OffsetKeeper()
        if self._emission.enabled and not context.dry_run:
            flow.create_internal_topic(self._target, flow.checkpoints_topic, settings.CHECKPOINTS_REPLICAS)
        self._clients = clients.pop_all()

    def poll(self) -> list[SourceRecord]:
        if not self._flow.config[settings.ENABLED] or not self._read_syncs():
            return []
        emits, commits = self._emission.is_due(), self._group_sync.is_due() and not self._context.dry_run
        records = []
        synced = {}
        for group in self._groups() if emits or commits else ():
            translated = self._translate(group)
            if commits and translated:
                synced[group] = set(translated)
                self._commit(group, {remote: downstream for remote, (_, downstream) in translated.items()})
            if emits:
                records += self._new_checkpoints(group, translated)
        if commits:
            self._synced = synced
        if self._synced and self._keeper.is_due():
            self._renew_offsets()
        return records

    def close(self) -> None:
        self._clients.close()

    def _renew_offsets(self) -> None:
        """Keep the translated offsets of idle groups: in the target they have no members until a failover."""
        copies = set().union(*self._synced.values())
        new_admin = partial(client.Admin.from_config, self._flow.client("target", "admin"))
        asyncio.run(self._keeper.renew(new_admin, self._synced, copies.__contains__))

    def _read_syncs(self) -> bool:
        """Read new offset syncs. Return True once those that existed at the start are read."""
        if self._syncs_end is None:
            admin = self._source if self._flow.syncs_side == "source" else self._target
            if not admin.find_topics([self._flow.syncs_topic]):
                self._context.waiting(f"no MirrorSourceConnector has created {self._flow.syncs_topic} yet")
                return False
            self._context.waiting(None)
            self._syncs_end = self._syncs.end_offsets([self._syncs_partition])[self._syncs_partition]
            self._syncs.assign(self._syncs.start_offsets([self._syncs_partition]))
        for record in (record for batch in self._syncs.poll(POLL_SECONDS) for record in batch):
            with suppress(ValueError):
                self._translation.add(*read_offset_sync(record.key or b"", record.value or b""))
        return self._syncs.position(self._syncs_partition) >= self._syncs_end

    def _groups(self) -> list[str]:
        names = (group.group_id for group in self._source.list_groups() if group.type != "share")
        return [
            name
            for name in names
            if self._flow.matches(settings.GROUPS, name) and not self._flow.matches(settings.GROUPS_EXCLUDE, name)
        ]

    def _translate(self, group: str) -> dict[TopicPartition, tuple[int, OffsetAndMetadata]]:
        """Return a group's upstream and downstream offsets, by the partitions of the copies."""
        try:
            offsets = self._source.group_offsets(group)
        except KafkaError as error:
            log.warning("cannot read a group's offsets", group=group, reason=error)
            return {}
        translated = {}
        for partition, committed in offsets.items():
            if isinstance(committed, KafkaError) or not self._flow.mirrors(partition.topic):
                continue
            if (downstream := self._translation.translate(partition, committed.offset)) is not None:
                remote = TopicPartition(self._flow.remote_topic(partition.topic), partition.partition)
                translated[remote] = committed.offset, OffsetAndMetadata(downstream, committed.metadata)
        return translated

    def _new_checkpoints(
        self, group: str, translated: Mapping[TopicPartition, tuple[int, OffsetAndMetadata]]
    ) -> list[SourceRecord]:
        records = []
        for remote, (upstream, downstream) in translated.items():
            last_upstream, last_downstream = self._checkpoints.get((group, remote), (-1, -1))
            # Thinning out the syncs lowers a translation; only a group that has moved back gets an earlier checkpoint.
            if upstream < last_upstream or (downstream.offset, upstream) > (last_downstream, last_upstream):
                self._checkpoints[group, remote] = upstream, downstream.offset
                key, value = checkpoint(group, remote, upstream, downstream.offset, downstream.metadata)
                records.append(
                    SourceRecord(
                        topic=self._flow.checkpoints_topic,
                        partition=0,
                        key=key,
                        key_schema=BYTES,
                        value=value,
                        value_schema=BYTES,
                        source_partition={"group": group, "topic": remote.topic, "partition": remote.partition},
                        source_offset={"offset": downstream.offset, "upstream": upstream},
                    )
                )
        return records

    def _commit(self, group: str, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Move a group of the target forward. The broker refuses that while the group has members."""
        try:
            current = self._target.group_offsets(group)
            ahead = {
                remote: offset
                for remote, offset in offsets.items()
                if not isinstance(committed := current.get(remote), OffsetAndMetadata)
                or committed.offset < offset.offset
            }
            if not ahead:
                return
            retention_ms = retention_ms_for(self._target.describe_groups([group])[group])
            results = self._target.alter_group_offsets(group, ahead, retention_ms=retention_ms)
            for error in filter(None, results.values()):
                raise error
        except KafkaError as error:
            if error.code not in _HAS_MEMBERS:
                log.warning("cannot commit a group's translated offsets", group=group, reason=error)
