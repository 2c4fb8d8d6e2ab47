"""Topic configurations. The form of a row is described in ``ottla.config.key``."""

from typing import Final

_PACKAGE: Final = "io.confluent.kafka.serializers.subject"
_STRATEGIES: Final = f"{_PACKAGE}.TopicNameStrategy {_PACKAGE}.RecordNameStrategy {_PACKAGE}.TopicRecordNameStrategy"

ROWS: Final = rf"""
cleanup.policy | list | delete | medium | cluster-wide | any-of compact delete | active
    Cleanup policy for old segments: delete, compact, both, or nothing when empty.
compression.gzip.level | int | -1 | medium | cluster-wide | or -1 1..9 | active
    Compression level when the broker compresses with gzip; -1 is the codec's default.
compression.lz4.level | int | 9 | medium | cluster-wide | 1..17 | active
    Compression level when the broker compresses with lz4.
compression.type | string | producer | medium | cluster-wide | one uncompressed zstd lz4 snappy gzip producer | active
    Compression codec of stored batches; producer keeps the producer's codec.
compression.zstd.level | int | 3 | medium | cluster-wide | -131072..22 | active
    Compression level when the broker compresses with zstd.
confluent.key.schema.validation | boolean | false | medium | cluster-wide | any | active
    Reject a record unless its key is null or has the id or GUID of a schema that is registered for the subject.
confluent.key.subject.name.strategy | string | {_PACKAGE}.TopicNameStrategy | medium | cluster-wide
| one {_STRATEGIES} | active
    The subject in which the schema of a key must be registered.
confluent.value.schema.validation | boolean | false | medium | cluster-wide | any | active
    Reject a record unless its value is null or has the id or GUID of a schema that is registered for the subject.
confluent.value.subject.name.strategy | string | {_PACKAGE}.TopicNameStrategy | medium | cluster-wide
| one {_STRATEGIES} | active
    The subject in which the schema of a value must be registered.
delete.retention.ms | long | 86400000 | medium | cluster-wide | 0.. | active
    How long a tombstone stays in a compacted log. It stays longer while a replica is out of sync.
errors.deadletterqueue.group.enable | boolean | false | medium | cluster-wide | any | active
    Allow share groups to use the topic as a dead-letter queue.
file.delete.delay.ms | long | 60000 | medium | cluster-wide | 0.. | active
    Delay before the file of a deleted segment is removed.
flush.messages | long | 9223372036854775807 | medium | cluster-wide | 1.. | active
    Flush the log to disk after this many records.
flush.ms | long | 9223372036854775807 | medium | cluster-wide | 0.. | active
    Flush the log to disk after this time.
follower.replication.throttled.replicas | list | "" | medium | cluster-wide | replicas | active
    Replicas throttled on the follower's side, as PARTITION:BROKER separated by commas, or *.
index.interval.bytes | int | 4096 | medium | cluster-wide | 0.. | active
    Bytes of records between two entries of the offset index.
internal.segment.bytes | int | null | medium | cluster-wide | any | active internal
    Segment size without the usual lower limit, for tests.
leader.replication.throttled.replicas | list | "" | medium | cluster-wide | replicas | active
    Replicas throttled on the leader's side, as PARTITION:BROKER separated by commas, or *.
local.retention.bytes | long | -2 | medium | cluster-wide | -2.. | active
    With remote storage, bytes kept locally; -2 means the value of retention.bytes.
local.retention.ms | long | -2 | medium | cluster-wide | -2.. | active
    With remote storage, time kept locally; -2 means the value of retention.ms.
max.compaction.lag.ms | long | 9223372036854775807 | medium | cluster-wide | 1.. | active
    Maximum time before a record is compacted.
max.decompressed.message.bytes | int | 2147483639 | medium | cluster-wide | 1..2147483639 | active
    Maximum size of a record in a compressed batch, after decompression. A lower value costs CPU time in each produce.
max.message.bytes | int | 1048588 | medium | cluster-wide | 0.. | active
    Maximum size of a record batch accepted, after compression.
message.timestamp.after.max.ms | long | 3600000 | medium | cluster-wide | 0.. | active
    How far in the future a record's timestamp may be.
message.timestamp.before.max.ms | long | 9223372036854775807 | medium | cluster-wide | 0.. | active
    How far in the past a record's timestamp may be.
message.timestamp.type | string | CreateTime | medium | cluster-wide | one CreateTime LogAppendTime | active
    Whether record timestamps are set by the producer (CreateTime) or the broker (LogAppendTime).
min.cleanable.dirty.ratio | double | 0.5 | medium | cluster-wide | 0..1 | active
    Ratio of dirty (uncompacted) bytes at which a log is compacted.
min.compaction.lag.ms | long | 0 | medium | cluster-wide | 0.. | active
    Minimum time before a record may be compacted.
min.insync.replicas | int | 1 | medium | cluster-wide | 1.. | active
    Minimum number of in-sync replicas for a write with acks=all to succeed.
ottla.erasure.deadline.ms | long | 172800000 | medium | cluster-wide | 1000.. | active
    Time after which no replica's files have an erased key. Its records are removed at once; its tombstone stays for
    half of this time, so that consumers see it.
ottla.key.index | boolean | false | medium | cluster-wide | any | active
    Index the records by key, for conditional appends (the header ottla.expected.offset) and the history of a key.
ottla.schema.validation | string | id | medium | cluster-wide | one id payload | active
    What confluent.key.schema.validation and confluent.value.schema.validation check: only the schema id, or also
    that the payload is valid for that schema.
preallocate | boolean | false | medium | cluster-wide | any | active
    Preallocate the file of a new segment.
remote.copy.lag.bytes | long | -1 | medium | cluster-wide | -1.. | active
    Bytes of newer records after which a segment is copied to remote storage; -1 means local.retention.bytes.
remote.copy.lag.ms | long | 0 | medium | cluster-wide | -1.. | active
    Age at which a segment is copied to remote storage; -1 means local.retention.ms.
remote.log.copy.disable | boolean | false | medium | cluster-wide | any | active
    Stop copying to remote storage; what is there stays readable.
remote.log.delete.on.disable | boolean | false | medium | cluster-wide | any | active
    Delete the remote copy when remote storage is turned off.
remote.storage.enable | boolean | false | medium | cluster-wide | any | active
    Keep old segments of the topic in remote storage; needs ottla.remote.storage.url on the brokers.
retention.bytes | long | -1 | medium | cluster-wide | any | active
    Size of a partition above which old segments are deleted; -1 means no limit.
retention.ms | long | 604800000 | medium | cluster-wide | -1.. | active
    Retention time in milliseconds; -1 means no limit.
segment.bytes | int | 1073741824 | medium | cluster-wide | 1048576.. | active
    Size at which a new segment is rolled.
segment.index.bytes | int | 10485760 | medium | cluster-wide | 4.. | active
    Maximum size of an index file; a full index rolls the segment.
segment.jitter.ms | long | 0 | medium | cluster-wide | 0.. | active
    Maximum random jitter in milliseconds subtracted from the roll time, so that segments do not all roll together.
segment.ms | long | 604800000 | medium | cluster-wide | 1.. | active
    Milliseconds after which a new segment is rolled.
unclean.leader.election.enable | boolean | false | medium | cluster-wide | any | active
    Allow a replica outside the ISR to become the leader when no other is left; can lose data.
"""
