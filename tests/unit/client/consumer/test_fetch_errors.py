"""No error ends a partition: it is fetched again, and the application gets errors that only it can solve."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from harness import scripted
from ottla.client import Consumer, ErrorCode, KafkaError, TopicPartition
from ottla.wire.apis import ApiKey
from ottla.wire.messages.fetch_response import FetchResponse
from ottla.wire.messages.list_offsets_response import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)

pytestmark = pytest.mark.fast_clock

PARTITION = TopicPartition(scripted.TOPIC, 0)
LEGACY = Path(__file__).parents[3] / "data" / "legacy"


class Sessionless(scripted.ScriptedCluster):
    """Each fetch names every partition."""

    def fetch(self, node: int, request: Any, **fields: Any) -> FetchResponse:
        answer = super().fetch(node, request, **fields)
        answer.session_id = 0
        return answer


def run(main: Callable[[scripted.ScriptedCluster], Awaitable[None]]) -> None:
    async def limited() -> None:
        async with asyncio.timeout(30), Sessionless() as cluster:
            await main(cluster)

    asyncio.run(limited())


def reader(cluster: scripted.ScriptedCluster, **options: Any) -> Consumer:
    return Consumer(cluster.bootstrap, topics=[scripted.TOPIC], **{"auto_offset_reset": "earliest", **options})


def failing(cluster: scripted.ScriptedCluster, codes: list[int]) -> None:
    """Fetches fail with these codes, one after the other, and succeed then."""

    def fetch(node: int, request: Any) -> FetchResponse:
        if codes:
            return cluster.fetch(node, request, records=None, error_code=codes.pop(0))
        return cluster.fetch(node, request)

    cluster.handlers[ApiKey.FETCH] = fetch


@pytest.mark.parametrize("code", [ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.KAFKA_STORAGE_ERROR, 9999])
def test_an_error_of_the_broker_is_tried_again(code: int, caplog: pytest.LogCaptureFixture) -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.append(b"0")
        failing(cluster, [code] * 3)
        async with reader(cluster) as consumer:
            (record,) = await consumer.get_many(1, 20.0)
            assert record.offset == 0

    caplog.set_level(logging.WARNING, "ottla.client")
    run(main)
    told = ["UNKNOWN_SERVER_ERROR: fetch from scripted-0 at offset 0, trying again"]
    assert caplog.messages == ([] if code is ErrorCode.KAFKA_STORAGE_ERROR else told), "once, however often it fails"


@pytest.mark.parametrize("code", [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CORRUPT_MESSAGE])
def test_an_error_for_the_application_is_raised_at_each_poll_until_it_is_gone(code: ErrorCode) -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.append(b"0")
        codes = [int(code)] * 3
        failing(cluster, codes)
        async with reader(cluster) as consumer:
            for left in (2, 1, 0):
                with pytest.raises(KafkaError) as caught:
                    await consumer.get_many(1, 10.0)
                assert caught.value.code is code
                assert len(codes) == left, "it is not asked again before the application has heard"
                assert consumer.assignment() == {PARTITION}
                assert consumer.position(PARTITION) == 0
            (record,) = await consumer.get_many(1, 10.0)
            assert record.offset == 0

    run(main)


def test_an_offset_that_is_gone_is_an_error_until_the_application_seeks() -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.append(b"0", b"1")

        def fetch(node: int, request: Any) -> FetchResponse:
            wanted = request.topics[0].partitions[0].fetch_offset if request.topics else 0
            fields = {"records": None, "error_code": ErrorCode.OFFSET_OUT_OF_RANGE} if wanted == 7 else {}
            return cluster.fetch(node, request, **fields)

        cluster.handlers[ApiKey.FETCH] = fetch
        async with reader(cluster, offsets={PARTITION: 7}, auto_offset_reset="none") as consumer:
            for _ in range(2):
                with pytest.raises(KafkaError, match="has no offset 7 and no reset is configured; seek to an offset"):
                    await consumer.get_many(1, 10.0)
            consumer.seek({PARTITION: 1})
            (record,) = await consumer.get_many(1, 10.0)
            assert record.offset == 1

    run(main)


def test_an_offset_that_cannot_be_looked_up_is_asked_for_again() -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.append(b"0")
        codes = [int(ErrorCode.UNKNOWN_SERVER_ERROR), int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)]

        def answer(_node: int, _request: Any) -> ListOffsetsResponse:
            found = ListOffsetsPartitionResponse(partition_index=0, offset=0, error_code=codes.pop(0) if codes else 0)
            return ListOffsetsResponse(topics=[ListOffsetsTopicResponse(name=scripted.TOPIC, partitions=[found])])

        cluster.handlers[ApiKey.LIST_OFFSETS] = answer
        async with Consumer(cluster.bootstrap, auto_offset_reset="earliest") as consumer:
            await consumer.assign([PARTITION])
            with pytest.raises(KafkaError, match="TOPIC_AUTHORIZATION_FAILED"):
                await consumer.get_many(1, 10.0)
            (record,) = await consumer.get_many(1, 10.0)
            assert record.offset == 0

    run(main)


def test_a_topic_that_metadata_refuses_is_read_once_it_is_allowed_again() -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.append(b"0")
        answer = cluster.handlers[ApiKey.METADATA]
        refused = True

        def metadata(node: int, request: Any) -> Any:
            found = answer(node, request)
            for topic in found.topics:
                topic.error_code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED) if refused else 0
            return found

        async with reader(cluster, metadata_max_age_ms=100) as consumer:
            assert len(await consumer.get_many(1, 10.0)) == 1
            cluster.handlers[ApiKey.METADATA] = metadata
            for _ in range(2):
                with pytest.raises(KafkaError, match="topic 'scripted'"):
                    await consumer.get_many(1, 10.0)
            refused = False
            cluster.append(b"1")
            while True:
                try:
                    (record,) = await consumer.get_many(1, 10.0)
                    break
                except KafkaError:
                    continue
            assert record.offset == 1

    run(main)


def test_records_of_every_message_format_are_read() -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        cluster.log, cluster.end = (LEGACY / "upgraded.bin").read_bytes(), 68
        expected = [int(line.split()[0]) for line in (LEGACY / "upgraded.txt").read_text().splitlines()]
        async with reader(cluster) as consumer:
            found: list[int] = []
            while len(found) < len(expected):
                found += [record.offset for record in await consumer.get_many(100, 10.0)]
            assert found == expected
            # Into the middle of a compressed message.
            consumer.seek({PARTITION: 41})
            (record,) = await consumer.get_many(1, 10.0)
            assert (record.offset, record.value, record.timestamp) == (41, b"no key", 1_499_999_999_995)

    run(main)


@pytest.mark.parametrize("name", ["v1-none", "current"])
def test_a_damaged_batch_is_named_and_can_be_passed_over(name: str) -> None:
    async def main(cluster: scripted.ScriptedCluster) -> None:
        if name == "current":
            cluster.append(b"0")
            first = len(cluster.log)
            cluster.append(b"1")
            # The length of the second batch.
            damaged = first + 8
        else:
            cluster.log, cluster.end = (LEGACY / "v1-none.bin").read_bytes(), 1008
            first = 12 + int.from_bytes(cluster.log[8:12], "big")
            damaged = first + 20
        whole = cluster.log
        cluster.log = whole[:damaged] + b"\xff" + whole[damaged + 1 :]

        def fetch(node: int, request: Any) -> FetchResponse:
            answer = cluster.fetch(node, request)
            wanted = request.topics[0].partitions[0].fetch_offset if request.topics else 0
            if wanted in (1, 1001) and answer.responses[0].partitions[0].records is not None:
                answer.responses[0].partitions[0].records = cluster.log[first:]
            return answer

        cluster.handlers[ApiKey.FETCH] = fetch
        async with reader(cluster) as consumer:
            (record,) = await consumer.get_many(1, 10.0)
            for _ in range(2):
                with pytest.raises(
                    KafkaError, match=f"scripted-0 cannot be read at offset {record.offset + 1}: "
                ) as one:
                    await consumer.get_many(1, 10.0)
                assert one.value.code is ErrorCode.CORRUPT_MESSAGE
            assert consumer.position(PARTITION) == record.offset + 1
            cluster.log = whole
            while True:
                try:
                    (following,) = await consumer.get_many(1, 10.0)
                    break
                except KafkaError:
                    continue
            assert following.offset == record.offset + 1

    run(main)
