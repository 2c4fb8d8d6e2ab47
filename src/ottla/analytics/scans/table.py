"""A topic as one statement sees it: its offsets, its columns, and the scans that have read it."""

from collections import defaultdict

from ottla.analytics.decoding import TopicDecoder
from ottla.analytics.errors import CompactedError
from ottla.analytics.scans.cluster import Snapshot
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.extent import Extent
from ottla.analytics.scans.reader import Reader
from ottla.analytics.settings import TableSettings


class Table:
    """The state that all scans of a topic in one statement share."""

    def __init__(self, snapshot: Snapshot, decoder: TopicDecoder, *, is_sampled: bool) -> None:
        self.snapshot = snapshot
        self.extent = Extent(snapshot)
        self.decoder = decoder
        self.is_sampled = is_sampled
        """Whether the decoder has seen only some of the records."""
        self.widenings = 0
        """How often a record has needed wider columns, and restarted the statement."""
        self.readers: list[Reader] = []
        """The readers of the statement's current run."""

    def restart(self) -> None:
        """Begin another run of the statement."""
        self.readers.clear()
        self.extent.restart()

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


def open_table(execution: Execution, topic: str, settings: TableSettings, previous: Table | None) -> Table:
    """Fix the offsets of a topic and find its columns, which include those of the ``previous`` statement."""
    snapshot = execution.request(execution.cluster.snapshot(topic))
    sample = Reader(execution, snapshot, snapshot.ranges).sample()
    if previous is not None and previous.snapshot.topic_id == snapshot.topic_id:
        decoder = previous.decoder.refreshed(sample)
    else:
        decoder = TopicDecoder.infer(topic, sample, settings.registry, settings.types.get(topic, {}))
    if settings.infer_from_all:
        for chunk in Reader(execution, snapshot, snapshot.ranges).chunks():
            decoder = decoder.widened(chunk)
    is_partial = sum(map(len, sample)) < sum(map(len, snapshot.ranges.values()))
    return Table(snapshot, decoder, is_sampled=is_partial and not settings.infer_from_all)
