"""The broker's requests to the schema registry, and whether batches may wait for them.

A connection's responses are sent in order, so a waiting batch holds back the acknowledgements of other topics.
Therefore no batch waits once a lookup has taken too long, until one is fast again.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.broker.schemas.errors import Undecided
from ottla.broker.schemas.settings import ValidationSettings
from ottla.config.definitions import SCHEMA_REGISTRY_URL
from ottla.formats.framing import Part
from ottla.formats.validation.labels import Accepted, Verdict
from ottla.model import Uuid
from ottla.runtime.futures import settle
from ottla.runtime.logging import get_logger

if TYPE_CHECKING:
    from ottla.formats.registry_client import RegistryClient

log = get_logger(__name__)

THREADS_MAX: Final = 4
PROBE_SECONDS: Final = 1.0


class Scope(Struct, frozen=True, kw_only=True):
    """The keys or the values of a topic, with the settings on which a verdict depends."""

    topic: str
    topic_id: Uuid
    part: Part
    strategy: str
    checks_payloads: bool


class Registry:
    """Sends lookups in threads, which also import the HTTP client and the schema parsers."""

    def __init__(self, settings: ValidationSettings, is_stopping: Callable[[], bool]) -> None:
        self.lookups = 0
        self.is_up = True
        """False if the last lookup has failed."""
        self._settings = settings
        self._is_stopping = is_stopping
        self._loop = asyncio.get_running_loop()
        self._threads = asyncio.Semaphore(THREADS_MAX)
        self._client: RegistryClient | None = None
        self._slow_request: Callable[[], object] | None = None
        self._starts_until = self._loop.time() + settings.timeout_seconds
        """Until its first response the registry gets more time: that of `ottla start` starts on demand."""

    async def run(self) -> None:
        """Make the first contact before a producer needs it. Then repeat a slow request until it is fast."""
        with suppress(Undecided):
            await self._call(self._ping)
        while True:
            await asyncio.sleep(PROBE_SECONDS)
            if self._slow_request is not None:
                with suppress(Undecided):
                    await self._call(self._slow_request)

    def deadline(self) -> float:
        """Return the loop's time until which a batch that arrives now may wait for lookups."""
        return self._loop.time() if self._slow_request is not None else self._slow_at()

    async def judge(self, scope: Scope, label: bytes) -> Verdict:
        """Return the registry's present verdict. Raises ``Undecided``."""
        self.lookups += 1
        return await self._call(partial(self._judge, scope, label))

    def _slow_at(self) -> float:
        return max(self._loop.time() + self._settings.wait_seconds, self._starts_until)

    async def _call[T](self, request: Callable[[], T]) -> T:
        if self._settings.registry is None:
            raise self._failed(f"this broker has no {SCHEMA_REGISTRY_URL}", "start it with a schema registry")
        async with self._threads:
            slow_at = self._slow_at()
            timer = self._loop.call_at(slow_at, self._record_slow, request)
            try:
                result = await _in_daemon_thread(request)
            except Exception as error:  # Of any kind: no response of another server may stop the broker.
                raise self._failed(_reason(error), str(error)) from None
            finally:
                timer.cancel()
                self._starts_until = 0.0
                if self._loop.time() < slow_at:
                    self._slow_request = None
        if not self.is_up:
            log.info("the schema registry responds again")
        self.is_up = True
        return result

    def _record_slow(self, request: Callable[[], object]) -> None:
        self._slow_request = request

    def _failed(self, reason: str, detail: str) -> Undecided:
        """Return the error for producers. Only the log has the ``detail``, which names addresses and files."""
        # `ottla start` stops its registry before its node.
        if self.is_up and not self._is_stopping():
            log.error("unknown schema ids cannot be validated", reason=reason, detail=detail)
        self.is_up = False
        return Undecided(reason)

    # -- in threads --------------------------------------------------------------------------------------------------

    def _ping(self) -> None:
        self._connected().ask("GET", "/schemas/types")

    def _judge(self, scope: Scope, label: bytes) -> Verdict:
        from ottla.formats.validation.subjects import judge_label  # noqa: PLC0415 - not on the event loop

        verdict = judge_label(self._connected(), label, topic=scope.topic, part=scope.part, strategy=scope.strategy)
        return Accepted() if isinstance(verdict, Accepted) and not scope.checks_payloads else verdict

    def _connected(self) -> "RegistryClient":
        from ottla.formats.registry_client import RegistryClient  # noqa: PLC0415 - not on the event loop

        # After a failure the stores are read again: a certificate may have been renewed.
        if self._client is None or not self.is_up:
            self._client = RegistryClient(None, self._settings.registry)
        return self._client


def _reason(error: Exception) -> str:
    status = getattr(error, "status", 0)
    if status in (401, 403):
        return f"the schema registry refuses the broker's credentials (HTTP {status})"
    return "the schema registry is unavailable"


def _in_daemon_thread[T](call: Callable[[], T]) -> "asyncio.Future[T]":
    """Run a call outside the loop's executor, where a registry that hangs would delay disk work and the shutdown."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def run() -> None:
        try:
            finish = partial(settle, future, None, call())
        except Exception as error:
            finish = partial(settle, future, error)
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(finish)

    threading.Thread(target=run, name="schema lookup", daemon=True).start()
    return future
