"""Patterns of `ottla topic delete`. Covers: cli/commands/topic, services/state_topics."""

from __future__ import annotations

import pytest

from ottla.cli.main import run
from ottla.client.sync import Admin
from ottla.testing import KafkaBroker

STATE = {
    *("_schemas", "connect-configs", "connect-offsets", "connect-status", "docker-connect-configs"),
    *("my_connect_statuses", "_confluent-ksql-default__command_topic", "_confluent-ksql-default_query_T-changelog"),
}
DATA = {"orders", "schemas", "connect-events", "disconnect-status"}


def test_patterns_skip_the_state_of_services_and_exact_names_do_not(capsys: pytest.CaptureFixture[str]) -> None:
    with KafkaBroker() as kafka, Admin(kafka.bootstrap_servers) as admin:

        def delete(*names: str) -> tuple[int, set[str]]:
            status = run(["topic", "delete", *names, "--yes", "-b", kafka.bootstrap_servers])
            return status, {topic.name for topic in admin.list_topics()}

        for name in STATE | DATA:
            admin.create_topic(name)
        assert delete("*") == (0, STATE)
        assert f"skipped {', '.join(sorted(STATE))}: " in capsys.readouterr().err
        assert delete("connect-*") == (1, STATE)
        assert "nothing was deleted" in capsys.readouterr().err
        assert delete("*", "_schemas") == (0, STATE - {"_schemas"})
