"""The registry as a service: `Subjects` on the topic `_schemas`, behind the REST API."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp

from ottla.client import Admin
from ottla.registry.cluster.election import Election
from ottla.registry.cluster.forwarding import Forwarding
from ottla.registry.errors import RegistryError
from ottla.registry.instance_settings import instance_settings
from ottla.registry.rest.api import Handler, SchemasApi
from ottla.registry.rest.authorization import SubjectAccess
from ottla.registry.rest.context_paths import ContextPaths
from ottla.registry.rest.responses import negotiate, write_error
from ottla.registry.rest.settings_api import SettingsApi
from ottla.registry.store.settings import Config
from ottla.registry.store.subjects import Subjects
from ottla.runtime.metrics import Exposition
from ottla.services.http import application
from ottla.services.metrics import ServiceMetrics
from ottla.services.quotas.cluster_quotas import ClusterQuotas, ProcessQuotas
from ottla.services.security.authenticator import Authenticator, authenticator_for
from ottla.services.security.peers import Peers
from ottla.services.security.routes import HttpRoute
from ottla.services.topic_machine import MachineTopic, TopicDriver

__all__ = ["Registry", "registry_application", "write_error"]


class Registry:
    """One instance of the registry, for any Kafka cluster."""

    def __init__(self, config: Mapping[str, Any], quotas: ProcessQuotas | None = None) -> None:
        settings = instance_settings(config)
        self._clients = settings.clients
        self._quotas = ClusterQuotas("registry", settings.clients, quotas, applies_quotas=False)
        self._subjects = subjects = Subjects(Config(compatibility_level=settings.level))
        topic = MachineTopic(name=settings.topic, replicas_max=settings.replicas_max)
        self._driver = driver = TopicDriver(subjects, topic, settings.clients)
        self._authenticator = authenticator_for(settings.security, settings.clients, "registry")
        access, peers = SubjectAccess(subjects, settings.topic), Peers(settings.security, settings.clients)
        apis = (
            SchemasApi(subjects, driver.submit, access),
            SettingsApi(subjects, driver.submit, self._cluster_id, access),
        )
        self._election = None if settings.identity is None else Election(settings)
        forwarding = (
            None if self._election is None else Forwarding(self._election, driver.catch_up, apis[0].known, peers)
        )
        self.metrics = ServiceMetrics("registry", self._collect, driver.not_ready)
        self.app = registry_application(
            *apis,
            catch_up=driver.catch_up,
            forwarding=forwarding,
            not_ready=driver.not_ready,
            metrics=self.metrics,
            authenticator=self._authenticator,
        )

    async def start(self) -> None:
        await self._driver.start()
        self._quotas.start()
        if self._subjects.state.lost_ids():
            await self._driver.submit(self._subjects.note_ids)
        if self._election is not None:
            self._election.start()

    async def stop(self) -> None:
        if self._authenticator is not None:
            self._authenticator.close()
        if self._election is not None:
            await self._election.stop()
        await self._quotas.stop()
        await self._driver.stop()

    async def _collect(self, exposition: Exposition) -> None:
        live = [stored for stored in self._subjects.state.every() if not stored.deleted]
        subjects = exposition.gauge("ottla_registry_subjects", "Subjects with a version that is not deleted.")
        subjects.add(len({stored.subject for stored in live}))
        exposition.gauge("ottla_registry_versions", "Versions of all subjects that are not deleted.").add(len(live))
        is_primary = self._election is None or self._election.is_primary
        exposition.gauge("ottla_registry_primary", "1 on the instance that writes.").add(is_primary)

    async def _cluster_id(self) -> str:
        async with Admin.from_config(self._clients) as admin:
            return (await admin.describe_cluster()).cluster_id or ""


def registry_application(
    schemas: SchemasApi,
    settings: SettingsApi,
    *,
    catch_up: Callable[[], Awaitable[None]],
    forwarding: Forwarding | None = None,
    not_ready: Callable[[], str | None] = lambda: None,
    metrics: ServiceMetrics | None = None,
    authenticator: Authenticator | None = None,
) -> ASGIApp:
    """Make the REST API. ``catch_up`` reads what other instances have written, ``forwarding`` sends writes to them."""
    table = {key: _fresh(handler, catch_up) for key, handler in schemas.reads().items()}
    table |= settings.reads()
    writes = {**schemas.writes(), **settings.writes()}
    for key, handler in writes.items():
        table[key] = handler if forwarding is None else forwarding.written(handler)
    rules = schemas.access.rules()
    routes = [
        HttpRoute(*key, rules[key], _negotiated(handler), is_change=key in writes) for key, handler in table.items()
    ]
    return ContextPaths(
        application(routes, write_error, not_ready=not_ready, metrics=metrics, authenticator=authenticator)
    )


def _negotiated(handler: Handler) -> Handler:
    """Return a handler that obeys the ``Accept`` header. A request that it cannot satisfy is refused before it acts."""

    async def serve(request: Request) -> Response:
        media_type = negotiate(",".join(request.headers.getlist("accept")))
        response = await handler(request)
        if "content-type" in response.headers:
            response.headers["content-type"] = media_type
        return response

    return serve


def _fresh(handler: Handler, catch_up: Callable[[], Awaitable[None]]) -> Handler:
    """Return a handler that looks again before it says that something does not exist: a client may have registered it
    through another instance just now."""

    async def read(request: Request) -> Response:
        try:
            return await handler(request)
        except RegistryError as error:
            if error.status != 404:
                raise
        await catch_up()
        return await handler(request)

    return read
