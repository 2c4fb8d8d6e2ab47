"""The duration of the command `ottla`: `python bench/command.py`, `--cluster apache`, `--rounds 15`.

It measures the wall-clock time from the start of the process to its end, with a warm cluster of one node, and prints a
table.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

HERE = Path(__file__).resolve().parent
for place in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

from bench_results import Samples, add_save_option  # noqa: E402
from harness.clusters import make_bench_node, ottla_command  # noqa: E402  # the path above comes first

LINES = (
    "--help",
    "topic --help",
    "consume --help",
    "completion bash",
    "topic list",
    "topic describe t",
    "group list",
    "cluster info",
    "config describe topic t",
    "offsets t",
    "consume t --exit",
)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.add_argument("--rounds", type=int, default=15)
    add_save_option(parser)
    options = parser.parse_args(arguments)
    samples = Samples()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    with tempfile.TemporaryDirectory(prefix="ottla-command-") as scratch:
        node = make_bench_node(options.cluster, Path(scratch) / "data")
        node.start()
        try:
            environment = {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": node.bootstrap, "XDG_CONFIG_HOME": scratch}
            _run("topic create t", environment)
            _run("produce t", environment)
            for line in LINES:
                _run(line, environment)
                for _ in range(options.rounds):
                    samples.add(line, "ottla", {"ms": _run(line, environment)})
        finally:
            node.stop()
    print("| command | p50 ms | lowest | highest |\n|---|---|---|---|")
    for line in LINES:
        values = samples.values[line]["ms"]["ottla"]
        print(f"| `ottla {line}` | {statistics.median(values):.0f} | {min(values):.0f} | {max(values):.0f} |")
    samples.save(options.save)
    return 0


def _run(line: str, environment: dict[str, str]) -> float:
    """Return the duration in milliseconds."""
    began = time.perf_counter()
    subprocess.run(
        [*ottla_command(), *line.split()], env=environment, input=b"x\n", capture_output=True, check=True, timeout=60
    )
    return (time.perf_counter() - began) * 1000


if __name__ == "__main__":
    sys.exit(main())
