"""States and their snapshots, against a broker. `test_restores.py` has those that a restore or a deletion outdates."""

import asyncio
import subprocess
import sys
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from ottla import client
from ottla.client import ConsumerRecord, DeserializationError
from ottla.client._history.loader import Loader
from ottla.client.sync import Admin, EventStore, Producer
from ottla.model.internal_topics import is_selected_by
from ottla.testing import KafkaBroker


@dataclass
class Added:
    amount: int


@dataclass
class Total:
    amount: int = 0


@dataclass
class Counted:
    amount: int = 0
    count: int = 0


def add(state: Any, event: Added) -> Any:
    state.amount += event.amount
    return state


def add_twice(state: Any, event: Added) -> Any:
    return add(add(state, event), event)


def new_store(bootstrap: str, topic: str, **options: Any) -> EventStore:
    return EventStore(bootstrap, topic, Added, **{"state": Total, "fold": add, "snapshot_every": 3, **options})


def loaded(bootstrap: str, topic: str, key: str = "k", **options: Any) -> tuple[Any, int]:
    with new_store(bootstrap, topic, **options) as store:
        result = store.load_state(key)
    return result.state, result.replayed


@pytest.fixture
def snapshot(bootstrap: str, topic: str) -> ConsumerRecord:
    """The snapshot of the key `k` after three events."""
    with new_store(bootstrap, topic) as store, Admin(bootstrap) as admin:
        store.append("k", [Added(1), Added(2), Added(3)], expected=-1)
        store.load_state("k")
        record = admin.latest_record(f"{topic}-ottla-snapshots", b"k")
    assert record is not None
    return record


@pytest.mark.usefixtures("snapshot")
def test_only_the_same_fold_continues_a_snapshot(bootstrap: str, topic: str) -> None:
    assert loaded(bootstrap, topic) == (Total(6), 0)
    # Without writing, so that each meets the first snapshot.
    assert loaded(bootstrap, topic, snapshot_every=9, fold=add_twice) == (Total(12), 3)
    assert loaded(bootstrap, topic, snapshot_every=9, state=Counted) == (Counted(6), 3)
    assert loaded(bootstrap, topic, fold_version="2") == (Total(6), 3)
    assert loaded(bootstrap, topic, fold_version="2") == (Total(6), 0)


def test_a_value_counts_although_it_is_defined_after_the_store(bootstrap: str, topic: str) -> None:
    def run(fee: int) -> tuple[Any, int]:
        seen = []

        def charge(state: Total, event: Added) -> Total:
            seen.append(event)
            return add(state, Added(event.amount - defined_later))

        with new_store(bootstrap, topic, fold=charge) as store:
            defined_later = fee
            result = store.load_state("k")
        return result.state, result.replayed

    with new_store(bootstrap, topic) as store:
        store.append("k", [Added(10)] * 3, expected=-1)
    assert [run(1), run(1), run(2)] == [(Total(27), 3), (Total(27), 0), (Total(24), 3)]


def test_a_value_counts_although_it_is_defined_after_the_first_load(bootstrap: str, topic: str) -> None:
    def run(fee: int) -> tuple[Any, int]:
        def charge(state: Total, event: Added) -> Total:
            return add(state, Added(event.amount - defined_later))

        with new_store(bootstrap, topic, fold=charge) as store:
            store.load_state("without events")
            defined_later = fee
            result = store.load_state("k")
        return result.state, result.replayed

    with new_store(bootstrap, topic) as store:
        store.append("k", [Added(10)] * 3, expected=-1)
    assert [run(1), run(1), run(2)] == [(Total(27), 3), (Total(27), 0), (Total(24), 3)]


def test_a_value_counts_although_it_is_defined_during_a_load(bootstrap: str, topic: str) -> None:
    async def run(fee: int) -> Any:
        def charge(state: Total, event: Added) -> Total:
            return add(state, Added(event.amount - defined_later))

        async with client.EventStore(bootstrap, topic, Added, state=Total, fold=charge, snapshot_every=3) as store:
            load = asyncio.create_task(store.load_state("k"))
            await asyncio.sleep(0)
            defined_later = fee
            return (await load).state

    with new_store(bootstrap, topic) as store:
        store.append("k", [Added(10)] * 3, expected=-1)
    assert [asyncio.run(run(fee)) for fee in (1, 2)] == [Total(27), Total(24)]


def test_a_load_during_an_import_carries_out_lazy_imports(bootstrap: str, topic: str, tmp_path: Path) -> None:
    """Python 3.14 ignores `__lazy_modules__`."""
    (tmp_path / "rules.py").write_text("import bank\nFEE = 1\n")
    (tmp_path / "bank.py").write_text(f"""__lazy_modules__ = ["rules"]
from rules import FEE
from ottla.client.sync import EventStore
with EventStore({bootstrap!r}, {topic!r}, state=int, fold=lambda state, event: state + FEE) as store:
    store.append("k", [b"paid"], expected=-1)
    print(store.load_state("k").state)
""")
    assert subprocess.check_output([sys.executable, "-B", "-c", "import bank"], cwd=tmp_path, timeout=30) == b"1\n"


def test_the_pattern_of_a_job_selects_the_events_alone(topic: str, snapshot: ConsumerRecord) -> None:
    assert [name for name in (topic, snapshot.topic) if is_selected_by(f"{topic}.*", name)] == [topic]


def test_a_damaged_or_foreign_snapshot_is_rebuilt(bootstrap: str, topic: str, snapshot: ConsumerRecord) -> None:
    with Producer(bootstrap) as producer:
        for value, headers in [(b'{"amount":7}', snapshot.headers), (None, snapshot.headers), (b"\xff", ())]:
            producer.send(snapshot.topic, value, key=b"k", headers=headers)
            assert [loaded(bootstrap, topic), loaded(bootstrap, topic)] == [(Total(6), 3), (Total(6), 0)]
        producer.send(snapshot.topic, snapshot.value, key=b"other", headers=snapshot.headers)
    assert loaded(bootstrap, topic, "other") == (Total(0), 0)


@pytest.mark.usefixtures("snapshot")
def test_the_snapshots_of_a_recreated_topic_are_not_used(bootstrap: str, topic: str) -> None:
    with Admin(bootstrap) as admin:
        admin.delete_topics([topic])
        admin.create_topic(topic, partitions=1, config={"ottla.key.index": "true"})
    with new_store(bootstrap, topic) as store:
        store.append("k", [Added(0), Added(0), Added(3)], expected=-1)
    assert loaded(bootstrap, topic) == (Total(3), 3)


def test_a_snapshot_is_not_written_over_a_record_that_came_during_the_load(
    bootstrap: str, topic: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    load = Loader.load

    async def load_then_erase(*arguments: Any, **options: Any) -> Any:
        history = await load(*arguments, **options)
        producer.send(f"{topic}-ottla-snapshots", None, key=b"k")
        return history

    with new_store(bootstrap, topic) as store, Producer(bootstrap) as producer, Admin(bootstrap) as admin:
        store.append("k", [Added(1)] * 3, expected=-1)
        monkeypatch.setattr(Loader, "load", load_then_erase)
        store.load_state("k")
        latest = admin.latest_record(f"{topic}-ottla-snapshots", b"k")
    assert latest is None or latest.value is None


def test_a_state_that_json_would_change_is_folded_from_all_events(
    bootstrap: str, topic: str, caplog: pytest.LogCaptureFixture
) -> None:
    @dataclass
    class Tally:
        counts: dict[int, int] = field(default_factory=lambda: defaultdict(int))

    def count(state: Tally, event: Added) -> Tally:
        state.counts[event.amount] += 1
        return state

    with new_store(bootstrap, topic, state=Tally, fold=count) as store:
        store.append("k", [Added(1)] * 3, expected=-1)
        store.append("k", [Added(2)], expected=store.load_state("k").version)
        assert store.load_state("k").state == Tally({1: 3, 2: 1})
    assert caplog.text.count("$.counts would be read as dict, not as defaultdict") == 1


def test_a_malformed_record_is_named_and_can_be_skipped_or_replaced(bootstrap: str, topic: str) -> None:
    with Producer(bootstrap) as producer:
        for value in (b'{"amount":1}', b"garbage"):
            producer.send(topic, value, key=b"k")
    with pytest.raises(DeserializationError, match=r"at offset 1.*on_malformed=") as failure:
        loaded(bootstrap, topic)
    assert failure.value.offset == 1
    assert loaded(bootstrap, topic, on_malformed=lambda record: Added(10 * record.offset)) == (Total(11), 2)
    with new_store(bootstrap, topic, on_malformed=lambda _: None) as store:
        store.append("k", [Added(2)], expected=store.load("k").version)
        history = store.load("k")
    assert [(event.event, event.version) for event in history.recorded] == [(Added(1), 0), (Added(2), 2)]


def test_users_with_the_rights_of_the_released_store_keep_working(caplog: pytest.LogCaptureFixture) -> None:
    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as broker:
        with Admin.from_config(broker.client_config) as admin:
            admin.create_topic("t", partitions=1, config={"ottla.key.index": "true", "retention.ms": "-1"})
        writer = broker.user("writer")
        broker.allow("writer", "write", "topic:t")
        version = -1
        for _ in range(3):
            with EventStore.from_config(writer, topic="t", events=Added) as store:
                version = store.append("k", [Added(1)], expected=version)
        broker.allow("writer", "read", "topic:t")
        with EventStore.from_config(writer, topic="t", events=Added, state=Total, fold=add) as store:
            assert store.load_state("k").state == Total(3)
    assert "only the offset of an expected version is checked" in caplog.text
    assert "snapshots cannot be read from t-ottla-snapshots" in caplog.text
