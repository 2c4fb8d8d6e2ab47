"""What all resources of the v3 API share: a ``kind``, their own URL and name, and links to related resources."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final
from urllib.parse import quote

from msgspec import Struct, field

from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.services.http import JSON, HttpError

CLUSTER: Final = "/v3/clusters/{cluster_id}"


class Link(Struct, frozen=True):
    """The URL of a related resource."""

    related: str


class Identity(Struct, frozen=True, omit_defaults=True):
    """The URL of a resource, and its Confluent Resource Name."""

    url: str = field(name="self")
    resource_name: str | None = None


class Page(Struct, frozen=True):
    """The URL of a list. There is never a next page."""

    url: str = field(name="self")
    next: str | None = None


class Resource(Struct, frozen=True, kw_only=True, tag_field="kind"):
    """The fields of every resource."""

    metadata: Identity
    cluster_id: str


class Resources[ResourceT: Resource](Struct, frozen=True):
    """A list of resources."""

    kind: str
    metadata: Page
    data: list[ResourceT]


class Place(Struct, frozen=True):
    """Where a resource is: ``.../clusters/ID/topics/orders``, with the name ``crn:///kafka=ID/topic=orders``."""

    cluster_id: str
    url: str
    name: str

    @property
    def identity(self) -> Identity:
        return Identity(self.url, self.name)

    def child(self, collection: str, member: object) -> "Place":
        """Return the place of one member of a collection, such as ``topics``."""
        segment = quote(str(member), safe="")
        name = f"{self.name}/{collection.removesuffix('s')}={segment}"
        return Place(self.cluster_id, f"{self.url}/{collection}/{segment}", name)

    def link(self, path: str = "") -> Link:
        return Link(f"{self.url}/{path}" if path else self.url)


def cluster_place(call: Call, cluster_id: str) -> Place:
    return Place(cluster_id, f"{call.base_url}/v3/clusters/{cluster_id}", f"crn:///kafka={cluster_id}")


async def cluster_of(call: Call) -> Place:
    """Return the cluster that the path names. Raises ``HttpError`` 404 for any other than the proxy's."""
    cluster_id = await call.clients.cluster_id()
    if call.path("cluster_id") != cluster_id:
        raise HttpError(404, f"cluster {call.path('cluster_id')!r} does not exist; this proxy serves {cluster_id!r}")
    return cluster_place(call, cluster_id)


def listing[ResourceT: Resource](
    call: Call, kind: type[ResourceT], members: Iterable[ResourceT]
) -> Resources[ResourceT]:
    path, query = call.request.scope["path"], call.request.url.query
    page = Page(call.base_url + path + (f"?{query}" if query else ""))
    return Resources(f"{kind.__struct_config__.tag}List", page, list(members))


def one_of[ResourceT: Resource](members: Iterable[ResourceT], missing: str) -> ResourceT:
    """Return the first resource. Raises ``HttpError`` 404 with the message ``missing``."""
    for member in members:
        return member
    raise HttpError(404, missing)


def endpoint(
    method: str,
    path: str,
    handler: Callable[[Call, Place], Awaitable[Any]],
    summary: str,
    response: Any = None,
    **more: Any,
) -> Endpoint:
    """Return the route of a path below a cluster, whose handler also gets that cluster."""

    async def handle(call: Call) -> Any:
        return await handler(call, await cluster_of(call))

    return Endpoint(method, CLUSTER + path, handle, summary, response, produces=(JSON,), **more)
