"""Decrypts RC2 (RFC 2268), with which Java 8 and OpenSSL 1 obscure the certificates in a PKCS12 store.

They use 40-bit keys, and ``cryptography`` offers only 128 bits. Nothing is ever encrypted with this cipher.
"""

import struct
from typing import Final

_PERMUTATION: Final = bytes.fromhex(
    "d978f9c419ddb5ed28e9fd794aa0d89dc67e37832b76538e624c6488448bfba2"
    "179a59f587b34f1361456d8d09817d32bd8f40eb86b77b0bf09521225c6b4e82"
    "54d66593ce60b21c7356c014a78cf1dc1275ca1f3bbee4d1423dd430a33cb626"
    "6fbf0eda4669075727f21d9bbc944303f811c7f690ef3ee706c3d52fc8661ed7"
    "08e8eade8052eef784aa72ac354d6a2a961ad2715a1549744b9fd05e0418a4ec"
    "c2e0416e0f51cbcc2491af50a1f47039997c3a8523b8b47afc02365b25559731"
    "2d5dfa98e38a92ae05df2910676cbac9d300e6cfe19ea82c6316013f58e289a9"
    "0d38341bab33ffb0bb480c5fb9b1cd2ec5f3db47e5a59c770aa62068fe7fc1ad"
)
_BLOCK: Final = struct.Struct("<4H")
_EXPANDED_KEY: Final = struct.Struct("<64H")
_ROTATIONS: Final = (1, 2, 3, 5)
_ROUNDS: Final = 16
_ROUNDS_AFTER_MASHING: Final = (5, 11)
_WORD: Final = 0xFFFF


def decrypt_cbc(key: bytes, iv: bytes, encrypted: bytes) -> bytes:
    """Return the padded plaintext. All bits of the key are effective. Raises ``ValueError``."""
    if len(encrypted) % _BLOCK.size:
        raise ValueError("the last block is incomplete")
    round_keys = _expand(key)
    decrypted = b"".join(_decrypt_block(list(words), round_keys) for words in _BLOCK.iter_unpack(encrypted))
    return bytes(byte ^ previous for byte, previous in zip(decrypted, iv + encrypted, strict=False))


def _expand(key: bytes) -> tuple[int, ...]:
    size = len(key)
    expanded = bytearray(key)
    while len(expanded) < _EXPANDED_KEY.size:
        expanded.append(_PERMUTATION[(expanded[-1] + expanded[-size]) % 256])
    expanded[-size] = _PERMUTATION[expanded[-size]]
    for index in reversed(range(len(expanded) - size)):
        expanded[index] = _PERMUTATION[expanded[index + 1] ^ expanded[index + size]]
    return _EXPANDED_KEY.unpack(expanded)


def _decrypt_block(words: list[int], round_keys: tuple[int, ...]) -> bytes:
    for number in reversed(range(_ROUNDS)):
        for index in (3, 2, 1, 0):
            rotation = _ROTATIONS[index]
            rotated = words[index] >> rotation | words[index] << (16 - rotation)
            mixed = (words[index - 1] & words[index - 2]) + (~words[index - 1] & words[index - 3])
            words[index] = (rotated - round_keys[4 * number + index] - mixed) & _WORD
        if number in _ROUNDS_AFTER_MASHING:
            for index in (3, 2, 1, 0):
                words[index] = (words[index] - round_keys[words[index - 1] % 64]) & _WORD
    return _BLOCK.pack(*words)
