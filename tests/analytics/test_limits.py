"""Statements that DuckDB neither interrupts nor accounts for, and records that are large once they are decompressed."""

import os
import signal
import subprocess
import sys
import tracemalloc
from pathlib import Path

import pyarrow as pa
import pytest

from harness.clusters import ottla_command
from harness.processes import usage, wait_until
from ottla.analytics import AnalyticsError, connect
from ottla.cli import main
from ottla.client.sync import Producer

IGNORES_INTERRUPTS = "SELECT generate_series(timestamp '2000-01-01', timestamp '2026-01-01', interval '1 ms')"
PROGRAM = f"""
import sys
from ottla.analytics import AnalyticsError, connect
with connect(sys.argv[1]) as connection:
    connection.sql("SELECT 1").fetchall()
    print("started", flush=True)
    try:
        with connection.sql("{IGNORES_INTERRUPTS}") as result:
            result.arrow()
    except KeyboardInterrupt:
        try:
            connection.sql("SELECT 1")
        except AnalyticsError as error:
            print(error)
"""
GROWING_COMMAND = """
import sys
from ottla.analytics import Connection, watchdog
from ottla.cli import main

def sql(connection, text, run=Connection.sql):
    if "grown" in text:
        watchdog.resident_bytes = lambda: 10**10
    return run(connection, text)

Connection.sql = sql
status = main.run(sys.argv[1:])
print("returned", file=sys.stderr)
sys.exit(status)
"""


def with_growth(bootstrap: str, script: str) -> subprocess.CompletedProcess[str]:
    """Run `ottla query` in a process that seems to have 10 GB from the statement with the word `grown` on."""
    command = [sys.executable, "-c", GROWING_COMMAND, "query", "-b", bootstrap, "-o", "csv", script]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def interrupted(command: list[str], temporary: Path) -> tuple[int, str]:
    """Send Ctrl-C to a program when it has printed a line and is busy. Return its status and its further output."""
    environment = os.environ | {"TMPDIR": str(temporary)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        try:
            run.stdout.readline()
            before = usage(run.pid).cpu_seconds
            wait_until(lambda: usage(run.pid).cpu_seconds > before + 1, seconds=120, what="the statement")
            run.send_signal(signal.SIGINT)
            return run.wait(120), run.stdout.read()
        finally:
            run.kill()


def test_ctrl_c_ends_the_command_and_removes_its_files(ottla_bootstrap: str, tmp_path: Path) -> None:
    options = ["-b", ottla_bootstrap, "--to-file", str(tmp_path / "a.csv")]
    status, output = interrupted([*ottla_command(), "query", f"SELECT 1; {IGNORES_INTERRUPTS}", *options], tmp_path)
    assert status == 130
    assert "DuckDB does not react" in output
    assert not any(tmp_path.iterdir())


@pytest.mark.soak
def test_ctrl_c_returns_to_a_program(ottla_bootstrap: str, tmp_path: Path) -> None:
    status, output = interrupted([sys.executable, "-c", PROGRAM, ottla_bootstrap], tmp_path)
    assert (status, output) == (0, "an interrupted statement is still running in DuckDB: open another connection\n")
    assert not any(tmp_path.iterdir())


def test_the_command_limits_memory_that_duckdb_does_not_count(ottla_bootstrap: str) -> None:
    command = [*ottla_command(), "query", "-b", ottla_bootstrap, "--memory-limit", "32MiB"]
    done = subprocess.run([*command, "SELECT len(range(300_000_000))"], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "used more than 432 MiB, with a memory limit of 32 MiB\nfix: raise --memory-limit." in done.stderr


def test_the_ceiling_follows_a_statement_that_sets_the_limit(ottla_bootstrap: str) -> None:
    script = "PRAGMA max_memory = '-1'; SELECT 1 AS grown; SET memory_limit = '20GB'; SELECT 2 AS later"
    done = with_growth(ottla_bootstrap, script)
    assert (done.returncode, done.stdout.split()) == (0, ["grown", "1", "later", "2"])


def test_the_command_exits_after_an_overrun_although_the_statement_has_ended(ottla_bootstrap: str) -> None:
    """The memory may stay with the process, or be its peak, so the prompt would refuse all later statements."""
    done = with_growth(ottla_bootstrap, "SELECT 1 AS grown")
    assert done.returncode == 1
    assert "fix: raise --memory-limit." in done.stderr
    assert "returned" not in done.stderr


def test_a_csv_file_is_held_beside_the_limit(ottla_bootstrap: str, tmp_path: Path, monkeypatch) -> None:
    def read_large_file(*_: object) -> pa.Table:
        resident.append(10**10)
        return pa.table({"a": [1]})

    resident = [0]
    monkeypatch.setattr("ottla.analytics.watchdog.resident_bytes", lambda: resident[-1])
    monkeypatch.setattr("ottla.analytics.files.views.read_csv", read_large_file)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "a.csv").touch()
    assert main.run(["query", "-b", ottla_bootstrap, f"FROM '{tmp_path}/a.csv'"]) == 0
    assert resident[-1]


def test_a_highly_compressed_batch_is_decoded_in_parts(ottla_bootstrap: str, make_ottla_topic) -> None:
    topic = make_ottla_topic(1)
    batch_bytes = 64_000_000
    config = {"bootstrap.servers": ottla_bootstrap, "compression.type": "zstd", "linger.ms": 60_000}
    config |= dict.fromkeys(("batch.size", "max.request.size", "buffer.memory"), 2 * batch_bytes)
    with Producer.from_config(config) as producer:
        for n in range(64):
            value = b'{"n": %d, "text": "%s"}' % (n, b"x" * 1_000_000)
            producer.send_soon(topic, value, key=b"%d" % n if n % 3 else None, headers=[("n", b"1")] * (n % 2))
        producer.flush()
    with connect(ottla_bootstrap) as connection:
        connection.sql("SELECT 1").arrow()
        tracemalloc.start()
        try:
            query = f"SELECT n, _offset, _key::VARCHAR, length(text), _headers::VARCHAR LIKE '%1%' FROM {topic}"
            rows = connection.sql(query).fetchall()
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        # The first row does not bring all others into memory.
        result = connection.sql(f"SELECT text FROM {topic}")
        result.fetchone()
        connection.sql("SELECT 1")
        with pytest.raises(AnalyticsError, match="the rest of this result is gone"):
            result.fetchall()
    assert rows == [(n, n, str(n) if n % 3 else None, 1_000_000, n % 2 == 1) for n in range(64)]
    # Decompression alone needs two copies.
    assert peak < 3 * batch_bytes


@pytest.mark.usefixtures("engine")
def test_a_batch_of_large_records_has_few_rows(ottla_bootstrap, make_ottla_topic, monkeypatch):
    monkeypatch.setattr("ottla.analytics.result._BATCH_BYTES", 55_000)
    topic = make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send_many(topic, [b'{"text": "%s"}' % (b"x" * 10_000)] * 20)
    with connect(ottla_bootstrap) as connection:
        assert list(map(len, connection.sql(f"SELECT text FROM {topic}").batches())) == [5] * 4
