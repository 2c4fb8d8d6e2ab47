"""The clients with which the console reaches a cluster and its services, all with the same identity."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final, Literal

from ottla.client import Admin, Consumer, Producer, parse_bootstrap
from ottla.console.masked_connect import MaskedConnect
from ottla.console.monitor.monitor import Monitor
from ottla.console.records.proto_uploads import ProtoUploads
from ottla.console.rest_client import RestClient
from ottla.console.settings import CONNECT_URL, PREFIX, SQL_URL, ConsoleSettings
from ottla.console.standard_sql.runner import StandardSql
from ottla.formats.registry.config import configured_url, split_config
from ottla.formats.registry_client import RegistryClient, configured_registry
from ottla.monitoring.health import ServiceAccess
from ottla.monitoring.reports import CONNECT_SECONDS, READ_SECONDS
from ottla.runtime.http_client import HttpClient, parse_endpoint
from ottla.services.http import HttpError
from ottla.services.security.peers import Peers
from ottla.settings.values import parse_list

if TYPE_CHECKING:
    from ottla.formats.display.registered import RegisteredValues


REGISTRY_DEFAULTS: Final = {"max.retries": 0}
"""A page shows bytes rather than wait, and asks again later."""
PRODUCER_TIMEOUTS: Final = {"delivery.timeout.ms": 30_000, "request.timeout.ms": 15_000}
"""An HTTP client that gives up and retries would duplicate the records that were written. They depend on each other."""
THREADS_MAX: Final = 16

Service = Literal["registry", "connect", "sql"]


class Backends:
    """Kafka, the schema registry, Connect and SQL. The property of a service that is not configured raises 404."""

    def __init__(self, settings: ConsoleSettings, standard_sql: StandardSql) -> None:
        """``standard_sql`` is shared by all users, and has no credentials of its own."""
        registry_settings, self.client_config = split_config(settings.clients)
        self.answer_standard_sql = partial(standard_sql.answer, config=settings.clients)
        self.read_only = settings.read_only
        self.admin = Admin.from_config(self.client_config)
        self.proto_uploads = ProtoUploads()
        # A service in this process needs the loop's default executor to respond, so calls to it must not fill that.
        self._threads = ThreadPoolExecutor(THREADS_MAX, "console")
        self._registry = configured_registry(REGISTRY_DEFAULTS | registry_settings)
        peers = Peers(settings.security, self.client_config)
        self.service_access = self._service_access(settings, peers)
        self.monitor = Monitor(self.client_config, self.service_access)
        self._connect = (
            None if settings.connect is None else RestClient("Connect", settings.connect, self._threads, peers)
        )
        self._sql = None if settings.sql is None else RestClient("the SQL server", settings.sql, self._threads, peers)
        self._producer: Producer | None = None
        self._starting_producer = asyncio.Lock()

    def _service_access(self, settings: ConsoleSettings, peers: Peers) -> ServiceAccess:
        """Only the configured endpoints have credentials, so none go to an address that a group member names."""
        endpoints = {"connect": settings.connect, "sql": settings.sql}
        return ServiceAccess(
            clients=self.client_config,
            is_read_only=self.read_only,
            endpoints={name: endpoint for name, endpoint in endpoints.items() if endpoint is not None},
            registries=[parse_endpoint(url) for url in parse_list(configured_url(settings.clients) or "")],
            registry_settings=split_config(settings.clients)[0],
            setting=PREFIX + "{}.url",
            client=partial(HttpClient, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS, tls=peers.context),
            bootstrap_host=parse_bootstrap(self.client_config["bootstrap.servers"])[0][0],
            uses_tls=peers.scheme == "https",
            in_thread=self.in_thread,
        )

    async def start(self) -> None:
        await self.admin.start()
        await self.monitor.start()

    async def stop(self) -> None:
        await self.monitor.stop()
        self._threads.shutdown(wait=False, cancel_futures=True)
        if self._producer is not None:
            await self._producer.close(flush=False)
        await self.admin.close()

    @property
    def services(self) -> list[Service]:
        """The names of the configured services."""
        clients: dict[Service, object] = {"registry": self._registry, "connect": self._connect, "sql": self._sql}
        return [name for name, client in clients.items() if client is not None]

    @property
    def registry(self) -> RegistryClient:
        return _configured(self._registry, "schema.registry.url")

    @property
    def connect(self) -> RestClient:
        return _configured(self._connect, CONNECT_URL)

    @cached_property
    def masked_connect(self) -> MaskedConnect:
        return MaskedConnect(self.connect, read_only=self.read_only)

    @property
    def sql(self) -> RestClient:
        return _configured(self._sql, SQL_URL)

    @cached_property
    def registered_values(self) -> "RegisteredValues | None":
        """The decoder for records with a registered schema; None without a registry."""
        if self._registry is None:
            return None
        from ottla.formats.display.registered import RegisteredValues  # noqa: PLC0415 - imports Avro

        return RegisteredValues(self._registry)

    def consumer(self, **options: Any) -> Consumer[bytes, bytes]:
        """Return a new consumer without a group, which the caller starts and closes."""
        return Consumer.from_config(self.client_config, dialect="java", **options)

    async def producer(self) -> Producer:
        """Return the shared producer, which starts with its first use."""
        async with self._starting_producer:
            if self._producer is None:
                timeouts = {} if PRODUCER_TIMEOUTS.keys() & self.client_config else PRODUCER_TIMEOUTS
                producer = Producer.from_config({**timeouts, **self.client_config}, dialect="java", create_topics=False)
                await producer.start()
                self._producer = producer
            return self._producer

    async def in_thread[T](self, call: Callable[[], T]) -> T:
        """Run a blocking call, such as a request to the schema registry."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, call)


def _configured[T](client: T | None, setting: str) -> T:
    if client is None:
        raise HttpError(404, f"this service is not configured: start the console with {setting}")
    return client
