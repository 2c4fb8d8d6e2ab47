"""The brokers that must get no new replicas. A controller knows them from ``ClusterImage.assignable_brokers``."""

from contextlib import suppress
from typing import Final

from ottla.client import Admin, ConfigResource, KafkaError
from ottla.model.decommissioned import decommissioned_nodes

ALL_BROKERS: Final = ConfigResource("broker", "")
CORDONED: Final = "cordoned.log.dirs"


async def draining_brokers(admin: Admin) -> frozenset[int]:
    """Return the nodes that are being decommissioned, and the brokers whose log directories are all cordoned."""
    return await decommissioned(admin) | await _cordoned(admin)


async def decommissioned(admin: Admin) -> frozenset[int]:
    """Return the nodes whose decommissioning has begun or ended; none if this user may not read broker settings."""
    defaults = (await admin.describe_configs([ALL_BROKERS]))[ALL_BROKERS]
    if isinstance(defaults, KafkaError):
        return frozenset()
    return decommissioned_nodes(entry.name for entry in defaults)


async def _cordoned(admin: Admin) -> frozenset[int]:
    found = set()
    for broker in (await admin.describe_cluster()).brokers:
        resource = ConfigResource("broker", str(broker.node_id))
        with suppress(ConnectionError):
            entries = (await admin.describe_configs([resource], names=(CORDONED, "log.dirs", "log.dir")))[resource]
            if isinstance(entries, KafkaError):
                continue
            paths = {entry.name: set(entry.value.split(",")) for entry in entries if entry.value}
            cordoned = paths.get(CORDONED)
            if cordoned and ("*" in cordoned or cordoned >= paths.get("log.dirs", paths.get("log.dir", set()))):
                found.add(broker.node_id)
    return frozenset(found)
