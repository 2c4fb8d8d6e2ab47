"""Applications that read topics by pattern, while topics come and go. Covers: streams/patterns, streams/worker."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from random import Random

import pytest

from harness.clusters import Cluster
from harness.processes import free_port
from harness.streams import create, read_counts, run, send_lines, until
from ottla.client import Admin, Producer
from ottla.streams import App, TopologyError

pytestmark = pytest.mark.timeout(200)


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    return unique("patterns")


def counting(name: str, bootstrap: str) -> App:
    config = {"metadata.max.age.ms": 200, "heartbeat.interval.ms": 200}
    app = App(name, bootstrap, exactly_once=True, config=config)
    # The pattern also matches the application's output and its internal topics.
    words = app.stream(pattern=f"{name}-.*", value=str).flat_map(str.split).group_by(str, key=str, name="words")
    words.count(name="counts").to_stream().to(f"{name}-counts", value=int)
    return app


def test_each_record_is_counted_once_while_topics_are_created_and_deleted(cluster: Cluster, name: str) -> None:
    bootstrap = cluster.bootstrap
    rng = Random(1)
    expected: Counter[str] = Counter()

    async def write_and_check(producer: Producer, *topics: str) -> None:
        for topic in topics:
            expected.update(await send_lines(producer, f"{name}-{topic}", 100, rng))
        await read_counts(bootstrap, f"{name}-counts", expected)

    async def main() -> None:
        await create(bootstrap, {f"{name}-a": 2, f"{name}-b": 1, f"{name}-counts": 1})
        async with (
            Producer(bootstrap) as producer,
            Admin(bootstrap) as admin,
            counting(name, bootstrap).running() as first,
            counting(name, bootstrap).running() as second,
        ):
            await write_and_check(producer, "a", "b")
            await create(bootstrap, {f"{name}-c": 3})
            await write_and_check(producer, "a", "c")
            await admin.delete_topics([f"{name}-a"])
            await write_and_check(producer, "b", "c")
            await first.ready()
            await second.ready()

    run(main())


def test_a_task_goes_on_under_a_leader_that_lacks_one_of_its_topics(cluster: Cluster, name: str) -> None:
    bootstrap = cluster.bootstrap
    rng = Random(2)

    async def main() -> None:
        await create(bootstrap, {f"{name}-a": 4, f"{name}-counts": 1})
        async with Producer(bootstrap) as producer, counting(name, bootstrap).running() as current:
            await current.ready()
            counts = current.store("counts")  # It must outlive the first worker.
            await create(bootstrap, {f"{name}-b": 4})
            expected = await send_lines(producer, f"{name}-b", 50, rng)
            await read_counts(bootstrap, f"{name}-counts", expected)
            word, count = expected.most_common(1)[0]
            await current.ready()
            entry = await counts.get(word)
            while entry is None or entry.value < count:  # A store is written after its commit.
                await asyncio.sleep(0.02)
                entry = await counts.get(word)
            assert entry.value == count
            # What an outdated leader decides: the tasks stay, but without the new topic.
            assignor = current._worker._assignor
            narrow = counting(name, bootstrap).topology
            narrow.read_matches(narrow.matches([f"{name}-a"], ()))
            assignor._parts = narrow.split()
            consumer = current._worker._consumer
            current._call_soon(consumer.enforce_rebalance)
            await until(lambda: f"{name}-b" not in current._worker.assignment.subtopologies)
            expected += await send_lines(producer, f"{name}-a", 50, rng)
            await read_counts(bootstrap, f"{name}-counts", expected)

    run(main())


def test_a_pattern_without_a_topic_ends_the_application(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        with pytest.raises(TopologyError, match="no input topic matches"):
            async with counting(name, cluster.bootstrap).running() as instance:
                await instance.wait()

    run(main())


def test_an_application_that_has_not_reached_its_cluster_can_be_stopped() -> None:
    async def main() -> None:
        async with counting("patterns", f"127.0.0.1:{free_port()}").running() as instance:
            assert instance.not_ready == "waiting to join the group"

    run(main())
