"""``POST /connectors/NAME/verify``, which Kafka Connect does not have.

The response is a JSON line each second, and the report as the last one. The verification has a process of its own, so
that it takes no time from tasks, and ends when the client goes away.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from ottla.connect.rest.access import Access
from ottla.connect.rest.copy_api import sources_of
from ottla.connect.rest.herder import Herder
from ottla.connect.rest.recaptures import request_recapture
from ottla.connect.tasks.messages import Recapture, TaskSpecification, task_specification
from ottla.connect.verify.messages import (
    ENTRY_POINT,
    ConnectorState,
    Output,
    StateRequest,
    VerifyMessage,
    VerifySpecification,
)
from ottla.connect.verify.reports import Line, Report, VerifyRequest
from ottla.runtime.supervisor import Supervisor
from ottla.services.http import HttpError, path_value, read_json
from ottla.services.pool.errors import JobUnavailableError, RemoteError
from ottla.services.pool.job import Job
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.fairness import is_within_share
from ottla.services.security.callers import Caller
from ottla.services.security.routes import caller_of

VERIFICATIONS_MAX: Final = 4
"""At one worker at a time."""
_LINES_MAX: Final = 16


class VerifyApi:
    """The verifications of one worker."""

    def __init__(self, connect: Herder) -> None:
        self._connect = connect
        self._access = Access(connect)
        self._running: dict[asyncio.Task[None], str | None] = {}
        """With the user of each."""

    async def verify(self, request: Request) -> Response:
        name = path_value(request, "name")
        self._connect.configs.find(name)
        wanted = await read_json(request, VerifyRequest) if await request.body() else VerifyRequest()
        caller = caller_of(request)
        source, indirect_reason = await self._source_of(name, caller)
        is_administrator = await caller.is_administrator()
        if len(self._running) >= VERIFICATIONS_MAX:
            raise HttpError(409, f"This worker is running {VERIFICATIONS_MAX} verifications: try again later")
        held = sum(user == caller.user_key for user in self._running.values())
        if not is_administrator and not is_within_share(held, len(self._running), VERIFICATIONS_MAX):
            rest = f"the rest of this worker's {VERIFICATIONS_MAX} is kept for other users"
            raise HttpError(409, f"{caller.name} is running {held} verifications, and {rest}: try again later")
        verification = _Verification(self._connect, name, source, wanted, indirect_reason)
        return StreamingResponse(self._lines(verification, caller.user_key), media_type="application/x-ndjson")

    async def stop(self) -> None:
        """End all verifications with their processes."""
        for task in self._running:
            task.cancel()
        if self._running:
            await asyncio.wait(self._running)

    async def _source_of(self, sink: str, caller: Caller) -> tuple[str, None] | tuple[None, str]:
        """Return the only source of a sink's topics if the caller may use its access to the database, or why not."""
        sources = list(sources_of(self._connect, sink, self._connect.configs.connectors))
        if not sources:
            return None, "no PostgreSQL or MySQL source without transforms writes these topics at this Connect cluster"
        if len(sources) > 1:
            return None, "several sources write these topics"
        try:
            await self._access.require_manager(caller, sources[0])
        except HttpError:
            return None, "only a user who manages the source of these topics may read its database"
        return sources[0], None

    async def _lines(self, verification: "_Verification", user: str | None) -> AsyncIterator[bytes]:
        task = Supervisor().spawn(verification.run(), "verification")
        self._running[task] = user
        task.add_done_callback(self._running.pop)
        try:
            while (line := await verification.lines.get()) is not None:
                yield line + b"\n"
        finally:
            if not verification.has_ended:
                task.cancel()


class _Verification:
    """Runs the job, and answers its questions about the connector."""

    def __init__(
        self, connect: Herder, name: str, source: str | None, request: VerifyRequest, indirect_reason: str | None
    ) -> None:
        self.lines: asyncio.Queue[bytes | None] = asyncio.Queue()
        """None follows the last."""
        self.has_ended = False
        self._connect = connect
        self._name = name
        self._source = source or name
        self._configs = {connector: connect.configs.find(connector) for connector in (name, self._source)}
        self._specification = VerifySpecification(
            self._task(name), request, self._task(source) if source else None, indirect_reason
        )

    async def run(self) -> None:
        async with WorkerPool() as pool:
            job = Job(pool, f"verify {self._name}", ENTRY_POINT, self._specification)
            job.serve(VerifyMessage, self._answer)
            try:
                await job.run()
            except (RemoteError, JobUnavailableError, OSError) as error:
                report = Report(connector=self._name, verdict="unknown", reason=f"the verification has failed: {error}")
                self._send(msgspec.json.encode(Line(report=report)))
            finally:
                self.has_ended = True
                self.lines.put_nowait(None)

    def _task(self, name: str) -> TaskSpecification:
        configs = self._connect.configs
        settings = self._connect.settings.of_team(configs.teams.get(name))
        return task_specification(settings, name, settings.with_converters(configs.effective(name)))

    def _send(self, line: bytes) -> None:
        if self.lines.qsize() >= _LINES_MAX:
            self.lines.get_nowait()  # The client is not reading, and only misses some progress.
        self.lines.put_nowait(line)

    async def _answer(self, message: VerifyMessage) -> object:
        match message:
            case Output():
                self._send(message.line)
            case StateRequest():
                return self._state(self._source if message.of_source else self._name)
            case Recapture():
                seconds = self._specification.request.timeout_seconds
                return await request_recapture(self._connect, self._source, message, seconds) or ""
        return None

    def _state(self, name: str) -> ConnectorState:
        configs = self._connect.configs
        subject = "the connector" if name == self._name else f"the source {name}"
        if configs.connectors.get(name) != self._configs[name]:
            return ConnectorState(halted=f"{subject} was changed or deleted during the verification")
        if (target := configs.target(name)) != "STARTED":
            return ConnectorState(halted=f"{subject} is {target.lower()}: resume it")
        statuses = [self._connect.status_of(task) for task in configs.tasks(name)]
        for status in statuses:
            if status.state == "FAILED":
                task = "a task" if name == self._name else subject
                halted = f"{task} has failed: {_first_line(status.trace)}"
                return ConnectorState(halted=halted, has_failed=True, offsets=self._connect.offsets.every(name))
        return ConnectorState(
            waiting="; ".join(_first_line(status.trace) for status in statuses if status.trace) or None,
            is_running=all(status.state == "RUNNING" for status in statuses),
            offsets=self._connect.offsets.every(name),
        )


def _first_line(trace: str | None) -> str:
    return (trace or "").partition("\n")[0]
