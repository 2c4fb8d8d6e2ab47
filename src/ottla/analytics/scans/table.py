"""A topic as one statement sees it: its offsets, its columns, and the scans that have read it."""

import threading
from collections import defaultdict
from typing import Final

from ottla.analytics.decoding import TopicDecoder
from ottla.analytics.errors import CompactedError
from ottla.analytics.scans.cluster import Ranges, Snapshot
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.extent import Extent
from ottla.analytics.scans.reader import Reader
from ottla.analytics.settings import TableSettings

LOOK_AHEAD_RECORDS: Final = 1_000_000
"""A statement reads up to this many records once more, if they may have columns that it needs."""
_SMALL_RECORDS: Final = 20_480
_SMALL_BYTES: Final = 32 * 1024 * 1024
"""The columns of a small topic of JSON come from all its records. DuckDB samples as many lines of a file."""


class Table:
    """The state that all scans of a topic in one statement share."""

    def __init__(self, snapshot: Snapshot, decoder: TopicDecoder, *, uniform: frozenset[str]) -> None:
        self.snapshot = snapshot
        self.extent = Extent(snapshot)
        self.decoder = decoder
        self.widest: TopicDecoder | None = None
        """A decoder that a scan has widened in columns that the statement does not use, for the next statement."""
        self.uniform = uniform
        """The names that the decoder was inferred with."""
        self.seen: dict[int, int] = {}
        """For each partition, the offset before which the decoder has seen all records."""
        self.record_bytes = 1
        """The average size of the records in the sample; at least 1."""
        self.widenings = 0
        """How often a record has needed wider columns, and restarted the statement."""
        self.readers: list[Reader] = []
        """The readers of the statement's current run."""
        self.scans: list[threading.Event] = []
        """For each scan of the current run, whether it has decoded all its records."""

    def restart(self) -> None:
        """Begin another run of the statement."""
        self.readers.clear()
        self.scans.clear()
        self.extent.restart()

    @property
    def is_sampled(self) -> bool:
        """Whether the decoder has seen only some of the records."""
        return self.unseen_records() > 0

    @property
    def is_scanned(self) -> bool:
        """Whether the current run has scanned the table, and no scan is under way."""
        return bool(self.scans) and all(scan.is_set() for scan in self.scans)

    def unseen_records(self) -> int:
        return sum(map(len, self._unseen().values()))

    def look_at_all(self, execution: Execution) -> bool:
        """Widen the columns for all records. Return True if that has changed the decoder."""
        before = self.decoder
        for chunk in Reader(execution, self.snapshot, self._unseen()).chunks():
            self.decoder = self.decoder.widened(chunk)
        self.widest = None
        self.record_all_seen()
        return self.decoder is not before

    def record_all_seen(self) -> None:
        self.seen = {partition: offsets.stop for partition, offsets in self.snapshot.ranges.items()}

    def _unseen(self) -> Ranges:
        return {
            partition: range(max(offsets.start, self.seen.get(partition, 0)), offsets.stop)
            for partition, offsets in self.snapshot.ranges.items()
        }

    def verify_scans_agree(self, execution: Execution) -> None:
        """Raise ``CompactedError`` if compaction has removed records between two scans.

        Records only disappear. So scans agree if they found the same records in the same offsets, or else if all
        their records still exist.
        """
        by_partition = defaultdict(list)
        for reader in self.readers:
            for partition, coverage in reader.coverage.items():
                by_partition[partition].append(coverage)
        for partition, scans in by_partition.items():
            if not any(scan.is_compacted for scan in scans):
                continue
            found = {(scan.offsets, scan.checksum) for scan in scans if scan.offsets}
            for offsets, checksum in found:
                others = (other for other, _ in found - {(offsets, checksum)})
                overlaps = any(other.start < offsets.stop and offsets.start < other.stop for other in others)
                if overlaps and not self.still_has(execution, partition, offsets, checksum):
                    raise CompactedError(self.snapshot.topic, "it was compacted between two scans")

    def still_has(self, execution: Execution, partition: int, offsets: range, checksum: int) -> bool:
        """Fetch offsets again, and return True if they have the records of an earlier ``Coverage``."""
        reader = Reader(execution, self.snapshot, {partition: offsets})
        for _ in reader.batches():
            pass
        return reader.coverage[partition].checksum == checksum


def open_table(
    execution: Execution, topic: str, settings: TableSettings, previous: Table | None, uniform: frozenset[str]
) -> Table:
    """Fix the offsets of a topic and find its columns, which include those of the ``previous`` statement.

    ``uniform`` is that of ``TopicDecoder.infer``.
    """
    snapshot = execution.request(execution.cluster.snapshot(topic))
    sample = Reader(execution, snapshot, snapshot.ranges).sample()
    if previous is not None and previous.snapshot.topic_id == snapshot.topic_id and previous.uniform == uniform:
        table = Table(snapshot, (previous.widest or previous.decoder).refreshed(sample), uniform=uniform)
        table.seen = previous.seen
    else:
        decoder = TopicDecoder.infer(topic, sample, settings.registry, settings.types.get(topic, {}), uniform)
        table = Table(snapshot, decoder, uniform=uniform)
    sampled = sum(map(len, sample))
    if sampled >= sum(map(len, snapshot.ranges.values())):
        table.record_all_seen()
    table.record_bytes = max(1, sum(len(batch.values.data) for batch in sample) // max(sampled, 1))
    is_small = table.unseen_records() <= min(_SMALL_RECORDS, _SMALL_BYTES / table.record_bytes)
    if settings.infer_from_all or (is_small and table.decoder.is_schemaless):
        table.look_at_all(execution)
    return table
