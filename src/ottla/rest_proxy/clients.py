"""The clients with which the REST proxy reaches a cluster and its schema registry, all with the same identity."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, Final

from ottla.client import Admin, Consumer, Producer
from ottla.client._internal import applicable
from ottla.formats.display.registered import RegisteredValues
from ottla.formats.registry.config import split_config
from ottla.formats.registry_client import RegistryClient, configured_registry
from ottla.rest_proxy.decoding import Decoder
from ottla.rest_proxy.encoding import SchemaEncoders
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.settings import CONSUMER, CONSUMER_DEFAULTS, RestSettings
from ottla.services.http import HttpError

REGISTRY_DEFAULTS: Final = {"max.retries": 1}
"""The caller waits, and can retry."""
THREADS_MAX: Final = 4


class Clients:
    """The clients of one user, or those of the proxy itself.

    A user's clients are stopped when they are idle or their place is needed, so a request gets them anew. What
    ``consumer`` returns, ``decoder`` and ``config`` remain usable after that.
    """

    def __init__(self, settings: RestSettings, config: Mapping[str, Any]) -> None:
        """``config`` is ``settings.clients``, or that with a user's credentials."""
        registry_settings, self.config = split_config(config)
        self._settings = settings
        self.admin = Admin.from_config(applicable(self.config, "admin"))
        self._registry = configured_registry(REGISTRY_DEFAULTS | registry_settings)
        # A registry in this process needs the loop's default executor to respond, so calls to it must not fill that.
        # The threads end when this object is collected.
        self._threads = ThreadPoolExecutor(THREADS_MAX, "rest")
        self.encoders = SchemaEncoders(self.registry, self.in_thread)
        self.decoder = Decoder(self._registry, self.in_thread)
        self.registered = None if self._registry is None else RegisteredValues(self._registry)
        """Displays values with a registered schema."""
        self._producer: Producer | None = None
        self._starting_producer = asyncio.Lock()
        self._cluster_id: str | None = None
        self._requests = 0
        self._is_unused = asyncio.Event()

    async def start(self) -> None:
        await self.admin.start()

    async def stop(self) -> None:
        """Close the clients when no request uses them."""
        while self._requests:
            self._is_unused.clear()
            await self._is_unused.wait()
        if self._producer is not None:
            await self._producer.close(flush=False)
        await self.admin.close()

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Keep the clients open during the block."""
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1
            if not self._requests:
                self._is_unused.set()

    @property
    def has_registry(self) -> bool:
        return self._registry is not None

    def registry(self) -> RegistryClient:
        """Return the registry's client. Raises ``HttpError`` without one."""
        if self._registry is None:
            message = "this format needs a schema registry: start the REST proxy with schema.registry.url"
            raise HttpError(422, message, Code.SCHEMA_REGISTRY_ERROR.value)
        return self._registry

    async def cluster_id(self) -> str:
        if self._cluster_id is None:
            self._cluster_id = (await self.admin.describe_cluster()).cluster_id
        return self._cluster_id

    async def producer(self) -> Producer:
        """Return the shared producer, which starts with its first use."""
        async with self._starting_producer:
            if self._producer is None:
                config = applicable(self.config, "producer") | self._settings.producer
                producer = Producer.from_config(config, dialect="java")
                await producer.start()
                self._producer = producer
            return self._producer

    def consumer(self, config: Mapping[str, Any] | None = None, **options: Any) -> Consumer[bytes, bytes]:
        """Return a new consumer, which the caller starts and closes. ``config`` outranks the proxy's settings."""
        settings = applicable(self.config, "consumer") | self._settings.values[CONSUMER] | dict(config or {})
        return Consumer.from_config(CONSUMER_DEFAULTS | settings, dialect="java", startup_timeout_ms=0, **options)

    async def in_thread[T](self, call: Callable[[], T]) -> T:
        """Run a blocking call, such as a request to the schema registry."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, call)
