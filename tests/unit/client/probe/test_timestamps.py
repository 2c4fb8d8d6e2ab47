"""Which field of a batch's header gives the time of a group's next record."""

from unittest.mock import create_autospec

import pytest

from ottla.client._probe.timestamps import BY_NAME_VERSION, Position, TimestampReader
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.records.batch import DELETE_HORIZON_FLAG, HEADER, read_header
from ottla.records.builder import build_batch
from ottla.wire.messages.fetch_response import FetchableTopicResponse, FetchResponse, PartitionData

PARTITION = TopicPartition("orders", 0)
FIRST_MS = 1000
LAST_MS = 2000
DELETE_HORIZON_MS = 86_400_000


def leader_with(batch: bytes) -> Peer:
    topic = FetchableTopicResponse(topic=PARTITION.topic, partitions=[PartitionData(partition_index=0, records=batch)])
    peer = create_autospec(Peer, instance=True)
    peer.version_of.return_value = BY_NAME_VERSION
    peer.request.return_value = FetchResponse(responses=[topic])
    return peer


@pytest.mark.parametrize(
    ("fields", "expected_ms"),
    [
        pytest.param({}, FIRST_MS, id="produced"),
        pytest.param({"max_timestamp": -1}, FIRST_MS, id="produced-without-maximum"),
        pytest.param({"base_timestamp": DELETE_HORIZON_MS, "attributes": DELETE_HORIZON_FLAG}, LAST_MS, id="compacted"),
        pytest.param({"base_timestamp": DELETE_HORIZON_MS}, LAST_MS, id="compacted-and-restored"),
    ],
)
async def test_the_timestamp_is_that_of_a_record(fields: dict[str, int], expected_ms: int) -> None:
    batch = bytearray(build_batch([(FIRST_MS, b"kept", b"value"), (LAST_MS, b"deleted", None)]))
    HEADER.pack_into(batch, 0, *read_header(batch)._replace(**fields))
    found: dict[Position, int | None] = {}
    reader = TimestampReader({PARTITION: 0}, {PARTITION: 2}, found)
    reader.want(Position(PARTITION, 0))

    await reader.read(leader_with(bytes(batch)), [PARTITION])

    assert found == {Position(PARTITION, 0): expected_ms}
