"""How the current token of a user of single sign-on reaches that user's clients, and work that is already running."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from ottla.client import AuthenticationError
from ottla.runtime.supervisor import Supervisor

RESEND_SECONDS: Final = 5.0

TokenSource = Callable[[], str]
"""Returns the current token. It may block, and raises ``AuthenticationError`` and ``ConnectionError``."""


def token_settings(token: TokenSource) -> dict[str, Any]:
    """Return the settings with which the clients of Kafka and the registry ask for the token when they need it."""
    return {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: token(), "bearer.auth.token": token}


def split_token(config: Mapping[str, Any]) -> tuple[TokenSource | None, dict[str, Any]]:
    """Return the source of ``token_settings`` if the settings have one, and those that can be sent to a process."""
    token = config.get("bearer.auth.token")
    return token if callable(token) else None, {key: value for key, value in config.items() if not callable(value)}


@asynccontextmanager
async def resending(send: Callable[[], Awaitable[object]] | None) -> AsyncIterator[None]:
    """Call ``send`` periodically during the block. It passes the current token to a server or a process."""

    async def repeat() -> None:
        while send is not None:
            await asyncio.sleep(RESEND_SECONDS)
            # The receiver ends its work by itself if its token expires.
            with suppress(AuthenticationError, ConnectionError):
                await send()

    supervisor = Supervisor()
    supervisor.spawn(repeat(), "token of a session")
    try:
        yield
    finally:
        await supervisor.stop()
