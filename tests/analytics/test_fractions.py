"""Inferred decimals are never rounded on the way, and follow the same rules in the tables that a user creates."""

import json
from decimal import Decimal

import duckdb
import pyarrow as pa
import pytest

from ottla.analytics import AnalyticsError, connect
from ottla.analytics.scans import table
from ottla.client.sync import Producer

ROWS = {
    "tenths": [{"id": n, "x": x, "l": [x]} for n, x in enumerate([4.1, 4.4, 4.5, 5.0])],
    "mills": [{"id": n, "x": x, "l": [x]} for n, x in enumerate([4.125, 19.99, 0.005])],
}


@pytest.fixture(scope="module")
def load(ottla_bootstrap, make_ottla_topic):
    def load(rows) -> str:
        topic = make_ottla_topic()
        with Producer(ottla_bootstrap) as producer:
            for start in range(0, len(rows), 500):
                part = rows[start : start + 500]
                keys = [str(row["id"]).encode() for row in part]
                producer.send_columns(
                    topic, keys, [json.dumps(row).encode() for row in part], [0] * len(part), partition=0
                )
                producer.flush()
        return topic

    return load


@pytest.fixture(scope="module")
def topics(load) -> dict[str, str]:
    return {name: load(rows) for name, rows in ROWS.items()}


@pytest.fixture
def db(ottla_bootstrap, engine, topics):
    with connect(ottla_bootstrap) as connection:
        connection.sql(f"CREATE VIEW tenths AS SELECT id, x, l FROM {topics['tenths']}")
        connection.sql(f"CREATE VIEW mills AS SELECT id, x, l FROM latest.{topics['mills']}")
        yield connection


@pytest.fixture
def oracle(tmp_path):
    with duckdb.connect(config={"threads": 1}) as database:
        for name, rows in ROWS.items():
            (tmp_path / f"{name}.json").write_text("\n".join(map(json.dumps, rows)))
            database.execute(f"CREATE VIEW {name} AS FROM '{tmp_path / name}.json'")
        yield database


def rounded(value):
    """Return a result as floats without the last digits, in which doubles differ from decimals."""
    if isinstance(value, list | tuple):
        return [rounded(part) for part in value]
    return round(float(value), 9) if isinstance(value, float | Decimal) else value


def test_no_statement_rounds_a_fraction(db, oracle, tmp_path):
    for text, *parameters in [
        ("SELECT sum(x) FROM tenths UNION ALL SELECT sum(x) FROM mills ORDER BY 1",),
        ("SELECT coalesce(m.x, t.x * t.x) FROM tenths t LEFT JOIN mills m USING (id) ORDER BY id",),
        ("SELECT least(sum(x), 0.25) FROM tenths",),
        ("SELECT CASE WHEN id < ? THEN x * 1.5 * x ELSE ? END FROM tenths ORDER BY id", 1, Decimal("0.0625")),
        ("SELECT lag(x, 1, 0.25) OVER (ORDER BY id) FROM tenths ORDER BY id",),
        ("SELECT [sum(x)] FROM tenths UNION ALL SELECT l FROM mills ORDER BY 1",),
        ("SELECT count(*) FROM tenths WHERE x >= '4.44'",),
        ("SELECT count(*), '?' FROM tenths WHERE id < $2 AND x >= $1", "4.44", 9),
        (f"SELECT least(sum(x), 0.25) FROM tenths JOIN (SELECT id FROM '{tmp_path}/mills.json') USING (id)",),
        ("PIVOT (SELECT 'a' AS k, sum(x) AS x FROM tenths UNION ALL SELECT 'b', x FROM mills) ON k USING sum(x)",),
        ("CREATE TABLE sums AS SELECT sum(x) FROM tenths UNION SELECT x FROM mills; FROM sums ORDER BY 1",),
        ("CREATE TABLE a AS FROM tenths; CREATE TABLE b AS FROM mills; FROM a",),
        ("SELECT sum(x) FROM a UNION ALL SELECT x FROM b ORDER BY 1",),
        ("SELECT q25, q50, q75 FROM (SUMMARIZE SELECT x FROM a)",),
        ("INSERT INTO a FROM mills; SELECT x, l FROM a ORDER BY x",),
        ("UPDATE b SET x = x / 3; SELECT x FROM b ORDER BY x",),
    ]:
        expected = oracle.execute(text, parameters).fetchall()
        assert rounded(db.sql(text, parameters).fetchall()) == rounded(expected), text


def test_what_needs_no_rounding_stays_exact(db, oracle, tmp_path):
    for text, answer in [
        ("SELECT coalesce(sum(x), 0.00) FROM tenths WHERE x > '4.40'", "9.5"),
        (f"SELECT coalesce(sum(x), 0) FROM tenths JOIN (SELECT id FROM '{tmp_path}/mills.json') USING (id)", "13.0"),
        ("SELECT sum(x) FROM (FROM tenths UNION ALL FROM mills)", "42.120"),
        ("SELECT sum(x) + (max(x) / 3)::DECIMAL(38, 1) + max(x)::DECIMAL(20, 1) FROM mills", "50.820"),
        ("CREATE TABLE kept AS FROM tenths; SUMMARIZE kept; SELECT sum(x) FROM kept", "18.0"),
        ("INSERT INTO kept VALUES (9, 0.1, NULL); UPDATE kept SET x = x * 2; SELECT sum(x) FROM kept", "36.2"),
        ("CREATE TABLE own (x DECIMAL(20, 1)); INSERT INTO own SELECT x FROM mills; SELECT sum(x) FROM own", "24.1"),
    ]:
        assert repr(db.sql(text).fetchall()) == repr([(Decimal(answer),)]), text


def test_a_late_fraction_is_not_rounded(db, load, monkeypatch):
    monkeypatch.setattr(table, "_SMALL_RECORDS", 0)
    topic = load([{"id": n, "x": 0.125 if n == 3000 else 0.5} for n in range(6000)])
    rows = db.sql(f"SELECT sum(x) FROM tenths UNION ALL SELECT min(x) FROM {topic} ORDER BY 1")
    assert rows.fetchall() == [(0.125,), (18,)]


@pytest.mark.parametrize("kind", ["TABLE", "TEMP TABLE"])
def test_the_dataframe_of_a_table_has_floats(db, kind):
    pytest.importorskip("polars")
    db.sql(f"CREATE {kind} first AS SELECT id, x, l, x::DECIMAL(20, 1) AS own FROM tenths")
    db.sql(f"CREATE OR REPLACE {kind} first AS FROM first WHERE id < ?", [1])
    db.sql("ALTER TABLE first RENAME TO kept; CREATE VIEW seen AS FROM kept")
    for name in ("kept", "seen"):
        assert db.sql(f"FROM {name}").pl().rows() == [(0, 4.1, [4.1], Decimal("4.1"))]
    assert db.sql("SELECT x FROM kept").pl(decimals=True).rows() == [(Decimal("4.1"),)]
    db.sql(f"CREATE OR REPLACE {kind} kept AS SELECT 4.1::DECIMAL(20, 1) AS x")
    assert db.sql("FROM kept").pl().rows() == [(Decimal("4.1"),)]


def test_the_table_of_a_pivot_has_floats_too(db):
    pytest.importorskip("polars")
    db.sql("CREATE TABLE wide AS PIVOT (SELECT 'a' AS k, x FROM mills) ON k USING sum(x)")
    assert db.sql("FROM wide").pl().rows() == [(24.12,)]


def test_a_table_with_an_index_refuses_what_it_would_round(db):
    db.sql("CREATE TABLE kept AS FROM tenths; CREATE INDEX ids ON kept (id)")
    with pytest.raises(AnalyticsError, match="drop that, or round the values"):
        db.sql("UPDATE kept SET x = x * 1.5")
    db.sql("UPDATE kept SET x = round(x * 1.5, 1); DROP INDEX ids; UPDATE kept SET x = x / 4")
    assert db.sql("SELECT max(x) FROM kept").fetchall() == [(1.875,)]


def test_a_view_and_a_copy_may_have_casts(db, topics, tmp_path):
    query = f"SELECT id::INT AS id, x FROM {topics['tenths']} WHERE id = 0"
    db.sql(f"CREATE VIEW narrow AS {query}; COPY ({query}) TO '{tmp_path}/narrow.csv'")
    assert db.sql("FROM narrow").fetchall() == [(0, Decimal("4.1"))]
    assert (tmp_path / "narrow.csv").read_text() == "id,x\n0,4.1\n"


def test_an_insert_from_a_file_leaves_the_columns_that_it_does_not_list(db, tmp_path):
    (tmp_path / "ids.json").write_text('{"id": 9}')
    db.sql(f"CREATE TABLE kept AS FROM tenths; INSERT INTO kept (id) FROM read_json('{tmp_path}/ids.json')")
    assert db.sql("SELECT max(id), min(x) FROM kept").fetchall() == [(9, Decimal("4.1"))]


def test_a_table_keeps_the_names_of_fields(db, load):
    topic = load([{"id": 1, "ID": 2}])
    db.sql(f"CREATE TABLE kept AS FROM {topic}")
    rows = db.sql('SELECT "ID", id FROM kept')
    assert rows.fetchall() == [(2, 1)]
    assert db.sql("FROM kept").field_names.of_columns(["id", "ID_1"]) == ["id", "ID"]


@pytest.mark.parametrize(
    "write",
    [
        "INSERT INTO kept FROM frame",
        "INSERT INTO kept BY NAME SELECT * FROM over_frame",
        "UPDATE kept SET x = frame.x FROM frame WHERE kept.id = 0",
        "INSERT INTO kept PIVOT (SELECT 9 AS id, 'a' AS k, x FROM mills WHERE id = 0) ON k USING sum(x)",
        "INSERT INTO kept FROM read_json('{directory}/more.json')",
        "COPY kept FROM '{directory}/more.json'",
        "INSERT INTO kept SELECT 9, least(sum(x), 4.125) FROM tenths",
        "INSERT INTO kept SELECT 9, max::DOUBLE FROM (SUMMARIZE SELECT x FROM mills WHERE id = 0)",
    ],
)
def test_no_write_to_a_table_rounds_a_fraction(db, tmp_path, write):
    (tmp_path / "more.json").write_text('{"id": 9, "x": 4.125}')
    db.register("frame", pa.table({"id": [9], "x": [4.125]}))
    db.sql("CREATE VIEW over_frame AS FROM frame; CREATE TABLE kept AS SELECT id, x FROM tenths")
    db.sql(write.format(directory=tmp_path))
    assert db.sql("SELECT x FROM kept WHERE x BETWEEN 4.11 AND 4.2").fetchall() == [(4.125,)]


def test_a_write_that_fits_or_is_a_mistake_leaves_a_table_exact(db, tmp_path):
    rows = pa.table({"id": [9], "x": [Decimal("0.1")]})
    db.register("frame", rows)
    db.register("once", rows.to_reader())
    db.sql("CREATE TABLE kept AS SELECT id, x FROM tenths; INSERT INTO kept FROM frame; INSERT INTO kept FROM once")
    db.sql(f"COPY kept TO '{tmp_path}/out.csv'; COPY (FROM kept) TO '{tmp_path}/out.csv'")
    db.sql(f"EXPLAIN INSERT INTO kept FROM read_csv('{tmp_path}/out.csv', types = ['BIGINT', 'DOUBLE'])")
    for mistake in ("SELECT id, y FROM frame", "FROM missing", f"FROM read_json('{tmp_path}/missing.json')"):
        with pytest.raises(duckdb.Error):
            db.sql(f"INSERT INTO kept {mistake}")
    assert repr(db.sql("SELECT sum(x) FROM kept").fetchall()) == repr([(Decimal("18.2"),)])


@pytest.mark.parametrize("write", ["COPY kept FROM {file}", "INSERT INTO kept BY NAME FROM read_json({file})"])
def test_a_write_from_a_file_changes_only_the_columns_whose_values_need_it(db, tmp_path, write):
    def written(line: str) -> str:
        (tmp_path / "more.json").write_text(line)
        db.sql(write.format(file=f"'{tmp_path}/more.json'"))
        return sums()

    def sums() -> str:
        return repr(db.sql("SELECT sum(x), sum(l[1]) FROM kept").fetchall())

    db.sql("CREATE TABLE kept AS FROM tenths")
    assert written('{"id": 9, "x": 0.1, "l": [0.2]}') == repr([(Decimal("18.1"), Decimal("18.2"))])
    with pytest.raises(duckdb.Error):
        written('{"id": "nine", "x": 0.125, "l": [0.125]}')
    assert sums() == repr([(Decimal("18.1"), Decimal("18.2"))])
    assert written('{"id": 9, "x": 0.1, "l": [0.05]}') == repr([(Decimal("18.2"), 18.25)])


def test_a_write_does_not_cost_a_table_the_digits_that_a_double_lacks(db, tmp_path):
    (tmp_path / "more.csv").write_text("0.25\n")
    db.sql("CREATE TABLE kept AS SELECT x + 10_000_000_000_000_000 AS x FROM tenths WHERE id = 0")
    with pytest.raises(AnalyticsError, match=r"more digits than a DOUBLE.*round the values"):
        db.sql(f"COPY kept FROM '{tmp_path}/more.csv'")
    db.sql(f"CREATE TABLE more AS FROM read_csv('{tmp_path}/more.csv') t(x)")
    db.sql("INSERT INTO kept SELECT x::DECIMAL(20, 1) FROM more")
    assert db.sql("SELECT sum(x) FROM kept").fetchall() == [(Decimal("10000000000000004.4"),)]


def test_an_index_hides_neither_a_mistake_nor_a_plan(db):
    db.sql("CREATE TABLE kept AS SELECT id, x FROM tenths; CREATE INDEX ids ON kept (id)")
    for mistake in ("INSERT INTO kept VALUES (1)", "UPDATE kept SET x = missing"):
        with pytest.raises(duckdb.BinderException):
            db.sql(mistake)
    assert db.sql("EXPLAIN INSERT INTO kept VALUES (1, 1.5)").fetchall()


def test_a_query_without_fractions_is_not_planned(db, load, monkeypatch):
    topic = load([{"id": 1}])
    monkeypatch.setattr(type(db._session.engine), "plan", lambda *_: pytest.fail("it was planned"))
    assert db.sql(f"SELECT id FROM {topic}").fetchall() == [(1,)]
