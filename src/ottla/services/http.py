"""HTTP for every service: routes on the path as it was sent, bodies with a limit, errors in the form of the API.

A service gives its routes and how it writes an error; ``application`` adds the limit on bodies, the health paths
``/livez`` and ``/readyz``, ``/metrics``, and answers for everything that goes wrong. Names in a path may contain
``%2F``, so routes are matched against the path as it was sent, and ``path_value`` decodes one part of it. Trailing
slashes are ignored, as in the Java services.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from msgspec import Struct
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ottla.runtime.logging import get_logger
from ottla.services.http_errors import HttpError as HttpError  # noqa: PLC0414 - handlers import it from here
from ottla.services.metrics import ServiceMetrics
from ottla.services.quotas.fairness import RequestShares
from ottla.services.security.routes import (
    AUTHENTICATOR,
    SHARES,
    Authentication,
    HttpRoute,
    monitor,
    public,
    require_rules,
)

log = get_logger(__name__)

JSON: Final = "application/json"

WriteError = Callable[[int, int | None, str], Response]
"""Makes the answer for an error: HTTP status, the API's own code if there is one, message."""


class HttpLimits(Struct, frozen=True, kw_only=True):
    """Limits of one HTTP server."""

    body_bytes_max: int = 10 * 1024 * 1024
    connections_max: int = 1_000
    keep_alive_seconds: int = 75
    stop_seconds: int = 10
    """How long requests may go on after the server was told to stop."""


def application(
    routes: Sequence[BaseRoute],
    write_error: WriteError,
    *,
    limits: HttpLimits | None = None,
    not_ready: Callable[[], str | None] = lambda: None,
    streaming_paths: re.Pattern[str] | None = None,
    metrics: ServiceMetrics | None = None,
    authenticator: Authentication | None = None,
) -> ASGIApp:
    """Make the application of a service. ``not_ready`` returns the reason why the service cannot serve yet, or None.

    At ``streaming_paths`` a body of unknown length has no limit: their handlers bound what they keep of it.
    With an ``authenticator`` every route must declare its rule.
    """
    if authenticator is not None:
        require_rules(routes)

    async def refused(request: Request, error: Exception) -> Response:
        assert isinstance(error, HttpError)
        answer = write_error(error.status, error.code, error.message)
        if error.status == 401 and authenticator is not None and (challenge := authenticator.challenge(request)):
            answer.headers["WWW-Authenticate"] = challenge
        answer.headers.update(error.headers)
        return answer

    async def unrouted(request: Request, error: Exception) -> Response:
        assert isinstance(error, HTTPException)
        reasons = {404: f"not found: {request.url.path}", 405: f"{request.method} is not supported here"}
        answer = write_error(error.status_code, None, reasons.get(error.status_code, str(error.detail)))
        answer.headers.update(error.headers or {})
        return answer

    async def unreachable(_: Request, error: Exception) -> Response:
        # The client's log says so already; a page that asks every few seconds must not fill it with tracebacks.
        return write_error(503, None, f"the cluster is not reachable: {error}")

    async def disconnected(_: Request, __: Exception) -> Response:
        return write_error(400, None, "the client disconnected before it had sent the whole body")

    async def failed(request: Request, error: Exception) -> Response:
        log.error("request failed", method=request.method, path=request.url.path, exc_info=error)
        return write_error(500, None, f"{type(error).__name__}: {error}")

    scraped = [] if metrics is None else [HttpRoute("GET", "/metrics", monitor, metrics.respond)]
    app = Starlette(
        routes=[*scraped, *routes, *_probes(not_ready, tells_reason=authenticator is None)],
        exception_handlers={
            HttpError: refused,
            HTTPException: unrouted,
            ConnectionError: unreachable,
            ClientDisconnect: disconnected,
            Exception: failed,
        },
    )
    front = _Front(app, write_error, limits or HttpLimits(), streaming_paths, authenticator)
    return front if metrics is None else metrics.counting(front)


def _probes(not_ready: Callable[[], str | None], *, tells_reason: bool) -> list[HttpRoute]:
    """Return ``/livez`` and ``/readyz``. They need no credentials, and a reason may name topics."""

    async def live(_: Request) -> Response:
        return json_response({"status": "alive"})

    async def ready(_: Request) -> Response:
        reason = not_ready()
        if reason is None:
            return json_response({"status": "ready"})
        return json_response({"status": "not ready"} | ({"reason": reason} if tells_reason else {}), status=503)

    return [HttpRoute("GET", "/livez", public, live), HttpRoute("GET", "/readyz", public, ready)]


def json_response(value: Any, *, status: int = 200, media_type: str = JSON) -> Response:
    return Response(msgspec.json.encode(value), status, media_type=media_type)


def path_value(request: Request, name: str) -> str:
    """Return one part of the path, decoded."""
    return unquote(request.path_params[name])


async def read_json(request: Request, kind: type[Any] = dict) -> Any:
    """Return the body as a value of ``kind``. Raises ``HttpError`` 400 for a body that is none."""
    body = await request.body()
    try:
        return msgspec.json.decode(body.removeprefix(b"\xef\xbb\xbf"), type=kind)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise HttpError(400, f"invalid request body: {error}") from None


def flag(request: Request, name: str, *, default: bool = False) -> bool:
    """Return a query parameter that is true or false."""
    value = request.query_params.get(name)
    return default if value is None else value.lower() in ("true", "1", "")


class _Front:
    """Stands before the application: keeps the path as it was sent, and refuses bodies that are too large."""

    def __init__(
        self,
        app: ASGIApp,
        write_error: WriteError,
        limits: HttpLimits,
        streaming_paths: re.Pattern[str] | None,
        authenticator: Authentication | None,
    ) -> None:
        self._authenticator = authenticator
        self._own_shares = RequestShares()
        """For a server that provides none."""
        self._app = app
        self._streaming_paths = streaming_paths
        self._write_error = write_error
        self._limit = limits.body_bytes_max

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope = {SHARES: self._own_shares, **scope, AUTHENTICATOR: self._authenticator}
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        raw = scope.get("raw_path")
        path = raw.partition(b"?")[0].decode("ascii", "replace") if raw else scope["path"]
        scope["path"] = path.rstrip("/") or "/"
        announced = next((value for name, value in scope["headers"] if name == b"content-length"), b"0")
        if announced.isdigit() and int(announced) > self._limit:
            answer = self._write_error(413, None, self._too_large())
            await answer(scope, receive, send)
            return
        is_stream = self._streaming_paths is not None and self._streaming_paths.fullmatch(scope["path"])
        await self._app(scope, receive if is_stream else self._limited(receive), send)

    def _limited(self, receive: Receive) -> Callable[[], Awaitable[Message]]:
        received = 0

        async def counted() -> Message:
            nonlocal received
            message = await receive()
            received += len(message.get("body", b""))
            if received > self._limit:
                raise HttpError(413, self._too_large())
            return message

        return counted

    def _too_large(self) -> str:
        return f"the body is larger than {self._limit} bytes"
