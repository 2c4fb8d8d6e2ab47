"""Reads JKS, the store format of Java 8 and earlier."""

import hashlib
import hmac
from functools import partial
from typing import Final

from ottla.security.tls import der
from ottla.security.tls.entries import WRONG_KEY_PASSWORD, WRONG_STORE_PASSWORD, Contents, Entry, StoreError

MAGIC: Final = b"\xfe\xed\xfe\xed"

_KEY_ENTRY: Final = 1
_DIGEST_SALT: Final = b"Mighty Aphrodite"
_SHA1_SIZE: Final = 20


def read(content: bytes, password: str | None) -> Contents:
    """Return the entries. Without a password the digest is not checked, as in Java. Raises ``ValueError``."""
    body, digest = content[:-_SHA1_SIZE], content[-_SHA1_SIZE:]
    if password and not hmac.compare_digest(digest, _sha1(password, _DIGEST_SALT + body)):
        raise StoreError(WRONG_STORE_PASSWORD)
    reader = _Reader(body)
    reader.take(len(MAGIC))
    version = reader.integer(4)
    return Contents(entries=[_entry(reader, version) for _ in range(reader.integer(4))])


def _entry(reader: "_Reader", version: int) -> Entry:
    kind = reader.integer(4)
    alias = reader.sized(2).decode(errors="replace")
    reader.take(8)  # The creation time.
    if kind != _KEY_ENTRY:
        return Entry(alias=alias, certificates=[_certificate(reader, version)])
    encrypted_key = reader.sized(4)
    chain = [_certificate(reader, version) for _ in range(reader.integer(4))]
    return Entry(alias=alias, certificates=chain, decrypt_key=partial(_decrypt_key, encrypted_key))


def _certificate(reader: "_Reader", version: int) -> bytes:
    if version > 1:
        reader.sized(2)  # The type, X.509.
    return reader.sized(4)


def _decrypt_key(encrypted_key_info: bytes, password: str) -> bytes:
    """The key is XORed with a chain of digests, and stands between the chain's seed and its own digest."""
    _algorithm, value = der.first(encrypted_key_info).children()
    block = value.content[:_SHA1_SIZE]
    encrypted = value.content[_SHA1_SIZE:-_SHA1_SIZE]
    digest = value.content[-_SHA1_SIZE:]
    stream = bytearray()
    while len(stream) < len(encrypted):
        block = _sha1(password, block)
        stream += block
    key = bytes(byte ^ mask for byte, mask in zip(encrypted, stream, strict=False))
    if not hmac.compare_digest(digest, _sha1(password, key)):
        raise StoreError(WRONG_KEY_PASSWORD)
    return key


def _sha1(password: str, data: bytes) -> bytes:
    return hashlib.sha1(password.encode("utf-16-be") + data).digest()  # noqa: S324 - the format prescribes it


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def take(self, size: int) -> bytes:
        start, self._position = self._position, self._position + size
        if self._position > len(self._data):
            raise StoreError("the store is truncated")
        return self._data[start : self._position]

    def integer(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big")

    def sized(self, prefix_size: int) -> bytes:
        return self.take(self.integer(prefix_size))
