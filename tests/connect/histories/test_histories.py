"""Generated histories of a database, after which every copy equals it. `tools/soak histories` runs 300."""

import pytest

pytest.importorskip("psycopg", reason="the postgres extra is not installed")
pytest.importorskip("pymysql", reason="the mysql extra is not installed")
pytest.importorskip("pyiceberg", reason="the iceberg extra is not installed")

from msgspec.structs import replace

from harness import seeds
from harness.histories.clock import SkippingClock
from harness.histories.generator import generate
from harness.histories.history import RELEASES, Release
from harness.histories.outcome import Outcome, summary
from harness.histories.run import run
from harness.histories.servers import Servers
from harness.histories.targets import TargetName


@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", RELEASES)
def test_a_copy_survives_kills_and_stops(release: Release, servers: Servers, clock: SkippingClock) -> None:
    kinds = ["kill_task", "stop", "add_column", "maintenance"]
    histories = [generate(release, seeds.seed(number), kinds) for number in (0, 2)]
    assert_no_counterexample([run(history, servers, clock, ["postgresql"]) for history in histories])


@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", RELEASES)
def test_every_copy_equals_its_table(release: Release, servers: Servers, clock: SkippingClock) -> None:
    histories = [generate(release, seed) for seed in seeds.several(2)]
    targets: list[TargetName] = ["postgresql", "mysql", "iceberg"]
    assert_no_counterexample([run(history, servers, clock, targets) for history in histories])


@pytest.mark.timeout(600)
@pytest.mark.parametrize("release", ["postgresql-15", "mariadb"])
def test_a_copy_follows_new_keys_and_types(release: Release, servers: Servers, clock: SkippingClock) -> None:
    histories = [generate(release, seed, ["change_key", "retype", "kill_task"]) for seed in seeds.several(2)]
    assert_no_counterexample(
        [run(history, servers, clock, ["postgresql", "mysql", "iceberg"]) for history in histories]
    )


@pytest.mark.timeout(600)
def test_a_rebuild_during_a_backfill_gives_a_column_only_its_new_type(servers: Servers, clock: SkippingClock) -> None:
    assert_no_counterexample([run(generate("mysql-9", 3), servers, clock, ["mysql"])])


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("release", "seed", "kinds", "needs_remedy"),
    [
        pytest.param("postgresql-15", 8, ["keyless_table"], False, id="new tables without a key in PostgreSQL"),
        pytest.param("mariadb", 7, None, False, id="new tables without a key in MySQL"),
        pytest.param("mariadb", 3, ["privilege", "add_default_column", "truncate"], False, id="hidden tables"),
        pytest.param("postgresql-18", 18, None, True, id="a new key without the right to read"),
    ],
)
def test_a_copy_needs_a_remedy_only_where_the_connector_cannot_help_itself(
    servers: Servers, clock: SkippingClock, *, release: Release, seed: int, kinds: list[str] | None, needs_remedy: bool
) -> None:
    outcome = run(generate(release, seed, kinds), servers, clock, ["postgresql"])
    assert_no_counterexample([outcome])
    assert bool(outcome.remedies) == needs_remedy


@pytest.mark.timeout(600)
def test_a_sink_that_unwraps_goes_on_when_a_table_gets_a_key(servers: Servers, clock: SkippingClock) -> None:
    history = generate("mysql-8.4", 928469317)
    assert history.setup.unwraps
    outcome = run(replace(history, setup=replace(history.setup, partitions=1)), servers, clock, ["postgresql"])
    assert_no_counterexample([outcome])
    assert not outcome.remedies


def assert_no_counterexample(outcomes: list[Outcome]) -> None:
    print(summary(outcomes))
    for outcome in outcomes:
        assert outcome.counterexample is None, f"{outcome.counterexample}\n{outcome.history}"
