"""Services that are not Ottla's, or cannot be asked. `tests/platform/test_health.py` has real ones."""

import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from harness.http_stub import Reply, Request, http_stub, self_signed
from ottla.cli.main import run
from ottla.client import Admin
from ottla.monitoring.health import ServiceAccess, judge_platform, running_sinks
from ottla.monitoring.job_rules import FINDINGS_MAX, judge_jobs
from ottla.monitoring.jobs import JobStatus
from ottla.monitoring.kinds import CONNECTORS, QUERIES
from ottla.runtime.http_client import Endpoint, HttpClient
from ottla.testing import KafkaBroker


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker() as started:
        yield started


@asynccontextmanager
async def serving(
    broker: KafkaBroker, service: str, replies: dict[str, Reply]
) -> AsyncIterator[tuple[Admin, ServiceAccess]]:
    """Run a server with these replies, in whose bodies CLUSTER is the cluster's id."""
    async with Admin(broker.bootstrap_servers) as admin:
        cluster_id = str((await admin.describe_cluster()).cluster_id).encode()

        def respond(request: Request) -> Reply:
            reply = replies.get(request.target, Reply(404))
            assert isinstance(reply.body, bytes)
            return Reply(reply.status, reply.body.replace(b"CLUSTER", cluster_id))

        async def at_once(call: partial[object]) -> object:
            return call()

        with http_stub(respond) as stub:
            access = ServiceAccess(
                clients={"bootstrap.servers": broker.bootstrap_servers},
                endpoints={service: Endpoint(stub.url)},
                registries=[Endpoint(stub.url)] if service == "registry" else [],
                setting="{}.url",
                client=partial(HttpClient, connect_seconds=60, read_seconds=60),
                bootstrap_host="127.0.0.1",
                uses_tls=False,
                in_thread=at_once,
            )
            yield admin, access


async def findings(broker: KafkaBroker, service: str, replies: dict[str, Reply]) -> list[str]:
    async with serving(broker, service, replies) as (admin, access):
        health = await judge_platform(admin, None, access)
    rows = [row for row in health.checks if row.check in ("connectors", "queries", "schema registry")]
    return [f"{row.severity}: {row.finding}".replace(access.endpoints[service].url, "URL") for row in rows]


async def test_kafka_connect_tells_its_failures(broker: KafkaBroker) -> None:
    statuses = b"""{
        "a": {"info": {"config": {"db.password": "hunt-2"}}, "status": {"connector": {"state": "RUNNING"},
              "tasks": [{"id": 0, "state": "RUNNING"}, {"id": 1, "state": "FAILED", "trace": "No hunt-2\\n\\tat x"}]}},
        "b": {"status": {"connector": {"state": "STOPPED"}, "tasks": []}}}"""
    replies = {
        "/": Reply(200, b'{"kafka_cluster_id": "CLUSTER"}'),
        "/connectors?expand=status&expand=info": Reply(200, statuses),
    }
    failure, omission = await findings(broker, "connect", replies)
    assert failure == "error: connector a has failed (task 1): No [hidden]"
    assert omission.startswith("warning: not checked: stalls and dropped records")


async def test_ksqldb_tells_its_failures(broker: KafkaBroker) -> None:
    queries = b'[{"queries": [{"id": "Q", "queryType": "PERSISTENT", "statusCount": {"RUNNING": 1, "ERROR": 1}}]}]'
    replies = {"/info": Reply(200, b'{"KsqlServerInfo": {"kafkaClusterId": "CLUSTER"}}'), "/ksql": Reply(200, queries)}
    assert (await findings(broker, "sql", replies))[0] == "error: query Q has failed: no cause was reported"


@pytest.mark.parametrize(
    ("replies", "reason"),
    [
        ({"/ottla/health": Reply(403, b'{"message": "no ACL"}')}, "refuses the request: no ACL"),
        ({"/ottla/health": Reply(200, b"<html>")}, "is another kind of server"),
        ({"/": Reply(200, b"{}")}, "is another kind of server"),
        ({"/ottla/health": Reply(500)}, "responds with an error: 500"),
        ({"/ottla/health": Reply(0)}, "cannot be reached"),
    ],
)
async def test_a_worker_without_a_report_is_not_checked(
    broker: KafkaBroker, replies: dict[str, Reply], reason: str
) -> None:
    (finding,) = await findings(broker, "connect", replies)
    assert finding.startswith(f"warning: not checked: the Connect worker at URL {reason}")


@pytest.mark.parametrize(
    ("status", "fields", "sinks"),
    [
        pytest.param(200, ', "sinks": []', [], id="none"),
        pytest.param(200, "", None, id="an earlier release"),
        pytest.param(200, ', "sinks": [], "not_ready": "starting"', None, id="not ready"),
        pytest.param(403, "", None, id="refused"),
    ],
)
async def test_running_sinks_are_unknown_unless_a_worker_tells_them(
    broker: KafkaBroker, status: int, fields: str, sinks: list[object] | None
) -> None:
    report = f'{{"cluster_id": "CLUSTER", "group": null, "jobs": []{fields}}}'
    async with serving(broker, "connect", {"/ottla/health": Reply(status, report.encode())}) as (admin, access):
        assert await running_sinks(admin, access) == sinks


async def test_a_registry_must_be_ready(broker: KafkaBroker) -> None:
    assert await findings(broker, "registry", {}) == ["ok: URL responds"]
    (finding,) = await findings(broker, "registry", {"/readyz": Reply(503)})
    assert finding.startswith("error: URL is not ready: 503")


@pytest.mark.slow
def test_a_registry_is_asked_with_its_own_certificates(
    broker: KafkaBroker, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    self_signed(tmp_path, "registry", "IP:127.0.0.1")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tmp_path / "registry.pem", tmp_path / "registry.key")
    with http_stub(Reply(200), context) as stub:
        command = ["cluster", "health", "-b", broker.bootstrap_servers, f"-Xschema.registry.url={stub.url}"]
        for file, finding in (("registry.pem", f"{stub.url} responds"), ("missing.pem", "not checked")):
            assert run([*command, f"-Xschema.registry.ssl.ca.location={tmp_path / file}"]) == 0
            assert f"schema registry: {finding}" in capsys.readouterr().out


def test_a_job_whose_author_has_lost_a_permission_has_to_be_resumed() -> None:
    jobs = [JobStatus(name="copy", state="failed", failure="paused", is_revoked=True)]
    (connector,), (query,) = (judge_jobs(kind, jobs, stall_seconds=60) for kind in (CONNECTORS, QUERIES))
    assert "`ottla connect resume copy`" in str(connector.fix)
    assert "RESUME copy" in str(query.fix)


def test_many_failures_are_abridged() -> None:
    jobs = [JobStatus(name=f"c{number:02}", state="failed") for number in range(FINDINGS_MAX + 2)]
    rows = judge_jobs(CONNECTORS, jobs, stall_seconds=60)
    assert (len(rows), rows[-1].finding, rows[-1].healthy) == (FINDINGS_MAX + 1, "likewise c20, c21", False)
