"""``GET /metrics`` at ``ottla.metrics.listener``, on the node's event loop.

It serves one request per connection and reads no body. An HTTP framework would add a third to the node's memory.
"""

import asyncio
import socket
from binascii import b2a_base64
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from ottla.broker.metrics.sources import MetricSources
from ottla.broker.server.listeners import AddressError
from ottla.config.addresses import authority, metrics_url
from ottla.config.key import ConfigError
from ottla.model.hosts import is_loopback
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

if TYPE_CHECKING:
    from ottla.broker.metrics.node_metrics import NodeMetrics
    from ottla.config.broker import BrokerConfig
    from ottla.runtime.tls.server import ServerTls

log = get_logger(__name__)

CONNECTIONS_MAX: Final = 16
HEAD_BYTES_MAX: Final = 16 * 1024
REQUEST_SECONDS: Final = 10.0
"""From accepting a connection to the end of its response: Prometheus' default scrape timeout."""
ACCEPT_BACKOFF_SECONDS: Final = 0.2


class MetricsEndpoint:
    """The metrics listener of one node. Without an address it does nothing."""

    def __init__(self, config: "BrokerConfig") -> None:
        """Raises ``ConfigError``."""
        self.urls: tuple[str, ...] = ()
        """The URL of the metrics, once the address is bound."""
        self._address = config.metrics_listener
        self._user_info = config.metrics_access.user_info
        self._tls = _server_tls(config.properties) if config.metrics_access.tls else None
        self._is_secured = config.is_secured
        self._socket: socket.socket | None = None
        self._metrics: NodeMetrics | None = None
        self._sources: MetricSources

    def bind(self) -> None:
        """Listen on the address. Raises ``AddressError``."""
        if self._address is None:
            return
        host, port = self._address
        try:
            self._socket = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        except OSError as error:
            raise MetricsAddressError(error.errno, f"{authority(host, port)}: {error.strerror or error}") from error
        self._socket.setblocking(False)
        host, port = self._socket.getsockname()[:2]
        self.urls = (metrics_url(host, port, "http" if self._tls is None else "https"),)
        if self._is_secured and self._user_info is None and not is_loopback(host):
            log.warning("metrics reveal topic names without a login", fix="set ottla.metrics.basic.auth.user.info")

    def start(self, supervisor: Supervisor, sources: MetricSources) -> None:
        self._sources = sources
        if self._socket is not None:
            supervisor.spawn(self._accept(self._socket), "metrics")

    def close(self) -> None:
        """Release the address, after the supervisor has stopped."""
        if self._socket is not None:
            self._socket.close()

    async def _accept(self, listening: socket.socket) -> None:
        loop, local_only = asyncio.get_running_loop(), is_loopback(listening.getsockname()[0])
        connections: dict[asyncio.Task[None], socket.socket] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                try:
                    connection, _ = await loop.sock_accept(listening)
                except OSError as error:
                    log.warning("metrics connection not accepted", error=error)
                    await asyncio.sleep(ACCEPT_BACKOFF_SECONDS)
                    continue
                if len(connections) >= CONNECTIONS_MAX:
                    connection.close()
                    continue
                task = group.create_task(self._serve(connection, local_only=local_only), name="scrape")
                connections[task] = connection
                task.add_done_callback(lambda done: connections.pop(done).close())

    async def _serve(self, connection: socket.socket, *, local_only: bool) -> None:
        loop, reader = asyncio.get_running_loop(), asyncio.StreamReader(HEAD_BYTES_MAX)
        protocol, context = (
            asyncio.StreamReaderProtocol(reader),
            None if self._tls is None else self._tls.server_context(),
        )
        try:
            async with asyncio.timeout(REQUEST_SECONDS):
                transport, _ = await loop.connect_accepted_socket(lambda: protocol, connection, ssl=context)
                try:
                    head = b""
                    while b"\r\n\r\n" not in head and len(head) < HEAD_BYTES_MAX:
                        if not (received := await reader.read(HEAD_BYTES_MAX)):
                            return
                        head += received
                    writer = asyncio.StreamWriter(transport, protocol, reader, loop)
                    writer.write(await self._respond(head.decode("latin-1"), local_only=local_only))
                    writer.close()
                    await writer.wait_closed()
                finally:
                    transport.abort()
        except OSError as error:
            log.debug("scrape aborted", error=error)

    async def _respond(self, head: str, *, local_only: bool) -> bytes:
        if (refusal := refusal_of(head, local_only=local_only)) is not None:
            return _response(*refusal)
        if self._user_info is not None and not has_credentials(head, self._user_info):
            return _response("401 Unauthorized", "send ottla.metrics.basic.auth.user.info by basic authentication\n")
        from ottla.broker.metrics.node_metrics import NodeMetrics  # noqa: PLC0415 - most nodes are never scraped
        from ottla.runtime.metrics import CONTENT_TYPE  # noqa: PLC0415

        self._metrics = self._metrics or NodeMetrics(self._sources)
        try:
            return _response("200 OK", await self._metrics.scrape(), CONTENT_TYPE)
        except Exception as error:  # A scrape changes no state, so its failure need not stop the node.
            log.error("scrape failed", exc_info=error)
            return _response("500 Internal Server Error", f"{type(error).__name__}: {error}\n")


class MetricsAddressError(AddressError):
    """A node cannot bind ``ottla.metrics.listener``."""


def refusal_of(head: str, *, local_only: bool) -> tuple[str, str] | None:
    """Return the status and the reason with which to refuse a request, or None if it is a scrape."""
    head, complete, _ = head.partition("\r\n\r\n")
    request_line, *headers = head.split("\r\n")
    if not complete or request_line.count(" ") != 2:
        return "400 Bad Request", f"expected an HTTP request of at most {HEAD_BYTES_MAX} bytes\n"
    method, target, _ = request_line.split(" ")
    named = next((header[5:].strip() for header in headers if header.lower().startswith("host:")), "localhost")
    host = named[1:].partition("]")[0] if named.startswith("[") else named.partition(":")[0]
    if local_only and not is_loopback(host):  # DNS rebinding, as in ``services.guard``
        return "403 Forbidden", "this listener is on a loopback address: use localhost or 127.0.0.1\n"
    if (method, target.partition("?")[0]) != ("GET", "/metrics"):
        return "404 Not Found", "this listener serves only GET /metrics\n"
    return None


def has_credentials(head: str, user_info: str) -> bool:
    """Return True if a request has ``USER:PASSWORD`` by basic authentication."""
    from hmac import compare_digest  # noqa: PLC0415 - loads OpenSSL

    lines = (line.partition(":") for line in head.partition("\r\n\r\n")[0].split("\r\n")[1:])
    scheme, _, given = next(
        (value.strip() for name, _, value in lines if name.lower() == "authorization"), ""
    ).partition(" ")
    expected = b2a_base64(user_info.encode(), newline=False)
    return scheme.lower() == "basic" and compare_digest(given.encode("latin-1"), expected)


def _server_tls(properties: Mapping[str, str]) -> "ServerTls":
    from ottla.runtime.tls.server import ServerTls  # noqa: PLC0415 - only for https
    from ottla.security.tls.settings import ServerTlsSettings  # noqa: PLC0415
    from ottla.settings.errors import SettingError  # noqa: PLC0415

    try:
        settings = ServerTlsSettings.read(lambda key: None if key == "ssl.client.auth" else properties.get(key))
        if settings.keystore is None:
            raise SettingError("ssl.keystore.location", "ottla.metrics.tls.enable needs a certificate")
        tls = ServerTls(settings)
    except SettingError as error:
        raise ConfigError(error.key, f"{error.key}: {error.reason}") from None
    for warning in tls.warnings():
        log.warning("security setting", reason=f"metrics listener: {warning}")
    return tls


def _response(status: str, text: str, content_type: str = "text/plain; charset=utf-8") -> bytes:
    body = text.encode(errors="replace")
    head = f"HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
    if status.startswith("401"):
        head += 'WWW-Authenticate: Basic realm="Ottla"\r\n'
    return f"{head}Connection: close\r\n\r\n".encode() + body
