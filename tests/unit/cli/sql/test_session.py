"""`ottla sql` speaks to any server of ksqlDB's API: here to one that answers from a table."""

from __future__ import annotations

import json
import os
import subprocess
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import ottla_command
from harness.sql_prompt import sql_prompt
from ottla.cli.sql.entities import show_entity
from ottla.cli.sql.results import Table, cut, fitted
from ottla.sql.parser.lexer import split
from ottla.sql.scripts.text import Script

HEADER = {"queryId": "q", "columnNames": ["ID", "NAME"], "columnTypes": ["INTEGER", "STRING"]}


class Handler(BaseHTTPRequestHandler):
    """Answers for a server; a query with EMIT CHANGES sends rows until its client is gone."""

    server: Server

    def log_message(self, *_: object) -> None:
        return

    def do_GET(self) -> None:
        self._answer(200, {"KsqlServerInfo": {"version": "8"}})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.seen.append(body)
        text = body.get("ksql") or body["sql"]
        if "typo" in text:
            before = text.partition("typo")[0].split("\n")
            self._answer(400, {"error_code": 40001, "message": f"line {len(before)}:{len(before[-1]) + 1}: a typo"})
        elif "misspelled" in text:
            self._answer(400, {"error_code": 40001, "message": "did you mean X?"})
        elif "wrong" in text:
            self._answer(400, {"@type": "statement_error", "error_code": 40001, "message": "this is wrong"})
        elif self.path.partition("?")[0] == "/query":
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'Value format: JSON\n\nvalue: \x1b[31m\n{"error_code":50000,"message":"topic deleted"}\n')
        elif "price" in text:
            self.send_response(200)
            self.end_headers()
            header = {"columnNames": ["PRICE", "X"], "columnTypes": ["DECIMAL(30, 2)", "DOUBLE"]}
            self.wfile.write(json.dumps(header).encode() + b"\n[12345678901234567890.10,1.0E3]\n")
        elif self.path == "/ksql":
            status = {"@type": "currentStatus", "commandStatus": {"message": "done \x1b[31m"}}
            self._answer(200, [] if text.startswith("SET") else [status])
        else:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(HEADER).encode() + b'\n[1,"ann"]\n\n[20,null]\n')
            try:
                while "EMIT" in text:
                    time.sleep(0.01)
                    self.wfile.write(b"\n")
            except OSError:
                self.server.gone.set()

    def _answer(self, status: int, body: Any) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)


class Server(ThreadingHTTPServer):
    """Keeps what it was sent."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.seen: list[Any] = []
        self.gone = threading.Event()
        self.url = f"http://127.0.0.1:{self.server_port}"


@pytest.fixture
def server() -> Iterator[Server]:
    running = Server()
    thread = threading.Thread(target=running.serve_forever)
    thread.start()
    yield running
    running.shutdown()
    thread.join()
    running.server_close()


def run(server: Server, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
    command = [*ottla_command(), "sql", "--server", server.url, *arguments]
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize(
    ("text", "statements", "rest"),
    [
        ("SELECT 1; SHOW ';' ;", ["SELECT 1;", "SHOW ';' ;"], ""),
        ("a; b", ["a;"], " b"),
        ("a 'x;", [], "a 'x;"),
        ("a /* ; ", [], "a /* ; "),
        ("a; -- the end;", ["a;"], ""),
        ("a ? ${b};;", ["a ? ${b};"], ""),
    ],
)
def test_a_statement_ends_with_its_semicolon(text: str, statements: list[str], rest: str) -> None:
    assert split(text) == (statements, rest)


def test_a_table_fits_its_line(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    assert fitted([10, 30, 4], 30) == [10, 12, 4]
    assert fitted([10, 30, 4], None) == [10, 30, 4]
    assert cut("abcdef", 4) == "abc…"
    table = Table(["N", "TEXT"], 20)
    table.show([[1, "a\nb"], [200, "x" * 40]])
    table.show([[3, None]])
    lines = capfdbinary.readouterr().out.decode().splitlines()
    assert lines == ["  N  TEXT", r"  1  a\x0ab", "200  xxxxxxxxxxxxxx…", "  3  -"]


def test_the_errors_of_failed_and_of_running_queries_are_shown(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    queries = [
        {"id": query_id, "queryType": "PERSISTENT", "queryString": "", "state": state, "failure": failure}
        for query_id, state, failure in [
            ("A", "ERROR", "no topic"),
            ("B", "RUNNING", "timeout"),
            ("C", "RUNNING", None),
        ]
    ]
    show_entity({"@type": "queries", "queries": queries}, "table")
    assert capfdbinary.readouterr().out.decode().splitlines()[-2:] == ["A: no topic", "B: last error: timeout"]


def test_a_query_of_several_lines_is_listed_on_one(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    query = {"id": "A", "queryType": "PUSH", "state": "RUNNING", "queryString": "SELECT 'a  b'\r\n\tFROM s;"}
    show_entity({"@type": "queries", "queries": [query]}, "table")
    assert capfdbinary.readouterr().out.decode().splitlines()[1] == "A   PUSH  RUNNING  SELECT 'a  b' FROM s;"


def test_a_message_keeps_its_lines_and_no_other_control_character(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    show_entity({"@type": "currentStatus", "commandStatus": {"message": "Recomputing A.\nA \x1b moves."}}, "table")
    assert capfdbinary.readouterr().out.decode().splitlines() == ["Recomputing A.", "A \\x1b moves."]


def test_a_script_stops_at_the_first_error(server: Server) -> None:
    done = run(server, text="SET 'a'='b';\nSHOW wrong;\nSHOW STREAMS;")
    assert (done.returncode, done.stderr) == (1, "error: this is wrong. In: SHOW wrong;\n")
    assert [one["ksql"] for one in server.seen] == ["SET 'a'='b';", "SHOW wrong;"]
    assert server.seen[1]["streamsProperties"] == {"a": "b"}
    assert run(server, text="SHOW misspelled; SHOW a;").stderr == "error: did you mean X? In: SHOW misspelled;\n"


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_an_error_has_its_line_in_the_script(server: Server, tmp_path: Path, line_end: str) -> None:
    script = tmp_path / "s.sql"
    script.write_bytes(line_end.join(["-- setup", "SHOW a;", "", "SHOW b; SHOW", "  typo;"]).encode())
    assert run(server, str(script)).stderr == f"error: {script}, line 5:3: a typo. In: SHOW typo;\n"
    assert len(server.seen) == 3


@pytest.mark.parametrize(
    ("text", "located"),
    [("SHOW a;\nSHOW b; typo;", "s.sql, line 2:10: no"), ("SHOW a;\n-- next\n\nwrong -- last", "s.sql, line 4: no")],
)
def test_errors_with_and_without_a_place_are_located(text: str, located: str) -> None:
    script = Script(text, "s.sql")
    statement = script.statements[-1]
    assert split(statement.text)[1] == ""
    explained = script.explain("line 1:2: no" if "typo" in text else "no", statement)
    assert explained == f"{located}. In: {statement.excerpt}"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "cp1252"])
def test_a_script_is_decoded_whatever_the_locale(server: Server, encoding: str) -> None:
    command = [*ottla_command(), "sql", "--server", server.url]
    ascii_locale = os.environ | {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}
    statement = "INSERT INTO s VALUES ('café €');"
    subprocess.run(
        command, input=statement.encode(encoding), env=ascii_locale, capture_output=True, timeout=60, check=True
    )
    assert [body["ksql"] for body in server.seen] == [statement]


def test_files_are_named_with_f_as_arguments_or_by_run_script(server: Server, tmp_path: Path) -> None:
    first, second = tmp_path / "a.sql", tmp_path / "b.sql"
    first.write_text("SHOW a;")
    second.write_text(f"RUN SCRIPT '{first}'; SHOW b;")
    assert run(server, "-f", str(first), str(second), "-e", "SHOW e;").returncode == 0
    assert [body["ksql"] for body in server.seen] == ["SHOW e;", "SHOW a;", "SHOW a;", "SHOW b;"]
    first.write_text(f"RUN SCRIPT '{second}';")
    assert "runs itself" in run(server, str(first)).stderr
    assert "missing.sql' does not exist" in run(server, "missing.sql").stderr


def test_rows_have_the_formats_of_every_command(server: Server) -> None:
    assert run(server, "-e", "SELECT 1").stdout == "ID  NAME\n 1  ann\n20  -\n"
    assert run(server, "-e", "SELECT 1;", "-o", "ndjson").stdout == '{"ID":1,"NAME":"ann"}\n{"ID":20,"NAME":null}\n'
    assert json.loads(run(server, "-e", "SELECT 1;", "-o", "json").stdout)[0] == {"ID": 1, "NAME": "ann"}
    assert "\x1b" not in run(server, "-e", "DROP STREAM s;").stdout


@pytest.mark.parametrize(
    ("output", "line"),
    [
        ("table", "12345678901234567890.10  1000.0"),
        ("ndjson", '{"PRICE":12345678901234567890.10,"X":1000.0}'),
        ("yaml", "- PRICE: 12345678901234567890.10"),
    ],
)
def test_a_decimal_keeps_its_digits(server: Server, output: str, line: str) -> None:
    assert line in run(server, "-e", "SELECT price;", "-o", output).stdout.splitlines()


def test_variables_and_properties_go_with_each_later_request(server: Server) -> None:
    script = "DEFINE B = '${a}''s'; DEFINE c = '3'; UNDEFINE C; SET 'p' = '${b}'; SELECT 1; UNSET 'p'; SHOW x;"
    assert run(server, "-d", "a=1=2", text=script).returncode == 0
    _, query, _, shown = server.seen
    assert query == {"sql": "SELECT 1;", "properties": {"p": "1=2's"}, "sessionVariables": {"a": "1=2", "B": "1=2's"}}
    assert shown["streamsProperties"] == {}
    assert "expected NAME=VALUE" in run(server, "-d", "a").stderr
    assert run(server, text="\nDEFINE a 1;").stderr.startswith("error: line 2:10: expected")


def test_print_shows_lines_as_text_until_an_error(server: Server) -> None:
    done = run(server, "-e", "/* all */ print\n't';")
    assert (done.stdout, done.stderr) == ("Value format: JSON\nvalue: \\x1b[31m\n", "error: topic deleted\n")


def test_rows_are_shown_while_a_query_waits_for_its_limit(server: Server) -> None:
    command = [*ottla_command(), "sql", "--server", server.url, "-e", "SELECT * FROM s EMIT CHANGES LIMIT 9;"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        late = threading.Timer(20, process.kill)
        late.start()
        try:
            assert process.stdout.readline() == b"ID  NAME\n"
            assert process.stdout.readline() == b" 1  ann\n"
        finally:
            late.cancel()
            process.kill()


def test_a_server_that_is_not_there_is_named() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as taken:
        port = taken.server_port
    command = [*ottla_command(), "sql", "--server", f"127.0.0.1:{port}", "-e", "SHOW STREAMS;"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 3
    assert done.stderr.startswith(f"error: cannot reach an SQL server at http://127.0.0.1:{port}")


@pytest.mark.parametrize("term", ["dumb", "xterm"])
def test_the_prompt_takes_lines_and_outlives_its_queries(server: Server, tmp_path: Path, term: str) -> None:
    with sql_prompt(server.url, tmp_path, term) as terminal:
        terminal.type("SELECT *\n", until="...>")
        terminal.type("FROM s EMIT CHANGES;\n", until="ann")
        terminal.type("\x03", until="sql>")
        assert server.gone.wait(30)
        terminal.type("SHOW wrong;\n", until="error: this is wrong")
    assert "FROM s EMIT CHANGES;" in (tmp_path / "ottla" / "sql_history").read_text()


@pytest.mark.parametrize("term", ["dumb", "xterm"])
def test_only_the_prompt_asks_before_it_destroys_data(server: Server, tmp_path: Path, term: str) -> None:
    def changes() -> list[str]:
        return [body["ksql"] for body in server.seen if not body["ksql"].startswith(("SHOW", "DESCRIBE"))]

    drop = "DROP STREAM s DELETE TOPIC;"
    script = tmp_path / "drop.sql"
    script.write_text(drop)
    with sql_prompt(server.url, tmp_path, term) as terminal:
        # Ctrl-D, because Python misses a Ctrl-C that comes between the prompt of `input` and its read.
        for typed, answer in ((f"{drop} PAUSE ALL;", "\n"), (f"RUN SCRIPT '{script}';", "\x04")):
            terminal.type(f"{typed}\n", until="The topic of S is deleted with all its records.")
            terminal.type("", until="[y/N]: ")
            terminal.type(answer, until="the statement was not run")
            terminal.type("", until="sql>")
        assert changes() == []
        terminal.type(f"{drop}\n", until="[y/N]")
        terminal.type("y\n", until="done")
    assert changes() == [drop]
    server.seen.clear()
    assert run(server, str(script)).returncode == 0
    assert [body["ksql"] for body in server.seen] == [drop]
