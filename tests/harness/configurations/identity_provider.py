"""An identity provider with the paths `/keys` and `/token`."""

import base64
import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import parse_qs

import pytest

from harness.http_stub import Reply, Request, http_stub
from harness.signed_tokens import signed_token

ORIGIN = "https://login.example.org"
"""Its address in the configurations, and the issuer of its tokens."""


@contextmanager
def identity_provider() -> Iterator[str]:
    """Serve, and yield the URL. Only a token for the scope `kafka` has an audience."""
    jwt = pytest.importorskip("jwt")
    key = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.rsa").generate_private_key(65537, 2048)
    published = jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), as_dict=True) | {"kid": "1", "alg": "RS256"}

    def respond(request: Request) -> Reply:
        if request.target == "/keys":
            return Reply(200, {"keys": [published]})
        client, _, secret = base64.b64decode(request.headers["Authorization"].split()[1]).decode().partition(":")
        if secret != f"{client}-secret":
            return Reply(401, {"error": "invalid_client"})
        now = int(time.time())
        claims = {"iss": ORIGIN, "sub": client, "client_id": client, "iat": now, "exp": now + 3600}
        if parse_qs(request.body.decode()).get("scope") == ["kafka"]:
            claims["aud"] = "kafka"
        token = signed_token(claims, key, "RS256", {"kid": "1"})
        return Reply(200, {"access_token": token, "token_type": "Bearer", "expires_in": 3600})

    with http_stub(respond) as stub:
        yield stub.url
