"""Reads the committed offsets as of the moment from a partition of ``__consumer_offsets``."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from ottla.backup.cut.delay_moves import add_commit
from ottla.groups.records import CommittedOffset, MessageRecord, OffsetKey, OffsetRecord, decode_record
from ottla.records.batch import BatchHeader
from ottla.records.control import read_end_transaction
from ottla.records.reader import Record, read_records

_OFFSET_KEY_TYPES: Final = (b"\x00\x00", b"\x00\x01")
_SHARE_PARTITIONS_KEY_TYPE: Final = b"\x00\x0f"
_OF_MOVERS: Final = b"_ottla_"
"""A part of the key of each commit of a delay topic's movers."""


class GroupOffsetsReader:
    """Implements ``BatchReader``. Keys and values are decoded only for the records that remain."""

    def __init__(self, on_share_partitions: Callable[[MessageRecord, int], None]) -> None:
        """``on_share_partitions`` gets each record that lists the partitions of a share group, and its offset."""
        self.later_moves: dict[OffsetKey, CommittedOffset] = {}
        """The moves of delayed jobs that began after the certain offset."""
        self._on_share_partitions = on_share_partitions
        self._latest: dict[bytes | None, Record] = {}
        self._in_transaction: set[bytes | None] = set()
        self._pending: dict[int, list[Record]] = defaultdict(list)
        self._undecided: dict[int, list[Record]] = {}
        """The records of the transactions that commit after the certain offset, by the offset of their marker."""

    def read(self, batch: memoryview, header: BatchHeader, *, is_certain: bool, follows_hole: bool) -> None:
        del follows_hole
        if header.is_control:
            end = read_end_transaction(batch)
            records = self._pending.pop(header.producer_id, [])
            if end is not None and end.committed and is_certain:
                self._apply(records, in_transaction=True)
            elif end is not None and end.committed:
                self._undecided[header.base_offset] = records
        elif header.is_transactional:
            self._pending[header.producer_id] += _of_types(read_records(batch), *_OFFSET_KEY_TYPES)
        elif is_certain:
            records = list(read_records(batch))
            self._apply(_of_types(records, *_OFFSET_KEY_TYPES), in_transaction=False)
            for record in _of_types(records, _SHARE_PARTITIONS_KEY_TYPE):
                decoded = decode_record(record.key or b"", record.value)
                if isinstance(decoded, MessageRecord):
                    self._on_share_partitions(decoded, record.offset)
        else:
            records = _of_types(read_records(batch), *_OFFSET_KEY_TYPES)
            for key, committed in _decoded(record for record in records if _OF_MOVERS in (record.key or b"")):
                add_commit(self.later_moves, key, committed)

    def restore_transaction(self, marker_offset: int) -> None:
        self._apply(self._undecided.pop(marker_offset, []), in_transaction=True)

    def offsets_of_transactions(self) -> dict[OffsetKey, CommittedOffset]:
        """Return those of the ``offsets`` that were committed in a transaction."""
        return dict(_decoded(record for record in self._latest.values() if record.key in self._in_transaction))

    def offsets(self) -> dict[OffsetKey, CommittedOffset]:
        return dict(_decoded(sorted(self._latest.values(), key=lambda record: record.offset)))

    def _apply(self, records: Iterable[Record], *, in_transaction: bool) -> None:
        # As in the coordinator, the later record wins, not the later commit.
        for record in records:
            known = self._latest.get(record.key)
            if known is not None and known.offset > record.offset:
                continue
            self._latest[record.key] = record
            if in_transaction:
                self._in_transaction.add(record.key)
            else:
                self._in_transaction.discard(record.key)


def _of_types(records: Iterable[Record], *key_types: bytes) -> list[Record]:
    return [record for record in records if record.key and record.key.startswith(key_types)]


def _decoded(records: Iterable[Record]) -> Iterator[tuple[OffsetKey, CommittedOffset]]:
    for record in records:
        decoded = decode_record(record.key or b"", record.value)
        if isinstance(decoded, OffsetRecord) and decoded.value is not None:
            yield decoded.key, decoded.value
