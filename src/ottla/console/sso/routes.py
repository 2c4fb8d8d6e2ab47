"""The routes with which the page logs in and out.

    page                               console                             provider
    POST api/v1/login         ------>  returns the provider's URL
    opens that URL            ------------------------------------------>  the user logs in
    is loaded with ?code=...  <------------------------------------------
    POST api/v1/session       ------>  redeems the code  --------------->  returns the tokens
                              <------  sets the cookie, if Kafka accepts the access token

The page itself remembers where the user was, so the console redirects to no address from a request.
"""

import asyncio
import secrets
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from ottla.client import Admin, KafkaError
from ottla.console.routes.endpoint import Input, body
from ottla.console.sso.authentication import SessionAuthentication
from ottla.console.sso.browser import KEY_HEADER, SessionCookie, session_key, take_browser_key
from ottla.console.sso.discovery import ProviderError
from ottla.console.sso.logins import PendingLogins
from ottla.console.sso.provider import Provider
from ottla.console.sso.refusals import kafka_refusal, provider_refusal
from ottla.console.sso.sessions import Session, Sessions
from ottla.console.sso.settings import REDIRECT_URI, SsoSettings
from ottla.operations.configs import describe_config
from ottla.services.access import normalize_origin
from ottla.services.http import HttpError, json_response
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.callers import Caller
from ottla.services.security.logins import MechanismNotOffered
from ottla.services.security.routes import HttpRoute, authenticated, public

PROVIDER_CALLS_MAX: Final = 3
"""Concurrent ones for logins and logouts. They need no credentials, so they share no threads with other work."""
SETTINGS_SECONDS: Final = 10.0


class LoginRequest(Input, frozen=True, kw_only=True):
    page: str
    """The address at which the user has opened the console."""


class ProviderResponse(Input, frozen=True, kw_only=True):
    """The parameters with which the provider has sent the browser back."""

    state: str
    code: str = ""
    error: str = ""
    error_description: str = ""


class SingleSignOn:
    """The single sign-on of one console. ``admin`` has the console's own credentials."""

    def __init__(
        self, settings: SsoSettings, authenticator: Authenticator, admin: Admin, *, has_passwords: bool
    ) -> None:
        self._settings = settings
        self._authenticator = authenticator
        self._admin = admin
        self._provider = Provider(settings)
        self._provider_threads = ThreadPoolExecutor(PROVIDER_CALLS_MAX, "login")
        self._logins = PendingLogins(secrets.token_bytes(32))
        self._sessions = Sessions()
        self._cookie = SessionCookie(settings.redirect_uri)
        self.authentication = SessionAuthentication(
            authenticator, self._sessions, self._cookie, has_passwords=has_passwords
        )
        self.routes = (
            HttpRoute("POST", "/api/v1/login", public, self._begin, is_change=False),
            HttpRoute("POST", "/api/v1/session", public, self._finish, is_change=False),
            HttpRoute("DELETE", "/api/v1/session", public, self._log_out, is_change=False),
            HttpRoute("GET", "/password", authenticated, _after_password_prompt),
        )

    async def _begin(self, request: Request) -> Response:
        browser_key, page = _browser_key(request), (await body(request, LoginRequest)).page
        own = self._settings.redirect_uri
        # The provider would send the user to an origin that has another key.
        if _comparable(page) != _comparable(own):
            raise HttpError(
                400, f"single sign-on is set up for {own}, not for {page}: open that address, or set {REDIRECT_URI}"
            )
        login = self._logins.begin(browser_key, secrets.token_hex(16), time.time())
        return json_response({"url": await self._ask_provider(lambda: self._provider.authorization_url(login))})

    async def _finish(self, request: Request) -> Response:
        browser_key, answer = _browser_key(request), await body(request, ProviderResponse)
        try:
            session = await self._new_session(request, browser_key, answer)
        except HttpError as error:
            self._authenticator.trail(request, "").not_authenticated(error.message)
            raise
        self._sessions.remove(session_key(self._cookie.value_in(request), browser_key))
        cookie = secrets.token_urlsafe(32)
        self._sessions.add(session_key(cookie, browser_key), session)
        self._authenticator.trail(request, session.principal or session.name).logged_in()
        response = json_response({})
        self._cookie.set(response, cookie)
        return response

    async def _new_session(self, request: Request, browser_key: str, answer: ProviderResponse) -> Session:
        login = self._logins.find(browser_key, answer.state, time.time())
        if login is None:
            raise HttpError(400, "this login has expired, or it was begun in another browser or at another console")
        if answer.error or not answer.code:
            raise HttpError(403, provider_refusal(answer.error or "without a code", answer.error_description))
        tokens, name = await self._ask_provider(lambda: self._provider.redeem(answer.code, login))
        caller = await self._kafka_user(request, tokens.access)
        seconds_max = self._settings.session_seconds_max
        return Session(tokens, self._provider.refresh, name=name, principal=caller.principal, seconds_max=seconds_max)

    async def _kafka_user(self, request: Request, token: str) -> Caller:
        """Raises ``HttpError`` 403 with the cause, since another login would fail in the same way."""
        try:
            return await self._authenticator.by_header(request, f"Bearer {token}")
        except MechanismNotOffered as error:
            raise HttpError(403, f"{error.message}. Add OAUTHBEARER to its sasl.enabled.mechanisms") from None
        except HttpError as error:
            if error.status != 401:
                raise
        raise HttpError(403, kafka_refusal(token, await self._broker_settings(), time.time_ns() // 1_000_000))

    async def _broker_settings(self) -> dict[str, str]:
        try:
            async with asyncio.timeout(SETTINGS_SECONDS):
                broker = (await self._admin.describe_cluster()).brokers[0]
                entries = await describe_config(self._admin, "broker", str(broker.node_id))
        except KafkaError, OSError:
            return {}
        return {entry.name: entry.value for entry in entries if entry.value is not None}

    async def _log_out(self, request: Request) -> Response:
        """End the session first, so that no outage of the provider or the cluster keeps it alive."""
        key = session_key(self._cookie.value_in(request), _browser_key(request))
        refresh_token = None
        if (session := self._sessions.find(key)) is not None:
            refresh_token = session.end()
            self._sessions.remove(key)
            self._authenticator.trail(request, session.principal or session.name).logged_out()
        response = json_response({"url": await self._ask_provider(lambda: self._provider.log_out(refresh_token))})
        self._cookie.delete(response)
        return response

    async def _ask_provider[T](self, call: Callable[[], T]) -> T:
        try:
            return await asyncio.get_running_loop().run_in_executor(self._provider_threads, call)
        except ProviderError as error:
            raise HttpError(502, str(error)) from None


async def _after_password_prompt(_: Request) -> Response:
    """The browser has asked for a password to open this path, and from now on sends it with each request."""
    return RedirectResponse("./", 303)


def _browser_key(request: Request) -> str:
    if (key := take_browser_key(request)) is None:
        raise HttpError(400, f"the header {KEY_HEADER} is missing: this route is for the console's page")
    return key


def _comparable(url: str) -> tuple[str, str]:
    parts = url.split("/", 3)
    return normalize_origin("/".join(parts[:3])), "".join(parts[3:]).rstrip("/")
