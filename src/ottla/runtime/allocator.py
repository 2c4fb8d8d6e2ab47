"""A setting of the C library's memory allocator, for a process that allocates and frees buffers of megabytes."""

from typing import Final

MMAP_THRESHOLD_BYTES: Final = 16 * 1024 * 1024


def reuse_large_buffers() -> None:
    """Make glibc reuse the memory of freed buffers, instead of returning it to the kernel and faulting it in again.

    Freeing a large block raises the dynamic mmap and trim thresholds (mallopt(3)). Its pages are never touched.
    """
    bytes(MMAP_THRESHOLD_BYTES)
