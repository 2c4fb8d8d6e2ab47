"""A node's place in its cluster: its roles, its listeners and the quorum.

The checks of TLS, SASL and the authorizer need only this part of the configuration, so they lie below ``broker``.
"""

from collections.abc import Mapping

from msgspec import Struct

from ottla.config.listeners import Listener, Voter


class QuorumConfig(Struct, frozen=True, kw_only=True):
    """The metadata quorum and its log."""

    voters: tuple[Voter, ...]
    bootstrap_servers: tuple[tuple[str, int], ...]
    """Where a node finds the quorum if the voters are not configured, but in the log (kraft.version 1)."""
    auto_join: bool
    fast_failover: bool
    election_timeout_ms: int
    election_backoff_ms_max: int
    fetch_timeout_ms: int
    append_linger_ms: int
    batch_bytes_max: int
    log_segment_bytes: int
    log_segment_ms: int
    snapshot_after_bytes: int
    snapshot_interval_ms_max: int
    retention_bytes: int
    retention_ms: int
    delete_delay_ms: int
    idle_interval_ms_max: int


class NodeRoles(Struct, frozen=True, kw_only=True):
    """The fields of ``BrokerConfig`` that decide what a node serves, and which other nodes it connects to."""

    node_id: int
    roles: tuple[str, ...]
    listeners: tuple[Listener, ...]
    controller_listener_names: tuple[str, ...]
    inter_broker_listener_name: str
    security_protocols: Mapping[str, str]
    """The protocol of each listener name, also of those that only other nodes serve."""
    quorum: QuorumConfig
    properties: Mapping[str, str]
    """The settings as configured, and ``broker.id``, which Kafka adds too: the static values of DescribeConfigs."""

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.roles

    @property
    def broker_listeners(self) -> tuple[Listener, ...]:
        """The listeners for clients and other brokers."""
        return tuple(one for one in self.listeners if one.name not in self.controller_listener_names)

    @property
    def controller_listeners(self) -> tuple[Listener, ...]:
        """The listeners of the metadata quorum. They need not be in ``listeners``: a configured voter then listens at
        its address in ``controller.quorum.voters``, and another controller at the port after that for clients."""
        configured = tuple(one for one in self.listeners if one.name in self.controller_listener_names)
        own = next((voter for voter in self.quorum.voters if voter.node_id == self.node_id), None)
        if configured or not self.is_controller:
            return configured
        clients = self.broker_listeners
        if own is not None:
            host, port = own.host, own.port
        elif self.quorum.bootstrap_servers and clients:
            host, port = clients[0].host, clients[0].port and clients[0].port + 1
        else:
            return ()
        name = self.controller_listener_names[0]
        return (Listener(name=name, host=host, port=port, protocol=self.security_protocols[name]),)

    @property
    def is_secured(self) -> bool:
        """True if the node serves, or connects to, a listener with TLS or SASL."""
        names = (*(listener.name for listener in self.listeners), self.controller_listener_names[0])
        return any(self.security_protocols[name] != "PLAINTEXT" for name in names)

    @property
    def has_other_voters(self) -> bool:
        """True if other nodes are voters of the metadata quorum."""
        return any(voter.node_id != self.node_id for voter in self.quorum.voters)

    @property
    def is_clustered(self) -> bool:
        """True if other nodes may belong to the cluster: this node knows their controllers, or has a listener for
        them."""
        return self.has_other_voters or bool(self.quorum.bootstrap_servers or self.controller_listeners)
