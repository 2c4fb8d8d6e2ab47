"""Settings of how a process frees memory: Python's garbage collector, and the C library's allocator.

Waiting requests hold thousands of objects, and none of them is in a reference cycle. With Python's defaults the
collector scans the youngest generation after every 2,000 allocations, and the broker's whole state in each full
collection. With a threshold of 700, that took a quarter of the time of a thousand offset commits.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

THRESHOLDS: Final = (50_000, 20, 50)
"""Allocations per collection of generation 0, then collections of each generation per collection of the next."""
YOUNG_SECONDS: Final = 10.0
YOUNG_PER_FULL: Final = 30
"""A full collection pauses a worker for about a tenth of a second."""
MMAP_THRESHOLD_BYTES: Final = 16 * 1024 * 1024


def relax() -> None:
    """Make collections rare. Call this first in the process, before the imports.

    A start creates tens of thousands of objects, and nearly all of them survive. Scanning them repeatedly took a tenth
    of the start.
    """
    gc.set_threshold(*THRESHOLDS)


def collect_regularly() -> None:
    """Also collect by the clock of the running event loop. Call this after ``relax`` in a process that closes clients.

    A closed client is a reference cycle of few objects and much memory, such as a TLS context. At a low rate of records
    ``THRESHOLDS`` would free it after ten minutes, or after days if it has survived two collections.
    """
    import asyncio  # noqa: PLC0415 - ``relax`` runs before the imports

    from ottla.runtime.futures import coalesced  # noqa: PLC0415 - likewise

    loop = asyncio.get_running_loop()

    def collect(number: int) -> None:
        loop.call_later(coalesced(YOUNG_SECONDS), collect, number + 1)
        if gc.isenabled():
            gc.collect(1 if number % YOUNG_PER_FULL else 2)

    loop.call_later(YOUNG_SECONDS, collect, 1)


def settle() -> None:
    """Exclude all present objects from later collections. Call this when the start is complete.

    There is no collection before that: it would take another tenth of the start and find a few hundred objects.
    """
    gc.freeze()


@contextmanager
def paused() -> Iterator[None]:
    """Disable the collector while many objects are created, such as when a broker starts inside another program.

    That start takes a third less time.
    """
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


@contextmanager
def loading() -> Iterator[None]:
    """Pause the collector while modules are imported, and then move all objects to the oldest generation.

    Modules are never freed. The first collection after a plain pause would scan them all, which adds a tenth to the
    broker's import time.
    """
    with paused():
        yield
        # If the program has frozen objects, ``unfreeze`` would release them too.
        if not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()


def reuse_large_buffers() -> None:
    """Make glibc reuse the memory of freed buffers, instead of returning it to the kernel and faulting it in again.

    Freeing a large block raises the dynamic mmap and trim thresholds (mallopt(3)). Its pages are never touched.
    """
    bytes(MMAP_THRESHOLD_BYTES)
