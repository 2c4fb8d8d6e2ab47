"""What the benchmarks of streams, SQL and Connect share: an engine's process, its warm-up, and the results."""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, astuple, dataclass
from itertools import islice
from pathlib import Path

import oracle
from bench_results import Samples
from harness.clusters import LOG_FLAG, ApacheNode, OttlaNode, make_bench_node
from harness.processes import descendants, peak_bytes, spawn, usage

HEADER = f"{'':32}records/s  per CPU s  peak MB  results  start-up  warm-up  measured   JIT"
WARM_JIT_SHARE = 0.05
WARM_UP_SECONDS_MAX = 30
JIT_FLAG = "-XX:-UseDynamicNumberOfCompilerThreads"
"""The CPU time of a thread that has ended cannot be read."""
PROMPT_DELETION = {"log.segment.delete.delay.ms": "100", "log.initial.task.delay.ms": "100"}
"""With these settings a deleted topic frees the disk before the next run, and not during a later one."""
POLL_SECONDS = 0.02
EARLIER = "earlier"
"""The engine that ``--earlier`` adds."""
TIMEOUT_SECONDS = 180

Committed = Callable[[], Awaitable[int]]
"""Returns how many records of the input an application has committed."""


class RunFailed(Exception):
    """An application gave no measurement."""


@dataclass(frozen=True, slots=True)
class Progress:
    """How many records a process had done at a moment."""

    records: int
    seconds: float
    cpu_seconds: float
    jit_cpu_seconds: float

    def since(self, earlier: Progress) -> Progress:
        return Progress(*(now - then for now, then in zip(astuple(self), astuple(earlier), strict=True)))

    def with_share_of(self, extra: Progress, records: int) -> Progress:
        """Return this period with its share of the times that were spent later on so many ``records``."""
        share = self.records / records
        return Progress(
            self.records,
            self.seconds + share * extra.seconds,
            self.cpu_seconds + share * extra.cpu_seconds,
            self.jit_cpu_seconds + share * extra.jit_cpu_seconds,
        )


@dataclass(frozen=True, slots=True)
class Result:
    per_second: float
    per_cpu_second: float
    peak_megabytes: float
    results_per_record: float
    start_up_seconds: float
    """From the launch to the first commit."""
    warm_up_seconds: float
    measured_seconds: float
    jit_share: float

    @classmethod
    def of(cls, measured: Progress, **others: float) -> Result:
        return cls(
            per_second=measured.records / measured.seconds,
            per_cpu_second=measured.records / measured.cpu_seconds,
            measured_seconds=measured.seconds,
            jit_share=measured.jit_cpu_seconds / measured.cpu_seconds,
            **others,
        )


class Run:
    """The process of one application, together with its child processes."""

    def __init__(self, name: str, command: Sequence[str], log: Path) -> None:
        self.name = name
        self.timeout_seconds = TIMEOUT_SECONDS
        self._log = log
        self._launched = time.monotonic()
        self._suspended_at: float | None = None
        self.process = spawn(command, stderr=log)

    def suspend(self) -> None:
        """Stop the processes, and the clock of this run."""
        self._suspended_at = time.monotonic()
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue the processes if they are suspended. Only then can they be ended cleanly."""
        if self._suspended_at is not None:
            self._launched += time.monotonic() - self._suspended_at
            self._suspended_at = None
            self._signal(signal.SIGCONT)

    def check(self) -> float:
        """Return the seconds since the launch. Raises `RunFailed` if the process has exited or takes too long."""
        seconds = (self._suspended_at or time.monotonic()) - self._launched
        if self.process.poll() is not None or seconds > self.timeout_seconds:
            log = self._log.read_text()[-1000:]
            raise RunFailed(f"{self.name} exited or timed out after {seconds:.0f} s:\n{log}")
        return seconds

    def progress(self, records: int) -> Progress:
        """Return the times since the launch. Raises as ``check`` does."""
        seconds = self.check()
        cpu_seconds = 0.0
        for pid in self.pids():
            with suppress(FileNotFoundError, ProcessLookupError):  # A short-lived child of the start has ended.
                cpu_seconds += usage(pid).cpu_seconds
        return Progress(records, seconds, cpu_seconds, jit_cpu_seconds(self.process.pid))

    async def next_commit(self, committed: Committed, records: int) -> Progress:
        """Wait until more than ``records`` are committed."""
        while (count := await committed()) <= records:
            self.check()
            await asyncio.sleep(POLL_SECONDS)
        return self.progress(count)

    async def warm_up(
        self, committed: Committed, first: Progress, options: argparse.Namespace, *, records: int
    ) -> Progress:
        """Return the commit at which the warm-up ends. ``records`` is the length of the input."""
        start = latest = first
        while latest.seconds - first.seconds < options.warm_up_max and latest.records < records * 2 / 3:
            latest = await self.next_commit(committed, latest.records)
            period = latest.since(start)
            if period.seconds >= options.warm_up:
                if period.jit_cpu_seconds < WARM_JIT_SHARE * period.cpu_seconds:
                    break
                start = latest
        return latest

    def peak_megabytes(self) -> float:
        return sum(map(peak_bytes, self.pids())) / 1e6

    def resident_megabytes(self) -> float:
        return sum(usage(pid).resident_bytes for pid in self.pids()) / 1e6

    def pids(self) -> list[int]:
        return [self.process.pid, *descendants(self.process.pid)]

    def _signal(self, number: int) -> None:
        if self.process.poll() is None:
            for pid in self.pids():
                with suppress(ProcessLookupError):
                    os.kill(pid, number)


def jit_cpu_seconds(pid: int) -> float:
    """Return the CPU time of the compiler threads of a JVM with ``JIT_FLAG``, and 0 for another process."""
    ticks = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):  # The thread has ended.
            name, _, fields = (thread / "stat").read_text().rpartition(")")
            if "CompilerThre" in name:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def wait_for_jit(work: Callable[[], object], pids: Sequence[int], seconds_max: float) -> None:
    """Call ``work`` once, and again until the compilers of these processes take under ``WARM_JIT_SHARE`` of a core."""
    deadline = time.monotonic() + seconds_max
    while True:
        began = time.monotonic()
        before = sum(map(jit_cpu_seconds, pids))
        work()
        share = (sum(map(jit_cpu_seconds, pids)) - before) / (time.monotonic() - began)
        if share < WARM_JIT_SHARE or time.monotonic() >= deadline:
            return


@contextmanager
def running_broker(kind: str, scratch: Path) -> Iterator[OttlaNode | ApacheNode]:
    """Run the broker that all engines share. Its groups form without the initial delay."""
    node = make_bench_node(kind, scratch / "data", config={"group.initial.rebalance.delay.ms": "0", **PROMPT_DELETION})
    node.start()
    try:
        yield node
    finally:
        node.stop()


def exit_status(benchmark: Callable[[Path], Coroutine[None, None, bool]]) -> int:
    """Run a benchmark, which takes a scratch directory and returns whether all its runs succeeded."""
    with tempfile.TemporaryDirectory() as scratch:
        try:
            return 0 if asyncio.run(benchmark(Path(scratch))) else 1
        except oracle.OracleMissing as missing:
            raise SystemExit(f"the Java engine cannot run: {missing}") from missing


def add_warm_up_options(parser: argparse.ArgumentParser, seconds: float = 3.0) -> None:
    parser.add_argument("--warm-up", type=float, default=seconds, help="the least seconds before a measurement")
    parser.add_argument(
        "--warm-up-max", type=float, default=WARM_UP_SECONDS_MAX, help="the most seconds to wait for a JIT compiler"
    )


def add_earlier_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--earlier",
        type=_checkout,
        metavar="DIR",
        help="another release to measure too, from `git archive COMMIT src`, with its compiled record scanner",
    )


def _checkout(text: str) -> Path:
    if not Path(text, "src", "ottla").is_dir():
        raise argparse.ArgumentTypeError(f"{text} has no src/ottla")
    return Path(text).resolve()


def in_checkout(checkout: Path, command: Sequence[str]) -> list[str]:
    """Return a command that imports Ottla from another checkout."""
    return ["env", f"PYTHONPATH={checkout / 'src'}", *command]


def java_command(heap: str, scratch: Path) -> list[str]:
    """Return the beginning of the command of a JVM that ``Run`` can measure."""
    return [oracle.require_java(), f"-Xmx{heap}", LOG_FLAG, JIT_FLAG, f"-Djava.io.tmpdir={scratch}"]


def digest(rows: Iterable[Hashable]) -> tuple[int, int]:
    """Return the number of rows, and a checksum that does not depend on their order."""
    count = checksum = 0
    hashes = map(hash, rows)
    while part := list(islice(hashes, 10_000)):
        count += len(part)
        checksum += sum(part)
    return count, checksum


def report_latencies(situation: str, latencies: list[float]) -> None:
    p99 = statistics.quantiles(latencies, n=100, method="inclusive")[-1]
    print(f"  {situation:28}p50 {statistics.median(latencies):.1f} ms, p99 {p99:.1f} ms", flush=True)


def report(workload: str, results: dict[str, list[Result]], samples: Samples) -> None:
    """Add the rounds to ``samples``. Print their medians, and Ottla's ratios to the others."""
    for engine, rounds in results.items():
        for result in rounds:
            samples.add(workload, engine, asdict(result))
    medians = {
        engine: Result(*map(statistics.median, zip(*map(astuple, rounds), strict=True)))
        for engine, rounds in results.items()
        if rounds
    }
    print(workload)
    for engine, result in medians.items():
        print(
            f"  {engine:28}{result.per_second:11,.0f}{result.per_cpu_second:11,.0f}{result.peak_megabytes:9.0f}"
            f"{result.results_per_record:9.2f}{result.start_up_seconds:8.1f} s{result.warm_up_seconds:7.1f} s"
            f"{result.measured_seconds:8.1f} s{result.jit_share:6.0%}"
        )
    if ours := medians.pop("ottla", None):
        for engine, theirs in medians.items():
            print(
                f"  {'ottla / ' + engine:28}{ours.per_second / theirs.per_second:11.2f}"
                f"{ours.per_cpu_second / theirs.per_cpu_second:11.2f}{ours.peak_megabytes / theirs.peak_megabytes:9.2f}"
            )
    sys.stdout.flush()
