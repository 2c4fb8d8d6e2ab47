"""The committed move of a level, and the origins of copies."""

from harness.tables import each_row
from ottla.model.delay_moves import (
    ORIGIN_HEADER,
    Move,
    decode_move,
    encode_move,
    origin_among,
    origin_of,
    origin_prefix,
)

PREFIX = origin_prefix("_ottla_delayed_jobs", 1)


def test_joined_moves_cover_the_copies_of_both() -> None:
    first = Move(stop=9, levels={0: 4, 10: 0}, target={0: 70, 1: 5})
    second = Move(stop=7, levels={0: 6, 1: 2}, target={0: 60})
    assert first.joined(second) == Move(stop=9, levels={0: 4, 1: 2, 10: 0}, target={0: 60, 1: 5})
    assert decode_move(encode_move(first)) == first
    assert [first.target_start(partition) for partition in range(3)] == [70, 5, None]


def test_a_move_to_very_many_partitions_fits_into_a_commit() -> None:
    encoded = encode_move(Move(stop=1, target={partition: 10**12 + partition for partition in range(5000)}))
    assert len(encoded) <= 4096
    move = decode_move(encoded)
    assert move is not None
    assert move.joined(Move(stop=1, target={4999: 10**13})).target_start(4999) == 10**12


def test_other_metadata_is_no_move() -> None:
    assert [decode_move(text) for text in (None, "", encode_move(None), "reset", "{}", "7")] == [None] * 6


@each_row(
    ("origin", "is_copy"),
    [
        (origin_of(PREFIX, 5, 1234), True),
        (origin_of(PREFIX, 4, 1234), False),
        (origin_of(PREFIX, 8, 1234), False),
        (origin_of(origin_prefix("_ottla_delayed_jobs", 10), 5, 1234), False),
        (origin_of(origin_prefix("_ottla_delayed_mails", 1), 5, 1234), False),
        (PREFIX + b"five", False),
        (PREFIX + b"5" * 5000, False),
        (None, False),
    ],
)
def test_only_the_copies_of_a_move_are_recognized(origin: bytes | None, is_copy: bool) -> None:
    headers = [("other", origin_of(PREFIX, 6, 1)), (ORIGIN_HEADER, origin)]
    assert origin_among(headers, PREFIX, range(5, 8)) == (origin if is_copy else None)
