"""A worker's decisions in simulated time: a job is given up only for its own failure, and never unseen."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from itertools import pairwise
from math import inf
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.simulated_queue import Outcome, SimulatedQueue
from ottla.client._share.jobs import Limits

HOUR = 3600.0


def queue_of(
    jobs: int,
    *,
    outages: Sequence[tuple[float, float]] = (),
    poison: Collection[int] = (),
    crashers: Collection[int] = (),
    first_failures: int = 0,
    seconds: float = 0.01,
    **options: Any,
) -> SimulatedQueue:
    def handle(number: int, delivery_count: int) -> tuple[float, Outcome]:
        if number in crashers:
            return seconds / 2, "crashes"
        is_down = any(begin <= queue.now < end for begin, end in outages)
        fails = is_down or number in poison or delivery_count <= first_failures
        return seconds, "fails" if fails else "succeeds"

    queue = SimulatedQueue(handle, **options)
    queue.submit(jobs)
    return queue


def assert_settled(queue: SimulatedQueue, given_up: Collection[int] = ()) -> None:
    assert queue.dropped == []
    assert sorted(queue.given_up) == sorted(given_up)
    assert sorted(queue.done) == [number for number in range(queue.submitted) if number not in given_up]


def explicit(attempts: int) -> Limits:
    return Limits(attempts=attempts, is_explicit=True)


# Outages


@pytest.mark.parametrize("concurrency", [1, 10])
@pytest.mark.parametrize("limits", [Limits(), explicit(2)], ids=["default", "explicit"])
def test_an_outage_slows_the_worker_down_and_costs_no_job(limits: Limits, concurrency: int) -> None:
    queue = queue_of(300, outages=[(0, 45)], limits=limits, concurrency=concurrency)
    queue.run(45)
    assert sum(map(len, queue.calls.values())) < 130
    assert not queue.stores
    queue.run(45 + 5 + 1 + 300 * 0.01 / concurrency)
    assert_settled(queue)


def test_an_outage_spends_no_attempt() -> None:
    queue = queue_of(50, outages=[(0, 20)], poison={0}, limits=explicit(3))
    queue.run(HOUR)
    assert len([moment for moment in queue.calls[0] if moment >= 20]) >= 3
    assert_settled(queue, [0])


@pytest.mark.parametrize("jobs", [1, 2])
def test_a_lone_job_survives_a_long_outage(jobs: int) -> None:
    queue = queue_of(jobs, outages=[(0, HOUR)])
    queue.run(HOUR + 31)
    assert_settled(queue)
    assert len(queue.calls[0]) < 200


class DriverError(Exception):
    """As a database's library raises it."""


def caused_by(error: Exception, cause: Exception) -> Exception:
    error.__cause__ = cause
    return error


OWN_AND_OUTAGE = {
    "another class": (KeyError("id"), RuntimeError("down")),
    "another message": (RuntimeError("busy"), RuntimeError("down")),
    "the same OSError": (ConnectionError("down"),) * 2,
    "the same error of a library": (DriverError("down"),) * 2,
    "the same cause": (caused_by(RuntimeError("failed"), TimeoutError()),) * 2,
    "the same group": (ExceptionGroup("failed", [TimeoutError()]),) * 2,
}


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("own_failures", [1, 4])
@pytest.mark.parametrize("errors", OWN_AND_OUTAGE)
def test_an_outage_in_a_quiet_queue_does_not_finish_off_a_flaky_job(
    errors: str, own_failures: int, restarts: bool
) -> None:
    own, outage = OWN_AND_OUTAGE[errors]

    def handle(number: int, delivery_count: int) -> tuple[float, Outcome]:
        if number > 0 or queue.now > 600:
            return 0.01, "succeeds"
        if delivery_count > own_failures:
            return 0.01, outage
        queue.submit(at=queue.now + 0.1)
        if restarts and delivery_count == own_failures:
            queue.at(queue.now + 0.5, queue.restart)
        return 0.01, own

    queue = SimulatedQueue(handle)
    queue.submit(20)
    queue.run(HOUR)
    assert_settled(queue)


def test_an_outage_leaves_a_flaky_job_its_other_attempts() -> None:
    def handle(number: int, delivery_count: int) -> tuple[float, Outcome]:
        later_tries = sum(moment > 200 for moment in queue.calls[0])
        fails = number == 0 and later_tries <= 2
        return 0.01, ConnectionError("down") if fails else "succeeds"

    queue = SimulatedQueue(handle)
    queue.submit(20)
    for second in range(200, 300):
        queue.submit(at=second)
    queue.run(HOUR)
    assert_settled(queue)


@pytest.mark.parametrize("poison", [1, 4])
@pytest.mark.parametrize("interval", [0.003, 0.5, 100])
def test_poison_that_looks_like_an_outage_is_given_up_while_other_jobs_succeed(interval: float, poison: int) -> None:
    queue = SimulatedQueue(lambda number, _: (0.001, ConnectionError() if number < poison else "succeeds"))
    queue.submit(poison + 30)
    while len(queue.given_up) < poison and queue.now < max(40, 30 * interval):
        moment = queue.now + interval
        queue.submit(at=moment)
        queue.run(moment + 0.002)
    queue.run(queue.now + 10)
    assert_settled(queue, range(poison))
    assert interval > 1 or {len(queue.calls[number]) for number in range(poison)} <= {6, 7}


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_poison_job_with_two_errors_is_given_up(is_busy: bool) -> None:
    def handle(number: int, delivery_count: int) -> tuple[float, Outcome]:
        is_other = delivery_count > 1 if is_busy else delivery_count % 2 == 0
        return 0.01, "succeeds" if number > 0 else "fails otherwise" if is_other else "fails"

    queue = SimulatedQueue(handle)
    queue.submit(20)
    for second in range(60 if is_busy else 0):
        queue.submit(at=second)
    queue.run(HOUR)
    assert_settled(queue, [0])


def test_one_lucky_job_in_an_outage_condemns_no_other() -> None:
    def handle(number: int, _delivery_count: int) -> tuple[float, Outcome]:
        return 0.01, "succeeds" if number == 19 or queue.now > 200 else "fails"

    queue = SimulatedQueue(handle)
    queue.submit(20)
    queue.run(HOUR)
    assert_settled(queue)


@pytest.mark.parametrize("recovered", [1, 12, 19])
def test_a_second_outage_during_the_recovery_costs_no_job(recovered: int) -> None:
    def handle(_number: int, _delivery_count: int) -> tuple[float, Outcome]:
        is_up = queue.now > 200 or (queue.now > 30 and len(queue.done) < recovered)
        return 0.01, "succeeds" if is_up else "fails"

    queue = SimulatedQueue(handle, concurrency=1)
    queue.submit(20)
    queue.run(HOUR)
    assert_settled(queue)


def test_a_dependency_that_fails_half_of_its_calls_costs_no_job_of_a_busy_queue() -> None:
    dice = Random(0)
    queue = SimulatedQueue(lambda *_: (0.01, "fails" if queue.now < 40 and dice.random() < 0.5 else "succeeds"))
    for tenth in range(400):
        queue.submit(at=tenth / 10)
    queue.run(HOUR)
    assert_settled(queue)


@pytest.mark.parametrize(("outage_seconds", "is_given_up"), [(60, False), (inf, True)])
def test_a_failure_of_every_third_job_is_an_outage_for_some_minutes(outage_seconds: float, is_given_up: bool) -> None:
    def handle(number: int, _delivery_count: int) -> tuple[float, Outcome]:
        return 0.01, "fails" if number % 3 == 0 and number >= 15 and queue.now < outage_seconds else "succeeds"

    queue = SimulatedQueue(handle)
    queue.submit(30)
    for second in range(1, 600, 2):
        queue.submit(at=second)
    queue.run(600)
    assert (18 in queue.given_up) is is_given_up
    assert is_given_up or not queue.given_up


@pytest.mark.parametrize("limit", [2, 5])
@pytest.mark.parametrize("how", ["restart", "kill"])
def test_restarts_during_an_outage_lose_nothing(how: str, limit: int) -> None:
    queue = queue_of(30, outages=[(0, 100)], limits=Limits(attempts=limit, deliveries=limit))
    for restart in range(1, 25):
        queue.at(restart * 3.7, getattr(queue, how))
    queue.run(HOUR)
    assert_settled(queue)


def test_a_stop_during_an_outage_leaves_the_jobs_in_the_queue_if_that_costs_no_delivery() -> None:
    queue = queue_of(30, outages=[(0, 100)])
    for restart in range(1, 25):
        queue.at(restart * 3.7, lambda: queue.restart(closing_is_free=True))
    queue.run(HOUR)
    assert_settled(queue)
    assert not queue.stores


@pytest.mark.parametrize(("can_store", "locks_max"), [(True, 220), (False, 250)])
def test_a_long_outage_locks_few_jobs(can_store: bool, locks_max: int) -> None:
    queue = queue_of(400, outages=[(0, 200)], can_store=can_store)
    queue.run(HOUR)
    assert queue.locks_max < locks_max
    assert_settled(queue)


def test_a_worker_with_a_fault_of_its_own_hands_its_jobs_over() -> None:
    queue = queue_of(5, outages=[(0, inf)])
    queue.run(330)
    assert sorted(queue.stores) == list(range(5))


@pytest.mark.parametrize("first_failures", [1, 2, 4])
def test_jobs_that_all_fail_their_first_tries_are_done(first_failures: int) -> None:
    queue = queue_of(60, first_failures=first_failures)
    queue.run(120)
    assert_settled(queue)
    assert {len(calls) for calls in queue.calls.values()} == {first_failures + 1}


@pytest.mark.parametrize(
    ("sees_all_partitions", "jobs", "is_stored"), [(False, 1, True), (False, 5, False), (True, 1, False)]
)
def test_an_idle_worker_hands_a_job_to_those_with_other_partitions(
    sees_all_partitions: bool, jobs: int, is_stored: bool
) -> None:
    queue = queue_of(jobs, outages=[(0, 600)], sees_all_partitions=sees_all_partitions)
    queue.run(60)
    assert bool(queue.stores) is is_stored
    queue.run(HOUR)
    assert_settled(queue)


# Rejections


@pytest.mark.parametrize("backlog", [20, 2000])
def test_rejections_after_an_outage_run_at_full_speed(backlog: int) -> None:
    queue = SimulatedQueue(lambda *_: (0.01, "fails" if queue.now < 60 else "rejects"))
    queue.submit(backlog)
    queue.run(70)
    assert_settled(queue, range(backlog))
    assert not queue.processes[0].schedule.is_probing


def test_rejections_behind_jobs_that_still_fail_use_up_no_probes() -> None:
    queue = SimulatedQueue(lambda number, _: (0.01, "fails" if number < 30 else "rejects"))
    queue.submit(1000)
    queue.run(40)
    assert sorted(queue.given_up) == list(range(30, 1000))


def test_rejections_during_an_outage_neither_end_it_nor_condemn_other_jobs() -> None:
    def handle(number: int, _delivery_count: int) -> tuple[float, Outcome]:
        return 0.01, "rejects" if number % 2 else "fails" if queue.now < 45 else "succeeds"

    queue = SimulatedQueue(handle)
    queue.submit(1000)
    queue.run(45)
    assert sum(len(calls) for number, calls in queue.calls.items() if number % 2 == 0) < 130
    queue.run(HOUR)
    assert_settled(queue, range(1, 1000, 2))


@pytest.mark.parametrize(("jobs", "fitting"), [(1, 0), (2, 0), (100, 0), (100, 30)])
def test_a_type_that_fits_no_job_is_the_workers_fault(jobs: int, fitting: int) -> None:
    def handle(number: int, _delivery_count: int) -> tuple[float, Outcome]:
        return 0.01, "succeeds" if number < fitting or queue.now > 700 else "does not fit"

    queue = SimulatedQueue(handle)
    queue.submit(jobs)
    queue.at(100, queue.restart)
    queue.run(HOUR)
    # The first one after a success is a single bad job, for all that the worker knows.
    assert_settled(queue, [fitting] if fitting else [])


@pytest.mark.parametrize("malformed", [{0}, {10}, {19}, {0, 1, 2, 3}, {5, 6}])
def test_a_malformed_job_among_good_ones_is_given_up_promptly(malformed: set[int]) -> None:
    queue = SimulatedQueue(lambda number, _: (0.01, "does not fit" if number in malformed else "succeeds"))
    queue.submit(20)
    queue.run(3)
    assert_settled(queue, malformed)


# Poison jobs


@pytest.mark.parametrize(("jobs", "poison"), [(2, {0}), (5, {1, 3}), (100, {7, 50, 95})])
def test_poison_among_healthy_jobs_is_given_up_after_five_attempts(jobs: int, poison: set[int]) -> None:
    queue = queue_of(jobs, poison=poison)
    queue.run(20)
    assert_settled(queue, poison)
    assert {len(queue.calls[number]) for number in poison} == {5}
    assert not queue.stores


def test_poison_that_arrives_last_is_given_up_after_the_next_healthy_job() -> None:
    queue = queue_of(20, poison={19})
    queue.run(250)
    assert not queue.given_up
    assert len(queue.calls[19]) < 15
    queue.submit(at=250)
    queue.run(275)
    assert_settled(queue, [19])


@pytest.mark.parametrize(("jobs", "attempts"), [(1, 3), (2, 3), (5, 1)])
def test_explicit_attempts_are_used_without_witnesses(jobs: int, attempts: int) -> None:
    queue = queue_of(jobs, poison=range(jobs), limits=explicit(attempts))
    queue.run(10)
    assert_settled(queue, range(jobs))
    assert {len(calls) for calls in queue.calls.values()} == {attempts}


def test_a_run_of_poison_does_not_block_the_healthy_jobs_behind_it() -> None:
    queue = queue_of(70, poison=range(50))
    queue.run(HOUR)
    assert_settled(queue, range(50))
    assert max(queue.done.values()) < 40
    assert max(queue.given_up.values()) < 80


def test_backoffs_double_up_to_the_maximum_and_survive_restarts() -> None:
    queue = queue_of(2, poison={0}, limits=explicit(16), concurrency=1)
    for moment in (2, 100, 5000):
        queue.at(moment, queue.restart)
    queue.run(5 * HOUR)
    assert_settled(queue, [0])
    waits = [later - earlier for earlier, later in pairwise(queue.calls[0])]
    assert len(waits) == 15
    for doublings, wait in enumerate(waits):
        assert min(2**doublings, 0.8 * HOUR) <= wait <= min(1.25 * 2**doublings, HOUR) + 1.1
    assert len({round(wait) for wait in waits[-3:]}) == 3
    assert queue.done[1] < 1


def test_a_failed_job_does_not_stay_locked_while_many_pass_it() -> None:
    queue = queue_of(500, poison={0}, seconds=0.001)
    queue.run(0.5)
    assert list(queue.stores) == [0]
    queue.run(20)
    assert_settled(queue, [0])


# Crashes


@pytest.mark.parametrize("workers", [1, 3])
@pytest.mark.parametrize("limit", [2, 3, 5, 10])
def test_a_crasher_is_given_up_by_the_worker_and_alone(limit: int, workers: int) -> None:
    queue = queue_of(30, crashers={0, 14}, workers=workers, limits=Limits(attempts=limit, deliveries=limit))
    queue.run(60)
    assert_settled(queue, [0, 14])
    assert len(queue.calls[0]) <= min(limit, 5)


def test_long_jobs_of_a_killed_worker_do_not_run_one_after_the_other() -> None:
    queue = queue_of(10, seconds=HOUR)
    queue.at(5, queue.kill)
    queue.run(HOUR + 120)
    assert_settled(queue)


# All at once


@pytest.mark.parametrize("seed", seeds.several(6))
def test_generated_histories(seed: int) -> None:
    check_history(seed)


@pytest.mark.soak
def test_many_generated_histories() -> None:
    for seed in range(500):
        check_history(seeds.seed() + seed)


def check_history(seed: int) -> None:
    dice = Random(seed)
    kinds = dice.choices(["healthy", "poison", "crasher"], [90, dice.choice([0, 5, 30]), dice.choice([0, 2])], k=80)
    moments = sorted(dice.uniform(0, 150) for _ in range(2 * dice.randint(0, 4)))
    outages = list(zip(moments[::2], moments[1::2], strict=True))
    longest = dice.choice([0.01, 0.5, 3.0])
    failure: Outcome = ConnectionError() if seed % 3 == 0 else "fails"

    def handle(number: int, _delivery_count: int) -> tuple[float, Outcome]:
        kind = kinds[number] if number < len(kinds) else "healthy"
        seconds = dice.uniform(0, longest)
        if kind == "crasher":
            return seconds, "crashes"
        is_down = any(begin <= queue.now < end for begin, end in outages)
        return seconds, failure if is_down or kind == "poison" else "succeeds"

    queue = SimulatedQueue(
        handle,
        seed=seed,
        workers=dice.randint(1, 3),
        concurrency=dice.choice([1, 4, 10]),
        sees_all_partitions=seed % 5 > 0,
    )
    while queue.submitted < len(kinds):
        queue.submit(dice.choice([1, 1, 5, 20]), at=dice.uniform(0, 120))
    for _ in range(dice.randint(0, 5)):
        restart = partial(queue.restart, closing_is_free=seed % 2 == 0)
        queue.at(dice.uniform(0, 150), dice.choice([queue.kill, restart]))
    queue.run(300)
    # Poison jobs at the end of the queue need later jobs as witnesses.
    while len(queue.done) + len(queue.given_up) < queue.submitted and queue.now < HOUR and not queue.dropped:
        queue.submit(5, at=queue.now)
        queue.run(queue.now + 60)
    assert_settled(queue, [number for number, kind in enumerate(kinds) if kind != "healthy"])
