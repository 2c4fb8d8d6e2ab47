"""`ottla acl`, and the errors of clients whose ACLs are incomplete, with a broker in the test process.

Clients connect as User:ANONYMOUS, and every resource without an ACL is open.
Covers: cli/commands/acl, cli/calls/acl_arguments, operations/acls, security/acls/pitfalls.
"""

import json
import shlex
from collections.abc import Callable, Iterator
from typing import Literal

import pytest

from ottla.cli.main import run
from ottla.client import AuthorizationError
from ottla.client.sync import Consumer, Producer
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.testing import KafkaBroker

CONFIG = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "allow.everyone.if.no.acl.found": "true",
    "super.users": "User:Admin",
}
Command = Callable[..., str]


@pytest.fixture
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker(config=CONFIG) as started:
        yield started


@pytest.fixture
def acl(broker: KafkaBroker, capsys: pytest.CaptureFixture[str]) -> Command:
    """Runs `ottla acl` and returns its output."""

    def command(line: str, status: int = 0) -> str:
        assert run(["acl", *shlex.split(line), "-b", broker.bootstrap_servers]) == status
        return "".join(capsys.readouterr())

    return command


def listed(acl: Command, arguments: str = "") -> set[str]:
    rows = json.loads(acl(f"list {arguments} -o json"))
    return {f"{row['principal']} {row['operation']} {row['resource_name']}{'*' * row['prefixed']}" for row in rows}


def test_roles_expand_and_delete_removes_only_the_exact_pattern(acl: Command) -> None:
    acl("allow alice consume topic:orders group:app-*")
    acl("allow User:* describe-configs topic:ord*")
    assert "exists: Allow User:alice Read on Topic:orders" in acl("allow alice read topic:orders")
    of_orders = {"User:alice Read orders", "User:alice Describe orders", "User:* DescribeConfigs ord*"}
    assert listed(acl, "topic:orders") == of_orders
    assert listed(acl, "--user bob") == {"User:* DescribeConfigs ord*"}
    assert "--yes" in acl("delete alice topic:orders", 2)
    assert "no ACL matches" in acl("delete * topic:orders --yes", 1)
    assert "deleted 1 ACL\n" in acl("delete alice topic:orders --operations read --yes")
    assert listed(acl) == of_orders - {"User:alice Read orders"} | {"User:alice Read app-*"}


def test_explain_names_the_deciding_rule(acl: Command) -> None:
    acl("allow alice read topic:orders")
    acl("deny alice read topic:ord* --host 10.0.0.1")
    first_lines = {
        "alice describe topic:orders": "allowed: Allow User:alice Read on Topic:orders",
        "alice read topic:orders --host 10.0.0.1": "denied: Deny User:alice Read on Topic:ord (prefixed) from 10.0.0.1",
        "bob read topic:orders": "denied: the resource has ACLs, and none of them allows this",
        "Admin delete topic:orders": "allowed: the principal is in super.users",
        "bob read group:app": "allowed: the resource has no ACL, and allow.everyone.if.no.acl.found is true",
    }
    assert {line: acl(f"explain {line}").splitlines()[0] for line in first_lines} == first_lines
    assert "name the client's address with --host" in acl("explain alice read topic:orders")
    hints = json.loads(acl("explain admin write topic:orders -o json"))["hints"]
    assert hints == [
        "super.users has User:Admin; it must be exactly User:admin",
        "ottla acl allow User:admin Write Topic:orders",
    ]


def test_each_role_applies_to_the_resources_that_it_fits(acl: Command) -> None:
    acl("allow user:ann produce,consume topic:orders group:app")
    acl(r"allow 'CN=bob,O=Acme\, Inc.' describe topic:orders")
    assert listed(acl, "group:app") == {"User:ann Read app"}
    assert acl("explain ann consume topic:orders").startswith(
        "allowed: Read: Allow User:ann Read on Topic:orders; Desc"
    )
    denied = json.loads(acl(r"explain 'CN=bob,O=Acme\, Inc.' consume topic:orders -o json"))
    assert (denied["allowed"], denied["rule"]) == (False, "Read: the resource has ACLs, and none of them allows this")
    assert "deleted 3 ACLs" in acl("delete ann --operations produce --yes")


def test_explain_says_which_settings_it_cannot_see(acl: Command) -> None:
    acl("allow ANONYMOUS describe cluster")
    assert "hide allow.everyone.if.no.acl.found" in acl("explain bob read topic:orders")
    assert acl("explain bob read topic:orders --allow-everyone").startswith("allowed")
    assert acl("explain bob alter cluster --super-user bob").startswith("allowed")


def test_the_first_acl_of_an_open_resource_is_warned_of(acl: Command, caplog: pytest.LogCaptureFixture) -> None:
    warning = "this is the first ACL for Topic:orders"
    assert acl("allow alice produce topic:orders").count(warning) == 1
    assert warning not in acl("allow bob read topic:orders")
    assert caplog.text.count(warning) == 1


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("allow alice write group:app", "Write is not an operation on a Group"),
        ("deny alice read topic:orders --host db.example.org", "names are not resolved"),
        ("allow alice read topic:*-orders", "a wildcard only as a whole literal name"),
        ("allow alice consume cluster", "consume applies to a Topic or a Group"),
        ("allow alice publish topic:orders", "unknown operation 'publish'"),
        ("allow alice read orders", "'orders' is not a resource"),
        ("explain alice read topic:ord*", "one resource"),
        ("explain alice produce group:app", "produce applies to a Topic or a TransactionalId"),
        ("allow alice produce topic:orders group:app", "produce applies to a Topic or a TransactionalId"),
        ("allow alice produce,read group:app", "produce applies to a Topic or a TransactionalId"),
        ("allow ann,bob read topic:orders", "one user per command"),
        ("allow User:ann,User:bob read topic:orders", "one user per command"),
        ("allow ann read topic:a,b", "no comma or space"),
        ("allow 'CN = ann' read topic:orders", "OpenSSL's form"),
        ("allow 'User:O=Acme, CN=ann' read topic:orders", "OpenSSL's form"),
        ("allow /CN=ann read topic:orders", "OpenSSL's form"),
    ],
)
def test_an_acl_that_cannot_work_is_refused(line: str, message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["acl", *shlex.split(line)]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("grant", ["alice read", "ANONYMOUS describe"])
def test_a_consumer_is_told_that_it_needs_read_on_its_group(
    broker: KafkaBroker, acl: Command, protocol: Literal["classic", "consumer"], grant: str
) -> None:
    acl(f"allow {grant} group:app")
    with (
        pytest.raises(AuthorizationError, match="needs Read on Group:app"),
        Consumer(broker.bootstrap_servers, topics=[broker.topic()], group="app", group_protocol=protocol) as consumer,
    ):
        consumer.get_many(seconds=30)


@pytest.mark.parametrize(
    ("grant", "message"),
    [
        ("alice write topic:orders", "Write to produce, Read to consume, and Create if the topic does not exist"),
        ("ANONYMOUS describe,create topic:orders", "orders-0: User:ANONYMOUS needs Write on the topic"),
        ("ANONYMOUS describe,create topic:* cluster", "needs Write on some topic, or IdempotentWrite on the cluster"),
    ],
)
def test_a_producer_is_told_the_missing_permission(broker: KafkaBroker, acl: Command, grant: str, message: str) -> None:
    acl(f"allow {grant}")
    with pytest.raises(AuthorizationError, match=message), Producer(broker.bootstrap_servers) as producer:
        producer.send("orders", b"value")
