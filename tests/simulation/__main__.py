"""`python -m tests.simulation`: one seed with its report, or many seeds and the reports of those that fail."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
for place in (HERE.parent, HERE.parent.parent / "tools"):
    if str(place) not in sys.path:
        sys.path.insert(0, str(place))

import pytest  # noqa: E402  # the path above comes first

from simulation.bugs import ACCOUNT_BUGS, BUGS, SHARE_BUGS  # noqa: E402
from simulation.faults import FAULTS, TARGETED_FAULTS  # noqa: E402
from simulation.run import Plan, run  # noqa: E402

ALL_BUGS = BUGS | SHARE_BUGS | ACCOUNT_BUGS


def main() -> int:
    """Return 0 if every promise was kept, 1 if one was broken."""
    options = _parser().parse_args()
    first, _, last = options.seed.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    failed = 0
    with pytest.MonkeyPatch.context() as patch:
        if options.bug:
            ALL_BUGS[options.bug].plant(patch)
        for seed in seeds:
            plan = Plan(
                seed=seed,
                nodes=options.nodes,
                min_isr=options.min_isr,
                seconds=options.seconds,
                one_host=options.one_host,
                share_group=options.share_group,
                accounts=options.accounts,
                faults=tuple(name for name in options.faults.split(",") if name != "none"),
            )
            outcome = run(plan, options.out, log=options.log)
            failed += not outcome.kept
            if len(seeds) == 1 or not outcome.kept:
                print(outcome.report, flush=True)
    if len(seeds) > 1:
        print(f"{failed} of {len(seeds)} seeds failed")
    return int(failed > 0)


def _parser() -> argparse.ArgumentParser:
    defaults = Plan(seed=0)
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation",
        description="Run a simulated cluster while things break, and say which promise was broken, if any.",
        epilog=f"faults: {', '.join(FAULTS)}, or none. Only if named: {', '.join(TARGETED_FAULTS)}.",
    )
    parser.add_argument("--seed", default="0", help="one seed, or many as in 0-199 (default 0)")
    parser.add_argument("--nodes", type=int, default=defaults.nodes, help=f"default {defaults.nodes}")
    parser.add_argument("--min-isr", type=int, default=defaults.min_isr, help=f"default {defaults.min_isr}")
    parser.add_argument("--seconds", type=float, default=defaults.seconds, help="simulated seconds of load and faults")
    parser.add_argument("--faults", default=",".join(FAULTS), help="comma-separated (default: all)")
    parser.add_argument("--one-host", action="store_true", help="all nodes share a host, and lose power together")
    load = parser.add_mutually_exclusive_group()
    load.add_argument("--accounts", action="store_true", help="the load is a race of conditional appends")
    load.add_argument("--share-group", action="store_true", help="a share group consumes the topic too")
    parser.add_argument(
        "--bug", choices=sorted(ALL_BUGS), help="plant this bug in the nodes; the verdict has to see it"
    )
    parser.add_argument("--log", action="store_true", help="print faults and the logs of all nodes as they happen")
    parser.add_argument("--out", type=Path, help="write the history to this file")
    return parser


if __name__ == "__main__":
    sys.exit(main())
