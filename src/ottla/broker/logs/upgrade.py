"""Bring the directories of a node from format 1 to format 2, once, before it serves.

See docs/design/storage.md#directory-formats.
"""

import os
from collections.abc import Callable
from contextlib import suppress

from ottla.broker.coordinators.coordinator_logs import CoordinatorLog
from ottla.config.log import LogConfig
from ottla.metadata.image import ClusterImage, TopicImage
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from ottla.records.batch import CorruptRecord
from ottla.storage.errors import LogDirectoryFailed
from ottla.storage.file_names import FORMAT_2
from ottla.storage.log_store import LogStore
from ottla.wire.errors import KafkaError


def upgrade_directories(
    store: LogStore, image: ClusterImage, config_of: Callable[[str], LogConfig], *, node_id: int, now_ms: int
) -> None:
    """Call this after the logs are loaded, before the partitions are made. Blocking; raises ``LogDirectoryFailed``."""
    path = (store.metadata_directory or store.directories[0]).path
    mark = os.path.join(path, FORMAT_2)
    if store.disk.exists(mark):
        return
    topics = (image.topics.get(name) for name in (CONSUMER_OFFSETS, TRANSACTION_STATE))
    own = [topic for topic in topics if topic is not None and _is_only_here(store, topic, node_id)]
    if own:
        from ottla.broker.coordinators.migration import migrate  # noqa: PLC0415 - once in the life of a directory

        try:
            logs = {topic.name: _open_logs(store, topic, config_of(topic.name), node_id, now_ms) for topic in own}
            migrate(group_logs=logs.get(CONSUMER_OFFSETS, ()), transaction_logs=logs.get(TRANSACTION_STATE, ()))
        except (KafkaError, CorruptRecord, OSError) as error:
            raise LogDirectoryFailed(
                path,
                f"the first start of this version has to read and write all partitions of {CONSUMER_OFFSETS} and "
                f"{TRANSACTION_STATE}: {error}",
            ) from error
    # Without the mark, the next start reads the logs again and finds nothing to move.
    with suppress(OSError):
        store.disk.replace_file(mark, b"", durable=False)


def _is_only_here(store: LogStore, topic: TopicImage, node_id: int) -> bool:
    """Return True if the logs are those of this topic and only this node can lead it. Format 1 had no clusters."""
    logs = (store.get(TopicPartition(topic.name, index)) for index in range(len(topic.partitions)))
    return all(log is None or log.topic_id in (None, topic.topic_id) for log in logs) and all(
        {one.replicas[0], *one.isr, *one.elr, *one.last_known_elr} == {node_id} for one in topic.partitions
    )


def _open_logs(
    store: LogStore, topic: TopicImage, config: LogConfig, node_id: int, now_ms: int
) -> list[CoordinatorLog]:
    logs = []
    for index, partition in enumerate(topic.partitions):
        key, directory = TopicPartition(topic.name, index), partition.directory_of(node_id)
        if store.get(key) is None:
            store.check_place(key, directory, new=False)
        log = store.create(key, topic.topic_id, config, now_ms=now_ms, directory_id=directory)
        logs.append(CoordinatorLog(log, leader_epoch=partition.leader_epoch, now_ms=now_ms))
    return logs
