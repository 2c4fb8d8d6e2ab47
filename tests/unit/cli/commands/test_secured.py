"""Commands of an administrator and of a user with few permissions, with a secured broker in the test process.

Covers: cli/commands/user, cli/calls/user_names, cli/errors/tls.
"""

import io
import json
import logging
import shlex
import sys
from collections.abc import Callable, Iterator

import pytest

from ottla.cli.errors.messages import explain
from ottla.cli.main import run
from ottla.client import ClusterUnreachable
from ottla.security.audit import INQUIRY_CLIENT_ID
from ottla.testing import KafkaBroker

Command = Callable[..., str]


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as started:
        yield started


@pytest.fixture
def ottla(broker: KafkaBroker, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Command:
    """Runs a command, by default as the administrator, and returns its output."""

    def command(line: str, status: int = 0, *, stdin: bytes = b"", login: dict[str, str] | None = None) -> str:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        settings = [f"-X{key}={value}" for key, value in (broker.client_config | (login or {})).items()]
        ended = run([*shlex.split(line), *settings])
        output = "".join(capsys.readouterr())
        assert ended == status, output
        return output

    return command


def scram(name: str, password: str) -> dict[str, str]:
    return {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": name, "sasl.password": password}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_byte_order_mark_is_not_part_of_a_password(ottla: Command, encoding: str) -> None:
    ottla(f"user create User:{encoding}", stdin="sécret\r\nsecond line\r\n".encode(encoding))
    ottla("topic list", login=scram(encoding, "sécret"))


def test_a_password_among_the_arguments_is_not_repeated(ottla: Command) -> None:
    for verb in ("create", "set-password"):
        assert "hunter2" not in ottla(f"user {verb} eve hunter2", 2, stdin=b"secret\n")


def test_the_administrator_is_told_where_its_password_is(ottla: Command) -> None:
    assert "admin.password in the data directory" in ottla("user set-password admin", 1, stdin=b"secret\n")


def test_the_permissions_that_come_with_a_name_are_mentioned(
    ottla: Command, broker: KafkaBroker, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "ottla.audit")
    assert "User:node is in super.users" in ottla("user create node", stdin=b"secret\n")
    assert "ACLs" not in ottla("user delete node --yes")
    assert "warning" not in ottla("user create ann", stdin=b"secret\n")
    broker.allow("ann", "read", "topic:orders")
    assert "`ottla acl delete ann` deletes them" in ottla("user delete ann --yes")
    changes = [line for line in caplog.messages if line.endswith('user="ann" mechanism="SCRAM-SHA-512"')]
    assert [line.partition(" host")[0] for line in changes] == [
        'credential set principal="User:admin"',
        'credential deleted principal="User:admin"',
    ]


def test_a_services_inquiry_is_not_logged_as_a_denial(
    ottla: Command, broker: KafkaBroker, caplog: pytest.LogCaptureFixture
) -> None:
    ottla("user create kim", stdin=b"secret\n")
    broker.allow("kim", "describe", "topic:shown")
    ottla("topic create shown")
    caplog.set_level(logging.INFO, "ottla.audit")
    for client_id, command, event in (
        (INQUIRY_CLIENT_ID, "topic describe hidden", "not visible"),
        ("other", "topic describe hidden", "access denied"),
        (INQUIRY_CLIENT_ID, "topic delete shown --yes", "access denied"),
    ):
        caplog.clear()
        ottla(command, 1, login=scram("kim", "secret") | {"client.id": client_id})
        assert {line.partition(" principal")[0] for line in caplog.messages if "User:kim" in line} == {event}


def test_a_quota_takes_a_principal(ottla: Command) -> None:
    assert "user bob: producer_byte_rate=1000" in ottla("quota set --user User:bob producer_byte_rate=1000")


def test_a_user_with_few_permissions_sees_what_it_may(ottla: Command, broker: KafkaBroker) -> None:
    topic, login = broker.topic("visible"), broker.user("carl")
    broker.allow("carl", "consume", f"topic:{topic}")
    described = ottla(f"topic describe {topic}", login=login)
    assert ("LEADER" in described, "need DescribeConfigs" in described) == (True, True)
    checks = {row["check"]: row for row in json.loads(ottla("cluster health -o json", login=login))["checks"]}
    assert checks["brokers"]["severity"] == "ok"
    assert checks["log directories"]["finding"].startswith("not checked")
    assert "needs SCRAM-SHA-512" in ottla("topic list", 1, login=login | {"sasl.mechanism": "PLAIN"})


@pytest.mark.parametrize(
    ("reason", "fix"),
    [
        ("[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: certificate has expired", "renew the server's"),
        ("[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: unable to get local issuer", "ssl.truststore."),
        ("[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: IP address mismatch", "use a host that"),
        ("[SSL: TLSV13_ALERT_CERTIFICATE_REQUIRED] tlsv13 alert certificate required", "set ssl.keystore.location"),
        ("connection refused", "start a broker"),
    ],
)
def test_the_advice_after_a_failed_handshake_names_the_store(reason: str, fix: str) -> None:
    text, _ = explain(ClusterUnreachable(f"cannot connect to kafka:9093: {reason}"))
    assert fix in str(text).partition("fix: ")[2]
