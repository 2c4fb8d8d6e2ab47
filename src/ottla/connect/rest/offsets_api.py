"""The part of Connect's REST API that shows and changes offsets. They can be changed while a connector is stopped."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.client import Admin, ErrorCode, KafkaError, TopicPartition
from ottla.connect.api.connector_settings import CONSUMER_OVERRIDE_FAMILY, OFFSETS_TOPIC
from ottla.connect.api.errors import PermanentError
from ottla.connect.config.connector_config import kind_of
from ottla.connect.rest.herder import Herder
from ottla.connect.tasks.offsets import offset_record, partition_key, sink_group
from ottla.connect.tasks.offsets_topic import Entry, OffsetsTopic, own_offsets_topic, with_fallback
from ottla.model.machine import Decision
from ottla.services.errors import is_rejection
from ottla.services.http import HttpError, json_response, path_value, read_json
from ottla.services.offset_retention import retention_ms_for
from ottla.settings.errors import ConfigError

ALTERED: Final = "The offsets for this connector have been altered successfully"
RESET: Final = "The offsets for this connector have been reset successfully"
STOP_SECONDS: Final = 10.0
CLIENT_SECONDS: Final = 45.0


class StoredOffset(Struct):
    """One offset. Without ``offset`` that of the partition is forgotten."""

    partition: dict[str, Any]
    offset: dict[str, Any] | None


class StoredOffsets(Struct, forbid_unknown_fields=True):
    offsets: list[StoredOffset]


class OffsetsApi:
    """How far connectors are: sources by their own partitions, sinks by those of their topics."""

    def __init__(self, connect: Herder) -> None:
        self._connect = connect

    async def show(self, request: Request) -> Response:
        name = path_value(request, "name")
        if self._is_source(name):
            offsets = await self._source_offsets(name, settled=False)
        else:
            async with self.sink_admin(name) as (admin, group):
                found = await admin.group_offsets(group)
            offsets = [
                {
                    "partition": {"kafka_partition": partition.partition, "kafka_topic": partition.topic},
                    "offset": {"kafka_offset": committed.offset},
                }
                for partition, committed in sorted(found.items())
                if not isinstance(committed, KafkaError)
            ]
        return json_response({"offsets": offsets})

    async def alter(self, request: Request) -> Response:
        name = await self._stopped(request)
        given: StoredOffsets = await read_json(request, StoredOffsets)
        if not given.offsets:
            raise HttpError(400, "Partitions / offsets need to be provided for an alter offsets request")
        if self._is_source(name):
            await self._fence(name)
            await self._store(name, given.offsets, self._connect.configs.effective(name))
        else:
            await self._commit(name, given.offsets)
        return json_response({"message": ALTERED})

    async def reset(self, request: Request) -> Response:
        name = await self._stopped(request)
        if self._is_source(name):
            await self._fence(name)
            known = await self._source_offsets(name, settled=True)
            await self._store(name, _deletions(known), self._connect.configs.effective(name))
        else:
            async with self.sink_admin(name) as (admin, group), self._connect.sink_offsets.lock(name):
                (error,) = (await admin.delete_groups([group])).values()
            if error is not None and error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise _refusal(error)
        self._connect.forget_drops(name)
        return json_response({"message": RESET})

    async def move(self, name: str, properties: Mapping[str, str]) -> None:
        """Prepare a source for new properties, so that it resumes at its present offsets. Raises ``HttpError``.

        The worker's copy can lag behind the topic that the source leaves, and the topic that it enters can have offsets
        from an earlier time. So both are overwritten, which is safe only while no task runs.
        """
        configs = self._connect.configs
        if name not in configs.connectors or not self._is_source(name):
            return
        if self._topic_name(name, configs.effective(name)) == self._topic_name(name, properties):
            return
        async with _as_connector(name):
            leaves_topic = await self._has_own_offsets(name)
            entered = self._own_topic(name, properties)
            outdated = [] if entered is None else await entered.read(name, settled=True)
        if not leaves_topic and not outdated:
            return
        if configs.target(name) != "STOPPED":
            raise HttpError(
                400, f"{OFFSETS_TOPIC}: stop the connector before this change, so that its offsets can move"
            )
        await self._wait_stopped(name)
        await self._fence(name)
        known = await self._source_offsets(name, settled=True)
        present = {partition_key(entry["partition"]) for entry in known}
        stale = [entry for entry in outdated if partition_key(entry["partition"]) not in present]
        await self._store(name, [*_deletions(stale), *(StoredOffset(**entry) for entry in known)], properties)

    def _topic_name(self, name: str, properties: Mapping[str, str]) -> str | None:
        """Return the source's own topic as a config provider names it now, or as written if that is unknown."""
        try:
            topic = self._own_topic(name, properties)
        except ConfigError:
            return properties[OFFSETS_TOPIC].strip()
        return None if topic is None else topic.name

    async def _has_own_offsets(self, name: str) -> bool:
        """Return True if a source may have offsets in a topic of its own. Raises ``KafkaError`` and ``ConfigError``."""
        has_copies = bool(self._connect.offsets.every(name))
        try:
            topic = self._own_topic(name, self._connect.configs.effective(name))
            return topic is not None and (has_copies or bool(await topic.read(name, settled=True)))
        except (ConfigError, KafkaError) as error:
            # A source that has never run may have named a topic that it cannot use.
            if has_copies or (isinstance(error, KafkaError) and not is_rejection(error)):
                raise
            return False

    async def _source_offsets(self, name: str, *, settled: bool) -> list[Entry]:
        if settled:
            await self._connect.submit_offsets(lambda: Decision(response=True))
        async with _as_connector(name):
            topic = self._own_topic(name, self._connect.configs.effective(name))
            own = [] if topic is None else await topic.read(name, settled=settled)
        return with_fallback(own, self._connect.offsets.every(name))

    async def _fence(self, name: str) -> None:
        """End any process that could still write the offsets of a source."""
        async with _as_connector(name):
            await self._connect.fence_producers(name)

    async def _store(self, name: str, offsets: list[StoredOffset], properties: Mapping[str, str]) -> None:
        """Write the offsets of a source, to its own topic if its properties name one, and to the worker's."""
        settings = self._connect.settings
        records = tuple(offset_record(name, entry.partition, entry.offset) for entry in offsets)
        if not records:
            return
        async with _as_connector(name):
            if (topic := self._own_topic(name, properties)) is not None:
                await topic.create(settings.offsets_replicas_max or settings.replicas_max)
                await topic.write(records)
        await self._connect.submit_offsets(lambda: Decision(records=records, response=True))

    def _own_topic(self, name: str, properties: Mapping[str, str]) -> OffsetsTopic | None:
        """Raises ``ConfigError``."""
        # Without the setting, the offsets of a connector whose plugin is missing are accessible too.
        if OFFSETS_TOPIC not in properties:
            return None
        values, clients = self._connect.configured(name, properties)
        topic = own_offsets_topic(values, self._connect.settings.offsets_topic)
        return None if topic is None else OffsetsTopic(topic, clients)

    async def _commit(self, name: str, offsets: list[StoredOffset]) -> None:
        """Commit the offsets of a sink's group."""
        given = {_topic_partition(entry.partition): entry.offset for entry in offsets}
        wanted = {partition: _offset(offset) for partition, offset in given.items() if offset is not None}
        forgotten = [partition for partition, offset in given.items() if offset is None]
        async with self.sink_admin(name) as (admin, group), self._connect.sink_offsets.lock(name):
            retention_ms = retention_ms_for((await admin.describe_groups([group]))[group])
            results = await admin.alter_group_offsets(group, wanted, retention_ms=retention_ms) if wanted else {}
            results |= await admin.delete_group_offsets(group, forgotten) if forgotten else {}
        for error in results.values():
            if error is not None:
                raise _refusal(error)

    def _is_source(self, name: str) -> bool:
        """Raises ``HttpError`` if there is no connector of that name."""
        return kind_of(self._connect.configs.find(name)) != "sink"

    @asynccontextmanager
    async def sink_admin(self, name: str) -> AsyncIterator[tuple[Admin, str]]:
        """Yield a client for the cluster that has a sink's offsets, and its consumer group."""
        async with _as_connector(name):
            values, clients = self._connect.configured(name, self._connect.configs.find(name))
            elsewhere = "bootstrap.servers" in values[CONSUMER_OVERRIDE_FAMILY]
            async with Admin.from_config(clients.consumer_admin if elsewhere else clients.admin) as admin:
                yield admin, sink_group(name, clients.consumer)

    async def _stopped(self, request: Request) -> str:
        """Return the name of a stopped connector once its tasks have ended. Raises ``HttpError``."""
        name = path_value(request, "name")
        self._connect.configs.find(name)
        if self._connect.configs.target(name) != "STOPPED":
            raise HttpError(
                400,
                "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for "
                f"the specified connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint",
            )
        await self._wait_stopped(name)
        return name

    async def _wait_stopped(self, name: str) -> None:
        deadline = time.monotonic() + STOP_SECONDS
        tasks = self._connect.configs.tasks(name)
        while any(self._connect.status_of(task).state not in ("UNASSIGNED", "STOPPED") for task in tasks):
            if time.monotonic() > deadline:
                raise HttpError(409, f"Connector {name} is still stopping: try again in a moment")
            await asyncio.sleep(0.05)


@asynccontextmanager
async def _as_connector(name: str) -> AsyncIterator[None]:
    """Raise ``HttpError`` for what keeps a connector's own clients from their work."""
    try:
        async with asyncio.timeout(CLIENT_SECONDS):
            yield
    except (ConfigError, PermanentError) as error:
        raise HttpError(400, f"The offsets of {name} are not accessible: {error}") from None
    except KafkaError as error:
        if not is_rejection(error):
            raise
        raise HttpError(500, f"Kafka has rejected the clients of {name}: {error}") from None
    except TimeoutError:
        raise HttpError(503, f"The offsets of {name} were not accessible within {CLIENT_SECONDS:g} s") from None


def _deletions(entries: list[Entry]) -> list[StoredOffset]:
    return [StoredOffset(entry["partition"], None) for entry in entries]


def _topic_partition(partition: dict[str, Any]) -> TopicPartition:
    topic, number = partition.get("kafka_topic"), partition.get("kafka_partition")
    if not isinstance(topic, str) or not str(number).isdecimal():
        raise HttpError(
            400, "The partition for a sink connector offset must contain the keys 'kafka_topic' and 'kafka_partition'"
        )
    return TopicPartition(topic, int(str(number)))


def _offset(offset: dict[str, Any]) -> int:
    number = str(offset.get("kafka_offset"))
    if not number.isdecimal():
        raise HttpError(400, "The offset for a sink connector should contain the key 'kafka_offset', an integer")
    return int(number)


def _refusal(error: KafkaError) -> HttpError:
    return HttpError(500, f"Kafka rejected the offsets: {error}")
