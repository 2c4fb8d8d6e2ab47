"""When a record counts towards the high watermark, and when it is acknowledged: one row for each case."""

from typing import NamedTuple

import pytest

from ottla.replication.durability import FlushPolicy, counted_offset, follower_flushes, is_acknowledged

AUTO, ALWAYS, NEVER = FlushPolicy.AUTO, FlushPolicy.ALWAYS, FlushPolicy.NEVER


class Ends(NamedTuple):
    log_end_offset: int
    recovery_point: int
    flush_messages_due: bool = False


HALF_FLUSHED = Ends(10, 6)
FLUSH_DUE = Ends(10, 6, flush_messages_due=True)
TRUNCATED = Ends(4, 6)


@pytest.mark.parametrize(
    ("policy", "log", "copies", "counted"),
    [
        (AUTO, HALF_FLUSHED, 1, 6),
        (AUTO, HALF_FLUSHED, 2, 10),
        (AUTO, FLUSH_DUE, 2, 6),
        (ALWAYS, HALF_FLUSHED, 1, 6),
        (ALWAYS, HALF_FLUSHED, 2, 6),
        (NEVER, HALF_FLUSHED, 1, 10),
        (NEVER, FLUSH_DUE, 1, 6),
        (AUTO, TRUNCATED, 1, 4),
        (NEVER, TRUNCATED, 1, 4),
    ],
)
def test_the_leader_counts_what_the_flush_policy_calls_safe(
    policy: FlushPolicy, log: Ends, copies: int, counted: int
) -> None:
    assert counted_offset(policy, log, copies) == counted


@pytest.mark.parametrize(
    ("policy", "log", "required_acks", "acknowledged_below"),
    [
        # With acks=all only the high watermark counts, which is 8 here.
        (AUTO, HALF_FLUSHED, -1, 8),
        (ALWAYS, HALF_FLUSHED, -1, 8),
        (NEVER, FLUSH_DUE, -1, 8),
        (AUTO, HALF_FLUSHED, 1, 10),
        (NEVER, HALF_FLUSHED, 1, 10),
        (ALWAYS, HALF_FLUSHED, 1, 6),
        (AUTO, FLUSH_DUE, 1, 6),
        (NEVER, FLUSH_DUE, 1, 6),
    ],
)
def test_records_are_acknowledged_below_one_offset(
    policy: FlushPolicy, log: Ends, required_acks: int, acknowledged_below: int
) -> None:
    acknowledged = [
        is_acknowledged(policy, log, 8, last_offset=last_offset, required_acks=required_acks)
        for last_offset in range(log.log_end_offset)
    ]
    assert acknowledged == [last_offset < acknowledged_below for last_offset in range(log.log_end_offset)]


@pytest.mark.parametrize(
    ("policy", "log", "on_leaders_host", "flushes"),
    [
        (AUTO, HALF_FLUSHED, True, True),
        (AUTO, HALF_FLUSHED, False, False),
        (AUTO, TRUNCATED, True, False),
        (ALWAYS, HALF_FLUSHED, False, True),
        (NEVER, HALF_FLUSHED, True, False),
        (NEVER, FLUSH_DUE, False, True),
    ],
)
def test_a_follower_flushes_before_its_next_fetch(
    policy: FlushPolicy, log: Ends, on_leaders_host: bool, flushes: bool
) -> None:
    assert follower_flushes(policy, log, on_leaders_host=on_leaders_host) == flushes
