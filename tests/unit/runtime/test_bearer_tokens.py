"""Signatures of bearer tokens, with the keys of an identity provider on this machine."""

import asyncio
import base64
import json
import sys
from itertools import product
from typing import Any

import pytest

from harness.credentials import unsigned_token
from harness.http_stub import Reply, http_stub
from harness.secured_nodes import until
from harness.signed_tokens import signed_token
from ottla.runtime.bearer_tokens import TokenVerifier
from ottla.security.identity import AuthenticationFailed
from ottla.security.sasl.bearer import BearerSettings, ClaimRules
from ottla.settings.errors import SettingError

jwt = pytest.importorskip("jwt")
ec = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ec")
ed25519 = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ed25519")
rsa = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.rsa")
pytestmark = pytest.mark.slow

CLAIMS = {"sub": "alice", "iss": "idp", "aud": "kafka", "iat": 0, "exp": 200}
OLD, NEW = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP256R1())
OLD_JWK = jwt.algorithms.RSAAlgorithm.to_jwk(OLD.public_key(), as_dict=True) | {"kid": "old", "alg": "RS256"}
NEW_JWK = jwt.algorithms.ECAlgorithm.to_jwk(NEW.public_key(), as_dict=True) | {"kid": "new"}
SHARED_JWK = {"kty": "oct", "kid": "shared", "k": "a" * 64}


def verifier_of(url: str, **changes: Any) -> TokenVerifier:
    return TokenVerifier(BearerSettings(jwks_url=url, claims=ClaimRules(issuer="idp", audiences=("kafka",)), **changes))


def accepts(verifier: TokenVerifier, token: str) -> bool:
    try:
        return verifier.verify(token, 100_000).principal == "User:alice"
    except AuthenticationFailed:
        return False


def test_only_signatures_of_published_keys_are_accepted() -> None:
    with http_stub(Reply(200, {"keys": [SHARED_JWK, OLD_JWK, NEW_JWK | {"use": "enc"}]})) as provider:
        verifier = verifier_of(provider.url)
    valid = signed_token(CLAIMS, OLD, "RS256", {"kid": "old"})
    assert accepts(verifier, valid)
    assert accepts(verifier, signed_token(CLAIMS, OLD, "RS256"))
    header, _, signature = valid.split(".")
    forged = {
        "unsigned": unsigned_token(**CLAIMS),
        "other claims": f"{header}.{unsigned_token(**CLAIMS | {'exp': 999}).split('.')[1]}.{signature}",
        "other key": signed_token(CLAIMS, NEW, "ES256", {"kid": "old"}),
        "key for encryption": signed_token(CLAIMS, NEW, "ES256", {"kid": "new"}),
        "other algorithm": signed_token(CLAIMS, OLD, "PS256", {"kid": "old"}),
        "symmetric": signed_token(CLAIMS, jwt.PyJWK(SHARED_JWK).key, "HS256", {"kid": "shared"}),
        "other audience": signed_token(CLAIMS | {"aud": "mail"}, OLD, "RS256"),
    }
    assert [name for name, token in forged.items() if accepts(verifier, token)] == []


@pytest.mark.parametrize(
    ("key", "algorithm"),
    [
        *((OLD, algorithm) for algorithm in ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")),
        (NEW, "ES256"),
        (ec.generate_private_key(ec.SECP384R1()), "ES384"),
        (ec.generate_private_key(ec.SECP521R1()), "ES512"),
        (ed25519.Ed25519PrivateKey.generate(), "EdDSA"),
    ],
)
def test_a_key_that_names_no_algorithm_allows_those_of_its_type(key: Any, algorithm: str) -> None:
    published = jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)
    with http_stub(Reply(200, {"keys": [published]})) as provider:
        verifier = verifier_of(provider.url)
    assert accepts(verifier, signed_token(CLAIMS, key, algorithm))


@pytest.mark.parametrize(
    ("key", "algorithm"), [(OLD, "RS256"), (NEW, "ES256"), (ed25519.Ed25519PrivateKey.generate(), "EdDSA")]
)
def test_a_key_pair_in_the_key_set_verifies_with_its_public_key(key: Any, algorithm: str) -> None:
    pair = jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True)
    with http_stub(Reply(200, {"keys": [pair]})) as provider:
        verifier = verifier_of(provider.url)
    valid = signed_token(CLAIMS, key, algorithm)
    assert accepts(verifier, valid)
    header, _, signature = valid.split(".")
    assert not accepts(verifier, f"{header}.{unsigned_token(**CLAIMS | {'exp': 999}).split('.')[1]}.{signature}")


def test_a_field_of_any_type_is_rejected_cleanly() -> None:
    """The header is read before the signature is verified, so any client chooses its content."""
    values = [None, True, -1, 1e308, 10**400, "", "none", "\ud800", "x" * 9000, [], [[]], ["b64"], {}, {"a": {}}]
    with http_stub(Reply(200, {"keys": [OLD_JWK, NEW_JWK]})) as provider:
        verifier = verifier_of(provider.url)
    _, claims, signature = signed_token(CLAIMS, NEW, "ES256").split(".")
    for name, value in product(("alg", "kid", "typ", "crit", "b64", "jwk"), values):
        header = base64.urlsafe_b64encode(json.dumps({"alg": "ES256", name: value}).encode()).rstrip(b"=").decode()
        assert not accepts(verifier, f"{header}.{claims}.{signature}"), (name, value)
    for name, value in product(("iss", "aud", "exp"), values):
        token = signed_token(CLAIMS | {name: value}, NEW, "ES256")
        assert not accepts(verifier, token), (name, value)


def test_an_unknown_key_is_fetched_once() -> None:
    async def scenario() -> None:
        with http_stub(Reply(200, {"keys": [OLD_JWK]})) as provider:
            verifier = verifier_of(provider.url)
            provider.default = Reply(200, {"keys": [NEW_JWK]})
            tokens = [signed_token(CLAIMS, NEW, "ES256", {"kid": name}) for name in ("new", "never", "nor this")]
            await asyncio.gather(*map(verifier.fetch_key_for, tokens))
            assert [accepts(verifier, token) for token in tokens] == [True, False, False]
            assert len(provider.requests) == 2

    asyncio.run(scenario())


def test_keys_survive_an_outage_and_withdrawn_ones_end(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        token = signed_token(CLAIMS, OLD, "RS256", {"kid": "old"})
        with http_stub(Reply(200, {"keys": [OLD_JWK]})) as provider:
            verifier = verifier_of(provider.url, refresh_ms=5)
            provider.default = Reply(503)
            refreshing = asyncio.create_task(verifier.keep_keys_fresh())
            await until(lambda: "signing keys not refreshed" in caplog.text)
            assert accepts(verifier, token)
            provider.default = Reply(200, {"keys": [NEW_JWK]})
            await until(lambda: not accepts(verifier, token))
            refreshing.cancel()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("reply", "message"),
    [
        (Reply(404), "cannot be fetched: .*404"),
        (Reply(200, b"<html>"), "not a JSON Web Key Set"),
        (Reply(200, {"keys": [SHARED_JWK, {"kty": "RSA"}]}), "no RSA, EC or EdDSA key"),
    ],
)
def test_a_provider_without_keys_stops_the_start(reply: Reply, message: str) -> None:
    with http_stub(reply) as provider, pytest.raises(SettingError, match=message):
        verifier_of(provider.url)


def test_the_missing_extra_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "jwt", None)
    with pytest.raises(SettingError, match=r"pip install 'ottla\[oauth\]'"):
        verifier_of("file:keys.json")
