"""The records of one key over HTTP. Covers: console/records/reading, formats/display/key_lookup."""

import pytest

from harness.console_api import ConsoleApi
from harness.keyed_topics import INDEXED, fill, use_small_pages
from ottla.console.records import reading
from ottla.testing import KafkaBroker

SEVENS = (b"7", (7).to_bytes(8))


@pytest.mark.parametrize("is_indexed", [True, False])
def test_pages_have_each_committed_record_of_the_key_once(
    api: ConsoleApi, broker: KafkaBroker, monkeypatch: pytest.MonkeyPatch, *, is_indexed: bool
) -> None:
    topic = broker.topic(partitions=3, config=INDEXED if is_indexed else {})
    written = fill(broker, topic, [*SEVENS, b"77"])
    expected = [(record.partition, record.offset) for record in written if record.is_committed and record.key in SEVENS]
    use_small_pages(monkeypatch)
    if is_indexed:
        monkeypatch.delattr(reading, "consumed")
    for order in ("oldest", "newest"):
        found = []
        page = {"cursor": "", "remaining": 1}
        while page["remaining"]:
            page = api.get(f"topics/{topic}/records", key="7", order=order, limit=7, cursor=page["cursor"])
            assert page["key_access"]["indexed"] == is_indexed
            found += [(record["partition"], record["offset"]) for record in page["records"]]
        if order == "newest":
            found.reverse()
        assert sorted(found, key=lambda place: place[0]) == expected
    assert len(api.get(f"topics/{topic}/download", key="7").splitlines()) == len(expected)


def test_secrets_in_a_history_are_masked(api: ConsoleApi, broker: KafkaBroker) -> None:
    path = f"topics/{broker.topic(config=INDEXED)}/records"
    api.send("POST", path, {"records": [{"key": "connector-a", "value": '{"properties":{"password":"hunter2"}}'}]})
    (record,) = api.get(path, key="connector-a")["records"]
    assert record["value"]["text"] == '{"properties":{"password":"[hidden]"}}'
    assert api.get(path, key="connector-a", contains="hunter")["records"] == []


def test_a_conflict_or_a_malformed_condition_fails_only_its_record(api: ConsoleApi, broker: KafkaBroker) -> None:
    cases = [("a", "-1"), ("a", "-1"), ("a", "x"), (None, "-1"), ("b", "-1")]
    records = [{"key": key, "headers": {"ottla.expected.offset": expected}} for key, expected in cases]
    status, body = api.ask("POST", f"topics/{broker.topic(config=INDEXED)}/records", {"records": records})
    assert (status, [result.get("offset") for result in body["records"]]) == (207, [0, None, None, None, 1])


def test_an_empty_key_is_a_key(api: ConsoleApi, broker: KafkaBroker) -> None:
    path = f"topics/{broker.topic(partitions=1, config=INDEXED)}/records"
    api.send("POST", path, {"records": [{"key": "a"}, {"key": ""}, {"value": "without a key"}]})
    assert [record["offset"] for record in api.get(path, key="")["records"]] == [1]
