"""The part of Connect's REST API that shows and changes offsets. They can be changed while a connector is stopped."""

from typing import Any, Final

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.client import Admin, ErrorCode, KafkaError, TopicPartition
from ottla.connect.connectors import connector_of
from ottla.connect.rest.herder import Herder
from ottla.connect.runtime.sink_task import sink_group
from ottla.connect.runtime.source_task import transactional_id
from ottla.connect.runtime.stores import write_offset
from ottla.model.machine import Decision
from ottla.services.http import HttpError, json_response, path_value, read_json

ALTERED: Final = "The offsets for this connector have been altered successfully"
RESET: Final = "The offsets for this connector have been reset successfully"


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
            offsets = self._connect.offsets.every(name)
        else:
            async with Admin.from_config(self._connect.settings.connector_clients.admin) as admin:
                found = await admin.group_offsets(sink_group(name))
            offsets = [
                {
                    "partition": {"kafka_partition": place.partition, "kafka_topic": place.topic},
                    "offset": {"kafka_offset": one.offset},
                }
                for place, one in sorted(found.items())
                if not isinstance(one, KafkaError)
            ]
        return json_response({"offsets": offsets})

    async def alter(self, request: Request) -> Response:
        name = self._stopped(request)
        given: StoredOffsets = await read_json(request, StoredOffsets)
        if not given.offsets:
            raise HttpError(400, "Partitions / offsets need to be provided for an alter offsets request")
        if self._is_source(name):
            await self._store(name, given.offsets)
        else:
            await self._commit(name, given.offsets)
        return json_response({"message": ALTERED})

    async def reset(self, request: Request) -> Response:
        name = self._stopped(request)
        if self._is_source(name):
            known = [StoredOffset(one["partition"], None) for one in self._connect.offsets.every(name)]
            await self._store(name, known)
        else:
            async with Admin.from_config(self._connect.settings.connector_clients.admin) as admin:
                (error,) = (await admin.delete_groups([sink_group(name)])).values()
            if error is not None and error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                raise _refusal(error)
        return json_response({"message": RESET})

    async def _store(self, name: str, offsets: list[StoredOffset]) -> None:
        """Write the offsets of a source, after the end of any process that could still write its own."""
        async with Admin.from_config(self._connect.settings.connector_clients.admin) as admin:
            await admin.fence_producers([transactional_id(self._connect.settings.group_id, name)])
        records = tuple(write_offset(name, one.partition, one.offset) for one in offsets)
        if records:
            await self._connect.submit_offsets(lambda: Decision(records=records, response=True))

    async def _commit(self, name: str, offsets: list[StoredOffset]) -> None:
        """Commit the offsets of a sink's group."""
        places = {_place(one.partition): one.offset for one in offsets}
        wanted = {place: _offset(offset) for place, offset in places.items() if offset is not None}
        forgotten = [place for place, offset in places.items() if offset is None]
        async with Admin.from_config(self._connect.settings.connector_clients.admin) as admin:
            group = sink_group(name)
            results = await admin.alter_group_offsets(group, wanted) if wanted else {}
            results |= await admin.delete_group_offsets(group, forgotten) if forgotten else {}
        for error in results.values():
            if error is not None:
                raise _refusal(error)

    def _is_source(self, name: str) -> bool:
        """Raises ``HttpError`` if there is no connector of that name."""
        return connector_of(self._connect.configs.find(name)).kind == "source"

    def _stopped(self, request: Request) -> str:
        """Return the name of a connector that does not run. Raises ``HttpError`` if it does."""
        name = path_value(request, "name")
        self._connect.configs.find(name)
        if self._connect.configs.target(name) != "STOPPED":
            raise HttpError(
                400,
                "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for "
                f"the specified connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint",
            )
        if self._connect.status_of(name).state != "UNASSIGNED":
            raise HttpError(409, f"Connector {name} is still stopping: try again in a moment")
        return name


def _place(partition: dict[str, Any]) -> TopicPartition:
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
