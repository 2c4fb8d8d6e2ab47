"""The throttle of a reassignment lasts as long as the moves that it covers.

Covers: operations/reassignment.
"""

from collections.abc import Iterable, Mapping, Sequence
from types import SimpleNamespace
from typing import cast

import pytest

from ottla.balancing.cluster import Placement
from ottla.client import Admin, ConfigChange, ConfigResource, ConfigValue, Reassignment
from ottla.client._admin.configs import ConfigSynonym
from ottla.model import TopicPartition
from ottla.operations.partitions import ClusterSnapshot
from ottla.operations.reassignment import (
    cancel,
    remove_all_throttles,
    remove_throttle,
    set_rate,
    start,
    throttle_replicas,
)
from ottla.replication.throttle import is_throttled

FOLLOWERS = "follower.replication.throttled.replicas"
RATE = "follower.replication.throttled.rate"
MOVED = TopicPartition("orders", 1)
TOPIC_SOURCE = 1
BROKER_SOURCE = 2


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


@pytest.mark.parametrize(("before", "after"), [("1:02,1:04", "1:02,1:04"), ("*", "*"), ("0:04,1:02", None)])
async def test_another_move_of_the_same_topic_does_not_keep_a_throttle(before: str, after: str | None) -> None:
    cluster = OneMove(before)
    await remove_throttle(cast("Admin", cluster), pytest.fail)
    assert cluster.throttled == after


class Configured:
    """The settings of three brokers and of the topic orders, by the name of their resource."""

    def __init__(self, settings: Mapping[tuple[str, str], str]) -> None:
        self.settings = dict(settings)
        self.moves: dict[TopicPartition, Reassignment] = {}

    async def list_topics(self, *, internal: bool) -> list[SimpleNamespace]:
        return [SimpleNamespace(name="orders")]

    async def describe_cluster(self) -> SimpleNamespace:
        return SimpleNamespace(brokers=[SimpleNamespace(node_id=node_id) for node_id in (1, 2, 3)])

    async def list_reassignments(self) -> dict[TopicPartition, Reassignment]:
        return self.moves

    async def alter_reassignments(self, cancelled: Mapping[TopicPartition, None]) -> dict[TopicPartition, None]:
        self.moves = {partition: move for partition, move in self.moves.items() if partition not in cancelled}
        return dict.fromkeys(cancelled)

    async def describe_configs(
        self, resources: Iterable[ConfigResource], *, names: Sequence[str]
    ) -> dict[ConfigResource, list[ConfigValue]]:
        def value(resource: ConfigResource, name: str) -> ConfigValue:
            source = TOPIC_SOURCE if resource.kind == "topic" else BROKER_SOURCE
            text = self.settings.get((resource.name, name))
            shown = str(int(text)) if text and resource.kind == "broker" else text
            synonyms = (ConfigSynonym(name=name, value=text, source=resource.kind),)
            return ConfigValue(
                name=name, value=shown, source=source, read_only=False, sensitive=False, synonyms=synonyms
            )

        return {resource: [value(resource, name) for name in names] for resource in resources}

    async def alter_configs(
        self, changes: Mapping[ConfigResource, Mapping[str, str | ConfigChange | None]]
    ) -> dict[ConfigResource, None]:
        for resource, changed in changes.items():
            for name, change in changed.items():
                entries = [entry for entry in self.settings.pop((resource.name, name), "").split(",") if entry]
                if isinstance(change, ConfigChange):
                    given = (change.value or "").split(",")
                    kept = [entry for entry in entries if entry not in given]
                    self.settings[resource.name, name] = ",".join(
                        kept + given if change.operation == "append" else kept
                    )
                elif change is not None:
                    self.settings[resource.name, name] = change
        return dict.fromkeys(changes)


@pytest.mark.parametrize("listed", ["0:3,11:3", "*", "0:3,1:3"])
@pytest.mark.parametrize("throttle", [None, 1000])
async def test_a_cancelled_move_leaves_the_users_throttles(listed: str, throttle: int | None) -> None:
    users = {("2", RATE): "7", ("orders", FOLLOWERS): listed}
    cluster = Configured(users)
    assert await start_move(cluster, throttle) == []
    assert (cluster.settings == users) == (throttle is None)
    cluster.moves = {MOVED: Reassignment(replicas=(3, 1), adding=(3,), removing=(1,))}
    throttled = dict(cluster.settings)
    await remove_throttle(cast("Admin", cluster), pytest.fail)
    assert cluster.settings == throttled
    assert await cancel(cast("Admin", cluster), [MOVED], pytest.fail) == {"orders-1": None}
    assert cluster.settings == users
    assert await remove_all_throttles(cast("Admin", cluster), pytest.fail)
    assert cluster.settings == {}


async def test_rates_without_throttled_replicas_are_no_throttle_to_remove() -> None:
    cluster = Configured({("2", RATE): "7", ("3", RATE): "07"})
    await remove_all_throttles(cast("Admin", cluster), pytest.fail)
    assert cluster.settings == {("2", RATE): "7"}


async def test_a_move_says_how_to_set_the_rate_again_that_it_replaces() -> None:
    cluster = Configured({("3", RATE): "7"})
    (said,) = await start_move(cluster, 1000)
    assert said.endswith(f"`ottla config set broker 3 {RATE}=7`")
    assert int(cluster.settings["3", RATE]) == 1000


async def start_move(cluster: Configured, throttle: int | None) -> list[str]:
    """Move a replica from broker 1 to broker 3. Return the warnings."""
    placed = {MOVED: Placement(replicas=(1,), isr=(1,))}
    snapshot = ClusterSnapshot(partitions=placed, racks=dict.fromkeys((1, 2, 3)), moves={}, offline=frozenset())
    said: list[str] = []
    await start(cast("Admin", cluster), snapshot, {MOVED: (3,)}, throttle, said.append)
    return said


async def start_drain(cluster: Configured, partition: int, rate: int) -> list[str]:
    """Throttle a move from broker 1 to broker 3, as a run of its own. Return the warnings."""
    moved = TopicPartition("orders", partition)
    placed = {moved: Placement(replicas=(1, 2), isr=(1, 2))}
    snapshot = ClusterSnapshot(partitions=placed, racks=dict.fromkeys((1, 2, 3)), moves={}, offline=frozenset())
    said: list[str] = []
    admin = cast("Admin", cluster)
    brokers = await throttle_replicas(admin, snapshot, {moved: (3, 2)})
    await set_rate(admin, brokers, rate, said.append, replaces_own=False)
    return said


async def end_drain(cluster: Configured) -> None:
    await remove_throttle(cast("Admin", cluster), pytest.fail)


@pytest.mark.parametrize(
    "users",
    [
        {},
        {("3", RATE): "7"},
        {("3", RATE): "2000"},
        {("3", RATE): "7", ("orders", FOLLOWERS): "1:3"},
        {("orders", FOLLOWERS): "1:3"},
        {("orders", FOLLOWERS): "0:0,0:1,0:3"},
        {("orders", FOLLOWERS): "*"},
    ],
)
async def test_a_resumed_drain_leaves_the_throttles_as_it_found_them(users: dict[tuple[str, str], str]) -> None:
    cluster = Configured(users)
    users_rate = users.get(("3", RATE))
    for rate in (1000, 2000):
        said = await start_drain(cluster, 0, rate)
        assert is_throttled(tuple(cluster.settings["orders", FOLLOWERS].split(",")), TopicPartition("orders", 0), 3)
        assert int(cluster.settings["3", RATE]) == int(users_rate or rate)
        assert said == ([f"broker 3 keeps its own {RATE}={users_rate}"] if users_rate else [])
    await end_drain(cluster)
    assert cluster.settings == users


async def test_a_throttle_that_the_user_sets_during_a_drain_stays() -> None:
    cluster = Configured({})
    await start_drain(cluster, 0, 1000)
    cluster.settings["3", RATE] = "1000"
    cluster.settings["orders", FOLLOWERS] += ",0:3"
    await end_drain(cluster)
    assert cluster.settings == {("3", RATE): "1000", ("orders", FOLLOWERS): "0:3"}


async def test_the_throttle_of_another_drain_stays_until_that_one_ends() -> None:
    cluster = Configured({})
    await start_drain(cluster, 1, 1000)
    cluster.moves = {TopicPartition("orders", 1): Reassignment(replicas=(3, 2, 1), adding=(3,), removing=(1,))}
    others = dict(cluster.settings)
    await start_drain(cluster, 0, 1000)
    await end_drain(cluster)
    assert cluster.settings == others
    cluster.moves = {}
    await end_drain(cluster)
    assert cluster.settings == {}
