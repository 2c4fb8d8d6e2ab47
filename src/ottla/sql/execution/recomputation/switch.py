"""Watches the recomputations of the catalog, and writes the command that switches to one when it has caught up.

Every server does so, from offsets that are in the cluster. The first command wins, and a restart only measures again.
The queries before the new ones must have caught up too, or the new results would lack their backlog.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Final

from ottla.client import Admin, KafkaError
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.execution.persistent_queries import PersistentQueries
from ottla.sql.execution.recomputation.catch_up import CatchUp, Offsets, Wait, only_committed
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.operators.topology import topology_of
from ottla.sql.plan.commands import Query, Recomputation
from ottla.sql.properties import COMMIT_INTERVAL
from ottla.streams.runtime.settings import TASK_IDLE
from ottla.streams.runtime.watermarks import discovery
from ottla.streams.runtime.watermarks.applications import Applications
from ottla.streams.runtime.watermarks.stages import Graph, Stage, stages_of
from ottla.streams.topology import input_repartition

log = get_logger(__name__)

POLL_SECONDS: Final = 0.5
LAG_SECONDS_MAX: Final = 10.0
"""How far a query that has caught up may be behind, besides the delays that its settings ask for."""


class Switch:
    """One server's watch. A query's group is its ``application`` after ``prefix``."""

    def __init__(self, prefix: str, catalog: Catalog, switch_to: Callable[[str], Awaitable[None]]) -> None:
        self.lags: dict[str, int] = {}
        """By the id of a new query, how many offsets it has still to read, once that is known."""
        self.waits: dict[str, Wait | None] = {}
        """By the id of a recomputation, the query that its switch waits for."""
        self._prefix = prefix
        self._catalog = catalog
        self._switch_to = switch_to
        self._watched: dict[str, _Watched] = {}
        self._reported: dict[str, str] = {}

    async def run(self, cluster: Cluster, queries: PersistentQueries) -> None:
        """Run until cancelled."""
        pending = self._catalog.recomputations
        while True:
            await queries.wait_until(lambda: bool(pending))
            for recomputation in list(pending.values()):
                await _prepare_for_readers(recomputation, queries)
                try:
                    await self._check(recomputation, cluster.admin)
                except (KafkaError, OSError, SqlError) as error:
                    self._report(recomputation, describe(error))
            await asyncio.sleep(POLL_SECONDS)
            self._watched = {key: watched for key, watched in self._watched.items() if key in pending}
            self._reported = {key: reason for key, reason in self._reported.items() if key in pending}
            self.lags = {key: lag for key, lag in self.lags.items() if self._catalog.recomputation_of(key)}
            self.waits = {key: wait for key, wait in self.waits.items() if key in pending}

    async def _check(self, recomputation: Recomputation, admin: Admin) -> None:
        lineage = Lineage(self._catalog.queries.values())
        by_id = {query.id: query for new in recomputation.queries for query in (*lineage.upstream_of(new.plan), new)}
        awaited = list(by_id.values())
        watched = self._watched.get(recomputation.id)
        if watched is None or watched.queries != awaited:
            watched = self._watched[recomputation.id] = _Watched(recomputation, awaited, self._prefix)
        has_caught_up = await watched.has_caught_up(admin)
        self.lags |= {query.id: watched.lags[query.id] for query in recomputation.queries}
        self.waits[recomputation.id] = watched.wait
        if has_caught_up:
            await self._switch_to(recomputation.id)

    def _report(self, recomputation: Recomputation, reason: str) -> None:
        if self._reported.get(recomputation.id) != reason:
            self._reported[recomputation.id] = reason
            log.warning("the progress of a recomputation is unknown", query=recomputation.id, reason=reason)


class _Watched:
    """Looks up the offsets of the queries of one recomputation, and of those before them."""

    def __init__(self, recomputation: Recomputation, queries: Sequence[Query], prefix: str) -> None:
        self.queries = queries
        self.wait: Wait | None = None
        self.lags: dict[str, int] = {}
        """By query id, as of the last lookup."""
        self._ids = {prefix + query.application: query.id for query in queries}
        """By group."""
        self._stages: list[Stage] = []
        self._inputs: dict[str, list[str]] = {}
        self._new_inputs: set[str] = set()
        for group, query in zip(self._ids, queries, strict=True):
            topology = topology_of(query, group)
            self._stages += stages_of(group, topology.split())
            topics = sorted(topology.readers())
            # The further topics exist only if the query has to repartition an input.
            self._inputs[group] = topics + [input_repartition(group, topic) for topic in topics]
            if query in recomputation.queries:
                self._new_inputs.update(topics)
        wait_seconds_max = LAG_SECONDS_MAX + max(map(_delay_seconds, queries))
        self._catch_up = CatchUp(self._stages, wait_seconds_max=wait_seconds_max, awaits_advances=True)
        self._applications = Applications()
        self._others: set[Stage] = set()
        """The stages of other applications before the queries."""
        self._others_found_at = -inf

    async def has_caught_up(self, admin: Admin) -> bool:
        """Look the offsets up, and update ``lags`` and ``wait``."""
        if self.wait is not None and not self.wait.lag:
            await self._find_others(admin)
        groups = {stage.group for stage in (*self._stages, *self._others)}
        committed = {group: only_committed(await admin.group_offsets(group)) for group in groups}
        topics = await admin.find_topics({topic for inputs in self._inputs.values() for topic in inputs})
        offsets = Offsets(
            committed=committed, ranges={name: await admin.offsets(topic) for name, topic in topics.items()}
        )
        self.lags = {self._ids[group]: offsets.lag(group, inputs) for group, inputs in self._inputs.items()}
        has_caught_up = self._catch_up.observe(offsets, time.monotonic(), self._others)
        self.wait = None
        if self._catch_up.behind is not None:
            query_id = self._ids[self._catch_up.behind.group]
            self.wait = Wait(query_id, self.lags[query_id])
        # A query creates its repartition topics when it starts.
        return has_caught_up and self._new_inputs.issubset(topics)

    async def _find_others(self, admin: Admin) -> None:
        """The results of a query may wait for a streams application that holds records back, and then are not due."""
        now = time.monotonic()
        if now - self._others_found_at < discovery.INTERVAL_SECONDS:
            return
        self._others_found_at = now
        found = await self._applications.find(admin, now, lambda group: group not in self._ids, ())
        stages = [stage for application in found.values() for stage in application.stages]
        self._others = Graph([*self._stages, *stages]).ancestors(*self._stages).difference(self._stages)


async def _prepare_for_readers(recomputation: Recomputation, queries: PersistentQueries) -> None:
    """Under steady traffic, the first pull query on a table would otherwise wait for seconds after the switch."""
    jobs = (queries.running.get(query.id) for query in recomputation.queries if query.plan.is_table)
    await asyncio.gather(*(job.refresh(expects_readers=True) for job in jobs if job is not None))


def _delay_seconds(query: Query) -> float:
    """Return by how much its settings let a query without a backlog commit later."""
    commit_interval_ms = int(query.settings.get(COMMIT_INTERVAL, 0))
    idle_ms = max(0, int(query.settings.get(TASK_IDLE.name, 0)))
    return (2 * commit_interval_ms + idle_ms) / 1000
