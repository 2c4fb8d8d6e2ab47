"""The share consumer against scripted brokers: several leaders, refusals, old versions and mistakes of the program."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

import pytest
from msgspec.structs import replace

from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from harness.work_queues import take, until, values
from ottla.client import (
    AcknowledgementError,
    AuthorizationError,
    ClientClosedError,
    ConfigError,
    ErrorCode,
    KafkaTimeoutError,
    RetriableError,
    ShareConsumer,
    TopicPartition,
    UnsupportedError,
)
from ottla.client._dead_letters import topics
from ottla.client._share import worker
from ottla.client._share.ledger import AckType
from ottla.wire.apis import ApiKey
from ottla.wire.messages import share_acknowledge_response as acknowledged
from ottla.wire.messages import share_fetch_response as fetched
from ottla.wire.messages import share_group_heartbeat_response as heartbeat
from ottla.wire.messages.describe_configs_response import DescribeConfigsResponse, DescribeConfigsResult
from ottla.wire.messages.metadata_response import MetadataResponseTopic

FIRST = TopicPartition(TOPIC, 0)


class ShareBrokers(ScriptedCluster):
    """Node ``n`` leads partition ``n``, which has ``backlogs[n]`` records. Each record is delivered once."""

    def __init__(self, *backlogs: int) -> None:
        super().__init__(len(backlogs))
        self.answer_seconds = 0
        self.append(*(b"%d" % number for number in range(100)))
        self.backlogs = list(backlogs)
        self.leaders = list(range(self.nodes))
        self.assigned = list(range(self.nodes))
        self.lock_ms = 30_000
        self.acquired: Counter[int] = Counter()
        self.acks: list[tuple[int, int]] = []
        self.sessions: dict[int, set[int]] = {}
        self.refusals: dict[ApiKey, ErrorCode] = {}
        """The error for the next request of an API."""
        self.handlers[ApiKey.SHARE_GROUP_HEARTBEAT] = self._heartbeat
        self.handlers[ApiKey.SHARE_FETCH] = self._share_fetch
        self.handlers[ApiKey.SHARE_ACKNOWLEDGE] = self._acknowledge
        self.handlers[ApiKey.DESCRIBE_CONFIGS] = self._hide_configs

    def consumer(self, **options: Any) -> ShareConsumer[bytes, Any]:
        return ShareConsumer(self.bootstrap, group="g", topics=[TOPIC], **{"fetch_max_wait_ms": 20, **options})

    def _metadata(self, node: int, request: Any) -> Any:
        response = super()._metadata(node, request)
        for topic in response.topics:
            topic.partitions = [
                replace(topic.partitions[0], partition_index=number, leader_id=leader)
                for number, leader in enumerate(self.leaders)
            ]
        # The user may use no other topic, so a worker cannot store retries.
        others = [topic.name for topic in request.topics or () if topic.name not in (TOPIC, None)]
        denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        response.topics += [MetadataResponseTopic(name=name, error_code=denied) for name in others]
        if request.topics and len(others) == len(request.topics):
            del response.topics[0]
        return response

    def _hide_configs(self, _node: int, request: Any) -> Any:
        denied = ErrorCode.GROUP_AUTHORIZATION_FAILED
        results = [
            DescribeConfigsResult(error_code=denied, resource_type=one.resource_type, resource_name=one.resource_name)
            for one in request.resources
        ]
        return DescribeConfigsResponse(results=results)

    def _heartbeat(self, _node: int, _request: Any) -> Any:
        topic = heartbeat.TopicPartitions(topic_id=TOPIC_ID, partitions=self.assigned)
        return heartbeat.ShareGroupHeartbeatResponse(
            error_code=self.refusals.pop(ApiKey.SHARE_GROUP_HEARTBEAT, 0),
            member_epoch=1,
            heartbeat_interval_ms=20,
            assignment=heartbeat.Assignment(topic_partitions=[topic]),
        )

    async def _share_fetch(self, node: int, request: Any) -> Any:
        if code := self.refusals.pop(ApiKey.SHARE_FETCH, 0):
            return fetched.ShareFetchResponse(error_code=code)
        if request.share_session_epoch == 0:
            self.sessions[node] = set()
        self.sessions[node].update(self._apply(request))
        self.sessions[node].difference_update(*(topic.partitions for topic in request.forgotten_topics_data))
        results = [self._acquire(node, number, request.max_records) for number in self.sessions[node]]
        if not any(result.acquired_records for result in results):
            await asyncio.sleep(request.max_wait_ms / 1000)
        topic = fetched.ShareFetchableTopicResponse(topic_id=TOPIC_ID, partitions=results)
        return fetched.ShareFetchResponse(acquisition_lock_timeout_ms=self.lock_ms, responses=[topic])

    def _acquire(self, node: int, number: int, count: int) -> Any:
        code = self._leadership(node, number)
        result = fetched.PartitionData(
            partition_index=number, error_code=code, acknowledge_error_code=code, records=self.log
        )
        first = self.acquired[number]
        end = min(first + count, self.backlogs[number])
        if not code and end > first:
            self.acquired[number] = end
            result.acquired_records = [fetched.AcquiredRecords(first_offset=first, last_offset=end - 1)]
        return result

    def _acknowledge(self, node: int, request: Any) -> Any:
        results = [
            acknowledged.PartitionData(partition_index=number, error_code=self._leadership(node, number))
            for number in self._apply(request)
        ]
        topic = acknowledged.ShareAcknowledgeTopicResponse(topic_id=TOPIC_ID, partitions=results)
        return acknowledged.ShareAcknowledgeResponse(responses=[topic])

    def _leadership(self, node: int, number: int) -> int:
        return 0 if self.leaders[number] == node else ErrorCode.NOT_LEADER_OR_FOLLOWER

    def _apply(self, request: Any) -> list[int]:
        partitions = [partition for topic in request.topics for partition in topic.partitions]
        for batch in (batch for partition in partitions for batch in partition.acknowledgement_batches):
            offsets = range(batch.first_offset, batch.last_offset + 1)
            self.acks += [(offset, batch.acknowledge_types[0]) for offset in offsets]
        return [partition.partition_index for partition in partitions]


@pytest.mark.parametrize("concurrency", [1, 2, 7])
async def test_leaders_take_turns_and_no_record_waits_for_a_slot(concurrency: int) -> None:
    brokers = ShareBrokers(30, 0, 30)
    finished: list[int] = []
    held = []

    async def handle(record: Any) -> None:
        await asyncio.sleep(0.002)
        held.append(brokers.acquired.total() - len(finished))
        finished.append(record.partition)
        if len(finished) == 60:
            consumer.stop()

    async with brokers, brokers.consumer() as consumer:
        await consumer.run(handle, concurrency=concurrency)
    assert max(held) <= concurrency
    assert set(finished[:25]) == {0, 2}


async def test_an_acknowledgement_does_not_wait_for_a_long_poll() -> None:
    brokers = ShareBrokers(2)
    async with brokers, brokers.consumer(acknowledgement_mode="explicit", fetch_max_wait_ms=600_000) as consumer:
        first, _ = await take(consumer, 2)
        reading = asyncio.create_task(consumer.get_many(seconds=None))
        await until(lambda: len(brokers.asked(ApiKey.SHARE_FETCH)) > 1)
        consumer.acknowledge(first)
        assert await asyncio.wait_for(consumer.commit(), 5) == {FIRST: [0]}
        with pytest.raises(RuntimeError, match="another call"):
            await consumer.get_many()
    with pytest.raises(ClientClosedError):
        await reading


async def test_a_new_leader_is_followed_and_gets_no_acknowledgement_of_the_old_one() -> None:
    brokers = ShareBrokers(2, 0)
    async with brokers, brokers.consumer() as consumer:
        await take(consumer, 1)
        brokers.leaders[0] = 1
        await take(consumer, 1)
        with pytest.raises(AcknowledgementError, match="NOT_LEADER") as raised:
            await consumer.commit()
    assert list(raised.value.failed[FIRST]) == [0]
    assert raised.value.confirmed == {FIRST: [1]}


async def test_a_revoked_partition_is_acknowledged_and_forgotten() -> None:
    brokers = ShareBrokers(1, 0)
    brokers.leaders = [0, 0]
    async with brokers, brokers.consumer() as consumer:
        await take(consumer, 1)
        brokers.assigned = [1]
        await until(lambda: FIRST not in consumer.assignment())
        brokers.backlogs = [2, 1]
        await take(consumer, 1)
        assert await consumer.commit() == {FIRST: [0], TopicPartition(TOPIC, 1): [0]}
    assert brokers.sessions == {0: {1}}


async def test_a_lost_session_and_a_lost_membership_are_replaced(caplog: pytest.LogCaptureFixture) -> None:
    brokers = ShareBrokers(2)
    async with brokers, brokers.consumer() as consumer:
        await take(consumer, 1)
        brokers.refusals[ApiKey.SHARE_FETCH] = ErrorCode.SHARE_SESSION_NOT_FOUND
        brokers.refusals[ApiKey.SHARE_GROUP_HEARTBEAT] = ErrorCode.UNKNOWN_MEMBER_ID
        await take(consumer, 1)
        await until(lambda: [beat.member_epoch for beat in brokers.asked(ApiKey.SHARE_GROUP_HEARTBEAT)].count(0) == 2)
    assert [request.share_session_epoch for request in brokers.asked(ApiKey.SHARE_FETCH)] == [0, 1, 0]
    assert "could not acknowledge 1 record(s) of scripted-0 from offset 0" in caplog.text


@pytest.mark.parametrize("api_key", [ApiKey.SHARE_FETCH, ApiKey.SHARE_GROUP_HEARTBEAT])
async def test_a_lost_permission_ends_the_worker(api_key: ApiKey) -> None:
    brokers = ShareBrokers(0)
    async with brokers, brokers.consumer() as consumer:
        brokers.refusals[api_key] = ErrorCode.GROUP_AUTHORIZATION_FAILED
        with pytest.raises(AuthorizationError):
            await consumer.run(lambda _: asyncio.sleep(0))


@pytest.mark.parametrize(("interval_ms", "renewed"), [(300_000, {1, 2}), (1, set())])
async def test_buffered_records_are_renewed_while_the_program_reads(interval_ms: int, renewed: set[int]) -> None:
    brokers = ShareBrokers(3)
    brokers.lock_ms = 200
    async with brokers, brokers.consumer(max_poll_interval_ms=interval_ms) as consumer:
        await anext(aiter(consumer))
        await asyncio.sleep(0.2)
    assert {offset for offset, type_ in brokers.acks if type_ == AckType.RENEW} == renewed


async def test_a_cancelled_worker_waits_for_handlers_and_does_not_acknowledge_those_that_hang() -> None:
    brokers = ShareBrokers(10)

    async def handle(record: Any) -> None:
        if record.offset == 0:
            working.cancel()
        await asyncio.sleep(600 if record.offset else 0.01)

    async with brokers, brokers.consumer() as consumer:
        working = asyncio.create_task(consumer.run(handle, concurrency=2, stop_timeout_ms=50))
        with pytest.raises(asyncio.CancelledError):
            await working
    assert brokers.acks == [(0, AckType.ACCEPT)]
    assert brokers.acquired.total() == 2


@pytest.mark.parametrize(
    ("deserializer", "error"),
    [(bytes, ConnectionError), (bytes, asyncio.CancelledError), (bytes.fromhex, ConnectionError)],
    ids=["handler", "cancelled", "deserializer"],
)
async def test_failures_slow_the_worker_down(deserializer: Any, error: type[BaseException]) -> None:
    brokers = ShareBrokers(100)

    async def handle(_record: Any) -> None:
        raise error

    async with brokers, brokers.consumer(value_deserializer=deserializer) as consumer:
        working = asyncio.create_task(consumer.run(handle, concurrency=2, retry_backoff_ms=600_000))
        await until(lambda: brokers.acquired.total() >= 3)
        await asyncio.sleep(0.05)
        consumer.stop()
        await working
    assert brokers.acquired.total() < 20
    assert brokers.acks == []


async def test_the_time_limit_cancels_a_handler_and_is_a_failure(caplog: pytest.LogCaptureFixture) -> None:
    brokers = ShareBrokers(1)

    async def handle(record: Any) -> None:
        if record.delivery_count == 1:
            await asyncio.sleep(600)
        consumer.stop()

    async with brokers, brokers.consumer() as consumer:
        await consumer.run(handle, time_limit_ms=10, retry_backoff_ms=0)
    assert "TimeoutError: the handler exceeded time_limit_ms=10" in caplog.text
    assert brokers.acks == [(0, AckType.ACCEPT)]


@pytest.mark.parametrize(("error", "ack"), [(ValueError, AckType.REJECT), (ConnectionError, AckType.ACCEPT)])
async def test_an_unreadable_record_is_to_blame_unless_the_deserializer_had_no_connection(
    error: type[Exception], ack: AckType
) -> None:
    brokers = ShareBrokers(1)
    failures = [error() for _ in range(7)]

    def deserialize(data: bytes) -> bytes:
        if failures:
            raise RuntimeError from failures.pop()
        return data

    async with brokers, brokers.consumer(value_deserializer=deserialize) as consumer:
        working = asyncio.create_task(consumer.run(lambda _: asyncio.sleep(0), retry_backoff_max_ms=0))
        await until(lambda: brokers.acks)
        consumer.stop()
        await working
    assert brokers.acks == [(0, ack)]


async def test_a_new_leader_does_not_start_a_running_job_again() -> None:
    brokers = ShareBrokers(1, 0)
    started = []

    async def handle(record: Any) -> None:
        started.append(record.offset)
        brokers.leaders[0] = 1
        brokers.acquired.clear()
        await until(lambda: (0, AckType.RELEASE) in brokers.acks)
        consumer.stop()

    async with brokers, brokers.consumer() as consumer:
        await consumer.run(handle)
    assert started == [0]
    assert brokers.acks == [(0, AckType.RELEASE), (0, AckType.ACCEPT)]


def lost_locks(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [message for message in caplog.messages if "may run twice at once" in message]


@pytest.mark.parametrize("cause", ["connection", "new leader", "expired"])
async def test_the_lost_lock_of_each_running_job_is_logged_once(
    cause: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "LOCK_CHECK_SECONDS", 0.01)
    brokers = ShareBrokers(2, 0)
    brokers.leaders = [0, 0]
    started = []

    async def handle(record: Any) -> None:
        started.append(record.offset)
        await until(lambda: len(started) == 2)
        if record.offset == 0 and cause == "connection":
            await brokers.close(0)
        elif cause == "new leader":
            brokers.leaders[0] = 1
        await until(lambda: len(lost_locks(caplog)) >= 2)
        await asyncio.sleep(0.1)
        consumer.stop()

    if cause == "expired":
        brokers.lock_ms = 1000
        refusal = acknowledged.PartitionData(partition_index=0, error_code=ErrorCode.INVALID_RECORD_STATE)
        topic = acknowledged.ShareAcknowledgeTopicResponse(topic_id=TOPIC_ID, partitions=[refusal])
        brokers.handlers[ApiKey.SHARE_ACKNOWLEDGE] = lambda *_: acknowledged.ShareAcknowledgeResponse(responses=[topic])
    async with brokers, brokers.consumer() as consumer, asyncio.timeout(30):
        await consumer.run(handle, concurrency=3, stop_timeout_ms=1000)
    first, second = sorted(lost_locks(caplog))
    assert "the lock of scripted-0 at offset 0 was lost" in first
    assert "the lock of scripted-0 at offset 1 was lost" in second
    assert cause in first


async def test_a_lock_that_is_lost_just_before_the_handler_ends_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    brokers = ShareBrokers(1)

    async def handle(_record: Any) -> None:
        brokers.refusals[ApiKey.SHARE_FETCH] = ErrorCode.SHARE_SESSION_NOT_FOUND
        await until(lambda: "SHARE_SESSION_NOT_FOUND" in caplog.text)
        consumer.stop()

    async with brokers, brokers.consumer() as consumer:
        await consumer.run(handle, concurrency=2)
    assert len(lost_locks(caplog)) == 1


async def test_a_job_that_its_handler_has_acknowledged_has_no_lock_to_lose(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "LOCK_CHECK_SECONDS", 0.01)
    brokers = ShareBrokers(1)

    async def handle(record: Any) -> None:
        consumer.acknowledge(record, "accept")
        await consumer.commit()
        await brokers.close(0)
        await asyncio.sleep(0.1)
        consumer.stop()

    async with brokers, brokers.consumer() as consumer:
        await consumer.run(handle)
    assert brokers.acks == [(0, AckType.ACCEPT)]
    assert not lost_locks(caplog)


async def test_an_outage_of_the_registry_costs_no_delivery() -> None:
    brokers = ShareBrokers(1)
    events: list[Any] = []

    class Down(Exception):
        retriable = True

    class NotAsked(Exception):
        def fetch(self) -> None:
            events.append("fetched")

    problems = [Down(), NotAsked()]

    def deserialize(data: bytes) -> int:
        if problems:
            raise problems.pop()
        return int(data)

    async def handle(record: Any) -> None:
        events.append((record.value, record.delivery_count))
        consumer.stop()

    async with brokers, brokers.consumer(value_deserializer=deserialize) as consumer:
        await consumer.run(handle, max_attempts=1, retry_backoff_ms=1)
    assert events == ["fetched", (0, 1)]
    assert brokers.acks == [(0, AckType.ACCEPT)]


async def test_a_stop_does_not_wait_for_the_requests_of_the_start() -> None:
    brokers = ShareBrokers(1)
    asked = asyncio.Event()
    answered = asyncio.Event()

    async def delay(node: int, request: Any) -> Any:
        asked.set()
        await answered.wait()
        return brokers._hide_configs(node, request)

    async with brokers, brokers.consumer() as consumer:
        brokers.handlers[ApiKey.DESCRIBE_CONFIGS] = delay
        working = asyncio.create_task(consumer.run(lambda _: asyncio.sleep(0)))
        await asked.wait()
        consumer.stop()
        done, _ = await asyncio.wait([working], timeout=5)
        answered.set()
        await working
    assert done
    assert not brokers.acquired


@pytest.mark.parametrize(
    "error",
    [
        KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT),
        RetriableError(ErrorCode.LEADER_NOT_AVAILABLE),
        ConnectionRefusedError(),
    ],
)
async def test_an_outage_repeats_the_registration_of_the_dead_letter_topic(
    monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    """Other brokers than Ottla's keep the topic's name in a group of its own."""
    lookups = []

    async def fail_once(*_: object, **__: object) -> dict[TopicPartition, int]:
        lookups.append(FIRST)
        if len(lookups) == 1:
            raise error
        return {FIRST: 0}

    async def handle(_: Any) -> None:
        consumer.stop()

    monkeypatch.setattr(topics, "prepare_topic", lambda *_, **__: asyncio.sleep(0))
    monkeypatch.setattr(topics, "broker_writes_dead_letters", lambda _: asyncio.sleep(0, False))
    monkeypatch.setattr(topics, "group_offsets", fail_once)
    async with ShareBrokers(1) as brokers, brokers.consumer() as consumer:
        await consumer.run(handle, dead_letter_topic="dlq.jobs")
    assert len(lookups) == 2


async def test_a_retriable_error_repeats_the_lookup_of_the_isolation_level() -> None:
    """Without that setting, the group would run the jobs of aborted transactions."""
    errors = [ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS]

    def describe(node: int, request: Any) -> Any:
        response = brokers._hide_configs(node, request)
        if request.resources[0].configuration_keys == ["share.isolation.level"]:
            response.results[0].error_code = errors.pop()
        return response

    async def handle(_: Any) -> None:
        consumer.stop()

    async with ShareBrokers(1) as brokers, brokers.consumer() as consumer:
        brokers.handlers[ApiKey.DESCRIBE_CONFIGS] = describe
        await consumer.run(handle)
    assert not errors


async def test_a_plain_function_ends_the_worker_and_accepts_nothing() -> None:
    brokers = ShareBrokers(10)
    handler: Any = repr
    async with brokers, brokers.consumer() as consumer:
        with pytest.raises(TypeError, match="async def"):
            await consumer.run(handler, concurrency=1)
    assert brokers.acks == [(0, AckType.RELEASE)]


async def test_clusters_without_share_groups_are_named_as_such() -> None:
    disabled = ShareBrokers(0)
    disabled.refusals[ApiKey.SHARE_GROUP_HEARTBEAT] = ErrorCode.UNSUPPORTED_VERSION
    for brokers in (ScriptedCluster(), disabled):
        async with brokers:
            with pytest.raises(UnsupportedError, match="has no share groups"):
                await ShareConsumer(brokers.bootstrap, group="g", topics=[TOPIC]).start()


async def test_version_1_delivers_but_cannot_renew_or_limit() -> None:
    brokers = ShareBrokers(1)
    brokers.versions = {ApiKey.SHARE_FETCH: 1, ApiKey.SHARE_ACKNOWLEDGE: 1}
    async with brokers, brokers.consumer() as consumer:
        records = await take(consumer, 1)
        assert values(records) == [b"0"]
        consumer.acknowledge(records[0], "renew")
        with pytest.raises(AcknowledgementError, match=r"4\.2"):
            await consumer.commit()
        with pytest.raises(UnsupportedError, match=r"4\.2"):
            await consumer.run(lambda _: asyncio.sleep(0))


async def test_kafkas_settings_reach_the_broker() -> None:
    brokers = ShareBrokers(9)
    async with brokers:
        config = {"bootstrap.servers": brokers.bootstrap, "group.id": "g", "max.poll.records": "3"}
        config |= {"share.acknowledgement.mode": "explicit", "share.acquire.mode": "record_limit"}
        async with ShareConsumer.from_config(config, topics=[TOPIC]) as consumer:
            await consumer.get_many(seconds=None)
    (request,) = brokers.asked(ApiKey.SHARE_FETCH)
    assert (request.group_id, request.max_records, request.share_acquire_mode) == ("g", 3, 1)
    assert brokers.acks == []


@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("auto.offset.reset", "earliest", "group_config={'share.auto.offset.reset'"),
        ("share.record.lock.duration.ms", 20_000, "group_config"),
        ("enable.auto.commit", False, "share.acknowledgement.mode"),
        ("share.acknowledgement.mode", "manual", "implicit and explicit"),
        ("group.id", None, "needs a group"),
    ],
)
def test_settings_that_cannot_apply_are_refused(name: str, value: object, advice: str) -> None:
    with pytest.raises(ConfigError, match=advice):
        ShareConsumer.from_config({"bootstrap.servers": "127.0.0.1:1", "group.id": "g", name: value}, topics=["t"])
