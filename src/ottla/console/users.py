"""The clients of each user of a console with authentication. Kafka and the services decide what a user may do."""

import asyncio
from collections import Counter
from collections.abc import Mapping
from time import monotonic
from typing import Any, Final
from weakref import WeakValueDictionary

from msgspec import Struct
from msgspec.structs import replace

from ottla.console.backends import Backends
from ottla.console.settings import ConsoleSettings
from ottla.console.standard_sql.runner import StandardSql
from ottla.formats.registry.config import configured_url
from ottla.runtime.http_client import Endpoint, parse_endpoint
from ottla.runtime.supervisor import Supervisor
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.callers import Caller
from ottla.settings.values import parse_list

SESSIONS_MAX: Final = 64
"""Each has a thread and its own samples of the cluster. One that was dropped starts again with its next request."""
IDLE_SECONDS: Final = 900.0
_OWN_CREDENTIALS: Final = ("sasl.", "oauth_cb", "basic.auth.", "bearer.auth.", "url")


class _Session(Struct):
    """The clients for one password or token."""

    user: str | None
    backends: Backends
    used_at: float


class UserBackends:
    """Nothing is shared between users, so no cache can show one user the data of another, and no user waits for one."""

    def __init__(self, settings: ConsoleSettings, authenticator: Authenticator, standard_sql: StandardSql) -> None:
        self._standard_sql = standard_sql
        self._settings = settings
        self._authenticator = authenticator
        self._by_key: dict[str, _Session] = {}
        self._starting: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._stopping: set[asyncio.Task[None]] = set()

    async def of(self, caller: Caller) -> Backends:
        """Return the started clients of a user with a password or a token."""
        async with self._starting.setdefault(caller.key, asyncio.Lock()):
            if caller.key not in self._by_key:
                backends = await self._start(caller)
                self._make_room(caller.user_key)
                self._by_key[caller.key] = _Session(caller.user_key, backends, 0.0)
            session = self._by_key[caller.key]
            session.used_at = monotonic()
            return session.backends

    async def stop(self) -> None:
        for key in list(self._by_key):
            self._drop(key)
        if self._stopping:
            await asyncio.wait(self._stopping)

    async def _start(self, caller: Caller) -> Backends:
        assert caller.authorization is not None
        login = await self._authenticator.client_settings(caller.authorization)
        backends = Backends(as_user(self._settings, login, caller.authorization), self._standard_sql)
        try:
            await backends.start()
        except BaseException:
            await backends.stop()
            raise
        return backends

    def _make_room(self, user: str | None) -> None:
        """Drop the idle sessions. At the limit, drop the least recent one of the users that would have the most."""
        sessions = self._by_key
        for key in [key for key, session in sessions.items() if monotonic() - session.used_at >= IDLE_SECONDS]:
            self._drop(key)
        if len(sessions) >= SESSIONS_MAX:
            counts = Counter([user, *(session.user for session in sessions.values())])
            self._drop(min(sessions, key=lambda key: (-counts[sessions[key].user], sessions[key].used_at)))

    def _drop(self, key: str) -> None:
        task = Supervisor().spawn(self._by_key.pop(key).backends.stop(), "end of a session")
        self._stopping.add(task)
        task.add_done_callback(self._stopping.discard)


def as_user(settings: ConsoleSettings, login: Mapping[str, str], authorization: str) -> ConsoleSettings:
    """Return the settings with a user's credentials in the place of all those of the console."""
    clients: dict[str, Any] = {
        key: value
        for key, value in settings.clients.items()
        if not key.removeprefix("ksql.").removeprefix("schema.registry.").startswith(_OWN_CREDENTIALS)
    }
    if urls := configured_url(settings.clients):
        clients["schema.registry.url"] = ",".join(parse_endpoint(url).url for url in parse_list(urls))
        if "sasl.password" in login:
            clients["basic.auth.user.info"] = f"{login['sasl.username']}:{login['sasl.password']}"
        else:
            clients["bearer.auth.token"] = login["sasl.oauthbearer.token"]
    return replace(
        settings,
        clients=clients | dict(login),
        connect=settings.connect and Endpoint(settings.connect.url, authorization),
        sql=settings.sql and Endpoint(settings.sql.url, authorization),
    )
