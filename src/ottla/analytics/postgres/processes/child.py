"""The process of one session. Its standard input is its connection to the gateway.

The main thread runs the session. The watchdog's thread cancels statements, and takes the session's state from under a
statement that does not end. That state is consistent, because no method changes it across a call of DuckDB.
"""

import pickle
import socket
import sys
import threading
from multiprocessing.connection import Connection as Pipe
from typing import Final, NoReturn

from msgspec.structs import replace

from ottla.analytics.postgres import messages
from ottla.analytics.postgres.cancellation import Cancellation
from ottla.analytics.postgres.channel import Channel, Disconnected
from ottla.analytics.postgres.errors import FatalError, PostgresError, SqlState
from ottla.analytics.postgres.executor import Executor
from ottla.analytics.postgres.processes import logs
from ottla.analytics.postgres.processes.state import (
    CANCEL,
    ENDED,
    Interruption,
    SessionState,
    Setup,
    dump_statements,
    load_statements,
)
from ottla.analytics.postgres.session import Session
from ottla.analytics.watchdog import MemoryCeiling, Watchdog

_SEND_WAIT_S: Final = 0.2


class SessionProcess:
    def __init__(self, gateway: Pipe, watchdog: Watchdog) -> None:
        """Wait until the gateway has a session for this process. Raises ``EOFError`` if it ends first."""
        self._gateway = gateway
        self._watchdog = watchdog
        self._setup: Setup = gateway.recv()
        self._state: SessionState = gateway.recv()
        self._reporting = threading.RLock()
        logs.forward(gateway.recv(), self._report)
        self._channel = Channel(_receive_socket(gateway), send_timeout_ms=self._setup.send_timeout_ms)
        self._channel.put_buffers(self._state.buffers)
        self._cancellation = Cancellation()
        self._ceiling = MemoryCeiling(self._setup.query_bytes_max)

    def run(self) -> NoReturn:
        self._watchdog.start(self._check)
        try:
            self._serve()
        except Disconnected:
            pass
        except Exception as error:
            self._channel.end_with(error)
        self._exit(ENDED)

    def _serve(self) -> None:
        state = self._state
        connect = pickle.loads(self._setup.connect)  # noqa: S301 - from the parent
        connection = connect(memory_limit=f"{self._setup.query_bytes_max}B")
        connection._session.thread.may_abandon = False  # noqa: SLF001 - only the owner of the process may use it
        connection._share(self._setup.late_topics)  # noqa: SLF001 - not for users
        self._executor = executor = Executor(connection, state.variables, self._cancellation, state.process_id)
        self._session = Session(self._channel, executor, self._cancellation)
        failed = None
        if (interruption := state.interruption) is None:
            self._channel.send(messages.backend_key_data(state.key))
        else:
            executor.transaction = interruption.transaction
            statements = load_statements(interruption.statements, executor.backends, connection.database)
            for name, statement in statements.items():
                executor.namespace.add_statement(name, statement)
            failed = (interruption.message_kind, PostgresError(interruption.sql_state, interruption.reason))
        self._session.run(self._setup.message_bytes_max, failed)

    def _check(self) -> None:
        while self._gateway.poll():
            self._gateway.recv()
            self._cancellation.cancel("user request")
            self._report(CANCEL)
        if self._channel.has_hung_up():
            self._exit(ENDED)
        self._cancellation.enforce()
        if overrun := self._ceiling.overrun():
            self._hand_over(PostgresError(SqlState.OUT_OF_MEMORY, overrun))
            self._end(FatalError(SqlState.OUT_OF_MEMORY, overrun))
        if error := self._cancellation.ignored():
            self._hand_over(error)

    def _hand_over(self, error: PostgresError) -> None:
        """Give the session back and exit. Return if it is waiting for its client."""
        with self._channel.frozen(_SEND_WAIT_S) as is_frozen, self._cancellation.frozen() as is_running:
            if is_frozen and is_running:
                executor = self._executor
                interruption = Interruption(
                    message_kind=self._session.message_kind,
                    sql_state=error.state,
                    reason=str(error),
                    transaction=executor.transaction,
                    statements=dump_statements(executor.namespace.statements(), executor.backends),
                )
                self._exit(replace(self._state, buffers=self._channel.take_buffers(), interruption=interruption))

    def _end(self, error: FatalError) -> NoReturn:
        with self._channel.frozen(_SEND_WAIT_S) as is_frozen:
            if is_frozen:
                self._channel.end_with(error)
            self._exit(ENDED)

    def _report(self, report: object) -> None:
        with self._reporting:
            self._gateway.send(report)

    def _exit(self, report: SessionState | str) -> NoReturn:
        with self._reporting:
            self._gateway.send(report)
            self._watchdog.exit()


def _receive_socket(gateway: Pipe) -> socket.socket:
    with socket.fromfd(gateway.fileno(), socket.AF_UNIX, socket.SOCK_STREAM) as copy:
        _, descriptors, _, _ = socket.recv_fds(copy, 1, 1)
    if not descriptors:
        raise EOFError
    return socket.socket(fileno=descriptors[0])


def main(directory: str) -> None:
    watchdog = Watchdog(directory)
    try:
        SessionProcess(Pipe(sys.stdin.fileno()), watchdog).run()
    except EOFError, ConnectionError:
        watchdog.exit()


if __name__ == "__main__":
    main(*sys.argv[1:])
