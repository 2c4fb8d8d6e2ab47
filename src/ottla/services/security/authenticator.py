"""Finds the user of a request: by its ``Authorization`` header, or without one by its client certificate.

A header always decides, so a service that calls another one for a user never lends that user its own certificate.
"""

import asyncio
import hmac
import math
import os
import re
from base64 import b64decode, urlsafe_b64decode
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from time import monotonic
from typing import Any, Final
from weakref import WeakValueDictionary

import msgspec
from starlette.requests import HTTPConnection

from ottla.client import OAuthBearer, Plain, ScramSha256, ScramSha512
from ottla.client._internal import Sasl
from ottla.runtime.logging import log_info_events
from ottla.security import audit
from ottla.security.identity import AuthenticationFailed, user_principal
from ottla.security.local_users import ADMIN, NODE
from ottla.security.tls.certificates import subject_of
from ottla.security.tls.principal_mapping import PrincipalMapping
from ottla.services.http_errors import HttpError
from ottla.services.security.audit import AuditTrail
from ottla.services.security.callers import Caller
from ottla.services.security.certificates import AclCopy, CertificatePermissions
from ottla.services.security.failed_logins import Attempt, FailedLogins, client_address
from ottla.services.security.logins import LoginPermissions, Logins
from ottla.services.security.peers import SESSION_HEADER
from ottla.services.security.settings import BASIC, BEARER, CERTIFICATE, SecuritySettings
from ottla.services.security.tls import CLIENT_CERTIFICATE

CREDENTIALS_LENGTH_MAX: Final = 32 * 1024
CHALLENGES: Final = {BASIC: 'Basic realm="Ottla", charset="UTF-8"', BEARER: 'Bearer realm="Ottla"'}
_NAMES: Final = {BASIC: "a user name and password", BEARER: "a bearer token", CERTIFICATE: "a client certificate"}
_TOKEN: Final = re.compile(r"[\w.~+/-]+=*", re.ASCII)
_WITH_PASSWORD: Final[Mapping[str, type[Plain | ScramSha256 | ScramSha512]]] = {
    kind.mechanism: kind for kind in (Plain, ScramSha256, ScramSha512)
}


class Authenticator:
    """Implements ``Authentication`` for one service. ``clients`` has the settings of its own Kafka clients."""

    def __init__(self, settings: SecuritySettings, clients: Mapping[str, Any], service: str = "") -> None:
        """``service`` is its name in the audit log. Raises ``SettingError``."""
        settings.check_clients(clients)
        log_info_events(audit.LOGGER)
        self._service = service
        self._subject_claim = settings.subject_claim
        self._methods = settings.methods
        self._mechanisms = settings.password_mechanisms(clients)
        # In a cluster of `ottla start --secure`, brokers would log each attempt of these users with SCRAM as a failure.
        is_node = (clients.get("sasl.mechanism"), clients.get("sasl.username")) == ("PLAIN", NODE)
        self._plain_users = (ADMIN, NODE) if is_node else ()
        self._mapping = PrincipalMapping("DEFAULT" if settings.tls is None else settings.tls.mapping_rules)
        self._logins, self._acls = Logins(clients), AclCopy(clients)
        self._digest_key = os.urandom(32)
        self._failures = FailedLogins()
        self._attempt_ended = asyncio.Event()
        self._trusted_proxies = settings.trusted_proxies
        self._sessions: WeakValueDictionary[tuple[str, str], LoginPermissions] = WeakValueDictionary()
        """Those of the requests in progress, by their principal and their ``SESSION_HEADER``."""

    def challenge(self, _: HTTPConnection) -> str:
        """Some clients read only one challenge, so there is at most one."""
        return next((text for method, text in CHALLENGES.items() if method in self._methods), "")

    async def authenticate(self, request: HTTPConnection) -> Caller:
        """Return the user of a request. Raises ``HttpError`` 401, 429 and 503."""
        header = request.headers.get("authorization")
        if header is not None:
            return await self.by_header(request, header)
        certificate = request.scope.get("state", {}).get(CLIENT_CERTIFICATE)
        if certificate is None or CERTIFICATE not in self._methods:
            # This is not audited: browsers and many clients send credentials only after the challenge.
            raise self._unauthenticated()
        return self._by_certificate(request, certificate)

    async def client_settings(self, header: str) -> dict[str, str]:
        """Return the ``sasl.*`` settings for the header of an authenticated request. Raises ``HttpError``."""
        sasl = await LoginPermissions(self._logins, self._digest(header), self._candidates(header)).verify()
        if isinstance(sasl, OAuthBearer):
            return {"sasl.mechanism": sasl.mechanism, "sasl.oauthbearer.token": str(sasl.token())}
        return {"sasl.mechanism": sasl.mechanism, "sasl.username": sasl.username, "sasl.password": sasl.password}

    def close(self) -> None:
        self._logins.close()

    async def by_header(self, request: HTTPConnection, header: str) -> Caller:
        """Return the user of a request that has this ``Authorization`` header. Raises as ``authenticate``."""
        name, key = "", self._digest(header)
        try:
            candidates = self._candidates(header)
            sasl = candidates[0]
            name = "the user of this token" if isinstance(sasl, OAuthBearer) else user_principal(sasl.username)
            permissions = LoginPermissions(self._logins, key, candidates)
            async with nullcontext() if isinstance(sasl, OAuthBearer) else self._limited(request, name, sasl.password):
                await permissions.verify()
        except HttpError as error:
            if error.status != 503:
                self.trail(request, name).not_authenticated(error.message)
            raise
        principal = _principal_of(str(sasl.token()), self._subject_claim) if isinstance(sasl, OAuthBearer) else name
        if principal is not None and (session := request.headers.get(SESSION_HEADER)):
            running = self._sessions.setdefault((principal, session), permissions)
            running.continue_with(permissions)
            permissions = running
        name = principal or name
        return Caller(name, key, permissions, header, principal=principal, audit=self.trail(request, name))

    @asynccontextmanager
    async def _limited(self, request: HTTPConnection, user: str, password: str) -> AsyncIterator[None]:
        """Count the block, which verifies a password, as an attempt. Raises ``HttpError`` 429 beyond the limit."""
        forwarded_for = request.headers.getlist("x-forwarded-for")
        attempt = Attempt(
            address=client_address(_host_of(request), forwarded_for, self._trusted_proxies),
            connection=request.client,
            user=self._short_digest(user),
            password=self._short_digest(f"{user}:{password}"),
        )
        await self._admit(attempt)
        try:
            yield
        except HttpError as error:
            if error.status == 401:
                self._failures.record_rejected(attempt)
            else:
                self._failures.record_undecided(attempt)
            raise
        finally:
            self._failures.record_end(attempt)
            self._attempt_ended.set()
            self._attempt_ended.clear()
        self._failures.record_accepted(attempt)

    async def _admit(self, attempt: Attempt) -> None:
        """Wait while attempts in progress fill the limit: after a restart, all users of a proxy log in at once."""
        while seconds := math.ceil(self._failures.admit(attempt, now := monotonic())):
            if not self._failures.awaits_outcomes(attempt, now):
                reason = f"too many failed logins from {attempt.address}: try again in {seconds} s"
                raise HttpError(429, reason, headers={"Retry-After": str(seconds)})
            while self._failures.awaits_outcomes(attempt, monotonic()):
                await self._attempt_ended.wait()

    def _by_certificate(self, request: HTTPConnection, certificate: bytes) -> Caller:
        try:
            principal = self._mapping.principal_of(subject_of(certificate))
        except (AuthenticationFailed, ValueError) as error:
            reason = f"authentication failed: {error}"
            self.trail(request, "").not_authenticated(reason)
            raise HttpError(401, reason) from None
        permissions = CertificatePermissions(self._acls, principal, _host_of(request))
        return Caller(principal, principal, permissions, principal=principal, audit=self.trail(request, principal))

    def trail(self, request: HTTPConnection, principal: str) -> AuditTrail:
        method = request.scope.get("method", "GET")  # A WebSocket's handshake has none in ASGI.
        target = request.scope["path"]
        # The parameters of a change say what it does, as in `?permanent=true`. Those of a read can hold a statement.
        if method != "GET" and (query := request.scope["query_string"]):
            target += f"?{query.decode('ascii', 'replace')}"
        return AuditTrail(
            principal=principal, host=_host_of(request), service=self._service, request=f"{method} {target}"
        )

    def _candidates(self, header: str) -> Sequence[Sasl]:
        """Return the credentials of a header, once for each mechanism that may accept them."""
        scheme, _, credentials = header.partition(" ")
        method, credentials = scheme.lower(), credentials.strip()
        if method not in self._methods or method == CERTIFICATE:
            raise self._unauthenticated()
        if len(credentials) > CREDENTIALS_LENGTH_MAX or not _TOKEN.fullmatch(credentials):
            raise HttpError(401, "authentication failed: the Authorization header is malformed")
        if method == BEARER:
            return [OAuthBearer(lambda: credentials)]
        user, password = _user_and_password(credentials)
        kinds = self._mechanisms
        if user in self._plain_users:
            kinds = tuple(sorted(kinds, key=lambda kind: kind != "PLAIN"))
        return [_WITH_PASSWORD[kind](user, password) for kind in kinds]

    def _digest(self, header: str) -> str:
        return hmac.digest(self._digest_key, header.encode(), "sha256").hex()

    def _short_digest(self, text: str) -> bytes:
        return hmac.digest(self._digest_key, text.encode(), "sha256")[:16]

    def _unauthenticated(self) -> HttpError:
        return HttpError(401, f"authentication required: send {' or '.join(_NAMES[name] for name in self._methods)}")


def authenticator_for(
    settings: SecuritySettings, clients: Mapping[str, Any], service: str = ""
) -> Authenticator | None:
    """Return None for a service without authentication. Raises ``SettingError``."""
    return Authenticator(settings, clients, service) if settings.methods else None


def _host_of(request: HTTPConnection) -> str:
    return "" if request.client is None else request.client.host


def _principal_of(token: str, claim: str = "sub") -> str | None:
    """Return the subject of a token that Kafka has accepted, if it is a JSON Web Token."""
    try:
        subject = msgspec.json.decode(urlsafe_b64decode(token.split(".")[1] + "=="), type=dict).get(claim)
    except IndexError, ValueError:
        return None
    return user_principal(subject) if isinstance(subject, str) else None


def _user_and_password(credentials: str) -> tuple[str, str]:
    try:
        user, _, password = b64decode(credentials, validate=True).decode().partition(":")
    except ValueError:
        user = password = ""
    # NUL separates the fields of SASL/PLAIN.
    if not user or not password or not user.isprintable() or "\0" in password:
        raise HttpError(401, "authentication failed: expected USER:PASSWORD in UTF-8 and Base64")
    return user, password
