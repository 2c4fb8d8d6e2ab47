"""The end of a decommissioned node: it stops when it has neither a replica nor a vote, and does not start again.

The node decides this from its own copy of the metadata, so it works under a controller of Apache Kafka too. That copy
must have caught up: an old part of the log may show a decommissioning that was cancelled later.
"""

import asyncio
from typing import Final

from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.model.decommissioned import REDIRECT_SECONDS

CHECK_SECONDS: Final = 0.5
IDLE_SECONDS: Final = 3600.0


class Decommissioned(Exception):
    """The node cannot start, because it has left its cluster."""


def refuse_if_departed(driver: RaftDriver) -> None:
    if _has_departed(driver):
        raise Decommissioned


async def wait_departed(driver: RaftDriver) -> None:
    """Wait until the node has been decommissioned, and can stop."""
    while True:
        if _has_departed(driver):
            await asyncio.sleep(REDIRECT_SECONDS)
            if _has_departed(driver):  # It may have been recommissioned.
                return
        elif await driver.loader.wait_until(lambda image: driver.node_id in image.decommissioned, seconds=IDLE_SECONDS):
            # The image does not show the voters, and a search of all partitions is too slow for every commit.
            await asyncio.sleep(CHECK_SECONDS)


def _has_departed(driver: RaftDriver) -> bool:
    image = driver.loader.image
    if driver.node_id not in image.decommissioned or driver.raft.is_electable:
        return False
    partitions = (partition for topic in image.topics.values() for partition in topic.partitions)
    return not any(driver.node_id in partition.replicas for partition in partitions)
