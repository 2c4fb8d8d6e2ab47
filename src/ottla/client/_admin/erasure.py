"""Erase a key, and ask the replicas how far they are (docs/design/storage.md#erasure)."""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._admin.routing import ask_leaders, raise_first
from ottla.client._cluster.cluster import Cluster, topic_error
from ottla.client._cluster.outage_log import logger
from ottla.client._errors import UnsupportedError, error_of
from ottla.client._history.snapshots import snapshot_topic
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.describe_erasures_request import DescribeErasuresRequest
from ottla.wire.messages.describe_erasures_response import ReplicaErasures
from ottla.wire.messages.erase_key_request import EraseKeyRequest
from ottla.wire.messages.erase_key_response import EraseKeyResult


class Erasure(Struct, frozen=True, kw_only=True):
    """A replicated request to erase a key in one partition."""

    topic: str
    partition: int
    offset: int
    """That of the key's tombstone. Its records up to there are erased."""
    deadline_ms: int
    """The time from which no replica's files should have the key."""


class ErasureStatus(Struct, frozen=True, kw_only=True):
    """A replica that has not finished the erasures of its partition, or cannot confirm that."""

    topic: str
    partition: int
    broker: int
    remaining: Literal["records", "tombstones", "unknown"]
    """What its files still have of the erased keys."""
    reason: str
    deadline_ms: int | None = None
    """That of its oldest unfinished erasure."""
    overdue_ms: int = 0


async def erase_key(
    cluster: Cluster, topic: str, key: bytes, *, snapshots: bool | None, seconds: float
) -> list[Erasure]:
    """Erase a key, and then its snapshots. With ``snapshots=None``, a hidden snapshot topic causes only a warning.

    A snapshot's writer reads its condition before the events, so in this order it conflicts, or is erased too.
    """
    if not isinstance(key, bytes):
        raise TypeError(f"the key must be bytes, not {type(key).__name__}: encode it as its producer does")
    request = EraseKeyRequest(
        topic=topic, key=key, validate_only=True, timeout_ms=int(min(seconds, cluster.limits.request_seconds) * 500)
    )
    of_snapshots = replace(request, topic=snapshot_topic(topic))
    # A refusal of one partition must leave the others as they are.
    await _ask_all(cluster, request, seconds)
    if snapshots is not False and await _exists(cluster, of_snapshots.topic, must_know=bool(snapshots)):
        await _ask_all(cluster, of_snapshots, seconds)
    erasures = await _ask_all(cluster, replace(request, validate_only=False), seconds)
    # The first snapshot may have created the topic meanwhile.
    if snapshots is not False and await _exists(cluster, of_snapshots.topic, must_know=bool(snapshots), warns=True):
        erasures += await _ask_all(cluster, replace(of_snapshots, validate_only=False), seconds)
    return erasures


async def _exists(cluster: Cluster, topic: str, *, must_know: bool, warns: bool = False) -> bool:
    code = (await cluster.refresh([topic])).get(topic, ErrorCode.NONE)
    if code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return code not in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION)
    if must_know:
        raise topic_error(topic, code)
    if warns:
        logger.warning(
            "if the topic %s exists, it still has the key's snapshot: erasing that needs Delete on it", topic
        )
    return False


async def _ask_all(cluster: Cluster, request: EraseKeyRequest, seconds: float) -> list[Erasure]:
    """Send a request to the leaders of all partitions, since another partitioner may have placed the key anywhere."""
    await cluster.refresh([request.topic])
    known = await cluster.topic(request.topic, seconds=seconds)
    partitions = [TopicPartition(request.topic, index) for index in sorted(known.partitions)]
    results = await ask_leaders(cluster, partitions, partial(_ask_leader, request), seconds=seconds)
    raise_first(results.values())
    return [
        Erasure(topic=topic, partition=index, offset=result.offset, deadline_ms=result.deadline_ms)
        for (topic, index), result in sorted(results.items())
        if isinstance(result, EraseKeyResult) and result.offset >= 0
    ]


async def _ask_leader(
    request: EraseKeyRequest, peer: Peer, partitions: list[TopicPartition]
) -> dict[TopicPartition, EraseKeyResult | KafkaError]:
    if not peer.speaks(ApiKey.ERASE_KEY):
        host, port = peer.address
        return dict.fromkeys(partitions, _unsupported(f"the broker at {host}:{port}"))
    indexes = [partition.partition for partition in partitions]
    response = await peer.request(ApiKey.ERASE_KEY, replace(request, partitions=indexes))
    return {
        TopicPartition(request.topic, result.partition_index): _error_of(request.topic, result) or result
        for result in response.partitions
    }


def _error_of(topic: str, result: EraseKeyResult) -> KafkaError | None:
    code = ErrorCode.of(result.error_code)
    if code is ErrorCode.NONE:
        return None
    if code is ErrorCode.INVALID_CONFIG:
        return _no_index(topic)
    if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return error_of(code, f"erasing a key needs Delete on the topic {topic!r}")
    return error_of(code, f"{topic}-{result.partition_index}: {result.error_message or code.description}")


def _unsupported(subject: str) -> UnsupportedError:
    message = f"{subject} cannot erase keys: it runs Apache Kafka, or Ottla 0.4.0 or earlier"
    return UnsupportedError(ErrorCode.UNSUPPORTED_VERSION, message)


def _no_index(topic: str) -> UnsupportedError:
    message = f"topic {topic!r} has no key index: erasing a key needs the topic setting ottla.key.index=true"
    return UnsupportedError(ErrorCode.INVALID_CONFIG, message)


async def describe_erasures(cluster: Cluster, topic: str | None, brokers: Iterable[int] | None) -> list[ErasureStatus]:
    await cluster.refresh(() if topic is None else [topic])
    known = None if topic is None else await cluster.topic(topic, seconds=cluster.limits.request_seconds)
    nodes = sorted(cluster.brokers if brokers is None else brokers)
    request = DescribeErasuresRequest(topics=None if topic is None else [topic])
    answers = dict(zip(nodes, await asyncio.gather(*(_report(cluster, node, request) for node in nodes)), strict=True))
    reports: dict[TopicPartition, dict[int, ReplicaErasures]] = defaultdict(dict)
    for node, answer in answers.items():
        for report in answer if isinstance(answer, list) else ():
            reports[TopicPartition(report.topic, report.partition_index)][node] = report
    if known is None:
        replicas = {partition: _replicas_in(reported) for partition, reported in reports.items()}
    else:
        replicas = {TopicPartition(known.name, index): state.replicas for index, state in known.partitions.items()}
        leaders = [answers.get(state.leader) for state in known.partitions.values()]
        if not reports and None not in leaders:
            raise next((answer for answer in leaders if isinstance(answer, KafkaError)), _no_index(known.name))
    return [
        status
        for partition in sorted(replicas)
        for status in unfinished_replicas(partition, replicas[partition], reports[partition])
    ]


async def _report(
    cluster: Cluster, node: int, request: DescribeErasuresRequest
) -> list[ReplicaErasures] | KafkaError | None:
    """Return None if the broker cannot be reached."""
    try:
        peer = await cluster.peer(node)
        if not peer.speaks(ApiKey.DESCRIBE_ERASURES):
            return _unsupported(f"broker {node}")
        return list((await peer.request(ApiKey.DESCRIBE_ERASURES, request)).replicas)
    except ConnectionError:
        return None


def _replicas_in(reports: Mapping[int, ReplicaErasures]) -> Sequence[int]:
    return list({*reports, *(peer.broker_id for report in reports.values() for peer in report.peers)})


def unfinished_replicas(
    partition: TopicPartition, replicas: Iterable[int], reports: Mapping[int, ReplicaErasures]
) -> list[ErasureStatus]:
    """Combine the brokers' reports on a partition. A replica is finished only if it says so, and has every marker."""
    last_offset = max((report.last_offset for report in reports.values()), default=-1)
    if last_offset < 0 and any(report.is_leader and report.is_indexed for report in reports.values()):
        return []
    statuses = []
    for node in sorted(replicas):
        status = partial(ErasureStatus, topic=partition.topic, partition=partition.partition, broker=node)
        report = reports.get(node)
        doubt = _doubt(report, last_offset)
        if report is not None and report.unfinished:
            statuses.append(
                status(
                    remaining="records" if report.has_records or doubt else "tombstones",
                    reason=report.reason or "",
                    deadline_ms=report.deadline_ms,
                    overdue_ms=report.overdue_ms,
                )
            )
        elif doubt is not None:
            informed = [other for other in reports.values() if other.last_offset == last_offset]
            views = [peer for other in informed for peer in other.peers if peer.broker_id == node]
            # A broker that has started since has not seen this replica in sync, but another one may have.
            best = min(views, key=lambda peer: (peer.deadline_ms >= 0, peer.overdue_ms), default=None)
            if best is None or best.deadline_ms < 0:
                statuses.append(status(remaining="unknown", reason=doubt))
            else:
                statuses.append(
                    status(remaining="unknown", reason=doubt, deadline_ms=best.deadline_ms, overdue_ms=best.overdue_ms)
                )
    return statuses


def _doubt(report: ReplicaErasures | None, last_offset: int) -> str | None:
    """Return why a replica may have erasures to apply that it does not report."""
    if report is None:
        return "the replica is offline, or its broker cannot erase keys"
    if not report.is_indexed:
        return "its key index is not ready"
    if report.last_offset < last_offset and report.log_start_offset <= last_offset + 1:
        return "it has not fetched the request yet"
    return None
