"""The process of the services: one HTTP server on several sockets, each of which belongs to one service.

A service starts with its first request, or at once if it has work to resume; a request that the guard rejects starts
nothing. SIGTERM finishes the requests that have begun, then stops the services. Streams without an end, such as a live
view of the console, are ended, and so is the start of a service that still waits for its cluster.
"""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Final, Protocol, cast

import uvicorn
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.runtime.tls.server import ServerTls
from ottla.security.tls.settings import ServerTlsSettings
from ottla.services.access import AccessRules
from ottla.services.guard import Guard
from ottla.services.health_path import HEALTH_PATH
from ottla.services.http import HttpLimits, WriteError
from ottla.services.http_versions import VersionDetector, websocket_protocol
from ottla.services.metrics import ServiceMetrics
from ottla.services.quotas.fairness import RequestShares
from ottla.services.security.routes import SHARES
from ottla.services.security.tls import TlsAcceptor
from ottla.services.streaming import keeping_event_source

log = get_logger(__name__)

STREAM_SECONDS: Final = 1.0
"""How long a streamed answer, or the start of a service, may go on after the server was told to stop."""
WEBSOCKET_MESSAGE_BYTES_MAX: Final = 64 * 1024
"""Of a client's message. No route reads any."""


class Service(Protocol):
    """One service: an ASGI application with a beginning and an end."""

    app: ASGIApp

    async def start(self) -> None:
        """Connect to the cluster and read what the service has stored there."""
        ...

    async def stop(self) -> None:
        """Finish, and disconnect."""
        ...


class ServiceSocket:
    """One service behind its listening socket. Made and started by the first request, or by ``wake``.

    ``write_error`` makes the answer for as long as the service cannot start, in the form that its clients read.
    """

    def __init__(
        self, name: str, listening: socket.socket, make: Callable[[], Service], write_error: WriteError
    ) -> None:
        self.name = name
        self.socket = listening
        self.write_error = write_error
        self._make = make
        self._service: Service | None = None
        self._starting = asyncio.Lock()
        self.is_dormant = True
        """Whether nothing has needed the service yet."""

    async def wake(self) -> Service:
        """Return the service, started."""
        self.is_dormant = False
        async with self._starting:
            if self._service is None:
                service = self._make()
                try:
                    await service.start()
                except BaseException:
                    # Close the clients that have started. The error of the start is the one to report.
                    with suppress(Exception):
                        await service.stop()
                    raise
                self._service = service
                log.info("service started", service=self.name)
            return self._service

    @property
    def metrics(self) -> ServiceMetrics | None:
        """The metrics of the service, if it has started and has any."""
        return getattr(self._service, "metrics", None)

    async def stop(self) -> None:
        service, self._service = self._service, None
        if service is not None:
            await service.stop()


class ServiceServer:
    """Serves HTTP on the sockets of all services, in the running event loop."""

    def __init__(
        self,
        services: list[ServiceSocket],
        limits: HttpLimits | None = None,
        access: AccessRules | None = None,
        tls: ServerTlsSettings | None = None,
    ) -> None:
        """With ``tls`` all sockets speak HTTPS. Raises ``SettingError``."""
        limits, access = limits or HttpLimits(), access or AccessRules()
        self._services = services
        self._shares = RequestShares()
        self._guards: Mapping[int, Guard] = {
            service.socket.getsockname()[1]: Guard(
                partial(self._serve, service), access, service.write_error, address=service.socket.getsockname()[0]
            )
            for service in services
        }
        """By port."""
        config = uvicorn.Config(
            self._dispatch,
            interface="asgi3",
            http=VersionDetector,
            lifespan="off",
            proxy_headers=False,
            log_config=None,
            access_log=False,
            server_header=False,
            ws=cast("type[asyncio.Protocol]", websocket_protocol),
            ws_max_size=WEBSOCKET_MESSAGE_BYTES_MAX,
            limit_concurrency=limits.connections_max,
            timeout_keep_alive=limits.keep_alive_seconds,
            timeout_graceful_shutdown=limits.stop_seconds,
        )
        self._server = _Server(config)
        state = self._server.server_state
        protocol = partial(VersionDetector, config, state)
        self._acceptor = (
            None if tls is None else TlsAcceptor(ServerTls(tls), protocol, state.connections, limits.connections_max)
        )
        self._waits: set[asyncio.Timeout] = set()
        """The timeout of each streamed answer and each start: without a deadline before the server is told to stop."""
        self._deadline: float | None = None

    async def run(self) -> None:
        """Serve until ``stop`` is called; then stop the services."""
        sockets = [service.socket for service in self._services]
        try:
            if self._acceptor is None:
                await self._server.serve(sockets)
            else:
                await asyncio.gather(self._server.serve([]), self._acceptor.run(sockets))
        finally:
            for service in self._services:
                await service.stop()

    def stop(self) -> None:
        """Let requests that have begun finish, and end ``run``."""
        if self._server.should_exit:
            return
        self._server.should_exit = True
        if self._acceptor is not None:
            self._acceptor.stop()
        self._deadline = asyncio.get_running_loop().time() + STREAM_SECONDS
        for timeout in self._waits:
            timeout.reschedule(self._deadline)

    async def wake(self, service: ServiceSocket) -> Service | None:
        """Return the service, started; None if the server was told to stop before it could start."""
        async with self._until_deadline():
            return await service.wake()
        return None

    async def resume(self, service: ServiceSocket) -> None:
        """Start a service that has work to resume. Retry until it has started, or the server is told to stop."""
        backoff = Backoff()
        async with self._until_deadline():
            while self._deadline is None:
                try:
                    await service.wake()
                    return
                except Exception as error:
                    log.error("service cannot start", service=service.name, exc_info=error)
                await asyncio.sleep(backoff.next_seconds())

    async def _dispatch(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._guards[scope["server"][1]]({**scope, SHARES: self._shares}, receive, send)

    async def _serve(self, service: ServiceSocket, scope: Scope, receive: Receive, send: Send) -> None:
        if service.is_dormant and scope["type"] == "http" and scope["path"] == HEALTH_PATH:
            # A health check must not start the service, which would take memory and create its topics.
            await Response(status_code=204)(scope, receive, send)
            return
        send = keeping_event_source(scope, send)
        started, reason = None, "the server is stopping"
        try:
            started = await self.wake(service)
        except Exception as error:
            log.error("service cannot start", service=service.name, exc_info=error)
            reason = str(error)
        if started is None:
            answer = service.write_error(503, None, f"the {service.name} service cannot start: {reason}")
            await answer(scope, receive, send)
            return
        if scope["type"] == "websocket":  # uvicorn closes it when the server stops.
            await started.app(scope, receive, send)
            return
        await started.app(scope, *self._until_stop(receive, send))
        if self._deadline is not None:
            # Complete the answer of a stream that was ended; all others are complete, which uvicorn says with an error.
            with suppress(RuntimeError):
                await send({"type": "http.response.body", "body": b""})

    def _until_stop(self, receive: Receive, send: Send) -> tuple[Receive, Send]:
        """Return a ``receive`` that reports the client as gone when streams have to end, and its ``send``."""
        is_streaming = False

        async def received() -> Message:
            nonlocal is_streaming
            if not is_streaming:
                message = await receive()
                is_streaming = not message.get("more_body", False)
                return message
            # Only a stream reads after the end of its request, or after the start of its response.
            async with self._until_deadline():
                return await receive()
            return {"type": "http.disconnect"}

        async def sent(message: Message) -> None:
            nonlocal is_streaming
            is_streaming = True
            await send(message)

        return received, sent

    @asynccontextmanager
    async def _until_deadline(self) -> AsyncIterator[None]:
        """Leave the block, without an error, soon after the server was told to stop."""
        try:
            async with asyncio.timeout_at(self._deadline) as timeout:
                self._waits.add(timeout)
                yield
        except TimeoutError:
            if not timeout.expired():
                raise
        finally:
            self._waits.discard(timeout)


class _Server(uvicorn.Server):
    """uvicorn without its signal handlers: the process decides when to stop."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield
