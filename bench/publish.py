"""Run the benchmarks that docs/performance.md publishes: `python bench/publish.py [PART ...]`.

Each part waits for idle cores, and writes `bench/results/PART.json` if it succeeds. A part that fails leaves what it
has measured in `PART.partial`, and does not stop the others. Afterwards run tools/generate_performance_docs.py.
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from bench_results import PUBLISHED, ROUNDS_MIN  # noqa: E402  # the path above comes first
from harness.processes import wait_until  # noqa: E402

BUSY_CORES_MAX = 0.15
IDLE_WAIT_SECONDS = 60


@dataclass(frozen=True, slots=True)
class Part:
    command: str
    smoke_options: str
    """The options that make the run as short as possible."""
    takes_earlier: bool = False


BROKER_SMOKE = "--seconds 0.3 --warm-up-max 0 --scale 0.05"
PARTS = {
    "broker": Part(
        "compare.py --line '100 B, java, acks=all' --line '1000 B, librdkafka, acks=all' "
        "--line 'consume 1000 B, librdkafka' --line 'one by one' --warm-up-max 15",
        BROKER_SMOKE,
    ),
    "start": Part("compare.py --line start", BROKER_SMOKE),
    "requests": Part(
        "small_requests.py", "--seconds 0.2 --warm-up 0 --warm-up-max 0 --partitions 12", takes_earlier=True
    ),
    "partitions": Part("compare.py --line partitions --warm-up-max 15", BROKER_SMOKE),
    "shares": Part("shares.py --warm-up-max 90", "--seconds 0.3 --warm-up 0 --warm-up-max 0 --records 3000000"),
    "events": Part("events.py --workloads produce load memory", "--seconds 0.3 --scale 0.01", takes_earlier=True),
    "sql": Part(
        "sql.py --workloads filter group-by group-by-6 group-by-avro window join --seconds 5 --warm-up 4 "
        "--warm-up-max 40",
        "--scale 0.1 --seconds 0.5 --warm-up-max 0 --commit-interval-ms 200",
    ),
    "streams": Part(
        "streams.py --workloads count aggregate join --engines ottla kafka-streams --records 30000000 "
        "--warm-up 4 --warm-up-max 40",
        "--records 2000000 --warm-up-max 0 --seconds 0.5 --commit-interval-ms 200",
        takes_earlier=True,
    ),
    "connect": Part("connect.py --workloads upsert --rows 1200000 --warm-up 2", "--rows 150000 --warm-up-max 0"),
    "idle": Part("sql.py --workloads idle --engines ottla --seconds 15", "--seconds 1"),
    "analytics": Part("analytics.py", "--scale 0.01"),
    "demo": Part("demo.py", "--seconds 1"),
    "failover": Part("failover.py", ""),
    "registry": Part("registry.py", "--subjects 100"),
    "protobuf": Part("protobuf_values.py", ""),
    "command": Part("command.py", ""),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"default: {' '.join(PARTS)}")
    parser.add_argument("--rounds", type=int, default=ROUNDS_MIN)
    parser.add_argument("--smoke", type=Path, metavar="DIR", help="try the parts at a tiny scale, and write to DIR")
    parser.add_argument("--earlier", metavar="DIR", help="the baseline of one part: see bench/README.md")
    options = parser.parse_args()
    if unknown := options.parts - PARTS.keys():
        parser.error(f"unknown parts: {' '.join(sorted(unknown))}")
    if options.rounds < ROUNDS_MIN and not options.smoke:
        parser.error(f"published results need at least {ROUNDS_MIN} rounds")
    names = options.parts or list(PARTS)
    if options.earlier and sum(PARTS[name].takes_earlier for name in names) != 1:
        parser.error("--earlier needs exactly one of `requests`, `events` and `streams`, whose baselines differ")
    failed = [name for name in names if not run_part(name, options.rounds, options.smoke, options.earlier)]
    if failed:
        print(f"failed: {' '.join(failed)}", file=sys.stderr)
    return len(failed)


def run_part(name: str, rounds: int, smoke: Path | None, earlier: str | None) -> bool:
    """Return True if the part has succeeded."""
    program, *arguments = shlex.split(PARTS[name].command)
    arguments += ["--rounds", str(rounds)]
    if earlier and PARTS[name].takes_earlier:
        arguments += ["--earlier", earlier]
    print(f"== {name}", flush=True)
    if smoke:
        arguments += shlex.split(PARTS[name].smoke_options)
    else:
        os.sync()
        try:
            wait_until(lambda: _busy_cores() < BUSY_CORES_MAX, seconds=IDLE_WAIT_SECONDS, what="idle cores")
        except TimeoutError as error:
            print(error, file=sys.stderr)
            return False
    partial = (smoke or PUBLISHED) / f"{name}.partial"
    began = time.monotonic()
    status = subprocess.call([sys.executable, HERE / program, *arguments, "--save", partial])
    if status == 0:
        partial.replace(partial.with_suffix(".json"))
    print(f"== {name} {'failed' if status else 'saved'} after {time.monotonic() - began:.0f} s", flush=True)
    return status == 0


def _busy_cores() -> float:
    """Return how many cores are in use during the next second."""
    before = _busy_ticks()
    time.sleep(1)
    return (_busy_ticks() - before) / os.sysconf("SC_CLK_TCK")


def _busy_ticks() -> int:
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return user + nice + system


if __name__ == "__main__":
    sys.exit(main())
