"""SASL/OAUTHBEARER (RFC 7628), and the rules for the claims of a JSON Web Token (RFC 7519).

Signatures are verified elsewhere, because the keys come from the network: see ``runtime.bearer_tokens``.
"""

import base64
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.security.identity import AuthenticationFailed, Identity, user_principal
from ottla.security.sasl.exchange import decode_message, quoted

INVALID_TOKEN: Final = '{"status":"invalid_token"}'  # noqa: S105 - the reply of RFC 7628
_SECONDS_MAX: Final = 2**40
"""Later times are not plausible, and a session's lifetime must fit 64 bits."""
_INITIAL: Final = re.compile(
    r"n,(?:a=(?P<authorization_id>[^\0\x01,]++))?,\x01(?P<pairs>(?:[A-Za-z]++=[ -~\t\r\n]++\x01)++)\x01"
)
_AUTH: Final = re.compile(r"auth=bearer +([\w.~+/-]++=*)", re.IGNORECASE | re.ASCII)


class ClaimRules(Struct, frozen=True, kw_only=True):
    """The claims that a token must have. Without an ``issuer`` or ``audiences``, that claim is not checked."""

    issuer: str | None = None
    audiences: tuple[str, ...] = ()
    subject_claim: str = "sub"
    clock_skew_ms: int = 30_000
    reserved_users: tuple[str, ...] = ()
    """Those of other mechanisms. The provider may let its users choose their names."""

    def identity_of(self, claims: Mapping[str, Any], now_ms: int) -> Identity:
        """Return the user of a token whose signature is valid. Raises ``AuthenticationFailed``."""
        expires_ms = _time_ms(claims, "exp")
        if expires_ms + self.clock_skew_ms <= now_ms:
            raise invalid_token(f"it expired {(now_ms - expires_ms) // 1000} s ago")
        for name in ("nbf", "iat"):
            if name in claims and _time_ms(claims, name) - self.clock_skew_ms > now_ms:
                raise invalid_token(f"its {name} claim is in the future")
        if self.issuer is not None and claims.get("iss") != self.issuer:
            raise invalid_token(f"its issuer is {quoted(str(claims.get('iss')))}, not {self.issuer!r}")
        audience = claims.get("aud")
        audiences = audience if isinstance(audience, list) else [audience]
        if self.audiences and not any(name in audiences for name in self.audiences):
            raise invalid_token(f"its audience is {quoted(str(audience))}, not one of {', '.join(self.audiences)}")
        subject = claims.get(self.subject_claim)
        if not isinstance(subject, str) or not subject.strip():
            raise invalid_token(f"it has no {self.subject_claim} claim")
        if subject in self.reserved_users:
            raise invalid_token(f"its user {quoted(subject)} is reserved for another login")
        return Identity(
            user_principal(subject), expires_ms=expires_ms if expires_ms > now_ms else expires_ms + self.clock_skew_ms
        )


class BearerExchange:
    """Implements ``Exchange``. A rejected token is answered with a status; the client's next message then fails."""

    def __init__(self, verify: Callable[[str, int], Identity]) -> None:
        """``verify`` gets a token and the time. It raises ``AuthenticationFailed``."""
        self._verify = verify
        self._rejection: AuthenticationFailed | None = None
        self.identity: Identity | None = None

    def step(self, message: bytes, now_ms: int) -> bytes:
        if self._rejection is not None:
            raise self._rejection
        token, authorization_id = read_initial_message(message)
        try:
            identity = self._verify(token, now_ms)
        except AuthenticationFailed as error:
            self._rejection = error
            return INVALID_TOKEN.encode()
        if authorization_id is not None and user_principal(authorization_id) != identity.principal:
            raise AuthenticationFailed(
                "Authentication failed: Client requested an authorization id that is different from the token's "
                "principal name"
            )
        self.identity = identity
        return b""


def read_initial_message(message: bytes) -> tuple[str, str | None]:
    """Return the token and the authorization id in a client's first message. Raises ``AuthenticationFailed``."""
    initial = _INITIAL.fullmatch(decode_message(message, "OAUTHBEARER"))
    if initial is not None:
        for pair in initial["pairs"].split("\x01"):
            if auth := _AUTH.fullmatch(pair):
                return auth[1], initial["authorization_id"]
    raise AuthenticationFailed("Invalid OAUTHBEARER client first message")


def read_token(token: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the header and the claims of a token, without verifying it. Raises ``AuthenticationFailed``."""
    try:
        header, claims, _signature = token.split(".")
        return _json_object(header), _json_object(claims)
    except ValueError, msgspec.DecodeError, RecursionError:
        raise invalid_token("it is not a JSON Web Token") from None


def invalid_token(reason: str) -> AuthenticationFailed:
    """Return the error for a rejected token. The client does not learn the reason."""
    return AuthenticationFailed(INVALID_TOKEN, f"the token is not valid: {reason}")


def _json_object(part: str) -> dict[str, Any]:
    return msgspec.json.decode(base64.urlsafe_b64decode(part + "=="), type=dict[str, Any])


def _time_ms(claims: Mapping[str, Any], name: str) -> int:
    seconds = claims.get(name)
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds < _SECONDS_MAX:
        raise invalid_token(f"its {name} claim is missing or not a time")
    return int(seconds * 1000)


class BearerSettings(Struct, frozen=True, kw_only=True):
    """How tokens are verified. Without ``jwks_url`` only unsigned tokens are accepted, which is for development."""

    jwks_url: str | None
    refresh_ms: int = 3_600_000
    claims: ClaimRules
