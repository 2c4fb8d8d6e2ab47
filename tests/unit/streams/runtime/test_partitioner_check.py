"""Inputs of a join that were written with different partitioners. Covers: streams/runtime/partitioner_check."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from zlib import crc32

import pytest

from ottla.client import murmur2
from ottla.streams import App
from ottla.streams.runtime.partitioner_check import PartitionerCheck

Partitioner = Callable[[bytes], int]
PARTITIONS = 6


def java(key: bytes) -> int:
    return murmur2(key) & 0x7FFFFFFF


def custom(key: bytes) -> int:
    return int(key)


def observe(written: dict[str, tuple[Partitioner, range]]) -> None:
    app = App("app", "127.0.0.1:1")
    users = app.table("users", name="users")
    app.stream("orders").join(users, max).merge(app.stream("unjoined")).to("out")
    app.stream("clicks").repartition(name="clicks").join(users, max)
    app.table("items", name="items").join(app.table("brands", name="brands"), max, foreign_key=bytes, name="j")
    check = PartitionerCheck(app.topology, defaultdict(lambda: PARTITIONS), lambda _: None)
    for topic, (partitioner, numbers) in written.items():
        for key in (b"%d" % number for number in numbers):
            check.observe(topic, partitioner(key) % PARTITIONS, [None, b"", key])


@pytest.mark.parametrize(
    "written",
    [
        {"users": (crc32, range(100)), "orders": (java, range(100, 200))},
        {"orders": (java, range(100, 105)), "users": (crc32, range(100))},
        {"users": (crc32, range(5)), "orders": (java, range(5))},
        {"users": (crc32, range(5)), "app-clicks-repartition": (java, range(100, 103))},
    ],
)
def test_one_warning_names_the_topic_and_the_setting(
    written: dict[str, tuple[Partitioner, range]], caplog: pytest.LogCaptureFixture
) -> None:
    observe(written)
    (message,) = caplog.messages
    assert message.startswith("topic users has its keys in other partitions")
    assert "partitioner=murmur2_random" in message


def test_an_unknown_partitioner_is_not_blamed_on_librdkafka(caplog: pytest.LogCaptureFixture) -> None:
    observe({"brands": (custom, range(50)), "app-j-subscription-registration-topic": (java, range(50, 60))})
    (message,) = caplog.messages
    assert message.startswith("topic brands")
    assert "custom partitioner" in message


@pytest.mark.parametrize("partitioner", [java, crc32, custom])
def test_inputs_that_agree_or_do_not_meet_cause_no_warning(
    partitioner: Partitioner, caplog: pytest.LogCaptureFixture
) -> None:
    agreeing = dict.fromkeys(["users", "orders", "items"], (partitioner, range(100)))
    other = dict.fromkeys(["unjoined", "app-j-subscription-response-topic"], (lambda key: java(key) + 1, range(100)))
    observe(agreeing | other)
    assert caplog.messages == []
