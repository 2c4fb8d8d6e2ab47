"""Gets tokens from an identity provider with a client's id and secret (RFC 6749, section 4.4), for SASL/OAUTHBEARER
and for schema registries."""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from ottla.client._errors import AuthenticationError, ConfigError, ErrorCode
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError, parse_endpoint
from ottla.runtime.token_grant import GrantSettings, TokenGrant

if TYPE_CHECKING:
    from ssl import SSLContext

_TIMEOUT_SECONDS: Final = 8.0
"""Shorter than the time in which a connection to a broker must be complete, since the token is a part of that."""


class ClientCredentials:
    """Requests tokens from ``url``. Pass an instance to ``OAuthBearer`` as ``token``."""

    def __init__(
        self, url: str, client_id: str, client_secret: str, *, scope: str = "", tls: "Callable[[], SSLContext]"
    ) -> None:
        """``tls`` makes the context for an https URL. Raises ``ConfigError`` for an address that is not HTTP."""
        if not url.startswith(("https://", "http://")):
            from ottla.masking.settings import masked_invalid_url  # noqa: PLC0415 - only for errors

            raise ConfigError(f"the token endpoint {masked_invalid_url(url)!r} is not an https:// URL")
        try:
            endpoint = Endpoint(parse_endpoint(url).url)
        except ValueError as error:
            raise ConfigError(f"the token endpoint {error}") from None
        http = HttpClient(endpoint, connect_seconds=_TIMEOUT_SECONDS, read_seconds=_TIMEOUT_SECONDS, tls=tls)
        settings = GrantSettings(
            client_id=client_id, client_secret=client_secret, scope=scope, headers={"Accept": "application/json"}
        )
        self._url = http.url
        self._grant = TokenGrant(http, settings)
        self._waiting = asyncio.Lock()
        """Keeps the connections of a client from taking a thread each."""

    async def __call__(self) -> str:
        """Return ``token()`` without blocking the event loop."""
        async with self._waiting:
            return self._grant.cached() or await asyncio.to_thread(self.token)

    def token(self) -> str:
        """Return a token that is still valid for a while. Raises ``AuthenticationError`` and ``ConnectionError``."""
        try:
            return self._grant.token()
        except TransportError as error:
            message = f"{self._url} returned no token: {error}"
            if error.permanent:
                raise AuthenticationError(ErrorCode.SASL_AUTHENTICATION_FAILED, message) from None
            # An outage of the provider says nothing about the credentials.
            raise ConnectionError(message) from None
