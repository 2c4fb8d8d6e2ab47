"""Statements on topics that are updated and compacted meanwhile, against a dictionary that gets the same updates."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import count
from random import Random
from unittest.mock import patch

import pytest

from analytics.conftest import create_topic
from analytics.logs import Entry, moment, send, wait_stable, wait_until
from harness import clusters, seeds
from ottla.analytics import IncompleteHistoryError, TopicChangedError, connect
from ottla.analytics.scans import extent
from ottla.analytics.scans.reader import Reader
from ottla.client.sync import Consumer, Producer

PARTITIONS = 2
ROLLING_KEYS = range(1000, 1000 + PARTITIONS)
SEGMENT_MS = 1000
SMALL_FETCHES = {"max_partition_fetch_bytes": 1, "fetch_max_bytes": 1, "prefetch_bytes": 1}


@pytest.fixture(scope="module", params=["ottla", pytest.param("apache", marks=pytest.mark.soak)])
def address(request, tmp_path_factory):
    start = clusters.OttlaNode if request.param == "ottla" else clusters.ApacheNode
    node = start(tmp_path_factory.mktemp("compaction") / "data", config={"log.cleaner.backoff.ms": "20"})
    node.start()
    yield node.bootstrap
    node.stop()


class Accounts:
    """A compacted topic, and the states that it has had. Only ``clean`` ends a segment, so the cleaner waits for it."""

    def __init__(self, address: str, **config: str) -> None:
        config |= {"cleanup.policy": "compact", "segment.ms": str(SEGMENT_MS), "min.cleanable.dirty.ratio": "0"}
        self.address = address
        self.topic = create_topic(address, PARTITIONS, config)
        self.states: list[dict[str, int]] = [{}]
        # In Apache Kafka, a transaction's marker would end a segment of old records.
        self.time_ms = time.time_ns() // 1_000_000 + 300_000
        self._has_expiry = "delete.retention.ms" in config
        self._numbers = count()
        self._producer = Producer(address, transactional_id=self.topic, retry_backoff_ms=5)
        self._producer.start()

    def update(self, keys, *, deleted=(), is_aborted: bool = False) -> None:
        changes = {f"k{key}": next(self._numbers) for key in keys} | {f"k{key}": None for key in deleted}
        entries = [
            Entry(None if n is None else {"n": n}, key, int(key[1:]) % PARTITIONS, self.time_ms)
            for key, n in changes.items()
        ]
        self._producer.begin_transaction()
        send(self._producer, self.topic, entries)
        if is_aborted:
            self._producer.abort_transaction()
        else:
            self._producer.commit_transaction()
            self.states.append({key: n for key, n in (self.states[-1] | changes).items() if n is not None})
        wait_stable(self.address, self.topic, PARTITIONS)

    def clean(self) -> None:
        """Return when each key has one record, or none if its tombstone can expire."""

        def roll() -> bool:
            # Tombstones expire only in a later cleaning, which needs new records.
            self.time_ms += 2 * SEGMENT_MS
            self.update(ROLLING_KEYS)
            return self._is_clean()

        wait_until(roll)

    def close(self) -> None:
        self._producer.close()

    def is_cleaner_done(self) -> bool:
        """Return True if each rolling key has at most one record before that in the active segment."""
        keys = [int(key[1:]) for key in self._keys()]
        return all(keys.count(key) <= 2 for key in ROLLING_KEYS)

    def _keys(self) -> list[bytes]:
        with Consumer(self.address, isolation_level="read_committed") as consumer:
            return [key for batch in consumer.read_ranges([self.topic]) for key in batch.keys.to_list()]

    def _is_clean(self) -> bool:
        keys = [key for key in self._keys() if int(key[1:]) not in ROLLING_KEYS]
        return len(keys) == (len(self.states[-1]) - len(ROLLING_KEYS) if self._has_expiry else len(set(keys)))


@contextmanager
def after_fetches(actions: dict[int, Callable[[], None]]) -> Iterator[None]:
    """Call each action when the scans have got that many answers."""
    numbers = count(1)
    open_fetched = Reader._open

    def open_then_act(reader, fetched):
        yield from open_fetched(reader, fetched)
        actions.pop(next(numbers), lambda: None)()

    with patch.object(Reader, "_open", open_then_act):
        yield


def newest(rows) -> dict[str, int]:
    values = {key: n for _, key, n in sorted(rows)}
    return {key: n for key, n in values.items() if n is not None}


@pytest.mark.parametrize("expiry", [{}, {"delete.retention.ms": "0"}], ids=["tombstones stay", "tombstones expire"])
def test_a_result_is_a_state_that_the_topic_has_had(address, expiry):
    random = Random(seeds.seed())

    def change() -> None:
        for _ in range(random.randint(1, 3)):
            keys = random.sample(range(30), 12)
            accounts.update(keys[:9], deleted=keys[9:], is_aborted=random.random() < 0.2)

    def change_and_clean() -> None:
        change()
        accounts.clean()

    with closing(Accounts(address, **expiry)) as accounts, connect(address, **SMALL_FETCHES) as connection:
        accounts.update(range(30))
        tables = [f"latest.{accounts.topic}"] * 2
        if not expiry:
            tables += [accounts.topic, f"{accounts.topic} WHERE _timestamp >= '{moment(accounts.time_ms)}'"]
        for table in tables:
            change()
            result = connection.sql(f"SELECT _offset, _key, n FROM {table}")
            first = len(accounts.states) - 1
            for _ in range(2):
                random.choice([change, change_and_clean])()
                with after_fetches({random.randint(1, 8): change_and_clean}):
                    rows = [tuple(row.values()) for row in result.arrow().to_pylist()]
                assert newest(rows) in accounts.states[first:]
                assert len(rows) == len(set(rows))


def test_a_key_whose_tombstone_expires_during_the_scan_has_no_row(address):
    with closing(Accounts(address, **{"delete.retention.ms": "0"})) as accounts:
        for key in range(0, 20, PARTITIONS):
            accounts.update([key])

        def delete_the_first() -> None:
            accounts.update([], deleted=[0])
            accounts.clean()

        accounts.update([18])
        with connect(address, **SMALL_FETCHES) as connection:
            result = connection.sql(f"SELECT _key, n FROM latest.{accounts.topic}")
            with after_fetches({1: delete_the_first}):
                assert dict(result.fetchall()) == accounts.states[-1]


def test_a_lookup_by_time_does_not_pass_over_replaced_records(address):
    with closing(Accounts(address)) as accounts, connect(address) as connection:
        accounts.update(range(4))
        accounts.time_ms += 1
        accounts.update(range(4, 8))
        text = f"SELECT _key FROM {accounts.topic} WHERE _timestamp >= ? AND length(_key) = 2"
        result = connection.sql(text, [moment(accounts.time_ms)])
        accounts.update(range(4, 8))
        accounts.clean()
        assert sorted(result) == [("k4",), ("k5",), ("k6",), ("k7",)]


def test_scans_of_one_statement_end_at_the_same_offsets(address):
    with closing(Accounts(address)) as accounts, connect(address, threads=1) as connection:
        accounts.update(range(10))
        accounts.update(range(5))
        accounts.clean()
        wait_until(accounts.is_cleaner_done)  # A new gap would move the end between two runs.
        topic = accounts.topic
        counts = f"(SELECT count(DISTINCT _key) FROM {topic}), (SELECT count(*) FROM latest.{topic})"
        last = f"(SELECT max(n) FROM {topic} WHERE _offset > 9), (SELECT max(n) FROM {topic})"
        keys = count(100)
        read = Reader.batches

        def read_then_update(reader):
            yield from read(reader)
            accounts.update([next(keys)])

        for columns in (counts, last):
            result = connection.sql(f"SELECT {columns}")
            with patch.object(Reader, "batches", read_then_update):
                rows = result.arrow()
            first, second = (column[0].as_py() for column in rows.columns)
            assert first == second
            assert result.arrow() == rows


def test_as_of_has_every_key_or_fails(address):
    with (
        closing(Accounts(address)) as accounts,
        connect(address, as_of=moment(accounts.time_ms + 1000 * SEGMENT_MS), **SMALL_FETCHES) as past,
    ):
        accounts.update(range(10))
        text = f"SELECT _key, n FROM latest.{accounts.topic}"
        result = past.sql(text)
        accounts.update(range(5))
        accounts.clean()
        assert dict(result.fetchall()) == accounts.states[-1]

        def replace_after_the_time() -> None:
            accounts.time_ms += 2000 * SEGMENT_MS
            accounts.update(range(10))
            accounts.clean()

        for key in range(10):
            accounts.update([key])
        before, during = past.sql(text), past.sql(text)
        with after_fetches({1: replace_after_the_time}), pytest.raises(IncompleteHistoryError):
            during.fetchall()
        with pytest.raises(IncompleteHistoryError):
            before.fetchall()


def test_a_scan_that_cannot_reach_the_end_fails(address, monkeypatch):
    monkeypatch.setattr(extent, "EXTENSIONS_MAX", 1)
    with closing(Accounts(address)) as accounts, connect(address) as connection:
        accounts.update(range(4))
        result = connection.sql(f"FROM latest.{accounts.topic}")
        read = Reader.batches

        def clean_then_read(reader):
            accounts.update(range(4))
            accounts.clean()
            yield from read(reader)

        monkeypatch.setattr(Reader, "batches", clean_then_read)
        with pytest.raises(TopicChangedError, match="compacted faster than it was read"):
            result.fetchall()
