"""Starts the processes of sessions, and passes a session on when its process has to end."""

import logging
import shutil
import socket
import subprocess
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from multiprocessing.connection import Connection as Pipe
from tempfile import mkdtemp
from typing import Final

from ottla.analytics.postgres.channel import Channel
from ottla.analytics.postgres.errors import FatalError, SqlState
from ottla.analytics.postgres.processes import logs
from ottla.analytics.postgres.processes.state import CANCEL, ENDED, SessionState, Setup
from ottla.runtime.children import module_command

_CANCEL_WAIT_S: Final = 10.0


class Child:
    """One process. Other threads may call ``cancel`` and ``kill``."""

    def __init__(self) -> None:
        """Start it. Raises ``OSError``."""
        own_end, child_end = socket.socketpair()
        with own_end, child_end, ExitStack() as cleanup:
            # With the program's `socket.setdefaulttimeout` they would not block, in either process.
            own_end.setblocking(True)
            child_end.setblocking(True)
            self._directory = mkdtemp(prefix="ottla-gateway-")
            cleanup.callback(shutil.rmtree, self._directory, ignore_errors=True)
            self._process = subprocess.Popen(
                module_command("ottla.analytics.postgres.processes.child", self._directory),
                stdin=child_end.fileno(),
                stdout=subprocess.DEVNULL,
                # A session of its own, so that an interrupt from the terminal reaches only the gateway.
                start_new_session=True,
            )
            self._socket = own_end.dup()
            self._pipe = Pipe(own_end.detach())
            cleanup.pop_all()
        self._sending = threading.Lock()
        self._has_session = False
        self._cancelled = threading.Event()

    def is_running(self) -> bool:
        return self._process.poll() is None

    def serve(self, setup: Setup, state: SessionState, channel: Channel) -> SessionState | None:
        """Return when the session ends, or with its state if another process must continue. Raises ``FatalError``."""
        try:
            with self._sending:
                self._pipe.send(setup)
                self._pipe.send(state)
                self._pipe.send(logs.levels())
                socket.send_fds(self._socket, [b"\0"], [channel.fileno()])
                self._has_session = True
            while (report := self._pipe.recv()) == CANCEL or isinstance(report, logging.LogRecord):
                if report == CANCEL:
                    self._cancelled.set()
                else:
                    logs.emit(report)
        except EOFError, OSError:
            self.kill()
            message = f"the process of the session ended unexpectedly, with status {self._process.wait()}"
            raise FatalError(SqlState.SYSTEM_ERROR, message) from None
        return None if report == ENDED else report

    def cancel(self) -> None:
        """Cancel the running statement. Wait for that, or the client's next statement could be hit instead."""
        with self._sending, suppress(OSError):
            if not self._has_session:
                return
            self._cancelled.clear()
            self._pipe.send(CANCEL)
        self._cancelled.wait(_CANCEL_WAIT_S)

    def kill(self) -> None:
        self._process.kill()

    def close(self) -> None:
        self.kill()
        self._process.wait()
        with self._sending:
            self._has_session = False
            self._pipe.close()
            self._socket.close()
        self._cancelled.set()
        shutil.rmtree(self._directory, ignore_errors=True)


class SessionProcesses:
    """Keeps one process ready, so that a login does not wait for the import of DuckDB."""

    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._lock = threading.Lock()
        self._spare: Child | None = Child()

    def serve(self, state: SessionState, channel: Channel, on_start: Callable[[Child], None]) -> None:
        """Run a session to its end. Raises ``FatalError`` and ``OSError``."""
        remaining: SessionState | None = state
        while remaining is not None:
            child = self._take()
            try:
                on_start(child)
                remaining = child.serve(self._setup, remaining, channel)
            finally:
                child.close()

    def close(self) -> None:
        """End the spare process, after all sessions have ended."""
        if self._spare is not None:
            self._spare.close()
            self._spare = None

    def _take(self) -> Child:
        with self._lock:
            if self._spare is not None and not self._spare.is_running():
                self.close()
            child = self._spare or Child()
            self._spare = None
            with suppress(OSError):
                self._spare = Child()
            return child
