"""No batch of an idempotent producer overtakes one that was refused with a retriable error, whatever the cause.

Covers: transactions/postponed, broker/handlers/produce.
"""

import errno
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.broker.coordinators.transaction.produce_verification import ProduceVerification
from ottla.broker.handlers.produce import ProduceHandler
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.config.log import LogConfig
from ottla.model import Uuid
from ottla.net.deferred import Deferred
from ottla.records.batch import read_header
from ottla.records.control import EndTransaction
from ottla.replication.durability import FlushPolicy
from ottla.storage.disk import Disk
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData

NOW = 1_700_000_000_000
PRODUCER = 7
TOPIC_ID = Uuid(b"orders".ljust(16, b"\0"))
WAIT = ErrorCode.NOT_ENOUGH_REPLICAS


class Coordinator:
    """Gives every partition of a transaction the same verdict."""

    def __init__(self):
        self.error = None

    def is_needed(self, asking):
        return True

    async def ask(self, transactional_id, producer, partitions, asking):
        return {} if self.error is None else dict.fromkeys(partitions, self.error)


class Broker:
    """The topic orders. Each method that is a cause of refusals returns the function that ends it."""

    def __init__(self, bench, one_led, make_batch, monkeypatch):
        self.bench = bench
        self.version = 9
        self.transactional_id = None
        self._one_led = one_led
        self._make_batch = make_batch
        self._monkeypatch = monkeypatch
        self._epoch = 0
        self._coordinator = Coordinator()
        self.lead()
        self._handler = ProduceHandler(
            partitions=bench.partitions,
            leader_hints=LeaderHints(image=lambda: bench.partitions.image),
            verification=ProduceVerification(partitions=bench.partitions, verification=self._coordinator),
        )

    @property
    def partition(self):
        return self.bench.partitions.get("orders", 0)

    def lead(self, **changes):
        self._epoch += 1
        self.bench.publish(orders=[replace(self._one_led(self._epoch, partition_epoch=self._epoch), **changes)])

    def batch(self, sequence):
        return self._make_batch(b"a", producer=(PRODUCER, 0, sequence), transactional=bool(self.transactional_id))

    async def send(self, sequence):
        data = [PartitionProduceData(records=self.batch(sequence))]
        topic = TopicProduceData(name="orders" if self.version < 13 else "", topic_id=TOPIC_ID, partition_data=data)
        request = ProduceRequest(transactional_id=self.transactional_id, acks=-1, timeout_ms=1000, topic_data=[topic])
        context = SimpleNamespace(
            header=SimpleNamespace(api_version=self.version),
            api_version=self.version,
            listener_name="PLAINTEXT",
            now_ms=NOW,
            charge=None,
        )
        answer = self._handler.handle(context, request)
        if hasattr(answer, "__await__"):
            answer = await answer
        if isinstance(answer, Deferred):
            answer = await answer.future()
        return ErrorCode(answer.responses[0].partition_responses[0].error_code)

    def unknown_topic(self):
        self.bench.publish(orders=None)
        return self.lead

    def unknown_topic_id(self):
        self.version = 13
        return self.unknown_topic()

    def other_leader(self):
        self.lead(replicas=(1, 2), leader=2)
        return self.lead

    def self_fenced(self):
        self.partition.set_self_fenced(True)
        return lambda: self.partition.set_self_fenced(False)

    def too_few_replicas(self):
        self.lead(replicas=(1, 2))
        self.partition.set_config(LogConfig(min_insync_replicas=2))
        return lambda: self.partition.set_config(LogConfig())

    def failed_write(self):
        def write(*_):
            raise OSError(errno.ENOSPC, "No space left on device")

        self._monkeypatch.setattr(Disk, "write", write)
        return self._monkeypatch.undo

    def no_coordinator(self):
        self.transactional_id = "tx"
        self._coordinator.error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return lambda: setattr(self._coordinator, "error", None)


@pytest.fixture
def start(make_bench, one_led, make_batch, monkeypatch):
    """A function that makes the broker, which needs a running event loop."""
    return lambda: Broker(make_bench(FlushPolicy.NEVER), one_led, make_batch, monkeypatch)


OF_A_LEADER = [Broker.self_fenced, Broker.too_few_replicas, Broker.failed_write, Broker.no_coordinator]
OF_ANOTHER_BROKER = [Broker.unknown_topic, Broker.unknown_topic_id, Broker.other_leader]


@pytest.mark.parametrize("cause", OF_A_LEADER + OF_ANOTHER_BROKER)
async def test_the_first_batch_of_a_producer_is_not_overtaken(start, cause):
    broker = start()
    end = cause(broker)
    for _ in range(3):
        assert [(await broker.send(sequence)).retriable for sequence in range(5)] == [True] * 5
    assert (await broker.send(0)).retriable
    end()
    assert [await broker.send(sequence) for sequence in range(1, 5)] == [WAIT] * 4
    assert [await broker.send(sequence) for sequence in range(5)] == [ErrorCode.NONE] * 5
    assert broker.partition.log.log_end_offset == 5


@pytest.mark.parametrize("cause", [*OF_A_LEADER, Broker.other_leader])
async def test_the_first_batch_after_an_abort_is_not_overtaken(start, cause):
    broker = start()
    broker.transactional_id = "tx"
    assert await broker.send(0) is ErrorCode.NONE
    broker.partition.log.producers.record_refusal(read_header(broker.batch(1)))
    broker.partition.append_marker(ProducerMarker(PRODUCER, 0, EndTransaction(False, 0), 0), NOW)
    end = cause(broker)
    assert (await broker.send(1)).retriable
    end()
    assert await broker.send(2) is WAIT
    assert [await broker.send(sequence) for sequence in (1, 2)] == [ErrorCode.NONE] * 2


@pytest.mark.parametrize("cause", OF_ANOTHER_BROKER)
async def test_a_producer_continues_whose_refused_batch_went_elsewhere(start, cause):
    broker = start()
    end = cause(broker)
    assert (await broker.send(0)).retriable
    end()
    later = range(40, 44)
    assert [await broker.send(sequence) for sequence in later] == [WAIT] * 4
    assert [await broker.send(sequence) for sequence in later] == [ErrorCode.NONE] * 4


async def test_a_refusal_without_a_retry_is_forgotten(start):
    broker = start()
    end = broker.too_few_replicas()
    assert await broker.send(0) is ErrorCode.NOT_ENOUGH_REPLICAS
    end()
    broker.bench.partitions.postponed.expire()
    assert await broker.send(1) is WAIT
    broker.bench.partitions.postponed.expire()
    assert await broker.send(1) is ErrorCode.NONE


async def test_a_new_leader_waits_for_the_batches_that_the_old_one_has_refused(start):
    broker = start()
    assert await broker.send(0) is ErrorCode.NONE
    broker.other_leader()()
    assert [await broker.send(sequence) for sequence in range(2, 7)] == [WAIT] * 5
    assert [await broker.send(sequence) for sequence in (1, 3)] == [ErrorCode.NONE, WAIT]
    assert [await broker.send(sequence) for sequence in range(7)] == [ErrorCode.NONE] * 7
    assert broker.partition.log.log_end_offset == 7
    assert await broker.send(9) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER


@pytest.mark.parametrize(("is_unclean", "waits"), [(False, 5), (True, 0)])
async def test_a_new_leader_reports_a_gap_that_no_retry_fills(start, is_unclean, waits):
    broker = start()
    assert await broker.send(0) is ErrorCode.NONE
    broker.other_leader()(recovering=is_unclean)
    answers = [await broker.send(2) for _ in range(waits + 2)]
    assert answers == [WAIT] * waits + [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER] * 2
