"""An erasure as a value. It is apart from ``erasure``, which a broker without key indexes does not import."""

from msgspec import Struct


class Erasure(Struct, frozen=True, array_like=True, gc=False):
    """The request to remove a key's records up to ``offset``, which is that of its tombstone."""

    offset: int
    timestamp: int
    leader_epoch: int
    key_hash: bytes
    """Finds the records in the key index."""
    key_digest: bytes
    """SHA-256. Keys with equal hashes are easy to make, and must not be erased together."""
