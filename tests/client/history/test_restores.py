"""Generated histories of an event store with restores, against lists of events.

The application keeps every version that it ever got, each with the events that it stood for. A version is right in the
present history exactly if those events are its beginning.
"""

import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from random import Random
from subprocess import run

import pytest

from harness.clusters import OttlaNode, ottla_command
from harness.seeds import seed
from ottla.client import Append, ConflictError, IncompleteHistoryError, NewEvent
from ottla.client.sync import Admin, EventStore, Producer

TOPIC = "ledger"
KEYS = ("a", "b", "c")


@dataclass
class Noted:
    """Two values, so that the events of different histories are often equal."""

    digit: int


def fold(state: list[int], event: Noted) -> list[int]:
    return [*state, event.digit]


class Application:
    """``log`` is the model: for each key the numbers of its events, and negative numbers for its tombstones."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.log: dict[str, list[int]] = {key: [] for key in KEYS}
        self.kept: list[tuple[str, str, list[int]]] = []
        self.sent: list[tuple[list[Append[Noted]], list[str]]] = []
        self.seen: Counter[str] = Counter()
        self.numbers = count(1)

    def digits(self, key: str) -> list[int]:
        numbers = self.log[key]
        start = max((index + 1 for index, number in enumerate(numbers) if number < 0), default=0)
        return [number % 2 for number in numbers[start:]]

    def append(self, store: EventStore) -> None:
        has_ids = self.random.random() < 0.5
        appends = []
        for key in self.random.sample(KEYS, self.random.choice([1, 1, 2, 3])):
            numbers = [next(self.numbers) for _ in range(self.random.randint(1, 2))]
            events = [NewEvent(Noted(number % 2), str(number) if has_ids else None) for number in numbers]
            appends.append(Append(key, events, store.load(key).version_id))
            self.log[key] += numbers
        versions = store.append_many(appends)
        self.kept += [(a.key, version, list(self.log[a.key])) for a, version in zip(appends, versions, strict=True)]
        if has_ids:
            self.sent.append((appends, versions))

    def repeat(self, store: EventStore) -> None:
        for appends, texts in self.sent[-3:]:
            first = next(iter(appends[0].events))
            assert isinstance(first, NewEvent)
            if int(str(first.id)) in self.log[appends[0].key]:
                assert store.append_many(appends) == texts
                self.seen["repeated"] += 1

    def delete(self, producer: Producer) -> None:
        key = self.random.choice(KEYS)
        producer.send(TOPIC, None, key=key.encode())
        self.log[key].append(-next(self.numbers))

    def check_state(self, store: EventStore) -> None:
        key = self.random.choice(KEYS)
        result = store.load_state(key)
        assert result.state == self.digits(key)
        self.seen["from a snapshot"] += result.replayed < len(result.state)

    def check_versions(self, store: EventStore) -> None:
        offsets = {key: store.load(key).offsets for key in KEYS}
        for key, given, numbers in self.kept:
            now = self.log[key]
            later = now[len(numbers) :]
            if now[: len(numbers)] == numbers and min(later, default=1) > 0:
                assert store.load(key, after=given).events == [Noted(number % 2) for number in later]
                self.seen["accepted"] += 1
            else:
                with pytest.raises(IncompleteHistoryError):
                    store.load(key, after=given)
                self.seen["offset of another event"] += int(given.partition("-")[0]) in offsets[key]
            if now == numbers:
                assert store.append(key, [], expected=given) == given
            else:
                with pytest.raises(ConflictError):
                    store.append(key, [Noted(0)], expected=given)

    def work(self, store: EventStore, producer: Producer, steps: int) -> None:
        for _ in range(steps):
            self.append(store)
            self.check_state(store)
            if self.random.random() < 0.08:
                self.delete(producer)
        self.repeat(store)
        self.check_versions(store)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[OttlaNode]:
    node = OttlaNode(tmp_path / "data")
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=2, config={"ottla.key.index": "true", "retention.ms": "-1"})
        yield node
    finally:
        node.stop()


@pytest.mark.parametrize("restores", [1, pytest.param(5, marks=pytest.mark.soak)])
def test_versions_and_states_follow_the_history_that_a_restore_leaves(
    node: OttlaNode, tmp_path: Path, restores: int
) -> None:
    def connect(stack: ExitStack) -> tuple[EventStore, Producer]:
        store = EventStore(node.bootstrap, TOPIC, Noted, state=list[int], fold=fold, snapshot_every=3)
        return stack.enter_context(store), stack.enter_context(Producer(node.bootstrap, linger_ms=0))

    application = Application(Random(seed(1)))
    for number in range(restores):
        vault = str(tmp_path / f"vault-{number}")  # Each restored cluster has a new id.
        with ExitStack() as stack:
            store, producer = connect(stack)
            application.work(store, producer, 12)
            run([*ottla_command(), "backup", "create", vault, "-b", node.bootstrap], check=True)
            saved = {key: list(numbers) for key, numbers in application.log.items()}
            application.work(store, producer, 12)
        with Admin(node.bootstrap) as admin:
            snapshots = [admin.latest_record(f"{TOPIC}-ottla-snapshots", key.encode()) for key in KEYS]
        node.stop()
        shutil.rmtree(node.data)
        run([*ottla_command(), "backup", "restore", vault, "--data", str(node.data)], check=True)
        node.start()
        application.log = saved
        with ExitStack() as stack:
            store, producer = connect(stack)
            application.check_versions(store)
            for _ in range(20):
                application.append(store)
                if application.random.random() < 0.1:
                    application.check_versions(store)
            # As a mirror of the snapshot topic that is ahead of that of the events.
            for record in filter(None, snapshots):
                producer.send(record.topic, record.value, key=record.key, headers=record.headers)
            application.work(store, producer, 12)
    assert len(+application.seen) == 4, application.seen


def test_a_running_store_notices_a_directory_that_was_rolled_back(node: OttlaNode, tmp_path: Path) -> None:
    node.stop()
    shutil.copytree(node.data, tmp_path / "copy")
    node.start()
    with EventStore(node.bootstrap, TOPIC) as store:
        lost = store.append("k", [b"same"], expected=store.append("k", [b"same"], expected=-1))
        node.stop()
        shutil.rmtree(node.data)
        shutil.copytree(tmp_path / "copy", node.data)
        node.start()
        with EventStore(node.bootstrap, TOPIC) as other:
            assert other.append("k", [b"same", b"same"], expected=-1) == lost
        with pytest.raises(ConflictError, match="another event at offset 1"):
            store.append("k", [b"decided on lost events"], expected=lost)
        with pytest.raises(IncompleteHistoryError, match="version 1 was also that of an event which is lost"):
            store.load("k", after=lost)


def test_an_integer_that_the_process_got_for_a_lost_event_is_refused(node: OttlaNode, tmp_path: Path) -> None:
    vault = str(tmp_path / "vault")
    with EventStore(node.bootstrap, TOPIC) as store:
        kept = store.append("k", [b"kept"], expected=-1)
        run([*ottla_command(), "backup", "create", vault, "-b", node.bootstrap], check=True)
        lost = store.append("k", [b"lost"], expected=kept)
    node.stop()
    shutil.rmtree(node.data)
    run([*ottla_command(), "backup", "restore", vault, "--data", str(node.data)], check=True)
    node.start()
    with EventStore(node.bootstrap, TOPIC) as store:
        assert store.append("k", [b"new"], expected=kept) == lost
        with pytest.raises(IncompleteHistoryError, match=r"Keep history\.version_id"):
            store.load("k", after=lost)
        assert store.load("k", after=kept).events == [b"new"]
        history = store.load("k")
        store.append("k", [b"later"], expected=history.version)
        assert store.load("k", after=history.version_id).events == [b"later"]


def test_integers_of_an_unrelated_topic_of_the_same_name_do_not_matter(node: OttlaNode) -> None:
    """As in a suite whose tests each make the topic anew."""
    for _ in range(2):
        with Admin(node.bootstrap) as admin:
            admin.create_topic("anew", partitions=1, config={"ottla.key.index": "true", "retention.ms": "-1"})
            with EventStore(node.bootstrap, "anew") as store:
                first = store.append("k", [b"a"], expected=-1)
                store.append("k", [b"b"], expected=first)
                assert store.load("k", after=first).events == [b"b"]
            admin.delete_topics(["anew"])
