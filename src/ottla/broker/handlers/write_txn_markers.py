"""WriteTxnMarkers (27), versions 1-2: write the markers that end transactions, on partitions that this broker leads.

Behaviour:
- Transaction coordinators send this request, and administrators, to end a hanging transaction.
- A partition that this broker does not have is answered with UNKNOWN_TOPIC_OR_PARTITION. Other errors are those of the
  partition's log.

Versions:
- v2: the request names the transaction version of the coordinator's client. With version 2 the marker's epoch must be
  above that of the transaction.
"""

import asyncio

from msgspec import Struct

from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.broker.coordinators.transaction.markers import LocalMarkers
from ottla.broker.server.request_context import RequestContext
from ottla.model import TopicPartition
from ottla.records.control import EndTransaction
from ottla.wire.messages.write_txn_markers_request import WritableTxnMarker, WriteTxnMarkersRequest
from ottla.wire.messages.write_txn_markers_response import (
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
)


class WriteTxnMarkersHandler(Struct, frozen=True, kw_only=True):
    """Writes markers with the same code as this broker's own coordinator."""

    markers: LocalMarkers

    async def handle(self, _context: RequestContext, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse:
        results = await asyncio.gather(*(self._write(wanted) for wanted in request.markers))
        return WriteTxnMarkersResponse(markers=list(results))

    async def _write(self, wanted: WritableTxnMarker) -> WritableTxnMarkerResult:
        marker = ProducerMarker(
            producer_id=wanted.producer_id,
            producer_epoch=wanted.producer_epoch,
            end=EndTransaction(committed=wanted.transaction_result, coordinator_epoch=wanted.coordinator_epoch),
            transaction_version=wanted.transaction_version,
        )
        keys = [TopicPartition(topic.name, index) for topic in wanted.topics for index in topic.partition_indexes]
        errors = await self.markers.write(marker, tuple(dict.fromkeys(keys)))
        return WritableTxnMarkerResult(
            producer_id=wanted.producer_id,
            topics=[
                WritableTxnMarkerTopicResult(
                    name=topic.name,
                    partitions=[
                        WritableTxnMarkerPartitionResult(
                            partition_index=index, error_code=int(errors[TopicPartition(topic.name, index)])
                        )
                        for index in topic.partition_indexes
                    ],
                )
                for topic in wanted.topics
            ],
        )
