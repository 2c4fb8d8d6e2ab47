"""The throttle of the moves that drain a node. It is set and removed without changing the user's own throttles.

Kafka has one rate for each broker and one list of replicas for each topic, with no owner. So a drain writes its rates
and broker ids with a leading zero, as in ``050000000`` and ``7:03``. Brokers read the same numbers, and keep the text.
Any later run can then tell these settings from the user's, and a rate that the user overwrites becomes the user's.
"""

from collections import defaultdict
from collections.abc import Collection
from typing import Final

from ottla.client import Admin, ConfigChange, ConfigResource
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.operations import reassignment
from ottla.operations.errors import Warn
from ottla.operations.partitions import ClusterSnapshot, moves_in_progress
from ottla.operations.reassignment import RATES, Changes
from ottla.operations.reassignment_plan import Plan
from ottla.settings.values import parse_list

ALL_REPLICAS: Final = "*"

Setting = tuple[ConfigResource, str]


class DrainThrottle:
    """Keeps no state: every method reads the cluster's settings."""

    def __init__(self, admin: Admin, warn: Warn) -> None:
        self._admin = admin
        self._warn = warn

    async def add(self, snapshot: ClusterSnapshot, plan: Plan, rate: int) -> None:
        """Throttle the moves of a plan."""
        added: defaultdict[Setting, list[str]] = defaultdict(list)
        brokers: set[int] = set()
        for partition, replicas in sorted(plan.items()):
            senders = snapshot.partitions[partition].replicas
            receivers = [replica for replica in replicas if replica not in senders]
            brokers.update(senders, receivers)
            for name, listed in zip(THROTTLED_REPLICAS, (senders, receivers), strict=True):
                setting = ConfigResource("topic", partition.topic), name
                added[setting] += [_entry(partition.partition, broker) for broker in listed]
        lists = await self._lists()
        changes: Changes = {}
        for (topic, name), entries in added.items():
            if entries and ALL_REPLICAS not in lists.get((topic, name), ()):
                changes.setdefault(topic, {})[name] = ConfigChange("append", ",".join(entries))
        await reassignment.alter_throttles(self._admin, changes, self._warn)
        await self.set_rate(brokers & snapshot.racks.keys(), rate)

    async def set_rate(self, brokers: Collection[int], rate: int) -> None:
        """Set the rates that these brokers do not have from the user."""
        rates = await self._rates()
        changes: Changes = {}
        for broker in (ConfigResource("broker", str(broker_id)) for broker_id in sorted(brokers)):
            for name in RATES:
                present = rates.get((broker, name))
                if present is None or _is_of_drain(present):
                    changes.setdefault(broker, {})[name] = f"0{rate}"
                else:
                    self._warn(f"broker {broker.name} keeps its own {name}={present}")
        await reassignment.alter_throttles(self._admin, changes, self._warn)

    async def remove(self) -> None:
        """Remove what drains have set, except for the moves that are still running, such as another node's."""
        lists = await self._lists()
        running = await self._running(lists)
        changes: Changes = {}
        for (topic, name), entries in lists.items():
            pairs = (entry.partition(":") for entry in entries)
            ended = [
                f"{partition}:{broker}"
                for partition, _, broker in pairs
                if _is_of_drain(broker) and (topic.name, int(partition)) not in running
            ]
            if ended:
                is_all = len(ended) == len(entries)
                changes.setdefault(topic, {})[name] = None if is_all else ConfigChange("subtract", ",".join(ended))
        if not running:
            for (resource, name), rate in (await self._rates()).items():
                if _is_of_drain(rate):
                    changes.setdefault(resource, {})[name] = None
        await reassignment.alter_throttles(self._admin, changes, self._warn)

    async def _running(self, lists: dict[Setting, list[str]]) -> set[tuple[str, int]]:
        """Return the partitions that are adding a replica for which a drain has an entry."""
        listed = {(topic.name, entry) for (topic, _), entries in lists.items() for entry in entries}
        return {
            (topic, partition)
            for (topic, partition), move in (await moves_in_progress(self._admin)).items()
            if any((topic, _entry(partition, broker)) in listed for broker in move.adding)
        }

    async def _lists(self) -> dict[Setting, list[str]]:
        found = await reassignment.throttled_replicas(self._admin)
        return {(topic, name): list(parse_list(text)) for topic, lists in found.items() for name, text in lists.items()}

    async def _rates(self) -> dict[Setting, str]:
        found = await reassignment.throttle_rates(self._admin)
        return {(broker, name): rate for broker, rates in found.items() for name, rate in rates.items()}


def _entry(partition: int, broker: int) -> str:
    return f"{partition}:0{broker}"


def _is_of_drain(number: str) -> bool:
    return number.startswith("0") and number != "0"
