"""The offsets that a table stores: for each partition, the one after the last record that the connector wrote to it.

Each commit has all of them, in its snapshot's summary and in a table property. The summaries follow a rollback; the
property outlasts the expiration of snapshots. Another property has the offsets of the first records that were written.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec
from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.snapshots import Summary, ancestors_of

from ottla.connect.connectors.changes.rebuilding.positions import Position

MAIN: Final = "main"

Offsets = dict[str, int]
"""By ``TOPIC:PARTITION:TOPIC_ID``. The ID tells a recreated topic from the deleted one."""


def summary_key(connector: str) -> str:
    return f"ottla.connect.offsets.{connector}"


def property_key(connector: str, branch: str) -> str:
    return f"ottla.connect.offsets/{branch}/{connector}"


def first_offsets_key(connector: str, branch: str) -> str:
    return f"ottla.connect.first-offsets/{branch}/{connector}"


def encode(offsets: Mapping[str, int]) -> str:
    return msgspec.json.encode(offsets, order="sorted").decode()


def stored_offsets(metadata: TableMetadata, connector: str, branch: str) -> Offsets:
    """Return the offsets of a branch. One that does not exist yet will start from the main branch."""
    if branch not in metadata.refs:
        branch = MAIN
    head = metadata.snapshot_by_name(branch)
    if head is None or _was_emptied(head.summary, connector):
        return {}
    summaries = (snapshot.summary for snapshot in ancestors_of(head, metadata))
    latest = next(filter(None, (summary[summary_key(connector)] for summary in summaries if summary is not None)), None)
    text = latest or metadata.properties.get(property_key(connector, branch), "{}")
    return msgspec.json.decode(text, type=Offsets)


def positions_in(offsets: Offsets) -> Iterator[Position]:
    for name, end in offsets.items():
        topic, partition, topic_id = name.split(":", 2)
        yield Position(topic, topic_id, int(partition), end)


def first_offsets(metadata: TableMetadata, connector: str, branch: str) -> Offsets:
    """Return the offsets before which a branch has no records, for the partitions for which that is known."""
    return msgspec.json.decode(metadata.properties.get(first_offsets_key(connector, branch), "{}"), type=Offsets)


def _was_emptied(summary: Summary | None, connector: str) -> bool:
    """Return True if another writer has removed all rows. Only the head counts: an overwrite can be two snapshots."""
    return summary is not None and summary["total-records"] == "0" and not summary[summary_key(connector)]
