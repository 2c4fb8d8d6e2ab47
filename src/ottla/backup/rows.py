"""The results of `ottla backup list`, `verify` and `restore-topic`. Their fields are the stable shape of their JSON."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.operations.rows import SeekRow

if TYPE_CHECKING:
    from ottla.backup.journal import Journal


class PointRow(Struct, frozen=True, kw_only=True):
    moment_ms: int
    cluster_id: str
    topics: int
    partitions: int
    offsets: int
    """The number of offsets in all partitions. Compacted topics have fewer records."""
    new_bytes: int
    """The bytes that were copied since the previous restore point."""
    omissions: tuple[str, ...]
    excluded_topics: tuple[str, ...] = ()
    offline_partitions: tuple[str, ...] = ()


class PointVerdict(Struct, frozen=True, kw_only=True):
    moment_ms: int
    damaged_partitions: tuple[str, ...]
    """The partitions that lack records. Empty if the point is intact."""


class Verdict(Struct, frozen=True, kw_only=True):
    size: int
    """The bytes of records that were checked."""
    damage: tuple[str, ...]
    """A sentence for each damaged or missing object."""
    points: tuple[PointVerdict, ...]

    @property
    def is_intact(self) -> bool:
        return not self.damage and not any(point.damaged_partitions for point in self.points)


class RestoredTopic(Struct, frozen=True, kw_only=True):
    name: str
    source_name: str
    partitions: int
    replication_factor: int
    records: int
    size: int
    """The bytes of the records in the backup."""
    resumed_records: int
    """How many of the records an earlier run had written."""
    configs: Mapping[str, str]
    retention_held: Mapping[str, str]
    """The source's values of the retention settings that are -1 now."""


class TopicsReport(Struct, frozen=True, kw_only=True):
    """The result of restoring topics into a running cluster, or the plan of a dry run."""

    moment_ms: int
    is_dry_run: bool
    topics: tuple[RestoredTopic, ...]
    schemas: tuple[str, ...]
    """The versions that are added to the registry."""
    group_offsets: tuple[SeekRow, ...]
    """Where each group continues. `ottla group seek` reads such rows from a file."""
    unmoved_groups: tuple[str, ...]
    """The groups whose ``group_offsets`` are not committed."""
    notices: tuple[str, ...]


def point_rows(journal: "Journal") -> list[PointRow]:
    from ottla.backup.offline import offline_partitions  # noqa: PLC0415 - `--help` loads this module

    rows = []
    new_bytes = 0
    for entry in journal.entries:
        new_bytes += entry.size
        if entry.moment_ms is None:
            continue
        point = journal.point(entry.number)
        partitions = [state for topic in point.topics for state in topic.partitions]
        row = PointRow(
            moment_ms=point.moment_ms,
            cluster_id=journal.cluster_id,
            topics=len(point.topics),
            partitions=len(partitions),
            offsets=sum(state.cut_offset - state.start_offset for state in partitions),
            new_bytes=new_bytes,
            omissions=point.omissions,
            excluded_topics=point.excluded_topics,
            offline_partitions=tuple(map(str, offline_partitions(point.topics))),
        )
        rows.append(row)
        new_bytes = 0
    return rows
