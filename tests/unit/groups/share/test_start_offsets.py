"""A topic that is newer than a subscription is read from its start. Others follow share.auto.offset.reset."""

import pytest

from harness.share_shard import GROUP, ShareShard
from ottla.groups.share.commands import JOIN_EPOCH, LEAVE_EPOCH, NO_START_OFFSET


def initialize(group: ShareShard) -> list[int]:
    state = group.shard.share.state
    change = group.carry_out(state.begin_initialization(GROUP, group.now_ms))
    group.carry_out(state.finish(change, (), group.now_ms))
    return list(change.start_offsets.values())


@pytest.mark.parametrize("reloaded", [False, True])
def test_a_topic_that_is_created_after_the_subscription(reloaded: bool) -> None:
    group = ShareShard()
    group.heartbeat("a", JOIN_EPOCH, ("jobs",))
    if reloaded:
        group.shard = group.replay(group.log)
    group.put_topic("jobs", 2)
    assert initialize(group) == [0, 0]


def test_a_topic_that_is_created_again() -> None:
    group = ShareShard()
    group.put_topic("jobs", 1)
    group.heartbeat("a", JOIN_EPOCH, ("jobs",))
    assert initialize(group) == [NO_START_OFFSET]
    group.delete_topic("jobs")
    group.put_topic("jobs", 2)
    assert initialize(group) == [0, 0]


def test_a_subscription_that_has_ended_does_not_count() -> None:
    group = ShareShard()
    group.heartbeat("a", JOIN_EPOCH, ("jobs",))
    group.heartbeat("a", LEAVE_EPOCH)
    group.put_topic("jobs", 1)
    group.heartbeat("b", JOIN_EPOCH, ("jobs",))
    assert initialize(group) == [NO_START_OFFSET]
