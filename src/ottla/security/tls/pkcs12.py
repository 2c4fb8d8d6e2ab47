"""Reads PKCS12 (RFC 7292) into the entries that Java finds in it.

A certificate is an entry only with the attribute that ``keytool -importcert`` adds. Any other certificate can only be
part of a key's chain. The reader of ``cryptography`` shows neither that attribute nor a second key
(docs/design/services.md#key-stores).
"""

from collections.abc import Iterator
from functools import partial
from itertools import count
from typing import Final

from msgspec import Struct

from ottla.security.tls import der, pbe
from ottla.security.tls.certificates import names_as_issuer
from ottla.security.tls.der import Element
from ottla.security.tls.entries import WRONG_KEY_PASSWORD, WRONG_STORE_PASSWORD, Contents, Entry, StoreError

_DATA: Final = "1.2.840.113549.1.7.1"
_ENCRYPTED_DATA: Final = "1.2.840.113549.1.7.6"
_PLAIN_KEY_BAG: Final = "1.2.840.113549.1.12.10.1.1"
_ENCRYPTED_KEY_BAG: Final = "1.2.840.113549.1.12.10.1.2"
_CERTIFICATE_BAG: Final = "1.2.840.113549.1.12.10.1.3"
_FRIENDLY_NAME: Final = "1.2.840.113549.1.9.20"
_LOCAL_KEY_ID: Final = "1.2.840.113549.1.9.21"
_TRUSTED_KEY_USAGE: Final = "2.16.840.1.113894.746875.1.1"


class _Bag(Struct, frozen=True, kw_only=True):
    kind: str
    value: Element
    alias: str | None
    key_id: bytes | None
    is_trusted: bool

    def certificate(self) -> bytes:
        _type, wrapped = self.value.children()
        return wrapped.only_child().octets()


def read(content: bytes, password: str | None) -> Contents:
    """Return the entries. Without a password, the encrypted parts are left out, as in Java. Raises ``ValueError``."""
    try:
        return _read(content, password)
    except pbe.UnknownAlgorithm as unknown:
        try:
            return _read_with_cryptography(content, password)
        except ImportError, ValueError:
            raise StoreError(f"the store's password is wrong, or {unknown}") from None


def _read_with_cryptography(content: bytes, password: str | None) -> Contents:
    """Read a store with one of OpenSSL's other ciphers. Only its first key is found, and no certificate is marked."""
    from cryptography.hazmat.primitives.serialization import (  # noqa: PLC0415 - optional
        Encoding,
        NoEncryption,
        PrivateFormat,
        pkcs12,
    )

    key, own, others = pkcs12.load_key_and_certificates(content, password.encode() if password else None)
    certificates = [certificate.public_bytes(Encoding.DER) for certificate in (own, *others) if certificate is not None]
    if key is None or own is None:
        return Contents(entries=[], unmarked=certificates)
    plain = key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    return Contents(entries=[Entry(alias="1", certificates=certificates, decrypt_key=lambda _password: plain)])


def _read(content: bytes, password: str | None) -> Contents:
    _version, safe, *mac = der.first(content).children()
    kind, wrapped = safe.children()
    if kind.oid() != _DATA:
        raise StoreError("a PKCS12 store that is signed with a public key is not supported")
    authenticated = wrapped.only_child().octets()
    if password and mac and not pbe.is_authentic(mac[0], authenticated, password):
        raise StoreError(WRONG_STORE_PASSWORD)
    if not password:
        # A setting cannot tell an empty password from none.
        password = "" if not mac or pbe.is_authentic(mac[0], authenticated, "") else None
    parts = [_open(part, password) for part in der.first(authenticated).children()]
    bags = [_bag(bag) for part in parts if part is not None for bag in part.children()]
    unmarked = [bag.certificate() for bag in bags if bag.kind == _CERTIFICATE_BAG and not bag.is_trusted]
    # An alias that occurs again replaces the earlier entry.
    by_alias = {entry.alias: entry for entry in _entries(bags, password)}
    return Contents(entries=list(by_alias.values()), unmarked=unmarked, needs_password=None in parts)


def _open(part: Element, password: str | None) -> Element | None:
    """Return the sequence of bags in a part of the store, or None if that needs the missing password."""
    kind, wrapped = part.children()
    if kind.oid() == _DATA:
        return der.first(wrapped.only_child().octets())
    if kind.oid() != _ENCRYPTED_DATA:
        raise StoreError("a PKCS12 store that is encrypted with a public key is not supported")
    if password is None:
        return None
    _version, info = wrapped.only_child().children()
    _kind, algorithm, encrypted = info.children()
    bags = pbe.decrypt(algorithm, encrypted.octets(), password)
    if bags is None and password:
        raise StoreError(WRONG_STORE_PASSWORD)
    return bags


def _bag(element: Element) -> _Bag:
    kind, wrapped, *attribute_sets = element.children()
    attributes = {}
    for attribute_set in attribute_sets:
        for attribute in attribute_set.children():
            name, values = attribute.children()
            attributes[name.oid()] = values
    alias = attributes.get(_FRIENDLY_NAME)
    key_id = attributes.get(_LOCAL_KEY_ID)
    return _Bag(
        kind=kind.oid(),
        value=wrapped.only_child(),
        alias=None if alias is None else alias.only_child().octets().decode("utf-16-be").lower(),
        key_id=None if key_id is None else key_id.only_child().octets(),
        is_trusted=_TRUSTED_KEY_USAGE in attributes,
    )


def _entries(bags: list[_Bag], store_password: str | None) -> Iterator[Entry]:
    certificates = [bag for bag in bags if bag.kind == _CERTIFICATE_BAG]
    numbers = map(str, count(1))  # Java numbers the entries that have no name.
    for bag in bags:
        if bag.kind == _CERTIFICATE_BAG and bag.is_trusted:
            yield Entry(alias=bag.alias or next(numbers), certificates=[bag.certificate()])
        elif bag.kind in (_ENCRYPTED_KEY_BAG, _PLAIN_KEY_BAG):
            if bag.kind == _ENCRYPTED_KEY_BAG:
                pbe.cipher_of(bag.value.children()[0])  # An unknown one needs the other reader.
            yield Entry(
                alias=bag.alias or next(numbers),
                certificates=_chain(bag, certificates),
                decrypt_key=partial(_decrypt_key, bag, store_password),
                is_visible_to_java=bag.kind == _ENCRYPTED_KEY_BAG,
            )


def _chain(key: _Bag, bags: list[_Bag]) -> list[bytes]:
    """Return the certificate of a key, followed by those of its issuers that the store has."""
    own = _certificate_of(key, [bag for bag in bags if not bag.is_trusted])
    if own is None:
        return []
    chain = [own.certificate()]
    candidates = [bag.certificate() for bag in bags]
    while not names_as_issuer(chain[-1], chain[-1]):
        issuer = next((candidate for candidate in candidates if names_as_issuer(chain[-1], candidate)), None)
        if issuer is None or issuer in chain:
            break
        chain.append(issuer)
    return chain


def _certificate_of(key: _Bag, bags: list[_Bag]) -> _Bag | None:
    same_id = [bag for bag in bags if key.key_id is not None and bag.key_id == key.key_id]
    same_alias = [bag for bag in bags if key.alias is not None and bag.alias == key.alias]
    same_both = [bag for bag in same_id if bag in same_alias]
    # Some tools write one key and its chain without any attribute.
    unlabelled = bags[:1] if key.key_id is None else []
    return next(iter(same_both or same_id or same_alias or unlabelled), None)


def _decrypt_key(bag: _Bag, store_password: str | None, key_password: str) -> bytes:
    if bag.kind == _PLAIN_KEY_BAG:
        return bag.value.encoded
    algorithm, encrypted = bag.value.children()
    # `keytool` ignores -keypass for PKCS12, and encrypts the key with the store's password.
    for password in (key_password, store_password or ""):
        key = pbe.decrypt(algorithm, encrypted.octets(), password)
        if key is not None:
            return key.encoded
    raise StoreError(WRONG_KEY_PASSWORD)
