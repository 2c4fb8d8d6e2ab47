"""Find the earlier batches of a producer in the log.

A producer snapshot has only the last batch of each producer. To recognize a retry of an earlier batch, the broker needs
the last ``BATCHES_RETAINED``.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

from ottla.records.batch import BatchHeader
from ottla.runtime.logging import get_logger
from ottla.storage.errors import CorruptLogError
from ottla.storage.segments.segment import Segment
from ottla.transactions.producer_state import BATCHES_RETAINED

_log = get_logger(__name__)

RECALLED_BYTES: Final = (128 * 1024, 1024 * 1024, 4 * 1024 * 1024)
"""How many bytes of the log to search. The next size is used if the batches were not found within the size before it.

The batches that one producer has in flight are in the last few requests.
"""


def earlier_batches(segments: Sequence[Segment], producer_id: int, below: int) -> Sequence[BatchHeader]:
    """Return the last data batches of a producer below offset ``below``, oldest first, ``BATCHES_RETAINED`` at most.

    Return only those found so far if the log cannot be read. The retry is then judged by the last batch alone.
    """
    batches: Sequence[BatchHeader] = ()
    for size in RECALLED_BYTES:
        batches = _latest(segments, producer_id, below, size)
        if len(batches) == BATCHES_RETAINED:
            break
    return batches


def _latest(segments: Sequence[Segment], producer_id: int, below: int, size: int) -> Sequence[BatchHeader]:
    """Search the last ``size`` bytes of the log."""
    batches: deque[BatchHeader] = deque(maxlen=BATCHES_RETAINED)
    bytes_left = size
    for segment in reversed(segments):
        if segment.base_offset >= below:
            continue
        try:
            location = segment.locate(below)
            end = segment.size if location is None else location.position
            in_segment = [
                header
                for _, header in segment.headers_up_to(end, bytes_left)
                if header.producer_id == producer_id and not header.is_control
            ]
        except (CorruptLogError, OSError) as error:
            _log.warning("earlier batches not found", segment=segment.log_path, reason=error)
            break
        batches.extendleft(reversed(in_segment[len(batches) - BATCHES_RETAINED :]))
        bytes_left -= end
        if bytes_left <= 0 or len(batches) == BATCHES_RETAINED:
            break
    return batches
