"""One run: start a cluster, load it while things break, mend everything, read all records, and judge."""

from __future__ import annotations

import asyncio
import logging
import zlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from random import Random

from msgspec import Struct

from chaos.checker import Verdict, check
from chaos.history import RUN, Header, History
from chaos.report import summary
from harness.accounts import violations
from harness.raw import CREATE_TOPICS, ProtocolFailure, create_topic_body, parse_create_topic
from simulation.accounts import ACCOUNTS_CONFIG, ACCOUNTS_TOPIC_CONFIG, Accounts
from simulation.clients import Client, Follower, LastReader, Lost, Producer, Stage, Wire
from simulation.faults import FAULTS, Nemesis
from simulation.machines import CLIENT_PORT, Machine, host_of
from simulation.network import Network, SocketModule
from simulation.seams import installed
from simulation.share_group import SHARE_CONFIG, ShareGroup
from simulation.world import Process, World, quiet_memory

TOPIC = "chaos-log"
CLIENT_HOST = "127.0.2.1"
START_SECONDS = 60.0
DRAIN_SECONDS = 90.0
"""The time in which a whole cluster must answer everything."""
PREFERRED_LEADER_SECONDS = 10.0
"""The time in which the first leaders return. Theirs are the logs that were most likely truncated."""


class Plan(Struct, frozen=True, kw_only=True):
    """The parameters of a run. All else follows from the seed."""

    seed: int
    nodes: int = 3
    partitions: int = 2
    min_isr: int = 2
    seconds: float = 30.0
    faults: tuple[str, ...] = tuple(FAULTS)
    pause: float = 0.5
    """The mean time between two requests of a producer."""
    config: dict[str, str] = {}
    one_host: bool = False
    """The nodes share a host, as under `ottla start --brokers`: a power cut hits all of them."""
    share_group: bool = False
    """A share group consumes the topic too."""
    accounts: bool = False
    """The topic has a key index, and the load is a race of conditional appends."""


class Outcome(Struct, frozen=True, kw_only=True):
    """A finished run."""

    plan: Plan
    history: History
    verdict: Verdict
    failures: tuple[str, ...]
    """Bugs outside the history: failed assertions, errors that nothing handled, broken rules of accounts."""
    steps: int
    appends: Counter[str]
    """The number of conditional appends by outcome."""

    @property
    def kept(self) -> bool:
        return self.verdict.kept and not self.failures

    @property
    def report(self) -> str:
        lines = [summary(self.history, self.verdict)]
        if self.appends:
            lines.append("  appends      " + ", ".join(f"{name} {count}" for name, count in self.appends.items()))
        lines += [f"  BUG  {failure}" for failure in self.failures]
        if not self.kept:
            plan = self.plan
            options = f"--seed {plan.seed} --nodes {plan.nodes} --min-isr {plan.min_isr} --seconds {plan.seconds:g}"
            options += " --one-host" if plan.one_host else ""
            options += " --share-group" if plan.share_group else ""
            options += " --accounts" if plan.accounts else ""
            faults = ",".join(plan.faults) or "none"
            lines.append(f"  again        python -m tests.simulation {options} --faults {faults}")
        return "\n".join(lines)


class SimulatedHistory(History):
    """A history with simulated time."""

    def __init__(self, world: World, header: Header, path: Path | None) -> None:
        self._world = world
        super().__init__(header, path)

    def now(self) -> int:
        return int(self._world.now * 1e9)


def run(plan: Plan, path: Path | None = None, *, log: bool = False) -> Outcome:
    """Carry out a plan. The history is written to ``path`` too, if it is given. ``log``: print what the nodes log."""
    world = World(plan.seed)
    network = Network(world)
    keys = {key: (TOPIC, key) for key in range(plan.partitions)}
    about = f"simulation, {plan.nodes} nodes, faults {','.join(plan.faults) or 'none'}"
    header = Header(keys=keys, seed=plan.seed, isolation="read_uncommitted", stuck_seconds=DRAIN_SECONDS, about=about)
    with (
        quiet_memory(),
        installed(world, network, one_host=plan.one_host),
        _watched_log(world, echo=log),
        SimulatedHistory(world, header, path) as history,
    ):
        simulated = _Run(plan, world, network, history)
        simulated.carry_out()
        appends = simulated.accounts.journal.all_appends() if simulated.accounts else []
        del simulated  # Its processes must be freed while the memory is quiet.
    return Outcome(
        plan=plan,
        history=history,
        verdict=check(history),
        failures=tuple(world.failures),
        steps=world.steps,
        appends=Counter(append.outcome for append in appends),
    )


class _Run:
    def __init__(self, plan: Plan, world: World, network: Network, history: History) -> None:
        self.plan, self.world, self.network, self.history = plan, world, network, history
        config = {**SHARE_CONFIG, **plan.config} if plan.share_group else plan.config
        if plan.accounts:
            config = ACCOUNTS_CONFIG | config
        self.machines = [
            Machine(world, network, node_id, voters=plan.nodes, config=dict(config))
            for node_id in range(1, plan.nodes + 1)
        ]
        self.stage = Stage(
            history=history,
            sockets=SocketModule(network),
            bootstrap=[(host_of(machine.node_id), CLIENT_PORT) for machine in self.machines],
            seed=plan.seed,
            pause=plan.pause,
            values={},
        )
        self.clients = Process(world, "clients", CLIENT_HOST)
        self.share_group = ShareGroup(self.stage) if plan.share_group else None
        self.accounts = Accounts(self.stage) if plan.accounts else None

    def carry_out(self) -> None:
        """Run all phases, as far as they succeed."""
        for machine in self.machines:
            self.world.after(self.world.rng.random(), machine.start)
        if self._wait(START_SECONDS, self._all_serve, "the cluster does not start") and self._create_topic():
            plan = self.plan
            nemesis = Nemesis(
                self.world, self.network, self.machines, self.history, plan.faults, one_host=plan.one_host
            )
            workers = self._load()
            self.history.mark(RUN, "start")
            nemesis.start()
            self.world.run(self.plan.seconds, self._broken)
            nemesis.finish()
            self._drain(workers)
        for machine in self.machines:
            machine.kill()
        self.clients.kill()

    def _broken(self) -> bool:
        return bool(self.world.failures) or self.history.alarmed

    def _all_serve(self) -> bool:
        return all(machine.serves for machine in self.machines)

    def _wait(self, seconds: float, condition: Callable[[], bool], complaint: str) -> bool:
        """Let time pass until the condition is true. Note the complaint if that takes too long."""
        self.world.run(seconds, lambda: self._broken() or condition())
        if self._broken():
            return False
        if not condition():
            self.history.mark(RUN, "stuck", complaint)
            return False
        return True

    def _start_clients(self, clients: Sequence[Client]) -> None:
        for client in clients:
            self.clients.start(client.run)

    def _complete(self, client: Client, complaint: str) -> bool:
        self._start_clients([client])
        return self._wait(DRAIN_SECONDS, lambda: client.ended, complaint)

    def _stop(self, clients: Sequence[Client]) -> bool:
        for client in clients:
            client.enough = True
        return self._wait(DRAIN_SECONDS, lambda: all(client.ended for client in clients), "clients get no answer")

    def _create_topic(self) -> bool:
        done: list[bool] = []

        async def create() -> None:
            dice = Random(self.plan.seed)
            replicas = min(3, self.plan.nodes)
            config = {"min.insync.replicas": str(min(self.plan.min_isr, replicas))}
            if self.plan.accounts:
                config |= ACCOUNTS_TOPIC_CONFIG
            body = create_topic_body(TOPIC, self.plan.partitions, config, replicas=replicas)
            while True:
                try:
                    wire = await Wire.open(self.stage.sockets, dice.choice(self.stage.bootstrap))
                    parse_create_topic(await wire.request(CREATE_TOPICS, 2, body))
                    wire.close()
                    break
                except Lost, ProtocolFailure:
                    await asyncio.sleep(0.5)
            done.append(True)

        self.clients.start(create)
        return self._wait(START_SECONDS, lambda: bool(done), "the topic was not created")

    def _load(self) -> list[Client]:
        if self.accounts is not None:
            self._start_clients(self.accounts.workers)
            return self.accounts.workers
        if self.share_group is not None and self._complete(self.share_group.setup, "the share group is not configured"):
            self._start_clients(self.share_group.consumers)
        keys = self.history.header.keys
        # Two for each partition: logs that diverge then have different records at the same offsets.
        workers: list[Client] = [Producer(self.stage, f"producer-{key}-{one}", key) for key in keys for one in (1, 2)]
        workers += [Follower(self.stage, f"follower-{key}", key) for key in keys]
        self._start_clients(workers)
        return workers

    def _drain(self, workers: Sequence[Client]) -> None:
        """Let all clients finish, and read everything once more."""
        if not self._wait(START_SECONDS, self._all_serve, "a node does not come back"):
            return
        if not self._stop(workers):
            return
        group = self.share_group
        if group and not (self._complete(group.audit, "the share group keeps a lag") and self._stop(group.consumers)):
            return
        self.history.mark(RUN, "end")
        self.history.mark(RUN, "caught-up")
        if self.accounts is not None:
            self._audit(self.accounts)
            return
        readers = [LastReader(self.stage, f"last-reader-{key}", key) for key in self.history.header.keys]
        self._start_clients(readers)
        self._wait(DRAIN_SECONDS, lambda: all(reader.ended for reader in readers), "the last read does not end")

    def _audit(self, accounts: Accounts) -> None:
        self.world.run(PREFERRED_LEADER_SECONDS, self._broken)
        if all(self._complete(auditor, "the audit does not end") for auditor in accounts.auditors):
            self.world.failures += violations(accounts.journal, accounts.scanned)
            for machine in self.machines:
                if machine.process is not None and machine.serves:
                    with machine.process.entered():
                        self.world.failures += accounts.check_replicas(machine)


class _LogWatch(logging.Handler):
    """Notes the errors that the product logs because nothing else handles them, and prints everything if asked to."""

    def __init__(self, world: World, *, echo: bool) -> None:
        super().__init__(logging.INFO if echo else logging.ERROR)
        self._world = world
        self._echo = echo

    def emit(self, record: logging.LogRecord) -> None:
        process = self._world.running
        if process is None or not process.alive:
            return
        if self._echo:
            print(f"+{self._world.now:.4f} s  {process.name}  {record.levelname} {record.getMessage()}")
        full = process.disk is not None and process.disk.storage.full
        if record.levelno >= logging.ERROR and record.exc_info and not full:
            self._world.fail(f"{process.name}: {record.getMessage()}: {record.exc_info[1]!r}")


@contextmanager
def _watched_log(world: World, *, echo: bool) -> Iterator[None]:
    log, handler = logging.getLogger("ottla"), _LogWatch(world, echo=echo)
    before = log.level
    log.addHandler(handler)
    if echo:
        log.setLevel(logging.INFO)
    try:
        yield
    finally:
        log.removeHandler(handler)
        log.setLevel(before)


def fingerprint(outcome: Outcome) -> int:
    """Return a number that is the same for two runs with the same events at the same times."""
    total = outcome.steps
    for event in outcome.history.events:
        total = zlib.crc32(repr((event.t, event.p, event.ty, event.f, event.v, event.err)).encode(), total)
    return total
