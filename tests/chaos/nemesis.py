"""Faults, and their random schedule, which depends only on the seed.

A quarter of the periods has no fault, so that normal operation is tested too.
"""

from __future__ import annotations

import itertools
import random
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from msgspec import Struct

from chaos.brokers import Target, record_disk
from chaos.history import NEMESIS, History
from harness.power import JOURNAL, cut_power
from harness.proxy import Weather

QUIET_SHARE = 0.25
DOWN_SECONDS = (0.0, 1.0)
DISK_MILLISECONDS = (50, 800)
FAILURE_SECONDS = 1.0
"""The time in which a node logs that a write has failed."""
# Produce and the requests that add partitions and groups to a transaction: a late attempt must be harmless for all
# clients. A late end of a transaction or a late commit is not: clients before transaction version 2 have no protection
# against it (see README).
HELD_APIS = (0, 24, 25)
PEERS = "peers"
"""The links to a broker from the others. A single broker has none."""


class Fault(Struct, kw_only=True, frozen=True):
    """`begin` starts the fault and can return a description, `end` ends it. An `area` has one fault at a time."""

    name: str
    area: str
    begin: Callable[[Target, random.Random], str]
    end: Callable[[Target], None]
    seconds: tuple[float, float] = (0.2, 3.0)


def _kill(target: Target, _: random.Random) -> str:
    target.node.kill()
    return ""


def _stop(target: Target, _: random.Random) -> str:
    target.node.stop()
    return ""


def _pause(target: Target, _: random.Random) -> str:
    target.node.pause()
    return ""


def _power(target: Target, dice: random.Random) -> str:
    target.node.kill()
    seed = dice.randrange(1 << 30)
    cut_power(target.node.data, Path(target.node.env[JOURNAL]), seed)
    # The present content of the directory counts as durable: start a new record.
    target.cuts += 1
    record_disk(target)
    return f"image {seed}"


def _start(target: Target) -> None:
    began = time.monotonic()
    target.node.start()
    target.start_seconds.append(time.monotonic() - began)


def _resume(target: Target) -> None:
    target.node.resume()


def _kill_client(target: Target, dice: random.Random) -> str:
    if not target.copiers:
        return "nobody there"
    copier = dice.choice(target.copiers)
    copier.kill()
    return str(copier.name)


def _slow_disk(target: Target, dice: random.Random) -> str:
    assert target.shim_order is not None
    milliseconds = dice.randint(*DISK_MILLISECONDS)
    target.shim_order.write_text(f"sleep {milliseconds}")
    return f"{milliseconds} ms a sync"


def _fast_disk(target: Target) -> None:
    assert target.shim_order is not None
    target.shim_order.write_text("")


def _fill_disk(target: Target, _: random.Random) -> str:
    """Make all writes fail. The mark has the present length of the node's log."""
    Path(f"{target.shim_order}.full").write_text(str(len(target.node.log_text())))
    return ""


def _free_disk(target: Target) -> None:
    """Make room, and start the node again if it has failed, as it does when it cannot write the metadata."""
    mark = Path(f"{target.shim_order}.full")
    logged = int(mark.read_text())
    mark.unlink()
    time.sleep(FAILURE_SECONDS)
    if "node failed" in target.node.log_text()[logged:]:
        target.node.kill()
        _start(target)


def _weather(
    make: Callable[[random.Random], Weather], *, between_brokers: bool = False
) -> Callable[[Target, random.Random], str]:
    def begin(target: Target, dice: random.Random) -> str:
        share, weather = dice.choice((0.3, 0.6, 1.0)), make(dice)
        for proxy in target.peers if between_brokers else (target.proxy,):
            proxy.set_weather(weather, share=share)
        return f"{share:.0%} of the links"

    return begin


def _reset(target: Target, dice: random.Random) -> str:
    return f"{target.proxy.reset(share=dice.choice((0.3, 1.0)))} links"


def _reset_peers(target: Target, dice: random.Random) -> str:
    share = dice.choice((0.3, 1.0))
    return f"{sum(proxy.reset(share=share) for proxy in target.peers)} links"


def _clear_peers(target: Target) -> None:
    for proxy in target.peers:
        proxy.clear()


def _cut(target: Target, dice: random.Random) -> str:
    direction = dice.choice(("requests", "answers"))
    return f"{target.proxy.cut(direction, share=dice.choice((0.3, 1.0)))} links, {direction}"


def _hold(target: Target, dice: random.Random) -> str:
    api_key = dice.choice(HELD_APIS)
    target.proxy.hold(api_key)
    return f"API {api_key}"


def _clear(target: Target) -> None:
    target.proxy.clear()


FAULTS = {
    fault.name: fault
    for fault in (
        Fault(name="kill", area="node", begin=_kill, end=_start, seconds=DOWN_SECONDS),
        Fault(name="stop", area="node", begin=_stop, end=_start, seconds=DOWN_SECONDS),
        Fault(name="pause", area="node", begin=_pause, end=_resume),
        Fault(name="power", area="node", begin=_power, end=_start, seconds=DOWN_SECONDS),
        Fault(name="client", area="client", begin=_kill_client, end=lambda _: None, seconds=DOWN_SECONDS),
        Fault(name="disk", area="disk", begin=_slow_disk, end=_fast_disk),
        Fault(name="full-disk", area="node", begin=_fill_disk, end=_free_disk),
        Fault(name="blackhole", area="network", begin=_weather(lambda _: Weather(blackhole=True)), end=_clear),
        Fault(name="half-open", area="network", begin=_weather(lambda _: Weather(swallow_answers=True)), end=_clear),
        Fault(
            name="delay",
            area="network",
            begin=_weather(lambda dice: Weather(delay_seconds=dice.uniform(0.01, 0.3))),
            end=_clear,
        ),
        Fault(
            name="throttle",
            area="network",
            begin=_weather(lambda dice: Weather(bytes_per_second=dice.uniform(5e3, 1e5))),
            end=_clear,
        ),
        Fault(name="reset", area="network", begin=_reset, end=_clear),
        Fault(name="cut", area="network", begin=_cut, end=_clear),
        Fault(name="hold", area="network", begin=_hold, end=_clear),
        Fault(
            name="peer-blackhole",
            area=PEERS,
            begin=_weather(lambda _: Weather(blackhole=True), between_brokers=True),
            end=_clear_peers,
            seconds=(1.0, 8.0),
        ),
        Fault(
            name="peer-delay",
            area=PEERS,
            begin=_weather(lambda dice: Weather(delay_seconds=dice.uniform(0.01, 0.3)), between_brokers=True),
            end=_clear_peers,
        ),
        Fault(name="peer-reset", area=PEERS, begin=_reset_peers, end=_clear_peers),
    )
}
GROUPS = {
    "none": (),
    "proxy": tuple(name for name, fault in FAULTS.items() if fault.area == "network"),
    PEERS: tuple(name for name, fault in FAULTS.items() if fault.area == PEERS),
    "all": tuple(name for name, fault in FAULTS.items() if name not in ("power", "client") and fault.area != PEERS),
}


class UnknownFault(ValueError):
    """A name that is neither a fault nor a group of them."""


def faults_named(names: Iterable[str]) -> list[Fault]:
    """Return the faults with these names. A group stands for all of its faults."""
    found: dict[str, Fault] = {}
    for name in names:
        if name not in FAULTS and name not in GROUPS:
            raise UnknownFault(f"{name} is none of {', '.join([*FAULTS, *GROUPS])}")
        found |= {one: FAULTS[one] for one in GROUPS.get(name, (name,))}
    return list(found.values())


class Nemesis(threading.Thread):
    """Starts and ends faults until it is stopped. Then no fault remains.

    Each period has another broker than the one before: when brokers are only stopped, that is a rolling restart.
    """

    def __init__(
        self, targets: Sequence[Target], faults: Sequence[Fault], history: History, *, seed: int, interval: float
    ) -> None:
        super().__init__(name=NEMESIS, daemon=True)
        self.failure: BaseException | None = None
        self.enough = threading.Event()
        self.periods = 0
        """The number of periods so far."""
        self._targets = itertools.cycle(targets)
        self._faults = faults
        self._history = history
        self._dice = random.Random(f"nemesis {seed}")
        self._interval = interval

    def run(self) -> None:
        try:
            while self._faults and not self.enough.wait(self._dice.expovariate(1 / self._interval)):
                self.period()
        except BaseException as failure:  # the run raises it again
            self.failure = failure

    def period(self) -> None:
        """Run one period: choose some faults, start them and end them."""
        chosen, target = self._choose(), next(self._targets)
        for fault in chosen:
            said = fault.begin(target, self._dice)
            self._history.mark(NEMESIS, fault.name, " ".join(filter(None, (target.name, said))))
        low, high = max((fault.seconds for fault in chosen), default=(0.0, 1.0))
        self.enough.wait(self._dice.uniform(low, high))
        for fault in reversed(chosen):
            fault.end(target)
        if chosen:
            self.periods += 1
            self._history.mark(NEMESIS, "heal", " ".join(fault.name for fault in chosen))

    def finish(self) -> None:
        """End all faults and the thread. Raises the error of the thread, if there was one."""
        self.enough.set()
        self.join(180)
        assert not self.is_alive(), "the nemesis hangs"
        if self.failure is not None:
            raise self.failure

    def _choose(self) -> list[Fault]:
        if self._dice.random() < QUIET_SHARE:
            return []
        wanted = self._dice.sample(self._faults, min(len(self._faults), self._dice.choice((1, 1, 2))))
        return list({fault.area: fault for fault in wanted}.values())


def compiler() -> str | None:
    """Return the C compiler, or `None`."""
    return shutil.which("gcc") or shutil.which("cc")


def build_shim(directory: Path) -> Path:
    """Compile the library that slows down or fails every sync."""
    program = compiler()
    assert program is not None, "no C compiler for the disk shim"
    library = directory / "shim.so"
    source = Path(__file__).with_name("disk_shim.c")
    subprocess.run([program, "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    return library


def control_disk(target: Target, library: Path) -> None:
    """Make the node load the library that controls its disk, with commands from a file of its own."""
    order = target.node.data.with_name(f"{target.node.data.name}-disk-order")
    order.write_text("")
    target.node.env |= {"LD_PRELOAD": str(library), "OTTLA_SHIM": str(order)}
    target.shim_order = order
