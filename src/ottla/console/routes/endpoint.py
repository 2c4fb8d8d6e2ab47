"""What all routes share: their clients, read-only mode, typed parameters, and the form of errors."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping
from contextlib import aclosing, contextmanager, nullcontext, suppress
from typing import Any, Final

import msgspec
from msgspec import Struct
from starlette.requests import HTTPConnection, Request
from starlette.responses import Response
from starlette.routing import BaseRoute
from starlette.websockets import WebSocket, WebSocketDisconnect

from ottla.client import AuthorizationError, ErrorCode, KafkaError
from ottla.console.backends import Backends
from ottla.console.monitor.cached import outdated_ages
from ottla.console.settings import READ_ONLY
from ottla.formats.contracts.errors import UnsupportedRuleError
from ottla.formats.registry_client import RegistryClientError
from ottla.operations.errors import OperationError
from ottla.services.http import HttpError, json_response
from ottla.services.security.routes import HttpRoute, SocketRoute, auditing_refusals, authenticated, caller_of

BackendsFor = Callable[[HTTPConnection], Awaitable[Backends]]

_STATUSES: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: 404,
    ErrorCode.GROUP_ID_NOT_FOUND: 404,
    ErrorCode.RESOURCE_NOT_FOUND: 404,
    ErrorCode.TOPIC_ALREADY_EXISTS: 409,
    ErrorCode.NON_EMPTY_GROUP: 409,
    ErrorCode.UNSUPPORTED_VERSION: 501,
}
REQUEST_SECONDS: Final = 30.0
"""How long a WebSocket may stay open without a request."""


class Endpoint(Struct, frozen=True):
    """An HTTP route. The handler returns a ``Response``, or a value to send as JSON.

    Read-only mode rejects every method but GET, unless ``only_reads`` accepts the request.
    """

    method: str
    path: str
    handler: Callable[[Request, Backends], Awaitable[Any]]
    only_reads: Callable[[Request], Awaitable[bool]] | None = None
    has_dry_run: bool = False
    """Whether ``dry_run`` in the body keeps the request from changing anything."""

    def route(self, backends_for: BackendsFor) -> BaseRoute:
        async def respond(request: Request) -> Response:
            backends = await backends_for(request)
            writes = self.method != "GET" and not (self.only_reads is not None and await self.only_reads(request))
            if writes and backends.read_only:
                raise HttpError(403, f"the console is read-only ({READ_ONLY}=true)")
            caller = caller_of(request)
            is_change = writes and caller.is_restricted and not await self._is_preview(request)
            try:
                with (
                    caller.audit.change() if is_change else nullcontext(),
                    auditing_refusals(caller),
                    http_errors(),
                    outdated_ages() as ages,
                ):
                    result = await self.handler(request, backends)
            finally:
                if writes:
                    backends.monitor.invalidate()
            response = result if isinstance(result, Response) else json_response(result)
            if ages:
                response.headers["Age"] = str(int(max(ages)))
            return response

        return HttpRoute(self.method, self.path, authenticated, respond, is_change=False)

    async def _is_preview(self, request: Request) -> bool:
        if self.path.endswith("/preview"):
            return True
        return self.has_dry_run and (await body(request, _DryRun)).dry_run


class _DryRun(Struct):
    dry_run: bool = False


class StreamEndpoint(Struct, frozen=True):
    """A WebSocket for a long-running read. It does not count against a browser's six connections to a host.

    The client sends one message. The server sends the handler's values as JSON, then ``{"error": ...}`` if it fails,
    and closes. The client cancels by closing.
    """

    path: str
    handler: Callable[[bytes, Backends], AsyncGenerator[Any]]
    may_write: bool = False

    def route(self, backends_for: BackendsFor) -> BaseRoute:
        async def respond(socket: WebSocket) -> None:
            backends = await backends_for(socket)
            await socket.accept()
            caller = caller_of(socket)
            # The other service audits a user whose credentials it gets. For a client certificate it sees the console.
            is_change = self.may_write and caller.authorization is None
            with caller.audit.change() if is_change else nullcontext(), suppress(TimeoutError):
                message = await asyncio.wait_for(socket.receive(), REQUEST_SECONDS)
                if message["type"] == "websocket.disconnect":
                    return
                values = self.handler(message.get("bytes") or (message.get("text") or "").encode(), backends)
                async with asyncio.TaskGroup() as group:
                    sending = group.create_task(_send(socket, values))
                    await socket.receive()
                    sending.cancel()

        return SocketRoute(self.path, authenticated, respond)


async def _send(socket: WebSocket, values: AsyncGenerator[Any]) -> None:
    with suppress(WebSocketDisconnect):
        try:
            with auditing_refusals(caller_of(socket)), http_errors():
                async with aclosing(values):
                    async for value in values:
                        await socket.send_text(msgspec.json.encode(value).decode())
        except HttpError as error:
            await socket.send_json({"error": error.message, "code": error.status})
        await socket.close()


@contextmanager
def http_errors() -> Iterator[None]:
    """Turn the errors of the clients into ``HttpError``."""
    try:
        yield
    except ConnectionError as error:
        raise HttpError(503, f"the cluster is not reachable: {error}") from None
    except KafkaError as error:
        if error.code is ErrorCode.SECURITY_DISABLED:
            raise HttpError(501, "the cluster has no ACLs: its brokers do not set authorizer.class.name") from None
        fallback = 403 if isinstance(error, AuthorizationError) else 503 if error.retriable else 400
        raise HttpError(_STATUSES.get(error.code, fallback), error.message or str(error)) from None
    except OperationError as error:
        # A fix that names a command or an option is of no use on a page.
        has_general_fix = error.fix is not None and "`" not in error.fix and "--" not in error.fix
        raise HttpError(400, f"{error}; {error.fix}" if has_general_fix else str(error)) from None
    except UnsupportedRuleError as error:
        raise HttpError(422, str(error)) from None
    except RegistryClientError as error:
        raise HttpError(error.status if error.status >= 400 else 502, str(error), error.code) from None


def parameters[T](request: Request, kind: type[T]) -> T:
    """Return the query parameters as a struct. An empty one is ignored, except for a record's key."""
    given: Mapping[str, str] = {name: value for name, value in request.query_params.items() if value or name == "key"}
    try:
        return msgspec.convert(given, kind, strict=False)
    except msgspec.ValidationError as error:
        raise HttpError(400, f"invalid query parameter: {error}") from None


async def body[T](request: Request, kind: type[T]) -> T:
    """Return the JSON body as a struct."""
    return decode(await request.body(), kind)


def decode[T](content: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(content, type=kind)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise HttpError(400, f"invalid request body: {error}") from None


class Input(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request body or a set of query parameters. An unknown field, such as a misspelled ``dry_run``, is an error."""


def write_error(status: int, code: int | None, message: str) -> Response:
    return json_response({"error": message, "code": code or status}, status=status)
