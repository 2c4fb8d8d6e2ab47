"""Acquire records for one fetch from the partitions of its session, and wait if there are none.

Records are acquired only in the call that answers the fetch, so no lock runs down while a request waits.
"""

import asyncio
from collections.abc import Callable, Iterator
from math import ceil
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.broker.shares.delivery.parts import DeliveryParts
from ottla.broker.shares.delivery.share_partition import Delivery, SharePartition
from ottla.net.deferred import Deferred
from ottla.shares.delivery.selection import OFFSET_MAX, Demand
from ottla.shares.delivery.sessions import ShareSession
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import KafkaError

REFRESH_WAIT_MS: Final = 250
"""Bounds the time for which a slow share coordinator delays the records of other partitions."""

type Fetched = dict[SharePartitionKey, Delivery | KafkaError]


class ShareFetchLimits(Struct, frozen=True, kw_only=True):
    """The limits of a whole request. Its first batch is returned even if it exceeds ``max_bytes``."""

    demand: Demand
    min_bytes: int
    max_bytes: int
    max_wait_ms: int


class ShareFetch:
    """One ShareFetch request. ``result`` resolves when there are records or errors, or when the time is over."""

    def __init__(
        self,
        session: ShareSession,
        limits: ShareFetchLimits,
        find: Callable[[SharePartitionKey], SharePartition],
        parts: DeliveryParts,
    ) -> None:
        """``find`` raises ``KafkaError`` for a partition that the member may not read here. It is called for each
        attempt, so that a revoked permission also applies to a waiting fetch."""
        self.result: Deferred[Fetched] = Deferred()
        self._session = session
        self._limits = limits
        self._find = find
        self._shares = parts.shares
        self._timeouts = parts.timeouts
        self._now_ms = parts.lock_time_ms
        self._has_begun = False
        self._fetched: Fetched = {}
        self._watched: list[SharePartition] = []

    def start(self) -> None:
        """Read the stored states that are due, and then begin to acquire.

        A state is trusted only for seconds after the last call to the coordinator. Without this read, a member with
        slow jobs would get records only from the partition that it has just acknowledged.
        """
        if reads := list(self._refresh()):
            self._timeouts.add(REFRESH_WAIT_MS, self._begin)
            all_read = asyncio.gather(*reads, return_exceptions=True)
            all_read.add_done_callback(lambda _: self._begin())
        else:
            self._begin()

    def attempt(self) -> None:
        """Answer if there are enough records, or an error."""
        if not self.result.is_over and self._has_min_bytes():
            self._acquire()
            if self._fetched:
                self.answer()

    def fail(self, key: SharePartitionKey, error: KafkaError) -> None:
        self._fetched[key] = error
        self.answer()

    def answer(self) -> None:
        """Answer now, and acquire no more records."""
        if self.result.is_over:
            return
        self._timeouts.discard(self._limits.max_wait_ms, self._finish)
        for partition in self._watched:
            partition.discard_waiting(self)
        self.result.set(self._fetched)

    def _refresh(self) -> Iterator[asyncio.Task[None]]:
        for key in self._session.partitions():
            try:
                read = self._find(key).stored.refresh()
            except KafkaError:
                continue  # The acquisition reports the error.
            if read is not None:
                yield read

    def _begin(self) -> None:
        if self._has_begun:
            return
        self._has_begun = True
        self._timeouts.discard(REFRESH_WAIT_MS, self._begin)
        if self._limits.max_wait_ms <= 0 or not self._session.partitions():
            self._finish()
            return
        self.attempt()
        if not self.result.is_over:
            self._timeouts.add(self._limits.max_wait_ms, self._finish)
            self._watched = [self._find(key) for key in self._session.partitions()]
            for partition in self._watched:
                partition.add_waiting(self)

    def _finish(self) -> None:
        if not self.result.is_over:
            self._acquire()
            self.answer()

    def _has_min_bytes(self) -> bool:
        min_bytes = self._limits.min_bytes
        if min_bytes <= 1:
            return True
        try:
            return sum(self._find(key).visible_bytes(min_bytes) for key in self._session.partitions()) >= min_bytes
        except KafkaError:
            return True  # The acquisition reports the error.

    def _acquire(self) -> None:
        session = self._session
        readable = self._readable()
        if self._shares.is_stopping:
            # The stop releases the records of each connection that it closes, while their members still work on them.
            return
        shares = {partition: partition.share_of(session.member.member_id) for partition in readable}
        now_ms = self._now_ms()
        share = max(min(sum(shares.values()), OFFSET_MAX), session.pace.quick_count(now_ms), 1)
        demand = replace(self._limits.demand, share=ceil(share))
        max_bytes = self._limits.max_bytes
        for partition, own in shares.items():
            if not own and partition.stored.ledger is not None:
                continue
            try:
                delivery = partition.acquire(demand, max_bytes)
            except KafkaError as error:
                self._refuse(partition.key, error)
                continue
            if delivery is None:
                continue
            self._fetched[partition.key] = delivery
            session.record_served(partition.key)
            session.pace.record_delivery(now_ms)
            count = delivery.selection.count
            demand = replace(demand, records_max=demand.records_max - count, share=demand.share - count, is_first=False)
            max_bytes -= len(delivery.records)
            if min(demand.records_max, demand.share, max_bytes) <= 0 or delivery.selection.is_exclusive:
                break

    def _readable(self) -> list[SharePartition]:
        partitions = []
        for key in self._session.partitions():
            try:
                partitions.append(self._find(key))
            except KafkaError as error:
                self._refuse(key, error)
        return partitions

    def _refuse(self, key: SharePartitionKey, error: KafkaError) -> None:
        # The frames of the traceback refer to this object, which would be a reference cycle.
        self._fetched[key] = error.with_traceback(None)
