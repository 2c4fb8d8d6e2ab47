"""The applications, each in a virtual environment of its own."""

import json
import os
import pickle
import subprocess
import sys
import uuid
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct

from harness.migrations.rows import document

DRIVERS = ("psycopg2-binary", "asyncpg", "pymysql[rsa]")


class Application(Struct, frozen=True, kw_only=True):
    name: str
    requirement: str
    variables: Mapping[str, str]
    values: Mapping[str, Callable[[int], object]]
    """By `table.column TYPE`, the value for a row's number, where a migration depends on what the column holds."""
    emptied: Mapping[str, str] = {}
    """By revision, a table in which that migration fails on any row. It gets new rows afterwards."""


AIRFLOW = Application(
    name="airflow",
    requirement="apache-airflow==3.3.2",
    variables={
        "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
        "AIRFLOW__LOGGING__LOGGING_LEVEL": "ERROR",
        "AIRFLOW__USAGE_DATA_COLLECTION__ENABLED": "False",
        "SCARF_ANALYTICS": "false",
    },
    values={
        # A migration moves pickled values to another table, and casts the others to JSON.
        "xcom.value BYTEA": lambda number: pickle.dumps(number) if number % 2 else document(number).encode(),
        "serialized_dag.data_compressed BYTEA": lambda number: zlib.compress(document(number).encode()),
        # A migration takes the references to a team's id for references to its name.
        "team.name VARCHAR": lambda number: str(uuid.UUID(int=number)),
    },
    # It adds a NOT NULL column without a default.
    emptied={"3a8972ecb8f9": "backfill"},
)
MLFLOW = Application(
    name="mlflow",
    requirement="mlflow==3.19.0",
    variables={"MLFLOW_DISABLE_TELEMETRY": "true"},
    values={
        "spans.dimension_attributes JSON": lambda number: f'{{"mlflow.llm.model":  "model {number}"}}',
        "issues.categories TEXT": lambda number: f'["category {number}"]',
    },
)


class Migrator:
    """The process that applies an application's migrations."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self._process = process
        self._log = log
        self.revisions = self._answer().split()

    def upgrade(self, revision: str) -> None:
        print(revision, file=self._process.stdin, flush=True)
        assert self._answer() == revision

    def _answer(self) -> str:
        assert self._process.stdout is not None
        line: str = self._process.stdout.readline()
        if not line:
            raise RuntimeError(f"the application has failed:\n{self._log.read_text()[-3000:]}")
        return line.strip()


def install(application: Application, environments: Path) -> Path:
    """Return the interpreter of an application's environment, which is created unless an earlier run has done so."""
    home = environments / application.name
    python = home / "bin" / "python"
    requirements = [application.requirement, *DRIVERS]
    installed = home / "installed.json"
    if not installed.exists() or json.loads(installed.read_text()) != requirements:
        subprocess.run([sys.executable, "-m", "venv", home], check=True)
        subprocess.run([python, "-I", "-m", "pip", "install", "--quiet", "--no-compile", *requirements], check=True)
        installed.write_text(json.dumps(requirements))
    return python


@contextmanager
def migrating(application: Application, python: Path, url: str, home: Path) -> Iterator[Migrator]:
    command = [str(python), "-I", str(Path(__file__).with_name("migrator.py")), application.name, url]
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "DO_NOT_TRACK": "true", **application.variables}
    log = home / "application.log"
    pipe = subprocess.PIPE
    with (
        log.open("w") as errors,
        subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=errors, text=True, env=variables, cwd=home
        ) as process,
    ):
        try:
            yield Migrator(process, log)
        finally:
            process.kill()
