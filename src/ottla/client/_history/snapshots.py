"""Loads a key's state from its snapshot and the later events, and writes snapshots (docs/design/storage.md#snapshots).

Invariants:
- A snapshot is only a cache. It is used if its digest matches and its version is in the key's history. No failure of
  the snapshot topic fails a load.
- A snapshot is a conditional append on an offset that was read before the events. An erasure writes to the snapshot's
  key after it has erased the events, so a state from before the erasure is either refused or erased. That
  record is removed in time, so the version is checked again before the write.
"""

import asyncio
from contextlib import suppress
from time import time_ns
from typing import Any, Final

from msgspec import Struct

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import AuthorizationError, ConflictError, IncompleteHistoryError, RecordTooLargeError
from ottla.client._history.events import History, LoadedState
from ottla.client._history.keyed_topic import KeyedTopic
from ottla.client._history.loader import Loader
from ottla.client._history.state_fold import StateFold
from ottla.client._history.version import NEW_KEY, Version, digest_of, header_value
from ottla.client._producer.conditions import EXPECTED_OFFSET
from ottla.client._producer.record import SerializedRecord
from ottla.model.internal_topics import SNAPSHOTS_SUFFIX
from ottla.wire.conditions import NO_RECORD
from ottla.wire.errors import ErrorCode, KafkaError

VERSION_HEADER: Final = "ottla.snapshot.version"
DIGEST_HEADER: Final = "ottla.snapshot.digest"
"""Of the fold, the key, the version and the state."""
WAIT_SECONDS: Final = 5
"""How long a load waits for the snapshot topic."""
PAUSE_SECONDS: Final = 30
"""How long loads do without a snapshot topic that has failed."""
TOPIC_CONFIG: Final = {
    "cleanup.policy": "compact",
    "ottla.key.index": "true",
    "segment.bytes": str(64 * 1024 * 1024),
}
INHERITED_SETTINGS: Final = ("ottla.erasure.deadline.ms",)


def snapshot_topic(topic: str) -> str:
    """Return the name of the topic with the snapshots of a topic's keys, under the same keys."""
    return topic + SNAPSHOTS_SUFFIX


def _digest(code: bytes, key: bytes, version: bytes, state: bytes | None) -> bytes:
    return digest_of((code, key, version, state)).encode()


class _Slot(Struct, frozen=True, kw_only=True):
    """The latest record of a key in the snapshot topic."""

    topic: KeyedTopic
    record: ConsumerRecord | None


class Snapshots:
    """The states of one store."""

    def __init__(self, events: KeyedTopic, loader: Loader, fold: StateFold, *, every: int) -> None:
        self._events = events
        self._loader = loader
        self._fold = fold
        self._every = every
        self._name = snapshot_topic(events.name)
        self._topic: KeyedTopic | None = None
        self._opening = asyncio.Lock()
        self._paused_until = 0.0

    async def load_state(self, key: bytes) -> LoadedState:
        code = self._fold.digest  # Before the fold first runs, since it may fill a cache that it names.
        slot = await self._read(key)
        snapshot = None if slot is None or slot.record is None else self._decode(code, key, slot.record)
        history: History[Any] | None = None
        if snapshot is not None:
            version, state = snapshot
            with suppress(IncompleteHistoryError):
                history = await self._loader.load(key, version, must_verify=True)
        is_outdated = snapshot is not None and history is None
        if history is None:
            history = await self._loader.load(key, NEW_KEY)
            state = self._fold.initial()
        is_same_code = self._fold.has_digest(code)  # A name may have been defined while the load waited.
        state = self._fold.apply(state, history.events)
        if slot is not None and is_same_code and (is_outdated or len(history.events) >= self._every):
            await self._write(slot, code, key, history.version_id, state)
        return LoadedState(
            state=state,
            version=history.version,
            version_id=history.version_id,
            replayed=len(history.events),
            pending=history.pending,
        )

    def _decode(self, code: bytes, key: bytes, record: ConsumerRecord) -> tuple[Version, Any] | None:
        version = header_value(record.headers, VERSION_HEADER)
        if version is None or header_value(record.headers, DIGEST_HEADER) != _digest(code, key, version, record.value):
            return None
        try:
            return Version.parse(version.decode()), self._fold.deserialize(record.value or b"")
        except Exception:
            return None

    async def _read(self, key: bytes) -> _Slot | None:
        if asyncio.get_running_loop().time() < self._paused_until:
            return None
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                topic = self._topic or await self._open()
                record, _ = await topic.latest(key)
        except (ConnectionError, KafkaError, TimeoutError) as error:
            self._topic = None
            self._pause(f"snapshots cannot be read from {self._name}, so states are folded from all events", error)
            return None
        return _Slot(topic=topic, record=record)

    async def _write(self, slot: _Slot, code: bytes, key: bytes, version_id: str, state: Any) -> None:
        try:
            value = self._fold.serialize(state)
        except ValueError as error:
            self._events.warn_once("a state gets no snapshot, because it would not be read as it is", error)
            return
        text = version_id.encode()
        expected = NO_RECORD if slot.record is None else slot.record.offset
        headers = (
            (VERSION_HEADER, text),
            (DIGEST_HEADER, _digest(code, key, text, value)),
            (EXPECTED_OFFSET, b"%d" % expected),
        )
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                await self._loader.load(key, Version.parse(version_id), must_verify=True)
                record = SerializedRecord(key=key, value=value, headers=headers)
                await slot.topic.write([record], time_ns() // 1_000_000)
        except ConflictError, IncompleteHistoryError:
            pass  # Another load or an erasure was first.
        except RecordTooLargeError as error:
            self._events.warn_once("a state gets no snapshot, because it is too large", error)
        except (ConnectionError, KafkaError, TimeoutError) as error:
            self._events.warn_once(f"snapshots cannot be written to {self._name}", str(error) or "timed out")
            if isinstance(error, TimeoutError):
                self._paused_until = asyncio.get_running_loop().time() + PAUSE_SECONDS

    def _pause(self, text: str, error: Exception) -> None:
        self._events.warn_once(text, str(error) or "timed out")
        self._paused_until = asyncio.get_running_loop().time() + PAUSE_SECONDS

    async def _open(self) -> KeyedTopic:
        """Return the snapshot topic. A missing one gets the partitions and replicas of the events' topic."""
        from ottla.client._admin.delay_topics import replicated_like  # noqa: PLC0415 - only with a fold
        from ottla.client._admin.topics import NewTopic, create_topics  # noqa: PLC0415

        async with self._opening:
            if self._topic is not None:
                return self._topic
            cluster = self._events.cluster
            errors = await cluster.refresh([self._name])
            if errors.get(self._name) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                events = self._events.metadata
                config = TOPIC_CONFIG | await self._inherited_settings()
                wanted = NewTopic(self._name, len(events.partitions), config=config)
                new = await replicated_like(cluster, wanted, [events])
                created = await create_topics(cluster, [new], validate_only=False, timeout_ms=WAIT_SECONDS * 1000)
                result = created[self._name]
                if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise result
            metadata = await cluster.topic(self._name, seconds=WAIT_SECONDS)
            self._topic = KeyedTopic(self._events.producer, metadata, seconds=WAIT_SECONDS)
            return self._topic

    async def _inherited_settings(self) -> dict[str, str]:
        """Return those that the events' topic sets itself. The brokers' defaults apply to both topics anyway."""
        from ottla.client._admin.configs import ConfigResource, describe_configs  # noqa: PLC0415 - only with a fold
        from ottla.client._admin.routing import only  # noqa: PLC0415

        resource = ConfigResource("topic", self._events.name)
        found = await describe_configs(self._events.cluster, [resource], names=INHERITED_SETTINGS, documentation=False)
        try:
            values = only(found, resource)
        except AuthorizationError as error:
            self._events.warn_once(f"{self._name} cannot inherit ottla.erasure.deadline.ms", error)
            return {}
        return {entry.name: entry.value for entry in values if entry.value and entry.source_name == "topic"}
