"""A copy has the names and the values of its source, and a result is read without more scans or memory than it needs.

Covers: analytics/result, analytics/files, cli/query.
"""

import json
from pathlib import Path

import duckdb
import pytest
from pyarrow import parquet

from ottla.analytics import AnalyticsError, connect
from ottla.analytics.scans import scan, table
from ottla.cli.query.runner import _write_file
from ottla.client.sync import Consumer, Producer


@pytest.fixture(scope="module")
def load(ottla_bootstrap, make_ottla_topic):
    def load(rows) -> str:
        topic = make_ottla_topic()
        with Producer(ottla_bootstrap, batch_size=16 * 1024) as producer:
            producer.send_many(topic, [json.dumps(row).encode() for row in rows], partition=0)
        return topic

    return load


@pytest.fixture(scope="module")
def late(load) -> str:
    """One record, which no sample has, has NaN and another field."""
    return load({"n": n, "mass": 1} | ({"mass": float("nan"), "rare": 1} if n == 35_000 else {}) for n in range(40_000))


@pytest.fixture
def db(ottla_bootstrap, engine):
    with connect(ottla_bootstrap) as connection:
        yield connection


def values_of(bootstrap: str, topic: str) -> list[bytes]:
    with Consumer(bootstrap, topics=[topic], isolation_level="read_committed") as consumer:
        return [record.value for batch in consumer.read_ranges() for record in batch]


def test_files_have_the_names_of_the_fields(ottla_bootstrap, db, load, make_ottla_topic, tmp_path: Path) -> None:
    row = {"userId": "ann", "userID": "bob", "s": [{"a": 1, "A": 2}]}
    topic = load([row])
    _write_file(db.sql(f"SELECT * EXCLUDE (_timestamp, _headers) FROM {topic}"), tmp_path / "a.parquet", "parquet")
    assert parquet.read_table(tmp_path / "a.parquet").to_pylist()[0].items() >= row.items()
    path = tmp_path / "a.csv"
    _write_file(db.sql(f"SELECT COLUMNS('^user') FROM {topic}"), path, "csv")
    assert path.read_text() == "userId,userID\nann,bob\n"
    assert db.sql(f"SELECT userID, userId FROM '{path}'").fetchall() == [("bob", "ann")]
    copy = make_ottla_topic()
    db.sql(f"FROM '{path}'").to_topic(copy)
    assert values_of(ottla_bootstrap, copy) == [b'{"userId":"ann","userID":"bob"}']


def test_only_an_empty_topic_takes_nan_and_only_from_a_topic_that_has_it(
    ottla_bootstrap, db, load, late, make_ottla_topic, monkeypatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(db, "warn", warnings.append)
    copy, standard = make_ottla_topic(), load([{"mass": 0}])
    for query, target in ((f"SELECT mass / 0 AS mass FROM {standard}", copy), (f"SELECT mass FROM {late}", standard)):
        with pytest.raises(AnalyticsError, match="standard JSON has no NaN"):
            db.sql(query).to_topic(target)
    db.sql(f"SELECT mass FROM {late} WHERE n = 35000").to_topic(copy)
    assert values_of(ottla_bootstrap, copy) == [b'{"mass":NaN}']
    assert ["strict parsers" in warning for warning in warnings] == [True]


def test_iteration_computes_only_the_rows_that_it_needs(db) -> None:
    with db.sql("SELECT if(range < 5_000_000, range, error('too far')) FROM range(1e15::BIGINT)") as rows:
        assert rows.fetchone() == (0,)


def test_iteration_has_the_values_of_fetchall(db) -> None:
    db.sql("SET TimeZone = 'Asia/Kolkata'")
    names = [column.name for column in db.describe("FROM test_all_types()")]
    others = [
        "'{\"a\": 1}'::JSON",
        "NULL",
        "(1, 'a')",
        "INTERVAL 3_000_000 HOUR",
        "MAP {[1]: 2}",
        "{'a': uuid(), 'b': 1}.b",
    ]
    for expression in [*(f'"{name}"' for name in names), *others]:
        query = f"SELECT {expression} FROM test_all_types()"
        try:
            expected = db.sql(query).fetchall()
        except duckdb.Error, AnalyticsError:
            continue
        assert repr(list(db.sql(query))) == repr(expected), expression


@pytest.mark.duckdb_2
def test_iteration_has_late_fields_of_any_number_of_records(db, late, monkeypatch) -> None:
    monkeypatch.setattr("ottla.analytics.result.LOOK_AHEAD_RECORDS", 0)
    db.sql("SET streaming_buffer_size = '1KB'")
    assert sum(row[-1] or 0 for row in db.sql(f"SELECT COLUMNS('^[nr]') FROM {late}")) == 1


def test_a_sorted_export_scans_once(db, late, tmp_path: Path, monkeypatch) -> None:
    scans = []
    batches = scan.Scan.batches
    monkeypatch.setattr(scan.Scan, "batches", lambda self: scans.append(self) or batches(self))
    first = f"SELECT * FROM {late} WHERE _offset < 30_000"
    _write_file(db.sql(f"{first} ORDER BY n DESC"), tmp_path / "out", "parquet")
    assert (parquet.read_metadata(tmp_path / "out").num_rows, len(scans)) == (30_000, 1)
    # The second scan may begin after the rows of the first.
    db.sql("SET threads = 1; SET streaming_buffer_size = '1KB'")
    _write_file(db.sql(f"({first} ORDER BY n) UNION ALL FROM {late}"), tmp_path / "out", "parquet")
    assert "rare" in parquet.read_schema(tmp_path / "out").names


def test_a_large_topic_is_searched_for_a_field_that_resembles_a_column(db, late, monkeypatch) -> None:
    monkeypatch.setattr("ottla.analytics.catalog.LOOK_AHEAD_RECORDS", 0)
    with monkeypatch.context() as patched:
        patched.setattr(table.Table, "look_at_all", lambda *_: pytest.fail("the topic was read"))
        with pytest.raises(duckdb.BinderException, match="GROUP BY"):
            db.sql(f"SELECT n, count(*) FROM {late}")
    with pytest.raises(duckdb.BinderException, match="mas") as raised:
        db.sql(f"SELECT mas FROM {late}")
    assert "infer=" not in str(raised.value)
    assert "rare" in [column.name for column in db.columns(late)]
