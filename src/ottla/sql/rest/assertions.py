"""ASSERT TOPIC and ASSERT SCHEMA: each polls until its condition holds or its timeout has passed.

Both raise ``SqlError``.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster, replicas_of
from ottla.sql.formats.schemas import Schemas
from ottla.sql.metastore.options import topic_options
from ottla.sql.metastore.with_clause import check_properties
from ottla.sql.parser.statement_ast import AssertSchema, AssertTopic
from ottla.sql.rest.entities import Entity

DEFAULT_TIMEOUT_MS: Final = 1000
TIMEOUT_MS_MAX: Final = 600_000
POLL_SECONDS: Final = 0.1


class AssertionFailed(SqlError):
    """The condition of an ASSERT did not hold in time."""


async def assert_topic(statement: AssertTopic, cluster: Cluster) -> Entity:
    check_properties(statement.options, ["PARTITIONS", "REPLICAS"])
    name, wanted = statement.topic, topic_options(statement.options)

    async def fault() -> str | None:
        topic = (await cluster.find_topics(name, internal=True)).get(name)
        if topic is None or not statement.exists:
            return _existence_fault(f"topic {name!r}", exists=topic is not None, expected=statement.exists)
        counts = (
            ("partitions", len(topic.partitions), wanted.partitions),
            ("replicas", replicas_of(topic), wanted.replicas),
        )
        wrong = [f"{found} {what}, not {count}" for what, found, count in counts if count not in (None, found)]
        return f"topic {name!r} has {', and '.join(wrong)}" if wrong else None

    await _poll(fault, statement.timeout_ms)
    ignored = [] if statement.exists else list(statement.options)
    warnings = [{"message": f"{option} has no effect in ASSERT NOT EXISTS"} for option in ignored]
    return {"@type": "assert_topic", "topicName": name, "exists": statement.exists, "warnings": warnings}


async def assert_schema(statement: AssertSchema, schemas: Schemas) -> Entity:
    named = {"subject": statement.subject, "id": statement.schema_id}
    schema = "a schema with " + " and ".join(f"{key} {value!r}" for key, value in named.items() if value is not None)

    async def fault() -> str | None:
        exists = await schemas.exists(statement.subject, statement.schema_id)
        return _existence_fault(schema, exists=exists, expected=statement.exists)

    await _poll(fault, statement.timeout_ms)
    return {"@type": "assert_schema", **named, "exists": statement.exists}


def _existence_fault(subject: str, *, exists: bool, expected: bool) -> str | None:
    return None if exists == expected else f"{subject} {'exists' if exists else 'does not exist'}"


async def _poll(fault: Callable[[], Awaitable[str | None]], timeout_ms: int | None) -> None:
    timeout_ms = DEFAULT_TIMEOUT_MS if timeout_ms is None else timeout_ms
    if timeout_ms > TIMEOUT_MS_MAX:
        raise SqlError(f"TIMEOUT can be at most {TIMEOUT_MS_MAX // 60_000} MINUTES")
    deadline = time.monotonic() + timeout_ms / 1000
    while (reason := await fault()) is not None:
        if (left := deadline - time.monotonic()) <= 0:
            raise AssertionFailed(reason)
        await asyncio.sleep(min(POLL_SECONDS, left))
