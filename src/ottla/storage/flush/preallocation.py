"""Pad the active segment of logs that are flushed in small steps, because that makes their flushes faster.

If a flush makes a file longer, the file system also commits its journal to record the new size. If the new batches
overwrite padding that is on the disk already, only the batches are written. On ext4 this takes 0.12 ms instead of 0.20
for one file, and 0.35 ms instead of 0.69 for six files at the same time, with half the CPU time. So when the flushes of
a log have become small and frequent, one flush in sixteen adds padding for the next ones.

Apache Kafka's ``log.preallocate`` also makes files longer than their batches. The padding is cut off when the segment
is sealed, or by recovery.

The padding is not zeros, but a filler that reads as the header of a batch longer than the rest of the file. Programs
that read the file of a running node, Apache Kafka's tools included, take it for a batch that is still being written.
Zeros would be an error for them.
"""

from typing import Final

from ottla.storage.segments.segment import Segment

SMALL_FLUSH_BYTES: Final = 64 * 1024
"""For larger flushes the journal is a small part of the time."""
SMALL_FLUSHES_MIN: Final = 8
"""Number of small flushes in a row before the first padding. Logs that are rarely written get none."""
FLUSHES_AHEAD: Final = 16
"""Number of flushes for which padding is added at once."""
AHEAD_BYTES_FIRST: Final = 16 * 1024
AHEAD_BYTES_MIN: Final = 64 * 1024
AHEAD_BYTES_MAX: Final = 512 * 1024
GIVEN_UP: Final = -1000
"""Counter value after a failed attempt, for example on a full disk: 1,000 small flushes pass before the next."""


class FillAhead:
    """Counts the small flushes of one log, and pads its active segment."""

    __slots__ = ("_flushed_to", "_segment_base", "_small_flushes")

    def __init__(self) -> None:
        self._small_flushes = 0
        self._segment_base = -1
        self._flushed_to = 0

    def begin(self, active: Segment, bytes_max: int) -> None:
        """Add the first padding now, for a log that is known to be flushed in small steps. On the event loop."""
        self._segment_base, self._flushed_to = active.base_offset, active.size
        self._small_flushes = SMALL_FLUSHES_MIN
        self._fill(active, min(AHEAD_BYTES_FIRST, bytes_max - active.size))

    def before_flush(self, active: Segment, bytes_max: int) -> None:
        """Add padding to ``active`` if it is due, up to a file size of ``bytes_max``.

        Call this before each flush, on the event loop: no batch may be appended meanwhile.
        """
        size = active.size
        begun = active.base_offset == self._segment_base
        flushed = size - self._flushed_to if begun else SMALL_FLUSH_BYTES + 1
        self._segment_base, self._flushed_to = active.base_offset, size
        if not 0 < flushed <= SMALL_FLUSH_BYTES:
            self._small_flushes = min(self._small_flushes, 0)
            return
        self._small_flushes += 1
        if self._small_flushes < SMALL_FLUSHES_MIN or size < active.filled_to:
            return
        self._fill(active, min(max(flushed * FLUSHES_AHEAD, AHEAD_BYTES_MIN), AHEAD_BYTES_MAX, bytes_max - size))

    def _fill(self, active: Segment, count: int) -> None:
        if count <= 0:
            return
        try:
            active.pad(count)
        except OSError:
            # The batches are in the file already, and the flush reports whether they are durable.
            self._small_flushes = GIVEN_UP
