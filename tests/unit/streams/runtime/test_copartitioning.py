"""Internal topics get the partitions that make equal keys meet. Covers: streams/runtime/copartitioning."""

from __future__ import annotations

from typing import Any

import pytest

from ottla.streams import App, TopologyError
from ottla.streams.runtime.copartitioning import internal_partitions


def app() -> App:
    return App("shop", "127.0.0.1:1")


def first(one: Any, *_: Any) -> Any:
    return one


def test_a_repartition_topic_has_as_many_partitions_as_the_topics_before_it() -> None:
    program = app()
    words = program.stream("lines").repartition(first, key=bytes, name="words")
    words.repartition(first, key=bytes, name="again").group_by_key().count(name="counts")
    program.stream("other").to("out")
    assert internal_partitions(program.topology, {"lines": 3, "other": 12}) == {
        "shop-again-repartition": 3,
        "shop-words-repartition": 3,
        "shop-counts-changelog": 3,
    }


def test_a_repartition_topic_that_is_joined_has_as_many_partitions_as_the_table() -> None:
    program = app()
    users = program.table("users", name="users")
    program.stream("orders").repartition(first, key=bytes, name="by-user").join(users, first).to("out")
    assert internal_partitions(program.topology, {"orders": 8, "users": 2}) == {
        "shop-by-user-repartition": 2,
        "shop-users-changelog": 2,
    }


def test_joined_repartition_topics_have_equal_numbers() -> None:
    program = app()
    table = program.stream("a").group_by(first, key=bytes, name="left").count(name="counts")
    program.stream("b").repartition(first, key=bytes, name="right").join(table, first).to("out")
    found = internal_partitions(program.topology, {"a": 2, "b": 5})
    assert found == {"shop-left-repartition": 5, "shop-right-repartition": 5, "shop-counts-changelog": 5}


def test_joined_topics_of_different_numbers_are_refused() -> None:
    program = app()
    program.stream("orders").join(program.table("users", name="users"), first).to("out")
    with pytest.raises(TopologyError, match="must be co-partitioned: orders has 4, users has 3"):
        internal_partitions(program.topology, {"orders": 4, "users": 3})


def test_topics_without_a_store_between_them_may_differ() -> None:
    program = app()
    program.stream("a", "b").to("out")
    assert internal_partitions(program.topology, {"a": 4, "b": 3}) == {}


def test_missing_topics_are_named() -> None:
    program = app()
    program.stream("a", "b", "c").to("out")
    with pytest.raises(TopologyError, match="do not exist: a, c"):
        internal_partitions(program.topology, {"b": 1})


def test_an_internal_topic_of_another_number_is_refused() -> None:
    program = app()
    program.stream("lines").group_by_key().count(name="counts")
    with pytest.raises(TopologyError, match="shop-counts-changelog has 2 partitions, but 4 are needed"):
        internal_partitions(program.topology, {"lines": 4, "shop-counts-changelog": 2})


def test_state_behind_a_repartition_stays_when_the_input_gains_partitions() -> None:
    program = app()
    program.stream("lines").group_by(first, key=bytes, name="words").count(name="counts")
    internal = {"shop-words-repartition": 2, "shop-counts-changelog": 2}
    assert internal_partitions(program.topology, {"lines": 4, **internal}) == internal


def test_a_sub_topology_may_read_a_repartition_topic_that_it_writes() -> None:
    program = app()
    words = program.stream("lines").repartition(name="words")
    words.repartition(first, key=bytes, name="again").join(words.to_table(name="latest"), first)
    assert set(internal_partitions(program.topology, {"lines": 3}).values()) == {3}
