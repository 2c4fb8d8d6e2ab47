"""Event ids and appends to several keys, against a broker. Of two partitions, `ann` and `bob` are in different ones."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from uuid import UUID

import pytest

from harness.clusters import ottla_command
from harness.proxy import Proxy
from ottla import client
from ottla.client import (
    Append,
    ConflictError,
    DuplicateEventError,
    NewEvent,
    OutcomeUnknownError,
    murmur2,
)
from ottla.client._history import appender
from ottla.client.sync import Consumer, EventStore, Producer, ShareConsumer
from ottla.testing import KafkaBroker
from ottla.wire.apis import ApiKey

ANN, BOB = (
    next(key for key in (b"%b%d" % (name, n) for n in range(9)) if murmur2(key) % 2 == partition)
    for partition, name in enumerate((b"ann", b"bob"))
)
KILLED_BEFORE_COMMIT = """
import os, sys
from ottla.client import Append, Producer
from ottla.client.sync import EventStore

Producer.commit_transaction = lambda self: os._exit(0)
with EventStore(*sys.argv[1:3]) as store:
    store.append_many([Append(key, [b"aborted"], 0) for key in sys.argv[3:]])
sys.exit(1)
"""


def transfer(expected: tuple[int | str, int | str], event_id: str | None = None) -> list[Append[bytes]]:
    return [
        Append(BOB, [NewEvent(b"in", event_id)], expected[1]),
        Append(ANN, [NewEvent(b"out", event_id)], expected[0]),
    ]


@pytest.mark.parametrize("time_type", ["CreateTime", "LogAppendTime"])
def test_events_have_metadata(bootstrap: str, indexed_topic: Callable[..., str], time_type: str) -> None:
    topic = indexed_topic(config={"message.timestamp.type": time_type})
    with EventStore(bootstrap, topic) as store, Producer(bootstrap) as producer:
        producer.send(topic, b"plain", key=b"k", timestamp_ms=7)
        events = [b"bare", NewEvent(b"traced", headers={"trace": b"t"})]
        version = store.append("k", events, expected=store.load("k").version_id)
        plain, bare, traced = store.load("k").recorded
    assert (plain.event, plain.id, plain.timestamp == 7) == (b"plain", None, time_type == "CreateTime")
    assert UUID(bare.id) != UUID(traced.id)
    assert (bare.headers, traced.headers) == ((), (("trace", b"t"),))
    assert (traced.version, traced.version_id) == (2, version)


def test_only_the_same_ids_repeat_an_append(bootstrap: str, topic: str) -> None:
    def append(ids: str, expected: int) -> int:
        return store.append("k", [NewEvent(b"v", event_id) for event_id in ids], expected=expected)

    with EventStore(bootstrap, topic) as store:
        assert [append("ab", -1), append("c", 1), append("ab", -1), append("ab", 2)] == [1, 2, 1, 1]
        for ids in ("a", "b", "ba", "bc", "abc", "cd", "da"):
            with pytest.raises(DuplicateEventError, match="only a part of an earlier one"):
                append(ids, 2)
        with pytest.raises(DuplicateEventError):
            store.append_many([Append("k", [NewEvent(b"v", "c")], 2), Append("new", [NewEvent(b"v", "c")], -1)])
        assert [event.id for event in store.load("k").recorded] == ["a", "b", "c"]


def test_keys_of_two_appends_with_the_same_ids_are_no_repetition(bootstrap: str, topic: str) -> None:
    def append(keys: str) -> list[int]:
        return list(store.append_many([Append(key, [NewEvent(b"v", "t")], -1) for key in keys]))

    with EventStore(bootstrap, topic) as store:
        assert [append("ab"), append("cd"), append("ba")] == [[0, 1], [2, 3], [1, 0]]
        with pytest.raises(DuplicateEventError, match="from another append than key b'a'"):
            append("ac")


@pytest.mark.parametrize("partitions", [1, 2])
def test_racing_repetitions_are_written_once(
    bootstrap: str, indexed_topic: Callable[..., str], partitions: int
) -> None:
    def repeat(_: int) -> tuple[str, ...]:
        while True:
            try:
                return tuple(store.append_many(transfer(("-1", "-1"), "t")))
            except ConflictError:
                continue  # The winner's transaction is still open.

    with EventStore(bootstrap, indexed_topic(partitions)) as store, ThreadPoolExecutor(4) as pool:
        [versions] = set(pool.map(repeat, range(4)))
        assert versions == (store.load(BOB).version_id, store.load(ANN).version_id)
        assert store.load(ANN).events + store.load(BOB).events == [b"out", b"in"]


@pytest.mark.parametrize("partitions", [1, 2])
def test_a_conflict_names_its_key_and_leaves_no_record(
    bootstrap: str, indexed_topic: Callable[..., str], partitions: int
) -> None:
    topic = indexed_topic(partitions)
    with EventStore(bootstrap, topic) as store:
        bob, ann = store.append_many(transfer((-1, -1)))
        for key, expected in ((ANN, (-1, bob)), (BOB, (ann, -1))):
            with pytest.raises(ConflictError, match=key.decode()) as conflict:
                store.append_many(transfer(expected))
            assert conflict.value.key == key
    with Consumer(bootstrap, topics=[topic], isolation_level="read_uncommitted") as consumer:
        assert sum(map(len, consumer.read_ranges())) == 2


def test_a_lost_answer_to_the_commit_is_no_failure(
    bootstrap: str, indexed_topic: Callable[..., str], monkeypatch: pytest.MonkeyPatch
) -> None:
    commit = client.Producer.commit_transaction

    async def commit_unanswered(producer: client.Producer) -> None:
        await commit(producer)
        raise ConnectionError("lost")

    monkeypatch.setattr(client.Producer, "commit_transaction", commit_unanswered)
    with EventStore(bootstrap, indexed_topic(2)) as store:
        versions = store.append_many(transfer(("-1", "-1")))
        assert versions == [store.load(key).version_id for key in (BOB, ANN)]
        assert store.load(ANN).events == [b"out"]


def test_an_unknown_outcome_is_settled_by_a_repetition(bootstrap: str, topic: str, proxy: Proxy) -> None:
    events = [NewEvent(b"late", "once")]
    with EventStore(bootstrap, topic) as store, Producer(bootstrap) as other:
        proxy.hold(ApiKey.PRODUCE)
        with pytest.raises(OutcomeUnknownError):
            store.append("k", events, expected=0)
        other.send(topic, b"makes the condition true", key=b"k")
        proxy.release(proxy.held[-1])
        store.append("k", [b"later"], expected=store.load("k").version)
        assert store.append("k", events, expected=0) == 1


def test_a_killed_writer_frees_its_keys_and_no_default_consumer_gets_its_events() -> None:
    with KafkaBroker(config={"transaction.abort.timed.out.transaction.cleanup.interval.ms": "100"}) as broker:
        bootstrap = broker.bootstrap_servers
        with client.sync.Admin(bootstrap) as admin:
            admin.create_topic("t", partitions=2, config={"ottla.key.index": "true", "retention.ms": "-1"})
        with (
            EventStore(bootstrap, "t") as store,
            Consumer(bootstrap, topics=["t"], auto_offset_reset="earliest") as live,
        ):
            ann, bob = (store.append(key, [b"first"], expected=-1) for key in (ANN, BOB))
            assert [record.value for record in read(live, 2)] == [b"first"] * 2
            subprocess.run([sys.executable, "-c", KILLED_BEFORE_COMMIT, bootstrap, "t", ANN, BOB], check=True)
            while True:
                assert store.load(ANN).events == [b"first"]
                try:
                    store.append_many(transfer((ann, bob)))
                    break
                except ConflictError:
                    continue
            assert sorted(record.value for record in read(live, 2)) == [b"in", b"out"]
        for isolation_level, aborted in ((None, 0), ("read_uncommitted", 2)):
            with Consumer(bootstrap, topics=["t"], isolation_level=isolation_level) as consumer:
                values = [record.value for batch in consumer.read_ranges() for record in batch]
            assert (values.count(b"aborted"), len(values)) == (aborted, 4 + aborted)


def test_share_groups_and_the_command_get_no_open_or_aborted_append(
    bootstrap: str, indexed_topic: Callable[..., str], monkeypatch: pytest.MonkeyPatch
) -> None:
    topic = indexed_topic(2)
    commit = client.Producer.commit_transaction
    is_written = threading.Event()
    may_fail = threading.Event()

    async def fail(_: client.Producer) -> None:
        is_written.set()
        await asyncio.to_thread(may_fail.wait)
        raise ValueError("no commit")

    def consume(*options: str) -> tuple[list[bytes], bytes]:
        command = [*ottla_command(), "consume", topic, "--exit", "-b", bootstrap, *options]
        done = subprocess.run(command, capture_output=True, check=True, timeout=100)
        return sorted(done.stdout.split()), done.stderr

    monkeypatch.setattr(appender, "TRANSACTION_TIMEOUT_MS", 600_000)
    monkeypatch.setattr(client.Producer, "commit_transaction", fail)
    with (
        EventStore(bootstrap, topic) as store,
        ThreadPoolExecutor(1) as pool,
        share_consumer(bootstrap, topic, "live") as live,
    ):
        ann, bob = (store.append(key, [b"first"], expected=-1) for key in (ANN, BOB))
        failing = pool.submit(store.append_many, [Append(ANN, [b"aborted"], ann), Append(BOB, [b"aborted"], bob)])
        try:
            assert is_written.wait(60)
            assert [record.value for record in read(live, 2)] == [b"first"] * 2
            values, notes = consume()
            assert values == [b"first"] * 2
            assert b"ends before an open transaction" in notes
            assert not live.get_many(9, 0.2)
        finally:
            may_fail.set()
        assert isinstance(failing.exception(), ValueError)
        monkeypatch.setattr(client.Producer, "commit_transaction", commit)
        store.append_many(transfer((store.load(ANN).version, store.load(BOB).version)))
        assert sorted(record.value for record in read(live, 2)) == [b"in", b"out"]
    committed = [b"first", b"first", b"in", b"out"]
    everything = [b"aborted", b"aborted", *committed]
    assert consume() == (committed, b"")
    assert consume("--isolation", "read_uncommitted")[0] == everything
    for config, expected in (({}, committed), ({"share.isolation.level": "read_uncommitted"}, everything)):
        with share_consumer(bootstrap, topic, f"late-{len(config)}", config) as late:
            assert sorted(record.value for record in read(late, len(expected))) == expected


def test_other_transactions_leave_a_default_consumer_as_it_is(bootstrap: str, topic: str) -> None:
    with Producer(bootstrap, transactional_id=topic) as producer, producer.transaction():
        producer.send(topic, b"open", headers={"other": b""})
        with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
            assert read(consumer, 1)[0].value == b"open"
        with share_consumer(bootstrap, topic, "other") as member:
            assert read(member, 1)[0].value == b"open"


def test_a_transaction_that_times_out_is_repeated(
    bootstrap: str,
    indexed_topic: Callable[..., str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    commit = client.Producer.commit_transaction
    fenced = []

    async def commit_too_late(producer: client.Producer) -> None:
        if not fenced:
            async with client.Admin(bootstrap) as admin:
                [listing] = await admin.list_transactions(pattern=f".*{topic}.*")
            fenced.append(listing)
            async with client.Producer(bootstrap, transactional_id=listing.transactional_id):
                pass  # That aborts, as a timeout does.
        await commit(producer)

    topic = indexed_topic(2)
    monkeypatch.setattr(client.Producer, "commit_transaction", commit_too_late)
    with EventStore(bootstrap, topic) as store:
        assert store.append_many(transfer((-1, -1))) == [2, 2]
        assert store.load(ANN).events == [b"out"]


def share_consumer(bootstrap: str, topic: str, name: str, config: dict[str, str] | None = None) -> ShareConsumer:
    config = {"share.auto.offset.reset": "earliest", **(config or {})}
    return ShareConsumer(bootstrap, group=f"{topic}-{name}", topics=[topic], group_config=config)


def read(consumer: Consumer | ShareConsumer, count: int) -> list[Any]:
    records: list[Any] = []
    while len(records) < count:
        records += consumer.get_many(count, 60) or pytest.fail("no record")
    return records
