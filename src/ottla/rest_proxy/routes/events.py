"""``GET /topics/{topic}/events``: a topic as server-sent events."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from typing import Final

from msgspec import Struct, field

from ottla.client import UnknownTopicError
from ottla.rest_proxy.displayed import DisplayedRecord, Encoding
from ottla.rest_proxy.events.cursor import Cursor
from ottla.rest_proxy.events.topic_stream import Start, TopicStream
from ottla.rest_proxy.places import Places
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.security.acls.model import Operation
from ottla.services.http import HttpError
from ottla.services.security.callers import topic
from ottla.services.streaming import EventStream

LAST_EVENT_ID: Final = "Last-Event-ID"


class EventsQuery(Struct, frozen=True, forbid_unknown_fields=True):
    """``from`` is ``latest``, ``earliest``, or the id of the last event that the client has."""

    start: str = field(default="latest", name="from")
    encoding: Encoding = "detected"


def events_endpoint(places: Places) -> Endpoint:
    """Return the route. Each of its streams takes one of the ``places``."""
    return Endpoint(
        "GET",
        "/topics/{topic}/events",
        partial(_events, places),
        "Follow a topic as server-sent events",
        DisplayedRecord,
        query=EventsQuery,
        headers={LAST_EVENT_ID: "The id of the last event that the client has. It outranks `from`."},
        produces=("text/event-stream",),
    )


async def _events(places: Places, call: Call) -> EventStream:
    name, query = call.topic, call.query(EventsQuery)
    last_id = call.request.headers.get(LAST_EVENT_ID)
    start = _start(last_id or query.start)
    # The route repeats this check and the login for as long as the stream runs.
    await call.caller.require(Operation.READ, topic(name))
    chunks = _in_place(places, call.caller.user_key, TopicStream(call.clients, name, query.encoding).chunks(start))
    try:
        return EventStream(await anext(chunks), chunks)
    except UnknownTopicError:
        if not last_id:
            raise
        raise HttpError(503, f"topic {name!r} does not exist; the stream resumes if it is created again") from None


def _start(text: str) -> Start:
    if text == "latest":
        return "latest"
    if text == "earliest":
        return "earliest"
    try:
        return Cursor.parse(text)
    except ValueError as error:
        raise HttpError(400, f"a stream starts at latest, at earliest, or after an event: {error}") from None


async def _in_place(places: Places, user: str | None, chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    places.take(user)
    try:
        async with aclosing(chunks):
            async for chunk in chunks:
                yield chunk
    finally:
        places.release(user)
