"""A child process of `ottla work --processes`: runs one job at a time. Its arguments are two file descriptors."""

import asyncio
import fcntl
import inspect
import os
import pickle
import signal
import socket
import sys
import threading
from contextlib import suppress
from typing import Any, BinaryIO

from ottla.cli.work.handlers import Handler, load_handler
from ottla.cli.work.messages import LENGTH, Raised, encode
from ottla.client import ShareRecord


def main(channel_descriptor: int, lifeline: int) -> None:
    _die_with_parent(lifeline)
    # systemd signals all processes of a service, and the job must go on. Subprocesses would inherit SIG_IGN.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    channel = socket.socket(fileno=channel_descriptor)
    channel.set_inheritable(False)
    os.register_at_fork(after_in_child=lambda: _detach(channel))
    with channel, channel.makefile("rb") as incoming, asyncio.Runner() as runner, suppress(EOFError, ConnectionError):
        source = _receive(incoming)
        try:
            handler = load_handler(source)
        except Exception as error:
            channel.sendall(encode(Raised.of(error)))
            return
        channel.sendall(encode(None))
        while True:
            channel.sendall(encode(_attempt(handler, _receive(incoming), runner)))


def _attempt(handler: Handler, record: ShareRecord, runner: asyncio.Runner) -> Raised | None:
    try:
        if handler.is_async:
            runner.run(handler.call_async(record))
        elif inspect.isawaitable(result := handler.call(record)) or inspect.isgenerator(result):
            raise TypeError("the handler has returned a coroutine or a generator: define it with `async def`")
    except (Exception, asyncio.CancelledError) as error:
        return Raised.of(error)
    finally:
        with suppress(OSError, ValueError):
            sys.stdout.flush()
    return None


def _receive(incoming: BinaryIO) -> Any:
    prefix = incoming.read(LENGTH.size)
    if len(prefix) < LENGTH.size:
        raise EOFError
    return pickle.loads(incoming.read(*LENGTH.unpack(prefix)))  # noqa: S301 - from the parent


def _die_with_parent(lifeline: int) -> None:
    """Kill this process, and those that the handler starts, when the parent's end of a pipe is closed."""
    os.set_inheritable(lifeline, False)
    if sys.platform == "linux":
        # The kernel does it, even while compiled code holds the interpreter's lock.
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)

    def watch() -> None:
        os.read(lifeline, 1)
        os.killpg(os.getpid(), signal.SIGKILL)

    threading.Thread(target=watch, name="lifeline", daemon=True).start()


def _detach(channel: socket.socket) -> None:
    """Prepare a process that the handler has forked. With the channel open, it would hide the death of this one."""
    if channel.fileno() >= 0:
        os.close(channel.detach())
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
