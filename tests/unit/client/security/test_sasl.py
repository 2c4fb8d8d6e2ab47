"""The requests with which a client authenticates."""

from __future__ import annotations

import asyncio
from typing import Any

from ottla.client import OAuthBearer
from ottla.client._security.sasl import Credentials
from ottla.wire.apis import ApiKey
from ottla.wire.messages.sasl_authenticate_response import SaslAuthenticateResponse
from ottla.wire.messages.sasl_handshake_response import SaslHandshakeResponse


class Broker:
    """Accepts all credentials."""

    def __init__(self) -> None:
        self.heard: list[bytes] = []

    async def request(self, api: ApiKey, request: Any, _version: int | None = None) -> Any:
        if api is ApiKey.SASL_HANDSHAKE:
            return SaslHandshakeResponse()
        self.heard.append(request.auth_bytes)
        return SaslAuthenticateResponse(session_lifetime_ms=10_000)


def test_extensions_are_sent_with_their_token() -> None:
    broker = Broker()
    sasl = OAuthBearer(lambda: ("secret", {"identityPoolId": "pool-1"}), {"logicalCluster": "lkc-1"})
    authenticate = Credentials(sasl=sasl).authenticate
    assert authenticate is not None
    assert asyncio.run(authenticate(broker)) == 8.5  # type: ignore[arg-type]  # as much of a peer as is used
    assert broker.heard == [b"n,,\1auth=Bearer secret\1logicalCluster=lkc-1\1identityPoolId=pool-1\1\1"]
