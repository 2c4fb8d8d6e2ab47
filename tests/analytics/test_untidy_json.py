"""JSON without a schema gives the answers that DuckDB gives for a file of the same lines, or more exact ones."""

import json
import math
import statistics
from contextlib import redirect_stdout
from decimal import Decimal
from unittest.mock import Mock

import duckdb
import pytest

from ottla.analytics import BadRecordError, connect, result
from ottla.analytics.scans import table
from ottla.cli.query.runner import _print, _write_file
from ottla.client.sync import Consumer, Producer

STARS = [4.1, 4.4, 4.5, 5.0]
LATE = 25_000
"""An offset that is neither sampled nor among the rows that a stream begins with."""


@pytest.fixture(scope="module")
def load(ottla_bootstrap, make_ottla_topic):
    def load(rows, *, has_keys: bool = False) -> str:
        topic = make_ottla_topic()
        values = [(row if isinstance(row, str) else json.dumps(row)).encode() for row in rows]
        with Producer(ottla_bootstrap) as producer:
            for start in range(0, len(values), 500):
                part = values[start : start + 500]
                producer.send_columns(
                    topic, part if has_keys else [None] * len(part), part, [0] * len(part), partition=0
                )
                producer.flush()
        return topic

    return load


@pytest.fixture
def db(ottla_bootstrap, engine):
    with connect(ottla_bootstrap) as connection:
        yield connection


@pytest.fixture(scope="module")
def ratings(load) -> str:
    return load({"stars": stars, "n": n, "day": f"2025-01-0{n + 1}", "all": [stars]} for n, stars in enumerate(STARS))


@pytest.fixture(scope="module")
def late(load) -> str:
    rows = [{"n": n, "amount": 10, "note": None} for n in range(LATE + 5000)]
    rows[LATE] |= {"amount": 10.5, "error": {"code": 7}, "note": 3}
    return load(rows)


def values_of(bootstrap: str, topic: str) -> list:
    with Consumer(bootstrap, topics=[topic], isolation_level="read_committed") as consumer:
        return [json.loads(record.value) for batch in consumer.read_ranges() for record in batch]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT median(stars), mad(stars), quantile_cont(stars * 2, [0.25, 0.9]), stddev(stars) FROM T",
        "SELECT MEDIAN (DISTINCT stars) FILTER (n < 2), median(stars ORDER BY n), stars.median() AS m FROM T",
        "SELECT percentile_cont(0.9) WITHIN GROUP (ORDER BY stars DESC), approx_quantile(stars, 0.5) FROM T",
        "SELECT median(sum(stars)) OVER (), list_median(list(stars)) FROM T GROUP BY n % 2 ORDER BY n % 2",
        "SELECT list_aggregate(list(stars), 'median'), list_aggregate(list(n), 'max') FROM T",
        "SELECT median(n), median(day), median(day::VARCHAR), approx_quantile(n, 0.5), median(NULL) FROM T",
        "SELECT median(COLUMNS('stars|^n')), median(\"all\"[1]), 'median(é)', median(stars::DECIMAL(5, 1)) FROM T",
        "CREATE TABLE kept AS FROM T; CREATE VIEW middle AS SELECT median(stars) AS m FROM kept; FROM middle",
        "PIVOT (SELECT stars, 'a' AS k FROM T) ON k USING median(stars)",
        "SELECT q25, q50, q75 FROM (SUMMARIZE SELECT stars FROM T)",
    ],
)
def test_statistics_of_fractions_are_those_of_duckdb(db, ratings, tmp_path, query):
    rows = [{"stars": stars, "n": n, "day": f"2025-01-0{n + 1}", "all": [stars]} for n, stars in enumerate(STARS)]
    path = tmp_path / "ratings.json"
    path.write_text("\n".join(map(json.dumps, rows)))
    with duckdb.connect() as oracle:
        expected = oracle.sql(query.replace("FROM T", f"FROM '{path}'")).to_arrow_table()
    found = db.sql(query.replace("FROM T", f"FROM {ratings}")).arrow()
    assert (found.column_names, found.to_pylist()) == (expected.column_names, expected.to_pylist())


def test_sums_and_products_stay_exact_beside_statistics(db, load):
    topic = load([{"x": 0.1}, {"x": 0.2}])
    [(total, power, middle)] = db.sql(f"SELECT sum(x), max(x * x * x * x * x), median(x) FROM {topic}").fetchall()
    assert (str(total), power, middle) == ("0.3", Decimal("0.00032"), pytest.approx(0.15))


@pytest.mark.parametrize("factors", [3, 5])
def test_a_product_that_overflows_is_a_double(db, load, factors):
    topic = load([{"x": 123456123.456789}, {"x": 0.123456789}])
    assert db.sql(f"SELECT typeof(x) FROM {topic}").fetchone() == ("DECIMAL(28,9)",)
    [(product,)] = db.sql(f"SELECT max({' * '.join('x' * factors)}) FROM {topic}").fetchall()
    assert product == pytest.approx(123456123.456789**factors)


def test_numbers_with_exponents_are_fractions(db, load):
    topic = load(['{"x": 2.5e20, "y": 1e0}', '{"x": 1, "y": 2e0}'])
    assert db.sql(f"SELECT median(y) FROM {topic}").fetchall() == [(1.5,)]
    assert db.sql(f"SELECT max(x * x) FROM {topic}").fetchall() == [(pytest.approx(6.25e40),)]


@pytest.mark.parametrize("schema", ["public", "latest"])
def test_integers_that_overflow_have_128_bits_for_one_statement(db, load, schema):
    topic = load([{"n": -(2**62), "part": {"list": [2**62], "word": "a"}}, {"n": 7, "part": None}], has_keys=True)
    db.sql(f"CREATE VIEW numbers AS FROM {schema}.{topic}")
    rows = db.sql("SELECT n * 4, n // 2, part.list[1] * 4, part IS NULL FROM numbers ORDER BY n").fetchall()
    assert rows == [(-(2**64), -(2**61), 2**64, False), (28, 3, None, True)]
    assert db.sql("SELECT column_type FROM (DESCRIBE SELECT n FROM numbers)").fetchall() == [("BIGINT",)]


def test_an_overflow_stays_an_error_where_wider_integers_would_not_do(db, load, tmp_path):
    topic = load([{"n": 2**62, "size": 1}])
    with pytest.raises(duckdb.OutOfRangeException):
        db.sql(f"COPY (SELECT n, n * 4 FROM {topic}) TO '{tmp_path}/products.parquet'")
    with pytest.raises(duckdb.OutOfRangeException, match="Cast an operand to HUGEINT"):
        db.sql(f"SELECT n * 4, left('ab', size) FROM {topic}").fetchall()
    assert db.sql(f"SELECT n::HUGEINT * 4, left('ab', size) FROM {topic}").fetchall() == [(2**64, "a")]


def test_only_a_statement_that_writes_keeps_64_bits(db, load):
    topic = load([{"copy": 2**62, "kind": "a"}])
    assert db.sql(f'SELECT "copy" * 4 AS "update" FROM {topic}').fetchall() == [(2**64,)]
    assert db.sql(f'PIVOT {topic} ON kind USING max("copy" * 4) GROUP BY _offset').fetchall() == [(0, 2**64)]


@pytest.mark.parametrize("small_records", [0, 5000])
def test_a_late_whole_fraction_makes_a_field_one_of_fractions(db, load, monkeypatch, small_records):
    monkeypatch.setattr(table, "_SMALL_RECORDS", small_records)
    topic = load([{"n": 86.0 if number == 2500 else number} for number in range(5000)])
    assert db.sql(f"SELECT n // 2 FROM {topic} WHERE n = 7").fetchall() == [(3.5,)]


def test_a_sum_that_overflows_is_a_double(db, load):
    topic = load([{"x": 40_000_000_000.125}] * 10)
    [(total,)] = db.sql(f"SELECT sum(x * x * 50000000) FROM {topic}, range(1000)").fetchall()
    assert total == pytest.approx(40_000_000_000.125**2 * 50_000_000 * 10_000)


def test_dataframes_have_floats_for_fractions_without_a_schema(ottla_bootstrap, engine, load):
    pytest.importorskip("pandas")
    pytest.importorskip("polars")
    topic = load([{"x": 4.1, "price": 1.5, "big": 10**37, "s": {"l": [0.2]}}, {"x": 0.07}])
    query = f"SELECT x, sum(x) OVER () AS total, s, price, big, x::DECIMAL(30, 2) AS cast FROM {topic} LIMIT 1"
    kept = [Decimal("1.5"), Decimal(10**37), Decimal("4.1")]
    with connect(ottla_bootstrap, types={topic: {"price": "DECIMAL(30,2)"}}) as db:
        rows = db.sql(query)
        for row in (list(rows.df().iloc[0]), list(rows.pl().row(0))):
            assert row == [4.1, 4.17, {"l": [0.2]}, *kept]
            assert all(isinstance(value, Decimal) for value in row[3:])
        exact = [Decimal("4.1"), Decimal("4.17"), {"l": [Decimal("0.2")]}, *kept]
        assert list(rows.df(decimals=True).iloc[0]) == list(rows.pl(decimals=True).row(0)) == exact
        assert list(rows.fetchone()) == exact
        assert db.sql(f"PIVOT (SELECT x, 'a' AS k FROM {topic}) ON k USING sum(x)").pl().row(0) == (4.17,)


def test_the_fractions_of_a_csv_file_follow_the_same_rules(db, tmp_path):
    pytest.importorskip("polars")
    path = tmp_path / "stars.csv"
    path.write_text("name,stars\n" + "".join(f"a,{stars}\n" for stars in STARS))
    assert db.sql(f"SELECT median(stars), sum(stars) FROM '{path}'").fetchall() == [(statistics.median(STARS), 18)]
    assert db.sql(f"SELECT q50 FROM (SUMMARIZE SELECT stars FROM '{path}')").fetchall() == [("4.45",)]
    assert db.sql(f"FROM '{path}'").pl()["stars"].to_list() == STARS


def test_a_mixed_field_is_json_and_its_error_has_remedies(ottla_bootstrap, db, load):
    topic = load([{"kind": "a", "amount": 1, "at": {"t": "x"}}] * 20 + [{"kind": "b", "amount": "n/a", "at": {"t": 1}}])
    assert db.sql(f"SELECT amount, \"at\".t, amount ->> '$' FROM {topic} WHERE kind = 'b'").fetchall() == [
        ('"n/a"', "1", "n/a")
    ]
    with pytest.raises(duckdb.BinderException, match=r'amount .* is JSON.*try_cast.*bad_records="skip"'):
        db.sql(f"SELECT sum(amount) FROM {topic}")
    assert db.sql(f"SELECT sum(try_cast(amount AS INT)) FROM {topic}").fetchall() == [(20,)]
    with connect(ottla_bootstrap, bad_records="skip") as skipping:
        for query, answer, skipped in (
            (f"SELECT count(*) FROM {topic}", 21, {}),
            (f"SELECT sum(amount) FROM {topic}", 20, {topic: 1}),
            (f"CREATE VIEW total AS SELECT sum(amount) FROM {topic}; FROM total", 20, {topic: 1}),
        ):
            rows = skipping.sql(query)
            assert (rows.fetchall(), rows.skipped) == ([(answer,)], skipped)


def test_nan_and_blank_records_are_read_and_copied(ottla_bootstrap, db, load, make_ottla_topic, tmp_path):
    rows = [{"mass": math.nan, "sex": math.nan}, {"mass": 1.5, "sex": "f"}, {"mass": -math.inf, "sex": None}]
    topic = load(["", rows[0], " \r", *rows[1:], ""])
    found = db.sql(f"SELECT mass::VARCHAR, sex FROM {topic}")
    assert (found.fetchall(), found.skipped) == ([("nan", "NaN"), ("1.5", '"f"'), ("-inf", None)], {})
    assert db.sql(f"SELECT count(*) FROM {topic}").fetchall() == [(3,)]
    copy = load(rows[:1])
    db.sql(f"FROM {topic}").to_topic(copy)
    assert json.dumps(values_of(ottla_bootstrap, copy)[1:]) == json.dumps(rows)
    _write_file(db.sql(f"SELECT mass, sex FROM {topic} LIMIT 1"), tmp_path / "out", "ndjson")
    assert (tmp_path / "out").read_text() == '{"mass":"NaN","sex":"NaN"}\n'


@pytest.mark.parametrize(
    ("query", "answer"),
    [
        ("SELECT n FROM T WHERE error.code = 7", LATE),
        ("SELECT sum(note) FROM T", 3),
        ("SELECT max(amount) FROM T", 10.5),
    ],
)
def test_a_statement_may_name_what_the_sample_lacks(db, late, query, answer, monkeypatch):
    monkeypatch.setattr("ottla.analytics.catalog.LOOK_AHEAD_RECORDS", 0)
    assert db.sql(query.replace("FROM T", f"FROM {late}")).fetchall() == [(answer,)]


def test_a_missing_column_is_an_error_after_all_records_were_seen(db, late):
    with pytest.raises(duckdb.BinderException, match="eror") as raised:
        db.sql(f"SELECT eror FROM {late}")
    assert "infer=" not in str(raised.value)


def test_a_misspelled_column_does_not_read_a_large_topic_of_another_format(db, load, monkeypatch):
    monkeypatch.setattr("ottla.analytics.catalog.LOOK_AHEAD_RECORDS", 0)
    monkeypatch.setattr(table.Table, "look_at_all", lambda *_: pytest.fail("the topic was read"))
    with pytest.raises(duckdb.BinderException, match="_valeu"):
        db.sql(f"SELECT _valeu FROM {load(['a line'] * 5000)}")


def test_a_small_topic_is_described_by_all_its_records(db, load):
    topic = load({"n": n} | ({"rare": True} if n == 9000 else {}) for n in range(18_000))
    assert "rare" in [column.name for column in db.columns(topic)]


def test_a_stream_has_the_columns_of_late_records(db, late):
    assert list(db.sql(f"SELECT * EXCLUDE (_timestamp, _headers) FROM {late}"))[LATE][1:5] == (
        LATE,
        10.5,
        3,
        {"code": 7},
    )


def test_the_first_row_of_an_endless_result_arrives(db, late, monkeypatch):
    monkeypatch.setattr(result, "LOOK_AHEAD_RECORDS", 100_000)
    first = f"(SELECT n FROM {late} WHERE _offset = 0)"
    with db.sql(f"SELECT if(range < 50_000_000, {first}, error('too far')) FROM range(1e15::BIGINT)") as rows:
        assert rows.batches().read_next_batch()[0][0].as_py() == 0


def test_a_long_preview_fails_only_for_the_columns_that_it_uses(db, late, monkeypatch):
    monkeypatch.setattr(result, "LOOK_AHEAD_RECORDS", 0)
    assert len(db.sql(f"SELECT n FROM {late}").batches(complete=False).read_all()) == LATE + 5000
    assert "error" in [column.name for column in db.columns(late)]


@pytest.mark.parametrize("columns", ["*", "* EXCLUDE (_key)", "COLUMNS('^[ne]')", "* LIKE '%r%'", "* REPLACE (0 AS r)"])
def test_a_star_includes_late_fields(db, load, monkeypatch, columns):
    monkeypatch.setattr(table, "_SMALL_RECORDS", 0)
    topic = load({"n": n, "r": 1} | ({"error": 7} if n == 3000 else {}) for n in range(6000))
    assert "error" in db.sql(f"SELECT {columns} FROM {topic}").arrow().column_names


def test_exports_check_any_number_of_records_first(ottla_bootstrap, late, make_ottla_topic, tmp_path, monkeypatch):
    monkeypatch.setattr(result, "LOOK_AHEAD_RECORDS", 0)
    expected = {"n": LATE, "amount": 10.5, "note": 3, "error": {"code": 7}}
    with connect(ottla_bootstrap) as db:
        _write_file(db.sql(f"FROM {late}"), tmp_path / "out", "ndjson")
    assert json.loads((tmp_path / "out").read_text().splitlines()[LATE]).items() >= expected.items()
    copy = make_ottla_topic()
    with connect(ottla_bootstrap) as db:
        db.sql(f"FROM {late}").to_topic(copy, transaction=False)
    assert values_of(ottla_bootstrap, copy)[LATE:][0] == expected


def test_a_name_that_differs_only_in_case_reads_its_own_field(db, load):
    topic = load([{"userId": "ann", "s": {"a": 1}}, {"userID": "bob", "s": {"A": 2}}])
    rows = db.sql(f"SELECT \"userID\", userId, s.A AS x, s['A'] AS y, s.a AS z FROM {topic} ORDER BY _offset")
    assert rows.fetchall() == [(None, "ann", None, None, 1), ("bob", None, 2, 2, None)]
    assert rows.arrow().column_names[:2] == ["userID", "userId"]
    assert db.sql(f"SELECT {{userID: userID::VARCHAR}} FROM {topic} OFFSET 1").fetchall() == [({"userID": "bob"},)]
    joined = f"SELECT u.userID FROM {topic} t JOIN (SELECT 'bob' AS userid) u ON t.userID = u.userID"
    assert db.sql(joined).fetchall() == [("bob",)]


def test_a_copy_keeps_all_names(ottla_bootstrap, db, load, make_ottla_topic, tmp_path):
    row = {"id": 1, "ID": 2, "id_1": 3, "_offset": 4, "_key": 5, "": 6, "s": [{"a": 7, "A": 8, "": {"b": 9, "B": 0}}]}
    topic = load([row])
    copy = make_ottla_topic()
    db.sql(f"FROM {topic}").to_topic(copy)
    assert values_of(ottla_bootstrap, copy) == [row]
    _write_file(db.sql(f"FROM {topic}"), tmp_path / "out", "ndjson")
    assert json.loads((tmp_path / "out").read_text()).items() >= (row | {"__offset": 0, "__key": None}).items()


def test_output_that_is_redirected_to_a_file_checks_any_number_of_records_first(db, late, tmp_path, monkeypatch):
    monkeypatch.setattr(result, "LOOK_AHEAD_RECORDS", 0)
    with (tmp_path / "out").open("w") as file, redirect_stdout(file):
        _print(db.sql(f"SELECT amount FROM {late}"), "csv", Mock())
    assert (tmp_path / "out").read_text().splitlines()[1 + LATE] == "10.5"


def test_an_object_that_is_always_empty_is_a_map(ottla_bootstrap, db, load, make_ottla_topic):
    rows = [{"a": {}, "l": [{}]}, {"a": None, "l": []}]
    topic = load(rows)
    found = db.sql(f"SELECT a, l, cardinality(a), a.x, a ->> 'x' FROM {topic}").fetchall()
    assert found == [({}, [{}], 0, None, None), (None, [], None, None, None)]
    as_text = f"SELECT a = '{{}}', json_keys(a), json_type(a), a::VARCHAR, to_json(a) LIKE '{{%' FROM {topic}"
    assert db.sql(as_text).fetchone() == (True, [], "OBJECT", "{}", True)
    copy = make_ottla_topic()
    db.sql(f"FROM {topic}").to_topic(copy)
    assert values_of(ottla_bootstrap, copy) == rows


def test_a_value_that_is_not_an_object_fails_only_a_statement_that_uses_fields(ottla_bootstrap, db, load):
    topic = load([{"a": 1}, "5", [1], {"a": 2}])
    assert db.sql(f"SELECT count(*) FROM {topic}").fetchall() == [(4,)]
    assert db.sql(f"SELECT count(_key), max(_offset) FROM {topic}").fetchall() == [(0, 3)]
    with pytest.raises(BadRecordError, match=r"offset 1: .*declare the column _value with types= as JSON"):
        db.sql(f"SELECT sum(a) FROM {topic}").fetchall()
    with connect(ottla_bootstrap, types={topic: {"_value": "JSON"}}) as declared:
        assert declared.sql(f"SELECT count(*), sum(_value.a::INT) FROM {topic}").fetchall() == [(4, 3)]
    with connect(ottla_bootstrap, bad_records="skip") as skipping:
        assert skipping.sql(f"SELECT count(*) FROM {topic}").fetchall() == [(2,)]
    with pytest.raises(BadRecordError, match="not valid JSON"):
        db.sql(f"SELECT count(*) FROM {load([{'a': 1}] * 20 + ['{'])}").fetchall()


def test_an_object_with_hundreds_of_names_is_a_map_where_a_statement_needs_one(db, load, tmp_path):
    rows = [{"n": n, "stock": {f"item{n}": n + 0.5, "all": 1}} for n in range(250)]
    topic = load(rows)
    (tmp_path / "rows.json").write_text("\n".join(map(json.dumps, rows)))
    for query in (
        "SELECT n, cardinality(stock), map_keys(stock), list_sum(map_values(stock)) FROM T ORDER BY n",
        "SELECT sum(stock['item' || n]), count(stock['none']) FROM T",
        "SELECT count(stock.none), sum(stock.item7) FROM T",
    ):
        with duckdb.connect() as oracle:
            expected = oracle.sql(query.replace("FROM T", f"FROM '{tmp_path}/rows.json'")).fetchall()
        assert db.sql(query.replace("FROM T", f"FROM {topic}")).fetchall() == expected
        assert len(db.sql(f"SELECT stock.* FROM {topic}").columns) == 251
