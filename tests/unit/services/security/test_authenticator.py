"""Failed logins and renewed tokens, with a broker in this process."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
from starlette.requests import HTTPConnection

from harness.credentials import UNSECURED_TOKENS, unsigned_token
from harness.secured_nodes import ALICE, BOB, SASL, running
from ottla.runtime.http_client import basic_auth
from ottla.security.sasl import bearer
from ottla.services.http import HttpError
from ottla.services.security import failed_logins, logins
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.settings import SecuritySettings


@asynccontextmanager
async def serving(directory: Path) -> AsyncIterator[Authenticator]:
    settings = SecuritySettings(methods=("basic", "bearer"), trusted_proxies=("127.0.0.1/32",))
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "bob", "sasl.password": BOB}
    async with running(directory, SASL | UNSECURED_TOKENS | {"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER"}) as node:
        clients = {"bootstrap.servers": node.bootstrap, "security.protocol": "SASL_PLAINTEXT", **login}
        with closing(Authenticator(settings, clients)) as authenticator:
            yield authenticator


def request(authorization: str, **others: str) -> HTTPConnection:
    headers = {"authorization": authorization, **others}
    encoded = [(name.replace("_", "-").encode(), value.encode()) for name, value in headers.items()]
    return HTTPConnection({"type": "http", "path": "/", "headers": encoded, "client": ("127.0.0.1", 4711)})


async def test_concurrent_guesses_are_limited_and_lock_no_user_out(tmp_path: Path) -> None:
    async def status(user: str, password: str, **headers: str) -> int:
        try:
            await authenticator.authenticate(request(basic_auth(user, password), **headers))
        except HttpError as error:
            assert (error.status == 429) == error.headers.get("Retry-After", "").isdecimal()  # noqa: PT017
            return error.status
        return 200

    async with serving(tmp_path) as authenticator:
        assert await asyncio.gather(*(status("alice", ALICE) for _ in range(20))) == [200] * 20
        for user in ("alice", "bob"):
            assert await asyncio.gather(*(status(user, f"guess{n}") for n in range(30))) == [401] * 10 + [429] * 20
        assert (await status("alice", ALICE), await status("bob", BOB)) == (200, 429)
        assert await status("bob", BOB, x_forwarded_for="192.0.2.1") == 200


async def test_more_users_than_the_limit_can_log_in_at_once_from_one_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failed_logins, "PER_ADDRESS_MAX", 1)
    async with serving(tmp_path) as authenticator:
        requests = [request(basic_auth("alice", ALICE)), request(basic_auth("bob", BOB))]
        callers = await asyncio.gather(*map(authenticator.authenticate, requests))
    assert [caller.principal for caller in callers] == ["User:alice", "User:bob"]


async def test_a_request_continues_only_with_a_token_of_its_user_and_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logins, "LOGIN_SECONDS", 0.0)
    first, renewed = f"Bearer {unsigned_token()}", f"Bearer {unsigned_token(exp=time.time() + 7200)}"
    of_bob = f"Bearer {unsigned_token(sub='bob', exp=time.time() + 7200)}"
    async with serving(tmp_path) as authenticator:
        callers = [await authenticator.authenticate(request(first, ottla_session=name)) for name in ("a", "b", "")]
        for header, session in ((renewed, "a"), (of_bob, "b"), (renewed, "")):
            await authenticator.authenticate(request(header, ottla_session=session))
        identity_of = bearer.ClaimRules.identity_of
        an_hour_later = lambda rules, claims, now_ms: identity_of(rules, claims, now_ms + 3_600_000)  # noqa: E731
        monkeypatch.setattr(bearer.ClaimRules, "identity_of", an_hour_later)
        await callers[0].confirm()
        for caller in callers[1:]:
            with pytest.raises(HttpError, match="authentication failed"):
                await caller.confirm()
