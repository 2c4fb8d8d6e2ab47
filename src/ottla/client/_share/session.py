"""The share session with one broker: fetches, acknowledgements and renewals, one request at a time.

A session belongs to its connection. When that ends, the broker releases the session's records.

Each request has the next epoch of the session, so none can overtake a fetch that waits at the broker. A fetch therefore
waits there only while the member holds no records. Otherwise it returns almost at once, and the session waits in the
client, where an acknowledgement can interrupt it (docs/design/clients.md#share-consumer).
"""

import asyncio
from collections.abc import Iterable
from typing import Any, Final, Protocol

from ottla.client._cluster.cluster import Cluster, topic_error
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import is_retriable, request_backoff
from ottla.client._errors import ClientClosedError, error_of, raise_for
from ottla.client._share.acquired import read_acquired
from ottla.client._share.ledger import AckRanges, Ledger, Lock, TopicIdPartition
from ottla.client._share.records import ShareRecord
from ottla.client._share.requests import RENEW_VERSION, ShareSettings, acknowledge_request, fetch_request
from ottla.net.peer import Peer
from ottla.runtime.backoff import Backoff
from ottla.runtime.futures import wait_for
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError

OPEN_EPOCH: Final = 0
CLOSE_EPOCH: Final = -1
EPOCH_MAX: Final = 2**31 - 1
RECORD_LIMIT_MODE: Final = 1
SHORT_WAIT_MS: Final = 10
TURN_WAIT_MS: Final = 100
"""How long an idle member waits at each leader, if it wants too few records to ask all of them at once."""
EMPTY_BACKOFF_SECONDS: Final = (0.002, 0.1)
"""The first and the longest pause after a short fetch without records."""
EARLY_ANSWER_SECONDS: Final = 0.08
"""A fetch that has waited longer needs no pause."""
RENEWAL_CHECKS: Final = 4
"""The checks within the duration of a lock. A lock is renewed between a quarter and half of it."""


class SessionOwner(Protocol):
    """What the sessions of a member have in common."""

    cluster: Cluster
    settings: ShareSettings
    record_limit: bool

    def fetch_wait_ms(self) -> int: ...
    def may_renew(self) -> bool: ...
    def distribute_demand(self) -> None: ...
    def deliver(self, records: Iterable[tuple[Lock, ShareRecord]]) -> None: ...
    def report(self, error: KafkaError) -> None: ...
    def refresh_metadata(self) -> None: ...


class ShareSession:
    """Sends the acknowledgements of ``ledger``, and fetches from ``partitions`` whenever it is given a ``quota``."""

    def __init__(self, owner: SessionOwner, node_id: int, ledger: Ledger) -> None:
        self._owner = owner
        self._node_id = node_id
        self._loop = asyncio.get_running_loop()
        self.ledger = ledger
        self.partitions: frozenset[TopicIdPartition] = frozenset()
        self.quota = 0
        """The number of records that the next or current fetch may acquire."""
        self.wake = asyncio.Event()
        self._peer: Peer | None = None
        self._epoch = OPEN_EPOCH
        self._in_session: frozenset[TopicIdPartition] = frozenset()
        self._paused_until = 0.0
        self._renewals_checked_at = 0.0
        self._empty_backoff = Backoff(*EMPTY_BACKOFF_SECONDS, rng=owner.cluster.rng)
        self._logged: set[ErrorCode] = set()
        self._closing = False

    @property
    def can_fetch(self) -> bool:
        """True if the session would use a new quota."""
        return bool(self.partitions) and not (self.quota or self._paused_until or self._closing)

    @property
    def connected(self) -> bool:
        return self._peer is not None and self._peer.connected

    async def run(self) -> None:
        """Serve the session until ``close``."""
        backoff = request_backoff(self._owner.cluster.rng, initial=0.05)
        try:
            while not self._closing or self._epoch != OPEN_EPOCH:
                try:
                    await self._step()
                except (ConnectionError, KafkaError) as error:
                    if self._epoch != OPEN_EPOCH:
                        backoff.reset()
                    reason = error
                    if not isinstance(reason, KafkaError):
                        reason = error_of(ErrorCode.NETWORK_EXCEPTION, str(error))
                    self._end(reason)
                    self._handle(reason)
                    self._paused_until = self._loop.time() + backoff.next_seconds()
                self._owner.distribute_demand()
        finally:
            self._end(ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the consumer was closed"))

    def close(self) -> None:
        """Make ``run`` send the remaining acknowledgements, release all other records, and return."""
        self._closing = True
        self.wake.set()

    async def _step(self) -> None:
        """Send the requests that are due, or wait until some may be."""
        self.wake.clear()
        await self._renew()
        if self._closing or not self.partitions:
            self.quota = 0
        acks = self.ledger.take_final(self._loop.time())
        # In a fetch, an acknowledgement would add a revoked partition to the session again.
        if self.quota and acks.keys() <= self.partitions:
            await self._fetch(acks)
        elif acks:
            await self._acknowledge(acks)
        elif self.can_fetch and not self.partitions <= self._in_session:
            await self._add_partitions()
        elif not self.ledger.has_unsent:
            await (self._close_session() if self._closing else self._wait())
        if self._paused_until <= self._loop.time():
            self._paused_until = 0.0

    async def _wait(self) -> None:
        deadlines = [self._paused_until] if self._paused_until else []
        if self.ledger.holds_locks:
            deadlines.append(self._renewals_checked_at + self.ledger.lock_seconds / RENEWAL_CHECKS)
        if deadlines:
            await wait_for(self.wake, min(deadlines) - self._loop.time())
        else:
            await self.wake.wait()

    async def _renew(self) -> None:
        now = self._loop.time()
        interval = self.ledger.lock_seconds / RENEWAL_CHECKS
        if now >= self._renewals_checked_at + interval:
            self._renewals_checked_at = now
            if self._owner.may_renew():
                self.ledger.renew_older_than(interval, now)
        renewals = self.ledger.take_renewals(now)
        if not renewals:
            return
        peer = await self._connection()
        if peer.version_of(ApiKey.SHARE_ACKNOWLEDGE) >= RENEW_VERSION:
            await self._acknowledge(renewals, renews=True)
            return
        refusal = error_of(ErrorCode.UNSUPPORTED_VERSION, "renewing a lock needs Apache Kafka 4.2 or newer")
        for partition in renewals:
            self.ledger.answered(partition, refusal, now)

    async def _fetch(self, acks: AckRanges) -> None:
        owner = self._owner
        wanted = self.partitions
        peer = await self._connection()
        request = fetch_request(owner.settings, wanted, self._in_session, acks)
        request.max_records = request.batch_size = self.quota
        request.max_wait_ms = min(owner.settings.max_wait_ms, SHORT_WAIT_MS if acks else owner.fetch_wait_ms())
        if owner.record_limit and peer.version_of(ApiKey.SHARE_FETCH) >= RENEW_VERSION:
            request.share_acquire_mode = RECORD_LIMIT_MODE
        sent_at = self._loop.time()
        results = await self._exchange(peer, ApiKey.SHARE_FETCH, request, wanted, wait_ms=request.max_wait_ms)
        self._in_session = wanted
        # Before the records, because a released record can come back in the same response.
        for partition in acks:
            result = _required(results, partition)
            self._answered(partition, result.acknowledge_error_code, result.acknowledge_error_message, sent_at)
        for partition, result in results.items():
            self._receive(partition, result)
        self.quota = 0
        now = self._loop.time()
        if any(result.acquired_records for result in results.values()):
            self._empty_backoff.reset()
        elif now - sent_at < EARLY_ANSWER_SECONDS:
            self._paused_until = now + self._empty_backoff.next_seconds()
        if not any(result.error_code for result in results.values()):
            self._logged.clear()

    async def _add_partitions(self) -> None:
        """Add newly assigned partitions to the session, without acquiring records.

        A leader applies ``share.auto.offset.reset`` at the first fetch. If that waited for the program's demand,
        ``latest`` would skip the records that are written while the program is busy.
        """
        wanted = self.partitions
        peer = await self._connection()
        request = fetch_request(self._owner.settings, wanted, self._in_session, {})
        request.min_bytes = 0
        request.max_bytes = 0
        results = await self._exchange(peer, ApiKey.SHARE_FETCH, request, wanted)
        self._in_session = wanted
        for partition, result in results.items():
            self._receive(partition, result)

    def _receive(self, partition: TopicIdPartition, result: Any) -> None:
        code = ErrorCode.of(result.error_code)
        if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            self._handle(topic_error(partition.topic, code))
        elif code is not ErrorCode.NONE:
            self._handle(error_of(code, f"{partition}: {result.error_message or code.description}"))
        elif result.acquired_records:
            data = memoryview(result.records or b"")
            check_crcs = self._owner.settings.check_crcs
            acquired = read_acquired(partition.by_name, data, result.acquired_records, check_crcs=check_crcs)
            now = self._loop.time()
            self.ledger.skip(partition, acquired.without_record)
            self._owner.deliver(
                (self.ledger.acquire(partition, record.offset, now), record) for record in acquired.records
            )
            if acquired.damage is not None:
                self._owner.report(KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{partition}: {acquired.damage.message}"))

    async def _acknowledge(self, acks: AckRanges, *, renews: bool = False) -> None:
        request = acknowledge_request(self._owner.settings, acks)
        request.is_renew_ack = renews
        sent_at = self._loop.time()
        results = await self._exchange(await self._connection(), ApiKey.SHARE_ACKNOWLEDGE, request, acks)
        for partition in acks:
            result = _required(results, partition)
            self._answered(partition, result.error_code, result.error_message, sent_at)

    def _answered(self, partition: TopicIdPartition, code: int, message: str | None, sent_at: float) -> None:
        self.ledger.answered(partition, error_of(code, message) if code else None, sent_at)

    async def _close_session(self) -> None:
        self._epoch = CLOSE_EPOCH
        await self._acknowledge({})
        self._epoch = OPEN_EPOCH

    async def _connection(self) -> Peer:
        cluster = self._owner.cluster
        if self._peer is None:
            self._peer = await cluster.peer(self._node_id, connection="share")
        elif not self._peer.fresh:
            await cluster.reauthenticate(self._peer)
        return self._peer

    async def _exchange(
        self, peer: Peer, api_key: ApiKey, request: Any, partitions: Iterable[TopicIdPartition], *, wait_ms: int = 0
    ) -> dict[TopicIdPartition, Any]:
        """Send the session's next request, and return the results for those of ``partitions`` that have one."""
        cluster = self._owner.cluster
        request.share_session_epoch = self._epoch
        peer.grace_seconds = wait_ms / 1000
        response = await peer.request(api_key, request, seconds=cluster.limits.request_seconds + wait_ms / 1000)
        raise_for(response.error_code, response.error_message, f"share session with broker {self._node_id}")
        self._epoch = self._epoch % EPOCH_MAX + 1
        if response.acquisition_lock_timeout_ms > 0:
            self.ledger.lock_seconds = response.acquisition_lock_timeout_ms / 1000
        cluster.note_brokers(response.node_endpoints)
        by_id = {(partition.topic_id, partition.partition): partition for partition in partitions}
        results = {
            partition: result
            for topic in response.responses
            for result in topic.partitions
            if (partition := by_id.get((topic.topic_id, result.partition_index))) is not None
        }
        for partition, result in results.items():
            if result.error_code in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH):
                leader = result.current_leader
                cluster.note_leader(partition.by_name, leader.leader_id, leader.leader_epoch)
        return results

    def _handle(self, error: KafkaError) -> None:
        """Pass an error to the program, unless a later fetch may succeed."""
        if error.code.stale_metadata:
            self._owner.refresh_metadata()
        elif not is_retriable(error) and error.code not in (ErrorCode.FENCED_STATE_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID):
            self._owner.report(error)
        elif error.code not in self._logged:
            self._logged.add(error.code)
            logger.warning("share group %s: %s; trying again", self._owner.settings.group_id, error)

    def _end(self, reason: KafkaError) -> None:
        """Give up the session. Closing its connection makes the broker release the records at once."""
        if self._peer is not None:
            self._peer.close()
        self._peer = None
        self._epoch = OPEN_EPOCH
        self._in_session = frozenset()
        self.quota = 0
        self.ledger.lose_all(reason)


def _required(results: dict[TopicIdPartition, Any], partition: TopicIdPartition) -> Any:
    if partition not in results:
        raise error_of(ErrorCode.UNKNOWN_SERVER_ERROR, f"the broker did not answer the acknowledgements of {partition}")
    return results[partition]
