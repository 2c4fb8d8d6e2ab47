"""Checkpoints of changelogs in the metadata of offsets, and what counts as a loss."""

from __future__ import annotations

import struct
from base64 import b64encode
from itertools import product
from random import Random
from typing import Any
from zlib import crc32

import pytest
from msgspec.structs import replace

from ottla.operations.applications.processor_metadata import METADATA_BYTES_MAX
from ottla.streams.runtime.checkpoints import (
    Checkpoint,
    decode,
    decode_processor_metadata,
    decode_subtopology,
    encode,
    find_loss,
    library_of,
    with_topic_ids,
)

COMMITTED = Checkpoint(topic_id=b"a" * 16, start_offset=5, end_offset=100)
KAFKA_STREAMS = "AgAAAYvP5WgA"
"""Its metadata: version 2 and the partition's time."""


def test_each_changelog_finds_its_own_checkpoint() -> None:
    other = Checkpoint(topic_id=b"b" * 16, start_offset=0, end_offset=2**62, lost=True)
    metadata = encode({"shop-a-changelog": COMMITTED, "shop-b-changelog": other})
    assert [decode(metadata, f"shop-{store}-changelog") for store in "abc"] == [COMMITTED, other, None]


def test_a_restore_replaces_the_ids_of_restored_changelogs_and_nothing_else() -> None:
    other = replace(COMMITTED, topic_id=b"b" * 16)
    new_ids = {COMMITTED.topic_id: b"n" * 16}
    restored = replace(COMMITTED, topic_id=b"n" * 16)
    metadata = encode({"a": COMMITTED, "b": other}, {"mark": 7}, 3)
    assert with_topic_ids(metadata, new_ids) == encode({"a": restored, "b": other}, {"mark": 7}, 3)
    entry = struct.pack(">I16sqq?", crc32(b"a"), COMMITTED.topic_id, 5, 100, False)
    assert decode(with_topic_ids(f"ottla-changelogs-1:{b64encode(entry).decode()}", new_ids), "a") == restored
    assert [with_topic_ids(text, new_ids) for text in (KAFKA_STREAMS, "a nöte")] == [KAFKA_STREAMS, "a nöte"]


def test_a_task_without_state_commits_no_metadata() -> None:
    assert encode({}) == ""


def test_the_metadata_fits_the_brokers_limit_however_many_stores_there_are() -> None:
    topics = [f"{number}{'x' * 240}" for number in range(500)]
    metadata = encode(dict.fromkeys(topics, COMMITTED))
    assert len(metadata) <= METADATA_BYTES_MAX
    fitting = [topic for topic in topics if decode(metadata, topic) == COMMITTED]
    assert len(fitting) >= 80
    assert fitting == topics[: len(fitting)]


@pytest.mark.parametrize("metadata", ["", KAFKA_STREAMS, "ottla-changelogs-1:AAAA", "ottla-changelogs-1:é"])
def test_foreign_metadata_has_no_checkpoint(metadata: str) -> None:
    assert decode(metadata, "shop-a-changelog") is None


@pytest.mark.parametrize(
    ("change", "loss"),
    [
        ({}, None),
        ({"end_offset": 200}, None),
        ({"end_offset": 99}, "it ends at offset 99, but was committed up to offset 100"),
        ({"topic_id": b"b" * 16, "end_offset": 200}, "the topic was deleted"),
        ({"start_offset": 6}, "its records before offset 6 were deleted"),
    ],
)
def test_a_changelog_must_cover_its_checkpoint(change: dict[str, Any], loss: str | None) -> None:
    assert find_loss(COMMITTED, replace(COMMITTED, **change), may_expire=False) == loss


def test_state_may_expire_where_the_topic_says_so() -> None:
    assert find_loss(COMMITTED, replace(COMMITTED, start_offset=100), may_expire=True) is None
    assert find_loss(COMMITTED, replace(COMMITTED, end_offset=99), may_expire=True) is not None


def test_an_empty_changelog_has_nothing_to_lose() -> None:
    empty = replace(COMMITTED, start_offset=0, end_offset=0)
    assert find_loss(empty, replace(empty, topic_id=b"b" * 16), may_expire=False) is None


def test_processor_metadata_is_committed_with_checkpoints_and_the_highest_value_counts() -> None:
    checkpoint = Checkpoint(topic_id=bytes(16), start_offset=1, end_offset=2)
    crowded = encode({f"topic{number}": checkpoint for number in range(500)}, {"a": 5, "b": 2**63 - 1})
    assert len(crowded) <= METADATA_BYTES_MAX
    assert decode(crowded, "topic0") == checkpoint
    others = [encode({}, {"a": 7, "b": 1}), "", "AgAAAAAAAAAB"]
    assert decode_processor_metadata([crowded, *others]) == {"a": 7, "b": 2**63 - 1, "stream-time": 1}


def test_the_metadata_of_a_join_with_many_tables_fits_into_an_offset() -> None:
    random = Random(1)
    fields = ("order:event-time", "order:newest-record", "order:held-from", "versions.stream-time", "versions.end")
    names = (f"Join-{number}-{field}" for number in range(30) for field in fields)
    entries = {name: 1_700_000_000_000 + random.randrange(10**7) for name in ("stream-time", *names)}
    metadata = encode({"topic": COMMITTED}, entries, subtopology=3)
    assert len(metadata) <= METADATA_BYTES_MAX
    assert decode_processor_metadata([metadata]) == entries
    assert (decode(metadata, "topic"), decode_subtopology(metadata)) == (COMMITTED, 3)
    assert decode_processor_metadata([metadata[:400], metadata[:4] + metadata[8:]]) == {}


def test_processor_metadata_of_any_size_leaves_room_for_the_checkpoints() -> None:
    topics = [f"topic{number}" for number in range(10)]
    for count in range(0, 120, 3):
        entries = {f"Join-{number}-order:event-time": 1_700_000_000_000 + number for number in range(count)}
        metadata = encode(dict.fromkeys(topics, COMMITTED), entries)
        assert decode_processor_metadata([metadata]) == entries
        assert [decode(metadata, topic) for topic in topics] == [COMMITTED] * len(topics)


def test_processor_metadata_has_the_format_of_kafka_streams() -> None:
    metadata = b64encode(b"\2" + (70).to_bytes(8) + b"\0\0\0\1\0\0\0\5sales" + (60).to_bytes(8)).decode()
    assert encode({}, {"sales": 60, "stream-time": 70}) == metadata
    assert decode_processor_metadata([metadata]) == {"sales": 60, "stream-time": 70}
    assert decode_processor_metadata([metadata[:-4], "by hand", "AQAAAAAAAAAB"]) == {}


def test_the_subtopology_follows_any_number_of_checkpoints() -> None:
    for count in (0, 1, 500):
        metadata = encode({f"topic{number}": COMMITTED for number in range(count)}, {"a": 5}, subtopology=258)
        assert len(metadata) <= METADATA_BYTES_MAX
        assert (decode_subtopology(metadata), library_of(metadata)) == (258, "ottla")
        assert (decode_processor_metadata([metadata]), decode(metadata, "topic0")) == (
            {"a": 5},
            COMMITTED if count else None,
        )


def test_the_metadata_of_release_0_2_0_is_still_read() -> None:
    entry = struct.pack(">I16sqq?", crc32(b"a-changelog"), bytes(16), 1, 2, False)
    metadata = "ottla-changelogs-1:" + b64encode(entry).decode()
    assert decode(metadata, "a-changelog") == Checkpoint(topic_id=bytes(16), start_offset=1, end_offset=2)
    assert (decode_subtopology(metadata), library_of(metadata)) == (None, "ottla")


def test_offsets_of_kafka_streams_are_told_from_those_of_plain_consumers() -> None:
    for version, time in product((1, 2), (-1, 0, 1_800_000_000_000)):
        assert library_of(b64encode(struct.pack(">bq", version, time)).decode()) == "kafka-streams"
    assert [library_of(text) for text in ("", "by hand", "AgentNumberSeven", "é")] == [None] * 4
