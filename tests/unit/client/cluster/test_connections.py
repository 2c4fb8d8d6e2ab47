"""Brokers that cannot be reached: what is logged, how long a start waits, which exceptions come; idle connections."""

from __future__ import annotations

import asyncio
import logging
import pickle
from collections.abc import Awaitable

import pytest

from harness.scripted import TOPIC, ScriptedCluster
from ottla.client import ClusterUnreachable, KafkaError
from ottla.client._cluster.cluster import Cluster
from ottla.net.peer import PeerLimits, PeerLost
from ottla.wire.apis import ApiKey

pytestmark = pytest.mark.fast_clock


def run(main: Awaitable[None]) -> None:
    async def limited() -> None:
        await asyncio.wait_for(main, 30)

    asyncio.run(limited())


def said(caplog: pytest.LogCaptureFixture) -> list[tuple[str, str]]:
    return [(record.levelname, record.message) for record in caplog.records if record.name == "ottla.client"]


def test_an_advertised_address_that_cannot_be_reached_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "ottla.client")

    async def main() -> None:
        async with ScriptedCluster(nodes=2) as scripted, Cluster(scripted.bootstrap) as cluster:
            await scripted.close(1)
            for _ in range(3):
                with pytest.raises(PeerLost):
                    await cluster.peer(1)
            address = f"127.0.0.1:{scripted.ports[1]}"
            ((level, text),) = said(caplog)
            assert level == "WARNING"
            assert text.startswith(f"no connection to {address} (connection refused), trying again; broker")
            await scripted.reopen(1)
            await cluster.peer(1)
            assert said(caplog)[1:] == [("INFO", f"connected to {address} again")]

    run(main())


def test_a_start_may_wait_for_the_first_broker(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with ScriptedCluster() as scripted:
            await scripted.close(0)
            with pytest.raises(ClusterUnreachable, match="connection refused"):
                await Cluster(scripted.bootstrap).__aenter__()
            assert said(caplog) == []
            starting = asyncio.ensure_future(Cluster(scripted.bootstrap, startup_seconds=20).__aenter__())
            await asyncio.sleep(0.3)
            await scripted.reopen(0)
            (await starting).close()
            ((level, text),) = said(caplog)
            assert level == "WARNING"
            assert text.endswith("connection refused. Trying again for up to 20 s")
            await scripted.close(0)
            with pytest.raises(ClusterUnreachable):
                await Cluster(scripted.bootstrap, startup_seconds=0.1).__aenter__()

    run(main())


def test_an_unreachable_cluster_is_a_kafka_error_and_a_connection_error() -> None:
    error = ClusterUnreachable("cannot connect", broken=True)
    assert isinstance(error, KafkaError)
    assert isinstance(error, ConnectionError)
    assert error.retriable
    assert (str(error), error.errno) == ("cannot connect", None)
    copy = pickle.loads(pickle.dumps(error))
    assert (str(copy), copy.broken) == ("cannot connect", True)


def slow(cluster: ScriptedCluster, answer_seconds: float) -> ScriptedCluster:
    cluster.answer_seconds = answer_seconds
    return cluster


@pytest.mark.parametrize("answer_seconds", [0.01, 0.3], ids=["quick answers", "answers that take longer than that"])
def test_an_idle_connection_is_made_again_before_a_request(answer_seconds: float) -> None:
    async def main() -> None:
        async with (
            slow(ScriptedCluster(), answer_seconds) as scripted,
            Cluster(scripted.bootstrap, limits=PeerLimits(idle_seconds=0.1)) as cluster,
        ):
            peer = await cluster.peer(0)
            while peer.connected:
                await asyncio.sleep(0.01)
            await cluster.refresh((TOPIC,))
            assert scripted.accepted == [2]
            assert len(scripted.asked(ApiKey.METADATA)) == 2

    run(main())
