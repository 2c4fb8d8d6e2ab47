"""The warnings and questions before a change that can destroy records. Covers: operations/changes."""

import io
import re
import shlex
import sys
import time
from collections.abc import Callable, Iterator

import pytest

from harness import names, seeds
from harness.processes import wait_until
from ottla.cli import options
from ottla.cli.main import run
from ottla.client import Acl
from ottla.client.sync import Admin, Producer
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
Command = Callable[..., str]


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    # A topic's description hides a default that is given in hours.
    config = {
        "log.retention.hours": "240",
        "log.retention.check.interval.ms": "86400000",
    }
    with KafkaBroker(security_protocol="SASL_PLAINTEXT", config=config) as started:
        yield started


@pytest.fixture(scope="module")
def admin(broker: KafkaBroker) -> Iterator[Admin]:
    with Admin.from_config(broker.client_config) as client:
        yield client


@pytest.fixture
def ottla(broker: KafkaBroker, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Command:
    """Runs a command, and returns its stderr. With an ``answer`` it has a terminal."""

    def command(line: str, status: int = 0, *, answer: str | None = None, login: dict[str, str] | None = None) -> str:
        monkeypatch.setattr(options, "_has_terminal", lambda: answer is not None)
        monkeypatch.setattr(sys, "stdin", io.StringIO(f"{answer}\n"))
        settings = [f"-X{key}={value}" for key, value in (broker.client_config | (login or {})).items()]
        ended = run([*shlex.split(line), *settings])
        errors = capsys.readouterr().err
        assert ended == status, errors
        return errors

    return command


def ledger(broker: KafkaBroker, config: dict[str, str], size: int = 10) -> str:
    """Create a topic with records that are 30, 20, 5 and 0 days old."""
    with Admin.from_config(broker.client_config) as admin, Producer.from_config(broker.client_config) as producer:
        topic = admin.create_topic(names.unique("ledger"), partitions=1, config=config).name
        now_ms = time.time_ns() // 1_000_000
        for days in (30, 20, 5, 0):
            producer.send(topic, seeds.noise(size), key=b"account", timestamp_ms=now_ms - days * DAY_MS)
            producer.flush()
    return topic


def setting(admin: Admin, topic: str, name: str) -> str | None:
    return next(entry.value for entry in admin.describe_config(topic) if entry.name == name)


@pytest.mark.parametrize(
    ("config", "change", "warning"),
    [
        ({"retention.ms": "-1"}, "-d retention.ms", "older than 10 days .* up to 2 offsets"),
        ({"retention.ms": "-1"}, "-c retention.ms=25d", "older than 25 days .* up to 1 offset"),
        ({"retention.ms": "-1"}, "-c retention.ms=90d", "older than 90 days .* deletes none yet"),
        ({}, "-c retention.ms=0", "older than 0 ms"),
        ({}, "-c retention.bytes=100", r"more than 100 B .* up to \d+ B"),
        ({}, "-c retention.bytes=1GiB", "No partition is that large yet"),
        ({}, "-c cleanup.policy=compact", "only the latest record of each key.* up to 4 offsets"),
        ({"cleanup.policy": "compact"}, "-d cleanup.policy", "older than 10 days .* up to 2 offsets"),
        ({"cleanup.policy": "compact"}, "-c cleanup.policy=compact,delete", "older than 10 days"),
        ({"cleanup.policy": "compact"}, "-c delete.retention.ms=1h", "Tombstones will be removed after 1 hour"),
        ({"cleanup.policy": "compact", "min.compaction.lag.ms": "60000"}, "-d min.compaction.lag.ms", "of 1 minute"),
    ],
)
def test_a_change_that_keeps_less_is_warned_about(
    ottla: Command, broker: KafkaBroker, config: dict[str, str], change: str, warning: str
) -> None:
    topic = ledger(broker, config)
    assert re.search(f"^warning: {topic}: .*{warning}", ottla(f"topic alter {topic} {change}"))


@pytest.mark.parametrize(
    ("config", "change"),
    [
        ({}, "-c retention.ms=11d"),
        ({}, "-c retention.ms=-1"),
        ({"retention.ms": "864000000"}, "-d retention.ms"),
        ({"retention.bytes": "100"}, "-d retention.bytes"),
        ({"cleanup.policy": "compact"}, "-c retention.ms=1s -c retention.bytes=1"),
        ({"cleanup.policy": "compact,delete"}, "-c cleanup.policy=compact"),
        ({}, "-c delete.retention.ms=1 -c local.retention.ms=1s -c unclean.leader.election.enable=true"),
    ],
)
def test_a_harmless_change_is_made_at_once(
    ottla: Command, broker: KafkaBroker, config: dict[str, str], change: str
) -> None:
    assert "warning" not in ottla(f"topic alter {ledger(broker, config)} {change}", answer="n")


def test_a_terminal_is_asked_and_a_script_is_not(ottla: Command, broker: KafkaBroker, admin: Admin) -> None:
    topic = ledger(broker, {"retention.ms": "-1"})
    assert "nothing was changed" in ottla(f"config unset topic {topic} retention.ms", 1, answer="n")
    assert "warning" in ottla(f"config set topic {topic} retention.ms=1d --dry-run", answer="y")
    assert setting(admin, topic, "retention.ms") == "-1"
    for days, flag, answer in ((9, "", "y"), (8, "--yes", "n"), (7, "", None)):
        assert "warning" in ottla(f"config set topic {topic} retention.ms={days}d {flag}", answer=answer)
        assert setting(admin, topic, "retention.ms") == str(days * DAY_MS)


def test_an_empty_topic_has_nothing_to_lose(ottla: Command, admin: Admin) -> None:
    ottla("topic create empty -c retention.ms=30d -c segment.bytes=1MiB")
    assert setting(admin, "empty", "segment.bytes") == "1048576"
    assert ottla("topic alter empty -c retention.ms=1s", answer="n") == ""
    assert "warning" not in ottla("topic add-partitions empty -n 1", answer="n")
    assert "retention.ms: '1y' is not a duration" in ottla("topic alter empty -c retention.ms=1y", 2)


def test_a_default_reaches_the_topics_that_nothing_overrides(ottla: Command, broker: KafkaBroker) -> None:
    inheriting = ledger(broker, {})
    own = ledger(broker, {"retention.ms": "-1"})
    compacted = ledger(broker, {"cleanup.policy": "compact"})
    shorter = "config set broker default log.retention.ms=1d --dry-run"
    warned = ottla(shorter)
    assert "note: this default applies to" in warned
    assert re.search(f"warning: {inheriting}: .* up to 3 offsets", warned)
    assert f"warning: {own}" not in warned
    assert f"warning: {compacted}" not in warned
    ottla("config set broker 1 log.retention.ms=-1")
    assert "warning" not in ottla(shorter)
    assert re.search(f"warning: {inheriting}: .* 10 days", ottla("config unset broker 1 log.retention.ms"))


def test_an_owner_who_may_not_read_the_brokers_is_warned(ottla: Command, broker: KafkaBroker, admin: Admin) -> None:
    topic = ledger(broker, {"retention.ms": "-1"})
    admin.alter_users({("owner", "SCRAM-SHA-512"): "secret"})
    admin.create_acls([Acl("topic", topic, "User:owner", "all")])
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "owner", "sasl.password": "secret"}
    assert "up to 1 offset" in ottla(f"topic alter {topic} -c retention.ms=25d", login=login)
    assert "The effect is unknown" in ottla(f"topic alter {topic} -d retention.ms", 1, answer="n", login=login)


def test_new_partitions_move_keys(ottla: Command, broker: KafkaBroker, admin: Admin) -> None:
    topic = ledger(broker, {"cleanup.policy": "compact"})
    warned = ottla(f"topic add-partitions {topic} --to 4", 1, answer="n")
    assert "about 75% of the keys" in warned
    assert "never replace the old values" in warned
    assert len(admin.describe_topics([topic])[0].partitions) == 1
    assert "1 -> 4 partitions" in ottla(f"topic add-partitions {topic} --to 4")


@pytest.mark.parametrize(("policy", "reason"), [("compact", "has cleanup.policy=compact"), ("", "lacks delete")])
def test_a_refused_trim_names_the_policy(ottla: Command, broker: KafkaBroker, policy: str, reason: str) -> None:
    topic = ledger(broker, {"cleanup.policy": policy})
    assert reason in ottla(f"topic trim {topic} -o end --yes", 1)


def test_retention_deletes_what_the_warning_said(capsys: pytest.CaptureFixture[str]) -> None:
    config = {"log.retention.check.interval.ms": "100"}
    with KafkaBroker(config=config) as broker, Admin(broker.bootstrap_servers) as admin:
        # Each record has its own segment.
        topic = ledger(broker, {"retention.ms": "-1", "segment.bytes": "1048576"}, size=600_000)
        assert run(["topic", "alter", topic, "-c", "retention.ms=10d", "-b", broker.bootstrap_servers]) == 0
        assert "up to 2 offsets" in capsys.readouterr().err
        (described,) = admin.describe_topics([topic])
        wait_until(lambda: admin.offsets(described) == {0: (2, 4)}, seconds=60, what="the previewed deletion")
