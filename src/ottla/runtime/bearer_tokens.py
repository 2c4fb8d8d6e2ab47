"""Verify bearer tokens with the keys that an identity provider publishes (JWKS, RFC 7517; KIP-768).

PyJWT verifies signatures, and only asymmetric ones. The keys are fetched at the start, periodically, and when a token
names an unknown key. If a later fetch fails, the previous keys stay in use. Serves brokers and HTTP services.
"""

import asyncio
import math
from contextlib import suppress
from time import monotonic
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote, urlsplit

import msgspec

from ottla.runtime.http_client import HttpClient, parse_endpoint
from ottla.runtime.logging import get_logger
from ottla.security.identity import AuthenticationFailed, Identity
from ottla.security.sasl.bearer import BearerSettings, invalid_token, read_token
from ottla.security.sasl.exchange import quoted
from ottla.settings.errors import SettingError

if TYPE_CHECKING:
    from jwt import PyJWK

log = get_logger(__name__)

URL_KEY: Final = "sasl.oauthbearer.jwks.endpoint.url"
FETCH_SECONDS: Final = 5.0
REFETCH_SECONDS: Final = 10.0
"""The shortest time between two fetches for unknown keys, so that clients cannot flood the provider."""
_ALGORITHMS: Final = {
    "RSA": ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"),
    "EC": ("ES256", "ES384", "ES512"),
    "OKP": ("EdDSA",),
}


class TokenVerifier:
    """Verifies the tokens of one identity provider. Use it on one event loop."""

    def __init__(self, settings: BearerSettings) -> None:
        """Fetch the keys. Blocking. Raises ``SettingError``."""
        self.settings = settings
        self._keys = [] if settings.jwks_url is None else _fetch_keys(settings.jwks_url)
        self._refetched_at = -math.inf
        self._fetching = asyncio.Lock()

    async def keep_keys_fresh(self) -> None:
        """Fetch the keys periodically, until the task is cancelled."""
        while self.settings.jwks_url is not None:
            await asyncio.sleep(self.settings.refresh_ms / 1000)
            await self._refresh(self.settings.jwks_url)

    async def fetch_key_for(self, token: str) -> None:
        """Fetch the keys if ``token`` names an unknown one, which the provider may have added. Call it before
        ``verify``."""
        with suppress(AuthenticationFailed):
            if self.settings.jwks_url is None or self._candidates(read_token(token)[0]):
                return
            async with self._fetching:
                if monotonic() - self._refetched_at >= REFETCH_SECONDS:
                    await self._refresh(self.settings.jwks_url)
                    self._refetched_at = monotonic()

    def verify(self, token: str, now_ms: int) -> Identity:
        """Return the user of a token. Raises ``AuthenticationFailed``."""
        header, claims = read_token(token)
        if self.settings.jwks_url is not None:
            self._verify_signature(token, header)
        elif header.get("alg") != "none":
            raise invalid_token(f"it is signed, but {URL_KEY} is not set")
        return self.settings.claims.identity_of(claims, now_ms)

    def _verify_signature(self, token: str, header: dict[str, Any]) -> None:
        import jwt  # noqa: PLC0415 - optional

        candidates = self._candidates(header)
        if not candidates:
            raise invalid_token(f"the provider has no key with the id {quoted(str(header.get('kid')))}")
        for candidate in candidates:
            with suppress(jwt.PyJWTError, ValueError, TypeError, RecursionError):
                jwt.PyJWS().decode(token, candidate, algorithms=[candidate.algorithm_name])
                return
        raise invalid_token(f"its signature (algorithm {quoted(str(header.get('alg')))}) does not verify")

    def _candidates(self, header: dict[str, Any]) -> list["PyJWK"]:
        return [key for key in self._keys if header.get("kid") in (None, key.key_id)]

    async def _refresh(self, url: str) -> None:
        try:
            self._keys = await asyncio.to_thread(_fetch_keys, url)
        except SettingError as error:
            log.warning("signing keys not refreshed; the previous ones stay in use", reason=error)


def _fetch_keys(url: str) -> list["PyJWK"]:
    """Return each signing key once for every algorithm that it allows."""
    try:
        import cryptography  # noqa: F401, PLC0415 - without it PyJWT knows no public keys
        import jwt  # noqa: PLC0415 - optional
    except ImportError:
        raise SettingError(URL_KEY, "verifying tokens needs `pip install 'ottla[oauth]'`") from None
    try:
        published = msgspec.json.decode(_download(url), type=_KeySet).keys
    except msgspec.DecodeError:
        raise SettingError(URL_KEY, "the response is not a JSON Web Key Set") from None
    except (OSError, ValueError) as error:
        raise SettingError(URL_KEY, f"the keys cannot be fetched: {error}") from None
    keys = []
    for fields in published:
        fields.pop("d", None)  # It makes PyJWT load a key pair as a private key, which cannot verify RSA signatures.
        for algorithm in _ALGORITHMS.get(str(fields.get("kty")), ()):
            if fields.get("alg", algorithm) == algorithm and fields.get("use", "sig") == "sig":
                with suppress(jwt.PyJWTError, ValueError, TypeError):
                    keys.append(jwt.PyJWK(fields, algorithm))
    if not keys:
        raise SettingError(URL_KEY, "the key set has no RSA, EC or EdDSA key for signatures")
    return keys


class _KeySet(msgspec.Struct):
    keys: list[dict[str, Any]]


def _download(url: str) -> bytes:
    if url.startswith("file:"):
        with open(unquote(urlsplit(url).path), "rb") as file:
            return file.read()
    response = HttpClient(parse_endpoint(url), connect_seconds=FETCH_SECONDS, read_seconds=FETCH_SECONDS).request("GET")
    if not response.ok:
        raise ConnectionError(response.status_text)
    return response.body
