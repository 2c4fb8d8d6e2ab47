"""The replicated machine of one ``__transaction_state`` partition: its transactional ids and their transactions.

A command returns the records to append and the answer; ``apply`` changes the state when the records are written. When
the record of a decision (PrepareCommit, PrepareAbort) is committed, the broker writes the markers and then calls
``complete``. After a replay, ``prepared`` returns the transactions whose markers may be missing. All state is in the
log, except the times of the next abort check and of the next expiry.

Errors follow Kafka 4.3.1, with one difference: Kafka answers CONCURRENT_TRANSACTIONS while a record is being written.
Here the next command is decided on the state after that record, and its answer waits until the log is written.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from ottla.model import Decision
from ottla.model.packed_dict import PackedDict, run_step
from ottla.records.batch import NO_PRODUCER_EPOCH, NO_PRODUCER_ID
from ottla.transactions.commands import (
    AddPartitions,
    EndTransaction,
    InitProducerId,
    ProducerIdAndEpoch,
    ProducerResult,
    TransactionFilter,
)
from ottla.transactions.records import TransactionRecord
from ottla.transactions.settings import TransactionSettings
from ottla.transactions.transaction import (
    COMPLETE,
    FIRST_VERSION_WITH_EPOCH_BUMP,
    IDLE,
    LAST_CLIENT_EPOCH,
    NO_TIMEOUT_MS,
    OPEN,
    PREPARED,
    Transaction,
    TransactionState,
    new_transaction,
)
from ottla.wire.errors import ErrorCode, KafkaError

type TransactionDecision = Decision[TransactionRecord, object]

IDLE_MS: Final = 60_000
"""An id without a transaction for this long is kept compressed."""


class TransactionShard:
    """The state of one coordinator partition. Commands are allowed after ``on_loaded``.

    ``next_producer_id`` returns an id that is unique in the cluster, or raises ``KafkaError`` if none is available.
    """

    __slots__ = (
        "_next_abort_ms",
        "_next_expiry_ms",
        "_next_producer_id",
        "_open",
        "_settings",
        "_sweep",
        "_sweep_at_ms",
        "_tombstones",
        "_transactions",
    )

    def __init__(self, *, settings: TransactionSettings, next_producer_id: Callable[[], int]) -> None:
        self._settings = settings
        self._next_producer_id = next_producer_id
        self._transactions: PackedDict[str, Transaction] = PackedDict(
            Transaction.to_row, Transaction.from_row, Transaction.updated_ms_of
        )
        self._open: dict[str, None] = {}
        self._next_abort_ms = 0
        self._next_expiry_ms = 0
        self._sweep: Iterator[int] | None = None
        """The running expiry check or compression. Its next step is due at ``_sweep_at_ms``."""
        self._sweep_at_ms = 0
        self._tombstones: list[TransactionRecord] = []
        """Of the present step."""

    def reconfigure(self, settings: TransactionSettings) -> None:
        """Use other limits and times from the next command on."""
        self._settings = settings

    # -- commands of producers

    def init_producer_id(self, command: InitProducerId, now_ms: int) -> TransactionDecision:
        """Answer with a ``ProducerResult``. An open transaction is aborted first, and the producer must retry."""
        if not command.transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        self._settings.check_timeout(command.timeout_ms)
        known = self._transactions.get(command.transactional_id)
        if known is None:
            known = new_transaction(command.transactional_id, self._next_producer_id(), now_ms)
        _require_settled(known)
        if not _may_be(command.expected, known):
            raise KafkaError(ErrorCode.PRODUCER_FENCED)
        if known.state in OPEN:
            return _write(self._fence(known, now_ms), ProducerResult(error=ErrorCode.CONCURRENT_TRANSACTIONS))
        taken = self._take_over(known, command, now_ms)
        return _write(taken, ProducerResult(producer_id=taken.producer_id, producer_epoch=taken.producer_epoch))

    def add_partitions(self, command: AddPartitions, now_ms: int) -> TransactionDecision:
        """Answer with ``ErrorCode.NONE`` when the partitions are added. The first one starts the transaction."""
        known = self._existing(command.transactional_id)
        _require_settled(known)
        _check_owner(known, command)
        self._check_client(command)
        if known.state is TransactionState.PREPARE_EPOCH_FENCE:
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)
        if known.state is TransactionState.ONGOING and set(command.partitions) <= set(known.partitions):
            return Decision(response=ErrorCode.NONE)
        return _write(known.add(command.partitions, now_ms, command.client_version), ErrorCode.NONE)

    def verify_partitions(self, command: AddPartitions) -> TransactionDecision:
        """Answer with an ``ErrorCode`` for each partition: ``NONE`` if it belongs to the transaction."""
        known = self._existing(command.transactional_id)
        _check_owner(known, command)
        _require_settled(known)
        return Decision(
            response={
                partition: ErrorCode.NONE if partition in known.partitions else ErrorCode.TRANSACTION_ABORTABLE
                for partition in command.partitions
            }
        )

    def end_transaction(self, command: EndTransaction, now_ms: int) -> TransactionDecision:
        """Answer with a ``ProducerResult``, which contains a new id and epoch only for clients of version 2."""
        known = self._existing(command.transactional_id)
        _require_settled(known)
        self._check_client(command)
        if command.client_version < FIRST_VERSION_WITH_EPOCH_BUMP:
            return self._end_once(known, command, now_ms)
        return self._end_and_bump(known, command, now_ms)

    def complete(self, prepared: Transaction, now_ms: int) -> TransactionDecision:
        """Complete the transaction after all markers are written. Answer with False if it was complete before."""
        known = self._transactions.get(prepared.transactional_id)
        if known is None or known.state is not prepared.state or _identity(known) != _identity(prepared):
            return Decision(response=False)
        return _write(known.complete(now_ms), response=True)

    # -- look-ups

    def prepared(self) -> list[Transaction]:
        """Return the transactions whose markers may be missing."""
        return [known for known in self._transactions.objects.values() if known.state in PREPARED]

    def describe(self, transactional_id: str) -> TransactionDecision:
        """Answer with a ``Transaction``."""
        if not transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        known = self._transactions.peek(transactional_id)
        if known is None:
            raise KafkaError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
        return Decision(response=known)

    def list_transactions(self, wanted: TransactionFilter, now_ms: int) -> TransactionDecision:
        """Answer with a list of ``Transaction``."""
        return Decision(response=[known for known in self._transactions.values() if wanted.accepts(known, now_ms)])

    # -- time

    def next_deadline(self) -> int | None:
        at_ms = self._next_expiry_ms if self._sweep is None else self._sweep_at_ms
        return min(self._next_abort_ms, at_ms) if self._open else at_ms

    def on_deadline(self, now_ms: int) -> TransactionDecision:
        """Abort transactions after their timeout and delete unused ids; each check has an interval of its own."""
        records: list[TransactionRecord] = []
        if now_ms >= self._next_abort_ms:
            self._next_abort_ms = now_ms + self._settings.abort_interval_ms
            records += self._abort_timed_out(now_ms)
        if self._sweep is None:
            self._sweep = self._expire_and_pack(now_ms)
        if run_step(self._sweep):
            self._sweep = None
        self._sweep_at_ms = now_ms + 1  # Commands are served in between.
        records += self._tombstones
        self._tombstones.clear()
        return Decision(records=tuple(records), atomic=False)

    def _expire_and_pack(self, now_ms: int) -> Iterator[int]:
        if now_ms >= self._next_expiry_ms:
            self._next_expiry_ms = now_ms + self._settings.expiration_interval_ms
            oldest_ms = now_ms - self._settings.id_expiration_ms
            for known in self._transactions.scan(oldest_ms):
                if known.state in IDLE and known.updated_ms <= oldest_ms:
                    self._tombstones.append(TransactionRecord(known.transactional_id, None))
                yield 1
        yield from self._transactions.pack(
            lambda _, known: known.state in IDLE and not known.partitions and now_ms - known.updated_ms >= IDLE_MS
        )

    def _abort_timed_out(self, now_ms: int) -> Iterable[TransactionRecord]:
        for transactional_id in self._open:
            known = self._transactions[transactional_id]
            if known.timeout_ms == NO_TIMEOUT_MS or known.started_ms + known.timeout_ms >= now_ms:
                continue
            try:
                aborted = self._fence(known, now_ms)
            except KafkaError:
                continue  # it needs a new producer id and none is available: the next check tries again
            yield TransactionRecord(transactional_id, aborted)

    # -- the log

    def apply(self, record: TransactionRecord, offset: int) -> None:
        transactional_id, value = record
        self._open.pop(transactional_id, None)
        if value is None or value.state is TransactionState.DEAD:
            self._transactions.pop(transactional_id)
            return
        self._transactions[transactional_id] = value
        if value.state in OPEN:
            self._open[transactional_id] = None

    def on_loaded(self, now_ms: int) -> TransactionDecision:
        """Start the intervals of both checks: the log is replayed, and commands are allowed from now on."""
        self._next_abort_ms = now_ms + self._settings.abort_interval_ms
        self._next_expiry_ms = now_ms + self._settings.expiration_interval_ms
        return Decision()

    def on_append_failed(self, records: Iterable[TransactionRecord], now_ms: int) -> TransactionDecision:
        """Do nothing: a command changes no state before its records are written."""
        return Decision()

    # -- internals

    def _existing(self, transactional_id: str) -> Transaction:
        if not transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        known = self._transactions.get(transactional_id)
        if known is None:
            raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
        return known

    def _check_client(self, command: AddPartitions | EndTransaction) -> None:
        """Refuse a client of version 2 in a cluster of version 0, whose records cannot store its transaction."""
        if command.client_version >= FIRST_VERSION_WITH_EPOCH_BUMP and self._settings.transaction_version == 0:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)

    def _take_over(self, known: Transaction, command: InitProducerId, now_ms: int) -> Transaction:
        """Give the transactional id to the producer that sends ``command``, with the next epoch.

        An example, with epoch 5 in the log:
        - a new producer (``expected`` is None) gets epoch 6, which fences the old one;
        - the same producer (``expected`` has epoch 5) also gets epoch 6, and 5 is stored as the last epoch;
        - if that answer is lost, it asks again with epoch 5, the last epoch, and gets epoch 6 again;
        - any other epoch is fenced.

        Epoch 32766 is the last one for clients: the next producer gets a new producer id with epoch 0.
        """
        expected, timeout_ms = command.expected, command.timeout_ms
        if known.is_epoch_exhausted and (expected is None or expected.producer_epoch == known.producer_epoch):
            last_epoch = NO_PRODUCER_EPOCH if expected is None else known.producer_epoch
            return known.rotate(now_ms, timeout_ms, self._next_producer_id(), last_epoch=last_epoch)
        if known.is_epoch_exhausted:
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "no epoch is left for another producer of this id")
        if expected is None:
            return known.bump_epoch(now_ms, timeout_ms, last_epoch=NO_PRODUCER_EPOCH)
        if known.producer_epoch in (NO_PRODUCER_EPOCH, expected.producer_epoch):
            return known.bump_epoch(now_ms, timeout_ms, last_epoch=known.producer_epoch)
        if expected.producer_epoch == known.last_producer_epoch:
            return known.repeat_epoch(now_ms, timeout_ms)
        raise KafkaError(ErrorCode.PRODUCER_FENCED)

    def _fence(self, known: Transaction, now_ms: int) -> Transaction:
        version = self._settings.transaction_version
        next_producer_id = self._id_after(known) if version >= FIRST_VERSION_WITH_EPOCH_BUMP else NO_PRODUCER_ID
        return known.fence(now_ms, version=version, next_producer_id=next_producer_id)

    def _id_after(self, known: Transaction) -> int:
        """Return a new producer id if the present one has no epoch left, else ``NO_PRODUCER_ID``."""
        return self._next_producer_id() if known.is_epoch_exhausted else NO_PRODUCER_ID

    def _end_once(self, known: Transaction, command: EndTransaction, now_ms: int) -> TransactionDecision:
        """End a transaction of a client below version 2. The epoch stays, so a repeated request counts as a retry."""
        _check_owner(known, command)
        if known.state is TransactionState.ONGOING:
            return _write(known.prepare(now_ms, commit=command.commit, client_version=0), ProducerResult())
        if known.state in COMPLETE and known.commits is command.commit:
            return Decision(response=ProducerResult())
        raise _invalid_state(known, command)

    def _end_and_bump(self, known: Transaction, command: EndTransaction, now_ms: int) -> TransactionDecision:
        """End a transaction of a client of version 2, and give the producer the next epoch.

        An example, with epoch 5 in the log:
        - EndTxn with epoch 5 ends the transaction, and the answer contains epoch 6;
        - if that answer is lost, the retry has epoch 5 while the log has 6 (``bumped``): it gets the same answer;
        - EndTxn with epoch 6 ends the next transaction.

        After epoch 32766 the answer contains a new producer id with epoch 0. A retry then has the previous producer id
        and epoch 32766 (``rotated``).
        """
        rotated = (
            known.previous_producer_id == command.producer_id
            and command.producer_epoch == LAST_CLIENT_EPOCH
            and known.producer_epoch == 0
        )
        if known.producer_id != command.producer_id and not rotated:
            raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
        bumped = known.producer_epoch == command.producer_epoch + 1
        if known.state in COMPLETE and (bumped or rotated):
            if known.commits is not command.commit:
                raise _invalid_state(known, command)
            return Decision(response=_identity(known))
        if known.producer_epoch != command.producer_epoch:
            raise KafkaError(ErrorCode.PRODUCER_FENCED)
        if command.commit and known.state is not TransactionState.ONGOING:
            raise _invalid_state(known, command)
        ended = known.prepare(
            now_ms,
            commit=command.commit,
            client_version=command.client_version,
            next_producer_id=self._id_after(known),
        )
        return _write(ended, _identity(ended.complete(now_ms)))


def _require_settled(known: Transaction) -> None:
    """Raise while the markers of the last transaction are being written: its producer id may still change."""
    if known.state in PREPARED:
        raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS)


def _check_owner(known: Transaction, command: AddPartitions | EndTransaction) -> None:
    if known.producer_id != command.producer_id:
        raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if known.producer_epoch != command.producer_epoch:
        raise KafkaError(ErrorCode.PRODUCER_FENCED)


def _may_be(expected: ProducerIdAndEpoch | None, known: Transaction) -> bool:
    """Return True if ``expected`` is the present producer, or the previous one, which has not got its new id."""
    if expected is None or known.producer_epoch == NO_PRODUCER_EPOCH or expected.producer_id == known.producer_id:
        return True
    return expected.producer_id == known.previous_producer_id and expected.producer_epoch >= LAST_CLIENT_EPOCH


def _identity(known: Transaction) -> ProducerResult:
    return ProducerResult(producer_id=known.producer_id, producer_epoch=known.producer_epoch)


def _invalid_state(known: Transaction, command: EndTransaction) -> KafkaError:
    action = "commit" if command.commit else "abort"
    return KafkaError(ErrorCode.INVALID_TXN_STATE, f"a transaction in state {known.state.display} cannot {action}")


def _write(value: Transaction, response: object) -> TransactionDecision:
    return Decision(records=(TransactionRecord(value.transactional_id, value),), response=response)
