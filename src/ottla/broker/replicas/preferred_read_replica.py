"""Name the follower from which a consumer should read (KIP-392), and see that followers know what they may show.

With ``replica.selector.class=...RackAwareReplicaSelector`` the leader sends a consumer to a replica in its own rack. A
follower shows records only below the high watermark that the leader told it. So such a leader tells a new one at once,
and not only with the next records, as it does otherwise to save requests.
"""

from collections.abc import Callable
from functools import partial

from msgspec import Struct

from ottla.broker.replicas.partition import Partition
from ottla.metadata.image import ClusterImage
from ottla.replication.replica_selector import nearest_replica


class ReadReplicas(Struct, frozen=True, kw_only=True):
    """``enabled``: consumers may be sent to followers."""

    image: Callable[[], ClusterImage]
    enabled: bool

    def nearest(self, rack: str, listener_name: str) -> Callable[[Partition, int], int] | None:
        """Return the function that chooses a follower for a consumer in ``rack``, or None if it reads from the
        leader."""
        if not rack or not self.enabled:
            return None
        return partial(self._nearest, rack, listener_name)

    def _nearest(self, rack: str, listener_name: str, partition: Partition, fetch_offset: int) -> int:
        if not partition.is_leader:
            return -1
        brokers = self.image().brokers

        def rack_of(node_id: int) -> str | None:
            broker = brokers.get(node_id)
            reachable = broker is not None and not broker.fenced and broker.endpoint(listener_name) is not None
            return broker.rack if reachable and broker is not None else None

        return nearest_replica(partition.require_leader(), fetch_offset, rack, rack_of)
