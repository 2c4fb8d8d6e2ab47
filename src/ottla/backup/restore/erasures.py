"""Apply the erasures of a restored log. A backup joins records with a later marker, which the source had applied.

The broker would do it too, but consumers could read the records until then, and Apache Kafka never would.
"""

from collections.abc import Sequence
from typing import Final

from ottla.config.cleaner import CleanerConfig
from ottla.keys.erasure_request import Erasure
from ottla.storage.compaction.cleanable_range import swap_in
from ottla.storage.compaction.cleaner import CleaningPass
from ottla.storage.compaction.cleaner_protocol import Erasing
from ottla.storage.compaction.erasable import erasing_job
from ottla.storage.log import Log

END_OF_TIME_MS: Final = 2**63 - 1


def apply_erasures(log: Log, erasures: Sequence[Erasure]) -> None:
    """Rewrite the segments up to the last erasure. The tombstones stay for the restored consumers. Blocking."""
    last_offset = max(erasure.offset for erasure in erasures)
    if last_offset >= log.active_segment.base_offset:
        log.roll(0)
    log.mark_flushed(log.log_end_offset)
    bases = [segment.base_offset for segment in log.segments if segment.base_offset <= last_offset]
    erasing = Erasing(erasures=list(erasures), tombstones_below=0, log_start_offset=log.log_start_offset, offsets=bases)
    work = CleaningPass(erasing_job(log, erasing, CleanerConfig.resolve({}), 0), log.disk, lambda _size: None)
    work.build_map()
    for group in work.groups():
        swap_in(log, work.clean(group), 0)
        log.purge(END_OF_TIME_MS)
