"""The routes without a version, without a cluster."""

import asyncio
import json
from types import SimpleNamespace
from typing import Any, cast

import pytest
from starlette.requests import Request

from ottla.client import ErrorCode, KafkaError, TopicPartition
from ottla.console.routes.unversioned import ENDPOINTS
from ottla.services.http import HttpError
from ottla.services.security.routes import AUTHENTICATOR

ENDS = {"earliest": 2, "latest": 7}


class Cluster:
    """Answers as an ``Admin`` does. Partition 1 of `half` has no leader; `gone` is deleted while it is looked at."""

    def __init__(self) -> None:
        self.stuck = ""
        """A group whose coordinator does not answer."""

    async def list_topics(self, *, internal: bool) -> list[Any]:
        leaders = {"whole": (1, 1), "half": (1, -1), "gone": (1,)}
        return [
            SimpleNamespace(name=name, partitions={n: SimpleNamespace(leader=one) for n, one in enumerate(some)})
            for name, some in leaders.items()
        ]

    async def describe_topics(self, names: list[str]) -> list[Any]:
        return [topic for topic in await self.list_topics(internal=True) if topic.name in names]

    async def describe_groups(self, names: list[str]) -> dict[str, Any]:
        group = SimpleNamespace(members=[], state="Empty", type="classic", assignor="", coordinator=1, epoch=-1)
        return dict.fromkeys(names, group)

    async def group_offsets(self, name: str) -> dict[TopicPartition, Any]:
        if name == self.stuck:
            await asyncio.sleep(60)
        places = [TopicPartition(*place) for place in (("whole", 0), ("half", 0), ("half", 1), ("deleted", 0))]
        return {place: SimpleNamespace(offset=4) for place in places}

    async def list_offsets(self, specs: dict[TopicPartition, str], **_: bool) -> dict[TopicPartition, Any]:
        assert TopicPartition("half", 1) not in specs, "the client waits half a minute for a leader"
        missing = KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return {
            one: missing if one.topic == "gone" else SimpleNamespace(offset=ENDS[spec]) for one, spec in specs.items()
        }


def ask(path: str, cluster: Cluster | None = None, **names: str) -> Any:
    async def backends_for(_: object) -> Any:
        return SimpleNamespace(admin=cluster or Cluster())

    handler = next(cast("Any", route.route(backends_for)).endpoint for route in ENDPOINTS if route.path == path)
    scope = {"type": "http", "query_string": b"", "headers": [], "path_params": names, AUTHENTICATOR: None}
    return json.loads(asyncio.run(handler(Request(scope))).body)


def test_a_partition_that_is_offline_hides_no_topic() -> None:
    shown = {topic["name"]: (topic["partitions"], topic["records"], topic["written"]) for topic in ask("/api/topics")}
    assert shown == {"whole": (2, 10, 14), "half": (2, 5, 7), "gone": (1, 0, 0)}


def test_a_partition_that_is_offline_is_shown_with_what_is_known() -> None:
    assert ask("/api/topics/{topic}", topic="half")["partitions"] == [
        {"partition": 0, "start": 2, "end": 7, "leader": 1},
        {"partition": 1, "start": None, "end": None, "leader": -1},
    ]
    places = ask("/api/groups/{group}", group="g1")["partitions"]
    assert {(one["topic"], one["partition"]): one["lag"] for one in places} == {
        ("deleted", 0): 0,
        ("half", 0): 3,
        ("half", 1): None,
        ("whole", 0): 3,
    }


def test_a_coordinator_that_does_not_answer_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.console.routes.groups.GROUP_SECONDS", 0.1)
    cluster = Cluster()
    cluster.stuck = "g7"
    with pytest.raises(HttpError, match=r"group g7 cannot be read: .*its coordinator does not respond"):
        ask("/api/groups/{group}", cluster, group="g7")
