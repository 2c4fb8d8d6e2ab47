"""Ottla's own keys, those that it shares with Confluent Server and Kafka's authorizer, and the defaults that differ."""

from typing import Final, NamedTuple

ROWS: Final = r"""
ottla.balancer.incoming.replicas | list | "" | low | per-broker | any | active
    The replicas that the balancer is moving to this broker, and throttles. The controller sets and removes it.
ottla.balancer.interval.ms | int | 10000 | low | cluster-wide | 100.. | active
    How often brokers report their load to the balancer, and how often it plans.
ottla.balancer.max.concurrent.moves | int | 50 | medium | cluster-wide | 1.. | active
    Maximum replicas that the balancer moves at once. Each broker takes part in at most five moves that even out the
    load, and in five that replace lost replicas or relieve a disk.
ottla.batch.decompression.max.bytes | int | 33554432 | medium | read-only | 1024.. | active
    Maximum size of one batch's records after decompression, where the broker has to decompress.
ottla.bootstrap.scram.credentials | password | null | medium | read-only | any | active
    The SCRAM users of a new cluster, in the form of kafka-storage's --add-scram and separated by commas, such as
    SCRAM-SHA-256=[name=admin,password=secret]. Set it on all controllers; it applies when their directories are formatted.
ottla.cluster.id | string | "" | medium | read-only | any | active
    Cluster id for a new data directory. If empty, a single node generates one, nodes that list each other in
    controller.quorum.voters derive one from that list, and all others get it from a controller.
ottla.connect.allowed.directories | list | "" | high | read-only | any | active
    The directories in which connectors may open files, such as CSV files, SQLite databases and certificates. Empty: any
    file that the process can open.
ottla.connection.frame.timeout.ms | int | 30000 | medium | read-only | 1.. | active
    A request that has begun to arrive must be complete within this time, or its connection is closed. TLS and
    SASL must be complete within this time too.
ottla.console.oidc.client.id | string | "" | medium | read-only | any | active
    The id under which the console is registered at the identity provider.
ottla.console.oidc.client.secret | password | null | medium | read-only | any | active
    The secret of that client. Without one, the console is a public client.
ottla.console.oidc.issuer.url | string | "" | medium | read-only | any | active
    The issuer of an OpenID Connect provider. It turns on single sign-on for the console, and with --secure also
    OAUTHBEARER for the tokens of that provider.
ottla.console.oidc.parameters | string | "" | low | read-only | any | active
    Further parameters of the authorization request, as in a URL, such as audience=kafka or resource=urn:kafka.
ottla.console.oidc.redirect.uri | string | "" | medium | read-only | any | active
    The address at which users open the console, as it is registered at the provider. Empty: the one that the start prints.
ottla.console.oidc.scope | string | "" | low | read-only | any | active
    The scopes to request besides openid, separated by spaces. Empty: profile and email.
ottla.console.oidc.session.max.ms | long | 43200000 | low | read-only | 1.. | active
    The time after which a session of single sign-on ends, even if its token can still be refreshed.
ottla.console.read.only | boolean | false | medium | read-only | any | active
    Whether the console rejects every request that would change the cluster or a service.
ottla.disk.reserve.bytes | long | -1 | medium | cluster-wide | -1.. | active
    Free space below which a log directory's disk counts as full, and producers get a retriable error. -1: 5% of the
    file system, between 16 MiB and 1 GiB, but at most a quarter of it. 0: no reserve.
ottla.disk.reserve.exempt.topics | list | "" | low | read-only | any | active
    Topics that take records on a full disk, like the internal topics and those of the services; * is a wildcard. List
    the services' topics here if they do not have their default names.
ottla.fast.failover.enable | boolean | true | medium | read-only | any | active
    Whether a node whose connections have closed and whose port refuses new ones is replaced at once, instead of after
    broker.session.timeout.ms and controller.quorum.fetch.timeout.ms.
ottla.flush | string | auto | high | read-only | one auto always never | active
    Whether acknowledgements wait for a flush to disk (fsync); docs/reference/durability.md gives the guarantees of each value.
ottla.growing.excluded.internal.topics | list | "" | low | cluster-wide | any | active
    Internal topics whose replication factor does not grow when brokers join. The controller adds a topic when a
    reassignment reduces its replication factor to less than 3.
ottla.growing.topics | list | _schemas,connect-configs,connect-offsets,connect-status,_confluent-ksql-*,*-changelog,*-repartition | medium | read-only | any | active
    Topics whose replication factor grows when brokers join, up to 3 or a lower default.replication.factor; * is a
    wildcard. Topics created with an explicit replication factor, or with their own min.insync.replicas, are excluded.
ottla.key.index.buffer.bytes | long | 33554432 | medium | read-only | 0.. | active
    Memory for the newest entries of all key indexes (ottla.key.index) together, at 88 bytes per record. At the limit,
    the partition with the most entries writes them to disk.
ottla.max.queued.bytes | int | 8388608 | medium | read-only | 65536.. | active
    Maximum bytes of queued requests and responses per connection before reading pauses.
ottla.max.unauthenticated.connections | int | 400 | medium | read-only | 1.. | active
    Maximum connections per listener that have not completed TLS and SASL. At the limit, the oldest one is closed once
    it is a second old; until then new connections wait in the backlog.
ottla.metrics.basic.auth.user.info | password | null | medium | read-only | any | active
    USER:PASSWORD that a scrape of ottla.metrics.listener must send by basic authentication.
ottla.metrics.listener | string | "" | medium | read-only | any | active
    HOST:PORT at which this node serves Prometheus metrics over HTTP, at /metrics. If empty,
    only the console of `ottla start` has them. With --brokers, the nodes use consecutive ports.
ottla.metrics.tls.enable | boolean | false | medium | read-only | any | active
    Whether ottla.metrics.listener uses HTTPS, with the key store of the ssl.* settings without a listener's prefix.
ottla.min.insync.replicas.auto | boolean | true | medium | cluster-wide | any | active
    Whether a new topic with three or more replicas gets min.insync.replicas=2 if no minimum is configured. Setting the
    cluster's min.insync.replicas to 1 at run time sets this to false.
ottla.sasl.oauthbearer.allow.unsecured.tokens | boolean | false | low | read-only | any | active
    Whether OAUTHBEARER without sasl.oauthbearer.jwks.endpoint.url accepts unsigned tokens, with which any client can
    act as any user. For development only.
ottla.sasl.oauthbearer.reserved.users | list | "" | low | read-only | any | active
    User names that no token may have, because they belong to other logins, such as those of super users.
ottla.schema.registry.max.wait.ms | int | 500 | low | read-only | 0.. | active
    How long a batch waits for the lookup of an unknown schema id before it gets a retriable error. After a slower
    lookup, no batch waits until the registry is fast again.
ottla.schema.registry.refresh.ms | int | 30000 | low | read-only | 100.. | active
    The interval at which schema validation checks whether cached schemas have been deleted.
ottla.schema.registry.timeout.ms | int | 5000 | low | read-only | 1.. | active
    The timeout of a request to the schema registry. Batches with acks=0 wait this long for a lookup, and so do all
    batches during the broker's first request.
ottla.schema.validation.max.cpu.ms | int | 5000 | low | read-only | 100.. | active
    Maximum CPU time for validating the payloads of one batch. A batch that needs more is rejected.
ottla.schema.validation.max.memory.bytes | long | 536870912 | low | read-only | 134217728.. | active
    Maximum memory of a process that validates payloads, on Linux. A batch that needs more is rejected.
ottla.schema.validation.max.queued.bytes | long | 268435456 | low | read-only | 1.. | active
    Maximum memory of all batches that wait for their validation. Further ones get a retriable error.
ottla.schema.validation.processes | int | 2 | low | read-only | 1.. | active
    Maximum number of processes that validate payloads. A topic uses one at a time.
ottla.self.fencing.enable | boolean | true | medium | read-only | any | active
    Whether a leader refuses producers and consumers after broker.session.timeout.ms without contact with the
    controller, while none of the partition's in-sync followers fetches from it.
ottla.services.allowed.hosts | list | "" | medium | read-only | any | active
    Host names that the HTTP services accept in addition to IP addresses, localhost, this machine's names and the
    advertised ones; * is a wildcard. If empty, a listener that is not on a loopback address accepts any name.
ottla.services.allowed.origins | list | "" | medium | read-only | any | active
    Origins whose pages may call the HTTP services from a browser (CORS), such as http://localhost:3000; * is a
    wildcard. Other cross-origin requests are rejected.
ottla.services.authentication | list | "" | high | read-only | any | active
    How users of the HTTP services authenticate: any of basic, bearer and certificate, or none. Empty: as on the broker's
    first listener. The services' own Kafka clients take their settings with the prefix ottla.services.client.
ottla.services.host | string | "" | high | read-only | any | active
    The address on which the schema registry, Connect, SQL and the console listen. Empty: that of the broker's first
    listener.
ottla.services.sasl.mechanisms | list | "" | low | read-only | any | active
    The SASL mechanisms with which the HTTP services verify a password, in this order. Empty: those of the broker's first
    listener.
ottla.services.tls.enable | boolean | true | medium | read-only | any | active
    Whether the HTTP services use HTTPS if the broker's first listener has TLS. They have its stores, unless ssl.*
    settings are given with the prefix ottla.services.
ottla.services.trusted.proxies | list | "" | medium | read-only | any | active
    The IP addresses or networks of reverse proxies in front of the HTTP services. Their X-Forwarded-For header names
    the client whose failed logins are counted. Empty: all clients of a proxy share one limit.
ottla.services.worker.processes | int | 0 | medium | read-only | 0.. | active
    Maximum number of worker processes for SQL queries and connector tasks; 0 for one per core, within the limits of a container.
    They start on demand.
ottla.services.worker.timeout.ms | int | 60000 | low | read-only | 1000.. | active
    How long the event loop of a worker process may be blocked before the process is killed and its jobs restart.
ottla.stop.timeout.ms | int | 900 | medium | read-only | 0.. | active
    How long a clean shutdown waits for in-flight requests.
confluent.balancer.enable | boolean | false | high | cluster-wide | any | active
    Whether the controller keeps the brokers balanced: it fills new brokers, relieves nearly full disks and replaces the
    replicas of lost brokers. Set it on all nodes, or as the cluster's default. Turning it off cancels its moves.
confluent.balancer.exclude.topic.names | list | "" | medium | cluster-wide | any | active
    Topics that the balancer changes only to replace a lost replica or to relieve a disk.
confluent.balancer.exclude.topic.prefixes | list | "" | medium | cluster-wide | any | active
    The same for all topics whose names begin with one of these prefixes.
confluent.balancer.heal.broker.failure.threshold.ms | long | 3600000 | high | cluster-wide | -1.. | active
    How long a broker may be down before the balancer replaces its replicas; -1 for never.
confluent.balancer.throttle.bytes.per.second | long | 10485760 | high | cluster-wide | 1.. | active
    Bytes per second at which each broker copies the replicas that the balancer moves to it, in addition to what
    producers write to them meanwhile.
confluent.missing.id.cache.ttl.sec | long | 60 | low | read-only | any | inert
    Ottla rejects a schema id only after asking the registry again.
confluent.missing.id.query.range | int | 200 | low | read-only | any | inert
    Ottla looks up every unknown schema id.
confluent.missing.schema.cache.ttl.sec | long | 60 | low | read-only | any | inert
    Ottla rejects a schema only after asking the registry again.
confluent.schema.registry.max.cache.size | int | 10000 | low | read-only | 1.. | active
    Maximum number of accepted schemas that schema validation caches; each topic's count separately.
confluent.schema.registry.max.retries | int | 1 | low | read-only | 0.. | active
    Retries of a request to the schema registry after a retriable error.
confluent.schema.registry.retries.wait.ms | int | 0 | low | read-only | 0.. | active
    The initial backoff between those retries.
confluent.schema.registry.url | string | null | medium | read-only | any | active
    Comma-separated URLs of the registry for schema validation; by default that of `ottla start`. Set it on brokers and
    controllers. Credentials and TLS are confluent.basic.auth.*, confluent.bearer.auth.* and confluent.ssl.*.
allow.everyone.if.no.acl.found | boolean | false | medium | read-only | any | active
    Whether all users may use a resource for which there is no ACL at all.
super.users | string | "" | medium | read-only | any | active
    Principals that are allowed everything, whatever the ACLs are, separated by semicolons: User:admin;User:node.
"""  # noqa: E501 - a row is one line


class Difference(NamedTuple):
    """A default that differs from Kafka's, with the reason."""

    name: str
    default: str
    reason: str


DIFFERENCES: Final = (
    Difference(
        "controller.listener.names", "CONTROLLER", "required by Kafka; lets a node start without a configuration file"
    ),
    Difference(
        "default.replication.factor",
        "-1",
        "3, or the number of brokers if lower, so that a cluster survives a lost disk",
    ),
    Difference(
        "group.initial.rebalance.delay.ms",
        "-1",
        "3000 as in Kafka, but 0 in a single-broker cluster, so that the first consumer does not wait",
    ),
    Difference(
        "listeners",
        "PLAINTEXT://127.0.0.1:9092",
        "this listener has no TLS or authentication, so only local clients may connect",
    ),
    Difference("log.dir", ".ottla", "data stays with the project, and /tmp may be cleared"),
    Difference("node.id", "1", "required by Kafka; lets a node start without a configuration file"),
    Difference(
        "offsets.topic.replication.factor",
        "-1",
        "3, or the number of brokers if lower, so that a single node works without configuration",
    ),
    Difference(
        "process.roles", "broker,controller", "required by Kafka; lets a node start without a configuration file"
    ),
    Difference(
        "sasl.server.max.receive.size", "65536", "bounds the memory that clients can occupy before they authenticate"
    ),
    Difference(
        "share.coordinator.state.topic.min.isr",
        "-1",
        "2, or the number of brokers if lower, so that a single node works without configuration",
    ),
    Difference(
        "share.coordinator.state.topic.replication.factor",
        "-1",
        "3, or the number of brokers if lower, so that a single node works without configuration",
    ),
    Difference(
        "socket.listen.backlog.size",
        "1024",
        "connections beyond the backlog are retried only after a second, which slows down bursts of clients",
    ),
    Difference(
        "socket.receive.buffer.bytes",
        "262144",
        "large requests take few reads; a still larger buffer fills with small requests that clients would "
        "otherwise batch, which lowers throughput with many partitions",
    ),
    Difference(
        "transaction.state.log.min.isr",
        "-1",
        "2, or the number of brokers if lower, so that a single node works without configuration",
    ),
    Difference(
        "transaction.state.log.replication.factor",
        "-1",
        "3, or the number of brokers if lower, so that a single node works without configuration",
    ),
)
