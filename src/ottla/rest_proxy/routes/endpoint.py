"""A row of the route table, and what its handler gets. The OpenAPI description is made of the same rows."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final
from urllib.parse import parse_qsl

import msgspec
from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.model.topic_names import topic_name_problem
from ottla.rest_proxy.base_url import base_url
from ottla.rest_proxy.buffer import Lease, RequestBuffer
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.errors import Code, http_errors
from ottla.rest_proxy.media_types import V2_TYPES, media_type_of, negotiate
from ottla.rest_proxy.settings import RestSettings
from ottla.services.http import HttpError, json_response, path_value
from ottla.services.security.callers import Caller
from ottla.services.security.routes import HttpRoute, authenticated, caller_of

BODY_SECONDS: Final = 60.0
"""How long a client may take to send a body."""
PARAMETERS_BYTES_MAX: Final = 1024 * 1024
"""Of a body without records, all of which is decoded into objects."""


class NoParameters(Struct, frozen=True, forbid_unknown_fields=True):
    """The query of a route that has none."""


class Proxy(Struct, frozen=True, kw_only=True):
    """What all requests of one proxy share."""

    settings: RestSettings
    buffer: RequestBuffer
    clients_for: Callable[[Caller], Awaitable[Clients]]


class Call(Struct, frozen=True, kw_only=True):
    """One request. ``clients`` are the caller's own; they stay open and ``lease`` is held until the handler returns."""

    request: Request
    caller: Caller
    clients: Clients
    lease: Lease
    proxy: Proxy

    @property
    def content_type(self) -> str:
        return media_type_of(self.request.headers.get("content-type", ""))

    @property
    def accept(self) -> str:
        return ",".join(self.request.headers.getlist("accept"))

    @property
    def base_url(self) -> str:
        """The address at which the caller has reached the proxy, without a trailing slash."""
        url = self.request.url
        return base_url(url.scheme, url.netloc, self.request.headers)

    @property
    def topic(self) -> str:
        """The topic in the path. An invalid name could fail a metadata request that other requests share."""
        name = self.path("topic")
        if problem := topic_name_problem(name):
            raise Code.BAD_KAFKA_REQUEST.error(problem)
        return name

    def path(self, name: str) -> str:
        """Return one part of the path, decoded."""
        return path_value(self.request, name)

    def number(self, name: str) -> int:
        """Return a part of the path that the route declares as ``{name:int}``."""
        number: int = self.request.path_params[name]
        return number

    def query[T](self, kind: type[T]) -> T:
        """Return the query parameters as a struct. Raises ``HttpError`` 400."""
        parameters: dict[str, str] = {}
        for name, value in self.request.query_params.multi_items():
            if name in parameters:
                raise HttpError(400, f"invalid query parameter: {name} is given twice")
            parameters[name] = value
        try:
            return msgspec.convert(parameters, kind, strict=False)
        except msgspec.ValidationError as error:
            raise HttpError(400, f"invalid query parameter: {error}") from None

    def query_bytes(self, name: str) -> bytes:
        """Return a query parameter that is present, and need not be UTF-8."""
        text = self.request.scope["query_string"].decode("latin-1")
        parameters: dict[str, str] = dict(parse_qsl(text, keep_blank_values=True, encoding="latin-1"))
        return parameters[name].encode("latin-1")

    async def body[T](self, kind: type[T]) -> T:
        """Return a JSON body without records as a struct; an empty one is ``{}``. Raises ``HttpError``."""
        content = await self.content()
        if len(content) > PARAMETERS_BYTES_MAX:
            raise HttpError(413, f"the body is larger than {PARAMETERS_BYTES_MAX} bytes")
        return decode(content or b"{}", kind)

    async def content(self) -> bytes:
        """Read the body, once. Raises ``HttpError``."""
        self.lease.check(int(self.request.headers.get("content-length", 0)))
        chunks = []
        try:
            async with asyncio.timeout(BODY_SECONDS):
                async for chunk in self.request.stream():
                    self.lease.take(len(chunk))
                    chunks.append(chunk)
        except TimeoutError:
            raise HttpError(408, f"the body did not arrive within {BODY_SECONDS:g} s") from None
        return b"".join(chunks)


class Endpoint(Struct, frozen=True):
    """One method of one path. The handler returns a ``Response``, a value to send as JSON, or None for no body.

    Every user may call it: the handler works with that user's clients, so Kafka decides.
    """

    method: str
    path: str
    handler: Callable[[Call], Awaitable[Any]]
    summary: str
    response: Any = None
    """The type of the response's body for the description, or a dictionary of them by media type; None without one."""
    body: Any = None
    """The type of the request's body, or a dictionary of them by media type."""
    query: type[Struct] | None = None
    """Its fields are the query parameters."""
    headers: Mapping[str, str] = {}
    """The description of each request header."""
    produces: tuple[str, ...] = V2_TYPES
    """The media types of the response. Unless ``negotiates`` is false, ``Accept`` must allow one of them."""
    negotiates: bool = True
    status: int = 200
    """Of a success. Without a body, 200 is 204."""
    is_change: bool = True
    """False for a method other than GET that the audit log leaves out, as it does Kafka's Produce and OffsetCommit."""

    @property
    def success(self) -> int:
        """The status of a response without a body."""
        return 204 if self.status == 200 else self.status

    def route(self, proxy: Proxy) -> HttpRoute:
        async def respond(request: Request) -> Response:
            caller = caller_of(request)
            media_type = self.produces[0]
            if self.negotiates and self.response is not None:
                media_type = negotiate(",".join(request.headers.getlist("accept")), self.produces)
            with http_errors():
                clients = await proxy.clients_for(caller)
                with clients.in_use(), proxy.buffer.lease(caller.user_key) as lease:
                    call = Call(request=request, caller=caller, clients=clients, lease=lease, proxy=proxy)
                    if self.query is None and self.method != "GET":
                        call.query(NoParameters)  # Ignoring one, such as validate_only, would do what was not meant.
                    result = await self.handler(call)
            if result is None:
                return Response(status_code=self.success)
            if isinstance(result, Response):
                return result
            return json_response(result, status=self.status, media_type=media_type)

        return HttpRoute(self.method, self.path, authenticated, respond, is_change=self.is_change)


def decode[T](content: bytes, kind: type[T]) -> T:
    """Return JSON as a struct. Raises ``HttpError`` 400 if it is malformed, and 422 if it has another shape."""
    try:
        return msgspec.json.decode(content, type=kind)
    except msgspec.ValidationError as error:
        raise HttpError(422, f"invalid request body: {error}") from None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise HttpError(400, f"invalid request body: {error}") from None
