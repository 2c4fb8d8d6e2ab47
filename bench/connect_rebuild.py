"""The memory of a copy while a large table is rebuilt.

    python bench/connect_rebuild.py [--rows 100000 500000]

`ottla connect copy` on `ottla start`, with default settings, copies a PostgreSQL table of three columns. Then a text
column becomes a number, so the source compares the table with its topic and emits every row, and the sink builds a new
table from the topic. Afterwards the two tables are compared by a checksum.

Each size has a new `ottla start`. The peaks are the kernel's highest resident size of each process, from the migration
until the new table is in place.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

from harness.clusters import ottla_command  # noqa: E402  # the path above comes first
from harness.postgres import Postgres, postgres_server, programs  # noqa: E402
from harness.processes import descendants, is_running, peak_bytes, reset_peak, usage, wait_until  # noqa: E402
from harness.started import started  # noqa: E402

TABLE = """
CREATE TABLE items AS SELECT n AS id, n::text AS code, md5(n::text) AS name FROM generate_series(1, {rows}) n;
ALTER TABLE items ADD PRIMARY KEY (id)
"""
MIGRATION = "ALTER TABLE items ALTER code TYPE bigint USING code::bigint * 2"
IS_MIGRATED = "SELECT pg_typeof(code) = 'bigint'::regtype FROM items LIMIT 1"
CHECKSUM = "SELECT count(*) || ' ' || sum(hashtextextended(items::text, 0)) FROM items"
REPLICATION_PORT = "SELECT client_port FROM pg_stat_replication"
SLOWEST_ROWS_PER_SECOND = 500


def measure(server: Postgres, rows: int, scratch: Path) -> None:
    source = server.create_database()
    copy = server.create_database()
    server.value(TABLE.format(rows=rows), source)
    with started(scratch, "--services", "connect:0", lines=2) as (process, addresses):
        urls = [f"postgresql://test@127.0.0.1:{server.port}/{database}" for database in (source, copy)]
        began = time.monotonic()
        command = [*ottla_command(), "connect", "copy", *urls, "--url", addresses["connect"]]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        print(f"{rows:,} rows: copied in {time.monotonic() - began:.0f} s", flush=True)

        before = {pid: usage(pid) for pid in (process.pid, *descendants(process.pid))}
        wait_until(lambda: server.value(REPLICATION_PORT), seconds=60, what="the source to stream")
        port = server.value(REPLICATION_PORT)
        roles = {pid: role_of(pid, process.pid, port) for pid in before}
        for pid in before:
            reset_peak(pid)
        began = time.monotonic()
        server.value(MIGRATION, source)
        seconds = 120 + rows / SLOWEST_ROWS_PER_SECOND
        wait_until(lambda: server.value(IS_MIGRATED, copy), seconds=seconds, what="the rebuild", pause=1)
        print(f"  rebuilt in {time.monotonic() - began:.0f} s\n  {'':24}before MB  peak MB  CPU s")
        for pid, earlier in before.items():
            if not is_running(pid):  # The pool ends the idle process of a check.
                print(f"  {roles[pid]} has exited")
                continue
            megabytes = f"{earlier.resident_bytes / 1e6:9.0f}{peak_bytes(pid) / 1e6:9.0f}"
            print(f"  {roles[pid]:24}{megabytes}{usage(pid).cpu_seconds - earlier.cpu_seconds:7.0f}", flush=True)
    if server.value(CHECKSUM, source) != server.value(CHECKSUM, copy):
        raise SystemExit("the copy differs from its source")


def role_of(pid: int, broker: int, replication_port: int) -> str:
    """Name a process. That of the source's task has the replication connection."""
    if "pool.worker" not in Path(f"/proc/{pid}/cmdline").read_text():
        return "broker" if pid == broker else "Connect worker"
    connections = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
    sockets = {f"socket:[{fields[9]}]" for fields in connections if fields[1].endswith(f":{replication_port:04X}")}
    files = {file.resolve().name for file in Path(f"/proc/{pid}/fd").iterdir()}
    return "source task" if sockets & files else "sink task"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, nargs="+", default=[100_000, 500_000], help="the lengths of the table")
    options = parser.parse_args()
    binaries = programs()
    if binaries is None:
        raise SystemExit("PostgreSQL is not installed")
    for rows in options.rows:
        with tempfile.TemporaryDirectory(prefix="ottla-bench-") as scratch, postgres_server(binaries) as server:
            measure(server, rows, Path(scratch))


if __name__ == "__main__":
    main()
