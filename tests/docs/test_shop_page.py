"""`examples/shop`, started by its own command, prints what docs/start/shop.md says."""

from __future__ import annotations

import os
import shutil
import signal
import sys
from pathlib import Path

import pytest

from docs.test_pages import DOCS, execute
from harness import postgres
from harness.processes import children, end, first_line, spawn


@pytest.mark.timeout(400)
def test_the_shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("psycopg", reason="the postgres extra is not installed")
    if (binaries := postgres.programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    shop = shutil.copytree(DOCS.parent / "examples" / "shop", tmp_path / "shop")
    with postgres.postgres_server(binaries) as server:
        path = os.pathsep.join([str(Path(sys.executable).parent), str(binaries), os.environ["PATH"]])
        variables = {"PGHOST": "127.0.0.1", "PGPORT": str(server.port), "PGUSER": "test", "PSQLRC": os.devnull}
        for name, value in (variables | {"PATH": path, "XDG_CONFIG_HOME": str(shop / "config")}).items():
            monkeypatch.setenv(name, value)
        run = spawn(["./run", "--port", "0", "--services", "all"], stderr=tmp_path / "log", cwd=shop)
        try:
            addresses = {}
            while (line := first_line(run, seconds=150)) != "ready shop":
                assert line, (tmp_path / "log").read_text()
                name, address = line.removeprefix("ready ").split("=", 1)
                addresses[name] = address
            del addresses["apply"]
            execute(DOCS / "start" / "shop.md", shop, addresses)
            assert server.value("SELECT slot_name FROM pg_replication_slots") == "debezium"
            # Ctrl-C must not reach the programs, which the script stops in order. It also does that if one dies.
            programs = children(run.pid)[:4]
            assert [os.getpgid(pid) for pid in programs] == programs
            os.kill(programs[1], signal.SIGKILL)
            assert run.wait(120) == 1
            assert not any(Path(f"/proc/{pid}").exists() for pid in programs)
        finally:
            end(run, patience=120)  # It stops the programs that it has started.
