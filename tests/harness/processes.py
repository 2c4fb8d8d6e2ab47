"""Child processes. All processes that were started here are killed at the end of the test run at the latest."""

from __future__ import annotations

import atexit
import contextlib
import os
import random
import select
import signal
import socket
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

# Below the ports that Linux (from 32768), macOS and IANA (from 49152) use for outgoing connections.
PORTS = (12_000, 32_000)
_running: set[subprocess.Popen[bytes]] = set()


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The resources that a process has used so far, from `/proc`."""

    cpu_seconds: float
    resident_bytes: int


def spawn(
    command: Sequence[str], *, stderr: Path, env: Mapping[str, str] | None = None, cwd: Path | None = None
) -> subprocess.Popen[bytes]:
    """Start a process with a piped stdout and its stderr appended to a file.

    It uses compiled modules like an installed program, because compiling them takes half of the start.
    """
    around = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"} | dict(env or {})
    with stderr.open("ab") as talk:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=talk, env=around, cwd=cwd
        )
    _running.add(process)
    return process


def end(process: subprocess.Popen[bytes], number: int = signal.SIGTERM, *, patience: float = 20.0) -> int:
    """Send a signal to the process, wait for its end, and kill it after `patience` seconds. Return the exit status."""
    if process.poll() is None:
        process.send_signal(number)
        try:
            process.wait(patience)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
    if process.stdout is not None:
        process.stdout.close()
    _running.discard(process)
    return process.returncode


def first_line(process: subprocess.Popen[bytes], *, seconds: float) -> str:
    """Return the first line of the process's stdout; an empty text if it ended or printed nothing in time."""
    assert process.stdout is not None
    line = bytearray()
    deadline = time.monotonic() + seconds
    while not line.endswith(b"\n"):
        readable, _, _ = select.select([process.stdout], [], [], max(0.0, deadline - time.monotonic()))
        if not readable:
            break
        byte = os.read(process.stdout.fileno(), 1)
        if not byte:
            break
        line += byte
    return line.decode(errors="replace").strip()


_RESERVATIONS_MAX = 100
_reservations: deque[socket.socket] = deque()


def free_port(count: int = 1) -> int:
    """Return the first of ``count`` free ports in a row that neither the kernel nor another test process gives away.

    So a node that is restarted gets its port again, and a port on which nothing listens stays closed.
    """
    while True:
        first = random.SystemRandom().randrange(*PORTS)  # tidy: with one seed, all processes would try the same ports
        with contextlib.suppress(OSError):
            for port in range(first, first + count):
                # Reserve first: the probe would disturb a node of another process that binds its port just now.
                reserve_port(port)
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            return first


def reserve_port(port: int) -> None:
    """Keep `free_port` of all processes from returning a port. Raises `OSError` if the port is reserved already.

    The reservation is the UDP port of the same number. It leaves the TCP port free, and ends with this process.
    """
    reservation = socket.socket(type=socket.SOCK_DGRAM)
    try:
        reservation.bind(("127.0.0.1", port))
    except OSError:
        reservation.close()
        raise
    _reservations.append(reservation)
    if len(_reservations) > _RESERVATIONS_MAX:
        _reservations.popleft().close()


@atexit.register
def _release_ports() -> None:
    while _reservations:
        _reservations.pop().close()


def wait_until(condition: Callable[[], bool], *, seconds: float, what: str, pause: float = 0.02) -> None:
    """Wait until `condition` returns True. Raises `TimeoutError` with the text `what`."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not after {seconds} s")
        time.sleep(pause)


def children(pid: int) -> list[int]:
    """Return the child processes that the main thread of a process has started (Linux)."""
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def descendants(pid: int) -> list[int]:
    """Return the children of a process, their children, and so on, without those that exit meanwhile (Linux)."""
    found = []
    for child in children(pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found += [child, *descendants(child)]
    return found


def child_commands(pid: int) -> dict[int, str]:
    """Return the command line of each child process, without those that exit meanwhile (Linux)."""
    commands = {}
    for child in children(pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            commands[child] = Path(f"/proc/{child}/cmdline").read_text()
    return commands


def is_running(pid: int) -> bool:
    """Return True unless a process has exited. In a container an orphan can stay a zombie."""
    try:
        os.kill(pid, 0)
        return sys.platform != "linux" or Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except ProcessLookupError, FileNotFoundError:
        return False


def usage(pid: int) -> Usage:
    """Return the CPU time and the resident memory of a running process (Linux)."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return Usage(cpu_seconds=ticks / os.sysconf("SC_CLK_TCK"), resident_bytes=pages * os.sysconf("SC_PAGE_SIZE"))


def anonymous_bytes(pid: int) -> int:
    """Return the resident memory of a process without the pages of files and of shared memory (Linux)."""
    resident, shared = map(int, Path(f"/proc/{pid}/statm").read_text().split()[1:3])
    return (resident - shared) * os.sysconf("SC_PAGE_SIZE")


def reset_peak(pid: int) -> None:
    """Reset the highest resident size, so that `peak_bytes` covers the time from now on."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")


def peak_bytes(pid: int) -> int:
    """Return the highest resident size since `reset_peak`."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmHWM:"):
            return int(line.split()[1]) * 1024
    raise AssertionError("no VmHWM line")


@atexit.register
def _end_all() -> None:
    for process in list(_running):
        end(process, signal.SIGKILL)
