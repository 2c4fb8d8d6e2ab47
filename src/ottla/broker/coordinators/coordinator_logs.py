"""Read and append the records of a coordinator's partition as bytes, while no coordinator runs on it."""

from collections.abc import Iterator
from typing import Final, NamedTuple

from ottla.broker.coordinators.machine_driver import NO_PRODUCER, BatchProducer, read_region
from ottla.records.batch import BatchHeader, Codec, iter_headers, stamp
from ottla.records.control import read_end_transaction
from ottla.records.reader import read_records
from ottla.storage.log import Log

READ_BYTES: Final = 4 * 1024 * 1024


class StoredRecord(NamedTuple):
    """``producer`` is set while the record's transaction has no marker."""

    offset: int
    timestamp: int
    key: bytes
    value: bytes
    producer: BatchProducer = NO_PRODUCER

    @property
    def type(self) -> int:
        return int.from_bytes(self.key[:2])

    @property
    def owner(self) -> str:
        """The group id or transactional id, which follows the type in all keys."""
        return self.key[4 : 4 + int.from_bytes(self.key[2:4])].decode(errors="replace")


class CoordinatorLog:
    """One partition of ``__consumer_offsets`` or ``__transaction_state``. All methods block."""

    def __init__(self, log: Log, *, leader_epoch: int, now_ms: int) -> None:
        self.log = log
        self._leader_epoch = leader_epoch
        self._now_ms = now_ms

    def read_owners(self) -> dict[str, list[StoredRecord]]:
        """Return the records that are not replaced, deleted or aborted, by owner and in the order of the log."""
        latest: dict[bytes, StoredRecord] = {}
        pending: dict[int, dict[bytes, StoredRecord]] = {}
        for header, batch in self._batches():
            if header.is_control:
                ended, marker = pending.pop(header.producer_id, {}), read_end_transaction(batch)
                for one in ended.values() if marker is not None and marker.committed else ():
                    if latest.get(one.key, one).offset <= one.offset:
                        latest[one.key] = one._replace(producer=NO_PRODUCER)
                continue
            producer, records = NO_PRODUCER, latest
            if header.is_transactional:
                producer = BatchProducer(header.producer_id, header.producer_epoch)
                records = pending.setdefault(header.producer_id, {})
            for offset, timestamp, key, value, _ in read_records(batch):
                if key is not None and value is not None:
                    records[key] = StoredRecord(offset, timestamp, key, value, producer)
                elif key is not None:
                    for held in (latest, *pending.values()):
                        held.pop(key, None)
        owners: dict[str, list[StoredRecord]] = {}
        for one in sorted(one for held in (latest, *pending.values()) for one in held.values()):
            owners.setdefault(one.owner, []).append(one)
        return owners

    def append(self, record: StoredRecord) -> None:
        """Append a record with its own timestamp and producer."""
        self._append(record.timestamp, record.key, record.value, record.producer)

    def delete(self, key: bytes) -> None:
        """Append a tombstone."""
        self._append(self._now_ms, key, None, NO_PRODUCER)

    def _append(self, timestamp: int, key: bytes, value: bytes | None, producer: BatchProducer) -> None:
        builder = producer.new_batch(Codec.NONE)
        builder.append(timestamp, key, value)
        batch = bytearray(builder.build())
        stamp(batch, 0, base_offset=self.log.log_end_offset, leader_epoch=self._leader_epoch)
        self.log.append(batch, list(iter_headers(batch)), self._now_ms)

    def _batches(self) -> Iterator[tuple[BatchHeader, memoryview]]:
        offset, end = self.log.log_start_offset, self.log.log_end_offset
        while (region := self.log.read(offset, READ_BYTES, upper=end, at_least_one=True)) is not None:
            data = memoryview(read_region(region))
            for position, header in iter_headers(data, partial_tail=True):
                yield header, data[position : position + header.size]
                offset = header.next_offset
