"""Ottla edits a statement for medians, headers and names that differ in case. Nothing else of it may change."""

import json

import duckdb
import pytest

from ottla.analytics import connect
from ottla.client.sync import Producer

RATINGS = [{"x": stars, "n": n} for n, stars in enumerate([4.1, 4.4, 4.5, 5.0])]
USERS = [
    {"userId": "ann", "Date": "a", "date": "b", "mixed": {"userID": 7}, "s": {"userId": 1, "userID": 2}},
    {"userID": "bob", "mixed": 5},
]


@pytest.fixture(scope="module")
def load(ottla_bootstrap, make_ottla_topic):
    def load(rows) -> str:
        topic = make_ottla_topic()
        with Producer(ottla_bootstrap) as producer:
            for row in rows:
                producer.send(topic, json.dumps(row).encode(), headers=[("userID", b"h")])
        return topic

    return load


@pytest.fixture(scope="module")
def ratings(load) -> str:
    return load(RATINGS)


@pytest.fixture(scope="module")
def users(load) -> str:
    return load(USERS)


@pytest.fixture
def db(ottla_bootstrap, engine):
    with connect(ottla_bootstrap) as connection:
        yield connection


@pytest.mark.parametrize(
    "query",
    [
        "CREATE TABLE kept AS SELECT median(x), MEDIAN(n) + 1, mad(x) m, q: median(x) FROM T; FROM kept",
        'SELECT "median(x)" FROM (SELECT DISTINCT ON (n < 9) median(x) FROM T GROUP BY n < 9)',
        "SELECT to_json(m) FROM (FROM T SELECT median(x) IS DISTINCT FROM 1, (SELECT median(n)) -- last\n) m",
        "COPY (SELECT median(x) FROM T) TO 'DIR/a.csv'; FROM read_csv('DIR/a.csv')",
        "CREATE VIEW middle AS FROM T SELECT median(x) -- last\n; SELECT column_name FROM (DESCRIBE middle)",
        "WITH a AS (SELECT 1), median(m) AS (SELECT 2) FROM median, (SELECT 3) AS mad(d)",
        "SELECT system.median(x) AS a, list(x).list_aggregate('median') AS b FROM T",
        "SELECT median(1 + ignore - nulls) AS m FROM (SELECT x AS ignore, 0 AS nulls FROM T)",
        "DESCRIBE SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY x) FROM T",
        "SELECT * REPLACE (median(x) AS x) FROM (SELECT x FROM T)",
    ],
)
def test_a_statement_with_a_median_has_the_names_and_values_of_duckdb(db, ratings, tmp_path, query):
    path = tmp_path / "ratings.json"
    path.write_text("\n".join(map(json.dumps, RATINGS)))
    query = query.replace("DIR", str(tmp_path))
    with duckdb.connect() as oracle:
        expected = oracle.sql(query.replace("FROM T", f"FROM '{path}'")).to_arrow_table()
    found = db.sql(query.replace("FROM T", f"FROM {ratings}")).arrow()
    assert (found.column_names, found.to_pylist()) == (expected.column_names, expected.to_pylist())


def test_a_view_in_an_attached_file_works_without_ottla(db, tmp_path):
    path = tmp_path / "reports.db"
    db.sql(f"""
        ATTACH '{path}';
        CREATE VIEW reports.middle AS SELECT median(range) FROM range(4);
        CREATE OR REPLACE MACRO reports.main.middle_of(x) AS list_median(x);
        DETACH reports
    """)
    with duckdb.connect(path) as other:
        assert other.sql("SELECT *, middle_of([1, 2]) FROM middle").fetchall() == [(1.5, 1.5)]


def test_the_column_of_a_header_is_named_as_it_was_written(db, ratings):
    rows = db.sql(f"CREATE TABLE kept AS SELECT _headers['userID'] FROM {ratings} LIMIT 1; FROM kept").arrow()
    assert rows.to_pylist() == [{"_headers['userID']": "h"}]


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("_headers['userID']", "h"),
        ("mixed.userID", "7"),
        ("mixed['userID']", "7"),
        ("['userID', 'z']", ["userID", "z"]),
        ("(MAP {'userID': 1})['userID'] + (s).userID", 3),
        ("year('2020-01-01'::date) || date || day(date '2020-01-02')", "2020b2"),
        ("year(CAST('2020-01-01' AS date))", 2020),
    ],
)
def test_only_a_field_is_respelled(db, users, expression, value):
    query = f"SELECT {expression}, s['userID'], userID FROM {users} WHERE _offset = 0"
    assert db.sql(query).fetchall() == [(value, 2, None)]
