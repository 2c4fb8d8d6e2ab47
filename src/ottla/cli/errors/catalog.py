"""The meaning of each of Kafka's errors and the advice for it, for `ottla explain`, docs/errors.md and error messages.

A meaning is a clause without a full stop, so that it can follow `error:`. Advice exists if the user can do something.
"""

from typing import Final, NamedTuple

from ottla.client import ErrorCode


class Meaning(NamedTuple):
    """The explanation of an error."""

    text: str
    advice: str | None = None


_CLIENT_RETRIES: Final = "clients try again by themselves; if it stays, `ottla doctor` looks for the cause."
_BROKERS: Final = "`ottla cluster brokers` lists the brokers, `ottla doctor` looks for what is wrong."
_NOT_ALLOWED: Final = "use a profile of another user, or have an administrator add an ACL for this one."
_ONE_AT_A_TIME: Final = "run one at a time under this name, or give each a name of its own."
_IDLE_MEMBERS: Final = "stop the group's members, or wait until the group is stable: `ottla group describe`."
_TOKENS: Final = "create a new delegation token, and set it in the client's sasl.jaas.config."
_BETWEEN_BROKERS: Final = "brokers settle this among themselves; if it stays, look at their logs."
_VOTERS: Final = "`ottla cluster quorum` shows the voters."

MEANINGS: Final = {
    ErrorCode.UNKNOWN_SERVER_ERROR: Meaning(
        "the broker failed in a way that it has no error for", "look at the broker's log: it says what happened."
    ),
    ErrorCode.NONE: Meaning("there was no error"),
    ErrorCode.OFFSET_OUT_OF_RANGE: Meaning(
        "the partition does not have this offset: its records were deleted, or it was never reached",
        "begin with -o start or -o end; `ottla offsets TOPIC` shows which offsets there are.",
    ),
    ErrorCode.CORRUPT_MESSAGE: Meaning(
        "a batch of records is damaged: its checksum or its size is wrong",
        "`ottla doctor DIRECTORY` checks every batch of a broker that is stopped.",
    ),
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: Meaning(
        "there is no such topic or partition, or this user may not see it",
        "`ottla topic list` shows what there is; `ottla topic create` makes a topic.",
    ),
    ErrorCode.INVALID_FETCH_SIZE: Meaning(
        "a consumer asked for a number of bytes that cannot be", "set fetch.max.bytes to more than 0."
    ),
    ErrorCode.LEADER_NOT_AVAILABLE: Meaning(
        "the partition has no leader: the topic was just created, or the brokers that have its replicas are down",
        "`ottla topic describe` shows which partition has no leader, `ottla doctor` why.",
    ),
    ErrorCode.NOT_LEADER_OR_FOLLOWER: Meaning(
        "the broker that was asked does not lead this partition any more, or has no replica of it",
        "try again: clients look for the new leader. `ottla topic describe` shows it.",
    ),
    ErrorCode.REQUEST_TIMED_OUT: Meaning(
        "the broker could not finish the request in the time it was given",
        "`ottla doctor` looks for what is slow or gone.",
    ),
    ErrorCode.BROKER_NOT_AVAILABLE: Meaning("the broker that is needed for this is not running", _BROKERS),
    ErrorCode.REPLICA_NOT_AVAILABLE: Meaning(
        "a replica of the partition is missing or not ready", "`ottla topic describe` shows which replicas are in ISR."
    ),
    ErrorCode.MESSAGE_TOO_LARGE: Meaning(
        "a record, or a batch of them, is larger than the topic or the client's max.request.size allows",
        "send smaller records, or raise the topic's limit: `ottla topic alter NAME -c max.message.bytes=N`.",
    ),
    ErrorCode.STALE_CONTROLLER_EPOCH: Meaning(
        "a controller that has been replaced gave an order to a broker", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_METADATA_TOO_LARGE: Meaning(
        "the text that was committed beside an offset is too long",
        "commit shorter metadata, or raise offset.metadata.max.bytes on the brokers.",
    ),
    ErrorCode.NETWORK_EXCEPTION: Meaning("the connection to the broker was lost before it answered", _BROKERS),
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: Meaning(
        "the coordinator of this group or transactional id is still reading its records after a start", _CLIENT_RETRIES
    ),
    ErrorCode.COORDINATOR_NOT_AVAILABLE: Meaning(
        "no broker coordinates this group or transactional id at the moment",
        "`ottla cluster health`: the topic __consumer_offsets or __transaction_state may have no leader.",
    ),
    ErrorCode.NOT_COORDINATOR: Meaning(
        "another broker coordinates this group or transactional id now", _CLIENT_RETRIES
    ),
    ErrorCode.INVALID_TOPIC_EXCEPTION: Meaning(
        "the name of the topic is not allowed, or it is an internal topic that clients may not write to",
        "use letters, digits, '.', '_' and '-', at most 249 of them.",
    ),
    ErrorCode.RECORD_LIST_TOO_LARGE: Meaning(
        "a batch of records is larger than a segment of the topic",
        "send smaller batches (batch.size), or raise segment.bytes of the topic.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS: Meaning(
        "fewer replicas are in sync than the topic's min.insync.replicas: nothing was written",
        "start more brokers, or lower min.insync.replicas of the topic.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: Meaning(
        "the records were written, but then fewer replicas were in sync than min.insync.replicas demands",
        "start more brokers, or lower min.insync.replicas of the topic. Sending again may write the records twice.",
    ),
    ErrorCode.INVALID_REQUIRED_ACKS: Meaning(
        "the producer asked for acks that do not exist", "set acks to all, 1 or 0."
    ),
    ErrorCode.ILLEGAL_GENERATION: Meaning(
        "the group has rebalanced since this member joined, so its partitions may belong to others", _IDLE_MEMBERS
    ),
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: Meaning(
        "the member has no assignor or protocol in common with the other members of the group",
        "give all members the same partition.assignment.strategy and group.protocol.",
    ),
    ErrorCode.INVALID_GROUP_ID: Meaning(
        "the name of the group is empty or not allowed", "the group's name must not be empty."
    ),
    ErrorCode.UNKNOWN_MEMBER_ID: Meaning(
        "the group does not have this member: it left, its heartbeats stopped, or it never joined",
        "clients join again by themselves; while a group has members, only they change its offsets: stop them first.",
    ),
    ErrorCode.INVALID_SESSION_TIMEOUT: Meaning(
        "the member's session.timeout.ms is outside of what the brokers allow",
        "keep it between group.min.session.timeout.ms and group.max.session.timeout.ms of the brokers.",
    ),
    ErrorCode.REBALANCE_IN_PROGRESS: Meaning(
        "the group is just sharing out its partitions anew, and members have to join again", _IDLE_MEMBERS
    ),
    ErrorCode.INVALID_COMMIT_OFFSET_SIZE: Meaning(
        "an offset could not be committed, because its record would be too large",
        "commit shorter metadata, or fewer partitions at once.",
    ),
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: Meaning("this user may not do this with the topic", _NOT_ALLOWED),
    ErrorCode.GROUP_AUTHORIZATION_FAILED: Meaning("this user may not do this with the group", _NOT_ALLOWED),
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: Meaning("this user may not do this with the cluster", _NOT_ALLOWED),
    ErrorCode.INVALID_TIMESTAMP: Meaning(
        "a record's time is further from the broker's clock than the topic allows",
        "send a time within message.timestamp.before.max.ms and message.timestamp.after.max.ms of the topic.",
    ),
    ErrorCode.UNSUPPORTED_SASL_MECHANISM: Meaning(
        "the broker does not offer the SASL mechanism that the client wants",
        "set sasl.mechanism to one that the broker offers.",
    ),
    ErrorCode.ILLEGAL_SASL_STATE: Meaning(
        "the client did not log in where the broker wants it, or did where it does not",
        "set security.protocol to what the listener is: SASL_PLAINTEXT or SASL_SSL.",
    ),
    ErrorCode.UNSUPPORTED_VERSION: Meaning(
        "the broker does not have the version of the request that this needs",
        "`ottla cluster apis` shows what the brokers serve; an older broker cannot do this.",
    ),
    ErrorCode.TOPIC_ALREADY_EXISTS: Meaning(
        "a topic of this name exists already", "choose another name, or pass --if-not-exists."
    ),
    ErrorCode.INVALID_PARTITIONS: Meaning(
        "the topic cannot have this number of partitions",
        "partitions can be added, never taken away: ask for more than there are.",
    ),
    ErrorCode.INVALID_REPLICATION_FACTOR: Meaning(
        "the topic cannot have this number of replicas, because there are not so many brokers",
        "ask for at most as many replicas as there are brokers.",
    ),
    ErrorCode.INVALID_REPLICA_ASSIGNMENT: Meaning(
        "the list of brokers for a partition's replicas is wrong",
        "name brokers of `ottla cluster brokers`, each once for a partition.",
    ),
    ErrorCode.INVALID_CONFIG: Meaning(
        "a configuration does not exist, or not with this value",
        "`ottla config table --scope topic` shows every key with its values.",
    ),
    ErrorCode.NOT_CONTROLLER: Meaning(
        "another broker is the controller now", "try again; `ottla cluster quorum` shows the controller."
    ),
    ErrorCode.INVALID_REQUEST: Meaning(
        "the request contradicts itself or lacks something",
        "the message says what is wrong; `ottla cluster apis` shows what the brokers serve.",
    ),
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: Meaning(
        "the topic's records are in an old format that cannot do this",
        "copy the records to a new topic: `ottla consume OLD -e -f json | ottla produce NEW -f json`.",
    ),
    ErrorCode.POLICY_VIOLATION: Meaning(
        "the brokers have a policy that refuses this",
        "the message says why; their administrator can change the policy.",
    ),
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER: Meaning(
        "an idempotent producer's records arrived with a gap: some before them are missing",
        "start the producer anew, and check which of its last records arrived.",
    ),
    ErrorCode.DUPLICATE_SEQUENCE_NUMBER: Meaning("the broker has these records of an idempotent producer already"),
    ErrorCode.INVALID_PRODUCER_EPOCH: Meaning(
        "a newer producer with the same transactional id has taken over from this one", _ONE_AT_A_TIME
    ),
    ErrorCode.INVALID_TXN_STATE: Meaning(
        "the transaction is in a state in which this cannot be done",
        "`ottla txn describe` shows the state; a producer that is started anew aborts what is open.",
    ),
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: Meaning(
        "the transactional id belongs to another producer now, or the broker has forgotten it after a long silence",
        "start the producer anew.",
    ),
    ErrorCode.INVALID_TRANSACTION_TIMEOUT: Meaning(
        "the producer's transaction.timeout.ms is longer than the brokers allow",
        "keep it at or below transaction.max.timeout.ms of the brokers.",
    ),
    ErrorCode.CONCURRENT_TRANSACTIONS: Meaning(
        "the transaction before this one with the same transactional id is just ending", _CLIENT_RETRIES
    ),
    ErrorCode.TRANSACTION_COORDINATOR_FENCED: Meaning(
        "a coordinator that has been replaced tried to end a transaction",
        "the new coordinator ends it; `ottla txn find-hanging` shows transactions that stay open.",
    ),
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: Meaning(
        "this user may not use the transactional id", _NOT_ALLOWED
    ),
    ErrorCode.SECURITY_DISABLED: Meaning(
        "the brokers check no rights, so they have no ACLs either", "set authorizer.class.name on the brokers."
    ),
    ErrorCode.OPERATION_NOT_ATTEMPTED: Meaning(
        "this part of a request was not tried, because another part of it failed",
        "look for the part that failed, mend it, and send the request again.",
    ),
    ErrorCode.KAFKA_STORAGE_ERROR: Meaning(
        "the broker could not read or write the files of the partition",
        "look at the broker's log and disk: a directory may be full or failing; `ottla cluster logdirs` shows them.",
    ),
    ErrorCode.LOG_DIR_NOT_FOUND: Meaning(
        "the broker has no such log directory", "`ottla cluster logdirs` shows the directories there are."
    ),
    ErrorCode.SASL_AUTHENTICATION_FAILED: Meaning(
        "the broker does not accept the user or the password",
        "check sasl.username, sasl.password and sasl.mechanism of the profile.",
    ),
    ErrorCode.UNKNOWN_PRODUCER_ID: Meaning(
        "the broker knows nothing of this producer: its records were deleted, or it was silent for too long",
        "start the producer anew.",
    ),
    ErrorCode.REASSIGNMENT_IN_PROGRESS: Meaning(
        "replicas of the partition are just moving to other brokers",
        "wait until they have moved; `ottla topic describe` shows the replicas.",
    ),
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED: Meaning(
        "the brokers do not use delegation tokens", "set delegation.token.secret.key on the brokers."
    ),
    ErrorCode.DELEGATION_TOKEN_NOT_FOUND: Meaning("the brokers do not know this delegation token", _TOKENS),
    ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH: Meaning(
        "the delegation token belongs to another user", "use it as its owner, or as one of its renewers."
    ),
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: Meaning(
        "delegation tokens can only be managed over a connection that is logged in, and not with a token itself",
        "connect with SASL or with a client certificate.",
    ),
    ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED: Meaning(
        "this user may not use the delegation token", _NOT_ALLOWED
    ),
    ErrorCode.DELEGATION_TOKEN_EXPIRED: Meaning("the delegation token has expired", _TOKENS),
    ErrorCode.INVALID_PRINCIPAL_TYPE: Meaning(
        "only users can own or renew a delegation token", "write it as User:NAME."
    ),
    ErrorCode.NON_EMPTY_GROUP: Meaning(
        "the group still has members", "stop its members first; `ottla group describe` names them."
    ),
    ErrorCode.GROUP_ID_NOT_FOUND: Meaning("there is no such group", "`ottla group list` shows what there is."),
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND: Meaning(
        "the broker has forgotten what this consumer reads, to make room for others", _CLIENT_RETRIES
    ),
    ErrorCode.INVALID_FETCH_SESSION_EPOCH: Meaning(
        "the consumer and the broker disagree about which request comes next", _CLIENT_RETRIES
    ),
    ErrorCode.LISTENER_NOT_FOUND: Meaning(
        "the partition's leader has no listener of the name that this client connected to",
        "give all brokers the same listener names in advertised.listeners.",
    ),
    ErrorCode.TOPIC_DELETION_DISABLED: Meaning(
        "the brokers do not allow topics to be deleted", "set delete.topic.enable=true on the brokers."
    ),
    ErrorCode.FENCED_LEADER_EPOCH: Meaning(
        "the client knows an older leader of the partition than the broker", _CLIENT_RETRIES
    ),
    ErrorCode.UNKNOWN_LEADER_EPOCH: Meaning(
        "the client knows a newer leader of the partition than the broker", _CLIENT_RETRIES
    ),
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: Meaning(
        "the records are compressed with a codec that the client or the broker cannot read",
        "send with another codec, `-z none` for example.",
    ),
    ErrorCode.STALE_BROKER_EPOCH: Meaning(
        "a broker that has been restarted since then sent this request", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_NOT_AVAILABLE: Meaning(
        "a new leader does not know yet where the partition's committed records end", _CLIENT_RETRIES
    ),
    ErrorCode.MEMBER_ID_REQUIRED: Meaning(
        "a new member has to join once more with the id that the coordinator gave it",
        "clients do that by themselves.",
    ),
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE: Meaning(
        "the first replica of the partition cannot lead: its broker is down or not in sync", _BROKERS
    ),
    ErrorCode.GROUP_MAX_SIZE_REACHED: Meaning(
        "the group has as many members as the brokers allow", "stop members, or raise group.max.size on the brokers."
    ),
    ErrorCode.FENCED_INSTANCE_ID: Meaning(
        "another member with the same group.instance.id has taken over from this one", _ONE_AT_A_TIME
    ),
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE: Meaning(
        "no replica that has all records of the partition is running",
        "start a broker that is in the partition's replicas: `ottla topic describe`.",
    ),
    ErrorCode.ELECTION_NOT_NEEDED: Meaning("the partition has the leader that it should have"),
    ErrorCode.NO_REASSIGNMENT_IN_PROGRESS: Meaning(
        "the partition's replicas are not moving, so there is nothing to cancel"
    ),
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: Meaning(
        "the group reads the topic whose offsets are to be deleted", "stop the group's members first."
    ),
    ErrorCode.INVALID_RECORD: Meaning(
        "the broker refuses a record, for example one without a key for a compacted topic",
        "a compacted topic takes no record without a key: pass -k or -K.",
    ),
    ErrorCode.UNSTABLE_OFFSET_COMMIT: Meaning(
        "offsets of the group were committed in a transaction that is still open",
        "wait until it ends; `ottla txn find-hanging` shows whether it ever will.",
    ),
    ErrorCode.THROTTLING_QUOTA_EXCEEDED: Meaning(
        "this user or client changes topics faster than its quota allows",
        "slow down, or raise the quota of this client.",
    ),
    ErrorCode.PRODUCER_FENCED: Meaning(
        "another producer with the same transactional id has taken over from this one", _ONE_AT_A_TIME
    ),
    ErrorCode.RESOURCE_NOT_FOUND: Meaning(
        "the cluster does not have what is asked for", "`ottla config list` shows what there is."
    ),
    ErrorCode.DUPLICATE_RESOURCE: Meaning("the request names the same thing twice", "name it once."),
    ErrorCode.UNACCEPTABLE_CREDENTIAL: Meaning(
        "the brokers refuse the new password or the way it is stored",
        "use SCRAM-SHA-256 or SCRAM-SHA-512 with 4,096 to 16,384 iterations, and a name that is not empty.",
    ),
    ErrorCode.INCONSISTENT_VOTER_SET: Meaning(
        "a message between voting controllers came from or to a controller that does not vote",
        "give all of them the same controller.quorum.voters, or the same controller.quorum.bootstrap.servers.",
    ),
    ErrorCode.INVALID_UPDATE_VERSION: Meaning(
        "something else changed this at the same time", "look at what holds now, and try again."
    ),
    ErrorCode.FEATURE_UPDATE_FAILED: Meaning(
        "the cluster cannot go to this level of a feature",
        "`ottla cluster features` shows the levels that are possible.",
    ),
    ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE: Meaning(
        "the controller cannot read for which user a broker forwarded a request",
        "give all brokers the same principal.builder.class.",
    ),
    ErrorCode.SNAPSHOT_NOT_FOUND: Meaning(
        "the controller has deleted the metadata snapshot that another node was reading", _BETWEEN_BROKERS
    ),
    ErrorCode.POSITION_OUT_OF_RANGE: Meaning(
        "a node asked for a part of a metadata snapshot behind its end", _BETWEEN_BROKERS
    ),
    ErrorCode.UNKNOWN_TOPIC_ID: Meaning(
        "no topic has this id: the topic was deleted, or the broker has not heard of it yet",
        "`ottla topic list -o wide` shows the ids there are.",
    ),
    ErrorCode.DUPLICATE_BROKER_REGISTRATION: Meaning(
        "another broker with the same node.id is running", "give each broker a node.id of its own."
    ),
    ErrorCode.BROKER_ID_NOT_REGISTERED: Meaning("the cluster has no broker with this id", _BROKERS),
    ErrorCode.INCONSISTENT_TOPIC_ID: Meaning(
        "the topic was deleted and created again, and its id is another one now", _CLIENT_RETRIES
    ),
    ErrorCode.INCONSISTENT_CLUSTER_ID: Meaning(
        "the request was meant for another cluster",
        "check the addresses: `ottla cluster info` shows the id of the cluster that answers.",
    ),
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: Meaning(
        "there is no such transactional id, or it was not used for a long time", "`ottla txn list` shows what there is."
    ),
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR: Meaning(
        "the consumer named topics by name before and by id now, or the other way round", _CLIENT_RETRIES
    ),
    ErrorCode.INELIGIBLE_REPLICA: Meaning(
        "a replica cannot be counted as in sync, because its broker is down or shutting down", _BETWEEN_BROKERS
    ),
    ErrorCode.NEW_LEADER_ELECTED: Meaning(
        "the change made another broker the leader of the partition", _BETWEEN_BROKERS
    ),
    ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE: Meaning(
        "the records are not on the broker's disk any more, but in remote storage", _BETWEEN_BROKERS
    ),
    ErrorCode.FENCED_MEMBER_EPOCH: Meaning(
        "the coordinator has taken the member's partitions away, so the member must give them up and join again",
        "clients join again by themselves; if it stays, look for two members with the same id.",
    ),
    ErrorCode.UNRELEASED_INSTANCE_ID: Meaning(
        "another member of the group uses this group.instance.id", _ONE_AT_A_TIME
    ),
    ErrorCode.UNSUPPORTED_ASSIGNOR: Meaning(
        "the brokers do not have the assignor that the member wants",
        "set group.remote.assignor to one of the brokers' group.consumer.assignors.",
    ),
    ErrorCode.STALE_MEMBER_EPOCH: Meaning(
        "the member has not heard yet that the group shares its partitions in another way", _IDLE_MEMBERS
    ),
    ErrorCode.MISMATCHED_ENDPOINT_TYPE: Meaning(
        "the request is for controllers and reached a broker, or the other way round",
        "use an address of `listeners` for clients, not one of controller.listener.names.",
    ),
    ErrorCode.UNSUPPORTED_ENDPOINT_TYPE: Meaning(
        "the node cannot list the kind of nodes that was asked for", "ask a broker instead of a controller."
    ),
    ErrorCode.UNKNOWN_CONTROLLER_ID: Meaning("the cluster has no controller with this id", _VOTERS),
    ErrorCode.UNKNOWN_SUBSCRIPTION_ID: Meaning(
        "the client sent its metrics by rules that have changed since", "clients ask for the new rules."
    ),
    ErrorCode.TELEMETRY_TOO_LARGE: Meaning(
        "the client's metrics are larger than the broker takes",
        "subscribe to fewer metrics, or raise telemetry.max.bytes on the brokers.",
    ),
    ErrorCode.INVALID_REGISTRATION: Meaning(
        "the controller refuses a broker that wants to join the cluster",
        "look at the logs of both: they say which setting or feature level does not fit.",
    ),
    ErrorCode.TRANSACTION_ABORTABLE: Meaning(
        "the transaction cannot be committed any more, but the producer can go on after aborting it",
        "abort the transaction, and do it again from its beginning.",
    ),
    ErrorCode.INVALID_RECORD_STATE: Meaning(
        "a member of a share group acknowledged a record that it does not hold any more",
        "acknowledge sooner, or raise share.record.lock.duration.ms of the group. The record is delivered again.",
    ),
    ErrorCode.SHARE_SESSION_NOT_FOUND: Meaning(
        "the broker has forgotten what this member of a share group reads", _CLIENT_RETRIES
    ),
    ErrorCode.INVALID_SHARE_SESSION_EPOCH: Meaning(
        "a member of a share group and the broker disagree about which request comes next", _CLIENT_RETRIES
    ),
    ErrorCode.FENCED_STATE_EPOCH: Meaning(
        "a broker that does not lead the partition any more tried to store the state of a share group",
        _BETWEEN_BROKERS,
    ),
    ErrorCode.INVALID_VOTER_KEY: Meaning(
        "the id and directory of a controller do not fit to those of the node that answered", _VOTERS
    ),
    ErrorCode.DUPLICATE_VOTER: Meaning("the controller votes already", _VOTERS),
    ErrorCode.VOTER_NOT_FOUND: Meaning("no controller that votes has this id and directory", _VOTERS),
    ErrorCode.INVALID_REGULAR_EXPRESSION: Meaning(
        "the pattern of topics cannot be read", "write it as RE2 does: no look-ahead and no back-references."
    ),
    ErrorCode.REBOOTSTRAP_REQUIRED: Meaning(
        "the client has to begin again with the addresses in bootstrap.servers, because all brokers it knows are gone",
        "clients do that by themselves.",
    ),
    ErrorCode.STREAMS_INVALID_TOPOLOGY: Meaning(
        "the brokers refuse the topology of a Kafka Streams application",
        "the message says why; all instances have to run the same program.",
    ),
    ErrorCode.STREAMS_INVALID_TOPOLOGY_EPOCH: Meaning(
        "an instance of a Kafka Streams application has a topology that is older or newer than the group's",
        "run the same version of the program everywhere.",
    ),
    ErrorCode.STREAMS_TOPOLOGY_FENCED: Meaning(
        "an instance of a Kafka Streams application has an old topology, and the group has gone on to a newer one",
        "stop the instances of the old version.",
    ),
    ErrorCode.SHARE_SESSION_LIMIT_REACHED: Meaning(
        "the broker serves as many members of share groups as it may",
        "stop members, or raise group.share.max.share.sessions on the brokers.",
    ),
}
