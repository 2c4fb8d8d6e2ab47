"""The consumer instances of the REST proxy, and history by key. librdkafka writes what they read."""

from __future__ import annotations

import json
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from random import Random
from typing import Any
from urllib.parse import quote

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness import clusters, names, seeds
from harness.credentials import Authority
from harness.npm import package_directory
from harness.processes import end, wait_until
from harness.rest_proxy import curl
from harness.rest_readers import Instance, Reader, partitions, reply_of, take, write
from harness.services import Service, serving
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer

pytestmark = pytest.mark.apache

MANUAL = {"auto.commit.enable": "false"}
NewTopic = Callable[..., str]
KAFKA_REST = """
const [library, url, binaryTopic, avroTopic] = process.argv.slice(1);
const KafkaRest = require(library);
const kafka = new KafkaRest({url});
const call = (target, method, ...given) =>
  new Promise((done, fail) => target[method](...given, (error, result) => error ? fail(error) : done(result)));

async function consume(topic, format, count) {
  const options = {format, "auto.offset.reset": "smallest", "auto.commit.enable": "false"};
  const instance = await call(kafka.consumer(topic), "join", options);
  const records = [];
  await new Promise((resolve, reject) => instance.subscribe(topic)
    .on("data", (batch) => records.push(...batch) >= count && resolve())
    .on("error", reject));
  await call(instance, "commit");
  await call(instance, "shutdown");
  return records;
}

async function main() {
  await call(kafka.topic(binaryTopic), "produce", [{key: "k", value: "a"}]);
  await call(kafka.topicPartition(binaryTopic, 0), "produce", "b");
  const schema = new KafkaRest.AvroSchema({type: "record", name: "R", fields: [{name: "n", type: "int"}]});
  for (const n of [1, 2]) await call(kafka.topic(avroTopic), "produce", schema, {n});
  const [binary, avro] = await Promise.all([consume(binaryTopic, "binary", 3), consume(avroTopic, "avro", 2)]);
  console.log(JSON.stringify({
    isListed: (await call(kafka.topics, "list")).some((topic) => topic.name === avroTopic),
    binary: binary.map((record) => `${record.key}=${record.value}`),
    avro: avro.map((record) => record.value),
  }));
}
main();
"""


@pytest.fixture(scope="module")
def registry(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    options = (
        "-c",
        f"kafkastore.topic={names.unique('schemas')}",
        "-c",
        f"schema.registry.group.id={names.unique('sr')}",
    )
    with serving("registry", cluster.bootstrap, tmp_path_factory.mktemp("registry"), *options) as service:
        yield service


@pytest.fixture(scope="module")
def rest(cluster: clusters.Cluster, registry: Service, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Reader]:
    options = ("-c", f"schema.registry.url={registry.url}", "-c", "consumer.heartbeat.interval.ms=300")
    with serving("rest", cluster.bootstrap, tmp_path_factory.mktemp("rest"), *options) as service:
        yield Reader(service.url)
    assert "Traceback" not in service.log.read_text()


@pytest.fixture(scope="module")
def admin(cluster: clusters.Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as admin:
        yield admin


@pytest.fixture
def new_topic(cluster: clusters.Cluster, admin: Admin) -> NewTopic:
    """Return a function that creates a topic with these values in partition 0. Its name also serves for a group."""

    def create(*values: bytes | None, partitions: int = 1, config: dict[str, str] | None = None) -> str:
        name = names.unique("rest")
        admin.create_topic(name, partitions=partitions, config=config or {})
        write(cluster.bootstrap, name, *values)
        return name

    return create


def offsets(records: list[Any]) -> list[int]:
    return [record["offset"] for record in records]


def at(topic: str, offset: int, **more: Any) -> dict[str, Any]:
    return {"offsets": [{"topic": topic, "partition": 0, "offset": offset, **more}]}


def committed(admin: Admin, topic: str) -> int | None:
    commit = admin.group_offsets(topic).get(TopicPartition(topic, 0))
    return None if commit is None else commit.offset


def test_a_group_continues_where_a_deleted_instance_has_stopped(rest: Reader, new_topic: NewTopic) -> None:
    topic = new_topic(b"\xff", None, b"cc", b"dd")
    first = rest.instance(topic, {"name": "a b/c"}).subscribe(topic)
    assert first.path.endswith("/instances/a%20b%2Fc")
    assert first.records(2, "max_bytes=1") == [
        {"topic": topic, "key": None, "value": "/w==", "partition": 0, "offset": 0},
        {"topic": topic, "key": None, "value": None, "partition": 0, "offset": 1},
    ]
    assert first.ask("GET", "/subscription").ok == {"topics": [topic]}
    assert first.ask("GET", "/assignments").ok == partitions(topic, 0)
    assert first.ask("DELETE").status == 204
    assert first.ask("GET", "/records").code == 40403
    second = rest.instance(topic, {"name": "a b/c"}).assign(topic, 0)
    assert offsets(second.records(2)) == [2, 3]


def test_commits_and_seeks(rest: Reader, new_topic: NewTopic) -> None:
    topic = new_topic(b"a", b"b", b"c", b"d", partitions=2)
    instance = rest.instance(topic, MANUAL).assign(topic, 0)
    assert offsets(instance.records(2, "max_bytes=2")) == [0, 1]
    assert instance.committed(topic, 0) == {}
    assert instance.ask("POST", "/offsets").status == 200
    assert instance.committed(topic, 0) == {0: 2}
    assert instance.ask("POST", "/offsets", at(topic, 0, metadata="m")).status == 200
    assert instance.ask("GET", "/offsets", partitions(topic, 0)).ok == at(topic, 1, metadata="m")

    assert offsets(instance.assign(topic, 0, 1).records(1, "max_bytes=1")) == [2]
    assert instance.ask("POST", "/positions", at(topic, 1)).status == 204
    assert offsets(instance.records(3)) == [1, 2, 3]
    assert instance.ask("POST", "/positions/beginning", partitions(topic, 0)).status == 204
    assert offsets(instance.records(1, "max_bytes=1")) == [0]
    assert instance.ask("POST", "/positions/end", partitions(topic, 0)).status == 204
    assert instance.ask("GET", "/records?timeout=0").ok == []
    assert instance.ask("DELETE", "/subscription").status == 204
    assert instance.ask("GET", "/assignments").ok == partitions(topic)


def test_mistakes_have_the_codes_of_the_api(rest: Reader, new_topic: NewTopic) -> None:
    topic = new_topic()
    instance = rest.instance(topic, {"name": "one"})
    create = f"/consumers/{topic}"
    assert rest.ask("POST", create, {"name": "one"}).code == 40902
    assert rest.ask("POST", create, {"auto.offset.reset": "first"}).code == 42204
    assert instance.ask("GET", "/records").code == 40903
    assert instance.ask("POST", "/assignments", partitions(topic, 1)).code == 40402
    assert instance.ask("POST", "/assignments", partitions(f"{topic}-no", 0)).code == 40401
    assert instance.ask("POST", "/positions", at(topic, 0)).code == 40903
    refusal = instance.ask("POST", "/offsets", {"offsets": at(topic, 0)["offsets"] + at(f"{topic}-no", 0)["offsets"]})
    assert (refusal.code, refusal.body["message"]) == (40401, f"topic '{topic}-no' does not exist")
    assert instance.ask("POST", "/offsets", at(topic, 0, partition=1)).code == 40402
    assert instance.committed(topic, 0) == {}
    assert instance.ask("POST", "/subscription", {"topics": [topic], "topic_pattern": ".*"}).code == 40903
    assert instance.ask("POST", "/subscription", {"topic_pattern": "("}).status == 422
    instance.assign(topic, 0)
    assert instance.ask("POST", "/subscription", {"topics": [topic]}).code == 40903
    assert instance.ask("GET", "/records", None, {"Accept": "application/vnd.kafka.json.v2+json"}).code == 40601
    assert instance.ask("GET", "/records?timeout=soon").status == 400
    behind = {"X-Forwarded-Proto": "https", "X-Forwarded-Host": "shop.test", "X-Forwarded-Prefix": "/kafka"}
    created = rest.ask("POST", create, {"name": "two"}, behind).ok
    assert created["base_uri"] == f"https://shop.test/kafka{create}/instances/two"


def test_a_pattern_finds_later_topics(rest: Reader, new_topic: NewTopic, admin: Admin, cluster: Any) -> None:
    group = names.unique("pattern")
    instance = rest.instance(group)
    assert instance.ask("POST", "/subscription", {"topic_pattern": f"{group}-(a+)+b"}).status == 204
    assert instance.ask("GET", f"/topics/{new_topic()}").code == 40901
    for topic in (f"{group}-{'a' * 100}", f"{group}-ab"):
        admin.create_topic(topic, partitions=1)
        write(cluster.bootstrap, topic, b"v")
    assert [record["topic"] for record in instance.records(1)] == [f"{group}-ab"]
    assert instance.ask("GET", "/subscription").ok == {"topics": [f"{group}-ab"]}
    assert instance.ask("DELETE").status == 204


def test_a_record_that_cannot_be_decoded_stays_until_it_is_skipped(rest: Reader, new_topic: NewTopic) -> None:
    topic = new_topic(b'{"n": 12345678901234567890}', b"{", b"2")
    instance = rest.instance(topic, {"format": "json"}).assign(topic, 0)
    assert [record["value"] for record in instance.records(1)] == [{"n": 12345678901234567890}]
    for _ in range(2):
        refusal = instance.ask("GET", "/records?timeout=30000")
        assert (refusal.code, refusal.body["message"][-16:]) == (42203, "seek to offset 2")
    assert instance.ask("POST", "/offsets").status == 200
    assert instance.committed(topic, 0) == {0: 1}
    assert instance.ask("POST", "/positions", at(topic, 2)).status == 204
    assert offsets(instance.records(1)) == [2]


def test_registered_schemas(rest: Reader, registry: Service, new_topic: NewTopic, cluster: Any) -> None:
    avro = json.dumps({"type": "record", "name": "R", "fields": [{"name": "s", "type": ["null", "string"]}]})
    topics = {embedded: new_topic() for embedded in ("avro", "protobuf", "jsonschema")}

    def framed(embedded: str, kind: str, text: str) -> bytes:
        _, registered = registry.ask(
            f"/subjects/{topics[embedded]}-value/versions", {"schemaType": kind, "schema": text}
        )
        return b"\0" + int(registered["id"]).to_bytes(4)

    with SchemaRegistryClient({"url": registry.url}) as client:
        in_avro = AvroSerializer(client, avro)({"s": "é"}, SerializationContext(topics["avro"], MessageField.VALUE))
    values = {
        "avro": in_avro,
        "protobuf": framed("protobuf", "PROTOBUF", 'syntax = "proto3"; message R { string s = 1; }')
        + b"\0\n\2\xc3\xa9",
        "jsonschema": framed("jsonschema", "JSON", '{"type": "object"}') + '{"s":"é"}'.encode(),
    }
    for embedded, topic in topics.items():
        write(cluster.bootstrap, topic, values[embedded])
        (record,) = rest.instance(topic, {"format": embedded}).assign(topic, 0).records(1)
        assert record["value"] == {"s": {"string": "é"} if embedded == "avro" else "é"}
        with rest.events(topic) as events:
            assert take(events, 1)[0].data["value"] == {"s": "é"}


@pytest.mark.parametrize("embedded", ["json", "avro"])
def test_a_key_in_another_format_is_detected(
    rest: Reader, registry: Service, new_topic: NewTopic, cluster: Any, embedded: str
) -> None:
    topic = new_topic()
    _, registered = registry.ask(f"/subjects/{topic}-value/versions", {"schema": '"int"'})
    value = b"1" if embedded == "json" else b"\0" + int(registered["id"]).to_bytes(4) + b"\2"
    with Producer(cluster.bootstrap) as producer:
        for key in (b"ann", b'{"id": 1}', (7).to_bytes(8), b"\0\x7f\0\0\0unknown"):
            producer.send(topic, value, key=key, partition=0)
    instance = rest.instance(topic, {"format": embedded}).assign(topic, 0)
    assert [record["key"] for record in instance.records(3)] == ["ann", {"id": 1}, "7"]
    refusal = instance.ask("GET", "/records?timeout=30000")
    assert (refusal.code, refusal.body["message"][:7]) == (42203, "the key")


@pytest.mark.parametrize("embedded", ["json", "avro"])
def test_number_keys_that_begin_like_a_schema_id(
    rest: Reader, registry: Service, new_topic: NewTopic, cluster: Any, embedded: str
) -> None:
    topic = new_topic()
    _, registered = registry.ask(f"/subjects/{topic}-value/versions", {"schema": '"int"'})
    numbers = [int(registered["id"]) << 24, 1_767_225_600_000, 2**56 - 1]
    with Producer(cluster.bootstrap) as producer:
        for number in numbers:
            producer.send(topic, None, key=number.to_bytes(8), partition=0)
    records = rest.instance(topic, {"format": embedded}).assign(topic, 0).records(3)
    assert [record["key"] for record in records] == list(map(str, numbers))


def test_a_response_is_bounded_as_json_too(rest: Reader, registry: Service, new_topic: NewTopic, cluster: Any) -> None:
    topic, field = new_topic(), {"name": "n" * 200_000, "type": "int"}
    schema = json.dumps({"type": "record", "name": "Wide", "fields": [field]})
    _, registered = registry.ask(f"/subjects/{topic}-value/versions", {"schema": schema})
    write(cluster.bootstrap, topic, *[b"\0" + int(registered["id"]).to_bytes(4) + b"\0"] * 60)
    instance = rest.instance(topic, {"format": "avro", "fetch.min.bytes": 6 * 60}).assign(topic, 0)
    first = offsets(instance.records(1, "timeout=50000"))
    assert len(first) < 60
    assert first + offsets(instance.records(60 - len(first), "timeout=100")) == list(range(60))
    assert instance.ask("POST", "/offsets?async=true").ok[0]["offset"] == 60


def test_the_npm_package_kafka_rest(rest: Reader, new_topic: NewTopic, admin: Admin) -> None:
    """It speaks the v1 API."""
    binary, avro = new_topic(b"first"), new_topic()
    command = ["node", "--eval", KAFKA_REST, str(package_directory("kafka-rest")), rest.url, binary, avro]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == {
        "isListed": True,
        "binary": ["null=first", "k=a", "null=b"],
        "avro": [{"n": 1}, {"n": 2}],
    }
    assert (committed(admin, binary), committed(admin, avro)) == (3, 2)


def test_a_request_that_was_given_up_takes_no_records(rest: Reader, new_topic: NewTopic, cluster: Any) -> None:
    topic = new_topic(b"a")
    instance = rest.instance(topic, {"fetch.min.bytes": 2, "name": "n"}).assign(topic, 0)
    rest.send("GET", f"{instance.path}/records?timeout=60000").close()
    assert instance.ask("GET", "/assignments").status == 200
    write(cluster.bootstrap, topic, b"b")
    assert instance.ask("HEAD", "/records?timeout=60000").status == 200
    assert offsets(instance.ask("GET", "/records?timeout=60000").ok) == [0, 1]


def test_the_last_response_is_not_committed_when_an_instance_expires_or_the_proxy_stops(
    cluster: Any, new_topic: NewTopic, admin: Admin, tmp_path: Any
) -> None:
    expiring, stopping = new_topic(b"a", b"b", b"c"), new_topic(b"a", b"b", b"c")
    options = ("-c", "consumer.instance.timeout.ms=5000", "-c", "consumer.instances.max=1")
    with serving("rest", cluster.bootstrap, tmp_path, *options) as service:
        rest = Reader(service.url)
        instance = rest.instance(expiring).assign(expiring, 0)
        assert rest.ask("POST", "/consumers/more").status == 429
        assert offsets(instance.records(2, "max_bytes=1")) == [0, 1]
        wait_until(lambda: committed(admin, expiring) == 1, seconds=60, what="the commit", pause=0.2)
        wait_until(lambda: rest.gauge("consumer_instances") == 0, seconds=60, what="the expiry", pause=0.2)
        assert instance.ask("GET", "/records").code == 40403
        assert offsets(rest.instance(stopping).assign(stopping, 0).records(2, "max_bytes=1")) == [0, 1]
        assert end(service.process) == 0
    assert (committed(admin, expiring), committed(admin, stopping)) == (1, 1)


def test_over_https_and_http2(cluster: Any, new_topic: NewTopic, tmp_path: Any) -> None:
    topic, authority = new_topic(b"a", b"b"), Authority(tmp_path)
    stores = {name: value for name, value in authority.stores().items() if "keystore" in name}
    options = [part for name, value in stores.items() for part in ("-c", f"ottla.services.{name}={value}")]
    with serving("rest", cluster.bootstrap, tmp_path, *options) as service:

        def ask(url: str, body: Any = None) -> Any:
            sent = () if body is None else ("-d", json.dumps(body))
            return curl(url, "--http2", "--cacert", authority.file("ca.pem"), *sent)

        base = ask(f"{service.url}/consumers/{topic}", {"auto.offset.reset": "earliest"}).json["base_uri"]
        assert base.startswith("https://")
        assert ask(f"{base}/assignments", partitions(topic, 0)).status == 204
        assert [offsets(ask(f"{base}/records?max_bytes=1&timeout=60000").json) for _ in range(2)] == [[0], [1]]


def test_a_rebalance_loses_no_record_that_was_fetched_ahead(rest: Reader, new_topic: NewTopic, cluster: Any) -> None:
    topic = new_topic(*[b"v"] * 20, partitions=2)
    write(cluster.bootstrap, topic, *[b"v"] * 20, partition=1)
    first = rest.instance(topic).subscribe(topic)
    records = first.records(5, "max_bytes=1")
    second = rest.instance(topic).subscribe(topic)

    def is_shared() -> bool:
        return all(len(instance.ask("GET", "/assignments").ok["partitions"]) == 1 for instance in (first, second))

    wait_until(is_shared, seconds=60, what="the rebalance", pause=0.1)
    # The last response was not confirmed, so its record comes again.
    records = [*records[:4], *second.records(1), *first.records(1)]
    assert sorted((record["partition"], record["offset"]) for record in records) == [
        (partition, offset) for partition in (0, 1) for offset in range(20)
    ]
    assert [instance.ask("DELETE").status for instance in (first, second)] == [204, 204]


@pytest.mark.parametrize("seed", seeds.several(3))
def test_what_is_read_over_dropped_connections_equals_what_was_written(
    seed: int, rest: Reader, new_topic: NewTopic, cluster: Any
) -> None:
    rng = Random(seed)
    topic = new_topic(partitions=3)
    written = {number: [rng.randbytes(rng.choice((0, 9, 200, 30_000))) for _ in range(60)] for number in range(3)}
    for number, values in written.items():
        write(cluster.bootstrap, topic, *values, partition=number)
    read: dict[int, list[bytes]] = {number: [] for number in written}
    instance: Instance = rest.instance(topic).assign(topic, *written)
    for step in range(2000):
        path = f"{instance.path}/records?max_bytes={rng.choice((1, 500, 100_000))}"
        headers = {"Idempotency-Key": str(step)}
        while rng.random() < 0.4:
            dropped = rest.send("GET", path, None, headers)
            dropped.sock.recv(rng.choice((1, 300, 100_000)))
            dropped.close()
        for record in reply_of(rest.send("GET", path, None, headers)).ok:
            assert record["offset"] == len(read[record["partition"]])
            read[record["partition"]].append(b64decode(record["value"]))
        if sum(map(len, read.values())) >= 180:
            break
        if rng.random() < 0.05:
            assert instance.ask("DELETE").status == 204
            instance = rest.instance(topic).assign(topic, *written)
    assert read == written


def test_history_by_key(rest: Reader, new_topic: NewTopic, cluster: Any, cluster_kind: str) -> None:
    if cluster_kind != "ottla":
        pytest.skip("only Ottla has a key index")
    topic = new_topic(partitions=2, config={"ottla.key.index": "true"})
    key, path = b"\xff a&b", f"/topics/{topic}/history?key=%FF%20a%26b"
    empty = {"records": [], "next_offset": None, "expected_offset": -1, "may_be_incomplete": False}
    assert rest.ask("GET", path).ok == empty
    for _ in range(4):
        write(cluster.bootstrap, topic, b"x" * 400_000, key=key, partition=1)
    write(cluster.bootstrap, topic, b"other", key=b"k", partition=1)

    pages = [rest.ask("GET", path).ok]
    while pages[-1]["next_offset"] is not None:
        assert pages[-1]["expected_offset"] is None
        pages.append(rest.ask("GET", f"{path}&from_offset={pages[-1]['next_offset']}").ok)
    assert len(pages) > 1
    assert offsets([record for page in pages for record in page["records"]]) == [0, 1, 2, 3]
    assert pages[-1]["expected_offset"] == 3
    append = {"records": [{"key": b64encode(key).decode(), "value": "eyJhIjoxfQ==", "expected_offset": 3}]}
    assert [rest.ask("POST", f"/topics/{topic}/partitions/1", append).status for _ in range(2)] == [200, 412]
    latest = rest.ask("GET", f"{path}&latest=true").ok
    assert ([record["value"] for record in latest["records"]], latest["expected_offset"]) == ([{"a": 1}], 5)
    assert rest.ask("GET", f"{path}&from_offset=6").ok == empty | {"expected_offset": 5}

    write(cluster.bootstrap, topic, b"misplaced", key=key)
    assert rest.ask("GET", path).status == 409
    assert rest.ask("GET", f"{path}&partition=0").ok["expected_offset"] == 0
    assert rest.ask("GET", f"{path}&partition=2").code == 40402
    assert "ottla.key.index" in rest.ask("GET", f"/topics/{new_topic()}/history?key=k").body["message"]


def test_history_finds_a_key_that_was_posted_with_a_schema(
    rest: Reader, registry: Service, new_topic: NewTopic, cluster_kind: str
) -> None:
    if cluster_kind != "ottla":
        pytest.skip("only Ottla has a key index")
    topic = new_topic(config={"ottla.key.index": "true"})
    path = f"/topics/{topic}/history"
    _, registered = registry.ask(f"/subjects/{topic}-key/versions", {"schema": '"int"'})
    assert curl(f"{rest.url}/topics/{topic}?key=7", "-d", "v").status == 200
    as_stored = f"{path}?format=binary&key={quote(bytes(1) + int(registered['id']).to_bytes(4))}%0E"
    page = rest.ask("GET", f"{path}?key=7").ok
    assert [record["key"] for record in page["records"]] == [7]
    assert (page["expected_offset"], page["may_be_incomplete"]) == (0, False)
    assert rest.ask("GET", as_stored).ok == page
    assert rest.ask("GET", f"{path}?key=seven").code == 42203

    registry.ask(f"/subjects/{topic}-key/versions", {"schema": '"long"'})
    wait_until(lambda: rest.ask("GET", f"{path}?key=7").ok["may_be_incomplete"], seconds=60, what="the new version")
    assert rest.ask("GET", as_stored).ok == page
