"""Secured configurations in the style of Apache's documentation and image, Strimzi, Bitnami and Confluent's tutorials.

Each starts unchanged and serves its client, or stops with a message that names the setting and its replacement. The
same files on Apache Kafka show that they are real. `harness.configurations` describes their format.
"""

import asyncio
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from harness.configurations.files import CORPUS, Installed, install, read_sections, refusal
from harness.configurations.identity_provider import identity_provider
from harness.configurations.nodes import on_apache, on_ottla, run_java, start_ottla
from harness.configurations.stores import make_stores
from harness.processes import end, first_line
from ottla.cli.connection import Connection, connect
from ottla.client import KafkaError

SECTIONS = {path.stem: read_sections(path.stem) for path in sorted(CORPUS.glob("*.txt"))}
REFUSED = [name for name, sections in SECTIONS.items() if refusal(sections)]
SERVED = [name for name in SECTIONS if name not in REFUSED]
PASSWORD = re.compile(rb"(admin|alice|broker|controller|directory|key|reporter|store|token|trust)-secret")
Install = Callable[[str, Path], Installed]


@pytest.fixture(scope="module")
def installer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Install]:
    stores = tmp_path_factory.mktemp("stores")
    make_stores(stores)
    with identity_provider() as url:
        yield partial(install, stores=stores, provider_url=url)


def test_most_configurations_start() -> None:
    assert len(SERVED) >= 27, REFUSED


@pytest.mark.parametrize("name", SERVED)
def test_it_starts_and_serves_its_client(name: str, installer: Install, tmp_path: Path) -> None:
    installed = installer(name, tmp_path)
    with on_ottla(installed), client_of(installed) as client:
        asyncio.run(produce_and_consume(client))
        if (impostor := without_credentials(client)) is not None:
            with pytest.raises(KafkaError, match=r"(?i)authentic|certificate|handshake failure"):
                asyncio.run(produce_and_consume(impostor))
    assert files_with_passwords(installed) == []


@pytest.mark.parametrize("name", REFUSED)
def test_it_stops_and_names_the_replacement(name: str, installer: Install, tmp_path: Path) -> None:
    installed = installer(name, tmp_path)
    process = start_ottla(installed, "server")
    ready = first_line(process, seconds=90)
    assert (ready, end(process, 0)) == ("", 2)
    message = re.sub("note: configured by .*", "", installed.log("server").read_text())
    for line in refusal(installed.sections).splitlines():
        assert line in message
    assert files_with_passwords(installed) == []


@pytest.mark.soak
@pytest.mark.parametrize("name", [name for name, sections in SECTIONS.items() if "apache needs" not in sections])
def test_apache_kafka_starts_it_and_serves_its_client(name: str, installer: Install, tmp_path: Path) -> None:
    installed = installer(name, tmp_path)
    file = installed.file("client")
    address = installed.sections["client.properties"].splitlines()[0].partition("=")[2]
    with on_apache(installed):
        options = ("--bootstrap-server", address, "--command-config", str(file), "--list")
        run_java(installed, "client", "org.apache.kafka.tools.TopicCommand", *options)
        if name in SERVED:
            with client_of(installed) as client:
                asyncio.run(produce_and_consume(client))


@contextmanager
def client_of(installed: Installed) -> Iterator[Connection]:
    """Yield the settings of a command with `--command-config client.properties`."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in installed.variables("client").items():
            patch.setenv(name, value)
        yield connect(None, None, (), str(installed.file("client")))


async def produce_and_consume(client: Connection) -> None:
    async with client.admin() as admin:
        await admin.create_topic("orders", partitions=1)
    async with client.producer() as producer:
        await producer.send("orders", b"tea")
    async with client.consumer(topics=["orders"], auto_offset_reset="earliest") as consumer:
        assert [record.value for record in await consumer.get_many(1, 60)] == [b"tea"]


def without_credentials(client: Connection) -> Connection | None:
    """Return the client without its certificate, or else with a wrong password. Return None if it has neither."""
    config = {key: value for key, value in client.config.items() if not key.startswith("ssl.key")}
    if config == client.config:
        config = {key: value.replace("alice-secret", "guess") for key, value in config.items()}
    return None if config == client.config else Connection(config=config)


def files_with_passwords(installed: Installed) -> list[str]:
    """Return the logs and data files that contain a password."""
    given = {installed.root / header.lstrip("/") for header in installed.sections}
    written = (path for path in installed.root.rglob("*") if path.is_file() and path not in given)
    return [str(path) for path in written if PASSWORD.search(path.read_bytes())]
