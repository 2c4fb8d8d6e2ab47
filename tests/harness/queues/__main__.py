"""`python -m tests.harness.queues`: plays generated histories of a work queue, and prints each violation of a rule."""

import argparse
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
for place in (TESTS, TESTS.parent / "tools"):
    if str(place) not in sys.path:
        sys.path.insert(0, str(place))

from harness import seeds  # noqa: E402  # the path above comes first
from harness.queues.checks import violations  # noqa: E402
from harness.queues.history import generate  # noqa: E402
from harness.queues.run import run  # noqa: E402

VIOLATIONS_SHOWN = 10


def main() -> int:
    """Return 1 if a history violates a rule."""
    parser = argparse.ArgumentParser(prog="python -m tests.harness.queues", description=__doc__)
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.add_argument("--brokers", type=int, choices=(1, 3), default=1)
    parser.add_argument("--seed", type=int, default=seeds.seed(), help="the first; by default that of OTTLA_SEED")
    parser.add_argument("--count", type=int, default=1)
    parser.add_argument("--short", action="store_true", help="histories as in CI")
    parser.add_argument("--patience", type=float, default=600, metavar="SECONDS", help="for the jobs after the faults")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keeps the data and the logs of each history")
    options = parser.parse_args()
    if options.cluster == "apache" and options.brokers > 1:
        parser.error("Apache Kafka runs as one broker")
    with tempfile.TemporaryDirectory(prefix="ottla-queues-") as scratch:
        home = (options.keep or Path(scratch)).resolve()
        wrong = [seed for seed in range(options.seed, options.seed + options.count) if not _play(seed, home, options)]
    print(f"{options.count} histories; wrong: {wrong or 'none'}")
    return 1 if wrong else 0


def _play(seed: int, home: Path, options: argparse.Namespace) -> bool:
    history = generate(seed, is_short=options.short)
    print(f"seed {seed}: {history}", flush=True)
    directory = home / str(seed)
    directory.mkdir(parents=True)
    began = time.monotonic()
    evidence = run(history, directory, kind=options.cluster, brokers=options.brokers, patience=options.patience)
    found = violations(evidence)
    events = dict(Counter(event.kind for event in evidence.events))
    print(f"  {time.monotonic() - began:.0f} s, {events}, {len(found)} violations")
    for violation in found[:VIOLATIONS_SHOWN]:
        print(f"  {violation}", flush=True)
    return not found


if __name__ == "__main__":
    sys.exit(main())
