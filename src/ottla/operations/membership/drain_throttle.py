"""The throttle of the moves that drain a node. It is set and removed without changing the user's own throttles.

Kafka has one rate for each broker and one list of replicas for each topic, with no owner. A first run reads the user's
settings before it changes any. A later run recognizes the drain's entries by their partition: each list names the node
for it. It takes the rates for the drain's unless the lists also have other entries.
"""

from collections import defaultdict
from collections.abc import Collection
from typing import Final, Self

from ottla.client import Admin, ConfigChange, ConfigResource
from ottla.operations import reassignment
from ottla.operations.errors import Warn
from ottla.operations.partitions import ClusterSnapshot, moves_in_progress
from ottla.operations.reassignment import RATES, THROTTLED, Changes
from ottla.operations.reassignment_plan import Plan
from ottla.settings.values import parse_list

ALL_REPLICAS: Final = "*"

Setting = tuple[ConfigResource, str]


class DrainThrottle:
    """Make one with ``read``, before the first change of a run."""

    def __init__(self, admin: Admin, node_id: int, warn: Warn) -> None:
        self._admin = admin
        self._node_id = node_id
        self._warn = warn
        self._users_entries: dict[Setting, list[str]] = {}
        self._users_rates: dict[Setting, str] = {}

    @classmethod
    async def read(cls, admin: Admin, node_id: int, warn: Warn, *, is_resumed: bool) -> Self:
        """Read the user's throttles. ``is_resumed``: an earlier run may have left its own."""
        throttle = cls(admin, node_id, warn)
        lists = await throttle._lists()
        left = {setting: throttle._of_drain(entries) if is_resumed else [] for setting, entries in lists.items()}
        for setting, entries in lists.items():
            throttle._users_entries[setting] = [entry for entry in entries if entry not in left[setting]]
        if any(throttle._users_entries.values()) or not any(left.values()):
            throttle._users_rates = await throttle._rates()
        return throttle

    async def add(self, snapshot: ClusterSnapshot, plan: Plan, rate: int) -> None:
        """Throttle the moves of a plan."""
        added: defaultdict[Setting, list[str]] = defaultdict(list)
        brokers: set[int] = set()
        for partition, replicas in sorted(plan.items()):
            senders = snapshot.partitions[partition].replicas
            receivers = [self._node_id, *(replica for replica in replicas if replica not in senders)]
            brokers.update(senders, receivers)
            for name, listed in zip(THROTTLED, (senders, receivers), strict=True):
                setting = ConfigResource("topic", partition.topic), name
                added[setting] += [f"{partition.partition}:{broker}" for broker in listed]
        changes: Changes = {}
        for (topic, name), entries in added.items():
            if ALL_REPLICAS not in self._users_entries.get((topic, name), ()):
                changes.setdefault(topic, {})[name] = ConfigChange("append", ",".join(entries))
        # The lists come first: after an interruption, only they show that the rates are the drain's.
        await reassignment.alter_throttles(self._admin, changes, self._warn)
        await self.set_rate(brokers & snapshot.racks.keys(), rate)

    async def set_rate(self, brokers: Collection[int], rate: int) -> None:
        """Set the rates that these brokers do not have from the user."""
        changes: Changes = {}
        for broker in (ConfigResource("broker", str(broker_id)) for broker_id in sorted(brokers)):
            for name in RATES:
                if (broker, name) in self._users_rates:
                    self._warn(f"broker {broker.name} keeps its own {name}={self._users_rates[broker, name]}")
                else:
                    changes.setdefault(broker, {})[name] = str(rate)
        await reassignment.alter_throttles(self._admin, changes, self._warn)

    async def remove(self) -> None:
        """Remove what the drain has set. The rates stay while another throttled reassignment runs."""
        changes: Changes = {}
        for (topic, name), entries in (await self._lists()).items():
            users = self._users_entries.get((topic, name), ())
            own = [entry for entry in self._of_drain(entries) if entry not in users]
            if own:
                is_all = len(own) == len(entries)
                changes.setdefault(topic, {})[name] = None if is_all else ConfigChange("subtract", ",".join(own))
        if not await reassignment.is_throttling(self._admin, await moves_in_progress(self._admin)):
            for broker, name in (await self._rates()).keys() - self._users_rates.keys():
                changes.setdefault(broker, {})[name] = None
        await reassignment.alter_throttles(self._admin, changes, self._warn)

    def _of_drain(self, entries: list[str]) -> list[str]:
        """Return the entries of the partitions for which a list names the node."""
        pairs = [entry.partition(":") for entry in entries]
        drained = {partition for partition, _, broker in pairs if broker == str(self._node_id)}
        return [entry for entry in entries if entry.partition(":")[0] in drained]

    async def _lists(self) -> dict[Setting, list[str]]:
        found = await reassignment.throttled_replicas(self._admin)
        return {(topic, name): list(parse_list(text)) for topic, lists in found.items() for name, text in lists.items()}

    async def _rates(self) -> dict[Setting, str]:
        found = await reassignment.throttle_rates(self._admin)
        return {(broker, name): rate for broker, rates in found.items() for name, rate in rates.items()}
