"""A broker's reports to the balancer: the space on its disks, and the sizes of its replicas (``wire.balancer``)."""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec import json

from ottla.balancing.config import BalancerConfig
from ottla.broker.cluster.node_connections import NodeConnections, NodeLogin
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.runtime.logging import get_logger
from ottla.storage.directories.describe import describe_directories
from ottla.storage.log_store import LogStore
from ottla.wire.apis import ApiKey
from ottla.wire.balancer import BALANCER_TAG, DirectoryLoad
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.assign_replicas_to_dirs_request import AssignReplicasToDirsRequest

log = get_logger(__name__)

CHECK_SECONDS: Final = 0.5
"""How soon a new controller gets a report."""
REQUEST_SECONDS_MAX: Final = 5.0


class LoadReporter:
    """It has its own connection, so that a large report delays no heartbeat."""

    def __init__(
        self,
        *,
        driver: RaftDriver,
        store: LogStore,
        broker_epoch: Callable[[], int],
        login: NodeLogin | None,
    ) -> None:
        self._driver = driver
        self._store = store
        self._broker_epoch = broker_epoch
        self._connections = NodeConnections(f"broker-{driver.node_id}-balancer", login=login)

    async def run(self, config: Callable[[], BalancerConfig]) -> None:
        """Report at each interval, and to each new controller, until the balancer is turned off."""
        loop = asyncio.get_running_loop()
        reported_epoch = -1
        reported_at = 0.0
        try:
            while (settings := config()).enabled:
                epoch = self._driver.raft.epoch
                is_due = epoch != reported_epoch or loop.time() - reported_at >= settings.interval_ms / 1000
                if is_due and self._is_serving() and await self._report(settings.reserve_bytes):
                    reported_epoch = epoch
                    reported_at = loop.time()
                await asyncio.sleep(min(CHECK_SECONDS, settings.interval_ms / 1000))
        finally:
            self._connections.close()

    def _is_serving(self) -> bool:
        """Return True once this process is unfenced, and so has loaded its logs."""
        own = self._driver.loader.image.brokers.get(self._driver.node_id)
        return own is not None and own.active and own.epoch == self._broker_epoch()

    async def _report(self, reserve_bytes: int) -> bool:
        """Return False if the report has to be repeated."""
        driver = self._driver
        address = driver.leader_address()
        if address is None and not driver.raft.is_leader:
            return False
        directories = await asyncio.to_thread(_directory_loads, self._store, reserve_bytes)
        if address is None or driver.raft.is_leader:
            if driver.balancer is not None:
                driver.balancer.record_report(driver.node_id, directories)
            return True
        request = AssignReplicasToDirsRequest(
            broker_id=driver.node_id,
            broker_epoch=self._broker_epoch(),
            directories=[],
            unknown_tagged_fields=((BALANCER_TAG, json.encode(directories)),),
        )
        try:
            response = await self._connections.request(
                address, ApiKey.ASSIGN_REPLICAS_TO_DIRS, request, seconds=REQUEST_SECONDS_MAX
            )
        except (ConnectionError, KafkaError) as error:
            log.debug("load not reported", reason=error)
            return False
        return bool(response.error_code != ErrorCode.NOT_CONTROLLER)


def _directory_loads(store: LogStore, reserve_bytes: int) -> list[DirectoryLoad]:
    loads = []
    for directory in describe_directories(store):
        if directory.error is not None:
            continue
        sizes: dict[str, dict[int, int]] = {}
        for replica in directory.logs:
            sizes.setdefault(replica.topic_partition.topic, {})[replica.topic_partition.partition] = replica.size
        load = DirectoryLoad(
            total_bytes=directory.total_bytes,
            usable_bytes=directory.usable_bytes,
            reserve_bytes=reserve_bytes,
            cordoned=directory.cordoned,
            sizes=sizes,
        )
        loads.append(load)
    return loads
