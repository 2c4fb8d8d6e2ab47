"""What a test's broker and a test's cluster have in common: a temporary directory, one fault at a time, and clients.

The clients (an admin client, the schema registry, Connect and SQL) are loaded and started when a test first needs them.
"""

import shutil
import tempfile
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self

from ottla.config.definitions import SCHEMA_REGISTRY_URL
from ottla.testing import scopes
from ottla.testing.ports import OnDemandSocket

if TYPE_CHECKING:
    from ottla.testing.clients import Clients

TEST_SETTINGS: Final = {
    # The data of a test does not have to survive a power cut.
    "ottla.flush": "never",
    # Fewer logs must be opened for the first group or transaction.
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    # A test may wait for the end of a session.
    "group.min.session.timeout.ms": "1",
    # The registry shares a busy process with the test.
    "ottla.schema.registry.max.wait.ms": "5000",
    # Under a frozen or shifted clock, Python clients write timestamps of any date.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
    # In hours, because a test's own setting in any unit then takes precedence.
    "log.retention.hours": "-1",
    "log.retention.check.interval.ms": "86400000",
}


class Fault:
    """A pause, an outage or a kill that has begun. It ends with its ``with`` block, or with ``resume()``."""

    def __init__(self, description: str, end: "Callable[[Fault], None]") -> None:
        self.description = description
        self._end = end

    def __enter__(self) -> None:
        return None

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.end()

    def end(self) -> None:
        """Bring the broker back. Does nothing if this fault has ended already."""
        self._end(self)


class TemporaryKafka(ABC):
    """The methods of both ``KafkaBroker`` and ``KafkaCluster``. They can be called from any thread."""

    def __init__(self, config: Mapping[str, str] | None, *, replication_factor: int) -> None:
        self.manifests: tuple[str | Path, ...] = ()
        """The manifests that ``start`` and ``reset`` apply. Under pytest, those of the ini setting ``ottla_apply``."""
        self._config = dict(config or {})
        self._replication_factor = replication_factor
        self._names = count(1)
        self._lock = threading.RLock()
        self._cleanup = ExitStack()
        """Everything that ``stop`` releases."""
        self._bootstrap: str | None = None
        self._directory: Path
        self._registry_socket: OnDemandSocket
        self._fault: Fault | None = None
        self._recover: Callable[[], None]
        self._clients: Clients | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    # -- addresses ---------------------------------------------------------------------------------------------------

    @property
    def bootstrap_servers(self) -> str:
        """``host:port`` of each broker, for clients. It stays the same until ``stop``."""
        if self._bootstrap is None:
            raise RuntimeError("the broker is not running")
        return self._bootstrap

    @property
    def client_config(self) -> dict[str, str]:
        """The settings of a client that may do everything, for ``from_config`` or confluent-kafka."""
        return {"bootstrap.servers": self.bootstrap_servers}

    @property
    def schema_registry_url(self) -> str:
        """The address of a schema registry, which starts on first use."""
        with self._lock:
            return self._own_clients().registry_url()

    @property
    def connect_url(self) -> str:
        """The address of Kafka Connect's REST API. The first use starts Connect and waits for it."""
        return self._service_url("connect")

    @property
    def sql_url(self) -> str:
        """The address of the SQL server, with ksqlDB's REST API. The first use starts it and waits for it."""
        return self._service_url("sql")

    # -- life --------------------------------------------------------------------------------------------------------

    @property
    def is_running(self) -> bool:
        """True from ``start`` to ``stop``, also during a fault. False if a broker has failed by itself."""
        with self._lock:
            return self._bootstrap is not None and (self._fault is not None or self._nodes_are_alive())

    def start(self) -> None:
        """Start without data, and wait until requests are accepted. Raises the error if the start fails."""
        with self._lock:
            if self._bootstrap is not None:
                raise RuntimeError("the broker is already running; to end a pause or an outage, call resume()")
            with ExitStack() as cleanup:
                self._directory = Path(tempfile.mkdtemp(prefix="ottla-test-"))
                cleanup.callback(shutil.rmtree, self._directory, ignore_errors=True)
                self._registry_socket = OnDemandSocket(self._try_start_registry)
                cleanup.callback(self._registry_socket.close)
                self._bootstrap = self._start_nodes(cleanup)
                scopes.after_each_test.append(self._delete_ended_topics)
                cleanup.callback(scopes.after_each_test.remove, self._delete_ended_topics)
                self._cleanup = cleanup.pop_all()
        try:
            self._apply_manifests()
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Stop, delete all data and release the address. Raises the error if the broker has failed in the meantime."""
        with self._lock, self._cleanup as cleanup:
            try:
                if self._clients is not None:
                    cleanup.callback(self._clients.close)
                    if self._clients.has_services:
                        # Without a broker, the services would wait for their timeouts.
                        self.resume()
            finally:
                self._clients = None
                self._fault = None
                self._bootstrap = None

    def resume(self) -> None:
        """End the pause, outage or kill, if there is one, and wait until the broker serves again."""
        with self._lock:
            if self._fault is not None:
                self._end_fault(self._fault)

    # -- topics ------------------------------------------------------------------------------------------------------

    def topic(self, name: str = "test", *, partitions: int = 1, config: Mapping[str, str] | None = None) -> str:
        """Create a topic with a unique name that begins with ``name``, and return that name."""
        with self._lock:
            unique = f"{name}-{next(self._names)}"
            self._serving_clients().topics.create(unique, partitions, config or {})
            return unique

    def create_topic(self, name: str, *, partitions: int = 1, config: Mapping[str, str] | None = None) -> str:
        """Create an empty topic with exactly this name, and return the name.

        A topic of that name is deleted first, with its committed offsets. Under pytest, the topic is deleted again when
        the test or fixture that has created it ends.
        """
        with self._lock:
            self._serving_clients().topics.create_fixed(name, partitions, config or {})
            return name

    def apply(self, manifest: str | Path) -> None:
        """Change the cluster to match a manifest, as `ottla apply --allow-losses` does. The result lasts until
        ``reset``.

        Raises ``ValueError`` for a file that cannot be read, and ``RuntimeError`` if it cannot be applied.
        """
        from ottla.testing.manifests import apply_manifest  # noqa: PLC0415 - only tests with a manifest need it

        with self._lock:
            self._serving_clients()
            config = self._admin_config()
        apply_manifest(Path(manifest), config, self._url_of)
        with self._lock:
            self._settle()

    def reset(self) -> None:
        """Delete every topic, every group that has no members then, and all schemas, connectors and SQL queries.

        A secured broker also loses its users and ACLs. Then the ``manifests`` are applied again.
        """
        with self._lock:
            self.resume()
            self._serving_clients().reset()
            self._reset_security()
        self._apply_manifests()

    # -- for the two kinds -------------------------------------------------------------------------------------------

    @abstractmethod
    def _start_nodes(self, cleanup: ExitStack) -> str:
        """Start the nodes below ``_directory``, and return their addresses. ``cleanup`` must stop them."""

    @abstractmethod
    def _nodes_are_alive(self) -> bool: ...

    @abstractmethod
    def _can_serve(self) -> bool:
        """Return True if a broker answers requests."""

    @abstractmethod
    def _settle(self) -> None:
        """Wait until all brokers that answer have the same metadata."""

    def _default_settings(self) -> dict[str, str]:
        return {**TEST_SETTINGS, SCHEMA_REGISTRY_URL: self._registry_socket.url}

    def _reset_security(self) -> None:  # noqa: B027 - only a secured broker has users and ACLs
        """Delete the users and ACLs."""

    def _admin_config(self) -> dict[str, str]:
        return self.client_config

    def _begin_fault(self, description: str, begin: Callable[[], None], recover: Callable[[], None]) -> Fault:
        with self._lock:
            self._check_running()
            if self._fault is not None:
                raise RuntimeError(f"{self._fault.description}: call resume() before the next fault")
            if self._clients is not None:
                self._clients.disconnect()
            begin()
            fault = self._fault = Fault(description, self._end_fault)
            self._recover = recover
            scopes.current_scope().at_end.append(fault.end)
            return fault

    def _serving_clients(self) -> "Clients":
        """Return the clients for a request that a broker must answer. Raises ``RuntimeError`` if none would."""
        clients = self._own_clients()
        if self._fault is not None and not self._can_serve():
            raise RuntimeError(f"{self._fault.description}: call resume() first")
        self._settle()
        return clients

    # -- private -----------------------------------------------------------------------------------------------------

    def _end_fault(self, fault: Fault) -> None:
        with self._lock:
            if self._fault is fault:
                self._fault = None
                self._recover()

    def _check_running(self) -> None:
        if not self.is_running:
            raise RuntimeError("the broker is not running")

    def _own_clients(self) -> "Clients":
        self._check_running()
        if self._clients is None:
            from ottla.testing.clients import Clients  # noqa: PLC0415 - a start does not need the client library

            self._clients = Clients(
                config=self._config,
                client_config=self.client_config,
                admin_config=self._admin_config,
                directory=self._directory / "services",
                registry_socket=self._registry_socket.listening,
                replication_factor=self._replication_factor,
                settle=self._settle,
            )
        return self._clients

    def _try_start_registry(self) -> bool:
        """Start the registry for a broker. Return False if the lock is held, as by a ``stop`` that waits for this."""
        if not self._lock.acquire(timeout=0.05):
            return False
        try:
            if self.is_running:
                self._own_clients().registry_url()
        finally:
            self._lock.release()
        return True

    def _apply_manifests(self) -> None:
        for manifest in self.manifests:
            self.apply(manifest)

    def _url_of(self, service: str) -> str:
        return self.schema_registry_url if service == "registry" else self._service_url(service)

    def _service_url(self, name: str) -> str:
        with self._lock:
            return self._own_clients().started_service_url(name) or self._serving_clients().start_service(name)

    def _delete_ended_topics(self) -> None:
        with self._lock:
            # During a fault of a fixture with a wider scope, the topics stay until a later test has ended.
            if self._clients is not None and self._clients.topics.has_ended() and self.is_running and self._can_serve():
                self._serving_clients().topics.delete_ended()
