"""The Helm chart: the values that it refuses, and its pods as local processes."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.compose import instruction
from harness.credentials import Authority
from harness.kubernetes.chart import CHART, IMAGE, RELEASE, helm, pod_of, render, secret, template
from harness.kubernetes.pods import ADMIN, BACKLOG, Host, Pod, lift_throttle, throttle_backlog
from harness.processes import wait_until
from ottla.cli.launch.services_process import SERVICES
from ottla.client.sync import Admin, Producer
from ottla.config.authentication import RESERVED_USERS

TLS = {"tls": {"secretName": "tls"}}
AUTHENTICATION = {"authentication": {"secretName": "passwords"}}


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with ExitStack() as stack:
        yield Host(tmp_path, stack)


def wait_for(probe: str, *pods: Pod) -> None:
    for pod in pods:
        wait_until(lambda pod=pod: pod.passes(probe), seconds=120, what=f"the {probe} probe passes", pause=0.3)


def test_the_chart_passes_helms_linter() -> None:
    done = helm("lint", "--strict", CHART, values=IMAGE | TLS | AUTHENTICATION)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"image": ""}, "image is required"),
        ({"replicas": 3}, "replicas"),
        ({"tls": {"enabled": True}}, "enabled"),
        ({"nodes": 2}, "nodes"),
        ({"services": ["ksql"]}, "services"),
        (AUTHENTICATION, "needs tls.secretName"),
        ({"settings": {"listeners": "PLAINTEXT://:9092"}}, "listeners follows from the chart's other values"),
        ({"settings": {"log.dir": "/data"}}, "log.dir follows"),
        ({"oneNodePerHost": False, "settings": {"ottla.flush": "auto"}}, "ottla.flush follows"),
        ({"settings": {"ssl.client.auth": "required"}}, "needs tls.secretName"),
        (TLS | {"settings": {"super.users": "User:ann"}}, "needs authentication.secretName"),
        ({"nodes": 1, "settings": {"min.insync.replicas": 2}}, "min.insync.replicas is 2, but nodes is 1"),
        ({"settings": {"ksql.service.id": "a"}}, "no effect unless services includes sql"),
        ({"apply": "shop.toml"}, "shop.toml, which is not in files"),
        ({"files": {"shop.toml": ""}}, "files have no effect"),
        ({"env": [{"name": "KAFKA_LOG_DIRS", "value": "/data"}]}, "KAFKA_LOG_DIRS cannot be set"),
    ],
    ids=lambda parameter: parameter if isinstance(parameter, str) else "",
)
def test_unknown_and_contradictory_values_are_refused(values: dict[str, Any], reason: str) -> None:
    done = template(values)
    assert done.returncode == 1
    assert reason in done.stderr


def test_the_chart_has_the_ports_the_user_and_the_volume_of_the_image() -> None:
    objects = render({"services": list(SERVICES)})
    published = {port["name"]: port["port"] for port in objects["Service", RELEASE]["spec"]["ports"]}
    assert published == {"kafka": 9092} | {name: service.port for name, service in SERVICES.items()}
    assert set(map(str, published.values())) <= set(instruction(r"^EXPOSE (.*)").split())
    open_to_all = objects["NetworkPolicy", RELEASE]["spec"]["ingress"][1]["ports"]
    assert {rule["port"] for rule in open_to_all} == set(published.values())

    pod = pod_of(objects, 0)["spec"]
    assert "{runAsUser}:{runAsGroup}".format(**pod["securityContext"]) == instruction(r"^USER (.*)")
    assert {"name": "data", "mountPath": instruction(r"^VOLUME (.*)")} in pod["containers"][0]["volumeMounts"]


def test_an_update_pauses_also_if_the_controller_ignores_min_ready_seconds() -> None:
    for nodes, seconds in ((3, 30), (1, 0)):
        [container] = pod_of(render({"nodes": nodes}), 0)["spec"]["containers"]
        assert container["readinessProbe"].get("initialDelaySeconds", 0) == seconds


def test_one_secured_node_gets_its_settings_and_fails_its_probe_if_it_hangs(host: Host, tmp_path: Path) -> None:
    authority = Authority(tmp_path / "authority")
    settings = {
        "log.segment.bytes": 536_870_912,
        "broker.rack": "$(POD_NAME) $$",
        RESERVED_USERS: "ann",
        "num.partitions": "${dir:/etc/ottla/secrets/sizes:partitions}",
    }
    manifest = {"apply": "shop/topics.toml", "files": {"shop/topics.toml": "[topics.orders]\n"}}
    objects = render(
        TLS | AUTHENTICATION | manifest | {"nodes": 1, "metrics": True, "settings": settings, "secrets": ["sizes"]}
    )
    assert ("PodDisruptionBudget", RELEASE) not in objects
    store, certificate = (Path(authority.file(name)).read_text() for name in ("broker.store.pem", "ca.pem"))
    objects["Secret", "tls"] = secret({"tls-combined.pem": store, "ca.crt": certificate})
    objects["Secret", "passwords"] = secret({"admin-password": "tea-leaf", "node-password": "coffee-bean"})
    objects["Secret", "sizes"] = secret({"partitions": "5"})
    pod = host.start(pod_of(objects, 0), objects)
    wait_for("readiness", pod)

    assert len(json.loads(pod.run("ottla", "partition", "list", "--topic", "orders", "-o", "json", *ADMIN))) == 5
    assert pod.run("ottla", "config", "get", "broker", "0", "log.segment.bytes", *ADMIN) == "536870912\n"
    assert pod.run("ottla", "config", "get", "broker", "0", "broker.rack", *ADMIN) == "$(POD_NAME) $$\n"
    assert pod.run("ottla", "config", "get", "broker", "0", RESERVED_USERS, *ADMIN) == "admin,node,ann\n"
    assert "WARNING" not in pod.container.log

    pod.process.send_signal(signal.SIGSTOP)
    try:
        assert "timed out" in pod.probe("liveness").stderr
    finally:
        pod.process.send_signal(signal.SIGCONT)
    assert pod.stop() == 0


def test_a_restarted_node_is_alive_at_once_and_ready_when_it_has_caught_up(host: Host) -> None:
    objects = render({})
    first, second, third = (host.start(pod_of(objects, index), objects) for index in range(3))
    wait_for("readiness", first, second, third)
    throttle_backlog(first)
    assert third.stop() == 0
    with Producer(host.bootstrap(2)) as producer:
        producer.send_many("backlog", BACKLOG)

    third = host.start(pod_of(objects, 2), objects)
    wait_for("startup", third)
    assert third.passes("liveness")
    assert third.probe("readiness").stderr == "replicas that are not in sync yet: 1, such as backlog-0\n"
    lift_throttle(first)
    wait_for("readiness", third)
    with Admin(third.authority("kafka")) as admin:
        [backlog] = admin.list_topics()
    assert sorted(backlog.partitions[0].isr) == [0, 1, 2]
    for pod in (first, second, third):
        pod.process.kill()
