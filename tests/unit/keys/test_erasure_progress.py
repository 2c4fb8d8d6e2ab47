"""When a replica may remove records and tombstones, and when it is late."""

import pytest

from ottla.keys.erasure import Erasures, key_hash
from ottla.keys.erasure_progress import ErasureProgress, Round
from ottla.keys.erasure_request import Erasure

FIRST = Erasure(10, 1000, 0, b"first", b"")
SECOND = Erasure(20, 1400, 0, b"second", b"")


def progress_at(now_ms: int) -> ErasureProgress:
    progress = ErasureProgress(Erasures([FIRST, SECOND]), 1000, now_ms)
    progress.record_time(now_ms, ())
    return progress


@pytest.mark.parametrize(
    ("now_ms", "high_watermark", "last_stable_offset", "expected"),
    [
        (9000, 11, 11, None),
        (1499, 12, 12, Round([FIRST], 0)),
        (1500, 22, 22, Round([FIRST, SECOND], 11)),
        (1900, 22, 22, Round([FIRST, SECOND], 21)),
        (9000, 22, 10, Round([FIRST, SECOND], 0)),
    ],
)
def test_a_round(now_ms: int, high_watermark: int, last_stable_offset: int, expected: Round | None) -> None:
    found = progress_at(0).next_round(now_ms, high_watermark=high_watermark, last_stable_offset=last_stable_offset)
    assert found == expected


def test_an_erasure_is_late_only_for_as_long_as_the_replica_has_known_it() -> None:
    assert progress_at(1000).overdue_ms(1999) == 0
    assert progress_at(1000).overdue_ms(2300) == 300
    assert progress_at(9000).overdue_ms(9050) == 50


def test_another_replica_is_unconfirmed_until_it_is_in_sync_after_the_deadline() -> None:
    progress = progress_at(1000)
    progress.record_time(1999, [2, 3, 4])
    progress.record_time(2000, [3, 4])
    progress.record_time(2400, [4])
    assert [progress.first_unconfirmed(node) for node in (2, 3, 4, 5)] == [FIRST, SECOND, None, FIRST]


def test_a_key_with_the_same_hash_is_not_erased() -> None:
    assert not Erasures([Erasure(10, 0, 0, key_hash(b"bob"), b"the digest of another key")]).covers(b"bob", 0)
