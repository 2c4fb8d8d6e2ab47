"""Transactions. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
add.partitions.to.txn.retry.backoff.max.ms | int | 100 | high | read-only | 0.. | active
    Maximum time the broker retries adding a partition to a transaction.
add.partitions.to.txn.retry.backoff.ms | int | 20 | high | read-only | 1.. | active
    Backoff between attempts to add a partition to a transaction.
transaction.abort.timed.out.transaction.cleanup.interval.ms | int | 10000 | low | read-only | 1.. | active
    How often timed-out transactions are aborted.
transaction.max.timeout.ms | int | 900000 | high | read-only | 1.. | active
    Maximum timeout a producer may request for its transactions.
transaction.partition.verification.enable | boolean | true | low | cluster-wide | any | active
    Check that a partition belongs to the transaction before records are written.
transaction.remove.expired.transaction.cleanup.interval.ms | int | 3600000 | low | read-only | 1.. | active
    How often expired transactional ids are removed.
transaction.state.log.load.buffer.size | int | 5242880 | high | read-only | 1.. | active
    Bytes read at a time when transaction state is loaded.
transaction.state.log.min.isr | int | 2 | high | read-only | or -1 1.. | active
    min.insync.replicas of the transaction state topic; -1 means 2, or 1 while there is only one broker.
transaction.state.log.num.partitions | int | 50 | high | read-only | 1.. | active
    Number of partitions of the transaction state topic; must not change once it exists.
transaction.state.log.replication.factor | short | 3 | high | read-only | or -1 1.. | active
    Replication factor of the transaction state topic; -1 means 3, or the number of brokers if lower, and adds replicas
    when brokers join.
transaction.state.log.segment.bytes | int | 104857600 | high | read-only | 1.. | active
    Segment size of the transaction state topic.
transaction.two.phase.commit.enable | boolean | false | low | read-only | any | planned
    Let producers take part in an external two-phase commit.
transactional.id.expiration.ms | int | 604800000 | high | read-only | 1.. | active
    A transactional id that is unused for this long expires.
"""
