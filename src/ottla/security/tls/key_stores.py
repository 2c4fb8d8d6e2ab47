"""Decides, as Java does, which certificates of a JKS or PKCS12 store are trusted and which keys are presented.

The content decides the format: ``keytool`` has written PKCS12 since Java 9, whatever the file's name, and Java opens
either format under either type. Every function raises only ``StoreError``.
"""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from msgspec import Struct

from ottla.security.tls import jks, pem
from ottla.security.tls.certificates import key_type_of, signs_without_being_authority, subject_of
from ottla.security.tls.entries import Contents, Entry, StoreError

_JCEKS_MAGIC: Final = b"\xce\xce\xce\xce"
_PKCS12_VERSION: Final = b"\x02\x01\x03"
_PREFERRED_KEY_TYPES: Final = ("EC", "Ed25519", "Ed448", "RSA", "RSASSA-PSS")
"""In the order of the signature schemes that Java and OpenSSL offer."""
_NO_AUTHORITY: Final = (
    "is not trusted: it may sign certificates, but lacks basicConstraints=CA:TRUE, which Java requires"
)
_NOT_MARKED: Final = (
    "its certificates are trusted here, but Java ignores them because they are not marked as trusted; "
    "for Java programs, use a PEM file or make the store with `keytool -importcert`"
)
_HASH_MAP_BUCKETS: Final = 16
_HASH_MAP_LOAD: Final = 0.75


class NothingTrusted(StoreError):
    """A trust store is intact, but has no trusted certificate."""


class Trusted(Struct, frozen=True, kw_only=True):
    """The trust anchors of a store in DER; at least one."""

    certificates: list[bytes]
    remarks: list[str]
    """For the operator, such as why a certificate is left out."""


class Keys(Struct, frozen=True, kw_only=True):
    """The keys of a store that a handshake can use: one of each type, the preferred one first."""

    chains: list[str]
    """Each is the PEM text of a certificate chain and its key."""
    remark: str | None = None
    """Names the keys that are not used."""

    def __repr__(self) -> str:
        return f"Keys({len(self.chains)})"


def is_key_store(content: bytes) -> bool:
    """Return True for Java's formats. PKCS12 is a DER sequence that starts with its version."""
    is_pkcs12 = content.startswith(b"\x30") and _PKCS12_VERSION in content[2:9]
    return is_pkcs12 or content.startswith((jks.MAGIC, _JCEKS_MAGIC))


def trusted_certificates(content: bytes, password: str | None) -> Trusted:
    """Return the certificate entries, and the first certificate of each key's chain."""
    with _reporting_corruption():
        contents = _read(content, password)
    entries = [entry for entry in contents.entries if entry.certificates and entry.is_visible_to_java]
    if entries:
        return as_anchors([entry.certificates[0] for entry in entries])
    if contents.needs_password:
        raise NothingTrusted("the certificates of this PKCS12 store are encrypted, and its password is not set")
    if contents.entries or not contents.unmarked:
        raise NothingTrusted("the store has no trusted certificate")
    # The output of `openssl pkcs12 -nokeys` can serve no other purpose, and 0.3.0 trusted it.
    trusted = as_anchors(contents.unmarked)
    return Trusted(certificates=trusted.certificates, remarks=[*trusted.remarks, _NOT_MARKED])


def as_anchors(certificates: list[bytes]) -> Trusted:
    """Leave out the certificates that OpenSSL would accept as authorities, and Java does not."""
    with _reporting_corruption():
        left_out = [certificate for certificate in certificates if signs_without_being_authority(certificate)]
        remarks = [f"{subject_of(certificate)} {_NO_AUTHORITY}" for certificate in left_out]
    if len(left_out) == len(certificates):
        raise NothingTrusted(remarks[0])
    kept = [certificate for certificate in certificates if certificate not in left_out]
    return Trusted(certificates=kept, remarks=remarks)


def keys(content: bytes, password: str | None, key_password: str) -> Keys:
    """Return the keys that Java's default key manager would present; at least one."""
    with _reporting_corruption():
        contents = _read(content, password)
        entries = [entry for entry in contents.entries if entry.decrypt_key is not None]
        if not entries:
            raise StoreError("the store has no private key")
        entries = [entry for entry in entries if entry.certificates]
        if not entries:
            reason = (
                "its password is not set" if contents.needs_password else "the store has no certificate for its key"
            )
            raise StoreError(reason)
        chosen = _choose(entries)
        chains = [_chain_and_key(entry, key_password) for entry in chosen]
    if len(chosen) == len(entries):
        return Keys(chains=chains)
    unused = [entry for entry in entries if entry not in chosen]
    return Keys(chains=chains, remark=f"it has several keys: {_aliases(chosen)} is used, but not {_aliases(unused)}")


def _read(content: bytes, password: str | None) -> Contents:
    if content.startswith(jks.MAGIC):
        return jks.read(content, password)
    if content.startswith(_JCEKS_MAGIC):
        raise StoreError(
            "JCEKS is not supported; convert the file with "
            "`keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 -deststoretype pkcs12`"
        )
    from ottla.security.tls import pkcs12  # noqa: PLC0415 - only for this format

    return pkcs12.read(content, password)


@contextmanager
def _reporting_corruption() -> Iterator[None]:
    """The readers unpack the structure that they expect, and so fail with a generic error on any other."""
    try:
        yield
    except StoreError:
        raise
    except ValueError, IndexError:
        raise StoreError("the store is truncated or corrupt") from None


def _choose(entries: list[Entry]) -> list[Entry]:
    by_type: dict[str, Entry] = {}
    for entry in _in_hash_map_order(entries):
        by_type.setdefault(key_type_of(entry.certificates[0]), entry)
    chosen = [by_type[key_type] for key_type in _PREFERRED_KEY_TYPES if key_type in by_type]
    if not chosen:
        raise StoreError(
            f"keys of the type {', '.join(by_type)} are not supported; make one with `keytool -genkeypair -keyalg RSA`"
        )
    return chosen


def _in_hash_map_order(entries: list[Entry]) -> list[Entry]:
    """Java takes the first suitable key from a ``HashMap`` of aliases. Another key would be another principal."""
    buckets = _HASH_MAP_BUCKETS
    while len(entries) > buckets * _HASH_MAP_LOAD:
        buckets *= 2

    def bucket(entry: Entry) -> int:
        code = 0
        for (unit,) in struct.iter_unpack(">H", entry.alias.encode("utf-16-be")):
            code = (31 * code + unit) & 0xFFFFFFFF
        return (code ^ code >> 16) % buckets

    return sorted(entries, key=bucket)


def _chain_and_key(entry: Entry, key_password: str) -> str:
    assert entry.decrypt_key is not None
    chain = "".join(pem.encode("CERTIFICATE", certificate) for certificate in entry.certificates)
    return chain + pem.encode("PRIVATE KEY", entry.decrypt_key(key_password))


def _aliases(entries: list[Entry]) -> str:
    return " or ".join(repr(entry.alias) for entry in entries)
