"""The routes that report on the server and its cluster, and change nothing."""

import time
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

import msgspec
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from ottla.client import KafkaError
from ottla.client._internal import decode_assignment_user_data
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError, json_response, path_value
from ottla.services.security.routes import caller_of
from ottla.services.served_versions import CONFLUENT_PLATFORM, served_version
from ottla.sql.errors import ReadOnly, SqlError
from ottla.sql.execution.authorization import read_only_error, visible_catalog
from ottla.sql.execution.engine import Engine
from ottla.sql.metastore.machine import Outcome
from ottla.sql.operators.topology import topology_of
from ottla.sql.plan.commands import Query
from ottla.sql.properties import known_property
from ottla.sql.rest import entities
from ottla.sql.rest.entities import Entity
from ottla.sql.rest.protocol import BAD_REQUEST, NOT_FOUND, NOT_READY
from ottla.sql.rest.result_encoding import STREAMED
from ottla.sql.server_settings import SERVICE_ID
from ottla.streams.runtime.assignor import GroupAssignment
from ottla.wire import DecodeError


class StatusRoutes:
    """One method for each route."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._known_cluster_id: str | None = None

    async def root(self, _: Request) -> Response:
        return RedirectResponse("/info", 307)

    async def info(self, _: Request) -> Response:
        info = {
            "version": served_version(CONFLUENT_PLATFORM),
            "kafkaClusterId": await self._cluster_id(),
            "ksqlServiceId": SERVICE_ID,
            "serverStatus": "RUNNING" if self._engine.not_ready() is None else "INITIALIZING",
        }
        return _response({"KsqlServerInfo": info})

    async def metadata(self, _: Request) -> Response:
        return _response({"version": served_version(CONFLUENT_PLATFORM), "clusterId": await self._scope()})

    async def metadata_id(self, _: Request) -> Response:
        return _response(await self._scope())

    async def health(self, request: Request) -> Response:
        ready, fault = self._engine.not_ready() is None, self._engine.metastore.read_only_reason()
        if fault is not None:
            fault = str(await read_only_error(caller_of(request), ReadOnly(fault)))
        try:
            await self._engine.cluster.admin.describe_cluster()
            reachable = True
        except KafkaError, OSError:
            reachable = False
        details = {
            "metastore": {"isHealthy": ready},
            "kafka": {"isHealthy": reachable},
            "commandRunner": {"isHealthy": ready and fault is None} | ({} if fault is None else {"reason": fault}),
        }
        healthy = ready and reachable and fault is None
        return _response({"isHealthy": healthy, "details": details}, 200 if healthy else 503)

    async def live(self, _: Request) -> Response:
        return _response({})

    async def ready(self, _: Request) -> Response:
        if (reason := self._engine.not_ready()) is not None:
            raise HttpError(503, "not ready" if self._engine.cluster.settings.security.methods else reason, NOT_READY)
        return _response({})

    async def is_valid_property(self, request: Request) -> Response:
        try:
            known_property(path_value(request, "name"))
        except SqlError as error:
            raise HttpError(400, str(error), BAD_REQUEST) from None
        return _response(value=True)

    async def commands(self, request: Request) -> Response:
        return _response({"commandStatuses": dict.fromkeys(await self._outcomes(request), "SUCCESS")})

    async def command(self, request: Request) -> Response:
        command_id = unquote(request.url.path.removeprefix("/status/"))
        outcomes = await self._outcomes(request)
        if command_id not in outcomes:
            raise HttpError(404, f"unknown command {command_id!r}", NOT_FOUND)
        return _response(entities.status(outcomes[command_id]))

    async def cluster(self, request: Request) -> Response:
        """Report this server and the members of the queries' groups, which have the heartbeats of all servers."""
        engine, now_ms = self._engine, time.time_ns() // 1_000_000
        visible = (await visible_catalog(caller_of(request), engine.catalog)).queries
        queries = {engine.queries.application_id(query): query for query in engine.catalog.queries.values()}
        hosts: dict[str, dict[str, Entity]] = {entities.host_name(engine.cluster.settings): {}}
        groups = await engine.cluster.admin.describe_groups(queries) if queries else {}
        async for group_id, group in time_sliced(groups.items()):
            for member in () if isinstance(group, KafkaError) else group.members:
                with suppress(DecodeError, msgspec.DecodeError):  # A member has no assignment during a rebalance.
                    user_data = decode_assignment_user_data(member.raw_assignment) or b""
                    assignment = msgspec.msgpack.decode(user_data, type=GroupAssignment)
                    placements = hosts.setdefault(assignment.own.application_server or member.host, {})
                    if (query := queries[group_id]).id in visible:
                        placements[query.id] = _placement(query, group_id, assignment)
        lags = {"stateStoreLags": {}, "updateTimeMs": 0}
        common: Entity = {"hostAlive": True, "lastStatusUpdateMs": now_ms, "hostStoreLags": lags}
        return _response({"clusterStatus": {host: common | {"activeStandbyPerQuery": hosts[host]} for host in hosts}})

    async def _outcomes(self, request: Request) -> dict[str, Outcome]:
        """Return the commands of the request's user; for an administrator, all."""
        caller, done = caller_of(request), self._engine.metastore.done
        if await caller.is_administrator():
            return done
        return {name: outcome for name, outcome in done.items() if outcome.user and outcome.user == caller.principal}

    async def _cluster_id(self) -> str | None:
        if self._known_cluster_id is None:
            self._known_cluster_id = (await self._engine.cluster.admin.describe_cluster()).cluster_id
        return self._known_cluster_id

    async def _scope(self) -> Entity:
        clusters = {"kafka-cluster": await self._cluster_id(), "ksql-cluster": SERVICE_ID}
        return {"id": "", "scope": {"path": [], "clusters": clusters}}


def _placement(query: Query, application_id: str, assignment: GroupAssignment) -> Entity:
    """Return the stores and input partitions of one server's tasks."""
    parts = {part.number: part for part in topology_of(query, application_id).split()}
    placement: Entity = {}
    for role, tasks in (("active", assignment.own.active), ("standBy", assignment.own.standby)):
        known = [parts[number] for number, _ in tasks if number in parts]
        placement[f"{role}Stores"] = sorted({store.name for part in known for store in part.stores})
        # The assignment also has the topics and the tasks that repartition inputs.
        placement[f"{role}Partitions"] = [
            {"topic": topic, "partition": partition}
            for number, partition in sorted(tasks)
            for topic, reader in sorted(assignment.subtopologies.items())
            if reader == number
        ]
    return placement


def _response(value: Any, status: int = 200) -> Response:
    return json_response(value, status=status, media_type=STREAMED)
