"""Finds topics that the client does not know yet, with one metadata request at a time for all callers that wait.

Invariants: a caller costs the same however many others wait. A refusal ends only the callers that waited before its
request was sent, since the topic may have been created in between. No request is sent when no caller waits.
"""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from ottla.client._cluster.metadata import TopicMetadata, topic_error
from ottla.client._cluster.retry import request_backoff
from ottla.client._errors import KafkaTimeoutError
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode

if TYPE_CHECKING:
    from ottla.client._cluster.cluster import Cluster

Caller = asyncio.Future[TopicMetadata]


class _PendingLookup:
    """A topic, and the callers that wait for it."""

    __slots__ = ("callers", "newcomers", "problem")

    def __init__(self) -> None:
        self.callers: dict[Caller, None] = {}
        """The callers that waited already when the last request was sent, in the order in which they came.

        Records that were sent together to a new topic keep their order so.
        """
        self.newcomers: dict[Caller, None] = {}
        self.problem: Exception | None = None
        """The reason why the last request did not find the topic."""


class TopicLookup:
    """The topics for which callers wait. With ``create`` the cluster may create topics that do not exist."""

    def __init__(self, cluster: "Cluster", *, create: bool) -> None:
        self._cluster = cluster
        self._create = create
        self._supervisor = Supervisor()
        self._wanted: dict[str, _PendingLookup] = {}
        self._search: asyncio.Task[None] | None = None
        self._ask_now = asyncio.Event()
        """Ends the pause between two requests."""

    async def find(self, name: str, seconds: float) -> TopicMetadata:
        """Wait for a topic until one of its partitions has a leader. Raises the same errors as ``Cluster.topic``."""
        caller: Caller = asyncio.get_running_loop().create_future()
        wanted = self._wanted.get(name)
        if wanted is None:
            wanted = self._wanted[name] = _PendingLookup()
            self._ask_now.set()
        wanted.newcomers[caller] = None
        if self._search is None:
            # The task begins in the next iteration of the loop, so that simultaneous calls share the first request.
            self._search = self._supervisor.spawn(self._run(), "topic search")
        try:
            async with asyncio.timeout(seconds) as limit:
                return await caller
        except TimeoutError:
            if not limit.expired():
                raise
            if wanted.problem is not None:
                raise wanted.problem.with_traceback(None) from None
            raise KafkaTimeoutError(
                ErrorCode.REQUEST_TIMED_OUT, f"topic {name!r}: the cluster gave no metadata within {seconds:g} s"
            ) from None
        finally:
            self._leave(name, wanted, caller)

    def wake(self) -> None:
        """Send the next request at once if callers wait."""
        self._ask_now.set()

    def _leave(self, name: str, wanted: _PendingLookup, caller: Caller) -> None:
        if caller.done() and not caller.cancelled():
            # asyncio reports exceptions that were not taken, also if the caller was cancelled.
            caller.exception()
        wanted.callers.pop(caller, None)
        wanted.newcomers.pop(caller, None)
        if not wanted.callers and not wanted.newcomers and self._wanted.get(name) is wanted:
            del self._wanted[name]
            if not self._wanted and self._search is not None:
                self._search.cancel()
                self._search = None

    async def _run(self) -> None:
        backoff = request_backoff(self._cluster.rng, initial=0.02)
        while True:
            self._ask_now.clear()
            for wanted in self._wanted.values():
                wanted.callers |= wanted.newcomers
                wanted.newcomers.clear()
            await self._ask(list(self._wanted))
            if not self._wanted:
                self._search = None
                return
            if self._ask_now.is_set():
                backoff.reset()
            with suppress(TimeoutError):
                async with asyncio.timeout(backoff.next_seconds()):
                    await self._ask_now.wait()

    async def _ask(self, names: list[str]) -> None:
        try:
            errors = await self._cluster.refresh(names, create=self._create)
        except Exception as error:
            for name in names:
                self._fail(name, error, final=self._cluster.closed or not isinstance(error, ConnectionError))
            return
        for name in names:
            code = errors.get(name, ErrorCode.NONE)
            known = self._cluster.known_topic(name)
            if code is ErrorCode.NONE and known is not None and usable(known):
                self._release(name, known)
                continue
            hopeless = code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION and not self._create
            final = hopeless or (code is not ErrorCode.NONE and not code.retriable)
            self._fail(name, topic_error(name, code or ErrorCode.LEADER_NOT_AVAILABLE), final=final)

    def _release(self, name: str, topic: TopicMetadata) -> None:
        wanted = self._wanted.pop(name, None)
        if wanted is not None:
            for caller in wanted.callers | wanted.newcomers:
                if not caller.done():
                    caller.set_result(topic)

    def _fail(self, name: str, error: Exception, *, final: bool) -> None:
        """Keep the error for callers whose time ends. If it is ``final``, raise it now in the callers that waited when
        the request was sent.
        """
        wanted = self._wanted.get(name)
        if wanted is None:
            return
        wanted.problem = error
        if not final:
            return
        for caller in wanted.callers:
            if not caller.done():
                caller.set_exception(error)
        wanted.callers.clear()
        if wanted.newcomers:
            self._ask_now.set()
        else:
            del self._wanted[name]


def usable(topic: TopicMetadata) -> bool:
    """Return True if any partition of the topic has a leader. A topic that is being created may have none yet."""
    return any(partition.leader >= 0 for partition in topic.partitions.values())
