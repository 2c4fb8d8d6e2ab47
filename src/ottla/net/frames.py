"""Buffers for large responses. A buffer is used again when no memoryview of it is left.

New memory has to be cleared, and each 4 KiB of it cause a page fault. Together that takes longer than receiving the
data. Reading pages of 4 KiB is slow too: for each page the processor searches the page tables of the system and, in a
virtual machine, those of the host. So responses of a megabyte and more are put into huge pages, if Linux has any.
"""

import mmap
from typing import Final

STEP_BYTES: Final = 256 * 1024
"""Sizes are rounded up to a multiple of this, so that responses of similar size can use the same buffer."""
HUGE_PAGE_BYTES: Final = 2 * 1024 * 1024
KEPT_BYTES_MAX: Final = 48 * 1024 * 1024
HUGE_PAGES: Final = getattr(mmap, "MADV_HUGEPAGE", None)

type Buffer = bytearray | mmap.mmap


class Frames:
    """The buffers of one connection. A buffer is free when no memoryview of it exists any more."""

    __slots__ = ("_buffers", "kept_bytes")

    def __init__(self) -> None:
        self._buffers: list[Buffer] = []
        self.kept_bytes = 0
        """Total size of the buffers, free or not."""

    def take(self, size: int) -> memoryview:
        """Return ``size`` bytes of a free buffer, with arbitrary content."""
        for buffer in self._buffers:
            if len(buffer) >= size and _free(buffer):
                return memoryview(buffer)[:size]
        buffer = _fresh(size)
        while self._buffers and self.kept_bytes + len(buffer) > KEPT_BYTES_MAX:
            self.forget_one()
        if len(buffer) <= KEPT_BYTES_MAX:
            self._buffers.append(buffer)
            self.kept_bytes += len(buffer)
        return memoryview(buffer)[:size]

    def forget_one(self) -> None:
        """Release the oldest buffer, if there is one. Existing memoryviews of it stay valid."""
        if self._buffers:
            self.kept_bytes -= len(self._buffers.pop(0))


def _fresh(size: int) -> Buffer:
    """Allocate at least ``size`` bytes.

    Huge pages are only used if they make the buffer at most half as large again, because writing to a page allocates
    all of it.
    """
    rounded = -(-size // HUGE_PAGE_BYTES) * HUGE_PAGE_BYTES
    if HUGE_PAGES is not None and rounded - size <= rounded // 3:
        try:
            pages = mmap.mmap(-1, rounded, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
            pages.madvise(HUGE_PAGES)
        except OSError:  # The kernel has no huge pages, or allows no more mappings.
            pass
        else:
            return pages
    return bytearray(-(-size // STEP_BYTES) * STEP_BYTES)


def _free(buffer: Buffer) -> bool:
    """Return True if no memoryview of the buffer exists. With one, Python refuses to change its size."""
    try:
        if isinstance(buffer, bytearray):
            buffer.append(buffer.pop())
        else:
            buffer.resize(len(buffer))
    except BufferError:
        return False
    return True
