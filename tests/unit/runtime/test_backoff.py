"""One table of failure counts, through everything that backs off. Each caller is made to fail again and again."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import NamedTuple
from unittest.mock import AsyncMock, Mock, patch

import pytest

from ottla.broker.coordinators.transaction.markers import MarkerSender
from ottla.broker.replicas.replica_fetchers import LeaderLoop
from ottla.broker.tiered.jobs import Job, Jobs
from ottla.broker.tiered.service import TieredStorage
from ottla.client import ErrorCode, TopicPartition
from ottla.client._cluster.retry import pause_seconds, request_backoff
from ottla.connect.api import RetriableError
from ottla.connect.connectors.elasticsearch.cluster import UnavailableError
from ottla.connect.connectors.elasticsearch.settings import MAX_RETRIES, RETRY_BACKOFF_MS
from ottla.connect.connectors.elasticsearch.task import BulkTask
from ottla.formats.registry.rest import RegistryClientError, RestService
from ottla.metadata.controller.crashes import CrashEvidence
from ottla.model.backoff import backoff_delay
from ottla.quorum import leader_crash
from ottla.runtime.backoff import Backoff
from ottla.services.launcher import ServicesProcess

EARLIER_FAILURES = [0, 1, 2, 3, 5, 8, 13, 21, 64, 65, 1023, 1024, 1099]
"""A float overflows after 1,023 doublings."""
COUNT = max(EARLIER_FAILURES) + 1


class Enough(BaseException):
    """Ends a loop that retries for ever."""


def sleeps_of(loop: Callable[[], Awaitable[object]], target: str = "asyncio.sleep") -> list[float]:
    """Return the first delays for which a loop calls ``target``, whose last argument is the seconds."""
    delays: list[float] = []
    thread, sleep = threading.current_thread(), asyncio.sleep

    async def record(*arguments: float) -> None:
        if threading.current_thread() is not thread:  # The broker of a fixture may be running in this process.
            await sleep(arguments[-1])
            return
        delays.append(arguments[-1])
        if len(delays) == COUNT:
            raise Enough

    async def run() -> None:
        with patch(target, record), suppress(Enough):
            await loop()

    asyncio.run(run())
    return delays


def services() -> list[float]:
    backoff = Backoff(rng=Random(1))
    return [backoff.next_seconds() for _ in range(COUNT)]


def client_requests() -> list[float]:
    backoff = request_backoff(Random(1), initial=0.02)
    return [backoff.next_seconds() for _ in range(COUNT)]


def producer_batches() -> list[float]:
    rng = Random(1)
    return [pause_seconds(rng, failures, initial=0.1, longest=7.0) for failures in range(COUNT)]


def registry_client() -> list[float]:
    delays: list[float] = []
    service = Mock(_config=Mock(retries_max=COUNT, retry_wait_seconds=1.0, retry_wait_seconds_max=20.0))
    service._attempt.side_effect = [*(RegistryClientError("down", 503) for _ in range(COUNT)), None]
    # Its jitter is from 0 to 1, which would hide any delay that is too short.
    with patch("ottla.formats.registry.rest.sleep", delays.append), patch("random.uniform", lambda _low, high: high):
        RestService.request(service, "GET", "/subjects")
    return delays


def services_process() -> list[float]:
    process = Mock(_connection=AsyncMock(), _serve=AsyncMock(return_value=1))
    with patch("ottla.services.launcher.log"):
        return sleeps_of(lambda: ServicesProcess._run(process))


def elasticsearch() -> list[float]:
    task = Mock(_config={MAX_RETRIES: COUNT, RETRY_BACKOFF_MS: 100}, _other_retries=0)
    delays = []
    for task.retries in range(COUNT):
        error = BulkTask._after_outage(task, UnavailableError("down"))
        assert isinstance(error, RetriableError)
        delays.append(error.backoff_ms / 1000)
    return delays


def transaction_markers() -> list[float]:
    partition = TopicPartition("orders", 0)
    write = AsyncMock(return_value={partition: ErrorCode.NOT_LEADER_OR_FOLLOWER})
    sender = Mock(_by_leader=lambda missing: {1: missing}, _write=write)
    with patch("ottla.broker.coordinators.transaction.markers.log"):
        return sleeps_of(lambda: MarkerSender.send(sender, Mock(), [partition], lambda: True))


def replica_fetcher() -> list[float]:
    loop = Mock(_config=Mock(fetch_backoff_ms=1000))
    return [LeaderLoop._pause_seconds(loop, failures + 1) for failures in range(COUNT)]


def tiered_leader() -> list[float]:
    async def fail(_partition: object) -> None:
        raise OSError("down")

    parts = Mock()
    parts.metadata.current = fail
    parts.config.return_value = Mock(backoff_ms=500, backoff_ms_max=30_000, backoff_jitter=0.2)
    jobs = Jobs(Mock(), [], parts, Random(1))
    with patch("ottla.broker.tiered.jobs.log"):
        return sleeps_of(lambda: jobs._repeat(Mock(Job, kind="upload")))


def tiered_pass() -> list[float]:
    async def fail() -> None:
        raise OSError("down")

    storage = Mock()
    storage._config.return_value = Mock(backoff_ms=500, interval_ms=30_000)
    with patch("ottla.broker.tiered.service.log"), patch("ottla.broker.tiered.service.PASS_PAUSE_SECONDS", 0):
        return sleeps_of(lambda: TieredStorage._repeat(storage, fail, Mock()), "ottla.broker.tiered.service.wait_for")


def crash_probes() -> list[float]:
    evidence = CrashEvidence(9000)
    first, *delays = (evidence.record_failure(0, refused=False, channels=None) / 1000 for _ in range(COUNT + 1))
    assert first == 0
    return delays


def refused_leader() -> list[float]:
    follower = Mock(leader_crash.Follower, leader_id=1)
    suspicion = leader_crash.LeaderSuspicion(epoch=3, until_ms=2000)
    raft = Mock(role=follower, suspicion=suspicion, epoch=3, is_voter=False)
    delays = []
    for _ in range(COUNT):
        follower.is_refused = False
        leader_crash.record_refusal(raft, 1, 0)
        delays.append(follower.fetch_deadline / 1000)
    return delays


class Caller(NamedTuple):
    delays: Callable[[], list[float]]
    initial_seconds: float
    max_seconds: float
    jitter: tuple[float, float] = (1, 1)


CALLERS = [
    Caller(services, 1, 30, (0.8, 1)),
    Caller(client_requests, 0.02, 1, (0.8, 1.2)),
    Caller(producer_batches, 0.1, 7, (0.8, 1.2)),
    Caller(registry_client, 1, 20),
    Caller(services_process, 1, 30),
    Caller(elasticsearch, 0.1, 60),
    Caller(transaction_markers, 0.05, 1),
    Caller(replica_fetcher, 0.02, 1),
    Caller(tiered_leader, 0.5, 30, (0.8, 1.2)),
    Caller(tiered_pass, 0.5, 30),
    Caller(crash_probes, 0.05, 5),
    Caller(refused_leader, 0.03, 2),
]


@pytest.mark.parametrize("caller", CALLERS, ids=lambda caller: caller.delays.__name__)
def test_delays_double_up_to_the_maximum(caller: Caller) -> None:
    delays = caller.delays()
    low, high = caller.jitter
    for failures in EARLIER_FAILURES:
        expected = (
            caller.max_seconds if failures > 20 else min(caller.initial_seconds * 2**failures, caller.max_seconds)
        )
        assert low * expected - 1e-9 <= delays[failures] <= high * expected + 1e-9, failures
    # The jitter uses its whole range.
    at_maximum = [delay / caller.max_seconds for delay in delays[21:]]
    assert (min(at_maximum), max(at_maximum)) == pytest.approx(caller.jitter, abs=0.01)


@pytest.mark.parametrize(
    ("failures", "initial", "longest", "delay"),
    [(10**30, 0.001, 1e6, 1e6), (10**30, 1, 2**63, 2**63), (3, 5, 100, 40), (0, 9, 2, 2), (50, 0, 9, 0), (-1, 4, 9, 4)],
)
def test_the_formula_keeps_its_limits_and_its_type(failures: int, initial: float, longest: float, delay: float) -> None:
    found = backoff_delay(failures, initial=initial, longest=longest)
    assert (found, type(found)) == (delay, type(delay))


def test_a_seed_decides_the_delays() -> None:
    assert services() == services()


def test_a_reset_starts_from_the_initial_delay() -> None:
    backoff = Backoff(1, 5)
    for _ in range(5):
        backoff.next_seconds()
    backoff.reset()
    assert 0.8 <= backoff.next_seconds() <= 1


async def test_stopping_ends_the_backoff() -> None:
    stopping = asyncio.Event()
    waiting = asyncio.create_task(Backoff(3600, 3600).wait(stopping))
    await asyncio.sleep(0)
    assert not waiting.done()
    stopping.set()
    await waiting
