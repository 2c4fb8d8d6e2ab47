"""Produce (0), versions 3-13: append record batches.

Behaviour:
- A batch is checked and gets its offsets at once. It is written at the end of the turn, together with the partition's
  batches of all other requests (``broker.replicas.append_group``). No answer is sent before that.
- acks=0 is not answered. An error closes the connection, because the client can notice nothing else.
- acks=1 is answered after the write, or, with ``ottla.flush=always``, after the flush.
- acks=all is answered when the high watermark has passed the records (``replication.durability``). If ``timeout_ms`` is
  over before, the answer is REQUEST_TIMED_OUT, and the records may still become visible.
- The coordinators' topics answer INVALID_TOPIC_EXCEPTION, as in Apache Kafka except to the client id __admin_client.
- A partition whose disks are at their reserve answers KAFKA_STORAGE_ERROR (``broker.logs.admission``).
- After a retriable error, the later batches of that idempotent producer get NOT_ENOUGH_REPLICAS until it retries
  (``transactions.postponed``). Apache Kafka appends them if it has no state of the producer. A new leader can answer
  a gap in the sequence numbers likewise, because the previous one may have refused the missing batches.
- With schema validation, a batch may be appended after the others of its request (``broker.schemas.validation``). It
  gets INVALID_RECORD, or NOT_ENOUGH_REPLICAS if the registry cannot be asked about an unknown schema.
- Records of a transaction need a transactional id, or the answer is TRANSACTIONAL_ID_AUTHORIZATION_FAILED. Before the
  first records of a transaction are appended to a partition, the coordinator must confirm that the partition takes part
  (``broker.coordinators.transaction.produce_verification``). NOT_ENOUGH_REPLICAS then means that the client should try
  again.
- On a topic with a key index, a batch with conditions is answered as with acks=all, also with acks=1: an offset that
  can still be truncated and reused must not become the next expected offset. A conflict is answered only when the
  records before it are committed. Until then, another leader may have accepted an earlier attempt of the same batch.

Versions:
- v0-2 are advertised, because old librdkafka clients need that, but not served.
- v9: a partition with ``REQUIRES_INDEX_TAG`` gets INVALID_CONFIG if its topic has no key index.
- v10: if this broker is not the leader, the answer names the current leader.
- v11: TRANSACTION_ABORTABLE replaces INVALID_TXN_STATE.
- v12: for clients of transaction version 2. The coordinator adds the partition instead of only confirming it.
- v13: topics are named by id, before by name.

``produce.pxd`` has the types with which this module is compiled.
"""

import asyncio
from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from msgspec.structs import replace

from ottla.broker.coordinators.transaction.produce_verification import (
    FIRST_TOPIC_ID_VERSION,
    NO_VERDICTS,
    Inquiry,
    ProduceVerification,
    Verdicts,
)
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.acknowledgement import Acknowledgement, PendingResponse
from ottla.broker.replicas.append_group import AppendGroup, AppendTerms
from ottla.broker.replicas.append_rules import OffsetConflict, check_order, record_refusal, require_key_index
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.leader_hints import LEADER_ERRORS, LeaderHints
from ottla.broker.replicas.partition import Partition
from ottla.broker.replicas.timeouts import Timeouts
from ottla.broker.server.request_context import RequestContext
from ottla.broker.server.results import NO_RESPONSE, NoResponse
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.net.connection import CloseConnection
from ottla.net.deferred import Deferred
from ottla.records.batch import TRANSACTIONAL_FLAG, BatchHeader
from ottla.records.produce_batch import read_produce_batch
from ottla.records.validate import RecordsRejected
from ottla.replication.durability import ACKS_ALL, ACKS_NONE
from ottla.transactions.verification import Guard
from ottla.wire.conditions import REQUIRES_INDEX_TAG
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest
from ottla.wire.messages.produce_response import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)

if TYPE_CHECKING:
    from ottla.broker.parts import Schemas
    from ottla.broker.schemas.validation import SchemaValidation

ADMIN_CLIENT_ID = "__admin_client"
# These errors do not depend on the log. The answers with all others contain the log start offset.
WITHOUT_LOG_START = frozenset(
    (
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.MESSAGE_TOO_LARGE,
        ErrorCode.RECORD_LIST_TOO_LARGE,
        ErrorCode.CORRUPT_MESSAGE,
        ErrorCode.KAFKA_STORAGE_ERROR,
    )
)


class AppendRun:
    """The append of one request."""

    __slots__ = ("acks", "context", "pending", "request", "terms", "verdicts", "version")

    def __init__(
        self, context: RequestContext, request: ProduceRequest, verdicts: Verdicts, pending: PendingResponse
    ) -> None:
        self.context = context
        self.request = request
        self.verdicts = verdicts
        self.pending = pending
        self.version = context.header.api_version
        self.acks = request.acks
        self.terms = AppendTerms(self.acks, context.now_ms)


Appended: TypeAlias = ProduceResponse | NoResponse | Deferred[ProduceResponse] | Deferred[NoResponse]
"""The answer after the append. It is a ``Deferred`` if it waits for a write or an acknowledgement."""


class ProduceHandler:
    """``leader_hints`` name the current leader to clients; ``verification`` asks the transaction coordinator."""

    def __init__(
        self,
        *,
        partitions: Partitions,
        leader_hints: LeaderHints,
        verification: ProduceVerification,
        schemas: "Schemas | None" = None,
        counters: BrokerCounters | None = None,
    ) -> None:
        self.partitions = partitions
        self.postponed = partitions.postponed
        self.leader_hints = leader_hints
        self.verification = verification
        self.schemas = schemas
        self.counters = counters or BrokerCounters()
        self.timeouts = Timeouts()

    def handle(self, context: RequestContext, request: ProduceRequest) -> Appended | Awaitable[Appended]:
        if request.transactional_id is not None:
            try:
                inquiry = self.verification.begin(context, request)
            except KafkaError as error:
                return refuse_all(request, error)
            if inquiry is not None:
                keep_records(request)
                return self._handle_verified(context, request, inquiry)
        validation = None if self.schemas is None else self.schemas.validation
        appended = self._append_all(context, request, NO_VERDICTS, validation)
        if validation is not None and validation.backlog(context):
            return after_backlog(validation, context, appended)
        return appended

    async def _handle_verified(self, context: RequestContext, request: ProduceRequest, inquiry: Inquiry) -> Appended:
        verdicts = await self.verification.ask(inquiry)
        validation = None if self.schemas is None else self.schemas.validation
        appended = self._append_all(context, request, verdicts, validation)
        return appended if validation is None else await after_backlog(validation, context, appended)

    def _append_all(
        self,
        context: RequestContext,
        request: ProduceRequest,
        verdicts: Verdicts,
        validation: "SchemaValidation | None",
    ) -> Appended:
        topics: list[TopicProduceResponse] = []
        pending = PendingResponse(ProduceResponse(responses=topics))
        run = AppendRun(context, request, verdicts, pending)
        has_errors = False
        for topic in request.topic_data:
            results: list[PartitionProduceResponse] = []
            name = topic.name
            topics.append(TopicProduceResponse(name=name, topic_id=topic.topic_id, partition_responses=results))
            for part in topic.partition_data:
                result = PartitionProduceResponse(index=part.index, base_offset=-1)
                results.append(result)
                partition = None
                try:
                    if run.version >= FIRST_TOPIC_ID_VERSION:
                        name = self.partitions.topic_name(topic.topic_id)
                    if name in INTERNAL_TOPICS and context.header.client_id != ADMIN_CLIENT_ID:
                        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"clients cannot write to {name}")
                    partition = self.partitions.get(name, part.index)
                    if validation is not None and validation.applies(context, partition):
                        self._append_validated(run, partition, part, result, validation)
                    else:
                        self._append(run, partition, part, result)
                except KafkaError as error:
                    record_error(result, error)
                    self.counters.record_failed_produce(name)
                    self._record_refusal(run, partition or name or topic.topic_id, part, error)
                    has_errors = True
        if run.acks == ACKS_NONE:
            no_response(pending.response)
            # The next request of another API waits for the write, and a failed write closes the connection.
            return pending.complete.map(no_response) if pending.waiting else NO_RESPONSE
        if has_errors:
            self._add_leader_hints(context, pending.response)
        return pending.complete if pending.waiting else pending.response

    def _append_validated(
        self,
        run: AppendRun,
        partition: Partition,
        part: PartitionProduceData,
        result: PartitionProduceResponse,
        validation: "SchemaValidation",
    ) -> None:
        pending = run.pending
        if run.acks == ACKS_NONE:
            # Such a batch holds back no request while it waits.
            pending = PendingResponse(run.pending.response)
            close = partial(close_after_error, run.context, result)
            pending.complete.then(close, close)

        def resume(error: KafkaError | None, now_ms: int) -> None:
            later = AppendRun(replace(run.context, now_ms=now_ms), run.request, run.verdicts, pending)
            try:
                if error is not None:
                    raise error
                self._append(later, partition, part, result)
            except KafkaError as refusal:
                record_error(result, refusal)
                self.counters.record_failed_produce(partition.topic_partition.topic)
                self._record_refusal(run, partition, part, refusal)
                self._add_leader_hints(run.context, pending.response)
            pending.end_wait()

        if validation.admit(run.context, partition, part, run.acks, resume):
            self._append(run, partition, part, result)
        else:
            pending.waiting += 1

    def _append(
        self, run: AppendRun, partition: Partition, part: PartitionProduceData, result: PartitionProduceResponse
    ) -> None:
        records = part.records
        assert records is None or isinstance(records, memoryview)
        header = read_produce_batch(records, run.version)
        guard = guard_for(run, partition.topic_partition) if header.attributes & TRANSACTIONAL_FLAG else None
        if not ACKS_ALL <= run.acks <= 1:
            raise KafkaError(ErrorCode.INVALID_REQUIRED_ACKS, f"acks is -1, 0 or 1, not {run.acks}")
        assert records is not None
        try:
            group = partition.open_group
            if group is None or not group.takes(header):
                group = partition.begin_group(self.timeouts.turn, run.context.charge)
            if partition.is_restricted:
                partition.admission.check_batch(partition.log, group.ledger, header)
            if self.postponed.batches:
                check_order(self.postponed, partition.log, partition.topic_id, header)
            if part.unknown_tagged_fields:
                check_index_tag(partition, part, header)
            appended = group.add(records, ((0, header),), run.terms, guard)
        except KafkaError as error:
            if error.code not in WITHOUT_LOG_START:
                result.log_start_offset = partition.log.log_start_offset
            if error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                log = partition.log
                self.postponed.check_gap(log.topic_partition, header, log.producers, partition.inherited_end)
            if not isinstance(error, OffsetConflict):
                raise
            assert group is not None
            self.counters.record_conflict(partition.topic_partition.topic)
            record_refusal(self.postponed, partition.log, header, error, by_leader=True)
            record_error(result, conflict_error(error, part))
            self._acknowledgement(run, partition, group, ACKS_ALL).add(run.pending, result, conflict_end(partition))
            return
        result.base_offset = appended.base_offset
        result.log_append_time_ms = appended.log_append_time
        result.log_start_offset = appended.log_start_offset
        acks = ACKS_ALL if appended.needs_acks_all else run.acks
        if appended.duplicate:
            acknowledgement = self._acknowledgement(run, partition, group, acks)
        else:
            shared = group.shared_acknowledgement(acks, run.request.timeout_ms)
            acknowledgement = shared or self._acknowledgement(run, partition, group, acks)
            acknowledgement.count(header.record_count, len(records))
        acknowledgement.add(run.pending, result, appended.last_offset)

    def _record_refusal(
        self, run: AppendRun, target: Partition | str | Uuid, part: PartitionProduceData, error: KafkaError
    ) -> None:
        """Keep later batches behind a refused one. ``target`` is the topic if this broker lacks the partition."""
        records = part.records
        assert records is None or isinstance(records, memoryview)
        try:
            header = read_produce_batch(records, run.version)
        except KafkaError:
            return
        if isinstance(target, Partition):
            target.producers_for(header)  # This writes the producer's accepted batches.
            record_refusal(self.postponed, target.log, header, error, by_leader=target.is_leader)
        elif error.retriable:
            self.postponed.record((target, part.index), header, by_leader=False)

    def _acknowledgement(self, run: AppendRun, partition: Partition, group: AppendGroup, acks: int) -> Acknowledgement:
        """Return a new wait, which begins with the write of ``group``. With acks=0 it ends there too."""
        if run.acks == ACKS_NONE:
            acks = ACKS_NONE
        acknowledgement = Acknowledgement(partition, acks, run.request.timeout_ms, self.timeouts, self.counters)
        group.acknowledgements.append(acknowledgement)
        return acknowledgement

    def _add_leader_hints(self, context: RequestContext, response: ProduceResponse) -> None:
        """Name the current leaders of the partitions that this broker does not lead (v10 and later)."""
        if context.api_version < 10:
            return
        leader_ids = set()
        for topic in response.responses:
            for part in topic.partition_responses:
                if part.error_code not in LEADER_ERRORS:
                    continue
                leader_id, leader_epoch = self.leader_hints.leader(topic.name, topic.topic_id, part.index)
                part.current_leader = LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
                leader_ids.add(leader_id)
        response.node_endpoints = [
            NodeEndpoint(node_id=node.node_id, host=node.host, port=node.port, rack=node.rack)
            for node in self.leader_hints.endpoints(sorted(leader_ids), context.listener_name)
        ]


async def after_backlog(validation: "SchemaValidation", context: RequestContext, appended: Appended) -> Appended:
    """Keep the connection from reading while too many of its batches wait for their validation."""
    if backlog := validation.backlog(context):
        await asyncio.wait(backlog)
    return appended


def close_after_error(context: RequestContext, result: PartitionProduceResponse, outcome: object) -> None:
    """End the wait of a batch with acks=0 whose request is over. ``outcome`` is that of its ``PendingResponse``."""
    if context.connection is not None and (result.error_code or isinstance(outcome, Exception)):
        reason = ErrorCode(result.error_code).name if result.error_code else repr(outcome)
        context.connection.close(f"produce with acks=0 failed: {reason}")


def conflict_end(partition: Partition) -> int:
    """Return the offset that must be committed before a conflict is answered."""
    return partition.log.log_end_offset - 1


def record_error(result: PartitionProduceResponse, error: KafkaError) -> None:
    result.error_code = int(error.code)
    result.error_message = error.message
    if isinstance(error, RecordsRejected):
        result.record_errors = [
            BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=message)
            for index, message in error.record_errors
        ]


def check_index_tag(partition: Partition, part: PartitionProduceData, header: BatchHeader) -> None:
    """Refuse a batch that requires a key index if the topic has none, unless it was appended while there was one."""
    if has_index_tag(part) and partition.producers_for(header).duplicate_of(header) is None:
        require_key_index(partition.log)


def has_index_tag(part: PartitionProduceData) -> bool:
    return any(tag == REQUIRES_INDEX_TAG for tag, _ in part.unknown_tagged_fields)


def conflict_error(conflict: OffsetConflict, part: PartitionProduceData) -> KafkaError:
    """Return the error to report. A client that sends the tag knows by itself which of its attempts are in doubt."""
    if conflict.equal_offset is None or has_index_tag(part):
        return conflict
    return KafkaError(
        ErrorCode.UNKNOWN_SERVER_ERROR,
        f"Probably written already: this producer has appended an equal record at offset {conflict.equal_offset}, in "
        "an earlier epoch. Read the key before appending again",
    )


def guard_for(run: AppendRun, key: TopicPartition) -> Guard | None:
    """Return the guard to append records of a transaction with. Raises ``KafkaError`` if the coordinator refused
    them."""
    if run.request.transactional_id is None:
        raise KafkaError(
            ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "a transactional batch without a transactional id"
        )
    verdict = run.verdicts.get(key)
    if isinstance(verdict, KafkaError):
        raise KafkaError(verdict.code, verdict.message)
    return verdict


def keep_records(request: ProduceRequest) -> None:
    """Copy the records, because the request is used for longer than the buffer that it was read from."""
    for topic in request.topic_data:
        for part in topic.partition_data:
            if isinstance(part.records, memoryview):
                part.records = memoryview(bytearray(part.records))


def refuse_all(request: ProduceRequest, error: KafkaError) -> ProduceResponse | NoResponse:
    """Answer every partition with the same error."""
    response = ProduceResponse()
    for topic in request.topic_data:
        results = [PartitionProduceResponse(index=part.index, base_offset=-1) for part in topic.partition_data]
        for result in results:
            record_error(result, error)
        response.responses.append(
            TopicProduceResponse(name=topic.name, topic_id=topic.topic_id, partition_responses=results)
        )
    return no_response(response) if request.acks == 0 else response


def no_response(response: ProduceResponse) -> NoResponse:
    """Answer a request with acks=0: not at all, or, after an error, by closing the connection."""
    for topic in response.responses:
        for part in topic.partition_responses:
            if part.error_code:
                raise CloseConnection(f"produce with acks=0 failed: {ErrorCode(part.error_code).name}")
    return NO_RESPONSE
