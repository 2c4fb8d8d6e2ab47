"""A real worker takes a backlog in columns, packed and in larger fetches, also if it has to repartition its input.
Covers: sql/columnar, streams/runtime/inputs/reader, streams/queues."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.sql_backlogs import choose_path
from harness.sql_log import CommandLog
from harness.sql_server import SqlClient
from harness.streams import create, run, running
from ottla.client import Consumer, Producer, sync
from ottla.sql.columnar.backlog import IMPORT_RECORDS_MIN, missing_requirement
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.streams import App
from ottla.streams.batch import Packed
from ottla.streams.runtime import settings
from ottla.streams.runtime.inputs import reader
from ottla.testing import KafkaBroker

RECORDS = 12_000
BATCH_RECORDS = 200
FETCH_BYTES = 8192
BAD_RECORD = 7_001


@pytest.mark.parametrize(
    ("is_placed", "config", "largest_fetch"),
    [(True, {}, 4 * FETCH_BYTES), (False, {"max.partition.fetch.bytes": FETCH_BYTES}, FETCH_BYTES)],
    ids=["default", "misplaced keys and a setting"],
)
def test_the_sums_are_right(
    cluster: Cluster,
    unique: Callable[[str], str],
    monkeypatch: pytest.MonkeyPatch,
    is_placed: bool,
    config: dict[str, Any],
    largest_fetch: int,
) -> None:
    batches = choose_path(monkeypatch, in_columns=True)
    for name, size in (("PREFETCH_BYTES", 1), ("PARTITION_FETCH_BYTES", 1), ("COLUMNAR_FETCH_BYTES", 4)):
        monkeypatch.setattr(settings, name, size * FETCH_BYTES)
    fetch_sizes, packed = set(), []
    set_bytes, pack = reader.set_partition_fetch_bytes, Packed.of
    monkeypatch.setattr(reader, "set_partition_fetch_bytes", lambda *both: fetch_sizes.add(both[1]) or set_bytes(*both))
    monkeypatch.setattr(Packed, "of", lambda column: packed.append(len(column)) or pack(column))
    source, sink = unique("orders"), unique("sums")
    (query,) = CommandLog(
        f"CREATE STREAM s (id STRING KEY, n INT) WITH (KAFKA_TOPIC='{source}', VALUE_FORMAT='JSON');"
        f"CREATE TABLE t WITH (KAFKA_TOPIC='{sink}') AS SELECT id, COUNT(*) AS c, SUM(n) AS total FROM s GROUP BY id;"
    ).catalog.queries.values()
    app = App(unique("columnar"), cluster.bootstrap, exactly_once=True, on_error="skip", config=config)
    build_query(query, app.topology, Environment())
    good = [number for number in range(RECORDS) if number != BAD_RECORD]
    expected = {b"k%d" % key: sum(number for number in good if number % 7 == key) for key in range(7)}

    async def main() -> None:
        await create(cluster.bootstrap, {source: 2, sink: 2})
        async with Producer(cluster.bootstrap) as producer:
            for start in range(0, RECORDS, 2 * BATCH_RECORDS):
                numbers = range(start, start + 2 * BATCH_RECORDS)
                records = [(b"k%d" % (n % 7), b"{" if n == BAD_RECORD else b'{"n":%d}' % n) for n in numbers]
                await (await producer.send_many(source, records, partition=None if is_placed else 0))
        counts: Counter[bytes | None] = Counter()
        totals = {}
        reading = {"auto_offset_reset": "earliest", "isolation_level": "read_committed"}
        async with running(app), Consumer(cluster.bootstrap, topics=[sink], **reading) as consumer:
            while counts.total() < len(good):
                for record in await consumer.get_many(10_000, 1.0):
                    row = json.loads(record.value)
                    counts[record.key], totals[record.key] = row["C"], row["TOTAL"]
        assert (counts.total(), totals) == (len(good), expected)

    run(main())
    assert batches["state_rows"]
    assert max(fetch_sizes) == largest_fetch
    assert packed or not is_placed  # An input that is sorted by time is not packed.


def test_explain_says_how_many_records_were_decoded_in_columns() -> None:
    """With the product's own limits. Nested JSON qualifies by its plan, but none of its batches does."""
    if (missing := missing_requirement()) is not None:
        pytest.skip(missing)
    count = 2 * IMPORT_RECORDS_MIN
    decoded = {}
    with KafkaBroker() as broker, sync.Producer(broker.bootstrap_servers) as producer:
        server = SqlClient(broker.sql_url)
        for name, value in (("flat", b'{"n":0}'), ("nested", b'{"n":0,"more":{}}')):
            topic = broker.topic(name, partitions=1)
            producer.send_many(topic, [(None, value)] * count + [(None, b'{"n":1}')])
            server.run(
                f"CREATE STREAM {name} (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');"
                f"CREATE STREAM {name}_last AS SELECT n FROM {name} WHERE n = 1;",
                {"auto.offset.reset": "earliest"},
            )
            assert server.rows(f"SELECT n FROM {name}_last EMIT CHANGES LIMIT 1;") == [[1]]
            (explained,) = server.run(f"EXPLAIN {server.query(f'{name}_last')['id']};")
            line = explained["queryDescription"]["executionPlan"].splitlines()[-1]
            decoded[name] = int(line.removeprefix("Backlog: in columns (").partition(" records")[0])
    assert 0 < decoded["flat"] < count
    assert decoded["nested"] == 0
