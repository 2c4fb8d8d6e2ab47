"""A group's consumer looks for topics only while one is missing.
Covers: client/_consumer/subscription."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from ottla.client._consumer.subscription import Subscription


@pytest.mark.parametrize("cause", ["deleted", "subscribed"])
async def test_a_topic_that_goes_missing_later_is_looked_for(cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.client._consumer.subscription.MISSING_SECONDS", 0.001)
    topics = {"orders": Mock()}
    cluster = Mock(listeners=[], known_topic=topics.get, refresh=AsyncMock(return_value={}))
    subscription = Subscription(cluster, ["orders"], None, exclude_internal=True)
    closing = asyncio.Event()
    watching = asyncio.create_task(subscription.watch_missing(closing))
    await asyncio.sleep(0)
    if cause == "deleted":
        topics.clear()
        for listener in cluster.listeners:
            listener()
    else:
        subscription.names = frozenset(["parcels"])
        await subscription.refresh()
    subscription.changed = closing.set
    await asyncio.wait_for(watching, 10)
    cluster.refresh.assert_awaited_with(subscription.names)
