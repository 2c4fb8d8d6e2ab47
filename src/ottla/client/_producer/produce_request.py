"""Turns batches into Produce requests.

Requests for a single batch of one partition differ only in their records. They are written by a template
(``wire.template``), and their answers are read by one.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.client._cluster.cluster import Cluster
from ottla.client._producer.batch import Batch
from ottla.client._producer.settings import SenderSettings
from ottla.model import Uuid
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.conditions import REQUIRES_INDEX_TAG
from ottla.wire.frame import RequestHeader
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse, TopicProduceResponse
from ottla.wire.template import Filled, RecordsTemplate, ResponseTemplate

if TYPE_CHECKING:
    from ottla.client._producer.sender import Transaction

TOPIC_ID_VERSION: Final = 13
"""From this version on, Produce names topics by id."""
LOG_START_VERSION: Final = 5
"""From this version on, answers contain the start offset of the log."""


class RequestTemplate(Struct, eq=False):
    """The template for requests with one batch of a partition, and for their answers. It is valid until the connection
    or the metadata changes.
    """

    peer: Peer
    generation: int
    version: int
    template: RecordsTemplate
    read: Callable[[bytes], Filled | None] | None
    """Reads the usual answer; ``None`` if there is no template for the version."""


class ProduceRequests:
    """Makes the requests of one producer."""

    def __init__(self, cluster: Cluster, settings: SenderSettings, transaction: "Transaction | None") -> None:
        self._cluster = cluster
        self._settings = settings
        self._transaction = transaction

    def request(self, peer: Peer, batches: list[Batch]) -> tuple[int, ProduceRequest]:
        """Return the request for these batches, and its version."""
        version = peer.version_of(ApiKey.PRODUCE)
        transaction = self._transaction
        if transaction is not None:
            version = transaction.produce_version(version)
        topics: dict[str, TopicProduceData] = {}
        for batch in batches:
            name, partition = batch.queue.partition
            topic = topics.get(name)
            if topic is None:
                topic = topics[name] = TopicProduceData(topic_id=self.topic_id(name), partition_data=[])
                if topic.topic_id == Uuid.ZERO:
                    version = min(version, TOPIC_ID_VERSION - 1)
            data = PartitionProduceData(index=partition, records=batch.encoded())
            if batch.conditional_on is not None:
                data.unknown_tagged_fields = ((REQUIRES_INDEX_TAG, b""),)
            topic.partition_data.append(data)
        if version < TOPIC_ID_VERSION:
            for name, topic in topics.items():
                topic.name, topic.topic_id = name, Uuid.ZERO
        return version, ProduceRequest(
            transactional_id=None if transaction is None else transaction.transactional_id,
            acks=self._settings.acks,
            timeout_ms=int(self._settings.request_seconds * 1000),
            topic_data=list(topics.values()),
        )

    def form(self, peer: Peer, batch: Batch) -> RequestTemplate:
        """Return the template for requests with a single batch of this partition."""
        version, request = self.request(peer, [batch])
        request.topic_data[0].partition_data[0].records = b""
        template = RecordsTemplate(RequestHeader(ApiKey.PRODUCE, version, 0, peer.client_id), request)
        read = _answers(version, request).read if version >= LOG_START_VERSION else None
        return RequestTemplate(peer, self._cluster.generation, version, template, read)

    def topic_id(self, name: str) -> Uuid:
        """Return the id of a topic; zero if it is not known."""
        topic = self._cluster.known_topic(name)
        return Uuid.ZERO if topic is None else topic.topic_id


def _answers(version: int, request: ProduceRequest) -> ResponseTemplate:
    """Return the template for an answer that acknowledges the only batch of ``request``."""
    topic = request.topic_data[0]

    def has_it(base_offset: int, log_append_time: int, log_start_offset: int) -> ProduceResponse:
        result = PartitionProduceResponse(
            index=topic.partition_data[0].index,
            base_offset=base_offset,
            log_append_time_ms=log_append_time,
            log_start_offset=log_start_offset,
        )
        results = TopicProduceResponse(name=topic.name, topic_id=topic.topic_id, partition_responses=[result])
        return ProduceResponse(responses=[results])

    return ResponseTemplate(ApiKey.PRODUCE, version, "qqq", has_it, records=False)
