"""Erasure in the log: the marker that requests it, and batches without the erased records.

::

    offset    3     4     5     6     7     8          9       10
    requested ann   bob   ann   bob   ann   tombstone  marker  ann
    later     -     bob   -     bob   -     tombstone  marker  ann
    complete  -     bob   -     bob   -     -          marker  ann

The marker is a control batch: no client can write one, and every consumer skips it. It stays for replicas that return
late and for backups, so it has only hashes of the key. Every batch keeps its header, even without records, so producer
state, transactions and leader epochs are as before.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable
from hashlib import sha256
from operator import attrgetter
from struct import Struct
from typing import Final

from mmh3 import mmh3_x64_128_digest

from ottla.keys.erasure_request import Erasure
from ottla.records.batch import ERASED_FLAG, BatchHeader, Buffer
from ottla.records.builder import BatchBuilder, batch_of_one
from ottla.records.cleaning import with_records
from ottla.records.control import ControlType, control_key
from ottla.records.outline import outline
from ottla.records.reader import Record, read_body, read_records
from ottla.wire.conditions import ERASED_HEADER

HASH_BYTES: Final = 8
_MARKER_KEY: Final = control_key(ControlType.ERASURE)
_MARKER_VALUE: Final = Struct(f">h{HASH_BYTES}s32s")
"""Version, hash, digest. Later versions may have more fields after them."""
_TOMBSTONE_HEADERS: Final = ((ERASED_HEADER, b"true"),)
_offset: Final = attrgetter("offset")


def key_hash(key: bytes) -> bytes:
    """Return the hash by which the key index sorts."""
    return mmh3_x64_128_digest(key)[:HASH_BYTES]


def is_of(erasure: Erasure, key: bytes) -> bool:
    return sha256(key).digest() == erasure.key_digest


def tombstone_of(erasure: Erasure, key: bytes) -> Record:
    return Record(erasure.offset, erasure.timestamp, key, None, _TOMBSTONE_HEADERS)


def erasure_batches(key: bytes, timestamp: int) -> bytes:
    """Build the tombstone and the marker. If a truncation separates them, a plain tombstone is left."""
    marker = BatchBuilder(control=True)
    marker.append(timestamp, _MARKER_KEY, _MARKER_VALUE.pack(0, key_hash(key), sha256(key).digest()))
    return batch_of_one(timestamp, key, None, _TOMBSTONE_HEADERS) + marker.build()


def read_erasure(header: BatchHeader, batch: Buffer) -> Erasure | None:
    """Return the erasure if the batch is a marker. Raises ``CorruptRecord``."""
    if not header.is_control or header.is_transactional:
        return None
    record = next(read_records(batch[: header.size]), None)
    if record is None or record.key != _MARKER_KEY or len(record.value or b"") < _MARKER_VALUE.size:
        return None
    _, hashed, digest = _MARKER_VALUE.unpack_from(record.value or b"")
    return Erasure(header.base_offset - 1, header.max_timestamp, header.partition_leader_epoch, hashed, digest)


class Erasures:
    """The erasures of one log, by offset and by key."""

    def __init__(self, erasures: Iterable[Erasure] = ()) -> None:
        self.in_order: list[Erasure] = []
        self._by_hash: dict[bytes, tuple[Erasure, ...]] = {}
        self.add(erasures)

    def __bool__(self) -> bool:
        return bool(self.in_order)

    def add(self, erasures: Iterable[Erasure]) -> None:
        """Add those that are not known yet."""
        for erasure in erasures:
            known = self._by_hash.get(erasure.key_hash, ())
            if erasure not in known:
                self._by_hash[erasure.key_hash] = tuple(sorted((*known, erasure), key=_offset))
                insort(self.in_order, erasure, key=_offset)

    def truncate(self, end_offset: int) -> None:
        """Forget the erasures whose markers are at ``end_offset`` or above."""
        while self.in_order and self.in_order[-1].offset + 1 >= end_offset:
            erasure = self.in_order.pop()
            self._by_hash[erasure.key_hash] = self._by_hash[erasure.key_hash][:-1]

    def count_below(self, offset: int) -> int:
        return bisect_left(self.in_order, offset, key=_offset)

    def latest(self, key: bytes, below: int) -> Erasure | None:
        """Return the key's last erasure with an offset below ``below``."""
        for erasure in reversed(self._by_hash.get(key_hash(key), ())):
            if erasure.offset < below and is_of(erasure, key):
                return erasure
        return None

    def covers(self, key: bytes | None, offset: int, *, tombstones_below: int = 0) -> bool:
        """Return True if a record is erased. An erasure's own tombstone is only if it is below ``tombstones_below``."""
        erasure = None if key is None else self.latest(key, 2**63)
        return erasure is not None and (offset < erasure.offset or offset == erasure.offset < tombstones_below)


class BatchEraser:
    """Removes erased records, with the interface of ``BatchCleaner``.

    It also removes all records below the log start offset. The key index does not tell whose those are.
    """

    def __init__(
        self, erasures: Erasures, *, tombstones_below: int, log_start_offset: int, decompressed_bytes_max: int
    ) -> None:
        self.records_read = 0
        self.records_kept = 0
        self._erasures = erasures
        self._tombstones_below = tombstones_below
        self._log_start_offset = log_start_offset
        self._decompressed_bytes_max = decompressed_bytes_max

    def clean(self, header: BatchHeader, batch: memoryview) -> memoryview | bytearray | None:
        """Return ``batch`` itself, one with fewer records, or None. Raises ``CorruptRecord``."""
        if header.last_offset < self._log_start_offset:
            return None
        if header.is_control:
            return batch
        body = read_body(batch, header, limit=self._decompressed_bytes_max)
        records = outline(header, body)
        kept = [
            index
            for index, (offset, key) in enumerate(zip(records.offsets, records.keys, strict=True))
            if offset >= self._log_start_offset
            and not self._erasures.covers(key, offset, tombstones_below=self._tombstones_below)
        ]
        self.records_read += len(records.keys)
        self.records_kept += len(kept)
        if len(kept) == len(records.keys):
            return batch
        return with_records(header, body, kept, records.ends, flags=0 if header.was_compacted else ERASED_FLAG)
