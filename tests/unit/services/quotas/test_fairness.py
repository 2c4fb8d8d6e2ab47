"""One user cannot take what a service has for all."""

import asyncio
import threading
from contextlib import ExitStack
from unittest.mock import AsyncMock

import pytest

from ottla.services.http_errors import HttpError
from ottla.services.quotas.fairness import CURRENT_USER, REQUESTS_MAX, FairSlots, RequestShares
from ottla.services.quotas.threads import USER_THREADS_MAX, UserThreads
from ottla.services.quotas.user_quota import READS, UserQuota
from ottla.sql.rest.protocol import StatementError
from ottla.sql.rest.transient import PUSH_QUERIES_MAX, TransientQueries, TransientQuery


async def test_a_request_waits_for_one_request_of_each_other_user() -> None:
    slots, served = FairSlots(), []

    async def serve(user: str) -> None:
        async with slots.slot(user):
            await asyncio.sleep(0)
            served.append(user)

    await asyncio.gather(*map(serve, "aaaabbc"))
    assert "".join(served) == "abcabaa"


async def test_a_user_leaves_a_slot_to_the_others() -> None:
    slots, inside = FairSlots(3, user_max=2), []

    async def hold(user: str) -> None:
        async with slots.slot(user):
            inside.append(user)
            await asyncio.Event().wait()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(hold(user)) for user in "aaab"]
        await asyncio.sleep(0)
        assert inside == ["a", "a", "b"]
        for task in tasks:
            task.cancel()


async def test_after_its_turn_a_holder_keeps_only_its_own_user_waiting() -> None:
    slots, served = FairSlots(turn_seconds=0), []

    async def serve(user: str) -> None:
        async with slots.slot(user):
            served.append(user)

    async with slots.slot("a"):
        own = asyncio.create_task(serve("a"))
        await asyncio.wait_for(serve("b"), 60)
        assert served == ["b"]
    await own
    assert served == ["b", "a"]


async def test_blocked_calls_occupy_only_the_threads_of_their_user() -> None:
    asyncio.get_running_loop().set_default_executor(UserThreads())
    shares, released = RequestShares(), threading.Event()
    with shares.request("ann"):
        blocked = [asyncio.create_task(asyncio.to_thread(released.wait)) for _ in range(40)]
    try:
        await asyncio.sleep(0)
        assert sum(thread.name.startswith("user_") for thread in threading.enumerate()) == USER_THREADS_MAX
        await asyncio.wait_for(asyncio.to_thread(int), 60)
        with shares.request("bob"):
            await asyncio.wait_for(asyncio.to_thread(int), 60)
    finally:
        released.set()
    await asyncio.gather(*blocked)


@pytest.mark.parametrize("is_granted", [False, True])
async def test_a_cancelled_waiter_keeps_no_slot(is_granted: bool) -> None:
    slots = FairSlots()

    async def take() -> None:
        async with slots.slot("b"):
            pass

    async with slots.slot("a"):
        waiter = asyncio.create_task(take())
        await asyncio.sleep(0)
        if not is_granted:
            waiter.cancel()
    waiter.cancel()
    await asyncio.wait([waiter])
    await asyncio.wait_for(take(), 60)


def test_a_user_gets_half_of_the_requests() -> None:
    shares = RequestShares()
    with ExitStack() as requests:
        for _ in range(REQUESTS_MAX // 2):
            requests.enter_context(shares.request("ann"))
        with pytest.raises(HttpError, match="kept for other users"):
            requests.enter_context(shares.request("ann"))
        with shares.request("bob"):
            assert CURRENT_USER.get() == "bob"
    with shares.request("ann"):
        assert CURRENT_USER.get() == "ann"


@pytest.mark.parametrize(("users", "counts"), [(["ann", "bob", "cy"], [50, 25, 13]), ([None], [PUSH_QUERIES_MAX])])
def test_a_user_gets_half_of_the_free_push_queries(users: list[str | None], counts: list[int]) -> None:
    queries = TransientQueries()
    for user, count in zip(users, counts, strict=True):
        quota = UserQuota(user, READS, AsyncMock())
        for number in range(count):
            queries.add(TransientQuery(f"{user}{number}", "PRINT t;", None, {}, "", quota))
        with pytest.raises(StatementError, match="close one first"):
            queries.add(TransientQuery("another", "PRINT t;", None, {}, "", quota))
