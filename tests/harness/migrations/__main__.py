"""`python -m tests.harness.migrations`: copies the databases of real applications while they are migrated."""

import argparse
import sys
import tempfile
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
for place in (TESTS, TESTS.parent / "tools"):
    if str(place) not in sys.path:
        sys.path.insert(0, str(place))

from harness import seeds  # noqa: E402  # the path above comes first
from harness.histories.history import RELEASES, Release  # noqa: E402
from harness.histories.servers import Servers  # noqa: E402
from harness.migrations.applications import AIRFLOW, MLFLOW, Application, install  # noqa: E402
from harness.migrations.run import run  # noqa: E402

RUNS: dict[str, tuple[Application, Release]] = {
    "airflow-postgresql": (AIRFLOW, "postgresql-15"),
    "mlflow-postgresql": (MLFLOW, "postgresql-18"),
    "mlflow-mysql": (MLFLOW, "mysql-8.4"),
}


def main() -> int:
    """Return 1 if a table differs, or if Ottla reports a problem."""
    options = _parser().parse_args()
    is_right = True
    with tempfile.TemporaryDirectory(prefix="ottla-migrations-") as scratch, Servers() as servers:
        for name in options.run or RUNS:
            application, release = RUNS[name]
            python = install(application, options.environments or Path(scratch))
            home = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=options.keep or scratch))
            began = time.monotonic()
            databases = (servers.database(release), servers.database(options.target))
            outcome = run(application, python, databases, home, options.seed)
            print(f"{name} ({time.monotonic() - began:.0f} s): {outcome}", flush=True)
            is_right &= outcome.is_right
    print(f"--seed {options.seed} writes the same rows again")
    return int(not is_right)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.harness.migrations", description=__doc__)
    parser.add_argument("--run", choices=RUNS, action="append", help="repeatable; by default all")
    parser.add_argument("--target", choices=RELEASES, default="postgresql-15", help="the server of the copy")
    parser.add_argument("--seed", type=int, default=seeds.seed(), help="by default that of OTTLA_SEED")
    parser.add_argument("--environments", type=Path, help="install the applications here, and use them again")
    parser.add_argument("--keep", type=Path, help="keep the logs and the topics in this directory")
    return parser


if __name__ == "__main__":
    sys.exit(main())
