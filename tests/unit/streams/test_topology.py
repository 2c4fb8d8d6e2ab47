"""Programs become sub-topologies, and wrong ones are refused with a reason. Covers: streams/topology, streams/dsl."""

from __future__ import annotations

import pytest

from ottla.streams import App, TopologyError


def app() -> App:
    return App("shop", "127.0.0.1:1")


def test_a_repartition_topic_divides_a_program() -> None:
    program = app()
    counts = program.stream("lines", value=str).group_by(str.lower, key=str, name="words").count(name="word-counts")
    counts.to_stream().to("counts")
    assert program.topology.describe() == (
        "Topologies of shop:\n"
        "  Sub-topology: 0\n"
        "    Source: lines\n"
        "    Sink: shop-words-repartition\n"
        "  Sub-topology: 1\n"
        "    Source: shop-words-repartition\n"
        "    Store: word-counts\n"
        "    Sink: counts"
    )


def test_a_store_used_by_two_streams_keeps_them_together() -> None:
    program = app()
    users = program.table("users", name="users")
    for topic in ("orders", "returns"):
        program.stream(topic).join(users, lambda one, _: one).to("out")
    program.stream("other").to("out")
    assert [part.topics for part in program.topology.split()] == [("orders", "returns", "users"), ("other",)]


def test_names_of_internal_topics_are_those_of_kafka_streams() -> None:
    topology = app().topology
    assert topology.changelog("word-counts") == "shop-word-counts-changelog"
    assert topology.repartition("words") == "shop-words-repartition"


def test_a_topic_is_read_once() -> None:
    program = app()
    program.stream("lines").to("a")
    program.stream("lines").to("b")
    with pytest.raises(TopologyError, match="'lines' is read twice"):
        program.topology.split()


@pytest.mark.parametrize("name", ["", "a b", "../up", "ä", "x" * 240])
def test_a_name_that_no_topic_can_have_is_refused(name: str) -> None:
    with pytest.raises(TopologyError):
        app().stream("lines").group_by_key().count(name=name)


def test_a_program_needs_a_name_for_its_topics() -> None:
    with pytest.raises(TopologyError, match="cannot be named 'my shop'"):
        App("my shop", "127.0.0.1:1")


def test_two_stores_of_one_name_are_refused() -> None:
    program = app()
    program.table("users", name="same")
    with pytest.raises(TopologyError, match="'same' is used twice"):
        program.stream("lines").group_by_key().count(name="same")


def test_keys_that_were_changed_must_be_brought_together_before_they_are_used() -> None:
    program = app()
    changed = program.stream("lines", value=str).map_pairs(lambda _, line: (line, 1), key=str, value=int)
    with pytest.raises(TopologyError, match="use group_by"):
        changed.map(lambda one: one).group_by_key()
    with pytest.raises(TopologyError, match="use repartition"):
        changed.join(program.table("users", key=str, name="users"), lambda one, _: one)
    changed.repartition(str, key=str, name="again").group_by_key().count(name="count")


def test_a_table_of_another_program_is_refused() -> None:
    users = App("other", "127.0.0.1:1").table("users", name="users")
    with pytest.raises(TopologyError, match="another App"):
        app().stream("orders").join(users, lambda one, _: one)


def test_another_way_to_treat_errors_is_refused() -> None:
    with pytest.raises(ValueError, match="'stop' or 'skip', not 'ignore'"):
        App("shop", "127.0.0.1:1", on_error="ignore")  # type: ignore[arg-type]
