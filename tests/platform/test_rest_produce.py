"""The REST proxy's ways to produce, with curl. confluent-kafka reads what they have written."""

from __future__ import annotations

import io
import json
import socket
import subprocess
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal
from http.client import HTTPResponse
from pathlib import Path
from random import Random
from typing import Any

import fastavro
import pytest

pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")

from harness import clusters, names, seeds
from harness.npm import package_directory
from harness.processes import wait_until
from harness.rest_proxy import Answer, curl, request, stored, v2
from harness.services import serving
from ottla.client.sync import Admin
from ottla.testing import KafkaBroker

PAYMENT = {
    "type": "record",
    "name": "Payment",
    "fields": [
        {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}},
        {"name": "note", "type": ["null", "string", {"type": "map", "values": "string"}], "default": None},
    ],
}
BODY_BYTES = 2_000_000


@dataclass(frozen=True)
class Proxy:
    url: str
    registry: str
    bootstrap: str
    admin: Admin
    cluster_id: str

    def topic(self, partitions: int = 1, **config: str) -> str:
        name = names.unique("rest")
        settings = {key.replace("_", "."): value for key, value in config.items()}
        self.admin.create_topic(name, partitions=partitions, config=settings)
        wait_until(lambda: bool(self.admin.find_topics([name])), seconds=60, what="the topic")
        return name

    def register(self, subject: str, schema: Any) -> int:
        return int(request(f"{self.registry}/subjects/{subject}/versions", {"schema": json.dumps(schema)}).json["id"])

    def v2(self, topic: str, embedded: str, *records: Any, **schemas: Any) -> Answer:
        return request(f"{self.url}/topics/{topic}", {"records": records, **schemas}, v2(embedded))

    def v3(self, topic: str) -> str:
        return f"{self.url}/v3/clusters/{self.cluster_id}/topics/{topic}/records"

    def records(self, topic: str) -> list[tuple[bytes | None, bytes | None]]:
        return [(message.key(), message.value()) for message in stored(self.bootstrap, topic)]


@pytest.fixture(scope="module")
def proxy(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    home, name = tmp_path_factory.mktemp("rest"), names.unique("schemas")
    own = (f"-ckafkastore.topic={name}", f"-cschema.registry.group.id={name}")
    with serving("registry", cluster.bootstrap, home, *own) as registry, Admin(cluster.bootstrap) as admin:
        options = (f"-cschema.registry.url={registry.url}", f"-crequest.max.bytes={BODY_BYTES}")
        with serving("rest", cluster.bootstrap, home, *options) as rest:
            yield Proxy(rest.url, registry.url, cluster.bootstrap, admin, admin.describe_cluster().cluster_id)
    assert "Traceback" not in rest.log.read_text()


def base64(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode()


def payment(data: bytes | None) -> Any:
    assert data is not None
    return fastavro.schemaless_reader(io.BytesIO(data[5:]), fastavro.parse_schema(PAYMENT), None)


# Plain bodies


def test_curl_creates_the_topic_and_stores_the_body_as_it_is(proxy: Proxy, unique: Callable[[str], str]) -> None:
    topic, body = unique("hook"), '{"a": 1, "exact": 0.10000000000000000001,\n "large": 123456789012345678901234567890}'
    answer = curl(f"{proxy.url}/topics/{topic}", "-d", body)
    assert (answer.status, answer.json["topic"], answer.json["offset"]) == (200, topic, 0)
    assert proxy.records(topic) == [(None, body.encode())]


def test_the_url_of_a_webhook_chooses_key_and_headers(proxy: Proxy) -> None:
    topic = proxy.topic()
    url, event = f"{proxy.url}/topics/{topic}", ("-H", "Content-Type: application/json", "-H", "X-Event: päid")
    body = '{"order": {"id": "o-1", "number": 12345678901234567890}, "records": [{"value": 1}]}'
    for query in ("key=a%2Fb", "key_field=order.id", "key_field=order.number", "key_header=X-Event&headers=X-Event"):
        assert curl(f"{url}?{query}", *event, "-H", "X-Event: again", "-d", body).status == 200
    for query, error in {
        "key_field=order.name": "422 422 key_field: the body is not JSON with a value at order.name",
        "key_header=X-Other": "422 422 key_header: the request has no header X-Other",
        "headers=Authorization": "holds credentials",
        "kye=1": "unknown field `kye`",
    }.items():
        assert error in curl(f"{url}?{query}", *event, "-d", body).error
    messages = stored(proxy.bootstrap, topic)
    assert [message.key() for message in messages[:3]] == [b"a/b", b"o-1", b"12345678901234567890"]
    assert messages[3].key() == "päid".encode()
    assert [message.headers() for message in messages[2:]] == [
        None,
        [("X-Event", "päid".encode()), ("X-Event", b"again")],
    ]


def test_a_key_field_has_the_bytes_that_the_command_writes(proxy: Proxy) -> None:
    topic = proxy.topic()
    bodies = ('{"k": {"a": 1, "b": [2, 3]}}', '{"k": "\\u00e9"}', '{"k": 1.50}')
    for body in bodies:
        assert curl(f"{proxy.url}/topics/{topic}?key_field=k", "-d", body).status == 200
    command = [*clusters.ottla_command(), "produce", "-b", proxy.bootstrap, topic, "--key-field", "k"]
    subprocess.run(command, input="\n".join(bodies), text=True, check=True)
    assert [key for key, _ in proxy.records(topic)] == [b'{"a": 1, "b": [2, 3]}', "é".encode(), b"1.50"] * 2


def test_a_key_from_the_url_or_a_header_keeps_its_bytes(proxy: Proxy) -> None:
    topic = proxy.topic()
    url = f"{proxy.url}/topics/{topic}"
    assert request(f"{url}?key=%FF+%00", b"1").status == 200
    assert curl(f"{url}?key_header=X-Id", "-H", "@-", "-d", "2", stdin=b"X-Id: \xfe").status == 200
    assert [key for key, _ in proxy.records(topic)] == [b"\xff \0", b"\xfe"]


def test_no_parameter_of_a_write_is_ignored(proxy: Proxy) -> None:
    topic = proxy.topic()
    assert "headers is given twice" in request(f"{proxy.url}/topics/{topic}?headers=A&headers=B", b"1").error
    assert "400 400 invalid query parameter" in request(f"{proxy.v3(topic)}?key=k", {"value": {"data": 1}}).error
    deletion = request(f"{proxy.v3(topic).removesuffix('/records')}?validate_only=true", method="DELETE")
    assert deletion.status == 400
    assert proxy.records(topic) == []


def test_an_invalid_name_and_a_topic_of_the_brokers_are_refused(proxy: Proxy) -> None:
    for topic in ("x" * 40_000, "__consumer_offsets"):
        assert request(f"{proxy.url}/topics/{topic}?key=k", b"1").error.startswith("400 40002")
        assert request(proxy.v3(topic), {"key": {"type": "JSON", "data": 1}}).error.startswith("400 40002")


def test_what_was_hardly_meant_is_refused_and_the_advice_works(proxy: Proxy) -> None:
    topic = proxy.topic()
    url, envelope = f"{proxy.url}/topics/{topic}", '{"records": [{"value": 1}]}'
    for body, status, advice in (
        (envelope, 415, "format=json"),
        ("{a:1}", 400, "format=binary"),
        ("", 400, "format=binary"),
    ):
        refusal = curl(url, "-d", body)
        assert (refusal.status, advice in refusal.error) == (status, True)
        assert curl(f"{url}?{advice}", "-d", body).status == 200
    assert curl(url, "-H", "Content-Encoding: gzip", "-d", "x").status == 415
    assert curl(url, "-H", "Content-Type: application/vnd.kafka.xml.v2+json", "-d", envelope).status == 415
    assert curl(f"{url}?key=k", "-H", f"Content-Type: {v2('json')}", "-d", envelope).status == 400
    assert curl(url, "-H", "Origin: https://other.example", "-d", "a=form").status == 403
    assert curl(url, "-d", "a=form").status == 200
    assert [value for _, value in proxy.records(topic)] == [envelope.encode(), b"{a:1}", b"", b"a=form"]


def test_a_plain_body_is_written_with_the_schemas_of_its_topic(proxy: Proxy) -> None:
    topic = proxy.topic()
    key_id, value_id = proxy.register(f"{topic}-key", "long"), proxy.register(f"{topic}-value", PAYMENT)
    url = f"{proxy.url}/topics/{topic}?key=7"
    assert curl(url, "-d", '{"amount": 12345678901234567890.12, "note": "hi"}').status == 200
    assert "422 42203 the body does not fit" in curl(url, "-d", '{"amount": 0.001}').error
    assert "422 42203" in curl(url, "-d", "text").error
    for suffix in ("x", "%FF"):
        assert "422 42203 the key" in curl(url + suffix, "-d", '{"amount": 1}').error
    assert "422 42203 the key is null" in curl(url.replace("=7", "=null"), "-d", '{"amount": 1}').error
    ((key, value),) = proxy.records(topic)
    assert key == b"\0" + key_id.to_bytes(4) + b"\x0e"
    assert (value or b"")[:5] == b"\0" + value_id.to_bytes(4)
    assert payment(value) == {"amount": Decimal("12345678901234567890.12"), "note": "hi"}


@pytest.fixture
def on_ottla(tmp_path: Path) -> Iterator[Proxy]:
    """A proxy without a registry, for a broker that has key indexes."""
    with (
        KafkaBroker() as broker,
        Admin(broker.bootstrap_servers) as admin,
        serving("rest", broker.bootstrap_servers, tmp_path) as rest,
    ):
        yield Proxy(rest.url, "", broker.bootstrap_servers, admin, admin.describe_cluster().cluster_id)


def test_conditional_appends(on_ottla: Proxy) -> None:
    proxy = on_ottla
    topic = proxy.topic(ottla_key_index="true")
    url = f"{proxy.url}/topics/{topic}?key=k"
    assert b'etag: "0"' in curl(url, "-i", "-H", "If-None-Match: *", "-d", "first").body
    assert "412 41201 Offset conflict: expected -1, actual 0" in curl(url, "-H", "If-None-Match: *", "-d", "x").error
    with ThreadPoolExecutor(4) as threads:
        racers = list(threads.map(lambda _: curl(url, "-H", 'If-Match: "0"', "-d", "second").status, range(4)))
    assert sorted(racers) == [200, 412, 412, 412]
    key = base64(b"k")
    both = proxy.v2(topic, "binary", *({"key": key, "value": "", "expected_offset": offset} for offset in (0, 1)))
    assert (both.status, both.json["offsets"][0]["reason_code"], both.json["offsets"][1]["offset"]) == (207, 41201, 2)
    assert request(proxy.v3(topic), {"key": {"type": "STRING", "data": "k"}, "expected_offset": 1}).status == 412
    assert "needs a key" in curl(f"{proxy.url}/topics/{topic}", "-H", "If-None-Match: *", "-d", "x").error
    assert curl(url, "-H", "If-Match: *", "-d", "x").status == 400
    assert [value for _, value in proxy.records(topic)] == [b"first", b"second", b""]


def test_a_condition_that_would_not_be_checked_is_refused(proxy: Proxy) -> None:
    topic = proxy.topic()
    assert curl(f"{proxy.url}/topics/{topic}?key=k", "-H", "If-None-Match: *", "-d", "x").status == 400
    assert proxy.records(topic) == []


# The v2 API


def test_v2_binary_and_json(proxy: Proxy) -> None:
    topic = proxy.topic(2)
    answer = proxy.v2(topic, "binary", {"key": "aw==", "value": "AP8=", "partition": 1}, {"partition": 1})
    offsets = [{"partition": 1, "offset": offset, "error_code": None, "error": None} for offset in (0, 1)]
    assert (answer.status, answer.json) == (200, {"offsets": offsets, "key_schema_id": None, "value_schema_id": None})
    body = '{"records": [{"key": "k", "value": {"n": 1.10000000000000000001}}]}'
    assert (
        curl(f"{proxy.url}/topics/{topic}/partitions/0", "-H", f"Content-Type: {v2('json')}", "-d", body).status == 200
    )
    assert proxy.records(topic) == [(b'"k"', b'{"n":1.10000000000000000001}'), (b"k", b"\0\xff"), (None, None)]


@pytest.mark.parametrize(
    ("embedded", "schema", "value", "payload"),
    [
        ("avro", json.dumps(PAYMENT), {"amount": "\u0001\u00ff", "note": {"string": "x"}}, b"\x04\x01\xff\x02\x02x"),
        ("protobuf", 'syntax = "proto3"; message P { int64 the_sum = 1; }', {"theSum": "5"}, b"\0\x08\x05"),
        ("jsonschema", '{"type": "object", "required": ["a"]}', {"a": 1}, b'{"a":1}'),
    ],
    ids=["avro", "protobuf", "jsonschema"],
)
def test_v2_with_a_schema(proxy: Proxy, embedded: str, schema: str, value: Any, payload: bytes) -> None:
    topic, other = proxy.topic(), proxy.topic()
    number = proxy.v2(topic, embedded, {"value": value}, value_schema=schema).json["value_schema_id"]
    assert proxy.v2(other, embedded, {"value": value}, {}, value_schema_id=number).json["value_schema_id"] == number
    assert request(f"{proxy.registry}/subjects/{other}-value/versions/latest").json["id"] == number
    bad = proxy.v2(topic, embedded, {"value": value}, {"value": {"b": 1}}, value_schema_id=number)
    assert bad.error.startswith("422 42203 records[1].value: ")
    assert proxy.v2(topic, embedded, {"value": value}).error.startswith("422 42202")
    assert proxy.v2(topic, embedded, {"key": 1}, value_schema_id=number).error.startswith("422 42201")
    assert proxy.v2(topic, embedded, {"value": value}, value_schema="{").error.startswith("422 42205")
    assert proxy.v2(topic, embedded, {"value": value}, value_schema_id=10**6).error.startswith("422 40801")
    assert proxy.v2(topic, "json", {"value": value}, value_schema_id=number).status == 422
    written = (None, b"\0" + number.to_bytes(4) + payload)
    assert (proxy.records(topic), proxy.records(other)) == ([written], [written, (None, None)])


def test_a_decimal_in_quotes_is_refused_and_the_advice_works(proxy: Proxy) -> None:
    topic = proxy.topic()
    number = proxy.register(f"{topic}-value", PAYMENT)
    quoted = {"amount": "12.34"}
    assert "without quotes" in proxy.v2(topic, "avro", {"value": quoted}, value_schema_id=number).error
    assert request(proxy.v3(topic), {"value": {"data": quoted}}).error.startswith("422 42203")
    for amount in (12.34, "\x0012.34"):
        assert proxy.v2(topic, "avro", {"value": {"amount": amount}}, value_schema_id=number).status == 200
    assert [str(payment(value)["amount"]) for _, value in proxy.records(topic)] == ["12.34", "2112952860.68"]


def test_v2_writes_a_string_key_as_text_unless_the_topic_has_a_key_schema(proxy: Proxy) -> None:
    topic, typed = proxy.topic(), proxy.topic()
    proxy.register(f"{typed}-key", "string")
    records = ({"key": "ann", "value": 1}, {"value": 2})
    assert proxy.v2(topic, "avro", *records, value_schema='"int"').status == 200
    assert proxy.v2(typed, "avro", *records, value_schema='"int"').error.startswith("422 42201")
    assert [key for key, _ in proxy.records(topic)] == [b"ann", None]


def test_a_refused_record_fails_alone_and_shows_in_the_status(proxy: Proxy) -> None:
    topic = proxy.topic(cleanup_policy="compact", max_message_bytes="1000")
    good, keyless, large = {"key": "a", "value": 1}, {"value": 2}, {"key": "b", "value": seeds.noise(900).hex()}
    answer = proxy.v2(topic, "json", good, keyless, large, good | {"key": "c"})
    assert (answer.status, [entry["error_code"] for entry in answer.json["offsets"]]) == (207, [None, 1, 1, None])
    assert [entry.get("reason_code") for entry in answer.json["offsets"]] == [None, 422, 413, None]
    assert proxy.v2(topic, "json", keyless).status == 422
    assert proxy.v2(topic, "json", good, good | {"partition": 1}).error.startswith("404 40402")
    assert sorted(key or b"" for key, _ in proxy.records(topic)) == [b'"a"', b'"c"']


def test_a_changed_topic_is_noticed(proxy: Proxy) -> None:
    topic = proxy.topic()
    assert proxy.v2(topic, "json", {"value": 1}).status == 200
    proxy.admin.create_partitions({topic: 2})
    assert proxy.v2(topic, "json", {"value": 2, "partition": 1}).status == 200
    proxy.admin.delete_topics([topic])
    assert request(f"{proxy.url}/topics/{topic}/partitions/0", b"3").status == 200
    assert proxy.records(topic) == [(None, b"3")]


NODE_PROGRAM = """
const [library, url, name] = process.argv.slice(1);
const KafkaRest = require(library);
const { promisify } = require("util");
const kafka = new KafkaRest({ url });
const call = (owner, method, ...args) => promisify(owner[method]).call(owner, ...args);
(async () => {
  const topic = kafka.topic(name), schema = new KafkaRest.AvroSchema("string");
  const responses = [
    await call(topic, "produce", "text", { key: "k", value: Buffer.from([0, 255]), partition: 0 }),
    await call(topic.partition(0), "produce", schema, "a"),
    await call(topic, "produce", schema, "b"),  // with the id from the response before
  ];
  console.log(JSON.stringify({
    offsets: responses.flatMap((response) => response.offsets.map((entry) => entry.offset)),
    id: schema.toSchemaID(),
    isListed: (await call(kafka.topics, "list")).some((listed) => listed.name === name),
    partitions: (await call(topic.partitions, "list")).length,
    brokers: (await call(kafka.brokers, "list")).length,
    missing: await call(kafka.topics, "get", name + "-not").catch((error) => error.status),
  }));
})();
"""


def test_the_npm_package_kafka_rest(proxy: Proxy) -> None:
    library, topic = package_directory("kafka-rest"), proxy.topic()
    command = ["node", "--no-deprecation", "-e", NODE_PROGRAM, str(library), proxy.url, topic]
    seen = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    prefix = b"\0" + seen.pop("id").to_bytes(4) + b"\2"
    assert seen == {"offsets": [0, 1, 2, 3], "isListed": True, "partitions": 1, "brokers": 1, "missing": 404}
    assert proxy.records(topic) == [(None, b"text"), (b"k", b"\0\xff"), (None, prefix + b"a"), (None, prefix + b"b")]


# The v3 API


def test_v3_one_record(proxy: Proxy) -> None:
    topic = proxy.topic(2)
    record = {
        "partition_id": 1,
        "headers": [{"name": "h", "value": "MQ=="}, {"name": "none"}],
        "key": {"type": "STRING", "data": "k"},
        "value": {"type": "AVRO", "schema": json.dumps(PAYMENT), "data": {"amount": "\u0001"}},
        "timestamp": "2021-02-05T20:14:42.123+01:00",
    }
    report = request(proxy.v3(topic), record).json
    number = report["value"]["schema_id"]
    assert report == {
        "error_code": 200,
        "cluster_id": proxy.cluster_id,
        "topic_name": topic,
        "partition_id": 1,
        "offset": 0,
        "timestamp": "2021-02-05T19:14:42.123000Z",
        "key": {"type": "STRING", "size": 1},
        "value": {"type": "AVRO", "size": 8, "subject": f"{topic}-value", "schema_id": number, "schema_version": 1},
    }
    for choice in ({}, {"schema_id": number}, {"schema_version": 1}):
        again = request(proxy.v3(topic), {"partition_id": 1, "value": {"data": {"amount": "\u0001"}, **choice}})
        assert again.json["value"] == report["value"]
    assert request(proxy.v3(topic), {"value": {"type": "PROTOBUF", "data": {}}}).error.startswith("422 42205")
    assert request(proxy.v3(topic).replace(proxy.cluster_id, "other"), record).status == 404
    first, *others = stored(proxy.bootstrap, topic)
    assert (first.timestamp()[1], first.headers()) == (1612552482123, [("h", b"1"), ("none", None)])
    assert [payment(message.value())["amount"] for message in (first, *others)] == [Decimal("0.01")] * 4


@pytest.mark.parametrize("framing", ["Content-Length", "chunked"])
def test_v3_stream_reports_each_record_in_order(proxy: Proxy, framing: str) -> None:
    topic = proxy.topic()
    good = b'{"value": {"type": "JSON",\n "data": "}{\\""}}'
    body = good + b'{"valeu": 1}\r\n{"partition_id": 5} ' + good + b" oops" + good
    options = ("-H", "Transfer-Encoding: chunked") if framing == "chunked" else ()
    answer = curl(proxy.v3(topic), *options, "--data-binary", "@-", stdin=body)
    assert (answer.status, [line["error_code"] for line in answer.lines]) == (200, [200, 422, 40402, 200, 400])
    assert proxy.records(topic) == [(None, b'"}{\\""')] * 2


def test_v3_stream_answers_while_it_is_open_and_has_no_limit_but_that_of_a_record(proxy: Proxy) -> None:
    topic = proxy.topic()
    address, _, path = proxy.v3(topic).removeprefix("http://").partition("/")
    record = b'{"value": {"type": "STRING", "data": "%b"}}' % (b"x" * (BODY_BYTES // 4))
    with socket.create_connection(("127.0.0.1", int(address.partition(":")[2])), 60) as connection:
        connection.sendall(f"POST /{path} HTTP/1.1\r\nHost: {address}\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
        with HTTPResponse(connection) as response:
            for offset in range(6):
                connection.sendall(b"%x\r\n%b\r\n" % (len(record), record))
                response.begin()
                assert json.loads(response.readline())["offset"] == offset
            endless = b'{"value": "' + b"x" * BODY_BYTES
            connection.sendall(b"%x\r\n%b\r\n" % (len(endless), endless))
            assert json.loads(response.read())["error_code"] == 413
    wait_until(
        lambda: b"ottla_rest_buffered_bytes 0" in request(f"{proxy.url}/metrics").body, seconds=30, what="release"
    )


# What a response means


def test_sizes_are_refused_before_they_are_decoded(proxy: Proxy) -> None:
    topic = proxy.topic()
    url = f"{proxy.url}/topics/{topic}"
    assert curl(url, "--data-binary", "@-", stdin=b"x" * (BODY_BYTES + 1)).status == 413
    assert "more than 50000 JSON objects" in request(url, {"records": [{}] * 50_000}, v2("json")).error
    assert request(url, b"[" * 100_000).status == 400
    assert request(url, b'{"records": [{"value": "\xff"}]}', v2("json")).status == 422
    assert proxy.records(topic) == []


def test_what_the_defaults_of_a_schema_add_counts_in_the_buffer(proxy: Proxy) -> None:
    topic = proxy.topic(max_message_bytes="1000")
    field = {"name": "text", "type": "string", "default": "x" * 500_000}
    number = proxy.register(f"{topic}-value", {"type": "record", "name": "Padded", "fields": [field]})
    assert "request.buffer.bytes" in proxy.v2(topic, "avro", *[{"value": {}}] * 70, value_schema_id=number).error
    assert "request.buffer.bytes" in request(proxy.v3(topic), b'{"value": {"data": {}}}' * 70).lines[-1]["message"]


def test_an_unknown_outcome_is_reported_as_unknown(tmp_path: Path) -> None:
    timeouts = (
        "-cproducer.delivery.timeout.ms=1500",
        "-cproducer.request.timeout.ms=1000",
        "-cproducer.max.block.ms=1000",
    )
    with (
        KafkaBroker(config={"auto.create.topics.enable": "false"}) as broker,
        serving("rest", broker.bootstrap_servers, tmp_path, *timeouts) as rest,
    ):
        url = f"{rest.url}/topics/{broker.create_topic('orders')}"
        wait_until(lambda: request(url, b"1").status == 200, seconds=60, what="a first record")
        wait_until(lambda: request(f"{rest.url}/topics/missing", b"1").status == 404, seconds=60, what="a refusal")
        wait_until(lambda: request(url, b"1").status == 200, seconds=60, what="a connection that works")
        with broker.pause():
            assert request(url, b"2").error.startswith("504 50401 it is not known whether")
        with broker.outage():
            request(url, b"3")  # It may still be sent over the old connection.
            assert request(url, b"4").error.startswith("503 50302 not written")
            assert curl(url, "-H", "Last-Event-ID: 1", "-d", "4").status == 503
        wait_until(lambda: request(url, b"5").status == 200, seconds=60, what="the recovery")
        assert b"4" not in [message.value() for message in stored(broker.bootstrap_servers, "orders")]


Place = tuple[int, int]
Sent = tuple[bytes | None, bytes]


def random_requests(proxy: Proxy, topic: str, writer: int, seed: int) -> list[tuple[Sent, Place | None]]:
    """Send records in all ways, some of which the topic refuses. Return each with where it was said to be stored."""
    random, outcomes = Random(f"{seed} {writer}"), []
    for number in range(25):
        way = random.choice(["plain", "v2", "v3"])
        sent: list[Sent] = []
        for index in range(1 if way == "plain" else random.choice([2, 5, 60])):
            key = None if random.random() < 0.05 else b"%d-%d" % (writer, random.randrange(4))
            sent.append(
                (key, b"%d %03d %03d " % (writer, number, index) + random.randbytes(random.choice([0, 9, 3000])))
            )
        places: list[Place | None]
        if way == "plain":
            ((key, value),) = sent
            query = "" if key is None else f"?key={key.decode()}"
            answer = request(f"{proxy.url}/topics/{topic}{query}", value, "application/octet-stream")
            places = [(answer.json["partition"], answer.json["offset"]) if answer.status == 200 else None]
        elif way == "v2":
            answer = proxy.v2(topic, "binary", *({"key": base64(key), "value": base64(value)} for key, value in sent))
            places = [None if one["error"] else (one["partition"], one["offset"]) for one in answer.json["offsets"]]
            assert (answer.status == 200) == (None not in places)
        else:
            records = (
                {part: {"type": "BINARY", "data": base64(data)} for part, data in (("key", key), ("value", value))}
                for key, value in sent
            )
            reports = request(proxy.v3(topic), "".join(map(json.dumps, records)).encode()).lines
            places = [(one["partition_id"], one["offset"]) if one["error_code"] == 200 else None for one in reports]
        assert way != "plain" or (places[0] is None) == (sent[0][0] is None), "another request has failed this one"
        outcomes += zip(sent, places, strict=True)
    return outcomes


@pytest.mark.parametrize("seed", seeds.several(2))
def test_the_topic_has_exactly_what_was_acknowledged_in_the_order_of_each_key(proxy: Proxy, seed: int) -> None:
    topic = proxy.topic(3, cleanup_policy="compact", max_message_bytes="20000")
    with ThreadPoolExecutor(4) as threads:
        results = threads.map(lambda writer: random_requests(proxy, topic, writer, seed), range(4))
        outcomes = [outcome for result in results for outcome in result]
    messages = stored(proxy.bootstrap, topic)
    acknowledged = [(place, sent) for sent, place in outcomes if place is not None]
    assert sorted(acknowledged) == [((one.partition(), one.offset()), (one.key(), one.value())) for one in messages]
    assert len(outcomes) > len(acknowledged) > len(outcomes) // 2
    for key in {message.key() for message in messages}:
        values = [message.value() for message in messages if message.key() == key]
        assert values == sorted(values)
