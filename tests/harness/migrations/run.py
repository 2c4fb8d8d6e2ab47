"""One application's migrations on one server, copied to another database through `ottla start`."""

import json
import random
import re
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path

import sqlalchemy as sa
from msgspec import Struct

from harness import mariadb
from harness.clusters import ottla_command
from harness.histories.servers import Server
from harness.migrations.applications import Application, migrating
from harness.migrations.comparison import differences
from harness.migrations.rows import Rows
from harness.postgres import Postgres
from harness.started import ask, started

COPY = "app"
DROPPED_TABLES = re.compile(r"\S+ Waiting: the topics of dropped or renamed tables keep their rows [^;]*")
"""This status concerns no table that exists."""
SETTLE_SECONDS = 90.0
"""How long the copy may stay as it is, before its differences count."""


class Outcome(Struct, frozen=True, kw_only=True):
    migrations: int
    tables: dict[str, str | None]
    """How each table's copy differs."""
    problems: list[str]
    """What `verify` and the connectors' statuses say, unless all is well."""

    @property
    def is_right(self) -> bool:
        return not (self.problems or any(self.tables.values()))

    def __str__(self) -> str:
        different = [f"{table}: {difference}" for table, difference in self.tables.items() if difference]
        equal_count = len(self.tables) - len(different)
        summary = f"{self.migrations} migrations, {equal_count} of {len(self.tables)} tables equal"
        return "\n  ".join([summary, *different, *self.problems])


def run(application: Application, python: Path, servers: tuple[Server, Server], home: Path, seed: int) -> Outcome:
    """``servers`` are those of the source and of the copy."""
    source, target = map(_new_database, servers)
    generator = random.Random(seed)
    with ExitStack() as stack:
        _, addresses = stack.enter_context(started(home, "--services", "connect:0", lines=2))
        url = addresses["connect"]
        migrator = stack.enter_context(migrating(application, python, _with_driver(source, "psycopg2"), home))
        rows = stack.enter_context(closing(Rows(_with_driver(source), application.values, generator)))
        for revision in migrator.revisions:
            if revision in application.emptied:
                rows.empty(application.emptied[revision])
            migrator.upgrade(revision)
            rows.write()
            if revision == migrator.revisions[0]:
                created = _ottla(url, "copy", source, target, "--name", COPY)
                assert created.returncode == 0, created.stdout + created.stderr
        tables, statuses = _settled(source, target, url)
        problems = statuses + _verify(url, len(tables))
    return Outcome(migrations=len(migrator.revisions), tables=tables, problems=problems)


def _new_database(server: Server) -> str:
    account = "postgresql://test" if isinstance(server, Postgres) else f"mysql://{mariadb.USER}:{mariadb.PASSWORD}"
    return f"{account}@127.0.0.1:{server.port}/{server.create_database()}"


def _with_driver(url: str, postgres_driver: str = "psycopg") -> str:
    return url.replace("postgresql:", f"postgresql+{postgres_driver}:").replace("mysql:", "mysql+pymysql:")


def _ottla(url: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [*ottla_command(), "connect", *arguments, "--url", url]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def _settled(source: str, target: str, url: str) -> tuple[dict[str, str | None], list[str]]:
    """Return the differences and the statuses once there are none, or once they no longer change."""
    engines = [
        sa.create_engine(_with_driver(each), isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
        for each in (source, target)
    ]
    previous = None
    deadline = 0.0
    with engines[0].connect() as original, engines[1].connect() as copy:
        while True:
            tables = differences(original, copy)
            statuses = _statuses(url)
            if tables != previous:
                previous = tables
                deadline = time.monotonic() + SETTLE_SECONDS
            if not (statuses or any(tables.values())) or time.monotonic() > deadline:
                return tables, statuses
            time.sleep(3)


def _statuses(url: str) -> list[str]:
    connectors = ask(f"{url}/connectors?expand=status")
    tasks = [(name, task) for name, connector in connectors.items() for task in connector["status"]["tasks"]]
    unwell = [(name, task) for name, task in tasks if not _is_well(task["state"], task.get("trace", ""))]
    return [f"{name} is {task['state']}: {task.get('trace', '')}" for name, task in unwell]


def _is_well(state: str, trace: str) -> bool:
    return state == "RUNNING" and (not trace or DROPPED_TABLES.fullmatch(trace.strip()) is not None)


def _verify(url: str, table_count: int) -> list[str]:
    result = _ottla(url, "verify", COPY, "--limit", "1", "-o", "json")
    if not result.stdout:
        return [f"verify has failed: {result.stderr}"]
    tables = json.loads(result.stdout)["tables"]
    problems = [f"verify: {table}" for table in tables if table["verdict"] != "equal"]
    if result.returncode or len(tables) != table_count:
        problems.append(f"verify has compared {len(tables)} tables, and exits with {result.returncode}")
    return problems
