"""The console's requests to its identity provider: the authorization code flow with PKCE, refresh and logout.

Authlib writes the requests and checks the claims of the ID token. They are sent by Ottla's own HTTP client, and the
signature is verified as a broker does it. All methods block, and raise ``ProviderError``.
"""

import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Any, Final

import msgspec
from authlib.common.urls import add_params_to_uri
from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7009 import prepare_revoke_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import JoseError
from msgspec import Meta, Struct

from ottla.console.sso.discovery import Metadata, ProviderError, ProviderUnavailable, discover, send
from ottla.console.sso.logins import Login
from ottla.console.sso.refusals import clock_fault, provider_refusal
from ottla.console.sso.sessions import Tokens
from ottla.console.sso.settings import SsoSettings
from ottla.masking.names import HIDDEN
from ottla.runtime.bearer_tokens import TokenVerifier
from ottla.runtime.http_client import Response
from ottla.runtime.logging import get_logger
from ottla.security.identity import AuthenticationFailed
from ottla.security.sasl.bearer import BearerSettings, ClaimRules, read_token
from ottla.settings.errors import SettingError

log = get_logger(__name__)

DEFAULT_LIFETIME_SECONDS: Final = 300.0
"""Of an access token that tells none."""
_NAME_CLAIMS: Final = ("name", "preferred_username", "email", "sub")


class _TokenResponse(Struct, frozen=True):
    # It becomes a part of HTTP headers and of SASL messages.
    access_token: Annotated[str, Meta(pattern=r"^[A-Za-z0-9_.~+/-]+=*\Z")]
    refresh_token: str | None = None
    id_token: str | None = None
    expires_in: Annotated[float, Meta(gt=0)] | None = None


class _ErrorResponse(Struct, frozen=True):
    error: str
    error_description: str | None = None


class Provider:
    """The provider of one console. Several threads may use it."""

    def __init__(self, settings: SsoSettings) -> None:
        self._settings = settings
        self._known: Metadata | None = None

    def authorization_url(self, login: Login) -> str:
        """Return the page at which the user logs in. The metadata is fetched again, which reveals an outage."""
        settings = self._settings
        self._known = discover(settings.issuer)
        url = prepare_grant_uri(
            self._known.authorization_endpoint,
            settings.client_id,
            "code",
            settings.redirect_uri,
            settings.scopes,
            login.state,
            nonce=login.nonce,
            code_challenge=create_s256_code_challenge(login.verifier),
            code_challenge_method="S256",
        )
        further = [(name, value) for name, values in settings.parameters.items() for value in values]
        return add_params_to_uri(url, further)

    def redeem(self, code: str, login: Login) -> tuple[Tokens, str]:
        """Return the tokens of a login, and the user's name for display."""
        requested_at = time.monotonic()
        response = self._grant(
            "authorization_code", code=code, code_verifier=login.verifier, redirect_uri=self._settings.redirect_uri
        )
        claims = self._verified_claims(response, login)
        name = next(claims[claim] for claim in _NAME_CLAIMS if isinstance(claims.get(claim), str) and claims[claim])
        return _tokens(response, requested_at, None), name

    def refresh(self, refresh_token: str) -> Tokens:
        """Return new tokens. Kafka verifies the access token and its user, so a new ID token is not needed."""
        requested_at = time.monotonic()
        return _tokens(self._grant("refresh_token", refresh_token=refresh_token), requested_at, refresh_token)

    def log_out(self, refresh_token: str | None) -> str | None:
        """Revoke a refresh token if possible. Return the page that ends the session at the provider, if it has one.

        The URL has no ``id_token_hint``, which would put a token into the browser's history.
        """
        metadata = self._metadata()
        if refresh_token is not None and metadata.revocation_endpoint is not None:
            try:
                form = prepare_revoke_token_request(refresh_token, "refresh_token")[0]
                self._post(metadata.revocation_endpoint, form, (refresh_token,))
            except ProviderError as error:
                log.warning("refresh token not revoked", reason=error)
        if metadata.end_session_endpoint is None:
            return None
        settings = self._settings
        parameters = [("client_id", settings.client_id), ("post_logout_redirect_uri", settings.redirect_uri)]
        return add_params_to_uri(metadata.end_session_endpoint, parameters)

    def _metadata(self) -> Metadata:
        return self._known or discover(self._settings.issuer)

    def _grant(self, grant_type: str, **fields: str) -> _TokenResponse:
        # Without the resource (RFC 8707), a provider may issue a token for its own API.
        further: dict[str, Any] = {"resource": self._settings.parameters.get("resource"), **fields}
        secrets = tuple(value for name, value in fields.items() if name != "redirect_uri")
        response = self._post(self._metadata().token_endpoint, prepare_token_request(grant_type, **further), secrets)
        try:
            return msgspec.json.decode(response.body, type=_TokenResponse, strict=False)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ProviderError(f"the identity provider's response has no valid token: {error}") from None

    def _post(self, url: str, form: str, secrets: tuple[str, ...]) -> Response:
        """Send a form with the client's credentials. An error quotes neither those nor ``secrets``."""
        settings = self._settings
        client = ClientAuth(settings.client_id, settings.client_secret, self._auth_method())
        url, headers, body = client.prepare("POST", url, {"Content-Type": "application/x-www-form-urlencoded"}, form)
        response = send("POST", url, body.encode(), headers)
        if response.ok:
            return response
        try:
            refusal = msgspec.json.decode(response.body, type=_ErrorResponse)
        except msgspec.DecodeError, UnicodeDecodeError:
            # Not the provider's decision, but perhaps that of a gateway in front of it.
            reason = f"the identity provider at {url} is not available: {response.status_text}"
            raise ProviderUnavailable(reason) from None
        description = refusal.error_description or ""
        for secret in filter(None, (settings.client_secret, *secrets)):
            description = description.replace(secret, HIDDEN)
        raise ProviderError(provider_refusal(refusal.error, description))

    def _auth_method(self) -> str:
        if not self._settings.client_secret:
            return "none"
        supported = self._metadata().token_endpoint_auth_methods_supported
        return "client_secret_basic" if "client_secret_basic" in supported else "client_secret_post"

    def _verified_claims(self, response: _TokenResponse, login: Login) -> Mapping[str, Any]:
        """Return the claims of the ID token, after the checks of OpenID Connect Core, section 3.1.3.7."""
        if response.id_token is None:
            raise ProviderError("the identity provider has sent no ID token: allow the scope openid for this client")
        settings, now_ms = self._settings, time.time_ns() // 1_000_000
        rules = ClaimRules(issuer=settings.issuer, audiences=(settings.client_id,))
        expected = {"nonce": login.nonce, "client_id": settings.client_id, "access_token": response.access_token}
        try:
            header, claims = read_token(response.id_token)
            if fault := clock_fault(claims, now_ms, rules.clock_skew_ms):
                raise ProviderError(fault)
            # Logins are rare, so each fetches the current keys.
            verifier = TokenVerifier(BearerSettings(jwks_url=self._metadata().jwks_uri, claims=rules))
            verifier.verify(response.id_token, now_ms)
            CodeIDToken(claims, header, params=expected).validate(now_ms // 1000, rules.clock_skew_ms // 1000)
        except SettingError as error:
            raise ProviderError(f"the ID token cannot be verified: {error.reason}") from None
        except AuthenticationFailed as error:
            raise ProviderError(f"the ID token is refused: {error.cause}") from None
        except JoseError as error:
            raise ProviderError(f"the ID token is refused: {error.description}") from None
        return claims


def _tokens(response: _TokenResponse, requested_at: float, refresh_token: str | None) -> Tokens:
    """``refresh_token`` stays in use unless the provider replaces it."""
    return Tokens(
        access=response.access_token,
        refresh=response.refresh_token or refresh_token,
        issued_at=requested_at,
        lifetime_seconds=response.expires_in or _lifetime_seconds(response.access_token),
    )


def _lifetime_seconds(access_token: str) -> float:
    with suppress(AuthenticationFailed, KeyError, TypeError, OverflowError):
        return max(1.0, float(read_token(access_token)[1]["exp"] - time.time()))
    return DEFAULT_LIFETIME_SECONDS
