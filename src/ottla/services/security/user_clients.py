"""The clients of each user, for a service that acts with its callers' credentials: the console and the REST proxy.

Kafka and the other services then decide what a user may do, and the brokers apply that user's quotas.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from time import monotonic
from typing import Any, Final, Protocol
from weakref import WeakValueDictionary

from msgspec import Struct

from ottla.formats.registry.config import configured_url
from ottla.runtime.http_client import parse_endpoint
from ottla.runtime.supervisor import Supervisor
from ottla.services.security.callers import Caller
from ottla.settings.values import parse_list

SESSIONS_MAX: Final = 64
"""Each has its own connections. One that was dropped starts again with its next request."""
IDLE_SECONDS: Final = 900.0
_OWN_CREDENTIALS: Final = ("sasl.", "oauth_cb", "basic.auth.", "bearer.auth.", "url")


class Startable(Protocol):
    """Clients with a beginning and an end. ``stop`` is also called after a start that has failed."""

    async def start(self) -> None: ...
    async def stop(self) -> None: ...


class _Session[ClientsT: Startable](Struct):
    """The clients for one password or token."""

    user: str | None
    clients: ClientsT
    used_at: float


class UserClients[ClientsT: Startable]:
    """Nothing is shared between users, so no cache can show one user the data of another, and no user waits for one."""

    def __init__(self, make: Callable[[Caller], Awaitable[ClientsT]]) -> None:
        """``make`` returns the clients of a user, not yet started."""
        self._make = make
        self._by_key: dict[str, _Session[ClientsT]] = {}
        self._starting: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._stopping: set[asyncio.Task[None]] = set()

    async def of(self, caller: Caller) -> ClientsT:
        """Return the started clients of a user with a password or a token."""
        async with self._starting.setdefault(caller.key, asyncio.Lock()):
            if caller.key not in self._by_key:
                clients = await self._start(caller)
                self._make_room(caller.user_key)
                self._by_key[caller.key] = _Session(caller.user_key, clients, 0.0)
            session = self._by_key[caller.key]
            session.used_at = monotonic()
            return session.clients

    async def stop(self) -> None:
        for key in list(self._by_key):
            self._drop(key)
        if self._stopping:
            await asyncio.wait(self._stopping)

    async def _start(self, caller: Caller) -> ClientsT:
        clients = await self._make(caller)
        try:
            await clients.start()
        except BaseException:
            await clients.stop()
            raise
        return clients

    def _make_room(self, user: str | None) -> None:
        """Drop the idle sessions. At the limit, drop the least recent one of the users that would have the most."""
        sessions = self._by_key
        for key in [key for key, session in sessions.items() if monotonic() - session.used_at >= IDLE_SECONDS]:
            self._drop(key)
        if len(sessions) >= SESSIONS_MAX:
            counts = Counter([user, *(session.user for session in sessions.values())])
            self._drop(min(sessions, key=lambda key: (-counts[sessions[key].user], sessions[key].used_at)))

    def _drop(self, key: str) -> None:
        task = Supervisor().spawn(self._by_key.pop(key).clients.stop(), "end of a session")
        self._stopping.add(task)
        task.add_done_callback(self._stopping.discard)


def with_login(config: Mapping[str, Any], login: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of Kafka's and the registry's clients with a user's credentials in the place of all others.

    ``login`` is the result of ``Authenticator.client_settings``, or has the settings for both kinds of clients.
    """
    clients: dict[str, Any] = {
        key: value
        for key, value in config.items()
        if not key.removeprefix("ksql.").removeprefix("schema.registry.").startswith(_OWN_CREDENTIALS)
    }
    if urls := configured_url(config):
        clients["schema.registry.url"] = ",".join(parse_endpoint(url).url for url in parse_list(urls))
        if "sasl.password" in login:
            clients["basic.auth.user.info"] = f"{login['sasl.username']}:{login['sasl.password']}"
        elif "sasl.oauthbearer.token" in login:
            clients["bearer.auth.token"] = login["sasl.oauthbearer.token"]
    return clients | dict(login)
