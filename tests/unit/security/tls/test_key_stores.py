"""A damaged store gives a message for the operator. `tests/interop/test_key_stores.py` covers intact ones."""

from random import Random

import pytest

from harness.store_oracle import STORES
from ottla.security.tls import key_stores
from ottla.security.tls.certificates import first_certificate, subject_of
from ottla.security.tls.entries import StoreError

FILES = ["root.jks", "bob.jks", "root-unprotected.p12"]


@pytest.mark.parametrize("file", FILES)
def test_a_truncated_store_is_refused(file: str) -> None:
    content = (STORES / file).read_bytes()
    for size in range(8, len(content), 7):
        with pytest.raises(StoreError):
            key_stores.trusted_certificates(content[:size], None)


@pytest.mark.parametrize("file", FILES)
def test_damage_raises_nothing_but_a_store_error(file: str) -> None:
    content, random, refused = (STORES / file).read_bytes(), Random(file), 0
    for position in range(0, len(content), 3):
        damaged = content[:position] + random.randbytes(1) + content[position + 1 :]
        try:
            key_stores.trusted_certificates(damaged, None)
            if file == "bob.jks":
                key_stores.keys(damaged, None, "store-secret")
        except StoreError:
            refused += 1
    assert refused > 0


def test_unused_keys_are_named() -> None:
    keys = key_stores.keys((STORES / "alice-then-bob.jks").read_bytes(), "store-secret", "store-secret")
    assert len(keys.chains) == 1
    assert "'alice'" in (keys.remark or "")
    assert "'bob'" in (keys.remark or "")


@pytest.mark.parametrize(
    "name",
    ["null-password", "null-password-3des", "no-mac", "md5-two-key-3des", "sha512-256", "camellia", "camellia-key"],
)
def test_an_unusual_store_without_a_password_is_read(name: str) -> None:
    """The first two are from OpenSSL's `PKCS12_create` with a null password, the others from `openssl pkcs12`."""
    pytest.importorskip("cryptography", reason="cryptography is not installed (extra `pkcs12`)")
    content = (STORES.parent / "pkcs12" / f"{name}.p12").read_bytes()
    (chain,) = key_stores.keys(content, None, "").chains
    assert subject_of(first_certificate(chain)) == "CN=bob"


def test_a_store_without_a_mac_still_asks_for_its_password() -> None:
    pytest.importorskip("cryptography", reason="cryptography is not installed (extra `pkcs12`)")
    content = (STORES / "bob-no-mac.p12").read_bytes()
    with pytest.raises(StoreError, match="its password is not set"):
        key_stores.keys(content, None, "")
    with pytest.raises(StoreError, match="password is wrong"):
        key_stores.keys(content, "wrong", "wrong")
