"""The renewal of a running sink's offsets, beside its commits and the changes of other programs."""

import asyncio
from types import SimpleNamespace

import pytest

from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.connect.tasks.sink_group import SinkGroup

ORDERS = TopicPartition("orders", 0)


class Coordinator:
    """Takes the place of a task's consumer, admin client and subscription."""

    def __init__(self):
        self.stored = {ORDERS: OffsetAndMetadata(3)}
        self.has_read = asyncio.Event()

    def group_metadata(self):
        return SimpleNamespace(group_id="connect-out")

    async def describe_groups(self, groups):
        return dict.fromkeys(groups, SimpleNamespace())

    async def current(self, partitions):
        return set(partitions)

    async def committed(self, partitions):
        found = {partition: self.stored.get(partition) for partition in partitions}
        self.has_read.set()
        await asyncio.sleep(0.01)  # The response is on its way.
        return found

    async def commit(self, offsets):
        self.stored |= offsets


async def running_sink():
    coordinator = Coordinator()
    group = SinkGroup(None, coordinator, coordinator, coordinator)
    await group.load({ORDERS})
    coordinator.has_read.clear()
    return group, coordinator


async def test_a_renewal_does_not_undo_a_commit_that_follows_its_read():
    group, coordinator = await running_sink()
    renewal = asyncio.create_task(group._renew())
    await coordinator.has_read.wait()
    await group.commit({ORDERS: OffsetAndMetadata(7)})
    await renewal
    assert coordinator.stored == {ORDERS: OffsetAndMetadata(7)}


@pytest.mark.parametrize(("changed", "expected", "warns"), [({ORDERS: OffsetAndMetadata(1)}, 1, False), ({}, 3, True)])
async def test_a_renewal_keeps_a_reset_and_warns_when_it_undoes_a_deletion(caplog, changed, expected, warns):
    group, coordinator = await running_sink()
    coordinator.stored = dict(changed)
    await group._renew()
    assert coordinator.stored[ORDERS].offset == expected
    assert ("restored the lost offsets" in caplog.text) == warns
