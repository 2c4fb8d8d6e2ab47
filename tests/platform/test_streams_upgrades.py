"""State that another topology has built is refused, and each advice of the error works.

Covers: streams/runtime/compatibility.
"""

from __future__ import annotations

import asyncio
import struct
from base64 import b64encode
from collections.abc import Callable
from typing import Any

import pytest

from harness.clusters import Cluster, ottla
from harness.streams import create, look_up, read_values, run, running
from ottla.client import Admin, OffsetAndMetadata, Producer, TopicPartition
from ottla.streams import App, StateError, Tumbling
from ottla.streams.worker import Worker

pytestmark = pytest.mark.timeout(200)

Define = Callable[[App], object]


class Versions:
    """Runs versions of one application, which reads the topics ``users`` and ``clicks``."""

    def __init__(self, name: str, bootstrap: str) -> None:
        self.name = name
        self.bootstrap = bootstrap
        self.users = f"{name}.users"
        self.clicks = f"{name}.clicks"

    def app(self, define: Define) -> App:
        app = App(self.name, self.bootstrap, commit_interval_ms=20)
        define(app)
        return app

    async def send(self, topic: str) -> int:
        """Write a record. Return the offset after it."""
        async with Producer(self.bootstrap) as producer:
            await (await producer.send_many(topic, [(b"ann", b"value")]))
        place = TopicPartition(topic, 0)
        async with Admin(self.bootstrap) as admin:
            return (await admin.list_offsets({place: "latest"}))[place].offset

    async def process(self, define: Define, topic: str, store: str | None = None) -> Any:
        """Write a record, and run a version until that is committed. Return the value of its key in a store."""
        end = await self.send(topic)
        place = TopicPartition(topic, 0)
        async with running(self.app(define)) as worker, Admin(self.bootstrap) as admin:
            while getattr((await admin.group_offsets(self.name)).get(place), "offset", 0) < end:
                await asyncio.sleep(0.02)
            return store and look_up(worker, store, "ann")

    async def assert_refused(self, define: Define, reason: str) -> None:
        with pytest.raises(StateError, match=reason):
            await Worker(self.app(define)).run()

    def command(self, *words: str) -> None:
        done = ottla(*words, "--yes", "-b", self.bootstrap)
        assert done.returncode == 0, done.stderr


@pytest.fixture
def versions(cluster: Cluster, unique: Callable[[str], str]) -> Versions:
    versions = Versions(unique("upgrades"), cluster.bootstrap)
    run(create(cluster.bootstrap, {versions.users: 1, versions.clicks: 1}))
    return versions


@pytest.mark.parametrize("former", ["kafka-streams", "another name"])
def test_a_table_without_its_rows_is_refused_until_it_is_loaded(versions: Versions, former: str) -> None:
    def joining(store: str) -> Define:
        def define(app: App) -> None:
            users = app.table(versions.users, key=str, name=store)
            app.stream(versions.clicks, key=str).join(users, lambda _, user: user, value=bytes).to(f"{app.name}.out")

        return define

    async def main() -> None:
        if former == "kafka-streams":
            committed = OffsetAndMetadata(
                await versions.send(versions.users), b64encode(struct.pack(">bqi", 2, 5, 0)).decode()
            )
            async with Admin(versions.bootstrap) as admin:
                await admin.alter_group_offsets(versions.name, {TopicPartition(versions.users, 0): committed})
        else:
            await versions.process(joining("people"), versions.users)
        advice = f"ottla group seek {versions.name} --topic {versions.users} --to start"
        await versions.assert_refused(joining("users"), f"the table 'users' lacks the rows of .*`{advice}`")
        versions.command(*advice.split()[1:])
        await versions.process(joining("users"), versions.clicks)
        assert await read_values(versions.bootstrap, f"{versions.name}.out", 1) == [b"value"]

    run(main())


def test_a_renamed_aggregate_is_refused_until_its_former_changelog_is_deleted(versions: Versions) -> None:
    def counting(*stores: str) -> Define:
        def define(app: App) -> None:
            clicks = app.stream(versions.clicks, key=str).group_by_key()
            for store in stores:
                clicks.count(name=store)

        return define

    async def main() -> None:
        changelog = f"{versions.name}-counts-changelog"
        assert await versions.process(counting("counts"), versions.clicks, "counts") == 1
        await versions.assert_refused(
            counting("totals"), f"'totals' is new, and no store uses the state in {changelog}"
        )
        assert await versions.process(counting("counts", "added"), versions.clicks, "counts") == 2
        async with Admin(versions.bootstrap) as admin:
            await admin.delete_topics([changelog])
            while changelog in {topic.name for topic in await admin.list_topics()}:
                await asyncio.sleep(0.02)
        assert await versions.process(counting("totals", "added"), versions.clicks, "totals") == 1

    run(main())


def test_another_window_size_is_refused_until_a_reset(versions: Versions) -> None:
    def counting(windows: Tumbling) -> Define:
        return lambda app: app.stream(versions.clicks, key=str).group_by_key().window(windows).count(name="counts")

    async def main() -> None:
        await versions.process(counting(Tumbling("1m")), versions.clicks)
        await versions.process(counting(Tumbling("1m", grace="1h")), versions.clicks)
        await versions.assert_refused(counting(Tumbling("5m")), "other windows, and now has windows of 300000 ms")
        versions.command("streams", "reset", versions.name)
        await versions.process(counting(Tumbling("5m")), versions.clicks)

    run(main())
