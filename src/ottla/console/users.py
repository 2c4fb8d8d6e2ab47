"""The clients of each user of a console with authentication. Kafka and the services decide what a user may do."""

import secrets
from collections.abc import Mapping

from msgspec.structs import replace

from ottla.console.backends import Backends
from ottla.console.settings import ConsoleSettings
from ottla.console.standard_sql.runner import StandardSql
from ottla.console.tokens import TokenSource, token_settings
from ottla.runtime.http_client import Endpoint
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.callers import Caller
from ottla.services.security.peers import SESSION_HEADER
from ottla.services.security.user_clients import UserClients, with_login


def user_backends(
    settings: ConsoleSettings, authenticator: Authenticator, standard_sql: StandardSql
) -> UserClients[Backends]:
    """Return the clients of all users. Each user has a thread and its own samples of the cluster."""

    async def make(caller: Caller) -> Backends:
        if caller.token is not None:
            return Backends(as_session(settings, caller.token), standard_sql)
        assert caller.authorization is not None
        login = await authenticator.client_settings(caller.authorization)
        return Backends(as_user(settings, login, caller.authorization), standard_sql)

    return UserClients(make)


def as_user(settings: ConsoleSettings, login: Mapping[str, str], authorization: str) -> ConsoleSettings:
    """Return the settings with a user's credentials in the place of all those of the console."""
    return replace(
        settings,
        clients=with_login(settings.clients, login),
        connect=settings.connect and Endpoint(settings.connect.url, authorization),
        sql=settings.sql and Endpoint(settings.sql.url, authorization),
    )


def as_session(settings: ConsoleSettings, token: TokenSource) -> ConsoleSettings:
    """Like ``as_user``, for a user whose token is refreshed while its clients run."""
    session = secrets.token_urlsafe(32)

    def headers() -> dict[str, str]:
        return {"Authorization": f"Bearer {token()}", SESSION_HEADER: session}

    return replace(
        settings,
        clients=with_login(settings.clients, token_settings(token)),
        connect=settings.connect and Endpoint(settings.connect.url, current_headers=headers),
        sql=settings.sql and Endpoint(settings.sql.url, current_headers=headers),
    )
