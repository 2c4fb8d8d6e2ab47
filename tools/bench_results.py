"""The format of the raw results that a benchmark writes with `--save`. Those in `bench/results/` are published."""

from __future__ import annotations

import argparse
import math
import os
import platform
import shlex
import subprocess
import sys
import time
from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path

import msgspec

import oracle

PUBLISHED = oracle.REPOSITORY / "bench" / "results"
ROUNDS_MIN = 3
"""The fewest rounds whose median is published."""


class Machine(msgspec.Struct, frozen=True, kw_only=True):
    cpu: str
    cores: int
    memory_gb: int
    system: str


class Results(msgspec.Struct, frozen=True, kw_only=True):
    """One run of one benchmark."""

    command: str
    date: str
    machine: Machine
    versions: dict[str, str]
    samples: dict[str, dict[str, dict[str, list[float]]]]
    """The value of each round, by workload, metric and contender."""


class Samples:
    """Collects the values of a run."""

    def __init__(self) -> None:
        self.values: dict[str, dict[str, dict[str, list[float]]]] = {}

    def add(self, workload: str, contender: str, metrics: Mapping[str, float]) -> None:
        """Add one round. NaN stands for a metric that does not apply."""
        for metric, value in metrics.items():
            if not math.isnan(value):
                by_contender = self.values.setdefault(workload, {}).setdefault(metric, {})
                by_contender.setdefault(contender, []).append(float(f"{value:.6g}"))

    def save(self, path: Path | None, versions: Mapping[str, str] | None = None) -> None:
        """Write the results, if there is a `path`. `versions` are those of other software than Ottla and Python."""
        if path is None:
            return
        results = Results(
            command=_command(),
            date=time.strftime("%Y-%m-%d", time.gmtime()),
            machine=_machine(),
            versions={"Ottla": version("ottla"), "Python": platform.python_version(), **(versions or {})},
            samples=self.values,
        )
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(msgspec.json.format(msgspec.json.encode(results), indent=1) + b"\n")


def add_save_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--save", type=Path, metavar="FILE", help="write the value of each round as JSON")


def load(directory: Path) -> dict[str, Results]:
    """Return the results in a directory, by the stems of their files."""
    return {path.stem: msgspec.json.decode(path.read_bytes(), type=Results) for path in directory.glob("*.json")}


def java_version() -> str:
    return subprocess.check_output([oracle.require_java(), "--version"], text=True).split()[1]


def _command() -> str:
    """Return the command of this process, without the local paths of `--save` and `--earlier`."""
    parser = argparse.ArgumentParser(allow_abbrev=False)
    add_save_option(parser)
    parser.add_argument("--earlier")
    paths, arguments = parser.parse_known_args()
    if paths.earlier:
        arguments += ["--earlier", "DIR"]
    return shlex.join(["python", f"bench/{Path(sys.argv[0]).name}", *arguments])


def _machine() -> Machine:
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    models = (line.partition(":")[2].strip() for line in lines if line.startswith("model name"))
    return Machine(
        cpu=next(models, platform.machine()),
        cores=len(os.sched_getaffinity(0)),
        memory_gb=round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        system=platform.system(),
    )
