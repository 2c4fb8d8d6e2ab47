"""What breaks, when and for how long.

Each fault is a function that breaks something and returns the function that mends it. The nemesis begins one after the
other, and some at the same time. It never takes more than the cluster promises to survive: see ``Nemesis._may_begin``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from chaos.history import NEMESIS, History
from simulation.machines import CLIENT_PORT, CONTROLLER_PORT
from simulation.network import Conditions

if TYPE_CHECKING:
    from simulation.machines import Machine
    from simulation.network import Link, Network
    from simulation.world import World

Mend = Callable[[], None]
Fault = Callable[["Nemesis", "Machine"], Mend]
FAULTS: dict[str, Fault] = {}


def fault(begin: Fault) -> Fault:
    """Add a fault to the table."""
    FAULTS[begin.__name__] = begin
    return begin


@fault
def kill(_: Nemesis, machine: Machine) -> Mend:
    """End a node as ``kill -9`` does, and start it again later."""
    machine.kill()
    return machine.start


@fault
def kill_all(nemesis: Nemesis, machine: Machine) -> Mend:
    """Kill all nodes that have no other fault. This one starts again later, the others at once."""
    machine.kill()
    for other in nemesis.machines:
        if nemesis.is_healthy(other):
            other.kill()
            other.start()
    return machine.start


@fault
def power(nemesis: Nemesis, machine: Machine) -> Mend:
    """Cut the power of a machine, or of all that share a host: what was not synced may be lost."""
    machines = nemesis.machines if nemesis.one_host else (machine,)
    for victim in machines:
        victim.cut_power()

    def mend() -> None:
        for victim in machines:
            nemesis.network.power_on(victim.host)
            victim.start()

    return mend


@fault
def stop(_: Nemesis, machine: Machine) -> Mend:
    """Stop a node in order, and start it again."""
    machine.stop()

    def mend() -> None:
        machine.kill()  # If it has not ended yet.
        machine.start()

    return mend


@fault
def pause(_: Nemesis, machine: Machine) -> Mend:
    """Let a process stand still, as SIGSTOP or a machine without memory do."""
    process = machine.process
    assert process is not None
    process.pause()
    return process.resume


@fault
def isolate(nemesis: Nemesis, machine: Machine) -> Mend:
    """Cut a node off from the other nodes. Clients still reach it."""
    links = [
        nemesis.network.link(*ends)
        for other in nemesis.machines
        if other is not machine
        for ends in ((machine.host, other.host), (other.host, machine.host))
    ]
    return _cut(links)


@fault
def deafen(nemesis: Nemesis, machine: Machine) -> Mend:
    """A node sends to the others, but receives nothing from them."""
    return _cut([nemesis.network.link(other.host, machine.host) for other in nemesis.machines if other is not machine])


@fault
def part(nemesis: Nemesis, machine: Machine) -> Mend:
    """Cut the connection between two nodes. Both reach the third one."""
    other = nemesis.world.rng.choice([other for other in nemesis.machines if other is not machine] or [machine])
    return _cut([nemesis.network.link(machine.host, other.host), nemesis.network.link(other.host, machine.host)])


def _cut(links: Sequence[object]) -> Mend:
    for link in links:
        link.cut = True  # type: ignore[attr-defined]

    def mend() -> None:
        for link in links:
            link.mend()  # type: ignore[attr-defined]

    return mend


@fault
def lossy(nemesis: Nemesis, machine: Machine) -> Mend:
    """Packets to and from a machine are late, and some are lost."""
    rng = nemesis.world.rng
    bad = Conditions(delay=rng.choice((0.005, 0.05, 0.3)), loss=rng.choice((0.0, 0.05, 0.3)))
    links = nemesis.network.links_of(machine.host)
    for link in links:
        link.conditions = bad

    def mend() -> None:
        for link in links:
            link.conditions = Conditions()

    return mend


@fault
def reset(nemesis: Nemesis, machine: Machine) -> Mend:
    """Reset every connection of a node."""
    nemesis.network.reset_all(machine.process)
    return lambda: None


@fault
def reject(nemesis: Nemesis, machine: Machine) -> Mend:
    """A firewall refuses the connections of other nodes to ports of a live node, so that it looks crashed."""
    ports = nemesis.world.rng.choice(((CLIENT_PORT,), (CONTROLLER_PORT,), (CLIENT_PORT, CONTROLLER_PORT)))
    links = [
        nemesis.network.reject(other.process, (machine.host, port))
        for other in nemesis.machines
        if other is not machine and other.process is not None
        for port in ports
    ]
    return _accept_again(links)


def _accept_again(links: Sequence[Link]) -> Mend:
    def mend() -> None:
        for link in links:
            link.rejected_ports.clear()

    return mend


@fault
def slow_disk(nemesis: Nemesis, machine: Machine) -> Mend:
    """Every sync takes long."""
    storage, usual = machine.storage, machine.storage.sync_seconds
    storage.sync_seconds = nemesis.world.rng.choice((0.05, 0.5, 2.0))

    def mend() -> None:
        storage.sync_seconds = usual

    return mend


@fault
def full_disk(_: Nemesis, machine: Machine) -> Mend:
    """There is no room on the disk. The node may end."""
    machine.storage.full = True

    def mend() -> None:
        machine.storage.full = False
        if machine.process is None:
            machine.start()

    return mend


def lag(nemesis: Nemesis, machine: Machine) -> Mend:
    """A node restarts and reaches the controllers, but no broker. It is unfenced, and its replicas fall behind."""
    assert machine.process is not None
    links = [
        nemesis.network.reject(machine.process, (other.host, CLIENT_PORT))
        for other in nemesis.machines
        if other is not machine
    ]
    machine.kill()
    machine.start()
    return _accept_again(links)


def reserve(nemesis: Nemesis, machine: Machine) -> Mend:
    """The disk has reached its reserve, or the floor of it."""
    storage, usual = machine.storage, machine.storage.usable_bytes
    storage.usable_bytes = nemesis.world.rng.choice((900, 100)) << 20

    def mend() -> None:
        storage.usable_bytes = usual

    return mend


TARGETED_FAULTS: dict[str, Fault] = {"lag": lag, "reserve": reserve}
"""Scenarios for particular bugs. A plan has them only if it names them, so they change no other seed."""


class Nemesis:
    """Breaks and mends the cluster, driven by the seed."""

    def __init__(
        self,
        world: World,
        network: Network,
        machines: Sequence[Machine],
        history: History,
        names: Sequence[str],
        *,
        one_host: bool = False,
    ) -> None:
        self.one_host = one_host
        self.world = world
        self.network = network
        self.machines = machines
        self.history = history
        self._names = tuple(names)
        self._active: dict[Machine, tuple[str, Mend]] = {}
        self._ended = False

    def start(self) -> None:
        """Begin with the first fault soon."""
        self.world.after(self._seconds(1.0), self._next)

    def finish(self) -> None:
        """Mend everything, and break nothing more."""
        self._ended = True
        for machine in list(self._active):
            self._mend(machine)

    def is_healthy(self, machine: Machine) -> bool:
        """Return True if the machine's node runs and has no fault."""
        return machine not in self._active and machine.process is not None

    def _seconds(self, mean: float) -> float:
        return min(self.world.rng.expovariate(1 / mean), 5 * mean)

    def _next(self) -> None:
        if self._ended or not self._names:
            return
        rng = self.world.rng
        machine, name = rng.choice(self.machines), rng.choice(self._names)
        if self._may_begin(name, machine):
            self.history.mark(NEMESIS, name, machine.name)
            self._active[machine] = name, (FAULTS | TARGETED_FAULTS)[name](self, machine)
            self.world.after(self._seconds(rng.choice((0.2, 3.0, 12.0))), self._mend, machine, self._active[machine])
        self.world.after(self._seconds(rng.choice((0.3, 4.0))), self._next)

    def _may_begin(self, name: str, machine: Machine) -> bool:
        """Return True if the cluster must survive this fault now."""
        if not self.is_healthy(machine):
            return False
        if name == "power" and self.one_host and self._active:
            return False
        return name != "power" or all(other.serves for other in self.machines)

    def _mend(self, machine: Machine, which: tuple[str, Mend] | None = None) -> None:
        active = self._active.get(machine)
        if active is None or (which is not None and active is not which):
            return
        del self._active[machine]
        active[1]()
        if not self._active:
            self.history.mark(NEMESIS, "heal", machine.name)
