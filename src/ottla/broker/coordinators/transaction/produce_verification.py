"""Check whether the records of a Produce request may be appended to their transaction.

The transaction coordinator is asked only before the first records of a transaction on a partition. Later records are
checked against the state of the partition. The verdict on a partition is a guard to append with, or an error.

A later batch of the producer cannot be appended first: it arrives on the same connection, where the next request waits
until this one is answered.
"""

from collections.abc import Mapping

from msgspec import Struct, field

from ottla.broker.coordinators.transaction.verification import Asking, TransactionVerification
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.server.request_context import RequestContext
from ottla.model import TopicPartition
from ottla.records.batch import BatchHeader
from ottla.records.produce_batch import read_produce_batch
from ottla.transactions.verification import Asker, Guard
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_request import ProduceRequest

FIRST_TOPIC_ID_VERSION = 13

Verdicts = Mapping[TopicPartition, Guard | KafkaError]
NO_VERDICTS: Verdicts = {}

_RETRY = frozenset(
    (
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    )
)


class Inquiry(Struct, kw_only=True):
    """The partitions of one request that the coordinator must confirm, and those that are refused without asking it."""

    transactional_id: str
    producer: tuple[int, int]
    asking: Asking
    guards: dict[TopicPartition, Guard] = field(default_factory=dict)
    refused: dict[TopicPartition, KafkaError] = field(default_factory=dict)


class ProduceVerification:
    """Uses the guards of the partitions and the transaction coordinator."""

    def __init__(self, *, partitions: Partitions, verification: TransactionVerification) -> None:
        self._partitions = partitions
        self._verification = verification

    def begin(self, context: RequestContext, request: ProduceRequest) -> Inquiry | None:
        """Return the partitions to verify before ``request`` is appended, or None if there are none.

        Raises ``KafkaError(INVALID_PRODUCER_ID_MAPPING)`` for a request with records of several producers.
        """
        asking = Asking.of_produce(context.api_version)
        assert request.transactional_id is not None
        batches = self._transactional_batches(context, request)
        producers = {(header.producer_id, header.producer_epoch) for header in batches.values()}
        if len(producers) > 1:
            raise KafkaError(
                ErrorCode.INVALID_PRODUCER_ID_MAPPING, "Transactional records contained more than one producer ID"
            )
        if not producers or not self._verification.is_needed(asking):
            return None
        inquiry = Inquiry(transactional_id=request.transactional_id, producer=producers.pop(), asking=asking)
        for key, header in batches.items():
            self._start(inquiry, key, header, context.now_ms)
        return inquiry if inquiry.guards or inquiry.refused else None

    async def ask(self, inquiry: Inquiry) -> Verdicts:
        """Return the coordinator's verdicts. The caller must append before its next await."""
        verdicts: dict[TopicPartition, Guard | KafkaError] = {**inquiry.guards, **inquiry.refused}
        if inquiry.guards:
            refusals = await self._verification.ask(
                inquiry.transactional_id, inquiry.producer, tuple(inquiry.guards), inquiry.asking
            )
            verdicts.update((key, _as_produce_error(code, inquiry.asking)) for key, code in refusals.items())
        return verdicts

    def _start(self, inquiry: Inquiry, key: TopicPartition, header: BatchHeader, now_ms: int) -> None:
        asker = Asker(header.producer_id, header.producer_epoch, header.base_sequence)
        try:
            partition = self._partitions.get(*key)
            guard = partition.start_verification(asker, now_ms, adds_partition=inquiry.asking.adds_partition)
        except KafkaError as error:
            # The frames of the traceback refer to the inquiry, which would be a reference cycle.
            inquiry.refused[key] = error.with_traceback(None)
            return
        if guard is not None:
            inquiry.guards[key] = guard

    def _transactional_batches(
        self, context: RequestContext, request: ProduceRequest
    ) -> dict[TopicPartition, BatchHeader]:
        """Return the transactional batches by partition. Errors in the others are found and answered when they are
        appended."""
        found = {}
        for topic in request.topic_data:
            for part in topic.partition_data:
                try:
                    name = topic.name
                    if context.api_version >= FIRST_TOPIC_ID_VERSION:
                        name = self._partitions.topic_name(topic.topic_id)
                    records = part.records
                    assert records is None or isinstance(records, memoryview)
                    header = read_produce_batch(records, context.api_version)
                except KafkaError:
                    continue
                if header.is_transactional and header.producer_id >= 0:
                    found[TopicPartition(name, part.index)] = header
        return found


def _as_produce_error(code: ErrorCode, asking: Asking) -> KafkaError:
    if code is ErrorCode.INVALID_TXN_STATE:
        return KafkaError(code, "Partition was not added to the transaction")
    if code in _RETRY or (code is ErrorCode.CONCURRENT_TRANSACTIONS and not asking.adds_partition):
        return KafkaError(
            ErrorCode.NOT_ENOUGH_REPLICAS,
            f"Unable to verify the partition has been added to the transaction. Underlying error: {code.name}",
        )
    return KafkaError(code)
