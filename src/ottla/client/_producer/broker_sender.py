"""The produce requests to one broker: the partitions with batches to send, and the connection.

A lane sends its requests one after the other, so the batches of a partition reach the broker in sequence order.
"""

import asyncio
from collections import deque
from typing import TYPE_CHECKING, Final

from ottla.client._cluster.retry import request_backoff
from ottla.client._producer.accumulator import PartitionQueue
from ottla.client._producer.batch import Batch
from ottla.net.peer import Peer
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ottla.client._producer.produce_request import RequestTemplate
    from ottla.client._producer.sender import Sender


TIMER_TOLERANCE: Final = 0.002


class BrokerSender:
    """The queues that one broker leads and that have batches to send, and the number of requests in flight."""

    def __init__(self, sender: "Sender", node_id: int) -> None:
        self.sender = sender
        self.node_id = node_id
        self.ready: deque[PartitionQueue] = deque()
        self.in_flight = 0
        self.forms: dict[PartitionQueue, RequestTemplate] = {}
        self.trouble: ConnectionError | None = None
        """The reason why the broker cannot be reached at present."""
        self._peer: Peer | None = None
        """The connection used last. It is valid as long as the metadata does not change."""
        self._generation = -1
        self._scheduled = False
        self._waiting = False
        """True while a task waits for a connection, or for room on it."""

    def schedule(self) -> None:
        """Send the due batches at the end of the current loop callback, or else in the next iteration of the loop."""
        if not self._scheduled:
            self._scheduled = True
            self.sender.turn.at_end(self._pump)

    def send_now(self) -> bool:
        """Send the due batches if no request is in flight. Return True if they were sent.

        If a request is in flight, wait until the end of the current loop callback, so that more records share the
        request.
        """
        if not self.in_flight:
            self._pump()
            if self.in_flight:
                return True
        self.schedule()
        return False

    def release(self) -> list[PartitionQueue]:
        """Return all queues and forget them: another broker may lead them now."""
        queues = list(self.ready)
        self.ready.clear()
        self.forms.clear()
        for queue in queues:
            queue.lane = None
        return queues

    def _pump(self) -> None:
        self._scheduled = False
        sender = self.sender
        if sender.stopping or self._waiting or not self.ready or not sender.have_producer():
            return
        peer, generation = self._peer, sender.cluster.generation
        if peer is None or generation != self._generation or peer.renew_at is not None:
            peer = self._peer = sender.cluster.connected(self.node_id)
            self._generation = generation
        if peer is None or not peer.ready:
            self._peer = None
            self._waiting = True
            sender.spawn(self._wait_ready(), f"producer lane {self.node_id}")
            return
        while self.in_flight < sender.settings.in_flight_max:
            batches = self._take(peer)
            if not batches:
                return
            if (meter := sender.cluster.meter) is not None:
                meter.record_written(sum(len(batch.encoded()) for batch in batches))
            sender.submit(self, peer, batches)
            if not self.ready:
                return
            if not peer.ready:
                self.schedule()
                return

    def _end_waiting(self) -> None:
        self._waiting = False
        self.schedule()

    async def _wait_ready(self) -> None:
        """Wait for a connection that takes requests, as long as batches wait for this broker."""
        sender = self.sender
        backoff = request_backoff(sender.cluster.rng, initial=sender.settings.retry_seconds)
        try:
            while self.ready and not sender.stopping:
                try:
                    peer = await sender.cluster.peer(self.node_id)
                    await peer.wait_ready()
                    self.trouble = None
                    return
                except KafkaError as error:
                    # Wrong credentials or a broker that is too old: another try would fail as well.
                    for queue in self.release():
                        sender.give_up_waiting(queue, error)
                except ConnectionError as error:
                    self.trouble = error
                    sender.want_metadata(queue.partition.topic for queue in self.ready)
                    await asyncio.sleep(backoff.next_seconds())
        finally:
            self._end_waiting()

    def _take(self, peer: Peer) -> list[Batch]:
        """Take at most one batch of each partition, together at most the size of one request.

        Queues that another broker leads are not in the list: ``release`` removed them when the metadata changed.
        """
        sender = self.sender
        accumulator, settings = sender.accumulator, sender.settings
        room = settings.request_bytes_max
        lingers = accumulator.linger_seconds > 0
        batches: list[Batch] = []
        again: list[PartitionQueue] = []
        for _ in range(len(self.ready)):
            queue = self.ready.popleft()
            queue.lane = None
            if not queue.may_send(settings.in_flight_max):
                continue
            if lingers or queue.muted_until:
                now = sender.loop.time() + TIMER_TOLERANCE
                if accumulator.due_at(queue) > now:
                    if queue.muted_until > now:
                        sender.loop.call_at(queue.muted_until, sender.mark, queue)
                    continue
            size = queue.waiting[0].size
            if batches and size > room:
                again.append(queue)
                continue
            batch = sender.take(queue, peer)
            if batch is None:
                continue
            batches.append(batch)
            room -= size
            if queue.waiting:
                again.append(queue)
        for queue in again:
            queue.lane = self
            self.ready.append(queue)
        return batches
