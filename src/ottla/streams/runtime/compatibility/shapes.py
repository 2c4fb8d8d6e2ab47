"""Entries in a task's processor metadata that describe the *shape* of the topology which has built its state.

There is one for each store with windows, and one for each repartition topic that carries the changes of a table's rows.
Their keys are checksums of the names, because the metadata of an offset has only 4 KiB. For example, a count in
one-minute windows in the store ``n`` commits ``{"~": 1, "~7808a3d2": 335922034}``. This is a storage format.
"""

from collections.abc import Mapping
from typing import Final
from zlib import crc32

from ottla.operations.applications.processor_metadata import SHAPE_PREFIX
from ottla.streams.stores import StoreSpec
from ottla.streams.topology import Sink, SubTopology, walk

RECORDED: Final = SHAPE_PREFIX
"""The key that says that the other entries are complete. Earlier releases and a reset do not commit it."""
SHAPES_MAX: Final = 32


def shape_metadata(part: SubTopology) -> dict[str, int]:
    """Return the entries that the tasks of a sub-topology add to their processor metadata."""
    processor_metadata = {metadata_key(store.name): fingerprint(store) for store in part.stores if store.windows}
    processor_metadata |= {metadata_key(topic): 1 for topic in change_topics(part)}
    return processor_metadata | {RECORDED: 1} if len(processor_metadata) <= SHAPES_MAX else {}


def without_shapes(processor_metadata: Mapping[str, int]) -> dict[str, int]:
    """Return the part of the processor metadata that belongs to operators."""
    return {name: value for name, value in processor_metadata.items() if not name.startswith(RECORDED)}


def metadata_key(name: str) -> str:
    return f"{RECORDED}{crc32(name.encode()):08x}"


def fingerprint(store: StoreSpec) -> int:
    """Return a checksum of a store's windows; 0 if it has none."""
    return crc32(store.windows.encode())


def change_topics(part: SubTopology) -> list[str]:
    """Return the repartition topics whose readers must have seen every row of a table: each change undoes the last."""
    return [
        child.topic
        for node in walk(part.sources)
        for child in node.children
        if isinstance(child, Sink) and (node.label == "group_by" or child.exchange == "subscription")
    ]
