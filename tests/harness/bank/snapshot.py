"""All records, group offsets and topic settings of a cluster, read through the Kafka protocol."""

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct

from harness.bank.books import AUDITS, SINK_GROUP
from harness.processes import wait_until
from ottla.client import ConsumerRecord, KafkaError, TopicPartition
from ottla.client.sync import Admin, Consumer

HANG_SECONDS: Final = 120.0
_TOPIC_CONFIG_SOURCE: Final = 1

Records = dict[int, ConsumerRecord]
"""By offset, in the order of the log."""


class Log(Struct, frozen=True, kw_only=True):
    start_offset: int
    end_offset: int
    stable_offset: int
    records: Records
    """With those of aborted and open transactions."""
    committed: Records


class Snapshot(Struct, frozen=True, kw_only=True):
    logs: dict[TopicPartition, Log]
    group_offsets: dict[str, dict[TopicPartition, int]]
    configs: dict[str, dict[str, str | None]]
    """The own settings of each topic."""

    def committed(self, topic: str) -> list[ConsumerRecord]:
        """Return the committed records of a topic, one partition after the other."""
        logs = [log for partition, log in sorted(self.logs.items()) if partition.topic == topic]
        return [record for log in logs for record in log.committed.values()]

    def texts(self, topic: str) -> list[str]:
        return [record.value.decode() for record in self.committed(topic)]


def take_snapshot(bootstrap: str, *, waits_for_transactions: bool) -> Snapshot:
    """Read all but the internal topics, up to their present ends."""
    with Admin(bootstrap) as admin:
        topics = [topic for topic in admin.list_topics() if not topic.name.startswith("__")]
        partitions = [TopicPartition(topic.name, index) for topic in topics for index in topic.partitions]
        # These requests wait for their coordinators, whereas a broker that has just started may list no groups yet.
        group_offsets = {group: _group_offsets(admin, group) for group in (*AUDITS.values(), SINK_GROUP)}
        group_offsets |= {group.group_id: _group_offsets(admin, group.group_id) for group in admin.list_groups()}
        configs = {topic.name: _own_config(admin, topic.name) for topic in topics}
        ends = _offsets(admin, partitions, "latest")
        stable = ends if waits_for_transactions else _offsets(admin, partitions, "latest", read_committed=True)
        # In this order, a record that only the second pass finds is aborted, even if a cleaning comes between them.
        committed = _read(bootstrap, stable, "read_committed")
        records = _read(bootstrap, ends, "read_uncommitted")
        starts = _offsets(admin, partitions, "earliest")
    logs = {
        partition: Log(
            start_offset=starts[partition],
            end_offset=ends[partition],
            stable_offset=stable[partition],
            records=records[partition],
            committed=committed[partition],
        )
        for partition in partitions
    }
    return Snapshot(logs=logs, group_offsets=group_offsets, configs=configs)


def _group_offsets(admin: Admin, group: str) -> dict[TopicPartition, int]:
    offsets = {}
    for partition, committed in admin.group_offsets(group).items():
        if isinstance(committed, KafkaError):
            raise committed
        offsets[partition] = committed.offset
    return offsets


def _own_config(admin: Admin, topic: str) -> dict[str, str | None]:
    return {entry.name: entry.value for entry in admin.describe_config(topic) if entry.source == _TOPIC_CONFIG_SOURCE}


def _offsets(
    admin: Admin, partitions: list[TopicPartition], spec: Literal["earliest", "latest"], *, read_committed: bool = False
) -> dict[TopicPartition, int]:
    offsets = {}
    for partition, listed in admin.list_offsets(dict.fromkeys(partitions, spec), read_committed=read_committed).items():
        if isinstance(listed, KafkaError):
            raise listed
        offsets[partition] = listed.offset
    return offsets


def _read(
    bootstrap: str, ends: Mapping[TopicPartition, int], isolation: Literal["read_committed", "read_uncommitted"]
) -> dict[TopicPartition, Records]:
    records: dict[TopicPartition, Records] = {partition: {} for partition in ends}
    with Consumer(bootstrap, auto_offset_reset="earliest", isolation_level=isolation, fetch_max_wait_ms=50) as consumer:
        consumer.assign(list(ends))

        def is_at_end() -> bool:
            for record in consumer.get_many(100_000, 0.05):
                partition = TopicPartition(record.topic, record.partition)
                if record.offset < ends[partition]:
                    records[partition][record.offset] = record
            return all(consumer.position(partition) >= end for partition, end in ends.items())

        try:
            wait_until(is_at_end, seconds=HANG_SECONDS, what=f"the ends of all partitions, {isolation}", pause=0)
        except TimeoutError as error:
            positions = {partition: consumer.position(partition) for partition in ends}
            error.add_note(_describe_unread(bootstrap, positions, ends))
            raise
    return records


def _describe_unread(
    bootstrap: str, positions: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
) -> str:
    unread = [partition for partition, end in ends.items() if positions[partition] < end]
    with Admin(bootstrap) as admin:
        stable = _offsets(admin, unread, "latest", read_committed=True)
        producers = admin.describe_producers(unread)
        lines = [
            f"{each} is read to {positions[each]} of {ends[each]}, and stable to {stable[each]}: {producers[each]}"
            for each in unread
        ]
        return "\n".join([*lines, *map(str, admin.list_transactions())])
