"""Conditional appends and histories by key under faults: seeds that must pass, and bugs that must be found."""

from __future__ import annotations

from collections import Counter

import pytest

from harness import seeds
from simulation.bugs import ACCOUNT_BUGS
from simulation.run import Plan, run

pytestmark = pytest.mark.timeout(600)  # The test may get a fraction of a core.

ROUNDS = 25
ROUNDS_IN_CI = 1


@pytest.mark.parametrize(
    "number",
    [pytest.param(number, marks=pytest.mark.soak if number >= ROUNDS_IN_CI else ()) for number in range(ROUNDS)],
)
def test_the_rules_of_accounts_are_kept(number: int) -> None:
    seed = seeds.seed(number)
    plans = (
        Plan(seed=seed, accounts=True),
        Plan(seed=seed, accounts=True, faults=("isolate", "part", "deafen", "power")),
        Plan(seed=seed, accounts=True, faults=("power", "kill", "slow_disk"), one_host=True),
        Plan(seed=seed, accounts=True, faults=("power", "slow_disk", "full_disk"), nodes=1),
    )
    appends = Counter[str]()
    for plan in plans:
        outcome = run(plan)
        assert outcome.kept, outcome.report
        appends += outcome.appends
    assert appends["acknowledged"] >= 20
    assert appends["conflict"] >= 5


def test_a_seed_decides_the_race() -> None:
    plan = Plan(seed=11, seconds=5.0, accounts=True)
    first = run(plan)
    second = run(plan)
    assert (first.steps, first.appends) == (second.steps, second.appends)


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.soak if bug.nodes > 1 else ()) for name, bug in ACCOUNT_BUGS.items()]
)
def test_a_planted_bug_is_found(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bug = ACCOUNT_BUGS[name]
    bug.plant(monkeypatch)
    plans = (Plan(seed=seed, seconds=15, nodes=bug.nodes, faults=bug.faults, accounts=True) for seed in range(60))
    assert any(bug.assertion in failure for plan in plans for failure in run(plan).failures)
