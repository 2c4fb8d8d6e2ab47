"""Schema validation on the path of a Produce request (docs/design/request-path.md#schema-validation).

A batch whose schemas are known is admitted at once. One that needs the registry or a decoder waits outside its request,
so that the connection's other partitions are appended meanwhile. The connection's later batches for the same partition
wait behind it, and are appended in the order of their arrival.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec import Struct, field

from ottla.broker.replicas.hosted_partitions import Partitions, log_config
from ottla.broker.replicas.partition import Partition
from ottla.broker.schemas.batch_check import BatchCheck
from ottla.broker.schemas.decoders import Decoders
from ottla.broker.schemas.errors import Undecided
from ottla.broker.schemas.refusals import Refusals
from ottla.broker.schemas.registry import Registry, Scope
from ottla.broker.schemas.settings import ValidationSettings
from ottla.broker.schemas.verdicts import Verdicts
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.request_context import RequestContext
from ottla.config.broker import BrokerConfig
from ottla.config.log import LogConfig
from ottla.formats.framing import Part
from ottla.model import TopicPartition, Uuid
from ottla.net.connection import Connection
from ottla.records.batch import BatchHeader
from ottla.records.produce_batch import read_produce_batch
from ottla.runtime.clock import Clock
from ottla.runtime.metrics import Exposition
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_request import PartitionProduceData

BATCH_OVERHEAD_BYTES: Final = 8192
"""About the memory of the task and the request of a waiting batch."""
RETRIES_MAX: Final = 10_000

Resume = Callable[[KafkaError | None, int], None]
"""Appends a batch that has waited, or answers with the error. It gets the present time in milliseconds."""


class _Batch(Struct, frozen=True, kw_only=True):
    context: RequestContext
    partition: Partition
    header: BatchHeader
    check: BatchCheck


class _Queues(Struct):
    """The waiting batches of one connection: the task of each partition's last one, and the size of all."""

    last: dict[Partition, asyncio.Task[None]] = field(default_factory=dict)
    size: int = 0


class SchemaValidation:
    """One for each broker."""

    def __init__(
        self,
        config: BrokerConfig,
        partitions: Partitions,
        authorization: Authorization,
        clock: Clock,
        supervisor: Supervisor,
        *,
        is_stopping: Callable[[], bool],
    ) -> None:
        self._authorization = authorization
        self._config = config
        self._partitions = partitions
        self._clock = clock
        self._supervisor = supervisor
        self._settings = ValidationSettings.resolve(config.properties)
        self._registry = Registry(self._settings, is_stopping)
        self._verdicts = Verdicts(self._registry, self._settings, supervisor)
        self._decoders = Decoders(self._settings)
        self.refusals = Refusals(clock)
        self._first_arrivals: OrderedDict[tuple[TopicPartition, BatchHeader], int] = OrderedDict()
        """Of undecided batches. A retry keeps it, or a slow registry's rejection would always be too old for it."""
        self._queues: dict[Connection | None, _Queues] = {}
        self._waiting_bytes = 0

    def start(self) -> None:
        self._supervisor.spawn(self._registry.run(), "schema registry")
        self._supervisor.spawn(self._verdicts.refresh(self._is_in_use), "schema refresh")
        self._supervisor.spawn(self._decoders.run(), "payload decoders")

    def applies(self, context: RequestContext, partition: Partition) -> bool:
        """Return True if a batch must pass ``admit``. Earlier ones may still wait when validation is switched off."""
        return partition.log.config.validates_schemas or self._last_waiting(context, partition) is not None

    def admit(
        self, context: RequestContext, partition: Partition, part: PartitionProduceData, acks: int, resume: Resume
    ) -> bool:
        """Return True if the batch may be appended now. Raises ``KafkaError`` if it is refused.

        Otherwise ``part`` gets a copy of its records, and ``resume`` is called later.
        """
        records = part.records
        assert records is None or isinstance(records, memoryview)
        batch = self._begin(context, partition, read_produce_batch(records, context.api_version))
        assert records is not None
        if _is_duplicate(batch):
            return True
        try:
            batch.check.inspect(records)
            must_wait = not batch.check.is_complete or self._last_waiting(context, partition) is not None
            if must_wait and self._waiting_bytes >= self._settings.waiting_bytes_max:
                raise Undecided("too many batches are waiting for their validation")
        except KafkaError as error:
            self._record_refusal(batch, error)
            raise
        if must_wait:
            part.records = memoryview(bytearray(records))
            self._enqueue(batch, part.records, self._lookup_deadline(acks), resume)
            return False
        return True

    def backlog(self, context: RequestContext) -> list[asyncio.Task[None]]:
        """Return the tasks that must end before a connection's next request is read: none while it has room."""
        queues = self._queues.get(context.connection)
        if queues is None or queues.size <= self._config.network.queued_bytes_max:
            return []
        return list(queues.last.values())

    def add_metrics(self, exposition: Exposition) -> None:
        self.refusals.add_metrics(exposition)
        lookups = exposition.counter("ottla_schema_validation_lookups_total", "Schemas looked up in the registry.")
        lookups.add(self._registry.lookups)
        for name, value, description in (
            ("registry_up", self._registry.is_up, "0 if the last request to the schema registry has failed."),
            ("cached_schemas", len(self._verdicts), "Accepted schemas in the cache."),
            ("queued_bytes", self._waiting_bytes, "Memory of the batches that wait for their validation."),
        ):
            exposition.gauge(f"ottla_schema_validation_{name}", description).add(value)

    def _begin(self, context: RequestContext, partition: Partition, header: BatchHeader) -> _Batch:
        partition.require_serving()
        config = partition.log.config
        if header.size > config.max_message_bytes:
            message = f"The batch has {header.size} bytes, more than max.message.bytes={config.max_message_bytes}"
            raise KafkaError(ErrorCode.MESSAGE_TOO_LARGE, message)
        check = BatchCheck(
            _scopes(partition.topic_partition.topic, partition.topic_id, config),
            self._verdicts,
            arrived=self._first_arrivals.pop((partition.topic_partition, header), self._verdicts.next_moment()),
            decompressed_bytes_max=self._config.storage.batch_decompression_bytes_max,
            sees_any=partial(self._authorization.sees_any, context),
        )
        return _Batch(context=context, partition=partition, header=header, check=check)

    def _lookup_deadline(self, acks: int) -> float:
        if acks == 0:
            # Such a batch holds back no response, and is never retried.
            return asyncio.get_running_loop().time() + self._settings.timeout_seconds
        return self._registry.deadline()

    def _last_waiting(self, context: RequestContext, partition: Partition) -> asyncio.Task[None] | None:
        queues = self._queues.get(context.connection)
        return None if queues is None else queues.last.get(partition)

    def _enqueue(self, batch: _Batch, records: memoryview, lookup_deadline: float, resume: Resume) -> None:
        queues = self._queues.setdefault(batch.context.connection, _Queues())
        size = len(records) + BATCH_OVERHEAD_BYTES

        async def wait(previous: asyncio.Task[None] | None) -> None:
            error = None
            try:
                await batch.check.complete(records, self._decoders, lookup_deadline)
            except KafkaError as refusal:
                error = refusal.with_traceback(None)
            if previous is not None:
                await previous
            self._dequeue(batch, size)
            resume(self._conclude(batch, error), self._clock.now_ms())

        queues.last[batch.partition] = self._supervisor.spawn(wait(queues.last.get(batch.partition)), "validation")
        queues.size += size
        self._waiting_bytes += size

    def _dequeue(self, batch: _Batch, size: int) -> None:
        queues = self._queues[batch.context.connection]
        queues.size -= size
        self._waiting_bytes -= size
        if queues.last[batch.partition] is asyncio.current_task():
            del queues.last[batch.partition]
        if not queues.last:
            del self._queues[batch.context.connection]

    def _conclude(self, batch: _Batch, error: KafkaError | None) -> KafkaError | None:
        """Return the final error of a batch that has waited. Meanwhile another attempt may have been appended."""
        try:
            batch.partition.require_serving()
        except KafkaError as refusal:
            return refusal
        if error is None or _is_duplicate(batch):
            return None
        self._record_refusal(batch, error)
        return error

    def _record_refusal(self, batch: _Batch, error: KafkaError) -> None:
        place = batch.partition.topic_partition
        self.refusals.record(place.topic, batch.context, error)
        if not isinstance(error, Undecided):
            batch.partition.producers_for(batch.header).record_refusal(batch.header)
            return
        self._first_arrivals[place, batch.header] = batch.check.arrived
        if len(self._first_arrivals) > RETRIES_MAX:
            self._first_arrivals.popitem(last=False)

    def _is_in_use(self, scope: Scope) -> bool:
        image = self._partitions.image
        topic = image.topics.get(scope.topic)
        return topic is not None and scope in _scopes(topic.name, topic.topic_id, log_config(image, topic.name, {}))


def _is_duplicate(batch: _Batch) -> bool:
    """Return True for the retry of a batch that is in the log. It succeeds even if its schema has been deleted."""
    header = batch.header
    return header.producer_id >= 0 and batch.partition.producers_for(header).duplicate_of(header) is not None


def _scopes(topic: str, topic_id: Uuid, config: LogConfig) -> list[Scope]:
    strategies: dict[Part, str] = {}
    if config.key_schema_validation:
        strategies["key"] = config.key_subject_name_strategy
    if config.value_schema_validation:
        strategies["value"] = config.value_subject_name_strategy
    checks_payloads = config.schema_validation == "payload"
    return [
        Scope(topic=topic, topic_id=topic_id, part=part, strategy=strategy, checks_payloads=checks_payloads)
        for part, strategy in strategies.items()
    ]
