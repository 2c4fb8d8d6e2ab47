"""Conditional appends keep accounts from being overdrawn, through kills, leader changes and damaged index files.
Meanwhile other keys are erased, and no broker's files may keep them.

Covers: storage/keys, conditions, erasure and FetchByKey in the broker, EventStore, and confluent-kafka as a writer.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from harness.accounts import Append, Entry, Journal, Outcome, Stored, violations

ACCOUNT = b"account"
DEPOSIT = Entry(append="deposit", position=0, expected=-1, amount=100)
FEE = Entry(append="deposit", position=1, expected=-1, amount=-1)
WINNER = Entry(append="winner", position=0, expected=1, amount=-60)
LOSER = Entry(append="loser", position=0, expected=1, amount=-70)
LOG = {0: DEPOSIT, 1: FEE, 5: WINNER}


@pytest.mark.usefixtures("librdkafka")
def test_racing_writers_overdraw_no_account(tmp_path: Path, seed: int, request: pytest.FixtureRequest) -> None:
    from chaos.accounts.run import run

    kills = request.config.getoption("--chaos-rounds")
    found, counts = run(tmp_path, kills=kills, seed=seed)
    for outcome, count in sorted(counts.items()):
        print(f"{count:6} {outcome}")
    assert found[:20] == []
    for client in ("EventStore", "confluent-kafka"):
        assert counts[f"{client}: acknowledged"] >= 5 + kills
        assert counts[f"{client}: conflict"] >= 5 + kills
    assert counts["two keys: acknowledged"] >= kills


@pytest.mark.soak
@pytest.mark.usefixtures("librdkafka")
@pytest.mark.parametrize(
    ("bug", "kills", "rules"),
    [
        ("ignore-conditions", 3, {"overdraft", "unmet-condition"}),
        ("forget-duplicates", 12, {"written-conflict"}),
        ("skip-the-first-record-of-a-key", 1, {"wrong-load", "wrong-history"}),
    ],
)
def test_a_planted_bug_is_found(
    tmp_path: Path, seed: int, planted: Callable[[str], list[str]], *, bug: str, kills: int, rules: set[str]
) -> None:
    from chaos.accounts.run import run

    found, _ = run(tmp_path, kills=kills, seed=seed, launcher=planted(bug))
    assert rules <= rules_of(found)


def rules_of(found: list[str]) -> set[str]:
    return {violation.partition(":")[0] for violation in found}


def check(
    log: dict[int, Entry],
    *,
    winner: Outcome = "acknowledged",
    loser: Outcome = "conflict",
    loaded: tuple[int, ...] = (),
    load_ns: int = 0,
) -> set[str]:
    """Return the rules that are broken after a deposit, two rival withdrawals and a load of some offsets."""
    journal = Journal([ACCOUNT])
    journal.appends[ACCOUNT] += [
        Append(client="", entries=[DEPOSIT, FEE], outcome="acknowledged", ended_ns=10, last_offset=1),
        Append(client="", entries=[WINNER], outcome=winner, ended_ns=20, last_offset=5),
        Append(client="", entries=[LOSER], outcome=loser, ended_ns=30),
    ]
    journal.note_load(ACCOUNT, load_ns, [Stored(offset, LOG[offset]) for offset in loaded])
    return rules_of(violations(journal, {ACCOUNT: [Stored(*record) for record in log.items()]}))


def test_the_checker_allows_unknown_outcomes_and_concurrent_loads() -> None:
    assert check(LOG, loaded=(0, 1), load_ns=19) == set()
    assert check(LOG, loaded=(0, 1, 5), load_ns=19) == set()
    assert check(LOG, winner="unknown") == set()
    assert check({0: DEPOSIT, 1: FEE}, winner="unknown", loser="unknown") == set()


def test_the_checker_finds_wrong_logs() -> None:
    assert check(LOG | {6: LOSER}) == {"overdraft", "unmet-condition", "written-conflict"}
    assert check({0: DEPOSIT, 1: FEE}, loser="unknown") == {"lost-append"}
    assert check({0: DEPOSIT, 1: FEE, 6: WINNER}) == {"lost-append"}
    assert check(LOG | {6: Entry(append="other", position=0, expected=5, amount=1)}) == {"unsent-append"}
    assert "not-once" in check(LOG | {6: WINNER})
    assert "not-once" in check({0: DEPOSIT, 2: FEE, 5: WINNER})
    assert "not-once" in check({1: DEPOSIT, 5: WINNER})


def test_the_checker_finds_half_of_an_append_to_two_keys() -> None:
    journal = Journal([ACCOUNT])
    journal.appends[ACCOUNT].append(
        Append(client="", entries=[DEPOSIT], outcome="unknown", ended_ns=0, partner="other")
    )
    assert rules_of(violations(journal, {ACCOUNT: [Stored(0, DEPOSIT)]})) == {"not-atomic"}


def test_the_checker_finds_wrong_answers() -> None:
    assert check(LOG, winner="conflict") == {"written-conflict"}
    assert check({0: DEPOSIT, 1: FEE}, winner="conflict") == {"needless-conflict"}
    assert check(LOG, loaded=(0, 5)) == {"wrong-load"}
    assert check(LOG, loaded=(0, 1), load_ns=21) == {"stale-load"}
    assert check(LOG, winner="unknown", loaded=(0, 1), load_ns=31) == {"unseen-winner"}
