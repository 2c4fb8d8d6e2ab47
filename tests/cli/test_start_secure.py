"""`ottla start --secure` as a process, and the commands that use its profile."""

import ssl
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from harness.clusters import ottla_command
from harness.command import Ottla
from harness.processes import children, end, first_line, spawn, wait_until

pytest.importorskip("cryptography", reason="cryptography is not installed (extra `secure`)")

KEPT = ("ca.pem", "ca.keystore.pem", "node.keystore.pem", "admin.password", "admin.properties")


@pytest.fixture
def ottla(tmp_path: Path) -> Ottla:
    """The command without an address: it has only the profile."""
    return Ottla("", tmp_path)


@contextmanager
def running(ottla: Ottla, data: Path, *options: str, services: int = 0) -> Iterator[dict[str, str]]:
    """Run `ottla start` and yield its addresses. No secret may be in its output or in the process list."""
    log = data.with_suffix(".log")
    command = [*ottla_command(), "start", "--port", "0", "--data", str(data), "--log-level", "debug", *options]
    process = spawn(command, stderr=log, env=ottla.environment)
    try:
        lines = [first_line(process, seconds=90) for _ in range(1 + services)]
        assert all(line.startswith("ready ") for line in lines), log.read_text()
        yield dict(line.removeprefix("ready ").split("=", 1) for line in lines)
        listed = process_list(process.pid)
    finally:
        assert end(process, patience=60) == 0, log.read_text()
    if "--secure" in options:
        keys = (data / name for name in ("ca.keystore.pem", "node.keystore.pem"))
        secrets = [(data / "admin.password").read_text().strip(), *(key.read_text().splitlines()[2] for key in keys)]
        output = "".join(lines) + log.read_text() + listed
        # The nodes' password is in no file, only in their JAAS entry.
        assert [secret for secret in (*secrets, "LoginModule", "alice-secret") if secret in output] == []


def process_list(pid: int) -> str:
    """Return the arguments and the environment of a process and of its descendants."""
    own = "".join(Path(f"/proc/{pid}/{name}").read_text(errors="replace") for name in ("cmdline", "environ"))
    return own + "".join(map(process_list, children(pid)))


def test_a_directory_is_secured_with_its_records_and_stays_secured(ottla: Ottla, tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(ottla, data) as addresses:
        ottla("produce", "orders", "-b", addresses["bootstrap"], stdin=b"before\n")
    with running(ottla, data, "--secure"):
        ottla("user", "create", "alice", stdin=b"alice-secret\n")
        ottla("acl", "allow", "alice", "consume", "topic:orders")
    files = {name: (data / name).read_bytes() for name in KEPT}
    private = (*(data / name for name in KEPT), tmp_path / "config" / "ottla" / "profiles.toml")
    assert {stat.S_IMODE(path.stat().st_mode) for path in private} == {0o600}

    assert b"would serve its data to anyone" in ottla("start", "--port", "0", "--data", str(data), code=2).stderr

    with running(ottla, data, "--secure") as addresses:
        assert files == {name: (data / name).read_bytes() for name in KEPT}
        alice = ("-X", "sasl.mechanism=SCRAM-SHA-512", "-X", "sasl.username=alice", "-X", "sasl.password=alice-secret")
        assert ottla("consume", "orders", "--exit", *alice).stdout == b"before\n"
        assert b"AUTHORIZATION_FAILED" in ottla("topic", "create", "other", *alice, code=1).stderr
        elsewhere = Ottla(addresses["bootstrap"], tmp_path / "elsewhere")
        assert b"the port answers, but with TLS" in elsewhere("topic", "list", code=3).stderr
        assert b"orders" in elsewhere("topic", "list", "--command-config", str(data / "admin.properties")).stdout


def read_avro_with_a_connector(ottla: Ottla, directory: Path, registry: str) -> None:
    """The converter has only the registry's URL: the worker supplies the trust store and the credentials."""
    topic, schema, copy = ottla.topic(), directory / "order.avsc", directory / "orders.txt"
    schema.write_text('{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}')
    ottla("produce", topic, "--schema", str(schema), stdin=b'{"item": "teapot"}\n')
    connector = (
        f"name=copy\nconnector.class=FileStreamSink\ntopics={topic}\nfile={copy}\n"
        f"value.converter=AvroConverter\nvalue.converter.schema.registry.url={registry}\n"
    )
    ottla("connect", "create", "-", stdin=connector.encode())
    wait_until(lambda: copy.exists() and "teapot" in copy.read_text(), seconds=90, what="the connector's output")


def test_three_brokers_and_their_services(ottla: Ottla, tmp_path: Path) -> None:
    data = tmp_path / "data"
    with running(ottla, data, "--secure", "--brokers", "3", "--services", "all", services=4) as addresses:
        wait_until(lambda: len(ottla.json("cluster", "brokers")) == 3, seconds=60, what="three brokers")
        topic = ottla.topic("-r", "3", "-c", "min.insync.replicas=3")
        ottla("produce", topic, stdin=b"replicated\n")
        assert ottla("consume", topic, "-n", "1").stdout == b"replicated\n"
        assert ottla.json("schema", "list") == ottla.json("connect", "list") == []
        assert topic.encode() in ottla("sql", "-e", "SHOW TOPICS;").stdout
        read_avro_with_a_connector(ottla, tmp_path, addresses["registry"])
        trusting = ssl.create_default_context(cafile=data / "ca.pem")
        for url in (f"{addresses['registry']}/subjects", f"{addresses['console']}/api/topics"):
            with pytest.raises(HTTPError, match="401") as refused:
                urlopen(url, context=trusting, timeout=60)
            refused.value.close()
    for directory in (data, tmp_path / "data-2", tmp_path / "data-3"):
        assert (directory / ".ottla_secure").exists()
