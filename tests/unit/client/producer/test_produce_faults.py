"""Records whose broker disconnects or cannot be reached: how often they are sent, and the errors of the program."""

import asyncio
import logging
import math
from typing import Any

import pytest

from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from ottla.client import ConfigError, KafkaError, KafkaTimeoutError, Producer
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse, TopicProduceResponse

SECONDS = 30


def breaks_off(cluster: ScriptedCluster, times: int) -> None:
    """Have the broker take records and close the connection instead of answering, so many times."""

    async def produce(node: int, _request: Any) -> ProduceResponse | None:
        if len(cluster.asked(ApiKey.PRODUCE)) <= times:
            await cluster.close(node)
            await cluster.reopen(node)
            return None
        results = [PartitionProduceResponse(index=0, base_offset=7)]
        return ProduceResponse(responses=[TopicProduceResponse(topic_id=TOPIC_ID, partition_responses=results)])

    cluster.handlers[ApiKey.PRODUCE] = produce


@pytest.mark.parametrize(("retries", "sent"), [(0, 1), (2, 3)])
def test_a_record_is_sent_again_as_often_as_allowed(retries: int, sent: int) -> None:
    async def main() -> None:
        async with ScriptedCluster() as cluster:
            breaks_off(cluster, times=10)
            async with Producer(cluster.bootstrap, acks=1, retries=retries, retry_backoff_ms=1) as producer:
                with pytest.raises(KafkaError, match=f"not known whether the record was written.*retries={retries}"):
                    await producer.send(TOPIC, b"x")
            assert len(cluster.asked(ApiKey.PRODUCE)) == sent

    asyncio.run(asyncio.wait_for(main(), SECONDS))


def test_without_retries_there_is_no_idempotence() -> None:
    assert not Producer("127.0.0.1:1", retries=0)._settings.idempotent
    with pytest.raises(ConfigError, match="retries=0"):
        Producer("127.0.0.1:1", retries=0, idempotent=True)
    with pytest.raises(ConfigError, match="retries"):
        Producer("127.0.0.1:1", retries=0, transactional_id="t")


def test_an_endless_delivery_timeout() -> None:
    async def main() -> None:
        async with ScriptedCluster() as cluster:
            breaks_off(cluster, times=2)
            async with Producer(
                cluster.bootstrap, acks=1, delivery_timeout_ms=math.inf, retry_backoff_ms=1
            ) as producer:
                assert (await producer.send(TOPIC, b"x")).offset == 7

    asyncio.run(asyncio.wait_for(main(), SECONDS))


def test_a_batch_that_cannot_be_written_down_fails_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with ScriptedCluster() as cluster:
            breaks_off(cluster, times=0)
            async with Producer(cluster.bootstrap, acks=1, linger_ms=0) as producer:
                with monkeypatch.context() as patch:
                    patch.setattr("ottla.client._producer.batch.batch_of_one", lambda *_, **__: 1 / 0)
                    with pytest.raises(KafkaError, match=r"cannot be encoded.*ZeroDivisionError"):
                        await producer.send(TOPIC, b"x")
                assert (await producer.send(TOPIC, b"y")).offset == 7

    asyncio.run(asyncio.wait_for(main(), SECONDS))


def test_a_leader_that_cannot_be_reached_is_named(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with ScriptedCluster(nodes=2) as cluster:
            cluster.leader = 1
            await cluster.close(1)
            address = f"127.0.0.1:{cluster.ports[1]}"
            async with Producer(cluster.bootstrap, acks=1, delivery_timeout_ms=400, retry_backoff_ms=1) as producer:
                with pytest.raises(KafkaTimeoutError, match=f"cannot connect to {address}") as failure:
                    await producer.send(TOPIC, b"x")
            assert failure.value.code is ErrorCode.REQUEST_TIMED_OUT
            assert isinstance(failure.value.__cause__, ConnectionError)
            (warning,) = [record for record in caplog.records if record.name == "ottla.client"]
            assert warning.levelno == logging.WARNING
            assert warning.getMessage().startswith(f"no connection to {address} (connection refused), trying again")

    asyncio.run(asyncio.wait_for(main(), SECONDS))
