"""The replication factor that a service requests for its own topic."""

from pathlib import Path

import pytest

from harness.nodes import config_of
from ottla.broker.node import Node
from ottla.client import Admin
from ottla.services.replication import BROKER_DEFAULT, replication_factor


@pytest.mark.parametrize(
    ("settings", "replicas_max", "requested"),
    [({}, 3, BROKER_DEFAULT), ({}, 1, 1), ({"default.replication.factor": "3"}, 3, 1)],
    ids=["the default fits", "an explicit factor", "the default is too high"],
)
async def test_the_factor_is_left_to_a_broker_whose_default_fits(
    tmp_path: Path, settings: dict[str, str], replicas_max: int, requested: int
) -> None:
    node = Node(config_of(tmp_path, **settings))
    await node.start()
    try:
        async with Admin(node.bootstrap) as admin:
            assert await replication_factor(admin, "_schemas", replicas_max) == requested
            assert await admin.list_topics(internal=True) == []
    finally:
        await node.stop()
