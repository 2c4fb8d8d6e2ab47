"""Listeners, connections and requests. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
advertised.listeners | list | null | high | read-only | some | active
    Addresses advertised to clients; empty means the listeners themselves.
background.threads | int | 10 | high | cluster-wide | 1.. | inert
    Maintenance threads of the Java broker.
config.providers | list | "" | low | cluster-wide | any | active
    Names of the config providers that resolve references in the static configuration; it cannot be set at run time.
connection.failed.authentication.delay.ms | int | 100 | low | read-only | 0.. | active
    Delay before a connection whose authentication failed is closed.
connections.max.idle.ms | long | 600000 | medium | read-only | any | active
    A connection that is idle for this long is closed.
connections.max.reauth.ms | long | 0 | medium | read-only | any | active
    Maximum lifetime of an authenticated session before the client must authenticate again; 0 disables this.
controlled.shutdown.enable | boolean | true | medium | read-only | any | active
    On a clean shutdown, transfer partition leadership before leaving the cluster.
delete.records.purgatory.purge.interval.requests | int | 1 | medium | read-only | any | inert
    Tuning of the Java broker's purgatory (delayed requests).
early.start.listeners | list | null | high | read-only | any | inert
    Listeners that open before the ACLs are loaded, for super users; in Ottla always those of the controller.
fetch.max.bytes | int | 57671680 | medium | read-only | 1024.. | active
    Maximum bytes of records in a fetch response; a single larger batch is still returned.
fetch.purgatory.purge.interval.requests | int | 1000 | medium | read-only | any | inert
    Tuning of the Java broker's purgatory (delayed requests).
inter.broker.listener.name | string | null | medium | read-only | any | active
    Listener for traffic between brokers.
listener.security.protocol.map | string
| SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT | low | per-broker | any | active
    Maps listener names to security protocols.
listeners | list | PLAINTEXT://:9092 | high | per-broker | some | active
    Addresses the node listens on, as NAME://HOST:PORT; an empty host means every interface, port 0 any free
    port.
max.connection.creation.rate | int | 2147483647 | medium | cluster-wide | 0.. | active
    Maximum new connections per second; more are delayed. After ten idle seconds, their whole allowance may arrive in a
    burst.
max.connections | int | 2147483647 | medium | cluster-wide | 0.. | active
    Maximum number of open connections on each listener; further ones are closed immediately.
max.connections.per.ip | int | 2147483647 | medium | cluster-wide | 0.. | active
    Maximum number of open connections from one address, on each listener.
max.connections.per.ip.overrides | string | "" | medium | cluster-wide | any | active
    Exceptions to max.connections.per.ip, as HOST:COUNT separated by commas.
max.incremental.fetch.session.cache.slots | int | 1000 | medium | read-only | 0.. | active
    Maximum number of incremental fetch sessions kept at a time.
max.request.partition.size.limit | int | 2000 | medium | read-only | 1.. | active
    Maximum number of partitions in a DescribeTopicPartitions response.
num.io.threads | int | 8 | high | cluster-wide | 1.. | inert
    Request threads of the Java broker; one event loop serves all requests in Ottla.
num.network.threads | int | 3 | high | cluster-wide | 1.. | inert
    Socket threads of the Java broker; one event loop serves all sockets in Ottla.
producer.purgatory.purge.interval.requests | int | 1000 | medium | read-only | any | inert
    Tuning of the Java broker's purgatory (delayed requests).
queued.max.request.bytes | long | -1 | medium | read-only | any | inert
    Request bytes the Java broker queues in total; see ottla.max.queued.bytes for the limit in Ottla.
queued.max.requests | int | 500 | high | read-only | 1.. | active
    Maximum number of in-flight requests per connection before reading pauses.
request.timeout.ms | int | 30000 | high | read-only | any | active
    Maximum wait for the response to a request this node sends.
server.max.startup.time.ms | long | 9223372036854775807 | medium | read-only | 0.. | inert internal
    Maximum startup time.
share.fetch.purgatory.purge.interval.requests | int | 1000 | medium | read-only | any | inert
    Tuning of the Java broker's purgatory (delayed requests).
socket.connection.setup.timeout.max.ms | long | 30000 | medium | read-only | any | inert
    Maximum wait for a new outgoing connection after repeated failures.
socket.connection.setup.timeout.ms | long | 10000 | medium | read-only | any | active
    Maximum wait for a new outgoing connection.
socket.listen.backlog.size | int | 50 | medium | read-only | 1.. | active
    Listen backlog: connections that the operating system queues until they are accepted.
socket.receive.buffer.bytes | int | 102400 | high | read-only | any | active
    Socket receive buffer size (SO_RCVBUF); -1 uses the operating system's default.
socket.request.max.bytes | int | 104857600 | high | read-only | 1.. | active
    Maximum size of a request accepted; a connection that announces more is closed before memory is allocated.
socket.send.buffer.bytes | int | 102400 | high | read-only | any | active
    Socket send buffer size (SO_SNDBUF); -1 uses the operating system's default.
unstable.api.versions.enable | boolean | false | high | read-only | any | planned internal
    Enable protocol versions that are still in development.
unstable.feature.versions.enable | boolean | false | high | read-only | any | planned internal
    Allow feature levels that are still in development.
"""
