"""Ottla's own keys, the keys of Kafka's authorizer, and every default of Ottla's that differs from Kafka's."""

from typing import Final, NamedTuple

ROWS: Final = r"""
ottla.batch.decompression.max.bytes | int | 33554432 | medium | read-only | 1024.. | active
    Largest size of one batch's records after decompression, where the broker has to decompress.
ottla.cluster.id | string | "" | medium | read-only | any | active
    The id that a new data directory gets. Without it a single node chooses one, nodes that name each other in
    controller.quorum.voters derive one from that list, and all others ask a controller.
ottla.connect.allowed.directories | list | "" | high | read-only | any | active
    The directories in which connectors may open files: file sources, file sinks and SQLite databases. Empty: any file
    that the process can open.
ottla.connection.frame.timeout.ms | int | 30000 | medium | read-only | 1.. | active
    A request that has begun to arrive must be complete within this time, or its connection is closed.
ottla.flush | string | auto | high | read-only | one auto always never | active
    When an acknowledged record is on disk. auto: acks=all waits for a shared flush while all in-sync replicas are on
    one host, and else for the copies on other hosts; always: every acknowledgement waits for a flush; never: as Kafka,
    the operating system writes when it likes.
ottla.growing.topics | list | _schemas,connect-configs,connect-offsets,connect-status,_confluent-ksql-*,*-changelog,*-repartition | medium | read-only | any | active
    Topics that get more replicas when brokers join, up to three or a lower default.replication.factor; * matches any
    text. A topic that was created with an explicit replication factor, or has its own min.insync.replicas, never does.
ottla.max.queued.bytes | int | 8388608 | medium | read-only | 65536.. | active
    Bytes of requests and answers one connection may have waiting before reading from it pauses.
ottla.min.insync.replicas.auto | boolean | true | medium | cluster-wide | any | active
    Whether a new topic with three or more replicas gets min.insync.replicas=2 if no minimum is configured. Setting the
    cluster's min.insync.replicas to 1 at run time sets this to false.
ottla.services.allowed.hosts | list | "" | medium | read-only | any | active
    Host names that the HTTP services accept in addition to IP addresses, localhost, this machine's names and the
    advertised ones; * is a wildcard. If empty, a listener that is not on a loopback address accepts any name.
ottla.services.allowed.origins | list | "" | medium | read-only | any | active
    Origins whose pages may call the HTTP services from a browser (CORS), such as http://localhost:3000; * is a
    wildcard. Other cross-origin requests are rejected.
ottla.services.host | string | "" | high | read-only | any | active
    The address on which the schema registry, Connect, SQL and the console listen. Empty: that of the broker's first
    listener.
ottla.stop.timeout.ms | int | 900 | medium | read-only | 0.. | active
    How long a clean stop waits for requests in flight.
allow.everyone.if.no.acl.found | boolean | false | medium | read-only | any | planned
    What Kafka's authorizer does where no rule matches; there is no authorizer yet.
super.users | string | "" | medium | read-only | any | planned
    Users Kafka's authorizer always allows, separated by semicolons; there is no authorizer yet.
"""  # noqa: E501 - a row is one line


class Difference(NamedTuple):
    """A default that differs from Kafka's, with the reason."""

    name: str
    default: str
    reason: str


DIFFERENCES: Final = (
    Difference("controller.listener.names", "CONTROLLER", "required by Kafka; a start without any file needs a value"),
    Difference("default.replication.factor", "-1", "3 or as many brokers as there are: a cluster survives a lost disk"),
    Difference(
        "group.initial.rebalance.delay.ms",
        "-1",
        "3000 as in Kafka, but 0 while the cluster has one broker: the first consumer need not wait",
    ),
    Difference(
        "listeners", "PLAINTEXT://127.0.0.1:9092", "without encryption and users, only this machine may connect"
    ),
    Difference("log.dir", ".ottla", "data belongs to the project it was started in, and /tmp may be emptied"),
    Difference("node.id", "1", "required by Kafka; a start without any file needs a value"),
    Difference(
        "offsets.topic.replication.factor", "-1", "3 or as many brokers as there are: one node works unconfigured"
    ),
    Difference("process.roles", "broker,controller", "required by Kafka; a start without any file needs a value"),
    Difference(
        "share.coordinator.state.topic.min.isr", "-1", "2 or as many brokers as there are: one node works unconfigured"
    ),
    Difference(
        "share.coordinator.state.topic.replication.factor",
        "-1",
        "3 or as many brokers as there are: one node works unconfigured",
    ),
    Difference(
        "socket.listen.backlog.size",
        "1024",
        "connections beyond the backlog retry after a second: 2,000 took 25 s with 50, and 0.14 s with 1024",
    ),
    Difference(
        "socket.receive.buffer.bytes",
        "262144",
        "large requests are read in few pieces; a larger buffer fills with requests of a few records each, which "
        "clients would else send together: a third of the rate for 1,000 partitions with 1 MB",
    ),
    Difference("transaction.state.log.min.isr", "-1", "2 or as many brokers as there are: one node works unconfigured"),
    Difference(
        "transaction.state.log.replication.factor",
        "-1",
        "3 or as many brokers as there are: one node works unconfigured",
    ),
)
