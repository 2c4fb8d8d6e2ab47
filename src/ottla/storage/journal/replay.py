"""Copy the entries of a journal back into their segments, before the logs of its directory are opened.

The journal is removed only when the segments are durable. After an error or a second crash, the next start repeats the
replay. All functions block, and raise ``OSError``.
"""

import os
from collections.abc import Iterator

from ottla.runtime.logging import get_logger
from ottla.storage.disk import Disk
from ottla.storage.file_names import LOG_SUFFIX, parse_partition_directory, segment_file
from ottla.storage.journal.files import Entry, journal_paths, read_entries
from ottla.storage.journal.link import JournalLink
from ottla.storage.segments.file_region import FileHandle

_log = get_logger("ottla.storage.recovery")


def replay_journal(disk: Disk, log_directory: str) -> None:
    """Make all entries durable in their segments, and remove the journal. Do nothing if there is none."""
    segments: dict[str, FileHandle] = {}
    revoked = 0
    for path, entry in _located_entries(disk, log_directory):
        if path is None:
            revoked += 1
            continue
        if path not in segments:
            segments[path] = FileHandle(disk, path, disk.open(path))
        # Also if the segment seems to have the bytes: after a failed sync they may be only in the page cache.
        disk.write(segments[path].fd, entry.data, entry.position)
    for segment in segments.values():
        disk.sync_data(segment.fd)
    if segments:
        _log.info("journal replayed", path=log_directory, segments=len(segments))
    elif revoked:
        _log.warning(
            "journal not replayed: its logs were deleted or truncated, or another program has opened them. If that "
            "program was the first to start after a power cut, the last acknowledged records may be lost",
            path=log_directory,
        )
    remove_journal(disk, log_directory)


def remove_journal(disk: Disk, log_directory: str) -> None:
    """Remove the files of a journal whose entries are all durable in their segments.

    The removal need not be durable, because another replay would change nothing.
    """
    for path in filter(disk.exists, journal_paths(log_directory)):
        disk.unlink(path)


def incomplete_segments(disk: Disk, log_directory: str) -> list[str]:
    """Return the paths of the segments that lack bytes which the journal has. No file is changed."""
    incomplete = set()
    for path, entry in _located_entries(disk, log_directory):
        if path is None or path in incomplete:
            continue
        segment = FileHandle(disk, path, disk.open(path, writable=False))
        if disk.read(segment.fd, len(entry.data), entry.position) != entry.data:
            incomplete.add(path)
    return sorted(incomplete)


def _located_entries(disk: Disk, log_directory: str) -> Iterator[tuple[str | None, Entry]]:
    """Yield each entry with the path of its segment, or with None if the entry was revoked."""
    files = [path for path in journal_paths(log_directory) if disk.exists(path)]
    if not files:
        return
    segments = _linked_segments(disk, log_directory)
    for path in files:
        for entry in read_entries(disk, path):
            yield segments.get(entry.token), entry


def _linked_segments(disk: Disk, log_directory: str) -> dict[bytes, str]:
    """Return the path of each segment that has a link, by its token."""
    segments = {}
    for partition in disk.entries(log_directory):
        if not partition.is_directory or parse_partition_directory(partition.name) is None:
            continue
        directory = os.path.join(log_directory, partition.name)
        for file in disk.entries(directory):
            link = JournalLink.parse(file.name)
            if link is None:
                continue
            path = os.path.join(directory, segment_file(link.base_offset, LOG_SUFFIX))
            if disk.exists(path):
                segments[link.token] = path
    return segments
