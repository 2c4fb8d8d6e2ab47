"""Results, settings, and the end of statements, connections and programs."""

import asyncio
import gc
import os
import subprocess
import sys
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import duckdb
import pytest

from analytics.logs import moment, wait_until
from ottla.analytics import AnalyticsError, connect
from ottla.analytics.database import RELEASE
from ottla.analytics.engines import uses_private_interfaces
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.reader import Reader
from ottla.client.sync import Producer
from ottla.model.resources import Resources

RECORDS = 60_000


@pytest.fixture(scope="module")
def topic(ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap, batch_size=16 * 1024) as producer:
        producer.send_many(topic, [b'{"n": %d, "text": "%s"}' % (n, b"x" * 400) for n in range(RECORDS)])
    return topic


@pytest.fixture
def connection(ottla_bootstrap):
    with connect(ottla_bootstrap) as connection:
        yield connection


def test_data_frames_are_exact(connection):
    pandas = pytest.importorskip("pandas")
    pytest.importorskip("polars")
    big = 2**53 + 1
    result = connection.sql(
        "SELECT n, n, sum(n) OVER () AS total, n::HUGEINT * n AS square, n * 0.01 AS price, [n, NULL] AS items,"
        f" {{'n': n}} AS nested, INTERVAL 25 HOUR AS span FROM (VALUES ({big}), (NULL)) t(n) ORDER BY 1"
    )
    first = [big, big, big, big * big, Decimal(big) / 100, [big, None], {"n": big}, timedelta(hours=25)]
    frame = result.df()
    assert [frame[name].tolist()[0] for name in frame] == first
    assert frame["n_1"][1] is pandas.NA
    assert frame["total"].dtype == "int64"
    assert list(result.pl().row(0)) == first


def test_numpy_numbers_are_parameters(connection):
    numpy = pytest.importorskip("numpy")

    def selected(text, parameters):
        return connection.sql(text, parameters).arrow()

    for given, plain in [
        (numpy.int8(-3), -3),
        (numpy.int64(2**53 + 1), 2**53 + 1),
        (numpy.uint64(2**64 - 1), 2**64 - 1),
        (numpy.float32(0.5), 0.5),
        (numpy.True_, True),
        ([numpy.int64(1), None], [1, None]),
        ({"ids": (numpy.int32(1),)}, {"ids": (1,)}),
    ]:
        expected = selected("SELECT ? AS v", [plain])
        assert selected("SELECT ? AS v", [given]) == expected
        assert selected("SELECT $v AS v", {"v": given}) == expected


def test_times_of_data_frames_are_exact_parameters_or_refused(connection):
    numpy = pytest.importorskip("numpy")
    pandas = pytest.importorskip("pandas")
    text = "2020-01-02 03:04:05.000006"
    for given, expected in [
        (numpy.datetime64(text, "ns"), text),
        (numpy.datetime64("2020-01-02"), "2020-01-02"),
        (numpy.datetime64("NaT", "ns"), None),
        (numpy.array([text], "datetime64[ns]"), f"['{text}']"),
        (numpy.timedelta64(5000, "ns"), "00:00:00.000005"),
        (numpy.timedelta64(90, "s"), "00:01:30"),
        (pandas.Timestamp(text), text),
        (pandas.NaT, None),
        (numpy.ma.array([text, text], "datetime64[ns]", mask=[False, True]), f"['{text}', NULL]"),
        (numpy.array([(text,)], [("at", "datetime64[ns]")])[0], f"['{text}']"),
    ]:
        assert connection.sql("SELECT ?::VARCHAR AS v", [given]).arrow()["v"].to_pylist() == [expected]
    for given in [
        numpy.datetime64(f"{text}007"),
        numpy.datetime64("12000-01-01"),
        numpy.timedelta64(5, "M"),
        numpy.array([5], "timedelta64[ns]"),
        pandas.Timestamp(f"{text}007"),
        pandas.Timedelta(5),
        pandas.to_datetime([f"{text}007"], utc=True).to_numpy(),
        numpy.array([(f"{text}007",)], [("at", "datetime64[ns]")]),
    ]:
        with pytest.raises(AnalyticsError, match="pass it as text"):
            connection.sql("SELECT ?", [given])


@pytest.mark.parametrize("value", [str(2**127 - 1), "[TIMETZ '01:00:00+02']", "BIT '101'", "(1, TIMETZ '01:00:00+02')"])
def test_values_that_arrow_would_change_are_refused(connection, value):
    result = connection.sql(f"SELECT {value} AS v")
    with pytest.raises(AnalyticsError, match="column v"):
        result.arrow()
    assert len(result.batches(lossless=True).read_all()) == 1


@pytest.mark.parametrize("lossless", [False, True])
def test_an_interval_never_wraps_around(connection, lossless):
    with pytest.raises(AnalyticsError, match="column v"):
        connection.sql("SELECT {'a': [to_hours(3000000)]} AS v").batches(lossless=lossless)


@pytest.mark.parametrize("value", ["DATE 'infinity'", "[TIMESTAMPTZ '-infinity']", "TIME '24:00:00'"])
def test_times_that_a_data_frame_would_change_are_refused(connection, value):
    pytest.importorskip("pandas")
    pytest.importorskip("polars")
    result = connection.sql(f"SELECT {value} AS v")
    for read in (result.df, result.pl):
        with pytest.raises(AnalyticsError, match="column v"):
            read()


def test_rows_never_drop_nanoseconds(connection, ottla_bootstrap, make_ottla_topic, monkeypatch):
    monkeypatch.setattr("ottla.analytics.scans.table._SMALL_RECORDS", 0)
    topic = make_ottla_topic()
    plain = [b'{"v": ["2025-01-01T10:00:00Z"]}'] * 3000
    with Producer(ottla_bootstrap, batch_size=1024) as producer:
        producer.send_many(topic, [*plain, b'{"v": ["2025-01-01T10:00:00.000000001Z"]}', *plain])
    result = connection.sql(f"SELECT v FROM {topic}")
    assert "_NS" not in str(result.columns[0].type)
    for read in (result.fetchall, result.fetchone):
        with pytest.raises(AnalyticsError, match="nanoseconds of column v"):
            read()


def test_a_type_with_nanoseconds_does_not_change_the_rows(connection):
    text = f"""SET TimeZone = 'Asia/Tokyo';
        SELECT '2025-01-01 10:00:00.000001'::{{}} AS a, to_timestamp(0) AS a, {2**127 - 1}, TIMETZ '01:00:00+02',
            repeat('1', 32)::UUID, MAP([1], [true]), '[]'::JSON, 1.10"""
    rows = [connection.sql(text.format(kind)).fetchall() for kind in ("TIMESTAMP", "TIMESTAMP_NS")]
    assert repr(rows[0]) == repr(rows[1])
    assert connection.sql("SELECT NULL::TIME_NS LIMIT 0").fetchone() is None


def test_a_registered_data_frame_keeps_its_index_and_its_rare_values(connection):
    pandas = pytest.importorskip("pandas")
    rows = [(Decimal("1.5"), 1)] * 10_002
    rows[5001] = (Decimal("1.256"), 1.4)
    connection.register("frame", pandas.DataFrame(rows, columns=["a", "b"], dtype=object).rename_axis("id"))
    assert connection.sql("SELECT a, b FROM frame WHERE id = 5001").fetchall() == [rows[5001]]


@pytest.mark.parametrize("library", ["pyarrow", "pandas", "polars"])
def test_a_registered_frame_compares_floats_as_a_table_does(connection, library):
    module = pytest.importorskip(library)
    frame = connection.sql("""
        SELECT n, f, {'f': f::FLOAT} AS s, [n, 0.5]::DOUBLE[2] AS pair
        FROM (VALUES (1, 'NaN'::DOUBLE), (2, '-0.0'), (3, 2)) v(n, f)
    """).arrow()
    if library == "pandas":
        frame = frame.to_pandas(types_mapper=module.ArrowDtype)
    elif library == "polars":
        frame = module.DataFrame(frame)
    connection.register("frame", frame)
    for condition, rows in {"f > 1": [(1,), (3,)], "s.f > 1": [(1,), (3,)], "f IN (0, 7)": [(2,)]}.items():
        assert connection.sql(f"SELECT n FROM frame WHERE {condition} ORDER BY n").fetchall() == rows
    assert connection.sql("SELECT pair FROM frame WHERE n = 3").fetchall() == [((3.0, 0.5),)]


def test_a_table_is_created_from_a_pivot(engine, connection, topic):
    pivot = f"PIVOT (SELECT n % 2 AS odd, n FROM {topic} WHERE _offset < 4) ON odd USING sum(n)"
    with pytest.raises(duckdb.BinderException):
        connection.sql(f"CREATE TABLE sums AS SELECT missing FROM ({pivot})")
    assert connection.sql(f"CREATE TABLE sums AS {pivot}").columns == []
    connection.sql(f"INSERT INTO sums {pivot}; ALTER TABLE sums ADD COLUMN chance DOUBLE DEFAULT random()")
    assert connection.sql('SELECT "0", "1", chance < 1 FROM sums').fetchall() == [(2, 4, True)] * 2


def test_a_statement_with_effects_returns_columns_of_the_same_name(engine, connection):
    result = connection.sql("CREATE TABLE t (a INT, b INT); INSERT INTO t VALUES (1, 2) RETURNING a, b AS a")
    assert result.fetchall() == [(1, 2)]


def test_rows_share_a_position(connection, topic):
    result = connection.sql(f"SELECT n FROM {topic}")
    assert repr(result).startswith("n\nBIGINT\n0\n")
    assert result.fetchone() == (0,)
    assert result.fetchall() == [(n,) for n in range(1, RECORDS)]
    assert result.fetchone() is None


@pytest.mark.parametrize(
    "text",
    [
        "INSERT INTO t VALUES (nextval('s')) RETURNING n",
        "SELECT nextval('s')",
        pytest.param("WITH i AS (INSERT INTO t VALUES (nextval('s')) RETURNING n) FROM i", marks=pytest.mark.duckdb_2),
    ],
)
def test_a_statement_with_effects_runs_once(engine, connection, text):
    assert connection.sql("CREATE SEQUENCE s; CREATE TABLE t (n INT)").columns == []
    if uses_private_interfaces() or text.startswith("SELECT"):
        assert len(connection.describe(text)) == 1
    else:
        with pytest.raises(AnalyticsError, match="only a plain query"):
            connection.describe(text)
    result = connection.sql(text)
    assert len(result.arrow()) == len(result.fetchall()) == 1
    assert connection.sql("SELECT nextval('s')").fetchall() == [(2,)]
    assert connection.sql("INSERT INTO t VALUES (5)").columns == []


def test_a_displaced_result_never_seems_complete(connection, topic):
    rows = connection.sql(f"FROM {topic}")
    rows.fetchone()
    batches = connection.sql(f"FROM {topic}").batches()
    assert connection.progress().read < RECORDS
    connection.sql("SELECT 1")
    for read in (rows.fetchall, rows.fetchall, batches.read_all, batches.read_all):
        with pytest.raises(AnalyticsError, match="another statement"):
            read()


def test_errors_of_duckdb_keep_their_class_in_arrow(ottla_bootstrap):
    # DuckDB 1.5 sometimes reports the error of another thread as an interrupt.
    with connect(ottla_bootstrap, threads=1) as connection, pytest.raises(duckdb.ConversionException):
        connection.sql("SELECT (range // 20000)::TINYINT FROM range(3000000)").arrow()


def test_it_works_in_an_event_loop_and_ends_with_its_last_reference(ottla_bootstrap, topic):
    async def cell() -> Path:
        result = connect(ottla_bootstrap).sql(f"SELECT current_setting('temp_directory'), * FROM {topic}")
        gc.collect()
        directory = Path(result.fetchone()[0])
        assert directory.exists()
        return directory

    directory = asyncio.run(cell())
    gc.collect()
    wait_until(lambda: not directory.exists())


def test_the_garbage_collector_may_drop_a_scan_in_any_thread(connection, topic):
    cluster = connection._session.cluster
    execution = Execution(cluster)
    snapshot = execution.request(cluster.snapshot(topic))
    reader = Reader(execution, snapshot, snapshot.ranges)
    batches = reader.batches()
    with execution.cleanup:
        next(batches)
        cluster.portal.call(batches.close)
    assert reader._consumer is None


def test_a_sandbox_reads_topics_and_no_files(ottla_bootstrap, topic, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("local.csv").write_text("a\n1\n")
    with connect(ottla_bootstrap, sandboxed=True) as connection:
        assert len(connection.sql(f"SET TimeZone = 'Asia/Tokyo'; FROM {topic} LIMIT 1").arrow()) == 1
        (spill,) = connection.sql("SELECT current_setting('temp_directory')").fetchone()
        for text in (
            "FROM 'local.csv'",
            "ATTACH 'other.db'",
            "SET memory_limit = '1TB'",
            "COPY (SELECT 1) TO 'out.csv'",
            "COPY (SELECT 1) TO ':memory:'",
            f"WITH c AS (COPY (SELECT 1) TO '{spill}/out.csv') SELECT 1",
            "FROM json_execute_serialized_sql(json_serialize_sql('SELECT 1'))",
            f"EXPLAIN ANALYZE COPY (SELECT 1) TO '{spill}/out.csv'",
            "FROM enable_logging(storage = 'stdout')",
            "CALL enable_profiling()",
        ):
            # DuckDB 1.5 does not parse COPY in a common table expression.
            is_unknown = RELEASE < (2, 0) and text.startswith("WITH")
            refusals = (duckdb.PermissionException, duckdb.InvalidInputException)
            with pytest.raises(duckdb.ParserException if is_unknown else refusals):
                connection.sql(text).fetchall()
    assert os.listdir() == ["local.csv"]


@pytest.mark.parametrize(
    "settings",
    [
        {"bad_records": "ignore"},
        {"infer": "some"},
        {"as_of": moment(0).replace(tzinfo=None)},
        {"as_of": "20250616"},
        {"as_of": "1750000005"},
        {"partial_history": True},
        {"isolation_level": "read_uncommitted"},
        {"types": {"no such topic": {"n": "INTEGER"}}},
    ],
)
def test_no_setting_is_ignored(ottla_bootstrap, settings):
    with pytest.raises((ValueError, AnalyticsError), match=next(iter(settings))):
        connect(ottla_bootstrap, **settings)


PROGRAM = """
import os, signal, sys, threading, time
from ottla.analytics import connect

def wait_reading(connection):
    while not connection.progress().read:
        time.sleep(0.01)

def press_ctrl_c():
    wait_reading(connection)
    os.kill(os.getpid(), signal.SIGINT)

def run_until_exit():
    try:
        background.sql(endless).arrow()
    except Exception:
        pass

signal.signal(signal.SIGINT, signal.default_int_handler)
bootstrap, topic = sys.argv[1:]
endless = f"SELECT sum(hash(n, range)) FROM {topic}, range(1000000000000)"
connection = connect(bootstrap)
threading.Thread(target=press_ctrl_c).start()
try:
    connection.sql(endless).arrow()
except KeyboardInterrupt:
    print("interrupted")
background = connect(bootstrap)
threading.Thread(target=run_until_exit, daemon=True).start()
wait_reading(background)
abandoned = connection.sql(f"FROM {topic}").batches()
print(abandoned.read_next_batch()["n"][0])
print(len(connect(bootstrap).sql(f"FROM {topic} LIMIT 1").arrow()))
"""


def test_ctrl_c_and_an_exit_with_open_results(ottla_bootstrap, topic, tmp_path):
    command = [sys.executable, "-c", PROGRAM, ottla_bootstrap, topic]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    process = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert (process.returncode, process.stderr, process.stdout) == (0, "", "interrupted\n0\n1\n")
    assert not list(tmp_path.iterdir())


def test_a_missing_extra_is_named():
    program = "import sys; sys.modules['duckdb'] = None; import ottla.analytics"
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert "pip install 'ottla[analytics]'" in process.stderr


def test_the_defaults_fit_the_limits_of_a_container(ottla_bootstrap, monkeypatch):
    monkeypatch.setattr(
        "ottla.analytics.connection.available_resources", lambda: Resources(cores=1, memory_bytes=256 << 20)
    )
    settings = "SELECT current_setting('threads'), current_setting('memory_limit')"
    with connect(ottla_bootstrap) as fitted, connect(ottla_bootstrap, threads=3, memory_limit="1GiB") as chosen:
        assert fitted.sql(settings).fetchall() == [(1, "128.0 MiB")]
        assert chosen.sql(settings).fetchall() == [(3, "1.0 GiB")]
