"""Finds the user of a request by its session, and else as every service does."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from starlette.requests import HTTPConnection

from ottla.client import AuthenticationError
from ottla.console.sso.browser import KEY_HEADER, SessionCookie, session_key, take_browser_key
from ottla.console.sso.sessions import SESSIONS_MAX, Session, Sessions
from ottla.security.acls.model import Operation, Resource
from ottla.services.http_errors import HttpError
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.callers import Caller

SCHEME: Final = "Ottla-Session"
"""The challenge with which the page is asked to log in. Browsers do not know it, so they show no password prompt."""


class SessionAuthentication:
    """Implements ``Authentication``. A session's token is verified by Kafka, like one in a header."""

    def __init__(
        self, authenticator: Authenticator, sessions: Sessions, cookie: SessionCookie, *, has_passwords: bool
    ) -> None:
        self._authenticator = authenticator
        self._sessions = sessions
        self._cookie = cookie
        self._challenge = f"{SCHEME} passwords={str(has_passwords).lower()}"
        self._refreshes = _Refreshes()

    async def authenticate(self, request: HTTPConnection) -> Caller:
        browser_key = take_browser_key(request)
        if browser_key is None or "authorization" in request.headers:
            return await self._authenticator.authenticate(request)
        key = session_key(self._cookie.value_in(request), browser_key)
        session = self._sessions.find(key)
        if session is None:
            return await self._without_session(request)
        verify = partial(self._verify, request, session)
        verified = await verify()
        return Caller(
            session.name,
            key,
            _SessionPermissions(verify),
            verified.authorization,
            principal=verified.principal,
            audit=verified.audit,
            token=session.token,
        )

    def challenge(self, request: HTTPConnection) -> str:
        """The page gets no prompt for a password, and no new login, if another service refuses its user's token."""
        is_of_page = KEY_HEADER in request.headers and "authorization" not in request.headers
        return "" if is_of_page else self._authenticator.challenge(request)

    async def _without_session(self, request: HTTPConnection) -> Caller:
        """The browser may have a client certificate."""
        try:
            return await self._authenticator.authenticate(request)
        except HttpError:
            raise self._login_required() from None

    async def _verify(self, request: HTTPConnection, session: Session) -> Caller:
        """Return the user of the session's current token. Raises ``HttpError`` 401 and 503."""
        try:
            token = session.cached() or await self._refreshes.token(session)
            caller = await self._authenticator.by_header(request, f"Bearer {token}")
        except ConnectionError as error:
            raise HttpError(503, str(error)) from None
        except AuthenticationError:
            raise self._login_required() from None
        except HttpError as error:
            if error.status != 401:
                raise
        else:
            if caller.principal == session.principal:
                return caller
        # The next login names the cause, if it persists.
        session.end()
        raise self._login_required()

    def _login_required(self) -> HttpError:
        reason = "authentication required: there is no session, or it has ended"
        return HttpError(401, reason, headers={"WWW-Authenticate": self._challenge})


class _Refreshes:
    """The refreshes that requests wait for. A slow provider holds one thread for each session, and no shared one."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(SESSIONS_MAX, "refresh")
        self._running: dict[Session, asyncio.Future[str]] = {}

    async def token(self, session: Session) -> str:
        """Return the result of ``Session.token``, which concurrent requests share."""
        refresh = self._running.get(session)
        if refresh is None:
            refresh = self._running[session] = asyncio.get_running_loop().run_in_executor(self._threads, session.token)
            refresh.add_done_callback(lambda _: self._running.pop(session))
        return await asyncio.shield(refresh)


class _SessionPermissions:
    """Implements ``Permissions`` with the current token, so a stream continues after a refresh and ends at a logout."""

    def __init__(self, verify: Callable[[], Awaitable[Caller]]) -> None:
        self._verify = verify

    async def allowed(self, operation: Operation, resources: Collection[Resource]) -> set[Resource]:
        return await (await self._verify()).permitted(operation, resources)
