"""Apache Kafka and Ottla allow and deny the same requests and logins, with the same error codes and omissions.

Apache Kafka's answers are recorded (`harness.recordings`), so a test must not depend on the tests that ran before it.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import product, repeat
from pathlib import Path
from typing import Any

import pytest

import oracle
from harness.clusters import ApacheNode, OttlaNode
from harness.differential import authentication
from harness.differential.authentication import (
    CLOSED,
    CLOSING,
    CONTINUING,
    DELIBERATE,
    OTHER_WORDING,
    codes_of,
    transcript_of,
)
from harness.differential.authorization import (
    CONTROLLER_PROBES,
    EXISTING,
    MEMBER_ID,
    PROBES,
    TOKEN_SECRET,
    TOKENS,
    USERS,
    build,
    joining_streams,
    quota,
    versions_for,
)
from harness.processes import free_port, wait_until
from harness.raw import ProtocolFailure, RawConnection
from harness.recordings import Recording, fingerprint
from harness.routes import BROKER_ROUTES, CONTROLLER_ROUTES
from harness.secured import SecuredNode, acl_filter, creation
from harness.twins import Twin, batch, differences, in_order
from harness.wire import call
from ottla.model import Uuid
from ottla.security.acls.model import AclBinding, Operation, PatternType, Permission, ResourceType
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_acls_request import CreateAclsRequest

PROTOCOLS = ("consumer", "share", "streams")
CONFIG = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "0",
    **{f"group.{protocol}.assignment.interval.ms": "0" for protocol in PROTOCOLS},
    **{f"group.{protocol}.max.session.timeout.ms": "900000" for protocol in PROTOCOLS},
    **{f"group.{protocol}.session.timeout.ms": "900000" for protocol in PROTOCOLS},
    "delegation.token.secret.key": TOKEN_SECRET,
    "controller.quorum.append.linger.ms": "0",
    **authentication.CONFIG,
}
TOKEN_TIMES = ("issue_timestamp", "expiry_timestamp", "max_timestamp")
TOKEN_FIELDS = ("token_id", "hmac", *TOKEN_TIMES, *(f"{name}_ms" for name in TOKEN_TIMES))
IGNORED = frozenset(("error_message", "producer_id", "transaction_start_time_ms", "node_endpoints", *TOKEN_FIELDS))
"""Ottla's messages name the missing permission; the other values depend on the node or on the time."""
DENIALS = frozenset(code for code in ErrorCode if code.name.endswith(("_AUTHORIZATION_FAILED", "_OWNER_MISMATCH")))
ONLY_DENIALS = frozenset(
    (
        ApiKey.API_VERSIONS,
        ApiKey.DESCRIBE_QUORUM,
        ApiKey.DESCRIBE_LOG_DIRS,
        ApiKey.UNREGISTER_CONTROLLER,
        ApiKey.SHARE_FETCH,
    )
)
"""The allowed responses describe the node itself or depend on timing, so only the authorization errors are compared."""
ALSO_IGNORED = {
    # In Ottla a reset of the offsets raises the epoch of the group.
    ApiKey.SHARE_GROUP_DESCRIBE: frozenset(("group_epoch", "assignment_epoch")),
    # Ottla does not disclose the id of a denied topic.
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: frozenset(("topic_id",)),
}
FOR_EVERY_USER = frozenset((ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE))

Answers = dict[str, Any]
AskBoth = Callable[[Callable[["Side"], Answers]], tuple[Answers, Answers]]


class Side:
    """One of the two nodes, with a connection for each user."""

    def __init__(self, secured: SecuredNode) -> None:
        self.secured = secured
        self.twin = Twin(secured.node, set())
        self._connections: dict[tuple[str, str], RawConnection] = {}

    def call(self, user: str, key: ApiKey, version: int, fields: dict[str, Any], listener: str = "USERS") -> Any:
        """Return the response, or ``CLOSED``."""
        if (user, listener) not in self._connections:
            self._connections[user, listener] = self.secured.login(user, listener)
        try:
            return call(self._connections[user, listener], build(key, fields), version)
        except ProtocolFailure, ConnectionError:
            self._connections.pop((user, listener)).close()
            return CLOSED

    def ask(self, user: str, key: ApiKey, version: int, fields: dict[str, Any], listener: str = "USERS") -> Any:
        """Return the response in the form in which it is compared."""
        response = self.twin.plain(self.call(user, key, version, fields, listener))
        return in_order(without_fields(response, IGNORED.union(ALSO_IGNORED.get(key, ()))))

    def administer(self, key: ApiKey, version: int, /, **fields: Any) -> Any:
        """Send a request as the super user until it succeeds, because coordinators and leaders start later."""
        responses = []

        def succeeds() -> bool:
            responses.append(self.secured.administer(build(key, fields), version))
            return not any(error_codes(self.twin.plain(responses[-1])))

        wait_until(succeeds, seconds=60, what=f"{key.name} to succeed")
        return responses[-1]

    def create_topics(self, names: Sequence[str], partitions: int) -> None:
        topics = [{"name": name, "num_partitions": partitions, "replication_factor": 1} for name in names]
        created = self.administer(ApiKey.CREATE_TOPICS, 7, topics=topics, timeout_ms=30_000)
        self.twin.ids.update((topic.name, topic.topic_id) for topic in created.topics)

    def create_tokens(self) -> None:
        for label, (requester, owner, renewers) in TOKENS.items():
            fields = {
                "owner_principal_type": "User",
                "owner_principal_name": owner,
                "renewers": [{"principal_type": "User", "principal_name": name} for name in renewers],
                "max_lifetime_ms": -1,
            }
            token = self.call(requester, ApiKey.CREATE_DELEGATION_TOKEN, 3, fields)
            assert token.error_code == 0
            self.twin.ids[label] = Uuid.parse(token.token_id)

    def create_share_groups(self, prefix: str) -> None:
        """Create two share groups that only have offsets, and one with a member that is assigned both topics."""
        partitions = [{"partition_index": index, "start_offset": 1} for index in (0, 1)]
        topics = [{"topic_name": name, "partitions": partitions} for name in EXISTING]
        for role in ("queue", "idle", "workers"):
            self.administer(ApiKey.ALTER_SHARE_GROUP_OFFSETS, 0, group_id=f"{prefix}-{role}", topics=topics)
        member = {"group_id": f"{prefix}-workers", "member_id": MEMBER_ID, "subscribed_topic_names": list(EXISTING)}
        self.administer(ApiKey.SHARE_GROUP_HEARTBEAT, 1, **member)

    def fill(self) -> None:
        """Start the node, and give it users, topics, groups with offsets or with members, and open transactions."""
        self.secured.node.start()
        self.administer(ApiKey.ALTER_CLIENT_QUOTAS, 1, entries=[quota("ok")])
        self.secured.administer(authentication.create_scram_users(), 0)
        self.secured.grant(*(acl for acls in USERS.values() for acl in acls))
        self.create_tokens()
        self.create_topics(EXISTING, 2)
        for name, index in product(EXISTING, (0, 1)):
            data = [{"name": name, "partition_data": [{"index": index, "records": batch()}]}]
            self.administer(ApiKey.PRODUCE, 9, acks=-1, timeout_ms=30_000, topic_data=data)
        for kind in (0, 1):
            self.administer(ApiKey.FIND_COORDINATOR, 3, key="any", key_type=kind)
        for name in EXISTING:
            offsets = [{"name": topic, "partitions": [{"committed_offset": 1}]} for topic in EXISTING]
            self.administer(ApiKey.OFFSET_COMMIT, 8, group_id=name, topics=offsets)
            self.administer(ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, **joining(f"{name}-members", topics=list(EXISTING)))
            self.create_share_groups(name)
            self.administer(ApiKey.STREAMS_GROUP_HEARTBEAT, 0, **joining_streams(f"{name}-streams", list(EXISTING)))
            producer = self.administer(
                ApiKey.INIT_PRODUCER_ID, 4, transactional_id=name, transaction_timeout_ms=900_000
            )
            self.administer(
                ApiKey.ADD_PARTITIONS_TO_TXN,
                3,
                v3_and_below_transactional_id=name,
                v3_and_below_producer_id=producer.producer_id,
                v3_and_below_topics=[{"name": topic, "partitions": [0]} for topic in EXISTING],
            )

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self.secured.node.kill()


def joining(group_id: str, *, topics: list[str] | None = None, regex: str | None = None) -> dict[str, Any]:
    return {
        "group_id": group_id,
        "member_id": "member",
        "rebalance_timeout_ms": 900_000,
        "subscribed_topic_names": topics,
        "subscribed_topic_regex": regex,
        "topic_partitions": [],
    }


def without_fields(value: Any, names: frozenset[str]) -> Any:
    if isinstance(value, dict):
        return {key: without_fields(item, names) for key, item in value.items() if key not in names}
    return [without_fields(item, names) for item in value] if isinstance(value, list) else value


def error_codes(value: Any) -> Iterator[int]:
    if isinstance(value, list):
        for item in value:
            yield from error_codes(item)
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from (item,) if key.endswith("error_code") else error_codes(item)


def filled(node: ApacheNode | OttlaNode) -> Iterator[Side]:
    side = Side(SecuredNode(node, [*USERS, "changing"], controller_port=free_port()))
    try:
        side.fill()
        yield side
    finally:
        side.close()


@pytest.fixture(scope="module")
def ottla_side(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Side]:
    yield from filled(OttlaNode(tmp_path_factory.mktemp("authorization") / "ottla", config=CONFIG))


@pytest.fixture(scope="module")
def apache_side(apache_kafka: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Side]:
    yield from filled(ApacheNode(tmp_path_factory.mktemp("authorization") / "apache", config=CONFIG))


@pytest.fixture
def ask_both(ottla_side: Side, recording: Recording, request: pytest.FixtureRequest) -> AskBoth:
    """A function that returns Apache Kafka's and Ottla's answers. The JVM starts only if they are not replayed."""

    def ask(case: Callable[[Side], Answers]) -> tuple[Answers, Answers]:
        apache = recording.answer(program(), request.node.name, lambda: case(request.getfixturevalue("apache_side")))
        return apache, case(ottla_side)

    return ask


@functools.cache
def program() -> str:
    """Return the identity of Apache Kafka, the cases and the masking of their answers."""
    harness = Path(__file__).parents[1] / "harness"
    modules = ("differential/authentication.py", "differential/authorization.py", "secured.py", "twins.py")
    return fingerprint(oracle.KAFKA_VERSION, [Path(__file__), *(harness / module for module in modules)])


def assert_equal(apache: Mapping[str, Any], ottla: Mapping[str, Any]) -> None:
    found = [f"{path}: Apache {theirs!r}, Ottla {ours!r}" for path, theirs, ours in differences(apache, ottla)]
    assert not found, f"{len(found)} differences\n" + "\n".join(found)


def probe(side: Side, key: ApiKey, listener: str) -> dict[str, Any]:
    variants = (PROBES if listener == "USERS" else CONTROLLER_PROBES)[key]
    answers = {}
    for user in USERS:
        for version in versions_for(user, key):
            for label, fields in variants(version, side.twin.ids):
                answer = side.ask(user, key, version, fields, listener)
                if answer != CLOSED and (key in ONLY_DENIALS or listener == "OPERATORS"):
                    answer = [code for code in error_codes(answer) if code in DENIALS]
                answers[f"{user} v{version} {label}"] = answer
    return answers


@pytest.mark.parametrize("key", [*map(ApiKey, BROKER_ROUTES)], ids=lambda key: key.name)
def test_a_broker_authorizes_each_api_as_apache_kafka_does(ask_both: AskBoth, key: ApiKey) -> None:
    apache, ottla = ask_both(lambda side: probe(side, key, "USERS"))
    assert_equal(apache, ottla)
    latest = f" v{API_SPECS[key].latest_stable} "
    by_user = {repr([answer for label, answer in ottla.items() if label.startswith(user + latest)]) for user in USERS}
    assert (len(by_user) == 1) == (key in FOR_EVERY_USER), "only these APIs answer all users alike"


@pytest.mark.parametrize("key", [*map(ApiKey, CONTROLLER_ROUTES)], ids=lambda key: key.name)
def test_a_controller_authorizes_each_api_as_apache_kafka_does(ask_both: AskBoth, key: ApiKey) -> None:
    apache, ottla = ask_both(lambda side: probe(side, key, "OPERATORS"))
    assert_equal(apache, ottla)
    assert any(ottla.values()) != (key in FOR_EVERY_USER), "only these APIs are denied to no user"


def test_logins_fail_as_with_apache_kafka(ask_both: AskBoth) -> None:
    cases = [*CLOSING, *CONTINUING]

    def log_in(side: Side) -> Answers:
        # All at once, because a node delays each failure.
        with ThreadPoolExecutor(len(cases)) as pool:
            return dict(zip(cases, pool.map(transcript_of, cases, repeat(side.secured.ports["USERS"])), strict=True))

    apache, ottla = ask_both(log_in)
    assert [case for case in cases if ottla[case][-1] != (CLOSED if case in CLOSING else 0)] == []
    assert {case: (codes_of(apache.pop(case)), codes_of(ottla.pop(case))) for case in DELIBERATE} == DELIBERATE
    for transcripts, case in product((apache, ottla), OTHER_WORDING):
        transcripts[case] = codes_of(transcripts[case])
    assert_equal(apache, ottla)


def deleting(side: Side) -> Iterator[tuple[str, Any]]:
    """Each user deletes an allowed and a denied topic, by name and by id."""
    for user in ("nobody", "Describe", "Delete", "clusterDelete", "excluded"):
        for form in ("name", "id", "both"):
            names = [f"{prefix}-{user}-{form}" for prefix in EXISTING]
            side.create_topics(names, 1)
            ids = [side.twin.ids[name] for name in names]
            topics = {
                "name": [{"name": name} for name in names],
                "id": [{"name": None, "topic_id": topic_id} for topic_id in ids],
                "both": [{"name": names[0], "topic_id": ids[1]}],
            }[form]
            yield f"{user} {form}", side.ask(user, ApiKey.DELETE_TOPICS, 6, {"topics": topics, "timeout_ms": 30_000})
            side.secured.administer(build(ApiKey.DELETE_TOPICS, {"topic_names": names, "timeout_ms": 30_000}), 5)
    # The other cases list all topics. A broker that has this later record has the deletions too.
    side.secured.grant(AclBinding(ResourceType.TOPIC, "deleted", "User:changing", Operation.READ))


def revoking(side: Side) -> Iterator[tuple[str, Any]]:
    """A fetch session continues while its ACL is revoked and granted again, and another user takes it over."""
    acl = AclBinding(ResourceType.TOPIC, "no", "User:changing", Operation.READ)
    deny = acl._replace(permission=Permission.DENY)
    topics = [{"topic": "no", "partitions": [{"partition": 1, "partition_max_bytes": 1000}]}]
    side.secured.grant(acl)
    session_id = side.call("changing", ApiKey.FETCH, 12, {"topics": topics, "session_epoch": 0}).session_id

    def fetch(user: str, epoch: int) -> Any:
        return side.ask(user, ApiKey.FETCH, 12, {"session_id": session_id, "session_epoch": epoch})

    yield "granted", fetch("changing", 1)
    yield "another user", fetch("nobody", 2)
    side.secured.grant(deny)
    yield "revoked", fetch("changing", 3)
    yield "still revoked", fetch("changing", 4)
    side.administer(ApiKey.DELETE_ACLS, 3, filters=[acl_filter(principal_filter="User:changing", permission_type=2)])
    wait_until(lambda: deny not in side.secured.acls(), seconds=30, what="the deletion of the ACL")
    yield "granted again", fetch("changing", 5)


def matching_a_regex(side: Side) -> Iterator[tuple[str, Any]]:
    """The expression matches both topics, and the user may describe one."""
    first = joining("ok-regex", regex="ok|no")
    responses = [side.call("owner", ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, first)]

    def is_assigned() -> bool:
        epoch = responses[-1].member_epoch
        responses.append(side.call("owner", ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, {**first, "member_epoch": epoch}))
        return bool(responses[-1].assignment and responses[-1].assignment.topic_partitions)

    wait_until(is_assigned, seconds=60, what="the assignment")
    yield "assignment", in_order(side.twin.plain(responses[-1].assignment))
    side.call("owner", ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, {**first, "member_epoch": -1})
    side.administer(ApiKey.DELETE_GROUPS, 2, groups_names=["ok-regex"])


def managing_acls(side: Side) -> Iterator[tuple[str, Any]]:
    """Invalid and duplicate ACLs, and filters of each pattern type."""
    plain = AclBinding(ResourceType.TOPIC, "sales", "User:managed", Operation.READ)
    valid = [
        plain,
        plain._replace(resource_name="*"),
        plain._replace(resource_name="sa", pattern_type=PatternType.PREFIXED),
        plain._replace(pattern_type=PatternType.PREFIXED, permission=Permission.DENY),
        plain._replace(resource_type=ResourceType.GROUP, host="192.0.2.7"),
        plain._replace(operation=Operation.CLUSTER_ACTION, host="example.org"),
    ]
    invalid = [
        plain._replace(resource_name=""),
        plain._replace(principal="managed"),
        plain._replace(host=""),
        plain._replace(resource_type=ResourceType.CLUSTER),
    ]
    request = CreateAclsRequest(creations=[creation(acl) for acl in (*valid, plain, *invalid)])
    yield "created", [result.error_code for result in side.secured.administer(request, 3).results]
    side.secured.grant(*valid)
    filters = [
        acl_filter(principal_filter="User:managed", resource_name_filter=name, pattern_type_filter=pattern_type)
        for name in (None, "sales", "sales-eu", "*")
        for pattern_type in PatternType
    ]
    filters.append(acl_filter(principal_filter="User:managed", host_filter="192.0.2.7", operation=3))
    for index, fields in enumerate(filters):
        yield f"filter {index}", side.ask("operator", ApiKey.DESCRIBE_ACLS, 3, fields)
    yield "deleted", side.ask("operator", ApiKey.DELETE_ACLS, 3, {"filters": filters[4:] + filters[:1]})


@pytest.mark.parametrize("case", [deleting, revoking, matching_a_regex, managing_acls])
def test_changes_are_authorized_as_by_apache_kafka(ask_both: AskBoth, case: Any) -> None:
    apache, ottla = ask_both(lambda side: dict(case(side)))
    assert_equal(apache, ottla)
