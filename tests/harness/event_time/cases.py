"""Random streams applications and SQL queries. Each reads ``NAME-a``, maybe ``NAME-b``, and writes ``NAME-out``."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import itemgetter
from random import Random
from typing import Any

from harness.event_time import batch
from harness.event_time.inputs import START_MS, Event, Topic, closing_events, generate
from harness.sql_log import CommandLog
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.sql.properties import JOIN_REPARTITION
from ottla.streams import App, Hopping, Processor, Record, Session, Sliding, Stream, Timer, Tumbling

Written = Sequence[tuple[bytes | None, bytes | None]]
"""The keys and values of the output topic, in order within each partition."""
COLUMNS = "id INT, who STRING, zone STRING, at_ms BIGINT"


@dataclass(frozen=True, kw_only=True)
class Case:
    description: str
    topics: list[Topic]
    events: list[Event]
    build: Callable[[App], None]
    expected: Any
    read: Callable[[Written], Any]
    """Returns what is compared with ``expected``."""


class Generator:
    """Draws one case. ``records`` is about the size of its input."""

    def __init__(self, seed: int, name: str, records: int, start_ms: int = START_MS) -> None:
        self._random = random = Random(seed)
        self._name = name
        self._start_ms = start_ms
        self._records = random.randint(records // 4, records)
        self._output = f"{name}-out"
        self._grace = random.choice((0, 0, 7, 60))
        self._size = random.choice((10, 50, 300))
        self._partitions = random.choice((1, 2, 3, 4, 4, 7, 12))
        self._extracts_time = random.random() < 0.5

    def case(self, kind: str) -> Case:
        case: Case = getattr(self, kind)()
        return case

    def windows(self) -> Case:
        """Count by zone and window, behind one or two repartitions."""
        size, grace = self._size, self._grace
        kind = self._random.choice(("tumbling", "hopping", "sliding", "session"))
        windows = {
            "tumbling": Tumbling(size, grace=grace),
            "hopping": Hopping(size, size // 5, grace=grace),
            "sliding": Sliding(size, grace=grace),
            "session": Session(size, grace=grace),
        }[kind]
        topic = self._topic("a", is_keyed=False)
        events = generate(self._random, [topic], grace, self._records, self._start_ms)
        first_partitions = self._random.choice((None, 1, 3, 5))
        emit = self._random.choice(("update", "coalesced"))

        def build(app: App) -> None:
            stream = self._stream(app, topic)
            if first_partitions is not None:
                stream = stream.repartition(name="owners", partitions=first_partitions)
            counts = stream.group_by(itemgetter("zone"), key=str, name="zones").window(windows).count(name="counts")
            self._write_counts(counts.to_stream(emit=emit))

        expected = self._window_counts(kind, [(event.zone, event.time) for event in events])
        return self._case(f"{kind}, {emit}, first {first_partitions}", [topic], events, build, expected, _last_counts)

    def windows_of_windows(self) -> Case:
        """Add up the final counts of each owner in longer windows."""
        size, grace = self._size, self._grace
        topic = self._topic("a", is_keyed=False)
        events = generate(self._random, [topic], grace, self._records, self._start_ms)

        def build(app: App) -> None:
            by_owner = self._stream(app, topic).group_by_key(name="owners").window(Tumbling(size, grace=grace))
            finals = by_owner.count(name="counts").to_stream(emit="final")
            longer = finals.group_by(lambda _: "all", key=str, name="all").window(Tumbling(3 * size))
            self._write_counts(longer.reduce(lambda total, count: total + count, name="totals").to_stream())

        expected = batch.hopping_counts([("all", event.time) for event in events], 3 * size, 3 * size)
        return self._case("", [topic], events + closing_events([topic], events), build, expected, _last_counts)

    def stream_join(self) -> Case:
        kind = self._random.choice(("inner", "left", "outer"))
        topics = self._joined_topics()
        events = generate(self._random, topics, self._grace, self._records, self._start_ms)
        events += closing_events(topics, events)

        def build(app: App) -> None:
            left, right = (self._partitioned(app, topic) for topic in topics)
            join = {"inner": left.join, "left": left.left_join, "outer": left.outer_join}[kind]
            join(right, _pair, within=self._size, grace=self._grace, name="pairs").to(self._output)

        expected = batch.stream_pairs(*_sides(topics, events), self._size, kind)
        return self._case(kind, topics, events, build, expected, _pairs)

    def table_join(self) -> Case:
        kind = self._random.choice(("inner", "left"))
        topics = self._joined_topics(tombstones=0.2)
        events = generate(self._random, topics, 0, self._records, self._start_ms)

        def build(app: App) -> None:
            stream = self._partitioned(app, topics[0])
            table = self._partitioned(app, topics[1]).to_table(name="rows")
            join = stream.join if kind == "inner" else stream.left_join
            join(table, _pair).to(self._output)

        return self._case(kind, topics, events, build, batch.table_pairs(*_sides(topics, events), kind), _pairs)

    def windows_of_join(self) -> Case:
        """Count the records that have a row, by the row's zone."""
        size = self._size
        topics = self._joined_topics(tombstones=0.1)
        events = generate(self._random, topics, 0, self._records, self._start_ms)

        def build(app: App) -> None:
            table = self._partitioned(app, topics[1]).to_table(name="rows")
            zones = self._partitioned(app, topics[0]).join(table, lambda _, row: row["zone"], value=str)
            counts = zones.group_by(str, key=str, name="zones").window(Tumbling(size)).count(name="counts")
            self._write_counts(counts.to_stream())

        pairs = batch.table_pairs(*_sides(topics, events), "inner")
        joined = [(events[row].zone, events[record].time) for record, row in pairs]
        return self._case("", topics, events, build, batch.hopping_counts(joined, size, size), _last_counts)

    def timers(self) -> Case:
        """Report each owner that has been silent for a while."""
        length = self._size
        topic = self._topic("a", is_keyed=False)
        events = generate(self._random, [topic], 0, self._records, self._start_ms)
        closing = closing_events([topic], events)

        class Silence(Processor):
            def process(self, record: Record) -> None:
                self.context.set_timer(record.key, record.timestamp + length)

            def on_timer(self, timer: Timer) -> None:
                self.context.forward(timer.key, {"A": timer.key, "B": timer.timestamp})

        def build(app: App) -> None:
            # A function that runs ahead of stream time must cope with offsets that are out of order.
            stream = self._partitioned(app, topic).map(dict)
            stream.process(Silence, timers="silences", key=str).to(self._output)

        expected = batch.silences(events, length, closing[0].time)
        return self._case("", [topic], events + closing, build, expected, _pairs)

    def sql_windows(self) -> Case:
        size = self._size
        kind = self._random.choice(("tumbling", "hopping", "session"))
        extent = {
            "tumbling": f"SIZE {size} MILLISECONDS",
            "hopping": f"SIZE {size} MILLISECONDS, ADVANCE BY {size // 5} MILLISECONDS",
            "session": f"{size} MILLISECONDS",
        }[kind]
        topic = self._topic("a", is_keyed=False)
        events = generate(self._random, [topic], self._grace, self._records, self._start_ms)
        text = f"""{self._create("STREAM", "a", topic)}
            CREATE TABLE result {self._sink()} AS SELECT zone, AS_VALUE(zone) AS a, WINDOWSTART AS b, COUNT(*) AS n
            FROM a WINDOW {kind} ({extent}, GRACE PERIOD {self._grace} MILLISECONDS) GROUP BY zone;"""
        expected = self._window_counts(kind, [(event.zone, event.time) for event in events])
        return self._case(text, [topic], events, sql_build(text), expected, _last_counts)

    def sql_latest(self) -> Case:
        """Find the last event of each zone, in windows or overall."""
        topic = self._topic("a", is_keyed=False)
        events = generate(self._random, [topic], 0, self._records, self._start_ms)
        size = self._random.choice((self._size, None))
        window = "" if size is None else f"WINDOW TUMBLING (SIZE {size} MILLISECONDS, GRACE PERIOD 0 MILLISECONDS)"
        text = f"""{self._create("STREAM", "a", topic)}
            CREATE TABLE result {self._sink()} AS
            SELECT zone, AS_VALUE(zone) AS a, EARLIEST_BY_OFFSET(id) AS b, LATEST_BY_OFFSET(id) AS n
            FROM a {window} GROUP BY zone;"""
        return self._case(text, [topic], events, sql_build(text), batch.first_and_last(events, size), _last_counts)

    def sql_repartitioned_join(self) -> Case:
        """Join on the keys of topics that some other partitioner has written."""
        topics = [self._topic("a", is_keyed=False), self._topic("b", is_keyed=False, tombstones=0.2)]
        events = generate(self._random, topics, 0, self._records, self._start_ms)
        text = f"""{self._create("STREAM", "l", topics[0])} {self._create("TABLE", "r", topics[1])}
            CREATE STREAM result {self._sink()} AS SELECT l.k, l.id AS a, r.id AS b FROM l LEFT JOIN r ON l.k = r.k;"""
        build = sql_build(text, {JOIN_REPARTITION: "true"})
        return self._case(text, topics, events, build, batch.table_pairs(*_sides(topics, events), "left"), _pairs)

    def sql_stream_join(self) -> Case:
        kind = self._random.choice(("inner", "left", "outer"))
        topics = self._joined_topics()
        events = generate(self._random, topics, self._grace, self._records, self._start_ms)
        events += closing_events(topics, events)
        left, right = (f"{alias}.{'k' if topic.is_keyed else 'who'}" for alias, topic in zip("lr", topics, strict=True))
        key = "ROWKEY" if kind == "outer" else left
        text = f"""{self._create("STREAM", "l", topics[0])} {self._create("STREAM", "r", topics[1])}
            CREATE STREAM result {self._sink()} AS SELECT {key}, l.id AS a, r.id AS b
            FROM l {"FULL OUTER" if kind == "outer" else kind} JOIN r
            WITHIN {self._size} MILLISECONDS GRACE PERIOD {self._grace} MILLISECONDS ON {left} = {right};"""
        expected = batch.stream_pairs(*_sides(topics, events), self._size, kind)
        return self._case(text, topics, events, sql_build(text), expected, _pairs)

    def sql_table_join(self) -> Case:
        kind = self._random.choice(("inner", "left"))
        topics = [self._topic("a", is_keyed=False), self._topic("b", is_keyed=True, tombstones=0.2)]
        events = generate(self._random, topics, 0, self._records, self._start_ms)
        text = f"""{self._create("STREAM", "l", topics[0])} {self._create("TABLE", "r", topics[1])}
            CREATE STREAM result {self._sink()} AS SELECT l.who, l.id AS a, r.id AS b
            FROM l {kind} JOIN r ON l.who = r.k;"""
        return self._case(
            text, topics, events, sql_build(text), batch.table_pairs(*_sides(topics, events), kind), _pairs
        )

    def _case(
        self, detail: str, topics: list[Topic], events: list[Event], build: Callable[[App], None], *outcome: Any
    ) -> Case:
        description = f"{detail}; size {self._size}, grace {self._grace}, extracts time {self._extracts_time}; {topics}"
        expected, read = outcome
        return Case(description=description, topics=topics, events=events, build=build, expected=expected, read=read)

    def _topic(self, suffix: str, *, is_keyed: bool, tombstones: float = 0.0) -> Topic:
        return Topic(
            name=f"{self._name}-{suffix}", partitions=self._partitions, is_keyed=is_keyed, tombstones=tombstones
        )

    def _joined_topics(self, tombstones: float = 0.0) -> list[Topic]:
        left_keyed, right_keyed = self._random.choice([(False, False), (False, True), (True, False), (True, True)])
        return [self._topic("a", is_keyed=left_keyed), self._topic("b", is_keyed=right_keyed, tombstones=tombstones)]

    def _stream(self, app: App, topic: Topic) -> Stream[str, Any]:
        return app.stream(
            topic.name, key=str, value=dict, timestamp=itemgetter("at_ms") if self._extracts_time else None
        )

    def _partitioned(self, app: App, topic: Topic) -> Stream[str, Any]:
        stream = self._stream(app, topic)
        return stream if topic.is_keyed else stream.repartition(name=f"by-owner-{topic.name[-1]}")

    def _window_counts(self, kind: str, records: list[tuple[str, int]]) -> batch.Counts:
        if kind == "sliding":
            return batch.sliding_counts(records, self._size)
        if kind == "session":
            return batch.session_counts(records, self._size)
        return batch.hopping_counts(records, self._size, self._size // 5 if kind == "hopping" else self._size)

    def _write_counts(self, counts: Stream[Any, int]) -> None:
        def row(window: Any, count: int | None) -> tuple[str, Any]:
            value = None if count is None else {"A": window.key, "B": window.start, "N": count}
            return f"{window.key} {window.start} {window.end}", value

        counts.map_pairs(row, key=str, value=dict).to(self._output)

    def _create(self, kind: str, name: str, topic: Topic) -> str:
        key = "PRIMARY KEY" if kind == "TABLE" else "KEY"
        time = ", TIMESTAMP='at_ms'" if self._extracts_time else ""
        options = f"KAFKA_TOPIC='{topic.name}', VALUE_FORMAT='JSON'{time}"
        return f"CREATE {kind} {name} (k STRING {key}, {COLUMNS}) WITH ({options});"

    def _sink(self) -> str:
        return f"WITH (KAFKA_TOPIC='{self._output}')"


KINDS = (
    "windows",
    "windows_of_windows",
    "stream_join",
    "table_join",
    "windows_of_join",
    "timers",
    "sql_windows",
    "sql_stream_join",
    "sql_table_join",
    "sql_latest",
    "sql_repartitioned_join",
)


def sql_build(text: str, properties: dict[str, str] | None = None) -> Callable[[App], None]:
    def build(app: App) -> None:
        log = CommandLog()
        log.run(text, properties)
        (query,) = log.catalog.queries.values()
        build_query(query, app.topology, Environment())

    return build


def _sides(topics: Sequence[Topic], events: Sequence[Event]) -> list[list[Event]]:
    return [[event for event in events if event.topic == topic.name] for topic in topics]


def _pair(left: dict[str, Any] | None, right: dict[str, Any] | None) -> dict[str, Any]:
    return {"A": left and left["id"], "B": right and right["id"]}


def _pairs(written: Written) -> Counter[Any]:
    return Counter(itemgetter("A", "B")(json.loads(value)) for _, value in written)


def _last_counts(written: Written) -> batch.Counts:
    rows = [json.loads(value) for value in dict(written).values() if value is not None]
    counts = {(row["A"], row["B"]): row["N"] for row in rows}
    assert len(counts) == len(rows), "two windows of a key have the same start"
    return counts
