"""Backups that a test builds from batches, without a cluster."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

from ottla.backup.layout import Entry, PartitionState, Point, Slice, TopicState
from ottla.backup.restore.report import Report
from ottla.backup.restore.run import Request, prepare_restore
from ottla.backup.store import open_store
from ottla.groups.records import CommittedOffset, OffsetKey, OffsetRecord, encode_record
from ottla.model import Uuid
from ottla.records.builder import build_batch
from ottla.records.control import EndTransaction, end_transaction_batch
from ottla.records.crc import crc32c
from ottla.runtime.clock import ManualClock
from ottla.storage.disk import Disk, UnsyncedDisk

MOMENT_MS = 1_700_000_000_000
COMPACT = {"cleanup.policy": "compact"}


class BuiltLog:
    """The batches of a partition. Set ``end`` to leave a hole, and ``start`` to delete records."""

    def __init__(self, first_offset: int = 0) -> None:
        self.start = first_offset
        self.end = first_offset
        self.cut: int | None = None
        """The high watermark at the restore point, if it is not the end."""
        self.epoch = 0
        self.batches: list[tuple[int, bytes]] = []
        """Each with the offset after it."""

    def append(
        self, records: Iterable[tuple[bytes | None, bytes | None]], at_ms: int = MOMENT_MS, **fields: Any
    ) -> None:
        stamped = [(at_ms, key, value) for key, value in records]
        batch = build_batch(stamped, base_offset=self.end, leader_epoch=self.epoch, **fields)
        self.end += len(stamped)
        self.batches.append((self.end, batch))

    def append_in_transaction(
        self, producer_id: int, *records: tuple[bytes | None, bytes | None], at_ms: int = MOMENT_MS
    ) -> None:
        self.append(records, at_ms, producer_id=producer_id, producer_epoch=0, base_sequence=0, transactional=True)

    def end_transaction(self, producer_id: int, *, committed: bool, at_ms: int = MOMENT_MS, epoch: int = 1) -> None:
        marker = end_transaction_batch(
            EndTransaction(committed, 0),
            producer_id=producer_id,
            producer_epoch=epoch,
            timestamp=at_ms,
            base_offset=self.end,
            leader_epoch=self.epoch,
        )
        self.end += 1
        self.batches.append((self.end, marker))


class BuiltBackup:
    """Restore points. The slices of all partitions alternate in small chunks."""

    def __init__(self, directory: Path, seed: int = 0, key: bytes | None = None) -> None:
        self.key = key
        self.directory = directory
        self.topic_ids: dict[str, Uuid] = {}
        self.logs: dict[str, list[BuiltLog]] = {}
        self.lacking_configs: set[str] = set()
        self._configs: dict[str, tuple[Mapping[str, str], Mapping[str, str]]] = {}
        self._rng = Random(seed)
        self._next_log_id = 0

    def topic(
        self,
        name: str,
        configs: Mapping[str, str] | None = None,
        *,
        inherited: Mapping[str, str] | None = None,
        logs: Sequence[BuiltLog] = (),
    ) -> BuiltLog:
        """Add a topic, by default with one partition. Return its first log."""
        self.topic_ids[name] = Uuid.random(self._rng)
        self.logs[name] = list(logs) or [BuiltLog()]
        self._configs[name] = (configs or {}, inherited or {})
        return self.logs[name][0]

    def alter(self, name: str, configs: Mapping[str, str]) -> None:
        """Replace a topic's own settings."""
        self._configs[name] = (configs, self._configs[name][1])

    def commit(self, key: OffsetKey, committed: CommittedOffset) -> None:
        if "__consumer_offsets" not in self.logs:
            self.topic("__consumer_offsets", COMPACT)
        self.logs["__consumer_offsets"][0].append([encode_record(OffsetRecord(key, committed))])

    async def write(self, *, entry_number: int = 1, moment_ms: int = MOMENT_MS, **fields: Any) -> None:
        """``fields`` are further ones of the restore point. A prune leaves a first entry with a higher number.

        A further point copies all logs again, as `create --full` does.
        """
        logs = [log for topic in self.logs.values() for log in topic]
        first_id = self._next_log_id
        self._next_log_id += len(logs)
        waiting = {log_id: self._pieces(log) for log_id, log in enumerate(logs, first_id) if log.end > log.start}
        slices = []
        with closing(open_store(str(self.directory), key=self.key)) as store:
            number = 1000 * first_id
            while waiting:
                number += 1
                chunk = b""
                for log_id, pieces in list(waiting.items()):
                    start, end, data = pieces.pop(0)
                    place = {"chunk": f"{number:06d}", "position": len(chunk), "size": len(data)}
                    slices.append(
                        Slice(log_id=log_id, start_offset=start, end_offset=end, crc32c=crc32c(data), **place)
                    )
                    chunk += data
                    if not pieces:
                        del waiting[log_id]
                await store.put_chunk(f"{number:06d}", chunk)
            point = Point(moment_ms=moment_ms, topics=self._topics(first_id), **{"broker_configs": {}, **fields})
            await store.append_entry(
                Entry(
                    number=entry_number, cluster_id="source", is_base=first_id == 0, slices=tuple(slices), point=point
                )
            )

    async def restore(self, data: Path, *, age_ms: int = 0, disk: Disk | None = None, **options: Any) -> Report:
        with closing(open_store(str(self.directory), key=self.key)) as store:
            request = Request(data=str(data), **options)
            clock = ManualClock(MOMENT_MS + age_ms)
            restore = await prepare_restore(store, request, disk=disk or UnsyncedDisk(), clock=clock)
            return await restore.run()

    def _pieces(self, log: BuiltLog) -> list[tuple[int, int, bytes]]:
        batches = [(end, batch) for end, batch in log.batches if end > log.start]
        pieces = []
        start = log.start
        while True:
            size = self._rng.randint(1, max(len(log.batches) // 2, 1))
            taken, batches = batches[:size], batches[size:]
            end = taken[-1][0] if batches else log.end
            pieces.append((start, end, b"".join(batch for _, batch in taken)))
            start = end
            if not batches:
                return pieces

    def _topics(self, first_id: int) -> tuple[TopicState, ...]:
        log_ids = count(first_id)
        return tuple(
            TopicState(
                name=name,
                topic_id=str(self.topic_ids[name]),
                replication_factor=1,
                configs=self._configs[name][0],
                inherited_configs=self._configs[name][1],
                lacks_configs=name in self.lacking_configs,
                partitions=tuple(
                    PartitionState(
                        log_id=next(log_ids), start_offset=log.start, cut_offset=log.cut or log.end, end_offset=log.end
                    )
                    for log in logs
                ),
            )
            for name, logs in self.logs.items()
        )
