"""Murmur2 with Kafka's seed, the hash by which keys are mapped to partitions."""

from collections.abc import Sequence
from struct import Struct, unpack
from typing import Final

_SEED: Final = 0x9747B28C
_MULTIPLIER: Final = 0x5BD1E995
_MASK: Final = 0xFFFFFFFF


def murmur2(data: bytes) -> int:
    """Return the Murmur2 hash with Kafka's seed, as an unsigned number of 32 bits."""
    length = len(data)
    state = _SEED ^ length
    whole = length >> 2
    for word in unpack(f"<{whole}I", data[: whole << 2]):
        k = word * _MULTIPLIER & _MASK
        state = (state * _MULTIPLIER & _MASK) ^ ((k ^ k >> 24) * _MULTIPLIER & _MASK)
    if length & 3:
        state = (state ^ int.from_bytes(data[whole << 2 :], "little")) * _MULTIPLIER & _MASK
    state = (state ^ state >> 13) * _MULTIPLIER & _MASK
    return state ^ state >> 15


def murmur2_all(keys: Sequence[bytes], length: int) -> Sequence[int]:
    """Return the hashes of keys that have the same ``length``. They are computed together, in the 64-bit lanes of one
    large integer.

    The product of two 32-bit numbers fits into a lane, so a multiplication of the large integer multiplies the state of
    every key.
    """
    count = len(keys)
    lanes = int.from_bytes(b"\1\0\0\0\0\0\0\0" * count, "little")
    low = lanes * _MASK
    # Not ``unpack``, which would cache a hundred of these formats, each as long as its batch.
    columns = Struct("<" + (f"{length >> 2}I{length & 3}s" * count)).unpack(b"".join(keys))
    stride = (length >> 2) + 1
    state = lanes * (_SEED ^ length)
    for position in range(length >> 2):
        k = _lanes(columns[position::stride]) * _MULTIPLIER & low
        k = (k ^ (k >> 24 & low)) * _MULTIPLIER & low
        state = (state * _MULTIPLIER & low) ^ k
    if length & 3:
        tails = b"".join(tail.ljust(8, b"\0") for tail in columns[stride - 1 :: stride])
        state = (state ^ int.from_bytes(tails, "little")) * _MULTIPLIER & low
    state = (state ^ (state >> 13 & lanes * (_MASK >> 13))) * _MULTIPLIER & low
    state ^= state >> 15 & lanes * (_MASK >> 15)
    return unpack(f"<{count}Q", state.to_bytes(8 * count, "little"))


def _lanes(words: Sequence[int]) -> int:
    from array import array  # noqa: PLC0415 - for bulk loads only

    column = array("Q", words)
    return int.from_bytes(column.tobytes(), "little")
