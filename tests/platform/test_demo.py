"""`ottla demo`: data flows through all of it, and a stop leaves nothing behind."""

import signal
import sqlite3
from contextlib import closing
from pathlib import Path

from harness.clusters import ottla_command
from harness.processes import descendants, end, first_line, is_running, spawn, wait_until
from harness.started import ask

READY = ("bootstrap", "registry", "connect", "sql", "console", "database")


def orders_in(database: str) -> int:
    with closing(sqlite3.connect(database, timeout=60)) as connection:
        return int(connection.execute("SELECT SUM(orders) FROM revenue WHERE revenue_cents >= 200").fetchone()[0])


def test_orders_flow_into_the_database_until_the_demo_is_stopped(tmp_path: Path) -> None:
    temporary, log = tmp_path / "temporary", tmp_path / "log"
    temporary.mkdir()
    process = spawn([*ottla_command(), "demo", "--port", "0"], stderr=log, env={"TMPDIR": str(temporary)})
    try:
        ready = dict(first_line(process, seconds=100).removeprefix("ready ").split("=", 1) for _ in READY)
        assert tuple(ready) == READY
        overview = ask(f"{ready['console']}/api/v1/overview")
        assert min(len(overview[chart]["values"]) for chart in ("rate", "lag", "size")) > 1, "the first page is empty"
        assert max(overview["rate"]["values"]) > 0
        before = orders_in(ready["database"])
        wait_until(lambda: orders_in(ready["database"]) > before, seconds=60, what="more orders", pause=0.1)
        started = descendants(process.pid)
    finally:
        status = end(process, signal.SIGTERM, patience=60)
    assert status == 0, log.read_text()
    assert f"Open the console at {ready['console']}" in log.read_text()
    assert list(temporary.iterdir()) == []
    assert len(started) >= 3, "the broker, the services and a worker"
    wait_until(lambda: not any(map(is_running, started)), seconds=30, what="all processes to end")
