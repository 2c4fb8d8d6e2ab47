"""The fetch requests to one broker: one at a time, each from the offset where the last one ended.

There are two ways to the next request. The lane's task checks all partitions before a request. While only one partition
gets records and nothing else changes, that check is needless: then the callback that takes an answer sends the next
request itself, and the task keeps waiting.

``run`` -> ``_fetch`` -> request -> ``_answered`` -> ``_continue`` -> (one partition moved) request -> ``_answered`` ...
``run`` -> ``_fetch`` -> request -> ``_answered`` -> ``_Round.over`` -> ``run``
"""

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.client._cluster.retry import is_retriable, request_backoff
from ottla.client._consumer.fetch_session import SESSION_LOST, TOPIC_ID_VERSION, FetchPosition, FetchSession
from ottla.client._consumer.positions import Reading
from ottla.client._errors import error_of
from ottla.keys.atomic_appends import AtomicAppends
from ottla.model import Uuid
from ottla.net.peer import Peer
from ottla.runtime.futures import coalesced, wait_for
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.fetch_response import FetchResponse
from ottla.wire.template import Filled

if TYPE_CHECKING:
    from ottla.client._consumer.fetcher import Fetcher

FETCH_CONNECTION: Final = "fetch"
"""The name of the connection for fetches. A broker serves the requests of a connection one after the other, and a fetch
may wait there, so fetches have their own connection.
"""

Asked = tuple[Reading, int]
"""A reading, and the offset from which it was fetched."""


class _Round(Struct, eq=False):
    """Successive requests for the same readings to the same broker."""

    peer: Peer
    version: int
    seconds: float
    asked: dict[tuple[str, int], Asked]
    names: Mapping[Uuid, str]
    generations: tuple[int, int]
    over: "asyncio.Future[None]"
    """Resolved when the task has to check all partitions again."""
    refuses_atomic_appends: bool
    """True if the requests are ``read_uncommitted`` only by default."""
    continued: bool = False
    """True if the round has more than one request."""
    moved: tuple[str, int] = ("", -1)
    """The partition that the last request named, if the callback sent it."""


class BrokerFetcher:
    """Fetches the partitions that the fetcher wants from one broker, until the fetcher stops."""

    def __init__(self, fetcher: "Fetcher", node_id: int) -> None:
        self.wake = asyncio.Event()
        """Set when the partitions to fetch may have changed."""
        self._fetcher = fetcher
        self._node_id = node_id
        self._session = FetchSession()
        self._atomic_appends = AtomicAppends()
        self._loop = asyncio.get_running_loop()
        self._round: _Round | None = None

    async def run(self) -> None:
        fetcher, cluster = self._fetcher, self._fetcher.cluster
        outages = cluster.outages
        backoff = request_backoff(cluster.rng, initial=0.05)
        begun = False
        while not fetcher.stopping:
            if cluster.meter is not None and (seconds := await cluster.meter.pause_seconds()):
                self.wake.clear()
                if not fetcher.stopping:
                    await wait_for(self.wake, seconds)
                continue
            wanted = fetcher.wanted(self._node_id)
            if begun and not wanted:
                self._round = None
                await self.wake.wait()
                self.wake.clear()
                continue
            self.wake.clear()
            begun = True
            broker = cluster.brokers.get(self._node_id)
            try:
                # The first time, connect even if there is nothing to fetch yet (``Fetcher.expect``).
                peer = await cluster.peer(self._node_id, connection=FETCH_CONNECTION)
                outages.back(broker)
                if wanted:
                    await self._fetch(peer, wanted)
                backoff.reset()
            except (ConnectionError, KafkaError) as error:
                self._session.reset()
                if self._round is not None and self._round.continued:
                    self._round.continued = False
                    backoff.reset()
                if not is_retriable(error):
                    fetcher.fail(error)
                elif isinstance(error, ConnectionError) and broker is not None and not cluster.closed:
                    outages.lost(broker, error)
                fetcher.mark_stale(wanted or fetcher.wanted(self._node_id))
                await cluster.pause(backoff.next_seconds())

    async def _fetch(self, peer: Peer, readings: list[Reading]) -> None:
        """Fetch once, and keep fetching while one partition moves and nothing else changes."""
        fetcher, cluster = self._fetcher, self._fetcher.cluster
        wanted = {
            reading.partition: FetchPosition(
                reading.fetched, fetcher.topic_id_of(reading.partition.topic), cluster.leader_epoch(reading.partition)
            )
            for reading in readings
        }
        names = {want.topic_id: partition.topic for partition, want in wanted.items()}
        version = peer.version_of(ApiKey.FETCH)
        if version >= TOPIC_ID_VERSION and Uuid.ZERO in names:
            version = TOPIC_ID_VERSION - 1
        request = self._session.request(wanted, fetcher.settings, version)
        if cluster.meter is not None and cluster.meter.fetch_bytes_max is not None:
            request.max_bytes = min(request.max_bytes, cluster.meter.fetch_bytes_max)
        if fetcher.extra_wait_ms:
            request.max_wait_ms = round(1000 * coalesced(request.max_wait_ms / 1000))
        self._round = round_ = _Round(
            peer,
            version,
            fetcher.settings.max_wait_ms / 1000 + peer.limits.request_seconds,
            {reading.partition: (reading, reading.fetched) for reading in readings},
            names,
            (fetcher.readings.generation, cluster.generation),
            self._loop.create_future(),
            refuses_atomic_appends=fetcher.settings.isolation_level is None,
        )
        peer.grace_seconds = fetcher.extra_wait_ms / 1000
        answer = await peer.submit(ApiKey.FETCH, request, version, seconds=round_.seconds)
        answer.then(self._answered, self._failed)
        await round_.over

    def _answered(self, response: FetchResponse | Filled) -> None:
        """Take an answer. This runs in the callback of the connection, so the application's task is scheduled before
        this lane's.
        """
        round_ = self._round
        assert round_ is not None, "a request came first"
        try:
            is_refused = round_.refuses_atomic_appends and self._has_atomic_append(response)
            if is_refused:
                self._fetcher.read_only_committed()  # The same offsets are fetched again.
            if isinstance(response, Filled):
                if not is_refused:
                    self._fetcher.stock_more(*round_.asked[round_.moved], response)
                self._loop.call_soon(self._continue_by_template, round_)
                return
            if response.error_code:
                readings = [reading for reading, _ in round_.asked.values()]
                self._session_failed(ErrorCode.of(response.error_code), readings)
            else:
                self._session.answered(response.session_id)
                if response.node_endpoints:
                    self._fetcher.cluster.note_brokers(response.node_endpoints)
                if is_refused:
                    # The broker takes the dropped data for delivered, and need not name those partitions again.
                    self._session.reset()
                else:
                    self._fetcher.stock(round_.asked, round_.names, response)
        except Exception as error:
            self._failed(error)
            return
        topics = response.responses
        if len(topics) == 1 and len(topics[0].partitions) == 1 and response.session_id:
            name = topics[0].topic or round_.names.get(topics[0].topic_id, "")
            self._loop.call_soon(self._continue, round_, (name, topics[0].partitions[0].partition_index))
        elif not round_.over.done():
            round_.over.set_result(None)

    def _has_atomic_append(self, response: FetchResponse | Filled) -> bool:
        are_in = self._atomic_appends.are_in
        if isinstance(response, Filled):
            return are_in(response.records)
        return any(are_in(partition.records) for topic in response.responses for partition in topic.partitions)

    def _failed(self, error: Exception) -> None:
        round_ = self._round
        assert round_ is not None, "a request came first"
        if not round_.over.done():
            round_.over.set_exception(error)

    def _continue_by_template(self, round_: _Round) -> None:
        """Continue after an answer that was read by template. The application has its records by now."""
        self._session.answered(self._session.session_id)
        self._continue(round_, round_.moved)

    def _continue(self, round_: _Round, partition: tuple[str, int]) -> None:
        """Send the next request if only this partition has moved; otherwise let the task check all partitions."""
        if round_.over.done():
            return
        try:
            if not self._send_next(round_, partition):
                round_.over.set_result(None)
        except Exception as error:
            self._failed(error)

    def _send_next(self, round_: _Round, partition: tuple[str, int]) -> bool:
        reading, offset = round_.asked.get(partition, (None, -1))
        if reading is None or reading.fetched == offset or not self._unchanged(round_):
            return False
        peer, fetched = round_.peer, reading.fetched
        round_.asked[partition] = reading, fetched
        round_.moved = partition
        round_.continued = True
        correlation_id = peer.next_correlation_id()
        frame, read = self._session.frame(reading.partition, fetched, peer.client_id, correlation_id)
        answer = peer.submit_frame(
            ApiKey.FETCH, round_.version, correlation_id, [frame], seconds=round_.seconds, read=read
        )
        answer.then(self._answered, self._failed)
        return True

    def _unchanged(self, round_: _Round) -> bool:
        """Return True if the task would fetch the same readings from the same connection."""
        fetcher = self._fetcher
        if self.wake.is_set() or fetcher.stopping or fetcher.full or not round_.peer.ready or not round_.peer.fresh:
            return False
        if fetcher.stops is not None:
            return False
        meter = fetcher.cluster.meter
        if meter is not None and (meter.fetch_bytes_max is not None or not meter.is_clear()):
            return False
        if round_.generations != (fetcher.readings.generation, fetcher.cluster.generation):
            return False
        for reading, _ in round_.asked.values():  # noqa: SIM110 - a generator would cost more than what it looks at
            # A follower is used only for a limited time.
            if not reading.fetchable or reading.replica >= 0:
                return False
        return True

    def _session_failed(self, code: ErrorCode, readings: list[Reading]) -> None:
        self._session.reset()
        if code not in SESSION_LOST:
            raise error_of(code, "fetch")
        if code.stale_metadata:
            self._fetcher.mark_stale(readings)
