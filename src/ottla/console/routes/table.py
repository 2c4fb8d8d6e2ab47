"""The routes of the console's API."""

from typing import Final

from starlette.routing import BaseRoute

from ottla.console.routes import (
    cluster,
    configs,
    dead_letters,
    groups,
    lineage,
    reassignments,
    records,
    security,
    services,
    topics,
    unversioned,
)
from ottla.console.routes.endpoint import BackendsFor, Endpoint, StreamEndpoint

ENDPOINTS: Final[tuple[Endpoint | StreamEndpoint, ...]] = (
    *cluster.ENDPOINTS,
    *topics.ENDPOINTS,
    *configs.ENDPOINTS,
    *records.ENDPOINTS,
    *groups.ENDPOINTS,
    *dead_letters.ENDPOINTS,
    *reassignments.ENDPOINTS,
    *security.ENDPOINTS,
    *services.ENDPOINTS,
    *lineage.ENDPOINTS,
    *unversioned.ENDPOINTS,
)


def routes(backends_for: BackendsFor) -> list[BaseRoute]:
    return [endpoint.route(backends_for) for endpoint in ENDPOINTS]
