"""Write the markers that end transactions to partitions that another broker leads (WriteTxnMarkers, 27).

Markers of transactions that end while a request is on its way are sent together with the next one.
"""

from collections.abc import Mapping, Sequence

from ottla.broker.cluster.broker_channel import BrokerChannel, Rounds
from ottla.broker.coordinators.machine_driver import MarkerErrors, ProducerMarker
from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.write_txn_markers_request import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from ottla.wire.messages.write_txn_markers_response import WriteTxnMarkersResponse

log = get_logger(__name__)

_Wanted = tuple[ProducerMarker, Sequence[TopicPartition]]


class RemoteMarkers:
    """The channel to one broker."""

    def __init__(self, node_id: int, brokers: BrokerChannel, supervisor: Supervisor) -> None:
        self._node_id = node_id
        self._brokers = brokers
        self._rounds: Rounds[int, _Wanted, MarkerErrors] = Rounds(
            name=f"transaction markers to {node_id}", send=self._send, supervisor=supervisor
        )

    async def write(self, marker: ProducerMarker, partitions: Sequence[TopicPartition]) -> MarkerErrors:
        """Write a marker to each partition. If the broker cannot be reached, all have NOT_LEADER_OR_FOLLOWER: the
        caller looks for the leaders again."""
        return await self._rounds.ask(marker.producer_id, (marker, partitions))

    async def _send(self, wanted: Mapping[int, _Wanted]) -> dict[int, MarkerErrors]:
        request = WriteTxnMarkersRequest(markers=[_marker(*one) for one in wanted.values()])
        found: dict[int, MarkerErrors] = {}
        try:
            response = await self._brokers.request(self._node_id, ApiKey.WRITE_TXN_MARKERS, request)
            found = _errors(response)
        except (ConnectionError, KafkaError) as error:
            log.info("transaction markers not sent", broker=self._node_id, reason=str(error))
        return {
            producer_id: {
                key: found.get(producer_id, {}).get(key, ErrorCode.NOT_LEADER_OR_FOLLOWER) for key in partitions
            }
            for producer_id, (_, partitions) in wanted.items()
        }


def _marker(marker: ProducerMarker, partitions: Sequence[TopicPartition]) -> WritableTxnMarker:
    topics: dict[str, list[int]] = {}
    for topic, index in partitions:
        topics.setdefault(topic, []).append(index)
    return WritableTxnMarker(
        producer_id=marker.producer_id,
        producer_epoch=marker.producer_epoch,
        transaction_result=marker.end.committed,
        topics=[WritableTxnMarkerTopic(name=name, partition_indexes=indexes) for name, indexes in topics.items()],
        coordinator_epoch=marker.end.coordinator_epoch,
        transaction_version=marker.transaction_version,
    )


def _errors(response: WriteTxnMarkersResponse) -> dict[int, MarkerErrors]:
    return {
        one.producer_id: {
            TopicPartition(topic.name, part.partition_index): ErrorCode.of(part.error_code)
            for topic in one.topics
            for part in topic.partitions
        }
        for one in response.markers
    }
