"""Marks that a task commits with its offsets, to say what kind of topology has built its state.

There is one for each store with windows, and one for each repartition topic that carries the changes of a table's rows.
Their names are checksums, because the metadata of an offset has only 4 KiB. This is a storage format.
"""

from collections.abc import Mapping
from typing import Final
from zlib import crc32

from ottla.streams.stores import StoreSpec
from ottla.streams.topology import Sink, SubTopology, walk

RECORDED: Final = "~"
"""The mark that says that the others are complete. Earlier releases and a reset do not commit it."""
SHAPES_MAX: Final = 32


def shape_marks(part: SubTopology) -> dict[str, int]:
    """Return the marks that the tasks of a sub-topology commit."""
    marks = {mark_name(store.name): fingerprint(store) for store in part.stores if store.windows}
    marks |= {mark_name(topic): 1 for topic in change_topics(part)}
    return marks | {RECORDED: 1} if len(marks) <= SHAPES_MAX else {}


def without_shapes(marks: Mapping[str, int]) -> dict[str, int]:
    """Return the marks that belong to operators."""
    return {name: mark for name, mark in marks.items() if not name.startswith(RECORDED)}


def mark_name(name: str) -> str:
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
