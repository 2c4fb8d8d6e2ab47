"""Finish or undo interrupted changes in a partition's directory, before its log is opened.

Files that end in ``.deleted`` or ``.cleaned`` are removed. A segment that ends in ``.swap`` replaces the segments that
it was made from (``Log.replace_segments``). If there are ``.cleaned`` files, the ``.swap`` files at their offset and
above are removed too: the replacement had not begun.
"""

import os

from ottla.records.batch import BATCH_OVERHEAD, read_header
from ottla.runtime.logging import get_logger
from ottla.storage.disk import Disk
from ottla.storage.file_names import (
    CLEANED_SUFFIX,
    DELETED_SUFFIX,
    LOG_SUFFIX,
    METADATA_SNAPSHOT_DELETED_SUFFIX,
    SWAP_SUFFIX,
    offset_in,
    parse_segment_file,
    segment_file,
)

_log = get_logger("ottla.storage.recovery")


def settle_leftovers(disk: Disk, directory: str) -> bool:
    """Finish or undo all interrupted changes. Return True if a replacement by a cleaned segment was finished."""
    names = [entry.name for entry in disk.entries(directory) if not entry.is_directory]
    cleaned_from = min((offset_in(name) for name in names if name.endswith(CLEANED_SUFFIX)), default=2**63)
    swaps = []
    for name in names:
        if name.endswith((DELETED_SUFFIX, CLEANED_SUFFIX)):
            # The metadata log removes its own snapshots.
            if not name.endswith(METADATA_SNAPSHOT_DELETED_SUFFIX):
                disk.unlink_if_exists(os.path.join(directory, name))
        elif name.endswith(SWAP_SUFFIX):
            if offset_in(name) >= cleaned_from:
                disk.unlink_if_exists(os.path.join(directory, name))
            else:
                swaps.append(name)
    if swaps:
        _finish_swap(disk, directory, swaps)
    return bool(swaps)


def _finish_swap(disk: Disk, directory: str, swaps: list[str]) -> None:
    """Remove the segments that a cleaning has replaced, and give the new segments their names."""
    first, end = 2**63, -1
    for name in swaps:
        base = offset_in(name)
        if name == segment_file(base, LOG_SUFFIX + SWAP_SUFFIX):
            # Even if the new segment is empty, the old files at its base offset go: their indexes do not fit it.
            first, end = min(first, base), max(end, base + 1, _end_of_swap(disk, os.path.join(directory, name), base))
    for entry in disk.entries(directory):
        parsed = parse_segment_file(entry.name)
        if parsed and not entry.name.endswith(SWAP_SUFFIX) and first <= parsed[0] < end:
            _log.info("dropping a segment file that compaction replaced", name=entry.name)
            disk.unlink_if_exists(os.path.join(directory, entry.name))
    for name in swaps:
        path = os.path.join(directory, name)
        disk.rename(path, path.removesuffix(SWAP_SUFFIX))
    disk.sync_directory(directory)


def _end_of_swap(disk: Disk, path: str, base: int) -> int:
    """Return the offset after the last batch of a ``.swap`` file."""
    data = disk.read_file(path)
    position, end = 0, base
    while position + BATCH_OVERHEAD <= len(data):
        header = read_header(data, position)
        if header.size < BATCH_OVERHEAD or position + header.size > len(data):
            break
        position, end = position + header.size, header.next_offset
    return end
