"""HTTP/2, by ALPN or by prior knowledge (RFC 9113, sections 3.2 and 3.3), as a protocol of uvicorn.

The ``h2`` library frames and validates; this module maps its streams to ASGI. Flow control is end to end: a request's
window reopens only when the application has read the data, and ``send`` returns only when the client's window took it.
See docs/design/services.md#http.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final, cast
from urllib.parse import unquote

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError, StreamClosedError
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Scope
from uvicorn.config import Config
from uvicorn.server import ServerState

from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

log = get_logger(__name__)

OVERLOADED: Final = PlainTextResponse("Service Unavailable", 503)
"""The response beyond the limit on concurrent connections and requests, as in uvicorn's HTTP/1.1."""


class _DrainingH2Connection(H2Connection):
    """Stays open after a GOAWAY without an error, which only announces the client's last request (RFC 9113, 6.8).

    ``h2`` would drop the queued frames and refuse to send more, which cuts the responses in flight.
    """

    def _receive_goaway_frame(self, frame: Any) -> tuple[list[Any], list[events.Event]]:
        if frame.error_code != ErrorCodes.NO_ERROR:
            return super()._receive_goaway_frame(frame)
        event = events.ConnectionTerminated()
        event.error_code = ErrorCodes.NO_ERROR
        return [], [event]


class Http2Connection(asyncio.Protocol):
    """One connection. Each of its requests is a task of the server."""

    transport: asyncio.Transport

    def __init__(self, config: Config, server_state: ServerState, app_state: dict[str, Any]) -> None:
        self._app_state = app_state
        self.h2 = _DrainingH2Connection(H2Configuration(client_side=False))
        self.writable = True
        self._config = config
        self._state = server_state
        self._connections = cast("set[object]", server_state.connections)
        self._streams: dict[int, _Stream] = {}
        self.timeout_keep_alive_task: asyncio.TimerHandle | None = None
        """Set while the connection is idle. It has this name in uvicorn's HTTP/1.1 too."""
        self._supervisor = Supervisor()
        self._stopping = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._connections.add(self)
        self.h2.initiate_connection()
        # With room for the windows of all streams, one that is not read cannot block the others.
        settings = self.h2.local_settings
        self.h2.increment_flow_control_window(2 * settings.max_concurrent_streams * settings.initial_window_size)

    def connection_lost(self, exc: Exception | None) -> None:
        self._connections.discard(self)
        self._close()

    def data_received(self, data: bytes) -> None:
        try:
            received = self.h2.receive_data(data)
        except ProtocolError as error:
            log.debug("invalid HTTP/2", reason=str(error))
            self._close()
            return
        for event in received:
            self._handle(event)
        self.flush()
        self._restart_idle_timer()

    def pause_writing(self) -> None:
        # Frames such as PING are answered without a window, so reading has to wait too.
        self.writable = False
        self.transport.pause_reading()

    def resume_writing(self) -> None:
        self.writable = True
        self.transport.resume_reading()
        self._wake_senders()

    def shutdown(self) -> None:
        """Refuse new requests, and close after the last response. Also called by uvicorn."""
        self._stopping = True
        self._restart_idle_timer()

    def flush(self) -> None:
        """Write the frames that are queued."""
        if (data := self.h2.data_to_send()) and not self.transport.is_closing():
            self.transport.write(data)

    def _handle(self, event: events.Event) -> None:
        match event:
            case events.RequestReceived() if self._stopping:
                self._reset(event.stream_id, ErrorCodes.REFUSED_STREAM)
            case events.RequestReceived():
                self._begin(event.stream_id, self._scope(event.headers))
            case events.DataReceived() if event.stream_id in self._streams:
                self._streams[event.stream_id].feed(event.data, event.flow_controlled_length)
            case events.DataReceived():
                # The rest of a body that was answered early. After a reset, clients would not read the answer.
                self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            case events.StreamEnded() if event.stream_id in self._streams:
                self._streams[event.stream_id].feed(b"", 0, last=True)
            case events.StreamReset() if event.stream_id in self._streams:
                self._streams[event.stream_id].close()
            case events.WindowUpdated() | events.RemoteSettingsChanged():
                self._wake_senders()
            case events.ConnectionTerminated(error_code=ErrorCodes.NO_ERROR):
                self.shutdown()
            case events.ConnectionTerminated():
                self._close()
            case _:
                pass

    def _scope(self, fields: Iterable[tuple[bytes, bytes]]) -> Scope:
        pseudo = {name: value for name, value in fields if name.startswith(b":")}
        headers = [(name, value) for name, value in fields if not name.startswith(b":")]
        if b":authority" in pseudo:
            headers.insert(0, (b"host", pseudo[b":authority"]))
        path, _, query = pseudo.get(b":path", b"").partition(b"?")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": "2",
            "server": self.transport.get_extra_info("sockname")[:2],
            "client": (self.transport.get_extra_info("peername") or ())[:2] or None,
            "scheme": "https" if self.transport.get_extra_info("sslcontext") else "http",
            "method": pseudo[b":method"].decode("latin-1"),
            "root_path": "",
            "path": unquote(path),
            "raw_path": path,
            "query_string": query,
            "headers": headers,
            "state": dict(self._app_state),
        }

    def _begin(self, stream_id: int, scope: Scope) -> None:
        limit = self._config.limit_concurrency
        overloaded = limit is not None and max(len(self._connections), len(self._state.tasks)) >= limit
        self._streams[stream_id] = _Stream(self, stream_id, has_body=scope["method"] != "HEAD")
        app = OVERLOADED if overloaded else self._config.loaded_app
        task = self._supervisor.spawn(self._serve(app, scope, stream_id), "HTTP/2 request")
        self._state.tasks.add(task)
        task.add_done_callback(self._state.tasks.discard)

    async def _serve(self, app: ASGIApp, scope: Scope, stream_id: int) -> None:
        stream = self._streams[stream_id]
        try:
            await app(scope, stream.receive, stream.send)
        except Exception as error:
            log.error("request failed", method=scope["method"], path=scope["path"], exc_info=error)
        finally:
            if not stream.closed:
                self._reset(stream_id, ErrorCodes.INTERNAL_ERROR)
                stream.close()
            del self._streams[stream_id]
            self.flush()
            self._restart_idle_timer()

    def _reset(self, stream_id: int, code: ErrorCodes) -> None:
        with suppress(ProtocolError):  # A later frame of the same read has closed the stream or the connection.
            self.h2.reset_stream(stream_id, code)

    def _wake_senders(self) -> None:
        for stream in self._streams.values():
            stream.may_send.set()

    def _restart_idle_timer(self) -> None:
        if self.timeout_keep_alive_task is not None:
            self.timeout_keep_alive_task.cancel()
            self.timeout_keep_alive_task = None
        if not self._streams and not self.transport.is_closing():
            seconds = 0 if self._stopping else self._config.timeout_keep_alive
            self.timeout_keep_alive_task = asyncio.get_running_loop().call_later(seconds, self._say_goodbye)

    def _say_goodbye(self) -> None:
        self.h2.close_connection()
        self._close()

    def _close(self) -> None:
        self.flush()
        self.transport.close()
        self._restart_idle_timer()
        for stream in self._streams.values():
            stream.close()


class _Stream:
    """The ``receive`` and ``send`` of one request. It is closed when it was answered, or the client has left."""

    def __init__(self, connection: Http2Connection, stream_id: int, *, has_body: bool) -> None:
        self.closed = False
        self.may_send = asyncio.Event()
        self._connection = connection
        self._h2 = connection.h2
        self._id = stream_id
        self._has_body = has_body
        self._started = False
        self._body = bytearray()
        self._window_bytes = 0
        """What the unread body took of the window, with padding."""
        self._more_body = True
        self._readable = asyncio.Event()

    def feed(self, data: bytes, window_bytes: int, *, last: bool = False) -> None:
        self._body += data
        self._window_bytes += window_bytes
        self._more_body = not last
        self._readable.set()
        if self.closed:
            self._take_body()

    def close(self) -> None:
        self.closed = True
        self._take_body()
        self._readable.set()
        self.may_send.set()

    async def receive(self) -> Message:
        await self._readable.wait()
        if self.closed:
            return {"type": "http.disconnect"}
        self._readable.clear()
        body = self._take_body()
        self._connection.flush()
        return {"type": "http.request", "body": body, "more_body": self._more_body}

    async def send(self, message: Message) -> None:
        if self.closed:
            return
        if self._started != (message["type"] == "http.response.body"):
            raise RuntimeError(f"unexpected ASGI message {message['type']!r}")
        try:
            if not self._started:
                self._started = True
                self._h2.send_headers(self._id, [(b":status", b"%d" % message["status"]), *message.get("headers", ())])
            else:
                body = message.get("body", b"") if self._has_body else b""
                await self._send_data(body, last=not message.get("more_body", False))
        except StreamClosedError:
            self.close()
        self._connection.flush()

    async def _send_data(self, data: bytes, *, last: bool) -> None:
        position = 0
        while position < len(data) and not self.closed:
            size = min(self._h2.local_flow_control_window(self._id), self._h2.max_outbound_frame_size)
            if size > 0 and self._connection.writable:
                self._h2.send_data(self._id, data[position : position + size])
                self._connection.flush()
                position += size
            else:
                self.may_send.clear()
                await self.may_send.wait()
        if last and not self.closed:
            self._h2.end_stream(self._id)
            self.close()

    def _take_body(self) -> bytes:
        body, window_bytes = bytes(self._body), self._window_bytes
        self._body, self._window_bytes = bytearray(), 0
        if window_bytes:
            self._h2.acknowledge_received_data(window_bytes, self._id)
        return body
