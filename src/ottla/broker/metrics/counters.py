"""What a broker counts as it happens, because a scrape could not read it from any state."""

from msgspec import Struct

from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage, PartitionImage


class TopicTraffic(Struct, gc=False):
    """The traffic of one topic on this broker. ``produces`` and ``fetches`` count once for each partition."""

    records_in: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    replication_bytes_out: int = 0
    produces: int = 0
    failed_produces: int = 0
    fetches: int = 0
    failed_fetches: int = 0


class BrokerCounters:
    """The counters of one broker. Only topics that exist have any, so clients cannot make them grow."""

    def __init__(self, node_id: int = -1) -> None:
        self.topics: dict[str, TopicTraffic] = {}
        self.conflicts: dict[str, int] = {}
        """The batches of each topic that were rejected because a condition did not hold."""
        self.isr_shrinks = 0
        self.isr_expands = 0
        self.unclean_elections = 0
        self._node_id = node_id
        self._image = ClusterImage()

    def record_produce(self, topic: str, records: int, size: int, batches: int = 1) -> None:
        traffic = self.topics.get(topic) or self._first_traffic(topic)
        traffic.produces += batches
        traffic.records_in += records
        traffic.bytes_in += size

    def record_failed_produce(self, topic: str, batches: int = 1) -> None:
        traffic = self.topics.get(topic) or self._first_traffic(topic)
        traffic.produces += batches
        traffic.failed_produces += batches

    def record_conflict(self, topic: str) -> None:
        """Count a conflict. It is a normal answer, so it raises no alert for failed produce requests."""
        self.record_produce(topic, 0, 0)
        self.conflicts[topic] = self.conflicts.get(topic, 0) + 1

    def record_fetch(self, topic: str, size: int, *, failed: bool, from_follower: bool) -> None:
        traffic = self.topics.get(topic) or self._first_traffic(topic)
        traffic.fetches += 1
        if failed:
            traffic.failed_fetches += 1
        elif from_follower:
            traffic.replication_bytes_out += size
        else:
            traffic.bytes_out += size

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Forget deleted topics, and count the changes of the partitions that this broker leads."""
        self._image = image
        for topic in delta.deleted_topics.values():
            self.topics.pop(topic.name, None)
            self.conflicts.pop(topic.name, None)
        for _, _, before, now in delta.changed_partitions():
            if before is not None and now.leader == self._node_id:
                self._record_change(before, now)

    def _record_change(self, before: PartitionImage, now: PartitionImage) -> None:
        self.isr_shrinks += len(now.isr) < len(before.isr)
        self.isr_expands += len(now.isr) > len(before.isr)
        # The only replica of a partition is outside the ISR after every crash, but no other one had more records.
        if len(now.replicas) > 1 and now.leader not in (*before.isr, *before.elr):
            self.unclean_elections += 1

    def _first_traffic(self, topic: str) -> TopicTraffic:
        traffic = TopicTraffic()
        if topic in self._image.topics:
            self.topics[topic] = traffic
        return traffic
