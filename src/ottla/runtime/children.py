"""A child process that runs one of Ottla's modules: its command line, and its settings.

Settings can hold passwords, and other users can read a command line. So a child gets them as the first line of its
standard input.
"""

import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from asyncio import StreamReader, StreamWriter
    from asyncio.subprocess import Process
    from subprocess import Popen


def module_command(module: str, *arguments: str) -> list[str]:
    """Return the command that runs ``module`` with this interpreter.

    ``-P`` keeps the working directory off ``sys.path``, where a user's ``queue.py`` would shadow the standard library.
    """
    return [sys.executable, "-P", "-m", module, *arguments]


class ConnectedChild(msgspec.Struct, frozen=True):
    """A process, and the streams to its standard input and output."""

    process: "Popen[bytes]"
    reader: "StreamReader"
    writer: "StreamWriter"

    def kill(self) -> int:
        """End the process unless it has ended, and return its status."""
        self.process.kill()
        self.writer.transport.abort()
        return self.process.wait()


async def start_connected(module: str, *arguments: str, line_bytes_max: int = 2**16) -> ConnectedChild:
    """Start a process that runs ``module``. Raises ``OSError``."""
    import asyncio  # noqa: PLC0415 - the help of commands imports this module
    import socket  # noqa: PLC0415
    import subprocess  # noqa: PLC0415

    # Not pipes: uvloop closes their descriptors twice, and so can close a file that another thread has just opened.
    own_end, child_end = socket.socketpair()
    with child_end, ExitStack() as cleanup:
        cleanup.callback(own_end.close)
        # This takes one or two milliseconds. A thread for that would continue after a cancelled caller.
        process = subprocess.Popen(  # noqa: ASYNC220
            module_command(module, *arguments),
            stdin=child_end.fileno(),
            stdout=child_end.fileno(),
            # A session of its own, so that an interrupt from the terminal reaches only the parent.
            start_new_session=True,
        )
        cleanup.callback(process.wait)
        cleanup.callback(process.kill)
        reader, writer = await asyncio.open_unix_connection(sock=own_end, limit=line_bytes_max)
        cleanup.pop_all()
    return ConnectedChild(process, reader, writer)


def send_settings(child: "Process", settings: object) -> None:
    """Write settings to a child's standard input, which stays open."""
    assert child.stdin is not None
    if not child.stdin.is_closing():
        child.stdin.write(msgspec.json.encode(settings) + b"\n")


def receive_settings[T](kind: type[T]) -> T:
    """Return the settings that the parent has sent. Exit if it has ended before that."""
    line = sys.stdin.buffer.readline()
    if not line.endswith(b"\n"):
        raise SystemExit("error: standard input was closed before the settings arrived")
    return msgspec.json.decode(line, type=kind)
