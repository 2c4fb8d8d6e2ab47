"""One user of a service neither waits for another nor takes its clients away."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock

from ottla.services.security.callers import Caller
from ottla.services.security.user_clients import SESSIONS_MAX, UserClients


async def make(caller: Caller) -> Any:
    """The login of the user `slow` never ends."""
    if caller.name == "slow":
        await asyncio.Event().wait()
    return AsyncMock()


def with_token(user: str, number: int = 0) -> Caller:
    return Caller(user, f"{user}{number}", None, principal=user)


async def test_a_user_with_many_tokens_loses_only_its_own_sessions() -> None:
    users = UserClients(make)
    bob = await users.of(with_token("bob"))
    ann = [await users.of(with_token("ann", number)) for number in range(SESSIONS_MAX + 1)]
    assert await users.of(with_token("bob")) is bob
    assert await users.of(with_token("ann", 2)) is ann[2]
    assert await users.of(with_token("ann", 1)) is not ann[1]
    await users.stop()
    assert {clients.stop.await_count for clients in (bob, *ann)} == {1}


async def test_a_slow_login_delays_no_other() -> None:
    users = UserClients(make)
    slow = asyncio.create_task(users.of(with_token("slow")))
    await asyncio.sleep(0)
    await asyncio.wait_for(users.of(with_token("bob")), 60)
    assert slow.cancel()
