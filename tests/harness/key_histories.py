"""Generated keyed records, and the comparison of each key's history with a scan, which does not use the key index."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from harness.processes import wait_until
from ottla.client import ConfigResource, ConsumerRecord, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.operations.errors import raise_first

INDEXED = {"ottla.key.index": "true", "retention.ms": "-1"}
SMALL_BUFFER = {"ottla.key.index.buffer.bytes": "4000"}
"""A broker with this setting writes index files after some dozens of records."""
KEYS = (b"", b"\0", "schlüssel".encode(), b"long" * 60, *(b"key-%d" % number for number in range(16)))
SECONDS = 120.0


class Row(NamedTuple):
    partition: int
    offset: int
    timestamp: int
    value: bytes | None
    headers: tuple[Any, ...]

    @classmethod
    def of(cls, record: ConsumerRecord[Any, Any]) -> Row:
        return cls(record.partition, record.offset, record.timestamp, record.value, tuple(record.headers))


Histories = dict[bytes, list[Row]]


def scan(bootstrap: str, topic: str) -> Histories:
    """Return the committed records by key. Open transactions must end for this to return."""
    with Admin(bootstrap) as admin:
        (described,) = admin.describe_topics([topic])
        extents = {TopicPartition(topic, index): extent for index, extent in admin.offsets(described).items()}
    rows = defaultdict(list)
    with Consumer(bootstrap, isolation_level="read_committed", auto_offset_reset="earliest") as consumer:
        consumer.assign({partition: start for partition, (start, _) in extents.items()})

        def has_read_all() -> bool:
            for record in consumer.get_many(seconds=0.02):
                rows[record.key].append(Row.of(record))
            return all(consumer.position(partition) >= end for partition, (_, end) in extents.items())

        wait_until(has_read_all, seconds=SECONDS, what=f"the end of {topic}", pause=0)
    return {key: sorted(found) for key, found in rows.items() if key is not None}


def histories(admin: Admin, topic: str, keys: Iterable[bytes], **options: Any) -> Histories:
    """Return the records that the index finds, in its order within each partition."""
    found = {}
    for key in keys:
        rows = [Row.of(record) for page in admin.key_history(topic, key, **options) for record in page.records]
        if rows:
            found[key] = sorted(rows, key=lambda row: row.partition)
    return found


def assert_histories_equal_scan(bootstrap: str, topic: str, keys: Sequence[bytes] = KEYS) -> Histories:
    """Compare whole histories, histories in small pages and latest records with a scan, and return the scan.

    A comparison counts only between two equal scans, since the cleaner or retention may still remove records.
    """
    before = None
    scanned = scan(bootstrap, topic)
    with Admin(bootstrap) as admin:
        while scanned != before:
            before = scanned
            whole = histories(admin, topic, keys)
            paged = histories(admin, topic, keys, page_bytes=1000)
            latest = histories(admin, topic, keys, latest_only=True)
            scanned = scan(bootstrap, topic)
    assert scanned, f"{topic} has no records to compare"
    for key in {*keys, *scanned}:
        rows = scanned.get(key, [])
        last_rows = list({row.partition: row for row in rows}.values())
        assert whole.get(key, []) == rows, f"the history of {key!r} is {whole.get(key)}, not {rows}"
        assert paged.get(key, []) == rows, f"the pages of {key!r} are {paged.get(key)}, not {rows}"
        assert latest.get(key, []) == last_rows, f"the latest of {key!r} is {latest.get(key)}, not {last_rows}"
    return scanned


def count_rows(found: Histories) -> int:
    return sum(map(len, found.values()))


def write_generated(bootstrap: str, topic: str, rng: Random, rounds: int = 6) -> None:
    """Write plain records within committed and aborted transactions. The last transaction is aborted."""
    codecs = rng.sample(("none", "gzip", "snappy", "lz4", "zstd"), 2)
    with (
        Producer(bootstrap, compression=codecs[0]) as plain,
        Producer(bootstrap, compression=codecs[1], transactional_id=topic) as transactional,
    ):
        for remaining in reversed(range(rounds)):
            transactional.begin_transaction()
            for producer in (transactional, plain, transactional):
                _send_some(producer, topic, rng)
            if remaining and rng.random() < 0.6:
                transactional.commit_transaction()
            else:
                transactional.abort_transaction()


def _send_some(producer: Producer[Any, Any], topic: str, rng: Random) -> None:
    """Send a few records, among them tombstones and records outside their key's partition."""
    deliveries = []
    for _ in range(rng.randint(4, 12)):
        value = rng.randbytes(rng.randrange(120)) if rng.random() < 0.9 else None
        headers = [("trace", rng.randbytes(4)), ("null", None)] if rng.random() < 0.3 else []
        partition = 0 if rng.random() < 0.05 else None
        deliveries.append(producer.send_soon(topic, value, key=rng.choice(KEYS), headers=headers, partition=partition))
    producer.flush()
    for delivery in deliveries:
        delivery.result()


def configure(admin: Admin, topic: str, settings: dict[str, str]) -> None:
    raise_first(admin.alter_configs({ConfigResource("topic", topic): settings}))


def move(admin: Admin, topic: str, replicas: Sequence[Sequence[int]]) -> None:
    """Give each partition its replicas, and wait until all are in sync and the first one leads."""
    wanted = {TopicPartition(topic, index): list(nodes) for index, nodes in enumerate(replicas)}

    def has_moved() -> bool:
        admin.elect_leaders(wanted)
        (described,) = admin.describe_topics([topic])
        states = [described.partitions[index] for index in range(len(replicas))]
        return all(
            state.leader == nodes[0] and set(state.isr) == set(nodes)
            for state, nodes in zip(states, replicas, strict=True)
        )

    raise_first(admin.alter_reassignments(wanted))
    wait_until(has_moved, seconds=SECONDS, what=f"the replicas {replicas} of {topic}", pause=0.05)


def index_files(data: Path, topic: str) -> list[Path]:
    return sorted(data.glob(f"{topic}-*/*.keys"))
