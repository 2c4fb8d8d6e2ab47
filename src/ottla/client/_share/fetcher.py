"""Routes the assigned partitions to a share session for each leader, and divides the program's demand among them.

Nothing is fetched ahead: an acquired record is withheld from the other members, and uses up a delivery attempt. A quota
is granted only for the demand that the buffer and the other quotas do not cover.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from math import ceil, inf
from typing import Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.retry import is_retriable, request_backoff
from ottla.client._config.validation import INT_MAX
from ottla.client._errors import KafkaTimeoutError
from ottla.client._share.ledger import Ack, AckType, Ledger, Lock, TopicIdPartition
from ottla.client._share.membership import Assignment
from ottla.client._share.outcomes import Outcomes
from ottla.client._share.records import ShareRecord
from ottla.client._share.requests import ShareSettings
from ottla.client._share.session import RENEWAL_CHECKS, SHORT_WAIT_MS, TURN_WAIT_MS, ShareSession
from ottla.model import Uuid
from ottla.runtime.futures import wait_for
from ottla.wire.errors import ErrorCode, KafkaError

Unwrap = Callable[[ShareRecord], ShareRecord | None]
"""Returns the record that the program gets instead; None for one that is no job. That is a gap, and so no progress."""
IDLE_SECONDS: Final = 0.25
"""After so long without a record, no leader is expected to have a backlog."""


class ShareFetcher:
    """The sessions of one member, and the records that they have acquired and the program has not taken."""

    def __init__(self, cluster: Cluster, settings: ShareSettings, *, record_limit: bool) -> None:
        self.cluster = cluster
        self.settings = settings
        self.record_limit = record_limit
        self.buffer: deque[tuple[Lock, ShareRecord]] = deque()
        self.outcomes = Outcomes(settings.group_id)
        self.active_at = -inf
        """When the program last asked for records, on the loop's clock; infinite while a worker runs."""
        self.is_handling = True
        """False while the program only keeps its records locked, so that no acknowledgement is to be expected."""
        self._assignment: Assignment = frozenset()
        self._sources: dict[str, Uuid] = {}
        """The topics that are fetched without an assignment, by name."""
        self._unwrappers: dict[str, Unwrap] = {}
        """Also of removed sources, whose last fetch may still return records."""
        self._sessions: dict[int, ShareSession] = {}
        """By node id. The session that has waited longest for a quota comes first."""
        self._demand = 0
        self._worked_at = -inf
        """When a record was last acquired or acknowledged."""
        self._error: KafkaError | None = None
        self._failure: Exception | None = None
        self._changed = asyncio.Event()
        self._reroute = asyncio.Event()
        self._stale = asyncio.Event()
        self._closing = False
        cluster.listeners.append(self._reroute.set)

    async def run(self) -> None:
        """Run the sessions until they have ended after ``close``."""
        async with asyncio.TaskGroup() as group:
            refreshing = group.create_task(self._keep_metadata_fresh(), name="share metadata")
            while not self._closing:
                self._reroute.clear()
                self._route(group)
                await self._reroute.wait()
            refreshing.cancel()

    def close(self) -> None:
        self._closing = True
        self._reroute.set()
        for session in self._sessions.values():
            session.close()

    def assign(self, assignment: Assignment) -> None:
        """Fetch from these partitions. Records that were acquired from others can still be acknowledged."""
        self._assignment = assignment
        self._reroute.set()

    def assigned(self) -> list[TopicIdPartition]:
        """Return the assigned partitions whose topics are known."""
        return self._known(self._assignment)

    def add_source(self, topic: str, topic_id: Uuid, unwrap: Unwrap) -> None:
        """Fetch from the only partition of a topic too, although it is not assigned."""
        self._sources[topic] = topic_id
        self._unwrappers[topic] = unwrap
        self._reroute.set()

    def remove_source(self, topic: str) -> None:
        del self._sources[topic]
        self._reroute.set()

    # For the program

    def want(self, count: int) -> None:
        """Fetch until the buffer has ``count`` records."""
        self._demand = min(count, INT_MAX)
        self.distribute_demand()

    def lock_seconds(self) -> float | None:
        ledgers = [session.ledger for session in self._sessions.values()]
        return min((ledger.lock_seconds for ledger in ledgers if ledger.holds_locks), default=None)

    def is_lost(self, lock: Lock) -> bool:
        """Return True if the broker is known to have taken a record back."""
        return lock.lost is not None or not self._sessions[lock.node_id].connected

    def has_expired(self, lock: Lock, now: float) -> bool:
        """Return True if a lock was not renewed in time, for example because the partition has a new leader."""
        return now - lock.locked_at > self._sessions[lock.node_id].ledger.lock_seconds

    def why_lost(self, lock: Lock, now: float) -> str | None:
        """Return the reason why the broker has taken a record back, or None if the lock seems to be held."""
        if lock.lost is not None:
            return str(lock.lost)
        if self.is_lost(lock):
            return f"the connection to broker {lock.node_id} has ended"
        if self.cluster.leader(lock.partition.by_name) not in (lock.node_id, -1):
            return "the partition has a new leader"
        return "it has expired" if self.has_expired(lock, now) else None

    def discard(self, lock: Lock) -> None:
        """Stop keeping a lock that the broker has probably taken back."""
        if lock.lost is None:
            self.acknowledge(lock, AckType.RELEASE)

    def acknowledge(self, lock: Lock, type_: AckType) -> None:
        session = self._sessions[lock.node_id]
        session.ledger.acknowledge(lock, type_)
        self._worked_at = asyncio.get_running_loop().time()
        session.wake.set()

    async def flush(self) -> list[Ack]:
        """Wait for the acknowledgements that have no outcome yet, and return them. Raises ``KafkaTimeoutError``."""
        acks = [ack for session in self._sessions.values() for ack in session.ledger.unanswered()]
        try:
            async with asyncio.timeout(self.settings.api_seconds):
                for ack in acks:
                    while not ack.done:
                        await self.wait_changed()
        except TimeoutError:
            message = "acknowledgements were not answered within default_api_timeout_ms"
            raise KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, message) from None
        return acks

    async def wait_changed(self, seconds: float = inf) -> None:
        """Wait for records, outcomes, an error or another ``notify``, at most for ``seconds``."""
        if seconds == inf:
            await self._changed.wait()
        else:
            await wait_for(self._changed, seconds)

    def notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    def fail(self, failure: Exception) -> None:
        """Make every later ``raise_errors`` raise."""
        self._failure = self._failure or failure
        self.notify()

    def raise_errors(self) -> None:
        if self._failure is not None:
            raise self._failure.with_traceback(None)
        error, self._error = self._error, None
        if error is not None:
            raise error

    # For the sessions

    def fetch_wait_ms(self) -> int:
        """Return how long a fetch may wait, so that it holds up neither an acknowledgement nor another leader."""
        wait_ms = self.settings.max_wait_ms
        if (lock_seconds := self.lock_seconds()) is not None:
            if self.is_handling or self.buffer:
                return SHORT_WAIT_MS
            wait_ms = min(wait_ms, int(1000 * lock_seconds / (2 * RENEWAL_CHECKS)))
        if self._leader_count() <= 1:
            return wait_ms
        if not self._is_idle():
            return SHORT_WAIT_MS
        return wait_ms if self._leader_count() <= self._demand else TURN_WAIT_MS

    def may_renew(self) -> bool:
        """Return False if the program seems to be stuck, so that other members get its buffered records."""
        return asyncio.get_running_loop().time() - self.active_at < self.settings.poll_interval_seconds

    def distribute_demand(self) -> None:
        """Grant quotas in turn, so that a leader with a backlog cannot starve the others."""
        uncovered = self._demand - len(self.buffer) - sum(session.quota for session in self._sessions.values())
        for node_id, session in list(self._sessions.items()):
            if uncovered > 0 and session.can_fetch:
                # An idle member waits at all leaders. A busy one keeps no quota for those that have just had nothing.
                askable = [other for other in self._sessions.values() if other.partitions and not other.quota]
                if not self._is_idle():
                    askable = [other for other in askable if other.can_fetch]
                session.quota = ceil(uncovered / len(askable))
                session.wake.set()
                uncovered -= session.quota
                self._sessions[node_id] = self._sessions.pop(node_id)

    def deliver(self, records: Iterable[tuple[Lock, ShareRecord]]) -> None:
        """Add records to the buffer. That ends the demand, until the program has seen them."""
        if not self._unwrappers:
            self.buffer.extend(records)
        else:
            self._deliver_unwrapped(records)
        self._demand = 0
        self._worked_at = asyncio.get_running_loop().time()
        self.notify()

    def report(self, error: KafkaError) -> None:
        """Make the next ``raise_errors`` raise."""
        self._error = error
        self._demand = 0
        self.notify()

    def refresh_metadata(self) -> None:
        self._stale.set()

    def _deliver_unwrapped(self, records: Iterable[tuple[Lock, ShareRecord]]) -> None:
        for lock, fetched in records:
            unwrap = self._unwrappers.get(fetched.topic)
            record = fetched if unwrap is None else unwrap(fetched)
            if record is None:
                self.acknowledge(lock, AckType.GAP)
            else:
                self.buffer.append((lock, record))

    # Routing

    def _known(self, partitions: Assignment) -> list[TopicIdPartition]:
        return [
            TopicIdPartition(topic_id, topic.name, number)
            for topic_id, number in partitions
            if (topic := self.cluster.topic_by_id(topic_id)) is not None
        ]

    def _is_idle(self) -> bool:
        return asyncio.get_running_loop().time() - self._worked_at > IDLE_SECONDS

    def _leader_count(self) -> int:
        return sum(1 for session in self._sessions.values() if session.partitions)

    def _route(self, group: asyncio.TaskGroup) -> None:
        by_leader = defaultdict(list)
        wanted = self._assignment | {(topic_id, 0) for topic_id in self._sources.values()}
        for partition in self._known(wanted):
            leader = self.cluster.leader(partition.by_name)
            if leader >= 0:
                by_leader[leader].append(partition)
        if sum(map(len, by_leader.values())) < len(wanted):
            self.refresh_metadata()
        for node_id in by_leader.keys() - self._sessions.keys():
            self._sessions[node_id] = ShareSession(self, node_id, Ledger(node_id, self._record_outcomes))
            group.create_task(self._sessions[node_id].run(), name=f"share session {node_id}")
        for node_id, session in self._sessions.items():
            session.partitions = frozenset(by_leader[node_id])
            session.wake.set()
        self.distribute_demand()

    def _record_outcomes(self, acks: Sequence[Ack]) -> None:
        self.outcomes.record(acks)
        self.notify()

    async def _keep_metadata_fresh(self) -> None:
        backoff = request_backoff(self.cluster.rng, initial=0.1)
        while True:
            await wait_for(self._stale, self.settings.metadata_seconds)
            self._stale.clear()
            try:
                await self.cluster.refresh([*self.settings.topics, *self._sources])
            except (ConnectionError, KafkaError) as error:
                self._stale.set()
                if isinstance(error, KafkaError) and not is_retriable(error):
                    self.report(error)
            await asyncio.sleep(backoff.next_seconds())
            if not self._stale.is_set():
                backoff.reset()
