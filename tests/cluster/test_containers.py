"""The commands of `Dockerfile` and `compose.yaml`, and compose files for other Kafka images, as local processes."""

from __future__ import annotations

import os
import re
import signal
import ssl
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.compose import REPOSITORY, SERVICES, Compose, Container
from harness.credentials import Authority, jaas, openssl
from harness.kubernetes.pods import BACKLOG
from harness.processes import descendants, end, is_running, wait_until
from harness.started import ask
from ottla.client import Plain
from ottla.client.sync import Admin, Consumer, Producer

FILES = REPOSITORY / "tests" / "data" / "compose"


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as processes:
        yield processes


def without_effect(container: Container) -> set[str]:
    return set(re.findall(r"variable without effect name=(\w+)", container.log))


def assert_delivers(bootstrap: str, topic: str) -> None:
    with Producer(bootstrap) as producer:
        producer.send(topic, b"tea")
    with Consumer(bootstrap, topics=[topic], group="readers", auto_offset_reset="earliest") as consumer:
        assert next(iter(consumer)).value == b"tea"


def test_the_image_is_healthy_while_its_broker_serves(stack: ExitStack, tmp_path: Path) -> None:
    container = Container(tmp_path)
    assert not container.is_healthy()
    container.start(stack, {}, "--host", "127.0.0.1", "--port", "0", "--services", "all")
    bootstrap = container.ready()
    assert container.is_healthy()
    assert container.shell(f"kafka-topics --bootstrap-server {bootstrap} --describe").returncode == 0
    assert (tmp_path / "data" / "meta.properties").exists()
    assert end(container.process) == 0
    assert not container.is_healthy()

    refused = container.shell("kafka-topics.sh --delete --topic orders")
    assert refused.returncode == 2
    assert "does not support --delete" in refused.stderr


@pytest.mark.soak
def test_a_container_of_three_brokers_is_in_sync_only_if_each_has_caught_up(stack: ExitStack, tmp_path: Path) -> None:
    container = Container(tmp_path)
    container.start(stack, {}, "--host", "127.0.0.1", "--port", "0", "--services", "none", "--brokers", "3")
    bootstrap = container.ready()

    def ottla(*arguments: str) -> None:
        done = container.run("ottla", *arguments, "-b", bootstrap)
        assert done.returncode == 0, done.stderr

    def probe() -> str:
        return container.run("python", "-m", "ottla.cli.launch.container", "--in-sync").stderr

    assert probe() == ""
    ottla("topic", "create", "backlog", "-p", "1", "-c", "leader.replication.throttled.replicas=*")
    for broker in "123":
        ottla("config", "set", "broker", broker, "leader.replication.throttled.rate=1")
    with Admin(bootstrap) as admin:
        [backlog] = admin.list_topics()
    follower = max({2, 3} - {backlog.partitions[0].leader})
    [pid] = [
        pid
        for pid in descendants(container.process.pid)
        if f"\0node.id={follower}\0" in Path(f"/proc/{pid}/cmdline").read_text()
    ]
    # The command starts the node again, but not while it is stopped itself.
    container.process.send_signal(signal.SIGSTOP)
    try:
        os.kill(pid, signal.SIGTERM)
        wait_until(lambda: not is_running(pid), seconds=60, what="the follower has ended")
        with Producer(bootstrap) as producer:
            producer.send_many("backlog", BACKLOG)
    finally:
        container.process.send_signal(signal.SIGCONT)

    lagging = "replicas that are not in sync yet: 1, such as backlog-0\n"
    wait_until(lambda: probe() == lagging, seconds=60, what="the probe names the replica", pause=0.3)
    assert container.is_healthy()
    ottla("topic", "alter", "backlog", "-d", "leader.replication.throttled.replicas")
    wait_until(lambda: probe() == "", seconds=120, what="the probe passes", pause=0.3)


@pytest.mark.parametrize(
    ("file", "port", "cluster_id", "ignored"),
    [
        ("apache-single", 9092, "4L6g3nShT-eMCtK--X86sw", set()),
        (
            "confluent",
            9092,
            "MkU3OEVBNTcwNTJENDM2Qk",
            {
                "KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR",
                "KAFKA_HEAP_OPTS",
                "KAFKA_JMX_HOSTNAME",
                "KAFKA_JMX_PORT",
                "KAFKA_LOG4J_ROOT_LOGLEVEL",
            },
        ),
        ("bitnami", 9094, "abcdefghijklmnopqrstuv", {"KAFKA_ENABLE_KRAFT"}),
    ],
    ids=["apache", "confluent", "bitnami"],
)
def test_a_file_for_another_image_starts_its_broker(
    stack: ExitStack, tmp_path: Path, *, file: str, port: int, cluster_id: str, ignored: set[str]
) -> None:
    compose = Compose(FILES / f"{file}.yaml", tmp_path)
    [name] = compose.services
    container = compose.start(stack, name)
    container.ready()
    check = compose.check_health(name)
    assert check.returncode == 0, check.stderr
    with Admin(compose.published(port)) as admin:
        assert admin.describe_cluster().cluster_id == cluster_id
    assert_delivers(compose.published(port), "orders")
    assert without_effect(container) == ignored
    # The file may have its own Connect or ksqlDB.
    assert "services are off if variables describe the node" in container.log
    assert end(container.process) == 0


def test_a_file_for_zookeeper_starts_one_broker_with_its_topics(stack: ExitStack, tmp_path: Path) -> None:
    compose = Compose(FILES / "zookeeper.yaml", tmp_path)
    # Outside a container, listeners that follow from the advertised ones are on 127.0.0.1.
    container = compose.start(stack, "kafka", OTTLA_CONTAINER="false")
    container.ready()
    assert compose.check_health("kafka").stdout == "customers\n"
    described = container.shell(f"kafka-topics --bootstrap-server {compose.published(29092)} --describe")
    assert (described.returncode, "customers" in described.stdout, "orders" in described.stdout) == (0, True, True)
    with Admin(compose.published(29092)) as admin:
        assert {topic.name: len(topic.partitions) for topic in admin.list_topics()} == {"customers": 1, "orders": 3}
    assert without_effect(container) == {"KAFKA_ZOOKEEPER_CONNECT"}


def test_the_secrets_of_apaches_examples_secure_the_listeners(stack: ExitStack, tmp_path: Path) -> None:
    pytest.importorskip("cryptography")
    secrets = Authority(tmp_path / "secrets")
    # Since Java 9, keytool writes PKCS12 whatever the name of the file is.
    export = ("pkcs12", "-export", "-passout", "pass:changeit")
    keys = ("-inkey", secrets.file("broker.key"), "-in", secrets.file("broker.pem"))
    openssl(*export, *keys, "-out", secrets.file("broker.keystore.jks"))
    openssl(*export, "-nokeys", "-in", secrets.file("ca.pem"), "-out", secrets.file("broker.truststore.jks"))
    for name in ("keystore_creds", "truststore_creds"):
        Path(secrets.file(name)).write_text("changeit\n")
    Path(secrets.file("broker_jaas.conf")).write_text(f"KafkaServer {{\n  {jaas('PLAIN', user_alice='tea-leaf')}\n}};")
    compose = Compose(FILES / "apache-secured.yaml", tmp_path)
    given = compose.services["broker"]["environment"]
    files = {name: secrets.file(given[name]) for name in given if name.endswith(("_FILENAME", "_CREDENTIALS"))}
    options = given["KAFKA_OPTS"].replace("/etc/kafka/secrets", str(secrets.directory))
    container = compose.start(stack, "broker", **files, KAFKA_OPTS=options)
    container.ready()
    assert container.is_healthy()

    tls = ssl.create_default_context(cafile=secrets.file("ca.pem"))
    tls.load_cert_chain(secrets.file("client.pem"), secrets.file("client.key"))
    with Admin(compose.published(9093), tls=tls) as admin:
        admin.create_topic("orders")
    with Admin(compose.published(9094), sasl=Plain("alice", "tea-leaf")) as admin:
        assert [topic.name for topic in admin.list_topics()] == ["orders"]
    assert without_effect(container) == set()
    assert not re.search("changeit|tea-leaf|handshake failed", container.log)


def test_apaches_isolated_cluster_has_its_declared_topic_on_every_broker(stack: ExitStack, tmp_path: Path) -> None:
    compose = Compose(FILES / "apache-isolated.yaml", tmp_path)
    containers = {name: compose.start(stack, name) for name in compose.services}
    for name, container in containers.items():
        container.ready("controller" if name.startswith("controller") else "bootstrap")
    assert containers["controller-1"].is_healthy()
    for port in (29092, 39092, 49092):
        with Admin(compose.published(port)) as admin:
            [topic] = admin.list_topics()
            assert [len(partition.replicas) for partition in topic.partitions.values()] == [3] * 6
    assert not any("differs from its declaration" in container.log for container in containers.values())
    for container in containers.values():
        container.process.kill()


def test_the_compose_file_forms_a_cluster_that_survives_the_loss_of_a_node(stack: ExitStack, tmp_path: Path) -> None:
    compose = Compose(REPOSITORY / "compose.yaml", tmp_path)
    nodes = {name: compose.start(stack, name) for name in compose.services}
    published = compose.published(9092, 9192, 9292)
    for node in nodes.values():
        node.ready()
    urls = {service: nodes["ottla-1"].ready(service) for service in SERVICES}
    assert ask(f"{urls['registry']}/subjects/orders-value/versions", {"schema": '"string"'})["id"] == 1

    with Admin(published) as admin:
        advertised = {f"{broker.host}:{broker.port}" for broker in admin.describe_cluster().brokers}
        assert advertised == set(published.split(","))
        assert admin.create_topic("orders").replication_factor == 3
    with Producer(published) as producer:
        producer.send("orders", b"before")
        assert end(nodes["ottla-1"].process) == 0
        producer.send("orders", b"after")
    with Consumer(published, topics=["orders"], auto_offset_reset="earliest") as consumer:
        records = iter(consumer)
        assert [next(records).value, next(records).value] == [b"before", b"after"]

    # `docker compose down` signals all containers at once.
    for node in nodes.values():
        node.process.terminate()
    assert [node.process.wait(60) for node in nodes.values()] == [0, 0, 0]
