"""Deletes the consumer groups and internal topics of terminated queries.

One attempt is not enough. Another server may still run the query; a killed worker is a member until its session ends;
a request that was in flight may create the group again; and the server may die first. So each server looks for what
any terminated query has left: when it starts, and after it has stopped a terminated query.

Invariant: only what belongs to a query in ``Catalog.terminated`` is deleted. An unknown query may be newer than the
catalog, or ksqlDB's.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe
from ottla.sql.metastore.catalog import Catalog

log = get_logger(__name__)

BACKOFF_SECONDS: Final = (1.0, 300.0)
"""The first and the longest delay between two sweeps."""
WATCH_SECONDS: Final = 60.0
"""How long sweeps go on although they find nothing: longer than a request's timeout and a member's session."""
_INTERNAL_SUFFIXES: Final = ("-changelog", "-repartition", "-topic")
_ALREADY_GONE: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


class Cleanup:
    """One server's cleanup. A query's application id, which names its group and its topics, begins with ``prefix``."""

    def __init__(self, prefix: str, admin: Admin, catalog: Catalog, catch_up: Callable[[], Awaitable[None]]) -> None:
        """``catch_up`` applies the commands of other servers to the catalog."""
        self._prefix = prefix
        self._admin = admin
        self._catalog = catalog
        self._catch_up = catch_up
        self._stopped: set[str] = set()
        """The application ids of the terminated queries that this server no longer runs."""
        self._stopped_count = 0
        self._undeleted_groups: set[str] = set()
        """Remembered, because a listing omits the groups of a broker that is down."""
        self._reported: set[str] = set()
        self._due = asyncio.Event()
        self._watch_until = 0.0

    def note_stopped(self, terminated_count: int) -> None:
        """Note that this server runs none of the first queries of ``Catalog.terminated``."""
        if applications := self._catalog.terminated[self._stopped_count : terminated_count]:
            self._stopped_count = terminated_count
            self._stopped.update(self._prefix + application for application in applications)
            self._watch_until = _now() + WATCH_SECONDS
            self._due.set()

    async def delete(self, application_ids: Collection[str]) -> None:
        """Try once to delete what these stopped queries have left. If that fails, ``run`` tries again."""
        self._undeleted_groups.update(application_ids)
        try:
            await self._delete(application_ids, groups=application_ids)
        except (OSError, KafkaError) as error:
            self._report({"the cluster": error})

    async def run(self) -> None:
        """Sweep whenever that is due, until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            backoff = Backoff(*BACKOFF_SECONDS)
            await asyncio.sleep(backoff.next_seconds())
            while not self._due.is_set():
                is_last = _now() >= self._watch_until
                if await self._sweep() and is_last:
                    break
                await backoff.wait(self._due)

    async def _sweep(self) -> bool:
        """Delete what any stopped query has left. Return True if nothing remains."""
        try:
            listed = {group.group_id for group in await self._admin.list_groups()}
            return await self._delete(set(self._stopped), groups=(listed & self._stopped) | self._undeleted_groups)
        except (OSError, KafkaError) as error:
            self._report({"the cluster": error})
            return False

    async def _delete(self, application_ids: Collection[str], groups: Collection[str]) -> bool:
        """Delete the groups, and the internal topics of the applications. Return True if all are gone."""
        results: dict[str, KafkaError | None] = {}
        if topics := await self._internal_topics(application_ids):
            results |= await self._admin.delete_topics(topics)
        if groups:
            results |= await self._admin.delete_groups(groups)
        failures = {
            name: error for name, error in results.items() if error is not None and error.code not in _ALREADY_GONE
        }
        self._undeleted_groups -= set(groups) - failures.keys()
        self._undeleted_groups |= set(groups) & failures.keys()
        self._report(failures)
        return not failures

    async def _internal_topics(self, application_ids: Collection[str]) -> list[str]:
        names = [topic.name for topic in await self._admin.list_topics()]
        topics = [name for name in names if name.endswith(_INTERNAL_SUFFIXES) and _owner(name, application_ids)]
        if not topics:
            return []
        # The id of one query may begin with that of another, as CSAS_A_1-B_7 does with CSAS_A_1.
        await self._catch_up()
        known = {self._prefix + query.application for query in self._catalog.queries.values()}
        known.update(application_ids)
        return [topic for topic in topics if _owner(topic, known) in application_ids]

    def _report(self, failures: Mapping[str, Exception]) -> None:
        """Log each failure once. At first it is normal that a group still has members."""
        expects_members = _now() < self._watch_until
        for name, error in failures.items():
            has_members = isinstance(error, KafkaError) and error.code is ErrorCode.NON_EMPTY_GROUP
            if name not in self._reported and not (has_members and expects_members):
                self._reported.add(name)
                log.warning("cleanup of a terminated query failed, and is retried", name=name, reason=describe(error))


def _owner(topic: str, application_ids: Collection[str]) -> str | None:
    """Return the longest application id with which a topic's name begins, before a hyphen."""
    name = topic
    while name := name.rpartition("-")[0]:
        if name in application_ids:
            return name
    return None


def _now() -> float:
    return asyncio.get_running_loop().time()
