"""`python -m tests.harness.histories`: runs histories, prints each counterexample as SQL, and counts the outcomes."""

import argparse
import sys
import time
from collections.abc import Callable, Collection
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
for place in (TESTS, TESTS.parent / "tools"):
    if str(place) not in sys.path:
        sys.path.insert(0, str(place))

from harness import seeds  # noqa: E402  # the path above comes first
from harness.histories.clock import skipping_clock  # noqa: E402
from harness.histories.generator import KINDS, generate  # noqa: E402
from harness.histories.history import RELEASES, History  # noqa: E402
from harness.histories.outcome import Outcome, summary  # noqa: E402
from harness.histories.run import run  # noqa: E402
from harness.histories.servers import Servers  # noqa: E402
from harness.histories.shrinking import shrink  # noqa: E402
from harness.histories.targets import TARGETS  # noqa: E402


def main() -> int:
    """Return 1 if there is a counterexample."""
    options = _parser().parse_args()
    numbers = range(options.seed, options.seed + options.count)
    histories = [generate(release, seed, options.kinds) for release in options.releases for seed in numbers]
    if options.print:
        print(*histories, sep="\n\n")
        return 0
    outcomes: list[Outcome] = []
    with Servers() as servers, skipping_clock() as clock:

        def judge(history: History) -> Outcome:
            return run(history, servers, clock, options.targets)

        for history in histories:
            began = time.monotonic()
            outcome = judge(history)
            verdict = outcome.counterexample or ": ".join([outcome.verdict, *outcome.remedies])
            print(f"{history.release} {history.seed} ({time.monotonic() - began:.1f} s): {verdict}", flush=True)
            if outcome.counterexample is not None and not options.brief:
                shortest = shrink(outcome, judge, options.shrink)
                print(shortest.history, f"-- {shortest.counterexample}", "", sep="\n", flush=True)
            outcomes.append(outcome)
    print(summary(outcomes))
    print(f"--seed {options.seed} --count {options.count} repeats this run")
    return int(any(outcome.counterexample for outcome in outcomes))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.harness.histories", description=__doc__)
    parser.add_argument("--releases", type=_among(RELEASES), default=RELEASES, help=", ".join(RELEASES))
    parser.add_argument("--seed", type=int, default=seeds.seed(), help="the first seed; by default that of OTTLA_SEED")
    parser.add_argument("--count", type=int, default=1, help="the number of seeds for each release")
    parser.add_argument("--kinds", type=_among(KINDS), help=f"the only steps besides DML: {', '.join(KINDS)}")
    parser.add_argument(
        "--targets", type=_among(TARGETS), default=TARGETS, help=f"the sinks, or '' for none: {', '.join(TARGETS)}"
    )
    parser.add_argument("--shrink", type=int, default=0, metavar="RUNS", help="attempts to shorten a counterexample")
    parser.add_argument("--brief", action="store_true", help="do not print the steps of counterexamples")
    parser.add_argument("--print", action="store_true", help="print the histories instead of running them")
    return parser


def _among(choices: Collection[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        given = [name for name in text.split(",") if name]
        if unknown := [name for name in given if name not in choices]:
            raise argparse.ArgumentTypeError(f"{', '.join(unknown)} is not among {', '.join(choices)}")
        return given

    return names


if __name__ == "__main__":
    sys.exit(main())
