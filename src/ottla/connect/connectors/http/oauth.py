"""The HTTP sink's bearer tokens, from its ``oauth2.*`` settings."""

import math

from ottla.connect.api import Values
from ottla.connect.connectors.http.settings import (
    OAUTH2_CLIENT_AUTH_MODE,
    OAUTH2_CLIENT_HEADER_SEPARATOR,
    OAUTH2_CLIENT_HEADERS,
    OAUTH2_CLIENT_ID,
    OAUTH2_CLIENT_SCOPE,
    OAUTH2_CLIENT_SECRET,
    OAUTH2_TOKEN_PROPERTY,
    parse_headers,
)
from ottla.runtime.http_client import HttpClient, TransportError
from ottla.runtime.token_grant import GrantSettings, TokenGrant


class Tokens:
    """Keeps a token until it is about to expire or the API refuses it."""

    def __init__(self, config: Values, client: HttpClient) -> None:
        settings = GrantSettings(
            client_id=config[OAUTH2_CLIENT_ID],
            client_secret=config[OAUTH2_CLIENT_SECRET],
            scope=config[OAUTH2_CLIENT_SCOPE],
            credentials_in_body=config[OAUTH2_CLIENT_AUTH_MODE] != "header",
            headers=parse_headers(config[OAUTH2_CLIENT_HEADERS], config[OAUTH2_CLIENT_HEADER_SEPARATOR]),
            token_field=config[OAUTH2_TOKEN_PROPERTY],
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
