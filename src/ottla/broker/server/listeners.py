"""The listeners of a node. A start binds them first, because a port in use is the most frequent failure, and serves
them last."""

import asyncio
import socket
from collections.abc import Callable, Container, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING

from ottla.broker.server.dispatch import Dispatch, Route, Serve, ServeSwitch
from ottla.config.addresses import LOCAL_ADDRESSES
from ottla.config.broker import BrokerConfig
from ottla.config.listeners import SECURITY_PROTOCOLS
from ottla.config.listeners import Listener as ListenerConfig
from ottla.config.security_checks import check_protocols_kept
from ottla.metadata.image import ClusterImage, Endpoint
from ottla.net.accept_rate import AcceptRate
from ottla.net.connection import Answer, Connection, ConnectionLimits
from ottla.net.listener import Listener, ListenerLimits
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor
from ottla.security.identity import Identity

if TYPE_CHECKING:
    from ottla.broker.authentication.node_authentication import NodeAuthentication
    from ottla.broker.authentication.secured_listener import SecuredListener
    from ottla.broker.cluster.node_connections import NodeLogin
    from ottla.broker.quotas.throttler import QuotaThrottler

CONTROLLER_PORT = 9093
UNLIMITED = 2**31 - 1


class AddressError(OSError):
    """A node cannot listen on a configured address."""


class ControllerAddressError(AddressError):
    """The address is that of the metadata quorum."""


class Listeners:
    """All listeners of one node, by name."""

    def __init__(self, config: BrokerConfig, supervisor: Supervisor) -> None:
        self._config = config
        self._supervisor = supervisor
        self._bound: list[tuple[ListenerConfig, Listener]] = []
        self._controllers: list[tuple[ListenerConfig, Listener]] = []
        """The listeners of the metadata quorum. A node on its own needs none."""
        self._rate = AcceptRate()
        """The connection rate of all listeners together."""
        self._own_rates: dict[str, AcceptRate] = {}
        self._switches: dict[str, ServeSwitch] = {}
        self._authentication: NodeAuthentication | None = None
        self._dispatches: dict[str, Dispatch] = {}
        self._throttler: QuotaThrottler | None = None

    @property
    def broker_login(self) -> "NodeLogin | None":
        """This node's login to other brokers, if their listener has TLS or SASL."""
        return self._login(self._config.inter_broker_listener_name)

    @property
    def controller_login(self) -> "NodeLogin | None":
        """This node's login to the controllers, if their listener has TLS or SASL."""
        return self._login(self._config.controller_listener_names[0])

    def _login(self, name: str) -> "NodeLogin | None":
        return None if self._authentication is None else self._authentication.logins.get(name)

    def _secured(self, name: str) -> "SecuredListener | None":
        return None if self._authentication is None else self._authentication.listeners.get(name)

    def bind(self, image: Callable[[], ClusterImage] = ClusterImage) -> None:
        """Load the certificates and bind all addresses. ``image`` has the users of SCRAM.

        Raises ``ConfigError``, and ``AddressError`` with the address; then none stays bound.
        """
        if self._config.is_secured:
            from ottla.broker.authentication import node_authentication  # noqa: PLC0415 - only with TLS or SASL

            self._authentication = node_authentication.NodeAuthentication(self._config, image)
        for listener_config in self._config.broker_listeners:
            own = self._own_rates[listener_config.name] = AcceptRate()
            # The connections of clients must not use up the rate for connections between brokers.
            rates = (own,) if self._is_for_brokers(listener_config) else (self._rate, own)
            self._bound.append((listener_config, self._bind_one(listener_config, rates)))
        for listener_config in self._config.controller_listeners:
            self._controllers.append((listener_config, self._bind_one(listener_config, ())))
        self._limit_rates()
        if self._authentication is not None:
            self._authentication.start(self._supervisor)

    def _bind_one(self, listener_config: ListenerConfig, rates: Sequence[AcceptRate]) -> Listener:
        secured = self._secured(listener_config.name)
        serve = self._switches.setdefault(listener_config.name, ServeSwitch()).serve
        listener = Listener(
            serve=serve if secured is None else partial(secured.serve_first, serve),
            spawn=self._supervisor.spawn,
            limits=limits_of(self._config, listener_config.name),
            rates=rates,
            admission=None if secured is None else secured.admission,
        )
        try:
            listener.bind(listener_config.host, listener_config.port)
        except OSError as error:
            self.close()
            raise self._address_error(listener_config, error) from error
        return listener

    def _address_error(self, listener: ListenerConfig, error: OSError) -> AddressError:
        kind = ControllerAddressError if listener in self._config.controller_listeners else AddressError
        return kind(error.errno, f"{listener}: {error.strerror or error}")

    def _is_for_brokers(self, listener: ListenerConfig) -> bool:
        config = self._config
        return len(config.broker_listeners) > 1 and listener.name == config.inter_broker_listener_name

    def _limit_rates(self) -> None:
        network = self._config.network
        burst_seconds = network.connections_burst_ms / 1000
        self._rate.limit(network.connections_per_second_max, burst_seconds)
        for name, rate in self._own_rates.items():
            rate.limit(_of_listener(self._config, name, "max.connection.creation.rate", UNLIMITED), burst_seconds)

    def check_config(self, config: BrokerConfig) -> None:
        """Raise ``ConfigError`` if a changed configuration has certificates or mechanisms that cannot be used."""
        check_protocols_kept(self._config, config)
        if self._authentication is not None:
            self._authentication.check(config)

    def set_config(self, config: BrokerConfig) -> None:
        """Apply a changed configuration. Its limits and certificates hold for new connections."""
        if self._authentication is not None:
            self._authentication.set_config(config)
        self._config = config
        for listener_config, listener in self._bound:
            listener.set_limits(limits_of(config, listener_config.name))
        self._limit_rates()

    def set_throttler(self, throttler: "QuotaThrottler | None") -> None:
        """Enforce client quotas with ``throttler``, or none. A listener only for brokers has no connection quota."""
        self._throttler = throttler
        for listener_config, listener in self._bound:
            if not self._is_for_brokers(listener_config):
                listener.connection_delay = None if throttler is None else throttler.connection_delay
            if listener_config.name in self._dispatches:
                self._dispatches[listener_config.name].throttler = throttler

    def open(self, routes: Mapping[int, Route], clock: Clock) -> None:
        """Begin to serve ``routes`` on every listener for clients and brokers."""
        self._open(self._bound, routes, clock)
        self.set_throttler(self._throttler)

    def open_controllers(self, routes: Mapping[int, Route], clock: Clock) -> None:
        """Begin to serve ``routes`` on the listeners of the metadata quorum, instead of any earlier ones."""
        for _, listener in self._controllers:
            # A peer asks for the supported APIs once for each connection.
            listener.close_connections("the served APIs change")
        self._open(self._controllers, routes, clock)

    def _open(
        self, bound: Sequence[tuple[ListenerConfig, Listener]], routes: Mapping[int, Route], clock: Clock
    ) -> None:
        for listener_config, listener in bound:
            dispatch = self._dispatches[listener_config.name] = Dispatch(
                routes=routes, listener_name=listener_config.name, clock=clock, fail=self._supervisor.fail
            )
            self._switches[listener_config.name].target = dispatch.serve
            try:
                listener.start()
            except OSError as error:  # Several processes can bind an address as long as none of them listens.
                raise self._address_error(listener_config, error) from error

    def intercept(self, interceptor: Callable[[Serve, Connection, memoryview, Identity], Answer]) -> None:
        """Pass all further requests through ``interceptor``, which gets the function that serves them."""
        for switch in self._switches.values():
            if switch.target is not None:
                switch.target = partial(interceptor, switch.target)

    def by_name(self) -> dict[str, Listener]:
        return {config.name: listener for config, listener in (*self._bound, *self._controllers)}

    def endpoints(self) -> tuple[Endpoint, ...]:
        """Return the addresses that clients are told: the advertised ones, or else the bound ones."""
        return self._public(self._bound)

    def _public(self, bound: Sequence[tuple[ListenerConfig, Listener]]) -> tuple[Endpoint, ...]:
        advertised = {listener.name: listener for listener in self._config.advertised_listeners}
        found = []
        for listener_config, listener in bound:
            public = advertised.get(listener_config.name, listener_config)
            host = machine_name(public.host) if public.host in LOCAL_ADDRESSES else public.host
            port = public.port or listener.port
            found.append(self._endpoint(listener_config.name, host, port))
        return tuple(found)

    def _endpoint(self, name: str, host: str, port: int) -> Endpoint:
        protocol = SECURITY_PROTOCOLS.index(self._config.security_protocols[name])
        return Endpoint(name=name, host=host, port=port, security_protocol=protocol)

    def controller_endpoints(self) -> tuple[Endpoint, ...]:
        """Return the address of this node's controller for its registration: the one in the list of voters, the
        configured one, or the default port of this host. A single voter does not listen there."""
        listeners = self._config.controller_listeners
        own = next((voter for voter in self._config.quorum.voters if voter.node_id == self._config.node_id), None)
        if listeners and own is not None:
            name = next((listener.name for listener in listeners if listener.port == own.port), listeners[0].name)
            return (self._endpoint(name, own.host, own.port),)
        if listeners:
            return self._public(self._controllers)
        names = self._config.controller_listener_names
        return (Endpoint(name=names[0] if names else "CONTROLLER", host="localhost", port=CONTROLLER_PORT),)

    def is_connected_to_controller(self, peer: tuple[str, int]) -> bool:
        """Return True if a listener of the metadata quorum has an open connection from this client address."""
        return any(listener.is_connected(peer) for _, listener in self._controllers)

    def disconnect(self, clients: Container[tuple[str, int]]) -> None:
        """Close the connections from these client addresses, after their running requests are answered."""
        for _, listener in self._bound:
            listener.disconnect(clients)

    def close_overdue(self) -> None:
        for _, listener in (*self._bound, *self._controllers):
            listener.close_overdue()

    async def stop(self, grace_seconds: float) -> None:
        """Stop to serve clients and brokers. The metadata quorum is served until ``stop_controllers``."""
        for _, listener in self._bound:
            await listener.stop(grace_seconds)

    async def stop_controllers(self) -> None:
        """Stop to serve the metadata quorum."""
        for _, listener in self._controllers:
            await listener.stop(0)

    async def abandon(self) -> None:
        """Close all listeners after a failed start. The tasks of their requests may be cancelled afterwards."""
        self.close()
        # A task that is cancelled before its first step would never await its handler.
        await asyncio.sleep(0)

    def close(self) -> None:
        """Release the addresses of all listeners at once."""
        for _, listener in (*self._bound, *self._controllers):
            listener.close_connections("server stops")
            listener.unbind()
        self._bound.clear()
        self._controllers.clear()


@cache
def machine_name(wildcard: str) -> str:
    """Return the name of this machine, as in Apache Kafka, or the local address if the name cannot be resolved."""
    name = socket.gethostname()
    try:
        socket.getaddrinfo(name, None)
    except OSError:
        return LOCAL_ADDRESSES[wildcard]
    return name


def limits_of(config: BrokerConfig, name: str) -> ListenerLimits:
    """Return the limits of the listener ``name``: its own settings, or else those for all listeners."""
    network = config.network
    return ListenerLimits(
        connection=ConnectionLimits(
            frame_bytes_max=network.request_bytes_max,
            queued_bytes_max=network.queued_bytes_max,
            pending_requests_max=network.queued_requests_max,
            frame_seconds_max=network.frame_timeout_ms / 1000,
            idle_seconds_max=network.idle_ms_max / 1000,
        ),
        connections_max=_of_listener(config, name, "max.connections", network.connections_max),
        connections_per_address_max=network.connections_per_ip_max,
        connections_per_address_overrides=network.connections_per_ip_overrides,
        receive_buffer_bytes=network.receive_buffer_bytes,
        send_buffer_bytes=network.send_buffer_bytes if "socket.send.buffer.bytes" in config.properties else -1,
        backlog=network.backlog,
        pending_connections_max=network.unauthenticated_connections_max,
    )


def _of_listener(config: BrokerConfig, name: str, key: str, default: int) -> int:
    """Return the value of ``key`` for the listener ``name``, or ``default`` if it has none of its own."""
    return int(config.properties.get(f"listener.name.{name.lower()}.{key}", default))
