"""Sends batches to the leaders of their partitions, with a lane for each broker and retries in order.

All steps between a record and the socket are synchronous. When a batch is full or has lingered, its queue is marked;
the lane of the partition's leader takes the due batches in the same iteration of the event loop. Tasks only wait: for
connections, metadata and producer ids.

Invariants:
- A lane sends its requests one after the other, so the batches of a partition reach the broker in sequence order.
- An idempotent producer writes no record twice. If it is not known whether a batch was written, the batch is sent again
  with the same numbers, or it is given up and its partition continues in the next epoch.
- Every batch is acknowledged or fails within ``delivery_seconds``. After ``stop`` no batch is unfinished.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterable
from functools import partial
from operator import attrgetter
from typing import Any, Final, Protocol

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.metadata import topic_error
from ottla.client._cluster.retry import pause_seconds, request_backoff
from ottla.client._errors import ClientClosedError, KafkaTimeoutError, error_of
from ottla.client._producer.accumulator import Accumulator, PartitionQueue
from ottla.client._producer.batch import NO_PRODUCER, Batch
from ottla.client._producer.broker_sender import BrokerSender
from ottla.client._producer.conditions import leaves_doubt, no_index_error, refusal_to_send, unknown_outcome
from ottla.client._producer.produce_request import ProduceRequests
from ottla.client._producer.rejections import rejection_of
from ottla.client._producer.settings import SenderSettings
from ottla.model import TopicPartition, Uuid
from ottla.net.peer import Peer
from ottla.runtime.turn import of_running_loop
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse
from ottla.wire.template import Filled

logger: Final = logging.getLogger("ottla.client")

EXPIRY_PAUSE_MAX: Final = 1.0
UNKNOWN_FATE: Final = (
    ErrorCode.NETWORK_EXCEPTION,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
)
TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
NUMBERS_REFUSED: Final = (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID)


class Transaction(Protocol):
    """The part of a transaction that the sender uses."""

    transactional_id: str
    producer: tuple[int, int]

    def failure(self) -> KafkaError | None:
        """Return the error for the unsent records of a transaction that cannot commit any more."""
        ...

    def may_send(self, partition: TopicPartition) -> bool:
        """Return True if the coordinator knows that the transaction writes to this partition. Otherwise tell the
        coordinator, and wake the sender afterwards.
        """
        ...

    def produce_version(self, newest: int) -> int: ...
    def fail(self, error: KafkaError) -> KafkaError:
        """Note that a batch failed. Return the error to raise in the program."""
        ...


class Sender:
    """Sends the batches of the accumulator until it is stopped."""

    def __init__(
        self,
        cluster: Cluster,
        accumulator: Accumulator,
        settings: SenderSettings,
        transaction: Transaction | None = None,
    ) -> None:
        self.cluster = cluster
        self.accumulator = accumulator
        self.settings = settings
        self.turn = of_running_loop()
        self.loop = self.turn.loop
        self.stopping = False
        self._transaction = transaction
        self._requests = ProduceRequests(cluster, settings, transaction)
        self._lanes: dict[int, BrokerSender] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._group: asyncio.TaskGroup | None = None
        self._stop = asyncio.Event()
        self._producer = NO_PRODUCER
        self._producer_wanted = False
        self._topics_wanted: set[str] = set()
        self._refreshing = False
        self._room: list[asyncio.Future[None]] = []
        self.on_stop: list[Callable[[], object]] = []
        """Called when sending has ended, for any reason."""

    async def run(self) -> None:
        """Send until ``stop``."""
        self.cluster.listeners.append(self._metadata_changed)
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                self.spawn(self._expire_batches(), "producer expiry")
                self.spawn(self._keep_metadata_fresh(), "producer metadata age")
                await self._stop.wait()
                for task in self._tasks:
                    task.cancel()
        finally:
            if not self.stopping and not self.accumulator.empty:
                logger.warning(
                    "%d records were not acknowledged when the event loop of their producer ended: "
                    "close the producer, or use it in an `async with` block",
                    self.accumulator.open_records,
                )
            self.stop()

    def stop(self) -> None:
        """End ``run``. Records that are not acknowledged fail."""
        self.stopping = True
        for callback in self.on_stop:
            callback()
        self._give_up_all(closed_error())
        self._stop.set()

    def spawn(self, coroutine: Coroutine[Any, Any, None], name: str) -> None:
        """Start a task that waits for something. It ends with the sender."""
        assert self._group is not None, "run() comes first"
        if self.stopping:
            coroutine.close()
            return
        task = self._group.create_task(coroutine, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def opened(self, batch: Batch, *, send_now: bool = False) -> None:
        """Note a new batch: it is sent when it has lingered or is full. With ``send_now`` the caller promises to call
        that method when the batch has a record.
        """
        linger = self.accumulator.linger_seconds
        if linger > 0 and not self.accumulator.flushing:
            self.loop.call_at(batch.created_at + linger, self._lingered, batch)
            return
        lane = self._enlist(batch.queue)
        if lane is not None and (linger > 0 or not send_now):
            lane.schedule()

    def _lingered(self, batch: Batch) -> None:
        if batch.attempts == 0 and not batch.settled:
            batch.full = True
            self.mark(batch.queue)

    def send_now(self, queue: PartitionQueue) -> bool:
        """Send the batch that was just filled, unless batches linger or a request to its broker is in flight. Return
        True if it was sent.
        """
        lane = queue.lane
        return lane is not None and self.accumulator.linger_seconds <= 0 and lane.send_now()

    def mark(self, queue: PartitionQueue) -> None:
        """Check whether a queue has a batch to send."""
        if queue.lane is None and queue.waiting:
            lane = self._enlist(queue)
            if lane is not None:
                lane.schedule()

    def _enlist(self, queue: PartitionQueue) -> BrokerSender | None:
        """Put a queue on the list of its leader's lane, unless it is on a list already."""
        if queue.lane is not None:
            return None
        node_id = self.cluster.leader(queue.partition)
        if node_id < 0:
            self.want_metadata((queue.partition.topic,))
            return None
        lane = self._lanes.get(node_id)
        if lane is None:
            lane = self._lanes[node_id] = BrokerSender(self, node_id)
        queue.lane = lane
        lane.ready.append(queue)
        return lane

    def mark_all(self) -> None:
        """Check all queues."""
        for queue in self.accumulator.busy_queues():
            self.mark(queue)

    async def wait_room(self, seconds: float) -> bool:
        """Wait up to ``seconds`` for room in the accumulator. Return True if there is room."""
        deadline = self.loop.time() + seconds
        while self.accumulator.full and not self.stopping:
            future = self.loop.create_future()
            self._room.append(future)
            self.mark_all()
            try:
                async with asyncio.timeout_at(deadline):
                    await future
            except TimeoutError:
                return not self.accumulator.full
        return True

    def have_producer(self) -> bool:
        """Return True if the producer has a producer id or needs none. Otherwise request one."""
        if not self.settings.idempotent or self._transaction is not None or self._producer[0] >= 0:
            return True
        if not self._producer_wanted:
            self._producer_wanted = True
            self.spawn(self._fetch_producer(), "producer id")
        return False

    def take(self, queue: PartitionQueue, peer: Peer) -> Batch | None:
        """Take the first batch of a queue; return ``None`` if the coordinator must learn of the partition first, or if
        the batch failed.
        """
        if queue.waiting[0].conditional_on is not None and self._refuse_conditional(queue.waiting[0], peer):
            return None
        transaction = self._transaction
        if transaction is None:
            if self._producer is NO_PRODUCER and not self.have_producer():
                return None  # A batch that was just given up has used the last epoch.
            batch = self.accumulator.take(queue, self._producer, transactional=False)
        elif (failure := transaction.failure()) is not None:
            self.give_up_waiting(queue, failure)
            return None
        elif transaction.may_send(queue.partition):
            batch = self.accumulator.take(queue, transaction.producer, transactional=True)
        else:
            return None
        try:
            batch.encoded()
        except Exception as error:
            logger.exception("records for %s cannot be encoded", queue.partition)
            self._give_up(batch, error_of(ErrorCode.INVALID_RECORD, f"the batch cannot be encoded: {error!r}"))
            self.mark(queue)
            return None
        return batch

    def _refuse_conditional(self, batch: Batch, peer: Peer) -> bool:
        """Fail a conditional batch if it must not be sent to this broker. Return True if it has failed."""
        error = refusal_to_send(batch, peer, self.cluster.known_topic(batch.partition.topic))
        if error is not None:
            self._give_up(batch, error)
            self.mark(batch.queue)
        return error is not None

    def withdraw(self, batch: Batch) -> None:
        """Make no further attempt to send an unfinished batch, whose caller was cancelled."""
        if batch in batch.queue.in_flight:
            batch.retries = self.settings.retries
        else:
            self._give_up(batch, error_of(ErrorCode.REQUEST_TIMED_OUT, "the append was cancelled"))
            self.mark(batch.queue)

    def submit(self, lane: BrokerSender, peer: Peer, batches: list[Batch]) -> None:
        """Send a request with these batches."""
        settings = self.settings
        try:
            if len(batches) == 1 and settings.acks and self._transaction is None and batches[0].conditional_on is None:
                batch = batches[0]
                form = lane.forms.get(batch.queue)
                if form is None or form.peer is not peer or form.generation != self.cluster.generation:
                    form = lane.forms[batch.queue] = self._requests.form(peer, batch)
                correlation_id, seconds = peer.next_correlation_id(), self._seconds_for(batch)
                parts = form.template.parts(correlation_id, batch.encoded())
                answer = peer.submit_frame(
                    ApiKey.PRODUCE, form.version, correlation_id, parts, seconds=seconds, read=form.read
                )
            else:
                version, request = self._requests.request(peer, batches)
                if not settings.acks:
                    peer.post_now(ApiKey.PRODUCE, request, version)
                    for batch in batches:
                        self._finish(batch)
                    return
                oldest = min(batches, key=attrgetter("created_at"))
                answer = peer.submit_now(ApiKey.PRODUCE, request, version, seconds=self._seconds_for(oldest))
        except KafkaError as error:
            for batch in batches:
                self._give_up(batch, error)
            return
        lane.in_flight += 1
        answer.then(partial(self._answered, lane, batches), partial(self._unanswered, lane, batches))

    def _seconds_for(self, batch: Batch) -> float:
        """Return how long to wait for the answer."""
        settings = self.settings
        left = batch.created_at + settings.delivery_seconds - self.loop.time()
        return settings.request_seconds if left > settings.request_seconds else max(0.05, left)

    def want_metadata(self, topics: Iterable[str]) -> None:
        """Refresh the metadata of these topics until their leaders are known."""
        self._topics_wanted.update(topics)
        if not self._refreshing and not self.stopping:
            self._refreshing = True
            self.spawn(self._refresh_metadata(), "producer metadata")

    def give_up_waiting(self, queue: PartitionQueue, error: KafkaError) -> None:
        """Fail all batches of a queue that are not in flight."""
        for batch in list(queue.waiting):
            self._give_up(batch, error)

    def give_up_all_waiting(self, error: KafkaError) -> None:
        """Fail all batches that are not in flight."""
        for queue in self.accumulator.busy_queues():
            self.give_up_waiting(queue, error)

    def _answered(self, lane: BrokerSender, batches: list[Batch], response: ProduceResponse | Filled) -> None:
        lane.in_flight -= 1
        if isinstance(response, Filled):
            base_offset, log_append_time, _ = response.numbers
            self._acknowledged(batches[0], base_offset, log_append_time)
            self._request_ended(lane, batches)
            return
        if response.node_endpoints:
            self.cluster.note_brokers(response.node_endpoints)
        results: dict[tuple[str, int], PartitionProduceResponse] = {}
        names: dict[Uuid, str] = {}
        for batch in batches:
            name = batch.queue.partition.topic
            names[self._requests.topic_id(name)] = name
        for topic in response.responses:
            name = topic.name or names.get(topic.topic_id, "")
            for partition in topic.partition_responses:
                results[name, partition.index] = partition
        for batch in batches:
            self._resolve(batch, results.get(batch.queue.partition))
        self._request_ended(lane, batches)

    def _unanswered(self, lane: BrokerSender, batches: list[Batch], error: Exception) -> None:
        lane.in_flight -= 1
        for batch in batches:
            self._failed(batch, ErrorCode.NETWORK_EXCEPTION, str(error))
        self._request_ended(lane, batches)

    def _request_ended(self, lane: BrokerSender, batches: list[Batch]) -> None:
        """Note the end of a request, and send the batches that may go now."""
        if lane.ready:
            lane.schedule()
        for batch in batches:
            queue = batch.queue
            if queue.gap:
                self._close_gap(queue)
            if queue.waiting:
                self.mark(queue)

    def _close_gap(self, queue: PartitionQueue) -> None:
        """Continue a partition in its next epoch if it is ready for that; after the last, with a new producer id."""
        if queue.close_gap():
            if queue.producer == NO_PRODUCER:
                self._producer = NO_PRODUCER
            self.mark(queue)

    def _resolve(self, batch: Batch, result: PartitionProduceResponse | None) -> None:
        if result is None:
            self._failed(batch, ErrorCode.UNKNOWN_SERVER_ERROR, "the broker's response omits the partition")
        elif not result.error_code or result.error_code == ErrorCode.DUPLICATE_SEQUENCE_NUMBER:
            self._acknowledged(batch, result.base_offset, result.log_append_time_ms)
        elif (rejection := rejection_of(batch, result)) is not None:
            if batch.conditional_on is None:  # The records of an append share one result.
                batch.rejection = rejection
            self._give_up(batch, rejection.error_among((0, batch.count)))
        else:
            hint = result.current_leader
            self.cluster.note_leader(batch.partition, hint.leader_id, hint.leader_epoch)
            self._failed(batch, ErrorCode.of(result.error_code), result.error_message)

    def _acknowledged(self, batch: Batch, base_offset: int, log_append_time: int) -> None:
        batch.queue.unproven = False
        self._finish(batch, base_offset=base_offset, log_append_time=log_append_time)

    def _failed(self, batch: Batch, code: ErrorCode, message: str | None) -> None:
        """Decide what happens to a batch after an error, while there is time:

        - It is too large and is divisible: split it.
        - Its sequence numbers are refused, and an earlier batch is unfinished: send it again after a pause.
        - Its sequence numbers are refused, no earlier batch is unfinished, and there is a gap or no attempt can be in
          the log: send it with new numbers in the next epoch. A transaction gives it up.
        - The error is retriable and retries are left: send it again after a pause.
        - Else: give it up.
        """
        queue = batch.queue
        if batch not in queue.in_flight:
            return
        batch.in_doubt = batch.in_doubt or leaves_doubt(code)
        now = self.loop.time()
        in_time = now < batch.created_at + self.settings.delivery_seconds and not self.stopping
        if code in TOO_LARGE and batch.divisible and in_time:
            self.accumulator.split(batch)
            return
        retry = code.retriable and batch.retries < self.settings.retries
        if code in NUMBERS_REFUSED and self.settings.idempotent and in_time:
            oldest = queue.oldest_sent(batch)
            if oldest and self._transaction is None and (queue.gap or batch.attempts == 1 or not batch.in_doubt):
                # The batch is not in the log, and no earlier batch can still get there.
                queue.refuse(batch)
                return
            retry = not oldest
        batch.last_failure = f"last attempt: {message or code.description}"
        if retry and in_time:
            queue.in_flight.remove(batch)
            batch.retries += code.retriable
            initial, longest = self.settings.retry_seconds, self.settings.retry_seconds_max
            pause = pause_seconds(self.cluster.rng, batch.attempts - 1, initial=initial, longest=longest)
            queue.put_back(batch, now + pause)
            if code.stale_metadata:
                self.want_metadata((batch.partition.topic,))
            return
        self._give_up(batch, self._reason(batch, code, message, in_time=in_time))

    def _reason(self, batch: Batch, code: ErrorCode, message: str | None, *, in_time: bool) -> KafkaError:
        if code in TOO_LARGE:
            return self._too_large(batch, code, message)
        if code is ErrorCode.INVALID_CONFIG and batch.conditional_on is not None:
            return no_index_error(batch.partition.topic)
        if in_time:
            text = message or f"not written to {batch.partition}: {code.description}"
            if message and code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                # A broker does not tell the name of a topic that the request has named by its id.
                text = f"not written to {batch.partition}: {message}"
            if code in UNKNOWN_FATE:
                reason = message or code.description
                text = f"it is not known whether the record was written to {batch.partition}: {reason}"
            if code.retriable:
                text += f" (retries={self.settings.retries})"
            return error_of(code, text)
        if self.stopping:
            return closed_error()
        return self._late(batch)

    def _too_large(self, batch: Batch, code: ErrorCode, message: str | None) -> KafkaError:
        limit = "max.message.bytes" if code is ErrorCode.MESSAGE_TOO_LARGE else "segment.bytes"
        is_append = batch.conditional_on is not None and batch.count > 1
        subject = f"an indivisible append of {batch.count} events and" if is_append else "a record"
        text = (
            f"{subject} of about {batch.size} bytes exceeds {limit} of topic {batch.partition.topic!r}: "
            f"raise that setting of the topic, or send smaller records"
        )
        return error_of(code, f"{text} (the broker says: {message})" if message else text)

    def _late(self, batch: Batch) -> KafkaError:
        why = batch.last_failure
        leader = self.cluster.leader(batch.partition)
        lane = self._lanes.get(leader)
        trouble = None if lane is None else lane.trouble
        if trouble is not None:
            why = str(trouble)
        elif leader < 0:
            why = "the partition has no leader"
        text = f"not acknowledged by {batch.partition} within {self.settings.delivery_seconds:g} s"
        error = KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, f"{text}; {why}" if why else text)
        error.__cause__ = trouble
        return error

    def _give_up(self, batch: Batch, error: KafkaError) -> None:
        if batch.attempts and self.settings.idempotent:
            # The numbers of this batch are used up: the broker would take the next batch for one after a gap.
            batch.queue.gap = True
        if self._transaction is not None:
            error = self._transaction.fail(error)
        self._fail(batch, error)
        self._close_gap(batch.queue)

    def _fail(self, batch: Batch, error: KafkaError) -> None:
        # A transaction leaves no doubt: with a failed batch, it cannot commit.
        if batch.in_doubt and batch.conditional_on is not None and self._transaction is None:
            error = unknown_outcome(batch, error)
        self._finish(batch, error=error)

    def _finish(
        self, batch: Batch, *, base_offset: int = -1, log_append_time: int = -1, error: Exception | None = None
    ) -> None:
        self.accumulator.finish(batch)
        batch.settle(base_offset=base_offset, log_append_time=log_append_time, error=error)
        if self._room and not self.accumulator.full:
            waiting, self._room = self._room, []
            for future in waiting:
                if not future.done():
                    future.set_result(None)

    def _give_up_all(self, error: KafkaError) -> None:
        for batch in list(self.accumulator.open):
            batch.in_doubt = batch.in_doubt or batch in batch.queue.in_flight
            self._fail(batch, error)
        for future in self._room:
            if not future.done():
                future.set_result(None)

    def _metadata_changed(self) -> None:
        if self.stopping:
            return
        for lane in self._lanes.values():
            lane.release()
        self.mark_all()

    async def _expire_batches(self) -> None:
        """Give up batches that have waited too long. A batch in flight ends by the deadline of its request."""
        pause = min(EXPIRY_PAUSE_MAX, max(0.01, self.settings.delivery_seconds / 10))
        while True:
            # A batch that is opened during this sleep cannot expire before its end.
            await asyncio.sleep(pause if self.accumulator.open else max(pause, self.settings.delivery_seconds))
            oldest = self.loop.time() - self.settings.delivery_seconds
            for batch in list(self.accumulator.open):
                if batch.created_at >= oldest:
                    break
                if batch not in batch.queue.in_flight:
                    self._give_up(batch, self._late(batch))

    async def _keep_metadata_fresh(self) -> None:
        while True:
            await asyncio.sleep(self.settings.metadata_seconds)
            self.want_metadata(self.cluster.topic_names)

    async def _refresh_metadata(self) -> None:
        backoff = request_backoff(self.cluster.rng, initial=self.settings.retry_seconds)
        try:
            while self._topics_wanted:
                topics, self._topics_wanted = self._topics_wanted, set()
                try:
                    errors = await self.cluster.refresh(topics)
                except (ConnectionError, KafkaError) as error:
                    if isinstance(error, KafkaError) and error.fatal:
                        self.give_up_all_waiting(error)
                    self._topics_wanted |= topics
                else:
                    self._refuse_topics(errors)
                if self._topics_wanted:
                    await asyncio.sleep(backoff.next_seconds())
        finally:
            self._refreshing = False

    def _refuse_topics(self, errors: dict[str, ErrorCode]) -> None:
        """Fail the batches for topics that the producer may not write to."""
        refused = {name: code for name, code in errors.items() if not code.retriable}
        for queue in self.accumulator.busy_queues():
            code = refused.get(queue.partition.topic)
            if code is not None:
                self.give_up_waiting(queue, topic_error(queue.partition.topic, code))

    async def _fetch_producer(self) -> None:
        """Request a producer id, as long as batches wait to be sent."""
        from ottla.wire.messages.init_producer_id_request import InitProducerIdRequest  # noqa: PLC0415 - loaded on demand

        backoff = request_backoff(self.cluster.rng, initial=0.02)
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60_000)
        try:
            while self._producer[0] < 0 and not self.accumulator.empty:
                try:
                    response = await self.cluster.ask_any(ApiKey.INIT_PRODUCER_ID, request)
                    code = ErrorCode.of(response.error_code)
                    if code is ErrorCode.NONE:
                        self._producer = response.producer_id, response.producer_epoch
                        break
                    if not code.retriable:
                        needs = ": this client's user needs Write on some topic, or IdempotentWrite on the cluster"
                        is_denied = code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
                        raise error_of(code, f"cannot obtain a producer id{needs if is_denied else ''}")
                except ConnectionError:
                    pass
                except KafkaError as error:
                    self.give_up_all_waiting(error)
                await asyncio.sleep(backoff.next_seconds())
        finally:
            self._producer_wanted = False
        for lane in self._lanes.values():
            lane.schedule()
        self.mark_all()


def closed_error() -> KafkaError:
    """Return the error for records that were unfinished when the producer was closed."""
    return ClientClosedError(ErrorCode.REQUEST_TIMED_OUT, "the producer was closed before it was acknowledged")
