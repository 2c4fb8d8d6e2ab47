"""Keeps the resident memory of memory-mapped stores within one budget per process.

LMDB reads through a memory map, and each page that it touches stays in the resident set until the kernel runs short of
memory. Beyond the budget all these pages are unmapped. They stay in the page cache, so the next access costs a minor
page fault, and open transactions stay valid. It needs Linux's /proc; elsewhere the kernel alone decides.

Within the budget they are unmapped too, but rarely. Otherwise pages that are never read again, such as those of closed
windows, would fill it.
"""

import mmap
import os
import sys
import time
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any, Final

BUDGET_BYTES: Final = 128 << 20
ACCESS_BYTES: Final = 64 << 10
"""What one access may add to the resident set: Linux maps the neighbours of a faulting page too."""
CHECKS_PER_BUDGET: Final = 16
KEPT_BYTES: Final = 4 << 20
"""So many mapped bytes are not worth releasing."""
RELEASE_BYTES_PER_SECOND: Final = 4 << 20
"""Within the budget, pages are unmapped at most at this rate, which limits the page faults of those still in use."""


class MappedPages:
    """The memory maps of all stores of the process. Any thread may call its methods."""

    def __init__(self) -> None:
        self.budget_bytes = BUDGET_BYTES
        self._files: dict[object, bytes] = {}
        """The name of each mapped file, by its owner. The reference keeps the map from being collected."""
        self._maps: dict[object, tuple[int, int]] = {}
        """The address and length of each map. They are looked up on first use, as that reads a list of all maps."""
        self._lock = Lock()
        self._unchecked_bytes = 0
        self._released_at = time.monotonic()
        self._other_bytes = sys.maxsize
        """The resident file pages that belong to no store, such as those of libraries."""

    @property
    def count(self) -> int:
        """The number of open stores."""
        return len(self._files)

    def watch(self, owner: object, file: Path) -> None:
        """Count the map of a file, until ``forget``."""
        with self._lock:
            self._files[owner] = os.fsencode(file.resolve()).replace(b"\n", rb"\012")
            self._other_bytes = min(self._other_bytes, _resident_file_bytes())

    def forget(self, owner: object) -> None:
        """Call this before the map is closed: its addresses may be reused for memory that must not be discarded."""
        with self._lock:
            self._files.pop(owner, None)
            self._maps.pop(owner, None)

    def charge(self, size_bytes: int) -> None:
        """Record that up to so many bytes were mapped, and unmap all pages if that is due."""
        self._unchecked_bytes += size_bytes
        if self._unchecked_bytes * CHECKS_PER_BUDGET > self.budget_bytes:
            self._check()

    def _check(self) -> None:
        with self._lock:
            self._unchecked_bytes = 0
            if not self._files:
                return
            resident = _resident_file_bytes()
            if self._is_release_due(resident - self._other_bytes):
                self._find_maps()
                for address, length in self._maps.values():
                    _madvise()(address, length, mmap.MADV_DONTNEED)
                self._other_bytes = _resident_file_bytes()
                self._released_at = time.monotonic()
            else:
                self._other_bytes = min(self._other_bytes, resident)

    def _is_release_due(self, mapped_bytes: int) -> bool:
        if mapped_bytes > self.budget_bytes - self.budget_bytes // CHECKS_PER_BUDGET:
            return True
        return KEPT_BYTES < mapped_bytes < (time.monotonic() - self._released_at) * RELEASE_BYTES_PER_SECOND

    def _find_maps(self) -> None:
        if len(self._maps) == len(self._files):
            return
        found: dict[bytes, tuple[int, int]] = {}
        for line in Path("/proc/self/maps").read_bytes().split(b"\n"):
            if b"/data.mdb" in line:
                addresses, *_, name = line.split(maxsplit=5)
                start, end = (int(address, 16) for address in addresses.split(b"-"))
                found[name] = start, end - start
        for owner, name in self._files.items():
            if owner not in self._maps:
                # The file of a temporary store is unlinked.
                self._maps[owner] = found.get(name) or found.get(name + b" (deleted)", (0, 0))


MAPPED_PAGES: Final = MappedPages()


def _resident_file_bytes() -> int:
    """Return the size of the file pages in the resident set; 0 without /proc, or without a free file descriptor."""
    try:
        descriptor = os.open("/proc/self/statm", os.O_RDONLY)
    except OSError:
        return 0
    try:
        return int(os.read(descriptor, 200).split()[2]) * mmap.PAGESIZE
    finally:
        os.close(descriptor)


@cache
def _madvise() -> Any:
    import ctypes  # noqa: PLC0415 - only for large state

    function = ctypes.CDLL(None).madvise
    function.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    return function
