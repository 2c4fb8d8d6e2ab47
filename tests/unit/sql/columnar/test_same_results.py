"""For generated queries and untidy backlogs, the columnar path changes no record, store, loss, error or warning.
Covers: sql/columnar, sql/operators/partials, formats/values/avro_scan, formats/values/json_scan."""

from __future__ import annotations

import asyncio
import json
import re
from collections import Counter, defaultdict
from itertools import product, repeat
from random import Random
from typing import Any, cast

import pytest
from msgspec.structs import replace

from harness import seeds
from harness.memory_registry import MemoryRegistry
from harness.sql_backlogs import COLUMNS, EXTREME, NOW_MS, UNTIDY_JSON, WORDS, Case, choose_path, fetched
from harness.sql_log import CommandLog
from ottla.formats.registry_client import RegistryClient
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import writer_schemas
from ottla.sql.operators import partials
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.sql.plan.commands import Query
from ottla.streams import queues
from ottla.streams.batch import Input, Output
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.local import LocalRun
from ottla.streams.task import Task
from ottla.streams.timestamps import FutureTimestamps
from ottla.streams.topology import Topology
from ottla.wire.conditions import ERASED_HEADER

QUERIES = 12
RECORDS = 300


async def schemas_of(avro_schemas: list[dict[str, Any]], query: Query, backlogs: list[list[Input]]) -> Schemas:
    registry = MemoryRegistry()
    for number, schema in enumerate(avro_schemas):
        registry.register("s-value", json.dumps(schema | {"doc": str(number)}))
    schemas = Schemas(cast("RegistryClient", registry))
    await schemas.fetch_for("s", "value", [value for own in backlogs for batch in own for value in batch.values])
    assert query.sink is not None
    for schema in writer_schemas(query.sink):
        await schemas.fetch(schema)
    return schemas


def outcome(
    query: Query, schemas: Schemas, backlogs: list[list[Input]], random: Random, *, splits_work: bool = False
) -> dict[str, Any]:
    """Return all that the tasks write and report, in its order, under a random schedule of steps and commits."""
    seen: dict[str, list[Any]] = defaultdict(list)

    def record(output: Output) -> None:
        # A dead letter has a stack trace, which depends on what its reader has seen before.
        headers = None if output.topic == "dead" else output.headers
        columns = output.keys, output.values, output.timestamps, headers or repeat(())
        seen[output.topic] += zip(*columns, strict=False)

    def warn(subject: str, message: str) -> None:
        seen["warnings"].append((subject, message))

    topology = Topology("q")
    build_query(query, topology, Environment(schemas=schemas, on_error=seen["errors"].append, on_warning=warn))
    run = LocalRun(
        topology,
        len(backlogs),
        lambda _: None,
        tap=record,
        failed=lambda error: seen["skipped"].append(str(error)),
        dead_letter_topic="dead",
        on_dropped=seen["dropped"].append,
        future=FutureTimestamps(0, lambda: NOW_MS, Ordering(topology.split()).windowed_topics),
        clock=lambda: NOW_MS,
        splits_work=splits_work,
    )
    for task in run.tasks:
        for batch in backlogs[task.partition] if "s" in task.topology.topics else ():
            task.add(batch)
    while ready := [task for task in run.tasks if task.can_process()]:
        run.run(lambda task: task.process(random.randint(1, 60), lags=True), [random.choice(ready)], in_batches=True)
        if random.random() < 0.1:
            run.run(Task.flush, run.tasks, in_batches=True)
            seen["commits"] += [(dict(task.positions), task.metadata_for("s", 0)) for task in run.tasks[:1]]
    run.run(Task.flush, run.tasks, in_batches=True)
    for task in run.tasks:
        # As text, because a sum may be NaN, which does not equal itself.
        seen["state"] += [repr(list(store.items())) for store in task.stores.values()]
        seen["tasks"].append((task.positions, task.processor_metadata, task.dropped))
    return seen


def with_erasure(batch: Input, index: int) -> Input:
    values, headers = list(batch.values), list(batch.headers or [()] * len(batch.values))
    values[index], headers[index] = None, ((ERASED_HEADER, b""),)
    return replace(batch, values=values, headers=headers)


def compare(seed: int, value_format: str, *, aggregates: bool) -> Counter[str]:
    """Run one case on both paths. Return how many batches the columnar one has computed.

    An odd seed adds what a worker meets: erasures, steps that end at a burst of results, and parts of a batch that are
    too small for columns.
    """
    random = Random(seed)
    case = Case(random, value_format, aggregates=aggregates)
    (query,) = CommandLog(case.statements).catalog.queries.values()
    partitions = random.choice((1, 2))
    backlogs = [case.backlog(RECORDS // partitions) for _ in range(partitions)]
    is_in_worker = seed % 2 == 1
    for own in backlogs if is_in_worker else ():
        number = random.randrange(len(own))
        own[number] = with_erasure(own[number], random.randrange(len(own[number].offsets)))
    schemas = asyncio.run(schemas_of(case.schemas, query, backlogs))
    limits = {"UNCOALESCED_RECORDS": (0, 20), "PARTIAL_KEYS_MAX": (12, 50, 1000), "RUNS_MAX": (2, 64)}
    limits["PARTIAL_ROWS_MAX"] = (70, 1000)
    chosen = {name: random.choice(values) for name, values in limits.items()}
    merged_records = random.choice((1, 1, 20))
    packed_share = random.choice((0, 0.7, 1))
    packed = [[fetched(batch) if random.random() < packed_share else batch for batch in own] for own in backlogs]
    outcomes = []
    for in_columns in (False, True):
        with pytest.MonkeyPatch.context() as monkeypatch:
            batches = choose_path(monkeypatch, in_columns=in_columns)
            monkeypatch.setattr(queues, "MERGED_RECORDS", merged_records)
            monkeypatch.setattr(queues, "COLUMNS_FACTOR", 1)  # States are counted, and forwarded, after whole batches.
            for name, value in chosen.items():
                monkeypatch.setattr(partials, name, value)
            monkeypatch.setattr("ottla.sql.columnar.backlog.PART_RECORDS_MIN", 4 if is_in_worker else 1)
            inputs = packed if in_columns else backlogs
            outcomes.append(outcome(query, schemas, inputs, Random(seed), splits_work=is_in_worker))
    general, columnar = outcomes
    for name in sorted({*general, *columnar}):
        assert columnar[name] == general[name], f"{name} of seed {seed}: {case.statements}"
    return batches


@pytest.mark.parametrize("value_format", ["JSON", "AVRO"])
@pytest.mark.parametrize("kind", ["results", "state_rows"])
@pytest.mark.parametrize(
    "seed", [*seeds.several(3), *(pytest.param(seeds.seed(n), marks=pytest.mark.soak) for n in range(3, 60))]
)
def test_both_paths_have_the_same_outcome(seed: int, kind: str, value_format: str) -> None:
    cases = range(seed * QUERIES, (seed + 1) * QUERIES)
    counts = [compare(case, value_format, aggregates=kind == "state_rows")[kind] for case in cases]
    assert sum(counts) >= 2 * QUERIES, "too few batches have taken the columnar path"


def test_late_rows_and_those_without_a_key_are_reported_in_their_order() -> None:
    """A case that has failed once: it needs no repartition, so one task reports both."""
    assert compare(1048, "JSON", aggregates=True)


@pytest.mark.parametrize("window", ["TUMBLING (SIZE 1 SECOND", "HOPPING (SIZE 3 SECONDS, ADVANCE BY 2 SECONDS"])
@pytest.mark.parametrize("group", ["id", "g"])
def test_rows_within_the_grace_period_never_leave_the_columns(window: str, group: str) -> None:
    (query,) = CommandLog(
        "CREATE STREAM s (id INT KEY, g INT, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
        f"CREATE TABLE r AS SELECT {group}, SUM(n), MIN(n) FROM s WINDOW {window}, GRACE PERIOD 500 MILLISECONDS) "
        f"GROUP BY {group};"
    ).catalog.queries.values()
    random = Random(seeds.seed(0))
    offsets = list(range(2000))
    keys: list[bytes | None] = [random.randrange(7).to_bytes(4) for _ in offsets]
    values: list[bytes | None] = [b'{"g":%d,"n":%d}' % (random.randrange(7), offset) for offset in offsets]
    backlog = [Input("s", keys, values, [10 * n + random.randrange(500) for n in offsets], offsets, len(offsets))]
    outcomes = []
    for in_columns in (False, True):
        with pytest.MonkeyPatch.context() as monkeypatch:
            choose_path(monkeypatch, in_columns=in_columns)
            monkeypatch.setattr(partials, "UNCOALESCED_RECORDS", 0)
            if in_columns:
                monkeypatch.delattr(partials.PartialAggregate, "_run")
            outcomes.append(outcome(query, Schemas(None), [backlog], Random(0)))
    assert outcomes[1] == outcomes[0]
    assert outcomes[0]["R"]


@pytest.mark.parametrize("select", ["n", "other"])
@pytest.mark.parametrize(
    ("avro_type", "logical_type"),
    [("int", "date"), ("int", "time-millis"), ("long", "timestamp-millis"), ("long", "local-timestamp-millis")],
)
def test_avro_times_in_milliseconds_are_read_in_columns(avro_type: str, logical_type: str, select: str) -> None:
    (query,) = CommandLog(
        "CREATE STREAM s (n INT, other BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');"
        f"CREATE STREAM r WITH (VALUE_FORMAT='JSON') AS SELECT {select} FROM s;"
    ).catalog.queries.values()
    fields = [{"name": "n", "type": "int"}, {"name": "other", "type": {"type": avro_type, "logicalType": logical_type}}]
    schema = {"type": "record", "name": "Row", "fields": fields}
    # 1, -1, and more than a day has milliseconds.
    values: list[bytes | None] = [b"\0\0\0\0\1\2" + other for other in (b"\2", b"\1", b"\xfe\xff\xff\xff\x0f")]
    backlog = [Input("s", [None] * 3, values, [0, 1, 2], [0, 1, 2], 3)]
    schemas = asyncio.run(schemas_of([schema], query, [backlog]))
    outcomes = []
    for in_columns in (False, True):
        with pytest.MonkeyPatch.context() as monkeypatch:
            batches = choose_path(monkeypatch, in_columns=in_columns)
            outcomes.append(outcome(query, schemas, [backlog], Random(0)))
    assert outcomes[1] == outcomes[0]
    assert len(outcomes[0]["R"]) == 3
    assert batches


def test_long_keys_do_not_wait_in_columns_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    choose_path(monkeypatch, in_columns=True)
    pa = pytest.importorskip("pyarrow")
    (query,) = CommandLog(
        "CREATE STREAM s (word STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
        "CREATE TABLE r AS SELECT word, COUNT(*) FROM s GROUP BY word;"
    ).catalog.queries.values()
    topology = Topology("q")
    build_query(query, topology, Environment(schemas=Schemas(None), on_error=pytest.fail, on_warning=print))
    (task,) = (task for task in LocalRun(topology, 1, lambda _: None).tasks if "s" in task.topology.topics)
    before = pa.total_allocated_bytes()
    for start in range(0, 3000, 300):
        offsets = list(range(start, start + 300))
        task.add(Input("s", [None] * 300, [b'{"word":"%s"}' % (b"x" * 5000)] * 300, offsets, offsets, start + 300))
        task.process(300, lags=True)
        assert pa.total_allocated_bytes() - before < 5_000_000
    assert task.decoded_in_columns == 3000


def compare_each(
    select: str, values: list[bytes], keys: list[bytes | None] | None = None, options: str = "", batch_records: int = 1
) -> Counter[str]:
    """By default each record has a batch of its own, so that no other one sends it down the general path."""
    columns = ", ".join(f"{name} {data_type}" for name, data_type in COLUMNS.items())
    (query,) = CommandLog(
        f"CREATE STREAM s (id INT KEY, {columns}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON'{options});"
        f"CREATE {'TABLE' if 'GROUP BY' in select else 'STREAM'} r AS {select};"
    ).catalog.queries.values()
    records = enumerate(zip(keys or repeat(bytes(4)), values, strict=False))
    backlog = [Input("s", [key], [value], [offset], [offset], offset + 1) for offset, (key, value) in records]
    outcomes = []
    for in_columns in (False, True):
        with pytest.MonkeyPatch.context() as monkeypatch:
            batches = choose_path(monkeypatch, in_columns=in_columns)
            monkeypatch.setattr(queues, "MERGED_RECORDS", batch_records)
            monkeypatch.setattr(queues, "COLUMNS_FACTOR", 1)
            monkeypatch.setattr(partials, "UNCOALESCED_RECORDS", 0)
            outcomes.append(outcome(query, Schemas(None), [backlog], Random(0)))
    assert outcomes[1] == outcomes[0]
    assert batches
    return batches


@pytest.mark.parametrize("is_selected", [True, False])
@pytest.mark.parametrize("name", ["n", "big", "x", "word", "flag", "seen", "born"])
def test_each_notation_of_a_value(name: str, is_selected: bool) -> None:
    extremes = [json.dumps(value).encode() for value in EXTREME[COLUMNS[name]]]
    usual = {"word": b'"a"', "flag": b"false"}.get(name, b"1")
    values = [b'{"g":1,"%s":%s}' % (name.encode(), text) for text in (usual, b"null", *extremes, *UNTIDY_JSON)]
    compare_each(f"SELECT id, {name if is_selected else 'g'} FROM s", values)


@pytest.mark.parametrize("first", [b'{"n":1}', b'{"n":1,"N":2}', b'{"N":1,"n":2}', b'{"n":1,"n":2}'])
def test_each_shape_of_an_object(first: bytes) -> None:
    others = [b'{"N":3}', b'{"n":4}', b'{"n":5,"N":6}', b'{"N":7,"n":8}', b"", b"{}", b"null", b'{"\\u006e":9}']
    compare_each("SELECT id, n FROM s", [first, *others * 3])


@pytest.mark.parametrize("select", ["SELECT id, word FROM s", "SELECT word, COUNT(*) FROM s GROUP BY word"])
def test_strings_with_escapes_are_read_in_columns(select: str) -> None:
    words = [*WORDS, *EXTREME["STRING"], '","', None]
    values = [json.dumps({"word": word, "tag": tag}).encode() for word, tag in product(words, ("é", None))]
    batches = compare_each(select, values, batch_records=len(values))
    assert batches["results"] or batches["state_rows"]


def test_each_key_and_timestamp() -> None:
    keys = [bytes(4), None, b"", b"123", b"12345", bytes(8), b'"\xff\xff\xff']
    cases = list(product(keys, [b"5", b"0", b"-1", b"null", b"9" * 18]))
    values = [b'{"time_ms":%s}' % time for _, time in cases]
    compare_each("SELECT id, id + 0 AS own FROM s", values, [key for key, _ in cases], ", TIMESTAMP='time_ms'")


@pytest.mark.parametrize(
    "expression",
    [
        *(f"{left} {operator} {right}" for operator in "+-*/%" for left, right in (("n", "g"), ("big", "time_ms"))),
        *("-n", "CAST(big AS INT)", "big * big * big", "big / x", "x * x * x - x", "big = x", "big IS DISTINCT FROM x"),
        *("n + 1 > 0", "n + 1 IS NULL", "COALESCE(CAST(-n AS BIGINT), 7)", "n = 0 OR g / n > 0", "NOT (n < g)"),
        *("flag AND n > 0", "flag OR n > 0", "CASE WHEN flag THEN n END", "CASE n WHEN g THEN 1 ELSE 2 END"),
        *("word", "word > 'a'", "word NOT LIKE '%b'", "word NOT IN ('a', 'null')", "n NOT BETWEEN g AND 0"),
    ],
)
def test_each_pair_of_extreme_operands(expression: str) -> None:
    candidates = {
        "INT": [None, -7, -1, 2, *EXTREME["INT"]],
        "BIGINT": [None, -7, -1, 2, *EXTREME["BIGINT"]],
        "DOUBLE": [None, -2.5, 2**53, 10**17, 0, -0.0],
        "STRING": [None, *WORDS, *EXTREME["STRING"]],
        "BOOLEAN": [None, True, False],
    }
    names = [name for name in COLUMNS if re.search(rf"\b{name}\b", expression)]
    rows = (dict(zip(names, row, strict=True)) for row in product(*(candidates[COLUMNS[name]] for name in names)))
    compare_each(f"SELECT id, {expression} AS c FROM s", [json.dumps(row, ensure_ascii=False).encode() for row in rows])


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize("size", [2**42 - 1, 10**18 - 1])
def test_large_aggregates(sign: int, size: int) -> None:
    values = [b'{"big":1}', *[b'{"big":%d}' % (sign * size)] * 40]
    compare_each("SELECT id, SUM(big), AVG(big), MIN(big), MAX(big) FROM s GROUP BY id", values)
