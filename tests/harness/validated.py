"""Produce requests whose record errors a test can read, for topics with schema validation."""

import time
from collections.abc import Iterable, Mapping
from typing import Any

from harness.raw import PRODUCE, RawConnection
from ottla.formats.framing import frame
from ottla.records.builder import build_batch
from ottla.records.reader import Record
from ottla.wire import decode, encode
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse

VALUES = {"confluent.value.schema.validation": "true"}
KEYS = {"confluent.key.schema.validation": "true"}
PAYLOADS = VALUES | {"ottla.schema.validation": "payload"}
VERSION = 8
TIMESTAMP = int(time.time() * 1000)
"""Near those of real producers, so that a log stays one segment, which one fetch returns."""


class Writer(RawConnection):
    """Writes to partition 0 of topics, and never retries."""

    def __init__(self, bootstrap: str) -> None:
        host, _, port = bootstrap.rpartition(":")
        super().__init__(host, int(port), timeout=60)

    def submit(self, batches: Mapping[str, bytes], *, acks: int = -1) -> None:
        topics = [
            TopicProduceData(name=name, partition_data=[PartitionProduceData(index=0, records=records)])
            for name, records in batches.items()
        ]
        self.send(PRODUCE, VERSION, encode(ProduceRequest(acks=acks, timeout_ms=30_000, topic_data=topics), VERSION))

    def results(self) -> list[PartitionProduceResponse]:
        """Return the next response's result for each topic."""
        response = decode(ProduceResponse, self.receive()[1], VERSION)
        return [topic.partition_responses[0] for topic in response.responses]

    def write(self, topic: str, records: bytes) -> PartitionProduceResponse:
        self.submit({topic: records})
        return self.results()[0]

    def values(self, topic: str) -> list[bytes | None]:
        return [record.value for record in self.fetch(topic, 0, 0)[1]]


def batch(*values: Record | bytes | None, **options: Any) -> bytes:
    return build_batch([value if isinstance(value, Record) else record(value) for value in values], **options)


def record(value: bytes | None, headers: Iterable[Any] = (), key: bytes | None = None) -> Record:
    return Record(0, TIMESTAMP, key, value, tuple(headers))


def number(schema_id: int, value: int = 0) -> bytes:
    """Return an Avro int or long below 64 with its prefix."""
    return frame(schema_id, bytes([2 * value]))


def reasons(result: PartitionProduceResponse) -> dict[int, str]:
    return {error.batch_index: error.batch_index_error_message or "" for error in result.record_errors}
