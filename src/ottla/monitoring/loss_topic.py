"""The compacted topic in which health checks keep acknowledgements, and the losses that no job stores itself.

It is created by its first record. A key is ``TYPE/KIND/NAME``, and a value is JSON.
"""

from collections.abc import Mapping
from contextlib import aclosing, suppress
from typing import Any, Final

import msgspec

from ottla.client import Admin, AuthorizationError, Consumer, ErrorCode, KafkaError, Producer
from ottla.client._internal import admin_options, applicable
from ottla.model.internal_topics import LOSSES
from ottla.monitoring.jobs import Drops
from ottla.operations.rows import JobName

ACKNOWLEDGED: Final = "acknowledged"
DELETED: Final = "deleted"
"""The type of the records about offsets that were deleted before a group had consumed them."""
REPLICAS: Final = 3
CONFIG: Final = {"cleanup.policy": "compact", "segment.bytes": str(1024 * 1024), "message.timestamp.type": "CreateTime"}
"""Each check reads the whole topic, and the active segment is not compacted."""


async def read_acknowledgements(admin: Admin, clients: Mapping[str, Any]) -> dict[JobName, Drops]:
    """Return none if the user may not read them. Raises ``KafkaError`` and ``OSError``."""
    try:
        return entries(await latest_values(admin, clients, LOSSES), ACKNOWLEDGED, Drops)
    except AuthorizationError:
        return {}


def entries[T](values: Mapping[bytes, bytes], record_type: str, value_type: type[T]) -> dict[JobName, T]:
    """Return the values of one type. A record that is not understood is left out, and so acknowledges nothing."""
    found = {}
    for key, value in values.items():
        with suppress(ValueError, msgspec.DecodeError):
            its_type, kind, name = key.decode().split("/", 2)
            if its_type == record_type:
                found[JobName(kind=kind, name=name)] = msgspec.json.decode(value, type=value_type)
    return found


async def latest_values(admin: Admin, clients: Mapping[str, Any], name: str) -> dict[bytes, bytes]:
    """Return the last value of each key of a topic, if it exists. Raises ``KafkaError`` and ``OSError``."""
    if not await admin.find_topics([name]):
        return {}
    values: dict[bytes, bytes | None] = {}
    consumer: Consumer[bytes, bytes] = Consumer(**connection_options(clients), topics=[name])
    async with consumer, aclosing(consumer.read_ranges(skip_deleted=True)) as batches:
        async for batch in batches:
            values.update((record.key or b"", record.value) for record in batch)
    return {key: value for key, value in values.items() if value is not None}


async def write(admin: Admin, clients: Mapping[str, Any], record_type: str, values: Mapping[JobName, object]) -> None:
    """Store values, and delete those that are None. Raises ``KafkaError`` and ``OSError``."""
    await create_status_topic(admin, LOSSES)
    async with Producer(**connection_options(clients), create_topics=False) as producer:
        for job, value in values.items():
            key = f"{record_type}/{job.kind}/{job.name}".encode()
            await producer.send(LOSSES, None if value is None else msgspec.json.encode(value), key=key, partition=0)


def connection_options(clients: Mapping[str, Any]) -> dict[str, Any]:
    """Return only the addresses and the login: a profile may also name a group or a transactional id."""
    options = admin_options(applicable(clients, "admin"))
    return {name: options[name] for name in ("bootstrap_servers", "client_id", "tls", "sasl") if name in options}


async def create_status_topic(admin: Admin, name: str) -> None:
    """Create a topic for ``latest_values``, unless it exists. Raises ``KafkaError`` and ``OSError``."""
    if await admin.find_topics([name]):
        return
    replicas = min(REPLICAS, len((await admin.describe_cluster()).brokers))
    try:
        await admin.create_topic(name, partitions=1, replication_factor=replicas, config=CONFIG)
    except KafkaError as error:
        if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
            raise
