"""The result of a restore."""

from collections.abc import Mapping

from msgspec import Struct

from ottla.backup.deviations import Deviation


class Report(Struct, frozen=True, kw_only=True):
    """What a restore has written, and what it has not."""

    directory: str
    moment_ms: int
    cluster_id: str
    source_cluster_id: str
    topics: int
    partitions: int
    size: int
    replication_factor: int
    """The highest replication factor in the source. Restored partitions have one replica."""
    group_offsets: int
    share_groups: int = 0
    acls: int
    quotas: int
    paused_connectors: tuple[str, ...]
    retention_held: Mapping[str, Mapping[str, str]]
    """The source's values of the retention settings that are -1 now, by topic."""
    start_options: tuple[str, ...]
    """The options with which `ottla start` has the source's static settings, and finds the restored connectors."""
    had_authorizer: bool = False
    omissions: tuple[str, ...]
    notices: tuple[str, ...]
    deviations: tuple[Deviation, ...] = ()
    """All topics that may differ from the moment of ``--at``. ``notices`` has a sentence for each cause."""
