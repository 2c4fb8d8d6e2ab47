"""Pause the restored connectors, by records at the end of Connect's topics."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from ottla.backup.restore.logs import LogWriter
from ottla.connect.api.connector_settings import OFFSETS_TOPIC
from ottla.connect.config.connector_config import kind_of
from ottla.connect.runtime.config_store import Configs
from ottla.connect.runtime.status_store import NO_WORKER, Status
from ottla.model.murmur2 import murmur2
from ottla.services.topic_machine import TopicRecord

STATE_KEYS: Final = (b"status-connector-", b"status-task-")


def pause_connectors(logs: Sequence[LogWriter], now_ms: int) -> dict[str, dict[str, str]]:
    """Pause the connectors in the partitions of a config topic, and return them by name. Stopped ones stay stopped."""
    configs = Configs()
    for log in logs:
        for record in log.committed_records():
            # A worker skips such a record too.
            with suppress(ValueError):
                configs.apply(TopicRecord(record.key or b"", record.value), record.offset)
        log.close()
    # A topic that was created with a broker's defaults can have several partitions. The records go where a worker's do.
    for pause in configs.pause_restored():
        log = logs[(murmur2(pause.key) & 0x7FFFFFFF) % len(logs)]
        log.append_records([(pause.key, pause.value)], now_ms)
    for log in logs:
        log.close()
    return {name: configs.effective(name) for name in sorted(configs.connectors)}


def own_offsets_topics(connectors: Iterable[Mapping[str, str]]) -> set[str]:
    """Return the topics in which sources keep their own offsets. Their records are like those of a worker's topic."""
    sources = (config for config in connectors if kind_of(config) != "sink")
    return {config[OFFSETS_TOPIC].strip() for config in sources if OFFSETS_TOPIC in config}


def forget_states(log: LogWriter, now_ms: int) -> None:
    """Delete the states in a partition of a status topic. They say that the source's workers run the tasks."""
    states = {
        record.key: record.value
        for record in log.committed_records()
        if record.key is not None and record.key.startswith(STATE_KEYS)
    }
    log.append_records(((key, _only_drops(value)) for key, value in states.items() if value is not None), now_ms)
    log.close()


def _only_drops(state: bytes) -> bytes | None:
    """Return a status with the dropped records of a state, which the restored result lacks too; None if it has none."""
    try:
        health = msgspec.json.decode(state, type=Status).health
    except msgspec.DecodeError, UnicodeDecodeError:
        return None
    if not (health and health.dropped):
        return None
    return msgspec.json.encode(
        Status(state="UNASSIGNED", worker_id=NO_WORKER, generation=-1, health=health.only_drops())
    )
