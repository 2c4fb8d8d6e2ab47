"""MirrorSourceConnector: copies records with their partition, timestamp and headers, and writes offset syncs."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Final

from ottla.client import AuthorizationError, ConsumerRecord, RecordMetadata, TopicPartition
from ottla.client._internal import skipped_offsets, unwrapped
from ottla.client.sync import Admin, Consumer, Producer
from ottla.connect.api import DataType, Header, PermanentError, SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.api.connector_settings import MAX_TASKS
from ottla.connect.api.context import WaitKind
from ottla.connect.connectors.mirror import settings
from ottla.connect.connectors.mirror.flow import Flow, MirrorConnector, Timer
from ottla.connect.connectors.mirror.records import offset_sync
from ottla.connect.connectors.mirror.remote_topics import RemoteTopics
from ottla.runtime.logging import get_logger
from ottla.services.errors import ONLY_VISIBLE_TOPICS

log = get_logger(__name__)

POLL_SECONDS: Final = 0.2
RETRY_SECONDS: Final = 5.0
"""How soon to look again while no topic matches, or while a copy cannot be created."""
CHECK_SECONDS: Final = 5.0
"""How often to ask whether the source is there: a consumer without a broker just gets no records."""
BYTES: Final = DataType("bytes", optional=True)
CONSUMER_DEFAULTS: Final = {"auto.offset.reset": "earliest", "isolation.level": "read_committed"}


class MirrorSourceConnector(MirrorConnector):
    """Apache Kafka's MirrorSourceConnector."""

    def task_count(self, config: Values) -> int:
        return config[MAX_TASKS]

    def open(self, config: Values, context: SourceContext) -> "MirrorSource":
        with ExitStack() as clients:
            return MirrorSource(Flow(config, context.kafka), context, clients)


class MirrorSource(SourceTask):
    """Reads its share of the partitions, outside any consumer group."""

    def __init__(self, flow: Flow, context: SourceContext, clients: ExitStack) -> None:
        """Take over the clients from ``clients`` once all have started."""
        self._flow, self._context = flow, context
        self._source = clients.enter_context(Admin.from_config(flow.client("source", "admin")))
        client = CONSUMER_DEFAULTS | flow.client("source", "consumer")
        self._starts_at_end = client["auto.offset.reset"].strip().lower() == "latest"
        client.pop("group.id", None)
        self._consumer = clients.enter_context(Consumer.from_config(client, dialect="java"))
        self._remote: RemoteTopics | None = None
        self._syncs: Producer | None = None
        if not context.dry_run:
            self._prepare_target(clients)
        self._positions: dict[TopicPartition, int] = {}
        self._synced: dict[TopicPartition, int] = {}
        """The upstream offset of the last offset sync."""
        self._refresh, self._retry = flow.timer(settings.REFRESH_TOPICS), Timer(RETRY_SECONDS)
        self._config_sync, self._acl_sync = (
            flow.timer(settings.SYNC_TOPIC_CONFIGS),
            flow.timer(settings.SYNC_TOPIC_ACLS),
        )
        self._is_incomplete = True
        self._source_check = Timer(CHECK_SECONDS)
        self._wait: tuple[str | None, WaitKind] = (None, "warning")
        """The status after the last assignment."""
        self._skipped = 0
        self._moved: set[TopicPartition] = set()
        """The partitions whose position has changed without a record in this poll."""
        self._clients = clients.pop_all()

    def poll(self) -> list[SourceRecord]:
        if self._refresh.is_due() | (self._is_incomplete and self._retry.is_due()):
            self._assign()
        if not self._positions:
            return []
        if self._source_check.is_due():
            self._check_source()
            self._follow_consumer(self._positions)
        self._sync_topics()
        records: list[SourceRecord] = []
        polled = set()
        for batch in self._consumer.poll(POLL_SECONDS):
            partition = TopicPartition(batch.topic, batch.partition)
            remote, source_partition = self._flow.remote_topic(batch.topic), self._source_partition(partition)
            records += [_copy(record, remote, source_partition) for record in batch]
            self._positions[partition] = batch.next_offset
            polled.add(partition)
        self._follow_consumer(polled)
        self._count_skipped()
        self._store_moves()
        return records

    def acknowledged(self, records: Sequence[tuple[SourceRecord, RecordMetadata]]) -> None:
        """Write a sync every ``offset.lag.max`` records, and for the last one, for groups without lag."""
        if self._syncs is None:
            return
        unsynced: dict[TopicPartition, tuple[int, int]] = {}
        for record, written in records:
            assert record.source_partition is not None
            assert record.source_offset is not None
            partition = TopicPartition(record.source_partition["topic"], record.source_partition["partition"])
            unsynced[partition] = upstream, _ = record.source_offset["offset"], written.offset
            if (
                not 0
                <= upstream - self._synced.get(partition, upstream + 1)
                < self._flow.config[settings.OFFSET_LAG_MAX]
            ):
                self._send_sync(self._syncs, partition, *unsynced.pop(partition))
        for partition, offsets in unsynced.items():
            self._send_sync(self._syncs, partition, *offsets)

    def close(self) -> None:
        self._clients.close()

    def _prepare_target(self, clients: ExitStack) -> None:
        flow = self._flow
        target = clients.enter_context(Admin.from_config(flow.client("target", "admin")))
        with Admin.from_config(self._context.kafka) as own:
            cluster_id = own.describe_cluster().cluster_id
        if target.describe_cluster().cluster_id != cluster_id:
            raise PermanentError("target.cluster.bootstrap.servers: the target has to be the worker's cluster")
        if flow.keeps_names and self._source.describe_cluster().cluster_id == cluster_id:
            raise PermanentError("the source is the worker's own cluster, so each topic would be copied into itself")
        self._remote = RemoteTopics(flow, self._source, target)
        if flow.config[settings.EMIT_OFFSET_SYNCS_ENABLED]:
            flow.create_internal_topic(
                self._source if flow.syncs_side == "source" else target,
                flow.syncs_topic,
                settings.OFFSET_SYNCS_REPLICAS,
            )
            self._syncs = clients.enter_context(
                Producer.from_config(flow.client(flow.syncs_side, "producer"), dialect="java")
            )

    def _assign(self) -> None:
        """Read the partitions that exist now, once their copies exist."""
        owned: set[TopicPartition] = set()
        counts = {}
        listed = self._source.list_topics()
        topics = [topic for topic in listed if self._flow.mirrors(topic.name)]
        for topic in topics if self._flow.config[settings.ENABLED] else ():
            if numbers := [number for number in topic.partitions if self._context.owns(topic.name, number)]:
                owned.update(TopicPartition(topic.name, number) for number in numbers)
                counts[topic.name] = len(topic.partitions)
        failures = self._remote.create(counts) if self._remote else {}
        reasons = [f"cannot create the copy of {topic}: {reason}" for topic, reason in failures.items()]
        reasons += self._denials({topic.name for topic in topics})
        if reasons:
            self._wait = ("; ".join(reasons[:5]), "stalled")
        elif queues := self._flow.incomplete_queues([topic.name for topic in listed]):
            self._wait = (self._delay_warning(queues), "warning")
        else:
            self._wait = (None if topics else f"no topic of the source matches; {ONLY_VISIBLE_TOPICS}", "warning")
        self._context.waiting(self._wait[0], kind=self._wait[1])
        self._is_incomplete = bool(failures) or not topics
        owned = {partition for partition in owned if partition.topic not in failures or partition in self._positions}
        if owned != self._positions.keys():
            starts = self._start_offsets(owned - self._positions.keys())
            self._positions = {partition: (self._positions | starts)[partition] for partition in owned}
            self._consumer.assign(self._positions)
            names = [f"{partition.topic}-{partition.partition}" for partition in sorted(owned)]
            self._context.set_task_config({"task.assigned.partitions": ",".join(names)})

    def _delay_warning(self, queues: Sequence[str]) -> str | None:
        """Return the status for queues with delayed jobs. Each is named by the task of its first partition."""
        own = [queue for queue in queues if self._context.owns(queue)]
        if not own or not self._flow.config[settings.ENABLED]:
            return None
        return (
            f"the delayed jobs and waiting retries of {', '.join(own[:5])} are not mirrored; "
            "to accept that, add _ottla_delayed_.* and _ottla_retry_.* to topics.exclude"
        )

    def _check_source(self) -> None:
        """Show a stall while the source cluster, or the leader of a mirrored partition, is not available."""
        reason, kind = self._wait
        try:
            topics = self._source.find_topics({partition.topic for partition in self._positions})
        except OSError as error:
            reason, kind = f"the source cluster does not respond: {error}", "stalled"
        else:
            offline = [
                f"{topic.name}-{number}"
                for topic in topics.values()
                for number, state in topic.partitions.items()
                if state.leader < 0 and TopicPartition(topic.name, number) in self._positions
            ]
            if offline:
                reason, kind = f"partitions of the source have no leader: {', '.join(sorted(offline)[:5])}", "stalled"
        self._context.waiting(reason, kind=kind)

    def _count_skipped(self) -> None:
        """Count the offsets that the consumer has passed over, because retention was faster."""
        skipped = sum(dict(skipped_offsets(unwrapped(self._consumer))).values())
        if skipped == self._skipped:
            return
        self._count_deleted(skipped - self._skipped)
        self._skipped = skipped
        self._follow_consumer(self._positions)

    def _follow_consumer(self, partitions: Iterable[TopicPartition]) -> None:
        """Pass the offsets without a record to copy: transaction markers, aborted records and deleted ones."""
        for partition in partitions:
            if (position := self._consumer.position(partition)) > self._positions[partition]:
                self._positions[partition] = position
                self._moved.add(partition)

    def _count_deleted(self, offsets: int) -> None:
        log.warning("records were deleted before they were mirrored", connector=self._context.name, offsets=offsets)
        self._context.dropped("deleted before they were read", offsets)

    def _store_moves(self) -> None:
        """Commit the positions that no record has led to. Otherwise a restart would count their gaps as losses."""
        for partition in self._moved:
            self._context.advance(self._source_partition(partition), {"offset": self._positions[partition] - 1})
        self._moved.clear()

    def _denials(self, listed: set[str]) -> list[str]:
        """Return the errors for the topics that the configuration names, and that the user may not describe.

        Raises ``AuthorizationError`` for a topic that is being mirrored, as the consumer would.
        """
        self._source.find_topics({partition.topic for partition in self._positions} - listed)
        denials = []
        for name in self._flow.named_topics(listed) if self._flow.config[settings.ENABLED] else ():
            try:
                self._source.find_topics([name])
            except AuthorizationError as error:
                denials.append(f"in the source: {error}")
        return denials

    def _start_offsets(self, partitions: set[TopicPartition]) -> dict[TopicPartition, int]:
        starts = self._consumer.start_offsets(partitions) if partitions else {}
        ends = self._consumer.end_offsets(partitions) if partitions and self._starts_at_end else {}
        for partition, log_start in starts.items():
            stored = self._context.offset(self._source_partition(partition))
            if stored is not None:
                starts[partition] = max(log_start, stored["offset"] + 1)
                if (lost := log_start - stored["offset"] - 1) > 0:
                    self._count_deleted(lost)
                    self._moved.add(partition)
            elif partition in ends:
                starts[partition] = ends[partition]
                self._moved.add(partition)
        return starts

    def _sync_topics(self) -> None:
        if self._remote is None:
            return
        for timer, sync in ((self._config_sync, self._remote.sync_configs), (self._acl_sync, self._remote.sync_acls)):
            if timer.is_due():
                sync({partition.topic for partition in self._positions if partition.partition == 0})

    def _send_sync(self, producer: Producer, partition: TopicPartition, upstream: int, downstream: int) -> None:
        # Not awaited: a sync that is lost only makes the translation less exact.
        key, value = offset_sync(partition, upstream, downstream)
        producer.send_soon(self._flow.syncs_topic, value, key=key, partition=0)
        self._synced[partition] = upstream

    def _source_partition(self, partition: TopicPartition) -> dict[str, Any]:
        return {"cluster": self._flow.source_alias, "partition": partition.partition, "topic": partition.topic}


def _copy(record: "ConsumerRecord[bytes, bytes]", topic: str, source_partition: Mapping[str, Any]) -> SourceRecord:
    return SourceRecord(
        topic=topic,
        partition=record.partition,
        key=record.key,
        key_schema=BYTES,
        value=record.value,
        value_schema=BYTES,
        headers=tuple(Header(name, value, BYTES) for name, value in record.headers),
        timestamp_ms=record.timestamp if record.timestamp >= 0 else None,
        source_partition=source_partition,
        source_offset={"offset": record.offset},
    )
