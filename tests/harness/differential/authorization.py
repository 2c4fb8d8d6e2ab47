"""Requests of every API for users with different permissions; see ``tests/interop/test_authorization.py``.

The users have permissions on resources whose names begin with ``ok``. Most requests also name resources that begin with
``no``, and resources that do not exist, so one request is partly allowed and partly denied. A request that is allowed
changes the same state on both nodes, or fails for a reason other than authorization.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import msgspec

from harness.secured import acl_filter
from harness.twins import batch
from ottla.model import Uuid
from ottla.security.acls.model import (
    CLUSTER_NAME,
    OPERATIONS_OF,
    AclBinding,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from ottla.wire.apis import API_SPECS, ApiKey

NAMED = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)
EXISTING = ("ok", "no")
NAMES = (*EXISTING, "ok-missing", "no-missing")
UNKNOWN_ID = Uuid(bytes(range(16)))
MEMBER_ID = str(UNKNOWN_ID)
QUEUES = ("ok-queue", "no-queue")
"""Share groups without members, which have read partition 1 of the existing topics."""
METADATA_TOPIC = "__cluster_metadata"
OTHER_CLUSTER = "another-cluster"
TOKEN_SECRET = "secret"
TOKENS = {
    "own token": ("owner", "owner", ["copier"]),
    "token of ok": ("tokens", "ok", []),
    "token of no": ("tokens", "no", []),
}
"""The requester, the owner and the renewers of each delegation token."""

Ids = Mapping[str, Uuid]
"""The ids that a node has given to the topics and to ``TOKENS``."""
Variants = Iterator[tuple[str, dict[str, Any]]]
"""The fields of requests, by label. Nested messages are dicts."""


def _on_names(user: str, operation: Operation, kinds: tuple[ResourceType, ...] = NAMED) -> list[AclBinding]:
    return [AclBinding(kind, "ok", f"User:{user}", operation, pattern_type=PatternType.PREFIXED) for kind in kinds]


def _on_cluster(user: str, operation: Operation) -> list[AclBinding]:
    return [AclBinding(ResourceType.CLUSTER, CLUSTER_NAME, f"User:{user}", operation)]


USERS: dict[str, list[AclBinding]] = {
    "nobody": [],
    "owner": _on_names("owner", Operation.ALL),
    "operator": _on_cluster("operator", Operation.ALL),
    "copier": _on_names("copier", Operation.READ, NAMED[:2]) + _on_names("copier", Operation.WRITE, NAMED[2:]),
    "creator": _on_names("creator", Operation.CREATE) + _on_names("creator", Operation.DESCRIBE),
    "groups": _on_names("groups", Operation.ALL, NAMED[1:]),
    "excluded": [
        *(AclBinding(kind, "*", "User:excluded", Operation.ALL) for kind in NAMED),
        *(
            AclBinding(kind, "no", "User:excluded", Operation.DESCRIBE, Permission.DENY, "*", PatternType.PREFIXED)
            for kind in NAMED
        ),
    ],
    "remote": [AclBinding(kind, "*", "User:remote", Operation.ALL, host="192.0.2.1") for kind in NAMED],
    "tokens": [AclBinding(ResourceType.USER, f"User:{name}", "User:tokens", Operation.CREATE_TOKENS) for name in NAMES],
    "auditor": [AclBinding(ResourceType.USER, "User:ok", "User:auditor", Operation.DESCRIBE_TOKENS)],
    # One user for each operation shows which operation an API needs.
    **{op.title: _on_names(op.title, op) for op in OPERATIONS_OF[ResourceType.TOPIC]},
    **{f"cluster{op.title}": _on_cluster(f"cluster{op.title}", op) for op in OPERATIONS_OF[ResourceType.CLUSTER]},
}


def versions_for(user: str, key: ApiKey) -> range:
    """Return the versions that a user sends. Most users send only the latest."""
    spec = API_SPECS[key]
    # No other comparison has allowed requests of these APIs.
    administers = user in ("operator", "tokens") and key.name.endswith(("_ACLS", "_DELEGATION_TOKEN"))
    in_all_versions = administers or user in ("nobody", "owner")
    return range(spec.lowest if in_all_versions else spec.latest_stable, spec.latest_stable + 1)


def build(key: int, fields: dict[str, Any]) -> Any:
    """Return the request with these fields."""
    return _message(API_SPECS[key].load_request(), fields)


def _message(kind: Any, value: Any) -> Any:
    if isinstance(value, list):
        return [_message(kind, item) for item in value]
    if not isinstance(value, dict):
        return value
    while not (isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
        kind = kind.__args__[0]
    types = {field.name: field.type for field in msgspec.structs.fields(kind)}
    return kind(**{name: _message(types[name], item) for name, item in value.items()})


def _topics(name_field: str = "name", **fields: Any) -> list[dict[str, Any]]:
    return [{name_field: name, **fields} for name in NAMES]


def _topics_or_ids(ids: Ids | None, name_field: str = "name", **fields: Any) -> list[dict[str, Any]]:
    if ids is None:
        return _topics(name_field, **fields)
    return [{"topic_id": topic_id, **fields} for topic_id in (ids["ok"], ids["no"], UNKNOWN_ID)]


def _for_each(field: str, **fields: Any) -> Variants:
    for name in EXISTING:
        yield name, {field: name, **fields}


def _just(**fields: Any) -> Callable[[int, Ids], Variants]:
    return lambda _version, _ids: iter((("", fields),))


# -- records and topics -----------------------------------------------------------------------------------------------


def produce(version: int, ids: Ids) -> Variants:
    def request(records: bytes, **fields: Any) -> dict[str, Any]:
        topics = _topics_or_ids(ids if version >= 13 else None, partition_data=[{"index": 0, "records": records}])
        return {"acks": -1, "timeout_ms": 30_000, "topic_data": topics, **fields}

    yield "plain", request(batch())
    transactional = batch(attributes=0x10, producer_id=77_777, producer_epoch=0, sequence=0)
    for name in ("ok-unused", "no-unused"):
        yield name, request(transactional, transactional_id=name)
    # Without acknowledgements the only sign of a denial is the closed connection.
    denied = request(batch(), acks=0)
    yield "acks 0", {**denied, "topic_data": denied["topic_data"][2:3] + denied["topic_data"][1:2]}


def fetch(version: int, ids: Ids) -> Variants:
    partitions = [{"partition": 1, "partition_max_bytes": 1000}]
    request = {"topics": _topics_or_ids(ids if version >= 13 else None, "topic", partitions=partitions)}
    yield "consumer", request
    yield "follower", request | ({"replica_state": {"replica_id": 7}} if version >= 15 else {"replica_id": 7})


def metadata(version: int, ids: Ids) -> Variants:
    asked = {
        "allow_auto_topic_creation": version < 4,
        "include_topic_authorized_operations": version >= 8,
        "include_cluster_authorized_operations": 8 <= version <= 10,
    }
    yield "all", {**asked, "topics": None if version else []}
    # Neither node creates a topic with such a name, and each checks the permission first.
    names = [{"name": name} for name in (*EXISTING, "ok?", "no?")]
    yield "creating", {**asked, "topics": names, "allow_auto_topic_creation": True}
    yield "only denied", {**asked, "topics": [{"name": "no"}]}
    if version >= 4:
        yield "names", {**asked, "topics": _topics()}
    if version >= 12:
        yield "ids", {**asked, "topics": [{**topic, "name": None} for topic in _topics_or_ids(ids)]}


def describe_topic_partitions(_version: int, _ids: Ids) -> Variants:
    yield "all", {"response_partition_limit": 100}
    yield "first page", {"response_partition_limit": 2}
    yield "names", {"topics": _topics(), "response_partition_limit": 100}
    yield "cursor", {"topics": _topics(), "response_partition_limit": 100, "cursor": {"topic_name": "no-missing"}}


def create_topics(_version: int, _ids: Ids) -> Variants:
    topics = _topics(num_partitions=1, replication_factor=1)
    yield "names", {"topics": topics, "validate_only": True, "timeout_ms": 30_000}
    yield "twice", {"topics": topics + topics, "validate_only": True, "timeout_ms": 30_000}


def delete_topics(version: int, _ids: Ids) -> Variants:
    missing = list(NAMES[2:])
    if version < 6:
        yield "missing", {"topic_names": missing, "timeout_ms": 30_000}
    else:
        topics = [*({"name": name} for name in missing), {"name": None, "topic_id": UNKNOWN_ID}, {"name": None}]
        yield "missing", {"topics": topics, "timeout_ms": 30_000}


def configs(*, changes: bool) -> Callable[[int, Ids], Variants]:
    def variants(_version: int, _ids: Ids) -> Variants:
        fields = {} if changes else {"configuration_keys": ["unknown.key"]}
        resources = [(2, name) for name in NAMES] + [(32, name) for name in EXISTING] + [(4, "1"), (4, "")]
        rows = [{"resource_type": kind, "resource_name": name, **fields} for kind, name in resources]
        yield "", {"resources": rows, **({"validate_only": True} if changes else {})}

    return variants


# -- groups -----------------------------------------------------------------------------------------------------------


def find_coordinator(version: int, _ids: Ids) -> Variants:
    for kind in (0, 1) if version else (0,):
        if version >= 4:
            yield f"kind {kind}", {"key_type": kind, "coordinator_keys": list(NAMES)}
        else:
            yield from ((f"kind {kind} {name}", {"key_type": kind, "key": name}) for name in EXISTING)


def leave_group(version: int, _ids: Ids) -> Variants:
    member = {"member_id": "unknown"}
    return _for_each("group_id", **({"members": [member]} if version >= 3 else member))


def consumer_group_heartbeat(_version: int, _ids: Ids) -> Variants:
    for topics in (["ok"], ["ok", "no"], ["ok", "no-missing"]):
        fields = {"member_id": "unknown", "member_epoch": 5, "subscribed_topic_names": topics}
        for group in ("ok-members", "no-members"):
            yield f"{group} {topics}", {"group_id": group, **fields}


def offset_commit(version: int, ids: Ids) -> Variants:
    topics = _topics_or_ids(ids if version >= 10 else None, partitions=[{"committed_offset": 1}])
    return _for_each("group_id", topics=topics)


def offset_fetch(version: int, ids: Ids) -> Variants:
    named = _topics_or_ids(ids if version >= 10 else None, partition_indexes=[0])
    for label, topics in {"names": named, **({"all": None} if version >= 2 else {})}.items():
        groups = [{"group_id": name, "topics": topics} for name in NAMES]
        if version >= 8:
            yield label, {"groups": groups}
        else:
            yield from ((f"{label} {group['group_id']}", group) for group in groups)


# -- share groups and streams groups ----------------------------------------------------------------------------------


def share_group_heartbeat(_version: int, _ids: Ids) -> Variants:
    for topics in (["ok"], ["ok", "no"], ["ok", "no-missing"]):
        fields = {"member_id": MEMBER_ID, "member_epoch": 5, "subscribed_topic_names": topics}
        for group in QUEUES:
            yield f"{group} {topics}", {"group_id": group, **fields}


def share_fetch(_version: int, ids: Ids) -> Variants:
    """Open a session at the end of the logs, and acknowledge a record that the member does not have."""
    batches = [{"first_offset": 5, "last_offset": 5, "acknowledge_types": [1]}]
    for group in QUEUES:
        for epoch, acknowledged in ((0, []), (1, batches)):
            partitions = [{"partition_index": 1, "acknowledgement_batches": acknowledged}]
            topics = [{"topic_id": ids[name], "partitions": partitions} for name in EXISTING]
            session = {"group_id": group, "member_id": MEMBER_ID, "share_session_epoch": epoch}
            yield f"{group} {epoch}", {**session, "max_records": 1, "batch_size": 1, "topics": topics}


def share_acknowledge(_version: int, _ids: Ids) -> Variants:
    return _for_each("group_id", member_id=MEMBER_ID, share_session_epoch=1)


def share_state(_version: int, _ids: Ids) -> Variants:
    yield "", {"group_id": "ok", "topics": [{"topic_id": UNKNOWN_ID, "partitions": [{"partition": 0}]}]}


def describe_share_offsets(_version: int, _ids: Ids) -> Variants:
    for label, topics in {"names": _topics("topic_name", partitions=[1]), "all": None}.items():
        yield label, {"groups": [{"group_id": group, "topics": topics} for group in ("ok-idle", "no-idle")]}


def alter_share_offsets(_version: int, _ids: Ids) -> Variants:
    topics = _topics("topic_name", partitions=[{"partition_index": 1, "start_offset": 1}])
    for group in ("ok-idle", "no-idle"):
        yield group, {"group_id": group, "topics": topics}


def delete_share_offsets(_version: int, _ids: Ids) -> Variants:
    for group in ("ok-idle", "no-idle"):
        yield group, {"group_id": group, "topics": [{"topic_name": name} for name in NAMES[2:]]}


def joining_streams(group: str, topics: list[str]) -> dict[str, Any]:
    """Return the first heartbeat of a member of a streams group."""
    return {
        "group_id": group,
        "member_id": MEMBER_ID,
        "process_id": "process",
        "rebalance_timeout_ms": 900_000,
        "topology": {"subtopologies": [{"subtopology_id": "0", "source_topics": topics}]},
        "active_tasks": [],
        "standby_tasks": [],
        "warmup_tasks": [],
    }


def streams_group_heartbeat(_version: int, _ids: Ids) -> Variants:
    """An allowed heartbeat fails, because these groups are of another type."""
    for topics in (["ok"], ["ok", "no"], ["ok", "no-missing"]):
        for group in QUEUES:
            yield f"{group} {topics}", joining_streams(group, topics)


# -- transactions -----------------------------------------------------------------------------------------------------


def init_producer_id(_version: int, _ids: Ids) -> Variants:
    yield "idempotent", {"transactional_id": None}
    yield from _for_each("transactional_id", transaction_timeout_ms=-1)


def add_partitions_to_txn(version: int, _ids: Ids) -> Variants:
    for label, topics in {"all": _topics(partitions=[0]), "ok": [{"name": "ok", "partitions": [0]}]}.items():
        if version >= 4:
            yield label, {"transactions": [{"transactional_id": "ok-unused", "topics": topics}]}
        else:
            for name in ("ok-unused", "no-unused"):
                yield f"{label} {name}", {"v3_and_below_transactional_id": name, "v3_and_below_topics": topics}


def in_transaction(**fields: Any) -> Variants:
    for name in ("ok-unused", "no-unused"):
        for group in EXISTING:
            yield f"{name} {group}", {"transactional_id": name, "group_id": group, **fields}


def txn_offset_commit(version: int, ids: Ids) -> Variants:
    return in_transaction(topics=_topics_or_ids(ids if version >= 6 else None, partitions=[{"committed_offset": 1}]))


# -- users and the cluster --------------------------------------------------------------------------------------------


def create_token(version: int, _ids: Ids) -> Variants:
    yield "own", {"max_lifetime_ms": -1}
    if version >= 3:
        yield (
            "of another",
            {"owner_principal_type": "User", "owner_principal_name": "ok-missing", "max_lifetime_ms": -1},
        )


def change_token(period_field: str) -> Callable[[int, Ids], Variants]:
    def variants(_version: int, ids: Ids) -> Variants:
        for label, token_id in {**{label: ids[label] for label in TOKENS}, "unknown": UNKNOWN_ID}.items():
            digest = hmac.digest(TOKEN_SECRET.encode(), str(token_id).encode(), "sha512")
            yield label, {"hmac": digest, period_field: 3_600_000}

    return variants


def quota(user: str, key: str = "producer_byte_rate") -> dict[str, Any]:
    """Return an entry of AlterClientQuotas."""
    return {"entity": [{"entity_type": "user", "entity_name": user}], "ops": [{"key": key, "value": 1000.0}]}


def describe_client_quotas(_version: int, _ids: Ids) -> Variants:
    yield "all", {}
    yield "invalid", {"components": [{"entity_type": "group", "match_type": 2, "match": None}]}


_ACL = {"resource_type": 2, "resource_pattern_type": 3, "principal": "User:a", "operation": 3, "permission_type": 3}
_FILTER = acl_filter(resource_name_filter="ok-thing", pattern_type_filter=2, principal_filter="User:owner")
_QUORUM = _just(cluster_id=OTHER_CLUSTER)
_LISTENERS = [{"name": "CONTROLLER", "host": "127.0.0.1", "port": 1}]

PROBES: Mapping[ApiKey, Callable[[int, Ids], Variants]] = {
    ApiKey.PRODUCE: produce,
    ApiKey.FETCH: fetch,
    ApiKey.LIST_OFFSETS: _just(replica_id=-1, topics=_topics(partitions=[{"partition_index": 1, "timestamp": -1}])),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: _just(topics=_topics("topic", partitions=[{"partition": 1}])),
    ApiKey.DELETE_RECORDS: _just(topics=_topics(partitions=[{"partition_index": 1}]), timeout_ms=30_000),
    ApiKey.DESCRIBE_PRODUCERS: _just(topics=_topics(partition_indexes=[1])),
    ApiKey.METADATA: metadata,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: describe_topic_partitions,
    ApiKey.CREATE_TOPICS: create_topics,
    ApiKey.DELETE_TOPICS: delete_topics,
    ApiKey.CREATE_PARTITIONS: _just(topics=_topics(count=3, assignments=None), validate_only=True, timeout_ms=30_000),
    ApiKey.DESCRIBE_CONFIGS: configs(changes=False),
    ApiKey.ALTER_CONFIGS: configs(changes=True),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: configs(changes=True),
    ApiKey.LIST_CONFIG_RESOURCES: lambda version, _: iter((("", {"resource_types": [4] if version else []}),)),
    ApiKey.FIND_COORDINATOR: find_coordinator,
    ApiKey.JOIN_GROUP: lambda *_: _for_each("group_id", session_timeout_ms=1, protocol_type="consumer"),
    ApiKey.SYNC_GROUP: lambda *_: _for_each("group_id", member_id="unknown", protocol_type="a", protocol_name="b"),
    ApiKey.HEARTBEAT: lambda *_: _for_each("group_id", member_id="unknown"),
    ApiKey.LEAVE_GROUP: leave_group,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: consumer_group_heartbeat,
    ApiKey.DESCRIBE_GROUPS: lambda version, _: iter(
        (("", {"groups": list(NAMES), "include_authorized_operations": version >= 3}),)
    ),
    ApiKey.CONSUMER_GROUP_DESCRIBE: _just(
        group_ids=[*NAMES, "ok-members", "no-members"], include_authorized_operations=True
    ),
    ApiKey.LIST_GROUPS: _just(),
    ApiKey.DELETE_GROUPS: _just(groups_names=["ok-members", "no-members", *NAMES[2:]]),
    ApiKey.OFFSET_COMMIT: offset_commit,
    ApiKey.OFFSET_FETCH: offset_fetch,
    ApiKey.OFFSET_DELETE: lambda *_: (
        (name, {"group_id": name, "topics": _topics(partitions=[{"partition_index": 1}])}) for name in NAMES
    ),
    ApiKey.SHARE_GROUP_HEARTBEAT: share_group_heartbeat,
    ApiKey.SHARE_GROUP_DESCRIBE: _just(
        group_ids=[*NAMES, *QUEUES, "ok-workers", "no-workers"], include_authorized_operations=True
    ),
    ApiKey.SHARE_FETCH: share_fetch,
    ApiKey.SHARE_ACKNOWLEDGE: share_acknowledge,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: describe_share_offsets,
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: alter_share_offsets,
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: delete_share_offsets,
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: share_state,
    ApiKey.READ_SHARE_GROUP_STATE: share_state,
    ApiKey.WRITE_SHARE_GROUP_STATE: share_state,
    ApiKey.DELETE_SHARE_GROUP_STATE: share_state,
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: share_state,
    ApiKey.STREAMS_GROUP_HEARTBEAT: streams_group_heartbeat,
    ApiKey.STREAMS_GROUP_DESCRIBE: _just(
        group_ids=[*NAMES, "ok-streams", "no-streams"], include_authorized_operations=True
    ),
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: lambda *_: _for_each("group_id", member_id=MEMBER_ID),
    ApiKey.INIT_PRODUCER_ID: init_producer_id,
    ApiKey.ADD_PARTITIONS_TO_TXN: add_partitions_to_txn,
    ApiKey.ADD_OFFSETS_TO_TXN: lambda *_: in_transaction(),
    ApiKey.TXN_OFFSET_COMMIT: txn_offset_commit,
    ApiKey.END_TXN: lambda *_: ((name, {"transactional_id": name}) for name in ("ok-unused", "no-unused")),
    ApiKey.WRITE_TXN_MARKERS: _just(markers=[{"topics": [{"name": "ok-missing", "partition_indexes": [0]}]}]),
    ApiKey.DESCRIBE_TRANSACTIONS: _just(transactional_ids=list(NAMES)),
    ApiKey.LIST_TRANSACTIONS: _just(),
    # Apache Kafka never answers a denied request whose list of users is null.
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: _just(users=[]),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: _just(deletions=[{"name": name, "mechanism": 1} for name in EXISTING]),
    ApiKey.CREATE_DELEGATION_TOKEN: create_token,
    ApiKey.DESCRIBE_DELEGATION_TOKEN: _just(
        owners=[{"principal_type": "User", "principal_name": name} for name in EXISTING]
    ),
    ApiKey.RENEW_DELEGATION_TOKEN: change_token("renew_period_ms"),
    ApiKey.EXPIRE_DELEGATION_TOKEN: change_token("expiry_time_period_ms"),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: describe_client_quotas,
    ApiKey.ALTER_CLIENT_QUOTAS: _just(entries=[quota("ok"), quota("no", "unknown")], validate_only=True),
    ApiKey.API_VERSIONS: _just(client_software_name="test", client_software_version="1"),
    ApiKey.SASL_HANDSHAKE: _just(mechanism="PLAIN"),
    ApiKey.SASL_AUTHENTICATE: _just(auth_bytes=b"\0operator\0operator"),
    ApiKey.DESCRIBE_ACLS: _just(**_FILTER),
    ApiKey.CREATE_ACLS: _just(creations=[{**_ACL, "resource_name": name, "host": "*"} for name in ("other", "")]),
    ApiKey.DELETE_ACLS: _just(filters=[{**_FILTER, "principal_filter": "User:unknown"}]),
    ApiKey.DESCRIBE_CLUSTER: _just(include_cluster_authorized_operations=True),
    ApiKey.DESCRIBE_LOG_DIRS: _just(topics=[]),
    ApiKey.ALTER_REPLICA_LOG_DIRS: _just(dirs=[{"path": "/unknown", "topics": [{"name": "ok", "partitions": [0]}]}]),
    ApiKey.ELECT_LEADERS: _just(topic_partitions=_topics("topic", partitions=[0]), timeout_ms=30_000),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: _just(topics=_topics(partitions=[{"replicas": None}]), timeout_ms=30_000),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: _just(topics=None, timeout_ms=30_000),
    ApiKey.DESCRIBE_QUORUM: _just(topics=[{"topic_name": METADATA_TOPIC, "partitions": [{}]}]),
    ApiKey.UPDATE_FEATURES: _just(feature_updates=[{"feature": "unknown", "max_version_level": 1}], timeout_ms=30_000),
    ApiKey.UNREGISTER_BROKER: _just(broker_id=77),
    ApiKey.UNREGISTER_CONTROLLER: _just(controller_id=77),
    ApiKey.ADD_RAFT_VOTER: _just(cluster_id=OTHER_CLUSTER, timeout_ms=30_000, listeners=_LISTENERS),
    ApiKey.REMOVE_RAFT_VOTER: _QUORUM,
}

CONTROLLER_PROBES: Mapping[ApiKey, Callable[[int, Ids], Variants]] = {
    **PROBES,
    ApiKey.DESCRIBE_CLUSTER: lambda version, _: iter((("", {"endpoint_type": 2 if version else 1}),)),
    ApiKey.FETCH: lambda version, _: iter((("", {"cluster_id": OTHER_CLUSTER}),) if version >= 12 else ()),
    ApiKey.VOTE: _QUORUM,
    ApiKey.BEGIN_QUORUM_EPOCH: _QUORUM,
    ApiKey.END_QUORUM_EPOCH: _QUORUM,
    ApiKey.FETCH_SNAPSHOT: _QUORUM,
    ApiKey.UPDATE_RAFT_VOTER: _QUORUM,
    ApiKey.ENVELOPE: _just(request_data=b"", request_principal=None, client_host_address=b""),
    ApiKey.BROKER_REGISTRATION: _just(broker_id=77, cluster_id=OTHER_CLUSTER),
    ApiKey.BROKER_HEARTBEAT: _just(broker_id=77),
    ApiKey.CONTROLLER_REGISTRATION: _just(controller_id=77),
    ApiKey.ALLOCATE_PRODUCER_IDS: _just(broker_id=77),
    ApiKey.ALTER_PARTITION: _just(broker_id=77),
    ApiKey.ASSIGN_REPLICAS_TO_DIRS: _just(broker_id=77),
}
