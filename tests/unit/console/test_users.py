"""One user of the console neither waits for another nor takes its clients away."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

from ottla.console.users import SESSIONS_MAX, UserBackends
from ottla.services.security.callers import Caller


class Users(UserBackends):
    """The login of the user `slow` never ends."""

    def __init__(self) -> None:
        super().__init__(Mock(), Mock(), Mock())

    async def _start(self, caller: Caller) -> Any:
        if caller.name == "slow":
            await asyncio.Event().wait()
        return Mock(stop=AsyncMock())

    async def with_token(self, user: str, number: int = 0) -> Any:
        return await self.of(Caller(user, f"{user}{number}", None, principal=user))


async def test_a_user_with_many_tokens_loses_only_its_own_sessions() -> None:
    users = Users()
    bob = await users.with_token("bob")
    ann = [await users.with_token("ann", number) for number in range(SESSIONS_MAX + 1)]
    assert await users.with_token("bob") is bob
    assert await users.with_token("ann", 2) is ann[2]
    assert await users.with_token("ann", 1) is not ann[1]
    await users.stop()
    assert {backends.stop.await_count for backends in (bob, *ann)} == {1}


async def test_a_slow_login_delays_no_other() -> None:
    users = Users()
    slow = asyncio.create_task(users.with_token("slow"))
    await asyncio.sleep(0)
    await asyncio.wait_for(users.with_token("bob"), 60)
    assert slow.cancel()
