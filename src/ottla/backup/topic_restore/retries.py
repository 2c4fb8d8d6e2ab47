"""Repeat a request about a topic while its leaders move, or until the brokers know a new topic."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from ottla.client._internal import Cluster, is_retriable
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.runtime.backoff import Backoff
from ottla.wire.errors import ErrorCode, KafkaError

RETRY_SECONDS: Final = 120.0


async def retried[T](cluster: Cluster, topic: str, request: Callable[[], Awaitable[T]]) -> T:
    """Return the result of ``request``. After a retriable error it is repeated, with new metadata."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + RETRY_SECONDS
    backoff = Backoff(0.02, 1.0)
    while True:
        try:
            return await request()
        except (ConnectionError, KafkaError) as error:
            if not is_retriable(error) or loop.time() > deadline:
                raise
        await asyncio.sleep(backoff.next_seconds())
        with suppress(ConnectionError):
            await cluster.refresh([topic])


async def leader_of(cluster: Cluster, partition: TopicPartition) -> Peer:
    """Return a connection to the leader of a partition. Raises retriable errors."""
    node_id = cluster.leader(partition)
    if node_id < 0:
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, f"{partition} has no leader")
    return await cluster.peer(node_id)
