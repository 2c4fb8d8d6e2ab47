"""Index a cleaned segment in the cleaner's process, so that the key index is ready again in the moment of the swap."""

from collections.abc import Callable

from msgspec import Struct

from ottla.config.log import LogConfig
from ottla.storage.disk import Disk
from ottla.storage.file_names import STAGED_SUFFIX
from ottla.storage.keys.files import RunFiles
from ottla.storage.keys.index import KeyIndex
from ottla.storage.keys.scheduler import KeyIndexes
from ottla.storage.segments.segment import Segment


class _SingleSegment(Struct, kw_only=True):
    """A ``Source`` that has only the cleaned segment."""

    disk: Disk
    directory: str
    config: LogConfig
    segments: list[Segment]
    local_start_offset: int
    log_end_offset: int
    is_erasing: bool = False


def stage_runs(disk: Disk, cleaned: Segment, end_offset: int, on_step: Callable[[], None]) -> None:
    """Write the runs for ``KeyIndex.record_swap``. If some cannot be written, the broker builds them after the swap.

    ``end_offset`` is the base offset of the next segment. Raises ``OSError`` and the errors of ``on_step``.
    """
    source = _SingleSegment(
        disk=disk,
        directory=cleaned.directory,
        config=LogConfig(cleanup_policy=frozenset({"compact"})),
        segments=[cleaned],
        local_start_offset=cleaned.base_offset,
        log_end_offset=end_offset,
    )
    scheduler = KeyIndexes(disk)
    index = KeyIndex(source, RunFiles(source, scheduler.deleted_files, STAGED_SUFFIX), (), scheduler)
    scheduler.wake(index)
    try:
        while scheduler.work():
            scheduler.purge()
            on_step()
    except Exception:
        index.drop(cleaned.base_offset, end_offset)
        raise
    finally:
        scheduler.purge()
