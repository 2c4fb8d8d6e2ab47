"""Routes with an authorization rule. A service with authentication does not start with any other route.

A rule runs before the handler. A handler whose resources are in the request's body checks them with ``caller_of``.
A request that keeps running, such as a push query, is checked again and ends when its user has lost a permission.
Refusals and changes are written to the audit log here, so that no handler can forget them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final, Protocol

from starlette.requests import HTTPConnection, Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Route, WebSocketRoute
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocket

from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.security.acls.model import CLUSTER, Operation
from ottla.services.http_errors import HttpError
from ottla.services.security.callers import UNRESTRICTED, Caller

log = get_logger(__name__)

Handler = Callable[[Request], Awaitable[Response]]
Rule = Callable[[Caller, Any], Awaitable[None]]
"""Takes the caller and the ``Request`` or ``WebSocket``, and raises ``HttpError`` 403 to refuse it."""

AUTHENTICATOR: Final = "ottla.authenticator"
SHARES: Final = "ottla.shares"
"""The ``RequestShares``. The services of one server have the same, because they share its connections."""
_CALLER: Final = "ottla.caller"
_UNTIL_RESPONDED: Final = "ottla.until_responded"
CONFIRM_SECONDS: Final = 15.0


class Authentication(Protocol):
    """How a service finds the users of its requests."""

    async def authenticate(self, request: HTTPConnection) -> Caller:
        """Return the user of a request. Raises ``HttpError`` 401, 429 and 503."""
        ...

    def challenge(self, request: HTTPConnection) -> str:
        """Return the ``WWW-Authenticate`` for a request that gets status 401; it may be empty."""
        ...


async def public(_: Caller, __: HTTPConnection) -> None:
    """Allow requests without credentials: the probes of orchestrators and load balancers."""


async def authenticated(_: Caller, __: HTTPConnection) -> None:
    """Allow every user. The response has no data of topics, or the handler checks them."""


async def monitor(caller: Caller, _: HTTPConnection) -> None:
    """Require Describe on the cluster, with which Kafka lists all partitions and groups too."""
    await caller.require(Operation.DESCRIBE, CLUSTER)


async def administrator(caller: Caller, _: HTTPConnection) -> None:
    """Require Alter on the cluster."""
    await caller.require_administrator()


def caller_of(request: HTTPConnection) -> Caller:
    """Return the user of a request that has passed its rule."""
    caller: Caller = request.scope[_CALLER]
    return caller


class HttpRoute(Route):
    """One method of one path.

    Every method but GET is audited as a change. ``is_change=False`` is for a handler that only reads, or that audits
    its changes itself.
    """

    def __init__(self, method: str, path: str, rule: Rule, handler: Handler, *, is_change: bool = True) -> None:
        if is_change and method != "GET":
            handler = _audited(handler)
        super().__init__(path, _checked(rule, handler), methods=[method])
        self.rule = rule
        self.app = _confirming(self.app)


class SocketRoute(WebSocketRoute):
    """A WebSocket. Its handshake has the credentials."""

    def __init__(self, path: str, rule: Rule, handler: Callable[[WebSocket], Awaitable[None]]) -> None:
        super().__init__(path, _checked(rule, handler))
        self.rule = rule
        self.app = _confirming(self.app)


@contextmanager
def auditing_refusals(caller: Caller) -> Iterator[None]:
    """Write an ``HttpError`` 403 of the block to the audit log."""
    try:
        yield
    except HttpError as error:
        if error.status == 403:
            caller.audit.refused(error.message)
        raise


def require_rules(routes: Iterable[BaseRoute]) -> None:
    for route in routes:
        if not isinstance(route, HttpRoute | SocketRoute):
            raise TypeError(f"{route!r} declares no authorization rule")


def _checked[ConnectionT: HTTPConnection, ResultT](
    rule: Rule, handler: Callable[[ConnectionT], Awaitable[ResultT]]
) -> Callable[[ConnectionT], Awaitable[ResultT]]:
    async def handle(request: ConnectionT) -> ResultT:
        authenticator: Authentication | None = request.scope[AUTHENTICATOR]
        if authenticator is None:
            request.scope[_CALLER] = UNRESTRICTED
        if authenticator is None or rule is public:
            return await handler(request)
        request.scope[_CALLER] = caller = await authenticator.authenticate(request)
        request.scope[_UNTIL_RESPONDED].enter_context(request.scope[SHARES].request(caller.user_key))
        with auditing_refusals(caller):
            await rule(caller, request)
            return await handler(request)

    return handle


def _audited(handler: Handler) -> Handler:
    async def handle(request: Request) -> Response:
        caller = caller_of(request)
        with caller.audit.change() as change, auditing_refusals(caller):
            response = await handler(request)
            change.has_failed = response.status_code >= 400
            return response

    return handle


def _confirming(app: ASGIApp) -> ASGIApp:
    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if scope[AUTHENTICATOR] is None:
            await app(scope, receive, send)
            return
        supervisor = Supervisor()
        try:
            async with asyncio.timeout(None) as permitted:
                supervisor.spawn(_end_when_revoked(scope, permitted), "permissions of a request")
                with ExitStack() as scope[_UNTIL_RESPONDED]:
                    await app(scope, receive, send)
        except TimeoutError:
            if not permitted.expired():
                raise
        finally:
            await supervisor.stop()

    return serve


async def _end_when_revoked(scope: Scope, permitted: asyncio.Timeout) -> None:
    while True:
        await asyncio.sleep(CONFIRM_SECONDS)
        try:
            await scope.get(_CALLER, UNRESTRICTED).confirm()
        except HttpError as error:
            # While the cluster does not respond, it serves no records either.
            if error.status != 503:
                log.warning("request ended", path=scope["path"], reason=error.message)
                permitted.reschedule(0)
                return
