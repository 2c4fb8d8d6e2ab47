"""Schema validation with a registry that is slow, hangs, fails or changes. A gateway makes the faults."""

import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from threading import Event

import pytest
from confluent_kafka import Producer

from harness.http_stub import Reply, Request, forwarding_to, http_stub
from harness.processes import wait_until
from harness.raw import ProtocolFailure
from harness.validated import VALUES, Writer, batch, number, reasons
from ottla.client import ConfigResource
from ottla.client.sync import Admin
from ottla.formats import RegistryClient
from ottla.runtime.children import module_command
from ottla.testing import KafkaBroker
from ottla.wire.errors import ErrorCode

RETRY = ErrorCode.NOT_ENOUGH_REPLICAS
WAIT = "ottla.schema.registry.max.wait.ms"
REFRESH = "ottla.schema.registry.refresh.ms"


class Setup:
    """A broker with the validated topic `orders` and the topic `plain`. It has cached ``known``, not ``cold``."""

    def __init__(self, registry_url: str, cleanup: ExitStack, config: dict[str, str]) -> None:
        self.registry = RegistryClient(registry_url)
        self.registry.ask("PUT", "/config", {"compatibility": "NONE"})
        self.known = self.registry.register("orders-value", '"int"')
        self.cold = self.registry.register("orders-value", '"long"')
        self.responds = Event()
        self.responds.set()
        self.failure: Reply | None = None
        self._is_greeted = False
        self._forward = forwarding_to(registry_url)
        self.gateway = cleanup.enter_context(http_stub(self._respond))
        cleanup.callback(self.responds.set)
        patient = {WAIT: "120000", REFRESH: "120000", "ottla.schema.registry.timeout.ms": "120000"}
        config = {"confluent.schema.registry.url": self.gateway.url, **patient, **config}
        self.broker = cleanup.enter_context(KafkaBroker(config=config))
        self.writer = cleanup.enter_context(Writer(self.broker.bootstrap_servers))
        self.reader = cleanup.enter_context(Writer(self.broker.bootstrap_servers))
        self.broker.create_topic("orders", config=VALUES)
        self.broker.create_topic("plain")
        until(lambda: self.code(number(self.known)) == 0)
        until(lambda: self._is_greeted)

    def code(self, *values: bytes, **options: int) -> int:
        return self.writer.write("orders", batch(*values, **options)).error_code

    def appended(self) -> list[bytes | None]:
        return self.reader.values("orders")[1:]

    def wait_for_requests(self, count: int) -> None:
        total = len(self.gateway.requests) + count
        until(lambda: len(self.gateway.requests) >= total)

    def _respond(self, request: Request) -> Reply:
        self.responds.wait()
        self._is_greeted |= request.target == "/schemas/types"
        return self.failure or self._forward(request)


Start = Callable[[dict[str, str]], Setup]


@pytest.fixture(scope="module")
def registry_url() -> Iterator[str]:
    with KafkaBroker() as broker:
        yield broker.schema_registry_url


@pytest.fixture
def start(registry_url: str) -> Iterator[Start]:
    with ExitStack() as cleanup:
        yield lambda config: Setup(registry_url, cleanup, config)


def until(holds: Callable[[], bool]) -> None:
    wait_until(holds, seconds=60, what="the condition")


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_a_lookup_keeps_the_order_of_its_partition_and_holds_up_no_other_append(start: Start, acks: int) -> None:
    setup = start({})
    setup.responds.clear()
    values = [number(setup.cold), number(setup.known, 1), b"after validation was switched off"]
    for value in values[:2]:
        setup.writer.submit({"orders": batch(value), "plain": batch(value)}, acks=acks)
    until(lambda: setup.reader.values("plain") == values[:2])
    with Admin(setup.broker.bootstrap_servers) as admin:
        admin.alter_configs({ConfigResource("topic", "orders"): dict.fromkeys(VALUES)})
    setup.writer.submit({"orders": batch(values[2]), "plain": batch(values[2])}, acks=acks)
    until(lambda: setup.reader.values("plain") == values)
    assert setup.appended() == []
    setup.responds.set()
    for offset in range(3 if acks else 0):
        assert [result.base_offset for result in setup.writer.results()] == [offset + 1, offset]
    until(lambda: len(setup.appended()) == 3)
    assert setup.appended() == values


def test_a_registry_that_hangs_fails_only_unknown_ids(start: Start) -> None:
    setup = start({WAIT: "200"})
    setup.responds.clear()
    # If each of these waited, they would outlast the timeout of the test.
    for _ in range(1000):
        setup.writer.submit({"orders": batch(number(setup.cold)), "plain": batch(b"plain")})
        assert [result.error_code for result in setup.writer.results()] == [RETRY, 0]
    assert sum(f"/ids/{setup.cold}" in request.target for request in setup.gateway.requests) <= 2  # One probe.
    assert setup.code(number(setup.known)) == 0
    assert setup.code(b"no id") == ErrorCode.INVALID_RECORD
    setup.responds.set()
    until(lambda: setup.code(number(setup.cold)) == 0)


@pytest.mark.parametrize(
    "failure",
    [Reply(0), Reply(401), Reply(403), Reply(404, b"no route"), Reply(500), Reply(200, b"<html>"), Reply(200, [1])],
    ids=lambda reply: str(reply.status),
)
def test_a_failure_of_the_registry_rejects_no_record(start: Start, failure: Reply) -> None:
    setup = start({REFRESH: "100", "confluent.basic.auth.user.info": "a:b"})
    assert setup.gateway.requests[0].headers["Authorization"] == "Basic YTpi"
    setup.failure = failure
    setup.wait_for_requests(3)
    result = setup.writer.write("orders", batch(number(setup.cold)))
    assert result.error_code == RETRY
    assert ("credentials" in str(result.error_message)) == (failure.status in (401, 403))
    assert setup.code(number(setup.known)) == 0
    setup.failure = None
    assert setup.code(number(setup.cold)) == 0


def test_a_registry_that_is_always_too_slow_decides_the_retry(start: Start) -> None:
    setup = start({WAIT: "0"})
    until(lambda: setup.code(number(999)) == ErrorCode.INVALID_RECORD)
    until(lambda: setup.code(number(setup.cold)) == 0)


def test_a_lookup_that_began_before_a_batch_does_not_reject_it(start: Start) -> None:
    setup = start({})
    setup.responds.clear()
    forward = setup.gateway.default
    asked = Event()

    def deny_once(_: Request) -> Reply:
        setup.gateway.default = forward
        asked.set()
        setup.responds.wait()
        return Reply(404, {"error_code": 40403, "message": "not yet"})

    setup.gateway.default = deny_once
    setup.writer.submit({"orders": batch(number(setup.cold, 1))})
    assert asked.wait(60)
    setup.writer.submit({"orders": batch(number(setup.cold, 2)), "plain": batch(b"arrived")})
    until(lambda: setup.reader.values("plain") != [])
    setup.responds.set()
    assert [setup.writer.results()[0].error_code for _ in range(2)] == [ErrorCode.INVALID_RECORD, 0]


def test_the_second_batch_of_a_new_idempotent_producer_does_not_overtake_the_first(start: Start) -> None:
    setup = start({})
    producer_id, epoch = setup.writer.init_producer()
    values = [number(setup.cold), number(setup.known)]

    def send_both() -> list[int]:
        for sequence, value in enumerate(values):
            sent = batch(value, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
            setup.writer.submit({"orders": sent})
        return [setup.writer.results()[0].error_code for _ in values]

    setup.failure = Reply(503)
    assert send_both() == [RETRY, RETRY]
    skipping = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 1}
    until(lambda: setup.code(values[1], **skipping) == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
    setup.failure = None
    assert send_both() == [0, 0]
    assert setup.appended() == values


def test_a_transaction_of_librdkafka_outlasts_an_outage(start: Start) -> None:
    setup = start({})
    setup.failure = Reply(503)
    values = [number(setup.cold if index == 3 else setup.known, index) for index in range(40)]
    producer = Producer(setup.broker.client_config | {"transactional.id": "shop", "batch.num.messages": "1"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for value in values:
        producer.produce("orders", value)
    setup.wait_for_requests(3)
    setup.failure = None
    producer.commit_transaction(60)
    assert setup.appended() == values


def test_a_deleted_schema_is_rejected_except_in_the_retry_of_an_appended_batch(start: Start) -> None:
    setup = start({REFRESH: "100"})
    producer_id, epoch = setup.writer.init_producer()
    sent = batch(number(setup.cold), producer_id=producer_id, producer_epoch=epoch, base_sequence=0)
    assert setup.writer.write("orders", sent).base_offset == 1
    setup.registry.ask("DELETE", "/subjects/orders-value/versions/latest")
    until(lambda: setup.code(number(setup.cold)) == ErrorCode.INVALID_RECORD)
    assert setup.writer.write("orders", sent).base_offset == 1
    assert setup.code(number(setup.known)) == 0
    setup.registry.delete_subject("orders-value")
    until(lambda: setup.code(number(setup.known)) == ErrorCode.INVALID_RECORD)


def test_garbage_ids_cost_few_lookups_and_displace_no_schema(start: Start) -> None:
    setup = start({"confluent.schema.registry.max.cache.size": "1"})
    result = setup.writer.write("orders", batch(*map(number, range(1000, 6000))))
    assert list(reasons(result)) == list(range(8))
    assert len(setup.gateway.requests) < 15
    assert len(reasons(setup.writer.write("orders", batch(*[b"text"] * 5000)))) == 100
    setup.failure = Reply(503)
    assert setup.code(number(setup.known)) == 0
    setup.failure = None
    assert setup.code(number(setup.known), number(setup.cold)) == 0


def test_a_rejection_with_acks_0_closes_the_connection(start: Start) -> None:
    setup = start({})
    setup.writer.submit({"orders": batch(number(999))}, acks=0)
    with pytest.raises(ProtocolFailure, match="closed"):
        setup.writer.receive()


def test_waiting_batches_are_bounded(start: Start) -> None:
    setup = start({"ottla.max.queued.bytes": "65536", "ottla.schema.validation.max.queued.bytes": "65536"})
    setup.responds.clear()
    setup.writer.submit({"orders": batch(number(setup.cold) + bytes(70_000)), "plain": batch(b"first")})
    setup.writer.submit({"orders": batch(number(setup.cold))})
    until(lambda: setup.reader.values("plain") != [])
    assert "too many batches" in str(setup.reader.write("orders", batch(number(setup.cold))).error_message)
    setup.responds.set()
    assert [setup.writer.results()[0].base_offset for _ in range(2)] == [1, 2]


def test_a_decoder_ends_silently_when_its_broker_is_killed() -> None:
    broker_end, decoder_end = socket.socketpair()
    with broker_end, decoder_end:
        decoder_end.send(b"an unread reply")
        broker_end.close()
        command = module_command("ottla.broker.schemas.decoder_process", "5000", str(1 << 29))
        ended = subprocess.run(command, stdin=decoder_end.fileno(), capture_output=True, check=False)
    assert ended.stderr == b""
