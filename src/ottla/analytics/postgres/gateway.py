"""The listener and its threads.

DuckDB's calls block, so each connection has a thread. One more thread accepts connections and watches them: it ends
logins and statements that are overdue, and the statements of clients that have disconnected. After the login, a
connection's thread passes it to one of the ``processes``, unless ``connect`` works only in this one.
"""

import hmac
import itertools
import logging
import secrets
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from typing import Final, Protocol, Self

from ottla.analytics.connection import Connection
from ottla.analytics.database import RELEASE
from ottla.analytics.errors import AnalyticsError
from ottla.analytics.postgres import messages
from ottla.analytics.postgres.cancellation import Cancellation
from ottla.analytics.postgres.channel import Channel, Disconnected
from ottla.analytics.postgres.errors import FatalError, SqlState
from ottla.analytics.postgres.executor import Executor
from ottla.analytics.postgres.login import Authenticator, CancelRequest, read_request
from ottla.analytics.postgres.processes.parent import Child, SessionProcesses
from ottla.analytics.postgres.processes.state import SessionState, Setup, pickled_connect
from ottla.analytics.postgres.session import Session
from ottla.analytics.postgres.settings import DATABASE, HOST, GatewaySettings
from ottla.analytics.postgres.variables import Variables
from ottla.analytics.scans.late_topics import SharedLateTopics

_log: Final = logging.getLogger(__name__)

_WATCH_INTERVAL_S: Final = 0.05
_SLOT_WAIT_S: Final = 1.0
"""A client that closes a connection and opens another can be faster than the end of its first session."""
LOGINS_MAX: Final = 64
"""How many sockets are accepted beyond the limit of sessions, for logins and cancel requests."""


class Connect(Protocol):
    """Opens the sandboxed connection of one session."""

    def __call__(self, *, memory_limit: str) -> Connection: ...


class _Client:
    """The state of a connection that other threads use."""

    def __init__(self, accepted: socket.socket, process_id: int, settings: GatewaySettings) -> None:
        self.channel = Channel(accepted, send_timeout_ms=settings.statement_timeout_ms)
        self.process_id = process_id
        self.key = process_id.to_bytes(4) + secrets.token_bytes(4)
        self.cancellation = Cancellation()
        self.login_deadline: float | None = time.monotonic() + settings.login_timeout_ms / 1000
        self.child: Child | None = None

    def attach(self, child: Child) -> None:
        self.child = child

    def cancel(self) -> None:
        self.cancellation.cancel("user request")
        if self.child is not None:
            self.child.cancel()

    def end(self) -> None:
        self.channel.shut_down()
        self.cancellation.cancel("the end of the gateway")
        if self.child is not None:
            self.child.kill()

    def watch(self) -> None:
        deadline = self.login_deadline
        if deadline is not None and time.monotonic() > deadline:
            self.channel.shut_down()
        if self.channel.has_hung_up():
            self.cancellation.cancel("a lost connection")
        self.cancellation.enforce()


class Gateway:
    """Serves topics to PostgreSQL's clients on the loopback address, for the duration of a ``with`` block.

    ::

        with Gateway(partial(connect, "localhost:9092", sandboxed=True), GatewaySettings(password=secret)) as gateway:
            gateway.serve_forever()

    If ``connect`` is such a ``partial``, with data as its arguments, each session has a process, and the limits hold
    for every statement. Any other function runs in this process, where a statement ends only if DuckDB reacts.

    Raises ``AnalyticsError`` with DuckDB 1.5.
    Entering raises ``ValueError`` if the connections are not sandboxed, and ``OSError`` if the port is in use.
    """

    def __init__(self, connect: Connect, settings: GatewaySettings) -> None:
        if RELEASE < (2, 0):
            # Queries are checked and translated as DuckDB's syntax trees, which have another form in 1.5.
            raise AnalyticsError("the gateway for PostgreSQL clients needs DuckDB 2: pip install 'duckdb>=2'")
        self._connect = connect
        self._settings = settings
        self._start = datetime.now(UTC)
        self._authenticator = Authenticator(settings.user, settings.password)
        self._slots = threading.Semaphore(settings.connections_max)
        self._process_ids = itertools.count(1)
        self._clients: set[_Client] = set()
        self._clients_lock = threading.Lock()
        self._processes: SessionProcesses | None = None
        self._late_topics = SharedLateTopics()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._listen, name="ottla-gateway", daemon=True)

    def __enter__(self) -> Self:
        with self._sandbox():
            pass  # Fail now rather than at the first login.
        self._listener = socket.create_server((HOST, self._settings.port))
        self._listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._listener.settimeout(_WATCH_INTERVAL_S)
        try:
            self._processes = self._start_processes()
        except OSError:
            self._listener.close()
            raise
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()
        self._listener.close()
        while self._clients:
            with self._clients_lock:
                for client in self._clients:
                    client.end()
            time.sleep(_WATCH_INTERVAL_S)
        if self._processes is not None:
            self._processes.close()
        self._late_topics.close()

    @property
    def address(self) -> tuple[str, int]:
        """The host and the port."""
        host, port = self._listener.getsockname()
        return host, port

    def serve_forever(self) -> None:
        """Block until the gateway is closed, or the calling thread is interrupted."""
        # Python handles a signal that another thread has received only when this one wakes up.
        while not self._stopping.wait(0.5):
            pass

    def _start_processes(self) -> SessionProcesses | None:
        connect = pickled_connect(self._connect)
        if connect is None:
            _log.warning(
                "the gateway's sessions run in this process, where some statements can exceed the limits of time and "
                "memory: pass functools.partial(ottla.analytics.connect, ...) without callbacks or TLS contexts"
            )
            return None
        setup = Setup(
            connect=connect,
            late_topics=self._late_topics,
            query_bytes_max=self._settings.query_bytes_max,
            message_bytes_max=self._settings.message_bytes_max,
            send_timeout_ms=self._settings.statement_timeout_ms,
        )
        return SessionProcesses(setup)

    def _listen(self) -> None:
        while not self._stopping.is_set():
            try:
                accepted, _ = self._listener.accept()
            except TimeoutError:
                pass
            except OSError as error:
                _log.warning("cannot accept a connection: %s", error)
                self._stopping.wait(1)
            else:
                self._admit(accepted)
            with self._clients_lock:
                for client in self._clients:
                    client.watch()

    def _admit(self, accepted: socket.socket) -> None:
        if len(self._clients) >= self._settings.connections_max + LOGINS_MAX:
            accepted.close()
            return
        client = _Client(accepted, next(self._process_ids), self._settings)
        with self._clients_lock:
            self._clients.add(client)
        threading.Thread(target=self._serve, args=(client,), name="ottla-gateway-session", daemon=True).start()

    def _serve(self, client: _Client) -> None:
        try:
            self._answer(client)
        except Disconnected:
            pass
        except Exception as error:
            client.channel.end_with(error)
        finally:
            with self._clients_lock:
                client.channel.close()
                self._clients.remove(client)

    def _answer(self, client: _Client) -> None:
        request = read_request(client.channel)
        if isinstance(request, CancelRequest):
            self._cancel(request.key)
            return
        self._authenticator.authenticate(client.channel, request.user)
        client.login_deadline = None
        # Clients send the user's name if no database is given.
        if request.database not in (DATABASE, request.user):
            message = f'database "{request.database}" does not exist: the only one is "{DATABASE}"'
            raise FatalError(SqlState.INVALID_CATALOG_NAME, message)
        with self._slot():
            variables = Variables(self._settings, request.variables, self._start)
            if self._processes is None:
                self._run_session(client, variables)
            else:
                buffers = client.channel.take_buffers()
                state = SessionState(process_id=client.process_id, key=client.key, variables=variables, buffers=buffers)
                self._processes.serve(state, client.channel, client.attach)

    def _run_session(self, client: _Client, variables: Variables) -> None:
        with (
            self._sandbox() as connection,
            closing(Executor(connection, variables, client.cancellation, client.process_id)) as executor,
        ):
            client.channel.send(messages.backend_key_data(client.key))
            Session(client.channel, executor, client.cancellation).run(self._settings.message_bytes_max)

    def _cancel(self, key: bytes) -> None:
        with self._clients_lock:
            clients = [client for client in self._clients if hmac.compare_digest(client.key, key)]
        for client in clients:
            client.cancel()

    @contextmanager
    def _slot(self) -> Iterator[None]:
        if not self._slots.acquire(timeout=_SLOT_WAIT_S):
            message = f"too many connections: the limit is {self._settings.connections_max}"
            raise FatalError(SqlState.TOO_MANY_CONNECTIONS, message)
        try:
            yield
        finally:
            self._slots.release()

    @contextmanager
    def _sandbox(self) -> Iterator[Connection]:
        with self._connect(memory_limit=f"{self._settings.query_bytes_max}B") as connection:
            if not connection.sandboxed:
                raise ValueError("the gateway needs connections that are opened with sandboxed=True")
            connection._share(self._late_topics)  # noqa: SLF001 - not for users
            yield connection
