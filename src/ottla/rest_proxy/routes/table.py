"""All routes of the REST proxy that need no state of their own."""

from typing import Final

from ottla.rest_proxy.routes import history, metadata, produce
from ottla.rest_proxy.routes.endpoint import Endpoint
from ottla.rest_proxy.routes.v3 import acls, clusters, configs, groups, lags, partitions, topics

ENDPOINTS: Final[tuple[Endpoint, ...]] = tuple(
    endpoint
    for module in (produce, history, metadata, clusters, topics, partitions, configs, acls, groups, lags)
    for endpoint in module.ENDPOINTS
)
