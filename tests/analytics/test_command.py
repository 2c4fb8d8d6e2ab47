"""`ottla query`. Only signals, pipes and terminals need a process. Covers: cli/query, analytics/files."""

import csv
import io
import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import duckdb
import pytest
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document

from harness.clusters import ottla_command
from harness.command import Ottla
from harness.processes import wait_until
from harness.sql_prompt import at_prompt
from ottla.analytics import connect
from ottla.analytics.database import RELEASE
from ottla.cli.main import run
from ottla.cli.query.prompt import QueryCompleter
from ottla.cli.query.scripts import is_complete, split
from ottla.client.sync import Producer
from ottla.formats.csv.rows import RowReader

ENDLESS = "range(1000000000000000)"
NEW_YEAR_MS = 1_767_225_600_000
Query = Callable[..., Any]


@pytest.fixture
def environment(ottla_bootstrap: str, tmp_path: Path) -> dict[str, str]:
    return Ottla(ottla_bootstrap, tmp_path).environment


@pytest.fixture
def query(environment: dict[str, str], tmp_path: Path, monkeypatch, capsys) -> Query:
    """Run the command in this process and in `tmp_path`. Return its output, as `out` and `err`."""
    for name in ("KAFKA_BOOTSTRAP_SERVERS", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, environment[name])
    monkeypatch.chdir(tmp_path)

    def call(*arguments: str, code: int = 0, stdin: bytes = b"") -> Any:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        assert run(["query", *arguments]) == code, capsys.readouterr()
        return capsys.readouterr()

    return call


@pytest.fixture(scope="module")
def orders(ottla_bootstrap: str, make_ottla_topic) -> str:
    topic = make_ottla_topic(2, prefix="orders")
    with Producer(ottla_bootstrap) as producer:
        for n in range(4):
            value = json.dumps({"id": n, "unit price": 10 * n}).encode()
            producer.send(topic, value, partition=n % 2, timestamp_ms=NEW_YEAR_MS + n * 60_000)
    return topic


@contextmanager
def started(environment: dict[str, str], *arguments: str) -> Iterator[subprocess.Popen[str]]:
    command = [*ottla_command(), "query", *arguments]
    with subprocess.Popen(
        command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def test_values_are_printed_exactly(query: Query) -> None:
    cases = {
        "12345678901234567890.123456789012345670": "12345678901234567890.123456789012345670",
        "0.000000000": "0.000000000",
        "0.1::FLOAT": "0.1",
        "['nan'::DOUBLE, NULL]": '["NaN",null]',
        "'\\xFF'::BLOB": '"/w=="',
        "TIMESTAMPTZ '2026-01-31 12:00:00.000001Z'": '"2026-01-31T13:00:00.000001+01:00"',
        "'2026-01-31 12:00:00.000000001'::TIMESTAMP_NS": '"2026-01-31T12:00:00.000000001"',
        "{'d': ['infinity'::DATE]}": '{"d":["infinity"]}',
        "INTERVAL 1 MONTH": '"1 month"',
        "MAP {1: '[1.10,\n2]'::JSON}": '{"1":[1.10,2]}',
        "sum(9223372036854775807) + 1": "9223372036854775808",
    }
    columns = ", ".join(f"{expression} AS c{index}" for index, expression in enumerate(cases))
    expected = ",".join(f'"c{index}":{text}' for index, text in enumerate(cases.values()))
    assert query(f"SET TimeZone = 'Europe/Prague'; SELECT {columns}", "-o", "ndjson").out == f"{{{expected}}}\n"


@pytest.mark.parametrize("count", [0, 7])
def test_all_formats_have_all_rows_and_columns(query: Query, monkeypatch, count: int) -> None:
    yaml = pytest.importorskip("yaml")
    monkeypatch.setattr("ottla.cli.query.output.PAGE_ROWS", 3)
    text = 'é🦆, "b"\n'
    statement = f"SELECT range AS a, '{text}' AS a, NULL::INT AS a_1, 1e-9 AS f, '[1]'::JSON AS j FROM range({count})"
    rows = [{"a": n, "a_2": text, "a_1": None, "f": 1e-9, "j": [1]} for n in range(count)]
    assert json.loads(query(statement, "-o", "json").out) == rows
    assert yaml.safe_load(query(statement, "-o", "yaml").out) == rows
    cells = list(csv.reader(io.StringIO(query(statement, "-o", "csv").out)))
    assert cells == [["a", "a", "a_1", "f", "j"], *([str(n), text, "", "1e-9", "[1]"] for n in range(count))]
    assert len(query(statement).out.splitlines()) == count + 1
    query(statement, "--to-file", "out.parquet")
    assert json.loads(query("FROM 'out.parquet'", "-o", "json").out) == rows


def test_a_plan_is_drawn_and_what_cannot_be_printed_is_refused(query: Query) -> None:
    assert len(query("EXPLAIN SELECT 1").out.splitlines()) > 2
    assert query("SELECT '[nan,]'::JSON AS a", "-o", "ndjson").out == '{"a":["NaN"]}\n'
    assert "too deeply" in query("SELECT (repeat('[', 200_000) || repeat(']', 200_000))::JSON", code=1).err
    assert ("VARCHAR" if RELEASE >= (2, 0) else "VARIANT") in query("SELECT 1::VARIANT", code=1).err


def test_the_gateway_refuses_duckdb_1(query: Query, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.analytics.postgres.gateway.RELEASE", min(RELEASE, (1, 5)))
    assert "pip install 'duckdb>=2'" in query("--serve", "--port", "0", code=1).err


def test_a_failure_keeps_the_old_file(query: Query, tmp_path: Path) -> None:
    path = tmp_path / "out.parquet"
    path.write_text("old")
    late_failure = "SELECT if(range < 3000000, 1, error('late')) FROM range(3000001)"
    assert "late" in query(late_failure, "--to-file", path.name, code=1).err
    assert "column 'i'" in query("SELECT INTERVAL 1 DAY AS i", "--to-file", path.name, code=1).err
    assert list(tmp_path.iterdir()) == [path]
    assert path.read_text() == "old"


def test_scripts_stop_at_the_first_error_and_name_its_line(query: Query) -> None:
    script = "CREATE TEMP VIEW v AS SELECT 'é;' AS a;\r\nFROM v; -- b;\r\nSELECT nothing;\r\nSELECT 2".encode("utf-16")
    Path("a.sql").write_bytes(script)
    for arguments, name in ((["a.sql"], "a.sql"), ([], "stdin")):
        done = query(*arguments, stdin=script, code=1)
        assert done.out == "a\né;\n"
        assert done.err.startswith(f"error: {name}, line 3: ")


@pytest.mark.parametrize(
    ("script", "statements", "complete"),
    [
        ("a $$;$$;; /* /* ; */ ; */ b; -- c", ["a $$;$$", "b"], True),
        ("a; /* b;", ["a", "/* b;"], False),
        ("a; 'b;", ["a", "'b;"], False),
        ("'a", ["'a"], False),
        ("a ';", ["a ';"], False),
        ("a -- ;", ["a -- ;"], False),
        ("", [], True),
    ],
)
def test_splitting(script: str, statements: list[str], *, complete: bool) -> None:
    assert [statement.text for statement in split(script)] == statements
    assert is_complete(script) == complete


def test_options_reach_the_connection(query: Query, orders: str) -> None:
    statement = f"SELECT count(*) AS n, current_setting('memory_limit') AS m, typeof(max(id)) AS t FROM {orders}"
    options = ["--as-of", "2026-01-01T01:01:30+01:00", "--memory-limit", "96MiB", "--type", f"{orders}.id=SMALLINT"]
    assert query(statement, *options, "-X", "linger.ms=1", "-o", "csv").out == "n,m,t\n2,96.0 MiB,SMALLINT\n"


def test_a_bad_record_is_named_or_counted(query: Query, ottla_bootstrap: str, make_ottla_topic) -> None:
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send_many(topic, [b'{"n": 1}'] * 20 + [b'{"n":'])
    statement = f"SELECT sum(n) AS n FROM {topic}"
    assert f"ottla consume {topic} -p 0 -o 20" in query(statement, code=1).err
    assert query(statement, "--skip-bad-records") == (" n\n20\n", f"warning: skipped 1 bad record of {topic}\n")


def test_a_result_goes_to_a_topic(query: Query, orders: str, make_ottla_topic, registry_url: str) -> None:
    topic = make_ottla_topic(2)
    options = ["--to-topic", topic, "--value-format", "protobuf", "--key-column", "id"]
    failed = query("SELECT DATE '10000-01-01' AS a", "--to-topic", topic, code=1)
    assert failed.err.startswith("no record was committed\nerror: ")
    assert "needs a schema registry" in query(f"SELECT id FROM {orders}", *options, code=1).err
    assert (
        query(f"SELECT id FROM {orders}", *options, "--registry", registry_url).err == f"wrote 4 records to {topic}\n"
    )
    assert query(f"SELECT sum(_key * id) AS n FROM {topic}", "--registry", registry_url).out == " n\n14\n"


@pytest.mark.parametrize(
    "content",
    [
        "id,name,price,day,zip\n1,José,1234.50,2026-02-01,01234\n2,,0.10,2026-01-31,99501\n".encode(),
        "Prices\r\n\r\nid;name;price;day;zip\r\n1;José;1.234,50;1.2.2026;01234\r\n2;;0,1;31.1.2026;99501".encode(
            "cp1252"
        ),
        "id\tname\tprice\tday\tzip\n1\tJosé\t1,234.50\t2/1/2026\t01234\n\n2\t\t.1\t1/31/2026\t99501\n".encode("utf-16"),
    ],
    ids=["plain", "european", "american"],
)
def test_a_csv_file_is_joined_as_spreadsheets_save_it(query: Query, orders: str, content: bytes) -> None:
    Path("prices.csv").write_bytes(content)
    done = query(f"SELECT p.* FROM {orders} JOIN 'prices.csv' p USING (id) ORDER BY id", "-o", "csv")
    assert done.out == "id,name,price,day,zip\n1,José,1234.50,2026-02-01,01234\n2,,0.10,2026-01-31,99501\n"


def test_decimals_of_csv_files_are_combined_without_rounding(query: Query) -> None:
    Path("a.csv").write_text("id,price\n1,1.5\n")
    Path("b.csv").write_text("id,price\n2,0.25\n")
    assert query("FROM 'a.csv' UNION FROM 'b.csv' ORDER BY id", "-o", "csv").out == "id,price\n1,1.50\n2,0.25\n"


@pytest.mark.parametrize("content", ["a\n1\n\n2\n\n", "a,b\n,\n1,2\n,\n"])
def test_rows_of_nulls_in_a_csv_file_are_kept(query: Query, content: str) -> None:
    Path("a.csv").write_text(content)
    done = query("FROM 'a.csv'", "-o", "csv")
    assert done.out == content
    assert done.err.count("only empty cells") == 1


def test_a_doubtful_csv_file_is_refused_with_its_line(query: Query) -> None:
    Path("a.csv").write_text("id,day\n1,01/02/2026\n")
    assert "a.csv, line 2, column 'day': '01/02/2026' is ambiguous" in query("FROM 'a.csv'", code=1).err
    assert "2026-01-02" in query("FROM 'a.csv'", "--date-order", "mdy").out
    Path("a.csv").write_text("id,name\n1,Bo\n2,Lee, Ann\n")
    assert "a.csv, line 3: the row has 3 cells" in query("FROM 'a.csv'", code=1).err
    assert query("SELECT 'a.csv' AS name").out == "name\na.csv\n"
    Path("a.csv").write_text("id,n\n1,5\n2,6\nTotal,11\n")
    assert "line 4, column 'id': 'Total' is not a number" in query("FROM 'a.csv'").err


def test_an_interrupt_ends_the_reading_of_a_csv_file(ottla_bootstrap: str, tmp_path: Path, monkeypatch) -> None:
    path = tmp_path / "a.csv"
    path.write_text("a,b\n1,2\n")
    pieces = []

    def feed(_reader: RowReader, text: str, *, final: bool) -> list[Any]:
        pieces.append(text)
        connection.interrupt()
        return []

    monkeypatch.setattr(RowReader, "feed", feed)
    with connect(ottla_bootstrap) as connection, pytest.raises(duckdb.InterruptException):
        connection.sql(f"FROM '{path}'")
    assert len(pieces) == 1


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("x --serve --port 0", "a statement does not apply to --serve"),
        ("x --port 0", "--port needs --serve"),
        ("x --key-column a", "--key-column needs --to-topic"),
        ("x --to-topic t -o json", "--output cannot be combined"),
        ("x -f -", "--file cannot be combined"),
        ("x -o parquet", "needs --to-file"),
        ("x --to-file a.xlsx", "one of these formats"),
        ("x --as-of 1767225600", "a number counts milliseconds"),
        ("x --memory-limit much", "not a size"),
        ("x --type a", "TOPIC.COLUMN=TYPE"),
        (";", "no statement"),
    ],
)
def test_wrong_usage(query: Query, line: str, message: str) -> None:
    assert message in query(*line.split(), code=2).err


def test_the_extra_is_named(query: Query, monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "duckdb", None)
    assert "pip install 'ottla[analytics]'" in query("SELECT 1", code=1).err


def test_a_signal_removes_the_unfinished_file(environment: dict[str, str], tmp_path: Path) -> None:
    with started(environment, f"FROM {ENDLESS}", "--to-file", str(tmp_path / "a.csv")) as process:
        wait_until(lambda: any(path.stat().st_size for path in tmp_path.iterdir()), seconds=60, what="the first rows")
        process.terminate()
        assert process.communicate(timeout=60) == ("", "interrupted\n")
        assert process.returncode == 130
    assert list(tmp_path.iterdir()) == []


def test_a_closed_pipe_ends_a_statement_that_prints_nothing(environment: dict[str, str]) -> None:
    with started(environment, f"SELECT 1 AS a; SELECT max(hash(range)) FROM {ENDLESS}") as process:
        assert process.stdout.readline() == "a\n"
        process.stdout.close()
        assert process.wait(60) == 141
        assert process.stderr.read() == ""


def test_the_prompt_shows_progress_and_outlives_ctrl_c_and_errors(
    environment: dict[str, str], orders: str, tmp_path: Path
) -> None:
    with at_prompt(["query"], environment | {"TERM": "xterm"}) as terminal:
        terminal.type(
            f"SELECT max(hash(range + (SELECT sum(id) FROM {orders})))\rFROM {ENDLESS};\r", until="100%  read 4 records"
        )
        terminal.type("\x03", until="query>")
        terminal.type("SELECT nothing;\r", until="error: ")
        terminal.type("", until="query>")
        terminal.type(f"SELECT sum(id) * 1111 FROM {orders};\r", until="6666")
    assert "SELECT nothing;\n" in (tmp_path / "cache/ottla/query_history").read_text()


def test_completion(ottla_bootstrap: str, orders: str, make_ottla_topic) -> None:
    invoices = make_ottla_topic(prefix="completed_invoices")
    with connect(ottla_bootstrap) as connection:
        completer = QueryCompleter(connection)
        for text, expected in {
            "selec|": ["select"],
            "FROM latest.completed_inv|": [invoices],
            f"SELECT o.un| FROM {orders} o": ['"unit price"'],
            f'SELECT "i| FROM {orders}': ['"id"'],
            "SELECT date_tru|": ["date_trunc"],
            "SELECT 'sel|": [],
        }.items():
            document = Document(text.replace("|", ""), text.index("|"))
            assert [found.text for found in completer.get_completions(document, CompleteEvent())] == expected


@pytest.mark.duckdb_2
def test_the_gateway_serves_until_it_is_terminated(environment: dict[str, str], orders: str, query: Query) -> None:
    psycopg = pytest.importorskip("psycopg")
    Path("a.csv").write_text("a,b\n1,2\n")
    with started(environment, "--serve", "--port", "0", "--user", "ann", "--as-of", str(NEW_YEAR_MS + 1)) as process:
        url = process.stdout.readline().removeprefix("ready query=").strip()
        assert process.stderr.readline() == f"connect with: psql {url}\n"
        password = process.stderr.readline().removeprefix("password: ").strip()
        with psycopg.connect(url, password=password, autocommit=True) as client:
            assert client.execute(f"SELECT count(*) FROM {orders}").fetchone() == (1,)
            with pytest.raises(psycopg.Error):
                client.execute("SELECT * FROM 'a.csv'")
            assert "already in use" in query("--serve", "--port", str(client.info.port), code=1).err
            process.terminate()
            assert process.wait(60) == 0


def test_a_statement_that_sorts_dates_as_text_has_a_warning(query: Query, ottla_bootstrap, make_ottla_topic) -> None:
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(topic, b'{"day": "17-03-2025"}')
    assert query(f"SELECT max(day) FROM {topic}").err.startswith("warning: day is text")
