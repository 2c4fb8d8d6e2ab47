"""Share groups and streams groups. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
errors.deadletterqueue.auto.create.topics.enable | boolean | false | medium | cluster-wide | any | active
    Create the dead-letter topic of a share group if it does not exist.
errors.deadletterqueue.topic.name.prefix | string | dlq. | medium | cluster-wide | any | active
    Required prefix of the dead-letter topics of share groups; empty allows any name.
group.share.assignment.interval.ms | int | 1000 | medium | cluster-wide | 0.. | active
    Minimum interval between assignments of a share group.
group.share.assignor.offload.enable | boolean | true | medium | cluster-wide | any | inert internal
    Whether the Java coordinator computes the assignments of share groups in a background thread.
group.share.assignors | list | simple | medium | read-only | some | planned
    Server-side assignor of share groups. Ottla always uses simple.
group.share.delivery.count.limit | int | 5 | medium | read-only | 2..10 | active
    Maximum delivery attempts for a record in a share group.
group.share.dlq.manager.class.name | string
| org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager | medium | read-only | any | inert internal
    Java class that writes to the dead-letter topics of share groups.
group.share.heartbeat.interval.ms | int | 5000 | medium | read-only | 1.. | active
    Heartbeat interval for members of share groups.
group.share.initialize.retry.interval.ms | int | 30000 | low | read-only | 1.. | active internal
    Backoff before the initialization of share group state is retried.
group.share.max.assignment.interval.ms | int | 15000 | medium | read-only | 0.. | active
    Upper bound for a group's assignment interval.
group.share.max.delivery.count.limit | int | 10 | medium | read-only | 5..25 | active
    Upper bound for a group's delivery count.
group.share.max.heartbeat.interval.ms | int | 15000 | medium | read-only | 1.. | active
    Upper bound for a group's heartbeat interval.
group.share.max.partition.max.record.locks | int | 4000 | medium | read-only | 2000..10000 | active
    Upper bound for a group's record locks per partition.
group.share.max.record.lock.duration.ms | int | 60000 | medium | read-only | 30000..3600000 | active
    Upper bound for a group's record lock duration.
group.share.max.session.timeout.ms | int | 60000 | medium | read-only | 1.. | active
    Upper bound for a group's session timeout.
group.share.max.share.sessions | int | 2000 | medium | read-only | 1.. | active
    Maximum number of share sessions on a broker.
group.share.max.size | int | 200 | medium | read-only | 1..1000 | active
    Maximum number of members of one share group.
group.share.min.assignment.interval.ms | int | 0 | medium | read-only | 0.. | active
    Lower bound for a group's assignment interval.
group.share.min.delivery.count.limit | int | 2 | medium | read-only | 2..5 | active
    Lower bound for a group's delivery count.
group.share.min.heartbeat.interval.ms | int | 5000 | medium | read-only | 1.. | active
    Lower bound for a group's heartbeat interval.
group.share.min.partition.max.record.locks | int | 100 | medium | read-only | 100..2000 | active
    Lower bound for a group's record locks per partition.
group.share.min.record.lock.duration.ms | int | 15000 | medium | read-only | 1000..30000 | active
    Lower bound for a group's record lock duration.
group.share.min.session.timeout.ms | int | 45000 | medium | read-only | 1.. | active
    Lower bound for a group's session timeout.
group.share.partition.max.record.locks | int | 2000 | medium | read-only | 100..10000 | active
    Maximum number of record locks per partition.
group.share.persister.class.name | string
| org.apache.kafka.server.share.persister.DefaultStatePersister | medium | read-only | any | inert internal
    Java class that stores the state of share groups.
group.share.record.lock.duration.ms | int | 30000 | medium | read-only | 1000..3600000 | active
    How long a delivered record stays locked for its consumer.
group.share.session.timeout.ms | int | 45000 | medium | read-only | 1.. | active
    Session timeout: a member of a share group that sends no heartbeat for this long is removed.
group.streams.acceptable.recovery.lag | long | 10000 | medium | read-only | 0.. | active internal
    Maximum changelog lag at which a member of a streams group can get an active task.
group.streams.assignment.interval.ms | int | 1000 | medium | cluster-wide | 0.. | active
    Minimum interval between assignments of a streams group.
group.streams.assignor.offload.enable | boolean | true | medium | cluster-wide | any | inert internal
    Whether the Java coordinator computes the assignments of streams groups in a background thread.
group.streams.assignors | list | sticky | medium | read-only | some | planned
    Server-side task assignors of streams groups. Ottla always uses sticky.
group.streams.heartbeat.interval.ms | int | 5000 | medium | read-only | 1.. | active
    Heartbeat interval for members of streams groups.
group.streams.initial.rebalance.delay.ms | int | 3000 | medium | read-only | 0.. | active
    How long a new streams group waits for more members.
group.streams.max.assignment.interval.ms | int | 15000 | medium | read-only | 0.. | active
    Upper bound for a group's assignment interval.
group.streams.max.heartbeat.interval.ms | int | 15000 | medium | read-only | 1.. | active
    Upper bound for a group's heartbeat interval.
group.streams.max.session.timeout.ms | int | 60000 | medium | read-only | 1.. | active
    Upper bound for a group's session timeout.
group.streams.max.size | int | 2147483647 | medium | read-only | 1.. | active
    Maximum number of members of one streams group.
group.streams.max.standby.replicas | int | 2 | medium | read-only | 0.. | active
    Upper bound for a group's standby replicas.
group.streams.max.warmup.replicas | int | 20 | medium | read-only | 0.. | planned internal
    Upper bound for a group's warm-up replicas.
group.streams.min.assignment.interval.ms | int | 0 | medium | read-only | 0.. | active
    Lower bound for a group's assignment interval.
group.streams.min.heartbeat.interval.ms | int | 5000 | medium | read-only | 1.. | active
    Lower bound for a group's heartbeat interval.
group.streams.min.session.timeout.ms | int | 45000 | medium | read-only | 1.. | active
    Lower bound for a group's session timeout.
group.streams.min.task.offset.interval.ms | int | 15000 | medium | read-only | 1.. | active internal
    Lower bound for a group's task offset interval.
group.streams.num.standby.replicas | int | 0 | medium | read-only | 0.. | active
    Standby replicas of each task's state.
group.streams.num.warmup.replicas | int | 2 | medium | read-only | 0.. | planned internal
    Maximum number of warm-up replicas in a streams group.
group.streams.rack.aware.assignment.tags | list | "" | low | read-only | any | active
    Client tags across whose values standby replicas are spread.
group.streams.session.timeout.ms | int | 45000 | medium | read-only | 1.. | active
    Session timeout: a member of a streams group that sends no heartbeat for this long is removed.
group.streams.task.offset.interval.ms | int | 60000 | medium | read-only | 1.. | active internal
    How often members of a streams group report the changelog offsets of their tasks.
group.streams.topology.description.plugin.class | class | null | medium | read-only | any | planned
    Java class that stores the topology descriptions of streams groups.
share.coordinator.append.linger.ms | int | -1 | medium | read-only | -1.. | active
    How long the share coordinator accumulates records before writing them; -1 adapts to the load.
share.coordinator.cached.buffer.max.bytes | int | 1048588 | medium | cluster-wide | 524288.. | inert
    Maximum size of a write buffer the Java share coordinator keeps.
share.coordinator.cold.partition.snapshot.interval.ms | int | 300000 | low | read-only | 1.. | active internal
    How often the state of an idle share partition is snapshotted.
share.coordinator.load.buffer.size | int | 5242880 | high | read-only | 1.. | active
    Bytes read at a time when share state is loaded.
share.coordinator.snapshot.update.records.per.snapshot | int | 500 | medium | read-only | 0..500 | active
    Updates of share state between snapshots.
share.coordinator.state.topic.compression.codec | int | 0 | high | read-only | any | active
    Compression codec of the share state topic, as Kafka's numeric id; 0 is none.
share.coordinator.state.topic.min.isr | short | 2 | high | read-only | or -1 1.. | active
    min.insync.replicas of the share state topic; -1 means 2, or the number of brokers if lower.
share.coordinator.state.topic.num.partitions | int | 50 | high | read-only | 1.. | active
    Number of partitions of the share state topic; must not change once it exists.
share.coordinator.state.topic.prune.interval.ms | int | 300000 | low | read-only | 1.. | active internal
    How often old records of the share state topic are removed.
share.coordinator.state.topic.replication.factor | short | 3 | high | read-only | or -1 1.. | active
    Replication factor of the share state topic; -1 means 3, or the number of brokers if lower.
share.coordinator.state.topic.segment.bytes | int | 104857600 | high | read-only | 1.. | active
    Segment size of the share state topic.
share.coordinator.threads | int | 1 | medium | read-only | 1.. | inert
    Threads of the Java share coordinator.
share.coordinator.write.timeout.ms | int | 5000 | high | read-only | 1.. | active
    Maximum wait for a write of share state to be replicated.
"""
