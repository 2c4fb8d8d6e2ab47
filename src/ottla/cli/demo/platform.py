"""The `ottla start` of a demo, as a child process that ends with its parent."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

import click

from ottla.cli.launch.services_process import DEFAULT_HOST, SERVICES, listen_failure, open_socket
from ottla.cli.launch.start_settings import DEFAULT_PORT
from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.runtime.children import module_command

STOP_SECONDS: Final = 30.0
FREE_PORTS: Final = "run `ottla demo --port 0`, which takes free ports."
NEEDED: Final = {name: SERVICES[name] for name in ("registry", "connect", "sql", "console")}


class Platform(NamedTuple):
    process: "subprocess.Popen[str]"
    addresses: dict[str, str]
    """By the names in the ``ready`` lines."""


@contextmanager
def running_platform(port: int | None, directory: Path) -> Iterator[Platform]:
    """Run a broker with its services during a block, and print its ``ready`` lines. Raises ``Failure``.

    Without a ``port`` it takes the usual ports if they are all free, and else free ones.
    """
    if port is None:
        port = _choose_port()
    elif port == DEFAULT_PORT:
        _check_service_ports()
    services = ",".join(NEEDED)
    options = ("--port", str(port), "--data", str(directory / "data"), "--services", services, "--ends-with-stdin")
    # The data is deleted at the end, so no flush has to wait for the disk, and one worker is enough for an order a
    # second.
    settings = ("-c", "ottla.flush=never", "-c", "ottla.services.worker.processes=1")
    # In a session of its own, Ctrl-C does not reach it: it stops in order when its standard input is closed.
    with subprocess.Popen(
        module_command("ottla", "start", *options, *settings),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield Platform(process, _addresses(process))
        finally:
            _stop(process)


def _choose_port() -> int:
    for port in (DEFAULT_PORT, *(service.port for service in NEEDED.values())):
        try:
            open_socket(DEFAULT_HOST, port).close()
        except OSError:
            say(f"note: port {port} is in use, so the demo takes free ports")
            return 0
    return DEFAULT_PORT


def _check_service_ports() -> None:
    """`ottla start` goes on without a service whose port is taken, but the demo needs them all."""
    for name, service in NEEDED.items():
        try:
            open_socket(DEFAULT_HOST, service.port).close()
        except OSError as error:
            reason = f"{name} cannot listen on port {service.port}: {listen_failure(error)}"
            raise Failure(reason, FREE_PORTS) from None


def _addresses(process: "subprocess.Popen[str]") -> dict[str, str]:
    assert process.stdout is not None
    addresses: dict[str, str] = {}
    for line in process.stdout:
        click.echo(line, nl=False)
        name, _, address = line.strip().removeprefix("ready ").partition("=")
        addresses[name] = address
        if addresses.keys() >= NEEDED.keys():
            return addresses
    raise Failure("the demo's broker did not start", FREE_PORTS)


def _stop(process: "subprocess.Popen[str]") -> None:
    assert process.stdin is not None
    # A closed terminal sends SIGHUP twice, and the directory may be deleted only after the broker has ended.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    process.stdin.close()
    try:
        process.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
