"""A topic as server-sent events, read by a parser of the test, by curl and by Chromium. librdkafka writes."""

from __future__ import annotations

import subprocess
from base64 import b64decode
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import confluent_kafka
import pytest

from harness import clusters, names, seeds
from harness.processes import end, free_port, wait_until
from harness.rest_readers import Event, Reader, take, write
from harness.services import Service, serving
from ottla.client import TopicPartition
from ottla.client.sync import Admin

pytestmark = pytest.mark.apache


@pytest.fixture(scope="module")
def rest(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reader]:
    with serving("rest", cluster.bootstrap, tmp_path_factory.mktemp("rest"), "-c", "event.streams.max=8") as service:
        yield Reader(service.url)
    assert "Traceback" not in service.log.read_text()


@pytest.fixture(scope="module")
def admin(cluster: clusters.Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as admin:
        yield admin


@pytest.fixture
def topic(admin: Admin, rest: Reader) -> str:
    wait_until(lambda: rest.gauge("event_streams") == 0, seconds=60, what="the end of earlier streams")
    name = names.unique("events")
    admin.create_topic(name, partitions=2)
    return name


def values(events: list[Event]) -> list[Any]:
    return [event.data["value"] if event.name == "message" else event.name for event in events]


def test_records_are_in_their_detected_format_and_cannot_break_the_framing(
    rest: Reader, topic: str, cluster: Any
) -> None:
    text = "a\n\nevent: gap\r\ndata: {}\r\rid: 1\u2028"
    write(cluster.bootstrap, topic, b"before")
    with rest.events(topic, "") as events:
        assert next(events).data == {"offsets": [1, 0]}
        sent = (b'{\r\n"n":\n\n12345678901234567890}', text.encode(), (7).to_bytes(8), b"\xff\0\1", None)
        write(cluster.bootstrap, topic, *sent, key=b"k", headers=[("h\n", b"\n\n")], timestamp=5)
        records = [event.data for event in take(events, 5)]
    assert [(record["value"], record["value_format"]) for record in records] == [
        ({"n": 12345678901234567890}, "json"),
        (text, "text"),
        ("7", "number"),
        ("ff 00 01", "bytes"),
        (None, None),
    ]
    assert records[4] == {
        "partition": 0,
        "offset": 5,
        "timestamp": 5,
        "key": "k",
        "value": None,
        "headers": [["h\n", "\n\n"]],
        "key_format": "text",
        "value_format": None,
    }


def test_a_record_that_looks_like_one_of_connect_is_not_changed(rest: Reader, topic: str, cluster: Any) -> None:
    write(cluster.bootstrap, topic, b'{"properties": {"token": "t"}}', b'see "properties"', key=b"task-17")
    with rest.events(topic) as events:
        assert values(take(events, 2)) == [{"properties": {"token": "t"}}, 'see "properties"']


def test_mistakes_and_the_limit(rest: Reader, topic: str) -> None:
    path = f"/topics/{topic}/events"
    assert rest.ask("GET", f"/topics/{topic}-no/events").code == 40401
    assert [rest.ask("GET", f"{path}?{query}").status for query in ("from=7", "form=earliest")] == [400, 400]
    connections = [rest.send("GET", path) for _ in range(8)]
    responses = [connection.getresponse() for connection in connections]
    assert {response.status for response in responses} == {200}
    assert rest.ask("GET", path).status == 429
    for opened in (*responses, *connections):
        opened.close()
    wait_until(lambda: rest.gauge("event_streams") == 0, seconds=60, what="the end of the streams")


def test_added_partitions_are_read_from_their_start(rest: Reader, topic: str, admin: Admin, cluster: Any) -> None:
    with rest.events(topic, "from=latest") as events:
        before = next(events).id
        assert not any(admin.create_partitions({topic: 3}).values())
        write(cluster.bootstrap, topic, b"new", partition=2)
        assert values(take(events, 1)) == ["new"]
    with rest.events(topic, "from=latest", before) as events:
        assert values(take(events, 1)) == ["new"]


def test_deleted_records_and_a_shorter_log_have_notices(rest: Reader, topic: str, admin: Admin, cluster: Any) -> None:
    write(cluster.bootstrap, topic, b"a", b"b", b"c", b"d")
    with rest.events(topic) as events:
        last_id = take(events, 1)[0].id
    admin.delete_records({TopicPartition(topic, 0): 3})
    with rest.events(topic, f"from={last_id}") as events:
        gap, record = take(events, 2)
    assert (gap.name, gap.data) == ("gap", {"partition": 0, "offset": 1, "next_offset": 3})
    with rest.events(topic, last_id=gap.id) as events:
        assert take(events, 1) == [record]
    with rest.events(topic, last_id=record.id.replace(":4,0", ":4,9")) as events:
        (notice,) = take(events, 1)
    assert notice == Event("truncated", record.id, {"partition": 1, "offset": 9, "next_offset": 0})


def test_a_recreated_topic_starts_over(rest: Reader, topic: str, admin: Admin, cluster: Any) -> None:
    write(cluster.bootstrap, topic, b"old")
    with rest.events(topic) as events:
        last_id = take(events, 1)[0].id
        assert not any(admin.delete_topics([topic]).values())
        assert values(take(events, 1)) == ["unavailable"]
        assert list(events) == []
    with rest.events(topic, last_id=last_id) as events:
        assert values(list(events)) == ["unavailable"]
    admin.create_topic(topic, partitions=1)
    write(cluster.bootstrap, topic, b"first", b"second")
    with rest.events(topic, last_id=last_id) as events:
        assert values(take(events, 3)) == ["recreated", "first", "second"]


@pytest.mark.parametrize("seed", seeds.several(2))
def test_what_is_read_over_dropped_connections_equals_what_was_committed(
    seed: int, rest: Reader, topic: str, cluster: Any
) -> None:
    rng = Random(seed)
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic})
    producer.init_transactions(60)
    written: dict[int, list[bytes]] = {0: [], 1: []}
    read: dict[int, list[bytes]] = {0: [], 1: []}
    last_id = ""

    def unread() -> int:
        return sum(map(len, written.values())) - sum(map(len, read.values()))

    def read_and_drop() -> None:
        nonlocal last_id
        with rest.events(topic, "from=earliest&encoding=base64", last_id) as events:
            for event in [next(events), *take(events, rng.randint(0, unread()))]:
                last_id = event.id
                assert event.name in ("message", "position"), event
                if event.name == "message":
                    read[event.data["partition"]].append(b64decode(event.data["value"]))

    for _ in range(10):
        records = [(rng.randrange(2), rng.randbytes(rng.choice((1, 40, 50_000)))) for _ in range(rng.randint(1, 12))]
        producer.begin_transaction()
        for partition, value in records:
            producer.produce(topic, value, partition=partition)
        producer.flush(60)
        read_and_drop()
        if rng.random() < 0.4:
            producer.abort_transaction(60)
            continue
        producer.commit_transaction(60)
        for partition, value in records:
            written[partition].append(value)
    while unread():
        read_and_drop()
    assert read == written


def test_a_browser_resumes_after_restarts_of_the_proxy_and_the_broker(cluster_kind: str, tmp_path: Path) -> None:
    from harness.browser import WAIT_MS, chromium

    if cluster_kind != "ottla":
        pytest.skip("restarts of Apache Kafka take too long")
    node = clusters.make_node(cluster_kind, tmp_path / "data")
    node.start()
    service = Service("rest", node.bootstrap, tmp_path, port=free_port())
    written: list[str] = []

    def write_round() -> None:
        for partition in range(3):
            written.append(f"v{len(written)}")
            write(node.bootstrap, "clicks", written[-1].encode(), partition=partition)

    try:
        with Admin(node.bootstrap) as admin:
            admin.create_topic("clicks", partitions=3)
        with chromium() as browser, browser.new_page() as page:

            def wait_for(condition: str) -> None:
                page.wait_for_function(f"() => {condition}", timeout=WAIT_MS, polling=100)

            page.goto(f"{service.url}/livez")
            page.evaluate("""() => {
                window.seen = {message: [], position: [], unavailable: [], recreated: []};
                const source = new EventSource("/topics/clicks/events");
                for (const name in seen) source.addEventListener(name, e => seen[name].push(JSON.parse(e.data)));
                source.onmessage = e => window.lastId = e.lastEventId;
            }""")
            wait_for("seen.position.length")
            # The stream has had no record yet, and must not start at a later end.
            service.kill()
            write_round()
            service.start()
            wait_for("seen.message.length >= 3")

            node.kill()
            with Reader(service.url).events("clicks", last_id=page.evaluate("lastId")) as events:
                assert values(list(events)) == ["unavailable"]
            node.start()
            write_round()
            wait_for("seen.message.length >= 6")

            # The second of these events is the response to a reconnect.
            with Admin(node.bootstrap) as admin:
                assert not any(admin.delete_topics(["clicks"]).values())
                wait_for("seen.unavailable.length >= 2")
                admin.create_topic("clicks", partitions=3)
            write_round()
            wait_for("seen.message.length >= 9 && seen.recreated.length == 1")
            assert sorted(page.evaluate("seen.message.map(record => record.value)")) == written

            curl = ["curl", "-sN", "--noproxy", "*", f"{service.url}/topics/clicks/events"]
            with subprocess.Popen(curl, stdout=subprocess.PIPE) as following:
                assert following.stdout is not None
                assert following.stdout.readline() == b"retry: 1000\n"
                assert end(service.process) == 0
                # A response that is cut off would have another status.
                assert following.wait(60) == 0
    finally:
        service.kill()
        node.kill()
