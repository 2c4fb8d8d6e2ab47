"""The producer's conditional records and the admin client's histories, compared with a model of the log."""

from collections import defaultdict
from collections.abc import Callable
from random import Random

import pytest

from harness.seeds import seed
from ottla.client import EXPECTED_OFFSET, ConflictError, IncompleteHistoryError, TopicPartition, murmur2
from ottla.client.sync import Admin, EventStore, Producer


@pytest.mark.parametrize("compression", ["none", "zstd"])
def test_pipelined_records_keep_their_order_and_only_the_stale_fail(
    bootstrap: str, indexed_topic: Callable[..., str], compression: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.client._producer.accumulator.EPOCH_MAX", 3)  # Conflicts use up several producer ids.
    topic = indexed_topic(3)
    rng = Random(seed())
    ends = [0, 0, 0]
    model: dict[bytes, dict[int, bytes | None]] = defaultdict(dict)
    stale = []
    with Producer(bootstrap, compression=compression, batch_size=200) as producer:
        for number in range(400):
            key = b"key-%d" % rng.randrange(8)
            value = None if number % 17 == 0 else b"%d" % number
            latest = max(model[key], default=-1)
            expected = rng.choice([None, None, latest, latest + 1])
            headers = {} if expected is None else {EXPECTED_OFFSET: b"%d" % expected}
            receipt = producer.send_soon(topic, value, key=key, headers=headers)
            if expected in (None, latest):
                partition = (murmur2(key) & 0x7FFFFFFF) % 3
                model[key][ends[partition]] = value
                ends[partition] += 1
            else:
                stale.append((receipt, (key, expected, latest)))
    for receipt, conflict in stale:
        error = receipt.exception()
        assert isinstance(error, ConflictError)
        assert (error.key, error.expected, error.actual) == conflict
    with Admin(bootstrap) as admin:
        for key, values in model.items():
            pages = list(admin.key_history(topic, key, page_bytes=200))
            assert len(pages) > 3
            assert [(record.offset, record.value) for page in pages for record in page.records] == list(values.items())
            assert admin.latest_record(topic, key).offset == max(values)
        assert admin.latest_record(topic, b"absent") is None


def test_a_conflict_among_columns_fails_only_its_record(bootstrap: str, topic: str) -> None:
    new = {EXPECTED_OFFSET: b"-1"}
    with Producer(bootstrap, linger_ms=0) as producer:
        delivery = producer.send_columns(
            topic, [b"a", b"a", b"b", b"b"], [b"v"] * 4, [1] * 4, record_headers=[{}, new, new, {}]
        )
    assert (delivery.acknowledged, delivery.failed, type(delivery.error)) == (3, 1, ConflictError)


def test_a_conflict_aborts_its_transaction_and_the_next_one_works(bootstrap: str, topic: str) -> None:
    with Producer(bootstrap, transactional_id=topic) as producer, EventStore(bootstrap, topic) as store:
        producer.begin_transaction()
        producer.send(topic, b"aborted", key=b"a", headers={EXPECTED_OFFSET: b"-1"})
        history = store.load("a")
        assert (history.events, history.pending) == ([], True)
        producer.send_soon(topic, b"stale", key=b"b", headers={EXPECTED_OFFSET: b"7"})
        with pytest.raises(ConflictError):
            producer.commit_transaction()
        producer.abort_transaction()
        with producer.transaction():
            producer.send(topic, b"committed", key=b"a", headers={EXPECTED_OFFSET: b"-1"})
        while (history := store.load("a")).pending:
            pass
        assert history.events == [b"committed"]


def test_a_deletion_between_pages_is_an_error(bootstrap: str, topic: str) -> None:
    with Producer(bootstrap) as producer, Admin(bootstrap) as admin:
        for _ in range(6):
            producer.send(topic, b"v", key=b"k")
        pages = admin.key_history(topic, b"k", page_bytes=1)
        next(pages)
        admin.delete_records({TopicPartition(topic, 0): 4})
        with pytest.raises(IncompleteHistoryError, match="deleted while"):
            next(pages)
        unfinished = admin.key_history(topic, b"k", partition=0, from_offset=2, page_bytes=1)
        page = next(unfinished)
        assert page.log_start_offset == page.records[0].offset == 4
    unfinished.close()


def test_a_key_in_two_partitions_has_no_single_history(bootstrap: str, indexed_topic: Callable[..., str]) -> None:
    topic = indexed_topic(2)
    with Producer(bootstrap) as producer, Admin(bootstrap) as admin, EventStore(bootstrap, topic) as store:
        for partition in (0, 1):
            producer.send(topic, b"v", key=b"k", partition=partition, headers={"trace": b"%d" % partition})
        with pytest.raises(IncompleteHistoryError, match=r"partitions \[0, 1\]"):
            admin.latest_record(topic, b"k")
        assert admin.latest_record(topic, b"k", partition=1).headers == (("trace", b"1"),)
        with pytest.raises(IncompleteHistoryError, match="murmur2_random"):
            store.load("k")
