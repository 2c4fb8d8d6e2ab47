"""The connectors of teams in `ottla start --secure`: through the command, SQL and the console, with the registry."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from harness.command import Ottla
from harness.processes import wait_until
from harness.secured_services import User
from harness.started import started

pytestmark = pytest.mark.timeout(240)

MEMBERS = {"alice": "team-a", "bob": "team-b"}


class Platform(NamedTuple):
    urls: dict[str, str]
    home: Path
    ca_file: str

    def user(self, name: str) -> User:
        return User.with_password(self.ca_file, name, f"{name}-secret")

    def command(self, name: str, *arguments: str, stdin: str = "", code: int = 0) -> str:
        """Run `ottla connect` as a user, and return all that it prints."""
        options = ("--url", self.urls["connect"], "--command-config", str(self.home / f"{name}.properties"))
        ottla = Ottla(self.urls["bootstrap"], self.home / name)
        done = ottla("connect", *arguments, *options, stdin=stdin.encode(), code=code)
        return (done.stdout + done.stderr).decode()

    def source(self, name: str) -> dict[str, str]:
        team = MEMBERS[name]
        return {
            "connector.class": "Datagen",
            "quickstart": "users",
            "iterations": "1",
            "kafka.topic": f"{team}.users",
            "offsets.storage.topic": f"{team}.offsets",
            "value.converter": "AvroConverter",
            "value.converter.schema.registry.url": self.urls["registry"],
            "ottla.client.sasl.username": name,
            "ottla.client.sasl.password": f"{name}-secret",
        }


@pytest.fixture(scope="module", params=[1, pytest.param(3, marks=pytest.mark.soak)], ids="{}-brokers".format)
def platform(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    pytest.importorskip("cryptography", reason="the secure extra is not installed")
    home = tmp_path_factory.mktemp("teams")
    options = ("--secure", "--brokers", str(request.param), "--services", "all")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CONFIG_HOME", str(home / "config"))
        with started(home, *options, "-c", "connect.ottla.connect.teams=team-a,team-b") as (_, urls):
            running = Platform(urls, home, str(min(home.glob("data/**/ca.pem"))))
            admin = Ottla(urls["bootstrap"], home)
            del admin.environment["KAFKA_BOOTSTRAP_SERVERS"]
            for name, team in MEMBERS.items():
                admin("user", "create", name, stdin=f"{name}-secret".encode())
                prefixes = (f"group:connect-{team}", f"transactional-id:connect-cluster-{team}", f"topic:{team}")
                admin("acl", "allow", name, "all", *(f"{prefix}.*" for prefix in prefixes))
                (home / f"{name}.properties").write_text(
                    f"security.protocol=SASL_SSL\nssl.ca.location={running.ca_file}\nsasl.mechanism=SCRAM-SHA-512\n"
                    f"sasl.username={name}\nsasl.password={name}-secret\n"
                )
            yield running


def test_each_team_has_its_own_connectors_in_every_interface(platform: Platform) -> None:
    urls, alice, bob = platform.urls, platform.user("alice"), platform.user("bob")
    text = "".join(f"{key}={value}\n" for key, value in platform.source("alice").items())
    platform.command("alice", "create", "--check", "-", stdin=f"name=team-a.hidden\n{text}")
    options = ", ".join(f"'{key}'='{value}'" for key, value in platform.source("bob").items())
    assert bob.sql(urls["sql"], f"CREATE SOURCE CONNECTOR `team-b.own` WITH ({options});").json

    def has_committed() -> bool:
        return bool(alice.ask(urls["connect"], "/connectors/team-a.hidden/offsets").json["offsets"])

    wait_until(has_committed, seconds=90, what="the record of alice's source", pause=0.1)
    assert alice.ask(urls["registry"], "/subjects").json == ["team-a.users-value"]

    for shown in (
        platform.command("bob", "list"),
        json.dumps(bob.sql(urls["sql"], "SHOW CONNECTORS; DESCRIBE CONNECTOR `team-b.own`;").json),
        json.dumps(bob.ask(urls["console"], "/api/v1/connect/connectors?expand=status").json),
        json.dumps(bob.ask(urls["console"], "/api/v1/lineage").json),
    ):
        assert ("team-b.own" in shown, "team-a" in shown) == (True, False)
    assert "not authorized" in platform.command("bob", "pause", "team-a.hidden", code=1)
    for statement in ("DESCRIBE CONNECTOR `team-a.hidden`;", "DROP CONNECTOR IF EXISTS `team-a.hidden`;"):
        assert bob.sql(urls["sql"], statement).status == 403
    assert bob.ask(urls["console"], "/api/v1/connect/connectors/team-a.hidden", method="DELETE").status == 403

    assert alice.ask(urls["console"], "/api/v1/connect/connectors/team-a.hidden", method="DELETE").status < 300
    assert bob.sql(urls["sql"], "DROP CONNECTOR `team-b.own`;").json
    assert [user.ask(urls["connect"], "/connectors").json for user in (alice, bob)] == [[], []]
