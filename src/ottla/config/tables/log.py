"""Data directories, segments, retention and flushing. The form of a row is described in ``ottla.config.key``."""

from typing import Final

ROWS: Final = r"""
auto.create.topics.enable | boolean | true | high | read-only | any | active
    Create a missing topic when a client requests its metadata and allows auto-creation.
compression.gzip.level | int | -1 | medium | cluster-wide | or -1 1..9 | active
    Compression level when the broker compresses with gzip; -1 is the codec's default.
compression.lz4.level | int | 9 | medium | cluster-wide | 1..17 | active
    Compression level when the broker compresses with lz4.
compression.type | string | producer | high | cluster-wide | one uncompressed zstd lz4 snappy gzip producer | active
    Compression codec of stored batches; producer keeps the producer's codec.
compression.zstd.level | int | 3 | medium | cluster-wide | -131072..22 | active
    Compression level when the broker compresses with zstd.
cordoned.log.dirs | list | "" | medium | per-broker | any | active
    Log directories that get no new partitions; * means all.
log.cleaner.backoff.ms | long | 15000 | medium | cluster-wide | 0.. | active
    How long the log cleaner sleeps when there is nothing to compact.
log.cleaner.dedupe.buffer.size | long | 134217728 | medium | cluster-wide | any | active
    Memory for the log cleaner's deduplication buffer.
log.cleaner.delete.retention.ms | long | 86400000 | medium | cluster-wide | 0.. | active
    How long a tombstone stays in a compacted log. It stays longer while a replica is out of sync.
log.cleaner.enable | boolean | true | medium | read-only | any | active
    Whether compacted logs are cleaned, and old segments of compact,delete topics deleted.
log.cleaner.io.buffer.load.factor | double | 0.9 | medium | cluster-wide | any | active
    Maximum load factor of the log cleaner's deduplication buffer.
log.cleaner.io.buffer.size | int | 524288 | medium | cluster-wide | 0.. | active
    Memory for the log cleaner's I/O buffers.
log.cleaner.io.max.bytes.per.second | double | 1.7976931348623157E308 | medium | cluster-wide | any | active
    Throttle for the log cleaner's reads and writes, in bytes per second.
log.cleaner.max.compaction.lag.ms | long | 9223372036854775807 | medium | cluster-wide | 1.. | active
    Maximum time before a record is compacted.
log.cleaner.min.cleanable.ratio | double | 0.5 | medium | cluster-wide | 0..1 | active
    Ratio of dirty (uncompacted) bytes at which a log is compacted.
log.cleaner.min.compaction.lag.ms | long | 0 | medium | cluster-wide | 0.. | active
    Minimum time before a record may be compacted.
log.cleaner.threads | int | 1 | medium | cluster-wide | 0.. | active
    Number of logs compacted concurrently.
log.cleanup.policy | list | delete | medium | cluster-wide | any-of compact delete | active
    Cleanup policy for old segments: delete, compact or both.
log.dir | list | /tmp/kafka-logs | high | read-only | some | active
    Log directory; log.dirs takes precedence.
log.dir.failure.timeout.ms | long | 30000 | low | read-only | 1.. | planned
    A broker that cannot report a failed log directory to the controller for this long shuts down.
log.dirs | list | null | high | read-only | some | active
    Log directories; partitions are spread over them.
log.flush.interval.messages | long | 9223372036854775807 | high | cluster-wide | 1.. | active
    Flush a log to disk after this many records.
log.flush.interval.ms | long | null | high | cluster-wide | any | active
    Flush a log to disk after this time; empty means log.flush.scheduler.interval.ms.
log.flush.offset.checkpoint.interval.ms | int | 60000 | high | read-only | 0.. | active
    How often the recovery points are checkpointed.
log.flush.scheduler.interval.ms | long | 9223372036854775807 | high | read-only | any | active
    How often to check whether a log is due for a time-based flush.
log.flush.start.offset.checkpoint.interval.ms | int | 60000 | high | read-only | 0.. | active
    How often the log start offsets are checkpointed.
log.index.interval.bytes | int | 4096 | medium | cluster-wide | 0.. | active
    Bytes of records between two entries of the offset index.
log.index.size.max.bytes | int | 10485760 | medium | cluster-wide | 4.. | active
    Maximum size of an index file; a full index rolls the segment.
log.initial.task.delay.ms | long | 30000 | low | read-only | 0.. | inert internal
    Delay after startup before retention and checkpoints run for the first time. In Ottla, it is each task's interval.
log.local.retention.bytes | long | -2 | medium | cluster-wide | -2.. | active
    With remote storage, bytes kept locally; -2 means the value of log.retention.bytes.
log.local.retention.ms | long | -2 | medium | cluster-wide | -2.. | active
    With remote storage, time kept locally; -2 means the value of log.retention.ms.
log.message.timestamp.after.max.ms | long | 3600000 | medium | cluster-wide | 0.. | active
    How far in the future a record's timestamp may be.
log.message.timestamp.before.max.ms | long | 9223372036854775807 | medium | cluster-wide | 0.. | active
    How far in the past a record's timestamp may be.
log.message.timestamp.type | string | CreateTime | medium | cluster-wide | one CreateTime LogAppendTime | active
    Whether record timestamps are set by the producer (CreateTime) or the broker (LogAppendTime).
log.preallocate | boolean | false | medium | cluster-wide | any | active
    Preallocate the file of a new segment.
log.remote.copy.lag.bytes | long | -1 | medium | cluster-wide | -1.. | active
    Bytes of newer records after which a segment is copied to remote storage; -1 means log.local.retention.bytes.
log.remote.copy.lag.ms | long | 0 | medium | cluster-wide | -1.. | active
    Age at which a segment is copied to remote storage; -1 means log.local.retention.ms.
log.retention.bytes | long | -1 | high | cluster-wide | any | active
    Size of a partition above which old segments are deleted; -1 means no limit.
log.retention.check.interval.ms | long | 300000 | medium | read-only | 1.. | active
    How often segments are checked for retention.
log.retention.hours | int | 168 | high | read-only | any | active
    Retention time in hours; log.retention.minutes and log.retention.ms take precedence.
log.retention.minutes | int | null | high | read-only | any | active
    Retention time in minutes; log.retention.ms takes precedence.
log.retention.ms | long | null | high | cluster-wide | any | active
    Retention time in milliseconds; -1 means no limit.
log.roll.hours | int | 168 | high | read-only | 1.. | active
    Hours after which a new segment is rolled; log.roll.ms takes precedence.
log.roll.jitter.hours | int | 0 | high | read-only | 0.. | active
    Maximum random jitter in hours subtracted from the roll time; log.roll.jitter.ms takes precedence.
log.roll.jitter.ms | long | null | high | cluster-wide | any | active
    Maximum random jitter in milliseconds subtracted from the roll time, so that segments do not all roll together.
log.roll.ms | long | null | high | cluster-wide | any | active
    Milliseconds after which a new segment is rolled.
log.segment.bytes | int | 1073741824 | high | cluster-wide | 1048576.. | active
    Size at which a new segment is rolled.
log.segment.delete.delay.ms | long | 60000 | high | cluster-wide | 0.. | active
    Delay before the file of a deleted segment is removed.
max.decompressed.message.bytes | int | 2147483639 | medium | cluster-wide | 1..2147483639 | active
    Maximum size of a record in a compressed batch, after decompression.
message.max.bytes | int | 1048588 | high | cluster-wide | 0.. | active
    Maximum size of a record batch accepted, after compression.
min.insync.replicas | int | 1 | high | cluster-wide | 1.. | active
    Minimum number of in-sync replicas for a write with acks=all to succeed. If it is not set, a new topic with three or
    more replicas gets 2.
num.partitions | int | 1 | medium | read-only | 1.. | active
    Number of partitions of topics that are auto-created or do not specify one.
num.recovery.threads.per.data.dir | int | 2 | high | cluster-wide | 1.. | active
    Number of logs per directory recovered concurrently after an unclean shutdown.
offset.metadata.max.bytes | int | 4096 | high | read-only | any | active
    Maximum size of the metadata of an offset commit.
producer.id.expiration.check.interval.ms | int | 600000 | low | read-only | 1.. | active internal
    How often to check for expired producer ids.
producer.id.expiration.ms | int | 86400000 | low | cluster-wide | 1.. | active
    A producer id that wrote nothing for this long expires.
"""
