"""The throttle of a reassignment lasts as long as the moves that it covers. Covers: operations/reassignment."""

from collections.abc import Iterable, Mapping, Sequence
from types import SimpleNamespace
from typing import cast

import pytest

from ottla.client import Admin, ConfigResource, ConfigValue, Reassignment
from ottla.model import TopicPartition
from ottla.operations.reassignment import remove_throttle

FOLLOWERS = "follower.replication.throttled.replicas"
TOPIC_SOURCE = 1


class OneMove:
    """A cluster in which broker 4 is copying orders-1."""

    def __init__(self, throttled: str) -> None:
        self.throttled: str | None = throttled

    async def list_topics(self, *, internal: bool) -> list[SimpleNamespace]:
        return [SimpleNamespace(name="orders")]

    async def describe_cluster(self) -> SimpleNamespace:
        return SimpleNamespace(brokers=[])

    async def list_reassignments(self) -> dict[TopicPartition, Reassignment]:
        return {TopicPartition("orders", 1): Reassignment(replicas=(4, 1), adding=(4,), removing=(1,))}

    async def describe_configs(
        self, resources: Iterable[ConfigResource], *, names: Sequence[str]
    ) -> dict[ConfigResource, list[ConfigValue]]:
        value = ConfigValue(name=FOLLOWERS, value=self.throttled, source=TOPIC_SOURCE, read_only=False, sensitive=False)
        return {resource: [value] for resource in resources}

    async def alter_configs(self, changes: Mapping[ConfigResource, Mapping[str, None]]) -> dict[ConfigResource, None]:
        self.throttled = changes[ConfigResource("topic", "orders")][FOLLOWERS]
        return dict.fromkeys(changes)


@pytest.mark.parametrize(("before", "after"), [("0:2,1:4", "0:2,1:4"), ("*", "*"), ("0:4,1:2", None)])
async def test_another_move_of_the_same_topic_does_not_keep_a_throttle(before: str, after: str | None) -> None:
    cluster = OneMove(before)
    await remove_throttle(cast("Admin", cluster), pytest.fail)
    assert cluster.throttled == after
