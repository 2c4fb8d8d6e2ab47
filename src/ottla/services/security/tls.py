"""The TLS of the services' listeners.

An event loop's server neither counts unfinished handshakes nor has a way to close them, and keeps one context. So
connections are accepted here, and reach the HTTP server when their handshake is complete.
"""

import asyncio
import socket
from collections.abc import Callable, Sequence, Sized
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

if TYPE_CHECKING:
    from ssl import SSLObject

    from ottla.runtime.tls.server import ServerTls

log = get_logger(__name__)

CLIENT_CERTIFICATE: Final = "client_certificate"
"""The key in the ``state`` of an ASGI scope for the verified certificate of the client, in DER."""
HANDSHAKE_SECONDS: Final = 10.0
HANDSHAKES_MAX: Final = 500
"""Each takes about 60 KB."""
BACKLOG: Final = 2048
ACCEPT_BACKOFF_SECONDS: Final = 0.1


class TlsAcceptor:
    """Accepts the connections of HTTPS sockets, each with the current stores.

    Handshakes and the ``established`` connections share ``connections_max``. At that limit, or at ``HANDSHAKES_MAX``, a
    new connection replaces the oldest handshake, so clients that never finish theirs do not keep others out.
    """

    def __init__(
        self, tls: "ServerTls", protocol: Callable[[], asyncio.Protocol], established: Sized, connections_max: int
    ) -> None:
        self._tls = tls
        self._protocol = protocol
        self._established = established
        self._connections_max = connections_max
        self._handshakes: dict[socket.socket, None] = {}
        """The oldest first."""
        self._stopping = asyncio.Event()

    async def run(self, sockets: Sequence[socket.socket]) -> None:
        """Accept connections until ``stop``. Then close the sockets and the unfinished handshakes."""
        loop, supervisor = asyncio.get_running_loop(), Supervisor()
        tasks: set[asyncio.Task[None]] = set()

        def accept(listening: socket.socket) -> None:
            try:
                connection, _ = listening.accept()
            except BlockingIOError, ConnectionError:
                return
            except OSError as error:  # No file descriptor is left, and the socket stays readable.
                log.warning("a connection could not be accepted", reason=error.strerror)
                loop.remove_reader(listening)
                loop.call_later(ACCEPT_BACKOFF_SECONDS, watch, listening)
                return
            self._admit(connection)
            task = supervisor.spawn(self._shake_hands(connection), "TLS handshake")
            tasks.add(task)
            task.add_done_callback(tasks.discard)

        def watch(listening: socket.socket) -> None:
            if not self._stopping.is_set():
                loop.add_reader(listening, accept, listening)

        try:
            for listening in sockets:
                listening.setblocking(False)
                listening.listen(BACKLOG)
                watch(listening)
            await self._stopping.wait()
        finally:
            self.stop()
            for listening in sockets:
                loop.remove_reader(listening)
                listening.close()
            while self._handshakes:
                self._end_oldest()
            await asyncio.gather(*tasks)

    def stop(self) -> None:
        self._stopping.set()

    def _admit(self, connection: socket.socket) -> None:
        room = min(HANDSHAKES_MAX, self._connections_max - len(self._established))
        while self._handshakes and len(self._handshakes) >= room:
            self._end_oldest()
        self._handshakes[connection] = None

    def _end_oldest(self) -> None:
        """Make the oldest handshake fail. Its transport then closes the socket."""
        connection = next(iter(self._handshakes))
        del self._handshakes[connection]
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    async def _shake_hands(self, connection: socket.socket) -> None:
        with suppress(OSError):  # On macOS, if the client has reset the connection.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        context = self._tls.server_context()
        context.set_alpn_protocols(["h2", "http/1.1"])
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                self._protocol, connection, ssl=context, ssl_handshake_timeout=HANDSHAKE_SECONDS
            )
        except OSError as error:
            log.debug("TLS handshake failed", reason=repr(error))
        finally:
            self._handshakes.pop(connection, None)


def connection_state(transport: asyncio.BaseTransport) -> dict[str, Any]:
    """Return the ``state`` of the requests of a connection."""
    session: SSLObject | None = transport.get_extra_info("ssl_object")
    return {CLIENT_CERTIFICATE: None if session is None else session.getpeercert(binary_form=True)}
