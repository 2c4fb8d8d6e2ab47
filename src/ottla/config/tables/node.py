"""The node, its registration and the metadata quorum. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
broker.heartbeat.interval.ms | int | 2000 | medium | read-only | any | active
    How often a broker sends a heartbeat to the controller.
broker.id | int | -1 | high | read-only | any | active
    Former name of node.id; both must agree if both are set.
broker.rack | string | null | medium | read-only | any | active
    Rack of this broker; replicas are spread over racks.
broker.session.timeout.ms | int | 9000 | medium | read-only | any | active
    A broker that sent no heartbeat for this long is fenced by the controller.
controller.listener.names | list | null | high | read-only | some | active
    Names of the listeners that serve the metadata quorum.
controller.performance.always.log.threshold.ms | long | 2000 | medium | read-only | 0.. | inert internal
    Controller events slower than this are always logged.
controller.performance.sample.period.ms | long | 60000 | medium | read-only | 100.. | inert internal
    How often the controller logs its performance.
controller.quorum.append.linger.ms | int | 25 | medium | read-only | 0.. | inert
    How long the leader of the quorum accumulates records before writing them.
controller.quorum.auto.join.enable | boolean | false | low | read-only | any | active
    Whether this controller joins the quorum as a voter automatically. Requires kraft.version 1.
controller.quorum.bootstrap.servers | list | "" | high | read-only | addresses | active
    Controller addresses for discovering the metadata quorum. The quorum is then dynamic: the voters are stored in the
    metadata and can change at run time. A new controller whose own address comes first bootstraps a cluster, unless
    another listed controller responds.
controller.quorum.election.backoff.max.ms | int | 1000 | high | read-only | 0.. | active
    Maximum random backoff between elections.
controller.quorum.election.timeout.ms | int | 1000 | high | read-only | 0.. | active
    How long a candidate waits for votes.
controller.quorum.fetch.max.bytes | int | 1048576 | low | read-only | 1.. | planned
    Maximum metadata bytes in one quorum fetch.
controller.quorum.fetch.snapshot.max.bytes | int | 1048576 | low | read-only | 1.. | planned
    Maximum bytes in one fetch of a metadata snapshot.
controller.quorum.fetch.timeout.ms | int | 2000 | high | read-only | 0.. | active
    A voter that could not fetch for this long starts an election.
controller.quorum.request.timeout.ms | int | 2000 | medium | read-only | 0.. | planned
    Maximum wait for a response within the quorum.
controller.quorum.retry.backoff.ms | int | 20 | low | read-only | 0.. | planned
    Backoff before a quorum request is retried.
controller.quorum.voters | list | "" | high | read-only | voters | active
    Voters of the metadata quorum, as ID@HOST:PORT separated by commas.
controller.socket.timeout.ms | int | 30000 | medium | read-only | any | inert
    Socket timeout of a connection to the controller.
default.replication.factor | int | 1 | medium | read-only | any | active
    Replication factor of topics that are auto-created or do not specify one.
delete.topic.enable | boolean | true | high | read-only | any | active
    Whether topics may be deleted.
initial.broker.registration.timeout.ms | int | 60000 | medium | read-only | any | active
    A broker that could not register for this long after startup shuts down.
internal.metadata.delete.delay.millis | long | 60000 | low | read-only | any | active internal
    Delay before files of the metadata log are removed.
internal.metadata.log.segment.bytes | int | null | low | read-only | any | active internal
    Segment size of the metadata log, for tests.
internal.metadata.max.batch.size.in.bytes | int | 8388608 | low | read-only | any | active internal
    Maximum size of a batch of the metadata log.
kafka.metrics.polling.interval.secs | int | 10 | low | read-only | 1.. | inert
    How often the Java broker's legacy metrics are read.
kafka.metrics.reporters | list | "" | low | read-only | any | inert
    Java classes that report the legacy metrics.
metadata.log.dir | string | null | high | read-only | any | active
    Directory of the metadata log; empty means the first of log.dirs.
metadata.log.max.record.bytes.between.snapshots | long | 20971520 | high | read-only | 1.. | active
    A snapshot of the metadata is written after this many bytes of records.
metadata.log.max.snapshot.interval.ms | long | 3600000 | high | read-only | 0.. | active
    A snapshot of the metadata is written at least this often if there are new records; 0 disables this.
metadata.log.segment.bytes | int | 1073741824 | high | read-only | 8388608.. | active
    Segment size of the metadata log.
metadata.log.segment.ms | long | 604800000 | high | read-only | any | active
    Maximum time before the metadata log rolls a new segment.
metadata.max.idle.interval.ms | int | 500 | low | read-only | 0.. | active
    How often an idle controller writes a no-op record; 0 disables this. A single node writes none unless this is set.
metadata.max.retention.bytes | long | 104857600 | high | read-only | any | active
    Old metadata segments and snapshots are deleted once their total size exceeds this.
metadata.max.retention.ms | long | 604800000 | high | read-only | any | active
    Old metadata segments and snapshots are deleted after this time.
node.id | int | null | high | read-only | 0.. | active
    Id of this node in the cluster.
process.roles | list | null | high | read-only | some-of broker controller | active
    Roles of this node: broker, controller or both.
"""
