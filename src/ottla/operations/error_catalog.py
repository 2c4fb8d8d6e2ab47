"""The meaning of Kafka's errors and the advice for each, for `ottla explain`, the reference and error messages.

A meaning is a clause without a full stop, so that it can follow `error:`. Advice exists if the user can do something.
"""

from typing import Final, NamedTuple

from ottla.client import ErrorCode, KafkaError


class Explanation(NamedTuple):
    """The explanation of an error."""

    text: str
    advice: str | None = None


_CLIENT_LIMIT: Final = "pass -X max.request.size=BYTES. The topic has a limit too: max.message.bytes."
_CLIENT_RETRIES: Final = "clients retry automatically; if the error persists, run `ottla doctor`."
_BROKERS: Final = "`ottla cluster brokers` lists the brokers, `ottla doctor` diagnoses the cluster."
_NOT_ALLOWED: Final = (
    "add the missing ACL with `ottla acl allow`; `ottla acl explain` names the rule that denies access."
)
_ONE_AT_A_TIME: Final = "run only one instance with this id, or give each a unique id."
_IDLE_MEMBERS: Final = "stop the group's members, or wait until the group is stable: `ottla group describe`."
_TOKENS: Final = "create a new delegation token, and set it in the client's sasl.jaas.config."
_BETWEEN_BROKERS: Final = "the brokers resolve this automatically; if the error persists, check their logs."
_VOTERS: Final = "`ottla cluster quorum` shows the voters."

MEANINGS: Final = {
    ErrorCode.UNKNOWN_SERVER_ERROR: Explanation(
        "the broker hit an unexpected error", "check the broker's log for the cause."
    ),
    ErrorCode.NONE: Explanation("the request succeeded without error"),
    ErrorCode.OFFSET_OUT_OF_RANGE: Explanation(
        "the offset is outside the partition's range: its records were deleted, or it is past the log end",
        "consume from -o start or -o end; `ottla offsets TOPIC` shows the valid range.",
    ),
    ErrorCode.CORRUPT_MESSAGE: Explanation(
        "a record batch is corrupt: its checksum or size is wrong",
        "`ottla doctor` names a damaged object of tiered storage; `ottla doctor DIRECTORY` verifies every batch of a "
        "stopped broker.",
    ),
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: Explanation(
        "the topic or partition does not exist",
        "`ottla topic list` lists the topics; `ottla topic create` creates one.",
    ),
    ErrorCode.INVALID_FETCH_SIZE: Explanation(
        "the requested fetch size is invalid", "set fetch.max.bytes to more than 0."
    ),
    ErrorCode.LEADER_NOT_AVAILABLE: Explanation(
        "the partition has no leader: the topic was just created, or the brokers with its replicas are down",
        "`ottla topic describe` shows which partition has no leader; `ottla doctor` shows why.",
    ),
    ErrorCode.NOT_LEADER_OR_FOLLOWER: Explanation(
        "the broker is no longer the leader of this partition, or has no replica of it",
        "retry: clients refresh their metadata to find the new leader. `ottla topic describe` shows it.",
    ),
    ErrorCode.REQUEST_TIMED_OUT: Explanation(
        "the request timed out on the broker",
        "`ottla doctor` checks for slow or unreachable brokers.",
    ),
    ErrorCode.BROKER_NOT_AVAILABLE: Explanation("the required broker is not running", _BROKERS),
    ErrorCode.REPLICA_NOT_AVAILABLE: Explanation(
        "a replica of the partition is missing or not ready",
        "`ottla topic describe` shows which replicas are in the ISR.",
    ),
    ErrorCode.MESSAGE_TOO_LARGE: Explanation(
        "a record or batch exceeds the topic's size limit or the client's max.request.size",
        "send smaller records, or raise the topic's limit: `ottla topic alter NAME -c max.message.bytes=N`.",
    ),
    ErrorCode.STALE_CONTROLLER_EPOCH: Explanation(
        "a broker received a request from a former controller", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_METADATA_TOO_LARGE: Explanation(
        "the metadata string of an offset commit is too long",
        "commit shorter metadata, or raise offset.metadata.max.bytes on the brokers.",
    ),
    ErrorCode.NETWORK_EXCEPTION: Explanation(
        "the connection to the broker was lost before the response arrived", _BROKERS
    ),
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: Explanation(
        "the group or transaction coordinator is still loading its state", _CLIENT_RETRIES
    ),
    ErrorCode.COORDINATOR_NOT_AVAILABLE: Explanation(
        "no coordinator is currently available for this group or transactional id",
        "run `ottla cluster health`: __consumer_offsets or __transaction_state may have no leader.",
    ),
    ErrorCode.NOT_COORDINATOR: Explanation(
        "another broker is now the coordinator of this group or transactional id", _CLIENT_RETRIES
    ),
    ErrorCode.INVALID_TOPIC_EXCEPTION: Explanation(
        "the topic name is invalid, or clients may not write to this internal topic",
        "use at most 249 letters, digits, '.', '_' and '-'.",
    ),
    ErrorCode.RECORD_LIST_TOO_LARGE: Explanation(
        "a record batch is larger than the topic's segment size",
        "send smaller batches (batch.size), or raise the topic's segment.bytes.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS: Explanation(
        "there are fewer in-sync replicas than the topic's min.insync.replicas: nothing was written",
        "start more brokers, or lower the topic's min.insync.replicas. If the message names schema validation or the "
        "key index instead, the broker's log has the cause.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: Explanation(
        "the records were written, but the ISR then shrank below min.insync.replicas",
        "start more brokers, or lower the topic's min.insync.replicas. A retry may write duplicates.",
    ),
    ErrorCode.INVALID_REQUIRED_ACKS: Explanation("the producer's acks value is invalid", "set acks to all, 1 or 0."),
    ErrorCode.ILLEGAL_GENERATION: Explanation(
        "the group has rebalanced since this member joined, so its partitions may have been reassigned", _IDLE_MEMBERS
    ),
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: Explanation(
        "the member has no assignor or protocol in common with the other members of the group",
        "give all members the same partition.assignment.strategy and group.protocol.",
    ),
    ErrorCode.INVALID_GROUP_ID: Explanation("the group id is empty or invalid", "use a non-empty group id."),
    ErrorCode.UNKNOWN_MEMBER_ID: Explanation(
        "the coordinator does not know this member: it left, its session timed out, or it never joined",
        "clients rejoin automatically. To change the offsets of a group from outside, stop its members first.",
    ),
    ErrorCode.INVALID_SESSION_TIMEOUT: Explanation(
        "the member's session.timeout.ms is outside the range that the brokers allow",
        "keep it between the brokers' group.min.session.timeout.ms and group.max.session.timeout.ms.",
    ),
    ErrorCode.REBALANCE_IN_PROGRESS: Explanation(
        "the group is rebalancing, and its members must rejoin", _IDLE_MEMBERS
    ),
    ErrorCode.INVALID_COMMIT_OFFSET_SIZE: Explanation(
        "the offset commit is too large",
        "commit shorter metadata, or fewer partitions at once.",
    ),
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: Explanation(
        "this user is not authorized for this operation on the topic", _NOT_ALLOWED
    ),
    ErrorCode.GROUP_AUTHORIZATION_FAILED: Explanation(
        "this user is not authorized for this operation on the group", _NOT_ALLOWED
    ),
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: Explanation(
        "this user is not authorized for this operation on the cluster", _NOT_ALLOWED
    ),
    ErrorCode.INVALID_TIMESTAMP: Explanation(
        "a record's timestamp differs from the broker's clock by more than the topic allows",
        "keep timestamps within the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms.",
    ),
    ErrorCode.UNSUPPORTED_SASL_MECHANISM: Explanation(
        "the broker does not support the requested SASL mechanism",
        "set sasl.mechanism to one that the broker has enabled.",
    ),
    ErrorCode.ILLEGAL_SASL_STATE: Explanation(
        "the client skipped required SASL authentication, or attempted it where the broker does not expect it",
        "set security.protocol to match the listener: SASL_PLAINTEXT or SASL_SSL.",
    ),
    ErrorCode.UNSUPPORTED_VERSION: Explanation(
        "the broker does not support the required API version",
        "`ottla cluster apis` lists the supported versions; the broker may be too old for this operation.",
    ),
    ErrorCode.TOPIC_ALREADY_EXISTS: Explanation(
        "a topic with this name already exists", "choose another name, or pass --if-not-exists."
    ),
    ErrorCode.INVALID_PARTITIONS: Explanation(
        "the number of partitions is invalid",
        "the partition count can only increase: request more than the topic has.",
    ),
    ErrorCode.INVALID_REPLICATION_FACTOR: Explanation(
        "the replication factor is invalid or exceeds the number of brokers",
        "use a replication factor no larger than the number of brokers.",
    ),
    ErrorCode.INVALID_REPLICA_ASSIGNMENT: Explanation(
        "the replica assignment of a partition is invalid",
        "use ids from `ottla cluster brokers`, each at most once per partition.",
    ),
    ErrorCode.INVALID_CONFIG: Explanation(
        "a configuration key is unknown, or its value is invalid",
        "`ottla config table --scope topic` lists the keys and their valid values.",
    ),
    ErrorCode.NOT_CONTROLLER: Explanation(
        "this node is not the active controller", "retry; `ottla cluster quorum` shows the active controller."
    ),
    ErrorCode.INVALID_REQUEST: Explanation(
        "the request is inconsistent or incomplete",
        "see the error message for the cause.",
    ),
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: Explanation(
        "the topic's message format is too old for this operation",
        "copy the records to a new topic: `ottla consume OLD -e -f json | ottla produce NEW -f json`.",
    ),
    ErrorCode.POLICY_VIOLATION: Explanation(
        "the request violates a policy configured on the brokers",
        "see the error message for the reason; an administrator can change the policy.",
    ),
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER: Explanation(
        "an idempotent producer's sequence numbers have a gap: earlier records are missing",
        "restart the producer, and check which of its last records were written.",
    ),
    ErrorCode.DUPLICATE_SEQUENCE_NUMBER: Explanation(
        "the broker already has these records from the idempotent producer"
    ),
    ErrorCode.INVALID_PRODUCER_EPOCH: Explanation(
        "this producer was fenced by a newer one with the same transactional id", _ONE_AT_A_TIME
    ),
    ErrorCode.INVALID_TXN_STATE: Explanation(
        "the operation is not valid in the transaction's current state",
        "`ottla txn describe` shows the state; restarting the producer aborts its open transaction.",
    ),
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: Explanation(
        "the transactional id is now assigned to another producer id, or has expired",
        "restart the producer.",
    ),
    ErrorCode.INVALID_TRANSACTION_TIMEOUT: Explanation(
        "the producer's transaction.timeout.ms exceeds the brokers' maximum",
        "keep it at or below the brokers' transaction.max.timeout.ms.",
    ),
    ErrorCode.CONCURRENT_TRANSACTIONS: Explanation(
        "the previous transaction with this transactional id is still completing", _CLIENT_RETRIES
    ),
    ErrorCode.TRANSACTION_COORDINATOR_FENCED: Explanation(
        "a former transaction coordinator tried to complete a transaction",
        "the new coordinator completes it; `ottla txn find-hanging` lists transactions that stay open.",
    ),
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: Explanation(
        "this user is not authorized to use the transactional id", _NOT_ALLOWED
    ),
    ErrorCode.SECURITY_DISABLED: Explanation(
        "the brokers have no authorizer, so ACLs are not available", "set authorizer.class.name on the brokers."
    ),
    ErrorCode.OPERATION_NOT_ATTEMPTED: Explanation(
        "this part of the request was not attempted, because another part failed",
        "fix the part that failed, and retry the request.",
    ),
    ErrorCode.KAFKA_STORAGE_ERROR: Explanation(
        "the broker could not read or write the partition's files, or a disk is full",
        "`ottla cluster health` names the log directories that are full or have failed. "
        "For a tiered topic, the bucket may be failing, or the broker may lack ottla.remote.storage.url.",
    ),
    ErrorCode.LOG_DIR_NOT_FOUND: Explanation(
        "the broker has no such log directory", "`ottla cluster logdirs` lists the log directories."
    ),
    ErrorCode.SASL_AUTHENTICATION_FAILED: Explanation(
        "authentication failed: the broker rejected the user name or password",
        "check sasl.username, sasl.password and sasl.mechanism. A user of `ottla user` needs SCRAM-SHA-512 or "
        "SCRAM-SHA-256, not PLAIN.",
    ),
    ErrorCode.UNKNOWN_PRODUCER_ID: Explanation(
        "the broker has no state for this producer id: its records were deleted, or the id expired",
        "restart the producer.",
    ),
    ErrorCode.REASSIGNMENT_IN_PROGRESS: Explanation(
        "a reassignment of the partition is in progress",
        "wait for it to complete; `ottla topic describe` shows the replicas.",
    ),
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED: Explanation(
        "delegation tokens are not enabled on the brokers", "set delegation.token.secret.key on the brokers."
    ),
    ErrorCode.DELEGATION_TOKEN_NOT_FOUND: Explanation("the delegation token was not found", _TOKENS),
    ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH: Explanation(
        "the delegation token belongs to another user", "use it as its owner, or as one of its renewers."
    ),
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: Explanation(
        "managing delegation tokens requires a connection that is authenticated, and not with a token",
        "connect with SASL or with a client certificate.",
    ),
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED: Explanation(
        "this user is not authorized to use the delegation token", _NOT_ALLOWED
    ),
    ErrorCode.DELEGATION_TOKEN_EXPIRED: Explanation("the delegation token has expired", _TOKENS),
    ErrorCode.INVALID_PRINCIPAL_TYPE: Explanation(
        "only users can own or renew a delegation token", "write the principal as User:NAME."
    ),
    ErrorCode.NON_EMPTY_GROUP: Explanation(
        "the group still has members", "stop its members first; `ottla group describe` lists them."
    ),
    ErrorCode.GROUP_ID_NOT_FOUND: Explanation("the group does not exist", "`ottla group list` lists the groups."),
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND: Explanation(
        "the broker evicted the consumer's fetch session from its cache", _CLIENT_RETRIES
    ),
    ErrorCode.INVALID_FETCH_SESSION_EPOCH: Explanation(
        "the consumer's fetch session epoch does not match the broker's", _CLIENT_RETRIES
    ),
    ErrorCode.LISTENER_NOT_FOUND: Explanation(
        "the partition's leader has no listener with the name that this client connected to",
        "give all brokers the same listener names in advertised.listeners.",
    ),
    ErrorCode.TOPIC_DELETION_DISABLED: Explanation(
        "topic deletion is disabled on the brokers", "set delete.topic.enable=true on the brokers."
    ),
    ErrorCode.FENCED_LEADER_EPOCH: Explanation("the client's leader epoch is older than the broker's", _CLIENT_RETRIES),
    ErrorCode.UNKNOWN_LEADER_EPOCH: Explanation(
        "the client's leader epoch is newer than the broker's", _CLIENT_RETRIES
    ),
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: Explanation(
        "the client or the broker does not support the compression codec of the records",
        "produce with another codec, such as `-z none`.",
    ),
    ErrorCode.STALE_BROKER_EPOCH: Explanation(
        "the request carries the epoch of a broker that has since restarted", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_NOT_AVAILABLE: Explanation(
        "the high watermark of a newly elected leader has not caught up yet", _CLIENT_RETRIES
    ),
    ErrorCode.MEMBER_ID_REQUIRED: Explanation(
        "a new member must rejoin with the member id that the coordinator assigned",
        "clients do this automatically.",
    ),
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE: Explanation(
        "the preferred replica cannot become the leader: its broker is down or out of sync", _BROKERS
    ),
    ErrorCode.GROUP_MAX_SIZE_REACHED: Explanation(
        "the group has reached its maximum number of members", "stop members, or raise group.max.size on the brokers."
    ),
    ErrorCode.FENCED_INSTANCE_ID: Explanation(
        "this static member was fenced by another with the same group.instance.id", _ONE_AT_A_TIME
    ),
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE: Explanation(
        "no replica that is eligible to be leader is online",
        "start a broker that hosts a replica of the partition: `ottla topic describe`.",
    ),
    ErrorCode.ELECTION_NOT_NEEDED: Explanation("the partition needs no leader election"),
    ErrorCode.NO_REASSIGNMENT_IN_PROGRESS: Explanation("the partition has no reassignment in progress to cancel"),
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: Explanation(
        "offsets cannot be deleted while the group is subscribed to the topic", "stop the group's members first."
    ),
    ErrorCode.INVALID_RECORD: Explanation(
        "the broker rejected a record, such as one without a key for a compacted topic, or without a valid schema",
        "a compacted topic requires a key (-k or -K), and one with schema validation --schema or --key-schema. "
        "A conditional append needs the offset of its key's latest record, and the key's default partition.",
    ),
    ErrorCode.UNSTABLE_OFFSET_COMMIT: Explanation(
        "the group has offsets pending in an open transaction",
        "wait for the transaction to complete; `ottla txn find-hanging` shows whether it is hanging.",
    ),
    ErrorCode.THROTTLING_QUOTA_EXCEEDED: Explanation(
        "this user or client exceeded its quota for topic changes",
        "lower the request rate, or raise the client's quota.",
    ),
    ErrorCode.PRODUCER_FENCED: Explanation(
        "this producer was fenced by another with the same transactional id", _ONE_AT_A_TIME
    ),
    ErrorCode.RESOURCE_NOT_FOUND: Explanation(
        "the requested resource does not exist", "`ottla config list` lists the resources."
    ),
    ErrorCode.DUPLICATE_RESOURCE: Explanation("the request lists the same resource twice", "list each resource once."),
    ErrorCode.UNACCEPTABLE_CREDENTIAL: Explanation(
        "the brokers rejected the new credential or its parameters",
        "use SCRAM-SHA-256 or SCRAM-SHA-512 with 4,096 to 16,384 iterations, and a non-empty user name.",
    ),
    ErrorCode.INCONSISTENT_VOTER_SET: Explanation(
        "the sender or recipient of a quorum request is not a voter",
        "give all controllers the same controller.quorum.voters or controller.quorum.bootstrap.servers.",
    ),
    ErrorCode.INVALID_UPDATE_VERSION: Explanation(
        "the feature cannot be set to this level, or a partition's state has changed meanwhile",
        "`ottla cluster features` shows the supported levels. Upgrade or unregister a broker that lacks the level. "
        "`ottla cluster upgrade` does not lower levels.",
    ),
    ErrorCode.FEATURE_UPDATE_FAILED: Explanation(
        "the feature cannot be updated to this level",
        "`ottla cluster features` shows the supported levels.",
    ),
    ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE: Explanation(
        "the controller cannot deserialize the principal of a forwarded request",
        "give all brokers the same principal.builder.class.",
    ),
    ErrorCode.SNAPSHOT_NOT_FOUND: Explanation(
        "the controller has deleted the metadata snapshot that another node was fetching", _BETWEEN_BROKERS
    ),
    ErrorCode.POSITION_OUT_OF_RANGE: Explanation(
        "a node requested a position past the end of a metadata snapshot", _BETWEEN_BROKERS
    ),
    ErrorCode.UNKNOWN_TOPIC_ID: Explanation(
        "the topic id is unknown: the topic was deleted, or the broker's metadata is not up to date",
        "`ottla topic list -o wide` lists the topic ids.",
    ),
    ErrorCode.DUPLICATE_BROKER_REGISTRATION: Explanation(
        "another broker with the same node.id is running", "give each broker a unique node.id."
    ),
    ErrorCode.BROKER_ID_NOT_REGISTERED: Explanation("no broker with this id is registered", _BROKERS),
    ErrorCode.INCONSISTENT_TOPIC_ID: Explanation(
        "the topic was deleted and recreated with a different id", _CLIENT_RETRIES
    ),
    ErrorCode.INCONSISTENT_CLUSTER_ID: Explanation(
        "the request was meant for another cluster",
        "check the addresses: `ottla cluster info` shows the id of the cluster that they reach.",
    ),
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: Explanation(
        "the transactional id does not exist or has expired", "`ottla txn list` lists the transactional ids."
    ),
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR: Explanation(
        "the consumer switched between topic names and topic ids within a fetch session", _CLIENT_RETRIES
    ),
    ErrorCode.INELIGIBLE_REPLICA: Explanation(
        "a replica cannot join the ISR, because its broker is down or shutting down", _BETWEEN_BROKERS
    ),
    ErrorCode.NEW_LEADER_ELECTED: Explanation(
        "the change made another broker the leader of the partition", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE: Explanation(
        "the records have moved from the broker's disk to tiered storage",
        _BETWEEN_BROKERS,
    ),
    ErrorCode.FENCED_MEMBER_EPOCH: Explanation(
        "the coordinator fenced the member, which must give up its partitions and rejoin",
        "clients rejoin automatically; if the error persists, check for two members with the same id.",
    ),
    ErrorCode.UNRELEASED_INSTANCE_ID: Explanation(
        "another member of the group uses this group.instance.id", _ONE_AT_A_TIME
    ),
    ErrorCode.UNSUPPORTED_ASSIGNOR: Explanation(
        "the brokers do not support the requested assignor",
        "set group.remote.assignor to one of the brokers' group.consumer.assignors.",
    ),
    ErrorCode.STALE_MEMBER_EPOCH: Explanation(
        "the member epoch is stale: the member has not yet received the group's new assignment", _IDLE_MEMBERS
    ),
    ErrorCode.MISMATCHED_ENDPOINT_TYPE: Explanation(
        "a request for a controller reached a broker, or vice versa",
        "connect to a client listener in `listeners`, not to one in controller.listener.names.",
    ),
    ErrorCode.UNSUPPORTED_ENDPOINT_TYPE: Explanation(
        "the node does not support the requested endpoint type", "send the request to a broker instead of a controller."
    ),
    ErrorCode.UNKNOWN_CONTROLLER_ID: Explanation("the cluster has no controller with this id", _VOTERS),
    ErrorCode.UNKNOWN_SUBSCRIPTION_ID: Explanation(
        "the client pushed metrics for an outdated subscription", "clients fetch the new subscription automatically."
    ),
    ErrorCode.TELEMETRY_TOO_LARGE: Explanation(
        "the client's metrics exceed the broker's size limit",
        "subscribe to fewer metrics, or raise telemetry.max.bytes on the brokers.",
    ),
    ErrorCode.INVALID_REGISTRATION: Explanation(
        "the controller rejected a broker's registration",
        "check the logs of both for the incompatible setting or feature level.",
    ),
    ErrorCode.TRANSACTION_ABORTABLE: Explanation(
        "the transaction can no longer be committed, but the producer can continue after aborting it",
        "abort the transaction, and retry it from the beginning.",
    ),
    ErrorCode.INVALID_RECORD_STATE: Explanation(
        "a share group member acknowledged a record whose lock it no longer holds",
        "acknowledge sooner, or raise the group's share.record.lock.duration.ms. The record is redelivered.",
    ),
    ErrorCode.SHARE_SESSION_NOT_FOUND: Explanation("the broker has no share session for this member", _CLIENT_RETRIES),
    ErrorCode.INVALID_SHARE_SESSION_EPOCH: Explanation(
        "the member's share session epoch does not match the broker's", _CLIENT_RETRIES
    ),
    ErrorCode.FENCED_STATE_EPOCH: Explanation(
        "a former leader of the partition tried to write share group state",
        _BETWEEN_BROKERS,
    ),
    ErrorCode.INVALID_VOTER_KEY: Explanation(
        "the voter's node id and directory id do not match the node that received the request", _VOTERS
    ),
    ErrorCode.DUPLICATE_VOTER: Explanation("the controller is already a voter", _VOTERS),
    ErrorCode.VOTER_NOT_FOUND: Explanation("no voter has this node id and directory id", _VOTERS),
    ErrorCode.INVALID_REGULAR_EXPRESSION: Explanation(
        "the subscription pattern is not a valid regular expression",
        "use RE2 syntax: no lookahead and no backreferences.",
    ),
    ErrorCode.REBOOTSTRAP_REQUIRED: Explanation(
        "the client must reconnect through bootstrap.servers, because all brokers that it knows are gone",
        "clients do this automatically.",
    ),
    ErrorCode.STREAMS_INVALID_TOPOLOGY: Explanation(
        "the brokers rejected the topology of a Kafka Streams application",
        "see the error message for the reason; all instances must run the same topology.",
    ),
    ErrorCode.STREAMS_INVALID_TOPOLOGY_EPOCH: Explanation(
        "the topology epoch of a Kafka Streams instance does not match the group's",
        "run the same version of the application on all instances.",
    ),
    ErrorCode.STREAMS_TOPOLOGY_FENCED: Explanation(
        "a Kafka Streams instance was fenced, because the group has moved to a newer topology",
        "stop the instances of the old version.",
    ),
    ErrorCode.SHARE_SESSION_LIMIT_REACHED: Explanation(
        "the broker has reached its maximum number of share sessions",
        "stop members, or raise group.share.max.share.sessions on the brokers.",
    ),
    ErrorCode.GROUP_DELETION_FAILED: Explanation(
        "the coordinator could not delete the group", "see the error message for the reason, and try again."
    ),
    ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED: Explanation(
        "the broker could not store the topology description of a Kafka Streams application",
        "see the error message for the reason, and the log of the broker's topology description plugin.",
    ),
    ErrorCode.CONTROLLER_ID_NOT_REGISTERED: Explanation(
        "no controller with this id is registered", "check the id; it may have been unregistered already."
    ),
}


def fix_of(error: KafkaError) -> str | None:
    """Return the advice for an error; if it can come from several limits, the advice for the one that was exceeded."""
    if error.code is ErrorCode.MESSAGE_TOO_LARGE and "max_request_size" in (error.message or ""):
        return _CLIENT_LIMIT
    return MEANINGS[error.code].advice
