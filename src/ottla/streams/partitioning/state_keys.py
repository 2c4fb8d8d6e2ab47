"""Finds the keys of an input in the changelogs of its stores. They show how the state is placed, also after the input's
records were deleted and its offsets have lost their metadata."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import SegmentedSpec
from ottla.streams.topology import Source, Topology, walk

_KEYED_OPERATORS: Final = ("materialize", "aggregate")
"""Others, and processors above all, choose the keys of their stores themselves."""
_OWN_KEY: Final = b"__ottla."
"""Begins the keys of the records that a task adds to each partition of a changelog."""


class KeyedStore(Struct, frozen=True, kw_only=True):
    """A store whose keys are those of a source, perhaps in another format and with a window."""

    source: Source
    spec: StoreSpec

    def input_keys(self, changelog_keys: Iterable[bytes | None]) -> list[bytes]:
        """Return the distinct keys of changelog records as the source's topic has them."""
        keys = {key for key in changelog_keys if key and not key.startswith(_OWN_KEY)}
        serde = self.spec.key
        if isinstance(self.spec, SegmentedSpec):
            window_bytes = len(self.spec.layout.changelog_key(b"", 0))
            keys = {key[:-window_bytes] for key in keys}
            serde = self.spec.key.inner
        if serde is self.source.key:
            return list(keys)
        converted = []
        for key in keys:
            with suppress(Exception):  # A serde may raise anything. Such a key proves nothing.
                converted.append(self.source.key.serialize(serde.deserialize(key)))
        return list(filter(None, converted))


def keyed_stores(topology: Topology, sources: Iterable[Source]) -> dict[str, KeyedStore]:
    """Return the stores behind some sources that have their keys, by changelog."""
    return {
        topology.changelog(node.writes[0].name): KeyedStore(source=source, spec=node.writes[0])
        for source in sources
        for node in walk([source])
        if node.writes and node.label in _KEYED_OPERATORS
    }
