"""The routes for a sink that reads the topics of a change-capture source. Kafka Connect does not have them."""

from collections import Counter
from collections.abc import Collection
from typing import Final
from uuid import uuid4

from starlette.requests import Request
from starlette.responses import Response

from ottla.client import KafkaError, TopicPartition
from ottla.connect.config.connector_config import kind_of
from ottla.connect.copies.reports import ResyncRequest, TableProgress
from ottla.connect.copies.tables import CapturedTable, captured_tables, is_table_partition, reads
from ottla.connect.rest.access import Access
from ottla.connect.rest.herder import Herder
from ottla.connect.rest.offsets_api import OffsetsApi
from ottla.connect.rest.recaptures import request_recapture
from ottla.connect.tasks.messages import Recapture, RecapturedTable
from ottla.services.http import HttpError, json_response, path_value, read_json
from ottla.services.security.routes import caller_of
from ottla.settings.errors import ConfigError

_ACCEPT_SECONDS: Final = 40.0
"""For each of two connectors, within the time that Kafka Connect's clients wait for a response."""


def sources_of(connect: Herder, sink: str, visible: Collection[str]) -> dict[str, list[CapturedTable]]:
    """Return the tables whose topics a sink reads, by their source. Raises ``HttpError`` for an unknown sink."""
    if kind_of(connect.configs.find(sink)) != "sink":
        return {}
    sources = {}
    for name in sorted(visible):
        offsets = connect.offsets.every(name)
        if name not in connect.configs.connectors or not any(is_table_partition(one["partition"]) for one in offsets):
            continue
        try:
            source_values, _ = connect.configured(name, connect.configs.effective(name))
            sink_values, _ = connect.configured(sink, connect.configs.effective(sink))
        except ConfigError:
            continue
        # Offsets outlive their connector, and another kind of connector may have its name now.
        tables = captured_tables(source_values, offsets) if "topic.prefix" in source_values else []
        if read := [table for table in tables if reads(sink_values, table.topic)]:
            sources[name] = read
    return sources


class CopyApi:
    """The progress of a copy's tables, and copying one afresh."""

    def __init__(self, connect: Herder, access: Access, offsets: OffsetsApi) -> None:
        self._connect = connect
        self._access = access
        self._offsets = offsets

    async def tables(self, request: Request) -> Response:
        sink = path_value(request, "name")
        # The phases are taken first, so the end of a topic is after all rows of a completed snapshot.
        sources = sources_of(self._connect, sink, await self._access.visible(caller_of(request)))
        topics = {table.topic for tables in sources.values() for table in tables}
        ends, lags = await self._ends_and_lags(sink, topics) if topics else (Counter[str](), Counter[str]())
        return json_response(
            [
                TableProgress(
                    table=str(table.id),
                    source=source,
                    topic=table.topic,
                    phase=table.phase,
                    end=ends[table.topic],
                    lag=lags[table.topic],
                )
                for source, tables in sources.items()
                for table in tables
            ]
        )

    async def resync(self, request: Request) -> Response:
        sink = path_value(request, "name")
        wanted = (await read_json(request, ResyncRequest)).table
        caller = caller_of(request)
        source, table = self._find(sink, wanted, await self._access.visible(caller))
        await self._access.require_manager(caller, source)
        for name in (source, sink):
            tasks = self._connect.configs.tasks(name)
            if not tasks or any(self._connect.status_of(task).state != "RUNNING" for task in tasks):
                raise HttpError(409, f"Connector {name} is not running: see its status")
        whole = RecapturedTable(table.id.namespace, table.id.name, topic=table.topic)
        recapture = Recapture(str(uuid4()), whole)
        if reason := await request_recapture(self._connect, source, recapture, _ACCEPT_SECONDS):
            raise HttpError(503, f"{table.id} may not be copied afresh: {reason}, and try again")
        if reason := await request_recapture(self._connect, sink, recapture, _ACCEPT_SECONDS):
            raise HttpError(503, f"{table.id} gets its rows again, but may not be rebuilt: {reason}, and try again")
        return json_response(
            {"table": str(table.id), "warning": self._connect.configs.resyncs.get(recapture.id) or None}, status=202
        )

    async def _ends_and_lags(self, sink: str, topics: set[str]) -> tuple[Counter[str], Counter[str]]:
        async with self._offsets.sink_admin(sink) as (admin, group):
            committed = await admin.group_offsets(group)
            found = await admin.find_topics(sorted(topics))
            partitions = [TopicPartition(topic.name, number) for topic in found.values() for number in topic.partitions]
            latest = await admin.list_offsets(dict.fromkeys(partitions, "latest"))
        ends: Counter[str] = Counter()
        lags: Counter[str] = Counter()
        for partition, end in latest.items():
            stored = committed.get(partition)
            for result in (end, stored):
                if isinstance(result, KafkaError):
                    raise HttpError(503, f"The offsets of {partition.topic} are not accessible: {result}")
            assert not isinstance(end, KafkaError)
            assert not isinstance(stored, KafkaError)
            ends[partition.topic] += end.offset
            lags[partition.topic] += max(end.offset - (0 if stored is None else stored.offset), 0)
        return ends, lags

    def _find(self, sink: str, wanted: str, visible: Collection[str]) -> tuple[str, CapturedTable]:
        sources = sources_of(self._connect, sink, visible)
        known = [(source, table) for source, tables in sources.items() for table in tables]
        found = [(source, table) for source, table in known if wanted in (str(table.id), table.id.name)]
        if not known:
            raise HttpError(400, f"{sink} is not a sink that reads the topics of a PostgreSQL or MySQL source")
        if not found:
            raise HttpError(400, f"{sink} copies no table {wanted}")
        if len(found) > 1:
            raise HttpError(400, f"{wanted} is ambiguous: it names {', '.join(str(table.id) for _, table in found)}")
        return found[0]
