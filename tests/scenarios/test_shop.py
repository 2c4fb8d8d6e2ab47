"""The short form of `harness.shop`: a broker, two workers and the database are killed under traffic.

`tools/soak shop` is the long form, with all faults and a restore.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from harness import postgres, seeds

for library in ("confluent_kafka", "cryptography", "fastavro", "psycopg"):
    pytest.importorskip(library, reason="needs the extra `interop`")

from harness.shop import faults, oracle, resources  # noqa: E402
from harness.shop.journal import Journal, Purchase  # noqa: E402
from harness.shop.run import Settings, run_shop  # noqa: E402


@pytest.mark.timeout(1200)
def test_the_shop_has_exact_results_after_kills(tmp_path: Path) -> None:
    if (binaries := postgres.programs()) is None:
        pytest.skip("PostgreSQL is not installed")
    settings = Settings(
        seed=seeds.seed(), faults=faults.QUICK, service_nodes=(1,), waits_for_health=False, restores=False
    )
    journal, results = run_shop(settings, tmp_path, binaries, print)

    # Each result has rows, and the oracle would miss one.
    expected = oracle.expected_results(journal)
    for name, rows in vars(results).items():
        fewer = replace(results, **{name: dict(list(rows.items())[1:])})
        [difference] = oracle.differences(expected, fewer)
        assert difference.startswith(f"{name} differs in 1 of")


@pytest.mark.parametrize(
    ("earned", "spent", "breach"),
    [(9, [5], None), (4, [5], "overdrawn"), (9, [], "missing"), (10, [5, 5], "nobody made")],
)
def test_the_rules_of_wallets(earned: int, spent: list[int], breach: str | None) -> None:
    journal = Journal(catalog={}, purchases=[Purchase(customer="ann", cents=5, acknowledged_ms=1)])
    events = [{"type": "Earned", "cents": earned}, *({"type": "Spent", "cents": cents} for cents in spent)]
    breaches = list(oracle.wallet_breaches(journal, {"ann": events}))
    assert [breach in text for text in breaches] == [True] if breach else not breaches


def test_a_leak_does_not_level_off() -> None:
    level = [
        resources.Sample({"broker": 100 + min(step, 20)}, 50 + step % 3, 1000 * step, max(9000 - 900 * step, 50), {})
        for step in range(60)
    ]
    leaking = [resources.Sample({"broker": 100 + step}, 50 + step, step**3, 90 + step, {}) for step in range(60)]
    assert list(resources.growth_breaches("node", level)) == []
    assert len(list(resources.growth_breaches("node", leaking))) == 4


@pytest.mark.parametrize("leaked_mib_per_minute", [0, 3])
def test_files_that_wait_for_retention_neither_are_a_leak_nor_hide_one(leaked_mib_per_minute: int) -> None:
    def sample_at(second: int, phase: int) -> resources.Sample:
        mib = 60 + (second + phase) % 300 / 5 + leaked_mib_per_minute * second / 60
        return resources.Sample({}, 0, 0, round(mib * resources.MIB), {})

    for phase in range(0, 300, 10):
        samples = [sample_at(second, phase) for second in range(0, 24 * 60, round(resources.SAMPLE_SECONDS))]
        assert bool(list(resources.growth_breaches("node", samples))) == bool(leaked_mib_per_minute), phase


@pytest.mark.parametrize(
    ("earlier", "later", "breach"),
    [
        ({"broker": 99}, {"broker": 99, "decoder": 22}, None),
        ({"broker": 99}, {"broker": 99, "decoder": 22, "cleaner": 22}, "starts on demand grew from 0 to 44 MiB"),
        ({"broker": 99, "decoder": 22}, {"broker": 120}, "the memory of node grew from 99 to 120 MiB"),
    ],
)
def test_a_process_that_comes_and_goes_neither_is_a_leak_nor_hides_one(
    earlier: dict[str, int], later: dict[str, int], breach: str | None
) -> None:
    samples = [
        resources.Sample({process: size * resources.MIB for process, size in mib.items()}, 0, 0, 0, {})
        for mib in (earlier, earlier, later)
    ]
    breaches = list(resources.growth_breaches("node", samples))
    assert [breach in text for text in breaches] == [True] if breach else not breaches


def test_a_slow_leak_of_one_process_is_named() -> None:
    def sample_at(minute: float) -> resources.Sample:
        mib = {
            "leaking": 100 + 1.25 * minute,
            "leaking with a pause": 100 + 2 * (min(minute, 10) + max(minute - 14, 0)),
            "warming up": 100 + 5 * min(minute, 8),
            "with two peaks": 100 + 20 * (minute > 9) + 20 * (minute > 17),
        }
        if minute > 12:
            mib["started later"] = minute
        return resources.Sample({}, 0, 0, 0, {name: round(size * resources.MIB) for name, size in mib.items()})

    samples = [sample_at(second / 60) for second in range(0, 24 * 60, round(resources.SAMPLE_SECONDS))]
    named = [text.partition(" of node")[0] for text in resources.leaks("node", samples)]
    assert named == ["leaking", "leaking with a pause"]
