"""The records of a share partition that no member has accepted, counted since the group began to read it.

Kafka's protocol has no field for them. They travel as big-endian int64 in a tagged field, which other brokers and
clients ignore: in the share coordinator's requests, responses and records, and in a DescribeShareGroupOffsets response
if the request's group has the tag too. So they are committed together with the states of the records.
"""

import struct
from typing import Final, NamedTuple

from ottla.wire.in_flight import Tags

LOSSES_TAG: Final = 10_940
ASK_LOSSES: Final[Tags] = ((LOSSES_TAG, b""),)
OFFSETS_MAX: Final = 10
_LAYOUT: Final = struct.Struct(">6qB")
"""The counts, and the number of offsets that follow."""


class ShareLosses(NamedTuple):
    """No count ever decreases."""

    rejected: int = 0
    exhausted: int = 0
    """Released at the delivery limit."""
    dead_letters: int = 0
    """Rejected or exhausted, and written to the dead-letter topic. They are not part of those two counts."""
    given_up_ms: int = 0
    """When the coordinator stored the last rejected or exhausted record."""
    deleted: int = 0
    deleted_until: int = 0
    """The offset after the last record that was deleted from the log before it was complete."""
    offsets: tuple[int, ...] = ()
    """Those of the latest rejected and exhausted records, the oldest first."""

    def with_dropped(self, offsets: range, *, is_rejected: bool) -> "ShareLosses":
        """Return the losses after these records were given up without a dead letter."""
        latest = (*self.offsets, *offsets[-OFFSETS_MAX:])[-OFFSETS_MAX:]
        if is_rejected:
            return self._replace(rejected=self.rejected + len(offsets), offsets=latest)
        return self._replace(exhausted=self.exhausted + len(offsets), offsets=latest)

    def updated(self, reported: "ShareLosses", now_ms: int) -> "ShareLosses":
        """Return the counts after a leader's report, which may be a repeated or a late one."""
        later = max(self, reported, key=lambda losses: losses.rejected + losses.exhausted)
        merged = ShareLosses._make(map(max, self, reported))._replace(offsets=later.offsets)
        # A dead letter has its own time, and must not renew an acknowledged warning about these records.
        has_dropped = merged.rejected + merged.exhausted > self.rejected + self.exhausted
        return merged._replace(given_up_ms=now_ms) if has_dropped else merged


NO_LOSSES: Final = ShareLosses()


def asks_losses(tags: Tags) -> bool:
    return LOSSES_TAG in dict(tags)


def encode_losses(losses: ShareLosses) -> Tags:
    if losses == NO_LOSSES:
        return ()
    size = len(losses.offsets)
    return ((LOSSES_TAG, _LAYOUT.pack(*losses[:-1], size) + struct.pack(f">{size}q", *losses.offsets)),)


def decode_losses(tags: Tags) -> ShareLosses:
    """Return the counts in tagged fields. A later release may append fields."""
    for tag, content in tags:
        if tag == LOSSES_TAG and len(content) >= _LAYOUT.size:
            *counts, size = _LAYOUT.unpack_from(content)
            size = min(size, (len(content) - _LAYOUT.size) // 8)
            return ShareLosses._make((*counts, struct.unpack_from(f">{size}q", content, _LAYOUT.size)))
    return NO_LOSSES
