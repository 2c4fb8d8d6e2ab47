"""Responses that wait for records: they end when the client leaves, and when the server stops (``services.server``).

Server-sent events follow the HTML standard, section 9.2.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Any, Final

import msgspec
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from ottla.runtime.supervisor import Supervisor
from ottla.services.http_versions import ABORT

STALL_SECONDS: Final = 60.0
"""How long a stream waits for a client that does not read."""
RECONNECT: Final = b"retry: 1000\n\n"
"""Tells an ``EventSource`` how many milliseconds to wait before it reconnects."""
_HEADERS: Final = (
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),  # nginx would hold events back
)
_LINE_BREAKS_TO_SPACES: Final = bytes.maketrans(b"\r\n", b"  ")


@asynccontextmanager
async def while_connected(receive: Receive) -> AsyncIterator[None]:
    """Leave the block, without an error, when the client has left. The request's body is discarded."""

    async def watch(connected: asyncio.Timeout) -> None:
        while (await receive())["type"] != "http.disconnect":
            pass
        connected.reschedule(0)

    supervisor = Supervisor()
    try:
        async with asyncio.timeout(None) as connected:
            watcher = supervisor.spawn(watch(connected), "client of a request")
            try:
                yield
            finally:
                watcher.cancel()
    except TimeoutError:
        if not connected.expired():
            raise
    finally:
        await supervisor.stop()


async def write(scope: Scope, send: Send, data: bytes) -> None:
    """Send a part of a body, and wait until the connection takes more. Raises ``TimeoutError`` if the client stalls."""
    try:
        async with asyncio.timeout(STALL_SECONDS):
            await send({"type": "http.response.body", "body": data, "more_body": True})
            # uvicorn waits for room before it writes, not after.
            await send({"type": "http.response.body", "body": b"", "more_body": True})
    except TimeoutError, asyncio.CancelledError:
        # An orderly close would wait for this client to read what is buffered.
        if abort := scope.get("state", {}).get(ABORT):
            abort()
        raise
    # Sending to a client that reads fast, or has left, never waits.
    await asyncio.sleep(0)


def event(data: Any, *, name: str = "", event_id: str = "") -> bytes:
    """Return an event with JSON as its data. Without a ``name`` it is a ``message``."""
    # ``msgspec.Raw`` can have line breaks. In JSON those are only white space, and here they would end the data.
    line = msgspec.json.encode(data).translate(_LINE_BREAKS_TO_SPACES)
    fields = (f"event: {name}\n" if name else "") + (f"id: {event_id}\n" if event_id else "")
    return b"%bdata: %b\n\n" % (fields.encode(), line)


class EventStream(Response):
    """Sends chunks of whole events. The next chunk is made only when the client has taken the one before."""

    def __init__(self, first: bytes, rest: AsyncGenerator[bytes]) -> None:
        super().__init__()
        self._first = first
        self._rest = rest

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            async with aclosing(self._rest), while_connected(receive):
                await send({"type": "http.response.start", "status": 200, "headers": list(_HEADERS)})
                await write(scope, send, RECONNECT + self._first)
                while scope["method"] != "HEAD" and (chunk := await anext(self._rest, None)) is not None:
                    await write(scope, send, chunk)
        except TimeoutError:
            return
        await send({"type": "http.response.body", "body": b""})


def keeping_event_source(scope: Scope, send: Send) -> Send:
    """Return a ``send`` that gives a reconnecting ``EventSource`` a temporary error as the event ``unavailable``.

    After any status but 200, it would never connect again.
    """
    if scope.get("method") != "GET" or all(name != b"last-event-id" for name, _ in scope["headers"]):
        return send
    is_temporary = False

    async def converted(message: Message) -> None:
        nonlocal is_temporary
        if message["type"] == "http.response.start" and (message["status"] == 429 or message["status"] >= 500):
            is_temporary = True
            message = {**message, "status": 200, "headers": list(_HEADERS)}
        elif is_temporary and message.get("body"):
            message = {**message, "body": RECONNECT + event(msgspec.Raw(message["body"]), name="unavailable")}
        await send(message)

    return converted
