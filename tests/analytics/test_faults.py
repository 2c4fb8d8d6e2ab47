"""Records that disappear and brokers that fail end a statement with an error, never with fewer rows."""

from concurrent.futures import ThreadPoolExecutor

import duckdb
import pytest

from analytics.logs import START_MS, Entry, moment, numbered, send, wait_stable, wait_until, write
from ottla.analytics import IncompleteHistoryError, TopicChangedError, connect
from ottla.analytics.scans.scan import Scan
from ottla.client import ConfigResource, KafkaTimeoutError
from ottla.client.sync import Admin, Producer
from ottla.model import TopicPartition
from ottla.testing import KafkaBroker


@pytest.fixture(scope="module")
def broker():
    with KafkaBroker(config={"log.retention.ms": "-1", "log.cleaner.backoff.ms": "50"}) as broker:
        yield broker


@pytest.mark.parametrize("change", ["delete records", "delete topic", "recreate topic"])
def test_deletion_during_a_statement(bootstrap, make_topic, change):
    topic = make_topic()
    write(bootstrap, topic, numbered(10))
    with connect(bootstrap) as connection, Admin(bootstrap) as admin:
        results = [connection.sql(f"FROM {topic} {clause}") for clause in ("", "WHERE _timestamp > '2020-01-01'")]
        if change == "delete records":
            admin.delete_records({TopicPartition(topic, 0): 5})
        else:
            admin.delete_topics([topic])
            wait_until(lambda: topic not in connection.topics())
        if change == "recreate topic":
            admin.create_topic(topic, partitions=1)
            write(bootstrap, topic, numbered(20))
        for result in results:
            with pytest.raises(TopicChangedError):
                result.fetchall()


@pytest.mark.parametrize("has_effect", [False, True])
def test_compaction_between_scans_and_since_the_time_of_as_of(broker, monkeypatch, has_effect):
    broker.reset()
    address = broker.bootstrap_servers
    topic = broker.create_topic("prices", config={"segment.ms": "1000", "min.cleanable.dirty.ratio": "0"})
    write(address, topic, numbered(10))
    write(address, topic, [Entry({"n": 100}, "k9", time_ms=START_MS + 5000)])
    write(address, topic, [Entry({"n": 0}, "last", time_ms=START_MS + 10_000)])
    batches = Scan.batches

    def count(table: str = topic, **settings) -> int:
        with connect(address, **settings) as connection:
            return len(connection.sql(f"FROM {table}").fetchall())

    def scan_then_compact(scan):
        monkeypatch.undo()
        yield from batches(scan)
        with Admin(address) as admin:
            admin.alter_configs({ConfigResource("topic", topic): {"cleanup.policy": "compact"}})
        wait_until(lambda: count() == 11)

    join = "prices a JOIN prices b ON a._offset = b._offset AND b._timestamp < '2030-01-01'"
    monkeypatch.setattr(Scan, "batches", scan_then_compact)
    if has_effect:
        with connect(address, threads=1) as connection:
            with pytest.raises(TopicChangedError, match="compacted between two scans"):
                connection.sql(f"CREATE TABLE copied (n INT); INSERT INTO copied SELECT a.n FROM {join}")
            assert connection.sql("SELECT count(*) FROM copied").fetchall() == [(11,)]
    else:
        assert count(join, threads=1) == 11
    assert count(join) == 11
    assert count("prices a, prices b WHERE b._offset < 10") == 11 * 9
    for table in ("latest.prices", f"prices WHERE _timestamp = '{moment(START_MS + 9)}'"):
        with pytest.raises(IncompleteHistoryError, match="compaction"):
            count(table, as_of=moment(START_MS + 100))
    assert count("latest.prices", as_of=moment(START_MS + 100), partial_history=True) == 9
    assert count("latest.prices", as_of=moment(START_MS + 10_000)) == 11


def test_as_of_accepts_the_gaps_of_transactions_but_not_deleted_records(bootstrap, make_topic):
    topic = make_topic()
    with Producer(bootstrap, transactional_id=topic) as producer:
        for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            send(producer, topic, numbered(10))
            end()
    wait_stable(bootstrap, topic)
    text = f"SELECT count(*) FROM {topic}"
    with connect(bootstrap, as_of=moment(START_MS + 6)) as connection, Admin(bootstrap) as admin:
        assert connection.sql(text).fetchone() == (14,)
        admin.delete_records({TopicPartition(topic, 0): 2})
        with pytest.raises(IncompleteHistoryError, match="before offset 2"):
            connection.sql(text).fetchone()
        assert connection.sql(f"{text} WHERE _timestamp > ?", [moment(START_MS + 4)]).fetchone() == (4,)


def test_a_frozen_broker_ends_in_a_timeout_or_an_interrupt(broker):
    write(broker.bootstrap_servers, broker.create_topic("frozen"), numbered(3))
    with connect(broker.bootstrap_servers) as connection, ThreadPoolExecutor() as pool:
        result = connection.sql("FROM frozen")
        with broker.pause(), pytest.MonkeyPatch.context() as patch:
            # Only now, because a busy machine could exceed it while the broker answers.
            patch.setattr(connection._session.cluster, "timeout_seconds", 0.2)
            with pytest.raises(KafkaTimeoutError, match="frozen-0 could not be fetched"):
                result.arrow()
        result = connection.sql("FROM frozen")
        with broker.pause():
            rows = pool.submit(result.arrow)
            wait_until(lambda: connection.progress().expected)
            connection.interrupt()
            assert isinstance(rows.exception(), duckdb.InterruptException)
        assert len(connection.sql("FROM frozen").fetchall()) == 3


def test_a_scan_continues_after_a_restart_of_the_broker(broker):
    write(broker.bootstrap_servers, broker.create_topic("restarted"), numbered(3))
    with connect(broker.bootstrap_servers) as connection, ThreadPoolExecutor() as pool:
        result = connection.sql("SELECT n FROM restarted")
        with broker.outage():
            rows = pool.submit(result.fetchall)
            wait_until(lambda: connection.progress().expected)
        assert rows.result() == [(0,), (1,), (2,)]
