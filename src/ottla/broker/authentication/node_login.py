"""The TLS context and the SASL credentials with which this node connects to one listener of the other nodes.

Towards other nodes a node is a client, so the mechanisms are those of ``ottla.client``.
"""

import base64
import time
from collections.abc import Awaitable, Callable
from ssl import SSLContext
from typing import Final

import msgspec

from ottla.client import OAuthBearer, Plain, ScramSha256, ScramSha512
from ottla.client._internal import ClientCredentials, Credentials, Sasl
from ottla.config.authentication import LoginConfig
from ottla.net.peer import Peer
from ottla.runtime.tls.client import Tls
from ottla.runtime.tls.server import ServerTls
from ottla.settings.errors import ConfigError, SettingError

UNSIGNED_TOKEN_SECONDS: Final = 3600
_WITH_PASSWORD: Final[dict[str, Callable[[str, str], Sasl]]] = {
    "PLAIN": Plain,
    "SCRAM-SHA-256": ScramSha256,
    "SCRAM-SHA-512": ScramSha512,
}


class SecuredLogin:
    """Implements ``NodeLogin``."""

    def __init__(self, tls: ServerTls | None, login: LoginConfig | None) -> None:
        """Raises ``SettingError``."""
        self._tls = tls
        self._credentials = Credentials(sasl=None if login is None else _sasl(login))

    @property
    def context(self) -> SSLContext | None:
        return None if self._tls is None else self._tls.client_context()

    @property
    def authenticate(self) -> Callable[[Peer], Awaitable[float]] | None:
        return self._credentials.authenticate


def _sasl(login: LoginConfig) -> Sasl:
    if login.mechanism in _WITH_PASSWORD:
        return _WITH_PASSWORD[login.mechanism](login.name, login.secret)
    if login.token_url is None:
        return OAuthBearer(lambda: _unsigned_token(login.name))
    try:
        tokens = ClientCredentials(login.token_url, login.name, login.secret, scope=login.scope, tls=Tls().context)
    except ConfigError as error:
        raise SettingError("sasl.oauthbearer.token.endpoint.url", str(error)) from None
    return OAuthBearer(tokens, login.extensions)


def _unsigned_token(subject: str) -> str:
    now = int(time.time())
    parts = ({"alg": "none"}, {"sub": subject, "iat": now, "exp": now + UNSIGNED_TOKEN_SECONDS})
    return "".join(base64.urlsafe_b64encode(msgspec.json.encode(part)).decode().rstrip("=") + "." for part in parts)
