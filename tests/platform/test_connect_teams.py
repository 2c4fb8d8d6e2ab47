"""Two teams share a standalone Connect worker on a secured cluster, with the ACLs of docs/connect/teams.md.

alice is in team-a and bob in team-b. carol may only see team-a's connectors, and dave has no ACL.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from harness.clusters import make_node
from harness.connect_workers import ConnectWorker, committed_records
from harness.processes import free_port, wait_until
from harness.secured import SecuredNode
from harness.secured_services import Reply, User, team_acls
from harness.several import OttlaCluster
from ottla.connect.rest.api import ConnectApi
from ottla.connect.service import Connect
from ottla.security.acls.model import AclBinding, Operation, PatternType, ResourceType

pytestmark = [pytest.mark.apache, pytest.mark.timeout(240)]

SECONDS = 90.0
USERS = ("worker", "alice", "bob", "carol", "dave")
SINGLE_NODE = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}


class Setup(NamedTuple):
    worker: ConnectWorker
    home: Path

    def ask(self, user: str, method: str, path: str, body: Any = None) -> Reply:
        return client_of(user).ask(self.worker.url, path, body, method=method)

    def put(self, user: str, name: str, config: dict[str, str]) -> Reply:
        return self.ask(user, "PUT", f"/connectors/{name}/config", config)

    def source(self, name: str, text: str = "") -> dict[str, str]:
        """Return the configuration of alice's source for a new file."""
        file = self.home / "team-a" / name
        file.write_text(text)
        own = {"file": str(file), "topic": name, "offsets.storage.topic": "team-a.offsets"}
        return {"connector.class": "FileStreamSource", **own, **login("alice")}

    def failure(self, name: str) -> str:
        """Wait until a connector's task has failed, and return the reason."""
        traces: list[str] = []

        def has_failed() -> bool:
            tasks = self.ask("worker", "GET", f"/connectors/{name}/status").json["tasks"]
            traces.extend(task["trace"] for task in tasks if task["state"] == "FAILED")
            return bool(traces)

        wait_until(has_failed, seconds=SECONDS, what=f"{name} to fail", pause=0.1)
        return traces[0]

    def values(self, topic: str) -> list[bytes | None]:
        client = {key: value for key, value in self.worker.settings.items() if key.startswith(("boot", "sasl", "sec"))}
        return [value for _, value in committed_records(client, topic)]


@cache
def client_of(user: str) -> User:
    return User.with_password(None, user, user)


def login(user: str) -> dict[str, str]:
    return {"ottla.client.sasl.username": user, "ottla.client.sasl.password": user}


@pytest.fixture(scope="module", params=[1, pytest.param(3, marks=pytest.mark.soak)], ids="{}-brokers".format)
def setup(
    request: pytest.FixtureRequest, cluster_kind: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Setup]:
    home = tmp_path_factory.mktemp("teams")
    with ExitStack() as stack:
        if request.param == 1:
            node = make_node(cluster_kind, home / "data", config=SINGLE_NODE)
            nodes, start = [SecuredNode(node, USERS, controller_port=free_port())], node.start
        else:
            cluster = OttlaCluster(home / "data")
            nodes, start = [SecuredNode(node, USERS) for node in cluster.nodes.values()], cluster.start
        for secured in nodes:
            secured.node.config["super.users"] += ";User:worker"
            stack.callback(secured.node.kill)
        start()
        reader = AclBinding(
            ResourceType.GROUP, "connect-team-a.", "User:carol", Operation.DESCRIBE, pattern_type=PatternType.PREFIXED
        )
        acls = [*team_acls("alice", "team-a"), *team_acls("bob", "team-b")]
        for secured in nodes:
            secured.grant(*acls, reader, reader._replace(operation=Operation.DESCRIBE_CONFIGS))
        settings = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "worker",
            "sasl.password": "worker",
            "value.converter": "StringConverter",
            "ottla.services.authentication": "basic",
            "ottla.connect.teams": "team-a,team-b",
            "ottla.connect.team.team-b.tasks.max": "2",
        }
        for team in ("team-a", "team-b"):
            (home / team).mkdir()
            settings[f"ottla.connect.team.{team}.directories"] = str(home / team)
        worker = ConnectWorker(f"127.0.0.1:{nodes[0].ports['USERS']}", home, settings)
        stack.callback(worker.kill)
        worker.start()
        yield Setup(worker, home)


def test_a_team_copies_a_file_with_its_own_acls_across_a_kill(setup: Setup) -> None:
    source, copy = setup.source("team-a.lines", "one\ntwo\n"), setup.home / "team-a" / "copy"
    sink = {"connector.class": "FileStreamSink", "file": str(copy), "topics": "team-a.lines", **login("alice")}
    assert setup.ask("alice", "POST", "/connectors", {"name": "team-a.in", "config": source}).status == 201
    assert setup.put("alice", "team-a.out", sink).status == 201

    def wait_for_copy(text: str) -> None:
        wait_until(lambda: copy.exists() and copy.read_text() == text, seconds=SECONDS, what=f"the copy {text!r}")

    wait_for_copy("one\ntwo\n")
    setup.worker.kill()
    with Path(source["file"]).open("a") as file:
        file.write("three\n")
    setup.worker.start()
    wait_for_copy("one\ntwo\nthree\n")
    assert setup.values("team-a.lines") == [b"one", b"two", b"three"]
    assert json.loads(setup.values("team-a.offsets")[-1] or b"")["position"] == 14
    for name in ("team-a.in", "team-a.out"):
        path = f"/connectors/{name}"
        assert setup.ask("alice", "PUT", f"{path}/stop").status == 204
        assert setup.ask("alice", "GET", f"{path}/offsets").json["offsets"]
        assert setup.ask("alice", "DELETE", f"{path}/offsets").json
        assert setup.ask("alice", "GET", f"{path}/offsets").json["offsets"] == []
        assert setup.ask("alice", "DELETE", path).status == 204


def test_no_route_shows_or_changes_the_connector_of_another_team(setup: Setup) -> None:
    config = setup.source("team-a.private")
    stopped = {"name": "team-a.private", "config": config, "initial_state": "STOPPED"}
    assert setup.ask("alice", "POST", "/connectors", stopped).status == 201
    routes = ConnectApi(Connect({"bootstrap.servers": "127.0.0.1:1"})).routes()  # It is never started.
    requests = [(method, route.path) for route in routes for method in route.methods or () if method != "HEAD"]
    assert len(requests) > 25

    def ask(user: str, method: str, path: str, name: str) -> Reply:
        path = path.format(name=name, task=0, plugin="FileStreamSource", logger="root")
        body = stopped | {"name": name} if path == "/connectors" else config | {"name": name}
        return setup.ask(user, method, path, None if method == "GET" else body)

    for method, path in requests:
        is_about_one = "{name}" in path or method != "GET"
        for user in ("bob", "dave", *(["carol"] if method != "GET" else [])):
            existing, missing = (ask(user, method, path, name) for name in ("team-a.private", "team-a.missing"))
            if is_about_one:
                assert existing.status == 403, (user, method, path)
                assert existing.text.replace("private", "missing") == missing.text
            else:
                assert "private" not in existing.text, (user, path)
    assert setup.ask("bob", "GET", "/connectors?expand=info").json == {}
    assert setup.ask("dave", "GET", "/connectors").status == 403
    for user in ("alice", "carol", "worker"):
        assert "team-a.private" in setup.ask(user, "GET", "/connectors").json
        shown = setup.ask(user, "GET", "/connectors/team-a.private/config").json
        assert shown["ottla.client.sasl.password"] == "[hidden]"
    assert setup.ask("alice", "DELETE", "/connectors/team-a.private").status == 204


def test_a_connector_has_only_the_permissions_of_its_login(setup: Setup) -> None:
    changes = {
        "team-a.foreign-topic": {"topic": "team-b.orders"},
        "team-a.foreign-offsets": {"offsets.storage.topic": "connect-configs"},
    }
    for name, change in changes.items():
        assert setup.put("alice", name, setup.source(name, "line\n") | change).status == 201
    for name in changes:
        assert "AUTHORIZATION_FAILED" in setup.failure(name)
        assert setup.ask("alice", "DELETE", f"/connectors/{name}").status == 204


def test_a_team_is_confined_however_it_submits_a_configuration(setup: Setup) -> None:
    config, grant = setup.source("team-a.confined"), "ottla.connect.team.team-a.directories"
    foreign = {"file": str(setup.home / "team-b" / "file")}
    stopped = {"name": "team-a.confined", "config": config, "initial_state": "STOPPED"}
    assert setup.ask("alice", "POST", "/connectors", stopped).status == 201
    named, plugin = config | foreign | {"name": "team-a.new"}, "/connector-plugins/FileStreamSource/config"
    for reply in (
        setup.ask("alice", "POST", "/connectors", {"name": "team-a.new", "config": named}),
        setup.put("alice", "team-a.confined", config | foreign),
        setup.put("worker", "team-a.confined", config | foreign),
        setup.ask("alice", "PATCH", "/connectors/team-a.confined/config", foreign),
        setup.ask("alice", "PUT", f"{plugin}/check", named),
    ):
        assert (reply.status, grant in reply.text) == (400, True)
    assert grant in json.dumps(setup.ask("alice", "PUT", f"{plugin}/validate", named).json)
    assert setup.ask("alice", "PUT", f"{plugin}/check", config | {"name": "team-a.new"}).json
    refusal = setup.put("alice", "without-team", config)
    assert (refusal.status, "TEAM.NAME" in refusal.text) == (403, True)
    assert setup.ask("alice", "DELETE", "/connectors/team-a.confined").status == 204


def test_a_team_has_a_limited_number_of_tasks(setup: Setup) -> None:
    own = {"kafka.topic": "team-b.users", "offsets.storage.topic": "team-b.offsets", "tasks.max": "3"}
    refusal = setup.put(
        "bob", "team-b.many", {"connector.class": "Datagen", "quickstart": "users", **own, **login("bob")}
    )
    assert (refusal.status, "ottla.connect.team.team-b.tasks.max is 2" in refusal.text) == (400, True)
