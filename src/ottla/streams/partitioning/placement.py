"""Where the state of a key is, and whether records are there."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from random import Random
from typing import Final, cast

from ottla.client._internal import PartitionerName, partition_function, partitions_for_keys
from ottla.streams.batch import partition_keys
from ottla.streams.topology import Source

SAMPLED_KEYS_MAX: Final = 100_000
CACHED_KEYS_MAX: Final = 30_000
"""How many keys of an input are remembered to be in place. A lookup is much faster than murmur2."""
_OTHER_HASHES: Final = ("consistent", "consistent_random", "fnv1a", "fnv1a_random")


class Placement:
    """The partitions of one input's keys among the ``count`` partitions of the state."""

    def __init__(self, source: Source, count: int, partitioner: object) -> None:
        """``partitioner`` is the application's. Unless it is a known hash of the key, murmur2 takes its place."""
        self.count: Final = count
        self._serde = source.key
        self._in_place: dict[int, set[bytes | None]] = defaultdict(set)
        self._choose = None
        if partitioner in _OTHER_HASHES:
            # The other variant spreads empty keys at random.
            name = cast("PartitionerName", str(partitioner).removesuffix("_random"))
            self._choose = partition_function(name, Random())

    def distinct_keys(self, keys: Iterable[bytes | None]) -> list[bytes]:
        """Return the parts of keys that select their partitions, each once."""
        distinct = list(set(keys))
        return [key for key in partition_keys(self._serde, distinct) or distinct if key is not None]

    def has_misplaced(self, partition: int, keys: Iterable[bytes | None]) -> bool:
        """Return True if any of these keys belongs in another partition."""
        in_place = self._in_place[partition]
        unknown = set(keys) - in_place
        if set(self._partitions(self.distinct_keys(unknown))) - {partition}:
            return True
        if len(in_place) + len(unknown) > CACHED_KEYS_MAX // self.count:
            in_place.clear()
        else:
            in_place.update(unknown)
        return False

    def partitions_of(self, keys: Sequence[bytes | None], origin: int) -> list[int]:
        """Return the partition of each key. Records without one stay together, and so in order."""
        keys = partition_keys(self._serde, keys) or keys
        distinct = [key for key in set(keys) if key is not None]
        partition_of: dict[bytes | None, int] = dict(zip(distinct, self._partitions(distinct), strict=True))
        partition_of[None] = origin % self.count
        return list(map(partition_of.__getitem__, keys))

    def _partitions(self, keys: list[bytes]) -> Sequence[int]:
        if self._choose is None:
            return partitions_for_keys(keys, self.count)
        return [self._choose("", key, self.count) or 0 for key in keys]


class KeySample:
    """The partitions of some keys, for state that an unknown partitioner has placed."""

    def __init__(self) -> None:
        self._partitions: dict[bytes, int] = {}

    def __len__(self) -> int:
        return len(self._partitions)

    def is_split(self, partition: int, keys: Sequence[bytes]) -> bool:
        """Add keys. Return True if one of them was in another partition before."""
        known = self._partitions
        if set(map(known.get, keys)) - {partition, None}:
            return True
        known.update(dict.fromkeys(keys[: SAMPLED_KEYS_MAX - len(known)], partition))
        return False
