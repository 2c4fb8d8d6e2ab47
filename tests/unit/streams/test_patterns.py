"""Which topics a pattern selects. Covers: streams/topology, streams/local, streams/queries/permissions."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any

import pytest

from ottla.streams import App, TestDriver, TopologyError
from ottla.streams.queries.permissions import input_topics


def counting(pattern: str = "orders-.*") -> App:
    app = App("orders", "127.0.0.1:1", on_error="dead_letter", late_topic="orders-late")
    app.table("orders-customers", name="customers")
    items = app.stream(pattern=pattern, key=int, value=str).group_by(str, key=str, name="items")
    items.count(name="counts").to_stream().to("orders-counts")
    return app


def test_the_counts_of_all_matching_topics_equal_a_batch_computation() -> None:
    rng = Random(3)
    orders = [(f"orders-{rng.randrange(1 + number // 40)}", rng.choice("abcdef")) for number in range(200)]
    driver = TestDriver(counting(), partitions=3)
    for start in range(0, 200, 50):
        with driver.batch():
            for topic, item in orders[start : start + 50]:
                driver.send(topic, item, key=rng.randrange(100))
    driver.restart()
    assert driver.store("counts") == Counter(item for _, item in orders)
    with pytest.raises(ValueError, match="does not read 'old-orders-1'"):
        driver.send("old-orders-1", "a")


def test_a_pattern_selects_no_topic_that_the_application_writes_or_names() -> None:
    app = counting()
    own = ["counts", "dead-letters", "late", "customers", "items-repartition", "counts-changelog"]
    topics = [f"orders-{name}" for name in (*own, "eu")]
    assert list(app.topology.matches(topics, [app.dead_letter_topic, app.late_topic]).values()) == [("orders-eu",)]


def test_a_topic_cannot_match_two_patterns() -> None:
    app = counting()
    app.stream(pattern=".*-eu")
    with pytest.raises(TopologyError, match="'orders-eu' matches two patterns"):
        TestDriver(app).send("orders-eu", "a")


def test_no_acl_on_inputs_opens_a_store_behind_a_pattern() -> None:
    assert input_topics(counting().topology, "counts") == set()


@pytest.mark.parametrize(("topics", "pattern"), [((), "("), ((), b"a"), (("a",), "b")])
def test_an_invalid_pattern_is_refused(topics: tuple[str, ...], pattern: Any) -> None:
    with pytest.raises(TopologyError, match="pattern="):
        App("shop", "127.0.0.1:1").stream(*topics, pattern=pattern)
