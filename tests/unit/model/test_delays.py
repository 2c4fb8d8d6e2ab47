"""The levels of a delay topic, and the names and headers of delayed records."""

from collections import defaultdict
from heapq import heapify, heappop, heappush
from math import inf, nan
from random import Random

import pytest

from harness import seeds
from ottla.model import delays
from ottla.model.delays import Delay, Retry
from ottla.model.internal_topics import is_selected_by
from ottla.model.topic_names import topic_name_problem


def test_no_record_is_early_or_held_up_by_a_longer_delay() -> None:
    """Play first-in first-out levels: a record cannot leave before the one in front of it."""
    rng = Random(seeds.seed())
    sent = [rng.randrange(10 ** rng.randrange(1, 9)) for _ in range(600)]
    events = [(at, at + rng.randrange(1, 10 ** rng.randrange(1, 10)), 0) for at in sent]
    heapify(events)
    free_at: dict[int, int] = defaultdict(int)
    while events:
        now, due, copies = heappop(events)
        if now >= due:
            assert now - due <= 250
            assert copies <= 27 + 1_000_000_000 // delays.LEVEL_WAITS_MS[-1]
            continue
        level = delays.level_for(due - now)
        free_at[level] = max(free_at[level], delays.leaves_at(level, now, due))
        heappush(events, (free_at[level], due, copies + 1))


@pytest.mark.parametrize(("given", "checked"), [(0, 0), (0.2, 1), (1500.0, 1500), (10**11, 10**11)])
def test_a_delay_is_rounded_up(given: float, checked: int) -> None:
    assert delays.checked_delay(given) == checked


@pytest.mark.parametrize("given", [-1, nan, inf, 1_800_000_000_000, 10**400, "5", True, None])
def test_other_delays_are_refused(given: object) -> None:
    with pytest.raises((TypeError, ValueError), match="delay_ms"):
        delays.checked_delay(given)


def test_own_headers_with_the_same_names_are_kept() -> None:
    own = (("ottla.delay", b'{"delay_ms": 1}'), ("ottla.retry", None))
    delay = Delay(delay_ms=5, partition=0)
    retry = Retry(topic="jobs", partition=1, offset=2, timestamp=3, attempts=4)
    assert delays.unwrap_delay(delays.wrap_delay(own, delay)) == (delay, own)
    assert delays.unwrap_retry((*delays.wrap_retry(own, retry), ("later", b""))) == (retry, (*own, ("later", b"")))


@pytest.mark.parametrize("value", [None, b"", b"5", b'{"delay_ms": "soon"}', b'{"error": "\xff"}'])
def test_a_record_with_a_damaged_header_is_due_and_unchanged(value: bytes | None) -> None:
    assert delays.unwrap_delay([("ottla.delay", value)]) == (Delay(), [("ottla.delay", value)])


def test_names_are_valid_distinct_and_lead_back_to_their_queue() -> None:
    queues = [
        "a",
        "a_b",
        "b",
        "a.c",
        "a_delayed",
        *("q" * length + end for length in range(147, 249, 17) for end in "xy"),
    ]
    queues += ["q" * 248 + end for end in "xy"]
    groups = ["a", "a_b", "a-b", "a/b", "ü ", "g" * 300 + "x", "g" * 300 + "y"]
    owners = [(delays.delay_topic(queue), queue) for queue in queues]
    for queue in queues:
        assert delays.target_of(delays.delay_topic(queue), queues) == queue
        assert delays.queue_of(queue) is None
        for group in groups:
            due = delays.retry_topic(group, queue)
            waiting = delays.delay_topic(due)
            assert [delays.is_retry_topic(due), delays.is_delay_topic(due)] == [True, False]
            assert [delays.is_retry_topic(waiting), delays.is_delay_topic(waiting)] == [False, True]
            assert delays.target_of(waiting, ()) == due
            for name in (due, waiting):
                assert [other for other in groups if delays.has_retries_of(name, other)] == [group]
            owners += [(due, queue), (waiting, queue)]
    assert len({name.replace(".", "_") for name, _ in owners}) == len(owners)
    for name, owner in owners:
        assert topic_name_problem(name) is None
        assert [queue for queue in queues if delays.belongs_to(name, queue)] == [owner]
        assert not is_selected_by(".*", name)
