"""Encrypts the objects of a backup. Pure, except for random numbers.

A backup has one random *data key*. The user's key only wraps it, so changing that key rewrites one small object::

    user's key --scrypt--> wraps the data key --HKDF with an object's name--> the key of that object

An object is a sequence of segments, so that a range can be read and authenticated without the rest::

    nonce (12 bytes) | up to 64 KiB in AES-256-GCM | tag (16 bytes)

A segment is bound to its object by the key, and to its place by its index as associated data. A segment that is missing
at the end is noticed by the reader: an entry has the sizes of its slices, and a document has a checksum.
"""

import secrets
from typing import Final, Self

try:
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
except ImportError as error:
    raise ImportError("an encrypted backup needs the package cryptography: pip install 'ottla[secure]'") from error

from ottla.backup.layout import WrappedKey

SEGMENT_BYTES: Final = 64 * 1024
SCRYPT_COST: Final = 15
"""With the parameters below, OWASP's recommendation that needs 32 MiB. The user's key may be a passphrase."""
_SCRYPT_BLOCK_SIZE: Final = 8
_SCRYPT_PARALLELISM: Final = 3
_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12
_TAG_BYTES: Final = 16
_STORED_SEGMENT_BYTES: Final = _NONCE_BYTES + SEGMENT_BYTES + _TAG_BYTES


class DataKey:
    def __init__(self, key_id: str, material: bytes) -> None:
        self.key_id = key_id
        self._material = material

    @classmethod
    def generate(cls) -> Self:
        return cls(secrets.token_hex(8), secrets.token_bytes(_KEY_BYTES))

    @classmethod
    def unwrap(cls, wrapped: WrappedKey, user_key: bytes) -> Self | None:
        """Return the data key, or None if it was wrapped with another key."""
        cipher = _wrapping_cipher(user_key, wrapped.salt, wrapped.scrypt_cost)
        try:
            return cls(wrapped.key_id, _decrypt(cipher, wrapped.ciphertext, wrapped.key_id.encode()))
        except ValueError:
            return None

    def wrap(self, user_key: bytes) -> WrappedKey:
        salt = secrets.token_bytes(16)
        cipher = _wrapping_cipher(user_key, salt, SCRYPT_COST)
        ciphertext = _encrypt(cipher, self._material, self.key_id.encode())
        return WrappedKey(version=2, key_id=self.key_id, salt=salt, scrypt_cost=SCRYPT_COST, ciphertext=ciphertext)

    def encrypt(self, name: str, data: bytes) -> bytes:
        """Return what is stored for an object."""
        cipher = self._cipher_of(name)
        view = memoryview(data)
        return b"".join(
            _encrypt(cipher, view[position : position + SEGMENT_BYTES], index.to_bytes(8))
            for index, position in enumerate(range(0, len(view), SEGMENT_BYTES))
        )

    def decrypt(self, name: str, stored: bytes | memoryview, start: int = 0) -> memoryview:
        """Return an object from ``start`` on, given its ``stored_span``. Raises ``ValueError`` if it was altered."""
        cipher = self._cipher_of(name)
        view = memoryview(stored)
        first_index, skipped = divmod(start, SEGMENT_BYTES)
        data = b"".join(
            _decrypt(cipher, view[position : position + _STORED_SEGMENT_BYTES], index.to_bytes(8))
            for index, position in enumerate(range(0, len(view), _STORED_SEGMENT_BYTES), first_index)
        )
        return memoryview(data)[skipped:]

    @staticmethod
    def stored_span(start: int, end: int) -> tuple[int, int]:
        """Return where the segments with an object's bytes ``[start, end)`` are. The last one may be shorter."""
        first_index = start // SEGMENT_BYTES
        last_index = (end - 1) // SEGMENT_BYTES
        return first_index * _STORED_SEGMENT_BYTES, (last_index + 1) * _STORED_SEGMENT_BYTES

    def _cipher_of(self, name: str) -> AESGCM:
        return AESGCM(HKDF(SHA256(), _KEY_BYTES, salt=None, info=name.encode()).derive(self._material))


def _wrapping_cipher(user_key: bytes, salt: bytes, cost: int) -> AESGCM:
    return AESGCM(Scrypt(salt, _KEY_BYTES, n=2**cost, r=_SCRYPT_BLOCK_SIZE, p=_SCRYPT_PARALLELISM).derive(user_key))


def _encrypt(cipher: AESGCM, data: bytes | memoryview, associated: bytes) -> bytes:
    # Random, because a prune writes an entry again under its name.
    nonce = secrets.token_bytes(_NONCE_BYTES)
    return nonce + cipher.encrypt(nonce, data, associated)


def _decrypt(cipher: AESGCM, stored: bytes | memoryview, associated: bytes) -> bytes:
    if len(stored) < _NONCE_BYTES + _TAG_BYTES:
        raise ValueError("it is truncated")
    try:
        return cipher.decrypt(stored[:_NONCE_BYTES], stored[_NONCE_BYTES:], associated)
    except InvalidTag:
        raise ValueError("it fails authentication, so it was altered, truncated or renamed") from None
