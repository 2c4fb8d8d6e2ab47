"""The release of docs/operate/kubernetes.md under Kubernetes' own API server and controllers."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from docs.test_pages import DOCS, blocks
from harness.compose import REPOSITORY
from harness.credentials import Authority
from harness.kubernetes.chart import NAMESPACE, RELEASE, render, search_path
from harness.kubernetes.control_plane import CORE, WORKLOAD, ControlPlane, Kubelet
from harness.kubernetes.pods import ADDRESSES, ADMIN, BACKLOG, Host, Pod, lift_throttle, throttle_backlog
from ottla.client import Plain
from ottla.client.sync import Consumer, Producer

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

PAGE = DOCS / "operate" / "kubernetes.md"


class Release:
    """The release that the commands of the page install."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.api = ControlPlane(directory, stack)
        self.host = Host(directory, stack)
        self.kubelet = Kubelet(self.api, self.host)
        self.authority = Authority(directory / "nodes")
        self._directory = directory
        self.issue_certificate()
        (directory / "ca.crt").symlink_to(self.authority.file("ca.pem"))
        (directory / "charts").symlink_to(REPOSITORY / "charts")
        for block in blocks(PAGE.read_text()):
            if block.title:
                (directory / block.title).write_text(block.content)
            elif block.language == "bash":
                self.shell(block.content)
        self.values = self.read_values("values.yaml")
        self.values["minReadySeconds"] = 0
        self.tls = ssl.create_default_context(cafile=self.authority.file("ca.pem"))
        self.password = self.shell(
            "kubectl -n kafka get secret ottla-passwords -o jsonpath={.data.admin-password} | base64 -d"
        )

    @property
    def login(self) -> dict[str, Any]:
        return {"tls": self.tls, "sasl": Plain("admin", self.password)}

    def read_values(self, name: str) -> dict[str, Any]:
        return pytest.importorskip("yaml").safe_load((self._directory / name).read_text())

    def issue_certificate(self) -> None:
        store = self.authority.issue("node", names=",".join(f"IP:{address}" for address in ADDRESSES))
        (self._directory / "tls-combined.pem").write_text(Path(store).read_text())

    def shell(self, commands: str) -> str:
        variables = os.environ | {
            "PATH": search_path(),
            "KUBECONFIG": self.api.kubeconfig,
            "HOME": str(self._directory),
        }
        command = ["bash", "-euo", "pipefail", "-c", commands]
        done = subprocess.run(command, cwd=self._directory, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def upgrade(self, **changed: Any) -> None:
        done = self.api.upgrade(self.values | changed)
        assert done.returncode == 0, done.stderr

    def refusal(self, **changed: Any) -> str:
        done = self.api.upgrade(self.values | changed)
        assert done.returncode == 1
        return done.stderr

    def has_replicas(self, *, updated: int, ready: int) -> bool:
        workload = self.api.call("GET", WORKLOAD)
        status = workload["status"]
        counts = (status.get("updatedReplicas", 0), status.get("readyReplicas", 0))
        return status.get("observedGeneration") == workload["metadata"]["generation"] and counts == (updated, ready)

    def settle(self) -> None:
        self.kubelet.run_until(lambda: self.has_replicas(updated=3, ready=3), "all pods are updated and ready")

    def may_evict(self, name: str) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        status, answer = self.api.request("POST", f"{CORE}/pods/{name}/eviction?dryRun=All", eviction)
        assert status in (201, 429), answer
        return status == 201

    def ask(self, pod: Pod, service: str, path: str, body: object = None) -> Any:
        login = b64encode(f"admin:{self.password}".encode()).decode()
        headers = {"Content-Type": "application/json", "Authorization": f"Basic {login}"}
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"https://{pod.authority(service)}{path}", data, headers)
        with urlopen(request, context=self.tls, timeout=120) as response:
            return json.load(response)


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    with ExitStack() as stack:
        installed = Release(tmp_path_factory.mktemp("kubernetes"), stack)
        installed.settle()
        yield installed


@contextmanager
def producing(release: Release, acknowledged: dict[tuple[int, int], bytes]) -> Iterator[None]:
    """Send records to `payments` during the block. A record that fails, fails the block."""
    stop = Event()

    def produce() -> None:
        with Producer(release.host.bootstrap(3), **release.login) as producer:
            while not stop.wait(0.05):
                values = [b"%d" % (len(acknowledged) + number) for number in range(50)]
                sent = [producer.send_soon("payments", value, key=value) for value in values]
                for value, future in zip(values, sent, strict=True):
                    acknowledged[future.result().partition, future.result().offset] = value

    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(produce)
        try:
            yield
        finally:
            stop.set()
        load.result()


def test_a_rolling_upgrade_waits_for_each_node_and_loses_no_record(release: Release) -> None:
    kubelet, acknowledged = release.kubelet, {}
    kubelet.pods["ottla-0"].run("ottla", "topic", "create", "payments", "-p", "6", *ADMIN)
    throttle_backlog(kubelet.pods["ottla-0"])
    kubelet.run_until(lambda: release.may_evict("ottla-0"), "the budget allows one eviction")
    kubelet.stopped.clear()

    with producing(release, acknowledged):
        release.values |= release.read_values("manifest-values.yaml") | {"image": "registry.example.org/ottla:next"}
        release.upgrade()
        kubelet.run_until(lambda: bool(kubelet.stopped), "the first pod stops")
        with Producer(release.host.bootstrap(2), **release.login) as producer:
            producer.send_many("backlog", BACKLOG)
        kubelet.run_until(lambda: "ottla-2" in kubelet.pods and kubelet.pods["ottla-2"].passes("liveness"), "it serves")
        kubelet.run_until(lambda: release.has_replicas(updated=1, ready=2), "the controller has seen that")
        assert not release.may_evict("ottla-0")
        lift_throttle(kubelet.pods["ottla-0"])
        assert kubelet.stopped == [("ottla-2", 0)]
        before = len(acknowledged)
        release.settle()

    assert kubelet.stopped == [("ottla-2", 0), ("ottla-1", 0), ("ottla-0", 0)]
    assert "invoices" in kubelet.pods["ottla-0"].run("ottla", "topic", "list", *ADMIN)
    assert not any("was not applied" in pod.container.log for pod in kubelet.pods.values())
    assert 0 < before < len(acknowledged)
    with Consumer(
        release.host.bootstrap(3), topics=["payments"], auto_offset_reset="earliest", **release.login
    ) as consumer:
        records = (record for _, record in zip(acknowledged, consumer, strict=False))
        assert {(record.partition, record.offset): record.value for record in records} == acknowledged


def test_each_node_serves_the_schemas_that_any_node_has_registered(release: Release) -> None:
    pods = list(release.kubelet.pods.values())
    for pod, kind in zip(pods, ("int", "long", "string"), strict=True):
        release.ask(pod, "registry", f"/subjects/{kind}-value/versions", {"schema": f'"{kind}"'})
    assert release.ask(pods[0], "registry", "/schemas/ids/3")["schema"] == '"string"'


def test_each_node_answers_a_pull_query_with_the_rows_of_all(release: Release) -> None:
    pods, items = list(release.kubelet.pods.values()), ["cocoa", "coffee", "juice", "milk", "tea", "water"]
    script = (
        "CREATE STREAM sales (item STRING KEY, n INT) WITH (KAFKA_TOPIC='sales', PARTITIONS=6, VALUE_FORMAT='JSON');"
        "CREATE TABLE totals AS SELECT item, SUM(n) AS n FROM sales GROUP BY item;"
    )
    release.ask(
        pods[0],
        "sql",
        "/ksql",
        {"ksql": script + "".join(f"INSERT INTO sales VALUES ('{item}', 1);" for item in items)},
    )

    def has_all_rows(pod: Pod) -> bool:
        try:
            answer = release.ask(pod, "sql", "/query", {"ksql": "SELECT item FROM totals;"})
        except HTTPError as error:
            error.close()
            if error.code != 503:
                raise
            return False
        return sorted(entry["row"]["columns"][0] for entry in answer if "row" in entry) == items

    release.kubelet.run_until(lambda: all(map(has_all_rows, pods)), "all nodes answer")


def test_a_renewed_certificate_needs_no_restart(release: Release) -> None:
    pod = release.kubelet.pods["ottla-0"]
    release.issue_certificate()
    renewed = Path(release.authority.file("node.pem")).read_text()
    store = b64encode(Path(release.authority.file("node.store.pem")).read_bytes()).decode()
    release.api.call("PATCH", f"{CORE}/secrets/ottla-tls", {"data": {"tls-combined.pem": store}})
    pod.mount_volumes(release.api.objects())
    for port_name in ("kafka", "registry"):
        host, port = pod.authority(port_name).split(":")
        address = (host, int(port))
        release.kubelet.run_until(lambda address=address: ssl.get_server_certificate(address) == renewed, port_name)


def test_the_api_server_refuses_another_number_of_nodes_without_helm(release: Release) -> None:
    workload = render(release.values | {"nodes": 1})["StatefulSet", RELEASE]
    status, answer = release.api.request("PUT", f"{WORKLOAD}?dryRun=All", workload)
    assert status == 422, answer


def test_unsafe_changes_are_refused_and_their_remedies_work(release: Release) -> None:
    first = release.kubelet.pods["ottla-0"]
    first.run("ottla", "topic", "create", "kept", *ADMIN)
    assert "nodes cannot change from 3 to 1" in release.refusal(nodes=1)
    assert "storage.className cannot change" in release.refusal(storage={"className": "fast"})

    release.shell(release.refusal(storage={"size": "1024Gi"}).split("`")[1] + f" -n {NAMESPACE}")
    release.values["storage"] = {"size": "1024Gi"}
    release.upgrade()
    release.upgrade()  # The API server has stored the size as 1Ti.
    release.settle()

    plain = {"tls": {"secretName": ""}, "authentication": {"secretName": ""}}
    release.shell(release.refusal(**plain).split("`")[1] + f" -n {NAMESPACE} --wait=false")
    release.kubelet.run_until(lambda: release.api.request("GET", WORKLOAD)[0] == 404, "all nodes stop")
    release.upgrade(**plain)
    release.settle()
    assert "kept" in release.kubelet.pods["ottla-0"].run("ottla", "topic", "list", *ADMIN)

    release.shell(f"helm uninstall {RELEASE} -n {NAMESPACE}")
    assert "nodes cannot change from 3 to 1" in release.refusal(nodes=1)
