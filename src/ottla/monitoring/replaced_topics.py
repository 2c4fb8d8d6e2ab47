"""Finds the consumers and sinks that still read a topic which a recomputation has replaced.

Committed offsets do not count: a group that has moved to the new topic keeps its offsets in the old one.
"""

import asyncio
from collections.abc import Iterable, Mapping

from ottla.client import Admin, KafkaError
from ottla.monitoring.discovery import DISCOVERY_SECONDS, QUERY_GROUP
from ottla.monitoring.jobs import RunningSink
from ottla.monitoring.kinds import QUERIES
from ottla.operations.findings import not_checked, shown_names, warning
from ottla.operations.groups import topics_of_members
from ottla.operations.rows import HealthRow


async def judge_replaced_topics(
    admin: Admin, successors: Mapping[str, str], sinks: Iterable[RunningSink]
) -> list[HealthRow]:
    """Return a warning for each old topic in ``successors`` that a running group or sink reads."""
    if not successors:
        return []
    try:
        async with asyncio.timeout(DISCOVERY_SECONDS):
            # A query says so in its own status.
            names = [group.group_id for group in await admin.list_groups() if not QUERY_GROUP.fullmatch(group.group_id)]
            described = await admin.describe_groups(names) if names else {}
    except (KafkaError, OSError) as error:
        reason = f"the cluster's groups cannot be read: {str(error) or 'a broker does not respond'}"
        return [not_checked(QUERIES.check, reason, "check the brokers, and the user's permissions.")]
    read = {name: topics_of_members(group) for name, group in described.items() if not isinstance(group, KafkaError)}
    for sink in sinks:
        read.setdefault(sink.group, set()).update(filter(sink.reads, successors))
    return [
        warning(
            QUERIES.check,
            f"a recomputation has replaced the topic {old}, which these groups still read: {shown_names(readers)}",
            f"move them to {new}. It has all rows from the beginning, so give a sink an empty target. "
            f"A pattern must no longer match {old}.",
        )
        for old, new in sorted(successors.items())
        if (readers := sorted(name for name, topics in read.items() if old in topics))
    ]
