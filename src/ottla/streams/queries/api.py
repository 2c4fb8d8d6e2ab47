"""The HTTP API of an instance: queries, tasks, topology, metrics, probes. Errors are ``{"error_code", "message"}``."""

from collections.abc import Awaitable, Callable, Collection
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final, Protocol, cast
from urllib.parse import parse_qsl, unquote_to_bytes

import msgspec
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.types import ASGIApp

from ottla.runtime.metrics import CONTENT_TYPE
from ottla.services.http import HttpError, HttpLimits, application, json_response, path_value
from ottla.services.security.routes import HttpRoute, Rule, authenticated, caller_of, monitor, public
from ottla.streams.errors import QueryError, StoreUnavailableError, UnknownStoreError
from ottla.streams.queries.json_forms import json_reader, parse_key
from ottla.streams.queries.metrics import instance_metrics
from ottla.streams.queries.permissions import may_query, require_store
from ottla.streams.queries.reading import kind_of
from ottla.streams.queries.router import FORWARD_PATH, MSGPACK, Router
from ottla.streams.queries.scans import Forwarded
from ottla.streams.queries.status import Status
from ottla.streams.queries.views import (
    KeyRange,
    Page,
    ScanOptions,
    key_range,
    key_serde,
    prefix_range,
    read_page,
    scan_of,
    value_reader,
)
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import SegmentedSpec

if TYPE_CHECKING:
    from ottla.services.security.authenticator import Authenticator

LIMITS: Final = HttpLimits(stop_seconds=2)
RETRY_AFTER_SECONDS: Final = 1
NOT_RUNNING: Final = "the application is not running"

_OPTIONS: Final[dict[str, Any]] = {
    "stale": bool,
    "as_of": int | datetime,
    "time_from": int | datetime,
    "time_to": int | datetime,
    "reverse": bool,
    "limit": int,
    "after": str,
}
_KEY_BOUNDS: Final = ("from", "to", "prefix")


class Served(Protocol):
    """The part of an instance that the API serves."""

    @property
    def router(self) -> Router: ...

    @property
    def is_alive(self) -> bool: ...

    @property
    def not_ready(self) -> str | None: ...

    async def status(self) -> Status: ...


Handler = Callable[[Served, Request], Awaitable[Response]]


def query_api(current: Callable[[], Served | None], authenticator: "Authenticator | None" = None) -> ASGIApp:
    """Return the ASGI application for the instance that ``current`` returns at the time of each request."""

    def route(path: str, rule: Rule, handle: Handler, method: str = "GET") -> HttpRoute:
        async def endpoint(request: Request) -> Response:
            instance = current()
            if instance is None or not instance.is_alive:
                raise HttpError(503, NOT_RUNNING)
            try:
                return await handle(instance, request)
            except UnknownStoreError as error:
                return write_error(404, 40401, str(error))
            except QueryError as error:
                return write_error(400, None, str(error))
            except StoreUnavailableError as error:
                return write_error(503, None, str(error))

        return HttpRoute(method, path, rule, endpoint, is_change=False)

    routes = [
        route("/stores", authenticated, _stores),
        route("/stores/{store}", authenticated, _store),
        route("/stores/{store}/entries", authenticated, _entries),
        route("/stores/{store}/keys", authenticated, _key),
        route("/stores/{store}/keys/{key:path}", authenticated, _key),
        route("/tasks", monitor, _tasks),
        route("/topology", monitor, _topology),
        route("/metrics", monitor, _metrics),
        route("/livez", public, _live),
        route(FORWARD_PATH, authenticated, _forwarded, "POST"),
    ]
    return application(
        routes,
        write_error,
        limits=LIMITS,
        not_ready=lambda: NOT_RUNNING if (instance := current()) is None else instance.not_ready,
        authenticator=authenticator,
    )


def write_error(status: int, code: int | None, message: str) -> Response:
    response = json_response({"error_code": code or status, "message": message}, status=status)
    if status == 503:
        response.headers["Retry-After"] = str(RETRY_AFTER_SECONDS)
    return response


async def _stores(instance: Served, request: Request) -> Response:
    router, caller = instance.router, caller_of(request)
    names = [name for name in sorted(router.specs) if await may_query(caller, router.topology, name)]
    return json_response([_describe(router.specs[name]) for name in names])


async def _store(instance: Served, request: Request) -> Response:
    spec = await _permitted_spec(instance, request)
    partitions = [
        {
            "partition": partition,
            "active": hosts.active and hosts.active.address,
            "standbys": [host.address for host in hosts.standbys],
        }
        for partition, hosts in enumerate(instance.router.partitions.hosts(spec.name))
    ]
    return json_response(_describe(spec) | {"partitions": partitions})


async def _entries(instance: Served, request: Request) -> Response:
    router = instance.router
    spec, parameters = await _permitted_spec(instance, request), _parameters(request, [*_KEY_BOUNDS, *_OPTIONS])
    start, end, prefix = (parameters.pop(name, None) for name in _KEY_BOUNDS)
    if prefix is not None and (start, end) != (None, None):
        raise QueryError("prefix cannot be combined with from or to")

    def respond() -> Response:
        bounds = (None if text is None else parse_key(key_serde(spec), text) for text in (start, end))
        keys = key_range(*bounds) if prefix is None else prefix_range(prefix)
        return json_response(_page(router, spec, keys, parameters))

    return await router.in_thread(respond)


async def _key(instance: Served, request: Request) -> Response:
    router = instance.router
    spec, text = await _permitted_spec(instance, request), _key_text(request)
    is_windowed = isinstance(spec, SegmentedSpec)
    parameters = _parameters(request, _OPTIONS if is_windowed else ("stale", "as_of"))

    def respond() -> Response:
        key = parse_key(key_serde(spec), text)
        page = _page(router, spec, key_range(key, key), parameters)
        if is_windowed or page.entries:
            return json_response(page if is_windowed else page.entries[0])
        source = "a stale replica of the store" if page.stale else "the store"
        return write_error(404, 40402, f"{source} {spec.name!r} has no key {text.decode(errors='backslashreplace')!r}")

    return await router.in_thread(respond)


async def _tasks(instance: Served, _: Request) -> Response:
    return json_response(await instance.status())


async def _metrics(instance: Served, _: Request) -> Response:
    return Response(instance_metrics(instance.router.topology.name, await instance.status()), media_type=CONTENT_TYPE)


async def _topology(instance: Served, _: Request) -> Response:
    return PlainTextResponse(instance.router.topology.describe() + "\n")


async def _live(_instance: Served, _: Request) -> Response:
    return json_response({"status": "alive"})


async def _forwarded(instance: Served, request: Request) -> Response:
    try:
        forwarded = msgspec.msgpack.decode(await request.body(), type=Forwarded)
    except ValueError as error:
        raise QueryError(f"invalid request body: {error}") from None
    await _authorize(instance, request, forwarded.scan.store)
    return Response(await instance.router.answer(forwarded), media_type=MSGPACK)


async def _permitted_spec(instance: Served, request: Request) -> StoreSpec:
    store = path_value(request, "store")
    await _authorize(instance, request, store)
    return instance.router.spec(store)


async def _authorize(instance: Served, request: Request, store: str) -> None:
    """Raise ``HttpError`` 403, or ``UnknownStoreError`` without the names of the other stores."""
    caller = caller_of(request)
    if caller.is_restricted:
        if store not in instance.router.specs:
            raise UnknownStoreError(f"the application has no queryable store {store!r}")
        await require_store(caller, instance.router.topology, store)


def _describe(spec: StoreSpec) -> dict[str, Any]:
    return {"name": spec.name, "kind": kind_of(spec), "key": key_serde(spec).name, "value": spec.value.name}


def _key_text(request: Request) -> bytes:
    """Return the key in the path. Routes ignore trailing slashes, but here they are part of the key."""
    sent = (request.scope.get("raw_path") or b"").partition(b"?")[0]
    slashes = sent[len(sent.rstrip(b"/")) :]
    if "key" in request.path_params:
        return unquote_to_bytes(request.path_params["key"]) + slashes
    if not slashes:
        raise QueryError("the path has no key: use /keys/KEY, or /entries for all keys")
    return slashes[1:]


def _parameters(request: Request, allowed: Collection[str]) -> dict[str, bytes]:
    """Return the query parameters as bytes, because keys need not be text. Raises ``QueryError``."""
    parameters: dict[str, bytes] = {}
    query = request.scope["query_string"].decode("latin-1")
    for name, value in parse_qsl(query, keep_blank_values=True, encoding="latin-1"):
        if name not in allowed:
            raise QueryError(f"the parameter {name!r} is not supported here; use {', '.join(allowed)}")
        if name in parameters:
            raise QueryError(f"the parameter {name!r} is given twice")
        parameters[name] = value.encode("latin-1")
    return parameters


def _page(router: Router, spec: StoreSpec, keys: KeyRange, parameters: dict[str, bytes]) -> Page[Any, Any]:
    options = {name: _option(name, text.decode("latin-1")) for name, text in parameters.items()}
    stale = options.pop("stale", False)
    scan = scan_of(spec, keys, cast("ScanOptions", options), stale=stale)
    return read_page(router, scan, json_reader(key_serde(spec).deserialize), json_reader(value_reader(spec)))


def _option(name: str, text: str) -> Any:
    kind = _OPTIONS[name]
    try:
        if kind in (bool, int, str):
            return msgspec.convert(text, kind, strict=False)
        return int(text) if text.removeprefix("-").isdecimal() else datetime.fromisoformat(text)
    except ValueError:
        expected = {bool: "true or false", int: "an integer"}.get(kind, "milliseconds, or a time in ISO 8601")
        raise QueryError(f"{name} must be {expected}, not {text!r}") from None
