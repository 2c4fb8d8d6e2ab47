"""The work that share groups have not finished in a topic, for the preview of a change that deletes its records."""

import asyncio
from collections.abc import Collection
from typing import Final

from ottla.client import Admin, KafkaError
from ottla.model.counts import count_text

SECONDS: Final = 10.0
"""How long a coordinator that does not respond delays a preview."""


async def backlog_warnings(admin: Admin, topics: Collection[str]) -> list[tuple[str, str]]:
    """Return a topic and a sentence for each backlog in these topics, and for each one that cannot be read."""
    if not topics:
        return []
    try:
        async with asyncio.timeout(SECONDS):
            names = [group.group_id for group in await admin.list_groups() if group.type == "share"]
            return [warning for name in names for warning in await _warnings_of(admin, name, topics)]
    except (KafkaError, OSError) as error:
        reason = str(error) or "a broker does not respond"
        return [(topic, f"The backlog of share groups is unknown: {reason}") for topic in topics]


async def _warnings_of(admin: Admin, group: str, topics: Collection[str]) -> list[tuple[str, str]]:
    lags: dict[str, list[int | None]] = {}
    for partition, progress in (await admin.share_group_offsets(group)).items():
        if partition.topic in topics:
            lags.setdefault(partition.topic, []).append(None if isinstance(progress, KafkaError) else progress.lag)
    warnings = []
    for topic, of_partitions in lags.items():
        if None in of_partitions:
            warnings.append((topic, f"Share group {group} has a backlog of unknown size."))
        elif backlog := sum(filter(None, of_partitions)):
            warnings.append((topic, f"Share group {group} has a backlog of {count_text(backlog, 'offset')}."))
    return warnings
