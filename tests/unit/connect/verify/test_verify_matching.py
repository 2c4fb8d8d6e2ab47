"""Which keys of a table differ from its topic, and the spill that bounds the memory for that."""

from contextlib import closing

import pytest

from ottla.connect.verify.source import spill
from ottla.connect.verify.source.matching import Event, Mismatch, Toast, TopicState

KEY = b"1"
OLD, NEW, NEWEST = b'{"n":1,"t":"long"}', b'{"n":2,"t":"long"}', b'{"n":3,"t":"long"}'
TOASTED = b'{"n":2,"t":"unavailable"}'


def mismatches(row: bytes | None, settled: list[Event], window: list[Event], truncated_at: int = 0) -> list[Mismatch]:
    state = TopicState(Toast("unavailable"), truncated_at)
    state.apply(settled)
    return list(state.mismatches({} if row is None else {KEY: row}, [window], is_truncated_in_window=False))


@pytest.mark.parametrize("row", [OLD, NEW, None, NEWEST])
def test_any_version_of_the_window_is_equal(row: bytes | None) -> None:
    assert mismatches(row, [(KEY, OLD, 1)], [(KEY, TOASTED, 2), (KEY, None, 3), (KEY, NEWEST, 4)]) == []


def test_a_version_from_before_the_window_differs() -> None:
    assert mismatches(OLD, [(KEY, OLD, 1), (KEY, NEW, 2)], [(KEY, NEWEST, 3)]) == [Mismatch(KEY, "different", ("n",))]


def test_a_key_that_has_moved_to_another_partition_is_ordered_by_time() -> None:
    assert mismatches(NEW, [(KEY, TOASTED, 2), (KEY, OLD, 1)], []) == []


def test_a_truncate_removes_earlier_rows() -> None:
    assert mismatches(None, [(KEY, OLD, 1)], [], truncated_at=2) == []
    assert mismatches(None, [(KEY, OLD, 3)], [], truncated_at=2) == [Mismatch(KEY, "extra")]


def test_a_placeholder_without_an_earlier_value_differs() -> None:
    assert mismatches(NEW, [(KEY, TOASTED, 1)], []) == [Mismatch(KEY, "different", ("t",), lacks_history=True)]


def test_large_buckets_are_read_in_shares_that_keep_the_order_of_each_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spill, "BUCKETS", 2)
    monkeypatch.setattr(spill, "BUFFER_BYTES", 1)
    monkeypatch.setattr(spill, "PART_BYTES", 2000)
    versions: dict[bytes, list[int]] = {}
    with closing(spill.Spill()) as spilled:
        spilled.append("t", (([(b"%d" % key, OLD, version) for key in range(300)], 0) for version in range(3)))
        parts = list(spilled.parts(["t"]))
        for key, _, version in (entry for part in parts for segment in spilled.read("t", part) for entry in segment):
            versions.setdefault(key, []).append(version)
    assert len(parts) > 2
    assert versions == {b"%d" % key: [0, 1, 2] for key in range(300)}
