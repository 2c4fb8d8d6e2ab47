"""The position of an event stream. Covers: rest_proxy/events/cursor."""

import pytest

from ottla.model import Uuid
from ottla.rest_proxy.events.cursor import PARTITIONS_MAX, Cursor, Gap, Recreated, Truncated

OLD, NEW = Uuid(b"o" * 16), Uuid(b"\xff" * 16)


def test_the_id_of_an_event_restores_the_cursor() -> None:
    cursor = Cursor.parse(str(Cursor(NEW, [12, 0, 10**17])))
    assert (cursor.topic_id, cursor.offsets) == (NEW, [12, 0, 10**17])


@pytest.mark.parametrize(
    "text", ["", "12", f"{OLD}:", f"{OLD}:-1", f"{OLD}:1,,2", f"{OLD}:1\n", f"{OLD}:{2**63}", f"{OLD}:٣"]
)
def test_other_texts_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="not the id of an event"):
        Cursor.parse(text)


def test_the_number_of_partitions_is_bounded() -> None:
    Cursor.parse(str(Cursor(OLD, [0] * PARTITIONS_MAX)))
    with pytest.raises(ValueError, match="not the id of an event"):
        Cursor.parse(str(Cursor(OLD, [0] * (PARTITIONS_MAX + 1))))


def test_added_partitions_start_at_zero_and_stale_metadata_removes_none() -> None:
    cursor = Cursor(OLD, [4])
    assert [cursor.follow(OLD, 3), cursor.follow(OLD, 1)] == [None, None]
    assert cursor.offsets == [4, 0, 0]


def test_another_topic_of_the_same_name_starts_over() -> None:
    cursor = Cursor(OLD, [4, 5, 6])
    assert cursor.follow(NEW, 2) == Recreated(topic_id=str(NEW))
    assert str(cursor) == f"{NEW}:0,0"


def test_every_move_into_the_log_has_a_notice() -> None:
    cursor = Cursor(OLD, [2, 5, 9, 12])
    assert [cursor.move_into(partition, 5, 9) for partition in range(4)] == [
        Gap(partition=0, offset=2, next_offset=5),
        None,
        None,
        Truncated(partition=3, offset=12, next_offset=9),
    ]
    assert cursor.offsets == [5, 5, 9, 9]


def test_an_unknown_position_moves_nothing() -> None:
    cursor = Cursor(OLD, [2, 5])
    cursor.advance({0: -1, 1: 7})
    assert cursor.offsets == [2, 7]
