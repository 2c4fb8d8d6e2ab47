"""Generated histories of a database, after which every copy equals it. `tools/soak histories` runs 300."""

import pytest

pytest.importorskip("psycopg", reason="the postgres extra is not installed")
pytest.importorskip("pymysql", reason="the mysql extra is not installed")
pytest.importorskip("pyiceberg", reason="the iceberg extra is not installed")

from harness import seeds
from harness.histories.clock import SkippingClock
from harness.histories.generator import generate
from harness.histories.history import Release
from harness.histories.outcome import summary
from harness.histories.run import run
from harness.histories.servers import Servers


@pytest.mark.parametrize("release", ["mariadb"])
def test_every_copy_equals_its_table(release: Release, servers: Servers, clock: SkippingClock) -> None:
    outcomes = [run(generate(release, seed, ()), servers, clock, ["postgresql"]) for seed in seeds.several(3)]
    print(summary(outcomes))
    for outcome in outcomes:
        assert outcome.counterexample is None, f"{outcome.counterexample}\n{outcome.history}"
