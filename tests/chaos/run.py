"""One run: a cluster behind a proxy, workloads, faults, a last read of everything, the check."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Any

from msgspec import Struct

from chaos.brokers import Access, Brokers, Target, record_disk, run_brokers, start_all
from chaos.checker import Verdict, check
from chaos.history import RUN, Header, History, Key, Poll
from chaos.nemesis import Fault, Nemesis, build_shim, control_disk, faults_named
from chaos.report import summary
from chaos.stage import Stage, Worker, until
from chaos.workloads.probes import Probe
from chaos.workloads.table import Workload, workloads_named
from harness.planted import RECORD_DISK, planted_command
from harness.raw import ProtocolFailure, RawConnection, retry

CATCH_UP_SECONDS = 200.0
SAY_SECONDS = 5.0
SMALL_SEGMENTS = {"segment.bytes": "1048576"}


class Plan(Struct, kw_only=True, frozen=True):
    """The parameters of a run. All random choices follow from `seed`."""

    workloads: tuple[str, ...] = ("log",)
    faults: tuple[str, ...] = ("kill",)
    seconds: float = 30.0
    rounds: int = 0
    """If set, the run ends after this number of rounds instead of `seconds`."""
    seed: int = 0
    cluster: str = "ottla"
    brokers: int = 1
    rate: float = 100.0
    records: int = 10_000
    """The number of values that a copying workload copies."""
    interval: float = 3.0
    """Seconds from the end of a fault to the next, on average."""
    config: dict[str, str] = {}
    bug: str = ""
    """One of `harness.planted`."""
    look_seconds: float = 0.0
    """If set, check the history at this interval during the run, and end the run at the first broken promise."""

    images: int = 0
    """The number of images of power cuts during the run on which a node is started afterwards."""

    @property
    def records_disk(self) -> bool:
        return bool(self.images) or "power" in self.faults

    @property
    def about(self) -> str:
        faults = ",".join(self.faults) or "none"
        name = self.cluster if self.brokers == 1 else f"{self.brokers} brokers of {self.cluster}"
        return f"{name}, workload {','.join(self.workloads)}, faults {faults}"


class Outcome(Struct, kw_only=True, frozen=True):
    """A finished run."""

    history: History
    verdict: Verdict
    directory: Path
    start_seconds: list[float]

    @property
    def report(self) -> str:
        lines = [summary(self.history, self.verdict)]
        if self.start_seconds:
            ordered = sorted(self.start_seconds)
            at = [ordered[int(share * (len(ordered) - 1))] for share in (0.5, 0.95, 1.0)]
            lines.append(f"  starts       {len(ordered)}: median {at[0]:.2f} s, p95 {at[1]:.2f} s, worst {at[2]:.2f} s")
        return "\n".join(lines)


def new_seed() -> int:
    """Return a random seed. The report prints it, so that the run can be repeated."""
    return time.time_ns() % 1_000_000


def run(plan: Plan, directory: Path, *, say: Callable[[str], None] = lambda _: None) -> Outcome:
    """Carry out a plan in `directory`. The history stays there; the data is deleted unless a promise was broken."""
    directory.mkdir(parents=True, exist_ok=True)
    faults = faults_named(plan.faults)
    workloads = workloads_named(plan.workloads)
    header = _header(plan, workloads)
    with History(header, directory / "history.jsonl") as history, _cluster(plan, faults, directory) as targets:
        ports = {number: Access(proxy=target.proxy, port=target.node.port) for number, target in targets.items()}
        stage = Stage(history, Brokers(ports), seed=plan.seed, rate=plan.rate, records=plan.records)
        replicas = min(3, plan.brokers)
        with stage.connect_directly() as connection:
            for workload in workloads:
                for topic, partitions in workload.partitions.items():
                    connection.create_topic(topic, partitions, SMALL_SEGMENTS, replicas=replicas)
        workers = [
            worker
            for workload in workloads
            for worker in workload.workers(stage, [key for topic in workload.partitions for key in stage.keys(topic)])
        ]
        for target in targets.values():
            target.copiers = stage.copiers
        nemesis = Nemesis(list(targets.values()), faults, history, seed=plan.seed, interval=plan.interval)
        broken = _load(plan, (workers, nemesis), history, say)
        if not broken:
            catch_up(stage, [worker for worker in workers if isinstance(worker, Probe)])
    verdict = check(history)
    if verdict.kept:
        shutil.rmtree(directory / "data", ignore_errors=True)
    seconds = [seconds for target in targets.values() for seconds in target.start_seconds]
    return Outcome(history=history, verdict=verdict, directory=directory, start_seconds=seconds)


def _header(plan: Plan, workloads: Sequence[Workload]) -> Header:
    places = [
        (topic, partition)
        for workload in workloads
        for topic, partitions in workload.partitions.items()
        for partition in range(partitions)
    ]
    keys = {place: key for key, place in enumerate(places)}
    copies = {
        keys[source, partition]: keys[target, partition]
        for workload in workloads
        for source, target in workload.copies.items()
        for partition in range(workload.partitions[source])
    }
    return Header(keys=dict(enumerate(places)), copies=copies, seed=plan.seed, about=plan.about)


@contextlib.contextmanager
def _cluster(plan: Plan, faults: Sequence[Fault], directory: Path) -> Iterator[dict[int, Target]]:
    planted = [name for name in (plan.bug, RECORD_DISK if plan.records_disk else "") if name]
    options: dict[str, Any] = {"launcher": planted_command(*planted)} if planted else {}
    with run_brokers(
        plan.cluster, directory, count=plan.brokers, seed=plan.seed, config=plan.config, **options
    ) as targets:
        shim = build_shim(directory) if any(fault.name in ("disk", "full-disk") for fault in faults) else None
        for target in targets.values():
            if shim is not None:
                control_disk(target, shim)
            if plan.records_disk:
                record_disk(target)
        start_all(list(targets.values()))
        yield targets


def _load(plan: Plan, threads: tuple[Sequence[Worker], Nemesis], history: History, say: Callable[[str], None]) -> bool:
    """Run workloads and faults. When this returns, no fault is active.

    Returns True if a check during the run has found a broken promise.
    """
    workers, nemesis = threads
    history.mark(RUN, "start", plan.about)
    for thread in (*workers, nemesis):
        thread.start()
    broken = _watch(plan, threads, history, say)
    nemesis.finish()
    for _, wave in groupby(sorted(workers, key=lambda worker: worker.wave), key=lambda worker: worker.wave):
        ending = list(wave)
        for worker in ending:
            worker.enough.set()
        asked = time.monotonic()
        for worker in ending:
            patience = 1.0 if broken or history.alarmed else worker.patience
            if not worker.finish(max(1.0, asked + patience - time.monotonic())):
                history.mark(RUN, "stuck", f"{worker.name} is not answered what it asked for")
    history.mark(RUN, "end")
    return broken


def _watch(plan: Plan, threads: tuple[Sequence[Worker], Nemesis], history: History, say: Callable[[str], None]) -> bool:
    """Wait for the end of the load. Return True if a check during the run has found a broken promise."""
    workers, nemesis = threads
    began = said = looked = time.monotonic()
    deadline = began + plan.seconds
    while not _over(plan, nemesis, deadline) and not any(thread.failure for thread in (*workers, nemesis)):
        time.sleep(0.05)
        now = time.monotonic()
        if plan.look_seconds and now - looked > plan.look_seconds:
            looked = now
            if not check(history).kept:
                return True
        elif history.alarmed and not plan.look_seconds:
            return False
        if now - said > SAY_SECONDS:
            said = now
            done = sum(1 for event in history.events if event.ty == "ok")
            say(f"  {said - began:5.0f} s: {done} operations, {nemesis.periods} times something was broken")
    return False


def _over(plan: Plan, nemesis: Nemesis, deadline: float) -> bool:
    if plan.rounds:
        return nemesis.periods >= plan.rounds
    return time.monotonic() > deadline


def catch_up(stage: Stage, probes: Sequence[Probe]) -> None:
    """Read every partition completely, and all watched numbers once more.

    A transaction that is still open after the timeout is reported as stuck.
    """
    history = stage.history
    history.mark(RUN, "caught-up")
    process = stage.new_process()
    history.complete(history.invoke(process, "assign", worker="last reader"), "ok")
    for key in history.header.keys:
        try:
            with retry(lambda key=key: stage.connect_directly(key)) as connection:
                _read_all(stage, connection, process, key)
        except ProtocolFailure as failure:
            history.alarm(process, f"reading {history.header.name(key)}: {failure}", worker="last reader")
    for probe in probes:
        with retry(lambda probe=probe: stage.connect_directly(probe.owner)) as connection:
            invoked = history.invoke(process, "watch", worker=probe.name)
            history.complete(invoked, "ok", probe.look(connection))


def _read_all(stage: Stage, connection: RawConnection, process: int, key: Key) -> None:
    history, place, name = stage.history, stage.place(key), stage.history.header.name(key)
    committed = history.header.isolation == "read_committed"

    def decided() -> bool:
        found = retry(lambda: connection.read(*place, 0, committed=committed))
        return not committed or found.stable_offset == found.high_watermark

    if not until(decided, 1.0 if history.alarmed else CATCH_UP_SECONDS):
        history.mark(RUN, "stuck", f"transactions of {name} are still open")
    position, end = 0, retry(lambda: connection.end_offset(*place))
    while position < end:
        invoked = history.invoke(process, "poll", worker="last reader")
        fetched = retry(lambda begin=position: connection.read(*place, begin, max_wait_ms=500, committed=committed))
        records = stage.values_of(key, fetched.records)
        history.complete(invoked, "ok", [Poll({key: records})])
        if fetched.next_offset == position:
            history.mark(RUN, "stuck", f"nothing to read at {position} of {name}, which ends at {end}")
            return
        position = fetched.next_offset


def scratch_directory() -> Path:
    """Return a new directory for a run without a given one."""
    return Path(tempfile.mkdtemp(prefix="ottla-chaos-"))
