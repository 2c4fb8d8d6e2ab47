"""Names what was made from a topic, because an erasure removes a key's records only from the topic itself."""

import asyncio
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.cli.connection import Connection
from ottla.client import Admin, ErrorCode, KafkaError
from ottla.console.monitor.applications import running_applications
from ottla.operations.groups import committed_offsets, share_progress
from ottla.streams.runtime.assignor import ExternalTopics

SEARCH_SECONDS: Final = 15.0


async def copy_warnings(connection: Connection, topic: str) -> list[str]:
    """Return the warnings about derived topics and other readers. A failed search is a warning too."""
    try:
        async with connection.admin() as admin, asyncio.timeout(SEARCH_SECONDS):
            applications = await running_applications(admin)
            read = await _read_topics(admin)
    except (KafkaError, OSError) as error:
        return [f"warning: the copies of {topic} cannot be listed: {str(error) or 'a broker does not respond'}"]
    derived = derived_topics(topic, applications.values())
    # The outputs of a stopped application are unknown, and so are those of any other program.
    others = [name for name in read.keys() - applications.keys() if not read[name].isdisjoint((topic, *derived))]
    warnings = []
    if derived:
        warnings.append(
            f"warning: these topics are derived from {topic}, and may keep the key's records: {', '.join(derived)}. "
            f"After `ottla topic erasures {topic} --wait`, compute them again, and delete the old topics"
        )
    if others:
        warnings.append(
            "warning: these groups have read the topic or one derived from it, and may have copied the key's records: "
            + ", ".join(sorted(others))
        )
    return warnings


def derived_topics(topic: str, applications: Iterable[ExternalTopics]) -> list[str]:
    """Return the outputs of the queries and applications that read a topic, directly or through others."""
    remaining = set(applications)
    reached = {topic}
    while readers := {application for application in remaining if not reached.isdisjoint(application.inputs)}:
        reached.update(output for reader in readers for output in reader.outputs)
        remaining -= readers
    return sorted(reached - {topic})


async def _read_topics(admin: Admin) -> Mapping[str, set[str]]:
    """Return the topics in which each group has offsets, as far as the user may describe them."""
    read = {}
    for group in await admin.list_groups():
        offsets_of = share_progress if group.type == "share" else committed_offsets
        try:
            read[group.group_id] = {partition.topic for partition in await offsets_of(admin, group.group_id)}
        except KafkaError as error:
            if error.code not in (ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.GROUP_ID_NOT_FOUND):
                raise
    return read
