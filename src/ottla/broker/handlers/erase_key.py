"""EraseKey (20301), version 0: append the request to erase a key's records. Only Ottla has this API.

Behaviour:
- The leader appends a tombstone and a marker (``keys.erasure``), and answers as for acks=all. From then on, reads by
  key omit the earlier records. Each replica removes them later (``broker.logs.eraser``).
- A partition in which the key does not belong gets them only if it has records of the key. Otherwise ``offset`` is -1.
- A topic without ``ottla.key.index`` gets INVALID_CONFIG. A partition with a replica that would ignore the marker gets
  UNSUPPORTED_VERSION. With ``validate_only``, only this is checked.
"""

import asyncio

from msgspec import Struct

from ottla.broker.replicas.append_rules import require_key_index
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.indexed_log import IndexedLog
from ottla.broker.replicas.partition import Partition
from ottla.broker.server.request_context import RequestContext
from ottla.keys.conditions import own_partition
from ottla.keys.erasure import erasure_batches
from ottla.metadata.features import ERASURE
from ottla.records.origin import Origin
from ottla.replication.durability import ACKS_ALL
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.erase_key_request import EraseKeyRequest
from ottla.wire.messages.erase_key_response import EraseKeyResponse, EraseKeyResult


class EraseKeyHandler(Struct, frozen=True, kw_only=True):
    partitions: Partitions

    async def handle(self, context: RequestContext, request: EraseKeyRequest) -> EraseKeyResponse:
        indexes = dict.fromkeys(request.partitions)
        results = await asyncio.gather(*(self._erase(request, index, context.now_ms) for index in indexes))
        return EraseKeyResponse(partitions=results)

    async def _erase(self, request: EraseKeyRequest, index: int, now_ms: int) -> EraseKeyResult:
        try:
            partition = self.partitions.get(request.topic, index)
            partition.require_serving()
            require_key_index(partition.log)
            self._require_erasing_replicas(partition)
            result = EraseKeyResult(partition_index=index)
            if not request.validate_only:
                await _append(partition, request, result, now_ms)
        except KafkaError as error:
            return EraseKeyResult(partition_index=index, error_code=error.code, error_message=error.message)
        except TimeoutError:
            message = "The erasure is not replicated yet, and may still take effect"
            return EraseKeyResult(partition_index=index, error_code=ErrorCode.REQUEST_TIMED_OUT, error_message=message)
        return result

    def _require_erasing_replicas(self, partition: Partition) -> None:
        image = self.partitions.image
        assigned = image.partition(*partition.topic_partition)
        replicas = () if assigned is None else assigned.replicas
        lacking = [
            node for node in replicas if node not in image.brokers or ERASURE not in image.brokers[node].features
        ]
        if lacking:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                f"The brokers {lacking} have replicas of {partition.topic_partition} and cannot erase keys: they are "
                "not registered, or run Apache Kafka or an earlier release of Ottla. Upgrade them or move the replicas",
            )


async def _append(partition: Partition, request: EraseKeyRequest, result: EraseKeyResult, now_ms: int) -> None:
    """Append the erasure if the partition needs one, and fill in ``result``."""
    partition.end_group()
    if own_partition(request.key, partition.partition_count()) != result.partition_index:
        indexed = IndexedLog(partition.log, ErrorCode.OFFSET_NOT_AVAILABLE)
        if next(indexed.newest_first(request.key, indexed.end_offset), None) is None:
            return
    batches = erasure_batches(request.key, now_ms)
    appended = partition.append(batches, origin=Origin.COORDINATOR, required_acks=ACKS_ALL, now_ms=now_ms)
    result.offset = appended.base_offset
    result.deadline_ms = now_ms + partition.log.config.erasure_deadline_ms
    if (acknowledged := partition.wait_acknowledged(appended.last_offset)) is not None:
        await asyncio.wait_for(acknowledged, max(request.timeout_ms, 0) / 1000)
