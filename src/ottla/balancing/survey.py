"""What the continuous balancer has observed: the brokers' reports, and since when each broker is down."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.balancing.cluster import Broker, broker_with
from ottla.balancing.config import BalancerConfig
from ottla.balancing.history import LoadHistory
from ottla.metadata.image import ClusterImage
from ottla.model import TopicPartition
from ottla.wire.balancer import BrokerState, DirectoryLoad

REPORT_INTERVALS: Final = 3
REPORT_DELAY_MS: Final = 10_000
"""A report is used for so many intervals, and this much longer."""
TRAFFIC_INTERVALS: Final = 180
"""The time constant of the traffic's average: half an hour by default."""


class _Report(Struct, frozen=True):
    directories: Sequence[DirectoryLoad]
    broker: Broker
    expires_ms: int


class Survey:
    """Every controller follows the brokers that are down, so a failover does not put off their replacement."""

    def __init__(self) -> None:
        self.history = LoadHistory()
        self._reports: dict[int, _Report] = {}
        self._down_since: dict[int, int] = {}

    def record_image(self, image: ClusterImage, now_ms: int) -> None:
        down = (broker_id for broker_id, broker in image.brokers.items() if not broker.active)
        self._down_since = {broker_id: self._down_since.get(broker_id, now_ms) for broker_id in down}
        self._reports = {
            broker_id: report
            for broker_id, report in self._reports.items()
            if now_ms < report.expires_ms and broker_id not in self._down_since
        }

    def record_report(
        self,
        broker_id: int,
        directories: Sequence[DirectoryLoad],
        image: ClusterImage,
        config: BalancerConfig,
        now_ms: int,
    ) -> None:
        registration = image.brokers.get(broker_id)
        if registration is None:
            return
        expires_ms = now_ms + REPORT_INTERVALS * config.interval_ms + REPORT_DELAY_MS
        self._reports[broker_id] = _Report(directories, broker_with(directories, rack=registration.rack), expires_ms)
        window_ms = TRAFFIC_INTERVALS * config.interval_ms
        for directory in directories:
            for name, sizes in directory.sizes.items():
                topic = image.topics.get(name)
                if topic is None:
                    continue
                for index, size in sizes.items():
                    if 0 <= index < len(topic.partitions) and topic.partitions[index].leader == broker_id:
                        self.history.record((topic.topic_id, index), broker_id, size, now_ms, window_ms=window_ms)

    def down_ms(self, broker_id: int, now_ms: int) -> int:
        """Return for how long a broker has been down; 0 if it is not."""
        return now_ms - self._down_since.get(broker_id, now_ms)

    def replica_size(self, broker_id: int, partition: TopicPartition) -> int:
        """Return the reported bytes of a replica; 0 if there is no report of it."""
        report = self._reports.get(broker_id)
        directories = () if report is None else report.directories
        return sum(directory.sizes.get(partition.topic, {}).get(partition.partition, 0) for directory in directories)

    def states(self, image: ClusterImage, config: BalancerConfig, now_ms: int) -> dict[int, BrokerState]:
        """Return the state of each registered broker."""
        assignable = {broker.broker_id for broker in image.assignable_brokers()}
        states: dict[int, BrokerState] = {}
        for broker_id, registration in sorted(image.brokers.items()):
            report = self._reports.get(broker_id)
            if not registration.active:
                is_lost = registration.fenced and 0 <= config.lost_after_ms <= self.down_ms(broker_id, now_ms)
                states[broker_id] = "lost" if is_lost else "down"
            elif report is None:
                states[broker_id] = "no report"
            elif broker_id not in assignable or not report.broker.assignable:
                states[broker_id] = "draining"
            else:
                states[broker_id] = "nearly full" if report.broker.excess else "ok"
        return states

    def reported(self, broker_id: int) -> Broker | None:
        report = self._reports.get(broker_id)
        return None if report is None else report.broker
