"""`python -m tests.harness.shop`: runs the example shop under faults, and fails at the first broken promise."""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
if str(TESTS) not in sys.path:
    sys.path.insert(0, str(TESTS))

from harness import postgres, seeds  # noqa: E402  # the path above comes first
from harness.shop import faults  # noqa: E402
from harness.shop.run import Settings, run_shop  # noqa: E402

FAULTS = {fault.__name__: fault for fault in faults.ALL}
SHARE_OF_FAULTS = 0.6
"""The rest of the time shows whether resources level off."""


def main() -> None:
    parser = _parser()
    options = parser.parse_args()
    if (binaries := postgres.programs()) is None:
        parser.error("PostgreSQL is not installed")
    settings = Settings(
        seed=options.seed,
        faults=[FAULTS[name] for name in options.faults],
        fault_seconds=options.minutes * 60 * SHARE_OF_FAULTS,
        calm_seconds=options.minutes * 60 * (1 - SHARE_OF_FAULTS),
        waits_for_health=not options.overlap,
        restores=options.restore,
    )
    _say(f"--seed {settings.seed} repeats the choices of this run, but not its timing")
    with ExitStack() as stack:
        if options.keep:
            home = options.keep.resolve()
            home.mkdir(parents=True)
        else:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-shop-")))
        run_shop(settings, home, binaries, _say)


def _say(text: str) -> None:
    print(time.strftime("%X"), text, flush=True)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.harness.shop", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="of traffic; with 0, each fault happens once")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--overlap", action="store_true", help="do not wait for a clean health between the faults")
    parser.add_argument("--restore", action=argparse.BooleanOptionalAction, default=True)
    parser.add_argument("--seed", type=int, default=seeds.seed(), help="by default that of OTTLA_SEED")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="a new directory that keeps the data and the logs")
    return parser


if __name__ == "__main__":
    main()
