"""The size limits of the topics that an application creates. Covers: streams/runtime/topics."""

from __future__ import annotations

from math import inf
from typing import Any

import pytest

from harness.sql_engine import Topics
from ottla.client import ErrorCode, KafkaError, NewTopic
from ottla.streams import App
from ottla.streams.runtime.settings import RECORD_BYTES_MAX, settings_of
from ottla.streams.runtime.topics import create_topics

LIMIT = "max.message.bytes"


class Cluster(Topics):
    """A cluster whose policy caps the size limit of topics."""

    def __init__(self, cap: float) -> None:
        super().__init__(NewTopic("in", 2, 1))
        self._cap = cap

    async def create_topics(self, topics: list[NewTopic]) -> dict[str, Any]:
        allowed = [topic for topic in topics if int(topic.config.get(LIMIT, 0)) <= self._cap]
        refusals = {topic.name: KafkaError(ErrorCode.POLICY_VIOLATION, "too large") for topic in topics}
        return refusals | await super().create_topics(allowed)


async def limits_in(cluster: Any, config: dict[str, int]) -> dict[str, str | None]:
    app = App("shop", "127.0.0.1:1", config=config)
    app.stream("in").group_by(len, key=int, name="sizes").count(name="counts").to_stream().to("out", value=int)
    await create_topics(app.topology, cluster, settings_of(app), ["dead", None])
    return {name: topic.config.get(LIMIT) for name, topic in cluster.topics.items()}


@pytest.mark.parametrize(
    ("cap", "config", "internal", "dead_letters"),
    [
        (inf, {}, str(RECORD_BYTES_MAX), str(RECORD_BYTES_MAX)),
        (inf, {"max.request.size": 200_000_000}, "200000000", "200000000"),
        (8_000_000, {}, None, None),
        (8_000_000, {f"topic.{LIMIT}": 8_000_000}, "8000000", None),
    ],
)
async def test_size_limits(cap: float, config: dict[str, int], internal: str | None, dead_letters: str | None) -> None:
    assert await limits_in(Cluster(cap), config) == {
        "in": None,
        "shop-sizes-repartition": internal,
        "shop-counts-changelog": internal,
        "dead": dead_letters,
        "out": None,
    }


async def test_a_configured_limit_is_not_dropped() -> None:
    with pytest.raises(KafkaError, match="POLICY_VIOLATION"):
        await limits_in(Cluster(8_000_000), {f"topic.{LIMIT}": 9_000_000})
