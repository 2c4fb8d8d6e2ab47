"""JSON Web Tokens as an identity provider signs them."""

import json
from typing import Any

import pytest


def signed_token(claims: dict[str, Any], key: Any, algorithm: str, header: dict[str, str] | None = None) -> str:
    """Sign with a private key of `cryptography`, or with the bytes of a shared secret. The claims may be invalid."""
    jwt = pytest.importorskip("jwt")
    fields = jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True)
    return jwt.PyJWS().encode(json.dumps(claims).encode(), jwt.PyJWK(fields, algorithm), algorithm, header)
