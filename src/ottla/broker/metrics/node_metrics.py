"""One scrape of a node. Names that begin with ``kafka_`` are those of Apache Kafka under Strimzi's JMX rules."""

import asyncio
import time
from typing import Final

from ottla import __version__
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.metrics.replicas import add_replica_metrics, add_traffic_metrics
from ottla.broker.metrics.requests import RequestTimer
from ottla.broker.metrics.sources import MetricSources
from ottla.broker.metrics.tiering import add_tiering_metrics
from ottla.metadata.image import NO_LEADER, ClusterImage
from ottla.net.listener import Listener
from ottla.runtime.metrics import Exposition, labels, partition_labels
from ottla.runtime.process_metrics import add_process_metrics, disk_io_bytes
from ottla.storage.directories.describe import LogDirectoryDescription, describe_directories, describe_disks
from ottla.wire.disk_status import BrokerDisks

IDLE_WINDOW_SECONDS_MIN: Final = 1.0

YEAR_SECONDS = 365 * 24 * 3600


class NodeMetrics:
    """Created by the first scrape, from which on requests are timed."""

    def __init__(self, sources: MetricSources) -> None:
        self._sources = sources
        self._requests = RequestTimer()
        self._idle = _IdleTime()
        sources.listeners.intercept(self._requests.serve)

    async def scrape(self) -> str:
        sources = self._sources
        exposition = Exposition(node_id=sources.driver.node_id)
        exposition.gauge("ottla_node_info", "Always 1; the label has the version.").add(1, labels(version=__version__))
        add_process_metrics(exposition)
        self._add_network(exposition)
        denials = exposition.counter("ottla_authorization_denials_total", "Operations that the ACLs have denied.")
        for resource_type, count in sources.authorization.denials().items():
            denials.add(count, labels(resource_type=resource_type))
        _add_quorum(exposition, sources.driver)
        _add_controller(exposition, sources.driver)
        if sources.driver.balancer is not None:
            sources.driver.balancer.add_metrics(exposition)
        _add_directories(exposition, await asyncio.to_thread(describe_directories, sources.store))
        _add_reserves(exposition, describe_disks(sources.store))
        if sources.partitions is not None and sources.counters is not None:
            topics = await add_replica_metrics(exposition, sources.partitions)
            await add_traffic_metrics(exposition, sources.counters, topics)
        if sources.tiered is not None:
            await add_tiering_metrics(exposition, sources.tiered)
        if sources.shares is not None and sources.shares.delivery is not None:
            sources.shares.delivery.add_metrics(exposition)
        if sources.schemas is not None and sources.schemas.validation is not None:
            sources.schemas.validation.add_metrics(exposition)
        return exposition.text()

    def _add_network(self, exposition: Exposition) -> None:
        for name, listener in self._sources.listeners.by_name().items():
            _add_listener(exposition, listener, labels(listener=name))
        # One event loop does the work of Kafka's network threads and of its request handler threads.
        idle, description = self._idle.fraction(), "Idle time of the event loop since the last scrape, from 0 to 1."
        exposition.gauge("kafka_network_socketserver_networkprocessoravgidle_percent", description).add(idle)
        exposition.gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", description).add(idle)
        self._requests.add_metrics(exposition)


class _IdleTime:
    """The fraction of the time in which the calling thread has not used the CPU."""

    def __init__(self) -> None:
        self._since = time.monotonic(), time.thread_time()
        self._fraction = 1.0

    def fraction(self) -> float:
        now, used = time.monotonic(), time.thread_time()
        began, used_before = self._since
        if now - began >= IDLE_WINDOW_SECONDS_MIN:
            self._since, self._fraction = (now, used), max(0.0, 1 - (used - used_before) / (now - began))
        return self._fraction


def _add_listener(exposition: Exposition, listener: Listener, named: str) -> None:
    prefix = "kafka_server_socket_server_metrics"
    exposition.gauge(f"{prefix}_connection_count", "Open connections.").add(listener.connection_count, named)
    if (authentications := listener.authentications()) is not None:
        successful = exposition.counter(f"{prefix}_successful_authentication_total", "Connections authenticated.")
        failed = exposition.counter(f"{prefix}_failed_authentication_total", "Connections closed unauthenticated.")
        successful.add(authentications[0], named)
        failed.add(authentications[1], named)


def _add_quorum(exposition: Exposition, driver: RaftDriver) -> None:
    raft = driver.raft
    state = type(raft.role).__name__.lower() if raft.is_voter else "observer"
    role = exposition.gauge("kafka_server_raftmetrics_current_state", "Always 1; the label has the role in the quorum.")
    role.add(1, labels(current_state=state))
    for name, value, description in (
        ("current_leader", raft.leader_id, "The leader of the metadata quorum; -1 if none is known."),
        ("current_vote", raft.voted_id, "The candidate that has this node's vote; -1 if none has."),
        ("current_epoch", raft.epoch, "The epoch of the metadata quorum."),
        ("high_watermark", raft.high_watermark, "The committed end of the metadata log."),
        ("log_end_offset", raft.ledger.end_offset, "The end of this node's metadata log."),
    ):
        exposition.gauge(f"kafka_server_raftmetrics_{name}", description).add(-1 if value is None else value)


def _add_controller(exposition: Exposition, driver: RaftDriver) -> None:
    """Add the controller's gauges. They are 0 on all nodes but the active controller, so that they can be summed."""
    is_active = driver.controller is not None
    image = driver.loader.image if is_active else ClusterImage()
    partitions = [partition for topic in image.topics.values() for partition in topic.partitions]
    fenced = sum(broker.fenced for broker in image.brokers.values())
    offline = sum(partition.leader == NO_LEADER for partition in partitions)
    imbalanced = sum(partition.leader not in (NO_LEADER, partition.replicas[0]) for partition in partitions)
    for name, value, description in (
        ("activecontrollercount", is_active, "1 on the active controller."),
        ("activebrokercount", len(image.brokers) - fenced, "Registered brokers that are not fenced."),
        ("fencedbrokercount", fenced, "Registered brokers that are fenced."),
        ("globaltopiccount", len(image.topics), "Topics in the cluster."),
        ("globalpartitioncount", len(partitions), "Partitions in the cluster."),
        ("offlinepartitionscount", offline, "Partitions without a leader."),
        ("preferredreplicaimbalancecount", imbalanced, "Partitions whose leader is not the preferred replica."),
    ):
        exposition.gauge(f"kafka_controller_kafkacontroller_{name}", description).add(value)


def _add_reserves(exposition: Exposition, disks: BrokerDisks) -> None:
    total = exposition.gauge("ottla_log_directory_total_bytes", "Size of a log directory's file system.")
    usable = exposition.gauge("ottla_log_directory_usable_bytes", "Free space of a log directory's file system.")
    reserve = exposition.gauge("ottla_log_directory_reserve_bytes", "Free space below which producers are refused.")
    warning = exposition.gauge("ottla_log_directory_warning_bytes", "Free space below which the disk is nearly full.")
    full = exposition.gauge("ottla_log_directory_full", "1 while the disk is at its reserve.")
    left = exposition.gauge("ottla_log_directory_seconds_to_full", "Time to the reserve; a year if it is further off.")
    for disk in disks.logs if disks.metadata is None else (*disks.logs, disks.metadata):
        path = labels(path=disk.path)
        total.add(disk.total_bytes, path)
        usable.add(disk.usable_bytes, path)
        reserve.add(disk.reserve_bytes, path)
        warning.add(disk.warning_bytes, path)
        full.add(int(disk.is_full), path)
        left.add(YEAR_SECONDS if disk.seconds_left is None else min(disk.seconds_left, YEAR_SECONDS), path)


def _add_directories(exposition: Exposition, directories: list[LogDirectoryDescription]) -> None:
    online = [directory for directory in directories if directory.error is None]
    offline = exposition.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that have failed.")
    offline.add(len(directories) - len(online))
    size = exposition.gauge("kafka_log_log_size", "Bytes of a replica on the local disk.")
    for directory in online:
        for log in directory.logs:
            size.add(log.size, partition_labels(*log.topic_partition))
    if (io_bytes := disk_io_bytes()) is not None:
        exposition.gauge("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes read from disks.").add(io_bytes[0])
        exposition.gauge("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes written to disks.").add(io_bytes[1])
