"""Clients that work as fast as their throttle times allow reach their quota within 10 %, on a simulated clock."""

from collections.abc import Callable
from contextlib import suppress
from heapq import heapreplace

import pytest

from ottla.security.quotas import rates
from ottla.security.quotas.entities import QuotaEntity, Quotas
from ottla.security.quotas.keys import (
    CONSUMER_BYTE_RATE,
    CONTROLLER_MUTATION_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from ottla.security.quotas.mutations import MutationBuckets, Mutator
from ottla.security.quotas.rates import THROTTLE_MS_MAX, Rates
from ottla.security.quotas.usage import ClientUsage
from ottla.wire.errors import ErrorCode, KafkaError

SECONDS = 300
MEGABYTE = 1_000_000
CLIENTS = pytest.mark.parametrize("connections", [1, 4])


def quotas_of(key: str, value: float) -> Quotas:
    return {QuotaEntity.of({"user": None}): {key: value}}


def usage_with(key: str, value: float) -> ClientUsage:
    usage = ClientUsage(samples=11, sample_ms=1000)
    usage.set_quotas(quotas_of(key, value))
    return usage


def achieved(request: Callable[[float], tuple[float, float]], connections: int = 1, round_trip_ms: float = 2) -> float:
    """Return the mean rate. ``request`` gets the time, and returns the work that was done and the throttle time."""
    due, total = [0.0] * connections, 0.0
    while (now_ms := due[0]) < SECONDS * 1000:
        done, throttle_ms = request(now_ms)
        total += done
        heapreplace(due, now_ms + round_trip_ms + throttle_ms)
    return total / SECONDS


@CLIENTS
@pytest.mark.parametrize("size", [50_000, 300_000, MEGABYTE, 3 * MEGABYTE])
def test_producers(size: int, connections: int) -> None:
    usage = usage_with(PRODUCER_BYTE_RATE, MEGABYTE)
    rate = achieved(lambda now_ms: (size, usage.record_produce("alice", "app", size, now_ms)), connections)
    assert rate == pytest.approx(MEGABYTE, rel=0.1)


@CLIENTS
@pytest.mark.parametrize("size", [50_000, 300_000, MEGABYTE, 3 * MEGABYTE])
def test_consumers(size: int, connections: int) -> None:
    usage = usage_with(CONSUMER_BYTE_RATE, MEGABYTE)
    assert usage.fetch_bytes_max("alice", "app") == MEGABYTE

    def fetch(now_ms: float) -> tuple[float, float]:
        may_send, throttle_ms = usage.record_fetch("alice", "app", size, now_ms)
        return size * may_send, throttle_ms

    assert achieved(fetch, connections) == pytest.approx(MEGABYTE, rel=0.1)


@CLIENTS
def test_request_time(connections: int) -> None:
    usage = usage_with(REQUEST_PERCENTAGE, 10)
    busy_ms = achieved(lambda now_ms: (5, usage.record_request_time("alice", "app", 5, now_ms)), connections, 5)
    assert busy_ms == pytest.approx(100, rel=0.1)


@pytest.mark.parametrize("per_second", [1, 20])
def test_connections(per_second: int) -> None:
    usage = ClientUsage(samples=11, sample_ms=1000)
    usage.connection_rates = {None: per_second}

    def connect(now_ms: float) -> tuple[float, float]:
        delay_ms = usage.record_connection("127.0.0.1", now_ms)
        return delay_ms == 0, delay_ms

    assert achieved(connect) == pytest.approx(per_second, rel=0.1)


@pytest.mark.parametrize("strict", [True, False])
def test_controller_mutations(strict: bool) -> None:
    buckets, quotas = MutationBuckets(11), quotas_of(CONTROLLER_MUTATION_RATE, 5)

    def create(now_ms: float) -> tuple[float, float]:
        mutator = Mutator(user="alice", client_id="app", strict=strict)
        with suppress(KafkaError):
            buckets.charge(quotas, mutator, int(now_ms), 12)
            return 12, mutator.throttle_ms
        return 0, mutator.throttle_ms

    assert achieved(create) == pytest.approx(5, rel=0.1)


def test_a_bucket_in_debt_refuses_until_it_is_repaid() -> None:
    buckets, quotas = MutationBuckets(11), quotas_of(CONTROLLER_MUTATION_RATE, 1)
    alice = Mutator(user="alice", client_id="app", strict=True)
    buckets.charge(quotas, alice, 0, 20)
    assert alice.throttle_ms == 0
    with pytest.raises(KafkaError) as refused:
        buckets.charge(quotas, alice, 1000, 1)
    assert (refused.value.code, alice.throttle_ms) == (ErrorCode.THROTTLING_QUOTA_EXCEEDED, 8000)
    buckets.charge(quotas, Mutator(user="bob", client_id="app", strict=True), 1000, 1)
    buckets.charge(quotas, alice, 9000, 1)


def test_the_throttle_time_is_the_excess_divided_by_the_quota() -> None:
    usage = usage_with(PRODUCER_BYTE_RATE, 1000)
    assert usage.record_produce("alice", "app", 10_000, 0) == 0
    assert usage.record_produce("alice", "other", 5000, 250) == 4750, "the user's client ids share the quota"
    assert usage.record_produce("bob", "app", 5000, 250) == 0, "a default is not a total"
    assert usage.record_produce("alice", "app", 1, 11_250) == 0, "the window has passed"
    assert usage.record_produce("alice", "app", 10**13, 11_250) == THROTTLE_MS_MAX


def test_a_higher_quota_repays_a_debt_sooner() -> None:
    usage = usage_with(PRODUCER_BYTE_RATE, 1000)
    usage.record_produce("alice", "app", 100_000, 0)
    assert usage.record_produce("alice", "app", 0, 20_000) == 69_000
    usage.set_quotas(quotas_of(PRODUCER_BYTE_RATE, 10_000))
    assert usage.record_produce("alice", "app", 0, 20_000) == 0


def test_request_time_throttles_for_one_sample_at_most() -> None:
    assert usage_with(REQUEST_PERCENTAGE, 0.01).record_request_time("alice", "app", 500, 0) == 1000


def test_a_batch_above_a_whole_window_is_delivered_once_in_a_while() -> None:
    usage = usage_with(CONSUMER_BYTE_RATE, 1000)
    assert usage.record_fetch("alice", "app", 50_000, 0) == (True, 40_000)
    assert usage.record_fetch("alice", "app", 50_000, 1000) == (False, 40_000)


def test_rates_are_forgotten_when_idle_and_limited_in_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rates, "RATES_MAX", 5)
    known = Rates(samples=11, sample_ms=1000)
    for client in range(8):
        known.of(client, 0).record(1, 0)
    assert len(known) == 5
    known.of(7, 5000).record(1, 5000)
    assert not known.of(7, 11_000).is_idle(11_000)
    assert len(known) == 1


@pytest.mark.parametrize(
    ("names", "applies"),
    [
        ({"user": None}, False),
        ({"client-id": None}, False),
        ({"user": None, "client-id": None}, False),
        ({"user": "services"}, True),
        ({"user": "services", "client-id": None}, True),
        ({"client-id": "app"}, True),
    ],
)
def test_only_a_quota_with_a_name_applies_to_the_service_user(names: dict[str, str | None], applies: bool) -> None:
    quotas = {QuotaEntity.of(names): {PRODUCER_BYTE_RATE: 1.0, CONSUMER_BYTE_RATE: 1.0, CONTROLLER_MUTATION_RATE: 1.0}}

    def limits(service_user: str) -> set[bool]:
        usage = ClientUsage(samples=11, sample_ms=1000, service_user=service_user)
        usage.set_quotas(quotas)
        mutator = Mutator(user="services", client_id="app", strict=False)
        MutationBuckets(11, service_user).charge(quotas, mutator, 0, 100)
        is_fetch_limited = usage.fetch_bytes_max("services", "app") is not None
        return {usage.record_produce("services", "app", MEGABYTE, 0) > 0, is_fetch_limited, mutator.throttle_ms > 0}

    assert limits("services") == {applies}
    assert limits("another") == {True}
