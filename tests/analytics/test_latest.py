"""``latest.TOPIC`` and ``as_of``, against dictionaries that replay the same changes."""

import json
from random import Random

import duckdb
import pytest

from analytics.logs import START_MS, Entry, moment, numbered, write
from harness import seeds
from ottla.analytics import BadRecordError, connect
from ottla.analytics.database import RELEASE
from ottla.client.sync import Producer

UNAVAILABLE = "__debezium_unavailable_value"


def newest_rows(entries: list[Entry], as_of_ms: int) -> list[tuple]:
    in_partition = {(entry.key, entry.partition): entry for entry in entries if entry.time_ms <= as_of_ms}
    by_time = sorted(in_partition.values(), key=lambda entry: (entry.time_ms, entry.partition))
    newest = {entry.key: entry for entry in by_time}
    return [(key, entry.value["n"], entry.partition, entry.time_ms) for key, entry in newest.items() if entry.value]


def test_conditions_apply_to_the_newest_rows_at_any_time(bootstrap, make_topic):
    random = Random(seeds.seed())
    topic = make_topic(3)
    values = [None, None, {"n": None}, *({"n": n} for n in range(5))]
    entries = [
        Entry(random.choice(values), f"k{random.randrange(60)}", random.randrange(3), START_MS + random.randrange(20))
        for _ in range(600)
    ]
    write(bootstrap, topic, entries)
    conditions = {
        "true": lambda n, partition, time_ms: True,
        "n = 2": lambda n, partition, time_ms: n == 2,
        "_partition = 1": lambda n, partition, time_ms: partition == 1,
        f"_timestamp < '{moment(START_MS + 8)}'": lambda n, partition, time_ms: time_ms < START_MS + 8,
    }
    for as_of_ms in (START_MS + 9, None):
        rows = newest_rows(entries, as_of_ms or 2 * START_MS)
        with connect(bootstrap, as_of=as_of_ms and moment(as_of_ms)) as connection:
            assert connection.columns(topic, latest=True) == connection.columns(topic)
            connection.sql("SET default_order = 'DESC'")
            for condition, holds in conditions.items():
                text = f"SELECT _key, n, _partition, epoch_ms(_timestamp) FROM latest.{topic} WHERE {condition}"
                assert sorted(connection.sql(text)) == sorted(row for row in rows if holds(*row[1:]))


def test_skipping_a_record_does_not_bring_back_an_older_row(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    write(ottla_bootstrap, topic, [*numbered(20), Entry({"n": 99})])
    text = f"SELECT count(*), max(n) FROM latest.{topic}"
    with connect(ottla_bootstrap) as connection, pytest.raises(BadRecordError, match=r"offset 20: .* no key"):
        connection.sql(text).fetchall()
    write(ottla_bootstrap, topic, [Entry(b"{", "k19")])
    with connect(ottla_bootstrap, bad_records="skip") as connection:
        result = connection.sql(text)
        assert result.fetchall() == [(19, 18)]
        assert result.skipped == {topic: 2}


def event(
    operation: str, key: int | None, after: dict | None, partition: int, lsn: int | None, ts_ms: int = 1
) -> Entry:
    source = {"connector": "postgresql", "lsn": lsn}
    value = {"before": None, "after": after, "source": source, "op": operation, "ts_ms": ts_ms}
    return Entry(value, None if key is None else json.dumps({"id": key}), partition, START_MS)


@pytest.mark.parametrize("partitions", [1, 3])
def test_change_events_give_the_source_table(ottla_bootstrap, make_ottla_topic, partitions):
    random = Random(seeds.seed())
    topic = make_ottla_topic(partitions)
    table = {}
    events = []
    for lsn in range(1, 400):
        key = random.randrange(60)
        row = {"id": key, "n": lsn, 'a "{note}': random.choice([None, f"note {lsn}"])}
        if lsn % 150 == 0:
            table.clear()
            events.append(event("t", None, None, random.randrange(partitions), lsn))
        elif key in table and random.random() < 0.2:
            del table[key]
            events.append(event("d", key, None, key % partitions, lsn))
        elif key in table and random.random() < 0.7:
            table[key] = table[key] | {"n": lsn}
            events.append(event("u", key, row | {'a "{note}': UNAVAILABLE}, key % partitions, lsn))
        else:
            events.append(event("u" if key in table else "c", key, row, key % partitions, lsn))
            table[key] = row
    write(ottla_bootstrap, topic, events)
    query = f"SELECT COLUMNS('^[^_]') FROM latest.{topic} ORDER BY id"
    with connect(ottla_bootstrap) as connection:
        for text in (query, f"CREATE TABLE copied AS {query}; FROM copied"):
            assert connection.sql(text).arrow().to_pylist() == [table[key] for key in sorted(table)]


@pytest.mark.parametrize(
    ("marker", "kept", "deleted"), [("__deleted", "false", "true"), ("__deleted", None, True), ("__op", "u", "d")]
)
def test_unwrapped_events_give_the_source_table(ottla_bootstrap, make_ottla_topic, marker, kept, deleted):
    topic = make_ottla_topic()
    changes = [("a", "long", kept), ("b", "x", kept), ("c", "y", kept), ("a", UNAVAILABLE, kept), ("b", "x", deleted)]
    entries = [Entry({"note": note, marker: mark}, key) for key, note, mark in changes]
    write(ottla_bootstrap, topic, [*entries, Entry(None, "c")])
    with connect(ottla_bootstrap) as connection:
        assert connection.sql(f"SELECT _key, note, _offset FROM latest.{topic}").fetchall() == [("a", "long", 3)]


def test_a_truncate_is_ordered_with_snapshot_rows_that_have_no_position(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic(2)
    events = [
        event("r", 1, {"id": 1}, 0, None, ts_ms=10),
        event("t", None, None, 1, 500, ts_ms=20),
        event("r", 2, {"id": 2}, 0, None, ts_ms=30),
        event("c", 3, {"id": 3}, 0, 501, ts_ms=5),
    ]
    write(ottla_bootstrap, topic, events)
    with connect(ottla_bootstrap) as connection:
        assert sorted(connection.sql(f"SELECT id FROM latest.{topic}")) == [(2,), (3,)]


def test_change_events_that_do_not_tell_a_row_are_an_error(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic(2)
    write(ottla_bootstrap, topic, [event("u", 1, {"id": 1, "note": UNAVAILABLE}, 0, None)])
    with connect(ottla_bootstrap) as connection:
        if RELEASE >= (2, 0):  # DuckDB 1.5 also computes the column that is not selected.
            assert connection.sql(f"SELECT id FROM latest.{topic}").fetchall() == [(1,)]
        with pytest.raises(duckdb.Error, match=r"offset 0: .* unchanged value of note"):
            connection.sql(f"FROM latest.{topic}").fetchall()
        write(ottla_bootstrap, topic, [event("t", None, None, 1, None)])
        with pytest.raises(duckdb.Error, match="truncate event in another partition"):
            connection.sql(f"SELECT id FROM latest.{topic}").fetchall()


def test_rows_that_exceed_the_memory_limit_spill(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    value = b'{"text": "%s"}' % (b"x" * 2000)
    with Producer(ottla_bootstrap, compression="lz4") as producer:
        producer.send_many(topic, [(b"k%d" % (number % 30_000), value) for number in range(40_000)])
    with connect(ottla_bootstrap, memory_limit="50MB", threads=1) as connection:
        result = connection.sql(f"SELECT count(*), min(_offset), min(text) FROM latest.{topic}")
        assert result.fetchall() == [(30_000, 10_000, "x" * 2000)]


def test_the_tombstone_of_an_erasure_deletes_its_key_and_is_no_row(bootstrap, make_topic):
    topic = make_topic(1)
    write(bootstrap, topic, [Entry({"n": 1}, "ann"), Entry({"n": 2}, "bob"), Entry(None, "carl")])
    with Producer(bootstrap) as producer:
        producer.send(topic, None, key=b"ann", headers={"ottla.erased": b"true"})
    with connect(bootstrap) as connection:
        assert list(connection.sql(f"SELECT count(*) FROM {topic}")) == [(3,)]
        assert list(connection.sql(f"SELECT _key, n FROM {topic} WHERE _offset > 0")) == [("bob", 2), ("carl", None)]
        assert list(connection.sql(f"SELECT _key FROM latest.{topic}")) == [("bob",)]
