"""The settings of single sign-on. `ottla start` validates them, so this module imports no HTTP or OAuth library."""

from collections.abc import Mapping
from importlib.util import find_spec
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

from msgspec import Struct

from ottla.model.hosts import is_loopback
from ottla.services.security.settings import AUTHENTICATION, BEARER, SecuritySettings
from ottla.settings.errors import SettingError
from ottla.settings.values import parse_integer

ISSUER: Final = "ottla.console.oidc.issuer.url"
CLIENT_ID: Final = "ottla.console.oidc.client.id"
CLIENT_SECRET: Final = "ottla.console.oidc.client.secret"  # noqa: S105 - the name of a setting
REDIRECT_URI: Final = "ottla.console.oidc.redirect.uri"
SCOPE: Final = "ottla.console.oidc.scope"
PARAMETERS: Final = "ottla.console.oidc.parameters"
SESSION_MAX: Final = "ottla.console.oidc.session.max.ms"
KEYS: Final = (ISSUER, CLIENT_ID, CLIENT_SECRET, REDIRECT_URI, SCOPE, PARAMETERS, SESSION_MAX)

DEFAULT_SCOPE: Final = "profile email"
DEFAULT_SESSION_MS: Final = 12 * 3_600_000
_OWN_PARAMETERS: Final = (
    *("response_type", "response_mode", "client_id", "redirect_uri", "scope"),
    *("state", "nonce", "code_challenge", "code_challenge_method"),
)


class SsoSettings(Struct, frozen=True, kw_only=True):
    """The console as a client of an identity provider."""

    issuer: str
    client_id: str
    client_secret: str = ""
    redirect_uri: str = ""
    """The address of the console's page. Its default is added once the console listens."""
    scopes: tuple[str, ...] = ("openid",)
    parameters: Mapping[str, list[str]] = {}
    """Further ones of the authorization request."""
    session_seconds_max: float = DEFAULT_SESSION_MS / 1000

    def __repr__(self) -> str:
        return f"SsoSettings({self.issuer!r}, {self.client_id!r}, ...)"

    @property
    def warnings(self) -> tuple[str, ...]:
        urls = {ISSUER: urlsplit(self.issuer), REDIRECT_URI: urlsplit(self.redirect_uri)}
        return tuple(
            f"{key} is not an https:// URL, so credentials cross the network in plain text"
            for key, url in urls.items()
            if url.scheme == "http" and not is_loopback(url.hostname or "")
        )


def sso_settings(config: Mapping[str, Any]) -> SsoSettings | None:
    """Return None without single sign-on. Raises ``SettingError``, also if its extra is not installed."""
    given = {key: text for key in KEYS if (text := str(config.get(key, "")).strip())}
    if not given:
        return None
    for key in (ISSUER, CLIENT_ID):
        if key not in given:
            raise SettingError(key, "single sign-on needs this setting")
    settings = SsoSettings(
        issuer=_url(given, ISSUER),
        client_id=given[CLIENT_ID],
        client_secret=given.get(CLIENT_SECRET, ""),
        redirect_uri=_url(given, REDIRECT_URI) if REDIRECT_URI in given else "",
        scopes=tuple(dict.fromkeys(("openid", *given.get(SCOPE, DEFAULT_SCOPE).replace(",", " ").split()))),
        parameters=_parameters(given.get(PARAMETERS, "")),
        session_seconds_max=_session_ms(given.get(SESSION_MAX, str(DEFAULT_SESSION_MS))) / 1000,
    )
    if not all(map(find_spec, ("authlib", "jwt", "cryptography"))):
        raise SettingError(ISSUER, "single sign-on needs `pip install 'ottla[sso]'`")
    return settings


def check_accepts_tokens(security: SecuritySettings) -> None:
    """Raise ``SettingError`` unless services with these settings accept the tokens of the console's users."""
    if BEARER not in security.methods:
        raise SettingError(
            ISSUER,
            f"single sign-on needs brokers with the SASL mechanism OAUTHBEARER, as those of `ottla start --secure` "
            f"then have, and {BEARER} in {AUTHENTICATION}",
        )


def with_redirect_uri(config: Mapping[str, str], address: str) -> dict[str, str]:
    """Return the settings of a console that listens at ``address``, which is the default of its redirect URI."""
    if config.get(ISSUER, "").strip() and not config.get(REDIRECT_URI, "").strip():
        return {**config, REDIRECT_URI: f"{address}/"}
    return dict(config)


def _url(given: Mapping[str, str], key: str) -> str:
    url = given[key]
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or any(sign in url for sign in "@?#"):
        raise SettingError(key, "expected https://HOST[:PORT][/PATH], without a user, a query or a fragment")
    return url


def _parameters(text: str) -> dict[str, list[str]]:
    try:
        parameters = parse_qs(text, strict_parsing=True)
    except ValueError:
        raise SettingError(PARAMETERS, "expected NAME=VALUE&NAME=VALUE, as in a URL") from None
    if own := next((name for name in _OWN_PARAMETERS if name in parameters), None):
        raise SettingError(PARAMETERS, f"the console sets {own} itself")
    return parameters


def _session_ms(text: str) -> int:
    try:
        milliseconds = parse_integer(text)
    except ValueError:
        milliseconds = 0
    if milliseconds <= 0:
        raise SettingError(SESSION_MAX, f"expected a positive integer, not {text!r}")
    return milliseconds
