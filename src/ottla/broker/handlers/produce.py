"""Produce (0), versions 3-13: append record batches.

Behaviour:
- acks=0 is not answered. An error closes the connection, because the client can notice nothing else.
- acks=1 is answered after the append, or, with ``ottla.flush=always``, after the flush.
- acks=all is answered when the high watermark has passed the records (``replication.durability``). If ``timeout_ms`` is
  over before, the answer is REQUEST_TIMED_OUT, and the records may still become visible.
- With schema validation, a batch may be appended after the others of its request (``broker.schemas.validation``). It
  gets INVALID_RECORD, or NOT_ENOUGH_REPLICAS if the registry cannot be asked about an unknown schema.
- Records of a transaction need a transactional id, or the answer is TRANSACTIONAL_ID_AUTHORIZATION_FAILED. Before the
  first records of a transaction are appended to a partition, the coordinator must confirm that the partition takes part
  (``broker.produce_verification``). NOT_ENOUGH_REPLICAS then means that the client should try again.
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
"""

import asyncio
from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING, TypeAlias

from msgspec import Struct, field
from msgspec.structs import replace

from ottla.broker.coordinators.transaction.produce_verification import (
    NO_VERDICTS,
    Inquiry,
    ProduceVerification,
    Verdicts,
)
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.append_rules import IndexReads, OffsetConflict, require_key_index
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.leader_hints import LEADER_ERRORS, LeaderHints
from ottla.broker.replicas.partition import Partition
from ottla.broker.replicas.timeouts import Timeouts
from ottla.broker.server.request_context import RequestContext
from ottla.broker.server.results import NO_RESPONSE, NoResponse
from ottla.model import TopicPartition
from ottla.net.connection import CloseConnection
from ottla.net.deferred import Deferred, all_of
from ottla.records.batch import BatchHeader
from ottla.records.validate import Origin, RecordsRejected, read_produce_batch
from ottla.replication.durability import ACKS_ALL
from ottla.transactions.verification import Guard
from ottla.wire.conditions import REQUIRES_INDEX_TAG
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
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

VALID_ACKS = (-1, 0, 1)
FROM_CLIENT = Origin.CLIENT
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


class Unacknowledged(Struct, frozen=True, kw_only=True):
    """Appended records whose acknowledgement the producer waits for."""

    partition: Partition
    last_offset: int
    acks: int
    result: PartitionProduceResponse


class AppendRun(Struct, frozen=True, kw_only=True):
    """The append of one request. ``waiting`` collects the records that are not acknowledged yet, and ``errors`` the
    codes of the refused partitions."""

    context: RequestContext
    request: ProduceRequest
    verdicts: Verdicts
    reads: IndexReads = field(default_factory=IndexReads)
    waiting: list[Unacknowledged] = field(default_factory=list)
    errors: list[ErrorCode] = field(default_factory=list)
    validating: list[Deferred[ProduceResponse]] = field(default_factory=list)
    """For each batch that waits for its schema validation. It resolves when the batch's result is complete."""


Appended: TypeAlias = ProduceResponse | NoResponse | Deferred[ProduceResponse]
"""The answer after the append. It is a ``Deferred`` if it waits for an acknowledgement."""


class ProduceHandler(Struct, frozen=True, kw_only=True):
    """``leader_hints`` name the current leader to clients; ``verification`` asks the transaction coordinator."""

    partitions: Partitions
    leader_hints: LeaderHints
    verification: ProduceVerification
    schemas: "Schemas | None" = None
    counters: BrokerCounters = field(default_factory=BrokerCounters)
    timeouts: Timeouts = field(default_factory=Timeouts)

    def handle(self, context: RequestContext, request: ProduceRequest) -> Appended | Awaitable[Appended]:
        if request.transactional_id is not None:
            try:
                inquiry = self.verification.begin(context, request)
            except KafkaError as error:
                return refuse_all(request, error)
            if inquiry is not None:
                keep_records(request)
                return self._handle_verified(context, request, inquiry)
        run = AppendRun(context=context, request=request, verdicts=NO_VERDICTS)
        appended = self._append_all(run)
        if run.validating and self._backlog(run):
            return self._after_backlog(run, appended)
        return appended

    async def _handle_verified(self, context: RequestContext, request: ProduceRequest, inquiry: Inquiry) -> Appended:
        verdicts = await self.verification.ask(inquiry)
        run = AppendRun(context=context, request=request, verdicts=verdicts)
        return await self._after_backlog(run, self._append_all(run))

    async def _after_backlog(self, run: AppendRun, appended: Appended) -> Appended:
        """Keep the connection from reading while too many of its batches wait for their validation."""
        if backlog := self._backlog(run):
            await asyncio.wait(backlog)
        return appended

    def _backlog(self, run: AppendRun) -> list[asyncio.Task[None]]:
        validation = None if self.schemas is None else self.schemas.validation
        return [] if validation is None else validation.backlog(run.context)

    def _append_all(self, run: AppendRun) -> Appended:
        request = run.request
        response = ProduceResponse(responses=[self._topic(run, topic) for topic in request.topic_data])
        if request.acks == 0:
            return no_response(response)
        if run.validating:
            return self._after_validation(run, response)
        if run.errors and not LEADER_ERRORS.isdisjoint(run.errors):
            self._add_leader_hints(run.context, response)
        if run.waiting:
            return Acknowledgement(run.waiting, response, request.timeout_ms, self.timeouts).response
        return response

    def _topic(self, run: AppendRun, topic: TopicProduceData) -> TopicProduceResponse:
        name, unknown = topic.name, None
        if run.context.api_version >= 13:
            try:
                name = self.partitions.topic_name(topic.topic_id)
            except KafkaError as error:
                unknown = error
        validation = None if self.schemas is None else self.schemas.validation
        results = []
        for part in topic.partition_data:
            result = PartitionProduceResponse(index=part.index, error_code=0, base_offset=-1)
            results.append(result)
            try:
                if unknown is not None:
                    raise unknown
                partition = self.partitions.get(name, part.index)
                if validation is not None and validation.applies(run.context, partition):
                    self._append_validated(run, partition, part, result, validation=validation)
                else:
                    self._append(run, partition, part, result)
            except KafkaError as error:
                record_error(result, error)
                run.errors.append(error.code)
                self.counters.record_failed_produce(name)
        return TopicProduceResponse(name=topic.name, topic_id=topic.topic_id, partition_responses=results)

    def _append_validated(
        self,
        run: AppendRun,
        partition: Partition,
        part: PartitionProduceData,
        result: PartitionProduceResponse,
        *,
        validation: "SchemaValidation",
    ) -> None:
        done: Deferred[ProduceResponse] = Deferred()

        def resume(error: KafkaError | None, now_ms: int) -> None:
            later = AppendRun(context=replace(run.context, now_ms=now_ms), request=run.request, verdicts=run.verdicts)
            try:
                if error is not None:
                    raise error
                self._append(later, partition, part, result)
            except KafkaError as refusal:
                record_error(result, refusal)
                self.counters.record_failed_produce(partition.topic_partition.topic)
            if run.request.acks != 0:
                self._acknowledged(later).then(done.set, done.fail)
            elif result.error_code and run.context.connection is not None:
                run.context.connection.close(f"produce with acks=0 failed: {ErrorCode(result.error_code).name}")

        if validation.admit(run.context, partition, part, run.request.acks, resume):
            self._append(run, partition, part, result)
        else:
            run.validating.append(done)

    def _after_validation(self, run: AppendRun, response: ProduceResponse) -> Deferred[ProduceResponse]:
        def finish(_: object) -> ProduceResponse:
            self._add_leader_hints(run.context, response)
            return response

        return all_of([self._acknowledged(run), *run.validating]).map(finish)

    def _acknowledged(self, run: AppendRun) -> Deferred[ProduceResponse]:
        """Wait for a part of a request. That must begin with its append, or it could miss a change of the leader."""
        if run.waiting:
            return Acknowledgement(run.waiting, ProduceResponse(), run.request.timeout_ms, self.timeouts).response
        done: Deferred[ProduceResponse] = Deferred()
        done.set(ProduceResponse())
        return done

    def _append(
        self, run: AppendRun, partition: Partition, part: PartitionProduceData, result: PartitionProduceResponse
    ) -> None:
        context, request = run.context, run.request
        records = part.records
        assert records is None or isinstance(records, memoryview)
        header = read_produce_batch(records, context.api_version)
        guard = guard_for(run, partition.topic_partition) if header.is_transactional else None
        if request.acks not in VALID_ACKS:
            raise KafkaError(ErrorCode.INVALID_REQUIRED_ACKS, f"acks is -1, 0 or 1, not {request.acks}")
        assert records is not None
        if part.unknown_tagged_fields:
            check_index_tag(partition, part, header)
        try:
            appended = partition.append(
                records,
                origin=FROM_CLIENT,
                required_acks=request.acks,
                now_ms=context.now_ms,
                headers=((0, header),),
                guard=guard,
                reads=run.reads,
            )
        except OffsetConflict as conflict:
            self._report_conflict(run, partition, conflict_error(conflict, part), result)
            return
        except KafkaError as error:
            if error.code not in WITHOUT_LOG_START:
                result.log_start_offset = partition.log.log_start_offset
            raise
        if not appended.duplicate:
            self.counters.record_produce(partition.topic_partition.topic, header.record_count, len(records))
        result.base_offset = appended.base_offset
        result.log_append_time_ms = appended.log_append_time
        result.log_start_offset = appended.log_start_offset
        acks = ACKS_ALL if appended.needs_acks_all else request.acks
        if not partition.is_acknowledged(appended.last_offset, acks):
            run.waiting.append(
                Unacknowledged(partition=partition, last_offset=appended.last_offset, acks=acks, result=result)
            )

    def _report_conflict(
        self, run: AppendRun, partition: Partition, conflict: KafkaError, result: PartitionProduceResponse
    ) -> None:
        self.counters.record_conflict(partition.topic_partition.topic)
        record_error(result, conflict)
        result.log_start_offset = partition.log.log_start_offset
        last_offset = partition.log.log_end_offset - 1
        if not partition.is_acknowledged(last_offset, ACKS_ALL):
            run.waiting.append(
                Unacknowledged(partition=partition, last_offset=last_offset, acks=ACKS_ALL, result=result)
            )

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


class Acknowledgement:
    """Wait for all partitions of one request. ``response`` resolves when all are acknowledged or the time is over."""

    __slots__ = ("_answer", "_timeout_ms", "_timeouts", "_unresolved", "response")

    def __init__(
        self, waiting: list[Unacknowledged], answer: ProduceResponse, timeout_ms: int, timeouts: Timeouts
    ) -> None:
        self.response: Deferred[ProduceResponse] = Deferred()
        self._timeout_ms = timeout_ms
        self._timeouts = timeouts
        self._answer = answer
        self._unresolved = dict(enumerate(waiting))
        timeouts.add(timeout_ms, self._expire)
        for key, item in enumerate(waiting):
            resolve = partial(self._resolve, key)
            if item.partition.on_acknowledged(item.last_offset, resolve, item.acks):
                resolve(None)

    def _resolve(self, key: int, error: KafkaError | None) -> None:
        item = self._unresolved.pop(key, None)
        if item is None:
            return
        if error is not None:
            record_late_error(item.result, error)
        if not self._unresolved:
            self._timeouts.discard(self._timeout_ms, self._expire)
            # Consumers are answered before the producer. The high watermark has just moved, and the waiting fetches
            # read at the end of this callback.
            self._timeouts.turn.at_last(partial(self.response.set, self._answer))

    def _expire(self) -> None:
        for key in tuple(self._unresolved):
            self._resolve(key, KafkaError(ErrorCode.REQUEST_TIMED_OUT, "not acknowledged in time"))


def record_error(result: PartitionProduceResponse, error: KafkaError) -> None:
    result.error_code = int(error.code)
    result.error_message = error.message
    if isinstance(error, RecordsRejected):
        result.record_errors = [
            BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=message)
            for index, message in error.record_errors
        ]


def record_late_error(result: PartitionProduceResponse, error: KafkaError) -> None:
    """Record an error that came after the append. The records may or may not stay, so no offset is returned."""
    record_error(result, error)
    result.record_errors = []
    result.base_offset = -1
    result.log_append_time_ms = -1
    result.log_start_offset = -1


def check_index_tag(partition: Partition, part: PartitionProduceData, header: BatchHeader) -> None:
    """Refuse a batch that requires a key index if the topic has none, unless it was appended while there was one."""
    if has_index_tag(part):
        partition.require_serving()
        if partition.log.producers.duplicate_of(header) is None:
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
