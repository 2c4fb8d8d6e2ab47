"""Both connectors against a real OpenSearch."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest

from harness import rebuild_cases
from harness.change_pipeline import Pipeline, keep_a_later_result_in_a_restore, rename_key, resume_late
from harness.opensearch import OpenSearch, opensearch_server, prefix
from ottla.connect.api import DataType, Default, SinkRecord, array_of, map_of, struct_of
from ottla.connect.connectors.elasticsearch import copies, incomplete, task
from ottla.connect.connectors.elasticsearch.cluster import RequestError
from ottla.connect.testing import SinkTester

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]

TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
COPY = {"behavior.on.null.values": "delete"}


@pytest.fixture(scope="module")
def server() -> Iterator[OpenSearch]:
    if (environment := prefix()) is None:
        pytest.skip("OpenSearch is not installed: see docs/maintaining.md")
    with opensearch_server(environment) as started:
        yield started


def test_sinks_against_opensearch(server: OpenSearch, monkeypatch: pytest.MonkeyPatch) -> None:
    """One test, so that parallel runs start one server."""
    schemas_become_mappings(server)
    a_replay_changes_nothing(server)
    a_restore_is_named_until_a_remedy_is_applied(server)
    a_record_behind_another_partitions_version_counts_as_dropped(server)
    upserts_merge(server)
    semantic_types_follow_the_index(server)
    change_events_are_applied(server)
    envelopes_are_applied(server)
    columns_can_be_added_and_widened(server)
    a_narrow_field_keeps_its_values_and_is_named(server)
    monkeypatch.setattr(incomplete, "CHECK_SECONDS", 0)
    incomplete_documents_are_named_until_they_are_replaced(server)
    only_bad_documents_are_dead_letters(server)
    data_streams_store_each_record_once(server)
    cases = [
        rebuild_cases.several_tasks_follow_a_new_key_and_new_types,
        rebuild_cases.a_users_table_waits_alone_and_is_built_anew_once_dropped,
        rebuild_cases.a_row_whose_key_got_a_new_scale_is_deleted_under_its_old_key,
        aliases_settings_and_mappings_are_carried_over,
        another_writers_field_makes_a_rebuild_wait,
    ]
    run_rebuild_cases(server, monkeypatch, cases)


@pytest.mark.soak
def test_the_promises_of_every_copy(server: OpenSearch, monkeypatch: pytest.MonkeyPatch) -> None:
    own = [a_users_index_waits_at_a_new_key, a_sink_that_was_away_and_has_missed_nothing_keeps_its_index]
    cases = [*rebuild_cases.CASES, *own]
    run_rebuild_cases(server, monkeypatch, cases)


def run_rebuild_cases(
    server: OpenSearch, monkeypatch: pytest.MonkeyPatch, cases: Iterable[Callable[[Indexes], None]]
) -> None:
    monkeypatch.setattr(copies, "CHECK_SECONDS", 0)
    monkeypatch.setattr(task, "RETRY_SECONDS", 0)
    rebuild_cases.remove_time_limits(monkeypatch)
    store = Indexes(server)
    for case in cases:
        case(store)
        assert len(store.versions("t")) == 1, case.__name__
        for table in ("t", "other"):
            store.drop(table)


def sink(server: OpenSearch, settings: dict[str, str], connector: str = "ElasticsearchSink") -> SinkTester:
    return SinkTester({"connector.class": connector, "topics": "t", "connection.url": server.url, **settings})


def records(topic: str, *pairs: tuple[object, object]) -> list[SinkRecord]:
    return [
        SinkRecord(topic=topic, key=key, value=value, offset=offset, timestamp_ms=1000 + offset)
        for offset, (key, value) in enumerate(pairs)
    ]


def schemas_become_mappings(server: OpenSearch) -> None:
    text = DataType("string")
    fields = {
        "id": (DataType("int64"), 2**63 - 1),
        "rank": (DataType("int8", optional=True, default=Default(7)), None),
        "name": (text, 'Zoë "Z"\n'),
        "price": (DataType("decimal", scale=2), Decimal("12.50")),
        "day": (DataType("date"), date(2024, 2, 29)),
        "at": (DataType("timestamp"), datetime(2024, 2, 29, 12, tzinfo=UTC)),
        "blob": (DataType("bytes"), b"\x00\xff"),
        "labels": (map_of(text, text), {"color": "red"}),
        "counts": (map_of(DataType("int32"), text), {3: "three"}),
        "lines": (array_of(struct_of([("ok", DataType("boolean"))])), [{"ok": True}]),
    }
    schema = struct_of((name, data_type) for name, (data_type, _) in fields.items())
    with sink(server, {"connection.compression": "true"}) as tester:
        tester.send("_Shop.Orders", {name: value for name, (_, value) in fields.items()}, schema, key="a/b c")
    mapping = server.call("GET", "/shop.orders/_mapping")["shop.orders"]["mappings"]["properties"]
    types = [mapping[name]["type"] for name in ("id", "rank", "name", "price", "day", "at", "blob")]
    assert types == ["long", "byte", "text", "double", "date", "date", "binary"]
    assert server.documents("shop.orders")["a/b c"]["id"] == 2**63 - 1
    terms = {"rank": 7, "name.keyword": 'Zoë "Z"\n', "price": 12.5, "day": "2024-02-29", "at": "2024-02-29T12:00:00Z"}
    for name, value in (terms | {"labels.color": "red", "counts.key": 3, "lines.ok": True}).items():
        assert server.call("POST", "/shop.orders/_count", {"query": {"term": {name: value}}})["count"] == 1, name


def a_replay_changes_nothing(server: OpenSearch) -> None:
    changes = records("users", (1, {"n": 1}), (2, {"n": 2}), (1, {"n": 3}), (2, None), (3, None))
    for replayed in (changes, changes[:2]):
        with sink(server, {"behavior.on.null.values": "delete"}) as tester:
            tester.put(replayed)
        assert server.documents("users") == {"1": {"n": 3}}


def a_restore_is_named_until_a_remedy_is_applied(server: OpenSearch) -> None:
    store = Indexes(server)
    for refills in (True, False):
        with Pipeline(store.settings) as copy:
            keep_a_later_result_in_a_restore(copy)
            if refills:
                store.drop("t")
                copy.tasks[0].offsets.clear()
            else:
                server.call("PUT", "/shop.t/_mapping", {"_meta": {}})
            copy.tasks[0].restart({} if refills else {"write.method": "upsert"})
            copy.write_result(id=4)
            copy.settle()
        assert sorted(row["id"] for row in store.rows("t")) == ([1, 2, 3, 4] if refills else [1, 2, 3, 4, 9])
        store.drop("t")


def a_record_behind_another_partitions_version_counts_as_dropped(server: OpenSearch) -> None:
    changes = records("moved", (1, {"n": 1}), (1, {"n": 2}))
    for _ in range(2):
        with sink(server, {}) as tester:
            tester.put(changes)
            assert not tester.dropped
            tester.send("moved", {"n": 3}, key=1, partition=1)
            assert tester.dropped == {"version conflict": 1}
            assert "index moved has ignored records" in (tester.waiting or "")
    with sink(server, {"write.method": "upsert"}) as tester:
        tester.send("moved", {"n": 3}, key=1, partition=1)
    assert server.documents("moved") == {"1": {"n": 3}}


def upserts_merge(server: OpenSearch) -> None:
    with sink(
        server, {"index.write.method": "upsert", "behavior.on.null.values": "delete"}, "OpensearchSink"
    ) as tester:
        tester.put(records("merged", (1, {"a": 1, "b": 1}), (2, {"a": 2}), (1, {"b": 2}), (2, None)))
    assert server.documents("merged") == {"1": {"a": 1, "b": 2}}


def change_events_are_applied(server: OpenSearch) -> None:
    first, second, unchanged = {"b": "x", "a": 1}, {"id": 2}, "__debezium_unavailable_value"
    changes = [
        (first, {"n": 1, "large": "long\ntext"}),
        (second, {"n": 1, "large": "text"}),
        (first, {"n": 2, "large": unchanged}),
        (first, {"n": None, "large": unchanged}),
        (second, {"n": 1, "__deleted": "true"}),
    ]
    for method in ("insert", "upsert"):
        for _ in range(2):
            with sink(server, {"behavior.on.null.values": "delete", "write.method": method}) as tester:
                tester.put(records(f"cdc-{method}", *changes))
            assert server.documents(f"cdc-{method}") == {'[1,"x"]': {"n": None, "large": "long\ntext"}}


def envelopes_are_applied(server: OpenSearch) -> None:
    def event(operation: str, key: int, n: int) -> tuple[object, object]:
        return {"id": key}, {"op": operation, "source": {}, "before" if operation == "d" else "after": {"n": n}}

    changes = [event("r", 1, 1), event("c", 2, 2), event("u", 1, 3), event("d", 2, 2)]
    with sink(server, COPY) as tester:
        tester.put(records("envelopes", *changes, (None, {"op": "t", "source": {}, "after": None})))
        assert "a truncate in envelopes was skipped" in str(tester.waiting)
    assert server.documents("envelopes") == {"1": {"n": 3}}
    with sink(server, {"key.ignore": "true"}) as tester:
        tester.put(records("audit", *changes))
    assert sorted(document["op"] for document in server.documents("audit").values()) == ["c", "d", "r", "u"]


def send_row(tester: SinkTester, topic: str, key: int, **columns: tuple[str, object]) -> None:
    schema = struct_of(((name, DataType(kind)) for name, (kind, _) in columns.items()), name=f"{topic}.Value")
    tester.send(topic, {name: value for name, (_, value) in columns.items()}, schema, key=key)


def columns_can_be_added_and_widened(server: OpenSearch) -> None:
    with sink(server, COPY) as tester:
        send_row(tester, "altered", 1, n=("int16", 1))
        send_row(tester, "altered", 2, n=("int16", 1), rate=("float32", 0.5), note=("string", "2024-02-29"))
        send_row(tester, "altered", 3, n=("int64", 2**40), rate=("float64", 1e100), note=("string", "soon"))
        assert tester.waiting is None
    assert len(server.documents("altered")) == 3
    for name, value in {"n": 2**40, "rate": 1e100, "note": "soon"}.items():
        assert server.call("POST", "/altered/_count", {"query": {"term": {name: value}}})["count"] == 1, name


def a_narrow_field_keeps_its_values_and_is_named(server: OpenSearch) -> None:
    fields = {"n": {"type": "short"}, "rate": {"type": "float"}, "price": {"type": "long"}}
    for method in ("insert", "upsert"):
        index = f"narrow-{method}"
        server.call("PUT", f"/{index}", {"mappings": {"dynamic": False, "properties": fields}})
        with sink(server, COPY | {"write.method": method, "max.retries": "0"}) as tester:
            send_row(tester, index, 1, n=("int64", 2**40), rate=("float64", 1e100), price=("float64", 0.5))
            assert f"the field price of {index} is mapped as long" in str(tester.waiting)
            tester.restart()
            send_row(tester, index, 2, other=("int16", 1))
            assert f"the field n of {index} is mapped as short" in str(tester.waiting)
        assert server.documents(index) == {"1": {"n": 2**40, "rate": 1e100, "price": 0.5}, "2": {"other": 1}}
        assert server.call("GET", f"/{index}/_mapping")[index]["mappings"]["properties"].keys() == fields.keys()


def incomplete_documents_are_named_until_they_are_replaced(server: OpenSearch) -> None:
    partial = {"n": 1, "large": "__debezium_unavailable_value"}
    whole = {"n": 2, "large": "text"}
    for method in ("insert", "upsert"):
        index = f"incomplete-{method}"
        changes = records(index, (1, partial), (2, partial), (3, whole), (2, None), (1, whole))
        server.call("PUT", f"/{index}", {"settings": {"refresh_interval": -1}})
        with sink(server, COPY | {"write.method": method}) as tester:
            tester.put(changes[:3])
            assert f"{index} has documents, such as 2, that lack" in str(tester.waiting)
            assert server.documents(index)["1"] == {"n": 1, "__unavailable": ["large"]}
            tester.restart()
            tester.put(changes[:3])
            assert f"{index} has documents" in str(tester.waiting)
            for count, is_named in ((4, True), (5, False)):
                tester.put(changes[:count])
                server.call("POST", f"/{index}/_refresh")
                tester.flush()
                assert (tester.waiting is not None) == is_named
            assert list(tester.offsets.values()) == [5]


def semantic_types_follow_the_index(server: OpenSearch) -> None:
    moment = DataType("int64", name="io.debezium.time.MicroTimestamp")
    parts = [("scale", DataType("int32")), ("value", DataType("bytes"))]
    schema = struct_of([("at", moment), ("price", struct_of(parts, name="io.debezium.data.VariableScaleDecimal"))])
    server.call("PUT", "/older", {"mappings": {"properties": {"at": {"type": "long"}}}})
    for index, method in (("newer", "insert"), ("older", "upsert")):
        with sink(server, {"write.method": method}) as tester:
            tester.send(index, {"at": 1, "price": {"scale": 1, "value": bytes([15])}}, schema, key=1)
    assert server.documents("newer") == {"1": {"at": "1970-01-01T00:00:00.000001", "price": 1.5}}
    assert server.documents("older") == {"1": {"at": 1, "price": 1.5}}
    assert server.call("POST", "/newer/_count", {"query": {"range": {"at": {"lt": "1971-01-01"}}}})["count"] == 1


class Indexes:
    def __init__(self, server: OpenSearch) -> None:
        self.server = server
        self.settings = COPY | {"connector.class": "ElasticsearchSink", "topics": "t", "connection.url": server.url}

    def rows(self, table: str) -> list[dict[str, Any]]:
        return list(self.server.documents(f"shop.{table}").values())

    def versions(self, table: str) -> dict[str, Any]:
        """Return the definition of each index that exists for a table, also hidden ones."""
        found = self.server.call("GET", "/shop.*?expand_wildcards=all")
        return {name: index for name, index in found.items() if name.partition("-")[0] == f"shop.{table}"}

    def drop(self, table: str) -> None:
        for name in self.versions(table):
            self.server.call("DELETE", f"/{name}")

    def add_row(self, table: str, key: int) -> None:
        self.server.call("PUT", f"/shop.{table}/_doc/{key}", {"id": key})

    def delete_row(self, table: str, key: int) -> None:
        self.server.call("DELETE", f"/shop.{table}/_doc/{key}")

    def create(self, table: str) -> None:
        self.server.call("PUT", f"/shop.{table}", {"mappings": {"properties": {"n": {"type": "boolean"}}}})


def aliases_settings_and_mappings_are_carried_over(store: Indexes) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        store.server.call("PUT", "/shop.t/_alias/positive", {"filter": {"range": {"n": {"gt": 0}}}})
        store.server.call("PUT", "/shop.t/_settings", {"refresh_interval": "7s"})
        store.server.call("PUT", "/shop.t/_mapping", {"properties": {"place": {"type": "geo_point"}}})
        rename_key(copy, [0, 1])
        copy.settle()
    assert store.server.documents("positive") == {"1": {"nr": 1, "n": 1}}
    (index,) = store.versions("t").values()
    assert index["settings"]["index"]["refresh_interval"] == "7s"
    assert index["mappings"]["properties"]["place"] == {"type": "geo_point"}
    assert len(store.server.documents("shop.t*")) == 2


def another_writers_field_makes_a_rebuild_wait(store: Indexes) -> None:
    with Pipeline(store.settings | {"write.method": "upsert"}) as copy:
        copy.write(id=1, n=0)
        copy.write(id=1, n=0, dropped=0)
        copy.settle()
        store.server.call("POST", "/shop.t/_update/1", {"doc": {"score": 7}})
        copy.write(id=1, n="one")
        copy.run()
        assert "replacing it would drop the field score: remove that" in copy.status
        assert rebuild_cases.values(store, "n", "score") == [(0, 7)]
        store.server.call("POST", "/shop.t/_update/1", {"doc": {"score": None}})
        copy.settle()
    assert store.rows("t") == [{"id": 1, "n": "one"}]


def a_users_index_waits_at_a_new_key(store: Indexes) -> None:
    store.server.call("PUT", "/shop.t", {})
    with Pipeline(store.settings) as copy:
        copy.write(id=1, n=0)
        copy.settle()
        copy.tasks[0].restart()
        rename_key(copy, [1])
        copy.run()
        assert "has changed from (id number) to (nr number), and the sink replaces only" in copy.status
        assert store.rows("t") == [{"id": 1, "n": 0}]
        store.drop("t")
        copy.write("nr", nr=2, n=2)
        copy.settle()
    assert rebuild_cases.values(store, "nr", "n") == [(1, 1), (2, 2)]


def a_sink_that_was_away_and_has_missed_nothing_keeps_its_index(store: Indexes) -> None:
    with Pipeline(store.settings) as copy:
        copy.write(id=1)
        copy.settle()
        resume_late(copy)
    assert (list(store.versions("t")), rebuild_cases.values(store, "id")) == (["shop.t"], [(1,), (2,)])


def only_bad_documents_are_dead_letters(server: OpenSearch) -> None:
    bad = [("conflict", {"n": "text"}), ("x" * 513, {}), ("meta", {"_id": 1}), ("large", {"s": "x" * 1_100_000})]
    with sink(server, TOLERANT) as tester:
        tester.put(records("mixed", ("first", {"n": 1}), *bad, ("last", {"n": 2})))
        assert len(tester.dead_letters) == len(bad)
    assert server.documents("mixed").keys() == {"first", "last"}
    server.call("PUT", "/mixed/_settings", {"index.blocks.write": True})
    with sink(server, TOLERANT) as tester, pytest.raises(RequestError, match="cluster_block_exception"):
        tester.send("mixed", {"n": 3}, key="blocked")


def data_streams_store_each_record_once(server: OpenSearch) -> None:
    server.call("PUT", "/_index_template/logs", {"index_patterns": ["logs-*-*"], "data_stream": {}})
    confluent = {"data.stream.type": "LOGS", "data.stream.dataset": "app", "data.stream.timestamp.field": "when,at"}
    aiven = {"data.stream.enabled": "true", "data.stream.prefix": "own", "data.stream.timestamp.field": "at"}
    for settings, connector in 2 * [(confluent, "ElasticsearchSink"), (aiven, "OpensearchSink")]:
        with sink(server, settings | {"key.ignore": "true"}, connector) as tester:
            tester.put(records("web", (None, {"at": 5}), (None, {})))
    assert server.documents("logs-app-web") == {"web+0+0": {"at": 5, "@timestamp": 5}, "web+0+1": {"@timestamp": 1001}}
    assert server.documents("own-web") == {"web+0+0": {"at": 5}, "web+0+1": {"at": 1001}}
    assert {stream["name"] for stream in server.call("GET", "/_data_stream")["data_streams"]} == {
        "logs-app-web",
        "own-web",
    }
