"""Applies an application's migrations: `python migrator.py APPLICATION URL`. It runs in the application's environment.

It prints the revisions in their order, and then upgrades to each one that it reads, and prints it when that is done.
"""

import importlib
import os
import sys
from typing import Any


def airflow(url: str) -> Any:
    os.environ["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"] = url
    return importlib.import_module("airflow.utils.db")._get_alembic_config()


def mlflow(url: str) -> Any:
    # Its migrations begin with the tables of the first release.
    engine = importlib.import_module("sqlalchemy").create_engine(url)
    importlib.import_module("mlflow.store.tracking.dbmodels.initial_models").Base.metadata.create_all(engine)
    return importlib.import_module("mlflow.store.db.utils")._get_alembic_config(url)


def main(application: str, url: str) -> None:
    # The applications log to standard output.
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    config = {"airflow": airflow, "mlflow": mlflow}[application](url)
    scripts = importlib.import_module("alembic.script").ScriptDirectory.from_config(config)
    print(*reversed([script.revision for script in scripts.walk_revisions()]), file=answers, flush=True)
    for line in sys.stdin:
        importlib.import_module("alembic.command").upgrade(config, line.strip())
        print(line.strip(), file=answers, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
