"""The HTTP sink's bearer tokens, from its ``oauth2.*`` settings."""

import math

from ottla.connect.api import Values
from ottla.connect.connectors.http.settings import parse_headers
from ottla.runtime.http_client import HttpClient, TransportError
from ottla.runtime.token_grant import GrantSettings, TokenGrant


class Tokens:
    """Keeps a token until it is about to expire or the API refuses it."""

    def __init__(self, config: Values, client: HttpClient) -> None:
        settings = GrantSettings(
            client_id=config["oauth2.client.id"],
            client_secret=config["oauth2.client.secret"],
            scope=config["oauth2.client.scope"],
            credentials_in_body=config["oauth2.client.auth.mode"] != "header",
            headers=parse_headers(config["oauth2.client.headers"], config["oauth2.client.header.separator"]),
            token_field=config["oauth2.token.property"],
            default_lifetime_seconds=math.inf,
        )
        self._grant = TokenGrant(client, settings)

    def authorization(self) -> str:
        """Return the ``Authorization`` header. Raises ``TransportError``."""
        try:
            return f"Bearer {self._grant.token()}"
        except TransportError as error:
            raise TransportError(f"the token endpoint returned no token: {error}", permanent=error.permanent) from None

    def discard(self) -> None:
        self._grant.discard()
