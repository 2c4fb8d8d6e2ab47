"""The stored progress of redrives, compared with a set of offsets."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from ottla.client import OffsetAndMetadata
from ottla.client._dead_letters.progress import LogEnd, Progress

LOG = range(3, 60)
SPANS = st.builds(lambda start, length: range(start, start + length), st.integers(0, 55), st.integers(0, 5))


def waiting(progress: Progress, end: int = LOG.stop) -> list[int]:
    return [offset for offsets in progress.waiting(end) for offset in offsets]


@given(st.lists(st.lists(SPANS, max_size=4), max_size=8), st.integers(0, LOG.stop))
def test_exactly_the_offsets_that_are_not_done_wait(steps: list[list[range]], end: int) -> None:
    left = set(LOG)
    committed = None
    for spans in steps:
        committed = Progress.of(committed, LOG).with_done(spans).to_commit()
        left -= {offset for span in spans for offset in span}
        assert committed.offset == min(left, default=LOG.stop)
    assert waiting(Progress.of(committed, LOG), end) == sorted(offset for offset in left if offset < end)


def test_foreign_or_outdated_progress_hides_nothing() -> None:
    stored = Progress(offset=5, done=(range(7, 100),)).to_commit()
    assert waiting(Progress.of(stored, range(9)), 20) == [5, 6, *range(9, 20)]
    assert waiting(Progress.of(stored, range(4)), 4) == [0, 1, 2, 3]
    for metadata in (stored.metadata, "host-1", '{"offset":2,"runs":[-1,4]}'):
        assert waiting(Progress.of(OffsetAndMetadata(2, metadata), range(9)), 9) == list(range(2, 9))


def test_progress_that_has_room_fits_the_brokers_limit_during_a_redrive() -> None:
    progress = Progress(offset=10**12, sending=(LogEnd("t" * 249, 0, 10**12),) * 2)
    position = progress.offset
    while Progress(offset=progress.offset, done=progress.done).has_room_for([range(position + 100, position + 200)]):
        progress = progress.with_done([range(position + 100, position + 200)])
        position += 200
    assert progress.has_room_for([range(position)])
    page = [range(start + 100, start + 200) for start in range(position, position + 20_000, 200)]
    assert len(progress.with_done(page).to_commit().metadata) <= 4096
