"""Waits until the transactions that are decided have all their markers. Open transactions are not waited for.

A transaction stays decided while one of its partitions takes no marker. If that partition is not read, because it is
offline or its topic is excluded, the transaction is waited for only until it has its markers in those that are.
"""

import asyncio
from typing import Final

from ottla.backup.create.source import Topics, TryAgain, all_of, by_leader
from ottla.client._internal import Cluster
from ottla.model import TopicPartition
from ottla.model.internal_topics import TRANSACTION_STATE
from ottla.net.peer import Peer
from ottla.runtime.backoff import Backoff
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_producers_request import DescribeProducersRequest, TopicRequest
from ottla.wire.messages.describe_transactions_request import DescribeTransactionsRequest
from ottla.wire.messages.describe_transactions_response import TransactionState
from ottla.wire.messages.list_transactions_request import ListTransactionsRequest

DECIDED: Final = ("PrepareCommit", "PrepareAbort")
MARKER_SECONDS: Final = 10.0
"""Markers that take longer are waiting for a leader, so the attempt's metadata is stale."""
STUCK_SECONDS: Final = 0.5
"""Markers usually take less. Until then, only the coordinator is asked, whose answer is exact."""
REPLICATION_SECONDS: Final = 1.0
"""A leader counts a marker as written before its followers have it, and so before the high watermark passes it."""


async def wait_for_markers(cluster: Cluster, topics: Topics) -> None:
    """Raises ``TryAgain``, and ``KafkaError(UNSUPPORTED_VERSION)`` before Apache Kafka 3.0."""
    state_topic = topics.get(TRANSACTION_STATE)
    if state_topic is None:
        coordinators = set(cluster.brokers)
    else:
        coordinators = set(by_leader({TRANSACTION_STATE: state_topic}))
    await all_of(_wait_on(cluster, node_id, topics) for node_id in coordinators)


async def _wait_on(cluster: Cluster, node_id: int, topics: Topics) -> None:
    peer = await cluster.peer(node_id)
    listed = await peer.request(ApiKey.LIST_TRANSACTIONS, ListTransactionsRequest(state_filters=list(DECIDED)))
    if listed.error_code:
        raise TryAgain(f"the transactions of broker {node_id}: {ErrorCode.of(listed.error_code).name}")
    waiting = await _decided(peer, [state.transactional_id for state in listed.transaction_states])
    loop = asyncio.get_running_loop()
    began = loop.time()
    backoff = Backoff(0.002, 0.2)
    has_stuck = False
    while waiting:
        if loop.time() > began + MARKER_SECONDS:
            raise TryAgain(f"the transaction of {min(waiting)!r} is decided, but lacks markers")
        await asyncio.sleep(backoff.next_seconds())
        still_decided = await _decided(peer, list(waiting))
        overdue = still_decided if loop.time() > began + STUCK_SECONDS else {}
        stuck = {name for name, state in overdue.items() if await _lacks_only_unread_markers(cluster, topics, state)}
        has_stuck = has_stuck or bool(stuck)
        waiting = {
            name: state
            for name, state in still_decided.items()
            if name not in stuck and _identity(state) == _identity(waiting[name])
        }
    if has_stuck:
        await asyncio.sleep(REPLICATION_SECONDS)


async def _decided(peer: Peer, names: list[str]) -> dict[str, TransactionState]:
    if not names:
        return {}
    response = await peer.request(ApiKey.DESCRIBE_TRANSACTIONS, DescribeTransactionsRequest(transactional_ids=names))
    found = {}
    for state in response.transaction_states:
        if state.error_code not in (ErrorCode.NONE, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND):
            raise TryAgain(f"the transaction of {state.transactional_id!r}: {ErrorCode.of(state.error_code).name}")
        if state.transaction_state in DECIDED:
            found[state.transactional_id] = state
    return found


async def _lacks_only_unread_markers(cluster: Cluster, topics: Topics, state: TransactionState) -> bool:
    """Return True if the transaction waits for a partition that is not read, and has its markers in all others."""
    partitions = _partitions(state)
    read = {}
    for name, index in partitions:
        leader = topics[name].leaders.get(index) if name in topics else None
        if leader is not None and leader.node_id >= 0:
            read[name, index] = leader.node_id
    if len(read) == len(partitions):
        return False
    for (name, index), node_id in read.items():
        peer = await cluster.peer(node_id)
        request = DescribeProducersRequest(topics=[TopicRequest(name=name, partition_indexes=[index])])
        result = (await peer.request(ApiKey.DESCRIBE_PRODUCERS, request)).topics[0].partitions[0]
        if result.error_code:
            raise TryAgain(f"the producers of {TopicPartition(name, index)}: {ErrorCode.of(result.error_code).name}")
        for producer in result.active_producers:
            if producer.producer_id == state.producer_id and producer.current_txn_start_offset >= 0:
                return False
    return True


def _partitions(state: TransactionState) -> list[TopicPartition]:
    return [TopicPartition(topic.topic, index) for topic in state.topics for index in topic.partitions]


def _identity(state: TransactionState) -> tuple[int, int, int]:
    """Return what tells a transaction from the next one with its transactional id."""
    return state.producer_id, state.producer_epoch, state.transaction_start_time_ms
