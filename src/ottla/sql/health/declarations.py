"""Warns if a sample of a topic contradicts the declaration of its stream or table.

A single record cannot tell, so nothing is refused: the text ``1001`` is also the INT 825241649, and any field of JSON
may be missing.
"""

import asyncio
import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from ottla.client import KafkaError
from ottla.formats.detection.detector import is_envelope
from ottla.formats.detection.sampling import SampleSize
from ottla.formats.serdes import is_number_text
from ottla.security.acls.model import Operation
from ottla.services.security.callers import Caller, topic
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.execution.sampling import sample_topic
from ottla.sql.formats.samples import Sample
from ottla.sql.formats.serdes import has_binary_number_key
from ottla.sql.plan.commands import Change
from ottla.sql.plan.relation import Relation

SAMPLE_SIZE: Final = SampleSize(records=100, size_bytes=256 * 1024, whole_batches=False)
SECONDS_MAX: Final = 5.0


class Check(NamedTuple):
    """A way in which records can contradict a declaration."""

    applies_to: Callable[[Relation], bool]
    warning: Callable[[Relation, Sample], str | None]


def _text_keys(relation: Relation, sample: Sample) -> str | None:
    keys = {bytes(data) for data, _ in sample["key"]}
    if 2 * sum(map(is_number_text, keys)) <= len(keys):
        return None
    (column,) = relation.key_columns
    return (
        f"the keys of topic {relation.topic!r} appear to be numbers written as text, but {relation.name} reads "
        f"{column.name} as a binary {column.type}, so it gets wrong numbers or skips records. Drop "
        f"{relation.name}, and create it with KEY_FORMAT='JSON'"
    )


def _reads_json_fields(relation: Relation) -> bool:
    form = relation.value_format
    return form.name == "JSON" and not form.envelope and form.wrap_single is not False and bool(relation.value_columns)


def _absent_columns(relation: Relation, sample: Sample) -> str | None:
    objects = _json_objects(bytes(data) for data, _ in sample["value"])
    fields = {name.upper() for found in objects for name in found}
    if not fields or any(column.name.upper() in fields for column in relation.value_columns):
        return None
    problem = f"no sampled record of topic {relation.topic!r} has a column of {relation.name}, so all are NULL"
    if all(map(is_envelope, objects)):
        return (
            f"{problem}: Connect has wrapped the rows in `schema` and `payload`. Declare one column "
            "`payload STRUCT<...>`, or for change events a table with ENVELOPE='DEBEZIUM'"
        )
    return f"{problem}. `EXPLAIN SELECT * FROM TOPIC '{relation.topic}';` shows the fields"  # noqa: S608 - advice


TEXT_KEYS: Final = Check(has_binary_number_key, _text_keys)
ABSENT_COLUMNS: Final = Check(_reads_json_fields, _absent_columns)


async def declaration_warnings(
    relations: Iterable[Relation],
    cluster: Cluster,
    caller: Caller,
    checks: Sequence[Check] = (TEXT_KEYS, ABSENT_COLUMNS),
) -> list[str]:
    """Return the warnings of the checks. Each relation's topic is sampled at most once."""
    warnings: list[str] = []
    for relation in {relation.name: relation for relation in relations}.values():
        # The columns of FROM TOPIC are those that were detected.
        applicable = [] if relation.value_format.is_sampled else [one for one in checks if one.applies_to(relation)]
        if applicable and (sample := await _sample(relation.topic, cluster, caller)):
            warnings += filter(None, (check.warning(relation, sample) for check in applicable))
    return warnings


def relations_read(change: Change) -> list[Relation]:
    """Return the sources of a statement's queries, or else the stream or table that it declares."""
    sources = [source for query in change.started for source in query.plan.sources]
    return sources or ([] if change.definition is None else [change.definition.relation])


def _json_objects(values: Iterable[bytes]) -> list[dict[str, Any]]:
    parsed = []
    for data in values:
        with suppress(ValueError, RecursionError):  # A query reports such a record itself.
            parsed.append(json.loads(data))
    return [value for value in parsed if isinstance(value, dict)]


async def _sample(name: str, cluster: Cluster, caller: Caller) -> Sample | None:
    """Return None if the topic is empty, or cannot be read now: a warning must not fail its statement."""
    if not await caller.may(Operation.READ, topic(name)):
        return None
    with suppress(SqlError, KafkaError, TimeoutError):
        async with asyncio.timeout(SECONDS_MAX):
            if await _has_records(name, cluster):
                return await sample_topic(name, cluster, SAMPLE_SIZE)
    return None


async def _has_records(name: str, cluster: Cluster) -> bool:
    """Ask the server's admin client, which is connected already. A sample needs a new consumer."""
    metadata = (await cluster.find_topics(name)).get(name)
    return metadata is not None and any(start < end for start, end in (await cluster.admin.offsets(metadata)).values())
