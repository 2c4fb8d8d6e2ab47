"""`ottla connect verify` on a copy that `ottla connect copy` has made in PostgreSQL.

    python bench/copy_verify.py [--sources postgres mysql-8.4 mariadb] [--rows 1000000]

    equal     the table of bench/connect.py, which has six columns, and its copy
    damaged   the same after 100 rows of the copy were changed, all of which must be found

The time is that of the whole command. The CPU time is that of all processes meanwhile: the command, the worker with its
tasks, the broker and both database servers.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from connect import COLUMNS, GENERATED_ROW

# isort: split
from harness import mariadb
from harness.clusters import ottla_command
from harness.connect_workers import connect_cluster
from harness.mysql_cdc.servers import SERVER_NAMES, ServerName, binlog_server, execute
from harness.postgres import Postgres, postgres_server, programs
from harness.processes import descendants
from runs import running_broker

DAMAGED_ROWS = 100
MYSQL_ROW = (
    "n, concat('name ', n), concat('user', n, '@example.com'), n % 50, n / 100.0, from_unixtime(1700000000 + n * 1.001)"
)


def measure(name: str, source_url: str, target: Postgres, worker_url: str, rows: int) -> None:
    def ottla(*arguments: str) -> bytes:
        command = [*ottla_command(), "connect", *arguments, "--url", worker_url]
        result = subprocess.run(command, capture_output=True, check=False)
        if result.returncode and not (arguments[0] == "verify" and result.stdout):
            raise SystemExit(result.stderr.decode())
        return result.stdout

    database = target.create_database()
    ottla("copy", source_url, f"postgresql://test@127.0.0.1:{target.port}/{database}", "--name", database)
    for state, damaged in (("equal", 0), ("damaged", DAMAGED_ROWS)):
        with target.connect(database) as connection:
            step = rows // DAMAGED_ROWS
            connection.execute("UPDATE items SET quantity = -1 WHERE id %% %s = 0 AND id < %s", (step, step * damaged))
        began = time.monotonic()
        cpu_before = cpu_seconds()
        report = json.loads(ottla("verify", database, "-o", "json"))
        cpu = cpu_seconds() - cpu_before
        seconds = time.monotonic() - began
        found = [(table["rows"], table["different"], table["reason"]) for table in report["tables"]]
        if (report["compared"], found) != ("databases", [(rows, damaged, None)]):
            raise SystemExit(f"the verification of {name} is wrong: {report}")
        print(f"{name}, {state}: {rows / seconds:,.0f} rows/s, {rows / cpu:,.0f} per CPU second", flush=True)
    for kind in ("sink", "source"):
        ottla("delete", f"{database}-{kind}", "--yes")


def cpu_seconds() -> float:
    """Return the CPU time of this process and all below it, including those that have ended."""
    ticks = 0
    for pid in (os.getpid(), *descendants(os.getpid())):
        with suppress(OSError):  # The process may exit meanwhile.
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


@contextmanager
def postgres_source(binaries: Path, rows: int) -> Iterator[str]:
    with postgres_server(binaries, {"autovacuum": "off"}) as server:
        with server.connect() as connection:
            connection.execute(f"CREATE TABLE items ({COLUMNS})")
            fill = f"INSERT INTO items SELECT {GENERATED_ROW} FROM generate_series(0, {rows - 1}) n"
            connection.execute(fill.encode())
            connection.execute("VACUUM ANALYZE items")
        yield f"postgresql://test@127.0.0.1:{server.port}/postgres"


@contextmanager
def mysql_source(name: ServerName, rows: int) -> Iterator[str]:
    with binlog_server({"innodb-buffer-pool-size": "256M"}, name) as server:
        database = server.create_database()
        depth = "max_recursive_iterations" if name == "mariadb" else "cte_max_recursion_depth"
        numbers = f"WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < {rows - 1})"
        execute(
            server,
            f"SET sql_log_bin = 0, {depth} = {rows}",
            f"CREATE TABLE {database}.items ({COLUMNS.replace('timestamp', 'datetime(6)')})",
            f"INSERT INTO {database}.items {numbers} SELECT {MYSQL_ROW} FROM numbers",
        )
        yield f"mysql://{mariadb.USER}:{mariadb.PASSWORD}@127.0.0.1:{server.port}/{database}"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sources", nargs="+", choices=("postgres", *SERVER_NAMES), default=("postgres", "mysql-8.4"))
    parser.add_argument("--rows", type=int, default=1_000_000, help="the length of the table")
    return parser.parse_args()


def main(options: argparse.Namespace) -> None:
    if (binaries := programs()) is None:
        sys.exit("PostgreSQL is not installed")
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_broker("ottla", Path(scratch)) as broker,
        connect_cluster(broker.bootstrap, Path(scratch), "verify", {}) as start,
        postgres_server(binaries, {"autovacuum": "off"}) as target,
    ):
        worker = start()
        for name in options.sources:
            source = postgres_source(binaries, options.rows) if name == "postgres" else mysql_source(name, options.rows)
            with source as url:
                measure(name, url, target, worker.url, options.rows)


if __name__ == "__main__":
    main(parse_arguments())
