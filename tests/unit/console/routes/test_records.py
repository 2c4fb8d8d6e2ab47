"""Consuming, searching, downloading and producing over HTTP. Covers: console/records."""

import csv
import io
import json
import struct
from base64 import b64decode
from typing import Any

import pytest
from msgspec.structs import replace

from harness.console_api import ConsoleApi
from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.console.records import pages
from ottla.console.routes.topics import existing_topic
from ottla.streams.runtime import checkpoints
from ottla.testing import KafkaBroker

COUNT = 60


@pytest.fixture(scope="module")
def numbers(broker: KafkaBroker) -> str:
    """The values n0 to n59 in the order of time, unevenly spread, with transaction markers between and after them."""
    topic = broker.topic("numbers", partitions=4)
    with Producer(broker.bootstrap_servers, transactional_id=topic) as producer:
        for first in range(0, COUNT, 20):
            with producer.transaction():
                for number in range(first, first + 20):
                    partition = (0, 1, 0, 2, 0)[number % 5]
                    producer.send_soon(topic, b"n%d" % number, partition=partition, timestamp_ms=1_000 + number)
    return topic


def values(page: dict[str, Any]) -> list[str]:
    return [record["value"]["text"] for record in page["records"]]


def all_pages(api: ConsoleApi, topic: str, **query: Any) -> list[str]:
    found, cursor = [], ""
    for _ in range(200):
        page = api.get(f"topics/{topic}/records", cursor=cursor, **query)
        assert len(page["records"]) <= query["limit"]
        found, cursor = found + values(page), page["cursor"]
        if not page["remaining"]:
            return found
    raise AssertionError("the pages do not end")


def produce(api: ConsoleApi, topic: str, *records: dict[str, Any], **formats: str) -> Any:
    return api.send("POST", f"topics/{topic}/records", {"records": records, **formats})["records"]


@pytest.mark.parametrize("order", ["oldest", "newest"])
@pytest.mark.parametrize(("limit", "contains"), [(13, ""), (1000, ""), (4, "5")])
def test_pages_have_every_record_once_in_the_order_of_time(
    api: ConsoleApi, numbers: str, order: str, limit: int, contains: str
) -> None:
    expected = [f"n{number}" for number in range(COUNT) if contains in str(number)]
    found = all_pages(api, numbers, order=order, limit=limit, contains=contains)
    assert found == (expected if order == "oldest" else expected[::-1])


@pytest.mark.parametrize("order", ["oldest", "newest"])
@pytest.mark.parametrize(("budget", "value"), [("PAGE_SECONDS", -1), ("HELD_BYTES_MAX", 5), ("PAGE_BYTES", 7)])
def test_an_exhausted_budget_loses_no_match(
    api: ConsoleApi, numbers: str, monkeypatch: pytest.MonkeyPatch, *, order: str, budget: str, value: int
) -> None:
    monkeypatch.setattr(pages, budget, value)
    monkeypatch.setattr(pages, "SEEK_DISTANCE", 4)
    found = all_pages(api, numbers, order=order, limit=9, contains="N3")
    assert sorted(found) == sorted(f"n{number}" for number in (3, *range(30, 40)))


def test_reading_begins_at_a_time_or_an_offset(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic(partitions=5)
    path = f"topics/{topic}/records"
    produce(api, topic, *({"value": f"n{n}", "partition": n % 5, "timestamp": 1_000 + n} for n in range(COUNT)))
    assert values(api.get(path, limit=2, **{"from": "@1042"})) == ["n42", "n43"]
    assert values(api.get(path, limit=2, order="newest", **{"from": "@1042"})) == ["n41", "n40"]
    assert values(api.get(path, limit=2, partition=1, **{"from": 2})) == ["n11", "n16"]


@pytest.mark.parametrize("order", ["oldest", "newest"])
def test_a_time_range_has_exactly_its_records_whatever_their_order(
    api: ConsoleApi, broker: KafkaBroker, order: str
) -> None:
    topic = broker.topic(partitions=3)
    times = [1_000 + n * 37 % COUNT for n in range(COUNT)]
    produce(api, topic, *({"value": str(time), "partition": n % 3, "timestamp": time} for n, time in enumerate(times)))
    for limits, expected in (
        ({"from_time": 1_020, "to_time": 1_031}, range(1_020, 1_031)),
        ({"from_time": "1970-01-01T00:00:01.055"}, range(1_055, 1_060)),
        ({"to_time": 1_003}, range(1_000, 1_003)),
        ({"from_time": "1969-12-31T23:59:59.999", "to_time": 1_001}, [1_000]),
        ({"from_time": "-1h"}, []),
        ({"from_time": 1_020, "to_time": 1_040, "contains": "5"}, [1_025, 1_035]),
    ):
        assert sorted(map(int, all_pages(api, topic, order=order, limit=4, **limits))) == list(expected), limits


def test_the_records_before_a_time_range_are_not_read(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic(partitions=1)
    produce(api, topic, *({"value": f"n{n}", "timestamp": 1_000 + n} for n in range(COUNT)))
    page = api.get(f"topics/{topic}/records", order="newest", from_time=1_057)
    assert (values(page), page["scanned"], page["remaining"]) == (["n59", "n58", "n57"], 3, 0)


def test_a_cursor_and_a_group_continue_with_new_records(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic(partitions=2)
    path = f"topics/{topic}/records"
    produce(api, topic, {"value": "old"})
    empty = api.get(path, wait_ms=1, **{"from": "end"})
    assert empty["records"] == []
    api.send("POST", f"groups/{topic}/commit", {"topic": topic, "cursor": empty["cursor"]})
    produce(api, topic, {"value": "new"})
    assert values(api.get(path, cursor=empty["cursor"])) == ["new"]
    assert values(api.get(path, group=topic)) == ["new"]
    assert values(api.get(path, order="newest", until=empty["end"])) == ["new"]


def test_a_committed_cursor_keeps_the_metadata_of_a_streams_application(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic(partitions=1)
    partition = TopicPartition(topic, 0)
    produce(api, topic, {"value": "skipped"})
    metadata = checkpoints.encode({}, {"key-placement": 1, "stream-time": 70}, 2)
    with Admin(broker.bootstrap_servers) as admin:
        admin.alter_group_offsets(topic, {partition: OffsetAndMetadata(0, metadata)})
        api.send("POST", f"groups/{topic}/commit", {"topic": topic, "cursor": "0:1"})
        assert admin.group_offsets(topic) == {partition: OffsetAndMetadata(1, metadata)}


def test_aborted_records_are_hidden_on_request(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    with Producer(broker.bootstrap_servers, transactional_id=topic) as producer:
        producer.begin_transaction()
        producer.send(topic, b"aborted")
        producer.abort_transaction()
    assert all_pages(api, topic, limit=5) == ["aborted"]
    assert all_pages(api, topic, limit=5, isolation="read_committed") == []


def test_a_search_looks_only_in_the_chosen_part(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    produce(api, topic, {"key": "Äpfel", "value": "k"}, {"value": "äpfel"}, {"value": "h", "headers": {"a": "ÄPFEL"}})
    for scope, expected in {"key": ["k"], "value": ["äpfel"], "headers": ["h"], "all": ["k", "äpfel", "h"]}.items():
        assert values(api.get(f"topics/{topic}/records", contains="äPfel", **{"in": scope})) == expected


def test_connector_secrets_cannot_be_read_searched_or_downloaded(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    produce(api, topic, {"key": "connector-a", "value": '{"properties":{"password":"hunter2"}}'})
    assert api.get(f"topics/{topic}/records", contains="hunter")["records"] == []
    (exact,) = values(api.get(f"topics/{topic}/records", encoding="base64"))
    assert b64decode(exact) == b'{"properties":{"password":"[hidden]"}}'
    assert "hunter2" not in api.get(f"topics/{topic}/download")


def test_formats_yield_the_exact_bytes(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    produce(api, topic, {"key": "/wA=", "value": {"id": 2**63 - 1}}, {}, key_format="base64", value_format="json")
    first, tombstone = api.get(f"topics/{topic}/records")["records"]
    assert (first["key"]["text"], first["value"]["text"]) == ("ff 00", '{"id":9223372036854775807}')
    assert (tombstone["key"], tombstone["value"]) == (None, None)


def test_only_a_preview_is_truncated(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    produce(api, topic, {"value": "x" * 70_000 + "end"})
    assert len(values(api.get(f"topics/{topic}/records"))[0]) == 70_003
    (record,) = api.get(f"topics/{topic}/records", encoding="preview", contains="end")["records"]
    assert (len(record["value"]["text"]), record["value"]["cut"]) == (65_536, True)


def test_records_are_written_and_searched_by_their_schema(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    path = f"topics/{topic}/records"
    request = {"records": [{"value": {"id": 2**53 + 1}}], "value_format": "schema"}
    assert api.error("POST", path, request).startswith("404 ")
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    api.send("POST", f"registry/subjects/{topic}-value/versions", {"schema": json.dumps(schema)})
    api.send("POST", path, request)
    assert values(api.get(path, contains="740993")) == ['{"id":9007199254740993}']
    assert api.error("POST", path, request | {"records": [{"value": {"id": "x"}}]}).startswith("400 records[0].value: ")


@pytest.mark.parametrize(
    ("record", "message"),
    [
        ({"value": {"a": 1}}, "records[1].value: expected a string"),
        ({"partition": 1}, "has no partition 1"),
        ({"valeu": "x"}, "unknown field `valeu`"),
    ],
)
def test_one_invalid_record_rejects_all(api: ConsoleApi, broker: KafkaBroker, record: Any, message: str) -> None:
    path = f"topics/{broker.topic()}/records"
    assert message in api.error("POST", path, {"records": [{"value": "valid"}, record]})
    assert api.get(path)["records"] == []


def test_a_record_that_kafka_rejects_is_reported_beside_the_others(api: ConsoleApi, broker: KafkaBroker) -> None:
    records = [{"value": "small"}, {"value": "x" * 2_000_000}]
    status, response = api.ask("POST", f"topics/{broker.topic()}/records", {"records": records})
    assert (status, response["records"][0]["offset"], list(response["records"][1])) == (207, 0, ["error"])


@pytest.mark.parametrize(
    "query", [{"cursor": "0:x"}, {"from": "soon"}, {"limit": 1001}, {"partition": 9}, {"contain": "x"}, {"in": "all,"}]
)
def test_invalid_parameters_are_rejected(api: ConsoleApi, numbers: str, query: dict[str, Any]) -> None:
    assert api.error("GET", f"topics/{numbers}/records", **query).startswith("400 ")


def test_downloads_keep_contents_as_text(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    risky, plain = ["=1+1", " @SUM(A1)", "-2+3", "\t=x", "9007199254740993", "'a"], ['<b>"a",\nb</b>', "123"]
    produce(api, topic, *({"key": text, "value": text} for text in risky + plain))
    rows = list(csv.DictReader(io.StringIO(api.get(f"topics/{topic}/download", format="csv"))))
    assert [row["value"] for row in rows] == [row["key"] for row in rows] == [f"'{text}" for text in risky] + plain
    lines = api.get(f"topics/{topic}/download").splitlines()
    assert [json.loads(line)["value"] for line in lines] == risky + plain
    assert len(api.get(f"topics/{topic}/download", contains="a", limit=2).splitlines()) == 2


def test_a_search_sees_through_json_escapes(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    escaped = json.dumps({"city": "Zürich 🙂", "path": "C:\\u00e4"})
    produce(api, topic, {"value": escaped})
    found = [values(api.get(f"topics/{topic}/records", contains=text)) for text in ("ZÜRICH 🙂", "u00fc", "ä")]
    assert found == [[escaped], [escaped], []]


def test_the_decoding_can_be_chosen_and_a_download_names_it(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    with Producer(broker.bootstrap_servers) as producer:
        producer.send(topic, struct.pack(">d", 3.14), key=struct.pack(">i", -42))
        producer.send(topic, "Müller".encode("latin-1"))
    path = f"topics/{topic}/records"
    assert values(api.get(path, value_as="float")) == ["3.14", "4d fc 6c 6c 65 72"]
    assert values(api.get(path, value_as="text", contains="ller")) == ["M\\xfcller"]
    assert values(api.get(path, key_as="integer", value_as="hex", contains="-42")) == ["40 09 1e b8 51 eb 85 1f"]
    lines = map(json.loads, api.get(f"topics/{topic}/download", key_as="integer").splitlines())
    assert [(line["key_form"], line["value_form"]) for line in lines] == [("number", "float"), (None, "bytes")]
    assert "cannot be combined" in api.error("GET", path, encoding="base64", key_as="hex")


def test_a_cursor_beyond_the_end_is_rejected(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = broker.topic()
    path, expected = f"topics/{topic}/records", f"416 offset 2 is beyond the end of {topic}-0, which is 1"
    with Producer(broker.bootstrap_servers, transactional_id=topic) as producer, producer.transaction():
        producer.send(topic, b"open")
        assert api.get(path, cursor="0:1", isolation="read_committed")["cursor"] == "0:1"
        assert api.error("GET", path, cursor="0:2").startswith(expected)
        assert api.error("POST", f"groups/{topic}/commit", {"topic": topic, "cursor": "0:2"}).startswith(expected)


def test_nothing_is_produced_if_a_chosen_partition_has_no_leader(
    api: ConsoleApi, broker: KafkaBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def half_offline(request: Any, admin: Any) -> Any:
        topic = await existing_topic(request, admin)
        return replace(topic, partitions={**topic.partitions, 1: replace(topic.partitions[1], leader=-1)})

    path = f"topics/{broker.topic(partitions=2)}/records"
    monkeypatch.setattr("ottla.console.routes.records.existing_topic", half_offline)
    records = [{"value": "a", "partition": 0}, {"value": "b", "partition": 1}]
    assert api.error("POST", path, {"records": records}).startswith("503 records[1]: partition 1 has no leader")
    assert api.get(path)["records"] == []
