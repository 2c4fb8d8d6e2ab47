"""For each kind of job, ways to make it fail, stall and lose records, as a user would meet them."""

from __future__ import annotations

import asyncio
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Literal
from urllib.request import Request, urlopen

import pytest

from harness.clusters import ottla_command
from harness.command import Ottla
from harness.http_stub import Reply, http_stub
from harness.http_stub import Request as StubRequest
from harness.jobs import add_query, add_sink, write
from harness.processes import end, spawn, wait_until
from harness.started import ask
from harness.streams import read_values
from ottla import client
from ottla.backup.create.announcement import Announcer
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer, ShareConsumer
from ottla.model.backup_status import BackupStatus, MissedRecords
from ottla.streams import App, RecordError
from ottla.testing import KafkaBroker

Event = Literal["failure", "stall", "loss"]


@dataclass
class Scene:
    """A running `ottla start`. After a restart, ``urls`` has its new addresses."""

    directory: Path
    urls: dict[str, str]
    faults: ExitStack
    """Ends the failures and stalls, before the first restart."""
    remote: KafkaBroker
    """Another cluster, which is never restarted."""
    registry_url: str
    """For SQL; it answers with ``registry_reply``."""

    @property
    def bootstrap(self) -> str:
        return self.urls["bootstrap"]

    @property
    def ottla(self) -> Ottla:
        return Ottla(self.bootstrap, self.directory)

    def connect(self, method: str, path: str) -> None:
        urlopen(Request(f"{self.urls['connect']}/connectors/{path}", method=method), timeout=60).close()

    def sql(self, statement: str) -> None:
        ask(f"{self.urls['sql']}/ksql", {"ksql": statement})


@dataclass(frozen=True)
class Scenario:
    kind: str
    event: Event
    provoke: Callable[[Scene], str]
    """Returns the name of the job."""
    cause: str
    """A part of the finding."""
    pause: Callable[[Scene, str], object] = lambda _scene, _name: None
    """For a loss, stops the job. Some have no member anyway."""
    lose_again: Callable[[Scene, str], object] | None = None
    clear: Callable[[Scene, str], object] | None = None
    """Deletes the job, or has it start over."""


def send(bootstrap: str, topic: str, count: int, value: bytes = b'{"v": "a"}') -> None:
    with Producer(bootstrap) as producer:
        producer.send_many(topic, [value] * count, partition=0)


def overtake(bootstrap: str, topic: str, count: int) -> None:
    """Write records, and delete them with all earlier ones, as retention does."""
    send(bootstrap, topic, count)
    with Admin(bootstrap) as admin:
        admin.delete_records({TopicPartition(topic, 0): -1})


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(condition, seconds=90, what=what, pause=0.1)


# Connectors


def failing_sink(scene: Scene) -> str:
    write(scene.bootstrap, "unreadable", b"not JSON")
    add_sink(scene.urls["connect"], "strict", "unreadable", scene.directory)
    scene.faults.callback(scene.connect, "DELETE", "strict")
    return "strict"


def refused_sink(scene: Scene) -> str:
    target = scene.faults.enter_context(http_stub(Reply(503)))
    write(scene.bootstrap, "posts", b"a")
    config = {"connector.class": "HttpSink", "topics": "posts", "http.api.url": target.url, "max.retries": "100000"}
    config |= {"value.converter": "StringConverter", "retry.backoff.ms": "500"}
    ask(f"{scene.urls['connect']}/connectors", {"name": "refused", "config": config})
    scene.faults.callback(scene.connect, "DELETE", "refused")
    return "refused"


def tolerant_sink(scene: Scene) -> str:

    write(scene.bootstrap, "tolerated", b"not JSON", b"not JSON")
    add_sink(scene.urls["connect"], "tolerant", "tolerated", scene.directory, errors_tolerance="all")
    return "tolerant"


def shrunk_sink(scene: Scene) -> str:
    """Each of two tasks drops a record, and then the connector has only one."""
    write(scene.bootstrap, "shrinking", b"not JSON", b"not JSON")
    url = scene.urls["connect"]
    config = {"connector.class": "HttpSink", "topics": "shrinking", "http.api.url": scene.urls["console"]}
    config |= {"value.converter": "JsonConverter", "errors.tolerance": "all", "tasks.max": "2"}
    ask(f"{url}/connectors", {"name": "shrunk", "config": config})

    def tasks_with_drops() -> int:
        return sum(job["name"] == "shrunk" and bool(job["drops"]) for job in ask(f"{url}/ottla/health")["jobs"])

    until(lambda: tasks_with_drops() == 2, "the drops of both tasks")
    ask(f"{url}/connectors/shrunk/config", {"tasks.max": "1"}, method="PATCH")
    until(lambda: tasks_with_drops() == 1, "the end of a task")
    return "shrunk"


def overtaken_sink(scene: Scene) -> str:
    write(scene.bootstrap, "expired")
    with Admin(scene.bootstrap) as admin:
        admin.alter_group_offsets("connect-behind", {TopicPartition("expired", 0): 0})
    overtake(scene.bootstrap, "expired", 3)
    send(scene.bootstrap, "expired", 1)
    add_sink(scene.urls["connect"], "behind", "expired", scene.directory)
    return "behind"


def add_mirror(scene: Scene, name: str, source: KafkaBroker) -> None:
    """Start a mirror of the topic ``name``, and wait until it has committed a record."""
    write(source.bootstrap_servers, name, b"a")
    config = {"connector.class": "MirrorSourceConnector", "topics": name, "source.cluster.alias": "far"}
    config |= {"source.cluster.bootstrap.servers": source.bootstrap_servers, "replication.factor": "1"}
    config |= {"target.cluster.bootstrap.servers": scene.bootstrap, "emit.offset-syncs.enabled": "false"}
    ask(f"{scene.urls['connect']}/connectors", {"name": name, "config": config})
    until(lambda: ask(f"{scene.urls['connect']}/connectors/{name}/offsets")["offsets"], "the mirror's commit")


def mirror_without_source(scene: Scene) -> str:
    with KafkaBroker() as source:
        add_mirror(scene, "cut-off", source)
    scene.faults.callback(scene.connect, "DELETE", "cut-off")
    return "cut-off"


def overtaken_mirror(scene: Scene) -> str:
    add_mirror(scene, "copy", scene.remote)
    pause_connector(scene, "copy")
    overtake(scene.remote.bootstrap_servers, "copy", 4)
    scene.connect("PUT", "copy/resume")
    return "copy"


def pause_connector(scene: Scene, name: str) -> None:
    scene.connect("PUT", f"{name}/pause")
    url = f"{scene.urls['connect']}/connectors/{name}/status"
    until(lambda: {task["state"] for task in ask(url)["tasks"]} == {"PAUSED"}, "the pause")


def tolerate_again(scene: Scene, name: str) -> None:
    send(scene.bootstrap, "tolerated", 1, b"not JSON")
    scene.connect("PUT", f"{name}/resume")


def recreate_connector(scene: Scene, name: str) -> None:
    config = ask(f"{scene.urls['connect']}/connectors/{name}/config")
    scene.connect("DELETE", name)
    ask(f"{scene.urls['connect']}/connectors", {"name": name, "config": config, "initial_state": "PAUSED"})


def reset_connector(scene: Scene, name: str) -> None:
    scene.connect("PUT", f"{name}/stop")
    scene.connect("DELETE", f"{name}/offsets")


# Queries


def query_behind_an_open_transaction(scene: Scene) -> str:
    """The transaction has offsets of the query's group, so the query cannot know where to continue."""
    write(scene.bootstrap, "held", b'{"v": "a"}')
    query = add_query(scene.urls["sql"], "waiting", "held")
    scene.faults.callback(scene.sql, f"TERMINATE {query};")
    group = f"_confluent-ksql-default_query_{query}"
    with Admin(scene.bootstrap) as admin:
        until(lambda: admin.group_offsets(group), "the query's commit")
        scene.sql(f"PAUSE {query};")
        until(lambda: not any(each.group_id == group for each in admin.list_groups(states=["Stable"])), "the pause")
    producer = scene.faults.enter_context(
        Producer(scene.bootstrap, transactional_id="open", transaction_timeout_ms=600_000)
    )
    producer.begin_transaction()
    producer.send_offsets({TopicPartition("held", 0): 1}, group)
    scene.faults.callback(producer.abort_transaction)
    scene.sql(f"RESUME {query};")
    return query


def erasure_behind_an_open_transaction(scene: Scene) -> str:
    """Consumers with read_committed have not seen the tombstone, so it stays."""
    admin = scene.faults.enter_context(Admin(scene.bootstrap))
    admin.create_topic("people", partitions=1, config={"ottla.key.index": "true", "ottla.erasure.deadline.ms": "1000"})
    scene.faults.callback(admin.delete_topics, ["people"])
    producer = scene.faults.enter_context(
        Producer(scene.bootstrap, transactional_id="signup", transaction_timeout_ms=600_000)
    )
    producer.begin_transaction()
    scene.faults.callback(producer.abort_transaction)
    producer.send("people", b"signed up", key=b"ann")
    admin.erase_key("people", b"ann")
    return "people"


def registry_reply(request: StubRequest) -> Reply:
    """The registry of SQL accepts schemas, and cannot look one up."""
    if request.target.startswith("/schemas/ids/"):
        return Reply(503, b'{"error_code": 50301, "message": "the store is down"}')
    if request.method == "POST":
        return Reply(200, b'{"id": 1, "is_compatible": true}')
    return Reply(404, b'{"error_code": 40401, "message": "Subject not found"}')


def query_without_registry(scene: Scene) -> str:
    write(scene.bootstrap, "avro", b"\0\0\0\0\7\0")
    statements = """
        SET 'auto.offset.reset'='earliest';
        CREATE STREAM avro_in (v STRING) WITH (KAFKA_TOPIC='avro', VALUE_FORMAT='AVRO');
        CREATE STREAM decoded WITH (VALUE_FORMAT='JSON') AS SELECT * FROM avro_in;
    """
    query: str = ask(f"{scene.urls['sql']}/ksql", {"ksql": statements})[-1]["commandStatus"]["queryId"]
    scene.faults.callback(scene.sql, f"TERMINATE {query};")
    return query


def query_of_unreadable_records(scene: Scene) -> str:
    write(scene.bootstrap, "garbled", b"not JSON")
    return add_query(scene.urls["sql"], "lossy", "garbled")


def garble_again(scene: Scene, name: str) -> None:
    send(scene.bootstrap, "garbled", 1, b"not JSON")
    scene.sql(f"RESUME {name};")


# Streams applications


def copy_records(scene: Scene, name: str, count: int, on_error: Literal["stop", "skip"] = "skip") -> None:
    """Run an application until its output has so many records, or until it stops."""
    app = App(name, scene.bootstrap, on_error=on_error, state_dir=scene.directory / "state")
    app.stream(f"{name}-in", value=dict).to(f"{name}-out", value=dict)

    async def run() -> None:
        async with asyncio.timeout(90), app.running() as instance:
            await (instance.wait() if on_error == "stop" else read_values(scene.bootstrap, f"{name}-out", count))

    asyncio.run(run())


def add_application_topics(scene: Scene, name: str, *values: bytes) -> None:
    write(scene.bootstrap, f"{name}-in")
    write(scene.bootstrap, f"{name}-out")
    for value in values:
        send(scene.bootstrap, f"{name}-in", 1, value)


def crashed_application(scene: Scene) -> str:
    add_application_topics(scene, "crashed", b"{")
    with pytest.raises(RecordError):
        copy_records(scene, "crashed", 1, "stop")
    scene.faults.callback(delete_group, scene, "crashed")
    return "crashed"


def abandoned_application(scene: Scene) -> str:
    add_application_topics(scene, "abandoned", b"{}")
    copy_records(scene, "abandoned", 1)
    send(scene.bootstrap, "abandoned-in", 1)
    scene.faults.callback(delete_group, scene, "abandoned")
    return "abandoned"


def skipping_application(scene: Scene) -> str:
    add_application_topics(scene, "skipping", b"{", b"{}")
    copy_records(scene, "skipping", 1)
    return "skipping"


def skip_again(scene: Scene, name: str) -> None:
    send(scene.bootstrap, f"{name}-in", 1, b"{")
    send(scene.bootstrap, f"{name}-in", 1)
    copy_records(scene, name, 2)


# Groups


def queue(scene: Scene, name: str, jobs: int, *settings: str) -> ShareConsumer[bytes, bytes]:
    """Return a worker that has not started, for a new topic and group."""
    with Admin(scene.bootstrap) as admin:
        admin.create_topic(name, partitions=1)
    send(scene.bootstrap, name, jobs)
    scene.ottla("config", "set", "group", name, "share.auto.offset.reset=earliest", *settings)
    return worker(scene, name)


def worker(scene: Scene, name: str) -> ShareConsumer[bytes, bytes]:
    return ShareConsumer(scene.bootstrap, group=name, topics=[name], acknowledgement_mode="explicit")


def handle(consumer: ShareConsumer[bytes, bytes], deliveries: int, outcome: Callable[[int], str]) -> None:
    """Acknowledge so many deliveries, each as ``outcome`` says for its offset."""
    handled = 0

    def is_done() -> bool:
        nonlocal handled
        for record in consumer.get_many(seconds=0.1):
            consumer.acknowledge(record, outcome(record.offset))
            handled += 1
        consumer.commit()
        return handled >= deliveries

    until(is_done, "the deliveries")


def queue_without_dead_letter_topic(scene: Scene) -> str:
    settings = ("share.partition.max.record.locks=100", "errors.deadletterqueue.topic.name=dlq.missing")
    scene.faults.callback(delete_group, scene, "stopped")
    consumer = scene.faults.enter_context(queue(scene, "stopped", 150, *settings))
    handled = []

    def is_through() -> bool:
        for record in consumer.get_many(seconds=0.1):
            consumer.acknowledge(record, "accept" if record.offset else "reject")
            handled.append(record.offset)
        return len(handled) >= 150

    until(is_through, "the records beyond the limit of locks")
    consumer.get_many(seconds=0.1)
    return "stopped"


def queue_with_hanging_worker(scene: Scene) -> str:
    scene.faults.callback(delete_group, scene, "hung")
    consumer = scene.faults.enter_context(queue(scene, "hung", 5))
    until(lambda: consumer.get_many(seconds=0.1), "a delivery")
    return "hung"


def queue_with_hanging_handler(scene: Scene) -> str:
    """The worker holds a job and renews its lock, while others wait."""
    scene.faults.callback(delete_group, scene, "renewing")
    consumer = scene.faults.enter_context(queue(scene, "renewing", 5))
    is_over = threading.Event()
    worker = threading.Thread(target=consumer.run, args=(lambda _: is_over.wait(),), kwargs={"concurrency": 1})
    worker.start()
    scene.faults.callback(worker.join)
    scene.faults.callback(consumer.stop)
    scene.faults.callback(is_over.set)
    return "renewing"


def delay_without_worker(scene: Scene) -> str:
    scene.faults.callback(delete_group, scene, "postponed")
    scene.faults.enter_context(queue(scene, "postponed", 0)).get_many(seconds=0.1)
    scene.ottla("produce", "postponed", "--delay", "1ms", stdin=b"job\n")

    def follow_the_advice() -> None:
        with delivering(scene, "postponed"):
            assert scene.ottla("consume", "postponed", "-o", "start", "-n", "1").stdout == b"job\n"

    scene.faults.callback(follow_the_advice)
    return "postponed"


def delay_for_a_refusing_topic(scene: Scene) -> str:
    scene.ottla("topic", "create", "keyed", "-c", "cleanup.policy=compact")
    scene.ottla("produce", "keyed", "--delay", "1ms", stdin=b"without a key\n")
    scene.faults.callback(scene.ottla, "topic", "trim", "_ottla_delayed_keyed", "-p", "10", "-o", "end", "--yes")
    scene.faults.enter_context(delivering(scene, "keyed"))
    return "keyed"


@contextmanager
def delivering(scene: Scene, topic: str) -> Iterator[None]:
    command = [*ottla_command(), "topic", "deliver", topic]
    process = spawn(command, stderr=scene.directory / "deliver.log", env=scene.ottla.environment)
    try:
        yield
    finally:
        assert end(process) == 0


def queue_that_gives_up(scene: Scene) -> str:
    with queue(scene, "poisoned", 3, "share.delivery.count.limit=2") as consumer:
        handle(consumer, 4, ("accept", "reject", "release").__getitem__)
    return "poisoned"


def queue_with_dead_letters(scene: Scene) -> str:
    with Admin(scene.bootstrap) as admin:
        admin.create_topic("dlq.parked", partitions=1, config={"errors.deadletterqueue.group.enable": "true"})
    with queue(scene, "parked", 2, "errors.deadletterqueue.topic.name=dlq.parked") as consumer:
        handle(consumer, 2, lambda _: "reject")
    return "parked"


def redrive_and_reject(scene: Scene, name: str) -> None:
    """Fewer dead letters wait afterwards than were acknowledged."""
    with Admin(scene.bootstrap) as admin:
        assert admin.redrive_dead_letters(name).sent == {name: 2}
    with worker(scene, name) as consumer:
        handle(consumer, 2, lambda offset: "reject" if offset == 2 else "accept")


def reject_again(scene: Scene, name: str) -> None:
    send(scene.bootstrap, name, 1)
    with worker(scene, name) as consumer:
        handle(consumer, 1, lambda _: "reject")


def overtaken_queue(scene: Scene) -> str:
    """A worker returns before any check has seen the gap."""
    with queue(scene, "outdated", 1) as consumer:
        handle(consumer, 1, lambda _: "accept")
    overtake(scene.bootstrap, "outdated", 7)
    send(scene.bootstrap, "outdated", 1)
    with worker(scene, "outdated") as consumer:
        handle(consumer, 1, lambda _: "accept")
    return "outdated"


def overtaken_group(scene: Scene) -> str:
    write(scene.bootstrap, "news")
    with Admin(scene.bootstrap) as admin:
        admin.alter_group_offsets("readers", {TopicPartition("news", 0): 0})
    overtake(scene.bootstrap, "news", 5)
    return "readers"


def catch_up(scene: Scene, name: str) -> None:
    """After this, the cluster has no trace of the gap."""
    with Admin(scene.bootstrap) as admin:
        admin.alter_group_offsets(name, {TopicPartition("news", 0): 5})


def delete_group(scene: Scene, name: str) -> None:
    with Admin(scene.bootstrap) as admin:
        until(lambda: admin.delete_groups([name])[name] is None, "the deletion")


# Tiered storage


def broken_bucket(scene: Scene) -> str:
    bucket = scene.directory / "bucket"
    config = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "100"}
    with Admin(scene.bootstrap) as admin:
        admin.create_topic("tiered", partitions=1, config=config)
    send(scene.bootstrap, "tiered", 1)
    until(lambda: list(bucket.rglob("*.log")), "an upload")
    directory = next(bucket.rglob("*.log")).parent
    aside = shutil.move(directory, scene.directory / "aside")
    directory.touch()
    scene.faults.callback(scene.ottla, "topic", "delete", "tiered", "--yes")
    scene.faults.callback(partial(shutil.move, aside, directory))
    scene.faults.callback(directory.unlink)
    send(scene.bootstrap, "tiered", 1)
    return bucket.as_uri()


# Backups


def store_backup_status(scene: Scene, url: str, **fields: Any) -> str:
    """A real run would count the deletions of the other scenarios. `tests/cluster/test_backup_health.py` has one."""

    async def store() -> None:
        async with client.Admin(scene.bootstrap) as admin:
            announcer = Announcer(admin, {"bootstrap.servers": scene.bootstrap}, url)
            assert await announcer.announce(BackupStatus(moment_ms=time.time_ns() // 1_000_000, **fields)) is None

    asyncio.run(store())
    return url


def failed_backup(scene: Scene) -> str:
    scene.faults.callback(scene.ottla, "backup", "forget", "file:///failed")
    return store_backup_status(scene, "file:///failed", failure="access denied")


def stopped_follower(scene: Scene) -> str:
    scene.faults.callback(scene.ottla, "backup", "forget", "file:///stopped")
    return store_backup_status(scene, "file:///stopped", interval_ms=100)


def overtaken_backup(scene: Scene, url: str = "file:///overtaken") -> str:
    now_ms = time.time_ns() // 1_000_000
    missed = MissedRecords(count=6, first_ms=now_ms, last_ms=now_ms, last="offsets 0 to 5 of t-0")
    return store_backup_status(scene, url, missed=missed)


DELETED = "deleted before they were read"
SCENARIOS = (
    Scenario("connector", "failure", failing_sink, "unreadable-0 at offset 0"),
    Scenario("connector", "stall", refused_sink, "503"),
    Scenario("connector", "stall", mirror_without_source, "the source cluster does not respond"),
    Scenario("connector", "loss", tolerant_sink, "(tolerated errors: 2)", pause_connector, tolerate_again),
    Scenario("connector", "loss", shrunk_sink, "(tolerated errors: 2)", pause_connector, clear=recreate_connector),
    Scenario("connector", "loss", overtaken_sink, f"({DELETED}: 3)", pause_connector, clear=reset_connector),
    Scenario("connector", "loss", overtaken_mirror, f"({DELETED}: 4)", pause_connector),
    Scenario("query", "failure", query_without_registry, "the store is down"),
    Scenario("query", "stall", query_behind_an_open_transaction, ""),
    Scenario(
        "query",
        "loss",
        query_of_unreadable_records,
        "(unreadable: 1)",
        lambda scene, name: scene.sql(f"PAUSE {name};"),
        garble_again,
    ),
    Scenario("application", "failure", crashed_application, "crashed-in-0"),
    Scenario("application", "stall", abandoned_application, "no instance is running"),
    Scenario("application", "loss", skipping_application, "(unreadable: 1)", lose_again=skip_again),
    Scenario("share-group", "stall", queue_without_dead_letter_topic, "dlq.missing cannot be written"),
    Scenario("share-group", "stall", queue_with_hanging_worker, "its members complete no record"),
    Scenario(
        "share-group", "stall", queue_with_hanging_handler, "they hold 1 record, and offset 0 of renewing-0 has been"
    ),
    Scenario(
        "share-group", "loss", queue_that_gives_up, "(delivery limit reached: 1, rejected: 1)", lose_again=reject_again
    ),
    Scenario("dead-letters", "loss", queue_with_dead_letters, "(dead letters: 2)", lose_again=redrive_and_reject),
    Scenario("share-group", "loss", overtaken_queue, f"({DELETED}: 7)", clear=delete_group),
    Scenario("delay", "stall", delay_without_worker, "no Ottla worker delivers them"),
    Scenario("delay", "failure", delay_for_a_refusing_topic, "refuses 1 delayed record: "),
    Scenario(
        "consumer-group",
        "loss",
        overtaken_group,
        f"({DELETED}: 5)",
        catch_up,
        lambda scene, _name: overtake(scene.bootstrap, "news", 1),
    ),
    Scenario("bucket", "failure", broken_bucket, "tiered-0"),
    Scenario("backup", "failure", failed_backup, "access denied"),
    Scenario("backup", "stall", stopped_follower, "has stopped or fallen behind"),
    Scenario(
        "backup", "loss", overtaken_backup, "(deleted before they were backed up: 6)", lose_again=overtaken_backup
    ),
    Scenario("erasure", "stall", erasure_behind_an_open_transaction, "behind a transaction that is open"),
)
