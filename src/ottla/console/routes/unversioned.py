"""The routes under `/api` without a version. The web application does not use them; programs may."""

from typing import Any, Final

from starlette.requests import Request
from starlette.responses import StreamingResponse

from ottla.client import TopicPartition
from ottla.console.backends import Backends
from ottla.console.monitor.topics import known_offsets
from ottla.console.records.live import LiveView
from ottla.console.routes.assets import HEADERS
from ottla.console.routes.endpoint import Endpoint
from ottla.console.routes.groups import existing_group
from ottla.console.routes.topics import existing_topic
from ottla.services.http import HttpError

NEWEST_DEFAULT, NEWEST_MAX = 50, 1_000


async def cluster(_: Request, backends: Backends) -> Any:
    described = await backends.admin.describe_cluster()
    return {"id": described.cluster_id, "brokers": len(described.brokers)}


async def topics(request: Request, backends: Backends) -> Any:
    """``records`` counts offsets, in which compaction and transactions leave gaps."""
    internal = request.query_params.get("internal") == "true"
    listed = await backends.admin.list_topics(internal=internal)
    shown = [topic for topic in listed if internal or not topic.name.startswith("_")]
    offsets = await known_offsets(backends.admin, shown)
    rows = []
    for topic in shown:
        bounds = [offsets.get(TopicPartition(topic.name, number), (0, 0)) for number in topic.partitions]
        records, written = sum(end - start for start, end in bounds), sum(end for _, end in bounds)
        rows.append({"name": topic.name, "partitions": len(bounds), "records": records, "written": written})
    return rows


async def topic(request: Request, backends: Backends) -> Any:
    described = await existing_topic(request, backends.admin)
    offsets = await known_offsets(backends.admin, [described])
    partitions = []
    for number, metadata in sorted(described.partitions.items()):
        start, end = offsets.get(TopicPartition(described.name, number), (None, None))
        partitions.append({"partition": number, "start": start, "end": end, "leader": metadata.leader})
    return {"name": described.name, "partitions": partitions}


async def records(request: Request, backends: Backends) -> Any:
    newest = request.query_params.get("newest", str(NEWEST_DEFAULT))
    if not newest.isdecimal() or int(newest) > NEWEST_MAX:
        raise HttpError(400, f"newest must be a number up to {NEWEST_MAX}")
    name = (await existing_topic(request, backends.admin)).name
    view = LiveView(
        backends.admin, backends.client_config, name, newest=int(newest), registered=backends.registered_values
    )
    return StreamingResponse(view.events(), media_type="text/event-stream", headers=HEADERS)


async def groups(_: Request, backends: Backends) -> Any:
    return [
        {
            "name": row.name,
            "state": row.state,
            "members": row.members,
            "lag": row.lag,
            "unknown": row.unknown,
            "topics": [lag.topic for lag in row.topics],
        }
        for row in (await backends.monitor.current_groups()).values()
    ]


async def group(request: Request, backends: Backends) -> Any:
    described = await existing_group(request, backends.admin)
    existing = {metadata.name for metadata in await backends.admin.list_topics(internal=True)}
    partitions = [
        {
            "topic": row.topic,
            "partition": row.partition,
            "committed": row.committed,
            "lag": row.lag if row.topic in existing else 0,
            "member": row.client_id or "",
        }
        for row in described.partitions
        if row.committed is not None
    ]
    return {"name": described.group, "state": described.state, "partitions": partitions}


ENDPOINTS: Final = (
    Endpoint("GET", "/api/cluster", cluster),
    Endpoint("GET", "/api/topics", topics),
    Endpoint("GET", "/api/topics/{topic}", topic),
    Endpoint("GET", "/api/topics/{topic}/records", records),
    Endpoint("GET", "/api/groups", groups),
    Endpoint("GET", "/api/groups/{group}", group),
)
