"""The REST proxy's views of a cluster in the v2 API, its administration in the v3 API, and its description."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import clusters
from harness.processes import wait_until
from harness.rest_proxy import curl, request
from harness.services import serving
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Consumer, Producer


@pytest.fixture(scope="module")
def url(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with serving("rest", cluster.bootstrap, tmp_path_factory.mktemp("rest")) as rest:
        yield rest.url
    assert "Traceback" not in rest.log.read_text()


@pytest.fixture(scope="module")
def v3(url: str) -> str:
    (cluster,) = get(f"{url}/v3/clusters")["data"]
    return str(cluster["metadata"]["self"])


@pytest.fixture
def topic(v3: str, unique: Callable[[str], str]) -> str:
    name = unique("rest")
    new = {"topic_name": name, "partitions_count": 2, "configs": [{"name": "retention.ms", "value": 3_600_000}]}
    created = request(f"{v3}/topics", new)
    assert (created.status, created.json["kind"], created.json["partitions_count"]) == (201, "KafkaTopic", 2)
    eventually(lambda: request(f"{v3}/topics/{name}").status == 200)
    return name


def get(url: str) -> Any:
    answer = request(url)
    assert answer.status == 200, (url, answer)
    return answer.json


def eventually(condition: Callable[[], bool]) -> None:
    """Apache Kafka's broker learns of a change after the controller has confirmed it."""
    wait_until(condition, seconds=60, what="the change")


def test_all_links_of_a_list_lead_through_a_reverse_proxy(url: str) -> None:
    listed = curl(f"{url}/v3/clusters?a=%2F", "-H", "X-Forwarded-Host: outer.example").json
    assert listed["metadata"]["self"] == "http://outer.example/v3/clusters?a=%2F"
    assert listed["data"][0]["metadata"]["self"].startswith("http://outer.example/v3/clusters/")


def test_v2_views(url: str, topic: str, cluster: clusters.Cluster) -> None:
    (broker,) = get(f"{url}/brokers")["brokers"]
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"x", partition=1)
    partition = {"partition": 1, "leader": broker, "replicas": [{"broker": broker, "leader": True, "in_sync": True}]}
    described = get(f"{url}/topics/{topic}")
    assert topic in get(f"{url}/topics")
    assert (described["name"], described["configs"]["retention.ms"]) == (topic, "3600000")
    assert (
        described["partitions"] == get(f"{url}/topics/{topic}/partitions") == [partition | {"partition": 0}, partition]
    )
    assert get(f"{url}/topics/{topic}/partitions/1") == partition
    assert get(f"{url}/topics/{topic}/partitions/1/offsets") == {"beginning_offset": 0, "end_offset": 1}
    assert request(f"{url}/topics/{topic}/partitions/2").error.startswith("404 40402")
    assert request(f"{url}/topics/{topic}-not").error.startswith("404 40401")


def test_the_life_of_a_topic(v3: str, topic: str) -> None:
    own = f"{v3}/topics/{topic}"
    assert request(f"{v3}/topics", {"topic_name": topic}).error.startswith("400 40002")
    assert request(f"{v3}/topics", {"topic_name": f"{topic}-dry", "validate_only": True}).status == 200
    assert request(f"{v3}/topics", {"topic_name": f"{topic}-dry", "partitions": 3}).status == 422
    assert request(f"{own}-dry").error.startswith("404 40403")
    assert request(own, {"partitions_count": 1}, method="PATCH").status == 400
    assert request(own, {"partitions_count": 3}, method="PATCH").json["partitions_count"] == 3
    eventually(lambda: len(get(f"{own}/partitions")["data"]) == 3)
    assert request(own, method="DELETE").status == 204
    eventually(lambda: request(own).status == 404)


def test_configurations(v3: str, topic: str) -> None:
    configs = f"{v3}/topics/{topic}/configs"

    def value(name: str) -> tuple[str, str]:
        setting = get(f"{configs}/{name}")
        return setting["value"], setting["source"]

    assert value("retention.ms") == ("3600000", "DYNAMIC_TOPIC_CONFIG")
    assert request(f"{configs}/cleanup.policy", {"value": "compact"}, method="PUT").status == 204
    changes = [{"name": "retention.ms", "operation": "DELETE"}, {"name": "retention.bytes", "value": "5000000"}]
    dry = [{"name": "delete.retention.ms", "value": "5"}]
    assert request(f"{configs}:alter", {"data": dry, "validate_only": True}).status == 204
    assert request(f"{configs}:alter", {"data": changes}).status == 204
    eventually(lambda: value("retention.bytes")[0] == "5000000")
    assert (value("cleanup.policy")[0], value("retention.ms")[1]) == ("compact", "DEFAULT_CONFIG")
    assert value("delete.retention.ms")[1] == "DEFAULT_CONFIG"
    assert request(f"{configs}/cleanup.policy", method="DELETE").status == 204
    eventually(lambda: value("cleanup.policy")[0] == "delete")
    assert request(f"{configs}/retention.ms", {"value": "soon"}, method="PUT").status == 400
    assert request(f"{configs}/no.such").status == 404
    default = f"{v3}/broker-configs/log.cleaner.backoff.ms"
    assert request(default, {"value": "15001"}, method="PUT").status == 204
    eventually(lambda: request(default).json.get("source") == "DYNAMIC_DEFAULT_BROKER_CONFIG")
    assert request(default, method="DELETE").status == 204


def test_groups_lag_and_links(
    url: str, v3: str, topic: str, cluster: clusters.Cluster, unique: Callable[[str], str]
) -> None:
    name = unique("a group/1")
    with Producer(cluster.bootstrap) as producer, Admin(cluster.bootstrap) as admin:
        producer.send_many(topic, [b"x"] * 5, partition=1)
        producer.flush()
        admin.alter_group_offsets(name, {TopicPartition(topic, 0): 0, TopicPartition(topic, 1): 2})
    (group,) = [group for group in get(f"{v3}/consumer-groups")["data"] if group["consumer_group_id"] == name]
    summary = get(group["lag_summary"]["related"])
    assert (group["state"], group["is_simple"]) == ("EMPTY", True)
    assert (summary["total_lag"], summary["max_lag_partition_id"], summary["max_lag_consumer"]) == (3, 1, None)
    assert request(f"{v3}/consumer-groups/{topic}").status == 404
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": name, "client.id": "reader"}
    with Consumer.from_config({**config, "enable.auto.commit": False}, topics=[topic]) as consumer:
        wait_until(lambda: bool(consumer.poll(1)), seconds=60, what="a record")
        lags = get(f"{group['metadata']['self']}/lags")["data"]
        assert [(lag["lag"], lag["client_id"]) for lag in lags] == [(0, "reader"), (3, "reader")]
        kinds = follow_links(get(f"{url}/openapi.json"), url, [v3, group["metadata"]["self"], f"{v3}/topics/{topic}"])
    assert kinds >= {"KafkaConsumerAssignment", "KafkaConsumerLag", "KafkaReplica", "KafkaBrokerConfigList"}


def follow_links(description: Any, root: str, pending: list[str]) -> set[str]:
    """Get all that is linked, and check each response against the description. Return the kinds of the responses."""
    jsonschema = pytest.importorskip("jsonschema")
    # The cluster is shared with other tests, has no ACLs, and moves no partition.
    avoided = re.compile(r"/(topics|consumer-groups|partition-replicas|acls|\d+/reassignment|configs/[^/]+)$")
    seen, kinds = set(pending), set()
    while pending:
        link = pending.pop()
        answer = request(link)
        assert answer.status == 200, (link, answer)
        path = link.removeprefix(root)
        (template,) = [one for one in description["paths"] if matches(one, path)]
        schema = description["paths"][template]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        jsonschema.Draft202012Validator({**schema, "components": description["components"]}).validate(answer.json)
        kinds.add(answer.json["kind"])
        found = set(re.findall(r'"(?:self|related)":"([^"]+)"', answer.body.decode())) - seen
        seen |= found
        pending += (link for link in found if not avoided.search(link) and "broker-configs/" not in link)
    return kinds


def matches(template: str, path: str) -> bool:
    pattern = re.sub(r"\{\w+\}", "[^/]+", template.replace("{partition}", r"\d+"))
    return re.fullmatch(pattern, path) is not None
