"""The event store against a broker."""

import marshal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest
from msgspec import Struct

from harness.memory_registry import MemoryRegistry
from harness.proxy import Proxy
from ottla.client import (
    Append,
    ConfigResource,
    ConflictError,
    History,
    IncompleteHistoryError,
    LoadedState,
    OutcomeUnknownError,
    RecordedEvent,
    RecordTooLargeError,
    TopicPartition,
    TopicRecreatedError,
    UnknownTopicError,
)
from ottla.client.sync import Admin, Consumer, EventStore, Producer
from ottla.formats import LONG, AvroSerializer, JsonSerializer, SchemaDeserializer
from ottla.wire.apis import ApiKey


@dataclass
class Deposited:
    amount: int


@dataclass
class Withdrawn:
    amount: int


class Opened(Struct, tag=True):
    owner: str


class Closed(Struct, tag=True):
    owner: str


def test_threads_that_share_a_store_lose_no_update(bootstrap: str, indexed_topic: Callable[..., str]) -> None:
    def count_up(number: int) -> None:
        store.append(f"own-{number}", [Deposited(1)], expected=-1)
        key = f"shared-{number % 3}"
        while True:
            history = store.load(key)
            count = len(history.events) // 2
            try:
                store.append(key, [Deposited(count), Withdrawn(count)], expected=history.version)
            except ConflictError:
                continue
            return

    topic = indexed_topic(2)
    with EventStore(bootstrap, topic, Deposited | Withdrawn) as store, ThreadPoolExecutor(8) as pool:
        list(pool.map(count_up, range(60)))
        for number in range(3):
            events = store.load(f"shared-{number}").events
            assert events == [kind(count) for count in range(20) for kind in (Deposited, Withdrawn)]
    with Admin(bootstrap) as admin:
        partition = TopicPartition(topic, 0)
        assert len(admin.describe_producers([partition])[partition]) == 1


def test_snapshots_empty_appends_and_tombstones(bootstrap: str, topic: str) -> None:
    with (
        EventStore.from_config({"bootstrap.servers": bootstrap}, topic=topic) as store,
        Producer(bootstrap) as producer,
    ):
        assert store.load("k") == History(events=[], offsets=[], version=-1)
        assert store.append("k", [], expected=-1) == -1
        assert store.append("k", [b"a", b""], expected=-1) == 1
        assert store.append("other", [b"x"], expected=-1) == 2
        assert store.load("k", after=0) == History(events=[b""], offsets=[1], version=1)
        assert store.load("k", after=1) == History(events=[], offsets=[], version=1)
        with pytest.raises(ConflictError, match="expected 0, actual 1"):
            store.append("k", [], expected=0)
        for foreign in (2, 99):
            with pytest.raises(IncompleteHistoryError, match=f"no record at offset {foreign}"):
                store.load("k", after=foreign)
        producer.send(topic, None, key=b"k")
        assert store.load("k") == History(events=[], offsets=[], version=3, deleted_at=3)
        store.append("k", [b"again"], expected=3)
        assert store.load("k").events == store.load("k", after=3).events == [b"again"]
        with pytest.raises(IncompleteHistoryError, match="tombstone at offset 3"):
            store.load("k", after=1)


def test_versions_are_plain_integers_and_ids_plain_text(bootstrap: str, topic: str) -> None:
    """YAML and `marshal` refuse a subclass."""
    with EventStore(bootstrap, topic, Deposited, state=int, fold=lambda total, event: total + event.amount) as store:
        appended = store.append("k", [Deposited(1)], expected=-1)
        [many, many_id] = store.append_many([Append("a", [Deposited(1)], -1), Append("b", [Deposited(1)], "-1")])
        history = store.load("k")
        loaded = store.load_state("k")
        [recorded] = history.recorded
        versions = [appended, store.append("k", [], expected=0), history.version, loaded.version, recorded.version]
        assert marshal.loads(marshal.dumps([*versions, many, store.load("new").version])) == [0, 0, 0, 0, 0, 1, -1]
        assert history.version_id == loaded.version_id == recorded.version_id != many_id == store.load("b").version_id
        assert store.append("k", [], expected=history.version_id) == history.version_id
    for value, kind in ((history, History[Deposited]), (recorded, RecordedEvent[Deposited]), (loaded, LoadedState)):
        assert msgspec.json.decode(msgspec.json.encode(value), type=kind) == value


def test_an_integer_warns_where_it_may_be_of_another_history(
    bootstrap: str, topic: str, caplog: pytest.LogCaptureFixture
) -> None:
    with (
        EventStore(bootstrap, topic) as store,
        EventStore(bootstrap, topic) as other,
        Producer(bootstrap) as producer,
    ):
        store.append("k", [b"a"], expected=store.append("k", [b"a"], expected=-1))
        other.append("k", [b"a"], expected=store.load("k").version)
        store.load("k", after=store.load("k").version_id)
        assert "plain integer" not in caplog.text
        assert store.load("k", after=1).events == store.load("k", after=1).events == [b"a"]
        assert store.append("k", [b"a"], expected=producer.send(topic, b"a", key=b"k").offset) == 4
    assert caplog.text.count("after= is a plain integer") == caplog.text.count("expected= is a plain integer") == 1


def test_deleted_records_need_a_snapshot_or_consent(bootstrap: str, topic: str) -> None:
    with EventStore(bootstrap, topic) as store, Admin(bootstrap) as admin:
        store.append("k", [b"a", b"b", b"c"], expected=-1)
        admin.delete_records({TopicPartition(topic, 0): 2})
        for after in (-1, 0):
            with pytest.raises(IncompleteHistoryError, match="below offset 2 were deleted"):
                store.load("k", after=after)
        assert store.load("k", after=1).events == [b"c"]
    with EventStore(bootstrap, topic, allow_incomplete=True) as store:
        assert store.load("k").events == [b"c"]


def test_compaction_is_refused_and_retention_warned_of(
    bootstrap: str, indexed_topic: Callable[..., str], caplog: pytest.LogCaptureFixture
) -> None:
    compacted = indexed_topic(config={"cleanup.policy": "compact"})
    with EventStore(bootstrap, compacted) as store, pytest.raises(IncompleteHistoryError, match="compacted"):
        store.load("k")
    with EventStore(bootstrap, indexed_topic(config={"retention.ms": "86400000"})) as store:
        store.load("k")
        store.load("k")
    assert caplog.text.count("finite retention") == 1


def test_an_append_is_never_split(bootstrap: str, indexed_topic: Callable[..., str]) -> None:
    event = bytes(100_000)
    with EventStore(bootstrap, indexed_topic(config={"max.message.bytes": "600000"})) as store:
        with pytest.raises(RecordTooLargeError, match=r"11 events.*max_request_size"):
            store.append("k", [event] * 11, expected=-1)
        with pytest.raises(RecordTooLargeError, match=r"7 events.*max.message.bytes"):
            store.append("k", [event] * 7, expected=-1)
        for version in (-1, 4, 9):
            store.append("k", [event] * 5, expected=version)
        assert store.load("k").offsets == list(range(15))


def test_a_store_neither_creates_its_topic_nor_follows_a_new_one(bootstrap: str, topic: str) -> None:
    with EventStore(bootstrap, topic) as store, Admin(bootstrap) as admin:
        store.append("k", [b"old"], expected=-1)
        admin.delete_topics([topic])
        with pytest.raises(UnknownTopicError), EventStore(bootstrap, topic):
            pass
        admin.create_topic(topic, partitions=1, config={"ottla.key.index": "true"})
        with EventStore(bootstrap, topic) as new:
            new.append("k", [b"new"], expected=-1)
        for _ in ("stale metadata", "new metadata"):
            with pytest.raises(TopicRecreatedError):
                store.load("k")
            with pytest.raises(TopicRecreatedError):
                store.append("k", [b"decided on old"], expected=0)


@pytest.mark.parametrize("classes", [(Opened, Closed), (Deposited, Withdrawn)])
@pytest.mark.parametrize(("kind", "in_header"), [(AvroSerializer, False), (JsonSerializer, True)])
def test_events_with_a_registered_schema(bootstrap: str, topic: str, kind: Any, in_header: bool, classes: Any) -> None:
    registry = MemoryRegistry()
    union = classes[0] | classes[1]
    events = [member("ann" if issubclass(member, Struct) else 5) for member in classes]

    def new_store() -> EventStore:
        serializer = kind(registry, union, id_in_header=in_header)
        deserializer = SchemaDeserializer(registry, union)
        return EventStore(bootstrap, topic, serializer=serializer, deserializer=deserializer, key_serializer=LONG)

    with new_store() as writer, new_store() as reader:
        writer.append(7, events, expected=-1)
        assert reader.load(7).events == events
    with Consumer(bootstrap, topics=[topic], value_deserializer=SchemaDeserializer(registry, union)) as consumer:
        assert [record.value for batch in consumer.read_ranges() for record in batch] == events


def test_a_lost_answer_is_no_conflict(bootstrap: str, topic: str, proxy: Proxy) -> None:
    with EventStore(bootstrap, topic) as store:
        store.append("k", [b"a"], expected=-1)
        proxy.cut("answers")
        assert store.append("k", [b"b", b"c"], expected=0) == 2
        assert store.load("k").events == [b"a", b"b", b"c"]


def test_a_late_attempt_of_a_rejected_append_is_not_taken_for_the_next(
    bootstrap: str, topic: str, proxy: Proxy
) -> None:
    with EventStore(bootstrap, topic) as store, Producer(bootstrap) as other:
        proxy.hold(ApiKey.PRODUCE)
        with pytest.raises(OutcomeUnknownError):
            store.append("k", [b"late"], expected=0)
        other.send(topic, b"makes the condition true", key=b"k")
        proxy.release(proxy.held[-1])
        assert store.load("k", after=0).events == [b"late"]
        assert store.append("next", [b"x"], expected=-1) == 2


def test_a_store_does_not_overlook_partitions_that_were_added_without_the_index(bootstrap: str, topic: str) -> None:
    with EventStore(bootstrap, topic) as old, Admin(bootstrap) as admin:
        old.append("a", [b"before its key moves"], expected=-1)
        admin.alter_configs({ConfigResource("topic", topic): {"ottla.key.index": "false"}})
        admin.create_partitions({topic: 3})
        admin.alter_configs({ConfigResource("topic", topic): {"ottla.key.index": "true"}})
        with EventStore(bootstrap, topic) as new:
            new.append("k", [b"in a new partition"], expected=-1)
            with pytest.raises(IncompleteHistoryError, match="has a record in partition 0"):
                new.append("a", [b"created twice"], expected=-1)
        assert admin.latest_record(topic, b"k").partition > 0
        with pytest.raises(IncompleteHistoryError, match="from 1 to 3 partitions"):
            old.load("k")
