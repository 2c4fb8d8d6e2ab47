"""What a conditional append reports after each sequence of answers, and which requests it makes."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from ottla.client import (
    EXPECTED_OFFSET,
    ClientClosedError,
    ConfigError,
    ConflictError,
    EventStore,
    KafkaTimeoutError,
    OutcomeUnknownError,
    Producer,
    RecordTooLargeError,
    UnsupportedError,
)
from ottla.records.batch import read_header
from ottla.records.reader import read_body, records_of
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_by_key_response import FetchByKeyResponse, KeyPartitionData, KeyRecord, KeyRecordHeader
from ottla.wire.messages.init_producer_id_response import InitProducerIdResponse
from ottla.wire.messages.list_transactions_response import ListTransactionsResponse, TransactionState
from ottla.wire.messages.produce_response import (
    BatchIndexAndErrorMessage,
    PartitionProduceResponse,
    ProduceResponse,
    TopicProduceResponse,
)

pytestmark = pytest.mark.fast_clock

NEW = {EXPECTED_OFFSET: b"-1"}
CONFLICT = ErrorCode.INVALID_RECORD


class Leader(ScriptedCluster):
    """Answers Produce with ``codes`` (None: not at all), repeating the last. The key's only record is ``stored``."""

    def __init__(self, *codes: ErrorCode | None, stored: bytes | None = None) -> None:
        super().__init__()
        self.answer_seconds = 0
        self.codes = list(codes)
        self.stored = stored
        self.headers: list[KeyRecordHeader] = []
        self.produced = asyncio.Event()
        self.handlers[ApiKey.PRODUCE] = self.produce
        self.handlers[ApiKey.FETCH_BY_KEY] = self.history
        self.handlers[ApiKey.INIT_PRODUCER_ID] = lambda *_: InitProducerIdResponse(producer_id=1, producer_epoch=0)

    def produce(self, _node: int, request: Any) -> ProduceResponse | None:
        self.produced.set()
        batch = request.topic_data[0].partition_data[0].records
        sent = next(records_of(read_header(batch), read_body(batch, read_header(batch))))
        if sent.value == self.stored:
            self.headers = [KeyRecordHeader(key=name.encode(), value=value) for name, value in sent.headers]
        code = self.codes.pop(0) if len(self.codes) > 1 else self.codes[0]
        if code is None:
            return None
        result = PartitionProduceResponse(error_code=code)
        if code is CONFLICT:
            text = "Offset conflict: expected -1, actual 0"
            result.record_errors = [BatchIndexAndErrorMessage(batch_index_error_message=text)]
        return ProduceResponse(responses=[TopicProduceResponse(topic_id=TOPIC_ID, partition_responses=[result])])

    def history(self, _node: int, _request: Any) -> FetchByKeyResponse:
        records = [] if self.stored is None else [KeyRecord(value=self.stored, headers=self.headers)]
        return FetchByKeyResponse(partitions=[KeyPartitionData(topic_id=TOPIC_ID, log_start_offset=0, records=records)])


@pytest.mark.parametrize(
    ("codes", "stored", "reported"),
    [
        ([CONFLICT], b"ours", ConflictError),
        ([ErrorCode.NOT_ENOUGH_REPLICAS, CONFLICT], b"ours", ConflictError),
        ([ErrorCode.NOT_LEADER_OR_FOLLOWER, CONFLICT], b"theirs", ConflictError),
        ([ErrorCode.NOT_LEADER_OR_FOLLOWER, CONFLICT], b"ours", None),  # The producer state was lost.
        ([ErrorCode.REQUEST_TIMED_OUT, CONFLICT], None, OutcomeUnknownError),  # The winner's transaction is open.
        ([ErrorCode.REQUEST_TIMED_OUT, ErrorCode.UNKNOWN_PRODUCER_ID], None, OutcomeUnknownError),
        ([ErrorCode.REQUEST_TIMED_OUT, ErrorCode.MESSAGE_TOO_LARGE], None, OutcomeUnknownError),
        ([ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.NONE], None, None),
        ([ErrorCode.MESSAGE_TOO_LARGE], None, RecordTooLargeError),
        ([ErrorCode.UNKNOWN_SERVER_ERROR], None, OutcomeUnknownError),
        ([ErrorCode.NOT_ENOUGH_REPLICAS], None, KafkaTimeoutError),
        ([None], None, OutcomeUnknownError),
    ],
)
async def test_only_a_certain_failure_is_reported_as_one(
    codes: list[ErrorCode | None], stored: bytes | None, reported: type | None
) -> None:
    async with (
        Leader(*codes, stored=stored) as leader,
        EventStore(leader.bootstrap, TOPIC, delivery_timeout_ms=300) as store,
    ):
        [result] = await asyncio.gather(store.append("k", [b"ours"], expected=-1), return_exceptions=True)
        assert type(result) is (reported or int)


@pytest.mark.parametrize(
    ("first", "second", "reported"), [(NEW, {}, OutcomeUnknownError), ({}, NEW, ClientClosedError)]
)
async def test_a_conditional_batch_is_alone_in_flight(first: Any, second: Any, reported: type) -> None:
    async with Leader(ErrorCode.NONE, None) as leader, Producer(leader.bootstrap, linger_ms=0) as producer:
        await producer.send(TOPIC, b"proves the epoch")
        receipts = [await producer.send_soon(TOPIC, b"v", key=b"k", headers=headers) for headers in (first, second)]
        with pytest.raises(TimeoutError):
            await producer.flush(30)
        await producer.close(flush=False)
        assert len(leader.asked(ApiKey.PRODUCE)) == 2
        assert [type(receipt.exception()) for receipt in receipts] == [reported, ClientClosedError]


async def test_cancelled_appends_are_not_sent_later() -> None:
    async with (
        Leader(None, ErrorCode.NONE) as leader,
        EventStore(leader.bootstrap, TOPIC, request_timeout_ms=100) as store,
    ):
        in_flight, queued, kept = (asyncio.create_task(store.append(key, [b"v"], expected=-1)) for key in "abc")
        await leader.produced.wait()
        in_flight.cancel()
        queued.cancel()
        await kept
        assert len(leader.asked(ApiKey.PRODUCE)) == 2


async def test_a_retry_is_not_sent_to_a_broker_without_the_feature() -> None:
    async with Leader(None) as leader, Producer(leader.bootstrap, request_timeout_ms=100) as producer:
        receipt = await producer.send_soon(TOPIC, b"v", key=b"k", headers=NEW)
        await leader.produced.wait()
        del leader.handlers[ApiKey.FETCH_BY_KEY]
        with pytest.raises(OutcomeUnknownError) as failure:
            await receipt
        assert isinstance(failure.value.__cause__, UnsupportedError)
        assert len(leader.asked(ApiKey.PRODUCE)) == 1


async def test_a_load_is_one_request_and_outlasts_a_lost_connection() -> None:
    async with Leader(stored=b"v") as leader, EventStore(leader.bootstrap, TOPIC, delivery_timeout_ms=200) as store:
        leader.requests.clear()
        await store.load("k")
        assert [api_key for _, api_key, _, _ in leader.requests] == [ApiKey.FETCH_BY_KEY]
        await leader.close(0)
        with pytest.raises(KafkaTimeoutError, match="no history"):
            await store.load("k")
        await leader.reopen(0)
        assert (await store.load("k")).events == [b"v"]


@pytest.mark.parametrize(
    "options",
    [{"acks": 0}, {"acks": 1}, {"retries": 0}, {"idempotent": False}, {"max_in_flight": 6}, {"partitioner": "sticky"}],
)
async def test_unreliable_settings_are_refused(options: dict[str, Any]) -> None:
    async with Leader() as leader, Producer(leader.bootstrap, **options) as producer:
        with pytest.raises(ConfigError, match=EXPECTED_OFFSET):
            await producer.send_soon(TOPIC, b"v", key=b"k", headers=NEW)


@pytest.mark.parametrize(("key", "values"), [(None, [b"1"]), (b"k", [b"1", b"1"]), (b"k", [None]), (b"k", [b"-2"])])
async def test_malformed_conditions_are_refused(key: bytes | None, values: list[bytes | None]) -> None:
    async with Leader() as leader, Producer(leader.bootstrap) as producer:
        with pytest.raises(ValueError, match=EXPECTED_OFFSET):
            await producer.send_soon(TOPIC, b"v", key=key, headers=[(EXPECTED_OFFSET, value) for value in values])


async def test_a_load_that_waits_for_a_pending_record_delays_no_other() -> None:
    waiting = asyncio.Event()
    committed = asyncio.Event()

    async def history(node: int, request: Any) -> FetchByKeyResponse:
        if request.key == b"pending" and request.max_wait_ms:
            waiting.set()
            await committed.wait()
        response = leader.history(node, request)
        if request.key == b"pending" and not committed.is_set():
            response.partitions[0].pending_offset = 0
        return response

    async with Leader() as leader, EventStore(leader.bootstrap, TOPIC) as store:
        leader.handlers[ApiKey.FETCH_BY_KEY] = history
        load = asyncio.create_task(store.load("pending"))
        await waiting.wait()
        await store.load("other")
        committed.set()
        assert not (await load).pending


async def test_a_load_waits_for_the_marker_of_an_append_that_is_committed() -> None:
    committing = [TransactionState(transactional_id="t", transaction_state="PrepareCommit")] * 3

    def history(node: int, request: Any) -> FetchByKeyResponse:
        response = leader.history(node, request)
        [found] = response.partitions
        if committing:
            found.records = []
            found.pending_offset = 0
            found.high_watermark = 1
        response.partitions.append(KeyPartitionData(partition_index=1, topic_id=TOPIC_ID))
        return response

    def transactions(*_: Any) -> ListTransactionsResponse:
        del committing[-1:]
        return ListTransactionsResponse(transaction_states=list(committing))

    def two_partitions(node: int, request: Any) -> Any:
        response: Any = one_partition(node, request)
        for topic in response.topics:
            topic.partitions.append(replace(topic.partitions[0], partition_index=1))
        return response

    async with Leader(stored=b"v") as leader:
        one_partition = leader.handlers[ApiKey.METADATA]
        leader.handlers[ApiKey.METADATA] = two_partitions
        leader.handlers |= {ApiKey.FETCH_BY_KEY: history, ApiKey.LIST_TRANSACTIONS: transactions}
        async with EventStore(leader.bootstrap, TOPIC) as store:
            assert (await store.load("k")).events == [b"v"]
