"""The checks of a data directory that no broker uses at the moment, for `ottla doctor DIRECTORY`. They only read."""

import fcntl
import mmap
import os
import stat
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from typing import Final

from ottla.cli.calls import data_files
from ottla.cli.output.printing import Progress, count_text
from ottla.cli.output.rows import CheckpointRow, IndexRow
from ottla.model.disk_reserve import disk_levels
from ottla.operations.changes.units import binary_size_text
from ottla.operations.findings import NAMES_SHOWN, ok, problem, shown_names, warning
from ottla.operations.rows import HealthRow
from ottla.records.batch import BATCH_OVERHEAD, MAGIC, read_header
from ottla.settings.properties import parse_properties
from ottla.storage import file_names
from ottla.storage.directories.checkpoint_files import UNFINISHED_RESTORE, MalformedFile
from ottla.storage.recovery.log_loader import finds_good_batch
from ottla.transactions.producer_state import CorruptSnapshot

INODES_FREE_MIN: Final = 0.05
QUORUM_STATE: Final = "quorum-state"
FORMAT_VERSION: Final = "1"
ENTRIES_LOOKED_AT: Final = 1000
"""The number of entries that are checked in an index, spread over it and including the last one."""
ANEW: Final = "the next start truncates a torn write and rebuilds corrupt or missing indexes and other derived files."


def judge_directory(directory: Path) -> list[HealthRow]:
    """Check identity, use, shutdown, free space, permissions, checkpoints, every batch of all segments, other files."""
    if (
        file_names.parse_partition_directory(directory.name) is not None
        and not (directory / file_names.META_PROPERTIES).exists()
    ):
        return [*_rights(directory), _partition(directory)]
    use = _use(directory)
    shutdown = _shutdown(directory) if use.severity == "ok" else ok("shutdown", "not applicable: a broker is running")
    rows = [_identity(directory), use, shutdown, *_disk(directory), *_rights(directory)]
    partitions = data_files.partitions(directory)
    judged = list(_judged(partitions))
    bad = [row for row in judged if row.severity != "ok"]
    rows += bad or [ok("logs", f"{count_text(len(partitions), 'partition')}, all batches intact")]
    rows += [*_checkpoints(directory), *_quorum_state(directory), *_leftovers(directory)]
    return rows


def _judged(partitions: list[Path]) -> Iterator[HealthRow]:
    sizes = [sum(log.stat().st_size for log in directory.glob(f"*{file_names.LOG_SUFFIX}")) for directory in partitions]
    progress = Progress("checked", unit="partition", total=sum(sizes))
    for log_dir, size in zip(partitions, sizes, strict=True):
        yield _partition(log_dir)
        progress.add(1, size, size)
    progress.end()


def _identity(directory: Path) -> HealthRow:
    try:
        properties = parse_properties((directory / file_names.META_PROPERTIES).read_text(encoding="utf-8"))
    except FileNotFoundError:
        fix = "if this is a data directory, restore meta.properties from a backup; otherwise pass another directory."
        return problem("identity", f"{directory} has no {file_names.META_PROPERTIES}: no broker has used it", fix)
    except (OSError, ValueError) as error:
        return problem("identity", f"{file_names.META_PROPERTIES} cannot be read: {error}", "restore it from a backup.")
    if properties.get("version") == UNFINISHED_RESTORE:
        fix = "unless the restore is still running, remove the directory and restore again."
        return problem("identity", "`ottla backup restore` has not finished writing this directory", fix)
    missing = [key for key in ("cluster.id", "node.id", "version") if key not in properties]
    if missing:
        return problem(
            "identity", f"{file_names.META_PROPERTIES} lacks {', '.join(missing)}", "restore it from a backup."
        )
    if properties["version"].strip() != FORMAT_VERSION:
        fix = "it was written by an incompatible Kafka version: open it with that version and migrate from there."
        return problem("identity", f"{file_names.META_PROPERTIES} has version {properties['version']}", fix)
    return ok("identity", f"node {properties['node.id']} of cluster {properties['cluster.id']}")


def _use(directory: Path) -> HealthRow:
    """Check for a lock. A held lock means that a broker is running, and that incomplete writes may be found."""
    try:
        descriptor = os.open(directory / file_names.LOCK, os.O_RDONLY)
    except OSError:
        return ok("in use", "by no broker")
    try:
        # A record lock, as Ottla and Java take it.
        fcntl.lockf(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return warning(
            "in use", "by a broker: its logs may change during the check", "stop the broker for a reliable result."
        )
    finally:
        os.close(descriptor)
    return ok("in use", "by no broker")


def _shutdown(directory: Path) -> HealthRow:
    if (directory / file_names.CLEAN_SHUTDOWN).exists():
        return ok("shutdown", "clean")
    fix = "no action needed: the next start runs log recovery and takes longer."
    return warning("shutdown", "not clean", fix)


def _disk(directory: Path) -> Iterator[HealthRow]:
    usage = os.statvfs(directory)
    free = usage.f_bavail / max(usage.f_blocks, 1)
    usable_bytes = usage.f_bavail * usage.f_frsize
    levels = disk_levels(usage.f_blocks * usage.f_frsize)
    if usable_bytes < levels.warning:
        fix = f"free disk space: by default, a broker refuses producers below {binary_size_text(levels.reserve)}."
        yield (problem if usable_bytes < levels.reserve else warning)("disk", f"{free:.1%} free", fix)
    else:
        yield ok("disk", f"{free:.0%} free")
    # File systems without a fixed number of inodes report 0.
    if usage.f_files and usage.f_favail / usage.f_files < INODES_FREE_MIN:
        fix = "remove small files, or move to a file system with more inodes: each segment needs four files."
        yield problem("disk", f"{usage.f_favail:,} inodes free", fix)


def _rights(directory: Path) -> Iterator[HealthRow]:
    """Check that the directory's owner, the user of the broker, may read and write everything in it."""
    owner = directory.stat().st_uid
    seen, foreign, closed = 0, [], []
    for path in (directory, *directory.rglob("*")):
        try:
            status = path.lstat()
        except FileNotFoundError:
            continue  # a running broker has removed it
        seen += 1
        name = str(path.relative_to(directory)) if path != directory else str(directory)
        if status.st_uid != owner:
            foreign.append(name)
        wanted = stat.S_IRWXU if stat.S_ISDIR(status.st_mode) else stat.S_IRUSR | stat.S_IWUSR
        if path.suffix == ".checkpoint":  # Apache Kafka makes its metadata snapshots read-only.
            wanted = stat.S_IRUSR
        if status.st_mode & wanted != wanted:
            closed.append(name)
    if foreign:
        fix = f"`chown -R {owner} {directory}`: they were created by a broker running as another user."
        yield problem(
            "rights", f"{len(foreign)} with a different owner than the directory: {shown_names(foreign)}", fix
        )
    if closed:
        fix = f"`chmod -R u+rwX {directory}`."
        yield problem("rights", f"{len(closed)} not readable and writable by their owner: {shown_names(closed)}", fix)
    if not os.access(directory, os.R_OK | os.W_OK):
        fix = f"start the broker as user {owner}, or correct the owner and permissions."
        yield problem("rights", "the directory is not readable and writable by this user", fix)
    if not foreign and not closed:
        yield ok("rights", f"{seen} files and directories, all owned by {owner}")


def _checkpoints(directory: Path) -> Iterator[HealthRow]:
    for path in sorted(directory.glob("*-offset-checkpoint")):
        try:
            rows = list(data_files.read_file(path, records=False))
        except OSError as error:
            fix = "correct the owner and permissions."
            yield problem("checkpoints", f"{path.name} cannot be read: {error.strerror or error}", fix)
            continue
        except (MalformedFile, ValueError) as error:
            fix = "delete it while the broker is stopped: the next start recreates it, and takes longer."
            yield problem("checkpoints", f"{path.name} cannot be read: {error}", fix)
            continue
        gone = [
            f"{row.topic}-{row.partition}" for row in rows if not (directory / f"{row.topic}-{row.partition}").exists()
        ]
        if gone:
            fix = "unless they were moved or deleted on purpose, restore their directories before starting the broker."
            yield warning("checkpoints", f"{path.name} lists missing partitions: {shown_names(gone)}", fix)
        if path.name == file_names.RECOVERY_POINT_CHECKPOINT:
            yield from _lost_ends(directory, rows)


def _lost_ends(directory: Path, rows: list[CheckpointRow]) -> Iterator[HealthRow]:
    """Find logs that end before the offset that was known to be on disk."""
    short = []
    for row in rows:
        path = directory / f"{row.topic}-{row.partition}"
        try:
            end = _end(path) if path.is_dir() else None
        except OSError:
            continue  # the check of the logs reports that this one cannot be read
        if end is not None and end < row.offset:
            short.append(f"{path.name} (log end offset {end:,}, checkpointed offset {row.offset:,})")
    if short:
        fix = "restore their last segments from a backup or a replica: a broker would treat the logs as complete."
        yield problem("checkpoints", f"records are missing at the end of: {shown_names(short)}", fix)


def _quorum_state(directory: Path) -> Iterator[HealthRow]:
    path = directory / str(file_names.CLUSTER_METADATA) / QUORUM_STATE
    try:
        if path.exists():
            list(data_files.read_file(path, records=False))
    except (OSError, ValueError) as error:
        fix = "restore it from a backup; with a single voter you can delete it, and the node elects itself again."
        yield problem("quorum", f"{QUORUM_STATE} cannot be read: {error}", fix)


def _partition(directory: Path) -> HealthRow:
    try:
        return _partition_read(directory)
    except OSError as error:
        fix = "correct the owner and permissions; otherwise check the disk: `dmesg`."
        return problem("logs", f"{directory.name} cannot be read: {error.strerror or error}", fix)


def _partition_read(directory: Path) -> HealthRow:
    flaws, expected = [], None
    segments = list(data_files.segments(directory))
    for index, segment in enumerate(segments):
        name = file_names.segment_file(segment.base_offset, file_names.LOG_SUFFIX)
        if segment.flaw is not None:
            torn = index == len(segments) - 1 and _is_torn(directory / name)
            flaws.append((f"{name}: {segment.flaw}", torn))
        if expected is not None and segment.base_offset < expected:
            flaws.append((f"{name} overlaps the previous segment", False))
        expected = None if segment.last_offset is None else segment.last_offset + 1
        flaws += [(flaw, True) for flaw in _indexes(directory, segment.base_offset, segment.size)]
    if not segments:
        fix = "restore its files from a backup if you have one; otherwise the next start creates an empty log."
        return warning("logs", f"{directory.name} has no segment", fix)
    flaws += [(flaw, True) for flaw in _beside(directory)]
    if not flaws:
        return ok("logs", f"{directory.name}: {count_text(len(segments), 'segment')}, all batches intact")
    text = f"{directory.name}: {'; '.join(flaw for flaw, _ in flaws[:NAMES_SHOWN])}"
    if all(is_recoverable for _, is_recoverable in flaws):
        return warning("logs", text, ANEW)
    return problem(
        "logs", text, f"restore the file from a backup or a replica; `ottla dump {directory}` shows the position."
    )


def _is_torn(log: Path) -> bool:
    """Return True if no valid batch follows the damaged one.

    A crash during a write causes this, and the next start of a broker removes the damaged end.
    """
    position, offset = 0, int(log.stem)
    for row in takewhile(lambda row: row.flaw is None, data_files.read_batches(log)):
        position, offset = row.position + row.size, row.last_offset + 1
    with log.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        return not finds_good_batch(content, position, offset)


def _indexes(directory: Path, base: int, log_size: int) -> list[str]:
    flaws = []
    log = directory / file_names.segment_file(base, file_names.LOG_SUFFIX)
    for suffix, entry in ((file_names.OFFSET_INDEX_SUFFIX, 8), (file_names.TIME_INDEX_SUFFIX, 12)):
        path = directory / file_names.segment_file(base, suffix)
        if not path.exists():
            flaws.append(f"{path.name} is missing")
            continue
        if path.stat().st_size % entry:
            flaws.append(f"{path.name} ends with a partial entry")
        rows = list(data_files.read_file(path, records=False))
        offsets = [row.offset for row in rows]
        if offsets != sorted(offsets):
            flaws.append(f"{path.name} has entries out of order")
        elif suffix == file_names.OFFSET_INDEX_SUFFIX and any(row.position >= max(log_size, 1) for row in rows):
            flaws.append(f"{path.name} points past the end of its log")
        elif suffix == file_names.OFFSET_INDEX_SUFFIX and not _points_at_batches(log, base, rows):
            flaws.append(f"{path.name} does not point to a batch boundary")
    return flaws


def _points_at_batches(log: Path, base: int, rows: list[IndexRow]) -> bool:
    """Return True if the entries of an index point at the batches with their offsets."""
    step = max(1, len(rows) // ENTRIES_LOOKED_AT)
    with log.open("rb") as file:
        for row in rows[::-step]:
            file.seek(row.position)
            start = file.read(BATCH_OVERHEAD)
            if len(start) < BATCH_OVERHEAD:
                return False
            header = read_header(memoryview(start), 0)
            # One entry can belong to several batches of one append: it has the last offset and the first position.
            if header.magic != MAGIC or not base <= header.base_offset <= row.offset:
                return False
    return True


def _beside(directory: Path) -> Iterator[str]:
    """Find other files of the partition that cannot be read."""
    for path in sorted(directory.iterdir()):
        suffix = "".join(path.suffixes)
        kinds = (file_names.SNAPSHOT_SUFFIX, file_names.TXN_INDEX_SUFFIX)
        if path.name != file_names.LEADER_EPOCH_CHECKPOINT and suffix not in kinds:
            continue
        try:
            list(data_files.read_file(path, records=False))
        except (ValueError, LookupError, CorruptSnapshot) as error:
            yield f"{path.name}: {error}"


def _end(directory: Path) -> int | None:
    """Return the offset after the last valid batch."""
    last = max(directory.glob(f"*{file_names.LOG_SUFFIX}"), default=None)
    if last is None:
        return None
    whole = [row for row in data_files.read_batches(last) if row.flaw is None]
    return whole[-1].last_offset + 1 if whole else int(last.name.removesuffix(file_names.LOG_SUFFIX))


def _leftovers(directory: Path) -> list[HealthRow]:
    marked = [
        entry.name for entry in directory.iterdir() if entry.is_dir() and file_names.parse_marked_directory(entry.name)
    ]
    strays = [name for name in marked if name.endswith(file_names.STRAY_DIRECTORY_SUFFIX)]
    if strays:
        fix = "they belong to no known topic; inspect them with `ottla dump`, then remove them."
        return [warning("leftovers", f"stray partitions: {shown_names(strays)}", fix)]
    return []
