"""Version ids, and the memory of the events for which integer versions were returned."""

import pickle

import msgspec
import pytest

from ottla.client import ConfigError, ConsumerRecord, History
from ottla.client._cluster.metadata import TopicMetadata
from ottla.client._history.events import with_metadata
from ottla.client._history.returned_versions import OFFSETS_MAX, ReturnedVersions
from ottla.client._history.version import Version, version_argument, version_of
from ottla.model import Uuid

TEXT = "41-9f3c2a7d1e0b5a64"
RECORD = ConsumerRecord("t", 0, 41, 1_800_000_000_000, b"k", b"v", (("ottla.event.id", b"a"),))


def test_a_pickled_history_keeps_its_metadata() -> None:
    history = with_metadata(History(events=[1], offsets=[41], version=41), Version.parse(TEXT), [RECORD])
    copy = pickle.loads(pickle.dumps(history))
    assert (copy.version_id, copy.recorded[0].id) == (TEXT, "a")


@pytest.mark.parametrize("given", ["41", "", "41-", "-2", -2, "9" * 19 + TEXT[2:]])
def test_a_malformed_version_is_refused(given: int | str) -> None:
    with pytest.raises(ConfigError, match="after"):
        version_argument("after", given)


def test_the_memory_is_bounded_and_keeps_the_versions_of_snapshots_in_use() -> None:
    topic = TopicMetadata(name="t", topic_id=Uuid(b"1" * 16), internal=False, partitions={})
    returned = ReturnedVersions()
    for offset in range(OFFSETS_MAX + 1):
        returned.add(topic, b"k", Version(offset, "old"))
        assert returned.topics_with_other_event("t", b"k", Version(0, "new")) == {topic.topic_id}
    kept = [returned.latest(topic, b"k", offset) for offset in range(3)]
    assert kept == [Version(0, "old"), None, Version(2, "old")]


def test_the_stored_text_depends_on_the_event_and_not_on_its_place() -> None:
    text = "41-d92988ac037d6017"
    assert version_of(RECORD).text == text
    for same in ({"topic": "copy"}, {"leader_epoch": 7}, {"headers": (("mirror", b""), *RECORD.headers)}):
        assert version_of(msgspec.structs.replace(RECORD, **same)).text == text
    for other in ({"key": b"j"}, {"value": None}, {"timestamp": 1}, {"headers": ()}):
        assert version_of(msgspec.structs.replace(RECORD, **other)).text != text
