"""The transactions of one producer (KIP-98, KIP-360, KIP-447, KIP-890), with brokers of transaction version 1 and 2.

With version 2, a partition joins a transaction when the producer writes to it, and every end of a transaction begins a
new epoch. With version 1, the producer first tells the coordinator the partitions and groups. The version changes only
with an epoch from InitProducerId. After a transaction of version 1, one of version 2 would have the same epoch and
would not wait for the markers, so its first records could end with the earlier transaction.

The states are ``ready`` -> ``open`` -> ``ending`` -> ``ready``. After an error the state is ``failed`` (abort, then
continue) or ``dead`` (fenced or not authorized: close the producer). An error that is raised is ``fatal`` if and only
if the state is ``dead``.
"""

import asyncio
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final, Literal, Protocol, assert_never

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._errors import FencedError, TransactionAbortedError, error_of, raise_for
from ottla.client._producer.accumulator import Accumulator
from ottla.client._producer.batch import NO_PRODUCER
from ottla.client._producer.sender import Sender
from ottla.model import TopicPartition, Uuid
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError

V1_PRODUCE: Final = 11
V1_END_TXN: Final = 4
V1_OFFSET_COMMIT: Final = 4
OFFSET_COMMIT_BY_NAME: Final = 5
CLIENT_ADD_PARTITIONS: Final = 3
"""Later versions are only for requests between brokers."""
FEATURE: Final = "transaction.version"
FENCED: Final = frozenset({ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH})
ENDED: Final = frozenset({ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE})
"""The errors for an open transaction that the coordinator has ended. Only an abort shows whether the producer can
continue.
"""
FORGOTTEN: Final = frozenset({ErrorCode.INVALID_PRODUCER_ID_MAPPING, ErrorCode.UNKNOWN_PRODUCER_ID})
NOT_A_MEMBER: Final = frozenset({ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.STALE_MEMBER_EPOCH})
"""ILLEGAL_GENERATION before TxnOffsetCommit v6. Applications get that error from every broker."""
AGAIN: Final = frozenset(code for code in ErrorCode if code.retriable)

State = Literal["ready", "open", "ending", "failed", "dead"]


class GroupMetadata(Protocol):
    """The membership of a consumer. Offsets that are sent with it are refused once the consumer is fenced."""

    @property
    def group_id(self) -> str: ...
    @property
    def generation_id(self) -> int: ...
    @property
    def member_id(self) -> str: ...
    @property
    def group_instance_id(self) -> str | None: ...


class _LastError(KafkaError):
    """An error after which this producer cannot continue, although other errors with its code are not fatal."""

    retriable = abortable = False
    fatal = True


class _EndedError(FencedError):
    """The coordinator has ended the open transaction. This is not fatal, although other errors with its code are: abort
    the transaction.
    """

    fatal = False
    abortable = True


class Transactions:
    """The transactions of one ``transactional_id``."""

    def __init__(
        self,
        cluster: Cluster,
        accumulator: Accumulator,
        *,
        transactional_id: str,
        timeout_ms: int,
        block_seconds: float,
    ) -> None:
        self.transactional_id = transactional_id
        self.producer = NO_PRODUCER
        self.state: State = "ready"
        self.number = 0
        """The number of transactions that have begun."""
        self._cluster = cluster
        self._accumulator = accumulator
        self._timeout_ms = timeout_ms
        self._block_seconds = block_seconds
        self._sender: Sender | None = None
        self._link = CoordinatorLink(cluster, CoordinatorKind.TRANSACTION, transactional_id)
        self._v2 = False
        self._error: KafkaError | None = None
        self._joined: set[TopicPartition] = set()
        self._joining: set[TopicPartition] = set()
        self._touched = False
        """True if the coordinator may know of the open transaction."""

    def attach(self, sender: Sender) -> None:
        self._sender = sender

    async def init(self) -> None:
        """Initialize the transactional id: the coordinator fences older producers and aborts their open
        transactions.
        """
        await self._init_producer(NO_PRODUCER)

    def begin(self) -> None:
        """Open a transaction, without a request. Raises ``KafkaError`` if the producer is dead."""
        self._check("ready")
        self.state = "open"
        self.number += 1
        self._touched = False

    def check_open(self) -> None:
        """Raise ``RuntimeError``, or the error of the transaction, unless records may be sent."""
        if self.state != "open":
            self._check("open")

    def check_still_open(self, number: int) -> None:
        """Raise ``KafkaError`` if transaction ``number`` has failed or ended while one of its records waited."""
        if self.number != number or self.state in ("ready", "ending"):
            raise TransactionAbortedError(
                ErrorCode.TRANSACTION_ABORTABLE, "the record was not sent: its transaction has ended"
            )
        self.check_open()

    async def commit(self) -> None:
        """Make all records and offsets since ``begin`` visible. Raises ``KafkaError``; abort the transaction then."""
        self._check("open")
        await self._settle_all()
        self._check("open")
        await self._end(committed=True)

    async def abort(self) -> None:
        """Undo all records and offsets since ``begin``. Raises ``KafkaError`` if the producer is dead."""
        if self.state == "dead":
            assert self._error is not None
            raise self._error
        if self.state not in ("open", "failed"):
            self._check("open")
        # A batch that was sent, and is given up now, leaves a gap in the sequence numbers of this epoch.
        renew = self.state == "failed" or any(batch.attempts for batch in self._accumulator.open)
        self.state = "failed"
        self._drop_waiting()
        await self._settle_all()
        await self._end(committed=False, renew=renew)

    async def send_offsets(
        self, offsets: Mapping[TopicPartition, int | OffsetAndMetadata], group: str | GroupMetadata
    ) -> None:
        """Commit a group's offsets as part of the transaction."""
        self._check("open")
        if not offsets:
            return
        group_id = group if isinstance(group, str) else group.group_id
        try:
            if not self._v2:
                await self._add_group(group_id)
            self._touched = True
            ids = _topic_ids(group, offsets)
            group_link = CoordinatorLink(self._cluster, CoordinatorKind.GROUP, group_id)
            group_link.reuse_recent_lookup()
            commit = partial(
                group_link.ask,
                ApiKey.TXN_OFFSET_COMMIT,
                lambda peer: self._offset_commit(peer, offsets, group, ids),
                _offset_error,
                seconds=self._block_seconds,
            )
            code = _offset_error(await commit(again=AGAIN - {ErrorCode.UNKNOWN_TOPIC_ID}))
            if code == ErrorCode.UNKNOWN_TOPIC_ID and not await self._was_recreated(ids):
                # The coordinator may not know a new topic yet.
                code = _offset_error(await commit(again=AGAIN))
            raise_for(
                ErrorCode.ILLEGAL_GENERATION if code in NOT_A_MEMBER else code, None, f"offsets of group {group_id!r}"
            )
        except KafkaError as error:
            raise self.fail(error) from None

    async def _was_recreated(self, ids: Mapping[str, Uuid]) -> bool:
        """Return True if one of the topics has another id by now."""
        try:
            await self._cluster.refresh(ids)
        except ConnectionError:
            return False
        known = (self._cluster.known_topic(name) for name in ids)
        return any(topic is not None and topic.topic_id != ids[topic.name] for topic in known)

    def failure(self) -> KafkaError | None:
        """Return the error for the unsent records of a transaction that cannot commit any more, or else ``None``."""
        if self.state not in ("failed", "dead"):
            return None
        if self._error is not None and self._error.fatal:
            return self._error
        why = "" if self._error is None else f": {self._error}"
        return TransactionAbortedError(ErrorCode.TRANSACTION_ABORTABLE, f"the transaction is aborted{why}")

    def may_send(self, partition: TopicPartition) -> bool:
        """Return True if a batch for ``partition`` may be sent now. With version 1, the coordinator must learn of the
        partition first.
        """
        if self._v2 or partition in self._joined:
            self._touched = True
            return True
        if not self._joining:
            assert self._sender is not None
            self._sender.spawn(self._join_partitions(), "transaction partitions")
        self._joining.add(partition)
        return False

    def produce_version(self, newest: int) -> int:
        return newest if self._v2 else min(newest, V1_PRODUCE)

    def fail(self, error: KafkaError) -> KafkaError:
        """Mark the open transaction as failed, so that it sends no more records. Return the error to raise."""
        if self.state in ("ready", "dead") or isinstance(error, TransactionAbortedError):
            return error
        error = self._explain(error, open_=True)
        if self._error is None or error.fatal:
            self._error = error
        if self.state != "failed":
            asyncio.get_running_loop().call_soon(self._drop_waiting)
        self.state = "dead" if error.fatal else "failed"
        return error

    def _explain(self, error: KafkaError, *, open_: bool = False) -> KafkaError:
        """Return the error with its cause in words. ``open_`` is True if an abort may still help."""
        why = (
            f"another producer with transactional_id={self.transactional_id!r} has started since, or the transaction "
            f"was open longer than transaction_timeout_ms={self._timeout_ms} and the coordinator has ended it."
        )
        if open_ and error.code in ENDED:
            return _EndedError(
                error.code, f"{why} Abort the transaction to find out whether this producer can continue."
            )
        if error.code in FENCED:
            return error_of(error.code, f"{why} This producer can send nothing more: close it.")
        return error

    def _check(self, wanted: State) -> None:
        if self.state == wanted:
            return
        match self.state:
            case "failed" | "dead":
                error = self._error or self.failure()
                assert error is not None
                raise error
            case "open":
                raise RuntimeError("the previous transaction is still open: commit or abort it")
            case "ready":
                raise RuntimeError("no transaction is open: enter a `with` block of producer.transaction()")
            case "ending":
                raise RuntimeError("the transaction is being committed or aborted")
            case _ as never:
                assert_never(never)

    def _drop_waiting(self) -> None:
        if self._sender is not None and (error := self.failure()) is not None:
            self._sender.give_up_all_waiting(error)

    async def _settle_all(self) -> None:
        assert self._sender is not None
        self._accumulator.flushing += 1
        try:
            while batches := list(self._accumulator.open):  # Another task may queue records meanwhile.
                self._sender.mark_all()
                for batch in batches:
                    await batch.wait()
        finally:
            self._accumulator.flushing -= 1

    async def _end(self, *, committed: bool, renew: bool = False) -> None:
        if not self._touched and not renew:
            self._ready()
            return
        self.state = "ending"
        try:
            response = await self._link.ask(
                ApiKey.END_TXN,
                lambda peer: self._end_request(peer, committed=committed),
                lambda answer: answer.error_code,
                seconds=self._block_seconds,
                again=AGAIN,
            )
            if not committed and response.error_code in FORGOTTEN:
                # The coordinator forgets idle producers. It has no transaction to abort, but it assigns a new epoch.
                renew = True
            else:
                raise_for(response.error_code, None, "commit" if committed else "abort")
            if self._v2 and response.producer_id >= 0:
                self.producer = response.producer_id, response.producer_epoch
                self._accumulator.restart_sequences()
            elif renew:
                await self._init_producer(self.producer)
        except KafkaError as error:
            self._broken(error, committed=committed)
        except BaseException:
            # It is not known whether the transaction has ended. Only an abort, or the same request again, can tell.
            self.state, self._error = "failed", self._error or _unknown_end()
            raise
        self._ready()

    def _broken(self, error: KafkaError, *, committed: bool) -> None:
        """Raise the error with which the coordinator refused to end the transaction, or to assign a new epoch."""
        self._error = error = self._explain(error, open_=committed)
        if error.fatal or not (committed or error.retriable):
            self.state = "dead"
            if not error.fatal:
                self._error = _LastError(error.code, f"{error.message} This producer can send nothing more: close it.")
        else:
            self.state = "failed"
        raise self._error from None

    def _ready(self) -> None:
        self.state, self._error, self._touched = "ready", None, False
        self._joined.clear()
        self._joining.clear()

    async def _init_producer(self, producer: tuple[int, int]) -> None:
        """Request a producer id, or the next epoch of ``producer``."""
        from ottla.wire.messages.init_producer_id_request import InitProducerIdRequest  # noqa: PLC0415 - loaded on demand

        request = InitProducerIdRequest(
            transactional_id=self.transactional_id,
            transaction_timeout_ms=self._timeout_ms,
            producer_id=producer[0],
            producer_epoch=producer[1],
        )
        link = self._link
        response = await link.ask(
            ApiKey.INIT_PRODUCER_ID,
            request,
            lambda answer: answer.error_code,
            seconds=self._block_seconds,
            again=AGAIN,
        )
        raise_for(response.error_code, None, f"transactional_id={self.transactional_id!r}")
        self.producer = response.producer_id, response.producer_epoch
        self._accumulator.restart_sequences()
        self._v2 = self._speaks_v2()

    def _speaks_v2(self) -> bool:
        """Return True if all connected brokers support version 2. The coordinator is one of them."""
        peers = [peer for node_id in self._cluster.brokers if (peer := self._cluster.connected(node_id)) is not None]
        return bool(peers) and all(
            peer.features.get(FEATURE, 0) >= 2 and peer.version_of(ApiKey.END_TXN) > V1_END_TXN for peer in peers
        )

    def _end_request(self, peer: Peer, *, committed: bool) -> tuple[Message, int]:
        from ottla.wire.messages.end_txn_request import EndTxnRequest  # noqa: PLC0415 - loaded on demand

        version = peer.version_of(ApiKey.END_TXN)
        producer_id, epoch = self.producer
        request = EndTxnRequest(
            transactional_id=self.transactional_id, producer_id=producer_id, producer_epoch=epoch, committed=committed
        )
        return request, version if self._v2 else min(version, V1_END_TXN)

    async def _join_partitions(self) -> None:
        """Tell the coordinator (version 1) to which partitions the producer will write."""
        assert self._sender is not None
        while self._joining and self.state in ("open", "ending"):
            partitions = set(self._joining)
            try:
                response = await self._link.ask(
                    ApiKey.ADD_PARTITIONS_TO_TXN,
                    lambda peer, partitions=partitions: self._add_request(peer, partitions),  # type: ignore[misc]  # a default binds
                    _partition_error,
                    seconds=self._block_seconds,
                    again=AGAIN,
                )
                raise_for(_partition_error(response), None, "partitions of the transaction")
            except KafkaError as error:
                self._joining.clear()
                self.fail(error)
                return
            self._touched = True
            self._joined |= partitions
            self._joining -= partitions
        self._sender.mark_all()

    def _add_request(self, peer: Peer, partitions: set[TopicPartition]) -> tuple[Message, int]:
        from ottla.wire.messages.add_partitions_to_txn_request import (  # noqa: PLC0415 - loaded on demand
            AddPartitionsToTxnRequest,
            AddPartitionsToTxnTopic,
        )

        names = sorted({partition.topic for partition in partitions})
        topics = [
            AddPartitionsToTxnTopic(
                name=name, partitions=sorted(partition.partition for partition in partitions if partition.topic == name)
            )
            for name in names
        ]
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.transactional_id,
            v3_and_below_producer_id=self.producer[0],
            v3_and_below_producer_epoch=self.producer[1],
            v3_and_below_topics=topics,
        )
        return request, min(peer.version_of(ApiKey.ADD_PARTITIONS_TO_TXN), CLIENT_ADD_PARTITIONS)

    async def _add_group(self, group_id: str) -> None:
        from ottla.wire.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest  # noqa: PLC0415 - as above

        request = AddOffsetsToTxnRequest(
            transactional_id=self.transactional_id,
            producer_id=self.producer[0],
            producer_epoch=self.producer[1],
            group_id=group_id,
        )
        response = await self._link.ask(
            ApiKey.ADD_OFFSETS_TO_TXN,
            request,
            lambda answer: answer.error_code,
            seconds=self._block_seconds,
            again=AGAIN,
        )
        raise_for(response.error_code, None, f"group {group_id!r} in the transaction")

    def _offset_commit(
        self,
        peer: Peer,
        offsets: Mapping[TopicPartition, int | OffsetAndMetadata],
        group: str | GroupMetadata,
        ids: Mapping[str, Uuid],
    ) -> tuple[Message, int]:
        from ottla.wire.messages.txn_offset_commit_request import (  # noqa: PLC0415 - loaded on demand
            TxnOffsetCommitRequest,
            TxnOffsetCommitRequestPartition,
            TxnOffsetCommitRequestTopic,
        )

        topics: dict[str, TxnOffsetCommitRequestTopic] = {}
        for partition, offset in offsets.items():
            given = OffsetAndMetadata(offset) if isinstance(offset, int) else offset
            topic = topics.setdefault(partition.topic, TxnOffsetCommitRequestTopic(name=partition.topic, partitions=[]))
            topic.topic_id = ids.get(partition.topic, Uuid.ZERO)
            topic.partitions.append(
                TxnOffsetCommitRequestPartition(
                    partition_index=partition.partition,
                    committed_offset=given.offset,
                    committed_leader_epoch=given.leader_epoch,
                    committed_metadata=given.metadata,
                )
            )
        request = TxnOffsetCommitRequest(
            transactional_id=self.transactional_id,
            group_id=group if isinstance(group, str) else group.group_id,
            producer_id=self.producer[0],
            producer_epoch=self.producer[1],
            topics=list(topics.values()),
        )
        if not isinstance(group, str):
            request.generation_id_or_member_epoch, request.member_id = group.generation_id, group.member_id
            request.group_instance_id = group.group_instance_id
        version = peer.version_of(ApiKey.TXN_OFFSET_COMMIT)
        if not self._v2:
            return request, min(version, V1_OFFSET_COMMIT)
        return request, version if ids else min(version, OFFSET_COMMIT_BY_NAME)


def _topic_ids(group: str | GroupMetadata, partitions: Iterable[TopicPartition]) -> dict[str, Uuid]:
    """Return the ids under which the consumer has read these topics; an empty dictionary unless it knows them all."""
    known: dict[str, Uuid] = dict(getattr(group, "topic_ids", ()))
    ids = {partition.topic: known.get(partition.topic, Uuid.ZERO) for partition in partitions}
    return {} if Uuid.ZERO in ids.values() else ids


def _offset_error(response: Any) -> int:
    return _gravest(result.error_code for topic in response.topics for result in topic.partitions)


def _partition_error(response: Any) -> int:
    topics = response.results_by_topic_v3_and_below
    return _gravest(result.partition_error_code for topic in topics for result in topic.results_by_partition)


def _gravest(codes: Iterable[int]) -> int:
    """Return the error to report for several partitions: preferably one that the same request would cause again."""
    errors = [code for code in codes if code != ErrorCode.NONE]
    # OPERATION_NOT_ATTEMPTED only means that another partition was refused.
    causes = [code for code in errors if code != ErrorCode.OPERATION_NOT_ATTEMPTED] or errors
    return next((code for code in causes if not ErrorCode.of(code).retriable), causes[0] if causes else 0)


def _unknown_end() -> KafkaError:
    return error_of(ErrorCode.TRANSACTION_ABORTABLE, "it is not known whether the transaction ended: abort it")
