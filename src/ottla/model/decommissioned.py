"""How a cluster records that a node is leaving it, or has left: ``ottla.decommissioned.node.ID``.

It is a dynamic default of all brokers, so it can be set for a dead node or a controller, with any metadata.version, and
on Apache Kafka. Kafka accepts unknown keys there but hides their values, so the id is in the name.
"""

from collections.abc import Iterable
from typing import Final

KEY_PREFIX: Final = "ottla.decommissioned.node."
REDIRECT_SECONDS: Final = 10.0
"""How long a node without replicas keeps running, so that its clients get NOT_COORDINATOR and look for the new one.

librdkafka's ``send_offsets_to_transaction`` waits without a timeout for a coordinator that has left the cluster.
"""


def decommission_key(node_id: int) -> str:
    return f"{KEY_PREFIX}{node_id}"


def decommissioned_nodes(names: Iterable[str]) -> frozenset[int]:
    """Return the node ids in the names of the cluster's dynamic defaults."""
    suffixes = (name.removeprefix(KEY_PREFIX) for name in names if name.startswith(KEY_PREFIX))
    return frozenset(int(suffix) for suffix in suffixes if suffix.isascii() and suffix.isdigit())
