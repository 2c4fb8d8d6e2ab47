"""The cluster as a whole: overview, health, brokers, partitions and storage tiers."""

import asyncio
import heapq
from operator import attrgetter
from typing import Annotated, Final

from msgspec import Meta
from starlette.requests import Request

from ottla import __version__
from ottla.console.backends import Backends
from ottla.console.monitor.history import TOTAL
from ottla.console.monitor.tiers import TieredPartition
from ottla.console.monitor.topics import PartitionSummary
from ottla.console.routes.endpoint import Endpoint, Input, body, parameters
from ottla.console.routes.listing import Listing, ListParameters, listing
from ottla.console.routes.responses import About, BrokerList, CurrentUser, Summary
from ottla.console.standard_sql.runner import is_installed
from ottla.monitoring.acknowledge import acknowledge
from ottla.monitoring.health import judge_platform
from ottla.monitoring.jobs import STALL_SECONDS
from ottla.operations.rows import Acknowledged, ClusterHealth, JobName
from ottla.services.security.routes import caller_of

TOP_ROWS: Final = 6


class HealthParameters(Input, frozen=True, kw_only=True):
    deep: bool = False
    stall_seconds: Annotated[float, Meta(ge=0)] = STALL_SECONDS


class Acknowledgement(Input, frozen=True, kw_only=True):
    kind: str
    name: str


class PartitionParameters(ListParameters, frozen=True, kw_only=True):
    state: str = ""
    broker: int | None = None
    internal: bool = False


async def about(request: Request, backends: Backends) -> About:
    caller = caller_of(request)
    name = caller.name.removeprefix("User:")
    user = CurrentUser(name=name, principal=caller.principal, can_log_out=caller.token is not None)
    return About(
        version=__version__,
        read_only=backends.read_only,
        services=backends.services,
        standard_sql=is_installed(),
        user=user if caller.is_restricted else None,
    )


async def overview(_: Request, backends: Backends) -> Summary:
    monitor = backends.monitor
    cluster, sample = await asyncio.gather(monitor.cluster.get(), monitor.sample())
    topics = [topic for topic in sample.topics.values() if not topic.internal]
    return Summary(
        cluster=cluster,
        topics=len(topics),
        partitions=sum(topic.partitions for topic in topics),
        groups=len(sample.groups),
        rate=monitor.rate_history.series(TOTAL),
        lag=monitor.lag_history.series(TOTAL),
        size=monitor.size_history.series(TOTAL),
        busiest_topics=heapq.nlargest(TOP_ROWS, topics, key=attrgetter("rate", "records")),
        lagging_groups=heapq.nlargest(TOP_ROWS, sample.groups.values(), key=lambda group: group.lag or 0),
    )


async def health(request: Request, backends: Backends) -> ClusterHealth:
    wanted = parameters(request, HealthParameters)
    if wanted == HealthParameters():
        return await backends.monitor.health.get()
    access = backends.service_access
    return await judge_platform(backends.admin, None, access, deep=wanted.deep, stall_seconds=wanted.stall_seconds)


async def acknowledge_loss(request: Request, backends: Backends) -> Acknowledged:
    wanted = await body(request, Acknowledgement)
    return await acknowledge(backends.admin, backends.service_access, JobName(kind=wanted.kind, name=wanted.name))


async def brokers(_: Request, backends: Backends) -> BrokerList:
    monitor = backends.monitor
    cluster, (directories, _errors) = await asyncio.gather(monitor.cluster.get(), monitor.directories.get())
    return BrokerList(brokers=cluster.brokers, directories=directories)


async def partitions(request: Request, backends: Backends) -> Listing[PartitionSummary]:
    wanted, sample = parameters(request, PartitionParameters), await backends.monitor.sample()
    rows = (
        row
        for name, rows in sample.partitions.items()
        # A partition that is not healthy is shown even if its topic is internal.
        for row in rows
        if (wanted.internal or row.state != "ok" or not sample.topics[name].internal)
        and wanted.state in ("", row.state)
        and (wanted.broker is None or wanted.broker in row.replicas)
    )
    return listing(rows, attrgetter("topic"), wanted)


async def tiers(request: Request, backends: Backends) -> Listing[TieredPartition]:
    return listing(await backends.monitor.tiers.get(), attrgetter("topic"), parameters(request, ListParameters))


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/console", about),
    Endpoint("GET", "/api/v1/overview", overview),
    Endpoint("GET", "/api/v1/health", health),
    Endpoint("POST", "/api/v1/health/acknowledgements", acknowledge_loss),
    Endpoint("GET", "/api/v1/brokers", brokers),
    Endpoint("GET", "/api/v1/partitions", partitions),
    Endpoint("GET", "/api/v1/tiers", tiers),
)
