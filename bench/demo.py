"""The CPU time and memory of `ottla demo` with all its processes, while orders flow: `python bench/demo.py`.

The rounds are consecutive periods of one run. No browser has the console open.
"""

from __future__ import annotations

import argparse
import sys
import time
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from bench_results import Samples, add_save_option  # noqa: E402  # the path above comes first
from harness.clusters import ottla_command  # noqa: E402
from harness.processes import end, first_line  # noqa: E402
from runs import Run, exit_status  # noqa: E402

SETTLE_SECONDS = 5.0


async def measure(options: argparse.Namespace, scratch: Path) -> bool:
    samples = Samples()
    run = Run("demo", [*ottla_command(), "demo", "--port", "0"], scratch / "demo.log")
    run.timeout_seconds += options.rounds * options.seconds
    try:
        while not first_line(run.process, seconds=60).startswith("ready database="):
            run.progress(0)
        time.sleep(SETTLE_SECONDS)
        for _ in range(options.rounds):
            before = run.progress(0)
            time.sleep(options.seconds)
            period = run.progress(0).since(before)
            percent = 100 * period.cpu_seconds / period.seconds
            megabytes = run.resident_megabytes()
            samples.add("demo", "ottla", {"core_percent": percent, "megabytes": megabytes})
            print(f"{percent:.1f}% of a core and {megabytes:.0f} MB in {len(run.pids())} processes", flush=True)
    finally:
        end(run.process)
    samples.save(options.save)
    return True


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=15.0, help="the length of a round")
    add_save_option(parser)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(exit_status(partial(measure, parse_arguments())))
