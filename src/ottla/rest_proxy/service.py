"""The REST proxy as a service. It stores nothing, so any number of instances can serve one cluster."""

from collections.abc import Mapping
from typing import Any

from ottla.rest_proxy.buffer import RequestBuffer
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.consumers.instances import Instances
from ottla.rest_proxy.errors import write_error
from ottla.rest_proxy.places import Places
from ottla.rest_proxy.routes.consumers import consumer_endpoints
from ottla.rest_proxy.routes.endpoint import Proxy
from ottla.rest_proxy.routes.events import events_endpoint
from ottla.rest_proxy.routes.openapi import openapi_route
from ottla.rest_proxy.routes.produce import STREAMING_PATHS
from ottla.rest_proxy.routes.table import ENDPOINTS
from ottla.rest_proxy.settings import BODY_BYTES, BUFFER_BYTES, STREAMS, rest_settings
from ottla.runtime.metrics import Exposition
from ottla.services.http import HttpLimits, application
from ottla.services.metrics import ServiceMetrics
from ottla.services.security.authenticator import authenticator_for
from ottla.services.security.callers import Caller
from ottla.services.security.user_clients import UserClients, with_login

__all__ = ["RestProxy", "write_error"]


class RestProxy:
    """One REST proxy, for any Kafka cluster."""

    def __init__(self, config: Mapping[str, Any]) -> None:
        self._settings = settings = rest_settings(config)
        self._own = Clients(settings, settings.clients)
        self._users = UserClients(self._make_clients)
        self._authenticator = authenticator_for(settings.security, self._own.config, "rest")
        self._buffer = RequestBuffer(settings.values[BUFFER_BYTES])
        proxy = Proxy(settings=settings, buffer=self._buffer, clients_for=self.clients_for)
        self._instances = Instances(settings)
        self._streams = Places("event streams", STREAMS, settings.values[STREAMS])
        self.endpoints = [*ENDPOINTS, *consumer_endpoints(self._instances), events_endpoint(self._streams)]
        self.metrics = ServiceMetrics("rest", self._collect)
        self.app = application(
            [*(endpoint.route(proxy) for endpoint in self.endpoints), openapi_route(self.endpoints)],
            write_error,
            limits=HttpLimits(body_bytes_max=settings.values[BODY_BYTES]),
            streaming_paths=STREAMING_PATHS,
            metrics=self.metrics,
            authenticator=self._authenticator,
        )

    async def clients_for(self, caller: Caller) -> Clients:
        """Return the clients that serve a caller. No route gets a client or cached data in any other way."""
        if caller.authorization is not None:
            return await self._users.of(caller)
        # The proxy cannot act as the owner of a client certificate, and lends its own clients only to administrators.
        await caller.require_administrator()
        return self._own

    async def start(self) -> None:
        await self._own.start()

    async def stop(self) -> None:
        await self._instances.stop()
        await self._users.stop()
        if self._authenticator is not None:
            self._authenticator.close()
        await self._own.stop()

    async def _make_clients(self, caller: Caller) -> Clients:
        assert self._authenticator is not None
        assert caller.authorization is not None
        login = await self._authenticator.client_settings(caller.authorization)
        return Clients(self._settings, with_login(self._settings.clients, login))

    async def _collect(self, exposition: Exposition) -> None:
        buffered = exposition.gauge("ottla_rest_buffered_bytes", "Memory that the requests in progress hold.")
        buffered.add(self._buffer.used)
        exposition.gauge("ottla_rest_consumer_instances", "Consumer instances.").add(self._instances.places.used)
        exposition.gauge("ottla_rest_event_streams", "Open event streams.").add(self._streams.used)
