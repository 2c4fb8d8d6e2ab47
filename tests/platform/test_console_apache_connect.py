"""A console and a SQL server in front of Apache Kafka's Connect, which returns secrets in plain text."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

import oracle
from harness import connect_oracle, planted_secrets, seeds
from harness.clusters import SERVER_FLAGS, Cluster
from harness.console_api import ConsoleApi, console_api
from harness.names import unique
from harness.processes import end, free_port, spawn, wait_until
from harness.services import serving
from harness.started import ask, maybe_not_ready

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300), pytest.mark.usefixtures("apache_kafka")]


@pytest.fixture(scope="module")
def worker(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    home, name, url = tmp_path_factory.mktemp("connect"), unique("java"), f"http://127.0.0.1:{free_port()}"
    settings = {
        "bootstrap.servers": cluster.bootstrap,
        "listeners": url,
        "group.id": name,
        "plugin.discovery": "only_scan",
        **dict.fromkeys(("key.converter", "value.converter"), "org.apache.kafka.connect.storage.StringConverter"),
    }
    for kind in ("config", "offset", "status"):
        settings |= {f"{kind}.storage.topic": f"{name}-{kind}", f"{kind}.storage.replication.factor": "1"}
    (file := home / "worker.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    classes = oracle.compiled(Path(connect_oracle.__file__).with_name("LoginConnector.java"))
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    process = spawn([oracle.require_java(), *SERVER_FLAGS, "-cp", classes, main, str(file)], stderr=home / "log")

    def is_healthy() -> bool:
        assert process.poll() is None, (home / "log").read_text()
        with maybe_not_ready():
            return bool(ask(f"{url}/health"))
        return False

    try:
        wait_until(is_healthy, seconds=180, what="Apache Kafka's worker", pause=0.5)
        yield url
    finally:
        end(process)


@pytest.fixture
def console(cluster: Cluster, worker: str) -> Iterator[ConsoleApi]:
    with console_api({"bootstrap.servers": cluster.bootstrap, "ottla.console.connect.url": worker}) as api:
        yield api


def random_config(name: str) -> dict[str, str]:
    rng = Random(seeds.seed())
    config = {key: hold(planted_secrets.secret(rng)) for key, hold in planted_secrets.HOLDERS.items()}
    return config | {"name": name, "connector.class": "LoginConnector", "pin": planted_secrets.secret(rng)}


def send_between_rebalances(console: ConsoleApi, method: str, path: str, body: Any) -> Any:
    """Apache Kafka's worker refuses requests while an earlier change has a rebalance pending."""
    answers = []

    def is_served() -> bool:
        answers.append(console.ask(method, path, body))
        return "rebalance" not in json.dumps(answers[-1])

    wait_until(is_served, seconds=120, what="the end of the rebalance", pause=0.2)
    status, content = answers[-1]
    assert status in (200, 201), content
    return content


def test_no_response_has_a_secret(cluster: Cluster, worker: str, console: ConsoleApi, tmp_path: Path) -> None:
    config = random_config("shown")
    replies: dict[str, Any] = {
        "refused": console.error("POST", "connect/connectors", {"name": "shown", "config": config | {"refuse": "1"}}),
        "created": console.send("POST", "connect/connectors", {"name": "shown", "config": config}),
    }

    def has_failed() -> bool:
        return "cannot log in" in json.dumps(ask(f"{worker}/connectors?expand=status").get("shown"))

    wait_until(has_failed, seconds=120, what="the failure of the task", pause=0.2)
    assert planted_secrets.leaks({"status": json.dumps(ask(f"{worker}/connectors/shown/status"))})
    for part in ("", "/config", "/status", "/tasks", "/tasks/0/status", "/config/", ";a=b/status"):
        replies[part] = console.get(f"connect/connectors/shown{part}")
    for part in ("info", "status"):
        replies[part] = console.get("connect/connectors", expand=part)
    with serving("sql", cluster.bootstrap, tmp_path, "-c", f"ksql.connect.url={worker}") as sql:
        replies["SQL"] = sql.ask("/ksql", {"ksql": "DESCRIBE CONNECTOR `shown`;"})
        for name, more in (("by-sql", ""), ("refused-in-sql", ", 'refuse'='1'")):
            options = f"'connector.class'='LoginConnector', 'pin'='{planted_secrets.marker(Random(0))}'{more}"
            replies[name] = sql.ask("/ksql", {"ksql": f"CREATE SOURCE CONNECTOR `{name}` WITH ({options});"})
    texts = {name: json.dumps(reply) for name, reply in replies.items()}
    assert not planted_secrets.leaks(texts)
    assert [name for name, text in texts.items() if "[hidden]" not in text] == []


def test_a_saved_configuration_keeps_its_secrets_unless_they_would_go_elsewhere(
    worker: str, console: ConsoleApi
) -> None:
    config, path = random_config("saved") | {"db.host": "first"}, "connectors/saved/config"
    send_between_rebalances(console, "PUT", f"connect/{path}", config)
    shown = console.get(f"connect/{path}")
    replies = [
        send_between_rebalances(console, "PUT", f"connect/{path}", shown | {"tasks.max": 2}),
        send_between_rebalances(console, "PATCH", f"connect/{path}", {"pin": "[hidden]", "note": "new"}),
        console.error("PUT", f"connect/{path}", shown | {"refuse": "1"}),
    ]
    assert not planted_secrets.leaks({"replies": json.dumps(replies)})
    for method, body in (("PUT", shown | {"db.host": "second"}), ("PATCH", {"db.host": "second"})):
        assert "[hidden] is the placeholder" in console.error(method, f"connect/{path}", body)
    assert ask(f"{worker}/{path}") == config | {"tasks.max": "2", "note": "new"}
