"""Finds the endpoints of an identity provider (OpenID Connect Discovery 1.0). It needs no OAuth library."""

from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec import Struct

from ottla.console.sso.settings import ISSUER
from ottla.runtime.http_client import Endpoint, HttpClient, Response, TransportError, is_transient

TIMEOUT_SECONDS: Final = 8.0


class ProviderError(Exception):
    """The provider has refused a request or sent an invalid response. The message names the cause, and no secret."""


class ProviderUnavailable(ProviderError):
    """The provider has not decided on a request."""


class Metadata(Struct, frozen=True, kw_only=True):
    """What a provider publishes about itself."""

    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    end_session_endpoint: str | None = None
    revocation_endpoint: str | None = None
    token_endpoint_auth_methods_supported: tuple[str, ...] = ("client_secret_basic",)


def discover(issuer: str) -> Metadata:
    """Fetch a provider's metadata. Blocking. Raises ``ProviderError``."""
    url = f"{issuer.rstrip('/')}/.well-known/openid-configuration"
    response = send("GET", url)
    if not response.ok:
        raise ProviderError(f"{url} answers {response.status_text}: check {ISSUER}")
    try:
        metadata = msgspec.json.decode(response.body, type=Metadata)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ProviderError(f"{url} is not the metadata of an OpenID provider ({error}): check {ISSUER}") from None
    if metadata.issuer != issuer:
        raise ProviderError(f"the provider's issuer is {metadata.issuer!r}, not {issuer!r}: correct {ISSUER}")
    # The page navigates to some of them, and `file:` would be read from this machine.
    schemes = ("https://",) if issuer.startswith("https:") else ("https://", "http://")
    for name, value in msgspec.structs.asdict(metadata).items():
        if isinstance(value, str) and not value.startswith(schemes):
            raise ProviderError(f"the provider's {name} is not an https:// URL: {value!r}")
    return metadata


def send(method: str, url: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> Response:
    """Return a provider's response. Blocking. Raises ``ProviderUnavailable``."""
    http = HttpClient(Endpoint(url), connect_seconds=TIMEOUT_SECONDS, read_seconds=TIMEOUT_SECONDS)
    try:
        response = http.request(method, body=body, headers={"Accept": "application/json", **(headers or {})})
    except TransportError as error:
        advice = "; for a private authority, set SSL_CERT_FILE" if "certificate" in str(error) else ""
        raise ProviderUnavailable(f"the identity provider at {url} is not available: {error}{advice}") from None
    if is_transient(response.status):
        raise ProviderUnavailable(f"the identity provider at {url} is not available: {response.status_text}")
    return response
