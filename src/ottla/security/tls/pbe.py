"""The password-based encryption and integrity checks of PKCS12 stores.

Current tools write PBES2 with AES (RFC 8018). Java 8 and OpenSSL 1 write 3DES for keys and RC2 for certificates, with
the key derivation of RFC 7292, appendix B.
"""

import hashlib
import hmac
from typing import Final, NamedTuple, NoReturn

from ottla.security.tls import der, rc2
from ottla.security.tls.der import Element
from ottla.security.tls.entries import StoreError


class UnknownAlgorithm(StoreError):
    """A store uses a cipher or a digest that this module lacks."""


class _Cipher(NamedTuple):
    name: str
    key_size: int


_PBES2: Final = "1.2.840.113549.1.5.13"
_PBKDF2: Final = "1.2.840.113549.1.5.12"
_PBMAC1: Final = "1.2.840.113549.1.5.14"
_PBES2_CIPHERS: Final = {
    "2.16.840.1.101.3.4.1.2": _Cipher("AES", 16),
    "2.16.840.1.101.3.4.1.22": _Cipher("AES", 24),
    "2.16.840.1.101.3.4.1.42": _Cipher("AES", 32),
    "1.2.840.113549.3.7": _Cipher("3DES", 24),
}
_LEGACY_CIPHERS: Final = {
    "1.2.840.113549.1.12.1.3": _Cipher("3DES", 24),
    "1.2.840.113549.1.12.1.4": _Cipher("3DES", 16),
    "1.2.840.113549.1.12.1.5": _Cipher("RC2", 16),
    "1.2.840.113549.1.12.1.6": _Cipher("RC2", 5),
}
_DIGESTS: Final = {
    "1.2.840.113549.2.5": "md5",
    "1.3.14.3.2.26": "sha1",
    "2.16.840.1.101.3.4.2.4": "sha224",
    "2.16.840.1.101.3.4.2.1": "sha256",
    "2.16.840.1.101.3.4.2.2": "sha384",
    "2.16.840.1.101.3.4.2.3": "sha512",
    "2.16.840.1.101.3.4.2.5": "sha512_224",
    "2.16.840.1.101.3.4.2.6": "sha512_256",
}
_HMACS: Final = {
    "1.2.840.113549.2.7": "sha1",
    "1.2.840.113549.2.8": "sha224",
    "1.2.840.113549.2.9": "sha256",
    "1.2.840.113549.2.10": "sha384",
    "1.2.840.113549.2.11": "sha512",
    "1.2.840.113549.2.12": "sha512_224",
    "1.2.840.113549.2.13": "sha512_256",
}
_PURPOSE_KEY, _PURPOSE_IV, _PURPOSE_MAC = 1, 2, 3
_LEGACY_IV_SIZE: Final = 8
_TRIPLE_DES_KEY_SIZE: Final = 24
_ITERATIONS_MAX: Final = 5_000_000
"""Java's limit."""
_KEY_SIZE_MAX: Final = 1024


def is_authentic(mac_data: Element, content: bytes, password: str) -> bool:
    """Return True if the MAC of a store fits its content and the password. Raises ``ValueError``."""
    digest_info, salt, *optional = mac_data.children()
    algorithm, expected = digest_info.children()
    identifier, *parameters = algorithm.children()
    if identifier.oid() == _PBMAC1:  # RFC 9579
        derivation, scheme = parameters[0].children()
        digest = _HMACS.get(scheme.only_child().oid()) or _unsupported(scheme.only_child())
        keys = [_pbkdf2(derivation, password, None)]
    else:
        digest = _DIGESTS.get(identifier.oid()) or _unsupported(identifier)
        derivations = _legacy_derivations(digest, password, salt, _iterations(optional[0]) if optional else 1)
        keys = [derive(_PURPOSE_MAC, hashlib.new(digest).digest_size) for derive in derivations]
    return any(hmac.compare_digest(hmac.digest(key, content, digest), expected.octets()) for key in keys)


def cipher_of(algorithm: Element) -> _Cipher:
    """Raises ``UnknownAlgorithm`` and ``ValueError``."""
    identifier, parameters = algorithm.children()
    if identifier.oid() != _PBES2:
        return _LEGACY_CIPHERS.get(identifier.oid()) or _unsupported(identifier)
    _derivation, scheme = parameters.children()
    return _PBES2_CIPHERS.get(scheme.only_child().oid()) or _unsupported(scheme.only_child())


def decrypt(algorithm: Element, encrypted: bytes, password: str) -> Element | None:
    """Return the encrypted sequence, or None if the password is wrong. Raises ``ValueError``."""
    cipher = cipher_of(algorithm)
    identifier, parameters = algorithm.children()
    if identifier.oid() == _PBES2:
        derivation, scheme = parameters.children()
        key = _pbkdf2(derivation, password, cipher.key_size)
        iv = scheme.children()[-1].octets()
        return _unpadded_sequence(_decrypt_cbc(cipher.name, key, iv, encrypted))
    salt, iterations = parameters.children()
    for derive in _legacy_derivations("sha1", password, salt, _iterations(iterations)):
        key = derive(_PURPOSE_KEY, cipher.key_size)
        iv = derive(_PURPOSE_IV, _LEGACY_IV_SIZE)
        if (sequence := _unpadded_sequence(_decrypt_cbc(cipher.name, key, iv, encrypted))) is not None:
            return sequence
    return None


def _unpadded_sequence(padded: bytes) -> Element | None:
    try:
        sequence = der.first(padded)
    except ValueError:
        return None
    padding = padded[len(sequence.encoded) :]
    is_padded = set(padding) == {len(padding)}
    return sequence if sequence.tag == der.SEQUENCE and is_padded else None


def _decrypt_cbc(cipher: str, key: bytes, iv: bytes, encrypted: bytes) -> bytes:
    if cipher == "RC2":
        return rc2.decrypt_cbc(key, iv, encrypted)
    try:
        from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes  # noqa: PLC0415 - optional
    except ImportError:
        raise StoreError("a PKCS12 store needs `pip install 'ottla[pkcs12]'`") from None
    try:
        from cryptography.hazmat.decrepit.ciphers.algorithms import TripleDES  # noqa: PLC0415
    except ImportError:  # Before version 43
        from cryptography.hazmat.primitives.ciphers.algorithms import TripleDES  # noqa: PLC0415
    # With two keys, the third round of 3DES uses the first one again.
    algorithm = algorithms.AES(key) if cipher == "AES" else TripleDES((key + key)[:_TRIPLE_DES_KEY_SIZE])
    decryptor = Cipher(algorithm, modes.CBC(iv)).decryptor()
    return decryptor.update(encrypted) + decryptor.finalize()


def _pbkdf2(derivation: Element, password: str, key_size: int | None) -> bytes:
    identifier, parameters = derivation.children()
    if identifier.oid() != _PBKDF2:
        _unsupported(identifier)
    salt, iterations, *optional = parameters.children()
    digest = "sha1"
    for parameter in optional:
        if parameter.tag == der.INTEGER:
            key_size = key_size or min(parameter.integer(), _KEY_SIZE_MAX)
        else:
            digest = _HMACS.get(parameter.only_child().oid()) or _unsupported(parameter.only_child())
    return hashlib.pbkdf2_hmac(digest, password.encode(), salt.octets(), _iterations(iterations), key_size)


def _legacy_derivations(digest: str, password: str, salt: Element, iterations: int) -> list["_LegacyDerivation"]:
    """Some tools encode an empty password without its terminator. Java and OpenSSL try both forms."""
    terminated = (password + "\0").encode("utf-16-be")
    forms = [terminated] if password else [terminated, b""]
    return [_LegacyDerivation(digest, form, salt.octets(), iterations) for form in forms]


class _LegacyDerivation(NamedTuple):
    """RFC 7292, appendix B.2."""

    digest: str
    password: bytes
    salt: bytes
    iterations: int

    def __call__(self, purpose: int, size: int) -> bytes:
        block_size = hashlib.new(self.digest).block_size
        blocks = [*_repeated_blocks(self.salt, block_size), *_repeated_blocks(self.password, block_size)]
        derived = b""
        while len(derived) < size:
            value = bytes([purpose]) * block_size + b"".join(blocks)
            for _ in range(self.iterations):
                value = hashlib.new(self.digest, value).digest()
            derived += value
            increment = int.from_bytes(_repeated_blocks(value, block_size)[0]) + 1
            blocks = [((int.from_bytes(block) + increment) % 256**block_size).to_bytes(block_size) for block in blocks]
        return derived[:size]


def _repeated_blocks(data: bytes, block_size: int) -> list[bytes]:
    """Split ``data`` into blocks, and fill the last one by repeating it."""
    repeated = data * (block_size + 1)
    return [repeated[start : start + block_size] for start in range(0, len(data), block_size)]


def _iterations(element: Element) -> int:
    if element.integer() > _ITERATIONS_MAX:
        raise StoreError(f"the store asks for more than {_ITERATIONS_MAX} iterations of its password")
    return element.integer()


def _unsupported(identifier: Element) -> NoReturn:
    raise UnknownAlgorithm(
        f"the store uses the algorithm {identifier.oid()}, which is not supported; "
        "export it again with the defaults of `keytool` or `openssl pkcs12`"
    )
