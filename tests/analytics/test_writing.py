"""A table that is written to a topic reads back equal, or is refused. Covers: analytics/writing."""

import json
from collections.abc import Iterator
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from random import Random
from typing import Any

import duckdb
import pyarrow as pa
import pytest

from harness import seeds
from ottla.analytics import AnalyticsError, Connection, connect
from ottla.client import KafkaError
from ottla.client.sync import Producer
from ottla.formats.registry_client import RegistryClient

FORMATS = ("json", "avro", "protobuf", "json-schema")
INSTANT = pa.timestamp("us", "Asia/Kolkata")
TEXTS = ("", "null", 'a "b"\n\\', "\0é🦆", "plain")
SCALARS = {
    pa.bool_(): lambda rng: rng.random() < 0.5,
    pa.int8(): lambda rng: rng.randint(-128, 127),
    pa.int16(): lambda rng: rng.choice([0, -(2**15), 2**15 - 1]),
    pa.int32(): lambda rng: rng.choice([0, -(2**31), 2**31 - 1]),
    pa.int64(): lambda rng: rng.choice([0, -(2**63), 2**63 - 1]),
    pa.uint32(): lambda rng: rng.getrandbits(32),
    pa.uint64(): lambda rng: rng.getrandbits(64),
    pa.float32(): lambda rng: rng.random(),
    pa.float64(): lambda rng: rng.random() * 10 ** rng.randint(-300, 300),
    pa.decimal128(38, 9): lambda rng: Decimal(f"{rng.randint(1 - 10**38, 10**38 - 1)}E-9"),
    pa.decimal128(4, 2): lambda rng: Decimal(rng.choice(["0.00", "-99.99", "1.10"])),
    pa.string(): lambda rng: rng.choice(TEXTS),
    pa.large_string(): lambda rng: rng.choice(TEXTS),
    pa.binary(): lambda rng: rng.randbytes(rng.randrange(4)),
    pa.date32(): lambda rng: date.fromordinal(rng.randint(1, date.max.toordinal())),
    pa.time64("us"): lambda rng: time(rng.randrange(24), 59, 1, rng.randrange(1000) * 1000),
    INSTANT: lambda rng: datetime(1960, 1, 1, tzinfo=UTC) + timedelta(microseconds=rng.getrandbits(52)),
    pa.timestamp("us"): lambda rng: datetime.fromisoformat("1960-01-01") + timedelta(microseconds=rng.getrandbits(52)),
}
LACKING = {
    "json": (pa.binary(), pa.time64("us")),
    "avro": (),
    "protobuf": (pa.timestamp("us"),),
    "json-schema": (pa.timestamp("us"),),
}
"""Other tests show what becomes of these."""


@pytest.fixture(scope="module")
def db(ottla_bootstrap: str, registry_url: str) -> Iterator[Connection]:
    with connect(ottla_bootstrap, registry=registry_url) as connection:
        yield connection


def types_of(form: str) -> Iterator[pa.DataType]:
    for scalar in SCALARS:
        if scalar not in LACKING[form]:
            yield from (scalar, pa.list_(scalar), pa.list_(pa.struct({"a": pa.struct({"b": scalar})})))
            if form != "json":
                yield from (pa.map_(pa.string(), scalar), pa.map_(pa.int32(), scalar))


def value_of(kind: pa.DataType, rng: Random, *, lists_have_nulls: bool, nullable: bool = True) -> Any:
    is_repeated = pa.types.is_list(kind) or pa.types.is_map(kind)
    if nullable and (lists_have_nulls or not is_repeated) and rng.random() < 0.2:
        return None
    part = partial(value_of, rng=rng, lists_have_nulls=lists_have_nulls)
    if pa.types.is_map(kind):
        return [
            (key, part(kind.item_type))
            for key in sorted({SCALARS[kind.key_type](rng) for _ in range(rng.randrange(3))})
        ]
    if pa.types.is_list(kind):
        return [part(kind.value_type, nullable=lists_have_nulls) for _ in range(rng.randrange(3))]
    if pa.types.is_struct(kind):
        return {field.name: part(field.type) for field in kind}
    return SCALARS[kind](rng)


@pytest.mark.parametrize("form", FORMATS)
def test_every_type_reads_back_equal(db: Connection, make_ottla_topic, form: str) -> None:
    rng = Random(seeds.seed())
    columns = {
        f"c{index}": pa.array([value_of(kind, rng, lists_have_nulls=form != "protobuf") for _ in range(30)], kind)
        for index, kind in enumerate(types_of(form))
    }
    source = pa.table({"id": range(30), **columns})
    topic = make_ottla_topic(3)
    assert db.write(topic, source.to_reader(7), format=form, key="id") == 30
    read = db.sql(f"FROM {topic} ORDER BY id").arrow()
    assert [int(key) for key in read["_key"].to_pylist()] == list(range(30))
    for name, column in columns.items():
        assert read[name].to_pylist() == column.to_pylist(), column.type


@pytest.mark.parametrize(
    ("form", "columns", "message"),
    [
        ("protobuf", "NULL::INT[] AS a", r"row 1: field a: NULL would be read back as \[\]"),
        ("protobuf", "[1, NULL] AS a", "field a: NULL would be read back as 0"),
        ("protobuf", "[[1]] AS a", "field a: Protobuf has no type"),
        ("protobuf", "TIMESTAMP '2026-01-01' AS a", "field a: .* has no time zone"),
        ("json-schema", "TIMESTAMP '2026-01-01' AS a", "no timestamp without a time zone"),
        ("json-schema", "TIME '01:02:03.000004' AS a", "would be read back as 01:02:03 "),
        ("json-schema", "['inf'::DOUBLE] AS a", "field a: JSON Schema has no inf"),
        ("avro", "'infinity'::DATE AS a", "column 'a': .* years 1 to 9999"),
        ("avro", "TIME '24:00:00' AS a", "column 'a'"),
        ("avro", "union_value(n := 1) AS a", "column 'a': .* not supported"),
        ("avro", "count(*)", "count_star.* AS"),
        ("json", "1 AS a, 2 AS a", "2 columns named 'a'"),
        ("json", "1 AS a, 2 AS _timestamp", "_timestamp must be a timestamp"),
        ("json", "1 AS a, 2 AS _headers", "_headers of row 1"),
        ("json", "'k' AS _key, NULL AS a", "tombstones=True"),
        ("json", "1::DOUBLE AS _key, 1 AS a", "1.0 is another key than 1"),
        ("xml", "1 AS a", "not one of json, avro"),
    ],
)
def test_what_a_format_would_change_is_refused_and_leaves_no_schema(
    db: Connection, make_ottla_topic, registry_url: str, *, form: str, columns: str, message: str
) -> None:
    topic = make_ottla_topic()
    with pytest.raises(AnalyticsError, match=message):
        db.sql(f"SELECT {columns}").to_topic(topic, format=form)
    assert RegistryClient(registry_url).qualified_subjects(f"{topic}-value") == []


@pytest.mark.parametrize("form", FORMATS)
def test_nanoseconds_and_durations_keep_all_their_digits(db: Connection, make_ottla_topic, form: str) -> None:
    counts = [1, -1, 1_700_000_000_123_456_000, None]
    table = pa.table(
        {
            "instant": pa.array(counts, pa.timestamp("ns", "Asia/Kolkata")),
            "day_time": pa.array([1, 0, 86_399_999_999_999, None], pa.time64("ns")),
            "took": pa.array([1, -1_500_000_000, 0, None], pa.duration("ns")),
            "span": pa.array([(0, 1, 0), (14, 0, -1000), (0, 0, 10**10), None], pa.month_day_nano_interval()),
            "laps": pa.array(
                [[{"s": 100}], [], [{"s": None}, {"s": 2}], []], pa.list_(pa.struct({"s": pa.duration("s")}))
            ),
            "seen": pa.array([[("a", 1)], [], [("b", 0)], []], pa.map_(pa.string(), pa.timestamp("ns"))),
            "n": [1, 2, 3, 4],
        }
    )
    topic = make_ottla_topic()
    db.write(topic, table, format=form)
    types = {topic: {"instant": "VARCHAR", "seen": "MAP(VARCHAR, VARCHAR)"}}
    with connect(db._clients.config["bootstrap.servers"], registry=db.registry, types=types) as reader:
        rows = reader.sql(f"SELECT instant, day_time, took, span, laps, seen FROM {topic} ORDER BY n").fetchall()
        assert reader.sql(f"SELECT span::INTERVAL = INTERVAL '14 months -1 us' FROM {topic} WHERE n = 2").fetchone()[0]
    assert list(zip(*rows, strict=True)) == [
        ("1970-01-01T00:00:00.000000001Z", "1969-12-31T23:59:59.999999999Z", "2023-11-14T22:13:20.123456Z", None),
        ("00:00:00.000000001", "00:00:00", "23:59:59.999999999", None),
        ("0.000000001s", "-1.5s", "0s", None),
        ("86400s", "14 months -0.000001s", "10s", None),
        ([{"s": "100s"}], [], [{"s": None}, {"s": "2s"}], []),
        ({"a": "1970-01-01T00:00:00.000000001"}, {}, {"b": "1970-01-01T00:00:00"}, {}),
    ]


def test_nan_is_not_added_to_a_topic_of_standard_json(db: Connection, make_ottla_topic) -> None:
    standard, empty = make_ottla_topic(), make_ottla_topic()
    db.sql("SELECT 'NaN' AS text, 0.5 AS x").to_topic(standard)
    for topic in (standard, empty):
        for value in ("0 / 0", "[-1 / 0]", "'[NaN]'::JSON"):
            with pytest.raises(AnalyticsError, match=r"row 1: .*standard JSON.*isfinite"):
                db.sql(f"SELECT {value} AS x").to_topic(topic)
        assert db.sql("SELECT if(isfinite(x), x, NULL) AS x FROM (SELECT 0 / 0 AS x)").to_topic(topic) == 1


def test_nanoseconds_after_the_first_batch_are_kept_or_refused(db: Connection, make_ottla_topic) -> None:
    first, late = (pa.table({"at": pa.array([count], pa.timestamp("ns"))}) for count in (1000, 1))
    as_json, as_avro = make_ottla_topic(), make_ottla_topic()
    db.write(as_json, pa.concat_tables([first, late]))
    assert db.sql(f'SELECT epoch_ns("at") FROM {as_json} ORDER BY _offset').fetchall() == [(1000,), (1,)]
    with pytest.raises(AnalyticsError, match=r"column 'at': the first rows had no nanoseconds"):
        db.write(make_ottla_topic(), pa.concat_tables([first, late]), format="avro")
    db.write(as_avro, first, format="avro")
    assert str(db.sql(f'SELECT "at" FROM {as_avro}').columns[0].type) == "TIMESTAMP"
    with pytest.raises(AnalyticsError, match="does not match its schema: /at"):
        db.write(as_avro, late)
    with pytest.raises(AnalyticsError, match="whole milliseconds"):
        db.write(as_json, late.append_column("_timestamp", pa.array([1], pa.timestamp("ns", "UTC"))))


@pytest.mark.parametrize("form", FORMATS[1:])
def test_a_second_write_uses_the_registered_schemas(db: Connection, make_ottla_topic, form: str) -> None:
    topic = make_ottla_topic()
    key = ["id", "day"]
    row = "DATE '2026-01-31' AS day, 1.50 AS price"
    has_nan = form != "json-schema"
    rate = "nan" if has_nan else "0.5"
    db.sql(f"SELECT 1 AS id, '{rate}'::FLOAT AS rate, {row}").to_topic(topic, format=form, key=key)
    db.sql(f"SELECT {row}, 2::BIGINT AS id").to_topic(topic, key=key)
    for columns, options, message in [
        ("1.505 AS price", {}, "price"),
        ("0.123456789012::DOUBLE AS rate", {}, "rate"),
        ("1099511627776 AS id", {}, "id"),
        ("1 AS other", {}, "has no field 'other'"),
        ("1 AS id", {"format": "json"}, f"is {form}, not json"),
    ]:
        with pytest.raises(AnalyticsError, match=message):
            db.sql(f"SELECT {columns}").to_topic(topic, **options)
    rows = db.sql(f"SELECT _key.id, price, isnan(rate) FROM {topic}").fetchall()
    assert rows == [(1, Decimal("1.50"), has_nan), (2, Decimal("1.50"), None)]


@pytest.mark.parametrize("form", FORMATS)
def test_a_value_need_not_be_a_struct(db: Connection, make_ottla_topic, form: str) -> None:
    topic = make_ottla_topic()
    db.write(topic, pa.table({"_value": [b"\xff", None]}), format=form)
    assert db.sql(f"SELECT _value FROM {topic}").fetchall() == [(b"\xff",), (None,)]


def test_plain_json_has_the_usual_spellings(db: Connection, make_ottla_topic, ottla_bootstrap: str) -> None:
    topic = make_ottla_topic()
    db.sql(
        """SELECT 7 AS id, 'ab'::BLOB AS b, TIME '01:02:03' AS t, MAP {'k': 1.10} AS m, ['{"x": 1}'::JSON] AS j"""
    ).to_topic(topic, key="id")
    with connect(ottla_bootstrap, types={topic: {"_key": "BLOB", "_value": "BLOB"}}) as raw:
        record = raw.sql(f"SELECT _key, _value FROM {topic}").fetchone()
    assert record == (b"7", b'{"id":7,"b":"YWI=","t":"01:02:03","m":{"k":1.10},"j":[{"x":1}]}')


def test_a_copy_keeps_keys_times_headers_partitions_and_tombstones(
    db: Connection, make_ottla_topic, ottla_bootstrap: str
) -> None:
    source = make_ottla_topic(3)
    with Producer(ottla_bootstrap) as producer:
        for n in range(12):
            value = None if n == 11 else json.dumps({"n": n}).encode()
            headers = [("h", b"\xff"), ("h", None)][: n % 3]
            producer.send_soon(
                source, value, key=b"k%d" % (n % 6), partition=n % 3, headers=headers, timestamp_ms=99 - n
            )
    copy = make_ottla_topic(3)
    db.write(copy, db.sql(f"FROM {source}"), format="avro", keep_partitions=True, tombstones=True)
    for schema, count in (("public", 12), ("latest", 5)):
        rows = db.sql(f"FROM {schema}.{copy} ORDER BY _timestamp").fetchall()
        assert rows == db.sql(f"FROM {schema}.{source} ORDER BY _timestamp").fetchall()
        assert len(rows) == count


def test_data_frames(db: Connection, make_ottla_topic) -> None:
    pandas = pytest.importorskip("pandas")
    polars = pytest.importorskip("polars")
    moment = datetime(2026, 1, 31, 1, 2, 3, 4, UTC)
    data = {"name": ["a", "b"], "kind": ["x", None], "seen": [moment, None], "tags": [["t"], []], "empty": [None, None]}
    frames = [
        pandas.DataFrame(data).astype({"kind": "category", "seen": "datetime64[ns, UTC]"}).set_index("name"),
        pandas.DataFrame(data, index=[7, 3]),
        polars.DataFrame(data).cast({"kind": polars.Categorical}),
    ]
    for frame in frames:
        topic = make_ottla_topic()
        db.write(topic, frame, format="avro", key="name")
        read = db.sql(f"SELECT * EXCLUDE (_partition, _offset, _timestamp, _headers) FROM {topic}").arrow()
        assert read.to_pydict() == {"_key": ["a", "b"], **data}


def test_an_unnamed_index_with_data_is_not_dropped(db: Connection, make_ottla_topic) -> None:
    pandas = pytest.importorskip("pandas")
    frame = pandas.DataFrame({"n": [1, 2]}, index=pandas.date_range("2026-01-01", periods=2))
    with pytest.raises(AnalyticsError, match="the index has no name"):
        db.write(make_ottla_topic(), frame)


def test_records_with_and_without_schema_ids_are_not_mixed(
    db: Connection, make_ottla_topic, ottla_bootstrap: str
) -> None:
    rows = pa.table({"id": [1]})
    plain = f"{make_ottla_topic()}_new"
    db.write(plain, rows)
    with pytest.raises(AnalyticsError, match="values have no schema ids"):
        db.write(plain, rows, format="avro")
    avro = make_ottla_topic()
    db.write(avro, rows, format="avro", key="id")
    with connect(ottla_bootstrap, types={avro: {"_key": "BLOB", "_value": "BLOB"}}) as without_registry:
        with pytest.raises(AnalyticsError, match="values have schema ids"):
            without_registry.write(avro, rows)
        with pytest.raises(AnalyticsError, match="keys have schema ids"):
            without_registry.sql(f"SELECT 1 AS _key, _value FROM {avro}").to_topic(avro)
        without_registry.sql(f"FROM {avro}").to_topic(avro)
    assert db.sql(f"SELECT _key, id FROM {avro}").fetchall() == [(1, 1), (1, 1)]


@pytest.mark.parametrize(
    ("key", "other", "same"),
    [
        (b'"k"', "'k'", "to_json('k')"),
        (b'{"id": 1}', "{id: 1}", """'{"id": 1}'"""),
        ((7).to_bytes(8), "'7'", "unhex('0000000000000007')"),
        ((7).to_bytes(8), "'7'", "7"),
        (b'{"schema":null,"payload":1}', "1", "{schema: NULL, payload: 1}"),
    ],
)
def test_a_key_keeps_the_notation_of_its_topic(
    db: Connection, make_ottla_topic, key: bytes, other: str, same: str
) -> None:
    topic = make_ottla_topic()
    db.write(topic, pa.table({"_key": [key], "n": [1]}))
    with pytest.raises(AnalyticsError, match="the topic's keys are"):
        db.sql(f"SELECT {other} AS _key, 2 AS n").to_topic(topic)
    db.sql(f"SELECT {same} AS _key, 2 AS n").to_topic(topic)
    assert db.sql(f"SELECT n FROM latest.{topic}").fetchall() == [(2,)]


def test_a_key_stays_in_its_partition(db: Connection, make_ottla_topic, ottla_bootstrap: str) -> None:
    topic = make_ottla_topic(3)
    update = f"SELECT * REPLACE (n + 1 AS n) FROM latest.{topic}"
    with connect(ottla_bootstrap, config={"partitioner": "consistent_random"}) as librdkafka:
        librdkafka.sql("SELECT range AS _key, 1 AS n FROM range(30)").to_topic(topic)
        librdkafka.sql(update).to_topic(topic)
    with pytest.raises(AnalyticsError, match="partitioner=consistent_random"):
        db.sql(update).to_topic(topic)
    db.sql(update).to_topic(topic, keep_partitions=True)
    assert db.sql(f"SELECT n FROM latest.{topic}").fetchall() == [(3,)] * 30


def test_tombstones_apply_to_named_keys(db: Connection, make_ottla_topic) -> None:
    topic = make_ottla_topic()
    db.write(topic, pa.table({"id": [1, 2, 1], "name": ["a", "b", None]}), key="id", tombstones=True)
    assert db.sql(f"SELECT id, name FROM latest.{topic}").fetchall() == [(2, "b")]


@pytest.mark.parametrize(
    ("columns", "options", "message"),
    [
        ("1 AS id", {"key": "id", "tombstones": True}, "another column"),
        ("NULL AS a", {"tombstones": True}, "need a key"),
        ("'k' AS _key, NULL AS _value", {"tombstones": False}, "only be written as a tombstone"),
        ("1 AS a, NULL::INT AS _partition", {"keep_partitions": True}, "_partition of row 1"),
    ],
)
def test_no_option_is_ignored(db: Connection, make_ottla_topic, columns: str, options: Any, message: str) -> None:
    with pytest.raises(AnalyticsError, match=message):
        db.sql(f"SELECT {columns}").to_topic(make_ottla_topic(), **options)


@pytest.mark.parametrize("later_batches", [0, 1])
def test_an_interrupt_aborts_only_the_current_write(db: Connection, make_ottla_topic, later_batches: int) -> None:
    batch = pa.record_batch({"id": [1]})

    def batches() -> Iterator[pa.RecordBatch]:
        yield batch
        db.interrupt()
        yield from [batch] * later_batches

    topic = make_ottla_topic()
    with pytest.raises(duckdb.InterruptException, match="no record was committed"):
        db.write(topic, pa.RecordBatchReader.from_batches(batch.schema, batches()))
    db.write(topic, batch)
    assert db.sql(f"SELECT count(*) FROM {topic}").fetchone() == (1,)


def test_a_failure_leaves_nothing_or_says_how_much(bootstrap: str, make_topic) -> None:
    topic = make_topic(3, {"max.message.bytes": "200000"})
    rows = pa.table({"id": range(5001), "x": pa.array([0] * 5000 + [2**30], pa.date32())})
    count = f"SELECT count(*) FROM {topic}"
    with connect(bootstrap) as db:
        with pytest.raises(AnalyticsError, match=r"column 'x'.*\nno record was committed"):
            db.write(topic, rows, key="id")
        with pytest.raises(KafkaError, match="no record was committed"):
            db.write(topic, pa.table({"text": ["a", "b" * 300_000]}))
        assert db.write(topic, rows[:100], key="id") == 100
        assert db.sql(count).fetchone() == (100,)
        with pytest.raises(AnalyticsError, match="4,096 records were written"):
            db.write(topic, rows, transaction=False)
        assert db.sql(count).fetchone() == (4196,)
