"""Group configurations. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
consumer.assignment.interval.ms | int | 1000 | medium | cluster-wide | 0.. | active
    Minimum interval between assignments of the consumer group.
consumer.assignor.offload.enable | boolean | true | medium | cluster-wide | any | inert internal
    Whether the Java coordinator computes the assignments of the consumer group in a background thread.
consumer.heartbeat.interval.ms | int | 5000 | medium | cluster-wide | 1.. | active
    Heartbeat interval for members of the consumer group.
consumer.session.timeout.ms | int | 45000 | medium | cluster-wide | 1.. | active
    Session timeout: a member of the consumer group that sends no heartbeat for this long is removed.
errors.deadletterqueue.copy.record.enable | boolean | false | medium | cluster-wide | any | active
    Copy an undeliverable record to the dead-letter topic, instead of only headers that describe it.
errors.deadletterqueue.topic.name | string | "" | medium | cluster-wide | any | active
    Dead-letter topic of the share group; empty means none.
ottla.deadletterqueue.author | string | "" | low | cluster-wide | any | active internal
    The user whose ACLs apply to the dead letters of the share group; the broker sets it.
share.assignment.interval.ms | int | 1000 | medium | cluster-wide | 0.. | active
    Minimum interval between assignments of the share group.
share.assignor.offload.enable | boolean | true | medium | cluster-wide | any | inert internal
    Whether the Java coordinator computes the assignments of the share group in a background thread.
share.auto.offset.reset | string | latest | medium | cluster-wide | share-reset | active
    Where a share group starts without committed state: latest, earliest or by_duration:PnDTnHnMn.nS.
share.delivery.count.limit | int | 5 | medium | cluster-wide | 2.. | active
    Maximum delivery attempts for a record in the share group.
share.heartbeat.interval.ms | int | 5000 | medium | cluster-wide | 1.. | active
    Heartbeat interval for members of the share group.
share.isolation.level | string
| read_uncommitted | medium | cluster-wide | one read_committed read_uncommitted | active
    Whether a share group sees records of open and aborted transactions. If this is not set, a group reads a partition
    as read_committed from the first transaction of an event store on.
share.partition.max.record.locks | int | 2000 | medium | cluster-wide | 100.. | active
    Maximum number of record locks per partition.
share.record.lock.duration.ms | int | 30000 | medium | cluster-wide | 1000.. | active
    How long a delivered record stays locked for its consumer.
share.renew.acknowledge.enable | boolean | true | medium | cluster-wide | any | active
    Whether members may renew the lock of a record.
share.session.timeout.ms | int | 45000 | medium | cluster-wide | 1.. | active
    Session timeout: a member of the share group that sends no heartbeat for this long is removed.
streams.acceptable.recovery.lag | long | 10000 | medium | cluster-wide | 0.. | active internal
    Maximum changelog lag at which a member can get an active task.
streams.assignment.interval.ms | int | 1000 | medium | cluster-wide | 0.. | active
    Minimum interval between assignments of the streams group.
streams.assignor.name | string | null | medium | cluster-wide | any | active
    Task assignor of the streams group, one of group.streams.assignors.
streams.assignor.offload.enable | boolean | true | medium | cluster-wide | any | inert internal
    Whether the Java coordinator computes the assignments of the streams group in a background thread.
streams.heartbeat.interval.ms | int | 5000 | medium | cluster-wide | 1.. | active
    Heartbeat interval for members of the streams group.
streams.initial.rebalance.delay.ms | int | 3000 | medium | cluster-wide | 0.. | active
    How long a new streams group waits for more members.
streams.num.standby.replicas | int | 0 | medium | cluster-wide | 0.. | active
    Standby replicas of each task's state.
streams.num.warmup.replicas | int | 2 | medium | cluster-wide | 0.. | planned internal
    Maximum number of warm-up replicas.
streams.rack.aware.assignment.tags | list | "" | low | cluster-wide | any | active
    Client tags across whose values standby replicas are spread.
streams.session.timeout.ms | int | 45000 | medium | cluster-wide | 1.. | active
    Session timeout: a member of the streams group that sends no heartbeat for this long is removed.
streams.task.offset.interval.ms | int | 60000 | medium | cluster-wide | 1.. | active internal
    How often members report the changelog offsets of their tasks.
"""
