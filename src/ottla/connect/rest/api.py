"""Connect's REST API: connectors, their state, and the table of all routes.

Any worker answers for all: what is changed is written to a topic that all follow. What this API does not do is refused
with Connect's form of an error.
"""

import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.client import Admin
from ottla.connect.api.connector_settings import OFFSETS_TOPIC
from ottla.connect.config.connector_config import kind_of, masked
from ottla.connect.rest.access import Access
from ottla.connect.rest.copy_api import CopyApi
from ottla.connect.rest.health import TaskHealthView
from ottla.connect.rest.herder import Herder
from ottla.connect.rest.loggers_api import LoggersApi
from ottla.connect.rest.offsets_api import OffsetsApi
from ottla.connect.rest.plugins_api import PluginsApi
from ottla.connect.rest.verify_api import VerifyApi
from ottla.connect.runtime.config_store import NO_AUTHOR, Author, Stored, TargetState
from ottla.connect.runtime.stored_json import TaskId
from ottla.model.counts import count_text
from ottla.model.machine import Decision
from ottla.monitoring.jobs import ServiceReport
from ottla.operations.applications.loss_counts import ERASED
from ottla.runtime.logging import get_logger
from ottla.services.health_path import HEALTH_PATH
from ottla.services.http import HttpError, flag, json_response, path_value, read_json
from ottla.services.security.peers import TEAMS_HEADER
from ottla.services.security.routes import HttpRoute, Rule, administrator, authenticated, caller_of
from ottla.services.served_versions import APACHE_KAFKA, served_version
from ottla.services.topic_machine import TopicRecord

log = get_logger(__name__)

WARNINGS_MAX: Final = 30
"""In the headers of one response."""
INITIAL_STATES: Final[dict[str, TargetState]] = {"RUNNING": "STARTED", "PAUSED": "PAUSED", "STOPPED": "STOPPED"}
_STATE_ORDER: Final = {"RUNNING": 0, "FAILED": 1}


class NewConnector(Struct, forbid_unknown_fields=True):
    """The body that creates a connector."""

    name: str
    config: dict[str, Any]
    initial_state: str | None = None


class ConnectApi:
    """The routes of Connect."""

    def __init__(self, connect: Herder) -> None:
        self._connect = connect
        self._access = Access(connect)
        self._offsets = OffsetsApi(connect)
        self._plugins = PluginsApi(connect, self._access)
        self._copies = CopyApi(connect, self._access, self._offsets)
        self._loggers = LoggersApi(connect)
        self.verifications = VerifyApi(connect)
        self.health = TaskHealthView(connect)
        self._known_cluster_id: str | None = None

    def routes(self) -> list[HttpRoute]:
        """Return the routes. The handlers of lists leave out what the caller may not see."""
        reader, manager, named_in_body = self._access.reader, self._access.manager, self._access.team_or_administrator
        connector, plugin = "/connectors/{name}", "/connector-plugins/{plugin}"
        table: dict[tuple[str, str], tuple[Rule, Callable[[Request], Awaitable[Response]]]] = {
            ("GET", "/"): (authenticated, self._root),
            ("GET", "/health"): (authenticated, self._health),
            ("GET", HEALTH_PATH): (authenticated, self._report),
            ("GET", "/connectors"): (authenticated, self._names),
            ("POST", "/connectors"): (named_in_body, self._create),
            ("GET", connector): (reader, self._described),
            ("DELETE", connector): (manager, self._delete),
            ("GET", f"{connector}/config"): (reader, self._config),
            ("PUT", f"{connector}/config"): (manager, self._put_config),
            ("PATCH", f"{connector}/config"): (manager, self._patch_config),
            ("GET", f"{connector}/status"): (reader, self._status),
            ("GET", f"{connector}/tasks"): (reader, self._tasks),
            ("GET", f"{connector}/tasks-config"): (reader, self._task_configs),
            ("GET", f"{connector}/tasks/{{task}}/status"): (reader, self._task_status),
            ("POST", f"{connector}/tasks/{{task}}/restart"): (manager, self._restart_task),
            ("POST", f"{connector}/restart"): (manager, self._restart),
            ("PUT", f"{connector}/pause"): (manager, self._pause),
            ("PUT", f"{connector}/resume"): (manager, self._resume),
            ("PUT", f"{connector}/stop"): (manager, self._stop),
            ("GET", f"{connector}/topics"): (reader, self._topics),
            ("PUT", f"{connector}/topics/reset"): (manager, self._reset_topics),
            ("GET", f"{connector}/offsets"): (reader, self._offsets.show),
            ("PATCH", f"{connector}/offsets"): (manager, self._offsets.alter),
            ("DELETE", f"{connector}/offsets"): (manager, self._offsets.reset),
            ("POST", f"{connector}/verify"): (manager, self.verifications.verify),
            ("GET", f"{connector}/tables"): (reader, self._copies.tables),
            ("POST", f"{connector}/resync"): (manager, self._copies.resync),
            ("GET", "/connector-plugins"): (authenticated, self._plugins.every),
            ("GET", f"{plugin}/config"): (authenticated, self._plugins.settings),
            ("PUT", f"{plugin}/config/validate"): (named_in_body, self._plugins.validate),
            ("PUT", f"{plugin}/config/check"): (named_in_body, self._plugins.check),
            ("GET", "/admin/loggers"): (administrator, self._loggers.every),
            ("GET", "/admin/loggers/{logger}"): (administrator, self._loggers.show),
            ("PUT", "/admin/loggers/{logger}"): (administrator, self._loggers.set_level),
        }
        checks = (f"{connector}/verify", f"{plugin}/config/validate", f"{plugin}/config/check")
        return [
            HttpRoute(method, path, rule, handler, is_change=path not in checks)
            for (method, path), (rule, handler) in table.items()
        ]

    # The worker

    async def _root(self, request: Request) -> Response:
        version = served_version(APACHE_KAFKA)
        response = json_response({"version": version, "commit": "", "kafka_cluster_id": await self._cluster_id()})
        if caller_of(request).is_restricted and self._connect.settings.restrictions.teams:
            response.headers[TEAMS_HEADER] = "true"
        return response

    async def _cluster_id(self) -> str | None:
        if self._known_cluster_id is None:
            async with Admin.from_config(self._connect.settings.clients) as admin:
                self._known_cluster_id = (await admin.describe_cluster()).cluster_id
        return self._known_cluster_id

    async def _report(self, request: Request) -> Response:
        visible = await self._access.visible(caller_of(request))
        report = ServiceReport(
            cluster_id=await self._cluster_id(),
            group=self._connect.settings.group_id,
            jobs=[job for job in self.health.jobs() if job.name in visible],
            sinks=self.health.sinks(visible),
            not_ready=self._connect.not_ready(),
            quota_warnings=await self._connect.quotas.warnings_for(caller_of(request)),
        )
        return json_response(report)

    async def _health(self, _: Request) -> Response:
        reason = self._connect.not_ready()
        if reason is not None:
            return json_response({"status": "unhealthy", "message": reason}, status=503)
        message = "Worker has completed startup and is ready to handle requests."
        return json_response({"status": "healthy", "message": message})

    # Connectors

    async def _names(self, request: Request) -> Response:
        names = sorted(await self._access.visible(caller_of(request)))
        expanded = request.query_params.getlist("expand")
        if not expanded:
            return json_response(names)
        parts = {"status": self._status_of, "info": self._info_of}
        return json_response({name: {part: parts[part](name) for part in expanded if part in parts} for name in names})

    async def _create(self, request: Request) -> Response:
        new: NewConnector = await read_json(request, NewConnector)
        caller_of(request).audit.describe(connector=new.name)
        await self._access.require_manager(caller_of(request), new.name)
        state = INITIAL_STATES.get((new.initial_state or "RUNNING").upper())
        if state is None:
            raise HttpError(400, f"initial_state {new.initial_state!r} is not one of {', '.join(INITIAL_STATES)}")
        configs, wanted = self._connect.configs, None if new.initial_state is None else state
        author = await self._author(request, new.name)
        stored = await self._connect.submit(
            lambda: configs.put(new.name, new.config, new=True, state=wanted, author=author)
        )
        return self._stored(new.name, stored)

    async def _described(self, request: Request) -> Response:
        return json_response(self._info_of(self._name(request)))

    async def _delete(self, request: Request) -> Response:
        name = path_value(request, "name")
        await self._connect.submit(lambda: self._connect.configs.delete(name))
        self._connect.forget_drops(name)
        await self._connect.submit_status(lambda: self._connect.statuses.reset_topics(name))
        return Response(status_code=204)

    async def _config(self, request: Request) -> Response:
        return json_response(masked(self._connect.configs.find(path_value(request, "name"))))

    async def _put_config(self, request: Request) -> Response:
        name, config = path_value(request, "name"), await read_json(request)
        configs, author = self._connect.configs, await self._author(request, name)
        return await self._configure(name, config, lambda: configs.put(name, config, author=author))

    async def _patch_config(self, request: Request) -> Response:
        name, changes = path_value(request, "name"), await read_json(request)
        configs, author = self._connect.configs, await self._author(request, name)
        return await self._configure(name, changes, lambda: configs.change(name, changes, author))

    async def _configure(
        self, name: str, given: Mapping[str, Any], command: Callable[[], Decision[TopicRecord, Stored]]
    ) -> Response:
        """Store a configuration. If it may name another offsets topic, the offsets move there first."""
        if OFFSETS_TOPIC in given or OFFSETS_TOPIC in self._connect.configs.connectors.get(name, {}):
            planned = await self._connect.submit(lambda: Decision(response=command().response))
            await self._offsets.move(name, planned.properties)
        return self._stored(name, await self._connect.submit(command))

    async def _author(self, request: Request, name: str) -> Author:
        return await self._access.author(caller_of(request), name)

    async def _status(self, request: Request) -> Response:
        return json_response(self._status_of(self._name(request)))

    async def _tasks(self, request: Request) -> Response:
        configs = self._configs_of_tasks(self._name(request))
        return json_response([{"id": task._asdict(), "config": config} for task, config in configs.items()])

    async def _task_configs(self, request: Request) -> Response:
        configs = self._configs_of_tasks(self._name(request))
        return json_response({str(task): config for task, config in configs.items()})

    async def _task_status(self, request: Request) -> Response:
        return json_response(self._task(request))

    async def _restart_task(self, request: Request) -> Response:
        name, task = self._name(request), self._task(request)["id"]
        await self._connect.submit(lambda: self._connect.configs.restart(name, only_failed=False, task=task))
        return Response(status_code=204)

    async def _restart(self, request: Request) -> Response:
        name, only_failed = path_value(request, "name"), flag(request, "onlyFailed")
        await self._connect.submit(lambda: self._connect.configs.restart(name, only_failed=only_failed))
        if not only_failed and not flag(request, "includeTasks"):
            return Response(status_code=204)
        return json_response(self._status_of(name), status=202)

    async def _pause(self, request: Request) -> Response:
        return await self._set_target(request, "PAUSED", 202)

    async def _resume(self, request: Request) -> Response:
        return await self._set_target(request, "STARTED", 202)

    async def _stop(self, request: Request) -> Response:
        return await self._set_target(request, "STOPPED", 204)

    async def _set_target(self, request: Request, state: TargetState, status: int) -> Response:
        name = path_value(request, "name")
        author = await self._author(request, name) if state == "STARTED" else NO_AUTHOR
        await self._connect.submit(lambda: self._connect.configs.set_target(name, state, author))
        return Response(status_code=status)

    async def _topics(self, request: Request) -> Response:
        name = self._tracked(request)
        return json_response({name: {"topics": sorted(self._connect.statuses.topics(name))}})

    async def _reset_topics(self, request: Request) -> Response:
        name = self._tracked(request)
        if not self._connect.settings.allows_topics_reset:
            raise HttpError(403, "Topic tracking reset is disabled.")
        await self._connect.submit_status(lambda: self._connect.statuses.reset_topics(name))
        return Response(status_code=202)

    def _tracked(self, request: Request) -> str:
        name = self._name(request)
        if not self._connect.settings.tracks_topics:
            raise HttpError(403, "Topic tracking is disabled.")
        return name

    # Descriptions

    def _stored(self, name: str, stored: Stored) -> Response:
        """Return the response to a new configuration. Warnings are headers, because clients parse the body strictly."""
        response = json_response(self._info_of(name), status=201 if stored.created else 200)
        for warning in stored.warnings:
            log.warning("connector setting without effect", connector=name, reason=warning)
        for warning in stored.warnings[:WARNINGS_MAX]:
            response.headers.append("Warning", f"299 - {json.dumps(warning[:300])}")
        return response

    def _name(self, request: Request) -> str:
        """Return the connector's name. Raises ``HttpError`` if there is none of that name."""
        name = path_value(request, "name")
        self._connect.configs.find(name)
        return name

    def _task(self, request: Request) -> dict[str, Any]:
        """Return the status of the task that a path names. Raises ``HttpError`` if there is none."""
        name, number = self._name(request), path_value(request, "task")
        statuses: list[dict[str, Any]] = self._status_of(name)["tasks"]
        for status in statuses:
            if str(status["id"]) == number:
                return status
        raise HttpError(404, f"No status found for task {name}-{number}")

    def _info_of(self, name: str) -> dict[str, Any]:
        configs = self._connect.configs
        config = configs.find(name)
        tasks = [] if configs.target(name) == "STOPPED" else [task._asdict() for task in configs.tasks(name)]
        return {"name": name, "config": masked(config), "tasks": tasks, "type": kind_of(config)}

    def _configs_of_tasks(self, name: str) -> dict[TaskId, dict[str, str]]:
        """Return the connector's configuration for each task, with the settings that the task has derived."""
        configs = self._connect.configs
        tasks = [] if configs.target(name) == "STOPPED" else configs.tasks(name)
        return {task: masked(configs.find(name) | (self._connect.status_of(task).task_config or {})) for task in tasks}

    def statuses(self) -> list[dict[str, Any]]:
        """Return the body of ``GET /connectors/NAME/status`` for every connector."""
        return [self._status_of(name) for name in self._connect.configs.connectors]

    def _status_of(self, name: str) -> dict[str, Any]:
        """Return the states of a connector's tasks. It has no process of its own, so it has that of its best task."""
        configs = self._connect.configs
        kind, tasks = kind_of(configs.find(name)), [self._task_state(task) for task in configs.tasks(name)]
        connector = min(tasks, key=lambda task: _STATE_ORDER.get(task["state"], len(_STATE_ORDER)))
        listed = (
            [] if connector["state"] == "STOPPED" else [{"id": number, **task} for number, task in enumerate(tasks)]
        )
        return {"name": name, "connector": connector, "tasks": listed, "type": kind}

    def _task_state(self, task: TaskId) -> dict[str, Any]:
        status, target = self._connect.status_of(task), self._connect.configs.target(task.connector)
        # A task that is still stopping is shown as it is.
        state = target if target != "STARTED" and status.state == "UNASSIGNED" else status.state
        trace = self._connect.configs.revoked.get(task.connector) or status.trace
        trace = trace or self._connect.provided_topics.warning(task.connector)
        if status.health and (erased := status.health.dropped.get(ERASED)):
            notice = f"the sink has left the data of {count_text(erased, 'erased key')} in its target: delete it there"
            trace = f"{trace}\n{notice}" if trace else notice
        return {"state": state, "worker_id": status.worker_id} | ({"trace": trace} if trace else {})


def write_error(status: int, code: int | None, message: str) -> Response:
    return json_response({"error_code": code or status, "message": message}, status=status)
