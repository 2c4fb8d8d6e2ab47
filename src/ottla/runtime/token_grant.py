"""OAuth's client credentials grant (RFC 6749, section 4.4), for SASL, schema registries and the HTTP sink."""

import math
import threading
from collections.abc import Mapping
from time import monotonic
from typing import Final
from urllib.parse import urlencode

import msgspec
from msgspec import Struct

from ottla.runtime.http_client import HttpClient, TransportError, basic_auth, is_transient

_RENEW_AT: Final = 0.8
"""The fraction of a token's lifetime after which a new one is requested."""


class GrantSettings(Struct, frozen=True, kw_only=True):
    """A client, and the variations that identity providers have."""

    client_id: str
    client_secret: str
    scope: str = ""
    credentials_in_body: bool = False
    """Whether the id and the secret are fields of the form, instead of basic authentication."""
    headers: Mapping[str, str] = {}
    token_field: str = "access_token"  # noqa: S105 - the name of a field
    default_lifetime_seconds: float = 0.0
    """For a token without ``expires_in``. Only a caller that uses ``discard`` can keep such a token."""


class TokenGrant:
    """Requests tokens, and keeps each until it is about to expire. Several threads may use it."""

    def __init__(self, http: HttpClient, settings: GrantSettings) -> None:
        self._http = http
        self._token_field = settings.token_field
        self._default_lifetime_seconds = settings.default_lifetime_seconds
        self._headers = {**settings.headers, "Content-Type": "application/x-www-form-urlencoded"}
        form = {"grant_type": "client_credentials", "scope": settings.scope}
        if settings.credentials_in_body:
            form |= {"client_id": settings.client_id, "client_secret": settings.client_secret}
        else:
            self._headers["Authorization"] = basic_auth(settings.client_id, settings.client_secret)
        self._form = urlencode({name: value for name, value in form.items() if value}).encode()
        self._lock = threading.Lock()
        self._token = ""
        self._renew_at = -math.inf

    def cached(self) -> str | None:
        """Return the last token if it is still valid for a while. This never blocks."""
        return self._token if monotonic() < self._renew_at else None

    def token(self) -> str:
        """Return a token that is still valid for a while.

        Raises ``TransportError``, with the reason alone. It is ``permanent`` unless the provider has an outage.
        """
        with self._lock:
            if (token := self.cached()) is not None:
                return token
            requested_at = monotonic()
            self._token, lifetime_seconds = self._request()
            self._renew_at = requested_at + lifetime_seconds * _RENEW_AT
            return self._token

    def discard(self) -> None:
        """Forget a token that a server has refused."""
        self._renew_at = -math.inf

    def _request(self) -> tuple[str, float]:
        """Request a token. Return it with the number of seconds for which it is valid."""
        try:
            response = self._http.request("POST", body=self._form, headers=self._headers)
        finally:
            self._http.close()
        if not response.ok:
            raise TransportError(response.excerpt, permanent=not is_transient(response.status))
        try:
            answer = msgspec.json.decode(response.body)
        except ValueError:
            answer = None
        token = answer.get(self._token_field) if isinstance(answer, dict) else None
        if type(token) is int:
            token = str(token)
        if not isinstance(token, str) or not token:
            raise TransportError(f"its response is not JSON with a token in {self._token_field}", permanent=True)
        # It becomes a part of an HTTP header or of a SASL message.
        if not (token.isascii() and token.isprintable()):
            raise TransportError(f"its {self._token_field} is not printable ASCII", permanent=True)
        try:
            return token, float(answer.get("expires_in") or self._default_lifetime_seconds)
        except ValueError, TypeError, OverflowError:
            raise TransportError("its expires_in is not a number", permanent=True) from None
