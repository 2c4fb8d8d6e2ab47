"""Move groups and transactional ids from their partitions in format 1 to those that Apache Kafka chooses.

All copies are flushed before the first original is deleted, and no client is served before the end. So the next start
can repeat a migration that was interrupted (docs/design/storage.md#directory-formats).
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.broker.coordinators.coordinator_logs import CoordinatorLog, StoredRecord
from ottla.broker.coordinators.machine_driver import NO_PRODUCER
from ottla.model.partitioning import partition_for, partition_in_format_1
from ottla.runtime.logging import get_logger
from ottla.transactions.records import TransactionRecord, decode_record, encode_record
from ottla.transactions.transaction import OPEN, Transaction, TransactionState
from ottla.wire import DecodeError

log = get_logger(__name__)

OFFSET_TYPES: Final = (0, 1)
CONSUMER_GROUP_TYPE: Final = 3
TARGET_EPOCH_TYPE: Final = 6
DELETION_ORDER: Final = (*OFFSET_TYPES, 8, 7, TARGET_EPOCH_TYPE, 5, 16, 4, CONSUMER_GROUP_TYPE, 2)
"""The types of records in format 1. Apache Kafka loads their tombstones only in this order."""


class _Move(NamedTuple):
    """The records of one owner. ``present`` are those that Apache Kafka or an earlier attempt left in the target."""

    source: CoordinatorLog
    target: CoordinatorLog
    records: list[StoredRecord]
    present: list[StoredRecord]


def migrate(*, group_logs: Sequence[CoordinatorLog], transaction_logs: Sequence[CoordinatorLog]) -> None:
    """Migrate both topics. Each has all its partitions, or none. Blocking; raises ``KafkaError`` and ``OSError``."""
    ids = list(_find_moves(transaction_logs))
    for move in ids:
        _copy_newer(move, move.records)
    _delete_originals(ids)

    groups = list(_find_moves(group_logs))
    transactions = _Transactions(transaction_logs if groups else ())
    for move in groups:
        _copy_membership(move)
        offsets = (transactions.carry_over(one, move.target) for one in move.records if one.type in OFFSET_TYPES)
        _copy_newer(move, [one for one in offsets if one is not None])
    _delete_originals(groups)
    log.info("coordinators' records migrated", groups=len(groups), transactional_ids=len(ids))


def _find_moves(logs: Sequence[CoordinatorLog]) -> Iterator[_Move]:
    contents = [one.read_owners() for one in logs]
    for index, owners in enumerate(contents):
        for owner, records in owners.items():
            target = partition_for(owner, len(logs))
            if target != index == partition_in_format_1(owner, len(logs)):
                yield _Move(logs[index], logs[target], records, contents[target].get(owner, []))


def _copy_newer(move: _Move, records: Sequence[StoredRecord]) -> None:
    """Copy each record unless the target has a newer one with its key."""
    written = {one.key: one.timestamp for one in move.present if one.producer == NO_PRODUCER}
    for record in records:
        if record.timestamp >= written.get(record.key, record.timestamp):
            move.target.append(record)


def _copy_membership(move: _Move) -> None:
    """Copy members and assignments. Their records depend on each other, so the newer side counts as a whole."""
    records = [one for one in move.records if one.type not in OFFSET_TYPES]
    present = [one for one in move.present if one.type not in OFFSET_TYPES]
    if {(one.key, one.value) for one in records} <= {(one.key, one.value) for one in present}:
        return
    newest = max(one.timestamp for one in records)
    if all(one.timestamp <= newest and one.type in DELETION_ORDER for one in present):
        _delete(move.target, present)
        for record in records:
            move.target.append(record)


def _delete_originals(moves: Sequence[_Move]) -> None:
    for target in dict.fromkeys(move.target for move in moves):
        target.log.flush()
    for move in moves:
        _delete(move.source, move.records)
    for source in dict.fromkeys(move.source for move in moves):
        source.log.flush()


def _delete(partition: CoordinatorLog, records: Sequence[StoredRecord]) -> None:
    types = {one.key: one.type for one in records if one.type in DELETION_ORDER}
    for one in records:
        if one.type == CONSUMER_GROUP_TYPE:
            # Apache Kafka needs this tombstone even if the group has never had an assignment.
            types[TARGET_EPOCH_TYPE.to_bytes(2) + one.key[2:]] = TARGET_EPOCH_TYPE
    for key in sorted(types, key=lambda key: DELETION_ORDER.index(types[key])):
        partition.delete(key)


class _Transactions:
    """The stored transactions, which decide about pending offsets."""

    def __init__(self, logs: Sequence[CoordinatorLog]) -> None:
        self._by_producer: dict[int, tuple[CoordinatorLog, StoredRecord, Transaction]] = {}
        for partition in logs:
            for *_, stored in partition.read_owners().values():
                try:
                    record = decode_record(stored.key, stored.value)
                except DecodeError:
                    continue  # the coordinator reports it
                if record is not None and record.value is not None:
                    self._by_producer[record.value.producer_id] = (partition, stored, record.value)

    def carry_over(self, offset: StoredRecord, target: CoordinatorLog) -> StoredRecord | None:
        """Return the record for ``target``, or None if it is aborted. Add ``target`` to its open transaction."""
        if offset.producer == NO_PRODUCER:
            return offset
        if offset.producer.producer_id not in self._by_producer:
            return None
        partition, stored, transaction = self._by_producer[offset.producer.producer_id]
        if transaction.state is TransactionState.PREPARE_COMMIT:
            return offset._replace(producer=NO_PRODUCER)
        if transaction.state not in OPEN:
            return None
        if target.log.topic_partition not in transaction.partitions:
            transaction = replace(transaction, partitions=(*transaction.partitions, target.log.topic_partition))
            version = int.from_bytes(stored.value[:2])
            _, value = encode_record(TransactionRecord(transaction.transactional_id, transaction), version)
            assert value is not None
            partition.append(stored._replace(value=value))
            partition.log.flush()
            self._by_producer[transaction.producer_id] = (partition, stored, transaction)
        return offset
