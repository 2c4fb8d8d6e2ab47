"""Merge neighbouring runs, so that their number grows with the logarithm of the log's size.

Runs are merged across segments, except in a compacted log. There each sealed segment ends up with one run of its own,
which compaction replaces together with the segment.
"""

from collections.abc import Iterator, Sequence
from itertools import accumulate, groupby
from typing import Final

from msgspec import UNSET

from ottla.storage.keys.entries import ENTRY_BYTES, position_of, split
from ottla.storage.keys.runs import Run, RunHeader, RunWriter
from ottla.storage.keys.source import Anchor, Source, ends_sealed_segment

FAN_IN: Final = 8
STEP_ENTRIES: Final = 2048
FINAL_ENTRIES: Final = 1 << 24
"""A run of this size is not merged again. That limits the free space for a merge, and the rebuild of a damaged run."""
_HIGHEST_ENTRY: Final = b"\xff" * ENTRY_BYTES


class Merge:
    """A merge in progress. Between two steps it holds less than a block of entries."""

    def __init__(self, inputs: Sequence[Run], writer: RunWriter) -> None:
        self.inputs = inputs
        self.writer = writer
        self._cursors = {run: 0 for run in inputs if run.count}
        """The number of the next entry of each run that has one."""

    def step(self) -> Run | None:
        """Merge some entries. Return the new run when it is complete. Raises ``OSError`` and ``DamagedRun``."""
        total = sum(run.count for run in self._cursors)
        windows = {
            run: run.read(cursor, STEP_ENTRIES * run.count // total + 1) for run, cursor in self._cursors.items()
        }
        unfinished = [
            run for run, window in windows.items() if self._cursors[run] + len(window) // ENTRY_BYTES < run.count
        ]
        # All entries that have not been read sort above this bound.
        bound = min((windows[run][-ENTRY_BYTES:] for run in unfinished), default=_HIGHEST_ENTRY) + b"\0"
        merged = []
        for run, window in windows.items():
            entries = split(window[: position_of(window, bound)])
            merged += entries
            self._cursors[run] += len(entries)
            if self._cursors[run] == run.count:
                del self._cursors[run]
        merged.sort()
        self.writer.write(merged)
        return None if self._cursors else self.writer.finish()


def merged_header(runs: Sequence[Run]) -> RunHeader:
    anchors: dict[int, Anchor] = {}
    for run in runs:
        for anchor in run.header.anchors:
            if anchor.last_header or anchor.base_offset not in anchors:
                anchors[anchor.base_offset] = anchor
    return RunHeader(
        start=runs[0].start,
        end=runs[-1].end,
        count=entry_count(runs),
        contiguous_from=max(run.contiguous_from for run in runs),
        anchors=tuple(anchors.values()),
        erasures=tuple(erasure for run in runs for erasure in run.erasures) or UNSET,
    )


def entry_count(runs: Sequence[Run]) -> int:
    return sum(run.count for run in runs)


def choose_merge(log: Source, runs: Sequence[Run]) -> list[Run] | None:
    """Return the inputs of the smallest merge that is due among these runs, or None."""
    due: list[list[Run]] = []
    for chain in _chains(log, runs):
        full_levels = [level[:FAN_IN] for level in _levels(chain) if len(level) >= FAN_IN]
        if full_levels:
            due += full_levels
        elif log.config.compact and len(chain) > 1 and ends_sealed_segment(log, chain[-1].end):
            due.append(chain[-FAN_IN:])
    return min(due, key=entry_count, default=None)


def _chains(log: Source, runs: Sequence[Run]) -> Iterator[list[Run]]:
    """Yield the sequences of neighbours that may be merged."""
    chain: list[Run] = []
    for run in runs:
        # A run that has lost segments to retention would never expire if newer records were merged into it.
        if run.count >= FINAL_ENTRIES or run.start < log.segments[0].base_offset:
            continue
        begins_segment = run.start == run.header.anchors[0].base_offset
        if chain and (chain[-1].end != run.start or (log.config.compact and begins_segment)):
            yield chain
            chain = []
        chain.append(run)
    yield chain


def _levels(chain: Sequence[Run]) -> Iterator[list[Run]]:
    """Group runs by size; those of the next level are eight times as large.

    A run counts as at least as large as every newer one, so that no small run is stranded between large ones.
    """
    newest_first = chain[::-1]
    sizes = dict(zip(newest_first, accumulate((run.count for run in newest_first), max), strict=True))
    for _, level in groupby(chain, key=lambda run: (sizes[run].bit_length() + 1) // 3):
        yield list(level)
