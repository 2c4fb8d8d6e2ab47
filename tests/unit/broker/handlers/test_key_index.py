"""Conditional appends and FetchByKey, through their handlers, on a real log with a real index.

Covers: keys, broker/replicas/conditional_appends, broker/replicas/indexed_log, wire/conditions.
"""

import asyncio
import inspect
from collections import Counter
from dataclasses import dataclass
from itertools import product
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.broker.handlers.erase_key import EraseKeyHandler
from ottla.broker.handlers.fetch_by_key import FetchByKeyHandler
from ottla.broker.handlers.produce import ProduceHandler
from ottla.broker.replicas import append_rules
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.config.log import LogConfig
from ottla.keys import keyed_log
from ottla.metadata.features import KEY_INDEX, broker_features
from ottla.model.murmur2 import murmur2
from ottla.net.connection import CloseConnection
from ottla.net.deferred import Deferred
from ottla.records import reader
from ottla.records.batch import Codec, read_header, rewrite_batch
from ottla.records.builder import BatchBuilder
from ottla.records.control import EndTransaction
from ottla.records.validate import Origin
from ottla.transactions.verification import Asker
from ottla.wire.conditions import EXPECTED_OFFSET_HEADER, REQUIRES_INDEX_TAG, Conflict, parse_conflict
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.erase_key_request import EraseKeyRequest
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest, KeyPartition
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData

NOW = 1_700_000_000_000
CONTEXT = SimpleNamespace(header=SimpleNamespace(api_version=9), api_version=9, now_ms=NOW + 5, charge=None)
FOLLOWER = 2


def condition(expected):
    return EXPECTED_OFFSET_HEADER, str(expected).encode()


def event(key, expected=None, value=b"v"):
    return key, value, () if expected is None else (condition(expected),)


def batch(*records, producer=-1, epoch=0, sequence=0, **options):
    if producer >= 0:
        options |= {"producer_id": producer, "producer_epoch": epoch, "base_sequence": sequence}
    builder = BatchBuilder(**options)
    for index, record in enumerate(records):
        builder.append(NOW + index, *record)
    return builder.build()


async def resolved(answer):
    if isinstance(answer, Deferred):
        return await answer.future()
    return await answer if inspect.isawaitable(answer) else answer


async def is_waiting(task):
    for _ in range(10):
        await asyncio.sleep(0)
    return not task.done()


class Topic:
    """An indexed topic that this broker leads."""

    def __init__(self, bench, images, **config):
        self.bench = bench
        bench.publish(accounts=images)
        self.partition = bench.partitions.get("accounts", 0)
        self.configure(**config)
        self.build_index()
        hints = LeaderHints(image=lambda: bench.partitions.image)
        self.producing = ProduceHandler(partitions=bench.partitions, leader_hints=hints, verification=None)
        self.fetching = FetchByKeyHandler(partitions=bench.partitions, bytes_max=1 << 20)
        self._sequences = Counter()

    def configure(self, *, key_index=True, **config):
        for partition in self.bench.partitions:
            partition.set_config(LogConfig(key_index=key_index, **config))
            self.bench.store.update_key_index(partition.log)

    def build_index(self):
        while self.bench.store.key_indexes and self.bench.store.key_indexes.work():
            pass

    async def produce(self, raw, *, acks=-1, partition=0, tags=()):
        data = PartitionProduceData(index=partition, records=memoryview(bytearray(raw)), unknown_tagged_fields=tags)
        results = await self.request([data], acks=acks)
        return results[0] if acks else None

    async def request(self, parts, *, acks=-1):
        topic = TopicProduceData(name="accounts", partition_data=parts)
        request = ProduceRequest(acks=acks, timeout_ms=30_000, topic_data=[topic])
        response = await resolved(self.producing.handle(CONTEXT, request))
        return response.responses[0].partition_responses if acks else None

    def append(self, *records, transaction=-1, **options):
        """Append without waiting for the follower, in the transaction of that producer id if there is one."""
        guard = None
        if transaction >= 0:
            sequence = self._sequences[transaction]
            options |= {"producer": transaction, "sequence": sequence, "transactional": True}
            guard = self.partition.start_verification(Asker(transaction, 0, sequence), NOW, adds_partition=False)
        self.partition.append(
            batch(*records, **options), origin=Origin.CLIENT, required_acks=-1, now_ms=NOW, guard=guard
        )
        self._sequences[transaction] += len(records)

    def end_transaction(self, producer, *, committed):
        end = EndTransaction(committed=committed, coordinator_epoch=0)
        self.partition.append_marker(ProducerMarker(producer, 0, end, 0), NOW)

    def replicate(self, offset=None):
        fetch = SimpleNamespace(
            fetch_offset=offset or self.partition.log.log_end_offset, log_start_offset=0, max_bytes=1
        )
        self.partition.record_fetch(fetch, FOLLOWER, -1, NOW)

    async def pages(self, key, cursors, **fields):
        partitions = [KeyPartition(partition_index=index, from_offset=offset) for index, offset in cursors.items()]
        request = FetchByKeyRequest(topic="accounts", key=key, partitions=partitions, **fields)
        return (await resolved(self.fetching.handle(CONTEXT, request))).partitions

    async def page(self, key, from_offset=-1, **fields):
        [page] = await self.pages(key, {0: from_offset}, **fields)
        return page

    async def history(self, key, **fields):
        pages = [await self.page(key, **fields)]
        while pages[-1].next_offset >= 0:
            pages.append(await self.page(key, pages[-1].next_offset, **fields))
        assert not any(page.error_code for page in pages)
        return [(record.offset, record.value) for page in pages for record in page.records]

    def stored(self):
        return self.partition.read(0, 1 << 20, isolation=Isolation.LOG_END, at_least_one=True).pread()


@pytest.fixture
def make_topic(make_bench, one_led):
    def make(*, partitions=1, isr=(1,), **config):
        return Topic(make_bench(), [one_led(isr=isr)] * partitions, **config)

    return make


def conflicts_of(result):
    assert result.error_code == ErrorCode.INVALID_RECORD
    return {error.batch_index: parse_conflict(error.batch_index_error_message) for error in result.record_errors}


def count_decompressions(monkeypatch):
    calls = []
    decompress = reader.decompress
    monkeypatch.setattr(reader, "decompress", lambda *arguments: calls.append(1) or decompress(*arguments))
    return calls


@dataclass
class Entry:
    offset: int
    key: bytes
    value: bytes | None
    transaction: int


class Model:
    """The records that are neither aborted nor deleted, in a list. ``transaction`` is -1 unless it is open."""

    def __init__(self):
        self.entries = []
        self.end = 0

    def latest(self, key, more=()):
        return [Entry(-1, key, None, -1), *(entry for entry in (*self.entries, *more) if entry.key == key)][-1]

    def append(self, records, transaction):
        """Return the conflicts by record index."""
        conflicts = {}
        added = []
        for index, (key, expected, value) in enumerate(records):
            latest = self.latest(key, added)
            is_held = latest.transaction not in (-1, transaction)
            if expected is not None and (is_held or expected != latest.offset):
                conflicts[index] = Conflict(expected=expected, actual=latest.offset, in_transaction=is_held)
            added.append(Entry(self.end + index, key, value, transaction))
        if not conflicts:
            self.entries += added
            self.end += len(added)
        return conflicts

    def end_transaction(self, producer, *, committed):
        self.end += 1
        self.entries = [entry for entry in self.entries if committed or entry.transaction != producer]
        for entry in self.entries:
            if entry.transaction == producer:
                entry.transaction = -1

    def visible(self, key, high_watermark):
        """Return offset and value of each record of a key, and None for a pending one."""
        return [
            (entry.offset, entry.value) if entry.transaction < 0 and entry.offset < high_watermark else None
            for entry in self.entries
            if entry.key == key
        ]


KEYS = [b"", b"a", b"b", b"c", b"\xff" * 200]


def append_at_random(rng, topic, model):
    keys = [KEYS[0]] * rng.randrange(2) + rng.choices(KEYS, k=rng.randint(1, 3))
    records = []
    for key in keys:
        expected = rng.choices([None, model.latest(key).offset, rng.randint(-1, model.end)], [4, 8, 1])[0]
        records.append((key, expected, rng.choice([None, rng.randbytes(rng.randrange(90))])))
    transaction = rng.choice([-1, -1, 7, 8])
    conflicts = {}
    try:
        topic.append(*(event(*record) for record in records), transaction=transaction, codec=rng.choice(list(Codec)))
    except KafkaError as error:
        if error.code is ErrorCode.NOT_ENOUGH_REPLICAS:
            # A later batch with the same first key continues this search, after the log has changed.
            return "suspended"
        conflicts = {index: parse_conflict(message) for index, message in error.record_errors}
    assert conflicts == model.append(records, transaction)
    return "rejected" if conflicts else "accepted"


@pytest.mark.parametrize("seed", range(4))
async def test_conditions_and_histories_equal_a_scan(make_topic, monkeypatch, seed):
    monkeypatch.setattr(keyed_log, "READ_RECORDS_MAX", 2)
    rng = Random(seed)
    topic = make_topic(isr=(1, FOLLOWER), segment_bytes=4000)
    model = Model()
    results = Counter()
    for _ in range(400):
        results[append_at_random(rng, topic, model)] += 1
        if rng.random() < 0.3:
            producer = rng.choice([7, 8])
            committed = rng.random() < 0.5
            topic.end_transaction(producer, committed=committed)
            model.end_transaction(producer, committed=committed)
        if rng.random() < 0.4:
            topic.replicate()
        high_watermark = topic.partition.high_watermark
        if rng.random() < 0.04:
            start = topic.partition.delete_records_before(max(high_watermark - rng.randrange(9), 0))
            model.entries = [entry for entry in model.entries if entry.offset >= start]
        key = rng.choice(KEYS)
        visible = [*model.visible(key, high_watermark), None]
        assert await topic.history(key, max_bytes=rng.choice([0, 150, 9999])) == visible[: visible.index(None)]
        assert await topic.history(key, latest_only=True) == list(filter(None, visible))[-1:]
    assert min(results[kind] for kind in ("accepted", "rejected", "suspended")) > 20


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize(
    "config",
    [{}, {"message_timestamp_type": "LogAppendTime"}, {"compression_type": "zstd"}, {"cleanup_policy": ("compact",)}],
    ids=str,
)
async def test_a_batch_is_stored_as_if_it_had_no_conditions(make_topic, codec, config):
    rng = Random(codec)
    others = [("trace", None), ("\udcff", b"x"), ("note", EXPECTED_OFFSET_HEADER.encode())]
    plain = []
    conditional = []
    for size in range(70):
        key = b"%d" % size
        value = rng.choice([None, bytes(size)])
        headers = rng.sample(others, rng.randrange(3))
        plain.append((key, value, tuple(headers)))
        if rng.random() < 0.6:
            headers.insert(rng.randrange(3), condition(-1))
        conditional.append((key, value, tuple(headers)))
    indexed = make_topic(**config)
    ordinary = make_topic(key_index=False, **config)
    result = await indexed.produce(batch(*conditional, codec=codec, producer=7))
    assert result == await ordinary.produce(batch(*plain, codec=codec, producer=7))
    assert indexed.stored() == ordinary.stored()
    for record in reader.read_records(ordinary.stored()):
        [found] = (await indexed.page(record.key)).records
        headers = tuple((header.key.decode(errors="surrogateescape"), header.value) for header in found.headers)
        assert (found.offset, found.timestamp, record.key, found.value, headers) == record
        assert found.timestamp_type == ("message_timestamp_type" in config)


@pytest.mark.parametrize("policy", ["delete", "compact"])
async def test_a_batch_without_conditions_is_decompressed_once_and_not_rewritten(make_topic, monkeypatch, policy):
    topic = make_topic(cleanup_policy=(policy,))
    calls = count_decompressions(monkeypatch)
    raw = batch(event(b"a", value=bytes(999)), codec=Codec.GZIP, level=1, leader_epoch=0)
    await topic.produce(raw)
    assert (len(calls), topic.stored()) == (1, raw)


async def test_a_batch_that_grows_when_it_is_rewritten_keeps_the_size_limit(make_topic):
    raw = batch(event(b"a", -1, bytes(500_000)), codec=Codec.GZIP, level=9)
    topic = make_topic(max_message_bytes=len(raw), compression_gzip_level=1)
    assert (await topic.produce(raw)).error_code == ErrorCode.MESSAGE_TOO_LARGE


@pytest.mark.parametrize(
    ("records", "problem"),
    [
        *(([event(b"a", text)], "decimal") for text in ("", "-2", "+1", " 1", "1\n", "1_0", "1.0", 2**63, "9" * 5000)),
        ([(b"a", b"v", [(EXPECTED_OFFSET_HEADER, None)])], "decimal"),
        ([(b"a", b"v", [condition(-1)] * 2)], "repeated"),
        ([event(None, -1)], "with a key"),
        ([event(b"%d" % number, -1) for number in range(1001)], "at most 1000"),
    ],
)
async def test_an_invalid_condition_is_not_a_conflict(make_topic, records, problem):
    topic = make_topic()
    result = await topic.produce(batch(event(b"other"), *records))
    assert conflicts_of(result) == {len(records): None}
    assert problem in result.error_message
    assert topic.partition.log.log_end_offset == 0


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
async def test_a_batch_that_cannot_be_indexed_is_refused(make_topic, codec):
    raw = rewrite_batch(read_header(batch(event(b"a"))), b"no records", codec)
    assert (await make_topic().produce(raw)).error_code == ErrorCode.INVALID_RECORD


async def test_a_condition_is_accepted_only_in_the_partition_of_its_key(make_topic, caplog):
    topic = make_topic(partitions=3)
    for key in (b"%d" % number for number in range(20)):
        for partition in range(3):
            result = await topic.produce(batch(event(key, -1)), partition=partition)
            is_own = partition == (murmur2(key) & 0x7FFFFFFF) % 3
            assert result.error_code == 0 if is_own else "partitioner=murmur2_random" in result.error_message
    assert caplog.text.count("murmur2_random") == 3


@pytest.mark.parametrize("change", ["none", "new epoch", "restart", "expired producer", "index off", "index rebuilt"])
async def test_the_retry_of_an_accepted_batch_succeeds(make_topic, one_led, request, change):
    topic = make_topic()
    raw = batch(event(b"other"), event(b"a", -1), event(b"a"), producer=7)
    await topic.produce(raw)
    await topic.produce(batch(event(b"a", 2)))
    if change == "new epoch":
        topic.bench.publish(accounts=[one_led(epoch=1, partition_epoch=1)])
    elif change == "restart":
        topic = Topic(topic.bench.killed(), [one_led(epoch=1)])
        request.addfinalizer(topic.bench.close)
    elif change == "expired producer":
        list(topic.partition.expire_producers(2 * NOW, 1))
    elif change != "none":
        topic.configure(key_index=False)
        topic.configure(key_index=change == "index rebuilt")
    result = await topic.produce(raw, tags=((REQUIRES_INDEX_TAG, b""),))
    assert (result.error_code, result.base_offset, topic.partition.log.log_end_offset) == (0, 0, 4)


async def test_a_record_that_is_sent_again_in_a_new_epoch_is_not_called_a_conflict(make_topic):
    topic = make_topic()
    records = [event(b"other"), event(b"a", -1)]
    await topic.produce(batch(*records, producer=7))
    resent = batch(event(b"new", -1), records[1], producer=7, epoch=1)
    result = await topic.produce(resent)
    assert (result.error_code, result.record_errors) == (ErrorCode.UNKNOWN_SERVER_ERROR, [])
    assert "at offset 1" in result.error_message
    assert conflicts_of(await topic.produce(resent, tags=((REQUIRES_INDEX_TAG, b""),)))
    for different in (
        batch(*records, producer=7, sequence=2),
        batch(*records, producer=8, epoch=1),
        batch(records[1], producer=7, epoch=1),  # It has another timestamp.
        batch(records[0], event(b"a", -1, b"changed"), producer=7, epoch=1),
    ):
        assert conflicts_of(await topic.produce(different))


async def test_the_same_batch_of_another_producer_conflicts(make_topic):
    topic = make_topic()
    await topic.produce(batch(event(b"a", -1), producer=7))
    result = await topic.produce(batch(event(b"a", -1), producer=8))
    assert result.error_message == "Offset conflict: expected -1, actual 0"
    assert topic.producing.counters.conflicts == {"accounts": 1}
    with pytest.raises(CloseConnection):
        await topic.produce(batch(event(b"a", -1)), acks=0)


async def test_a_topic_without_an_index_refuses_requests_that_need_one(make_topic):
    topic = make_topic(key_index=False)
    result = await topic.produce(batch(event(b"a", -1)), tags=((REQUIRES_INDEX_TAG, b""),))
    assert result.error_code == (await topic.page(b"a")).error_code == ErrorCode.INVALID_CONFIG
    assert (await topic.produce(batch(event(b"a", 99)))).base_offset == 0


async def test_no_batch_overtakes_a_first_one_that_waits_for_the_index(make_topic):
    topic = make_topic(key_index=False)
    topic.append(event(b"a"))
    topic.configure()
    first = batch(event(b"a", 0), producer=7)
    second = batch(event(b"a"), producer=7, sequence=1)
    assert (await topic.produce(first)).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert (await topic.produce(second)).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    assert (await topic.page(b"a")).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    topic.build_index()
    assert [(await topic.produce(raw)).base_offset for raw in (first, second)] == [1, 2]


@pytest.mark.parametrize("keeps_leading", [True, False])
async def test_winner_loser_and_reader_wait_until_the_winner_is_committed(make_topic, one_led, keeps_leading):
    topic = make_topic(isr=(1, FOLLOWER))
    calls = [topic.produce(batch(event(b"a", -1), producer=producer), acks=1) for producer in (7, 7, 8)]
    calls.append(topic.page(b"a", max_wait_ms=30_000))
    tasks = [asyncio.create_task(call) for call in calls]
    assert [await is_waiting(task) for task in tasks] == [True] * 4
    topic.append(event(b"a"))
    if keeps_leading:
        topic.replicate(1)
    else:
        topic.bench.publish(accounts=[replace(one_led(1, (1, FOLLOWER), 1), leader=FOLLOWER)])
    winner, retry, loser, page = await asyncio.gather(*tasks)
    assert (retry.error_code, retry.base_offset) == (winner.error_code, winner.base_offset)
    if keeps_leading:
        assert (winner.base_offset, conflicts_of(loser)) == (0, {0: Conflict(expected=-1, actual=0)})
        assert ([record.offset for record in page.records], page.pending_offset) == ([0], -1)
    else:
        assert winner.error_code == loser.error_code == page.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert loser.record_errors == []


@pytest.mark.parametrize("latest_only", [True, False])
@pytest.mark.parametrize("committed", [True, False])
async def test_a_read_waits_only_for_a_transaction_with_its_key(make_topic, committed, latest_only):
    topic = make_topic()
    topic.append(event(b"other"), transaction=8)
    topic.append(event(b"a"), transaction=7)
    assert (await topic.page(b"a", max_wait_ms=1, latest_only=latest_only)).pending_offset == 1
    assert not topic.partition.idle_watchers
    reading = asyncio.create_task(topic.page(b"a", max_wait_ms=30_000, latest_only=latest_only))
    assert await is_waiting(reading)
    topic.end_transaction(7, committed=committed)
    assert not await is_waiting(reading)
    assert (len(reading.result().records), reading.result().pending_offset) == (committed, -1)


async def test_a_new_leader_does_not_answer_before_its_high_watermark_has_caught_up(make_topic, one_led):
    topic = make_topic(isr=(1, FOLLOWER))
    topic.append(event(b"a"))
    topic.bench.publish(accounts=[one_led(1, (1, FOLLOWER), 1)])
    assert (await topic.page(b"a")).error_code == ErrorCode.OFFSET_NOT_AVAILABLE
    topic.replicate()
    assert await topic.history(b"a") == [(0, b"v")]


async def test_records_that_are_deleted_between_pages_are_not_skipped(make_topic):
    topic = make_topic()
    topic.append(*[event(b"a")] * 3)
    first = await topic.page(b"a", max_bytes=1)
    assert (first.next_offset, first.expires, first.compacts) == (1, True, False)
    topic.partition.delete_records_before(2)
    second = await topic.page(b"a", first.next_offset)
    assert (second.error_code, second.log_start_offset) == (ErrorCode.OFFSET_OUT_OF_RANGE, 2)


async def test_partitions_share_the_limits_of_a_response_and_finish_the_batch_that_was_read(make_topic, monkeypatch):
    monkeypatch.setattr(keyed_log, "READ_BYTES_MAX", 1000)
    topic = make_topic(partitions=3)
    for partition in (0, 1, 2) * 2:
        raw = batch(event(b"other", value=bytes(2000)), *[event(b"a")] * 4, codec=Codec.LZ4)
        await topic.produce(raw, partition=partition)
    cursors = dict.fromkeys(range(3), -1)
    counts = []
    while cursors:
        pages = await topic.pages(b"a", cursors)
        counts.append(sum(len(page.records) for page in pages))
        cursors = {page.partition_index: page.next_offset for page in pages if page.next_offset >= 0}
    assert counts == [4] * 6


async def test_retries_get_past_more_aborted_records_than_one_request_may_read(make_topic):
    topic = make_topic()
    topic.append(*[event(b"a")] * 5000, transaction=7)
    topic.end_transaction(7, committed=False)
    codes = [(await topic.produce(batch(event(b"a", -1)))).error_code for _ in range(3)]
    assert codes == [ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NONE]


async def test_a_thousand_conditions_on_one_compressed_batch_need_no_retry(make_topic):
    topic = make_topic()
    topic.append(*(event(b"%d" % number, value=bytes(500)) for number in range(1000)), codec=Codec.ZSTD)
    result = await topic.produce(batch(*(event(b"%d" % number, number) for number in range(1000))))
    assert result.base_offset == 1000


async def test_no_batch_is_written_behind_a_first_one_that_conflicts(make_topic):
    topic = make_topic()
    assert conflicts_of(await topic.produce(batch(event(b"a", 5), producer=7)))
    behind = await topic.produce(batch(event(b"b"), producer=7, sequence=1))
    assert behind.error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert (await topic.produce(batch(event(b"b"), producer=7))).base_offset == 0


async def test_every_record_that_is_accepted_can_be_read_by_its_key(make_topic):
    topic = make_topic()
    header = read_header(batch(event(b"a")))
    accepted = 0
    for size in range(1, 5):
        for headers in product(b"\x00\x01\x02\x04\x80", repeat=size):
            content = b"\0\0\0\x02a\x02v" + bytes(headers)
            result = await topic.produce(rewrite_batch(header, bytes([2 * len(content)]) + content, Codec.NONE))
            assert result.error_code in (ErrorCode.NONE, ErrorCode.INVALID_RECORD)
            accepted += result.error_code == ErrorCode.NONE
    assert len(await topic.history(b"a")) == accepted > 5


@pytest.mark.parametrize("work", ["bytes", "absent keys"])
async def test_the_batches_of_a_request_share_a_limit_and_retries_finish_them(make_topic, monkeypatch, work):
    monkeypatch.setattr(append_rules, "REQUEST_READ_BYTES_MAX", 15_000)
    monkeypatch.setattr(append_rules, "REQUEST_READS_MAX", 15)
    topic = make_topic()
    if work == "bytes":
        topic.append(*(event(b"%d" % number, value=bytes(2000)) for number in range(5)), codec=Codec.GZIP)
        batches = [batch(event(b"%d" % number, number)) for number in range(5)]
    else:
        batches = [batch(*(event(bytes([number, key]), -1) for key in range(10))) for number in range(5)]
    batches.append(batch(event(b"unconditional")))
    accepted = []
    while batches:
        parts = [PartitionProduceData(index=0, records=memoryview(bytearray(raw))) for raw in batches]
        codes = [result.error_code for result in await topic.request(parts)]
        accepted.append(codes.count(ErrorCode.NONE))
        batches = [raw for raw, code in zip(batches, codes, strict=True) if code == ErrorCode.NOT_ENOUGH_REPLICAS]
    assert accepted == [3, 2, 1]


async def test_a_resumed_search_keeps_its_limit_when_all_its_keys_have_changed(make_topic, monkeypatch):
    monkeypatch.setattr(keyed_log, "READ_BYTES_MAX", 30_000)
    topic = make_topic()
    keys = [b"%d" % number for number in range(100)]
    topic.append(event(b"large", value=bytes(30_000)), event(b"last"))
    raw = batch(*(event(key, -1) for key in keys), event(b"large", 0), event(b"last", 1))
    assert (await topic.produce(raw)).error_code == ErrorCode.NOT_ENOUGH_REPLICAS
    topic.append(*(event(key, value=bytes(100)) for key in keys), codec=Codec.GZIP)
    calls = count_decompressions(monkeypatch)
    await topic.produce(raw)
    assert len(calls) <= 4
    results = [await topic.produce(raw) for _ in range(2)]
    assert len(conflicts_of(results[-1])) == len(keys)


async def test_a_batch_is_refused_if_the_index_would_not_decompress_it(make_topic, monkeypatch):
    monkeypatch.setattr(append_rules, "DECOMPRESSED_BYTES_MAX", 1000)
    raw = batch(event(b"a", value=bytes(2000)), codec=Codec.ZSTD)
    assert (await make_topic().produce(raw)).error_code == ErrorCode.INVALID_RECORD
    assert (await make_topic(key_index=False, cleanup_policy=("compact",)).produce(raw)).error_code == ErrorCode.NONE


def erase(topic: Topic, key: bytes, *, follower_features: tuple[object, ...] = broker_features()) -> asyncio.Task:
    brokers = {1: SimpleNamespace(features=broker_features()), FOLLOWER: SimpleNamespace(features=follower_features)}
    image = SimpleNamespace(brokers=brokers, partition=topic.bench.partitions.image.partition)
    handler = EraseKeyHandler(partitions=SimpleNamespace(image=image, get=topic.bench.partitions.get))
    return asyncio.create_task(handler.handle(CONTEXT, EraseKeyRequest(topic="accounts", key=key, partitions=[0])))


async def test_an_erasure_hides_records_when_it_is_committed_and_refuses_stale_writers_at_once(make_topic) -> None:
    topic = make_topic(isr=(1, FOLLOWER))
    topic.append(event(b"a"))
    topic.replicate()
    erasing = erase(topic, b"a")
    assert await is_waiting(erasing)
    assert await topic.history(b"a") == [(0, b"v")]
    with pytest.raises(KafkaError, match="expected 0, actual 1"):
        topic.append(event(b"a", 0))
    topic.replicate()
    assert [(result.error_code, result.offset) for result in (await erasing).partitions] == [(0, 1)]
    assert await topic.history(b"a") == [(1, None)]


async def test_an_erasure_is_refused_if_a_replica_would_ignore_it(make_topic) -> None:
    topic = make_topic(isr=(1, FOLLOWER))
    [result] = (await erase(topic, b"a", follower_features=(KEY_INDEX,))).partitions
    assert result.error_code == ErrorCode.UNSUPPORTED_VERSION
    assert topic.partition.log.log_end_offset == 0
