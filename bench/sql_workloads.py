"""The input of bench/sql.py, its queries in both dialects, and their correct results.

The input follows Nexmark: 10,000 bids in a second of event time, each for one of the last 100 auctions, and 3 auctions
for 46 bids. Both are keyed by the auction. A bid is 100 bytes of JSON, and has one of 10,000 bidders.

The input is as long as an engine needs. It consists of blocks, each of which fills one window. Bidders and prices
repeat after a few blocks, so that writing the input and computing its results take much less time than the queries.
"""

from __future__ import annotations

import random
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from itertools import chain
from typing import Any

import msgspec

from turns import SUSPENDED_MS_MAX

BIDDERS = [f"bidder{number}" for number in range(10_000)]
BIDS_PER_MS = 10
BIDS_PER_AUCTION = 15
OPEN_AUCTIONS = 100
WINDOW_MS = 10_000
BLOCK_BIDS = WINDOW_MS * BIDS_PER_MS
DISTINCT_BLOCKS = 7
BID = b'{"auction":%d,"bidder":"%s","price":%d,"channel":"mobile","url":"https://example.com/item"}'
AUCTION = b'{"id":%d,"seller":%d,"name":"a few words about the item","reserve":500,"category":"books"}'

Serialize = Callable[["Bid"], bytes]
Columns = tuple[list[bytes], list[bytes], list[int]]
"""Keys, values and timestamps."""
Row = tuple[Any, ...]


class Bid(msgspec.Struct):
    """``BID`` for Avro."""

    auction: int
    bidder: str
    price: int
    channel: str = "mobile"
    url: str = "https://example.com/item"


class Input:
    """The records of each block."""

    def __init__(self, start_ms: int) -> None:
        self._start_ms = start_ms // WINDOW_MS * WINDOW_MS

    def start_of(self, block: int) -> int:
        return self._start_ms + block * WINDOW_MS

    def bid_records(self, block: int, *, new_auctions: bool = False, avro: Serialize | None = None) -> Columns:
        """Without ``new_auctions``, the auctions repeat too."""
        keys, values = _serialized_bids(block, avro) if new_auctions else _cached_bids(block % DISTINCT_BLOCKS, avro)
        milliseconds = list(range(self.start_of(block), self.start_of(block + 1)))
        return keys, values, sorted(milliseconds * BIDS_PER_MS)

    def auction_records(self, block: int) -> Columns:
        ids = range(auctions_of(block * BLOCK_BIDS), auctions_of((block + 1) * BLOCK_BIDS))
        timestamps = [self._start_ms + number * BIDS_PER_AUCTION // BIDS_PER_MS for number in ids]
        values = [AUCTION % (number, _seller(number)) for number in ids]
        return [number.to_bytes(8) for number in ids], values, timestamps


def auctions_of(bids: int) -> int:
    """Return how many auctions are opened during the first bids."""
    return (bids + BIDS_PER_AUCTION - 1) // BIDS_PER_AUCTION


def _bids(block: int) -> Iterator[tuple[int, str, int]]:
    """Yield the auction, bidder and price of each bid."""
    draws = array("I", random.Random(block % DISTINCT_BLOCKS).randbytes(4 * BLOCK_BIDS))
    for number, draw in enumerate(draws, block * BLOCK_BIDS):
        auction = max(0, number // BIDS_PER_AUCTION - draw // 10_000_000 % OPEN_AUCTIONS)
        yield auction, BIDDERS[draw % 10_000], draw // 10_000 % 1000


def _serialized_bids(block: int, avro: Serialize | None) -> tuple[list[bytes], list[bytes]]:
    bids = list(_bids(block))
    keys = [auction.to_bytes(8) for auction, _, _ in bids]
    if avro is not None:
        return keys, [avro(Bid(*bid)) for bid in bids]
    return keys, [BID % (auction, bidder.encode(), price) for auction, bidder, price in bids]


_cached_bids = cache(_serialized_bids)


def _seller(auction: int) -> int:
    return auction * 7 % 1000


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """One query. Both engines write the JSON fields of ``columns``, which has their types in Flink."""

    bids_per_second: int = 200_000
    """A guess, for the length of the input until a rate is measured."""
    partitions: int = 1
    reads_auctions: bool = False
    value_format: str = "JSON"
    """That of the input. Flink reads only JSON here."""
    ottla: str
    flink: str
    columns: dict[str, str]
    upserts: bool = False
    """Whether a result replaces the earlier ones with the same first column."""
    results: Callable[[Input, int], Iterable[Row]]
    """Returns the results of so many blocks."""


def _filtered(_: Input, blocks: int) -> Iterable[Row]:
    return chain.from_iterable(_high_bids(block % DISTINCT_BLOCKS) for block in range(blocks))


def _grouped(_: Input, blocks: int) -> Iterable[Row]:
    counts: Counter[str] = Counter()
    totals: Counter[str] = Counter()
    for block in range(blocks):
        for bidder, count, total, _highest in _by_bidder(block % DISTINCT_BLOCKS):
            counts[bidder] += count
            totals[bidder] += total
    return ((bidder, counts[bidder], totals[bidder]) for bidder in counts)


def _latest(_: Input, blocks: int) -> Iterable[Row]:
    recent = range(max(0, blocks - DISTINCT_BLOCKS), blocks)
    return {bidder: price for block in recent for _, bidder, price in _bids(block)}.items()


def _windowed(source: Input, blocks: int) -> Iterable[Row]:
    for block in range(blocks - 1):  # The last window stays open.
        start = source.start_of(block)
        for bidder, count, _, highest in _by_bidder(block % DISTINCT_BLOCKS):
            yield bidder, start, count, highest


def _joined(_: Input, blocks: int) -> Iterable[Row]:
    return ((bidder, price, _seller(auction)) for block in range(blocks) for auction, bidder, price in _bids(block))


@cache
def _high_bids(block: int) -> list[Row]:
    return [(bidder, price * 2) for _, bidder, price in _bids(block) if price >= 500]


@cache
def _by_bidder(block: int) -> list[tuple[str, int, int, int]]:
    """Return each bidder with the number, the sum and the highest of their prices."""
    prices = defaultdict(list)
    for _, bidder, price in _bids(block):
        prices[bidder].append(price)
    return [(bidder, len(own), sum(own), max(own)) for bidder, own in prices.items()]


def _group_by(partitions: int, value_format: str = "JSON") -> Workload:
    return Workload(
        partitions=partitions,
        value_format=value_format,
        ottla="TABLE {result} WITH (VALUE_FORMAT='JSON') AS SELECT bidder, AS_VALUE(bidder) AS who, COUNT(*) AS n, "
        "SUM(price) AS total FROM {bids} GROUP BY bidder",
        flink="SELECT bidder, COUNT(*), SUM(price) FROM bids GROUP BY bidder",
        columns={"WHO": "STRING", "N": "BIGINT", "TOTAL": "BIGINT"},
        upserts=True,
        results=_grouped,
    )


WORKLOADS = {
    "filter": Workload(
        ottla="STREAM {result} AS SELECT auction, bidder, price * 2 AS twice FROM {bids} WHERE price >= 500",
        flink="SELECT bidder, price * 2 FROM bids WHERE price >= 500",
        columns={"BIDDER": "STRING", "TWICE": "BIGINT"},
        results=_filtered,
    ),
    "group-by": _group_by(1),
    "group-by-6": _group_by(6),
    "group-by-avro": _group_by(1, "AVRO"),
    "latest": Workload(
        bids_per_second=50_000,
        ottla="TABLE {result} AS SELECT bidder, AS_VALUE(bidder) AS who, LATEST_BY_OFFSET(price) AS price "
        "FROM {bids} GROUP BY bidder",
        flink="SELECT bidder, LAST_VALUE(price) FROM bids GROUP BY bidder",
        columns={"WHO": "STRING", "PRICE": "BIGINT"},
        upserts=True,
        results=_latest,
    ),
    # Nexmark's query 12, in event time.
    "window": Workload(
        ottla="TABLE {result} AS SELECT bidder, AS_VALUE(bidder) AS who, WINDOWSTART AS since, COUNT(*) AS n, "
        "MAX(price) AS highest FROM {bids} WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 1 SECOND) GROUP BY bidder "
        "EMIT FINAL",
        flink="SELECT bidder, TIMESTAMPDIFF(SECOND, TIMESTAMP '1970-01-01 00:00:00', window_start) * CAST(1000 AS "
        "BIGINT), COUNT(*), MAX(price) FROM TUMBLE(TABLE bids, DESCRIPTOR(ts), INTERVAL '10' SECOND) "
        "GROUP BY bidder, window_start, window_end",
        columns={"WHO": "STRING", "SINCE": "BIGINT", "N": "BIGINT", "HIGHEST": "BIGINT"},
        results=_windowed,
    ),
    # Nexmark's query 20, within a window.
    "join": Workload(
        bids_per_second=30_000,
        reads_auctions=True,
        ottla="STREAM {result} AS SELECT b.auction, b.bidder, b.price, a.seller FROM {bids} b JOIN {auctions} a "
        "WITHIN 10 SECONDS GRACE PERIOD 1 SECOND ON b.auction = a.id",
        flink="SELECT b.bidder, b.price, a.seller FROM bids b JOIN auctions a ON b.auction = a.id "
        "AND b.ts BETWEEN a.ts - INTERVAL '10' SECOND AND a.ts + INTERVAL '10' SECOND",
        columns={"BIDDER": "STRING", "PRICE": "BIGINT", "SELLER": "BIGINT"},
        results=_joined,
    ),
}
SOURCES = {
    "bids": "auction BIGINT{key}, bidder STRING, price BIGINT, channel STRING, url STRING",
    "auctions": "id BIGINT{key}, seller BIGINT, name STRING, reserve BIGINT, category STRING",
}


def ottla_statements(workload: Workload, topics: dict[str, str], result: str) -> str:
    """``topics`` has the topic of each source. Streams and tables are named after their topics."""
    statements = [
        f"CREATE STREAM IF NOT EXISTS `{topic}` ({SOURCES[source].format(key=' KEY')}) "
        f"WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='{workload.value_format}');"
        for source, topic in topics.items()
    ]
    names = {source: f"`{topic}`" for source, topic in {**topics, "result": result}.items()}
    return "".join(statements) + f"CREATE {workload.ottla.format(**names)};"


def flink_statements(workload: Workload, topics: dict[str, str], result: str, bootstrap: str) -> list[str]:
    cluster = f"'properties.bootstrap.servers'='{bootstrap}', 'properties.request.timeout.ms'='{SUSPENDED_MS_MAX}'"
    event_time = ", ts TIMESTAMP_LTZ(3) METADATA FROM 'timestamp', WATERMARK FOR ts AS ts - INTERVAL '1' SECOND"
    sources = [
        f"CREATE TABLE {source} ({SOURCES[source].format(key='')}{event_time * ('INTERVAL' in workload.flink)}) "
        f"WITH ('connector'='kafka', 'topic'='{topic}', {cluster}, 'properties.group.id'='{result}', "
        "'scan.startup.mode'='earliest-offset', 'format'='json')"
        for source, topic in topics.items()
    ]
    columns = ", ".join(f"`{name}` {kind}" for name, kind in workload.columns.items())
    connector = "'connector'='kafka'"
    if workload.upserts:
        columns += f", PRIMARY KEY ({next(iter(workload.columns))}) NOT ENFORCED"
        connector = "'connector'='upsert-kafka', 'key.format'='raw'"
    sink = f"CREATE TABLE sink ({columns}) WITH ({connector}, 'topic'='{result}', {cluster}, 'value.format'='json')"
    return [*sources, sink, f"INSERT INTO sink {workload.flink}"]
