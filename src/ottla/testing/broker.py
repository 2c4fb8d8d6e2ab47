"""A single broker in a thread of the test's process."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING, Literal

from ottla.runtime import garbage_collector

# These imports are most of the time until the broker is ready.
with garbage_collector.loading():
    from ottla.broker.server.listeners import AddressError
    from ottla.config.broker import BrokerConfig
    from ottla.config.listeners import Listener, parse_address
    from ottla.testing.node_thread import NodeThread
    from ottla.testing.ports import ReservedPort
    from ottla.testing.temporary import Fault, TemporaryKafka

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.testing.security import BrokerSecurity


class KafkaBroker(TemporaryKafka):
    """A broker for tests: ``with KafkaBroker() as kafka`` starts it; the end of the block stops it and deletes its
    data.

    ``config`` contains broker settings under Kafka's names. They override those that make tests fast.

    With a SASL ``security_protocol``, clients must log in and ACLs apply: see ``user``, ``allow`` and
    ``client_config``. ``SASL_SSL`` needs the extra ``ottla[secure]``.
    """

    def __init__(
        self,
        *,
        config: Mapping[str, str] | None = None,
        security_protocol: Literal["PLAINTEXT", "SASL_PLAINTEXT", "SASL_SSL"] = "PLAINTEXT",
    ) -> None:
        super().__init__(config, replication_factor=1)
        self._security: BrokerSecurity | None = None
        if security_protocol != "PLAINTEXT":
            from ottla.testing import security  # noqa: PLC0415 - only for a secured broker

            self._security = security.BrokerSecurity(security_protocol, self._config)
        self._node_config: BrokerConfig
        self._node: NodeThread
        self._ports: list[ReservedPort] = []

    @property
    def client_config(self) -> dict[str, str]:
        """The settings of a client that may do everything, for ``from_config`` or confluent-kafka."""
        address = super().client_config
        return address if self._security is None else address | self._security.admin_settings

    # -- faults ------------------------------------------------------------------------------------------------------

    def restart(self) -> None:
        """Close all connections and start again, with the same address and data. This also ends a pause or outage."""
        with self._lock:
            self.resume()
            self.outage().end()

    def outage(self) -> Fault:
        """Shut the broker down until ``resume()``, or for a ``with`` block. It closes its connections and refuses new
        ones, and keeps its address and data."""
        return self._begin_fault("the broker is down", self._shut_down, self._start_again)

    def pause(self) -> Fault:
        """Freeze the broker until ``resume()``, or for a ``with`` block, as `docker pause` does. Connections stay open
        and new ones succeed, but no request is answered. Requests that were sent meanwhile are handled afterwards."""
        with self._lock:
            self._check_running()
            return self._begin_fault("the broker is paused", self._node.pause, self._node.unpause)

    # -- users and ACLs ----------------------------------------------------------------------------------------------

    def user(self, name: str, password: str | None = None) -> dict[str, str]:
        """Create a SCRAM user, or change its password, and return the settings of a client that logs in as it."""
        security = self._secured()
        login = self._administer(lambda admin: security.create_user(admin, name, password))
        return {"bootstrap.servers": self.bootstrap_servers, **login}

    def allow(self, user: str, operations: str, *resources: str) -> None:
        """Create ACLs with the arguments of `ottla acl allow`: ``allow("bob", "consume", "topic:t", "group:g*")``."""
        security = self._secured()
        self._administer(lambda admin: security.add_acls(admin, "allow", user, operations, resources))

    def deny(self, user: str, operations: str, *resources: str) -> None:
        """Create ACLs with the arguments of `ottla acl deny`."""
        security = self._secured()
        self._administer(lambda admin: security.add_acls(admin, "deny", user, operations, resources))

    # -- private -----------------------------------------------------------------------------------------------------

    def _start_nodes(self, cleanup: ExitStack) -> str:
        settings = {"listeners": "PLAINTEXT://127.0.0.1:0", **self._default_settings(), **self._config}
        if self._security is not None:
            settings |= self._security.prepare(self._directory)
        settings["log.dirs"] = str(self._directory / "data")
        settings["listeners"] = self._reserve_ports(settings["listeners"], cleanup)
        with garbage_collector.paused():
            self._node_config = BrokerConfig.parse(settings)
            bootstrap = self._run_node()
        cleanup.callback(lambda: self._node.stop())  # noqa: PLW0108 - a restart replaces the node
        return bootstrap

    def _reserve_ports(self, listeners: str, cleanup: ExitStack) -> str:
        """Reserve the port of each listener. Return the listeners with those ports in place of 0."""
        self._ports = []
        placed = []
        for text in filter(None, map(str.strip, listeners.split(","))):
            name, host, port = parse_address("listeners", text)
            try:
                reserved = ReservedPort(host, port)
            except OSError as error:
                raise AddressError(error.errno, f"{text}: {error.strerror or error}") from error
            cleanup.callback(reserved.close)
            self._ports.append(reserved)
            placed.append(str(Listener(name=name, host=host, port=reserved.port, protocol="")))
        return ",".join(placed)

    def _run_node(self) -> str:
        for port in self._ports:
            port.lend()
        self._node = NodeThread(self._node_config)
        return self._node.start()

    def _start_again(self) -> None:
        self._run_node()

    def _shut_down(self) -> None:
        self._node.stop()
        for port in self._ports:
            port.take_back()

    def _nodes_are_alive(self) -> bool:
        return self._node.is_alive

    def _can_serve(self) -> bool:
        return self._fault is None

    def _settle(self) -> None:
        """Return at once: a single broker answers a change only when it has applied it."""

    def _reset_security(self) -> None:
        if self._security is not None:
            self._administer(self._security.reset)

    def _secured(self) -> "BrokerSecurity":
        if self._security is None:
            raise RuntimeError("users and ACLs need the fixture secure_kafka, or a KafkaBroker with security_protocol")
        return self._security

    def _administer[T](self, action: "Callable[[Admin], Awaitable[T]]") -> T:
        with self._lock:
            return self._serving_clients().administer(action)
