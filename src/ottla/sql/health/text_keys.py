"""Warns of keys that are numbers written as text, if a relation reads them as binary numbers.

The text ``1001`` is also the INT 825241649, so a single record cannot tell, and nothing is refused. A sample can.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from ottla.client import KafkaError
from ottla.formats.detection.sampling import SampleSize
from ottla.formats.serdes import is_number_text
from ottla.security.acls.model import Operation
from ottla.services.security.callers import Caller, topic
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.execution.sampling import sample_topic
from ottla.sql.formats.serdes import has_binary_number_key
from ottla.sql.plan.commands import Change
from ottla.sql.plan.relation import Relation

SAMPLE_SIZE: Final = SampleSize(records=100, size_bytes=256 * 1024, whole_batches=False)
SECONDS_MAX: Final = 5.0


async def text_key_warnings(relations: Iterable[Relation], cluster: Cluster, caller: Caller) -> list[str]:
    """Return a warning for each relation most of whose sampled keys are digits."""
    warnings = []
    for relation in {relation.name: relation for relation in relations}.values():
        # The keys of FROM TOPIC have the type that was detected.
        if relation.value_format.is_sampled or not has_binary_number_key(relation):
            continue
        keys = await _sampled_keys(relation.topic, cluster, caller)
        if 2 * sum(map(is_number_text, keys)) > len(keys):
            (column,) = relation.key_columns
            warnings.append(
                f"the keys of topic {relation.topic!r} appear to be numbers written as text, but {relation.name} reads "
                f"{column.name} as a binary {column.type}, so it gets wrong numbers or skips records. Drop "
                f"{relation.name}, and create it with KEY_FORMAT='JSON'"
            )
    return warnings


def relations_read(change: Change) -> list[Relation]:
    """Return the sources of a statement's queries, or else the stream or table that it declares."""
    sources = [source for query in change.started for source in query.plan.sources]
    return sources or ([] if change.definition is None else [change.definition.relation])


async def _sampled_keys(name: str, cluster: Cluster, caller: Caller) -> set[bytes]:
    """Return no keys if the topic cannot be read now: a warning must not fail its statement."""
    if not await caller.may(Operation.READ, topic(name)):
        return set()
    try:
        async with asyncio.timeout(SECONDS_MAX):
            if not await _has_records(name, cluster):
                return set()
            sample = await sample_topic(name, cluster, SAMPLE_SIZE)
    except (SqlError, KafkaError, TimeoutError):
        return set()
    return {bytes(data) for data, _ in sample["key"]}


async def _has_records(name: str, cluster: Cluster) -> bool:
    """Ask the server's admin client, which is connected already. A sample needs a new consumer."""
    metadata = (await cluster.find_topics(name)).get(name)
    return metadata is not None and any(start < end for start, end in (await cluster.admin.offsets(metadata)).values())
