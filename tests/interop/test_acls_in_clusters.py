"""ACLs with Apache Kafka's tool and after a takeover; ACLs, users and tokens in a cluster with nodes of both kinds."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness.clusters import ApacheNode, OttlaNode, java
from harness.differential import authentication
from harness.differential.authorization import build
from harness.processes import free_port, wait_until
from harness.raw import RawConnection
from harness.secured import SecuredNode, acl_filter
from ottla.security.acls.model import CLUSTER_NAME, AclBinding, Operation, PatternType, Permission, ResourceType
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode

USERS = ("alice", "bob")
LOGINS = authentication.CONFIG | {"delegation.token.secret.key": "secret"}
DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED
OF_ALICE = AclBinding(ResourceType.TOPIC, "alice-", "User:alice", Operation.ALL, pattern_type=PatternType.PREFIXED)
OF_BOB = OF_ALICE._replace(resource_name="bob-", principal="User:bob")


@contextmanager
def running(secured: SecuredNode) -> Iterator[SecuredNode]:
    try:
        secured.node.start()
        yield secured
    finally:
        secured.node.kill()


def acl_command(secured: SecuredNode, arguments: str) -> str:
    done = java("org.apache.kafka.tools.AclCommand", "--bootstrap-server", secured.node.bootstrap, *arguments.split())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def create_topics(secured: SecuredNode, user: str, *names: str) -> dict[str, int]:
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
    request = build(ApiKey.CREATE_TOPICS, {"topics": topics, "validate_only": True, "timeout_ms": 30_000})
    return {topic.name: topic.error_code for topic in secured.ask(user, request, 7).topics}


def test_acls_survive_a_takeover_in_both_directions_and_the_tool_manages_them(
    apache_kafka: Path, tmp_path: Path
) -> None:
    def on_directory(kind: type[ApacheNode | OttlaNode]) -> SecuredNode:
        # Ottla's records reach Apache Kafka in a snapshot.
        config = {"metadata.log.max.record.bytes.between.snapshots": "1"} if kind is OttlaNode else {}
        return SecuredNode(kind(tmp_path / "data", config=config), USERS, controller_port=controller_port)

    controller_port = free_port()
    deny = OF_ALICE._replace(resource_name="alice-secret", permission=Permission.DENY, host="127.0.0.1")
    with running(on_directory(ApacheNode)) as apache:
        apache.grant(OF_ALICE, deny)
        apache.node.stop()
    with running(on_directory(OttlaNode)) as ottla:
        assert ottla.acls() == {OF_ALICE, deny}
        assert create_topics(ottla, "alice", "alice-a", "alice-secret") == {"alice-a": 0, "alice-secret": DENIED}
        acl_command(ottla, "--add --allow-principal User:bob --producer --topic bob- --resource-pattern-type prefixed")
        acl_command(ottla, "--remove --force --topic alice-secret --resource-pattern-type prefixed")
        listed = acl_command(ottla, "--list --topic bob-a --resource-pattern-type match")
        assert "(principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW)" in listed
        assert "alice" not in listed
        assert ottla.node.stop() == 0
    operations = (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE)
    with running(on_directory(ApacheNode)) as apache:
        assert apache.acls() == {OF_ALICE, *(OF_BOB._replace(operation=operation) for operation in operations)}
        assert create_topics(apache, "bob", "bob-a", "alice-a") == {"bob-a": 0, "alice-a": DENIED}


def test_acls_users_and_tokens_apply_on_both_brokers_of_a_mixed_cluster(apache_kafka: Path, tmp_path: Path) -> None:
    """Each kind is the controller once, so each reads the principal in the other's envelopes."""
    for kinds in ((ApacheNode, OttlaNode), (OttlaNode, ApacheNode)):
        directory = tmp_path / kinds[0].kind
        directory.mkdir()
        first = SecuredNode(kinds[0](directory / "first", config=LOGINS), USERS, controller_port=free_port())
        with running(first):
            cluster_id = first.administer(build(ApiKey.DESCRIBE_CLUSTER, {}), 0).cluster_id
            with running(broker_beside(first, kinds[1](directory / "second", config=LOGINS), cluster_id)) as second:
                check_logins(first, second)
                check_both_brokers(first, second)


def broker_beside(first: SecuredNode, node: ApacheNode | OttlaNode, cluster_id: str) -> SecuredNode:
    voters = first.node.config["controller.quorum.voters"]
    node.config |= {"node.id": "2", "process.roles": "broker", "controller.quorum.voters": voters}
    if isinstance(node, ApacheNode):
        node.cluster_id = cluster_id
    return SecuredNode(node, USERS)


def check_logins(controller: SecuredNode, broker: SecuredNode) -> None:
    """A SCRAM user and a delegation token are created through the broker, and log in on both nodes."""

    def logs_in(node: SecuredNode, name: str, password: str, *, is_token: bool) -> bool:
        with RawConnection("127.0.0.1", node.ports["USERS"], timeout=30.0) as connection:
            login = authentication.Login(connection).scram(name, password, is_token=is_token).request()
            return bool(login.transcript[-1] == ErrorCode.NONE)

    broker.administer(authentication.create_scram_users(), 0)
    token = broker.ask("bob", build(ApiKey.CREATE_DELEGATION_TOKEN, {"max_lifetime_ms": -1}), 2)
    assert token.error_code == ErrorCode.NONE
    for node in (controller, broker):
        for name, password, is_token in (
            ("alice", "alice", False),
            (token.token_id, b64encode(token.hmac).decode(), True),
        ):
            wait_until(partial(logs_in, node, name, password, is_token=is_token), seconds=30, what=f"a login as {name}")


def check_both_brokers(controller: SecuredNode, broker: SecuredNode) -> None:
    may_alter = AclBinding(ResourceType.CLUSTER, CLUSTER_NAME, "User:alice", Operation.ALTER, host="127.0.0.1")
    controller.grant(OF_ALICE)
    broker.grant(OF_BOB, may_alter)
    wait_until(lambda: OF_BOB in controller.acls(), seconds=30, what="the ACL of the other broker")
    for node in (controller, broker):
        assert create_topics(node, "alice", "alice-a", "bob-a") == {"alice-a": 0, "bob-a": DENIED}
        assert create_topics(node, "bob", "alice-a", "bob-a") == {"alice-a": DENIED, "bob-a": 0}
    deletion = build(ApiKey.DELETE_ACLS, {"filters": [acl_filter(principal_filter="User:bob")]})
    errors = [broker.ask(user, deletion, 3).filter_results[0].error_code for user in ("bob", "alice")]
    assert errors == [ErrorCode.CLUSTER_AUTHORIZATION_FAILED, 0]
    metadata = build(ApiKey.METADATA, {"topics": [{"name": "bob-a"}], "allow_auto_topic_creation": False})
    wait_until(
        lambda: all(node.ask("bob", metadata, 9).topics[0].error_code == DENIED for node in (controller, broker)),
        seconds=30,
        what="both brokers to deny bob",
    )
