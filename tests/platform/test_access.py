"""The guard, the directory allowlist and masked secrets, in the processes that users start."""

from __future__ import annotations

import json
import resource
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.request import urlopen

import pytest

from harness.clusters import Cluster, ottla_command
from harness.processes import child_commands, end, spawn, wait_until
from harness.services import serving
from harness.started import NAMES, ask, started
from ottla.client.sync import Admin, Producer

SERVICES = NAMES[1:]
UI = "http://localhost:3000"
ALLOWED = ("-c", f"ottla.services.allowed.origins={UI}", "-c", "ottla.services.allowed.hosts=ottla.test")


def send(
    url: str, path: str = "/livez", method: str = "GET", body: object = None, /, **headers: str
) -> tuple[int, str]:
    with closing(HTTPConnection(url.removeprefix("http://"), timeout=60)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def assert_guarded(url: str) -> None:
    status, text = send(url, Origin="http://other.example")
    assert (status, "ottla.services.allowed.origins" in text) == (403, True)
    status, text = send(url, Host="other.example")
    assert (status, "ottla.services.allowed.hosts" in text) == (403, True)
    assert send(url, "/livez/", Origin=UI, Host="ottla.test")[0] == 200


def sink(path: Path) -> dict[str, str]:
    return {"connector.class": "FileStreamSink", "topics": "t", "file": str(path)}


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    home = tmp_path_factory.mktemp("access")
    (home / "files").mkdir()
    return home


@pytest.fixture(scope="module")
def platform(home: Path) -> Iterator[dict[str, str]]:
    """Two brokers with all services, started with macOS's limit of open files."""
    directories = f"ottla.connect.allowed.directories={home / 'files'}"
    options = ("--brokers", "2", "--services", "all", "-c", directories, *ALLOWED)
    with started(home, *options, open_files=256) as (process, addresses):
        yield {**addresses, "pid": str(process.pid)}


@pytest.mark.parametrize("name", SERVICES)
def test_each_service_beside_the_brokers_is_guarded(platform: dict[str, str], name: str) -> None:
    assert_guarded(platform[name])


def test_the_services_process_raises_its_limit_of_open_files(platform: dict[str, str]) -> None:
    assert send(platform["console"])[0] == 200
    commands = child_commands(int(platform["pid"]))
    (child,) = (pid for pid, command in commands.items() if "ottla.cli.launch.services_process" in command)
    soft, hard = resource.prlimit(child, resource.RLIMIT_NOFILE)
    assert soft == hard > 256


def test_connectors_open_files_in_the_allowed_directories_only(platform: dict[str, str], home: Path) -> None:
    url, inside, outside = platform["connect"], home / "files" / "out", home / "out"
    status, text = send(url, "/connectors/", "POST", {"name": "out", "config": sink(outside)})
    assert (status, "ottla.connect.allowed.directories" in text) == (400, True)
    _, text = send(url, "/connector-plugins/FileStreamSink/config/validate", "PUT", {"name": "out", **sink(outside)})
    assert json.loads(text)["error_count"] == 1
    assert send(url, "/connectors/", "POST", {"name": "out", "config": sink(inside)})[0] == 201
    wait_until(inside.exists, seconds=60, what="the sink to open its file")


@pytest.mark.parametrize("kind", ["FileStreamSink", "FileStreamSource"])
def test_a_connector_that_was_stored_before_the_allowlist_fails(
    platform: dict[str, str], home: Path, kind: str
) -> None:
    properties = {**sink(home / "stored"), "connector.class": kind, "topic": "t"}
    assert send(platform["connect"])[0] == 200
    with Producer(platform["bootstrap"]) as producer:
        stored = json.dumps({"properties": properties}).encode()
        producer.send("connect-configs", stored, key=f"connector-{kind}".encode())
    wait_until(
        lambda: "ottla.connect.allowed.directories" in send(platform["connect"], f"/connectors/{kind}/status")[1],
        seconds=60,
        what="the connector to fail",
    )
    assert not (home / "stored").exists()


def test_the_console_masks_secrets_in_a_config_topic_of_any_name(platform: dict[str, str]) -> None:
    with Admin(platform["bootstrap"]) as admin, Producer(platform["bootstrap"]) as producer:
        admin.create_topic("team")
        # With the control character the value is shown in hexadecimal.
        for note in ("text", "\x7f"):
            value = '{"properties":{"connection.password":"s3cret","note":"' + note + '"}}'
            producer.send("team", value.encode(), key=b"connector-orders")
    with urlopen(f"{platform['console']}/api/topics/team/records", timeout=60) as stream:
        text, binary = (record["value"]["text"] for record in json.loads(stream.readline()[5:])["records"])
    assert json.loads(text)["properties"]["connection.password"] == "[hidden]"
    assert json.loads(bytes.fromhex(binary))["properties"]["connection.password"] == "[hidden]"


def test_the_services_have_their_own_address_and_know_the_advertised_name(tmp_path: Path) -> None:
    listeners = "listeners=PLAINTEXT://127.0.0.1:0,OUTSIDE://127.0.0.1:0"
    settings = (
        *("-c", listeners, "-c", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT"),
        *("-c", "advertised.listeners=PLAINTEXT://127.0.0.1:0,OUTSIDE://kafka.test:9094"),
        *("-c", "ottla.services.host=127.0.0.2"),
    )
    with started(tmp_path, "--services", "console", *settings, lines=2) as (_, addresses):
        assert addresses["bootstrap"].startswith("127.0.0.1:")
        assert addresses["console"].startswith("http://127.0.0.2:")
        assert ask(f"{addresses['console']}/api/cluster")["brokers"] == 1
        assert send(addresses["console"], Host="kafka.test")[0] == 200
        assert send(addresses["console"], Host="other.test")[0] == 403


@pytest.mark.parametrize("name", SERVICES)
def test_each_standalone_service_is_guarded(cluster: Cluster, tmp_path: Path, name: str) -> None:
    with serving(name, cluster.bootstrap, tmp_path, *ALLOWED) as service:
        assert_guarded(service.url)


@pytest.mark.parametrize(
    ("name", "group", "host"),
    [("registry", "schema.registry.group.id", "host.name"), ("connect", "group.id", "rest.advertised.host.name")],
)
def test_the_properties_of_the_java_services_are_obeyed(
    cluster: Cluster, unique: Callable[[str], str], tmp_path: Path, name: str, group: str, host: str
) -> None:
    file = tmp_path / "service.properties"
    file.write_text(f"{group}={unique('group')}\n{host}=first.test\naccess.control.allow.origin={UI}\n")
    with serving(name, cluster.bootstrap, tmp_path, "--config", str(file)) as service:
        assert send(service.url, Origin=UI, Host="first.test")[0] == 200
        assert send(service.url, Host="second.test")[0] == 403


@pytest.mark.parametrize("name", SERVICES)
def test_a_signal_ends_a_service_that_waits_for_its_cluster(tmp_path: Path, name: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        command = [*ottla_command(), name, "start", "--port", "0", "-b", f"127.0.0.1:{silent.getsockname()[1]}"]
        process = spawn(command, stderr=tmp_path / "log")
        with silent.accept()[0]:
            assert end(process, signal.SIGINT) == 0
    assert "Traceback" not in (tmp_path / "log").read_text()
