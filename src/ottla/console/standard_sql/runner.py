"""Runs each statement in a process of its own, which is killed when the statement ends in any way."""

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from importlib.util import find_spec
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec

from ottla.console.settings import QUERY_TIMEOUT, ConsoleSettings
from ottla.console.standard_sql.messages import RESULT_BYTES_MAX, Answer, Failure, Request
from ottla.console.tokens import resending, split_token
from ottla.runtime.children import start_connected
from ottla.services.http import HttpError
from ottla.services.quotas.fairness import CURRENT_USER, FairSlots

PROCESS_MODULE: Final = "ottla.console.standard_sql.process"


def is_installed() -> bool:
    return all(map(find_spec, ("duckdb", "pyarrow")))


class StandardSql:
    """The statements of all users of a console. They take turns, and one user gets at most half of the processes."""

    def __init__(self, settings: ConsoleSettings) -> None:
        self._limits = settings.query_limits
        count = self._limits.processes_max
        self._slots = FairSlots(count, user_max=max(1, count // 2))

    async def answer(self, sql: str, config: Mapping[str, Any]) -> Answer:
        """Run a statement with the clients' settings of a user. Raises ``HttpError``."""
        if not is_installed():
            raise HttpError(
                501, "standard SQL on topics needs an extra where the console runs: pip install 'ottla[analytics]'"
            )
        seconds = self._limits.timeout_ms / 1000
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(seconds):
                    await stack.enter_async_context(self._slots.slot(CURRENT_USER.get()))
            except TimeoutError:
                raise HttpError(429, f"the console was busy with other statements for {seconds:g} s") from None
            try:
                async with asyncio.timeout(seconds):
                    reply = await self._run(sql, config)
            except TimeoutError:
                raise HttpError(400, f"the statement was ended after {seconds:g} s ({QUERY_TIMEOUT})") from None
        if isinstance(reply, Failure):
            raise HttpError(reply.status, reply.message)
        return reply

    async def _run(self, sql: str, config: Mapping[str, Any]) -> Answer | Failure:
        token, fixed = split_token(config)

        async def current_token() -> str | None:
            return None if token is None else await asyncio.to_thread(token)

        async def send_token() -> None:
            child.writer.write(f"{await current_token()}\n".encode())

        with TemporaryDirectory(prefix="ottla-console-", ignore_cleanup_errors=True) as directory:
            request = Request(
                sql=sql,
                config=fixed,
                memory_bytes_max=self._limits.memory_bytes_max,
                directory=directory,
                token=await current_token(),
            )
            try:
                child = await start_connected(PROCESS_MODULE, line_bytes_max=2 * RESULT_BYTES_MAX)
            except OSError as error:
                return Failure(status=503, message=f"the statement's process cannot be started: {error}")
            line = b""
            try:
                child.writer.write(msgspec.json.encode(request) + b"\n")
                async with resending(None if token is None else send_token):
                    with suppress(ConnectionError, ValueError):
                        line = await child.reader.readline()
            finally:
                status = child.kill()
        if not line.endswith(b"\n"):
            return Failure(status=500, message=f"the statement's process ended without a result, with status {status}")
        reply: Answer | Failure = msgspec.json.decode(line, type=Answer | Failure)
        return reply
