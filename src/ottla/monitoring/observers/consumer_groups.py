"""The consumer groups whose records were deleted before they had read them."""

from typing import Final

from ottla.model.delays import is_delay_topic
from ottla.monitoring.discovery import QUERY_GROUP
from ottla.monitoring.jobs import JobStatus
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.monitoring.observers.deleted_offsets import drops_of, known_gaps

KIND: Final = "consumer-group"
SINK_GROUP_PREFIX: Final = "connect-"


async def observe(cluster: ObservedCluster) -> list[JobStatus]:
    """Return only the groups with a loss."""
    groups = {
        name: group
        for name, group in cluster.snapshot.groups.items()
        if group.type != "share" and not is_delay_topic(name)
    }
    # A member may have read the records, and not yet have committed their offsets.
    certain = [name for name, group in groups.items() if group.members == 0 and not _counts_itself(cluster, name)]
    known = await known_gaps(cluster, KIND, groups, to_store=certain)
    return [JobStatus(name=name, state="running", drops=drops_of(gaps)) for name, gaps in known.items() if gaps]


def _counts_itself(cluster: ObservedCluster, group: str) -> bool:
    """Return True for the group of a job that reports the loss as its own when it continues."""
    return group in cluster.other_jobs or group.startswith(SINK_GROUP_PREFIX) or bool(QUERY_GROUP.fullmatch(group))
