"""No connector, query or application loses its offsets to expiry: `--cluster ottla` or `--cluster apache`.

The shortest retention is a minute, so all cases share one cluster and one wait.

Covers: services/offset_retention, connect/tasks/sink_group, connect/runtime/sink_offset_keeper.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness import connect_plugins
from harness.clusters import Cluster, make_node
from harness.connect_workers import ConnectWorker, connect_cluster
from harness.processes import wait_until
from harness.sql_server import Server
from ottla.client import NewTopic, OffsetAndMetadata, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.streams import App

pytestmark = pytest.mark.timeout(600)

RETENTION = {
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "1000",
    "group.initial.rebalance.delay.ms": "0",
}
STRINGS = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
NOTE = OffsetAndMetadata(3, "a note")
SWITCHES = {"retrying": "outage", "blocked": "hang", "failed": "gap"}
"""The sinks that misbehave in a put, and the files that make them."""


class Scene:
    """A cluster, and the groups whose offsets have to last."""

    def __init__(self, cluster: Cluster, admin: Admin, home: Path) -> None:
        self.bootstrap = cluster.bootstrap
        self.admin = admin
        self.home = home
        self.groups: list[str] = []

    def topic(self, name: str) -> None:
        """Create a topic with three records."""
        self.admin.create_topics([NewTopic(name, partitions=1, replication_factor=1)])
        self.write(name, "a", "b", "c")

    def write(self, topic: str, *values: str) -> None:
        with Producer(self.bootstrap) as producer:
            for value in values:
                producer.send(topic, value.encode())

    def commit(self, group: str, topic: str, *, as_member: bool = False) -> None:
        """Commit the end of a new topic, as a tool does, or as a member that leaves then."""
        offsets = {TopicPartition(topic, 0): NOTE}
        if not as_member:
            wait_until(
                lambda: not any(self.admin.alter_group_offsets(group, offsets).values()), seconds=60, what="a commit"
            )
            return
        settings = {"bootstrap.servers": self.bootstrap, "group.id": group, "group.protocol": "classic"}
        with Consumer.from_config(settings, topics=[topic], enable_auto_commit=False) as consumer:
            until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")
            consumer.commit(offsets)

    def offsets(self, group: str) -> list[tuple[int, str]]:
        return [(stored.offset, stored.metadata) for _, stored in sorted(self.admin.group_offsets(group).items())]

    def wait_committed(self, group: str, offset: int) -> None:
        until(lambda: [stored for stored, _ in self.offsets(group)] == [offset], f"offset {offset} of {group}")


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(lambda: bool(condition()), seconds=180, what=what, pause=0.2)


@pytest.fixture
def scene(cluster_kind: str, tmp_path: Path) -> Iterator[Scene]:
    node = make_node(cluster_kind, tmp_path / "data", config=RETENTION)
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            yield Scene(node, admin, tmp_path)
    finally:
        node.stop()


def test_offsets_outlast_the_retention_while_their_owner_exists(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    connect_plugins.install(scene.home, monkeypatch)
    with ExitStack() as stack:
        worker = stack.enter_context(connect_cluster(scene.bootstrap, scene.home, "workers", STRINGS))()
        start_sinks(scene, worker)
        start_mirror(scene, worker)
        stack.enter_context(queries(scene))
        stack.enter_context(blocked_application(scene))
        before = {group: scene.offsets(group) for group in scene.groups}
        assert all(before.values()), before

        # These two are committed last, so all the others would have expired before them.
        scene.commit("unowned", "running")
        scene.commit("left", "running", as_member=True)
        until(lambda: not scene.offsets("unowned") and not scene.offsets("left"), "the expiry of groups without owner")
        assert {group: scene.offsets(group) for group in scene.groups} == before
        assert scene.offsets("connect-deleted") == []

        # This group has been empty for longer than the retention, so an ordinary commit would expire at once.
        scene.write("migrated", "d")
        scene.wait_committed("connect-migrated", 4)
        scene.commit("unowned", "running")
        scene.admin.alter_group_offsets("unowned", {TopicPartition("running", 0): 3}, retention_ms=1)
        until(lambda: not scene.offsets("unowned"), "the next check for expired offsets")
        assert scene.offsets("connect-migrated") == [(4, "")]

        worker.ask("POST", "/connectors/running/tasks/0/restart")
        worker.ask("PUT", "/connectors/paused/resume")
        for name in ("running", "paused"):
            scene.write(name, "d")
            scene.wait_committed(f"connect-{name}", 4)
            assert (scene.home / f"{name}.txt").read_text().split() == list("abcd")

        # Kafka refuses to delete the group of a running sink. Here it has no members, so the task restores it.
        assert scene.admin.delete_groups(["connect-blocked"]) == {"connect-blocked": None}
        until(lambda: scene.offsets("connect-blocked") == before["connect-blocked"], "the restored offsets")


def start_sinks(scene: Scene, worker: ConnectWorker) -> None:
    """Bring one sink into each state. Each reads the topic of its name."""

    def create(name: str, config: dict[str, str]) -> None:
        status, answer = worker.ask("PUT", f"/connectors/{name}/config", config | {"topics": name})
        assert status == 201, answer
        scene.groups.append(f"connect-{name}")

    files = ["running", "paused", "stopped", "deleted", "migrated", "migrated-paused"]
    for name in files:
        scene.topic(name)
        if name.startswith("migrated"):
            scene.commit(f"connect-{name}", name, as_member=True)
        create(name, {"connector.class": "FileStreamSink", "file": str(scene.home / f"{name}.txt")})
    for name, switch in SWITCHES.items():
        scene.topic(name)
        scene.commit(f"connect-{name}", name)
        scene.write(name, "d")
        (scene.home / name).mkdir()
        (scene.home / name / switch).touch()
        create(name, {"connector.class": "com.example.BufferingConnector", "directory": str(scene.home / name)})
    scene.topic("unopened")
    scene.commit("connect-unopened", "unopened")
    create("unopened", {"connector.class": "FileStreamSink", "file": str(scene.home / "missing" / "out.txt")})

    for name in files:
        scene.wait_committed(f"connect-{name}", 3)
    worker.ask("PUT", "/connectors/paused/pause")
    worker.ask("PUT", "/connectors/migrated-paused/pause")
    worker.ask("PUT", "/connectors/stopped/stop")
    worker.ask("DELETE", "/connectors/deleted")
    scene.groups.remove("connect-deleted")
    until(lambda: worker.state("failed") == worker.state("unopened") == "FAILED", "two failures")


def start_mirror(scene: Scene, worker: ConnectWorker) -> None:
    """Mirror a topic within the cluster, and translate the offsets of a group that stays idle."""
    scene.topic("mirrored")
    flow = {
        "source.cluster.alias": "A",
        "target.cluster.alias": "B",
        "source.cluster.bootstrap.servers": scene.bootstrap,
        "topics": "mirrored",
        "groups": "standby",
        "offset.lag.max": "0",
        "sync.group.offsets.enabled": "true",
        "sync.group.offsets.interval.seconds": "3600",
        "key.converter": "ByteArrayConverter",
        "value.converter": "ByteArrayConverter",
    }
    assert worker.ask("PUT", "/connectors/copy/config", flow | {"connector.class": "MirrorSourceConnector"})[0] == 201
    syncs = TopicPartition("mm2-offset-syncs.B.internal", 0)
    until(lambda: syncs.topic in {topic.name for topic in scene.admin.list_topics()}, "the topic of offset syncs")
    with Consumer(scene.bootstrap, isolation_level="read_committed") as consumer:
        consumer.assign({syncs: 0})
        until(lambda: any(map(len, consumer.poll(0.1))), "an offset sync")
    scene.commit("standby", "mirrored")
    checkpoints = flow | {"connector.class": "MirrorCheckpointConnector"}
    assert worker.ask("PUT", "/connectors/checkpoints/config", checkpoints)[0] == 201
    until(lambda: len(scene.offsets("standby")) == 2, "the translated offset")
    scene.admin.delete_group_offsets("standby", [TopicPartition("mirrored", 0)])
    scene.groups.append("standby")


@contextmanager
def queries(scene: Scene) -> Iterator[None]:
    """Run a paused query, and one that fails before it joins its group."""
    for topic in ("clicks", "doomed"):
        scene.topic(topic)
    server = Server(scene.bootstrap, None, scene.home / "sql.log", "-c", f"ksql.streams.state.dir={scene.home}/sql")
    try:
        for topic in ("clicks", "doomed"):
            server.run(f"CREATE STREAM {topic} (v STRING) WITH (kafka_topic='{topic}', value_format='KAFKA');")
        earliest = {"auto.offset.reset": "earliest"}
        server.run("CREATE STREAM resting AS SELECT * FROM clicks;", earliest)
        server.run(
            "CREATE STREAM failing AS SELECT c.v AS cv, d.v AS dv, c.v + 'x' AS x"
            " FROM clicks c JOIN doomed d WITHIN 1 HOUR ON c.v = d.v;",
            earliest,
        )

        def groups(query: str) -> list[str]:
            return [group.group_id for group in scene.admin.list_groups() if query in group.group_id]

        until(lambda: groups("RESTING") and groups("FAILING"), "the groups of the queries")
        (resting,), (failing,) = groups("RESTING"), groups("FAILING")
        scene.wait_committed(resting, 3)
        until(lambda: len(scene.offsets(failing)) == 4, "the offsets of the join's inputs and repartition topics")
        server.run(f"PAUSE {server.query('resting')['id']};")
        scene.admin.delete_topics(["doomed"])
        until(lambda: server.query("failing")["state"] == "ERROR", "the query's failure")
        until(lambda: not scene.admin.describe_groups([failing])[failing].members, "the query's departure")
        scene.groups += [resting, failing]
        yield
    finally:
        server.stop()


@contextmanager
def blocked_application(scene: Scene) -> Iterator[None]:
    """Run a streams application whose function blocks until the worker has left its group."""
    released = threading.Event()

    def block(value: bytes) -> bytes:
        if value == b"d":
            released.wait()
        return value

    async def run() -> None:
        async with app.running():
            await asyncio.to_thread(released.wait)

    scene.topic("slow")
    app = App(
        "slow", scene.bootstrap, exactly_once=False, config={"max.poll.interval.ms": 6000, "session.timeout.ms": 6000}
    )
    app.stream("slow").map(block, value=bytes).to("slow-out")
    thread = threading.Thread(target=lambda: asyncio.run(run()))
    thread.start()
    try:
        scene.wait_committed("slow", 3)
        scene.write("slow", "d")
        until(lambda: not scene.admin.describe_groups(["slow"])["slow"].members, "the application's departure")
        scene.groups.append("slow")
        yield
    finally:
        released.set()
        thread.join()
