"""The routes of a broker and of a controller, without a node."""

from typing import Any, cast

from ottla.broker.handlers.controller_table import ControllerParts, controller_routes
from ottla.broker.handlers.table import routes_of
from ottla.broker.kraft.quorum_handlers import quorum_handlers
from ottla.broker.parts import Parts
from ottla.wire.apis import ApiKey

OTTLA_APIS = {ApiKey.FETCH_BY_KEY, ApiKey.ERASE_KEY, ApiKey.DESCRIBE_ERASURES}

# Only the construction of a handler, at its first request, reads the parts.
ALL_BROKER_ROUTES = routes_of(cast(Parts, None))
BROKER_ROUTES = {key: route for key, route in ALL_BROKER_ROUTES.items() if key not in OTTLA_APIS}
"""The routes that can be compared with Apache Kafka's."""
CONTROLLER_ROUTES = controller_routes(
    ControllerParts(
        config=cast(Any, None),
        cluster_id="",
        driver=cast(Any, None),
        quorum_handlers=quorum_handlers(cast(Any, None), ""),
    )
)
