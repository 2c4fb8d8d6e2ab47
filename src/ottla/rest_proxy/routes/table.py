"""All routes of the REST proxy that need no state of their own."""

from typing import Final

from ottla.rest_proxy.routes.endpoint import Endpoint

ENDPOINTS: Final[tuple[Endpoint, ...]] = ()
