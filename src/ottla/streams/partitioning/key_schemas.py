"""Notices that the keys of an input have several schemas in a registry.

A producer hashes a key with its schema id, so a new schema moves equal keys to other partitions, and each of them is
still where murmur2 puts it. Tasks commit the ids that they have seen, each as an entry ``SOURCE.ID.key-schema`` of
their processor metadata, because a restart may lie between two schemas. This is a storage format.
"""

from collections.abc import Iterable, Mapping
from typing import Final
from zlib import crc32

from msgspec import Struct

from ottla.formats.framing import FRAME_BYTES, Headers, has_schema_header, may_have_prefix, unframe
from ottla.streams.batch import HeaderSerde, partition_keys
from ottla.streams.topology import Source

IDS_MAX: Final = 2
_FIELD: Final = ".key-schema"


class _WatchedSource(Struct, kw_only=True):
    name: str
    source: Source
    checksum: str
    """It stands for the name in the processor metadata, whose size is limited."""
    ids: tuple[int, ...] = ()
    """It is replaced and never changed, because any thread may ask for the warnings."""

    def add(self, ids: Iterable[int]) -> None:
        self.ids = tuple(sorted({*self.ids, *ids}))[:IDS_MAX]


class KeySchemas:
    """The schema ids in the keys of one worker's inputs."""

    def __init__(self) -> None:
        self._by_topic: dict[str, _WatchedSource] = {}

    def watch(self, source: Source) -> None:
        """Look at the keys of a source whose state has several partitions, if they are read through a registry."""
        if not isinstance(source.key, HeaderSerde) or source.key.deserialize_record is None:
            return
        name = ", ".join(source.topics) if source.pattern is None else source.pattern.pattern
        watched = _WatchedSource(name=name, source=source, checksum=f"{crc32(name.encode()):08x}")
        self._by_topic = dict.fromkeys(source.topics, watched) | self._by_topic

    def restore(self, committed: Mapping[str, int]) -> None:
        """Add the ids in a task's processor metadata."""
        entries = [name.split(".") for name in committed if name.endswith(_FIELD)]
        for watched in self._by_topic.values():
            watched.add(int(schema_id) for checksum, schema_id, _ in entries if checksum == watched.checksum)

    def observe(self, topic: str, keys: Iterable[bytes | None], headers: Iterable[Headers] | None) -> dict[str, int]:
        """Add the ids of some records. Return the entries for the processor metadata of their task."""
        watched = self._by_topic.get(topic)
        if watched is None or has_schema_header("key", headers or ()):
            return {}
        for prefix, key in {key[:FRAME_BYTES]: key for key in keys if key}.items():
            (hashed,) = partition_keys(watched.source.key, [key]) or [key]
            # No schema has the id 0, with which most binary numbers begin.
            if may_have_prefix(key) and any(prefix) and hashed is not None and hashed.startswith(prefix):
                watched.add([unframe(key)[0]])
        return {f"{watched.checksum}.{schema_id}{_FIELD}": 1 for schema_id in watched.ids}

    def warnings(self) -> list[str]:
        mixed = {watched.name: watched.ids for watched in self._by_topic.values() if len(watched.ids) == IDS_MAX}
        return [
            f"the keys of {name} have several schemas (IDs {first} and {second}), so equal keys can be in different "
            "partitions, and results can be wrong. Read a new topic whose keys have one schema"
            for name, (first, second) in mixed.items()
        ]
