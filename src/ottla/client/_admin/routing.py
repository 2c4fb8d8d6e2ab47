"""Functions for all parts of the admin client: finding the broker to ask, and results that may be errors."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final

from ottla.client._cluster.cluster import REPEATABLE, Cluster, is_broken_connection
from ottla.client._cluster.retry import Retries
from ottla.client._errors import ClusterUnreachable, error_of
from ottla.model import TopicPartition
from ottla.net.peer import Peer, PeerLost
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError

TIMEOUT_MS = 30_000
READ_ONLY = REPEATABLE | {ApiKey.DESCRIBE_LOG_DIRS, ApiKey.LIST_GROUPS, ApiKey.LIST_TRANSACTIONS}

_DENIAL_WITHOUT_SUBJECT: Final = "Authorization failed."
"""Apache Kafka's message, for example when it refuses to create a topic."""


def outcome[T](code: int, message: str | None, subject: str, value: T) -> T | KafkaError:
    """Return ``value``, or the error for ``code``."""
    if code == ErrorCode.NONE:
        return value
    if message == _DENIAL_WITHOUT_SUBJECT:
        message = f"{subject}: {message}"
    return error_of(code, message or f"{subject}: {ErrorCode.of(code).description}")


def only[K, T](results: Mapping[K, T | KafkaError], key: K) -> T:
    """Return the result for ``key``. Raises it if it is an error."""
    result = results[key]
    if isinstance(result, KafkaError):
        raise result
    return result


def raise_first(results: Iterable[object]) -> None:
    """Raise the first error among the results."""
    for result in results:
        if isinstance(result, KafkaError):
            raise result


def by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Return the partition numbers by topic, both sorted."""
    topics: dict[str, list[int]] = {}
    for partition in sorted(set(partitions)):
        topics.setdefault(partition.topic, []).append(partition.partition)
    return topics


def top_level_code(answer: Any) -> tuple[int]:
    """Return the error code of an answer that has a single one, for ``ask_controller``."""
    return (answer.error_code,)


async def ask_controller(
    cluster: Cluster,
    api_key: ApiKey,
    request: Message | Callable[[int], Message],
    codes: Callable[[Any], Iterable[int]] = top_level_code,
) -> Any:
    """Return the answer to a request that only the cluster's controller can serve. ``codes`` returns the error codes of
    an answer.

    Any broker forwards such a request, except in a cluster with ZooKeeper, where it answers NOT_CONTROLLER. Then the
    request goes to the controller that the metadata names, and is repeated while the controller moves, for
    ``TIMEOUT_MS``.
    """
    tries = Retries(cluster, TIMEOUT_MS / 1000, initial=0.1)
    answer = await cluster.ask_any(api_key, request)
    while ErrorCode.NOT_CONTROLLER in codes(answer) and tries.seconds_left > 0:
        try:
            await cluster.refresh(())
            answer = await ask_broker(cluster, cluster.controller_id, api_key, request)
            if ErrorCode.NOT_CONTROLLER not in codes(answer):
                break
        except ConnectionError:
            if tries.over:
                raise
        await tries.pause()
    return answer


async def ask_broker(
    cluster: Cluster, node_id: int, api_key: ApiKey, request: Message | Callable[[int], Message]
) -> Any:
    """Return the answer of one broker. ``request`` may be a function of the request's version.

    Raises ``ClusterUnreachable``, which is a ``KafkaError``, if that broker does not answer.
    """

    async def ask() -> Any:
        peer = await cluster.peer(node_id)
        version = peer.version_of(api_key)
        return await peer.request(api_key, request(version) if callable(request) else request, version)

    if node_id not in cluster.brokers:
        # The broker may have started after the last metadata request.
        await cluster.refresh(())
    try:
        if api_key in READ_ONLY and cluster.connected(node_id) is not None:
            try:
                return await ask()
            except PeerLost as error:
                # A live broker may have closed the open connection just as the request was sent.
                if not is_broken_connection(error):
                    raise
        return await ask()
    except PeerLost as error:
        raise ClusterUnreachable(str(error)) from error


async def ask_every_broker(
    cluster: Cluster, api_key: ApiKey, request: Message | Callable[[int], Message], brokers: Iterable[int] | None = None
) -> dict[int, Any]:
    """Return each broker's answer, or the ``ConnectionError`` if it cannot be reached."""
    await cluster.refresh(())
    node_ids = sorted(cluster.brokers) if brokers is None else list(brokers)
    answers = await asyncio.gather(
        *(ask_broker(cluster, node_id, api_key, request) for node_id in node_ids), return_exceptions=True
    )
    for answer in answers:
        if isinstance(answer, BaseException) and not isinstance(answer, ConnectionError):
            raise answer
    return dict(zip(node_ids, answers, strict=True))


async def ask_leaders[T](
    cluster: Cluster,
    partitions: Iterable[TopicPartition],
    ask: Callable[[Peer, list[TopicPartition]], Awaitable[Mapping[TopicPartition, T | KafkaError]]],
    *,
    seconds: float = 30.0,
) -> dict[TopicPartition, T | KafkaError]:
    """Ask the leader of each partition. If a leader moves or cannot be reached, try again until ``seconds`` have
    passed.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + seconds
    wanted = list(dict.fromkeys(partitions))
    found: dict[TopicPartition, T | KafkaError] = {}
    left = wanted
    while left:
        errors = await cluster.refresh({partition.topic for partition in left})
        late = loop.time() >= deadline
        by_leader: dict[int, list[TopicPartition]] = {}
        for partition in left:
            code = _leaderless(cluster, partition, errors.get(partition.topic, ErrorCode.NONE))
            if code is ErrorCode.NONE:
                by_leader.setdefault(cluster.leader(partition), []).append(partition)
            elif late or code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION or not code.retriable:
                found[partition] = error_of(code, f"{partition}: {code.description}")
        answers = await asyncio.gather(*(_ask_one(cluster, node, some, ask) for node, some in by_leader.items()))
        for answer in answers:
            found |= {
                partition: result
                for partition, result in answer.items()
                if late or not (isinstance(result, KafkaError) and result.retriable)
            }
        left = [partition for partition in wanted if partition not in found]
        if left:
            await asyncio.sleep(0.1)
    return found


def _leaderless(cluster: Cluster, partition: TopicPartition, code: ErrorCode) -> ErrorCode:
    topic = cluster.known_topic(partition.topic)
    if code is not ErrorCode.NONE or topic is None:
        return code if code is not ErrorCode.NONE else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    if partition.partition not in topic.partitions:
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE if cluster.leader(partition) >= 0 else ErrorCode.LEADER_NOT_AVAILABLE


async def _ask_one[T](
    cluster: Cluster,
    node_id: int,
    partitions: list[TopicPartition],
    ask: Callable[[Peer, list[TopicPartition]], Awaitable[Mapping[TopicPartition, T | KafkaError]]],
) -> Mapping[TopicPartition, T | KafkaError]:
    try:
        return await ask(await cluster.peer(node_id), partitions)
    except ConnectionError as error:
        return dict.fromkeys(partitions, error_of(ErrorCode.NETWORK_EXCEPTION, str(error)))
