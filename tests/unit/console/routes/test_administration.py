"""Topics, groups and the cluster over HTTP. Covers: console/routes/topics, groups, cluster and listing."""

from typing import Any

import pytest

from harness.console_api import ConsoleApi, console_api
from ottla.client.sync import Consumer
from ottla.testing import KafkaBroker


def filled(api: ConsoleApi, broker: KafkaBroker, count: int, name: str = "test") -> str:
    topic = broker.topic(name)
    api.send("POST", f"topics/{topic}/records", {"records": [{"value": "x"}] * count})
    return topic


def start_and_end(api: ConsoleApi, topic: str) -> tuple[int, int]:
    (partition,) = api.get(f"topics/{topic}")["partitions"]
    return partition["start"], partition["end"]


def test_the_life_of_a_topic(api: ConsoleApi) -> None:
    def retention() -> Any:
        return next(entry for entry in api.get("topics/life/config") if entry["name"] == "retention.ms")

    api.send("POST", "topics", {"name": "life", "partitions": 2, "config": {"retention.ms": "5000"}})
    assert api.error("POST", "topics", {"name": "life"}).startswith("409 ")
    assert (retention()["value"], retention()["source"]) == ("5000", "topic")
    assert "retention.ms" in api.error("PATCH", "topics/life/config", {"config": {"retention.ms": "soon"}})
    api.send("PATCH", "topics/life/config", {"config": {"retention.ms": None}})
    assert retention()["default"]
    api.send("POST", "topics/life/partitions", {"count": 3})
    assert api.get("topics/life")["topic"]["partitions"] == 3
    assert "dry_run" in api.error("DELETE", "topics/life", dry_run="true")
    api.send("DELETE", "topics/life")
    assert api.error("GET", "topics/life") == "404 topic life does not exist"


def test_lists_are_filtered_sorted_and_paged(api: ConsoleApi, broker: KafkaBroker) -> None:
    small, large, medium = (filled(api, broker, count, "Listed") for count in (1, 3, 2))
    first, second = (api.get("topics", q="listed", sort="-records", size=2, page=page) for page in (1, 2))
    assert [row["name"] for row in first["rows"] + second["rows"]] == [large, medium, small]
    assert first["total"] == 3
    assert api.error("GET", "topics", sort="__class__") == "400 cannot sort by '__class__'"
    assert api.get("partitions", q="listed", state="offline")["total"] == 0
    assert api.get("partitions", q="listed", broker=1)["total"] == 3


def test_a_trim_deletes_what_its_preview_showed(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = filled(api, broker, 5)
    preview = api.send("POST", f"topics/{topic}/trim", {"before": "end", "dry_run": True})
    assert preview == [{"partition": 0, "before": 0, "after": 5, "records": 5}]
    assert "dryrun" in api.error("POST", f"topics/{topic}/trim", {"before": "end", "dryrun": True})
    api.send("POST", f"topics/{topic}/records", {"records": [{"value": "later"}]})
    assert start_and_end(api, topic) == (0, 6)
    api.send("POST", f"topics/{topic}/trim", {"before": {"0": 5}})
    assert start_and_end(api, topic) == (5, 6)


def test_a_reset_has_a_preview(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = filled(api, broker, 10)
    path = f"groups/a%2F{topic}"
    api.send("POST", f"{path}/reset", {"to": "3", "topics": [topic]})
    (row,) = api.send("POST", f"{path}/reset", {"to": "-2", "dry_run": True})["rows"]
    assert (row["group"], row["before"], row["after"], row["change"]) == (f"a/{topic}", 3, 8, 5)
    assert [group["lag"] for group in api.get("groups", topic=topic)["rows"]] == [7]
    api.send("POST", f"{path}/reset", {"offsets": [{"topic": topic, "partition": 0, "offset": 8}]})
    assert api.get(path)["group"]["lag"] == 2
    assert api.error("POST", f"{path}/reset", {}) == "400 set exactly one of to, to_group and offsets"
    api.send("DELETE", path)
    assert api.error("GET", path).startswith("404 ")


def test_the_offsets_of_an_active_group_are_not_reset(api: ConsoleApi, broker: KafkaBroker) -> None:
    topic = filled(api, broker, 2)
    with Consumer(broker.bootstrap_servers, group=topic, topics=[topic], auto_offset_reset="earliest") as consumer:
        assert consumer.get_many(1, 60)
        error = api.error("POST", f"groups/{topic}/reset", {"to": "end", "topics": [topic]})
    assert error == f"409 group {topic} has active members: stop its consumers first"


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ({"goal": "replication_factor", "number": 2}, "400 "),
        ({"goal": "replication_factor"}, "400 the replication factor must be at least 1"),
        ({"goal": "balance", "topic": "nowhere"}, "404 topic nowhere does not exist"),
    ],
)
def test_an_impossible_reassignment_has_no_plan(api: ConsoleApi, broker: KafkaBroker, query: Any, error: str) -> None:
    broker.topic()
    assert api.error("GET", "reassignments/plan", **query).startswith(error)


@pytest.mark.parametrize(
    ("name", "owner"), [("connect-configs", "Connect"), ("_confluent-ksql-a_command_topic", "the SQL service")]
)
def test_the_state_of_a_service_is_neither_deleted_nor_trimmed(api: ConsoleApi, name: str, owner: str) -> None:
    api.send("POST", "topics", {"name": name})
    refusal = f"400 topic {name} holds the state of {owner}"
    assert api.error("DELETE", f"topics/{name}").startswith(refusal)
    assert api.error("POST", f"topics/{name}/trim", {"before": "end"}).startswith(refusal)
    assert api.get(f"topics/{name}")["state_of"] == owner


def test_checks_that_a_user_may_not_run_do_not_make_the_cluster_unhealthy() -> None:
    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as secured, console_api(secured.user("alice")) as api:
        health = api.get("health", deep="true")
    findings = {row["check"]: row["finding"] for row in health["checks"]}
    assert health["healthy"], findings
    assert findings["log directories"].startswith("not checked: ")
